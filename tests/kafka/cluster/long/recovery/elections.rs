//! `kafka-node recover` and `backup` while the controllers change their leader.

use std::io::{BufRead, BufReader, pipe};
use std::time::Duration;

use kafka_node::client::kafka::quorum::{self, Controller};
use nix::sys::signal::Signal;

use super::super::last_copy::{
    HELD, MACHINE, empty, filled, follow_advice, kraft_bed, records::Topic, separate_controller,
};
use super::{backup, lose, run};
use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal, waits_for};
use crate::cluster::{START, ready};
use crate::quorum::until;

const WAITS: &str = "waiting for the others";

/// Starts three nodes with records. Returns the node of the leader, then those of the followers. In this release a leader
/// never resigns. The others replace a silent one only after `recover` has had its first look.
fn start(net: &'static str) -> (Bed, Topic, [usize; 3]) {
    let patient = "properties.'controller.quorum.fetch.timeout.ms' = 8000";
    let controller = format!("quorum = 'static'\n{patient}\n{}", separate_controller());
    let mut bed = kraft_bed(net, 3, "KAFKA_NODE_TEST_KAFKA_3_6_HOME", &controller);
    let orders = filled(&mut bed, net);
    let mut nodes = [1, 2, 3];
    nodes.swap(0, position_of_leader(&bed));
    (bed, orders, nodes)
}

#[tokio::main(flavor = "current_thread")]
async fn position_of_leader(bed: &Bed) -> usize {
    let controllers = Controller::all(&bed.load(1).expect("valid"));
    let (address, _) = until("a leader", async || quorum::leader(&controllers, Duration::from_secs(5)).await).await;
    controllers.iter().position(|it| it.address == address).expect("one of them")
}

#[tokio::main(flavor = "current_thread")]
async fn until_deserted(bed: &Bed) {
    let controllers = Controller::all(&bed.load(1).expect("valid"));
    let leader = async || quorum::leader(&controllers, Duration::from_secs(5)).await;
    until("a leader without followers", async || leader().await.filter(|(_, seen)| seen.is_deserted())).await;
}

/// Signals a JVM of node `n`, and freezes the supervisor that would restart it.
fn strike(bed: &Bed, n: usize, service: &str, with: Signal) {
    let jvm = pid_of(&bed.status(n), service).and_then(|pid| pid.try_into().ok()).expect("a JVM");
    signal(bed.supervisor(n), Signal::SIGSTOP);
    signal(jvm, with);
}

fn freeze(bed: &Bed, n: usize) {
    strike(bed, n, "controller", Signal::SIGSTOP);
}

/// Runs `command` on node `n`, calls `act` when it begins to wait for the controllers, and returns all that it prints.
/// The command must give up no replica.
fn while_it_waits(bed: &Bed, n: usize, command: &str, act: impl Fn()) -> String {
    // If the leader misses the first look, the command refuses without that wait.
    let runs = (0..3).map(|_| watch(bed, n, command, &act));
    runs.inspect(|said| assert!(!said.contains("given up"), "{said}"))
        .find(|said| said.contains(WAITS))
        .expect("a wait")
}

fn watch(bed: &Bed, n: usize, command: &str, act: impl Fn()) -> String {
    let (output, stdout) = pipe().expect("a pipe");
    let stderr = stdout.try_clone().expect("a pipe");
    let mut child = bed.command(n).args(command.split(' ')).stdout(stdout).stderr(stderr).spawn().expect("a command");
    let mut said = Vec::new();
    for line in BufReader::new(output).lines().map_while(Result::ok) {
        if line.contains(WAITS) {
            act();
        }
        said.push(line);
    }
    child.wait().expect("its end");
    said.join("\n")
}

mod variants {
    use super::*;

    #[test]
    fn an_election_is_no_lost_quorum_and_a_node_that_votes_in_it_is_not_given_up() {
        budget::take(6, 90);
        let net = "127.0.167";
        let (mut bed, _, [leader, this, named]) = start(net);
        Topic::create(net, "single", 3, 1, &[("min.insync.replicas", "1")]);
        strike(&bed, named, "kafka", Signal::SIGKILL);
        bed.until_printed(this, "recover --dry-run", "without a leader:");
        freeze(&bed, leader);
        let said = run(&bed, this, &format!("recover --lost kafkanode{named} --yes"), false, "without a leader:");
        assert!(said.contains("--lost is not used") && !said.contains("given up"), "{said}");
        bed.cut_power(None);
    }

    #[test]
    fn a_lone_leader_that_falls_silent_is_no_quorum_and_a_node_that_returns_to_it_is_not_given_up() {
        budget::take(6, 120);
        let net = "127.0.186";
        let (mut bed, _, [leader, named, other]) = start(net);
        let controllers = [1, 2, 3].map(|n| pid_of(&bed.status(n), "controller").expect("a controller"));
        let to_controller = |n: usize, with| signal(controllers[n - 1].try_into().expect("a pid"), with);
        Topic::create(net, "single", 3, 1, &[("min.insync.replicas", "1")]);
        strike(&bed, named, "kafka", Signal::SIGKILL);
        bed.until_printed(leader, "recover --dry-run", "without a leader:");
        bed.nodes().for_each(|n| signal(bed.supervisor(n), Signal::SIGSTOP));
        [named, other].into_iter().for_each(|n| to_controller(n, Signal::SIGSTOP));
        until_deserted(&bed);
        let command = format!("recover --lost kafkanode{named} --dry-run");

        let said = while_it_waits(&bed, leader, &command, || to_controller(leader, Signal::SIGSTOP));
        assert!(said.contains("has just lost its leader"), "{said}");
        to_controller(leader, Signal::SIGCONT);
        until_deserted(&bed);

        let said = while_it_waits(&bed, leader, &command, || to_controller(named, Signal::SIGCONT));
        assert!(said.contains("without a leader:"), "{said}");
        assert!(said.contains("--lost is not used") && !said.contains("given up"), "{said}");
        bed.cut_power(None);
    }

    #[test]
    fn a_backup_from_an_election_does_not_count_as_made_after_the_loss() {
        budget::take(6, 80);
        let (mut bed, _, [leader, this, other]) = start("127.0.172");
        freeze(&bed, leader);
        let earlier = backup(&bed, other);
        bed.cut_power(None);
        let command = format!("recover --lost kafkanode{leader} --from {earlier} --dry-run");
        run(&bed, this, &command, false, &format!("but kafkanode{this} has it up to offset"));
    }

    #[test]
    fn a_leader_that_is_left_alone_is_no_quorum_and_new_machines_join_it() {
        budget::take(6, 130);
        let (mut bed, orders, [leader, one, other]) = start("127.0.169");
        lose(&mut bed, &[one, other]);
        until_deserted(&bed);
        let command = format!("recover --lost kafkanode{one} --lost kafkanode{other} --dry-run");
        run(&bed, leader, &command, false, "a new machine");
        for n in [one, other] {
            empty(&bed, n, &MACHINE);
            bed.start(n);
        }
        follow_advice(&bed);
        orders.assert_replicated(200);
        bed.cut_power(None);
    }

    #[test]
    fn no_limit_is_read_from_a_leader_that_the_others_may_have_replaced() {
        const RESTORE: &str = "recover --restore-retention --yes";
        budget::take(6, 70);
        let (mut bed, _, [leader, one, other]) = start("127.0.168");
        freeze(&bed, one);
        run(&bed, leader, RESTORE, true, "nothing to do");
        freeze(&bed, other);
        run(&bed, leader, RESTORE, false, "no majority of the controllers confirms the active one");
        bed.cut_power(None);
    }

    #[test]
    fn an_emptied_broker_does_not_start_on_the_word_of_a_leader_that_is_left_alone() {
        budget::take(6, 130);
        let (mut bed, orders, [leader, one, other]) = start("127.0.174");
        strike(&bed, leader, "kafka", Signal::SIGKILL);
        orders.until("a smaller ISR", |seen| seen.in_sync.len() == 2);
        let controllers = [one, other].map(|n| (n, pid_of(&bed.status(n), "controller").expect("a controller")));
        [one, other].into_iter().for_each(|n| freeze(&bed, n));
        until_deserted(&bed);
        empty(&bed, leader, &["kafka-a", "kafka-b"]);
        bed.restart_supervisor(leader);
        let first = bed.until(leader, "judged", START, |s| waits_for(s, HELD) || pid_of(s, "kafka").is_some());
        assert_eq!(pid_of(&first, "kafka"), None, "{}", bed.story(leader));
        assert!(first["waiting_for"].to_string().contains("only a quorum can tell"), "{first:#}");
        for (n, controller) in controllers {
            signal(controller.try_into().expect("a pid"), Signal::SIGCONT);
            signal(bed.supervisor(n), Signal::SIGCONT);
        }
        bed.until(leader, "ready", START, ready);
        orders.assert_replicated(200);
        bed.cut_power(None);
    }
}
