//! Decides whether a quorum member may vote.
//!
//! If the configuration changes too many voters while other members still run with the old one, the old voters and the
//! new ones can each elect a leader (`start_facts` asks). A member without data votes for any candidate, also for one
//! that missed the last changes (`start_guard::members` decides; the findings are here).

use std::collections::BTreeSet;
use std::path::Path;

use crate::config::Config;
use crate::model::{NodeName, Role, Voter, WaitReason, may_have_quorum};

use super::{Finding, Guard, Weight};

/// The file that records the voters of the last start, in the service's directory below `state_dir`.
pub const VOTERS: &str = "voters";

/// The finding in words; also the reason why a reload is refused.
pub const TOO_MANY_VOTERS: &str = "the configuration changes too many quorum members in one step: the old members and the new ones could elect a \
                                   leader each, and data would be lost";

/// The same for a change of `[controller] combined`.
pub const MOVED_CONTROLLER: &str = "the configuration changes whether broker and controller share a JVM: the controller would get another id, and \
     form a second quorum without the cluster's metadata";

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

/// The file in `runtime_dir` with which an operator lets a member without data start once.
pub const START_EMPTY: &str = "start-empty";

/// The finding for a member without data if kafka-node cannot see whether the others have a quorum, because of `error`.
/// Only a leader proves that the empty vote decides nothing, so the operator must look for one first.
pub fn unseen_quorum(config: &Config, role: Role, voters: &[Voter], error: &str) -> Finding {
    let text = format!("{role} has no data, and kafka-node cannot tell whether the others have a quorum: {error}");
    let proof = match role {
        Role::Controller => "kafka-metadata-quorum.sh describe --status names a leader",
        Role::ZooKeeper | Role::Kafka => "srvr shows a leader",
    };
    let touch = config.paths.runtime_dir.join(START_EMPTY);
    // The first voters of a new dynamic quorum could not be written after such a start.
    let remedy = match config.is_dynamic(role) && !may_have_quorum(voters) {
        true => "correct that".to_owned(),
        false => format!(
            "correct that; or, only if {proof}: touch {} (without a leader, that can lose metadata)",
            touch.display()
        ),
    };
    Guard::MemberEmpty.holds(role, text, remedy)
}

/// The finding for a member without data that would start if it believed the `nodes`, which say that they are empty.
/// `is_empty`: no member of that quorum has data.
pub fn unproven_members(config: &Config, role: Role, nodes: &[NodeName], is_empty: bool) -> Finding {
    let nodes = nodes.iter().map(NodeName::to_string).collect::<Vec<_>>().join(", ");
    let text = format!(
        "{role} has no data, and there is no proof that the reply \"no data\" comes from {nodes}: a node with other passwords cannot prove it"
    );
    let remedy = format!(
        "if this lasts, copy the bundles again; or, only if there is really no data on {nodes}: touch {}{}",
        config.paths.runtime_dir.join(START_EMPTY).display(),
        if is_empty { " (that starts a new cluster without any topics)" } else { "" }
    );
    Guard::MemberEmpty.holds(role, text, remedy)
}

/// The finding for a member without data that would join JVMs without a proof, if too few of the `voters` report them.
/// `names` belong to `voters`.
pub fn reported_by_few(config: &Config, role: Role, names: &[NodeName], voters: &[Voter]) -> Option<Finding> {
    let state = minority_report(voters)?;
    let nodes = names.iter().zip(voters).filter(|(_, voter)| **voter == state);
    let nodes = nodes.map(|(name, _)| name.to_string()).collect::<Vec<_>>().join(", ");
    // A member joins one that has no quorum only if all members respond.
    let (report, fact, first) = match state == Voter::InQuorum {
        true => ("a quorum".to_owned(), "in a quorum", "check that this node reaches the other members; or, "),
        false => (format!("a running {role}"), "running", ""),
    };
    let text = format!(
        "{role} has no data, and {report} is reported only by {nodes}, without a proof: another host could send that reply"
    );
    let remedy = format!(
        "{first}only if kafka-node status on {nodes} shows its {role} {fact}: touch {}",
        config.paths.runtime_dir.join(START_EMPTY).display()
    );
    Some(Guard::MemberEmpty.holds(role, text, remedy))
}

/// The state that would let a member join, if fewer than half of the `voters` report it. A stranger with half of the
/// addresses leaves too few real members for a majority. To demand more would keep a single server from getting a second.
fn minority_report(voters: &[Voter]) -> Option<Voter> {
    let state = [Voter::InQuorum, Voter::Running].into_iter().find(|state| voters.contains(state))?;
    let reports = voters.iter().filter(|voter| **voter == state).count();
    (reports * 2 < voters.len()).then_some(state)
}

/// The finding for a controller without data that is configured for a dynamic quorum, while the others have a static
/// one. They would count its vote, but it would not know that it has one.
pub fn static_quorum() -> Finding {
    let text = "[controller] quorum is \"dynamic\", but the running quorum is static, and this controller has no data";
    Guard::QuorumStatic.holds(Role::Controller, text, "set [controller] quorum = \"static\"")
}

/// The finding for a ZooKeeper server without data if there is a quorum, although fewer than half of the `voters` run.
/// They are then the whole of a smaller ensemble, and the others are new.
pub fn outnumbered(voters: &[Voter]) -> Option<Finding> {
    let running = voters.iter().filter(|voter| matches!(voter, Voter::InQuorum | Voter::Running)).count();
    (voters.contains(&Voter::InQuorum) && running * 2 < voters.len()).then(|| {
        let text = format!(
            "zookeeper has no data, and only {running} of {} servers run: the others could form a second, empty ensemble",
            voters.len()
        );
        let remedy = "to add servers, run kafka-node apply; otherwise check that this node reaches the other servers";
        Guard::MemberEmpty.holds(Role::ZooKeeper, text, remedy)
    })
}

/// The finding for a member whose quorum would lack something that the brokers on `nodes` have. `is_empty`: no member of
/// that quorum has data.
pub fn brokers_have_more(config: &Config, role: Role, nodes: &[NodeName], is_empty: bool) -> Finding {
    let nodes = nodes.iter().map(NodeName::to_string).collect::<Vec<_>>().join(", ");
    let touch = format!("touch {}", config.paths.runtime_dir.join(START_EMPTY).display());
    if is_empty {
        let text = format!(
            "{role} has no data, but the broker on {nodes} has some: this cluster is not new, and an empty quorum would not know its topics"
        );
        let remedy = format!(
            "start a node that has the metadata, or mount its disk; if it is gone, kafka-node recover brings it back from a backup or the brokers' disks; to give up all topics and start a new, empty cluster: {touch}"
        );
        return Guard::MemberEmpty.holds(role, text, remedy);
    }
    let text = format!(
        "the controllers' metadata is older than the copy of the broker on {nodes}, as after a return to a snapshot: a quorum would not know the younger topics"
    );
    let from_broker =
        "to begin with the broker's copy: kafka-node backup FILE there, then kafka-node recover --from FILE here";
    let remedy = format!(
        "bring back the controllers' latest disks; {from_broker}; to continue with the older metadata: {touch}"
    );
    let reason = WaitReason::MetadataOlder { text: format!("{text}; help: {remedy}") };
    Guard::ControllerOlder.holds(role, text, remedy).waits_for(reason)
}

/// The finding for a controller whose directory cannot be formatted.
pub fn unformatted(error: String) -> Finding {
    let finding = Guard::Failed.holds(Role::Controller, error, "check the disk and the owner of the directory");
    Finding { weight: Weight::Wait, ..finding }
}

/// The finding for a controller whose metadata log is in `found`, and not in the `configured` directory. A voter of a
/// dynamic quorum is bound to the id in `meta.properties`, which no two directories may have. The node must be stopped
/// for the move: its supervisor would start the JVM on half a copy.
pub fn metadata_elsewhere(role: Role, found: &Path, configured: &Path) -> Finding {
    let (found, configured) = (found.display(), configured.display());
    let text = format!("the metadata log is in {found}, but the controller would look for it in {configured}");
    let remedy = format!(
        "undo the change of the directories; or stop the node, then: kafka-node setup && \
         mv -t {configured} {found}/__cluster_metadata-0 && mv -t {configured} {found}/meta.properties; to give up this \
         log, only while the other controllers have a leader, move it out of the data directories"
    );
    Guard::MetadataElsewhere.holds(role, text, remedy)
}

/// The same if the directory of the last start, `former`, is below the mount `point` that is not mounted.
pub fn metadata_unmounted(role: Role, former: &Path, point: &str) -> Finding {
    let text = format!("the metadata log was last in {}, and {point} is not mounted", former.display());
    let remedy = format!("mount {point}; to give up this log, remove {point} from /etc/fstab");
    Guard::MetadataElsewhere.holds(role, text, remedy)
}

/// The finding for a member that has to wait. `names` belong to `voters`.
pub fn empty_member(config: &Config, role: Role, names: &[NodeName], voters: &[Voter]) -> Finding {
    let others = |is_silent: bool| -> Vec<NodeName> {
        let each = names.iter().zip(voters).filter(|(name, _)| **name != config.this_node().name);
        each.filter(|(_, voter)| (**voter == Voter::Silent) == is_silent).map(|(name, _)| name.clone()).collect()
    };
    let (silent, not_serving) = (others(true), others(false));
    let is_old = voters.iter().any(|voter| matches!(voter, Voter::Running | Voter::Emptied));
    let missing = silent.iter().map(NodeName::to_string).collect::<Vec<_>>().join(", ");
    let is_dynamic = config.is_dynamic(role);
    let touch = format!("touch {}", config.paths.runtime_dir.join(START_EMPTY).display());
    if is_old && !silent.is_empty() {
        let text = format!(
            "{role} has no data and the others have no quorum: its vote could lose the latest metadata, which may exist only on {missing}"
        );
        let remedy = match is_dynamic {
            true => {
                format!("start {missing}; if that data is gone: kafka-node recover --lost NODE, on a node that is left")
            }
            false => format!("start or replace {missing}; to start without their data: {touch}"),
        };
        return Guard::MemberEmpty.holds(role, text, remedy);
    }
    if is_dynamic && is_old && !voters.contains(&Voter::Running) {
        let text = "no controller has the cluster's metadata, although this cluster has run before".to_owned();
        let remedy = format!(
            "check whether the disks are mounted, and whether another directory has __cluster_metadata-0; if it is gone, kafka-node recover brings it back from a backup or the brokers' disks; to give up all topics and start a new, empty cluster, run on each controller's node: {touch}"
        );
        return Guard::MemberEmpty.holds(role, text, remedy);
    }
    let text = format!(
        "{role} has no data yet: it starts when the others have a quorum, or with all members of a new cluster"
    );
    // The first voters of a dynamic quorum need the directory id of each member.
    let without = match is_dynamic {
        true => "to begin a new cluster with fewer controllers, remove the others from the configuration".to_owned(),
        false => format!("only if the cluster is new, you can begin with a majority: run {touch} on each of its nodes"),
    };
    let wait = match silent.is_empty() {
        true => WaitReason::Quorum { role, silent, not_serving },
        false => WaitReason::MembersAwaited {
            role,
            silent,
            help: format!("start {missing}, or check the network; {without}"),
        },
    };
    Finding { weight: Weight::Note, ..Guard::MemberEmpty.holds(role, text, "").waits_for(wait) }
}

#[cfg(test)]
mod tests {
    use super::*;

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

    #[test]
    fn a_report_without_a_proof_needs_half_of_the_voters() {
        use Voter::{InQuorum, New, Running, Silent};
        let cases: [(&[Voter], Option<Voter>); 10] = [
            (&[New, New, Silent], None),
            (&[New, InQuorum], None),
            (&[New, Running], None),
            (&[New, InQuorum, InQuorum], None),
            (&[New, InQuorum, InQuorum, Silent], None),
            (&[New, InQuorum, InQuorum, InQuorum, Silent], None),
            (&[New, InQuorum, Silent], Some(InQuorum)),
            (&[New, InQuorum, Running], Some(InQuorum)),
            (&[New, InQuorum, InQuorum, Running, Running], Some(InQuorum)),
            (&[New, New, Running], Some(Running)),
        ];
        for (voters, expected) in cases {
            assert_eq!(minority_report(voters), expected, "{voters:?}");
        }
    }

    #[test]
    fn new_servers_wait_if_they_are_a_majority() {
        let waits = |old, new| outnumbered(&[vec![Voter::InQuorum; old], vec![Voter::Silent; new]].concat()).is_some();
        assert!(waits(1, 2) && waits(2, 3) && waits(3, 4));
        assert!(!waits(0, 3) && !waits(1, 1) && !waits(2, 1) && !waits(3, 2));
    }
}
