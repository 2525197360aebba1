//! `kafka-node recover` with a leader that has lost its followers. The simulation has the races of elections.

use std::time::Duration;

use kafka_node::client::kafka::quorum::{self, Controller};
use nix::sys::signal::Signal;

use super::super::last_copy::{MACHINE, empty, filled, follow_advice, kraft_bed, records::Topic, separate_controller};
use super::{lose, run};
use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal};
use crate::quorum::until;

/// Starts three nodes with records. Returns the node of the leader, then those of the followers. In this release a leader
/// never resigns.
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

/// Freezes the controller of node `n`, and the supervisor that would restart it.
fn freeze(bed: &Bed, n: usize) {
    let jvm = pid_of(&bed.status(n), "controller").and_then(|pid| pid.try_into().ok()).expect("a JVM");
    signal(bed.supervisor(n), Signal::SIGSTOP);
    signal(jvm, Signal::SIGSTOP);
}

mod variants {
    use super::*;

    #[test]
    fn no_limit_is_read_from_a_leader_that_the_others_may_have_replaced() {
        const RESTORE: &str = "recover --restore-retention --yes --allow-irreversible";
        budget::take(6, 70);
        let (mut bed, _, [leader, one, other]) = start("127.0.168");
        freeze(&bed, one);
        run(&bed, leader, RESTORE, true, "nothing to do");
        freeze(&bed, other);
        run(&bed, leader, RESTORE, false, "no majority of the controllers confirms the active one");
        bed.kill_all(None);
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
        bed.kill_all(None);
    }
}
