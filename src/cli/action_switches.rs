//! `kafka-node actions report` and `actions act`: make single automatic actions only report, on this node or on all.
//!
//! Effects: through `watchdog_node`, changes this node's switches; writes to ZooKeeper or the topic, and to the journal; the
//! clock.

use std::time::{Duration, SystemTime};

use clap::Subcommand;

use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::store::{REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::machine::clock::rfc3339;
use crate::model::{ActionOff, Automatic, OffScope, SwitchChange, WatchdogOff};
use crate::report::ask;
use crate::report::watchdog_files::read_switches;

use super::cluster_history::own_answer;
use super::common::{fail, log_change, now, print, user_on, with_store};
use super::watchdog::{duration, reason};
use super::watchdog_node::LocalNode;
use super::{Exit, SourceArgs, load_running, with_running};

const ALL: &str = "all";
/// What one node does with these reaches all nodes.
const OF_CLUSTER: [Automatic; 2] = [Automatic::Brake, Automatic::MaintainTopics];

#[derive(Clone, Debug, Subcommand)]
pub(super) enum Verb {
    /// Make actions only report, at once; this survives a reload and a reboot
    Report {
        /// Names from kafka-node actions, or "all"
        #[arg(required = true, value_name = "ACTION", value_parser = named)]
        actions: Vec<Named>,
        /// On all nodes
        #[arg(long)]
        cluster: bool,
        /// Let them act again after this time [default: never]
        #[arg(long = "for", value_name = "TIME", value_parser = duration)]
        duration: Option<Duration>,
        /// Reason, shown by kafka-node actions and in the history
        #[arg(long, visible_alias = "reason", value_name = "TEXT", value_parser = reason)]
        because: String,
    },
    /// Undo actions report; says if something else still makes them report
    Act {
        /// Names from kafka-node actions, or "all"
        #[arg(required = true, value_name = "ACTION", value_parser = named_to_act)]
        actions: Vec<Named>,
        /// Undo actions report --cluster
        #[arg(long)]
        cluster: bool,
    },
}

/// The actions that one word names.
#[derive(Clone, Debug)]
pub(super) struct Named(Vec<Automatic>);

fn named(word: &str) -> Result<Named, String> {
    if word == ALL {
        return Ok(Named(Automatic::ALL.into_iter().filter(|it| it.follows_default()).collect()));
    }
    Automatic::with_switch(word).map(|action| Named(vec![action]))
}

/// A stored switch of all actions may name the reboot gate too.
fn named_to_act(word: &str) -> Result<Named, String> {
    let Named(mut actions) = named(word)?;
    actions.extend((word == ALL).then_some(Automatic::HoldStop));
    Ok(Named(actions))
}

pub(super) fn switch(source: &SourceArgs, verb: &Verb) -> Exit {
    let node = match LocalNode::find(source) {
        Ok(node) => node,
        Err(exit) => return exit,
    };
    let (Verb::Report { actions, cluster, .. } | Verb::Act { actions, cluster }) = verb;
    let actions = Vec::from_iter(actions.iter().flat_map(|it| &it.0).copied());
    let names = Vec::from_iter(actions.iter().map(|it| it.describe().name.to_owned()));
    let by = user_on(&node.name);
    let place = if *cluster { "on all nodes" } else { "on this node" };
    let (change, done) = match verb {
        Verb::Act { .. } => (SwitchChange::Act(names.clone()), format!("{by} lets {} act {place}", names.join(", "))),
        Verb::Report { duration, because, .. } => {
            let now = SystemTime::now();
            let until = duration.map(|span| rfc3339(now + span));
            let end = until.as_ref().map(|until| format!(" until {until}")).unwrap_or_default();
            let done = format!("{by} lets {} only report {place}{end}: {because}", names.join(", "));
            let scope = if *cluster { OffScope::Cluster } else { OffScope::Node };
            let off = WatchdogOff { by, because: because.clone(), since: rfc3339(now), until, scope };
            let switches = names.iter().map(|name| ActionOff { action: name.clone(), off: off.clone() });
            (SwitchChange::Report(switches.collect()), done)
        }
    };
    let exit = if *cluster {
        with_running(source, |config| {
            with_store(&config, async |store| in_cluster(&config, store, &change, &done).await)
        })
    } else {
        on_node(&node, &change, &done)
    };
    if exit != Exit::Yes {
        return exit;
    }
    match verb {
        Verb::Report { cluster: false, .. } => {
            for action in actions.iter().filter(|it| OF_CLUSTER.contains(it)) {
                let name = action.describe().name;
                print(&format!("note: {name} on another node reaches this one too; --cluster switches all nodes"));
            }
            Exit::Yes
        }
        Verb::Report { cluster: true, .. } => Exit::Yes,
        Verb::Act { cluster, .. } => load_running(source).map_or(Exit::Yes, |config| others(&config, &names, *cluster)),
    }
}

fn on_node(node: &LocalNode, change: &SwitchChange, done: &str) -> Exit {
    let former = node.stored_actions();
    match node.change(change).map(|report| report.unsaved) {
        Ok(None) => conclude(change, former.as_deref(), done),
        Ok(Some(error)) => {
            fail(Exit::No, &format!("the change is in effect, but a reload, crash or reboot undoes it: {error}"))
        }
        Err(error) => error.fail(),
    }
}

async fn in_cluster(config: &Config, store: &Store, change: &SwitchChange, done: &str) -> Exit {
    let help = "\n  help: repeat this command, or run it without --cluster on each node";
    if matches!(change, SwitchChange::Report(_)) {
        let online = match store.last_presences(REQUEST_TIMEOUT).await {
            Ok(online) => online,
            Err(error) => return fail(Exit::Unavailable, &format!("nothing was changed: {error}{help}")),
        };
        if let Some(refusal) = too_old(config, &online) {
            return fail(Exit::No, &format!("nothing was changed: {refusal}"));
        }
        for node in config.nodes.iter().filter(|node| online.iter().all(|it| it.node != node.name)) {
            print(&format!(
                "note: kafka-node on {} is down or unreachable; it follows when it can read the switch",
                node.name
            ));
        }
    }
    let known = read_switches(&config.paths.state_dir, &now());
    let former = match store.switch_actions(change, &known, REQUEST_TIMEOUT).await {
        Ok(former) => former,
        Err(error) => return fail(Exit::Unavailable, &format!("{}{help}", error.describe("the switch was changed"))),
    };
    // The other nodes read it within seconds, and so does this one if it misses the request.
    let _ = ask::read_documents(&config.paths.runtime_dir);
    conclude(change, Some(&former), done)
}

/// Prints and records what is `done`. `former` are the switches that were in the same place, if they are known.
fn conclude(change: &SwitchChange, former: Option<&[ActionOff]>, done: &str) -> Exit {
    if let (SwitchChange::Act(names), Some(former)) = (change, former)
        && !former.iter().any(|it| names.contains(&it.action))
    {
        print("nothing was changed: there is no such switch of kafka-node actions report to undo");
        return Exit::Yes;
    }
    log_change(done);
    print(done);
    if let SwitchChange::Report(added) = change {
        for ActionOff { action, off } in former.unwrap_or_default() {
            let new_end = added.iter().find(|it| it.action == *action).and_then(|it| it.off.until.as_deref());
            if new_end.is_some_and(|end| !off.has_expired(end)) {
                let end = off.until.as_ref().map_or("without an end".to_owned(), |until| format!("until {until}"));
                print(&format!("note: this shortens the switch of {action}, set by {} {end}: {}", off.by, off.because));
            }
        }
    }
    Exit::Yes
}

/// Names a node that would ignore the switch of the cluster, and keep acting.
fn too_old(config: &Config, online: &[OnlineNode]) -> Option<String> {
    let mut members = online.iter().filter(|it| config.nodes.iter().any(|node| node.name == it.node));
    members.find_map(|it| Some(format!("{}: {}", it.node, it.seen.too_old()?)))
}

/// Fails if something else still makes one of these actions report. The switch of the cluster takes seconds to arrive.
fn others(config: &Config, names: &[String], is_cluster: bool) -> Exit {
    // `act all` only lifts what `report all` has switched.
    let counts = |by_default: bool| names.len() == 1 || !by_default;
    let mut reasons = Vec::new();
    if is_cluster {
        let actions = names.iter().filter_map(|name| Automatic::named(name));
        let actions = actions.filter(|it| counts(config.reports_by_default(*it)));
        reasons.extend(actions.filter_map(|it| config.why_only_reports(it)));
    } else if let Ok(answer) = own_answer(config) {
        let reports = answer.actions.into_iter().filter(|it| names.contains(&it.name) && counts(it.by_default));
        reasons.extend(reports.filter_map(|it| it.because));
    }
    reasons.sort();
    reasons.dedup();
    if reasons.is_empty() {
        return Exit::Yes;
    }
    let mut in_file = Automatic::ALL.into_iter().filter_map(|it| config.why_only_reports(it));
    let help = match in_file.any(|line| reasons.contains(&line)) {
        true => "\n  help: change that in kafka-node.toml or its conf.d, and run: systemctl reload kafka-node",
        false => "",
    };
    fail(Exit::No, &format!("still only reporting: {}{help}", reasons.join("; ")))
}

#[cfg(test)]
mod tests {
    use crate::cluster::documents::presence;
    use crate::model::NodeName;

    use super::*;

    #[test]
    fn a_switch_of_the_cluster_names_a_member_that_is_too_old_for_it() {
        let config =
            crate::config::read(&[("f".to_owned(), "[[node]]\nname = 'a'\nid = 1\n")], Some("a"), &[]).unwrap();
        let beside = |node: &str, version: &str| {
            let line =
                format!(r#"{{"v":1,"machine":"","boot":"","well":true,"words":"","version":"{version}","config":""}}"#);
            too_old(&config, &[presence::parse(NodeName::new(node), line.as_bytes(), Duration::ZERO).unwrap()])
        };
        assert!(beside("a", "0.7.9").is_some_and(|it| it.starts_with("a: its kafka-node 0.7.9 is too old")));
        assert_eq!([beside("a", env!("CARGO_PKG_VERSION")), beside("removed", "0.7.9")], [None, None]);
    }
}
