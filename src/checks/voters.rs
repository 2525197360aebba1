//! Compares the voters of the quorum in the configuration with those of the last start. If too many change while other
//! members still run with the old configuration, the old voters and the new ones can each elect a leader. `preflight`
//! calls it.

use std::collections::BTreeSet;

use crate::config::Config;
use crate::model::Role;

/// The file that records the voters of the last start, in the service's directory below `state_dir`.
pub const VOTERS: &str = "voters";

/// The finding in words; also the reason why a reload is refused.
pub const TOO_MANY_VOTERS: &str = "the configuration changes too many quorum members in one step: the old members and the new ones could elect a \
                                   leader each, and data would be lost";

/// The text of [`VOTERS`]: the id of each node with a vote, one in a line.
pub fn voters(config: &Config, role: Role) -> String {
    config.nodes_with(role).filter(|node| node.votes).map(|node| format!("{}\n", node.id)).collect()
}

/// Whether members with the voters `before` and members with the voters `now` can run at the same time: each majority
/// of the old voters must share a member with each majority of the new ones. If there is no record of earlier voters,
/// every change is allowed.
pub fn is_safe_change(before: &str, now: &str) -> bool {
    let (before, now): (BTreeSet<&str>, BTreeSet<&str>) = (before.lines().collect(), now.lines().collect());
    let majority = |voters: &BTreeSet<&str>| voters.len() / 2 + 1;
    before.is_empty() || majority(&before) + majority(&now) > before.union(&now).count()
}

#[cfg(test)]
mod tests {
    use super::is_safe_change;

    #[test]
    fn one_voter_may_come_or_go_and_two_may_not() {
        let is_safe = |before: &str, now: &str| is_safe_change(&before.replace(' ', "\n"), &now.replace(' ', "\n"));
        for (before, now) in
            [("", "1 2 3"), ("1 2 3", "3 2 1"), ("1", "1 2"), ("1 2 3", "1 2 3 4"), ("1 2 3 4", "1 2 3")]
        {
            assert!(is_safe(before, now), "{before} to {now}");
        }
        for (before, now) in [("1", "1 2 3"), ("1 2 3", "1 2 3 4 5"), ("1 2 3 4 5", "1 2 3"), ("1 2 3", "1 2 4")] {
            assert!(!is_safe(before, now), "{before} to {now}");
        }
    }
}
