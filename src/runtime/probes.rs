//! Queries the services, the machine and the cluster for the supervisor. Each query (a probe) is a separate task
//! with a time limit, and the loop receives its answer as an event. At most one probe of each kind is in progress.
//!
//! Effects: TCP connections, a task for each probe, a thread for each probe that blocks, a child process for the safety
//! check.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod queries;

use std::collections::HashMap;
use std::future::{Future, pending};
use std::mem::{Discriminant, discriminant};
use std::path::Path;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex as Lock, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Mutex;
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;

use crate::client::connection::connector::Connector;
use crate::client::kafka::prober::BrokerProber;
use crate::client::zookeeper::session::ZooKeeperSession;
use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::store::turns::LastHolder;
use crate::cluster::store::{Signer, Store};
use crate::cluster::watch::controllers::Controllers;
use crate::cluster::watch::liveness::{BrokerLiveness, MemberLiveness};
use crate::cluster::watch::peer_machine::PeerMachine;
use crate::jvm::hsperf;
use crate::logs::Losses;
use crate::logs::entries::Journal;
use crate::machine::background::spawn_blocking;
use crate::machine::disks::Disks;
use crate::machine::process_counters;
use crate::machine::reboot;
use crate::membership::voters::replace;
use crate::model::{ChangeSeen, LossKind, NodeName, Priority, ProcessState, Progress, Role, RunId, UpgradeSeen};
use crate::plan::Plan;
use crate::report::figures::ResponseTimes;
use crate::supervisor::{Event, PROBE_LIMIT, Probe};

use super::before_start::{Guards, Preflight};
use super::child::{Child, Request};
use super::directories::FailedDirectories;
use super::disks;
use super::event_loop::{Before, SuccessorCheck};
use super::follower::Follower;
use super::questions::QuestionWatch;
use super::shared_documents::{SharedDocuments, topic_of};

/// Time limit for closing the ZooKeeper session. A server confirms it within milliseconds, but if the last server has
/// just stopped, no confirmation arrives.
const CLOSE_LIMIT: Duration = Duration::from_millis(500);

/// The probes in progress, and the connections and facts that are kept between probes.
pub struct Probes {
    /// The plan as the JVMs run with it.
    pub(super) plan: Arc<Plan>,
    /// Name and `host:port` of every other voting member of the ensemble.
    other_voters: Vec<(NodeName, String)>,
    to_zookeeper: Connector,
    /// All other nodes.
    machines: HashMap<NodeName, Arc<PeerMachine>>,
    /// The session that owns this node's presence (its status for the other nodes) and the restart token (the
    /// permission to restart a hung service).
    pub(super) session: Arc<ZooKeeperSession>,
    topic: Option<Arc<Store>>,
    signer: Arc<Signer>,
    /// The KRaft controllers, if the broker uses them.
    controllers: Option<Arc<Controllers>>,
    /// The KRaft controllers, if the broker does not use them yet, but this node already has one.
    new_controllers: Option<Arc<Controllers>>,
    /// How this node identifies itself to the other nodes, or the reason why that is unknown, as text.
    identity: Result<Arc<NodeIdentity>, String>,
    child: Child,
    check: SuccessorCheck,
    upgrade: Arc<Follower<UpgradeSeen>>,
    pub change: Arc<Follower<ChangeSeen>>,
    questions: QuestionWatch,
    pub(super) journal: Journal,
    connections: Option<BrokerConnections>,
    /// The requests to the current run of each quorum member.
    members: HashMap<Role, (RunId, Arc<Mutex<MemberLiveness>>)>,
    guards: HashMap<Role, Arc<Lock<Guards>>>,
    has_raised_alarm: Arc<AtomicBool>,
    pub disks: Disks,
    probed: Arc<Lock<disks::Directories>>,
    awaited_turn: Arc<Lock<Option<Instant>>>,
    was_exchange_slow: Arc<AtomicBool>,
    last_holder: Arc<Lock<LastHolder>>,
    pub directories: FailedDirectories,
    response_times: Arc<Lock<Vec<ResponseTimes>>>,
    tasks: JoinSet<Event>,
    in_progress: HashMap<Kind, AbortHandle>,
}

/// The connections to one process (run) of the broker. There are two, so that a long response about all partitions does
/// not delay the health check.
#[derive(Clone, Debug)]
struct BrokerConnections {
    run: RunId,
    liveness: Arc<Mutex<BrokerLiveness>>,
    in_sync: Arc<Mutex<BrokerProber>>,
}

/// The kind of a probe, without the run or number that it carries. Probes of a single service have one kind for each
/// service.
type Kind = (Discriminant<Probe>, Option<Role>);

impl Probes {
    /// Starts without probes and without connections. `life` distinguishes this supervisor process from earlier ones.
    pub(super) fn new(plan: Arc<Plan>, child: Child, check: SuccessorCheck, journal: Journal, life: String) -> Probes {
        let config = &plan.config;
        let others = config.nodes.iter().filter(|node| node.name != config.this_node().name);
        let to_zookeeper = Connector::for_zookeeper(config);
        let machine = |node| Arc::new(PeerMachine::new(config, node, to_zookeeper.clone()));
        Probes {
            other_voters: config.other_voters().map(|server| (server.name.clone(), server.at.to_string())).collect(),
            machines: others.map(|node| (node.name.clone(), machine(node))).collect(),
            to_zookeeper,
            identity: NodeIdentity::here(config, life).map(Arc::new),
            session: Arc::new(ZooKeeperSession::of_supervisor(config.with_zookeeper().unwrap_or(config))),
            topic: topic_of(config),
            signer: Signer::of(config),
            controllers: Controllers::of(config).map(Arc::new),
            new_controllers: config.other_member().and_then(Controllers::of).map(Arc::new),
            check,
            upgrade: Follower::new(child.clone(), journal.clone()),
            change: Follower::new(child.clone(), journal.clone()),
            questions: QuestionWatch::default(),
            child,
            directories: FailedDirectories::new(Arc::clone(&plan), journal.clone()),
            journal,
            connections: None,
            members: HashMap::new(),
            guards: HashMap::new(),
            has_raised_alarm: Arc::default(),
            disks: Disks::default(),
            probed: Arc::default(),
            awaited_turn: Arc::default(),
            was_exchange_slow: Arc::default(),
            last_holder: Arc::default(),
            response_times: Arc::new(Lock::new(
                [config.quorum(), Role::Kafka]
                    .into_iter()
                    .filter(|role| plan.service(*role).is_some())
                    .map(|role| ResponseTimes { service: role.to_string(), ..ResponseTimes::default() })
                    .collect(),
            )),
            tasks: JoinSet::new(),
            in_progress: HashMap::new(),
            plan,
        }
    }

    /// From now on, connects to the JVMs as `plan` says: the result of `plan::as_running`.
    pub fn follow(&mut self, plan: Plan) {
        if plan.config == self.plan.config {
            return;
        }
        let (child, check, journal) = (self.child.clone(), Arc::clone(&self.check), self.journal.clone());
        let new = Probes::new(Arc::new(plan), child, check, journal, String::new());
        // The session holds this node's presence and the restart token.
        if !self.session.is_like(&new.session) {
            self.session = new.session;
        }
        (self.other_voters, self.to_zookeeper, self.machines) = (new.other_voters, new.to_zookeeper, new.machines);
        (self.controllers, self.new_controllers) = (new.controllers, new.new_controllers);
        (self.plan, self.topic) = (new.plan, new.topic);
        self.questions = new.questions;
    }

    /// The plan as the JVMs run with it.
    pub fn plan(&self) -> Arc<Plan> {
        Arc::clone(&self.plan)
    }

    /// Starts a probe. For [`Probe::Progress`], `reported` is the progress that the run's output reports, and `pid` is
    /// its process. A probe that `is_routine` gets a cheap answer.
    pub fn start(&mut self, probe: Probe, pid: Option<i32>, reported: Progress, is_routine: bool) {
        let role = match probe {
            Probe::Progress { role, .. } | Probe::QuorumMember { role, .. } => Some(role),
            _ => None, // one at a time, whatever it carries
        };
        let kind = (discriminant(&probe), role);
        let late = probe.unanswered("no response in time");
        match probe {
            Probe::Preflight { .. } => {} // `preflight` needs the plan of the start
            Probe::Disks => {}            // `probe_disks` needs the running services
            Probe::QuorumMember { role, run } => {
                let query = self.query_member(role, run);
                self.begin(kind, late, query);
            }
            Probe::Broker { run } => {
                let query = self.query_broker(run);
                self.begin(kind, late, query);
            }
            Probe::InSync { run } => {
                let query = self.query_in_sync(run, is_routine);
                self.begin(kind, late, query);
            }
            Probe::Ensemble => self.begin(kind, late, self.query_ensemble()),
            Probe::Machines { ask, nodes } => self.begin(kind, late, self.query_machines(ask, &nodes)),
            Probe::Challenge { ask, node } => self.begin(kind, late, self.challenge(ask, node)),
            Probe::Registration { ask } => self.begin(kind, late, self.query_registration(ask)),
            Probe::Fetches { ask } => self.begin(kind, late, self.query_fetches(ask)),
            Probe::Fence { ask, session, exited, of } => self.begin(kind, late, self.fence(ask, session, exited, of)),
            Probe::Renew { ask, session } => self.begin(kind, late, self.renew(ask, session)),
            Probe::Safety { ask, departure, limit } => self.begin(kind, None, self.check_safety(ask, departure, limit)),
            Probe::Failover { ask } => {
                let child = self.child.clone();
                self.begin_blocking(kind, move || Event::Failover { ask, outcome: child.failover(None) });
            }
            Probe::Takeover { ask, node } => {
                let child = self.child.clone();
                self.begin_blocking(kind, move || Event::Takeover { ask, outcome: child.failover(Some(node)) });
            }
            Probe::Others { ask } => {
                let child = self.child.clone();
                self.begin_blocking(kind, move || Event::Others { ask, seen: child.others() });
            }
            Probe::DiskTrial { ask, trial } => {
                let child = self.child.clone();
                self.begin_blocking(kind, move || Event::DiskTrial { ask, is_slow: child.is_disk_slow(trial) });
            }
            Probe::Vote { ask, replace } => {
                let (plan, journal) = (Arc::clone(&self.plan), self.journal.clone());
                self.begin_blocking(kind, move || Event::Vote {
                    ask,
                    outcome: replace::vote(&plan.config, replace, &journal),
                });
            }
            Probe::Elect { ask } => {
                let (child, journal) = (self.child.clone(), self.journal.clone());
                self.begin_blocking(kind, move || Event::Elect { ask, moved: elect(&child, &journal) });
            }
            Probe::System { ask } => {
                self.begin_blocking(kind, move || Event::System { ask, outcome: reboot::ask_going_down() });
            }
            Probe::Successor { ask, verb } => {
                let check = Arc::clone(&self.check);
                self.begin_blocking(kind, move || Event::Successor { ask, outcome: check(Before::RollStep(verb)) });
            }
            Probe::Progress { role, run } => {
                // /proc responds at once, but the JVM's counters are a file in /tmp, whose disk may hang.
                self.begin_blocking(kind, move || Event::Progress {
                    role,
                    run,
                    progress: with_counters(pid, reported, is_routine),
                });
            }
            Probe::SharedState { .. }
            | Probe::Lock { .. }
            | Probe::Unlock { .. }
            | Probe::RecordStep { .. }
            | Probe::Token { .. } => {
                // A request to the topic has its own time limit.
                let documents = self.shared_documents();
                self.begin(kind, late.filter(|_| documents.session.is_some()), documents.answer(probe));
            }
        }
    }

    /// Starts [`Probe::Preflight`].
    pub(super) fn preflight(&mut self, check: Preflight) {
        let role = check.role;
        let (guards, journal) = (Arc::clone(self.guards.entry(role).or_default()), self.journal.clone());
        let alarm = (role == Role::Kafka).then(|| Arc::clone(&self.has_raised_alarm));
        self.begin_blocking((discriminant(&Probe::Preflight { role }), Some(role)), move || {
            let mut guards = guards.lock().unwrap_or_else(PoisonError::into_inner);
            if alarm.is_some_and(|alarm| alarm.swap(false, Ordering::Relaxed)) {
                guards.broker.note_alarm(&check.plan.config);
            }
            check.answer(&mut guards, &journal)
        });
    }

    /// The broker has exited, because the quorum is behind its copy of the metadata. Its next check learns that.
    pub(super) fn note_alarm(&self) {
        self.has_raised_alarm.store(true, Ordering::Relaxed);
    }

    /// The broker starts. Reports what it starts without.
    pub(super) fn note_broker_start(&mut self, losses: Losses) {
        let guards = Arc::clone(self.guards.entry(Role::Kafka).or_default());
        let plan = Arc::clone(&self.plan);
        spawn_blocking(move || {
            let mut guards = guards.lock().unwrap_or_else(PoisonError::into_inner);
            guards.rescue.note_start(&plan.config);
            guards.recovery.note_start(&plan.config);
            let aftermath = guards.broker.note_start(&plan.config);
            losses.report(LossKind::OnlyReplica, aftermath.gone);
            losses.report(LossKind::Overridden, aftermath.given_up);
        });
    }

    /// Starts [`Probe::Disks`] for the services that are `running`, each with its pid.
    pub fn probe_disks(&mut self, running: Vec<(Role, i32)>) {
        let (disks, plan, offline) = (self.disks.clone(), Arc::clone(&self.plan), self.directories.offline());
        let known = Arc::clone(&self.probed);
        let probe = move || {
            let known = &mut known.lock().unwrap_or_else(PoisonError::into_inner);
            Event::Disks { pending: disks::pending(&disks, (&plan, known), &running, &offline) }
        };
        self.begin_blocking((discriminant(&Probe::Disks), None), probe);
    }

    pub(super) fn shared_documents(&self) -> SharedDocuments {
        let session = self.plan.config.with_live_zookeeper().map(|_| Arc::clone(&self.session));
        let (plan, identity) = (Arc::clone(&self.plan), self.identity.clone());
        SharedDocuments {
            plan,
            session,
            topic: self.topic.clone(),
            signer: Arc::clone(&self.signer),
            controllers: self.controllers.clone(),
            identity,
            child: self.child.clone(),
            check: Arc::clone(&self.check),
            upgrade: Arc::clone(&self.upgrade),
            change: Arc::clone(&self.change),
            awaited_turn: Arc::clone(&self.awaited_turn),
            was_exchange_slow: Arc::clone(&self.was_exchange_slow),
            last_holder: Arc::clone(&self.last_holder),
        }
    }

    /// The shared documents were just read.
    pub(super) fn watch_questions(&mut self) {
        self.questions.renew(self.shared_documents());
    }

    /// The store of the shared documents, if they are in a topic.
    pub(super) fn topic(&self) -> Option<Arc<Store>> {
        self.topic.clone()
    }

    /// Whether this node's broker leads the topic of the presences, as last read.
    pub(super) fn leads_presences(&self) -> bool {
        self.topic.as_deref().is_some_and(Store::leads_presences)
    }

    /// The KRaft controllers, if the cluster has no ZooKeeper.
    pub(super) fn controllers(&self) -> Option<Arc<Controllers>> {
        self.controllers.clone()
    }

    /// Waits for the next answer. No answer is lost if the future is dropped and the method is called again.
    pub async fn next(&mut self) -> Event {
        loop {
            let Some(ended) = self.tasks.join_next_with_id().await else { return pending().await };
            let id = match &ended {
                Ok((id, _)) => *id,
                Err(error) => error.id(),
            };
            self.in_progress.retain(|_, task| task.id() != id);
            // A probe has no answer if a newer one of the same kind replaced it, or if it panicked. The supervisor then
            // repeats the probe.
            if let Ok((_, event)) = ended {
                return event;
            }
        }
    }

    /// Waits until a task of long work has changed the shared documents.
    pub fn advanced(&self) -> impl Future<Output = ()> + use<> {
        let (upgrade, change) = (Arc::clone(&self.upgrade), Arc::clone(&self.change));
        async move {
            tokio::select! {
                () = upgrade.advanced.notified() => {}
                () = change.advanced.notified() => {}
            }
        }
    }

    /// The upgrade of Kafka that is in progress, as last read.
    pub fn upgrade(&self) -> Option<UpgradeSeen> {
        self.upgrade.seen()
    }

    /// The response times of this node's services so far.
    pub fn response_times(&self) -> Vec<ResponseTimes> {
        self.response_times.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Cancels the probes in progress, ends the writer of the disk probes, and closes the ZooKeeper session.
    /// Called when the node ends.
    pub async fn close(self) {
        drop(self.tasks);
        self.disks.close(CLOSE_LIMIT);
        let _ = timeout(CLOSE_LIMIT, self.session.close()).await;
    }

    /// Starts a blocking probe on a thread. It cannot be cancelled. If a probe of the same kind is in progress, no
    /// second one starts: the supervisor gets the answer of the first, and then asks again.
    fn begin_blocking(&mut self, kind: Kind, probe: impl FnOnce() -> Event + Send + 'static) {
        if !self.in_progress.contains_key(&kind) {
            let task = self.tasks.spawn_blocking(Box::new(probe) as Box<dyn FnOnce() -> Event + Send>);
            self.in_progress.insert(kind, task);
        }
    }

    /// Starts a probe as a task and cancels an older one of the same kind. After the time limit the answer is `late`,
    /// even if the probe ignores the limit.
    fn begin(&mut self, kind: Kind, late: Option<Event>, probe: impl Future<Output = Event> + Send + 'static) {
        self.begin_boxed(kind, late, Box::pin(probe));
    }

    fn begin_boxed(&mut self, kind: Kind, late: Option<Event>, probe: Pin<Box<dyn Future<Output = Event> + Send>>) {
        let task = self.tasks.spawn(async move {
            match late {
                Some(late) => timeout(PROBE_LIMIT, probe).await.unwrap_or(late),
                None => probe.await,
            }
        });
        if let Some(older) = self.in_progress.insert(kind, task) {
            older.abort();
        }
    }

    pub(super) fn address(&self, role: Role) -> String {
        let config = &self.plan.config;
        if role == Role::Controller && config.this_node().is_combined() {
            return config.controller_bind(config.controller.port).on_this_machine().to_string();
        }
        self.plan.service(role).map(|service| service.probe_address.clone()).unwrap_or_default()
    }
}

/// Moves leaderships back to the preferred replicas and logs the result. Returns whether any moved. Blocks.
fn elect(child: &Child, journal: &Journal) -> bool {
    let (severity, text) = match child.ask(Request::Elect) {
        Ok(0) => {
            journal.say(Priority::Debug, "the preferred leader election changed no leader");
            return false;
        }
        Ok(1) => (Priority::Info, "1 partition is led by its preferred replica again".to_owned()),
        Ok(moved) => (Priority::Info, format!("{moved} partitions are led by their preferred replicas again")),
        Err(error) => {
            journal.say(
                Priority::Warning,
                format!("the preferred leader election failed: {error}; if leaders stay unbalanced, run kafka-leader-election.sh"),
            );
            return false;
        }
    };
    journal.say(severity, text);
    true
}

/// Adds the counters of the kernel and the JVM to the progress that the output reports.
fn with_counters(pid: Option<i32>, reported: Progress, is_routine: bool) -> Progress {
    let Some(pid) = pid else { return reported };
    let jvm = hsperf::read(Path::new("/tmp"), pid);
    let read = if is_routine { process_counters::read_without_threads } else { process_counters::read };
    match read(Path::new("/proc"), pid) {
        Ok(counters) => counters.added_to(Progress { jvm, ..reported }),
        Err(_) => Progress { state: ProcessState::Unknown, jvm, ..reported },
    }
}
