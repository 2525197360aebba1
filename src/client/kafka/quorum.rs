//! Asks KRaft controllers which of them leads, and reports a crashed broker or leader to them, so that they need not
//! wait for their own timeouts. `controllers` calls it for the supervisor, `snapshot` for the safety check.
//!
//! To fence a broker, kafka-node sends a heartbeat in the name of that broker. To end the epoch of a crashed leader, it
//! sends the request that a leader sends when it resigns. Both requests name an epoch that no later process has, so a
//! late or repeated request changes nothing. Requests go to the controllers' own ports. All releases from 3.3 to 4.4
//! support the versions used here, so versions are not negotiated.
//!
//! Absent on purpose: the proof that a process is dead. The caller must have it.
//!
//! Effects: TCP connections to controllers, and the clock for their time limits.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::{Duration, Instant};

use kafka_node_core::supervisor::limits;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout, timeout_at};

use crate::client::connection::dial::NoConnection;
use crate::client::connection::exchange::is_stand_in;
use crate::client::connection::parallel::in_parallel;
use crate::client::connection::wire::{Failure, error_code, request, text};
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::model::controllers::separate_leaders;
use crate::model::{BrokerId, DirectoryId, FenceOutcome, Fields, Role, WaitReason};

pub use super::controller::Controller;
pub use crate::model::controllers::{ControllerOutcome, QuorumSeen, ReplicaSeen, active, answers};

/// API keys and versions. DescribeQuorum v1 is the first version that returns times; EndQuorumEpoch v0 is the only one
/// that needs no directory ids.
const DESCRIBE_QUORUM: (i16, i16) = (55, 1);
const DESCRIBE_DIRECTORIES: (i16, i16) = (55, 2);
const BROKER_HEARTBEAT: (i16, i16) = (63, 0);
const END_QUORUM_EPOCH: (i16, i16) = (54, 0);

/// The topic that controllers replicate; it has one partition.
const METADATA: &[u8; 18] = b"__cluster_metadata";

// Error codes from Kafka's `Errors`.
const NOT_LEADER_OR_FOLLOWER: i16 = 6;
const CLUSTER_AUTHORIZATION_FAILED: i16 = 31;
const FENCED_LEADER_EPOCH: i16 = 74;
const STALE_BROKER_EPOCH: i16 = 77;

/// A connection carries one request at a time, and is closed if the reply does not arrive.
const CORRELATION: i32 = 1;

pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// After one controller reports that it leads, the others have this long to report a later epoch. A leader that is cut
/// off from the others still reports for some seconds that it leads, but it cannot commit anything.
pub(crate) const LATER_EPOCH: Duration = Duration::from_millis(100);

/// Asks a controller whether it leads, within `limit` in total.
pub async fn probe(controller: &Controller, limit: Duration) -> ControllerOutcome {
    let deadline = Deadline::after(limit);
    let outcome = probe_in(DESCRIBE_QUORUM, controller, limit).await;
    // The supervisor of an empty controller closes the connection, as a controller does that denies access.
    let is_unclear = matches!(outcome, ControllerOutcome::NoAccess(_) | ControllerOutcome::Invalid(_));
    if is_unclear && is_stand_in(&controller.address, deadline.left() / 2).await {
        return ControllerOutcome::Refused;
    }
    outcome
}

/// The leader, and its view of the quorum with the ids of the directories. Needs Kafka 3.9.
pub async fn describe(controllers: &[Controller]) -> Result<(&Controller, QuorumSeen), &'static str> {
    let leader = leading(controllers, limits::CONTROLLER).await?;
    match probe_in(DESCRIBE_DIRECTORIES, leader, limits::CONTROLLER * 2).await {
        ControllerOutcome::Leads(quorum) if quorum.high_watermark >= 0 => Ok((leader, quorum)),
        _ => Err("the active controller does not describe the quorum"),
    }
}

/// A voter for which a dynamic quorum has stored no `listener` with this name and `port`. A controller that connects by
/// that name could not find it.
pub(crate) async fn voter_without(
    controllers: &[Controller],
    listener: &str,
    port: u16,
) -> Result<Option<i32>, String> {
    let leader = leading(controllers, limits::CONTROLLER).await?;
    let request = describe_request(DESCRIBE_DIRECTORIES);
    let reply = timeout(limits::CONTROLLER * 2, leader.send(&request)).await.ok().and_then(Result::ok);
    parse_voter_without(&reply.ok_or("the active controller does not describe the quorum")?, listener, port)
}

fn parse_voter_without(reply: &[u8], listener: &str, port: u16) -> Result<Option<i32>, String> {
    const WHAT: &str = "the endpoints of the voters";
    let mut fields = Fields::of(reply, CORRELATION)?;
    let ControllerOutcome::Leads(mut quorum) = read_quorum(&mut fields, true)? else {
        return Err("the active controller has changed".to_owned());
    };
    for _ in 0..fields.compact(WHAT)? {
        let id = fields.int(WHAT)?;
        for _ in 0..fields.compact(WHAT)? {
            let name = fields.compact_text(WHAT)?;
            let _host = fields.compact_text(WHAT)?;
            let stored_port = u16::from_be_bytes(fields.take(WHAT)?);
            let is_stored = name == listener.as_bytes() && stored_port == port;
            quorum.voters.retain(|voter| voter.id != id || !is_stored);
            fields.tags()?;
        }
        fields.tags()?;
    }
    Ok(quorum.voters.iter().find(|voter| voter.directory.is_some()).map(|voter| voter.id))
}

fn describe_request(api: (i16, i16)) -> Vec<u8> {
    // The zeros at the end are the partition's index (4 bytes) and the empty tagged fields of partition, topic and
    // request (3 bytes).
    let body = [&[0, 2, METADATA.len() as u8 + 1], &METADATA[..], &[2, 0, 0, 0, 0, 0, 0, 0]].concat();
    request(api, CORRELATION, &body)
}

async fn probe_in(api: (i16, i16), controller: &Controller, limit: Duration) -> ControllerOutcome {
    match timeout(limit, controller.with_turn_limit(limit).send_in_turn(&describe_request(api))).await {
        Ok(Ok(reply)) => {
            match parse_quorum(&reply, api == DESCRIBE_DIRECTORIES).unwrap_or_else(ControllerOutcome::Invalid) {
                ControllerOutcome::NoAccess(reason) => {
                    ControllerOutcome::NoAccess(format!("{reason}; add {} to super.users", controller.user()))
                }
                outcome => outcome,
            }
        }
        Ok(Err(Failure::NoConnection(NoConnection::Access(error)))) => {
            ControllerOutcome::NoAccess(error.about(Role::Controller))
        }
        Ok(Err(Failure::NoConnection(NoConnection::Refused))) => ControllerOutcome::Refused,
        Err(_) | Ok(Err(Failure::NoConnection(NoConnection::Unreachable | NoConnection::NoRoute(_)))) => {
            ControllerOutcome::TimedOut
        }
        Ok(Err(failure)) => ControllerOutcome::Invalid(failure.to_string()),
    }
}

/// Runs [`probe`] for all these controllers in parallel. Returns their ids and results in the same order.
pub async fn probe_all(controllers: &[Controller], limit: Duration) -> Vec<(i32, ControllerOutcome)> {
    let requests = controllers.iter().map(|controller| {
        let controller = controller.clone();
        async move { probe(&controller, limit).await }
    });
    let outcomes = in_parallel(requests).await.into_iter().map(|it| it.unwrap_or(ControllerOutcome::TimedOut));
    controllers.iter().map(|controller| controller.id).zip(outcomes).collect()
}

/// The reason to show if the controllers of `config` form several quorums. `limit` is shortened to that of one exchange.
pub(crate) async fn separate(config: &Config, limit: Duration) -> Option<WaitReason> {
    let ids = separate_leaders(&probe_all(&Controller::all(config), limit.min(limits::CONTROLLER)).await);
    let leaders = config.nodes_with(Role::Controller).filter(|node| ids.contains(&node.controller));
    (!ids.is_empty()).then(|| WaitReason::SeparateQuorums { leaders: leaders.map(|node| node.name.clone()).collect() })
}

/// Fences a crashed or frozen broker, within `limit`: the active controller removes it from ISRs and moves its
/// partition leaders. `epoch` is the broker epoch of the crashed or frozen process. After [`FenceOutcome::Failed`] the
/// broker may be fenced or not, and the caller may try again.
pub async fn fence(controllers: &[Controller], broker: BrokerId, epoch: i64, limit: Duration) -> FenceOutcome {
    let (mut fenced, mut last_error) = (false, String::from("no response in time"));
    let done = timeout(limit, async {
        loop {
            let outcome = match heartbeat(controllers, broker, epoch, HeartbeatRequest::Fence).await {
                Ok(None) => FenceOutcome::AlreadyClosed,
                Ok(Some([_, 0, _])) => FenceOutcome::Failed(
                    "the broker had begun a controlled shutdown, so the controller must first move its partition leaders".into(),
                ),
                Ok(Some(_)) => FenceOutcome::Closed,
                Err(error) => FenceOutcome::Failed(error),
            };
            match outcome {
                // The last heartbeat of the broker itself may have arrived later and unfenced it, so the request is
                // sent twice.
                FenceOutcome::Closed if !fenced => fenced = true,
                FenceOutcome::AlreadyClosed if fenced => return FenceOutcome::Closed,
                FenceOutcome::Failed(reason) => last_error = reason,
                outcome => return outcome,
            }
            sleep(RETRY_PAUSE).await;
        }
    });
    let done = done.await;
    done.unwrap_or(if fenced { FenceOutcome::Closed } else { FenceOutcome::Failed(last_error) })
}

/// Restarts the timeout of a broker's session, unless the broker is fenced already.
pub(crate) async fn renew(controllers: &[Controller], broker: BrokerId, epoch: i64) -> FenceOutcome {
    match heartbeat(controllers, broker, epoch, HeartbeatRequest::Renew).await {
        Ok(Some([_, 0, _])) => FenceOutcome::Renewed,
        Ok(Some(_) | None) => FenceOutcome::AlreadyClosed,
        Err(error) => FenceOutcome::Failed(error),
    }
}

/// Makes the active controller move the partition leaders of a running broker to other brokers. The broker would do
/// that itself in its controlled shutdown, but without a quorum it would wait 5 minutes. Returns when the broker leads
/// no partition. Gives up after `patience` without a valid reply, and at the latest after `limit`.
///
/// # Errors
/// The reason why the broker may still lead partitions, as text.
pub async fn announce_shutdown(
    controllers: &[Controller],
    broker: BrokerId,
    epoch: i64,
    patience: Duration,
    limit: Duration,
) -> Result<(), String> {
    let begun = Instant::now();
    let mut last_reply = begun;
    loop {
        // One slow try must not use up the patience: the controller may have a successor by then.
        let mut is_last = last_reply.elapsed() >= patience;
        let error = match heartbeat(controllers, broker, epoch, HeartbeatRequest::ShutDown).await {
            // `None` means that the broker has already registered with a later epoch. That process must not be stopped.
            Ok(None | Some([_, _, 1])) => return Ok(()),
            Ok(Some(_)) => {
                last_reply = Instant::now();
                is_last = false;
                "the broker still leads partitions".to_owned()
            }
            Err(error) => error,
        };
        if is_last || begun.elapsed() >= limit {
            return Err(error);
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Reports to the other voters that the leader `crashed` of `epoch` has exited, within `limit`. They then elect a new
/// leader at once and do not wait for their fetch timeout. They become candidates in the order of `controllers`, so the
/// controller with the longest log should be first.
pub async fn end_epoch(
    controllers: &[Controller],
    cluster_id: &str,
    crashed: i32,
    epoch: i32,
    limit: Duration,
) -> Result<(), String> {
    let others: Vec<&Controller> = controllers.iter().filter(|controller| controller.id != crashed).collect();
    let mut body = text(cluster_id);
    body.extend([&1_i32.to_be_bytes(), &text(METADATA)[..], &1_i32.to_be_bytes(), &[0; 4]].concat());
    // All voters receive the same list of successors. If each voter were first in its own list, the votes would be
    // split.
    let numbers = [crashed, epoch, others.len() as i32].into_iter().chain(others.iter().map(|other| other.id));
    body.extend(numbers.flat_map(i32::to_be_bytes));
    let mut requests = JoinSet::new();
    for other in others {
        let (other, body) = (other.clone(), body.clone());
        requests.spawn(async move {
            let reply = match timeout(limit, ask(&other, END_QUORUM_EPOCH, &body)).await {
                Ok(Ok(reply)) => parse_end_epoch(&reply),
                Ok(Err(failure)) => Err(failure.to_string()),
                Err(_) => Err("no response in time".into()),
            };
            reply.map_err(|error| format!("{}: {error}", other.address))
        });
    }
    let replies = requests.join_all().await;
    // If there are no other voters, there is no successor to elect.
    if replies.is_empty() || replies.iter().any(Result::is_ok) {
        return Ok(());
    }
    Err(replies.into_iter().filter_map(Result::err).collect::<Vec<_>>().join("; "))
}

/// The address of the leading controller and its view of the quorum, within `limit`.
pub async fn leader(controllers: &[Controller], limit: Duration) -> Option<(String, QuorumSeen)> {
    let mut requests = JoinSet::new();
    for controller in controllers {
        let controller = controller.clone();
        requests.spawn(async move { (probe(&controller, limit).await, controller.address) });
    }
    let (mut leader, mut until) = (None::<(String, QuorumSeen)>, Deadline::after(limit));
    while let Ok(Some(answer)) = timeout_at(until.into(), requests.join_next()).await {
        if let Ok((ControllerOutcome::Leads(quorum), address)) = answer
            && leader.as_ref().is_none_or(|(_, earlier)| earlier.epoch < quorum.epoch)
        {
            leader = Some((address, quorum));
            until = until.min(Deadline::after(LATER_EPOCH));
        }
    }
    leader
}

/// The leading controller, within `limit`.
pub(crate) async fn leading(controllers: &[Controller], limit: Duration) -> Result<&Controller, &'static str> {
    let address = leader(controllers, limit).await.map(|(address, _)| address);
    controllers.iter().find(|controller| Some(&controller.address) == address.as_ref()).ok_or("no controller is active")
}

/// What a heartbeat in the broker's name requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum HeartbeatRequest {
    Fence,
    ShutDown,
    /// It unfences no broker: that needs the metadata offset of the registration, which is above 0
    /// (`BrokerHeartbeatManager.calculateNextBrokerState`).
    Renew,
}

/// Sends a heartbeat, and returns the three flags of the reply: is caught up, is fenced, should shut down. `None` if
/// the controller knows no broker with this id, or if the broker has registered again with a later epoch.
async fn heartbeat(
    controllers: &[Controller],
    broker: BrokerId,
    epoch: i64,
    request: HeartbeatRequest,
) -> Result<Option<[u8; 3]>, String> {
    // Only ask the leader: other controllers would log the heartbeat as an error.
    heartbeat_to(leading(controllers, limits::CONTROLLER).await?, broker, epoch, request).await
}

pub(super) async fn heartbeat_to(
    leader: &Controller,
    broker: BrokerId,
    epoch: i64,
    request: HeartbeatRequest,
) -> Result<Option<[u8; 3]>, String> {
    let flags = [u8::from(request == HeartbeatRequest::Fence), u8::from(request == HeartbeatRequest::ShutDown)];
    // Request: no tagged fields; broker id; broker epoch; metadata offset, which matters only for a broker that wants
    // to be unfenced; the two flags of `request`; no tagged fields.
    let body = [&[0], &broker.0.to_be_bytes()[..], &epoch.to_be_bytes(), &0_i64.to_be_bytes(), &flags, &[0]].concat();
    match timeout(limits::HEARTBEAT, ask(leader, BROKER_HEARTBEAT, &body)).await {
        Ok(Ok(reply)) => parse_heartbeat(&reply),
        Ok(Err(failure)) => Err(failure.to_string()),
        Err(_) => Err("the active controller did not respond in time".into()),
    }
}

async fn ask(controller: &Controller, api: (i16, i16), body: &[u8]) -> Result<Vec<u8>, Failure> {
    controller.send(&request(api, CORRELATION, body)).await
}

/// Parses a complete reply to DescribeQuorum. Version 2 `has_directories`, error messages and the voters' addresses.
fn parse_quorum(reply: &[u8], has_directories: bool) -> Result<ControllerOutcome, String> {
    let mut fields = Fields::of(reply, CORRELATION)?;
    let outcome = read_quorum(&mut fields, has_directories)?;
    if !has_directories && matches!(outcome, ControllerOutcome::Leads(_)) {
        fields.tags()?;
        fields.end()?;
    }
    Ok(outcome)
}

/// Reads a leader's reply up to the end of its topics.
fn read_quorum(fields: &mut Fields<'_>, has_directories: bool) -> Result<ControllerOutcome, String> {
    fields.tags()?;
    let error = |fields: &mut Fields<'_>, what| {
        let code = fields.short(what)?;
        if has_directories { fields.compact_text("the error message").map(|_| code) } else { Ok(code) }
    };
    let mut code = error(fields, "the error code")?;
    if code == 0 {
        let topics = fields.compact("the list of topics")?;
        fields.compact_text("the topic's name")?;
        let partitions = fields.compact("the list of partitions")?;
        if (topics, partitions) != (1, 1) {
            return Err(format!(
                "invalid reply to DescribeQuorum: {topics} topics and {partitions} partitions instead of only the metadata log; check which process listens on this port"
            ));
        }
        fields.int("the partition's index")?;
        code = error(fields, "the partition's error code")?;
    }
    match code {
        0 => {}
        NOT_LEADER_OR_FOLLOWER => return Ok(ControllerOutcome::Follows),
        CLUSTER_AUTHORIZATION_FAILED => {
            return Ok(ControllerOutcome::NoAccess(
                "the controller denies the permission Describe on the cluster".into(),
            ));
        }
        code => return Err(format!("the controller replied to DescribeQuorum with {}", error_code(code))),
    }
    let (leader, epoch) = (fields.int("the leader's id")?, fields.int("the leader's epoch")?);
    let high_watermark = fields.long("the high watermark")?;
    let voters = replicas(fields, has_directories, "the list of voters")?;
    let observers = replicas(fields, has_directories, "the list of observers")?;
    for _structure in ["partition", "topic"] {
        fields.tags()?;
    }
    // The leader reports the time of its reply as its own time, so no other time is later.
    let now = voters.iter().map(|(_, [_, caught_up])| *caught_up).max().unwrap_or_default();
    let ago = |then: i64| (then >= 0).then(|| Duration::from_millis(now.abs_diff(then)));
    let replica = |(replica, [fetched, caught_up]): Timed| ReplicaSeen {
        fetched_ago: ago(fetched),
        caught_up_ago: ago(caught_up),
        ..replica
    };
    let (voters, observers) = (voters.into_iter().map(replica).collect(), observers.into_iter().map(replica).collect());
    Ok(ControllerOutcome::Leads(QuorumSeen { leader, epoch, high_watermark, voters, observers }))
}

/// A replica, when it last fetched, and when it last had the whole log of the leader (in milliseconds, -1 if unknown).
type Timed = (ReplicaSeen, [i64; 2]);

fn replicas(fields: &mut Fields<'_>, has_directories: bool, what: &str) -> Result<Vec<Timed>, String> {
    let mut replicas = Vec::new();
    for _ in 0..fields.compact(what)? {
        let (id, directory) = (fields.int(what)?, if has_directories { fields.take(what)? } else { [0; 16] });
        let directory = (directory != [0; 16]).then_some(DirectoryId(directory));
        let (end_offset, times) = (fields.long(what)?, [fields.long(what)?, fields.long(what)?]);
        replicas.push((ReplicaSeen { id, directory, end_offset, caught_up_ago: None, fetched_ago: None }, times));
        fields.tags()?;
    }
    Ok(replicas)
}

/// Parses a complete reply to BrokerHeartbeat.
fn parse_heartbeat(reply: &[u8]) -> Result<Option<[u8; 3]>, String> {
    let mut fields = Fields::of(reply, CORRELATION)?;
    fields.tags()?;
    fields.int("the throttle time")?;
    let code = fields.short("the error code")?;
    let state = fields.take("the broker's state")?;
    fields.tags()?;
    fields.end()?;
    match code {
        STALE_BROKER_EPOCH => Ok(None),
        0 => Ok(Some(state)),
        code => Err(format!("the controller replied to BrokerHeartbeat with {}", error_code(code))),
    }
}

/// Whether a voter accepted EndQuorumEpoch, from its complete reply.
fn parse_end_epoch(reply: &[u8]) -> Result<(), String> {
    let mut fields = Fields::of(reply, CORRELATION)?;
    let mut code = fields.short("the error code")?;
    if code == 0 {
        fields.count("the list of topics")?;
        fields.text("the topic's name")?;
        fields.count("the list of partitions")?;
        fields.int("the partition's index")?;
        code = fields.short("the partition's error code")?;
    }
    match code {
        // FENCED_LEADER_EPOCH: the voter already knows a later leader.
        0 | FENCED_LEADER_EPOCH => Ok(()),
        code => Err(format!("the controller replied to EndQuorumEpoch with {}", error_code(code))),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::model::{QuorumAnswer, QuorumRole};

    const LEADER: &[u8] = include_bytes!("../../../tests/processes/probes/quorum-leader-4.4.0.bin");
    const LEADER_3: &[u8] = include_bytes!("../../../tests/processes/probes/quorum-leader-3.9.1.bin");
    /// The reply of 3.9.1 is the same.
    const FOLLOWER: &[u8] = include_bytes!("../../../tests/processes/probes/quorum-follower-4.4.0.bin");

    fn parse(reply: &[u8]) -> Result<ControllerOutcome, String> {
        parse_quorum(reply, false)
    }

    #[test]
    fn replies_recorded_from_kafka_3_9_1_and_4_4_0_are_read() {
        let seen = |leader, epoch, end_offset, ago: [u64; 4]| {
            let mut voters: Vec<_> = (1..)
                .zip(ago)
                .map(|(id, ago)| {
                    let caught_up_ago = Some(Duration::from_millis(ago));
                    ReplicaSeen { id, directory: None, end_offset, caught_up_ago, fetched_ago: caught_up_ago }
                })
                .collect();
            let observers = voters.split_off(3);
            Ok(ControllerOutcome::Leads(QuorumSeen { leader, epoch, high_watermark: end_offset, voters, observers }))
        };
        assert_eq!(parse(LEADER), seen(2, 1, 19, [15, 0, 24, 18]));
        assert_eq!(parse(LEADER_3), seen(3, 3, 18, [451, 448, 0, 453]));
        assert_eq!(parse(FOLLOWER), Ok(ControllerOutcome::Follows));
    }

    #[test]
    fn a_stored_listener_counts_only_with_its_name_and_its_port() {
        // Version 2: the leader 7 is the only voter, and has the listener QUORUM on port 40000.
        let id = 7_i32.to_be_bytes();
        let partition = [&[0; 6][..], &[1], &id, &1_i32.to_be_bytes(), &[0; 8]].concat();
        let voters = [&[2][..], &id, &[9; 16], &[0; 24], &[0]].concat();
        let nodes = [&[2][..], &id, b"\x02\x07QUORUM\x02h", &40_000_u16.to_be_bytes(), &[0, 0]].concat();
        let head = b"\0\0\0\x01\0\0\0\x01\x02\x13__cluster_metadata\x02";
        let body = [&head[..], &partition, &voters, &[1, 0, 0], &nodes, &[0]].concat();
        let reply = [&(body.len() as u32).to_be_bytes()[..], &body].concat();
        assert_eq!(parse_voter_without(&reply, "QUORUM", 40_000), Ok(None));
        assert_eq!(parse_voter_without(&reply, "QUORUM", 9094), Ok(Some(7)));
        assert_eq!(parse_voter_without(&reply, "CONTROLLER", 40_000), Ok(Some(7)));
    }

    fn leader_of(id: i32, epoch: i32, high_watermark: i64, caught_up: &[(i32, u64)]) -> (i32, ControllerOutcome) {
        let voter = |(id, ago): &(i32, u64)| ReplicaSeen {
            fetched_ago: Some(Duration::from_secs(*ago)),
            id: *id,
            directory: None,
            end_offset: 9,
            caught_up_ago: Some(Duration::from_secs(*ago)),
        };
        let voters = caught_up.iter().map(voter).collect();
        (id, ControllerOutcome::Leads(QuorumSeen { leader: id, epoch, high_watermark, voters, observers: vec![] }))
    }

    #[test]
    fn a_controller_serves_that_leads_or_that_the_leader_has_heard() {
        use QuorumAnswer::{NotServing, Refused, Serving};
        let follows = |id| (id, ControllerOutcome::Follows);
        let seen = [follows(1001), leader_of(1002, 3, 17, &[(1001, 0), (1003, 60)]), follows(1003)];
        assert_eq!(answers(&seen), [Serving(QuorumRole::Follower), Serving(QuorumRole::Leader), NotServing]);
        let nothing_committed =
            [follows(1001), leader_of(1002, 3, -1, &[(1001, 0)]), (1003, ControllerOutcome::Refused)];
        assert_eq!(answers(&nothing_committed), [NotServing, NotServing, Refused]);
        let one_is_deposed = [leader_of(1001, 3, 17, &[(1002, 0)]), leader_of(1002, 4, 17, &[(1001, 0)])];
        assert_eq!(answers(&one_is_deposed), [NotServing, Serving(QuorumRole::Leader)]);
    }

    #[test]
    fn a_leader_is_deserted_unless_it_is_a_majority_with_the_voters_that_fetch() {
        let is_deserted = |voters| active(&[leader_of(1, 1, 9, voters)]).expect("a leader").is_deserted();
        assert!(!is_deserted(&[(1, 9)]));
        assert!(!is_deserted(&[(1, 0), (2, 4), (3, 9)]));
        assert!(is_deserted(&[(1, 0), (2, 5), (3, 9)]));
        assert!(is_deserted(&[(1, 0), (2, 5)]));
    }

    #[test]
    fn leaders_that_do_not_know_each_other_have_separate_quorums() {
        let (alone, all) = (|id| leader_of(id, 1, 17, &[(id, 0)]), [(1, 0), (2, 0), (3, 0)]);
        assert_eq!(separate_leaders(&[alone(1), alone(2), alone(3)]), [1, 2, 3]);
        assert_eq!(separate_leaders(&[alone(1), leader_of(2, 5, 17, &all), (3, ControllerOutcome::Follows)]), [1, 2]);
        assert!(separate_leaders(&[leader_of(1, 4, 17, &all), leader_of(2, 5, 17, &all)]).is_empty(), "1 is deposed");
        assert!(separate_leaders(&[alone(1), (2, ControllerOutcome::Follows)]).is_empty(), "2 is being added");
    }

    #[test]
    fn a_controller_that_is_only_an_observer_does_not_serve() {
        use QuorumAnswer::{NotVoter, Serving};
        let answer = |voters: &[(i32, u64)], observed_ago| {
            let mut leader = leader_of(1001, 3, 17, voters);
            if let ControllerOutcome::Leads(quorum) = &mut leader.1 {
                let caught_up_ago = Some(Duration::from_secs(observed_ago));
                quorum.observers.push(ReplicaSeen {
                    id: 1003,
                    directory: None,
                    end_offset: 9,
                    caught_up_ago,
                    fetched_ago: caught_up_ago,
                });
            }
            answers(&[(1003, ControllerOutcome::Follows), leader]).remove(0)
        };
        assert_eq!(answer(&[(1001, 0), (1003, 60)], 0), NotVoter, "the voter had the old disk");
        assert_eq!(answer(&[(1001, 0)], 0), NotVoter, "it was removed");
        // Kafka lists a former observer for five more minutes.
        assert_eq!(answer(&[(1001, 0), (1003, 0)], 1), Serving(QuorumRole::Follower));
    }

    #[test]
    fn a_controller_that_denies_access_does_not_count_as_hung() {
        let denied = parse(&[0, 0, 0, 9, 0, 0, 0, 1, 0, 0, 31, 1, 0]).expect("a valid reply");
        assert!(matches!(answers(&[(1001, denied)])[..], [QuorumAnswer::NoAccess(_)]));
    }

    #[test]
    fn a_heartbeat_is_answered_in_three_ways() {
        // As both releases send it, except for the error code and the broker's state.
        let of = |code| parse_heartbeat(&[0, 0, 0, 15, 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, code, 0, 1, 0, 0]);
        assert_eq!((of(0), of(77)), (Ok(Some([0, 1, 0])), Ok(None)));
        assert_eq!(of(41), Err("the controller replied to BrokerHeartbeat with NotController (error code 41)".into()));
    }

    #[test]
    fn half_a_reply_and_a_lie_about_lengths_are_refused() {
        for cut in 0..LEADER.len() {
            assert!(parse(&LEADER[..cut]).is_err(), "cut after {cut} bytes");
        }
        let with = |at: usize, bytes: &[u8]| parse(&[&LEADER[..at], bytes, &LEADER[at + bytes.len()..]].concat());
        assert_eq!(
            with(11, &[3]),
            Err("invalid reply to DescribeQuorum: 2 topics and 1 partitions instead of only the metadata log; check which process listens on this port".into())
        );
        assert_eq!(with(12, &[0xff; 5]), Err("an invalid number in the topic's name".into()));
        assert_eq!(with(12, &[0xff; 4]), Err("the reply ends before the topic's name is complete".into()));
    }

    proptest! {
        #[test]
        fn any_change_and_any_bytes_are_read_or_refused(
            at in 0..LEADER.len(),
            bytes in proptest::collection::vec(any::<u8>(), 0..200),
        ) {
            // A valid header, so that the parser reaches the content.
            for head in [&LEADER[..8], &LEADER[..at]] {
                let reply = [head, &bytes, LEADER.get(head.len() + bytes.len()..).unwrap_or_default()].concat();
                let _ = (parse(&reply), parse_quorum(&reply, true), parse_heartbeat(&reply), parse_end_epoch(&reply));
            }
        }
    }
}
