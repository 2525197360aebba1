//! Who has the restart token of a KRaft cluster while its topic takes no writes, for example because the hung broker
//! has a replica of it. The nodes then take turns by the clock. `runtime::shared_documents` calls this.

use std::time::Duration;

use crate::config::Config;
use crate::model::{Remedy, TOKEN_WITHHELD, TokenOutcome};
use crate::supervisor::policy::{REPORT_FRESH, TOKEN_RENEW};

/// The length of each node's turn, and the time at its beginning in which the node has the token. The rest is for the
/// action, so that the next node's failover check sees its effect.
#[derive(Clone, Copy, Debug)]
pub struct Turns {
    length: Duration,
    usable: Duration,
}

/// A restart follows the token within seconds.
const RESTARTS: Turns = Turns { length: Duration::from_secs(60), usable: Duration::from_secs(50) };
/// Writes wait during these turns, so they are short: a node acts within `TOKEN_FRESH`, or not at all.
pub const FENCINGS: Turns = Turns { length: Duration::from_millis(2500), usable: Duration::from_millis(400) };
/// The supervisor asks this much after the beginning of its turn, because the clocks count whole milliseconds.
const TURN_MARGIN: Duration = Duration::from_millis(5);
/// While a node waits for its turn to fence, it asks the active controller this often whether it still needs one.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);

/// Who has the token for `remedy` at `now` (since 1970); `None` if this node must wait for its turn among [`FENCINGS`].
pub fn by_clock(config: &Config, remedy: &Remedy, now: Duration) -> Option<TokenOutcome> {
    match remedy {
        Remedy::Restart { .. } if RESTARTS.wait(config, now).is_zero() => Some(TokenOutcome::Held),
        Remedy::Restart { .. } | Remedy::ReplaceVoter | Remedy::GoBack { .. } => {
            Some(TokenOutcome::Taken(RESTARTS.holder(config, now)))
        }
        Remedy::Fence(_) | Remedy::TakeOut { .. } => None,
    }
}

/// The pause of a node whose turn to fence begins after `wait`. A slow controller must not make it miss that turn.
pub fn next_request(wait: Duration) -> Duration {
    if wait > REPORT_INTERVAL + REPORT_FRESH { REPORT_INTERVAL } else { wait + TURN_MARGIN }
}

impl Turns {
    /// The time from `now` (since 1970) until this node has the token; zero if it has it.
    pub fn wait(self, config: &Config, now: Duration) -> Duration {
        let (length, nodes) = (self.length.as_millis(), config.nodes.len() as u128);
        let round = length * nodes;
        let since_own_turn = (now.as_millis() + round - length * config.this as u128) % round;
        match since_own_turn < self.usable.as_millis() {
            true => Duration::ZERO,
            false => Duration::from_millis(u64::try_from(round - since_own_turn).unwrap_or(u64::MAX)),
        }
    }

    /// The name of the node that this one waits for.
    pub fn holder(self, config: &Config, now: Duration) -> String {
        let turn = usize::try_from(now.as_millis() / self.length.as_millis() % config.nodes.len() as u128);
        let mut from_turn = config.nodes.iter().cycle().skip(turn.unwrap_or_default()).take(config.nodes.len());
        let other = from_turn.find(|node| node.name != config.this_node().name);
        other.unwrap_or(config.this_node()).name.to_string()
    }
}

/// The other node that had the token when the topic was last read, and the time of that read. The restart of that
/// node's broker is the likeliest reason why the topic cannot be read now, so the clock must not grant a second token.
#[derive(Debug, Default)]
pub struct LastHolder(Option<(String, Duration)>);

impl LastHolder {
    /// `outcome`, or the last holder if the topic was not read and the holder need not have renewed its token yet.
    pub fn complete(&mut self, outcome: TokenOutcome, now: Duration) -> TokenOutcome {
        match &outcome {
            TokenOutcome::Taken(holder) if holder != TOKEN_WITHHELD => self.0 = Some((holder.clone(), now)),
            TokenOutcome::Taken(_) | TokenOutcome::Held => self.0 = None,
            TokenOutcome::Unreadable(_) => {
                if let Some((holder, _)) = self.0.as_ref().filter(|(_, at)| now.abs_diff(*at) < TOKEN_RENEW) {
                    return TokenOutcome::Taken(holder.clone());
                }
            }
        }
        outcome
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_waiting_node_asks_often_and_meets_its_turn_although_the_controller_is_slow() {
        for mut wait in (0..75_000).step_by(70).map(Duration::from_millis) {
            while next_request(wait) < wait {
                assert_eq!(next_request(wait), REPORT_INTERVAL);
                wait = wait.checked_sub(REPORT_INTERVAL + REPORT_FRESH).expect("the turn has not begun");
            }
            assert!(wait < FENCINGS.length && next_request(wait) - wait < FENCINGS.usable, "{wait:?}");
        }
    }

    #[test]
    fn the_clock_grants_no_token_that_another_node_had_a_moment_ago() {
        let (mut last, at) = (LastHolder::default(), Duration::from_secs);
        let (unread, taken) = (|| TokenOutcome::Unreadable(String::new()), || TokenOutcome::Taken("n2".to_owned()));
        assert_eq!(last.complete(unread(), at(0)), unread());
        last.complete(taken(), at(2));
        assert_eq!([4, 121, 122].map(|now| last.complete(unread(), at(now))), [taken(), taken(), unread()]);
        last.complete(taken(), at(200));
        last.complete(TokenOutcome::Held, at(202));
        assert_eq!(last.complete(unread(), at(204)), unread());
    }

    #[test]
    fn one_node_at_a_time_has_the_token_and_each_knows_when_its_turn_begins() {
        let text = include_str!("../../../../tests/support/three-nodes-kraft.toml");
        let read = |node| crate::config::read(&[("a".to_owned(), text)], Some(node), &[]).expect("a configuration");
        let configs = ["kafkanode1", "kafkanode2", "kafkanode3"].map(read);
        for turns in [RESTARTS, FENCINGS] {
            for millis in (0..400_000).step_by(100) {
                let now = Duration::from_millis(millis);
                let holders = configs.iter().filter(|config| turns.wait(config, now).is_zero()).count();
                let is_usable = u128::from(millis) % turns.length.as_millis() < turns.usable.as_millis();
                assert_eq!(holders, usize::from(is_usable), "{now:?}");
                for config in &configs {
                    assert_eq!(turns.wait(config, now + turns.wait(config, now)), Duration::ZERO, "{now:?}");
                    assert_ne!(turns.holder(config, now), config.this_node().name.as_str());
                }
            }
        }
    }
}
