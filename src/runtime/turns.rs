//! Who has the restart token of a KRaft cluster while its topic takes no writes, for example because the hung broker
//! has a replica of it. The nodes then take turns by the clock. `share` calls this.

use std::time::Duration;

use crate::config::Config;

/// The length of each node's turn, and the time at its beginning in which the node has the token. The rest is for the
/// action, so that the next node's failover check sees its effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turns {
    length: Duration,
    usable: Duration,
}

/// A restart follows the token within seconds.
pub(super) const RESTARTS: Turns = Turns { length: Duration::from_secs(60), usable: Duration::from_secs(50) };
/// Writes wait during these turns, so they are short: a node acts within `TOKEN_FRESH`, or not at all.
pub(super) const FENCINGS: Turns = Turns { length: Duration::from_millis(2500), usable: Duration::from_millis(400) };

impl Turns {
    /// The time from `now` (since 1970) until this node has the token; zero if it has it.
    pub(super) fn wait(self, config: &Config, now: Duration) -> Duration {
        let (length, nodes) = (self.length.as_millis(), config.nodes.len() as u128);
        let round = length * nodes;
        let since_own_turn = (now.as_millis() + round - length * config.this as u128) % round;
        match since_own_turn < self.usable.as_millis() {
            true => Duration::ZERO,
            false => Duration::from_millis(u64::try_from(round - since_own_turn).unwrap_or(u64::MAX)),
        }
    }

    /// The name of the node that this one waits for.
    pub(super) fn holder(self, config: &Config, now: Duration) -> String {
        let turn = usize::try_from(now.as_millis() / self.length.as_millis() % config.nodes.len() as u128);
        let mut from_turn = config.nodes.iter().cycle().skip(turn.unwrap_or_default()).take(config.nodes.len());
        let other = from_turn.find(|node| node.name != config.this_node().name);
        other.unwrap_or(config.this_node()).name.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_node_at_a_time_has_the_token_and_each_knows_when_its_turn_begins() {
        let text = include_str!("../../config/three-nodes-kraft.toml");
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
