//! Whether the unit in whose cgroup a JVM runs is the JVM's own. A takeover blocks, disables and stops that unit, and
//! the way back starts it.
//!
//! A JVM also stays in the cgroup of whatever has started it once: sshd, cron, cloud-init, the agent of Salt or Puppet.
//! Such a unit has other work, and its start would not bring the JVM back.

use std::time::Duration;

use super::import::unit::is_named;
use super::service::ServiceManager;
use super::steps::UNIT;
use super::surroundings::Settings;

/// systemd's own units for other people's programs. A JVM can be their main process, or its child.
const OF_SYSTEMD: [&str; 2] = ["rc-local.", "user@"];

/// A wrapper such as `su` starts its JVM within this time. An agent does so whenever it gets the order.
const WRAPPER_DELAY: Duration = Duration::from_secs(10);

/// How a JVM relates to the main process of the unit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Descent {
    Main,
    /// It began `delay` after its parent, the main process, which may have other children than the services.
    Child {
        delay: Duration,
        has_siblings: bool,
    },
    Other,
}

/// What is known about a JVM and the unit of its cgroup.
#[derive(Clone, Debug)]
pub struct Cgroup {
    pub unit: String,
    /// The section `[Service]` of the unit.
    pub settings: Settings,
    pub descent: Descent,
    /// The unit's start has led to the JVM: its scripts name a service, or the JVM began while the unit was starting.
    pub is_started_by_unit: bool,
}

impl Cgroup {
    pub fn manager(self) -> ServiceManager {
        if OF_SYSTEMD.iter().any(|name| self.unit.starts_with(name)) {
            return ServiceManager::None;
        }
        let is_named = self.values("ExecStart").chain([""]).any(|command| is_named(&self.unit, command));
        if is_named || self.unit == UNIT {
            return ServiceManager::Unit(self.unit);
        }
        let spares_processes = matches!(self.values("KillMode").last(), Some("process" | "none"));
        let has_stop_command = self.values("ExecStop").next().is_some();
        match self.descent {
            Descent::Main => ServiceManager::Unit(self.unit),
            Descent::Child { .. } if self.is_started_by_unit => ServiceManager::Unit(self.unit),
            Descent::Child { delay, has_siblings: false } if delay <= WRAPPER_DELAY && !spares_processes => {
                ServiceManager::Unit(self.unit)
            }
            // It may be an agent with other work, or a supervisor that restarts the JVM. Only the operator knows.
            Descent::Child { .. } => ServiceManager::Other(format!("the main process of {}", self.unit)),
            // cloud-init starts a JVM during its own start too, but leaves it running at its stop.
            Descent::Other if self.is_started_by_unit && (has_stop_command || !spares_processes) => {
                ServiceManager::Unit(self.unit)
            }
            Descent::Other => ServiceManager::None,
        }
    }

    fn values(&self, key: &'static str) -> impl Iterator<Item = &str> {
        self.settings.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::takeover::import::unit::settings;

    #[test]
    fn a_unit_that_has_only_started_a_jvm_once_is_not_its_own() {
        let child = |seconds| Descent::Child { delay: Duration::from_secs(seconds), has_siblings: false };
        let one_of_many = Descent::Child { delay: Duration::ZERO, has_siblings: true };
        let agent = "ExecStart=/bin/ctl start;ExecStop=/bin/ctl stop;KillMode=process";
        // The unit, its settings, the JVM's descent, whether the unit's start has led to it, and the result.
        for (unit, lines, descent, is_started_by_unit, expected) in [
            ("bus", "ExecStart=/bin/up;KillMode=process", Descent::Main, false, "own"),
            ("bus", "ExecStart=/bin/up", Descent::Other, true, "own"),
            ("bus", "ExecStart=/bin/up", child(1), false, "own"),
            ("bus", "ExecStart=/bin/loop", child(3600), true, "own"),
            ("bus", "ExecStart=/opt/bin/zkServer.sh start;KillMode=none", Descent::Other, false, "own"),
            ("kafka", "", Descent::Other, false, "own"),
            ("kafka-node", "ExecStart=/usr/bin/kafka-node run", child(3600), false, "own"),
            ("bitnami", agent, Descent::Other, true, "own"),
            ("ambari-agent", agent, Descent::Other, false, "none"),
            ("ambari-agent", agent, child(3600), false, "parent"),
            ("cloud-final", "ExecStart=/usr/bin/cloud-init modules;KillMode=process", Descent::Other, true, "none"),
            ("salt-minion", "ExecStart=/usr/bin/salt-minion", Descent::Other, false, "none"),
            ("salt-minion", "ExecStart=/usr/bin/salt-minion", child(3600), false, "parent"),
            ("cron", "ExecStart=/usr/sbin/cron -f;KillMode=process", child(1), false, "parent"),
            ("circusd", "ExecStart=/usr/bin/circusd", one_of_many, false, "parent"),
            ("rc-local", "ExecStart=/etc/rc.local start", Descent::Main, true, "none"),
            ("user@1000", "ExecStart=/lib/systemd/systemd --user", child(1), false, "none"),
        ] {
            let unit = format!("{unit}.service");
            let settings = settings(&unit, &format!("[Service]\n{}", lines.replace(';', "\n")), "[Service]");
            let cgroup = Cgroup { unit, settings, descent, is_started_by_unit };
            let found = match cgroup.clone().manager() {
                ServiceManager::Unit(_) => "own",
                ServiceManager::Other(_) => "parent",
                ServiceManager::None => "none",
            };
            assert_eq!(found, expected, "{cgroup:?}");
        }
    }
}
