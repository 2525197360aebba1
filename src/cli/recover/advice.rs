//! What `kafka-node recover` and `why` tell an operator to do next.
//!
//! Effects: for the hint, asks the other members.

use std::fmt::Write as _;
use std::time::Duration;

use crate::checks::start_facts::is_member_empty;
use crate::config::Config;
use crate::machine::background::block_on;
use crate::machine::deadline::Deadline;
use crate::model::{NodeName, Role};
use crate::recover::copy;
use crate::recover::freshness::Freshness;
use crate::recover::held_topics::some_of;
use crate::recover::procedure::Report;
use crate::recover::quorum::{Lack, Refusal, extent, names, needed_backups};
use crate::recover::responses;
use crate::recover::situation::Situation;

use super::RecoverArgs;
use super::plan::OUTDATED;

const HINT_LIMIT: Duration = Duration::from_secs(5);

/// The refusal, with the commands that lead on.
pub(super) fn explained(config: &Config, args: &RecoverArgs, situation: &Situation, refusal: &Refusal) -> String {
    let this = &config.this_node().name;
    let fetch = |nodes: &[NodeName]| how_to_fetch(args, situation, nodes);
    let unread = || needed_backups(this, &situation.nodes, situation.sources.disks.contains_key(this));
    match refusal {
        Refusal::Unread(nodes) => {
            let failed =
                nodes.iter().filter_map(|node| Some((node, situation.sources.disks.get(node)?.as_ref().err()?)));
            let causes: String = failed.map(|(node, why)| format!(" {node}: {why}.")).collect();
            format!("{refusal}.{causes} Fetch what they have:\n{}", fetch(&unread()))
        }
        Refusal::Unproven(_) => format!("{refusal}. A backup shows what the disks have:\n{}", fetch(&unread())),
        Refusal::MajorityLeft(_) if is_member_empty(config, config.quorum()) => {
            format!("{refusal}. If their metadata is gone too:\n{}", fetch(&unread()))
        }
        Refusal::UnreadDisks(nodes) => {
            let mut text = format!("{refusal}.");
            for (node, why) in
                situation.sources.disks.iter().filter_map(|(node, disks)| Some((node, disks.as_ref().err()?)))
            {
                let _ = write!(text, "\n{node}: {why}.");
            }
            let others: Vec<NodeName> = nodes.iter().filter(|node| *node != this).cloned().collect();
            if others.is_empty() { text } else { format!("{text}\nFetch what they have:\n{}", fetch(&others)) }
        }
        Refusal::HasCopy(_, end) => {
            let earlier =
                situation.sources.earlier.iter().filter_map(|it| Some((it.path.display(), it.manifest.metadata.end?)));
            let mut text = format!("{refusal} it {}.", extent(config.quorum(), *end));
            for (path, end) in earlier {
                let _ = write!(text, " {path} has it {}.", extent(config.quorum(), end));
            }
            format!(
                "{text}\nTo go on with the nodes' metadata, leave out that backup. Only if theirs is older or wrong: stop \
                 kafka-node on all nodes, and move it out of the data directories; on this node that is {}",
                copy::places(config)
            )
        }
        Refusal::BrokersRun(_) if situation.sources.freshness == Freshness::Outdated => {
            format!("{refusal}. {OUTDATED}")
        }
        _ => refusal.to_string(), // its sentence has the next step
    }
}

fn how_to_fetch(args: &RecoverArgs, situation: &Situation, nodes: &[NodeName]) -> String {
    let mut text = "  umask 077\n".to_owned();
    let mut command = "kafka-node recover".to_owned();
    command.extend(args.lost.iter().map(|name| format!(" --lost {}", quoted(name))));
    command.extend(
        situation.sources.useful_backups().iter().map(|it| format!(" --from {}", quoted(&it.to_string_lossy()))),
    );
    if args.lower_min_insync {
        command += " --lower-min-insync";
    }
    // The shell must not overwrite a backup from before the loss.
    for node in nodes {
        let _ = writeln!(text, "  ssh {node} sudo kafka-node backup - > {node}.now.tar");
        let _ = write!(command, " --from {node}.now.tar");
    }
    format!("{text}  {command}\nFor a node whose disks are gone, add --lost NODE instead.")
}

fn quoted(word: &str) -> String {
    match word.chars().all(|it| it.is_ascii_alphanumeric() || "/._-".contains(it)) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', r"'\''")),
    }
}

/// What to do with the nodes that are given up. `returned` are those of them that respond.
pub(super) fn about_lost(lost: &[NodeName], returned: &[NodeName]) -> String {
    let mut text = format!(
        "\nThe disks of {} may have the last copy of some data. If such a disk still works, copy its\ndirectories before \
         you erase the disk or start a broker on it.\n",
        names(lost)
    );
    if !returned.is_empty() {
        let _ =
            writeln!(text, "kafka-node responds on {}: run kafka-node why there for the next step.", names(returned));
    }
    // Silence is no proof of a loss: the node may still boot, or its service be stopped.
    let silent: Vec<NodeName> = lost.iter().filter(|node| !returned.contains(node)).cloned().collect();
    if !silent.is_empty() {
        let how = "Give a new machine the same name and configuration files.\n\
                   Then run kafka-node setup and systemctl start --no-block kafka-node on it";
        let _ = writeln!(text, "Repair or replace {}. {how}.", names(&silent));
    }
    text
}

/// What is left to do after the command.
pub(super) fn next_steps(config: &Config, report: &Report) -> Vec<String> {
    let role = config.quorum();
    let mut steps = Vec::new();
    let has_shrunk = report.is_back && (role == Role::ZooKeeper || config.is_dynamic(role));
    if has_shrunk && config.with_members(None).nodes_with(role).count() > 1 {
        let step = "When the other nodes run, kafka-node apply adds them to the quorum. Until then the quorum depends \
                    on this node.";
        steps.push(step.to_owned());
    }
    if report.is_back && report.is_rebuilt && config.nodes_with(Role::Kafka).count() > 1 {
        let step = "A topic that no backup has gets only the replicas that were found; kafka-node apply \
                    replication-factor adds more.";
        steps.push(step.to_owned());
    }
    if !report.lowered.is_empty() {
        let this = &config.this_node().name;
        steps.push(format!("min.insync.replicas is lowered. {this} restores it when the replicas are in sync again."));
    }
    if let Some(topics) = some_of(report.short_topics.iter().map(String::as_str).collect()) {
        steps.push(format!(
            "\nBelow min.insync.replicas: {topics}.\nThey accept no writes with acks=all, and may hide their last \
             records. To continue with fewer copies until the new\nbrokers are in sync: kafka-node recover \
             --lower-min-insync"
        ));
    }
    steps
}

/// The line of `kafka-node why` on a node without a quorum, if the members that show data are no majority. Blocks.
pub(in crate::cli) fn hint(config: Config) -> Option<String> {
    Some(match block_on(Deadline::after(HINT_LIMIT), async move || responses::loss(&config).await)?? {
        Lack::Missing(nodes) => {
            let options: String = nodes.iter().map(|name| format!(" --lost {name}")).collect();
            format!("  help: only if the data of {} is gone: kafka-node recover{options}\n", names(&nodes))
        }
        Lack::Emptied => {
            "  help: a controller has lost its data. If most have, waiting does not help: stop kafka-node on \
                          their nodes, and name them in kafka-node recover --lost NODE\n"
                .to_owned()
        }
    })
}
