//! The supervisor as users see it: the node's own state, what the services wait for, and the status line, all made from
//! the same facts. `runtime` calls [`Supervisor::view`] for `status`, `why` and systemd's STATUS=.

use crate::model::{
    BrokerId, BrokerReadiness, InSyncOutcome, Intervention, Moment, NodeName, NodeState, Notice, Partitions,
    QuorumAnswer, ReadinessLevel, Role, WaitReason, reason_line, with_state,
};

use super::event::{Action, NodeView, ServiceView, Waiting};
use super::node::Supervisor;
use super::running::LiveRun;
use super::service::{Level, Service, State};
use super::stop::Quorum;

impl Supervisor {
    /// The state of the node at `now`, for people and for `status`.
    pub fn view(&self, now: Moment) -> NodeView {
        let waiting_for = self.waiting_for(now);
        let services = self.services();
        NodeView {
            state: self.state,
            ready: self.state == NodeState::Ready,
            serves_nothing: self.serves_nothing(now),
            status: self.status_line(&services, &waiting_for),
            since: self.state_since,
            services,
            waiting_for,
            partitions: self.partitions(),
            partitions_age: self.jvms.broker().live().map(|live| live.partitions_age(now)).unwrap_or_default(),
            brokers: self.brokers().to_vec(),
            is_shared_unread: self.cluster.is_unread,
            machines: self.reachable_machines(),
            watchdog: self.watchdog.view(now, &self.out.policy),
        }
    }

    /// In start order.
    pub fn services(&self) -> Vec<ServiceView> {
        let policy = &self.out.policy;
        let is_configured =
            |service: &&Service| policy.roles.has(service.role()) || policy.other_member == Some(service.role());
        let services = self.jvms.iter().filter(is_configured);
        let views = |service: &Service| {
            let mut view = service.view();
            let controller = service.controller_view(&view);
            if service.held_broker().is_some() {
                (view.pid, view.run) = (None, None);
            }
            controller.into_iter().chain([view])
        };
        services.flat_map(views).collect()
    }

    /// As the broker last reported them.
    pub(crate) fn partitions(&self) -> Option<Partitions> {
        self.jvms.broker().live().and_then(LiveRun::partitions)
    }

    /// The brokers that this node's broker lists; none unless it serves.
    pub(crate) fn brokers(&self) -> &[BrokerId] {
        self.jvms.broker().live().map_or(&[], LiveRun::brokers)
    }

    /// Why a check holds back the start of a JVM.
    pub(crate) fn first_blocker(&self) -> Option<&WaitReason> {
        let of_service = |service| match Service::held_broker(service) {
            Some(held) => held.reasons.iter().find(|it| it.needs_operator()),
            None => match &service.state {
                State::Waiting(wait) => wait.blockers.iter().find(|it| it.needs_operator()),
                State::Down | State::Running(_) | State::Stopping(_) | State::Backoff { .. } => None,
            },
        };
        self.jvms.iter().find_map(of_service)
    }

    /// Whether the process of the JVM with this role exists.
    pub(crate) fn has_process(&self, role: Role) -> bool {
        self.jvms[role].run().is_some_and(|run| run.pid.is_some() && !run.dead)
    }

    fn status_line(&self, services: &[ServiceView], waiting_for: &[Waiting]) -> String {
        let mut parts: Vec<String> = Vec::new();
        if let Some(clean) = self.leaving.stop().and_then(|stop| stop.finished) {
            if !self.jvms.iter().all(Service::is_over) {
                return "reloading after the stop of one service".to_owned();
            }
            return if clean { "stopped cleanly" } else { "stopped, but not cleanly" }.to_owned();
        }
        for service in services.iter().filter(|_| self.state == NodeState::Ready) {
            match (service.readiness, service.quorum_role) {
                (Some(BrokerReadiness::InSync), _) => parts.insert(0, "serving; in sync".to_owned()),
                (Some(readiness), _) => parts.insert(0, readiness.to_string()),
                (None, Some(role)) => parts.push(format!("{} {role}", service.role)),
                (None, None) => {}
            }
        }
        for (index, Waiting { role, reason }) in waiting_for.iter().enumerate() {
            if waiting_for.iter().take(index).all(|earlier| earlier.reason != *reason) {
                parts.push(reason_line(role.as_str(), reason.code(), &reason.to_string()));
            }
        }
        match parts.join("; ") {
            text if self.state == NodeState::Ready => text,
            text => with_state(self.state, &text),
        }
    }

    fn waiting_for(&self, now: Moment) -> Vec<Waiting> {
        let mut list = Vec::new();
        for service in self.jvms.iter() {
            if let Some(live) = service.live().filter(|_| service.is_combined() && !service.is_in_quorum()) {
                let reason = live.controller_silence(now).unwrap_or_else(|| self.missing_vote(live));
                list.push(Waiting { role: Role::Controller, reason });
            }
            let reasons =
                self.disks.reasons(service.role()).chain(self.waits(service, now)).chain(service.former_settings());
            list.extend(reasons.map(|reason| Waiting { role: service.role(), reason }));
        }
        // The node's own reasons are shown with the service that the cluster would miss first.
        let role = if self.out.policy.roles.kafka { Role::Kafka } else { self.jvms.quorum() };
        if let Some(request) = self.leaving.request() {
            list.push(Waiting { role, reason: request.reason(now) });
        } else if let Some(reason) = self.lock_held(now) {
            list.push(Waiting { role, reason });
        }
        let awaited = self.cluster.shared.iter().flat_map(|shared| &shared.awaited);
        list.extend(awaited.map(|awaited| Waiting { role, reason: WaitReason::ResumeAwaited(*awaited) }));
        let stopped = self.cluster.shared.iter().flat_map(|shared| &shared.stopped);
        list.extend(stopped.map(|stopped| Waiting { role, reason: WaitReason::WorkStopped(stopped.clone()) }));
        let watchdog = self.watchdog.reasons(now, role, &self.out.policy);
        list.extend(watchdog.into_iter().map(|(role, reason)| Waiting { role, reason }));
        list
    }

    fn waits(&self, service: &Service, now: Moment) -> Vec<WaitReason> {
        let since = now.since(service.since);
        let stops = self.leaving.stop().is_some() && !self.keeps(service.role());
        if let Some(held) = service.held_broker() {
            return held.reasons.clone();
        }
        if let Some(taken) = &self.taken_out
            && service.roles.kafka
        {
            let shutdown = service.stopping_run().map(|it| match it.killed {
                Some(_) => WaitReason::KernelToEnd { since },
                None => WaitReason::ControlledShutdown { since, drain: it.drain },
            });
            return [taken.reason(now, shutdown.is_some())].into_iter().chain(shutdown).collect();
        }
        let mut reasons = match &service.state {
            State::Down if service.roles.kafka && self.leaving.stop().is_some() => {
                return self.fencing.reason(&self.out).into_iter().collect();
            }
            State::Down => return Vec::new(),
            State::Waiting(wait) => wait.reasons(now, &self.out),
            State::Running(live) if service.roles.kafka && live.level != Level::Ready && stops => {
                vec![WaitReason::StopDeferred { recovering: live.watch.recovering() }]
            }
            State::Running(live) => self.missing(service.role(), live, now).into_iter().collect(),
            State::Stopping(stopping) if stopping.killed.is_some() => return vec![WaitReason::KernelToEnd { since }],
            State::Stopping(_) if !service.roles.kafka => {
                return vec![WaitReason::MemberStopping { role: service.role(), since }];
            }
            State::Stopping(stopping) => {
                let shutdown = WaitReason::ControlledShutdown { since, drain: stopping.drain };
                return [shutdown].into_iter().chain(self.quorum_wait_of_stop(now)).collect();
            }
            State::Backoff { until, cause } => {
                vec![WaitReason::Backoff { left: until.since(now), cause: cause.clone() }]
            }
        };
        match service.role() {
            Role::ZooKeeper | Role::Controller if stops && reasons.is_empty() => {
                let nodes = self.awaited_by_server(now);
                reasons.push(if self.jvms.broker().is_over() && !nodes.is_empty() {
                    WaitReason::OthersFirst { nodes }
                } else {
                    WaitReason::KafkaFirst { role: service.role() }
                });
            }
            Role::Kafka if matches!(service.state, State::Waiting(_)) => {
                if let Some(fencing) =
                    self.fencing.reason(&self.out).filter(|_| !reasons.contains(&WaitReason::Preflight))
                {
                    reasons.retain(|reason| !matches!(reason, WaitReason::StaleRegistration { .. }));
                    reasons.insert(0, fencing);
                }
                if !self.quorum(now) && !service.is_combined() {
                    // If this node has a quorum member, that service already shows the missing members.
                    let has_member = self.out.policy.roles.member();
                    reasons.push(if has_member {
                        WaitReason::MemberFirst { role: self.jvms.quorum() }
                    } else {
                        self.missing_quorum()
                    });
                } else if reasons.is_empty() {
                    reasons.push(WaitReason::RegistrationUnread { error: String::new() });
                }
            }
            Role::ZooKeeper | Role::Controller | Role::Kafka => {}
        }
        reasons
    }

    /// What a running service waits for; `None` if it is healthy.
    fn missing(&self, role: Role, live: &LiveRun, now: Moment) -> Option<WaitReason> {
        if self.watchdog.withholds(Intervention::Restart(role)) {
            return None; // the watchdog's own reason names the hang
        }
        if let Some(reason) = self.hang_reason(now, role) {
            return Some(reason);
        }
        if live.level != Level::Ready {
            let quorum = match role == self.jvms.other_quorum() {
                true => WaitReason::Quorum { role, silent: Vec::new(), not_serving: Vec::new() },
                false => self.missing_vote(live),
            };
            return Some(live.missing(now, role, &self.out).unwrap_or(quorum));
        }
        if let Some(error) = live.locked_out.clone().filter(|_| live.behind().is_none_or(|behind| behind == 0)) {
            return Some(WaitReason::ZooKeeperAccess { error });
        }
        let error = match &live.sync {
            Some(InSyncOutcome::Seen(Partitions { behind: 0, .. })) => return None,
            Some(InSyncOutcome::Seen(Partitions { behind, replicas, offline, .. })) => {
                return Some(WaitReason::BehindInSync { behind: *behind, replicas: *replicas, offline: *offline });
            }
            Some(InSyncOutcome::Unreadable(error)) => error.clone(),
            None => String::new(),
        };
        let wanted = role == Role::Kafka && (self.out.policy.level == ReadinessLevel::InSync || !error.is_empty());
        wanted.then_some(WaitReason::InSyncUnread { error })
    }

    /// The quorum that a stopping broker waits for, besides its own work.
    fn quorum_wait_of_stop(&self, now: Moment) -> Option<WaitReason> {
        match self.leaving.stop().map(|stop| stop.quorum) {
            Some(Quorum::GivenUp { expires_session: false }) => Some(WaitReason::StopWithoutQuorum),
            Some(Quorum::GivenUp { expires_session: true }) => Some(WaitReason::SessionExpired),
            // The controllers were asked before the broker got its SIGTERM.
            Some(Quorum::There | Quorum::Missing(_)) | None if self.jvms.quorum() == Role::Controller => None,
            Some(Quorum::There | Quorum::Missing(_)) | None => {
                let has_member = self.out.policy.roles.member();
                let missing = if has_member { !self.quorum(now) } else { self.no_other_serves(now) };
                missing.then(|| if has_member { self.missing_quorum() } else { WaitReason::StopNeedsQuorum })
            }
        }
    }

    /// Why the member of the broker's quorum responds, but does not serve.
    fn missing_vote(&self, live: &LiveRun) -> WaitReason {
        if live.lacks_vote { self.vote.reason() } else { self.missing_quorum() }
    }

    /// The missing quorum, with the names of the missing members if they were polled.
    pub(super) fn missing_quorum(&self) -> WaitReason {
        if let Some(reason) = self.access_reason() {
            return reason;
        }
        let (mut silent, mut not_serving): (Vec<NodeName>, Vec<NodeName>) = (Vec::new(), Vec::new());
        for peer in self.others.iter().flat_map(|(_, view)| &view.peers) {
            match &peer.answer {
                QuorumAnswer::Serving(_) => {}
                QuorumAnswer::NotServing | QuorumAnswer::NotVoter | QuorumAnswer::NoAccess(_) => {
                    not_serving.push(peer.name.clone())
                }
                QuorumAnswer::Refused
                | QuorumAnswer::TimedOut
                | QuorumAnswer::Unaccepted
                | QuorumAnswer::Invalid(_) => {
                    silent.push(peer.name.clone());
                }
            }
        }
        WaitReason::Quorum { role: self.jvms.quorum(), silent, not_serving }
    }
}

impl Service {
    fn view(&self) -> ServiceView {
        let run = self.run();
        ServiceView {
            role: self.role(),
            state: self.word(),
            since: self.since,
            pid: run.and_then(|run| run.pid),
            run: run.map(|run| run.id),
            restarts: self.starts.saturating_sub(1),
            quorum_role: self.ready().filter(|_| !self.roles.kafka).and_then(|live| live.role),
            readiness: (self.roles.kafka).then(|| self.readiness()),
            last_exit: self.last_exit.clone(),
        }
    }
}

impl Supervisor {
    pub(super) fn update_node_state(&mut self, now: Moment) {
        let reached = self.leaving.stop().is_none() && self.reaches(self.out.policy.level);
        let state = match (self.leaving.stop(), reached, self.was_ready) {
            (Some(_), _, _) => NodeState::Stopping,
            (None, true, _) => NodeState::Ready,
            (None, false, true) => NodeState::Degraded,
            (None, false, false) if self.under_way() => NodeState::Starting,
            (None, false, false) => NodeState::Waiting,
        };
        if reached && !self.was_ready {
            self.was_ready = true;
            self.out.act(Action::Ready);
        }
        self.enter(now, state);
    }

    /// Changes the node's state, and announces it.
    pub(super) fn enter(&mut self, now: Moment, state: NodeState) {
        if state != self.state {
            self.state = state;
            self.state_since = now;
            self.out.say(Notice::Node { state });
        }
    }

    /// Whether both services have reached `level`.
    pub(super) fn reaches(&self, level: ReadinessLevel) -> bool {
        let (roles, kafka) = (self.out.policy.roles, self.jvms.broker());
        let broker = match level {
            ReadinessLevel::Started => kafka.live().is_some_and(|live| live.run.pid.is_some() && live.held.is_none()),
            ReadinessLevel::Serving => kafka.ready().is_some(),
            ReadinessLevel::InSync => kafka.ready().is_some_and(LiveRun::is_in_sync),
        };
        (!roles.member() || self.jvms.member().is_in_quorum()) && (!roles.kafka || broker)
    }

    /// Whether the node is moving towards readiness: a process is starting, or the checks before a start are in
    /// progress.
    fn under_way(&self) -> bool {
        if self.jvms.broker().live().is_some_and(LiveRun::only_waits_for_quorum) {
            return false;
        }
        let member = match &self.jvms.member().state {
            State::Waiting(wait) => wait.blockers.is_empty(),
            State::Running(live) => live.level == Level::Starting,
            State::Stopping(_) => true,
            State::Down | State::Backoff { .. } => false,
        };
        let kafka = match &self.jvms.broker().state {
            State::Waiting(wait) => {
                self.local_unready.is_none() && wait.blockers.is_empty() && wait.registration_seen.is_none()
            }
            State::Running(_) | State::Stopping(_) => true,
            State::Down | State::Backoff { .. } => false,
        };
        member || kafka
    }
}
