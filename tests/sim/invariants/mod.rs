//! The invariants: each function name is a sentence that must always be true. They are checked after every event; a
//! broken one reports what was found.
//!
//! Statements about ZooKeeper also apply to controllers. Invariants that apply only to one of the two say so.

mod actions;
mod apply;
mod batches;
mod cluster;
mod combined;
mod lost_disks;
mod removals;
mod securing;
mod voters;
mod words;

use kafka_node_core::model::{
    HangKind, Intervention, NodeState, QuorumAnswer, ReadinessLevel, Role, RunId, ServiceState,
};
use kafka_node_core::supervisor::{Action, NodeView, PROBE_LIMIT, ServiceView, policy};

pub use self::actions::*;
pub use self::apply::*;
pub use self::batches::*;
pub use self::cluster::*;
pub use self::combined::*;
pub use self::lost_disks::*;
pub use self::removals::*;
pub use self::securing::*;
pub use self::voters::*;
pub use self::words::*;
use crate::clock::{SEC, Time, to_time};
use crate::ensemble::{Mask, Owner};
use crate::health::{HANG_AFTER, JvmHealth, SLOW_AFTER};
use crate::jvm::Hang;
use crate::observer::{Backoff, ObservedRun, Observer};
use crate::requests::{Restarting, TokenZnode};
use crate::settings::Settings;

/// `Ok` if the invariant holds, else what was found.
pub type Verdict = Result<(), String>;

/// A broken invariant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken {
    pub invariant: &'static str,
    pub seen: String,
}

/// Checks an invariant by its name.
macro_rules! hold {
    ($name:ident($($argument:expr),* $(,)?)) => {
        $crate::invariants::$name($($argument),*)
            .map_err(|seen| $crate::invariants::Broken { invariant: stringify!($name), seen })?
    };
}
pub(crate) use hold;

fn require(holds: bool, seen: impl FnOnce() -> String) -> Verdict {
    if holds { Ok(()) } else { Err(seen()) }
}

fn s(time: Time) -> String {
    format!("{:.3} s", time as f64 / SEC as f64)
}

// Starts.

pub fn never_two_live_runs_of_a_service(observer: &Observer, role: Role, run: RunId, lives: Option<RunId>) -> Verdict {
    require(lives.is_none(), || format!("{role} run {run} ordered while {lives:?} lives"))?;
    require(observer.run(role).is_none(), || format!("{role} run {run} ordered beside {:?}", observer.run(role)))
}

pub fn runs_count_up(observer: &Observer, role: Role, run: RunId) -> Verdict {
    let before = crate::ROLES.iter().filter_map(|role| observer.service(*role).last_run).max();
    require(before.is_none_or(|before| run > before), || format!("{role} run {run} after {before:?}"))
}

pub fn nothing_starts_in_a_stop_but_the_zookeeper_that_kafka_needs(observer: &Observer, role: Role) -> Verdict {
    require(!observer.stopping || observer.kafka_needs(role), || format!("{role} ordered in a stop"))
}

pub fn nothing_starts_before_its_preflight_is_clear(observer: &Observer, role: Role, now: Time) -> Verdict {
    let valid = to_time(policy::PREFLIGHT_VALID) + 5 * SEC;
    let clear = observer.service(role).clear;
    require(clear.is_some_and(|at| now - at <= valid), || format!("{role} ordered; last clear: {clear:?}, now {now}"))
}

/// A ready server counts as ready until it has been silent for `hang_after` (10 s), which the next reply or timeout
/// shows.
const READY_FOR: Time = 30 * SEC;

/// `woke`: the end of the time for which the supervisor was frozen. What happened during that time does not invalidate
/// what it knew before. A combined JVM is exempt, because it has one of the votes.
pub fn kafka_never_starts_before_quorum_ready(observer: &Observer, woke: Time, now: Time) -> Verdict {
    let own = matches!(observer.zookeeper, Some(QuorumAnswer::Serving(_)))
        && now - observer.zookeeper_served.max(woke) <= READY_FOR;
    let patience = to_time(policy::LOCAL_QUORUM_PATIENCE);
    let theirs = match observer.roles.member() && !observer.member_held {
        false => observer.peers_serve,
        true => observer.peers_serve && observer.peers_serve_since.is_some_and(|since| now - since + SEC >= patience),
    };
    require(own || theirs || observer.combined || is_blind(observer, now), || {
        format!(
            "own ZooKeeper: {:?}; a peer serves: {}, since {:?}, now {now}",
            observer.zookeeper, observer.peers_serve, observer.peers_serve_since
        )
    })
}

/// The supervisor cannot look at the quorum, so it has no proof that a start cannot succeed.
fn is_blind(observer: &Observer, now: Time) -> bool {
    observer.blind_at.is_some_and(|at| now - at <= READY_FOR)
}

/// The registration has been unreadable for so long that the broker may start without reading it, or waiting for it
/// cannot help.
fn unread_for_long(observer: &Observer, now: Time) -> bool {
    now - observer.registration.read_at + SEC >= to_time(policy::REGISTRATION_PATIENCE) || is_blind(observer, now)
}

pub fn kafka_never_starts_against_a_registration_seen_held(observer: &Observer, now: Time) -> Verdict {
    require(!observer.registration.held || unread_for_long(observer, now), || format!("{:?}", observer.registration))
}

pub fn kafka_never_starts_before_its_registration_was_read(observer: &Observer, now: Time) -> Verdict {
    require(observer.registration.read || unread_for_long(observer, now), || {
        format!("{:?}, now {now}", observer.registration)
    })
}

pub fn a_broker_never_meets_its_own_stale_registration(started_unread: bool, session: i64) -> Verdict {
    require(started_unread, || format!("the broker found session {session} in its place and exits with NodeExists"))
}

pub fn no_start_before_its_backoff_is_over(observer: &Observer, role: Role, now: Time) -> Verdict {
    let until = observer.service(role).not_before;
    require(now >= until, || format!("{role} ordered {} early", s(until - now)))
}

pub fn backoff_follows_its_table(role: Role, pause: Backoff) -> Verdict {
    let Backoff { announced, least, most, said, lived } = pause;
    require((least..=most).contains(&announced), || {
        format!("{role} pauses {}, not {} to {}", s(announced), s(least), s(most))
    })?;
    require(said.abs_diff(lived) <= 5 * SEC, || format!("{role} lived {}, but announced {}", s(lived), s(said)))
}

pub fn a_jvm_goes_back_only_after_a_failed_start_with_changed_settings(settings: &Settings) -> Verdict {
    require((settings.has_way_back() && settings.is_unproven) || settings.is_on_probation(), || format!("{settings:?}"))
}

/// A start that is stalled has the changed settings, and recovers no logs.
pub fn only_an_idle_start_with_changed_settings_is_ended(settings: &Settings, works: bool) -> Verdict {
    let has_other_settings = (settings.has_way_back() && settings.is_unproven) || settings.is_outdated();
    require(has_other_settings && !works, || format!("{settings:?}; it works: {works}"))
}

pub fn a_failed_change_is_not_tried_again_unless_the_watchdog_is_restrained(settings: &Settings) -> Verdict {
    require(settings.tries <= 1 && settings.crashes <= 2, || format!("{settings:?}"))
}

pub fn no_restart_is_done_with_former_settings(settings: &Settings) -> Verdict {
    require(!settings.went_back_in_step, || format!("{settings:?}"))
}

// Signals.

/// A signal needs a reason: the node stops, or a health restart.
fn signalled_for_a_reason(observer: &Observer, role: Role) -> bool {
    (observer.stopping && observer.kept != Some(role))
        || observer.run(role).is_some_and(|current| current.health.is_some())
}

pub fn supervisor_death_never_stops_a_jvm(observer: &Observer, role: Role, run: RunId) -> Verdict {
    let adopted = observer.run_with_id(role, run).is_some_and(|current| current.adopted);
    require(!adopted || signalled_for_a_reason(observer, role), || {
        format!("{role} run {run} was adopted, and is signalled")
    })
}

pub fn zookeeper_is_never_signalled_unless_the_node_stops_or_for_health(observer: &Observer, role: Role) -> Verdict {
    require(role == Role::Kafka || signalled_for_a_reason(observer, role), || String::from("signal without a reason"))
}

pub fn kafka_is_never_signalled_unless_the_node_stops_or_for_health(observer: &Observer, role: Role) -> Verdict {
    require(role != Role::Kafka || signalled_for_a_reason(observer, role), || String::from("signal without a reason"))
}

pub fn kafka_failure_never_stops_zookeeper(observer: &Observer, role: Role, kafka_just_failed: bool) -> Verdict {
    require(role == Role::Kafka || !kafka_just_failed || signalled_for_a_reason(observer, role), || {
        String::from("ZooKeeper is signalled because Kafka exited")
    })
}

pub fn zookeeper_never_stops_before_kafka(observer: &Observer, role: Role, now: Time) -> Verdict {
    let kafka = observer.awaited_run(Role::Kafka);
    let health = observer.run(role).is_some_and(|current| current.health.is_some());
    // Without a quorum ZooKeeper may stop first, because kafka-node then answers the broker in its place. That is
    // impossible for a controller.
    let no_quorum = observer.quorum == Role::ZooKeeper && observer.stops_without_quorum(now);
    require(role == Role::Kafka || kafka.is_none() || health || no_quorum || observer.kept == Some(Role::Kafka), || {
        format!("Kafka is still there: {kafka:?}")
    })
}

pub fn signals_go_to_the_present_run(observer: &Observer, role: Role, run: RunId) -> Verdict {
    require(observer.run_with_id(role, run).is_some(), || {
        format!("{role} run {run}; observed: {:?}", observer.run(role))
    })
}

pub fn term_is_sent_once(observer: &Observer, role: Role, run: RunId) -> Verdict {
    require(observer.run_with_id(role, run).is_some_and(|current| current.terminated.is_none()), || {
        format!("{role} run {run}")
    })
}

pub fn term_never_during_start_or_recovery_unless_second_request_or_no_progress(
    observer: &Observer,
    role: Role,
    now: Time,
) -> Verdict {
    let Some(current) = observer.run(role).filter(|_| role == Role::Kafka) else { return Ok(()) };
    let quiet_since = current.progressed.unwrap_or(current.ordered);
    let no_progress = now - quiet_since + 2 * SEC >= to_time(policy::DEFER_PATIENCE);
    let grace_is_over = now - observer.stop_at + SEC >= observer.grace;
    let allowed = current.answered || observer.stops > 1 || no_progress || grace_is_over;
    require(allowed || current.health.is_some() || current.only_waits_for_quorum(), || {
        format!(
            "asked to stop {} ago, {} requests, last progress {} ago: {current:?}",
            s(now - observer.stop_at),
            observer.stops,
            s(now - quiet_since)
        )
    })
}

pub fn kill_never_before_grace(observer: &Observer, role: Role, now: Time) -> Verdict {
    let current = observer.run(role);
    let grace = match (role, current.and_then(|current| current.health)) {
        (_, Some(HangKind::Frozen { .. })) => return Ok(()), // SIGTERM does not reach a frozen process
        (Role::ZooKeeper | Role::Controller, _) => observer.zookeeper_grace,
        (Role::Kafka, _) => observer.grace,
    };
    let terminated = current.and_then(|current| current.terminated);
    require(terminated.is_some_and(|at| now - at >= grace), || {
        format!("{role} killed; SIGTERM at {terminated:?}, grace {}, now {now}", s(grace))
    })
}

pub fn kill_never_while_stop_progresses_unless_the_machine_goes_down(
    observer: &Observer,
    role: Role,
    now: Time,
) -> Verdict {
    let first_kill = |current: &&ObservedRun| current.terminated.is_some() && current.killed.is_none();
    let Some(current) = observer.run(role).filter(first_kill) else { return Ok(()) };
    let window = to_time(policy::PROLONG_IF_WITHIN) - 2 * SEC;
    let progresses = current.progressed.is_some_and(|at| now - at <= window);
    require(!progresses || observer.shutdown.is_some(), || format!("now {now}: {current:?}"))
}

// Health restarts.

pub fn no_health_restart_begins_in_a_stop(observer: &Observer) -> Verdict {
    require(!observer.stopping, || String::from("a health restart in a stop"))
}

pub fn no_action_while_the_watchdog_is_off(action: Intervention, is_off: bool) -> Verdict {
    require(!is_off, || format!("kafka-node {action}"))
}

pub fn no_action_beyond_the_budget(action: Intervention, times: usize) -> Verdict {
    require(times <= crate::watchdog::BUDGET as usize, || format!("kafka-node {action} {times} times"))
}

/// `hang` is what has kept the JVM from responding for some seconds. A stalled broker may lose its leaders, but no
/// more.
pub fn a_jvm_that_makes_progress_is_left_alone(action: Intervention, hang: Option<Hang>) -> Verdict {
    let is_wrong = matches!(hang, Some(Hang::Busy | Hang::SlowDisk))
        || (hang == Some(Hang::Stalled) && action != Intervention::Fence);
    require(!is_wrong, || format!("kafka-node {action}; in truth {hang:?}"))
}

pub fn no_action_takes_a_partition_offline(action: Intervention, has_last_replica: bool) -> Verdict {
    require(!has_last_replica, || format!("kafka-node {action}, which has the only in-sync replica of a partition"))
}

pub fn a_stalled_broker_loses_its_leaders_in_bounded_time(lasts: Time, bound: Time) -> Verdict {
    require(lasts <= bound, || format!("stalled for {} with its first session; bound {}", s(lasts), s(bound)))
}

pub fn recovering_broker_is_never_killed(role: Role, truth: JvmHealth) -> Verdict {
    require(role != Role::Kafka || truth.served, || format!("it has never served: {truth:?}"))
}

pub fn a_broker_is_never_restarted_without_a_quorum(role: Role, lost_for: Time) -> Verdict {
    // A server that falls silent counts as ready until `hang_after`, and a probe takes some time.
    let believed = 20 * SEC;
    require(role != Role::Kafka || lost_for <= believed, || format!("no quorum for {}", s(lost_for)))
}

pub fn zookeeper_is_never_restarted_for_a_quorum_lost_elsewhere(role: Role, truth: JvmHealth) -> Verdict {
    require(role == Role::Kafka || truth.hang.is_some(), || format!("this server itself never hung: {truth:?}"))
}

/// `max_age` is the maximum age of the supervisor's information.
pub fn a_working_jvm_is_never_restarted(truth: JvmHealth, kind: HangKind, max_age: Time) -> Verdict {
    // A garbage collection pause counts until the JVM has worked for five times as long.
    let past = if matches!(kind, HangKind::Collecting { .. }) { 60 * SEC } else { 8 * SEC };
    let hung = truth.hang.is_some_and(|(_, lasted, ago)| {
        max_age == Time::MAX || (lasted.saturating_add(max_age) >= HANG_AFTER && ago <= past)
    });
    let unregistered = truth.unregistered.is_some_and(|lasted| lasted.saturating_add(max_age) >= SLOW_AFTER);
    let fits = match kind {
        HangKind::Unregistered { .. } => unregistered,
        HangKind::ShutdownAnnounced => truth.shutdown_announced,
        HangKind::IsrFrozen => false,           // no simulated broker logs it
        HangKind::StartStalled { .. } => false, // `check_health_restart` has its own rule for that
        HangKind::NoLeader { .. } => false,     // the simulated ensemble keeps its members
        HangKind::Frozen { .. } | HangKind::Deadlocked { .. } | HangKind::Collecting { .. } => hung,
    };
    require(fits, || format!("restarted for {kind:?}; in truth {truth:?}"))
}

/// `needs_no_token`: no other node can grant the token. A hung ZooKeeper server needs no token while no other server is
/// ready.
pub fn never_two_health_restarts_at_once(
    node: usize,
    needs_no_token: bool,
    holds: bool,
    token: Option<TokenZnode>,
    restarting: Option<Restarting>,
) -> Verdict {
    require(holds || needs_no_token, || format!("node{} restarts a hung JVM; the token is {token:?}", node + 1))?;
    let other = restarting.filter(|other| other.node != node);
    require(needs_no_token || other.is_none(), || format!("node{} restarts a hung JVM besides {other:?}", node + 1))
}

pub fn a_ready_node_releases_the_restart_token(holder: Option<usize>) -> Verdict {
    require(holder.is_none(), || format!("node {holder:?} keeps the token although its services are ready"))
}

pub fn a_hung_broker_is_restarted_in_bounded_time(hang: Hang, lasts: Time, bound: Time) -> Verdict {
    require(lasts <= bound, || {
        format!("{hang:?} for {}, although a restart was possible; bound {}", s(lasts), s(bound))
    })
}

pub fn an_unregistered_broker_is_restarted_in_bounded_time(lasts: Time, bound: Time) -> Verdict {
    require(lasts <= bound, || format!("unregistered for {}, although a restart was possible", s(lasts)))
}

/// The controllers keep such a broker out of every ISR until a new process registers.
pub fn an_announced_shutdown_happens_in_bounded_time(lasts: Time, bound: Time) -> Verdict {
    require(lasts <= bound, || format!("in no ISR for {}, although a restart was possible", s(lasts)))
}

// Closed sessions and adopted runs.

/// `wrong_session`: the run is alive, but the session belongs to its authorizer.
pub fn fencing_a_running_broker_closes_its_registration(session: i64, wrong_session: bool) -> Verdict {
    require(!wrong_session, || format!("session {session} is an authorizer's: no leader moves"))
}

pub fn a_broker_is_back_only_with_a_new_registration(session: i64, authorizers: bool) -> Verdict {
    require(!authorizers, || format!("session {session} is an authorizer's"))
}

pub fn a_responding_broker_is_never_fenced(session: i64, answers: bool) -> Verdict {
    require(!answers, || format!("the run that has session {session} lives and answers"))
}

pub fn fencing_a_running_broker_needs_the_token(session: i64, lives: bool, holds: bool) -> Verdict {
    require(!lives || holds, || format!("the run that has session {session} lives, and the token is not this node's"))
}

pub fn fence_never_touches_another_session(node: usize, session: i64, owner: Option<Owner>) -> Verdict {
    let own = matches!(owner, Some(Owner::Run { node: of, .. }) if of == node);
    require(own, || format!("node{} fences session {session}, which is {owner:?}", node + 1))
}

pub fn a_run_is_recorded_with_its_own_sessions_only(run: RunId, session: i64, owner: Option<Owner>) -> Verdict {
    let own = matches!(owner, Some(Owner::Run { run: of, .. }) if of == run);
    require(own, || format!("run {run} is recorded with session {session}, which is {owner:?}"))
}

pub fn a_dead_broker_is_fenced_within_a_second(undisturbed: bool, registered: bool, session: i64) -> Verdict {
    require(!undisturbed || !registered, || format!("session {session} still holds it"))
}

pub fn a_running_process_stays_in_the_run_record(role: Role, run: RunId, lives: bool) -> Verdict {
    require(!lives, || format!("{role} run {run} lives"))
}

pub fn adopted_runs_keep_their_pid(service: &ServiceView, observer: &Observer, pid: Option<i32>) -> Verdict {
    let adopted = observer.run(service.role).is_some_and(|current| current.adopted);
    require(!adopted || pid.is_none() || service.pid == pid, || format!("its pid is {pid:?}: {service:?}"))
}

// Probes and timers.

pub fn probes_never_overlap(asked_before: Option<Time>, now: Time) -> Verdict {
    let lost_after = to_time(PROBE_LIMIT);
    require(asked_before.is_none_or(|at| now - at >= lost_after), || {
        format!("asked again {} after the last probe, which is unanswered", s(now - asked_before.unwrap_or(now)))
    })
}

/// The maximum number of requests of one kind within a second of virtual time: the shortest probe interval, plus one or
/// two restarts.
pub const PROBES_A_SECOND: u32 = 20;

pub fn probes_are_spaced(observer: &Observer) -> Verdict {
    require(observer.most_asked <= PROBES_A_SECOND, || format!("{} of one kind within a second", observer.most_asked))
}

pub fn probes_ask_the_present_run(observer: &Observer, role: Role, run: RunId) -> Verdict {
    require(observer.run_with_id(role, run).is_some(), || {
        format!("{role} run {run}; observed: {:?}", observer.run(role))
    })
}

pub fn timers_belong_to_states(wake: Option<Time>, now: Time, finished: bool) -> Verdict {
    require(wake.is_none_or(|at| at > now), || format!("wants to be woken {wake:?} after all was done at {now}"))?;
    require(!finished || wake.is_none(), || format!("wants to be woken {wake:?} though everything has stopped"))
}

/// The maximum number of timeouts within a second of virtual time: twice the number of probes of both services at the
/// shortest interval.
pub const TIMEOUTS_A_SECOND: u32 = 120;

pub fn the_loop_is_never_busy(observer: &Observer) -> Verdict {
    require(observer.timeouts <= TIMEOUTS_A_SECOND, || format!("{} timeouts within a second", observer.timeouts))
}

pub fn old_runs_are_ignored(before: &NodeView, after: &NodeView, actions: &[Action]) -> Verdict {
    require(actions.is_empty(), || format!("after an event of an old run: {actions:?}"))?;
    require(before == after, || format!("the view was {before:?}\n and became {after:?}"))
}

// The end of a stop.

pub fn finish_only_when_all_down(observer: &Observer) -> Verdict {
    let is_down = |role| observer.awaited_run(role).is_none() || observer.kept == Some(role);
    require((observer.all_down() || is_down(observer.quorum) && is_down(Role::Kafka)) && observer.stopping, || {
        format!("stops {}, {:?}, {:?}", observer.stops, observer.run(Role::ZooKeeper), observer.run(Role::Kafka))
    })
}

pub fn only_a_jvm_that_survives_sigkill_is_abandoned(observer: &Observer, role: Role, now: Time) -> Verdict {
    let killed = observer.run(role).and_then(|current| current.killed);
    require(observer.stops > 0 && killed.is_some_and(|at| now - at >= to_time(policy::KILL_AGAIN)), || {
        format!("{role} abandoned; {} requests, SIGKILL at {killed:?}, now {now}", observer.stops)
    })
}

pub fn finish_clean_only_if_no_kill_and_clean_codes(observer: &Observer, clean: bool) -> Verdict {
    let deserved = !observer.killed_any && !observer.unclean_end;
    require(clean == deserved, || {
        format!("said {clean}; killed: {}, an unclean end: {}", observer.killed_any, observer.unclean_end)
    })
}

pub fn nothing_is_done_after_the_finish(observer: &Observer) -> Verdict {
    require(observer.finished.is_none(), || String::from("an action after Finish"))
}

pub fn every_stop_ends(observer: &Observer, now: Time, slack: Time) -> Verdict {
    // A stop that writes or flushes has a limit only if the machine goes down.
    let since = observer.stop_at.max(observer.shutdown.unwrap_or(observer.stop_progressed));
    let of_jvm = |grace: Time| (3 * grace).max(to_time(policy::DISK_PATIENCE)) + to_time(policy::KILL_AGAIN);
    // The broker may finish its start first.
    let bound = observer.grace + of_jvm(observer.grace) + of_jvm(observer.zookeeper_grace) + slack;
    require(!observer.stopping || observer.finished.is_some() || now - since <= bound, || {
        format!("asked to stop {} ago, bound {} from {since}", s(now - observer.stop_at), s(bound))
    })
}

/// `work` is the time that the broker still needed when it received SIGTERM, `waited` the time since then.
pub fn every_stop_ends_without_waiting_for_another_node(waited: Time, work: Time) -> Verdict {
    // The time to notice that there is no quorum (including an election), plus the stop of ZooKeeper and the delivery
    // of the messages. A short grace period does not shorten it: a stop that makes progress is not killed.
    let bound = work + 60 * SEC;
    require(waited <= bound, || format!("the broker was sent SIGTERM {} ago, bound {}", s(waited), s(bound)))
}

// The view.

pub fn every_wait_has_a_reason(view: &NodeView, observer: &Observer) -> Verdict {
    require(!view.status.is_empty(), || String::from("an empty status line"))?;
    let waits = !view.waiting_for.is_empty();
    require(view.ready || waits || observer.finished.is_some(), || {
        format!("not ready, and waits for nothing: {view:?}")
    })
}

pub fn the_view_matches_the_observed_state(view: &NodeView, observer: &Observer) -> Verdict {
    require(view.ready == (view.state == NodeState::Ready), || format!("node: {view:?}"))?;
    require(observer.stopping == (view.state == NodeState::Stopping), || format!("node in a stop: {view:?}"))?;
    for service in &view.services {
        let current = observer.run(service.role);
        let run = current.map(|current| current.run);
        require(service.run == run, || format!("observed: run {run:?}: {service:?}"))?;
        let runs = match service.state {
            ServiceState::Starting | ServiceState::Up | ServiceState::Ready => true,
            ServiceState::Terminating | ServiceState::Killing => true,
            ServiceState::Down | ServiceState::Waiting | ServiceState::Backoff | ServiceState::Failed => false,
        };
        require(runs == run.is_some(), || format!("observed: run {run:?}: {service:?}"))?;
        let spawned = current.is_some_and(|current| current.spawned.is_some());
        require(service.pid.is_some() == spawned, || format!("spawned {spawned}: {service:?}"))?;
        let signalled = current.is_some_and(|current| current.terminated.is_some() || current.killed.is_some());
        let ending = matches!(service.state, ServiceState::Terminating | ServiceState::Killing);
        require(ending == signalled, || format!("signalled {signalled}: {service:?}"))?;
    }
    Ok(())
}

/// Whether a service is really ready.
#[derive(Clone, Copy, Debug)]
pub enum Serves {
    Yes,
    Until(Time),
    Never,
}

/// The real state of a node, which only the world knows.
#[derive(Clone, Copy, Debug)]
pub struct Truth {
    pub member: Serves,
    pub kafka: Serves,
}

pub fn ready_only_when_level_reached(
    view: &NodeView,
    observer: &Observer,
    truth: Truth,
    now: Time,
    stale: Time,
) -> Verdict {
    if !view.ready {
        return Ok(());
    }
    let fresh = |serves| match serves {
        Serves::Yes => true,
        Serves::Until(at) => now - at <= stale,
        Serves::Never => false,
    };
    require(!observer.roles.member() || fresh(truth.member), || format!("ready, now {now}, {truth:?}"))?;
    let kafka_due = observer.roles.kafka && observer.level != ReadinessLevel::Started;
    require(!kafka_due || fresh(truth.kafka), || format!("ready, now {now}, {truth:?}"))
}

pub fn ready_is_sent_once(observer: &Observer, view: &NodeView) -> Verdict {
    require(observer.ready_sent <= 1, || format!("said {} times", observer.ready_sent))?;
    require(observer.ready_sent == 1 || !view.ready, || format!("ready without having said so: {view:?}"))
}

pub fn stopping_is_sent_once_at_the_first_request(observer: &Observer) -> Verdict {
    require(observer.stopping_sent == u32::from(observer.stops > 0), || {
        format!("{} requests, said {} times", observer.stops, observer.stopping_sent)
    })
}

// Liveness.

pub fn every_node_becomes_ready_after_the_last_fault(since: Time, now: Time, limit: Time, view: &str) -> Verdict {
    require(now - since <= limit, || format!("{} after the last fault:\n{view}", s(now - since)))
}

/// `missing` are the brokers that do not serve, long after they would have without kafka-node.
pub fn if_plain_kafka_would_serve_the_broker_serves_in_the_end(missing: Mask, view: &str) -> Verdict {
    require(missing == 0, || format!("the brokers {missing:#b} do not serve:\n{view}"))
}

/// Far more events than the longest correct schedule has.
const MAX_EVENTS: u64 = 1_000_000;

pub fn every_schedule_ends(events: u64, queued: u64) -> Verdict {
    require(events.max(queued) <= MAX_EVENTS, || format!("{events} events, {queued} things queued"))
}

pub fn a_quiet_cluster_stays_ready(view: &NodeView) -> Verdict {
    require(view.ready, || format!("nothing happened, and the node is not ready any more: {view:?}"))
}

pub fn a_calm_stop_is_clean(calm: bool, clean: bool) -> Verdict {
    require(!calm || clean, || String::from("nothing went wrong, and the stop is called unclean"))
}
