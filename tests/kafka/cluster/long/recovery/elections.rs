//! `kafka-node recover` while the controllers change their leader.

use std::fs;
use std::time::Duration;

use kafka_node::client::kafka::quorum::{self, Controller};
use nix::sys::signal::Signal;

use super::super::last_copy::{kraft_bed, separate_controller};
use super::run;
use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal};
use crate::quorum::until;

/// Starts three controllers, and a broker on the first node. Returns the node of the leader too. In this release a leader
/// never resigns. The others replace a silent one only after `recover` has had its first look.
#[tokio::main(flavor = "current_thread")]
async fn start(net: &str) -> (Bed, usize) {
    let patient = "properties.'controller.quorum.fetch.timeout.ms' = 8000";
    let controller = format!("quorum = 'static'\n{patient}\n{}", separate_controller());
    let mut bed = kraft_bed(net, 3, "KAFKA_NODE_TEST_KAFKA_3_6_HOME", &controller);
    let mut text = fs::read_to_string(bed.config()).expect("the configuration");
    for n in [2, 3] {
        text = text.replace(&format!("id = {n}\n"), &format!("id = {n}\nroles = ['controller']\n"));
    }
    fs::write(bed.config(), text).expect("written");
    bed.start_all();
    let controllers = Controller::all(&bed.load(1).expect("valid"));
    let (address, _) = until("a leader", async || quorum::leader(&controllers, Duration::from_secs(5)).await).await;
    (bed, controllers.iter().position(|it| it.address == address).expect("one of them") + 1)
}

/// Freezes the controller of node `n`, and the supervisor that would restart it.
fn freeze(bed: &Bed, n: usize) {
    let controller = pid_of(&bed.status(n), "controller").and_then(|pid| pid.try_into().ok()).expect("a controller");
    [bed.supervisor(n), controller].into_iter().for_each(|pid| signal(pid, Signal::SIGSTOP));
}

mod variants {
    use super::*;

    #[test]
    fn an_election_is_no_lost_quorum() {
        budget::take(4, 60);
        let (mut bed, leader) = start("127.0.167");
        let follower = if leader == 2 { 3 } else { 2 };
        freeze(&bed, leader);
        run(&bed, 1, &format!("recover --lost kafkanode{follower} --yes"), true, "nothing to do");
        bed.cut_power(None);
    }

    #[test]
    fn no_limit_is_read_from_a_leader_that_the_others_may_have_replaced() {
        const RESTORE: &str = "recover --restore-retention --yes";
        budget::take(4, 70);
        let (mut bed, leader) = start("127.0.168");
        let followers = Vec::from_iter(bed.nodes().filter(|n| *n != leader));
        freeze(&bed, followers[0]);
        run(&bed, 1, RESTORE, true, "nothing to do");
        freeze(&bed, followers[1]);
        run(&bed, 1, RESTORE, false, "no majority of the controllers confirms the active one");
        bed.cut_power(None);
    }
}
