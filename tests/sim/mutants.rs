//! Supervisors with an intentional flaw. Each test shows that an invariant can fail: the flaw must break it.

use std::time::Duration;

use kafka_node_core::model::{
    BrokerOutcome, FailoverOutcome, HangKind, MarkOutcome, NodeState, Notice, ProcessState, Progress, QuorumAnswer,
    QuorumRole, RegistrationOutcome, Remedy, Role, RunId, SafetyOutcome, ServiceState, SessionId, SharedOutcome,
    SignalReason, StepResult, TokenOutcome,
};
use kafka_node_core::supervisor::{Action, Event, FoundRuns, NodeView, Policy, Probe, RunFact};

use crate::driver::{CORRECT, Flaw, Memory};
use crate::schedule::{FIRST_COMBINED_SEED, FIRST_MAINTENANCE_SEED};
use crate::{run, slot};

/// The number of schedules within which a flaw must be caught.
const SEEDS: u64 = 4000;

/// Seeds that are tried first, because each catches a flaw that only one schedule in hundreds catches. After a change
/// to the models they may catch nothing; the search is only slower then. `--show-output` prints the seed that caught
/// each flaw.
const PROMISING: [u64; 7] = [4281, 3675, 1024, 468, 394, 190, 140];
const PROMISING_MAINTENANCE: [u64; 2] = [360, 39];
const PROMISING_COMBINED: [u64; 2] = [375, 204];

/// The invariant that the flaw breaks in this schedule.
fn broken_by(flaw: Flaw, seed: u64) -> Option<&'static str> {
    let invariant = run(seed, Some(flaw)).err()?.invariant;
    println!("seed {seed} breaks {invariant}");
    Some(invariant)
}

/// The flaw must break this invariant. With some seeds, another invariant may fail sooner.
fn expect_caught(flaw: Flaw, invariant: &str) {
    expect_caught_in(PROMISING.into_iter().chain(0..SEEDS), flaw, invariant);
}

fn expect_caught_on_combined_nodes(flaw: Flaw, invariant: &str) {
    let seeds = PROMISING_COMBINED.into_iter().chain(0..SEEDS);
    expect_caught_in(seeds.map(|seed| FIRST_COMBINED_SEED + seed), flaw, invariant);
}

fn expect_caught_in(seeds: impl Iterator<Item = u64>, flaw: Flaw, invariant: &str) {
    let mut all = Vec::new();
    let broken = seeds.filter_map(|seed| broken_by(flaw, seed));
    let caught = broken.inspect(|name| all.push(*name)).any(|name| name == invariant);
    assert!(caught, "`{invariant}` held in {SEEDS} schedules; these failed: {all:?}");
}

/// The flaw must break one of these invariants in a maintenance schedule, and no other one before.
fn expect_caught_in_maintenance(flaw: Flaw, invariants: &[&str]) {
    let broken = PROMISING_MAINTENANCE
        .into_iter()
        .chain(0..SEEDS)
        .find_map(|seed| broken_by(flaw, FIRST_MAINTENANCE_SEED + seed));
    assert!(broken.is_some_and(|it| invariants.contains(&it)), "{broken:?}, not {invariants:?}");
}

fn terminate(role: Role, run: RunId) -> Vec<Action> {
    vec![Action::Terminate { role, run }]
}

/// The notice and the signal of a health restart.
fn restart(role: Role, run: RunId) -> Vec<Action> {
    let reason = SignalReason::Health(HangKind::Deadlocked { silent: Duration::from_secs(60) });
    vec![Action::Announce(Notice::Terminates { role, run, reason }), Action::Terminate { role, run }]
}

fn fence(session: SessionId) -> Vec<Action> {
    vec![Action::Probe(Probe::Fence { ask: u64::MAX, session, exited: false, of: None })]
}

// Starts.

#[test]
fn caught_starting_kafka_before_the_quorum() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::QuorumMember { outcome, .. } = event {
            *outcome = QuorumAnswer::Serving(QuorumRole::Follower);
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "kafka_never_starts_before_quorum_ready");
}

#[test]
fn caught_ignoring_the_registration() {
    let change_event = |memory: &mut Memory, event: &mut Event| {
        if let (Event::Registration { outcome, .. }, None) = (event, memory.run(Role::Kafka)) {
            *outcome = RegistrationOutcome::Absent;
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "kafka_never_starts_against_a_registration_seen_held");
}

#[test]
fn caught_starting_a_second_process() {
    let after_action = |action: &Action| {
        let Action::Spawn { role, run } = *action else { return None };
        Some(Action::Spawn { role, run: run.next() })
    };
    expect_caught(Flaw { after_action, ..CORRECT }, "never_two_live_runs_of_a_service");
}

#[test]
fn caught_halving_the_backoff() {
    let change_action = |_: &mut Memory, action: &mut Action| {
        if let Action::Announce(Notice::Exited { again_in: Some(backoff), .. }) = action {
            *backoff /= 2;
        }
    };
    expect_caught(Flaw { change_action, ..CORRECT }, "backoff_follows_its_table");
}

#[test]
fn caught_never_starting_kafka() {
    let drop_action = |action: &Action| matches!(action, Action::Spawn { role: Role::Kafka, .. });
    let change_view = |_: &Memory, view: &mut NodeView| {
        // Show the broker as waiting, so that only the node's readiness is wrong.
        for service in view.services.iter_mut().filter(|service| service.role == Role::Kafka) {
            (service.run, service.state) = (None, ServiceState::Waiting);
        }
    };
    expect_caught(Flaw { drop_action, change_view, ..CORRECT }, "every_node_becomes_ready_after_the_last_fault");
}

// Signals and stops.

#[test]
fn caught_killing_two_seconds_after_sigterm() {
    let timer = |memory: &Memory| memory.terminated.iter().flatten().map(|it| it.2 + Duration::from_secs(2)).min();
    let after_timeout = |memory: &mut Memory| {
        let due = memory.terminated.iter().flatten().filter(|(.., at)| *at + Duration::from_secs(2) <= memory.now);
        due.map(|&(role, run, _)| Action::Kill { role, run }).collect()
    };
    expect_caught(Flaw { timer, after_timeout, ..CORRECT }, "kill_never_before_grace");
}

#[test]
fn caught_taking_every_stop_for_a_shutdown() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::System { outcome, .. } = event {
            *outcome = kafka_node_core::model::SystemOutcome::GoingDown { powers_off: false };
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "kill_never_while_stop_progresses_unless_the_machine_goes_down");
}

#[test]
fn caught_taking_cpu_use_for_a_write() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::Progress { progress, .. } = event {
            progress.storage_bytes += progress.cpu.as_millis() as u64 * 100;
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "every_stop_ends");
}

#[test]
fn caught_taking_every_wait_for_a_disk_for_a_flush() {
    let change_event = |memory: &mut Memory, event: &mut Event| {
        if let Event::Progress { progress, .. } = event {
            progress.disk_waits = memory.now.since_origin().as_secs();
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "every_stop_ends");
}

#[test]
fn caught_overlooking_a_flush() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::Progress { progress, .. } = event {
            progress.disk_waits = 0;
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "kill_never_while_stop_progresses_unless_the_machine_goes_down");
}

#[test]
fn caught_stopping_a_broker_during_its_startup() {
    let after_event = |memory: &mut Memory, event: &Event| {
        let run = memory.run(Role::Kafka).filter(|_| !memory.broker_responded)?;
        matches!(event, Event::Stop { .. }).then(|| terminate(Role::Kafka, run))
    };
    let flaw = Flaw { after_event, ..CORRECT };
    expect_caught(flaw, "term_never_during_start_or_recovery_unless_second_request_or_no_progress");
}

#[test]
fn caught_stopping_zookeeper_first() {
    let after_event = |memory: &mut Memory, event: &Event| {
        matches!(event, Event::Stop { .. }).then_some(terminate(Role::ZooKeeper, memory.run(Role::ZooKeeper)?))
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "zookeeper_never_stops_before_kafka");
}

#[test]
fn caught_waiting_for_a_quorum_to_stop() {
    let drop_action = |action: &Action| matches!(action, Action::AnswerAsZooKeeper { .. });
    expect_caught(Flaw { drop_action, ..CORRECT }, "every_stop_ends_without_waiting_for_another_node");
}

#[test]
fn caught_restarting_on_quorum_loss() {
    let after_event = |memory: &mut Memory, event: &Event| {
        let Event::QuorumMember { run, outcome: QuorumAnswer::NotServing } = *event else { return None };
        (memory.member_was_ready && memory.is_current(run)).then(|| terminate(Role::ZooKeeper, run))
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "zookeeper_is_never_signalled_unless_the_node_stops_or_for_health");
}

#[test]
fn caught_stopping_zookeeper_when_kafka_fails() {
    let after_event = |memory: &mut Memory, event: &Event| {
        let run = memory.run(Role::ZooKeeper).filter(|_| memory.terminated[slot(Role::ZooKeeper)].is_none())?;
        matches!(event, Event::Exited { role: Role::Kafka, .. }).then(|| terminate(Role::ZooKeeper, run))
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "kafka_failure_never_stops_zookeeper");
}

#[test]
fn caught_restarting_a_silent_broker() {
    let after_event = |memory: &mut Memory, event: &Event| {
        let Event::Broker { run, outcome: BrokerOutcome::TimedOut { .. } } = *event else { return None };
        memory.is_current(run).then(|| terminate(Role::Kafka, run))
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "kafka_is_never_signalled_unless_the_node_stops_or_for_health");
}

#[test]
fn caught_finishing_early() {
    let after_event = |_: &mut Memory, event: &Event| {
        matches!(event, Event::Stop { .. }).then(|| vec![Action::Finish { clean: true }])
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "finish_only_when_all_down");
}

#[test]
fn caught_calling_every_stop_clean() {
    let change_action = |_: &mut Memory, action: &mut Action| {
        if let Action::Finish { clean } = action {
            *clean = true;
        }
    };
    expect_caught(Flaw { change_action, ..CORRECT }, "finish_clean_only_if_no_kill_and_clean_codes");
}

// Probes, timers and the view.

#[test]
fn caught_ignoring_run_ids() {
    let change_event = |memory: &mut Memory, event: &mut Event| match event {
        Event::QuorumMember { run, .. } => *run = memory.run(Role::ZooKeeper).unwrap_or(*run),
        Event::Broker { run, .. } | Event::InSync { run, .. } => *run = memory.run(Role::Kafka).unwrap_or(*run),
        _ => {}
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "old_runs_are_ignored");
}

#[test]
fn caught_ignoring_request_numbers() {
    let change_event = |memory: &mut Memory, event: &mut Event| {
        if let Event::Registration { ask, .. } = event {
            *ask = memory.ask;
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "old_runs_are_ignored");
}

#[test]
fn caught_probing_twice() {
    let after_action = |action: &Action| matches!(action, Action::Probe(Probe::Broker { .. })).then(|| action.clone());
    expect_caught(Flaw { after_action, ..CORRECT }, "probes_never_overlap");
}

#[test]
fn caught_leaving_an_expired_timer_set() {
    let timer = |memory: &Memory| memory.broker_responded.then_some(memory.now);
    expect_caught(Flaw { timer, ..CORRECT }, "timers_belong_to_states");
}

#[test]
fn caught_waking_up_every_millisecond() {
    let timer = |memory: &Memory| Some(memory.now + Duration::from_millis(1));
    expect_caught(Flaw { timer, ..CORRECT }, "the_loop_is_never_busy");
}

#[test]
fn caught_reporting_ready_from_the_start() {
    let drop_action = |action: &Action| *action == Action::Ready;
    let after_action =
        |action: &Action| matches!(action, Action::Spawn { role: Role::ZooKeeper, .. }).then_some(Action::Ready);
    let change_view = |_: &Memory, view: &mut NodeView| {
        if view.state != NodeState::Stopping {
            (view.ready, view.state) = (true, NodeState::Ready);
        }
    };
    expect_caught(Flaw { drop_action, after_action, change_view, ..CORRECT }, "ready_only_when_level_reached");
}

#[test]
fn caught_waiting_without_a_reason() {
    let change_view = |_: &Memory, view: &mut NodeView| view.waiting_for.clear();
    expect_caught(Flaw { change_view, ..CORRECT }, "every_wait_has_a_reason");
}

// Sessions.

#[test]
fn caught_never_fencing() {
    let drop_action = |action: &Action| matches!(action, Action::Probe(Probe::Fence { .. }));
    expect_caught(Flaw { drop_action, ..CORRECT }, "a_dead_broker_is_fenced_within_a_second");
}

#[test]
fn caught_fencing_only_after_the_exit_status() {
    let drop_event = |event: &Event| matches!(event, Event::Died { .. });
    expect_caught(Flaw { drop_event, ..CORRECT }, "a_dead_broker_is_fenced_within_a_second");
}

#[test]
fn caught_closing_the_session_logged_last() {
    let change_event = |memory: &mut Memory, event: &mut Event| {
        if let Event::Session { session, .. } = event {
            memory.session = Some(*session);
        }
    };
    let change_action = |memory: &mut Memory, action: &mut Action| {
        if let Action::Probe(Probe::Fence { session, .. }) = action {
            *session = memory.session.unwrap_or(*session);
        }
    };
    let flaw = Flaw { change_event, change_action, ..CORRECT };
    expect_caught(flaw, "fencing_a_running_broker_closes_its_registration");
}

#[test]
fn caught_taking_every_session_for_a_registration() {
    let after_event = |memory: &mut Memory, event: &Event| {
        let Event::Session { run, session } = *event else { return None };
        memory.broker_responded.then(|| vec![Action::Announce(Notice::NewSession { run, session })])
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "a_broker_is_back_only_with_a_new_registration");
}

#[test]
fn caught_fencing_after_one_timeout() {
    let change_action = |memory: &mut Memory, action: &mut Action| {
        if let Action::RecordFact { fact: RunFact::Session(session), .. } = action {
            memory.session = Some(*session);
        }
    };
    let after_event = |memory: &mut Memory, event: &Event| {
        let Event::Broker { run, outcome: BrokerOutcome::TimedOut { .. } } = *event else { return None };
        memory.session.filter(|_| memory.is_current(run)).map(fence)
    };
    let flaw = Flaw { change_action, after_event, ..CORRECT };
    expect_caught(flaw, "fencing_a_running_broker_needs_the_token");
}

#[test]
fn caught_closing_any_session_that_blocks_a_start() {
    let after_event = |memory: &mut Memory, event: &Event| {
        let Event::Registration { outcome: RegistrationOutcome::Held { session, .. }, ask } = *event else {
            return None;
        };
        (memory.run(Role::Kafka).is_none() && ask == memory.ask).then(|| fence(session))
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "fence_never_touches_another_session");
}

#[test]
fn caught_claiming_every_session() {
    let change_event = |memory: &mut Memory, event: &mut Event| {
        if let Event::Registration { outcome: RegistrationOutcome::Held { session, .. }, .. } = event {
            memory.session = Some(*session);
        }
    };
    let change_action = |memory: &mut Memory, action: &mut Action| {
        if let Action::RecordFact { fact: RunFact::Session(session), .. } = action {
            *session = memory.session.unwrap_or(*session);
        }
    };
    expect_caught(Flaw { change_event, change_action, ..CORRECT }, "a_run_is_recorded_with_its_own_sessions_only");
}

// Health restarts.

#[test]
fn caught_needing_no_token() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::Token { outcome, .. } = event {
            *outcome = TokenOutcome::Held;
        }
    };
    let flaw = Flaw { change_event, ..CORRECT };
    expect_caught(flaw, "fencing_a_running_broker_needs_the_token");
}

#[test]
fn caught_releasing_the_token_with_the_signal() {
    let after_action = |action: &Action| {
        let Action::Announce(Notice::Terminates { reason, .. } | Notice::Kills { reason, .. }) = action else {
            return None;
        };
        matches!(reason, SignalReason::Health(_)).then_some(Action::ReleaseToken)
    };
    expect_caught(Flaw { after_action, ..CORRECT }, "never_two_health_restarts_at_once");
}

#[test]
fn caught_keeping_the_token() {
    let drop_action = |action: &Action| *action == Action::ReleaseToken;
    expect_caught(Flaw { drop_action, ..CORRECT }, "a_ready_node_releases_the_restart_token");
}

#[test]
fn caught_ignoring_a_hung_broker() {
    let drop_action = |action: &Action| {
        let Action::Probe(Probe::Token { remedy: Remedy::Restart { kind, .. }, .. }) = action else { return false };
        !matches!(kind, HangKind::Unregistered { .. })
    };
    expect_caught(Flaw { drop_action, ..CORRECT }, "a_hung_broker_is_restarted_in_bounded_time");
}

#[test]
fn caught_ignoring_an_unregistered_broker() {
    let drop_action = |action: &Action| {
        matches!(
            action,
            Action::Probe(Probe::Token { remedy: Remedy::Restart { kind: HangKind::Unregistered { .. }, .. }, .. })
        )
    };
    expect_caught(Flaw { drop_action, ..CORRECT }, "an_unregistered_broker_is_restarted_in_bounded_time");
}

#[test]
fn caught_forgetting_an_announced_shutdown() {
    let start =
        |_: &mut Policy, found: &mut FoundRuns| found.runs.iter_mut().for_each(|run| run.shutdown_announced = false);
    expect_caught(Flaw { start, ..CORRECT }, "an_announced_shutdown_happens_in_bounded_time");
}

#[test]
fn caught_taking_a_lost_quorum_for_a_hang() {
    let after_event = |memory: &mut Memory, event: &Event| {
        let Event::QuorumMember { run, outcome: QuorumAnswer::NotServing } = *event else { return None };
        (memory.member_was_ready && memory.is_current(run) && !memory.stop_requested)
            .then(|| restart(Role::ZooKeeper, run))
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "zookeeper_is_never_restarted_for_a_quorum_lost_elsewhere");
}

#[test]
fn caught_restarting_a_recovering_broker() {
    let after_event = |memory: &mut Memory, event: &Event| {
        let Event::Progress { role: Role::Kafka, run, progress } = *event else { return None };
        (progress.recovering && memory.is_current(run) && !memory.stop_requested).then(|| restart(Role::Kafka, run))
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "recovering_broker_is_never_killed");
}

#[test]
fn caught_restarting_a_working_broker() {
    let after_event = |memory: &mut Memory, event: &Event| {
        let Event::Broker { run, outcome: BrokerOutcome::Responds { .. } } = *event else { return None };
        memory.count += u32::from(memory.is_current(run) && !memory.stop_requested);
        (memory.count == 8).then(|| restart(Role::Kafka, run))
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "a_working_jvm_is_never_restarted");
}

#[test]
fn caught_restarting_a_broker_without_a_quorum() {
    let after_event = |memory: &mut Memory, event: &Event| {
        // Since when this node's own server is not ready, and how many probes in a row found no other ready member.
        let Memory { since, count, now, .. } = memory;
        match event {
            Event::QuorumMember { outcome: QuorumAnswer::Serving(_), .. } => (*since, *count) = (None, 0),
            Event::QuorumMember { outcome: QuorumAnswer::NotServing, .. } => *since = since.or(Some(*now)),
            Event::Ensemble { view } => {
                let any = view.peers.iter().any(|peer| matches!(peer.answer, QuorumAnswer::Serving(_)));
                *count = if any { 0 } else { *count + 1 };
            }
            _ => {}
        }
        let lost =
            matches!(event, Event::Ensemble { .. }) && *count > 3 && now.since((*since)?) > Duration::from_secs(25);
        let run = memory.run(Role::Kafka)?;
        (lost && memory.broker_responded && !memory.stop_requested).then(|| restart(Role::Kafka, run))
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "a_broker_is_never_restarted_without_a_quorum");
}

#[test]
fn caught_restarting_in_a_stop() {
    let after_event = |memory: &mut Memory, event: &Event| {
        matches!(event, Event::Stop { .. }).then_some(restart(Role::ZooKeeper, memory.run(Role::ZooKeeper)?))
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "no_health_restart_begins_in_a_stop");
}

// What restrains the watchdog.

#[test]
fn caught_ignoring_the_off_switch() {
    let drop_event = |event: &Event| matches!(event, Event::Watchdog { .. });
    expect_caught(Flaw { drop_event, ..CORRECT }, "no_action_while_the_watchdog_is_off");
}

#[test]
fn caught_having_no_budget() {
    let start = |policy: &mut Policy, _: &mut FoundRuns| policy.budget = 100;
    expect_caught(Flaw { start, ..CORRECT }, "no_action_beyond_the_budget");
}

#[test]
fn caught_reading_only_the_main_thread() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::Progress { progress: Progress { state: state @ ProcessState::Uninterruptible, .. }, .. } = event {
            *state = ProcessState::Normal;
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "a_jvm_that_makes_progress_is_left_alone");
}

#[test]
fn caught_taking_a_failed_lookup_for_silence() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::QuorumMember { outcome: outcome @ QuorumAnswer::Invalid(_), .. } = event {
            *outcome = QuorumAnswer::TimedOut;
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "zookeeper_is_never_restarted_for_a_quorum_lost_elsewhere");
}

#[test]
fn caught_ignoring_the_failover_check() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::Failover { outcome, .. } = event {
            *outcome = FailoverOutcome::Safe;
        }
    };
    expect_caught(Flaw { change_event, ..CORRECT }, "no_action_takes_a_partition_offline");
}

#[test]
fn caught_ignoring_a_stalled_disk() {
    let drop_event = |event: &Event| matches!(event, Event::Disks { .. });
    expect_caught(Flaw { drop_event, ..CORRECT }, "a_stalled_broker_loses_its_leaders_in_bounded_time");
}

// The run record and adopted runs.

#[test]
fn caught_forgetting_a_run_at_its_start() {
    let after_event = |_: &mut Memory, event: &Event| {
        let Event::Spawned { role, run, .. } = *event else { return None };
        Some(vec![Action::ForgetRun { role, run }])
    };
    expect_caught(Flaw { after_event, ..CORRECT }, "a_running_process_stays_in_the_run_record");
}

#[test]
fn caught_killing_adopted_runs() {
    let after_timeout =
        |memory: &mut Memory| memory.adopted.drain(..).map(|(role, run, _)| Action::Kill { role, run }).collect();
    expect_caught(Flaw { after_timeout, ..CORRECT }, "supervisor_death_never_stops_a_jvm");
}

#[test]
fn caught_adopting_nothing() {
    let start = |_: &mut Policy, found: &mut FoundRuns| found.runs.clear();
    let change_view = |memory: &Memory, view: &mut NodeView| {
        // Show the ignored runs, so that the view is correct until the supervisor starts a second process.
        for &(role, run, pid) in &memory.adopted {
            for service in view.services.iter_mut().filter(|service| service.role == role) {
                (service.run, service.pid, service.state) = (Some(run), Some(pid), ServiceState::Starting);
            }
        }
    };
    expect_caught(Flaw { start, change_view, ..CORRECT }, "never_two_live_runs_of_a_service");
}

#[test]
fn caught_showing_a_wrong_pid() {
    let change_view = |memory: &Memory, view: &mut NodeView| {
        for service in view.services.iter_mut().filter(|_| !memory.adopted.is_empty()) {
            service.pid = service.pid.map(|pid| pid + 1);
        }
    };
    expect_caught(Flaw { change_view, ..CORRECT }, "adopted_runs_keep_their_pid");
}

// Combined nodes.

#[test]
fn caught_waiting_for_a_quorum_that_needs_its_own_vote() {
    let change_event = |memory: &mut Memory, event: &mut Event| match event {
        Event::Ensemble { view } => {
            memory.count = view.peers.iter().filter(|it| matches!(it.answer, QuorumAnswer::Serving(_))).count() as u32
        }
        Event::Registration { outcome, .. } if memory.count == 0 => {
            *outcome = RegistrationOutcome::Unreadable("no quorum".into())
        }
        _ => {}
    };
    expect_caught_on_combined_nodes(Flaw { change_event, ..CORRECT }, "a_combined_jvm_starts_without_a_quorum");
}

#[test]
fn caught_fencing_before_the_end_of_the_epoch() {
    let change_event =
        |memory: &mut Memory, event: &mut Event| memory.count = u32::from(matches!(event, Event::Died { .. }));
    // After a death, a fencing takes the place of the end of the epoch, which then follows it.
    let change_action = |memory: &mut Memory, action: &mut Action| match (&*action, memory.session) {
        (Action::RecordFact { fact: RunFact::Session(session), .. }, _) => memory.session = Some(*session),
        (Action::EndEpoch, Some(session)) if memory.count == 1 => *action = fence(session).remove(0),
        _ => {}
    };
    let after_action = |action: &Action| {
        matches!(action, Action::Probe(Probe::Fence { ask: u64::MAX, .. })).then_some(Action::EndEpoch)
    };
    let flaw = Flaw { change_event, change_action, after_action, ..CORRECT };
    expect_caught_on_combined_nodes(flaw, "the_death_of_a_controller_ends_its_epoch_before_any_fencing");
}

#[test]
fn caught_ending_the_epoch_with_the_signal() {
    let after_action = |action: &Action| matches!(action, Action::Terminate { .. }).then_some(Action::EndEpoch);
    expect_caught_on_combined_nodes(
        Flaw { after_action, ..CORRECT },
        "the_epoch_of_a_running_controller_is_never_ended",
    );
}

#[test]
fn caught_restarting_a_vote_that_the_quorum_needs() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::Ensemble { view } = event {
            view.peers.iter_mut().for_each(|peer| peer.answer = QuorumAnswer::Serving(QuorumRole::Follower));
        }
    };
    let flaw = Flaw { change_event, ..CORRECT };
    expect_caught_on_combined_nodes(flaw, "a_combined_jvm_is_never_restarted_while_the_quorum_needs_it");
}

#[test]
fn caught_being_ready_with_the_broker_alone() {
    let change_event = |memory: &mut Memory, event: &mut Event| {
        if let (Event::QuorumMember { outcome, .. }, true) = (event, memory.broker_responded) {
            *outcome = QuorumAnswer::Serving(QuorumRole::Follower);
        }
    };
    expect_caught_on_combined_nodes(Flaw { change_event, ..CORRECT }, "a_combined_node_is_ready_only_with_both_roles");
}

#[test]
fn caught_deferring_a_stop_for_a_quorum_that_cannot_come() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::Ensemble { view } = event {
            let silent = view.peers.iter_mut().filter(|peer| peer.answer == QuorumAnswer::TimedOut);
            silent.for_each(|peer| peer.answer = QuorumAnswer::NotServing);
        }
    };
    expect_caught_on_combined_nodes(
        Flaw { change_event, ..CORRECT },
        "a_jvm_that_can_get_no_first_quorum_stops_at_once",
    );
}

// Maintenance.

#[test]
fn caught_taking_all_adopted_runs_for_old_ones() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::SharedState { outcome: SharedOutcome::Seen(shared), .. } = event
            && let kafka_node_core::model::RollTask::Finish { new_runs_from, .. } = &mut shared.roll
        {
            *new_runs_from = None;
        }
    };
    expect_caught_in_maintenance(Flaw { change_event, ..CORRECT }, &["a_restart_that_has_happened_is_not_repeated"]);
}

#[test]
fn caught_acquiring_no_lock() {
    let fake_reply = |_: &mut Memory, probe: &Probe| {
        let Probe::Lock { ask, .. } = *probe else { return None };
        Some(Event::Lock { ask, outcome: TokenOutcome::Held })
    };
    expect_caught_in_maintenance(
        Flaw { fake_reply, ..CORRECT },
        &["no_node_goes_down_without_the_lock", "lock_has_one_holder"],
    );
}

#[test]
fn caught_skipping_the_second_safety_check() {
    let change_event = |memory: &mut Memory, event: &mut Event| {
        memory.count += u32::from(matches!(event, Event::Lock { outcome: TokenOutcome::Held, .. }));
    };
    let fake_reply = |memory: &mut Memory, probe: &Probe| {
        let Probe::Safety { ask, .. } = *probe else { return None };
        (std::mem::take(&mut memory.count) > 0)
            .then(|| Event::Safety { ask, outcome: SafetyOutcome::Allowed(Vec::new()) })
    };
    expect_caught_in_maintenance(
        Flaw { change_event, fake_reply, ..CORRECT },
        &["the_safety_check_is_repeated_under_the_lock"],
    );
}

#[test]
fn caught_releasing_the_lock_as_soon_as_healthy() {
    let start = |policy: &mut Policy, _: &mut FoundRuns| policy.settle = Duration::ZERO;
    expect_caught_in_maintenance(
        Flaw { start, ..CORRECT },
        &["the_lock_is_released_only_when_healthy", "a_step_recorded_as_done_has_happened"],
    );
}

#[test]
fn caught_not_recording_the_beginning_of_a_step() {
    let fake_reply = |_: &mut Memory, probe: &Probe| {
        let Probe::RecordStep { ask, result: StepResult::Began, .. } = *probe else { return None };
        Some(Event::StepRecorded { ask, outcome: MarkOutcome::Marked })
    };
    // The observer learns from that record that a step restarts only ZooKeeper.
    expect_caught_in_maintenance(
        Flaw { fake_reply, ..CORRECT },
        &["roll_touches_each_node_once", "all_maintenance_finishes", "zookeeper_never_stops_before_kafka"],
    );
}

#[test]
fn caught_following_an_old_cluster_stop() {
    let change_event = |memory: &mut Memory, event: &mut Event| {
        if let Event::SharedState { outcome: SharedOutcome::Seen(shared), .. } = event {
            memory.count += 1;
            shared.cluster_stop.take_if(|_| memory.count == 1);
        }
    };
    expect_caught_in_maintenance(Flaw { change_event, ..CORRECT }, &["a_cluster_stop_is_followed_only_once"]);
}

#[test]
fn caught_ignoring_denials() {
    let change_event = |_: &mut Memory, event: &mut Event| {
        if let Event::Safety { outcome, .. } = event {
            *outcome = SafetyOutcome::Allowed(Vec::new());
        }
    };
    expect_caught_in_maintenance(Flaw { change_event, ..CORRECT }, &["the_lock_is_never_requested_after_a_denial"]);
}
