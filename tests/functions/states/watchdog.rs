//! The watchdog leaves a broker alone while its trouble is not proven.

use super::*;

impl Driver {
    /// The last request for the restart token.
    fn token_request(&self) -> Option<u64> {
        self.done.iter().rev().find_map(|action| match action {
            Action::Probe(Probe::Token { ask, .. }) => Some(*ask),
            _ => None,
        })
    }

    /// After how many seconds the watchdog wants to act, if `each` happens in every second.
    fn wants_token_after(&mut self, each: impl Fn(&mut Driver, u64)) -> Option<u64> {
        (1..1000).find(|second| {
            self.pass(Duration::from_secs(1));
            let outcome = QuorumAnswer::Serving(QuorumRole::Leader);
            self.tell(Event::QuorumMember { run: self.zookeeper, outcome });
            each(self, *second);
            self.token_request().is_some()
        })
    }
}

#[test]
fn without_a_device_a_broker_that_serves_well_is_fenced_only_for_a_long_stall() {
    let fenced_after = |device, responds: bool, behind| {
        without_zookeeper().wants_token_after(|driver, second| {
            let outcome = match responds {
                true => BrokerOutcome::Responds { lists_itself: true, controller: None },
                false => BrokerOutcome::TimedOut { accepts: true },
            };
            driver.tell(Event::Broker { run: driver.kafka, outcome });
            let outcome = InSyncOutcome::Seen(Partitions { behind, ..Partitions::default() });
            driver.tell(Event::InSync { run: driver.kafka, outcome });
            let (path, since) = ("/data".to_owned(), Duration::from_secs(second));
            driver.tell(Event::Disks { pending: vec![StalledDirectory { role: Role::Kafka, path, since, device }] });
        })
    };
    let cases = [
        (DeviceActivity::Unknown, true, 0, 60..63),
        (DeviceActivity::Unknown, true, 1, 5..8),
        (DeviceActivity::Unknown, false, 0, 6..10),
        (DeviceActivity::Quiet, true, 0, 5..8),
    ];
    for (device, responds, behind, expected) in cases {
        let after = fenced_after(device, responds, behind);
        assert!(after.is_some_and(|it| expected.contains(&it)), "{device:?} {responds} {behind}: {after:?}");
    }
}
