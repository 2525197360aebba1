//! Collects the facts for `quorum::decide`: which members and brokers respond.
//!
//! Effects: connects to the other nodes.

use std::collections::BTreeSet;
use std::time::Duration;

use tokio::time::timeout;

use crate::checks::start_facts::is_member_empty;
use crate::client::connection::connector::Connector;
use crate::client::connection::dial::{self, NoConnection};
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::quorum::{self, Controller};
use crate::client::zookeeper::srvr;
use crate::cluster::preconditions::empty_member::{other_claims, other_voters};
use crate::config::{ClusterKind, Config, Node};
use crate::model::{NodeName, QuorumAnswer, Role, Voter};
use crate::start_guard::members::Claim;
use crate::start_guard::peers::{self, Peer};

use super::freshness::{Leadership, Leaderships};
use super::quorum::{Lack, NodeFacts, Refusal, lack_of, returned};

const LIMIT: Duration = Duration::from_secs(2);

/// Whether kafka-node runs the one quorum that has the metadata.
pub(crate) fn has_own_quorum(config: &Config) -> bool {
    match config.kind {
        ClusterKind::ZooKeeper => !config.ensemble.is_external,
        ClusterKind::Kraft { .. } => true,
        ClusterKind::ZooKeeperInMigration(_) | ClusterKind::KraftInMigration(_) => false,
    }
}

/// Fails unless a controller leads with a majority. ZooKeeper has no leader without one.
pub(crate) async fn require_followers(config: &Config) -> Result<(), Refusal> {
    if !config.uses_controllers() {
        return Ok(());
    }
    let outcomes = quorum::probe_all(&Controller::all(config), LIMIT).await;
    let seen = quorum::active(&outcomes).ok_or(Refusal::LeaderGone)?;
    if !seen.is_deserted() {
        return Ok(());
    }
    let absent = seen.absent_voters();
    let nodes = config.nodes_with(Role::Controller).filter(|node| absent.contains(&node.controller));
    Err(Refusal::Deserted(nodes.map(|node| node.name.clone()).collect()))
}

/// One look at each member.
pub(super) async fn answers(config: &Config) -> Vec<QuorumAnswer> {
    if config.uses_controllers() {
        quorum::answers(&quorum::probe_all(&Controller::all(config), LIMIT).await)
    } else {
        let requests = config.ensemble.servers.iter().map(|server| {
            let (address, connector) = (server.at.to_string(), Connector::for_zookeeper(config));
            async move { srvr::survey(&connector, &address, LIMIT).await.0 }
        });
        in_parallel(requests).await.into_iter().flatten().collect()
    }
}

/// What each node shows on its ports. This node's member counts as silent, and no disk is read yet.
pub(crate) async fn nodes(config: &Config, lost: &[NodeName]) -> Vec<NodeFacts> {
    let role = config.quorum();
    let given_up = || config.nodes.iter().filter(|node| lost.contains(&node.name));
    let brokers: BTreeSet<_> = config.nodes_with(Role::Kafka).map(|node| node.broker).collect();
    let of_metrics = config.http.listen.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
    // A firewall lets the nodes reach this port.
    let of_member = if role == Role::Controller { config.controller.port } else { config.zookeeper.client_port };
    let (members, running, supervised, up) = tokio::join!(
        other_claims(config, role),
        peers::running(config, &brokers, LIMIT),
        that_reply(given_up(), of_metrics, Result::is_ok),
        that_reply(given_up(), Some(of_member), |reply| matches!(reply, Ok(()) | Err(NoConnection::Refused)))
    );
    let claim = |node: &Node| {
        let found = members.iter().find(|(name, _)| *name == node.name);
        found.map_or(Claim::believed(Voter::Silent), |(_, claim)| *claim)
    };
    // Only a proof or the operator can say that a node has no copy. The other states make `recover` do less.
    let seems_empty = |node: &Node| {
        let Claim { state, lacks_proof } = claim(node);
        lacks_proof && matches!(state, Voter::New | Voter::Emptied) && !lost.contains(&node.name)
    };
    let facts = |node: &Node| NodeFacts {
        name: node.name.clone(),
        voter: (node.roles.has(role) && node.votes).then_some(node.controller),
        member: if seems_empty(node) { Voter::Silent } else { claim(node).state },
        seems_empty: seems_empty(node),
        has_broker_copy: role == Role::Controller && node.roles.kafka && !node.is_combined(),
        has_unread_disks: node.roles.kafka,
        runs_broker: node.roles.kafka && running.contains(&node.broker),
        runs_supervisor: supervised.contains(&node.name),
        is_up: up.contains(&node.name),
        is_lost: lost.contains(&node.name),
        metadata: None,
    };
    config.nodes.iter().map(facts).collect()
}

/// What each running broker knows. Without a quorum it keeps its last metadata.
pub(super) async fn leaderships(config: &Config) -> Vec<Leaderships> {
    let brokers = config.nodes_with(Role::Kafka).map(|node| node.broker).collect();
    let questions = peers::ask(config, &brokers, LIMIT).await.into_values().map(async |peer| match peer {
        Peer::Running(mut client) => client.leader_epochs(LIMIT * 5).await.ok(),
        Peer::Closed(_) | Peer::Waiting(_) | Peer::Silent(_) => None,
    });
    let answers = in_parallel(questions).await.into_iter().flatten().flatten().filter(|all| !all.is_empty());
    let leadership = |(id, (epoch, in_sync))| (id, Leadership { topic_id: None, epoch, in_sync });
    answers.map(|all| all.into_iter().map(leadership).collect()).collect()
}

/// Those of `lost` that respond now.
pub(crate) async fn responding(config: &Config, lost: &[NodeName]) -> Vec<NodeName> {
    // Ask the voters of the files: the new quorum no longer lists the lost nodes.
    let files = config.with_members(None);
    let with_broker = || files.nodes_with(Role::Kafka).filter(|node| lost.contains(&node.name));
    let brokers = with_broker().map(|node| node.broker).collect();
    let (facts, held) = tokio::join!(nodes(&files, lost), peers::waiting(&files, &brokers, LIMIT));
    let waiting = with_broker().filter(|node| held.contains(&node.broker));
    let waiting: Vec<NodeName> = waiting.map(|node| node.name.clone()).collect();
    returned(&config.this_node().name, &facts, &waiting)
}

/// Those of `nodes` whose reply to a connection at `port` `counts`.
async fn that_reply(
    nodes: impl Iterator<Item = &Node>,
    port: Option<u16>,
    counts: fn(&Result<(), NoConnection>) -> bool,
) -> Vec<NodeName> {
    let Some(port) = port else { return Vec::new() };
    let attempts = nodes.map(|node| {
        let (name, address) = (node.name.clone(), format!("{}:{port}", node.address));
        async move { counts(&timeout(LIMIT, dial::connect(&address)).await.ok()?.map(drop)).then_some(name) }
    });
    in_parallel(attempts).await.into_iter().flatten().flatten().collect()
}

/// See [`lack_of`].
pub(super) async fn lack(config: &Config) -> Option<Lack> {
    lack_of(&other_voters(config, config.quorum()).await, config.is_dynamic(config.quorum()))
}

/// The same, if `kafka-node recover` could help here. The members of a new cluster are missing too.
pub(crate) async fn loss(config: &Config) -> Option<Lack> {
    let role = config.quorum();
    if !has_own_quorum(config) || !config.this_node().roles.has(role) || is_member_empty(config, role) {
        return None;
    }
    lack(config).await
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;
    use std::sync::Arc;

    use super::*;
    use crate::machine::background::block_on;
    use crate::machine::deadline::Deadline;
    use crate::start_guard::stand_in::StandIn;

    #[test]
    fn in_a_secured_cluster_a_member_without_a_proof_may_have_a_copy_until_it_is_given_up() {
        let address = Ipv4Addr::new(127, 0, 34, 52).into();
        let stranger = StandIn::open(address, 0, None, |_| Arc::from(&b"kafka-node: new\n"[..])).expect("a port");
        let text = format!(
            "cluster.id = 'orders'\n[security]\nenabled = true\nbundle = '/nowhere'\ncontroller_port = {}\n\
             [[node]]\nname = 'n1'\nid = 1\naddress = '127.0.34.187'\nroles = ['controller']\n\
             [[node]]\nname = 'n2'\nid = 2\naddress = '{address}'\nroles = ['controller']\n",
            stranger.port
        );
        let config = crate::config::read(&[("f".to_owned(), &text)], Some("n1"), &[]).expect("valid");
        let lost = [config.nodes[1].name.clone()];
        let ask = async move || [nodes(&config, &[]).await[1].member, nodes(&config, &lost).await[1].member];
        assert_eq!(block_on(Deadline::after(LIMIT * 30), ask), Some([Voter::Silent, Voter::New]));
    }
}
