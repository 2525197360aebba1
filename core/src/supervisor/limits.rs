//! The time limits of requests to other nodes and JVMs that decide what works in a slow cluster. `src` applies them, and
//! the simulation judges them. A longer limit serves a slower cluster, and waits longer for a machine that is dead.

use std::time::Duration;

/// How long a probe of this node's JVM waits for a reply. It ends before [`super::PROBE_LIMIT`], when its
/// result would be unknown.
pub const OWN_JVM: Duration = Duration::from_secs(4);

/// One exchange with a controller. Brokers give up on one that needs 1.5 s: a fetch has 2 s, and the controller holds it
/// for 0.5 s. Two exchanges fit into [`OWN_JVM`].
pub const CONTROLLER: Duration = Duration::from_millis(1800);
/// A request to a controller goes on for this long after its caller has given up, so that the next one finds the
/// connection open.
pub const CONTROLLER_TURN: Duration = Duration::from_secs(5);
/// A heartbeat to a controller that has just said that it leads. Its reply also waits for the other voters.
pub const HEARTBEAT: Duration = Duration::from_secs(5);
/// How long the start of a combined JVM waits for a controller whose machine is down.
pub const LEADER_BEFORE_START: Duration = Duration::from_secs(1);

/// A ZooKeeper server of this node, or any for a caller with time, may be silent for this long. It is what a broker
/// allows each of three servers: a new session is a write, which takes two round trips in the ensemble.
pub const ZOOKEEPER_SERVER: Duration = Duration::from_secs(6);

/// A quorum member in a safety check that has its usual time: a new connection with a login, and one request.
pub const MEMBER_IN_CHECK: Duration = Duration::from_secs(6);
/// The longest exchange of a member without data with another voter: three round trips of 5 s, and more.
pub const VOTER_OF_EMPTY_MEMBER: Duration = Duration::from_secs(24);

/// A child that reads the cluster or changes a shared document, and a slow exchange of the supervisor with the topic. With
/// a margin of 1 s, it ends before the supervisor takes the answer for lost.
pub const SLOW_REQUEST: Duration = Duration::from_millis(8500);
/// A child that asks for the restart token. Its answer is valid only for two seconds after the request.
pub const TOKEN: Duration = Duration::from_millis(1500);
