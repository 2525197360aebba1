//! The timeouts that make a failover with KRaft faster than with Kafka's own. They rely on each other, and on a quorum
//! that elects within Kafka's usual time. So they give way where an operator has chosen a slower timing.

use crate::config::{Config, Property};
use crate::model::{GIB, Role};

use super::properties::Properties;

/// The heap that a broker gets on a node with 8 GB. A full garbage collection of a larger one may take more than 5 s.
const SMALL_HEAP: u64 = 2 * GIB;
const HEARTBEAT: (&str, u64) = ("broker.heartbeat.interval.ms", 500);
/// How long a broker waits for a reply about an ISR, or to a client's request that it has forwarded.
const SOCKET: (&str, u64) = ("controller.socket.timeout.ms", 2000);
const REQUEST: (&str, u64) = ("controller.quorum.request.timeout.ms", 1000);
/// The highest values with which the short timeouts were measured.
const USUAL_TIMING: [(&str, u64); 4] = [
    HEARTBEAT,
    (REQUEST.0, 2000),
    ("controller.quorum.fetch.timeout.ms", 2000),
    ("controller.quorum.election.timeout.ms", 1000),
];

/// Sets the timeouts of a broker.
pub(super) fn of_broker(file: &mut Properties, config: &Config) {
    let why = "instead of the default 2000: if the active controller's machine fails, each broker must find the new active controller within \
               broker.session.timeout.ms, or it is fenced";
    // Before Kafka 4.1 the limit was half of the session timeout (`BrokerServer.scala`).
    let limit = "since Kafka 4.1 this setting also limits the time for a broker's registration: increase it if an fsync on a controller takes longer than this";
    file.set_default(HEARTBEAT.0, HEARTBEAT.1.to_string(), format!("{why}; {limit}"));

    // A broker repeats a request after its timeout. If the first one was only slow, the client gets the answer to the
    // second. That is worth it only if another controller can take over.
    let can_fail_over = config.nodes_with(Role::Controller).count() >= 3;
    if !can_fail_over || has_slower_timing(config) {
        return;
    }
    // A voter notices a failed leader by its fetch timeout, and its votes need time for an fsync.
    if !config.this_node().is_combined() {
        file.set_default(REQUEST.0, REQUEST.1.to_string(), why);
    }
    let why = "instead of the default 30000: if a controller's machine fails, partition leaders wait this long for that controller's response, which delays writes. Requests that take longer are repeated, so a client that creates very many partitions at once may receive \
               TopicExistsException";
    file.set_default(SOCKET.0, SOCKET.1.to_string(), why);
}

/// Sets the brokers' session, for a controller. `broker_heap` is the heap of the brokers, if this node knows it.
pub(super) fn session_timeout(file: &mut Properties, config: &Config, broker_heap: Option<u64>) {
    if broker_heap.is_some_and(|heap| heap <= SMALL_HEAP) && !has_slower_timing(config) {
        let why = "instead of the default 9000, because brokers with a heap of at most 2 GB have short pauses: the partitions of a failed machine get new leaders only after this timeout; in Kafka 4 a restarted broker must also wait for this timeout before it can register";
        file.set_default("broker.session.timeout.ms", "5000", why);
    }
}

/// Whether this is one of the timeouts that come and go with the third controller.
pub(super) fn is_short_timeout(key: &str, value: &str) -> bool {
    [SOCKET, REQUEST].iter().any(|(own_key, millis)| *own_key == key && value.parse() == Ok(*millis))
}

fn has_slower_timing(config: &Config) -> bool {
    let is_slower = |property: &Property| {
        let usual = USUAL_TIMING.iter().find(|(key, _)| *key == property.key);
        usual.is_some_and(|(_, most)| !property.value.trim().parse().is_ok_and(|millis: u64| millis <= *most))
    };
    config.nodes.iter().flat_map(|node| node.properties.iter().chain(&node.member_properties)).any(is_slower)
}
