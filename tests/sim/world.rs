//! The simulated world: a queue of future events, the nodes with their supervisors, and the loop that advances the virtual time.
//!
//! Other files contain the model JVMs (`processes.rs`), the probes (`probes.rs`), the requests to ZooKeeper (`requests.rs`), the restart of
//! supervisors (`supervisors.rs`), the checks of health restarts (`health.rs`), the faults and the end of a schedule (`stages.rs`).

use std::cmp::{Ordering, Reverse};
use std::collections::{BinaryHeap, VecDeque};
use std::ops::Range;

use kafka_node::model::{GateOutcome, Moment, Notice, Rng, Role, RunId};
use kafka_node::supervisor::{Action, Event, NodeView, Probe, RunFact};

use crate::clock::{MIN, MS, SEC, Time, long};
use crate::driver::{Driver, Flaw};
use crate::ensemble::{Ensemble, Mask, bit};
use crate::history::History;
use crate::invariants::{self, Broken, Serves, Truth, hold};
use crate::jvm::{Jvm, Phase, Stuck};
use crate::lane;
use crate::observer::{Book, world_time};
use crate::operator::Machine;
use crate::record::Record;
use crate::requests::{Fence, Restarting, TokenZnode};
use crate::schedule::{End, Fault, Kind, NodePlan, RequestFaults, Schedule, Weather, between};
use crate::stages::Stage;
use crate::store::{Request, Store};
use crate::topics::Topics;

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
pub enum What {
    /// A message arrives at the supervisor with this boot number.
    Tell { node: usize, boot: u32, event: Box<Event> },
    /// The current phase of a process ends.
    Step { node: usize, role: Role, run: RunId, token: u32 },
    /// An election ends.
    Elected { epoch: u32 },
    /// A quorum member has synced with the leader.
    Synced { node: usize },
    /// A session may expire.
    Lapse { node: usize, session: i64 },
    /// A broker that lost its session registers again with a new one.
    Reregister { node: usize, run: RunId },
    /// The hang of a process may be over.
    HangOver { node: usize, role: Role, run: RunId },
    /// A request to a hung process times out.
    Unanswered { node: usize, role: Role, run: RunId, asked: (u32, Time) },
    /// The broker logs the id of its session.
    Prints { node: usize, run: RunId, session: i64 },
    /// SIGTERM is sent to a broker after the controllers were told about its shutdown, if the same supervisor is still running.
    Terms { node: usize, boot: u32, run: RunId },
    /// A broker on another machine with the id of this node tries to register, or leaves.
    Stranger { node: usize },
    /// A session is closed by a supervisor.
    Fence(Fence),
    /// By now the registration of a dead broker must be gone, if nothing was disturbed.
    FenceDue { node: usize, life: u32, session: i64, since: Time },
    /// A supervisor requests the restart token.
    TokenTake { node: usize, life: u32, ask: u64, asked: Time },
    /// A supervisor releases the restart token.
    TokenRelease { node: usize, life: u32 },
    /// The next supervisor starts, unless another one has started since.
    Begin { node: usize, boot: u32 },
    /// systemd's watchdog kills a supervisor that was frozen for too long.
    WatchdogKills { node: usize, boot: u32 },
    /// The periodic check for missed deadlines.
    Inspect,
    /// The machine is powered on.
    PowerOn { node: usize },
    /// systemd starts to reboot the machine, unless the machine has booted since.
    Reboot { node: usize, boots: u32 },
    /// The shutdown of the machine ends, unless a supervisor has started since.
    PowerOff { node: usize, boot: u32 },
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
    Look,
}

struct Entry {
    at: Time,
    number: u64,
    what: What,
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
    pub book: Book,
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
    pub alive: Option<Alive>,
    /// The machine is powered on.
    pub powered: bool,
    /// The number of the current supervisor, or of the next one if none is running.
    pub boot: u32,
    /// The run record on its disk.
    pub record: Record,
    /// Log lines with session ids that no supervisor has read yet.
    pub unread: Vec<(RunId, i64)>,
    /// Until then the supervisor is frozen.
    pub asleep: Time,
    /// Until then the whole machine is frozen.
    pub starved: Time,
    /// The supervisor dies in the middle of its next batch of actions.
    pub half_way: bool,
    /// Until then a broker on another machine tries to use the id of this node.
    pub stranger: Time,
    /// The time of the last request in the supervisor's session, which handles its requests in order.
    pub turn: Time,
    /// Since when nothing has disturbed the node; and since when nothing has disturbed its supervisor either.
    pub calm: Option<Time>,
    pub attended: Option<Time>,
    /// The time of the SIGTERM that stops the broker, and the work that the broker had left then. `None` if a JVM of the node hangs.
    pub stopping: Option<(Time, Time)>,
    /// Since when the clients of this node cannot reach a quorum leader.
    pub quorum_lost: Option<Time>,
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
    pub robbed: Time,
    pub oversleep: Time,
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
    pub weather: Weather,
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
        let schedule = Schedule::new(seed, &mut rng);

        let nodes: Vec<Node> = schedule.nodes.iter().map(|plan| Node::new(*plan)).collect();
        let mut world = World {
            now: 0,
            flaw,
            rng,
            weather: schedule.weather,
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
            stage: Stage::Weather,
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
            world.at(world.nodes[node].plan.first_on, What::PowerOn { node });
        }
        for i in 0..world.schedule.faults.len() {
            let (at, fault) = world.schedule.faults[i];
            world.at(at, What::Fault(fault));
        }
        world.at(world.schedule.heal_at, What::Heal);
        world.at(SEC, What::Inspect);
        world
    }

    /// Adds an event to the queue.
    pub fn at(&mut self, at: Time, what: What) {
        self.number += 1;
        self.queue.push(Reverse(Entry { at: at.max(self.now), number: self.number, what }));
    }

    /// Adds an event after a delay.
    pub fn after(&mut self, delay: Time, what: What) {
        self.at(self.now + delay, what);
    }

    /// Adds an event after a random delay.
    pub fn within(&mut self, delay: Range<Time>, what: What) {
        let delay = between(&mut self.rng, delay.start, delay.end);
        self.after(delay, what);
    }

    /// Runs the simulation to the end of the schedule.
    pub fn run(&mut self) -> Result<Counts, Broken> {
        while self.stage != Stage::Done {
            let queued = self.queue.peek().map(|Reverse(entry)| entry.at);
            let woken = (0..self.nodes.len()).filter_map(|n| self.nodes[n].wake().map(|at| (at, n))).min();
            match (queued, woken) {
                (Some(at), Some((wake, node))) if wake < at => self.wake(wake, node)?,
                (None, Some((wake, node))) => self.wake(wake, node)?,
                (Some(_), _) => {
                    if let Some(Reverse(entry)) = self.queue.pop() {
                        self.now = entry.at;
                        self.happens(entry.what)?;
                    }
                }
                (None, None) => break,
            }
            self.note_truth();
            self.note_token();
            if self.is_maintenance() {
                self.check_cluster()?;
            }
            hold!(the_story_comes_to_an_end(self.counts.events, self.number));
        }
        self.counts.lasted = self.now / SEC;
        Ok(self.counts)
    }

    fn happens(&mut self, what: What) -> Result<(), Broken> {
        match what {
            What::Tell { node, boot, event } => self.tell(node, boot, event)?,
            What::Step { node, role, run, token } => self.step(node, role, run, token)?,
            What::Elected { epoch } => {
                let first = if self.is_maintenance() { self.schedule.a_node(&mut self.rng) } else { 0 };
                let follows = self.ensemble.elected(epoch, first, self.now);
                self.follow(follows);
                self.reconnect();
            }
            What::Synced { node } => self.ensemble.synced(node),
            What::Lapse { node, session } => self.lapse(node, session),
            What::Reregister { node, run } => self.reregister(node, run),
            What::HangOver { node, role, run } => self.hang_over(node, role, run),
            What::Unanswered { node, role, run, asked } => self.unanswered(node, role, run, asked),
            What::Prints { node, run, session } => self.prints(node, run, session),
            What::Terms { node, boot, run } => {
                if self.nodes[node].boot == boot && self.nodes[node].alive.is_some() {
                    self.sigterm(node, Role::Kafka, run);
                }
            }
            What::Stranger { node } => self.stranger(node),
            What::Fence(fence) => self.fence(fence),
            What::FenceDue { node, life, session, since } => self.fence_due(node, life, session, since)?,
            What::TokenTake { node, life, ask, asked } => self.take_token(node, life, ask, asked),
            What::TokenRelease { node, life } => self.release_token(node, life),
            What::Begin { node, .. } if self.now < self.nodes[node].starved => {
                self.at(self.nodes[node].starved, what); // a frozen machine starts nothing
            }
            What::Begin { node, boot } if self.nodes[node].boot == boot => self.begin(node)?,
            What::WatchdogKills { node, boot } if self.nodes[node].boot == boot => self.supervisor_is_gone(node),
            What::Reboot { node, boots } if self.nodes[node].machine.boots == boots => self.shut_down(node),
            What::PowerOff { node, boot } if self.nodes[node].boot == boot && self.nodes[node].alive.is_none() => {
                self.power_off(node)
            }
            What::Reboot { .. } | What::PowerOff { .. } | What::Begin { .. } | What::WatchdogKills { .. } => {} // outdated
            What::Inspect => {
                self.inspect()?;
                self.after(SEC, What::Inspect);
            }
            What::PowerOn { node } => self.begin(node)?,
            What::Reconnect { node } => {
                self.ensemble.sides[node] = 0;
                self.settle();
            }
            What::MachineFenceDue { node, session, since } => {
                hold!(a_vanished_machine_is_fenced_in_five_seconds(self, node, session, since))
            }
            What::Request(request) => self.receive_request(request)?,
            What::RemovePresence { node, instance } => self.remove_presence(node, instance),
            What::Fault(fault) => self.strike(fault)?,
            What::Heal => self.heal(),
            What::Look => self.look()?,
        }
        Ok(())
    }

    /// Returns `true` if the quorum consists of KRaft controllers.
    pub fn is_kraft(&self) -> bool {
        self.schedule.quorum == Role::Controller
    }

    pub fn jvm(&self, node: usize, role: Role) -> Option<&Jvm> {
        self.nodes[node].jvms[lane(role)].as_ref()
    }

    pub fn broker(&self, node: usize) -> Option<&Jvm> {
        self.jvm(node, Role::Kafka)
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
        Moment::from_origin(long(self.now + self.nodes[node].plan.offset))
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
        let finished = self.nodes[node].alive.as_ref().is_none_or(|alive| alive.book.finished.is_some());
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
        if self.now - alive.book.window >= SEC {
            alive.book.window = self.now;
            alive.book.timeouts = 0;
        }
        alive.book.timeouts += 1;
        hold!(the_loop_is_never_busy(&alive.book));
        self.drain(node, false)
    }

    /// Delivers a message, unless the supervisor that it was meant for has been replaced.
    fn tell(&mut self, node: usize, boot: u32, event: Box<Event>) -> Result<(), Broken> {
        if self.nodes[node].boot != boot {
            return Ok(());
        }
        if self.now < self.nodes[node].asleep {
            self.at(self.nodes[node].asleep, What::Tell { node, boot, event });
            return Ok(());
        }
        self.say(node, || format!("<- {event:?}"));
        match *event {
            Event::Exited { role: Role::Kafka, run, .. } => self.expect_fence(node, run),
            Event::Died { role: Role::Kafka, run } if !self.closes_its_session(node) => self.expect_fence(node, run),
            _ => {}
        }
        // First handle due timeouts. Then every action after an outdated message was caused by the message itself.
        if self.nodes[node].alive.as_ref().is_some_and(|alive| alive.book.is_old(&event)) {
            self.wake(self.now, node)?;
        }
        if self.is_maintenance() && self.nodes[node].alive.is_some() {
            self.check_cluster_event(node, &event)?;
        }
        let (local, now) = (self.local(node), self.now);
        let Some(alive) = &mut self.nodes[node].alive else { return Ok(()) };
        let old = alive.book.is_old(&event);
        let before = old.then(|| alive.supervisor.view(local));
        alive.book.hears(now, &event);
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
                    if let Some(pause) = alive.book.reads(now, notice) {
                        hold!(backoff_follows_its_table(notice.role().unwrap_or(Role::Kafka), pause));
                    }
                }
            }
        }
        let cut = self.cut(node, &batch);
        for action in batch.drain(..).take(cut.unwrap_or(usize::MAX)) {
            self.say(node, || format!("-> {}", shown(&action)));
            if self.is_maintenance() && self.nodes[node].alive.is_some() {
                self.check_cluster_action(node, &action)?;
            }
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
        hold!(stopping_is_said_once_at_the_first_request(&alive.book));
        alive.wake = alive.supervisor.poll_timeout().map(|at| world_time(at, offset));
        if announced || alive.handled % VIEW_EVERY == 0 {
            self.check_view(node)?;
        }
        if self.nodes[node].alive.as_ref().is_some_and(|alive| alive.book.finished.is_some()) {
            self.finished(node)?;
        }
        self.check_reasons(node)
    }

    fn check(&self, node: usize, action: &Action, kafka_failed: bool) -> Result<(), Broken> {
        let Some(alive) = &self.nodes[node].alive else { return Ok(()) };
        let (book, now) = (&alive.book, self.now);
        hold!(nothing_is_done_after_the_finish(book));
        match *action {
            Action::Spawn { role, run } => {
                let lives = self.jvm(node, role).map(|jvm| jvm.run);
                hold!(never_two_live_runs_of_a_service(book, role, run, lives));
                hold!(runs_count_up(book, role, run));
                hold!(nothing_starts_in_a_stop_but_the_zookeeper_that_kafka_needs(book, role));
                hold!(nothing_starts_before_its_preflight_is_clear(book, role, now));
                hold!(no_start_before_its_pause_is_over(book, role, now));
                if role == Role::Kafka {
                    let woke = self.nodes[node].asleep.min(now);
                    hold!(kafka_never_starts_before_quorum_ready(book, woke, now));
                    hold!(kafka_never_starts_against_a_registration_seen_held(book, now));
                    hold!(kafka_never_starts_before_its_registration_was_read(book, now));
                }
            }
            Action::Terminate { role, run } => {
                self.check_signal(node, book, role, run, kafka_failed)?;
                hold!(term_is_sent_once(book, role, run));
                hold!(term_never_during_start_or_recovery_unless_second_request_or_no_progress(book, role, now));
            }
            Action::Kill { role, run } => {
                self.check_signal(node, book, role, run, kafka_failed)?;
                hold!(kill_never_before_grace(book, role, now));
                hold!(kill_never_while_stop_progresses_before_the_limit(book, role, now));
            }
            Action::Probe(ref probe) => match *probe {
                Probe::QuorumMember { run, .. } => hold!(probes_ask_the_present_run(book, Role::ZooKeeper, run)),
                Probe::Broker { run } | Probe::InSync { run } => {
                    hold!(probes_ask_the_present_run(book, Role::Kafka, run));
                }
                Probe::Progress { role, run } => hold!(probes_ask_the_present_run(book, role, run)),
                Probe::Preflight { .. } | Probe::Ensemble | Probe::Registration { .. } => {}
                Probe::Fence { session, .. } => {
                    if let Some(owner) = self.other_owner(node, session.0).filter(|_| self.is_maintenance()) {
                        if self.session_is_up(node) {
                            hold!(a_reachable_machine_keeps_its_session(self, owner, session.0));
                        }
                        return Ok(());
                    }
                    hold!(fence_never_touches_another_session(node, session.0, self.ensemble.owner(session.0)));
                    let token = self.token.is_some_and(|token| token.node == node);
                    let (lives, answers) = (self.session_lives(session.0), self.session_answers(session.0));
                    hold!(no_session_is_ended_while_its_broker_answers(session.0, answers));
                    let in_vain = self.schedule.weather.is_clear() && self.ensemble.is_authorizers(session.0);
                    hold!(a_living_broker_loses_the_session_of_its_registration(session.0, lives && in_vain));
                    hold!(a_living_broker_loses_its_session_by_the_holder_of_the_token_alone(session.0, lives, token));
                }
                Probe::Token { .. } | Probe::SharedState { .. } | Probe::Machines => {}
                Probe::Gate { .. } | Probe::Lock { .. } | Probe::Unlock { .. } => {}
                Probe::RecordStep { .. } | Probe::System { .. } | Probe::Successor { .. } | Probe::Elect { .. } => {}
            },
            Action::RecordFact { run, fact: RunFact::Session(session), .. } => {
                hold!(a_run_is_marked_with_its_own_sessions_only(run, session.0, self.ensemble.owner(session.0)));
            }
            Action::ForgetRun { role, run } => {
                let lives = self.jvm(node, role).is_some_and(|jvm| jvm.run == run);
                hold!(a_living_run_is_never_struck_from_the_record(role, run, lives));
            }
            Action::AnswerAsZooKeeper { run } => hold!(signals_go_to_the_present_run(book, Role::Kafka, run)),
            Action::Dump { role, run } => hold!(signals_go_to_the_present_run(book, role, run)),
            Action::Finish { clean } => {
                hold!(finish_only_when_all_down(book));
                hold!(finish_clean_only_if_no_kill_and_clean_codes(book, clean));
            }
            Action::Announce(Notice::NewSession { session, .. }) => {
                let authorizers = self.ensemble.is_authorizers(session.0);
                hold!(a_broker_is_back_only_with_a_new_registration(session.0, authorizers));
            }
            Action::Announce(_) | Action::Ready | Action::Stopping | Action::ReleaseToken => {}
            Action::RecordFact { fact: RunFact::Served | RunFact::ShutdownAnnounced, .. } | Action::SyncSnapshots => {}
            Action::RestartInPlace if book.stopping && self.is_maintenance() => hold!(finish_only_when_all_down(book)),
            Action::RestartInPlace | Action::Reboot | Action::AnswerReboot(_) | Action::WithdrawClusterStop => {
                assert!(self.is_maintenance(), "{action:?} without an operator");
            }
            Action::OrderClusterStop => unreachable!("machines reboot, but operators never power them off"),
        }
        Ok(())
    }

    fn check_signal(&self, node: usize, book: &Book, role: Role, run: RunId, kafka_failed: bool) -> Result<(), Broken> {
        hold!(supervisor_death_never_stops_a_jvm(book, role, run));
        hold!(kafka_failure_never_stops_zookeeper(book, role, kafka_failed));
        hold!(zookeeper_is_never_signalled_unless_the_node_stops_or_for_health(book, role));
        hold!(zookeeper_never_stops_before_kafka(book, role, self.now));
        hold!(kafka_is_never_signalled_unless_the_node_stops_or_for_health(book, role));
        hold!(signals_go_to_the_present_run(book, role, run));
        let first = book.life_of(role, run).filter(|life| life.terminated.is_none() && life.killed.is_none());
        if let Some(kind) = first.and_then(|life| life.health) {
            self.check_health_end(node, role, run, kind)?;
        }
        Ok(())
    }

    fn perform(&mut self, node: usize, action: Action) {
        let (now, boots) = (self.now, self.nodes[node].machine.boots);
        let Some(alive) = &mut self.nodes[node].alive else { return };
        match action {
            Action::Spawn { role, run } => {
                alive.book.orders(now, role, run);
                self.counts.spawns += 1;
                self.nodes[node].record.intends(role, run);
                self.spawn(node, role, run);
            }
            Action::Terminate { role, run } => {
                let health = alive.book.terminates(now, role);
                if health {
                    self.note_health_end(node, role);
                }
                if self.is_kraft() && role == Role::Kafka {
                    return self.retire(node, run, health);
                }
                self.sigterm(node, role, run);
            }
            Action::Kill { role, run } => {
                let health = alive.book.kills(now, role);
                if health {
                    self.note_health_end(node, role);
                }
                self.sigkill(node, role, run);
            }
            Action::Probe(probe) => {
                let before = alive.book.asks(now, &probe);
                if let Err(seen) = invariants::probes_never_overlap(before, now) {
                    alive.book.overlapped.get_or_insert(format!("{probe:?}: {seen}"));
                }
                self.probe(node, probe);
            }
            Action::Announce(notice) => alive.book.passes(now, &notice),
            Action::Ready => alive.book.ready_said += 1,
            Action::Stopping => alive.book.stopping_said += 1,
            Action::Finish { clean } => alive.book.finished = Some(clean),
            Action::RecordFact { run, fact: mark, .. } => {
                if let RunFact::Served = mark {
                    alive.book.serves(now, run);
                }
                self.nodes[node].record.marks(run, mark);
            }
            Action::ForgetRun { run, .. } => self.nodes[node].record.settles(run),
            Action::AnswerAsZooKeeper { run } => {
                alive.book.gives_up_quorum();
                self.expire(node, run);
            }
            Action::ReleaseToken => self.ask_release(node),
            Action::Dump { .. } | Action::SyncSnapshots => {}
            Action::RestartInPlace => self.end_supervisor(node, End::Reload),
            // A reboot may fail to start, and the command that requested one may have been interrupted.
            Action::Reboot if self.rng.chance(97) => self.within(300 * MS..5 * SEC, What::Reboot { node, boots }),
            Action::AnswerReboot(GateOutcome::Allowed(_)) if self.rng.chance(90) => {
                self.within(MS..SEC, What::Reboot { node, boots })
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
        let book = &alive.book;
        if let Some(seen) = &book.overlapped {
            return Err(Broken { invariant: "probes_never_overlap", seen: seen.clone() });
        }
        hold!(questions_are_spaced(book));
        hold!(ready_only_when_level_reached(&view, book, self.truth(node), self.now, self.staleness()));
        hold!(every_wait_has_a_reason(&view, book));
        hold!(the_states_words_agree(&view, book));
        for service in &view.services {
            let jvm = self.jvm(node, service.role).filter(|jvm| service.run == Some(jvm.run));
            hold!(adopted_runs_keep_their_pid(service, book, jvm.map(|jvm| jvm.pid)));
        }
        hold!(ready_is_said_once(book, &view));
        let kernel = if self.stage == Stage::Weather { 3 * MIN } else { 2 * MIN };
        hold!(a_stop_ends_in_bounded_time(book, self.now, kernel));
        Ok(())
    }

    pub fn view(&self, node: usize) -> Option<(NodeView, &Alive)> {
        let alive = self.nodes[node].alive.as_ref()?;
        Some((alive.supervisor.view(self.local(node)), alive))
    }

    /// The maximum age of the information behind `ready`. A silent service counts as ready until `hang_after`, a lost reply is noticed after twice
    /// the limit, and the registration is read less often than the listener is probed.
    fn staleness(&self) -> Time {
        let late = if self.schedule.weather.late + self.schedule.weather.twice > 0 { 60 * SEC } else { 0 };
        45 * SEC + late + self.schedule.probe_interval
    }

    fn truth(&self, node: usize) -> Truth {
        let strange = self.ensemble.registrations[node].is_some_and(|there| there.elsewhere);
        let serves = |role: Role| match self.nodes[node].lost[lane(role)] {
            // A supervisor cannot distinguish the registration of another broker with this id from its own, and its own broker responds.
            _ if role == Role::Kafka && (strange || self.stops_unseen(node) || self.is_unaware(node)) => Serves::Yes,
            _ if self.served[lane(role)] & bit(node) != 0 => Serves::Yes,
            // The supervisor could not notice what happened while it was frozen.
            Some(at) => Serves::Until(at.max(self.nodes[node].asleep).max(self.nodes[node].stranger).min(self.now)),
            None => Serves::Never,
        };
        Truth { member: serves(self.schedule.quorum), kafka: serves(Role::Kafka) }
    }

    /// The broker is stopping because a previous supervisor told it to. It responds until it exits.
    fn stops_unseen(&self, node: usize) -> bool {
        let jvm = self.broker(node);
        jvm.is_some_and(|jvm| jvm.phase == Phase::Stops && jvm.parent != self.nodes[node].boot)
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

    /// Pids are reused quickly, so that the pid of a dead run may belong to another process before the next supervisor looks at it.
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
        let boot = self.nodes[node].boot;
        self.after(delay, What::Tell { node, boot, event: Box::new(event) });
    }

    /// Writes a line of the trace, if tracing is on.
    pub fn say(&mut self, node: usize, line: impl FnOnce() -> String) {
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
            alive: None,
            powered: false,
            boot: 1,
            record: Record::default(),
            unread: Vec::new(),
            asleep: 0,
            starved: 0,
            half_way: false,
            stranger: 0,
            turn: 0,
            calm: None,
            attended: None,
            stopping: None,
            quorum_lost: None,
            pids: 0,
            jvms: [None, None],
            dirty: plan.dirty,
            stuck: [None, None],
            no_spawn: (0, true),
            preflight_held: 0,
            no_session: 0,
            minute: 0,
            robbed: 0,
            oversleep: 0,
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
        Some(wanted.max(self.oversleep).max(self.asleep))
    }
}

/// An action as the trace shows it. Notices are shown as their sentences.
fn shown(action: &Action) -> String {
    match action {
        Action::Announce(notice) => format!("\"{notice}\""),
        other => format!("{other:?}"),
    }
}
