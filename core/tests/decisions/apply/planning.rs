//! The stages of a change and their order, and what is refused.

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::apply::planning::{Known, Planned, Request, plan};
use kafka_node_core::apply::report::{NodeReport, Restart};
use kafka_node_core::apply::stage::Stage;
use kafka_node_core::cluster::documents::workflow::OperatorOrder;
use kafka_node_core::config::{Config, Node};
use kafka_node_core::membership::moves::Transfer;
use kafka_node_core::membership::placement::{Broker, Directory, Layout, Partition, Space};
use kafka_node_core::membership::servers::ServerData;
use kafka_node_core::model::{BrokerId, Role};
use kafka_node_core::plan::diff::{BOOTSTRAP, Difference};
use kafka_node_core::plan::dynamic::UpdateMode;

use crate::builder::{MIB, read};

use super::document::{change, with_batch};
use super::voters::{make_static, quorum};

#[path = "planning/entries.rs"]
mod entries;
#[path = "planning/growth.rs"]
mod growth;
#[path = "planning/irreversible.rs"]
mod irreversible;
#[path = "planning/jobs.rs"]
mod jobs;
#[path = "planning/securing.rs"]
mod securing;
#[path = "planning/servers.rs"]
mod servers;
#[path = "planning/setup.rs"]
mod setup;
#[path = "planning/temporary.rs"]
mod temporary;
#[path = "planning/unchecked.rs"]
mod unchecked;

const ZOOKEEPER: &str = "";
const STATIC: &str = "[cluster]\nid = \"MkU3OEVBNTcwNTJENDM2Qg\"\n";
const DYNAMIC: &str = "[cluster]\nid = \"MkU3OEVBNTcwNTJENDM2Qg\"\n[controller]\nquorum = \"dynamic\"\n";

// The keys of a `[[node]]`.
const BOTH: &str = "";
const BROKER: &str = "roles = [\"kafka\"]";
const CONTROLLER: &str = "roles = [\"controller\"]";
const SERVER: &str = "roles = [\"zookeeper\"]";
const BOTH_LEAVE: &str = "leaves = true";
const BROKER_LEAVES: &str = "roles = [\"kafka\"]\nleaves = true";
const SERVER_LEAVES: &str = "roles = [\"zookeeper\"]\nleaves = true";

const NOTHING: [&str; 0] = [];

struct Case {
    config: Config,
    request: Request,
    known: Known,
}

impl Case {
    /// The nodes n1, n2 and so on all run, and the first `members` are the quorum. Every broker has replicas.
    fn new(tables: &str, nodes: &[&str], members: u8) -> Case {
        let entry = |(keys, number): (&&str, u8)| {
            let id = if keys.contains("id =") { String::new() } else { format!("id = {number}") };
            format!("[[node]]\nname = \"n{number}\"\n{id}\n{keys}\n")
        };
        let config = read("n1", &(tables.to_owned() + &nodes.iter().zip(1..).map(entry).collect::<String>()));
        let report = |(node, number): (&Node, u8)| {
            let member = (number <= members).then(|| config.quorum()).filter(|role| !node.roles.has(*role));
            let runs: Vec<Role> = node.roles.iter().chain(member).collect();
            // A new server has started with the list of the files.
            let servers = 1..=if number <= members { members } else { nodes.len() as u8 };
            NodeReport {
                node: node.name.to_string(),
                fingerprint: config.fingerprint.clone(),
                kafka: "4.4.0".to_owned(),
                zookeeper: "3.8.4".to_owned(),
                servers: servers.filter(|_| runs.contains(&Role::ZooKeeper)).collect(),
                had_replicas: Some(false),
                server_data: (number > members).then_some(ServerData::Empty),
                runs,
                ..NodeReport::default()
            }
        };
        let reports = config.nodes.iter().zip(1..).map(report).collect();
        let voters: Vec<i32> = (1..=members).map(|id| 1000 + i32::from(id)).collect();
        let quorum = config.uses_controllers().then(|| quorum(&voters, &[]));
        let brokers: Vec<i32> = config.nodes_with(Role::Kafka).map(|node| node.broker.0).collect();
        let (layout, doc) = (Ok(Layout::default()), ApplyDoc::default());
        let known = Known { reports, quorum, layout, running: Vec::new(), doc, seen: Default::default() };
        Case { config, request: Request::default(), known }.replicas_on(&brokers)
    }

    /// Twelve partitions with two replicas each, spread evenly.
    fn replicas_on(mut self, holders: &[i32]) -> Case {
        let partition = |index: usize| {
            let replicas: Vec<BrokerId> = (index..index + 2).map(|at| BrokerId(holders[at % holders.len()])).collect();
            let (in_sync, leader) = (replicas.clone(), Some(replicas[0]));
            Partition { topic: "orders".to_owned(), index: index as i32, bytes: 100 * MIB, replicas, in_sync, leader }
        };
        let up = Broker { is_up: true, ..Broker::default() };
        let brokers = self.config.nodes_with(Role::Kafka).map(|node| (node.broker, up.clone())).collect();
        self.known.layout = Ok(Layout { brokers, partitions: (0..12).map(partition).collect(), ..Layout::default() });
        self
    }

    fn with(mut self, edit: impl FnOnce(&mut Known)) -> Case {
        edit(&mut self.known);
        self
    }

    fn all(self, edit: impl Fn(&mut NodeReport)) -> Case {
        self.with(|known| known.reports.iter_mut().for_each(edit))
    }

    fn on(self, node: &str, edit: impl Fn(&mut NodeReport)) -> Case {
        self.with(|known| known.reports.iter_mut().filter(|report| report.node == node).for_each(edit))
    }

    /// No supervisor has loaded the files yet.
    fn edited(self) -> Case {
        self.all(|report| report.needs_reload = true)
    }

    fn broker_down(self, id: i32) -> Case {
        self.with(|known| {
            let layout = known.layout.as_mut().unwrap();
            layout.brokers.insert(BrokerId(id), Broker::default());
            for partition in &mut layout.partitions {
                partition.in_sync.retain(|broker| broker.0 != id);
                partition.leader = partition.in_sync.first().copied();
            }
        })
    }

    fn controller_down(self, number: i32) -> Case {
        self.with(|known| {
            let voters = known.quorum.iter_mut().flat_map(|quorum| &mut quorum.voters);
            voters.filter(|voter| voter.id == 1000 + number).for_each(|voter| voter.caught_up_ago = None);
        })
    }

    fn dead(self, number: i32) -> Case {
        let has_broker = self.config.nodes[number as usize - 1].roles.kafka;
        let case = if has_broker { self.broker_down(number) } else { self };
        case.controller_down(number).with(|known| known.reports.retain(|report| report.node != format!("n{number}")))
    }

    fn with_static_quorum(self) -> Case {
        self.with(|known| known.quorum.iter_mut().for_each(make_static))
    }

    #[track_caller]
    fn planned(&self) -> Planned {
        plan(&self.config, &self.request, &self.known).unwrap()
    }

    #[track_caller]
    fn stages(&self) -> Vec<String> {
        self.planned().stages.iter().map(|(stage, _)| show(stage)).collect()
    }

    #[track_caller]
    fn is_refused(&self, reason: &str) {
        let refusals = plan(&self.config, &self.request, &self.known).unwrap_err();
        assert!(matches!(&refusals[..], [only] if only.to_string().contains(reason)), "{refusals:?}");
    }
}

/// The stage with the details that its line for an operator lacks.
fn show(stage: &Stage) -> String {
    match stage {
        Stage::Reload { nodes, servers: None, adjusts: None } => format!("reload {}", nodes.join(" ")),
        Stage::Reload { nodes, servers: Some(servers), .. } => {
            format!("reload {} with the servers {}", nodes.join(" "), servers.join(" "))
        }
        Stage::Restart { first: Some(first), .. } => format!("{stage}, {first} first"),
        Stage::Move { goal } => {
            let fill = goal.fill.iter().map(|broker| format!("fill {broker}"));
            let drain = goal.drain.iter().map(|broker| format!("drain {broker}"));
            let directories = goal.directories.iter().map(|(broker, path)| format!("drain {path} of {broker}"));
            fill.chain(drain).chain(directories).collect::<Vec<_>>().join(", ")
        }
        _ => stage.to_string(),
    }
}

fn restart(role: Role) -> Vec<Restart> {
    vec![Restart { role, reasons: vec!["-Xmx1g -> -Xmx2g".to_owned()], keys: None }]
}

fn three_nodes() -> Case {
    Case::new(DYNAMIC, &[BOTH; 3], 3)
}

fn new_broker() -> Case {
    Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, BROKER], 3).replicas_on(&[1, 2, 3])
}

fn leaving_broker() -> Case {
    Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, BROKER_LEAVES], 3)
}

fn after_n4_has_left() -> Case {
    leaving_broker().replicas_on(&[1, 2, 3]).dead(4).with(|known| known.doc.left.push("n4".to_owned()))
}

#[test]
fn a_cluster_that_follows_its_files_has_no_stage() {
    for case in
        [three_nodes(), Case::new(STATIC, &[BOTH; 3], 3).with_static_quorum(), Case::new(ZOOKEEPER, &[BOTH; 3], 3)]
    {
        assert_eq!(case.planned(), Planned::default());
    }
}

#[test]
fn only_the_supervisors_and_jvms_that_differ_reload_and_restart() {
    assert_eq!(three_nodes().on("n2", |report| report.needs_reload = true).stages(), ["reload n2"]);
    let case = three_nodes().edited().on("n3", |report| report.restarts = restart(Role::Kafka));
    assert_eq!(case.stages(), ["reload n1 n2 n3", "restart kafka on n3"]);
    assert_eq!(case.planned().stages[1].1, "n3 kafka: -Xmx1g -> -Xmx2g");
}

#[test]
fn a_new_broker_gets_its_share() {
    let case = new_broker().edited();
    assert_eq!(case.stages(), ["reload n1 n2 n3 n4", "fill 4"]);
    assert!(case.planned().stages[1].1.starts_with("n4 gets its share; partitions: 6, to copy: 600"));
}

#[test]
fn a_broker_that_already_has_a_replica_is_new_if_a_node_or_an_aborted_change_says_so() {
    let case = || new_broker().with(|known| known.layout.as_mut().unwrap().partitions[0].replicas[1] = BrokerId(4));
    assert_eq!(case().stages(), NOTHING);
    assert_eq!(case().on("n1", |report| report.new_nodes = vec!["n4".to_owned()]).stages(), ["fill 4"]);
    let mut aborted = change(&[new_broker().planned().stages.remove(0).0]);
    aborted.flow.state = OperatorOrder::Abort.state("root");
    assert_eq!(case().with(|known| known.doc.change = Some(aborted)).stages(), ["fill 4"]);
}

#[test]
fn a_broker_that_was_left_empty_stays_so_until_it_is_named() {
    let empty = Planned { left_empty: vec![BrokerId(4)], ..Planned::default() };
    let mut case = new_broker();
    case.request.leave_empty = true;
    assert_eq!(case.planned(), empty);
    (case.request.leave_empty, case.known.doc.left_empty) = (false, empty.left_empty.clone());
    assert_eq!(case.planned(), empty);
    case.request.fill = vec![BrokerId(4)];
    assert_eq!(case.stages(), ["fill 4"]);
    assert_eq!(case.planned().left_empty, []);
}

#[test]
fn a_broker_that_an_operator_has_emptied_is_not_new() {
    let mut case = three_nodes().replicas_on(&[1, 2]).all(|report| report.had_replicas = Some(true));
    assert_eq!(case.stages(), NOTHING);
    assert_eq!(case.planned().notes, ["n3 has no replica, and stays so; to fill it, add --fill n3"]);
    case.request.fill = vec![BrokerId(3)];
    assert_eq!(case.stages(), ["fill 3"]);
    assert_eq!(three_nodes().replicas_on(&[1, 2]).stages(), ["fill 3"], "it has never had a replica");
}

#[test]
fn a_removed_directory_is_drained_before_its_broker_restarts() {
    let directory = |path: &str, partitions| Directory { path: path.to_owned(), partitions, ..Directory::default() };
    let broker = Broker {
        is_up: true,
        directories: vec![directory("/a", vec![]), directory("/b", vec![0])],
        ..Broker::default()
    };
    let case = three_nodes().with(|known| known.layout.as_mut().unwrap().brokers.extend([(BrokerId(1), broker)]));
    let case =
        case.on("n1", |it| (it.removed_directories, it.restarts) = (vec!["/b".to_owned()], restart(Role::Kafka)));
    assert_eq!(case.stages(), ["drain /b of 1", "restart kafka on n1"]);

    let copy = |from: &str, to: &str| {
        let (of, broker) = (("t".to_owned(), 0), BrokerId(1));
        vec![Transfer::Directory { of, broker, from: from.to_owned(), to: to.to_owned() }]
    };
    let case = case.with(|known| known.running = copy("/b", "/a"));
    assert_eq!(case.stages(), ["drain /b of 1", "restart kafka on n1"], "the mover takes this copy up");
    case.with(|known| known.running = copy("/a", "/b")).is_refused("partitions are being reassigned");
}

#[test]
fn a_broker_that_leaves_is_drained_first_and_restarts_come_last() {
    let case = || leaving_broker().edited().all(|report| report.restarts = restart(Role::Kafka));
    let rest = ["drain 4", "stop n4 and remove it from the cluster", "restart kafka on n1, n2, n3"];
    assert_eq!(case().stages(), [&["reload n1 n2 n3 n4"], &rest[..]].concat());
    assert_eq!(case().dead(4).stages(), [&["reload n1 n2 n3"], &rest[..]].concat());
}

#[test]
fn a_node_that_has_left_is_removed_again_only_if_it_runs() {
    assert_eq!(after_n4_has_left().stages(), NOTHING);
    let returned = leaving_broker().with(|known| known.doc.left.push("n4".to_owned()));
    assert_eq!(returned.stages(), ["drain 4", "stop n4 and remove it from the cluster"]);
}

#[test]
fn controllers_grow_from_three_to_five_and_back_one_by_one() {
    assert_eq!(
        Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, CONTROLLER, CONTROLLER], 3).edited().stages(),
        ["reload n1 n2 n3 n4 n5", "give the controller of n4 a vote", "give the controller of n5 a vote"]
    );
    let back = Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, BOTH_LEAVE, BOTH_LEAVE], 5).edited();
    assert_eq!(
        back.stages(),
        [
            "reload n1 n2 n3 n4 n5",
            "drain 4, drain 5",
            "remove the vote of the controller of n4",
            "stop n4 and remove it from the cluster",
            "remove the vote of the controller of n5",
            "stop n5 and remove it from the cluster",
        ]
    );
    assert!(back.planned().notes.is_empty());
    assert!(back.all(|report| report.kafka = "4.1.0".to_owned()).planned().notes[0].contains("stays registered"));
}

#[test]
fn a_dead_voter_goes_before_its_successor_comes_and_a_running_one_afterwards() {
    let case = || Case::new(DYNAMIC, &[BOTH, BOTH, BOTH_LEAVE, BOTH], 3).replicas_on(&[1, 2, 3]).edited();
    let (add, remove) = ("give the controller of n4 a vote", "remove the vote of the controller of n3");
    let (moves, stop) = ("fill 4, drain 3", "stop n3 and remove it from the cluster");
    assert_eq!(case().stages(), ["reload n1 n2 n3 n4", add, moves, remove, stop]);
    assert_eq!(case().dead(3).stages(), [remove, "reload n1 n2 n4", add, moves, stop]);
}

#[test]
fn a_member_whose_role_is_gone_loses_its_vote_and_stops_while_its_broker_stays() {
    let case = |tables, role| {
        Case::new(tables, &[BOTH, BOTH, BOTH, BROKER], 4).edited().on("n4", |report| report.restarts = restart(role))
    };
    assert_eq!(
        case(DYNAMIC, Role::Controller).stages(),
        ["remove the vote of the controller of n4", "reload n1 n2 n3 n4", "stop controller on n4"]
    );
    assert_eq!(
        case(ZOOKEEPER, Role::ZooKeeper).stages(),
        [
            "reload n1 n2 n3 n4 with the servers n1 n2 n3 n4",
            "reload n1 n2 n3 n4 with the servers n1 n2 n3",
            "restart zookeeper on 4 nodes at the same time",
            "stop zookeeper on n4",
        ]
    );
}

#[test]
fn a_quorum_never_passes_through_one_voter() {
    Case::new(DYNAMIC, &[BOTH, BROKER, BROKER, BOTH, BOTH], 3).edited().is_refused("would have one voter");
}

#[test]
fn a_static_quorum_becomes_dynamic_before_any_jvm_restarts() {
    assert_eq!(
        three_nodes().with_static_quorum().edited().all(|report| report.restarts = restart(Role::Controller)).stages(),
        ["make the quorum of controllers dynamic", "reload n1 n2 n3", "restart controller on n1, n2, n3"]
    );
}

#[test]
fn zookeeper_grows_from_three_to_five_one_by_one() {
    let stages = |version: &str| {
        let case = Case::new(ZOOKEEPER, &[BOTH, BOTH, BOTH, SERVER, SERVER], 3);
        case.all(|it| (it.zookeeper, it.restarts) = (version.to_owned(), restart(Role::ZooKeeper))).stages()
    };
    let expected = |fourth, fifth| {
        [
            "reload n1 n2 n3 n4 n5 with the servers n1 n2 n3",
            "reload n1 n2 n3 n4 n5 with the servers n1 n2 n3 n4",
            fourth,
            "reload n1 n2 n3 n4 n5 with the servers n1 n2 n3 n4 n5",
            fifth,
        ]
    };
    assert_eq!(
        stages("3.8.4"),
        expected("restart zookeeper on 4 nodes, n4 first", "restart zookeeper on 5 nodes, n5 first")
    );
    assert_eq!(
        stages("3.5.8"),
        expected("restart zookeeper on 4 nodes at the same time", "restart zookeeper on 5 nodes at the same time")
    );
}

#[test]
fn zookeeper_shrinks_from_five_to_three_one_by_one() {
    let stages = |version: &str| {
        let case = Case::new(ZOOKEEPER, &[BOTH, BOTH, BOTH, SERVER_LEAVES, SERVER_LEAVES], 5);
        case.all(|report| report.zookeeper = version.to_owned()).stages()
    };
    let expected = |fourth, fifth| {
        [
            "reload n1 n2 n3 n4 n5 with the servers n1 n2 n3 n4 n5",
            "reload n1 n2 n3 n4 n5 with the servers n1 n2 n3 n5",
            fourth,
            "stop n4 and remove it from the cluster",
            "reload n1 n2 n3 n5 with the servers n1 n2 n3",
            fifth,
            "stop n5 and remove it from the cluster",
        ]
    };
    assert_eq!(
        stages("3.8.4"),
        expected("restart zookeeper on 5 nodes, n4 first", "restart zookeeper on 4 nodes, n5 first")
    );
    assert_eq!(
        stages("3.5.8"),
        expected("restart zookeeper on 5 nodes at the same time", "restart zookeeper on 4 nodes at the same time")
    );
}

#[test]
fn a_dead_server_goes_first_and_two_servers_restart_together() {
    assert_eq!(
        Case::new(ZOOKEEPER, &[BOTH, BOTH, SERVER_LEAVES, SERVER], 3).dead(3).stages(),
        [
            "reload n1 n2 n4 with the servers n1 n2 n3",
            "reload n1 n2 n4 with the servers n1 n2",
            "restart zookeeper on n1, n2 at the same time",
            "stop n3 and remove it from the cluster",
            "reload n1 n2 n4 with the servers n1 n2 n4",
            "restart zookeeper on n1, n2, n4 at the same time",
        ]
    );
}

#[test]
fn a_change_of_the_servers_that_was_aborted_halfway_is_completed() {
    assert_eq!(
        Case::new(ZOOKEEPER, &[BOTH; 4], 4).on("n1", |report| report.servers = vec![1, 2, 3]).stages(),
        ["reload n1 n2 n3 n4 with the servers n1 n2 n3 n4", "restart zookeeper on 4 nodes at the same time"]
    );
}

#[test]
fn what_must_be_done_on_a_node_first_is_refused() {
    let texts = |text: &str| vec![text.to_owned()];
    let refuses = |edit: &dyn Fn(&mut NodeReport), reason| three_nodes().on("n2", edit).is_refused(reason);
    refuses(&|it| it.fingerprint = "other".to_owned(), "the configuration on n2 differs from that on n1");
    refuses(&|it| (it.fingerprint, it.problems) = (String::new(), texts("invalid files")), "n2: invalid files");
    refuses(
        &|it| it.needs_setup = texts("/b does not exist"),
        "n2: setup-needed: run kafka-node setup there first: /b does not",
    );
    refuses(
        &|it| it.blocked_by = texts("n3"),
        "n3: setup-needed: run kafka-node setup there first: its firewall or the network",
    );
    let demoted = Case::new(DYNAMIC, &[BOTH, BOTH, CONTROLLER], 3).on("n3", |report| report.runs.push(Role::Kafka));
    demoted.is_refused("n3: role-removed: its broker runs, but its role is gone");
}

#[test]
fn a_change_that_the_quorum_cannot_make_is_refused() {
    three_nodes().with(|known| known.quorum = None).is_refused("no controller is active");
    for tables in [STATIC, DYNAMIC] {
        Case::new(tables, &[BOTH; 4], 3)
            .with_static_quorum()
            .is_refused("the controllers of a static quorum cannot change");
    }
    three_nodes()
        .with_static_quorum()
        .on("n2", |report| report.kafka = "4.0.1".to_owned())
        .is_refused("but n2 runs 4.0.1");
    for tables in [DYNAMIC, ZOOKEEPER] {
        Case::new(tables, &[BOTH_LEAVE, BOTH, BOTH, BOTH], 1).is_refused("no member of the quorum would stay");
    }
    Case::new(ZOOKEEPER, &[BOTH; 3], 3).all(|report| report.servers.clear()).is_refused("no ZooKeeper server runs");
    Case::new(ZOOKEEPER, &[BOTH; 3], 4).is_refused("the ZooKeeper server 4 is a member, but no [[node]] has it");
}

#[test]
fn a_release_of_confluent_is_judged_as_its_kafka() {
    let runs = |case: Case, release: &str| case.all(|report| report.kafka = release.to_owned());
    let to_dynamic = || Case::new(DYNAMIC, &[BOTH; 3], 3).with_static_quorum();
    runs(to_dynamic(), "7.9.5-ccs").is_refused("but n1 runs 7.9.5-ccs");
    assert_eq!(runs(to_dynamic(), "8.1.0-ccs").planned().stages[0].0, Stage::DynamicQuorum);
    let leaving = || Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, BOTH_LEAVE], 4);
    assert!(runs(leaving(), "8.1.0-ccs").planned().notes.iter().any(|note| note.contains("stays registered")));
    assert_eq!(runs(leaving(), "7.9.5-ccs").stages(), runs(leaving(), "3.9.1").stages());
}

#[test]
fn moves_that_cannot_begin_are_refused() {
    let unread = |known: &mut Known| known.layout = Err("no broker responds".to_owned());
    leaving_broker().with(unread).is_refused("cannot plan the moves of replicas: no broker responds");
    let foreign = Transfer::Replicas { of: ("t".to_owned(), 0), from: vec![BrokerId(1)], to: vec![BrokerId(2)] };
    leaving_broker().with(|known| known.running.push(foreign)).is_refused("partitions are being reassigned");
    leaving_broker().with(|known| known.reports.truncate(3)).is_refused("the broker of n4 runs, but its kafka-node");
    new_broker().broker_down(4).is_refused("n4: broker-down: its broker does not run");
    Case::new(DYNAMIC, &[BOTH, BROKER_LEAVES], 1).is_refused("the replication factor is 2");
    assert_eq!(three_nodes().edited().with(unread).stages(), ["reload n1 n2 n3"], "nothing has to move");
}

#[test]
fn a_dead_voter_or_broker_without_an_entry_is_named_and_left_alone() {
    let case = Case::new(DYNAMIC, &[BOTH; 3], 4).replicas_on(&[1, 2, 3, 4]).broker_down(4).controller_down(4);
    let Planned { stages, notes, .. } = case.planned();
    let facts: Vec<&str> = notes.iter().filter_map(|note| note.split(',').next()).collect();
    assert_eq!((stages, facts), (vec![], vec!["the broker 4 has replicas", "the controller 1004 has a vote"]));
}

#[test]
fn a_broker_and_a_controller_of_different_nodes_may_have_the_same_number() {
    let nodes = [BOTH, "id = 2\nroles = [\"kafka\"]", "id = 2\nroles = [\"controller\"]"];
    let case = Case::new(DYNAMIC, &nodes, 1).with(|known| known.quorum = Some(quorum(&[1001, 1002], &[])));
    assert_eq!(case.planned(), Planned::default());
    let case = Case::new(DYNAMIC, &[BOTH, BOTH, CONTROLLER], 3).replicas_on(&[1, 2, 3]).broker_down(3);
    assert!(case.planned().notes[0].starts_with("the broker 3 has replicas, but no [[node]] has it"));
}

#[test]
fn a_member_that_is_down_counts_as_dead_even_if_its_supervisor_answers() {
    let stages = Case::new(DYNAMIC, &[BOTH, BOTH, BOTH_LEAVE, CONTROLLER], 3).controller_down(3).stages();
    assert_eq!(stages[..2], ["remove the vote of the controller of n3", "give the controller of n4 a vote"]);
    let case = Case::new(ZOOKEEPER, &[BOTH, BOTH, BOTH, SERVER_LEAVES, SERVER_LEAVES], 5);
    assert_eq!(
        case.on("n5", |report| (report.runs, report.servers) = (Vec::new(), Vec::new())).stages()[1..3],
        ["reload n1 n2 n3 n4 n5 with the servers n1 n2 n3 n4", "restart zookeeper on 4 nodes, n5 first"]
    );
}

#[test]
fn an_observer_is_no_third_voter_for_a_rolling_restart() {
    let stages = Case::new(ZOOKEEPER, &[BOTH, BOTH, SERVER_LEAVES, "observer = true"], 4).stages();
    assert_eq!(stages[2], "restart zookeeper on 4 nodes at the same time");
}

#[test]
fn the_entry_of_a_node_that_has_left_does_not_make_a_reload_need_all_brokers() {
    assert_eq!(after_n4_has_left().edited().broker_down(2).stages(), ["reload n1 n2 n3"]);
}

#[test]
fn no_moves_are_planned_until_those_of_an_aborted_change_are_cancelled() {
    let mut aborted = change(&[]);
    (aborted.flow.state, aborted.moving) = (OperatorOrder::Abort.state("root"), with_batch());
    let inherit = |known: &mut Known| known.doc.change = Some(aborted.clone());
    leaving_broker().with(inherit).is_refused("the moves of the aborted change are still being cancelled");
    assert_eq!(three_nodes().edited().with(inherit).stages(), ["reload n1 n2 n3"]);
    let (of, from, to) = (("orders".to_owned(), 3), "/b".to_owned(), "/a".to_owned());
    aborted.moving.batch = vec![Transfer::Directory { of, broker: BrokerId(4), from, to }];
    assert_eq!(leaving_broker().dead(4).with(|known| known.doc.change = Some(aborted)).stages()[0], "drain 4");
}

#[test]
fn a_jvm_restarts_for_other_controllers_only_before_the_last_one_that_it_knows_leaves() {
    let difference = |what: &str, from: &str| {
        let (what, from, to) = (what.to_owned(), Some(from.to_owned()), Some("n1:9093,n2:9093".to_owned()));
        Difference { role: Role::Kafka, what, from, to, mode: UpdateMode::Restart }
    };
    assert!(difference(BOOTSTRAP, "n1:9093,n3:9093,n2:9093").can_wait());
    assert!(!difference(BOOTSTRAP, "n3:9093,n2:9093").can_wait(), "the only one that it knows may fail");
    assert!(!difference(BOOTSTRAP, "n1:9193,n2:9193").can_wait() && !difference("other", "n1:9093").can_wait());
    let cut_off = difference(BOOTSTRAP, "n3:9093");
    assert!(!cut_off.can_wait());
    let restarts = vec![Restart { role: Role::Kafka, reasons: Vec::new(), keys: Some(vec![cut_off.what]) }];
    let case = Case::new(DYNAMIC, &[BOTH, BOTH, BOTH_LEAVE, BROKER, BROKER_LEAVES], 3).dead(5);
    assert_eq!(
        case.on("n4", |report| report.restarts = restarts.clone()).stages()[1..],
        [
            "stop n5 and remove it from the cluster",
            "restart kafka on n4",
            "remove the vote of the controller of n3",
            "stop n3 and remove it from the cluster",
        ]
    );
}

#[test]
fn a_copy_that_has_begun_needs_room_for_its_rest_and_where_it_goes() {
    // 400 MiB are on their way to `/a`, which keeps 150 MiB free.
    let case = |free, arrived, free_elsewhere| {
        let disk = |path: &str, free| {
            let space = Some(Space { total: 1000 * MIB, free: free * MIB });
            Directory { path: path.to_owned(), space, ..Directory::default() }
        };
        let target = Directory { arriving: vec![(0, arrived * MIB)], ..disk("/a", free) };
        let directories = vec![target, Directory { partitions: vec![0], ..disk("/b", 0) }, disk("/c", free_elsewhere)];
        let case = three_nodes().with(|known| {
            let layout = known.layout.as_mut().unwrap();
            layout.partitions[0].bytes = 400 * MIB;
            layout.brokers.insert(BrokerId(1), Broker { is_up: true, directories, ..Broker::default() });
        });
        case.on("n1", |it| it.removed_directories = vec!["/b".to_owned()])
    };
    assert_eq!(case(260, 300, 10).stages(), ["drain /b of 1"]);
    case(240, 300, 10).is_refused("broker 1 has begun a copy to /a");
    case(160, 0, 900).is_refused("broker 1 has begun a copy to /a");
}

#[test]
fn a_copy_between_the_directories_of_a_broker_that_leaves_refuses_no_plan() {
    let copy = |broker| {
        let (of, broker) = (("t".to_owned(), 0), BrokerId(broker));
        leaving_broker()
            .with(|it| it.running.push(Transfer::Directory { of, broker, from: "/a".into(), to: "/b".into() }))
    };
    assert_eq!(copy(4).stages(), leaving_broker().stages());
    copy(1).is_refused("broker 1 copies t-0 from /a to /b; wait until that has ended, or cancel it");
}
