//! Warns while the JVMs still run that they would not return from a crash.
//!
//! A look at the files that a JVM reads at its start is cheap. Only after one of them has changed does Java judge them.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::model::{Code, Moment, Role, Shortage};

use super::messages::{Job, JobKind};
use super::wiring::Node;

/// Time between two looks that no operator has requested.
const INTERVAL: Duration = Duration::from_secs(60);
/// Files must stay the same for this long before Java judges them. An update replaces them one by one.
const SETTLE: Duration = Duration::from_secs(10);
/// Time after which Java judges the same files again that it has refused. The machine may only have been busy.
const REFUSAL_LASTS: Duration = Duration::from_secs(600);

/// A running JVM whose files are looked at.
#[derive(Clone, Copy, Debug)]
pub struct WatchedJvm {
    pub role: Role,
    pub pid: i32,
    /// Nothing is known of its files, so they are compared with the record of its start.
    pub is_new: bool,
}

/// What the next start of a JVM would read.
#[derive(Clone, Debug)]
pub enum StartFiles {
    /// Java or the jars are missing.
    Gone(Obstacle),
    /// `identity` changes with each of the files. Only a new JVM has `are_of_start`.
    Present { identity: Vec<u8>, are_of_start: bool },
}

/// Why a start would fail.
#[derive(Clone, Debug)]
pub struct Obstacle {
    pub cause: String,
    /// May be empty.
    pub remedy: String,
}

#[derive(Debug, Default)]
pub(super) struct RestartWatch {
    verdicts: BTreeMap<Role, Verdict>,
    /// The JVMs of the last look.
    pids: Vec<i32>,
    next_look: Moment,
}

/// What is known about the files of one JVM.
#[derive(Debug)]
struct Verdict {
    pid: i32,
    identity: Vec<u8>,
    state: State,
}

/// `due` is when Java judges the files.
#[derive(Debug)]
enum State {
    Accepted,
    Gone(Obstacle),
    Changed { due: Moment },
    Refused { obstacle: Obstacle, due: Moment },
}

impl RestartWatch {
    /// For each JVM that would not start again.
    pub(super) fn warnings(&self) -> impl Iterator<Item = (Role, Shortage)> {
        self.verdicts.iter().filter_map(|(role, verdict)| match &verdict.state {
            State::Gone(obstacle) | State::Refused { obstacle, .. } => Some((*role, obstacle.warning())),
            State::Accepted | State::Changed { .. } => None,
        })
    }

    /// Whether nothing speaks against the next start of the broker.
    pub(super) fn allows_stop(&self) -> bool {
        !self.has_unjudged_files() && self.warnings().all(|(role, _)| role != Role::Kafka)
    }

    /// `seen` has all JVMs that run, and that the configuration still has.
    pub(super) fn note_files(&mut self, now: Moment, seen: Vec<(WatchedJvm, StartFiles)>) {
        self.verdicts.retain(|role, verdict| seen.iter().any(|(jvm, _)| (jvm.role, jvm.pid) == (*role, verdict.pid)));
        for (WatchedJvm { role, pid, .. }, files) in seen {
            let (identity, state) = match files {
                StartFiles::Gone(obstacle) => (Vec::new(), State::Gone(obstacle)),
                StartFiles::Present { identity, are_of_start: true } => (identity, State::Accepted),
                StartFiles::Present { identity, .. } if self.known(role).is_some_and(|it| it.identity == identity) => {
                    continue;
                }
                StartFiles::Present { identity, .. } => {
                    // The stores are judged for the whole node, so this change may be the repair for another JVM too.
                    for other in self.verdicts.values_mut().filter(|it| it.due().is_some()) {
                        other.state = State::Changed { due: now + SETTLE };
                    }
                    (identity, State::Changed { due: now + SETTLE })
                }
            };
            self.verdicts.insert(role, Verdict { pid, identity, state });
        }
    }

    /// A judgement counts only for the files that Java has read, and not if others have changed meanwhile.
    pub(super) fn note_judgement(&mut self, now: Moment, role: Role, identity: &[u8], obstacle: Option<Obstacle>) {
        if let Some(verdict) = self.verdicts.get_mut(&role).filter(|it| it.identity == identity && it.is_due(now)) {
            let refused = |obstacle| State::Refused { obstacle, due: now + REFUSAL_LASTS };
            verdict.state = obstacle.map_or(State::Accepted, refused);
        }
    }

    fn known(&self, role: Role) -> Option<&Verdict> {
        self.verdicts.get(&role).filter(|verdict| !matches!(verdict.state, State::Gone(_)))
    }

    fn has_unjudged_files(&self) -> bool {
        self.verdicts.values().any(|verdict| matches!(verdict.state, State::Changed { .. }))
    }

    /// The JVMs whose files Java should judge now.
    fn due(&self, now: Moment) -> Vec<Role> {
        self.verdicts.iter().filter(|(_, verdict)| verdict.is_due(now)).map(|(role, _)| *role).collect()
    }
}

impl Verdict {
    fn due(&self) -> Option<Moment> {
        match self.state {
            State::Changed { due } | State::Refused { due, .. } => Some(due),
            State::Accepted | State::Gone(_) => None,
        }
    }

    fn is_due(&self, now: Moment) -> bool {
        self.due().is_some_and(|due| due <= now)
    }
}

impl Obstacle {
    fn warning(&self) -> Shortage {
        let remedy = match self.remedy.as_str() {
            "" => "correct that; after a change of the configuration or a secret, run systemctl reload kafka-node",
            remedy => remedy,
        };
        Shortage::new(Code::RestartFails, format!("a JVM that stops now would not start again: {}", self.cause), remedy)
    }
}

impl Node {
    /// Looks at the files if that is due, if a JVM is new, or while they change. Also while a disk is slow, because the
    /// watchdog stops the broker only if it would start again.
    pub(super) fn watch_start_files(&mut self, now: Moment) {
        let has_new_jvm = self.running_jvms().iter().any(|jvm| !self.restart.pids.contains(&jvm.pid));
        let is_due = now >= self.restart.next_look;
        if is_due || has_new_jvm || self.restart.has_unjudged_files() || self.resources.has_slow_disk(now) {
            self.look_at_start_files(now);
        }
    }

    pub(super) fn look_at_start_files(&mut self, now: Moment) {
        let running = self.running_jvms();
        if running.is_empty() || self.is_running(JobKind::StartFiles) {
            return;
        }
        self.restart.next_look = now + INTERVAL;
        self.restart.pids = running.iter().map(|jvm| jvm.pid).collect();
        let is_new = |role, pid| self.restart.known(role).is_none_or(|verdict| verdict.pid != pid);
        let jvms = running.iter().map(|it| WatchedJvm { role: it.role, pid: it.pid, is_new: is_new(it.role, it.pid) });
        self.run(Job::ReadStartFiles(jvms.collect()));
    }

    /// Follows each look, so that Java judges only files that have just been seen unchanged.
    pub(super) fn judge_start_files(&mut self, now: Moment) {
        let roles = self.restart.due(now);
        if !roles.is_empty() {
            self.run(Job::JudgeStartFiles(roles));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment::from_origin(Duration::from_secs(seconds))
    }

    fn see(watch: &mut RestartWatch, second: u64, pid: i32, files: StartFiles) {
        watch.note_files(at(second), vec![(WatchedJvm { role: Role::Kafka, pid, is_new: false }, files)]);
    }

    fn changed(identity: u8) -> StartFiles {
        StartFiles::Present { identity: vec![identity], are_of_start: false }
    }

    fn obstacle() -> Obstacle {
        Obstacle { cause: "no Java".to_owned(), remedy: String::new() }
    }

    #[test]
    fn java_judges_files_once_they_have_settled_and_a_refusal_again_later() {
        let mut watch = RestartWatch::default();
        see(&mut watch, 0, 7, changed(1));
        see(&mut watch, 8, 7, changed(2));
        see(&mut watch, 12, 7, changed(2));
        assert!(watch.due(at(17)).is_empty() && watch.due(at(18)) == [Role::Kafka] && !watch.allows_stop());
        watch.note_judgement(at(19), Role::Kafka, &[3], None);
        assert!(!watch.allows_stop(), "Java has read other files");
        watch.note_judgement(at(20), Role::Kafka, &[2], Some(obstacle()));
        assert!(watch.warnings().count() == 1 && watch.due(at(619)).is_empty() && !watch.due(at(620)).is_empty());
        watch.note_judgement(at(621), Role::Kafka, &[2], None);
        assert!(watch.allows_stop());
    }

    #[test]
    fn a_repair_of_the_other_jvm_outdates_a_judgement_that_has_begun() {
        let jvm = |role, pid| WatchedJvm { role, pid, is_new: false };
        let both = |store| vec![(jvm(Role::Kafka, 7), changed(1)), (jvm(Role::Controller, 8), changed(store))];
        let mut watch = RestartWatch::default();
        watch.note_files(at(0), both(1));
        watch.note_files(at(11), both(2));
        watch.note_judgement(at(12), Role::Kafka, &[1], Some(obstacle()));
        assert!(watch.warnings().count() == 0 && watch.due(at(21)).len() == 2);
    }

    #[test]
    fn a_warning_ends_with_the_return_of_the_files_or_with_its_jvm() {
        let of_start = || StartFiles::Present { identity: vec![1], are_of_start: true };
        let mut watch = RestartWatch::default();
        see(&mut watch, 0, 7, StartFiles::Gone(obstacle()));
        assert!(watch.warnings().count() == 1 && watch.known(Role::Kafka).is_none());
        see(&mut watch, 1, 7, of_start());
        assert!(watch.allows_stop());
        see(&mut watch, 2, 7, changed(2));
        watch.note_files(at(3), Vec::new());
        assert!(watch.allows_stop() && watch.due(at(60)).is_empty());
    }
}
