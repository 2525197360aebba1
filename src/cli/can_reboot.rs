//! `kafka-node can-reboot`: the safety check, as people and scripts run it. The supervisor runs the same check through
//! `child`.
//!
//! Effects: queries brokers, ZooKeeper and the other nodes.

use crate::checks::Finding;
use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::safety::permission::check_safety;
use crate::cluster::safety::plain::Supervision;
use crate::cluster::safety::snapshot::plain;
use crate::config::Config;
use crate::diagnosis::stall::{self, Scope};
use crate::diagnosis::supervision;
use crate::model::{Denial, SafetyRemark};
use crate::supervisor::SAFETY_LIMIT;

use super::Exit;
use super::common::{print, with_store};
use super::display::colour::Colours;

const ADD_REPLICAS: &str = "\n  help: to add replicas: kafka-node apply replication-factor 3 --topic NAME";

pub(super) fn can_reboot(config: &Config, json: bool, powers_off: bool) -> Exit {
    let is_plain = supervision::find(config) == Supervision::Plain;
    with_store(config, async |store| {
        let verdict = if is_plain {
            plain::check_safety(config, store, powers_off, SAFETY_LIMIT).await
        } else {
            let identity = NodeIdentity::here(config, String::new()).ok();
            check_safety(config, store, identity.as_ref(), powers_off, SAFETY_LIMIT).await
        };
        let node = &config.this_node().name;
        let (exit, head) = match verdict.allows() {
            true => (Exit::Yes, format!("yes: {node} is safe to stop now")),
            false => (Exit::No, format!("no: {node} is not safe to stop now")),
        };
        if json {
            print(&verdict.json(node));
        } else {
            let denials = denial_lines(&verdict.denials, &causes(config, &verdict.denials).await)
                .into_iter()
                .map(|line| format!("\n  {line}"));
            let remarks = verdict.remarks.iter().map(|remark| {
                let can_add = matches!(remark, SafetyRemark::NoSpareReplica { .. }) && !is_plain;
                let help = if can_add { ADD_REPLICAS } else { "" };
                format!("\n  note: {}: {remark}{help}", remark.code())
            });
            print(&(Colours::of_stdout().state(&head) + &denials.chain(remarks).collect::<String>()));
        }
        exit
    })
}

/// Whether the denial ends when replicas have caught up.
fn awaits_replicas(denial: &Denial) -> bool {
    matches!(
        denial,
        Denial::UnderReplicated { .. }
            | Denial::UnderMinIsr { .. }
            | Denial::Reassigning { .. }
            | Denial::NodeUnwell { .. }
    )
}

/// What keeps the replicas of these denials from catching up.
pub(super) async fn causes(config: &Config, denials: &[Denial]) -> Vec<Finding> {
    if denials.iter().any(awaits_replicas) { stall::find(config, Scope::Replicas).await } else { Vec::new() }
}

/// A line for each denial, and one with the help after those of the same kind. The `causes` replace the advice to wait.
pub(super) fn denial_lines(denials: &[Denial], causes: &[Finding]) -> Vec<String> {
    let mut lines = Vec::new();
    for same in denials.chunk_by(|one, next| one.code() == next.code()) {
        lines.extend(same.iter().map(|denial| format!("{}: {denial}", denial.code())));
        let unexplained = same.first().filter(|denial| causes.is_empty() || !awaits_replicas(denial));
        lines.extend(unexplained.map(|denial| format!("  help: {}", help(denial))));
    }
    lines.extend(causes.iter().flat_map(cause_lines));
    lines
}

pub(super) fn cause_lines(cause: &Finding) -> [String; 2] {
    [format!("{}: {}", cause.code, cause.text), format!("  help: {}", cause.remedy)]
}

/// What an operator can do about a denial. `docs/reference/codes.md` has more, by the same code.
pub(super) fn help(denial: &Denial) -> &'static str {
    match denial {
        Denial::ViewUnread { .. } => {
            "check that the brokers and the quorum members respond: kafka-node status --cluster"
        }
        Denial::BrokersMissing { .. } => {
            "start these brokers first; if one does not start, run on its node: kafka-node why"
        }
        Denial::NoMajority { .. } | Denial::MembersNotServing { .. } => {
            "start the other quorum members first; if one does not become ready, run on its node: kafka-node why"
        }
        Denial::MembersLagging { .. } => {
            "wait until these quorum members have caught up; if they do not, check their disks and network"
        }
        Denial::Offline { .. } => {
            "start the brokers that have replicas of these partitions; kafka-node recover --dry-run names them"
        }
        Denial::UnderReplicated { .. } => {
            "wait until the replicas are in sync; if that takes long, check the brokers that have them"
        }
        Denial::UnderMinIsr { .. } => {
            "wait until more replicas are in sync; or lower min.insync.replicas of these topics; or lower [reboot] headroom (the extra in-sync replicas that must remain)"
        }
        Denial::Reassigning { .. } => "wait until the reassignment is complete: kafka-reassign-partitions --list",
        Denial::NoSpareReplica { .. } => {
            "give these topics three replicas, and more than min.insync.replicas: kafka-node apply replication-factor 3 --topic NAME; or set [reboot] strict = false"
        }
        Denial::NoSpareMember { .. } => "grow the quorum to three members, or set [reboot] strict = false",
        Denial::NodesAbsent { .. } => {
            "where the old services still run, move them with kafka-node takeover; on any other node: systemctl start kafka-node"
        }
        Denial::NodeUnwell { .. } => {
            "wait until that node is healthy; if it takes long, run on that node: kafka-node why"
        }
        Denial::Settling { .. } => "wait until the cluster has been healthy for the time in [reboot] settle",
        Denial::BatchSplit { .. } => "wait until that node is done: kafka-node roll status",
        Denial::Leaving => "wait until this stop or reboot is complete; to see its progress: kafka-node status",
        Denial::LockTaken { .. } => {
            "wait until that node is healthy; if its machine is dead, release its lock: kafka-node lock release --holder NAME --because TEXT"
        }
    }
}
