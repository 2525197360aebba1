//! What the probes that wait for the network ask, and whom. Each function returns the future of one probe, which
//! `probes` starts and limits in time.
//!
//! Effects: TCP connections; the clock; a thread and a child process for the safety check.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::sync::{Arc, Mutex as Lock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use kafka_node_core::supervisor::limits;
use tokio::sync::{Mutex, oneshot};

use crate::client::connection::connector::Connector;
use crate::client::connection::parallel::in_parallel;
use crate::client::zookeeper::srvr;
use crate::cluster::watch::isr::in_sync;
use crate::cluster::watch::liveness::{BrokerLiveness, LATE_LIMIT, MemberLiveness};
use crate::model::{
    Denial, Departure, EnsembleView, FenceOutcome, InSyncOutcome, MachineAnswer, NodeName, PeerView, QuorumAnswer,
    RegistrationOutcome, Role, RunId, SafetyOutcome, SessionId,
};
use crate::report::figures::ResponseTimes;
use crate::runtime::facts::restarts_unchanged;
use crate::supervisor::policy::MACHINE_LIMIT;
use crate::supervisor::{Event, FetchReport, PROBE_LIMIT};

use super::{BrokerConnections, Probes};

impl Probes {
    /// Asks the quorum member of `role` on this node for its state.
    pub(super) fn query_member(&mut self, role: Role, run: RunId) -> impl Future<Output = Event> + use<> {
        let (address, response_times) = (self.address(Role::ZooKeeper), Arc::clone(&self.response_times));
        let controllers = self.controllers.clone().or(self.new_controllers.clone());
        let member = self.member(role, run);
        async move {
            let begun = Instant::now();
            let request = async move {
                match controllers.filter(|_| role == Role::Controller) {
                    Some(controllers) => controllers.own().await,
                    None => srvr::probe(&address, LATE_LIMIT).await,
                }
            };
            let outcome = member.lock().await.probe(limits::OWN_JVM, request).await;
            record_response_time(&response_times, role, begun);
            Event::QuorumMember { run, outcome }
        }
    }

    /// Asks whether this node's broker responds.
    pub(super) fn query_broker(&mut self, run: RunId) -> impl Future<Output = Event> + use<> {
        let (connection, response_times) = (self.connections(run).liveness, Arc::clone(&self.response_times));
        async move {
            let begun = Instant::now();
            let outcome = connection.lock().await.probe(limits::OWN_JVM).await;
            record_response_time(&response_times, Role::Kafka, begun);
            Event::Broker { run, outcome }
        }
    }

    /// Asks whether this node's broker is in sync. Then its directories are examined.
    pub(super) fn query_in_sync(&mut self, run: RunId, is_routine: bool) -> impl Future<Output = Event> + use<> {
        let (connection, directories) = (self.connections(run).in_sync, self.directories.clone());
        let controllers = self.controllers.clone();
        let session = controllers.is_none().then(|| Arc::clone(&self.session));
        let broker = self.plan.config.this_node().broker;
        async move {
            let mut prober = connection.lock().await;
            let mut outcome = in_sync(&mut prober, session.as_deref(), broker, is_routine, PROBE_LIMIT).await;
            if let InSyncOutcome::Seen(partitions) = &mut outcome {
                partitions.under_min_isr = prober.under_min_isr();
            }
            drop(prober);
            if let Some(controllers) = controllers {
                outcome = controllers.confirm(outcome).await;
            }
            tokio::spawn(directories.look(run, connection));
            Event::InSync { run, outcome }
        }
    }

    /// Asks the other quorum members for their states.
    pub(super) fn query_ensemble(&self) -> impl Future<Output = Event> + use<> {
        let (other_voters, session) = (self.other_voters.clone(), Arc::clone(&self.session));
        let (is_external, connector) = (self.plan.config.ensemble.is_external, self.to_zookeeper.clone());
        let controllers = self.controllers.clone();
        async move {
            if let Some(controllers) = controllers {
                return Event::Ensemble { view: controllers.others().await };
            }
            // Servers that kafka-node does not manage may not support srvr. The ensemble is available if a
            // session works.
            let served = async { is_external && session.brokers(PROBE_LIMIT).await.is_ok() };
            let (other_voters, session) = tokio::join!(ensemble(connector, other_voters), served);
            Event::Ensemble { view: EnsembleView { peers: other_voters, session } }
        }
    }

    /// Asks whether the kernels of `nodes` respond.
    pub(super) fn query_machines(&self, ask: u64, nodes: &[NodeName]) -> impl Future<Output = Event> + use<> {
        let machines: Vec<_> = nodes.iter().map(|node| self.machines.get(node).cloned()).collect();
        async move {
            let probes = machines.into_iter().map(async |machine| Some(machine?.probe(MACHINE_LIMIT).await));
            let answers = in_parallel(probes).await.into_iter().map(Option::flatten);
            Event::Machines { ask, answers: answers.map(|it| it.unwrap_or(MachineAnswer::Unknown)).collect() }
        }
    }

    /// Asks whether the supervisor of `node` responds.
    pub(super) fn challenge(&self, ask: u64, node: NodeName) -> impl Future<Output = Event> + use<> {
        let session = Arc::clone(&self.session);
        async move { Event::Challenge { ask, outcome: session.challenge(&node, PROBE_LIMIT).await } }
    }

    /// Asks the active controller when each broker last fetched metadata.
    pub(super) fn query_fetches(&self, ask: u64) -> impl Future<Output = Event> + use<> {
        let (controllers, plan) = (self.controllers.clone(), Arc::clone(&self.plan));
        let report = async move { FetchReport::of(&controllers?.report().await?, &plan.config) };
        async move { Event::Fetches { ask, report: report.await } }
    }

    /// Asks which session holds this node's broker id.
    pub(super) fn query_registration(&self, ask: u64) -> impl Future<Output = Event> + use<> {
        let (session, broker) = (Arc::clone(&self.session), self.plan.config.this_node().broker);
        let without_zookeeper = self.controllers.is_some();
        async move {
            let outcome = match without_zookeeper {
                // A starting broker itself waits until the controllers have dropped its previous registration.
                true => RegistrationOutcome::Absent,
                false => session.registration(broker, PROBE_LIMIT).await,
            };
            Event::Registration { ask, outcome }
        }
    }

    /// Ends the session of a broker, so that other brokers take over its partitions.
    pub(super) fn fence(
        &self,
        ask: u64,
        broker_session: SessionId,
        exited: bool,
        of: Option<NodeName>,
    ) -> impl Future<Output = Event> + use<> {
        let (session, controllers) = (Arc::clone(&self.session), self.controllers.clone());
        let broker = self.plan.config.this_node().broker;
        let other = self.plan.config.nodes.iter().find(|node| Some(&node.name) == of.as_ref()).map(|node| node.broker);
        async move {
            let outcome = match controllers {
                Some(controllers) => match other {
                    Some(other) => controllers.fence_other(other, broker_session).await,
                    None => controllers.fence(broker_session).await,
                },
                None if session.has_acls() && exited => {
                    session.unregister(broker, broker_session, PROBE_LIMIT).await
                }
                None if session.has_acls() => FenceOutcome::Forbidden(
                    "wait until the session expires (zookeeper.session.timeout.ms); kafka-node cannot close it, because zookeeper.set.acl is set"
                        .to_owned(),
                ),
                None => session.fence(broker_session, PROBE_LIMIT).await,
            };
            Event::Fence { ask, outcome }
        }
    }

    pub(super) fn renew(&self, ask: u64, session: SessionId) -> impl Future<Output = Event> + use<> {
        let controllers = self.controllers.clone();
        async move {
            let outcome = match controllers {
                Some(controllers) => controllers.renew(session).await,
                None => FenceOutcome::Forbidden("only a controller can renew a session".to_owned()),
            };
            Event::Fence { ask, outcome }
        }
    }

    /// Runs the safety check in a child process.
    pub(super) fn check_safety(
        &self,
        ask: u64,
        mut departure: Departure,
        limit: Duration,
    ) -> impl Future<Output = Event> + use<> {
        // A stop must not wait for the check of an earlier request, nor the end of the process for this one.
        let (child, (sender, outcome)) = (self.child.clone(), oneshot::channel());
        let plan = Arc::clone(&self.plan);
        let check = move || {
            if let Departure::Step(Some(batch)) = &mut departure {
                batch.note.is_unchanged = restarts_unchanged(&plan.config);
            }
            drop(sender.send(child.gate(departure, limit)));
        };
        let _ = thread::Builder::new().name("gate".to_owned()).spawn(check);
        async move {
            let what = "kafka-node cannot start a thread".to_owned();
            let failed = |_| SafetyOutcome::Denied(vec![Denial::ViewUnread { what }.message()]);
            Event::Safety { ask, outcome: outcome.await.unwrap_or_else(failed) }
        }
    }

    fn member(&mut self, role: Role, run: RunId) -> Arc<Mutex<MemberLiveness>> {
        if let Some((_, member)) = self.members.get(&role).filter(|(of, _)| *of == run) {
            return Arc::clone(member);
        }
        let member = Arc::new(Mutex::new(MemberLiveness::new(self.address(role))));
        self.members.insert(role, (run, Arc::clone(&member)));
        member
    }

    fn connections(&mut self, run: RunId) -> BrokerConnections {
        match &self.connections {
            Some(connections) if connections.run == run => connections.clone(),
            _ => {
                let broker = self.plan.config.this_node().broker;
                let connector = Connector::of(&self.plan.config);
                let prober = || connector.prober(self.address(Role::Kafka), broker);
                let connections = BrokerConnections {
                    run,
                    liveness: Arc::new(Mutex::new(BrokerLiveness::new(prober()))),
                    in_sync: Arc::new(Mutex::new(prober())),
                };
                self.connections = Some(connections.clone());
                connections
            }
        }
    }
}

/// Records the response time of a probe that started at `begun`, whether the service responded or not.
fn record_response_time(response_times: &Lock<Vec<ResponseTimes>>, role: Role, begun: Instant) {
    let mut response_times = response_times.lock().unwrap_or_else(PoisonError::into_inner);
    response_times.iter_mut().filter(|of| of.service == role.as_str()).for_each(|of| of.add(begun.elapsed()));
}

/// Queries all other members of the ensemble, in the order of the configuration.
async fn ensemble(connector: Connector, other_voters: Vec<(NodeName, String)>) -> Vec<PeerView> {
    let (names, addresses): (Vec<_>, Vec<_>) = other_voters.into_iter().unzip();
    let each = addresses.into_iter().zip(std::iter::repeat(connector));
    let answers = in_parallel(each.map(async |(at, by)| srvr::survey(&by, &at, PROBE_LIMIT).await.0)).await;
    let peer = |(name, answer): (_, Option<_>)| PeerView { name, answer: answer.unwrap_or(QuorumAnswer::TimedOut) };
    names.into_iter().zip(answers).map(peer).collect()
}
