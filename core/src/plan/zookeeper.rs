//! Renders `zookeeper.properties`, each value with its reason. `make` calls it.
//!
//! Contains only the values that differ from ZooKeeper's defaults, and the values that the probes and a limited use of
//! the disk need.

use crate::config::{Config, INIT_TICKS, TICK_MILLIS};
use crate::model::Role;

use super::properties::Properties;

const SYNC_LIMIT: &str = "leader and follower disconnect after this many ticks without a response; as in ZooKeeper's sample configuration, so \
                          that a pause or a slow disk causes no election";

pub(super) fn properties(config: &Config) -> Properties {
    let zookeeper = &config.zookeeper;
    let node = config.this_node();
    let members: Vec<_> = config.nodes_with(Role::ZooKeeper).collect();
    let mut file = Properties::default();
    file.own("dataDir", zookeeper.data_dir.display().to_string(), "[zookeeper] data_dir");
    file.own("clientPort", zookeeper.client_port.to_string(), "[zookeeper] client_port");
    file.set_default(
        "clientPortAddress",
        &node.address,
        "address of the [[node]]; ZooKeeper accepts clients only on this address",
    );
    file.set_default(
        "maxClientCnxns",
        "0",
        "no limit of connections per client address: the broker, tools and kafka-node share the machine's address",
    );
    file.set_default("admin.enableServer", "false", "with true, the AdminServer listens on port 8080 of every address");
    file.set_default(
        "tickTime",
        TICK_MILLIS.to_string(),
        "length of a tick in milliseconds, the unit of initLimit and syncLimit",
    );
    if !node.member_properties.iter().any(|it| it.key == "tickTime") && asks_for_long_session(config) {
        let why = "as with ZooKeeper's own tickTime: the shorter tick must not cut zookeeper.session.timeout.ms of the brokers";
        file.set_default("maxSessionTimeout", "60000", why);
    }
    file.set_default(
        "initLimit",
        INIT_TICKS.to_string(),
        "ticks that a follower may take to connect to the leader and sync with it",
    );
    file.set_default("syncLimit", "5", SYNC_LIMIT);
    file.set_default("autopurge.snapRetainCount", "3", "number of snapshots to keep");
    file.set_default(
        "autopurge.purgeInterval",
        "24",
        "hours between purges of old snapshots and logs; with the default 0, ZooKeeper never purges and the disk fills up",
    );
    let why = "four-letter words: kafka-node needs srvr, the only one that ZooKeeper allows by default; the others are for operators and monitoring";
    file.set_default("4lw.commands.whitelist", "srvr,ruok,mntr,isro", why);
    // A single server is not an ensemble: without server lines ZooKeeper runs standalone, and `srvr` reports that mode.
    if members.len() > 1 {
        if members.iter().filter(|member| member.votes).count() == 1 {
            file.set_default(
                "standaloneEnabled",
                "false",
                "otherwise ZooKeeper refuses observers beside a single voter",
            );
        }
        for member in members {
            let why = format!("[[node]] {}, [zookeeper] peer_port and election_port", member.name);
            file.own(&format!("server.{}", member.my_id), config.server_line(member), why);
        }
    }
    if !node.votes {
        file.own("peerType", "observer", "[[node]] observer");
    }
    for property in &node.member_properties {
        file.pass_through(&property.key, &property.value, &property.place);
    }
    file
}

/// Whether a broker wants a longer session than the 20 ticks that ZooKeeper grants by default.
fn asks_for_long_session(config: &Config) -> bool {
    let of_brokers = config.nodes_with(Role::Kafka).flat_map(|node| &node.properties);
    let mut sessions = of_brokers.filter(|property| property.key == "zookeeper.session.timeout.ms");
    sessions.any(|it| it.value.trim().parse().is_ok_and(|millis: u32| millis > 20 * TICK_MILLIS))
}
