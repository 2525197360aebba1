//! The data of a new ZooKeeper server, and the address and the vote of a present one.

use kafka_node_core::membership::servers::Serving;
use kafka_node_core::model::NodeName;

use super::*;

const FOREIGN: &str = "the new ZooKeeper server of n4 has data that is not known to be this ensemble's";
const ONE_AT_A_TIME: &str = "ZooKeeper can change only one member at a time";

fn serving(number: u8, leads: bool, epoch: u64, cluster: &str) -> Serving {
    Serving { node: NodeName::new(format!("n{number}")), leads, epoch, cluster: Some(cluster.into()) }
}

/// The first `members` serve in the epoch 5, and were started with the lines of the files, except for the `former` ones.
fn ensemble(nodes: &[&str], members: u8, former: &[(u8, &str)]) -> Case {
    let case = Case::new(ZOOKEEPER, nodes, members);
    let lines = (1..=members).map(|id| (id, format!("n{id}:2888:3888")));
    let lines = lines.chain(former.iter().map(|(id, line)| (*id, (*line).to_owned())));
    let lines: Vec<(String, String)> = lines.map(|(id, line)| (id.to_string(), line)).collect();
    case.all(|report| report.server_lines.extend(lines.clone()))
        .with(|known| known.seen.servers = (1..=members).map(|id| serving(id, id == 1, 5, "ours")).collect())
}

#[test]
fn a_new_server_must_be_empty_or_follow_the_leader() {
    let case = |data, seen: Option<Serving>| {
        let case = ensemble(&[BOTH, BOTH, BOTH, SERVER], 3, &[]).on("n4", |report| report.server_data = data);
        case.with(|known| known.seen.servers.extend(seen))
    };
    let (epoch, follows) = (|epoch| Some(ServerData::Epoch(epoch)), || Some(serving(4, false, 5, "ours")));
    for accepted in [case(Some(ServerData::Empty), None), case(epoch(5), follows()), case(None, follows())] {
        assert_eq!(accepted.stages()[2], "restart zookeeper on 4 nodes, n4 first");
    }
    [0, 4, 9].into_iter().for_each(|number| case(epoch(number), None).is_refused(FOREIGN));
    case(epoch(1), Some(serving(4, true, 1, "ours"))).is_refused(FOREIGN);
    case(epoch(9), Some(serving(4, false, 9, "ours"))).is_refused(FOREIGN);
    case(epoch(5), Some(serving(4, false, 5, "theirs"))).is_refused(FOREIGN);
    case(None, None).is_refused("does not follow the leader, and its data is unknown");
}

#[test]
fn another_vote_or_address_restarts_all_servers_together() {
    let promoted = ensemble(&[BOTH; 4], 4, &[(4, "n4:2888:3888:observer")]);
    let demoted = ensemble(&[BOTH, BOTH, BOTH, "observer = true"], 4, &[]);
    let moved = ensemble(&[BOTH; 4], 4, &[(4, "old:2888:3888")]).with(|known| known.seen.servers.truncate(3));
    let renamed = ensemble(&[BOTH; 4], 4, &[(3, "192.0.2.3:2888:3888"), (4, "192.0.2.4:2888:3888")]);
    for case in [promoted, demoted, moved, renamed] {
        assert_eq!(
            case.all(|report| report.restarts = restart(Role::ZooKeeper)).stages(),
            ["reload n1 n2 n3 n4 with the servers n1 n2 n3 n4", "restart zookeeper on 4 nodes at the same time"]
        );
    }
}

#[test]
fn another_vote_or_address_comes_alone() {
    let (third, fourth) = ((3, "n3:2888:3888:observer"), (4, "n4:2888:3888:observer"));
    ensemble(&[BOTH; 4], 4, &[third, fourth]).is_refused(ONE_AT_A_TIME);
    ensemble(&[BOTH, BOTH, BOTH, SERVER], 3, &[third]).is_refused(ONE_AT_A_TIME);
    ensemble(&[BOTH, BOTH, BOTH, SERVER_LEAVES], 4, &[third]).is_refused(ONE_AT_A_TIME);
    let moved = ensemble(&[BOTH; 4], 4, &[(3, "a:2888:3888"), (4, "b:2888:3888")]);
    moved.with(|known| known.seen.servers.truncate(2)).is_refused(ONE_AT_A_TIME);
    let dead = ensemble(&[BOTH, BOTH, BOTH, SERVER_LEAVES], 4, &[(4, "forgotten:2888:3888")]).dead(4);
    assert_eq!(dead.stages()[1], "reload n1 n2 n3 with the servers n1 n2 n3");
}

#[test]
fn an_observer_gets_a_vote_only_if_it_follows() {
    let promoted = || ensemble(&[BOTH; 4], 4, &[(4, "n4:2888:3888:observer")]);
    let apart = promoted().with(|known| known.seen.servers.truncate(3));
    apart.on("n4", |report| report.server_data = Some(ServerData::Epoch(9))).is_refused(FOREIGN);
}
