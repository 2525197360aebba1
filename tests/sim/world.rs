//! The simulated world: a queue of future events, the nodes with their supervisors, and the loop that advances the
//! virtual time.
//!
//! Other files contain the model JVMs (`processes.rs`), the probes (`probes.rs`), the requests to ZooKeeper
//! (`requests.rs`), the restart of supervisors (`supervisors.rs`), the checks of health restarts (`health.rs`), the
//! faults and the end of a schedule (`stages.rs`). Maintenance schedules add operators (`operator.rs`), the shared
//! documents (`store.rs`) and topics (`topics.rs`). `combined.rs` adds what differs on combined nodes.

use std::cmp::{Ordering, Reverse};
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;

use kafka_node_core::model::{Moment, Notice, Rng, Role, RunId, SafetyOutcome};
use kafka_node_core::supervisor::{Action, Event, NodeView, Probe, RunFact};

use crate::clock::{MIN, MS, SEC, Time, to_duration};
use crate::driver::{Driver, Flaw};
use crate::ensemble::{Ensemble, Mask, bit};
use crate::history::History;
use crate::invariants::{self, Broken, Serves, Truth, hold};
use crate::jvm::{Jvm, Phase, Stuck};
use crate::observer::{Observer, world_time};
use crate::obstacles::Obstacle;
use crate::operator::Machine;
use crate::record::Record;
use crate::requests::{Fence, Restarting, TokenZnode};
use crate::schedule::{End, Fault, Kind, NodePlan, ReplyFaults, RequestFaults, Schedule, between};
use crate::settings::{Failure, Settings};
use crate::slot;
use crate::stages::Stage;
use crate::store::{Request, Store};
use crate::topics::Topics;
use crate::watchdog::Restraints;

/// The whole view of a supervisor is checked after this many events, and after every event with a notice.
const VIEW_EVERY: u64 = 48;
/// The number of trace lines that the report shows.
pub const TRACE_KEPT: usize = 200;
/// How often in a row a supervisor may request an immediate timeout, to take the next step on its way down.
const IMMEDIATE_TIMEOUTS: u32 = 4;

/// The totals of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Counts {
    /// Calls of `handle_event` and `handle_timeout`.
    pub events: u64,
    /// Processes that supervisors started.
    pub spawns: u64,
    /// How often the safety check let a node go down.
    pub permissions: u64,
    pub roll_steps: u64,
    /// Starts with former settings.
    pub fallbacks: u64,
    /// The virtual time that passed, in seconds.
    pub lasted: u64,
}

/// The output while the simulation runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trace {
    /// No trace: the normal run.
    Off,
    /// Keep the last lines.
    Kept,
    /// Print every line.
    Printed,
}

/// A future event.
pub enum Task {
    /// A message arrives at the supervisor with this number.
    Deliver { node: usize, instance: u32, event: Box<Event> },
    /// The current phase of a process ends.
    Step { node: usize, role: Role, run: RunId, token: u32 },
    /// The controller in a combined JVM begins to take part in elections.
    ControllerJoins { node: usize, run: RunId },
    /// The controller in a combined JVM may respond again.
    ControllerResponds { node: usize },
    /// An election ends.
    Elected { epoch: u32 },
    /// A quorum member has synced with the leader.
    Synced { node: usize },
    /// A session may expire.
    ExpireSession { node: usize, session: i64 },
    /// A broker that lost its session registers again with a new one.
    Reregister { node: usize, run: RunId },
    /// The hang of a process may be over.
    HangOver { node: usize, role: Role, run: RunId },
    /// A request to a hung process times out.
    Unanswered { node: usize, role: Role, run: RunId, asked: (u32, Time) },
    /// The broker logs the id of its session.
    LogSession { node: usize, run: RunId, session: i64 },
    /// SIGTERM is sent to a broker after the controllers were told about its shutdown, if the same supervisor is still
    /// running.
    Sigterm { node: usize, instance: u32, run: RunId },
    /// A broker on another machine with the id of this node tries to register, or leaves.
    Duplicate { node: usize },
    /// A session is closed by a supervisor.
    Fence(Fence),
    /// By now the registration of a dead broker must be gone, if nothing was disturbed.
    FenceDue { node: usize, instance: u32, session: i64, since: Time },
    /// A supervisor requests the restart token.
    TokenTake { node: usize, instance: u32, ask: u64, asked: Time },
    /// A supervisor releases the restart token.
    TokenRelease { node: usize, instance: u32 },
    /// The next supervisor starts, unless another one has started since.
    StartSupervisor { node: usize, instance: u32 },
    /// systemd's watchdog kills a supervisor that was frozen for too long.
    WatchdogKills { node: usize, instance: u32 },
    /// The periodic check for missed deadlines.
    Inspect,
    /// The machine is powered on.
    PowerOn { node: usize },
    /// systemd starts to reboot the machine, unless the machine has booted since.
    Reboot { node: usize, boots: u32 },
    /// The shutdown of the machine ends, unless a supervisor has started since.
    PowerOff { node: usize, instance: u32 },
    /// The network of an isolated machine works again.
    Reconnect { node: usize },
    /// By now the other nodes must have closed the session of a broker whose machine vanished.
    MachineFenceDue { node: usize, session: i64, since: Time },
    /// A request arrives at its receiver.
    Request(Box<Request>),
    /// The session of a supervisor ends.
    RemovePresence { node: usize, instance: u32 },
    /// A fault occurs.
    Fault(Fault),
    /// The last fault is over.
    Heal,
    /// The periodic check whether the schedule has ended.
    CheckStage,
}

struct Entry {
    at: Time,
    number: u64,
    task: Task,
}

impl PartialEq for Entry {
    fn eq(&self, other: &Entry) -> bool {
        self.number == other.number
    }
}

impl Eq for Entry {}

impl PartialOrd for Entry {
    fn partial_cmp(&self, other: &Entry) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Entry {
    fn cmp(&self, other: &Entry) -> Ordering {
        (self.at, self.number).cmp(&(other.at, other.number))
    }
}

/// A running supervisor and the records about it.
pub struct Alive {
    pub supervisor: Driver,
    pub observer: Observer,
    /// The time of its next timeout, in world time.
    pub wake: Option<Time>,
    pub handled: u64,
    /// Its start time.
    pub since: Time,
}

/// A machine.
pub struct Node {
    pub plan: NodePlan,
    pub machine: Machine,
    pub restraints: Restraints,
    pub settings: [Settings; 2],
    pub alive: Option<Alive>,
    /// The machine is powered on.
    pub powered: bool,
    /// The number of the current supervisor, or of the next one if none is running.
    pub instance: u32,
    /// The run record on its disk.
    pub record: Record,
    /// Log lines with session ids that no supervisor has read yet.
    pub unread: Vec<(RunId, i64)>,
    /// Until then the supervisor is frozen.
    pub frozen_until: Time,
    /// Until then the whole machine is frozen.
    pub starved: Time,
    /// The supervisor dies in the middle of its next batch of actions.
    pub half_way: bool,
    /// Until then a broker on another machine tries to use the id of this node.
    pub duplicate: Time,
    /// The time of the last request in the supervisor's session, which handles its requests in order.
    pub last_request: Time,
    /// Since when nothing has disturbed the node; and since when nothing has disturbed its supervisor either.
    pub calm: Option<Time>,
    pub supervised: Option<Time>,
    /// The time of the SIGTERM that stops the broker, and the work that the broker had left then. `None` if a JVM of
    /// the node hangs.
    pub stopping: Option<(Time, Time)>,
    /// Since when the clients of this node cannot reach a quorum leader.
    pub quorum_lost: Option<Time>,
    /// Since when the quorum would be lost without the controller of this combined node.
    pub vote_needed: Option<Time>,
    /// Since when a stop is deferred for a combined JVM that can get no quorum.
    pub deferred_in_vain: Option<Time>,
    pids: i32,
    pub jvms: [Option<Jvm>; 2],
    /// The broker's logs were not closed cleanly.
    pub dirty: bool,
    pub stuck: [Option<Stuck>; 2],
    pub no_spawn: (Time, bool),
    pub preflight_held: Time,
    pub no_session: Time,
    /// When the supervisor last had the restart token by its time slot, without a shared store.
    pub minute: Time,
    /// When a reply to the supervisor was last lost or delayed.
    pub reply_missed: Time,
    pub delayed_until: Time,
    /// The next timer fires this much too late.
    timer_delay: Time,
    /// When each service really stopped being ready.
    pub lost: [Option<Time>; 2],
}

/// The whole simulated cluster.
pub struct World {
    pub now: Time,
    pub rng: Rng,
    pub schedule: Schedule,
    /// The flaw of every supervisor.
    pub flaw: Option<Flaw>,
    /// Decides the edits of the settings; `None` in a schedule without edits.
    pub edits: Option<(Rng, Failure)>,
    /// Lasts for the whole schedule.
    pub obstacle: Option<Obstacle>,
    pub reply_faults: ReplyFaults,
    pub request_faults: RequestFaults,
    pub request_faults_since: Time,
    /// The number of unplanned faults so far.
    pub interruptions: u32,
    pub nodes: Vec<Node>,
    pub ensemble: Ensemble,
    pub topics: Topics,
    pub store: Store,
    pub history: History,
    /// The restart token of the cluster.
    pub token: Option<TokenZnode>,
    /// The health restart in progress.
    pub restarting: Option<Restarting>,
    pub stage: Stage,
    /// Brokers that are ready and hold their registration.
    pub brokers: Mask,
    pub counts: Counts,
    pub trace: VecDeque<String>,
    tracing: Trace,
    queue: BinaryHeap<Reverse<Entry>>,
    number: u64,
    served: [Mask; 2],
    batch: Vec<Action>,
}

impl World {
    pub fn new(seed: u64, flaw: Option<Flaw>, tracing: Trace) -> World {
        let mut rng = Rng::new(seed);
        World::of(Schedule::new(seed, &mut rng), rng, flaw, tracing)
    }

    pub fn of(schedule: Schedule, rng: Rng, flaw: Option<Flaw>, tracing: Trace) -> World {
        let nodes: Vec<Node> = schedule.nodes.iter().map(|plan| Node::new(*plan)).collect();
        let mut world = World {
            now: 0,
            flaw,
            edits: None,
            obstacle: None,
            rng,
            reply_faults: schedule.reply_faults,
            request_faults: RequestFaults::default(),
            request_faults_since: 0,
            interruptions: 0,
            topics: schedule.topics.clone(),
            store: Store::default(),
            history: History::default(),
            ensemble: Ensemble::new(nodes.len(), schedule.members(), schedule.quorum),
            nodes,
            token: None,
            restarting: None,
            stage: Stage::Faults,
            brokers: 0,
            counts: Counts::default(),
            trace: VecDeque::new(),
            tracing,
            queue: BinaryHeap::with_capacity(256),
            number: 0,
            served: [0; 2],
            batch: Vec::new(),
            schedule,
        };
        for node in 0..world.nodes.len() {
            world.at(world.nodes[node].plan.first_on, Task::PowerOn { node });
        }
        for i in 0..world.schedule.faults.len() {
            let (at, fault) = world.schedule.faults[i];
            world.at(at, Task::Fault(fault));
        }
        world.at(world.schedule.heal_at, Task::Heal);
        world.at(SEC, Task::Inspect);
        world
    }

    /// Adds an event to the queue.
    pub fn at(&mut self, at: Time, task: Task) {
        self.number += 1;
        self.queue.push(Reverse(Entry { at: at.max(self.now), number: self.number, task }));
    }

    /// Adds an event after a delay.
    pub fn after(&mut self, delay: Time, task: Task) {
        self.at(self.now + delay, task);
    }

    /// Adds an event after a random delay.
    pub fn within(&mut self, delay: Range<Time>, task: Task) {
        let delay = between(&mut self.rng, delay.start, delay.end);
        self.after(delay, task);
    }

    /// Runs the simulation to the end of the schedule.
    pub fn run(&mut self) -> Result<Counts, Broken> {
        self.run_until(Time::MAX)
    }

    pub fn run_until(&mut self, end: Time) -> Result<Counts, Broken> {
        while self.stage != Stage::Done && self.now < end {
            let queued = self.queue.peek().map(|Reverse(entry)| entry.at);
            let woken = (0..self.nodes.len()).filter_map(|n| self.nodes[n].wake().map(|at| (at, n))).min();
            match (queued, woken) {
                (Some(at), Some((wake, node))) if wake < at => self.wake(wake, node)?,
                (None, Some((wake, node))) => self.wake(wake, node)?,
                (Some(_), _) => {
                    if let Some(Reverse(entry)) = self.queue.pop() {
                        self.now = entry.at;
                        self.run_task(entry.task)?;
                    }
                }
                (None, None) => break,
            }
            self.note_truth();
            self.note_token();
            if self.is_maintenance() {
                self.check_cluster()?;
            }
            hold!(every_schedule_ends(self.counts.events, self.number));
        }
        self.counts.lasted = self.now / SEC;
        Ok(self.counts)
    }

    fn run_task(&mut self, task: Task) -> Result<(), Broken> {
        match task {
            Task::Deliver { node, instance, event } => self.deliver(node, instance, event)?,
            Task::Step { node, role, run, token } => self.step(node, role, run, token)?,
            Task::Elected { epoch } => {
                let first = if self.is_maintenance() { self.schedule.a_node(&mut self.rng) } else { 0 };
                let follows = self.ensemble.elected(epoch, first, self.now);
                self.follow(follows);
                self.reconnect();
            }
            Task::ControllerJoins { node, run } => self.controller_joins(node, run),
            Task::ControllerResponds { node } => self.note_member(node),
            Task::Synced { node } => self.ensemble.synced(node),
            Task::ExpireSession { node, session } => self.expire_session(node, session),
            Task::Reregister { node, run } => self.reregister(node, run),
            Task::HangOver { node, role, run } => self.hang_over(node, role, run),
            Task::Unanswered { node, role, run, asked } => self.unanswered(node, role, run, asked),
            Task::LogSession { node, run, session } => self.session_logged(node, run, session),
            Task::Sigterm { node, instance, run } => {
                if self.nodes[node].instance == instance && self.nodes[node].alive.is_some() {
                    self.sigterm(node, Role::Kafka, run);
                }
            }
            Task::Duplicate { node } => self.duplicate(node),
            Task::Fence(fence) => self.fence(fence),
            Task::FenceDue { node, instance, session, since } => self.fence_due(node, instance, session, since)?,
            Task::TokenTake { node, instance, ask, asked } => self.take_token(node, instance, ask, asked),
            Task::TokenRelease { node, instance } => self.release_token(node, instance),
            Task::StartSupervisor { node, .. } if self.now < self.nodes[node].starved => {
                self.at(self.nodes[node].starved, task); // a frozen machine starts nothing
            }
            Task::StartSupervisor { node, instance } if self.nodes[node].instance == instance => {
                self.start_supervisor(node)?
            }
            Task::WatchdogKills { node, instance } if self.nodes[node].instance == instance => {
                self.supervisor_is_gone(node)
            }
            Task::Reboot { node, boots } if self.nodes[node].machine.boots == boots => self.shut_down(node),
            Task::PowerOff { node, instance }
                if self.nodes[node].instance == instance && self.nodes[node].alive.is_none() =>
            {
                self.power_off(node)
            }
            Task::Reboot { .. } | Task::PowerOff { .. } | Task::StartSupervisor { .. } | Task::WatchdogKills { .. } => {
            } // outdated
            Task::Inspect => {
                self.inspect()?;
                self.after(SEC, Task::Inspect);
            }
            Task::PowerOn { node } => self.start_supervisor(node)?,
            Task::Reconnect { node } => {
                self.ensemble.sides[node] = 0;
                self.update_ensemble();
            }
            Task::MachineFenceDue { node, session, since } => {
                hold!(a_vanished_machine_is_fenced_in_five_seconds(self, node, session, since))
            }
            Task::Request(request) => self.receive_request(request)?,
            Task::RemovePresence { node, instance } => self.remove_presence(node, instance),
            Task::Fault(fault) => self.inject(fault)?,
            Task::Heal => self.heal(),
            Task::CheckStage => self.check_stage()?,
        }
        Ok(())
    }

    /// Returns `true` if the quorum consists of KRaft controllers.
    pub fn is_kraft(&self) -> bool {
        self.schedule.quorum == Role::Controller
    }

    pub fn jvm(&self, node: usize, role: Role) -> Option<&Jvm> {
        self.nodes[node].jvms[slot(role)].as_ref()
    }

    pub fn broker(&self, node: usize) -> Option<&Jvm> {
        self.jvm(node, Role::Kafka)
    }

    /// The process with the node's quorum member.
    pub fn member(&self, node: usize) -> Option<&Jvm> {
        self.jvm(node, self.jvm_with(node, self.schedule.quorum))
    }

    /// The role after which the JVM with `role` is named.
    pub fn jvm_with(&self, node: usize, role: Role) -> Role {
        if self.nodes[node].plan.combined { Role::Kafka } else { role }
    }

    pub fn is_maintenance(&self) -> bool {
        self.schedule.kind == Kind::Maintenance
    }

    /// The nodes for which `test` is true.
    pub fn mask(&self, test: impl Fn(usize) -> bool) -> Mask {
        (0..self.nodes.len()).filter(|node| test(*node)).fold(0, |mask, node| mask | bit(node))
    }

    /// All nodes except this one.
    pub fn others(&self, node: usize) -> impl Iterator<Item = usize> + Clone + use<> {
        (0..self.nodes.len()).filter(move |other| *other != node)
    }

    /// The services of a node.
    pub fn roles(&self) -> [Role; 2] {
        [self.schedule.quorum, Role::Kafka]
    }

    /// The time on the node's own clock.
    pub fn local(&self, node: usize) -> Moment {
        Moment::from_origin(to_duration(self.now + self.nodes[node].plan.offset))
    }

    fn wake(&mut self, at: Time, node: usize) -> Result<(), Broken> {
        self.now = self.now.max(at);
        let next = |world: &World| world.nodes[node].alive.as_ref().and_then(|alive| alive.wake);
        for _ in 0..=if self.is_maintenance() { IMMEDIATE_TIMEOUTS } else { 0 } {
            self.handle_timeout(node)?;
            if next(self).is_none_or(|at| at > self.now) {
                break;
            }
        }
        let finished = self.nodes[node].alive.as_ref().is_none_or(|alive| alive.observer.finished.is_some());
        hold!(timers_belong_to_states(next(self), self.now, finished));
        if self.is_maintenance() {
            self.nodes[node].timer_delay = self.rng.below(3 * MS);
        }
        Ok(())
    }

    fn handle_timeout(&mut self, node: usize) -> Result<(), Broken> {
        let local = self.local(node);
        let Some(alive) = &mut self.nodes[node].alive else { return Ok(()) };
        alive.supervisor.handle_timeout(local);
        self.counts.events += 1;
        alive.handled += 1;
        if self.now - alive.observer.window >= SEC {
            alive.observer.window = self.now;
            alive.observer.timeouts = 0;
        }
        alive.observer.timeouts += 1;
        hold!(the_loop_is_never_busy(&alive.observer));
        self.drain(node, false)
    }

    /// Delivers a message, unless the supervisor that it was meant for has been replaced.
    fn deliver(&mut self, node: usize, instance: u32, event: Box<Event>) -> Result<(), Broken> {
        if self.nodes[node].instance != instance {
            return Ok(());
        }
        if self.now < self.nodes[node].frozen_until {
            self.at(self.nodes[node].frozen_until, Task::Deliver { node, instance, event });
            return Ok(());
        }
        self.log(node, || format!("<- {event:?}"));
        match *event {
            Event::Exited { role: Role::Kafka, run, .. } => self.expect_fence(node, run),
            Event::Died { role: Role::Kafka, run } if !self.closes_its_session(node) => self.expect_fence(node, run),
            _ => {}
        }
        // First handle due timeouts. Then every action after an outdated message was caused by the message itself.
        if self.nodes[node].alive.as_ref().is_some_and(|alive| alive.observer.is_old(&event)) {
            self.wake(self.now, node)?;
        }
        if self.is_maintenance() && self.nodes[node].alive.is_some() {
            self.check_cluster_event(node, &event)?;
        }
        let (local, now) = (self.local(node), self.now);
        let Some(alive) = &mut self.nodes[node].alive else { return Ok(()) };
        let old = alive.observer.is_old(&event);
        let before = old.then(|| alive.supervisor.view(local));
        alive.observer.note_event(now, &event);
        self.counts.events += 1;
        alive.handled += 1;
        let kafka_failed =
            matches!(*event, Event::Exited { role: Role::Kafka, .. } | Event::SpawnFailed { role: Role::Kafka, .. });
        alive.supervisor.handle_event(local, *event);
        if let Some(before) = before {
            let after = alive.supervisor.view(local);
            while let Some(action) = alive.supervisor.poll_action() {
                self.batch.push(action);
            }
            hold!(old_runs_are_ignored(&before, &after, &self.batch));
        }
        self.drain(node, kafka_failed)
    }

    /// Checks and executes the actions of the supervisor, and reads the time of its next timeout.
    pub fn drain(&mut self, node: usize, kafka_failed: bool) -> Result<(), Broken> {
        let mut batch = std::mem::take(&mut self.batch);
        batch.clear();
        let (now, offset) = (self.now, self.nodes[node].plan.offset);
        let mut announced = false;
        if let Some(alive) = &mut self.nodes[node].alive {
            while let Some(action) = alive.supervisor.poll_action() {
                batch.push(action);
            }
            // Read the notices first: they contain the reasons of the other actions, whatever the order.
            for action in &batch {
                if let Action::Announce(notice) = action {
                    announced = true;
                    if let Some(pause) = alive.observer.note_notice(now, notice) {
                        hold!(backoff_follows_its_table(notice.role().unwrap_or(Role::Kafka), pause));
                    }
                }
            }
        }
        let cut = self.cut(node, &batch);
        for action in batch.drain(..).take(cut.unwrap_or(usize::MAX)) {
            self.log(node, || format!("-> {}", shown(&action)));
            if self.is_maintenance() && self.nodes[node].alive.is_some() {
                self.check_cluster_action(node, &action)?;
            }
            self.check_intervention(node, &action)?;
            self.follow_settings(node, &action)?;
            self.check(node, &action, kafka_failed)?;
            self.perform(node, action);
        }
        self.batch = batch;
        if cut.is_some() {
            self.history.allow_repeated_step(node);
            self.supervisor_is_gone(node);
            return Ok(());
        }
        let Some(alive) = &mut self.nodes[node].alive else { return Ok(()) };
        hold!(stopping_is_sent_once_at_the_first_request(&alive.observer));
        hold!(the_death_of_a_controller_ends_its_epoch_before_any_fencing(&alive.observer));
        alive.wake = alive.supervisor.poll_timeout().map(|at| world_time(at, offset));
        if announced || alive.handled % VIEW_EVERY == 0 {
            self.check_view(node)?;
        }
        if self.nodes[node].alive.as_ref().is_some_and(|alive| alive.observer.finished.is_some()) {
            self.finished(node)?;
        }
        self.check_reasons(node)
    }

    fn check(&self, node: usize, action: &Action, kafka_failed: bool) -> Result<(), Broken> {
        let Some(alive) = &self.nodes[node].alive else { return Ok(()) };
        let (observer, now) = (&alive.observer, self.now);
        hold!(nothing_is_done_after_the_finish(observer));
        match *action {
            Action::Spawn { role, run } => {
                let lives = self.jvm(node, role).map(|jvm| jvm.run);
                hold!(never_two_live_runs_of_a_service(observer, role, run, lives));
                hold!(runs_count_up(observer, role, run));
                hold!(nothing_starts_in_a_stop_but_the_zookeeper_that_kafka_needs(observer, role));
                hold!(nothing_starts_before_its_preflight_is_clear(observer, role, now));
                hold!(no_start_before_its_backoff_is_over(observer, role, now));
                if role == Role::Kafka {
                    let woke = self.nodes[node].frozen_until.min(now);
                    hold!(kafka_never_starts_before_quorum_ready(observer, woke, now));
                    hold!(kafka_never_starts_against_a_registration_seen_held(observer, now));
                    hold!(kafka_never_starts_before_its_registration_was_read(observer, now));
                }
            }
            Action::Terminate { role, run } => {
                self.check_signal(node, observer, role, run, kafka_failed)?;
                hold!(term_is_sent_once(observer, role, run));
                hold!(term_never_during_start_or_recovery_unless_second_request_or_no_progress(observer, role, now));
            }
            Action::Kill { role, run } => {
                self.check_signal(node, observer, role, run, kafka_failed)?;
                hold!(kill_never_before_grace(observer, role, now));
                hold!(kill_never_while_stop_progresses_unless_the_machine_goes_down(observer, role, now));
            }
            Action::Probe(ref probe) => match *probe {
                Probe::QuorumMember { run, .. } => hold!(probes_ask_the_present_run(observer, Role::ZooKeeper, run)),
                Probe::Broker { run } | Probe::InSync { run } => {
                    hold!(probes_ask_the_present_run(observer, Role::Kafka, run));
                }
                Probe::Progress { role, run } => hold!(probes_ask_the_present_run(observer, role, run)),
                Probe::Preflight { .. } | Probe::Ensemble | Probe::Registration { .. } => {}
                Probe::Fence { session, .. } => {
                    hold!(the_death_of_a_controller_ends_its_epoch_before_any_fencing(observer));
                    if let Some(owner) = self.other_owner(node, session.0).filter(|_| self.is_maintenance()) {
                        if self.session_is_up(node) {
                            hold!(a_reachable_machine_keeps_its_session(self, owner, session.0));
                        }
                        return Ok(());
                    }
                    hold!(fence_never_touches_another_session(node, session.0, self.ensemble.owner(session.0)));
                    let by_the_clock = self.is_kraft() && now < self.nodes[node].minute + 10 * SEC;
                    let token = by_the_clock || self.token.is_some_and(|token| token.node == node);
                    let (lives, answers) = (self.session_lives(session.0), self.session_answers(session.0));
                    hold!(a_responding_broker_is_never_fenced(session.0, answers));
                    let wrong_session =
                        self.schedule.reply_faults.is_reliable() && self.ensemble.is_authorizers(session.0);
                    hold!(fencing_a_running_broker_closes_its_registration(session.0, lives && wrong_session));
                    hold!(fencing_a_running_broker_needs_the_token(session.0, lives, token));
                }
                Probe::Token { .. } | Probe::SharedState { .. } | Probe::Machines { .. } | Probe::Challenge { .. } => {}
                Probe::Safety { .. } | Probe::Lock { .. } | Probe::Unlock { .. } => {}
                Probe::Failover { .. }
                | Probe::Fetches { .. }
                | Probe::Takeover { .. }
                | Probe::Renew { .. }
                | Probe::Disks
                | Probe::Others { .. }
                | Probe::DiskTrial { .. }
                | Probe::Vote { .. } => {}
                Probe::RecordStep { .. } | Probe::System { .. } | Probe::Successor { .. } | Probe::Elect { .. } => {}
            },
            Action::RecordFact { run, fact: RunFact::Session(session), .. } => {
                hold!(a_run_is_recorded_with_its_own_sessions_only(run, session.0, self.ensemble.owner(session.0)));
            }
            Action::ForgetRun { role, run } => {
                let lives = self.jvm(node, role).is_some_and(|jvm| jvm.run == run);
                hold!(a_running_process_stays_in_the_run_record(role, run, lives));
            }
            Action::EndEpoch => hold!(the_epoch_of_a_running_controller_is_never_ended(self.member(node))),
            Action::AnswerAsZooKeeper { run } => hold!(signals_go_to_the_present_run(observer, Role::Kafka, run)),
            Action::Dump { role, run } | Action::TerminateAgain { role, run } => {
                hold!(signals_go_to_the_present_run(observer, role, run))
            }
            Action::Finish { clean } => {
                hold!(finish_only_when_all_down(observer));
                hold!(finish_clean_only_if_no_kill_and_clean_codes(observer, clean));
            }
            Action::Announce(Notice::NewSession { session, .. }) => {
                let authorizers = self.ensemble.is_authorizers(session.0);
                hold!(a_broker_is_back_only_with_a_new_registration(session.0, authorizers));
            }
            Action::Announce(Notice::Abandoned { role, .. }) => {
                hold!(only_a_jvm_that_survives_sigkill_is_abandoned(observer, role, now))
            }
            Action::Announce(_) | Action::Ready | Action::Stopping | Action::ReleaseToken => {}
            Action::UseSettings { .. } => {}
            Action::RecordIntervention(_) | Action::KeepFenced { .. } | Action::ForgetReplacement => {}
            Action::ResignController => {}
            Action::RecordFact {
                fact: RunFact::Served | RunFact::ShutdownAnnounced | RunFact::PassedWatch, ..
            }
            | Action::SyncSnapshots => {}
            Action::RestartInPlace if observer.stopping && self.is_maintenance() => {
                hold!(finish_only_when_all_down(observer))
            }
            Action::RestartInPlace | Action::Reboot | Action::AnswerReboot(_) | Action::WithdrawClusterStop => {
                assert!(self.is_maintenance(), "{action:?} without an operator");
            }
            Action::OrderClusterStop => unreachable!("machines reboot, but operators never power them off"),
            Action::SpawnVoter { .. } => unreachable!("no check of this world holds back only the broker"),
        }
        Ok(())
    }

    fn check_signal(
        &self,
        node: usize,
        observer: &Observer,
        role: Role,
        run: RunId,
        kafka_failed: bool,
    ) -> Result<(), Broken> {
        hold!(supervisor_death_never_stops_a_jvm(observer, role, run));
        hold!(kafka_failure_never_stops_zookeeper(observer, role, kafka_failed));
        hold!(zookeeper_is_never_signalled_unless_the_node_stops_or_for_health(observer, role));
        hold!(zookeeper_never_stops_before_kafka(observer, role, self.now));
        hold!(kafka_is_never_signalled_unless_the_node_stops_or_for_health(observer, role));
        hold!(signals_go_to_the_present_run(observer, role, run));
        let first =
            observer.run_with_id(role, run).filter(|current| current.terminated.is_none() && current.killed.is_none());
        if let Some(kind) = first.and_then(|current| current.health) {
            self.check_health_restart(node, role, run, kind)?;
        }
        Ok(())
    }

    fn perform(&mut self, node: usize, action: Action) {
        let (now, boots) = (self.now, self.nodes[node].machine.boots);
        let Some(alive) = &mut self.nodes[node].alive else { return };
        match action {
            Action::Spawn { role, run } => {
                alive.observer.note_spawn(now, role, run);
                self.counts.spawns += 1;
                self.nodes[node].record.add(role, run);
                self.spawn(node, role, run);
            }
            Action::SpawnVoter { .. } => unreachable!("no check of this world holds back only the broker"),
            Action::Terminate { role, run } => {
                let health = alive.observer.note_sigterm(now, role);
                if health {
                    self.note_health_restart(node, role);
                }
                if self.is_kraft() && role == Role::Kafka {
                    return self.announce_shutdown(node, run, health);
                }
                self.sigterm(node, role, run);
            }
            Action::Kill { role, run } => {
                let health = alive.observer.note_sigkill(now, role);
                if health {
                    self.note_health_restart(node, role);
                }
                self.sigkill(node, role, run);
            }
            Action::Probe(probe) => {
                let before = alive.observer.note_probe(now, &probe);
                if let Err(seen) = invariants::probes_never_overlap(before, now) {
                    alive.observer.overlapped.get_or_insert(format!("{probe:?}: {seen}"));
                }
                self.probe(node, probe);
            }
            Action::Announce(notice) => alive.observer.note_notice_in_order(now, &notice),
            Action::Ready => alive.observer.ready_sent += 1,
            Action::Stopping => alive.observer.stopping_sent += 1,
            Action::Finish { clean } => alive.observer.finished = Some(clean),
            Action::RecordFact { run, fact, .. } => {
                if let RunFact::Served = fact {
                    alive.observer.note_ready(now, run);
                }
                self.nodes[node].record.add_fact(run, fact);
            }
            Action::ForgetRun { run, .. } => self.nodes[node].record.forget(run),
            Action::AnswerAsZooKeeper { run } => {
                alive.observer.gives_up_quorum();
                self.expire(node, run);
            }
            Action::ResignController => {}
            Action::EndEpoch => alive.observer.epoch_is_open = false,
            Action::ReleaseToken => self.ask_release(node),
            Action::Dump { .. } | Action::TerminateAgain { .. } | Action::SyncSnapshots | Action::KeepFenced { .. } => {
            }
            Action::UseSettings { role, failure: Some(_) } => alive.observer.service_mut(role).not_before = now,
            Action::UseSettings { failure: None, .. } => {}
            Action::RecordIntervention(_) | Action::ForgetReplacement => {}
            Action::RestartInPlace => self.end_supervisor(node, End::Reload),
            // A reboot may fail to start, and the command that requested one may have been interrupted.
            Action::Reboot if self.rng.chance(97) => self.within(300 * MS..5 * SEC, Task::Reboot { node, boots }),
            Action::AnswerReboot(SafetyOutcome::Allowed(_)) if self.rng.chance(90) => {
                self.within(MS..SEC, Task::Reboot { node, boots })
            }
            Action::WithdrawClusterStop if self.session_is_up(node) => {
                (self.store.cluster_stop, self.history.order_readable) = (None, None)
            }
            Action::Reboot | Action::AnswerReboot(_) | Action::WithdrawClusterStop | Action::OrderClusterStop => {}
        }
    }

    /// Checks the whole view of the supervisor.
    pub fn check_view(&self, node: usize) -> Result<(), Broken> {
        let Some((view, alive)) = self.view(node) else { return Ok(()) };
        let observer = &alive.observer;
        if let Some(seen) = &observer.overlapped {
            return Err(Broken { invariant: "probes_never_overlap", seen: seen.clone() });
        }
        hold!(probes_are_spaced(observer));
        hold!(ready_only_when_level_reached(&view, observer, self.truth(node), self.now, self.staleness()));
        hold!(a_combined_node_is_ready_only_with_both_roles(&view, observer));
        hold!(every_wait_has_a_reason(&view, observer));
        hold!(the_view_matches_the_observed_state(&view, observer));
        for service in &view.services {
            let jvm = self.jvm(node, self.jvm_with(node, service.role)).filter(|jvm| service.run == Some(jvm.run));
            hold!(adopted_runs_keep_their_pid(service, observer, jvm.map(|jvm| jvm.pid)));
        }
        hold!(ready_is_sent_once(observer, &view));
        let kernel = if self.stage == Stage::Faults { 3 * MIN } else { 2 * MIN };
        hold!(every_stop_ends(observer, self.now, kernel));
        Ok(())
    }

    pub fn view(&self, node: usize) -> Option<(NodeView, &Alive)> {
        let alive = self.nodes[node].alive.as_ref()?;
        Some((alive.supervisor.view(self.local(node)), alive))
    }

    /// The maximum age of the information behind `ready`. A silent service counts as ready until `hang_after`, a lost
    /// reply is noticed after twice the limit, and the registration is read less often than the listener is probed.
    fn staleness(&self) -> Time {
        let late = if self.schedule.reply_faults.late + self.schedule.reply_faults.twice > 0 { 60 * SEC } else { 0 };
        45 * SEC + late + self.schedule.probe_interval
    }

    fn truth(&self, node: usize) -> Truth {
        let duplicated = self.ensemble.registrations[node].is_some_and(|there| there.elsewhere);
        let serves = |role: Role| match self.nodes[node].lost[slot(role)] {
            // A supervisor cannot distinguish the registration of another broker with this id from its own, and its own
            // broker responds.
            _ if role == Role::Kafka && (duplicated || self.stops_unseen(node) || self.is_unaware(node)) => Serves::Yes,
            _ if self.served[slot(role)] & bit(node) != 0 => Serves::Yes,
            // The supervisor could not notice what happened while it was frozen.
            Some(at) => {
                Serves::Until(at.max(self.nodes[node].frozen_until).max(self.nodes[node].duplicate).min(self.now))
            }
            None => Serves::Never,
        };
        Truth { member: serves(self.schedule.quorum), kafka: serves(Role::Kafka) }
    }

    /// The broker is stopping because a previous supervisor told it to. It responds until it exits.
    fn stops_unseen(&self, node: usize) -> bool {
        let jvm = self.broker(node);
        jvm.is_some_and(|jvm| jvm.phase == Phase::Stops && jvm.parent != self.nodes[node].instance)
    }

    /// Records when a service really stopped being ready.
    fn note_truth(&mut self) {
        let serve = [self.ensemble.serving(), self.brokers];
        if serve == self.served {
            return;
        }
        for (role, (before, after)) in self.served.iter().zip(serve).enumerate() {
            let lost = before & !after;
            for node in (0..self.nodes.len()).filter(|n| lost & bit(*n) != 0) {
                self.nodes[node].lost[role] = Some(self.now);
            }
        }
        self.served = serve;
    }

    /// Pids are reused quickly, so that the pid of a dead run may belong to another process before the next supervisor
    /// looks at it.
    pub fn next_pid(&mut self, node: usize) -> i32 {
        let this = &mut self.nodes[node];
        loop {
            this.pids = this.pids % 4 + 1;
            if this.jvms.iter().flatten().all(|jvm| jvm.pid != this.pids) {
                return this.pids;
            }
        }
    }

    /// Sends a message that is never lost.
    pub fn send(&mut self, node: usize, delay: Time, event: Event) {
        let instance = self.nodes[node].instance;
        self.after(delay, Task::Deliver { node, instance, event: Box::new(event) });
    }

    /// Writes a line of the trace, if tracing is on.
    pub fn log(&mut self, node: usize, line: impl FnOnce() -> String) {
        if self.tracing == Trace::Off {
            return;
        }
        let line = format!("{:>10.3} s node{} {}", self.now as f64 / SEC as f64, node + 1, line());
        if self.tracing == Trace::Printed {
            println!("{line}");
        }
        // Maintenance takes minutes, so its report leaves out the periodic probes.
        let periodic =
            ["QuorumMember", "Ensemble", "Broker", "InSync", "Progress", "Registration", "SharedState", "Machines"];
        if self.is_maintenance() && line.split([' ', '(', ')']).any(|word| periodic.contains(&word)) {
            return;
        }
        if self.trace.len() == TRACE_KEPT {
            self.trace.pop_front();
        }
        self.trace.push_back(line);
    }

    /// The status line of each node, for the report.
    pub fn views(&self) -> String {
        (0..self.nodes.len())
            .map(|n| match self.view(n) {
                Some((view, _)) => format!("  node{}: {} ({:?})\n", n + 1, view.status, view.state),
                None => format!("  node{}: off\n", n + 1),
            })
            .collect()
    }

    /// Returns `true` if the schedule contains no faults.
    pub fn is_calm(&self) -> bool {
        matches!(self.schedule.kind, Kind::Calm | Kind::Alone)
    }
}

impl Node {
    fn new(plan: NodePlan) -> Node {
        Node {
            plan,
            machine: Machine::default(),
            restraints: Restraints::default(),
            settings: Default::default(),
            alive: None,
            powered: false,
            instance: 1,
            record: Record::default(),
            unread: Vec::new(),
            frozen_until: 0,
            starved: 0,
            half_way: false,
            duplicate: 0,
            last_request: 0,
            calm: None,
            supervised: None,
            stopping: None,
            quorum_lost: None,
            vote_needed: None,
            deferred_in_vain: None,
            pids: 0,
            jvms: [None, None],
            dirty: plan.dirty,
            stuck: [None, None],
            no_spawn: (0, true),
            preflight_held: 0,
            no_session: 0,
            minute: 0,
            reply_missed: 0,
            delayed_until: 0,
            timer_delay: 0,
            lost: [None; 2],
        }
    }

    /// A supervisor is running, and a stop was requested or is in progress.
    pub fn is_stopping(&self) -> bool {
        self.alive.as_ref().is_some_and(|alive| alive.supervisor.real.is_stopping())
    }

    pub fn is_staying(&self) -> bool {
        self.alive.is_some() && !self.is_stopping()
    }

    /// The end of the last fault that kept the supervisor from ZooKeeper.
    pub fn disconnected_until(&self) -> Time {
        self.machine.isolated.max(self.no_session)
    }

    /// The time of the supervisor's next timeout, or a later time if its event loop is delayed.
    fn wake(&self) -> Option<Time> {
        let wanted = self.alive.as_ref()?.wake? + self.timer_delay;
        Some(wanted.max(self.delayed_until).max(self.frozen_until))
    }
}

/// An action as the trace shows it. Notices are shown as their sentences.
fn shown(action: &Action) -> String {
    match action {
        Action::Announce(notice) => format!("\"{notice}\""),
        other => format!("{other:?}"),
    }
}
