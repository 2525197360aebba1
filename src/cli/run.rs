//! `kafka-node run`: loads the configuration, and runs the supervisor. It exits with 78 if the configuration is invalid.
//! A problem of the machine holds back only the service that has it, and the supervisor reports that (ADR 1).
//!
//! Effects: through `runtime`, all those of a supervisor.

use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use crate::apply::securing::phases;
use crate::checks::{Finding, TOO_MANY_VOTERS, Weight, option_findings, preflight, unread_secret};
use crate::cluster::preconditions::security_phase;
use crate::config::{Config, Origin};
use crate::jvm::former::Record;
use crate::jvm::next_settings::Occasion;
use crate::jvm::restart_check::{check_credentials, check_jvms, check_restart, check_settings, check_state_dir};
use crate::jvm::{RunFile, alive};
use crate::logs::oneshot::is_for_the_journal;
use crate::machine::proc::{NODE_TAG, tagged_state_dirs};
use crate::machine::reboot::wall;
use crate::machine::{NodeLock, StartError, chosen_security, host, installed, jvm_options, mounts, node_config};
use crate::membership::left;
use crate::model::{Priority, Role, RollVerb};
use crate::plan::{self, Plan};
use crate::report::ask;
use crate::runtime::child::{ask_in_child, change_by_cluster, release_by_cluster};
use crate::runtime::{self, Before, NodeEnd, Obstacle, OrphansEnd, SuccessorCheck};
use crate::security::providers;
use crate::upgrade::kraft::copies;
use crate::upgrade::work::recall::recall;

use super::common::{fail, print_error, print_remark, shortened};
use super::{Exit, SourceArgs, load};

pub(super) fn run(source: &SourceArgs) -> Exit {
    runtime::hold_signals();
    let (plan, lock) = match prepare(source) {
        Ok(prepared) => prepared,
        Err(Exit::BadConfig) => return keep_jvms(source, Obstacle::Configuration, Exit::BadConfig),
        Err(Exit::TryLater) => return keep_jvms(source, Obstacle::Machine, Exit::TryLater),
        Err(exit) => return exit,
    };
    let check = successor_check(source, Some(plan.config.paths.state_dir.clone()));
    match runtime::run(plan, lock, check) {
        Ok(NodeEnd::Clean) => Exit::Yes,
        Ok(NodeEnd::Unclean | NodeEnd::Failed) => Exit::No,
        Ok(NodeEnd::StayDown) => Exit::StayDown,
        Ok(NodeEnd::HandedOver) => restart_program(),
        Err(error) if error.is_already_running() => fail_to_start(&error),
        Err(error) => keep_jvms(source, Obstacle::Machine, fail_to_start(&error)),
    }
}

fn fail_to_start(error: &StartError) -> Exit {
    fail(if error.may_pass() { Exit::TryLater } else { Exit::BadConfig }, &error.to_string())
}

/// Returns the lock of this node and a plan that can work.
fn prepare(source: &SourceArgs) -> Result<(Plan, NodeLock), Exit> {
    let mut config = load(source)?;
    config.require_credentials().map_err(|error| fail(Exit::BadConfig, &error))?;
    let lock = NodeLock::create(&config).map_err(|error| fail_to_start(&error))?;
    if let Some(by_ports) = security_phase::of_new_node(&config) {
        let read_change = || change_by_cluster(&chosen_security::in_phase(&config, by_ports).ok()?);
        let phase = phases::of_new_machine(by_ports, read_change);
        chosen_security::choose(&config, phase).map_err(|error| fail(Exit::TryLater, &error))?;
        config = load(source)?;
    }
    // JVMs that still run need a supervisor that stops them.
    if left::stays_down(&config).map_err(|error| fail(Exit::BadConfig, &error))? && !has_running_jvm(&config) {
        print_remark(Priority::Warning, left::HAS_LEFT);
        return Err(Exit::StayDown);
    }
    // The JVMs of the previous supervisor must not wait for the cluster to be adopted.
    let ask_cluster = || (!has_running_jvm(&config)).then(|| release_by_cluster(&config)).flatten();
    match recall(&config, ask_cluster) {
        Ok(None) => {}
        Ok(Some(release)) => {
            print_remark(
                Priority::Info,
                &format!("this node runs {release}, which the last kafka-node upgrade has chosen for it"),
            );
            config = load(source)?;
        }
        Err(error) => {
            return Err(fail(Exit::TryLater, &format!("cannot save which Kafka release this node runs: {error}")));
        }
    }
    if has_running_jvm(&config) {
        check_jvms(&config).map_err(|error| fail(Exit::BadConfig, &error))?;
    }
    config.secrets.provided = providers::provided(&config).values;
    copies::delete_old(&config);
    let facts = host::facts(&config, &host::HostRoot::machine());
    let facts = facts.map_err(|error| fail(Exit::BadConfig, &error.to_string()))?;
    let mut plan = plan::make(config, facts);
    require_secrets_of_running(&plan).map_err(|error| fail(Exit::BadConfig, &error))?;
    for service in &mut plan.services {
        service.environment.push((NODE_TAG.to_owned(), source.tag()));
    }
    // A JVM of the previous supervisor must not wait for Java to be adopted.
    if !has_running_jvm(&plan.config) {
        for finding in option_findings(jvm_options::check_jvm_options(&plan)) {
            if finding.weight == Weight::Refuse && !was_ready(&plan.config) {
                return Err(fail(Exit::BadConfig, &finding.to_string()));
            }
            // Such a JVM exits at once and is tried again, perhaps with its former settings. The other one starts.
            print_remark(Priority::Warning, &Finding { weight: Weight::Warn, ..finding }.to_string());
        }
    }
    Ok((plan, lock))
}

/// Whether a service of this node was ever ready. Until then, what Java refuses is an error in the configuration.
fn was_ready(config: &Config) -> bool {
    Role::ALL.into_iter().any(|role| Record::read(&config.paths.state_dir, role).is_some())
}

/// No service can be started. If JVMs of the previous supervisor still run, keeps them running until a start may
/// succeed. Otherwise returns `exit`.
fn keep_jvms(source: &SourceArgs, obstacle: Obstacle, exit: Exit) -> Exit {
    match runtime::keep_orphans_running(&source.resolve(), &source.tag(), obstacle, &successor_check(source, None)) {
        OrphansEnd::NoOrphans => await_mount(source).unwrap_or(exit),
        OrphansEnd::ConfigValid => restart_program(),
        OrphansEnd::Stopped(true) => Exit::Yes,
        OrphansEnd::Stopped(false) => Exit::No,
    }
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
    !running_jvms(config).is_empty()
}

fn running_jvms(config: &Config) -> Vec<Role> {
    let state_dir = &config.paths.state_dir;
    let runs = RunFile::read(state_dir).unwrap_or_default().runs;
    runs.iter().filter(|record| alive(state_dir, record)).map(|record| record.role).collect()
}

/// A service that is down waits for its secret. That of a running JVM must be known, to hide it in the JVM's log.
fn require_secrets_of_running(plan: &Plan) -> Result<(), String> {
    let unread = running_jvms(&plan.config).into_iter().find_map(|role| unread_secret(plan, role));
    unread.map_or(Ok(()), |finding| Err(finding.text))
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
        installed::successor_runs()?;
        let in_use = state_dir.clone().map_or_else(|| tagged_state_dirs(&source.tag()), |own| vec![own]);
        judged.judge(before, load, |config| check_files(config, before, &in_use))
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

fn check_files(config: Config, before: Before, state_dirs: &[PathBuf]) -> Result<(), String> {
    // One service must not wait for the secret of another one. An edit is refused without its secret.
    let is_unedited = before == Before::Reload && waits_with(&config);
    if is_unedited || before == Before::HandOver {
        config.require_credentials()?;
    } else {
        config.require_secrets()?;
    }
    let facts = host::facts(&config, &host::HostRoot::machine());
    let occasion = match before {
        Before::HandOver => None,
        Before::Reload => Some(Occasion::Reload).filter(|_| !is_unedited),
        Before::Stop => check_restart(&config, facts.as_ref().ok(), ask_in_child).map(|()| Some(Occasion::Restart))?,
        Before::RollStep(RollVerb::Reload) => check_credentials(&config).map(|()| Some(Occasion::Reload))?,
        Before::RollStep(RollVerb::Restart | RollVerb::Reboot) => {
            check_restart(&config, facts.as_ref().ok(), ask_in_child).map(|()| Some(Occasion::Restart))?
        }
    };
    if preflight::changed_voters(&config, config.quorum()).is_some() {
        return Err(TOO_MANY_VOTERS.to_owned());
    }
    check_jvms(&config)?;
    let facts = facts.map_err(|error| error.to_string())?;
    check_state_dir(&config, state_dirs)?;
    let plan = plan::make(config, facts);
    require_secrets_of_running(&plan)?;
    let warnings = occasion.map_or(Ok(Vec::new()), |occasion| check_settings(&plan, occasion, ask_in_child))?;
    warnings.iter().for_each(|warning| print_remark(Priority::Warning, warning));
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
