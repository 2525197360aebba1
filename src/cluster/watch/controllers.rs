//! Does for a KRaft cluster what `runtime::probes` otherwise does with ZooKeeper: reads the state of the quorum, and
//! fences a broker that is gone.
//!
//! `runtime::shared_documents` exchanges the data that supervisors share, such as the maintenance lock.
//!
//! Effects: TCP connections; reads a file of the controller, the broker's properties, and the release of this node.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use kafka_node_core::supervisor::limits;
use tokio::time::{sleep, timeout};

use crate::client::connection::dial;
use crate::client::kafka::keep_fenced::FenceKeeper;
use crate::client::kafka::quorum::{self, Controller, ControllerOutcome, QuorumSeen};
use crate::config::{ClusterKind, Config};
use crate::logs::entries::Journal;
use crate::machine::background::spawn_blocking;
use crate::machine::deadline::Deadline;
use crate::machine::node_release::chosen_release;
use crate::model::{
    BrokerId, EnsembleView, FenceOutcome, InSyncOutcome, MigrationPhase, NodeName, PeerView, Priority, QuorumAnswer,
    Role, SessionId,
};
use crate::plan::Plan;
use crate::plan::shutdown::is_left_to_kafka;
use crate::supervisor::PROBE_LIMIT;
use crate::supervisor::policy::{KEEP_FENCED, OUTAGE_FRESH, REPORT_FRESH};

use super::liveness::LATE_LIMIT;

/// Used instead of a controller id if there is none.
const NO_CONTROLLER: i32 = -1;
/// For a file in the runtime directory.
const READ_LIMIT: Duration = Duration::from_secs(1);

/// How long brokers may need to follow a newly elected controller, and the pause between two checks.
const FOLLOWS_WITHIN: Duration = Duration::from_secs(3);
/// The longest time that the move of the leaders delays SIGTERM, however long `[stop] grace` is: Kafka's own limit for
/// it.
const ANNOUNCE_LIMIT: Duration = Duration::from_secs(300);
const CHECK_PAUSE: Duration = Duration::from_millis(200);

/// How long a broker that stops waits for a quorum of controllers: the duration of an election.
const ELECTION: Duration = Duration::from_secs(4);

/// The controllers of this cluster, and the broker of this node.
pub(crate) struct Controllers {
    cluster: String,
    all: Vec<Controller>,
    names: Vec<NodeName>,
    /// The id of this node's own controller; [`NO_CONTROLLER`] if it has none.
    own_id: i32,
    broker: BrokerId,
    /// The time that a broker has from the request to stop until it must have exited. Moving thousands of partition
    /// leaders takes some 10 s of it.
    grace: Duration,
    /// The last known leader. It is queried before the others, and as long as it still leads, they are not queried.
    leader: AtomicI32,
    /// For each controller to which kafka-node has no access: the reason that was logged.
    no_access: Mutex<BTreeMap<i32, String>>,
    keeper: FenceKeeper,
}

impl Controllers {
    /// `None` if the broker uses ZooKeeper. The supervisor then probes and fences through its session.
    pub(crate) fn of(config: &Config) -> Option<Controllers> {
        let cluster = match config.kind {
            ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => return None,
            ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => config.cluster_id()?.to_owned(),
        };
        let this = config.this_node();
        Some(Controllers {
            cluster,
            all: Controller::all(config),
            names: config.nodes_with(Role::Controller).map(|node| node.name.clone()).collect(),
            own_id: if this.roles.controller { this.controller } else { NO_CONTROLLER },
            broker: this.broker,
            grace: config.stop.grace,
            leader: AtomicI32::new(NO_CONTROLLER),
            keeper: FenceKeeper::default(),
            no_access: Mutex::default(),
        })
    }

    async fn ask(&self, limit: Duration, wanted: impl Fn(i32) -> bool) -> Vec<(i32, ControllerOutcome)> {
        let asked: Vec<Controller> = self.all.iter().filter(|controller| wanted(controller.id)).cloned().collect();
        let outcomes = quorum::probe_all(&asked, limit).await;
        let mut logged = self.no_access.lock().unwrap_or_else(PoisonError::into_inner);
        for (id, outcome) in &outcomes {
            let ControllerOutcome::NoAccess(reason) = outcome else {
                logged.remove(id);
                continue;
            };
            if logged.insert(*id, reason.clone()).as_ref() != Some(reason) {
                tracing::warn!("kafka-node has no access to controller {id}: {reason}");
            }
        }
        outcomes
    }

    /// The state of this node's own controller. A controller that does not lead cannot tell whether it follows, so its
    /// leader is queried too.
    pub(crate) async fn own(&self) -> QuorumAnswer {
        let mut outcomes = self.ask(LATE_LIMIT, |id| id == self.own_id).await;
        let last_leader = self.leader.load(Ordering::Relaxed);
        for asks_leader in [true, false] {
            if !matches!(outcomes.first(), Some((_, ControllerOutcome::Follows))) || quorum::active(&outcomes).is_some()
            {
                break;
            }
            outcomes.extend(
                self.ask(limits::CONTROLLER, |id| id != self.own_id && (id == last_leader) == asks_leader).await,
            );
        }
        if let Some(active) = quorum::active(&outcomes) {
            self.leader.store(active.leader, Ordering::Relaxed);
        }
        quorum::answers(&outcomes).into_iter().next().unwrap_or(QuorumAnswer::Refused)
    }

    /// The state of the controllers on the other nodes.
    pub(crate) async fn others(&self) -> EnsembleView {
        let outcomes = self.ask(limits::CONTROLLER, |_| true).await;
        let each = self.names.iter().zip(&self.all).zip(quorum::answers(&outcomes));
        let others = each.filter(|((_, controller), _)| controller.id != self.own_id);
        let peers = others.map(|((name, _), answer)| PeerView { name: name.clone(), answer }).collect();
        EnsembleView { peers, session: false }
    }

    /// Checks whether this node's broker has current metadata; only then its own report that it is in sync counts. A
    /// broker that is cut off from the controllers still answers from its last copy.
    pub(crate) async fn confirm(&self, outcome: InSyncOutcome) -> InSyncOutcome {
        if !matches!(outcome, InSyncOutcome::Seen(partitions) if partitions.behind == 0) {
            return outcome;
        }
        let until = Deadline::after(FOLLOWS_WITHIN);
        loop {
            let active = quorum::leader(&self.all, limits::CONTROLLER).await;
            if active.as_ref().is_some_and(|(_, state)| state.is_fresh(self.broker.0)) {
                return outcome;
            }
            if until.left() <= CHECK_PAUSE {
                let reason = match active {
                    Some((leader, _)) => format!(
                        "the broker no longer receives metadata, according to the active controller ({leader}): check the network to the \
                         controllers, or restart this node"
                    ),
                    None => self.missing_access().await.unwrap_or_else(|| {
                        "no controller is active, so it is unknown whether the broker has current metadata; check the quorum with kafka-node status --cluster".to_owned()
                    }),
                };
                return InSyncOutcome::Unreadable(reason);
            }
            sleep(CHECK_PAUSE).await;
        }
    }

    /// Why kafka-node has no access to a controller. Asks only those again that have refused it before.
    async fn missing_access(&self) -> Option<String> {
        let refused = self.no_access.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let outcomes = self.ask(limits::CONTROLLER, |id| refused.contains_key(&id)).await;
        outcomes.into_iter().find_map(|(id, outcome)| match outcome {
            ControllerOutcome::NoAccess(reason) => {
                Some(format!("kafka-node has no access to controller {id}: {reason}"))
            }
            _ => None,
        })
    }

    /// This node's broker, registered with this epoch, has exited. Fences it, so that other brokers take over its
    /// partitions at once.
    pub(crate) async fn fence(&self, epoch: SessionId) -> FenceOutcome {
        quorum::fence(&self.all, self.broker, epoch.0, PROBE_LIMIT).await
    }

    /// The same for the `broker` of a dead machine. The limit is short, because the machine may return.
    pub(crate) async fn fence_other(&self, broker: BrokerId, epoch: SessionId) -> FenceOutcome {
        quorum::fence(&self.all, broker, epoch.0, OUTAGE_FRESH).await
    }

    /// Renews the session of this node's dead broker, which was registered with this epoch.
    pub(crate) async fn renew(&self, epoch: SessionId) -> FenceOutcome {
        quorum::renew(&self.all, self.broker, epoch.0).await
    }

    /// What the active controller reports, if it replies promptly. The machine of another one may be dead.
    pub(crate) async fn report(&self) -> Option<QuorumSeen> {
        quorum::leader(&self.all, REPORT_FRESH / 2).await.map(|(_, quorum)| quorum)
    }

    /// Keeps this node's running broker, which is registered with this epoch, fenced for a moment.
    pub(crate) async fn keep_fenced(self: Arc<Self>, epoch: SessionId) {
        self.keeper.keep(&self.all, self.broker, epoch.0, KEEP_FENCED).await;
    }

    /// Stops this node's broker, which is registered with this epoch: first the controller moves its partition leaders
    /// to other brokers, then `stop` is called. From the first request on, the controller lets this broker into no ISR
    /// again. So `recorded` must first write that fact to disk; if it cannot, the broker is stopped without moving its
    /// leaders.
    ///
    /// On the way back to ZooKeeper the order is reversed. A broker that learns the new leaders replicates from them
    /// until it exits. A leader that uses ZooKeeper does not know that the broker is stopping: it expects the broker to
    /// join the ISR, and delays all writes for `replica.lag.time.max.ms` (`Partition.shouldWaitForReplicaToJoinIsr`,
    /// Kafka 3.9).
    pub(crate) async fn stop_broker(
        self: Arc<Self>,
        plan: Arc<Plan>,
        epoch: SessionId,
        recorded: impl Future<Output = bool>,
        journal: Journal,
        stop: impl FnOnce(),
    ) {
        if returns_to_zookeeper(&plan.config).await {
            stop();
            let _ = timeout(ELECTION, stops_reading_metadata(&plan)).await;
            let _ = self.announce(epoch).await; // otherwise the leaders move when the broker has exited
            return;
        }
        if let Err(warning) = self.move_leaders(&plan.config, epoch, recorded).await {
            journal.say(Priority::Info, warning);
        }
        stop();
    }

    /// The first half of [`Controllers::stop_broker`]. The error is a sentence for the log.
    pub(crate) async fn move_leaders(
        &self,
        config: &Config,
        epoch: SessionId,
        recorded: impl Future<Output = bool>,
    ) -> Result<(), String> {
        if moves_its_own_leaders(config).await {
            return Ok(());
        }
        let announced = match recorded.await {
            true => self.announce(epoch).await,
            false => Err("kafka-node cannot record the shutdown in [paths] state_dir".to_owned()),
        };
        announced.map_err(|error| {
            format!("stopping the broker before other brokers have taken over its partitions: {error}")
        })
    }

    async fn announce(&self, epoch: SessionId) -> Result<(), String> {
        quorum::announce_shutdown(&self.all, self.broker, epoch.0, ELECTION, (self.grace / 2).min(ANNOUNCE_LIMIT)).await
    }

    /// This node's controller has exited. If it was the leader, reports that to the other controllers, as it would have
    /// done itself in a normal stop, so that they elect a new leader at once.
    pub(crate) async fn end_epoch(&self, epoch: i32) -> Result<(), String> {
        let others: Vec<Controller> =
            self.all.iter().filter(|controller| controller.id != self.own_id).cloned().collect();
        quorum::end_epoch(&others, &self.cluster, self.own_id, epoch, PROBE_LIMIT).await
    }
}

/// The epoch in which this node's controller leads, according to its own `quorum-state` file; `None` if another
/// controller leads or the file is missing.
pub(crate) fn led_epoch(config: &Config) -> Option<i32> {
    let state = config.controller.data_dir.join("__cluster_metadata-0/quorum-state");
    let state: serde_json::Value = serde_json::from_slice(&std::fs::read(state).ok()?).ok()?;
    let own_id = i64::from(config.this_node().controller);
    let epoch = state["leaderEpoch"].as_i64().filter(|_| state["leaderId"].as_i64() == Some(own_id));
    epoch.and_then(|epoch| i32::try_from(epoch).ok())
}

/// Whether kafka-node has left Kafka's own controlled shutdown on for the running broker.
async fn moves_its_own_leaders(config: &Config) -> bool {
    let rendered = config.paths.runtime_dir.join("server.properties");
    let read = timeout(READ_LIMIT, spawn_blocking(move || std::fs::read(rendered))).await;
    matches!(read, Ok(Ok(Ok(text))) if is_left_to_kafka(&text))
}

/// Whether this node's broker uses the controllers now, and ZooKeeper after its next start.
pub(crate) async fn returns_to_zookeeper(config: &Config) -> bool {
    if config.phase() != Some(MigrationPhase::Brokers) {
        return false;
    }
    let config = config.clone();
    let next = timeout(PROBE_LIMIT, spawn_blocking(move || chosen_release(&config)?.phase())).await;
    matches!(next, Ok(Ok(Some(phase))) if phase < MigrationPhase::Brokers)
}

/// Waits until a broker that got SIGTERM applies no more metadata. That is the step after it has closed its listeners
/// (`BrokerServer.shutdown`).
async fn stops_reading_metadata(plan: &Plan) {
    let Some(broker) = plan.service(Role::Kafka) else { return };
    while dial::connect(&broker.probe_address).await.is_ok() {
        sleep(CHECK_PAUSE / 4).await;
    }
    sleep(CHECK_PAUSE).await;
}
