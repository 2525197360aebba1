//! Starts a JVM with its former settings, those with which it was last ready, if it fails to start with changed ones.
//! `jvm::former` stores the settings; `Supervisor::advance` and `roll_step` call this file.
//!
//! ```text
//! Possible --a start fails--> Wanted --the watchdog allows it--> Back --a rolling restart, or it fails too--> Possible
//! Possible, Wanted --ready with the configured settings--> Probation, or Impossible if the others have followed them
//! Probation --its memory runs out, or it fails twice--> Wanted;  Probation --PROBATION has passed--> Impossible
//! ```
//! # Invariants
//! - A start has failed if the JVM exits without a signal from outside, if only its changed settings block it, or if it
//!   does nothing although it waits for no other node. A slow one has not, nor one that recovers its logs.
//! - It never goes back to settings that keep less or admit more. The step then fails, and `why` names both causes.
//! - The budget counts the attempts that the former settings failed too. One that helps costs nothing.

use std::time::Duration;

use crate::model::{
    Automatic, Cure, ExitCause, HangKind, Intervention, Moment, Notice, PreflightOutcome, Remedy, Restraint, Role,
    RollVerb, ServiceState, SignalReason, Signature, WaitReason,
};

use super::event::Action;
use super::node::Supervisor;
use super::policy::{BUSY_OUTWEIGHS, PROBATION, START_STALLS_AFTER};
use super::service::{Level, Service, State};
use super::waiting::Wait;

/// One difference between the former settings of a JVM and the configured ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Change {
    /// A heap, an option, or a property that none of the other variants covers.
    Setting,
    Id,
    Directories,
    /// The members of the quorum.
    Members,
    Roles,
    /// The release, its protocol, or the phase of a migration.
    Release,
}

/// Whether a JVM may start with its former settings. The cluster or the disks may have followed any change other than
/// that of a setting, even if the JVM was never ready with it.
pub fn may_go_back(changes: &[Change]) -> bool {
    !changes.is_empty() && changes.iter().all(|change| *change == Change::Setting)
}

/// Whether other nodes, clients or records may rely on this property or option once the JVM is ready, so that it cannot go back then.
pub fn is_relied_on(key: &str) -> bool {
    const OF_NETWORK: [&str; 5] = ["listener", "zookeeper", "quorum", "port", "address"];
    const OF_SECURITY: [&str; 10] =
        ["security", "ssl", "sasl", "auth", "super.users", "acl", "principal", "token", "password", "secret"];
    const OF_RECORDS: [&str; 6] = ["retention", "cleanup", "compaction", "unclean", "insync", "remote"];
    let key = key.to_ascii_lowercase().replace("reporter", "");
    OF_NETWORK.iter().chain(&OF_SECURITY).chain(&OF_RECORDS).any(|part| key.contains(part))
}

impl Change {
    /// The change of a rendered property. A value is empty if the property is not set.
    pub fn of_property(key: &str, former: &str, configured: &str) -> Change {
        match key {
            "broker.id" | "node.id" => Change::Id,
            "log.dirs" | "metadata.log.dir" | "dataDir" | "dataLogDir" => Change::Directories,
            "process.roles" => Change::Roles,
            "inter.broker.protocol.version" | "log.message.format.version" => Change::Release,
            "zookeeper.metadata.migration.enable" => Change::Release,
            "controller.quorum.voters" | "peerType" => Change::Members,
            // These lists only say where to find the quorum.
            "zookeeper.connect" | "controller.quorum.bootstrap.servers" if !overlap(former, configured) => {
                Change::Members
            }
            _ if key.starts_with("server.") => Change::Members,
            _ => Change::Setting,
        }
    }
}

/// Whether two lists such as `a:2181,b:2181/chroot` lead to the same quorum.
fn overlap(one: &str, other: &str) -> bool {
    let [(one, root), (other, other_root)] = [one, other].map(|list| list.split_once('/').unwrap_or((list, "")));
    root == other_root && one.split(',').any(|server| other.split(',').any(|it| it == server))
}

/// Which settings a JVM uses. `cause` says how it failed with the configured ones.
#[derive(Debug)]
pub(super) enum Fallback {
    /// There are no former settings to which it may go back.
    Impossible,
    /// `doubted`: the last start failed for a cause that usually passes.
    Possible {
        doubted: bool,
    },
    /// It was ready, but not for long. `has_failed`: once since.
    Probation {
        until: Moment,
        has_failed: bool,
    },
    Wanted {
        cause: String,
    },
    /// `is_new`: this supervisor has gone back, not an earlier one. `helped`: the JVM was ready since.
    Back {
        cause: String,
        is_new: bool,
        helped: bool,
    },
}

/// What the exit of a JVM that was not ready says about its settings.
#[derive(PartialEq, Eq)]
enum Blame {
    None,
    /// It usually passes, as a port in use does; but a setting can cause it too.
    IfRepeated,
    Settings,
}

fn blame(cause: &ExitCause) -> Blame {
    match cause {
        ExitCause::Known { signature, .. } if signature.code == Signature::SIGTERM => Blame::None,
        ExitCause::Known { signature, .. } if signature.cure == Cure::Time => Blame::IfRepeated,
        ExitCause::NotSpawned(failure) if failure.restart_may_help() => Blame::IfRepeated,
        // A JVM exits with 128 plus the number of a signal that it has handled.
        ExitCause::Code(_, code) if *code > 128 => Blame::None,
        ExitCause::Known { .. } | ExitCause::NotSpawned(_) | ExitCause::Code(..) => Blame::Settings,
        ExitCause::OutOfMemory | ExitCause::Crashed { .. } => Blame::Settings,
        ExitCause::Health(HangKind::StartStalled { .. }) => Blame::Settings,
        ExitCause::Stopped | ExitCause::StoppedUncleanly(_) | ExitCause::StoppedInRecovery(_) => Blame::None,
        ExitCause::Killed(_) | ExitCause::Health(_) | ExitCause::Signal(_) | ExitCause::Unseen => Blame::None,
    }
}

/// Whether settings can have caused this exit. A signal from outside, for example, says nothing about them.
pub(super) fn is_own_failure(cause: &ExitCause) -> bool {
    blame(cause) == Blame::Settings || lacks_memory(cause)
}

fn lacks_memory(cause: &ExitCause) -> bool {
    const CODES: [&str; 4] = ["heap-exhausted", "gc-overhead", "metaspace", "direct-memory"];
    CODES.contains(&cause.code())
        || matches!(cause, ExitCause::OutOfMemory | ExitCause::Health(HangKind::Collecting { .. }))
}

impl Service {
    /// Whether the present run is a start with changed settings, which the next start need not have. The operator may
    /// have corrected the file since.
    pub(super) fn tries_settings(&self) -> bool {
        let is_outdated = self.live().is_some_and(|live| Some(live.run.id) == self.outdated && !live.served());
        is_outdated || self.can_go_back()
    }

    fn can_go_back(&self) -> bool {
        self.is_on_trial && matches!(self.fallback, Fallback::Possible { .. } | Fallback::Wanted { .. })
    }

    /// A JVM has exited, perhaps on probation.
    pub(super) fn note_late_failure(&mut self, now: Moment) {
        let (Fallback::Probation { until, has_failed }, Some((_, exit))) = (&mut self.fallback, &self.last_exit) else {
            return;
        };
        let is_failure = blame(exit) == Blame::Settings;
        if now >= *until {
            self.fallback = Fallback::Impossible;
        } else if lacks_memory(exit) || (is_failure && *has_failed) {
            self.fallback = Fallback::Wanted { cause: format!("it was ready only briefly: {exit}") };
        } else {
            *has_failed |= is_failure;
        }
    }

    /// For how long a start with changed settings has done nothing. `may_wait`: the cause may be on other nodes.
    fn idle_for(&mut self, now: Moment, may_wait: bool) -> Duration {
        let is_tried = self.tries_settings();
        let State::Running(live) = &mut self.state else { return Duration::ZERO };
        // Without access, a JVM that works looks like one that does not.
        let is_unseen = live.health.unknown().is_some() || live.locked_out.is_some();
        let is_unseen = is_unseen || (!self.roles.kafka && live.no_access.is_some());
        let has_reason = may_wait || is_unseen || live.held.is_some() || live.lacks_vote || live.watch.recovering();
        // A broker that responds waits for the controller of a large cluster.
        if !is_tried || has_reason || (self.roles.kafka && live.level != Level::Starting) {
            live.idle_since = None;
            return Duration::ZERO;
        }
        let (since, last_busy) = live.idle_since.get_or_insert((now, live.watch.laboured));
        // A JVM that hangs still compiles or logs for a moment.
        if std::mem::replace(last_busy, live.watch.laboured) != live.watch.laboured {
            *since = now.min(*since + BUSY_OUTWEIGHS);
        }
        now.since(*since)
    }

    /// The remark that the JVM does not use the configured settings.
    pub(super) fn former_settings(&self) -> Option<WaitReason> {
        let Fallback::Back { cause, .. } = &self.fallback else { return None };
        Some(WaitReason::FormerSettings { role: self.role(), cause: cause.clone() })
    }
}

impl Supervisor {
    /// Whether the broker's next run survives a full heap, because restarts have not helped. Plain Kafka then gives up
    /// the partition that does not fit, and serves the others.
    pub fn survives_full_heap(&self) -> bool {
        self.jvms.broker().full_heaps >= 2
    }

    /// Handles [`super::Event::Former`].
    pub(super) fn handle_former(&mut self, role: Role, failure: Option<String>, is_on_trial: bool, lasts: bool) {
        self.jvms[role].is_on_trial = is_on_trial;
        self.jvms[role].way_back_lasts = lasts;
        let back = |cause| Fallback::Back { cause, is_new: false, helped: false };
        self.jvms[role].fallback = failure.map_or(Fallback::Possible { doubted: false }, back);
    }

    /// Handles [`super::Event::BlockedBySettings`].
    pub(super) fn handle_blocked_settings(&mut self, now: Moment, role: Role, reasons: Vec<WaitReason>) {
        let (service, out) = self.service_mut(role);
        if let (State::Waiting(_), Fallback::Possible { .. }, Some(reason)) =
            (&service.state, &service.fallback, reasons.first())
        {
            service.fallback = Fallback::Wanted { cause: reason.to_string() };
        }
        service.handle_preflight(now, PreflightOutcome::Blocked(reasons), out);
    }

    /// A JVM has exited before it was ready. `sentence` is its own explanation.
    pub(super) fn note_failed_start(&mut self, now: Moment, role: Role, sentence: Option<String>) {
        // A node with its own quorum member knows whether the broker had a quorum.
        let has_member = self.out.policy.roles.member() && !self.out.policy.combined;
        let lacked_quorum = role == Role::Kafka && has_member && !self.quorum(now);
        let Service { last_exit: Some((_, exit)), fallback, .. } = &mut self.jvms[role] else { return };
        let blame = if lacked_quorum && exit.restart_may_help() { Blame::None } else { blame(exit) };
        match fallback {
            Fallback::Impossible | Fallback::Probation { .. } | Fallback::Wanted { .. } => {}
            Fallback::Possible { doubted } if blame == Blame::Settings || (blame == Blame::IfRepeated && *doubted) => {
                let is_quoted = |it: &str| matches!(&*exit, ExitCause::Known { class: Some(quote), .. } if it.trim_end_matches('.').ends_with(quote.as_str()));
                let sentence = sentence.filter(|it| !is_quoted(it));
                let sentence = sentence.map(|sentence| format!(" ({sentence})")).unwrap_or_default();
                *fallback = Fallback::Wanted { cause: format!("{exit}{sentence}") };
            }
            Fallback::Possible { doubted } => *doubted = blame == Blame::IfRepeated,
            Fallback::Back { helped, .. } if blame == Blame::None || (blame == Blame::IfRepeated && *helped) => {}
            Fallback::Back { .. } => {
                *fallback = Fallback::Possible { doubted: false };
                self.watchdog.spend(now, Intervention::GoBack(role), &mut self.out);
                self.out.act(Action::UseSettings { role, failure: None });
                self.out.say(Notice::FormerSettingsFail { role });
            }
        }
    }

    /// Goes back where that is wanted and allowed, and notes with which settings each JVM has become ready.
    pub(super) fn choose_settings(&mut self, now: Moment) {
        self.end_stalled_starts(now);
        for service in self.jvms.iter_mut() {
            let (role, is_ready, is_held) = (service.role(), service.ready().is_some(), service.is_held());
            let has_started = is_ready && std::mem::take(&mut service.is_on_trial);
            match &mut service.fallback {
                Fallback::Back { helped, .. } => *helped |= is_ready,
                Fallback::Possible { .. } | Fallback::Wanted { .. } if has_started => {
                    service.fallback = match service.way_back_lasts {
                        true => Fallback::Probation { until: now + PROBATION, has_failed: false },
                        false => Fallback::Impossible,
                    }
                }
                Fallback::Impossible | Fallback::Possible { .. } | Fallback::Probation { .. } => {}
                Fallback::Wanted { cause } => {
                    let cause = cause.clone();
                    let is_down = is_held || matches!(service.state, State::Backoff { .. });
                    let budget = Intervention::GoBack(role);
                    let harm = service.harm_of_way_back.clone().map(Restraint::Harm);
                    if let Some(why) =
                        harm.or(self.watchdog.restraint(now, Automatic::GoBack, budget, &self.out.policy))
                    {
                        self.watchdog.withhold(&Remedy::GoBack { role, cause }, why, &mut self.out);
                    } else if is_down && self.leaving.stop().is_none() {
                        self.out.act(Action::UseSettings { role, failure: Some(cause.clone()) });
                        self.out.say(Notice::GoesBack { role, cause: cause.clone() });
                        service.fallback = Fallback::Back { cause, is_new: true, helped: false };
                        service.enter(now, State::Waiting(Wait::new(now)));
                    }
                }
            }
        }
    }

    /// Stops a start that does nothing. Its exit then leads back like any other failure. It serves no client, so that
    /// needs no token.
    fn end_stalled_starts(&mut self, now: Moment) {
        let has_quorum = self.quorum(now) || self.others_serve(now);
        // The same settings may keep all members from a quorum.
        let could_have_one = self.enough_members_run(now);
        let others_are_a_majority = self.others_are_a_majority(now);
        let quorum_role = self.jvms.quorum();
        for service in self.jvms.iter_mut() {
            let role = service.role();
            let has_what_it_needs = match (service.roles.has(quorum_role), service.roles.kafka) {
                // A member needs no quorum to open its port.
                (true, _) => has_quorum || could_have_one || service.member_word() == ServiceState::Starting,
                (false, true) => has_quorum,
                // Nothing is known about the second quorum of a migration.
                (false, false) => false,
            };
            // The vote of a combined JVM counts before its broker is ready.
            let votes = service.is_combined() && service.is_in_quorum() && !self.out.policy.peers.is_empty();
            let since = service.idle_for(now, !has_what_it_needs || service.ready().is_some());
            if since < START_STALLS_AFTER || self.leaving.stop().is_some() || (votes && !others_are_a_majority) {
                continue;
            }
            let kind = HangKind::StartStalled { since: START_STALLS_AFTER };
            let has_no_way_back = service.can_go_back() && service.harm_of_way_back.is_some();
            let restraint =
                self.watchdog.restraint(now, Automatic::GoBack, Intervention::GoBack(role), &self.out.policy);
            if restraint.is_none() && !has_no_way_back {
                service.terminate(now, SignalReason::Health(kind), START_STALLS_AFTER / 3, &mut self.out);
            } else if service.can_go_back() {
                service.fallback = Fallback::Wanted { cause: kind.to_string() };
            }
        }
    }

    /// A rolling restart of `services` tries the configured settings again.
    pub(super) fn retry_settings(&mut self, services: &[Role]) {
        for service in self.jvms.iter_mut().filter(|it| restarts(services, it) && it.former_settings().is_some()) {
            service.fallback = Fallback::Possible { doubted: false };
            self.out.act(Action::UseSettings { role: service.role(), failure: None });
        }
    }

    /// Why this node's step has failed, if a JVM did not start with the configured settings in it. The step waits until
    /// the former settings have worked, which proves the cause.
    pub(super) fn failed_settings(&self, verb: RollVerb, services: &[Role]) -> Option<String> {
        self.jvms.iter().filter(|_| verb != RollVerb::Reload).find_map(|service| match &service.fallback {
            Fallback::Wanted { cause } => {
                Some(format!("{} does not start with the new settings: {cause}", service.role()))
            }
            Fallback::Back { is_new, helped, .. } => {
                let is_of_step = *is_new || (verb == RollVerb::Restart && restarts(services, service));
                service.former_settings().filter(|_| *helped && is_of_step).map(|reason| reason.to_string())
            }
            Fallback::Impossible | Fallback::Possible { .. } | Fallback::Probation { .. } => None,
        })
    }
}

pub(super) fn restarts(services: &[Role], service: &Service) -> bool {
    services.is_empty() || services.iter().any(|role| service.roles.has(*role))
}
