//! `kafka-node run`: loads the configuration, and runs the supervisor. It exits with 78 if the configuration is invalid,
//! and with 75 if the machine lacks what a supervisor needs. Any other problem of the machine holds back only the service
//! that has it, and the supervisor reports that (ADR 1).
//!
//! Effects: through `runtime`, all those of a supervisor.

mod security;
mod user;

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use crate::checks::{Finding, Weight};
use crate::config::{Config, Origin};
use crate::jvm::former::was_ready;
use crate::jvm::{deleting_edit, running_roles};
use crate::logs::oneshot::is_for_the_journal;
use crate::machine::proc::{NODE_TAG, tagged_state_dirs};
use crate::machine::reboot::wall;
use crate::machine::{NodeLock, StartError, host, mounts, node_config, owner};
use crate::membership::left;
use crate::model::Priority;
use crate::plan::Plan;
use crate::preflight::{Examiner, Occasion, Summary, examine, plan_here};
use crate::recover::install::{self, Outcome};
use crate::report::ask;
use crate::runtime::child::{ask_in_child, release_by_cluster};
use crate::runtime::{self, Before, NodeEnd, Obstacle, OrphansEnd, SuccessorCheck, systemd};
use crate::security::providers;
use crate::upgrade::kraft::copies;
use crate::upgrade::work::recall::recall;

use super::common::{fail, print_error, print_remark, shortened};
use super::{Exit, SourceArgs, load};

/// The refusals of a start that can end without an edit of the configuration.
const OF_MACHINE: [&str; 7] = [
    "java",
    "java-incomplete",
    "kafka-home",
    "memory-unknown",
    "jvm-refuses",
    "secret-unreadable",
    "protection-unknown",
];
/// The unit restarts after a second, which suits a crash. A cause that lasts for days must not flood the journal.
const RETRY_PAUSE: Duration = Duration::from_secs(5);

pub(super) fn run(source: &SourceArgs) -> Exit {
    runtime::hold_signals();
    let config = match node_config::load_in_phase(&source.resolve()) {
        Ok(config) => config,
        Err(error) => {
            let exit = if error.is_of_machine { exit_until_repair(None) } else { Exit::BadConfig };
            return keep_jvms(source, Refusal::new(Obstacle::Configuration, exit, &error.to_string()));
        }
    };
    if let Err(error) = user::leave_root(&config) {
        return fail(Exit::No, &error);
    }
    owner::keep_own_rights();
    let until_repair = exit_until_repair(Some(&config));
    let (plan, lock) = match prepare(source, config, until_repair) {
        Ok(prepared) => prepared,
        Err(Refusal { exit: Exit::StayDown, .. }) => return Exit::StayDown,
        Err(refusal) => return keep_jvms(source, refusal),
    };
    let check = successor_check(source, Some(plan.config.paths.state_dir.clone()));
    let config = plan.config.clone();
    let end = runtime::run(plan, lock, check);
    if let Ok(NodeEnd::Clean | NodeEnd::Unclean | NodeEnd::StayDown) = end {
        deleting_edit::note_stop(&config);
    }
    match end {
        Ok(NodeEnd::Clean) => Exit::Yes,
        Ok(NodeEnd::Unclean | NodeEnd::Failed) => Exit::No,
        Ok(NodeEnd::StayDown) => Exit::StayDown,
        Ok(NodeEnd::HandedOver) => restart_program(),
        Ok(NodeEnd::LacksDirectory) => Exit::TryLater,
        Err(error) if error.is_already_running() => fail(Exit::TryLater, &error.to_string()),
        Err(error) => {
            keep_jvms(source, Refusal { obstacle: Obstacle::Machine, ..Refusal::of_start(&error, until_repair) })
        }
    }
}

/// Why no supervisor starts. The reason has been printed.
struct Refusal {
    /// What to wait for if JVMs still run.
    obstacle: Obstacle,
    /// The exit code if none do.
    exit: Exit,
}

impl Refusal {
    fn new(obstacle: Obstacle, exit: Exit, text: &str) -> Refusal {
        Refusal { obstacle, exit: fail(exit, text) }
    }

    fn of_start(error: &StartError, until_repair: Exit) -> Refusal {
        match error.may_pass() {
            true => Refusal::new(Obstacle::Machine, Exit::TryLater, &error.to_string()),
            false => Refusal::new(Obstacle::Configuration, until_repair, &error.to_string()),
        }
    }
}

/// For the steps whose only errors are an invalid configuration and a failed write.
impl From<Exit> for Refusal {
    fn from(exit: Exit) -> Refusal {
        Refusal { obstacle: if exit == Exit::TryLater { Obstacle::Machine } else { Obstacle::Configuration }, exit }
    }
}

/// The exit code for what time or a repair of the machine cures, such as a missing Java or a late address. systemd does
/// not restart the unit after 78, and a new process also gets new directories, groups and credentials. Only a person
/// who starts a new node by hand has more likely mistyped a path.
fn exit_until_repair(config: Option<&Config>) -> Exit {
    let is_retried = systemd::runs_this_process() || config.is_some_and(|it| was_ready(&it.paths.state_dir));
    if is_retried { Exit::TryLater } else { Exit::BadConfig }
}

/// Returns the lock of this node and a plan that can work.
fn prepare(source: &SourceArgs, mut config: Config, until_repair: Exit) -> Result<(Plan, NodeLock), Refusal> {
    let lock = NodeLock::create(&config).map_err(|error| Refusal::of_start(&error, until_repair))?;
    let has_left = left::stays_down(&config);
    let has_left = has_left.map_err(|error| Refusal::new(Obstacle::Machine, until_repair, &error))?;
    // JVMs that still run need a supervisor that stops them.
    if has_left && !has_running_jvm(&config) {
        print_remark(Priority::Warning, left::HAS_LEFT);
        return Err(Exit::StayDown.into());
    }
    config = with_recovery(source, config)?;
    // Without its login the node would learn nothing from the cluster, and store that. The examination refuses it.
    if config.require_credentials().is_ok() {
        config = with_release(source, security::with_phase(source, config)?)?;
    }
    config = security::with_anonymous_of_last_run(source, config)?;
    config.secrets.provided = providers::provided(&config).values;
    copies::delete_old(&config);
    let refuse = |finding: &Finding| {
        let exit = if OF_MACHINE.contains(&finding.code) { until_repair } else { Exit::BadConfig };
        Refusal::new(Obstacle::Configuration, exit, finding.to_string().trim_end())
    };
    let mut plan = plan_here(config).map_err(|finding| refuse(&finding))?;
    for finding in examine(&plan, Occasion::Start, &Examiner::in_service(ask_in_child, Vec::new())) {
        if finding.weight == Weight::Refuse {
            return Err(refuse(&finding));
        }
        print_remark(Priority::Warning, &finding.to_string());
    }
    security::note_start(&plan.config);
    for service in &mut plan.services {
        service.environment.push((NODE_TAG.to_owned(), source.tag()));
    }
    Ok((plan, lock))
}

/// Carries out the order of `kafka-node recover`, if there is one.
fn with_recovery(source: &SourceArgs, config: Config) -> Result<Config, Exit> {
    match install::carry_out(&config) {
        Ok(None) => Ok(config),
        Ok(Some(Outcome::Installed)) => {
            print_remark(
                Priority::Warning,
                "this node's member begins a new quorum, as kafka-node recover has ordered",
            );
            load(source)
        }
        Ok(Some(Outcome::Dropped(why))) => {
            print_remark(
                Priority::Error,
                &format!("kafka-node recover has ordered a new quorum, which is not begun: {why}"),
            );
            Ok(config)
        }
        Err(error) => Err(fail(Exit::TryLater, &format!("cannot continue what kafka-node recover has begun: {error}"))),
    }
}

/// Stores the release that the last upgrade has chosen, if this node has lost that file.
fn with_release(source: &SourceArgs, config: Config) -> Result<Config, Exit> {
    // The JVMs of the previous supervisor must not wait for the cluster to be adopted.
    let ask_cluster = || (!has_running_jvm(&config)).then(|| release_by_cluster(&config)).flatten();
    match recall(&config, ask_cluster) {
        Ok(None) => Ok(config),
        Ok(Some(release)) => {
            let text = format!("this node runs {release}, which the last kafka-node upgrade has chosen for it");
            print_remark(Priority::Info, &text);
            load(source)
        }
        Err(error) => Err(fail(Exit::TryLater, &format!("cannot save which Kafka release this node runs: {error}"))),
    }
}

/// No service can be started. If JVMs of the previous supervisor still run, keeps them running until a start may
/// succeed. Otherwise returns the exit code.
fn keep_jvms(source: &SourceArgs, Refusal { obstacle, exit }: Refusal) -> Exit {
    match runtime::keep_orphans_running(&source.resolve(), &source.tag(), obstacle, &successor_check(source, None)) {
        OrphansEnd::NoOrphans => pause_before_retry(await_mount(source).unwrap_or(exit)),
        OrphansEnd::ConfigValid => restart_program(),
        OrphansEnd::Stopped(true) => Exit::Yes,
        OrphansEnd::Stopped(false) => Exit::No,
    }
}

fn pause_before_retry(exit: Exit) -> Exit {
    if exit == Exit::TryLater && systemd::runs_this_process() {
        // A stop of the unit ends the pause.
        runtime::release_signals();
        std::thread::sleep(RETRY_PAUSE);
    }
    exit
}

/// A disk that is late is no invalid configuration. systemd starts the unit again after this exit code.
fn await_mount(source: &SourceArgs) -> Option<Exit> {
    let config = node_config::load_in_phase(&source.resolve()).ok()?;
    let point = mounts::awaited(&host::HostRoot::machine(), &config)?;
    Some(fail(Exit::TryLater, &format!("{point} is in /etc/fstab but not mounted; the node starts when it is")))
}

/// Replaces this process by the program that is installed now.
fn restart_program() -> Exit {
    let error = runtime::exec_successor();
    fail(
        Exit::No,
        &format!(
            "cannot restart the kafka-node program: {error}; check that the kafka-node binary is installed and executable. The JVMs keep running, and the next start of kafka-node takes them over"
        ),
    )
}

/// Whether a JVM that an earlier supervisor recorded still runs.
fn has_running_jvm(config: &Config) -> bool {
    !running_roles(&config.paths.state_dir).is_empty()
}

/// Checks whether a reload would succeed: the installed program runs, its configuration is valid, and the JVMs would
/// start with it. A rolling restart checks the same before a node goes down.
/// `state_dir` is that of the running supervisor; other callers take it from the running JVMs.
fn successor_check(source: &SourceArgs, state_dir: Option<PathBuf>) -> SuccessorCheck {
    let (source, judged) = (source.clone(), LastJudged::default());
    Arc::new(move |before| {
        let load = || node_config::load_in_phase(&source.resolve()).map_err(|errors| errors.to_string());
        if let Some(known) = judged.known(before, load) {
            return known;
        }
        let in_use = state_dir.clone().map_or_else(|| tagged_state_dirs(&source.tag()), |own| vec![own]);
        let examiner = Examiner::in_service(ask_in_child, in_use);
        judged.judge(before, load, |config| check_files(config, before, &examiner))
    })
}

/// The files that were last judged for a step of a rolling restart, and the result.
#[derive(Default)]
struct LastJudged(Mutex<Option<(Origin, Result<(), String>)>>);

impl LastJudged {
    /// The supervisor waits only briefly before a stop, and asks again. It then gets the result that came too late.
    fn known(&self, before: Before, load: impl Fn() -> Result<Config, String>) -> Option<Result<(), String>> {
        let files = (before == Before::Stop).then(load)?.ok()?;
        match &*self.0.lock().unwrap_or_else(PoisonError::into_inner) {
            None => Some(Ok(())),
            Some((origin, checked)) => origin.has_same_content(&files.origin).then(|| checked.clone()),
        }
    }

    /// Java takes some seconds. The result is about the files as they are afterwards.
    fn judge(
        &self,
        before: Before,
        load: impl Fn() -> Result<Config, String>,
        check: impl Fn(Config) -> Result<(), String>,
    ) -> Result<(), String> {
        loop {
            let config = load()?;
            let (origin, checked) = (config.origin.clone(), check(config));
            if before == Before::HandOver || load()?.origin.has_same_content(&origin) {
                if before == Before::Stop || (checked.is_ok() && matches!(before, Before::RollStep(_))) {
                    *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some((origin, checked.clone()));
                }
                return checked;
            }
        }
    }
}

fn check_files(config: Config, before: Before, examiner: &Examiner) -> Result<(), String> {
    let occasion = match before {
        Before::HandOver => Occasion::HandOver,
        Before::Reload if waits_with(&config) => Occasion::HandOver,
        Before::Reload => Occasion::Reload,
        Before::RollStep(verb) => Occasion::of_step(verb),
        Before::Stop => Occasion::Restart,
    };
    let findings = plan_here(config).map_or_else(|finding| vec![*finding], |plan| examine(&plan, occasion, examiner));
    for warning in Summary::of(&findings).into_result()? {
        print_remark(Priority::Warning, &warning);
    }
    Ok(())
}

/// Whether the supervisor has loaded `config` already, and a JVM is down. No running JVM then shows which problems
/// are old, and a refusal would only keep the old program.
fn waits_with(config: &Config) -> bool {
    ask::status(&config.paths.runtime_dir).is_ok_and(|status| {
        let is_down = status.services.kafka.as_ref().is_some_and(|it| it.pid.is_none());
        status.node.config == config.fingerprint
            && (is_down || status.services.members().any(|(_, it)| it.pid.is_none()))
    })
}

/// `check --reload`, which systemd runs before a reload. Systemd only reports "Job failed", so the reason is also sent
/// to all terminals.
pub(super) fn check_reload(source: &SourceArgs) -> Exit {
    let Err(error) = successor_check(source, None)(Before::Reload) else { return Exit::Yes };
    print_error(&error);
    if is_for_the_journal() {
        let text =
            format!("kafka-node: reload failed; still running with the old configuration: {}", shortened(&error));
        let _ = wall(&text); // it is in the journal too
    }
    Exit::BadConfig
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::RollVerb;

    #[test]
    fn files_that_are_edited_after_the_check_of_a_step_are_judged_again_before_its_stop() {
        let files = |heap: &'static str| {
            let text = format!("kafka.heap = '{heap}'\n[[node]]\nname = 'a'\nid = 1\naddress = '10.0.0.1'\n");
            move || crate::config::read(&[("f".to_owned(), &text)], Some("a"), &[]).map_err(|error| error.to_string())
        };
        let (judged, refusal) = (LastJudged::default(), Err("too small".to_owned()));
        assert_eq!(judged.judge(Before::RollStep(RollVerb::Restart), files("1g"), |_| Ok(())), Ok(()));
        assert_eq!(judged.known(Before::Stop, files("1g")), Some(Ok(())));
        assert_eq!(judged.known(Before::Stop, files("128m")), None);
        assert_eq!(judged.judge(Before::Stop, files("128m"), |_| refusal.clone()), refusal);
        assert_eq!(judged.known(Before::Stop, files("128m")), Some(refusal));
        assert_eq!(judged.known(Before::Stop, files("1g")), None, "the edit was undone");

        let checks = std::cell::Cell::new(0);
        let load = || files(if checks.get() == 0 { "1g" } else { "128m" })();
        let check = |_| if checks.replace(checks.get() + 1) == 0 { Ok(()) } else { Err("too small".to_owned()) };
        assert!(judged.judge(Before::Stop, load, check).is_err(), "an edit during the check");
    }
}
