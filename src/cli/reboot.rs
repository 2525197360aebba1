//! `kafka-node reboot`: checks the reboot window and whether a reboot is needed. Then the supervisor runs the safety
//! check and takes the maintenance lock, and systemd reboots the machine. Stopping the unit stops Kafka and ZooKeeper
//! cleanly; after the boot, the supervisor releases the lock.
//!
//! If the supervisor does not respond, this command runs the safety check and takes the lock itself.
//!
//! Effects: runs system programs, queries the supervisor, or ZooKeeper and brokers; reboots the machine.

use std::time::Duration;

use crate::cluster::documents::identity::NodeIdentity;
use crate::cluster::safety::permission::{Permission, check_safety};
use crate::cluster::store::Store;
use crate::config::Config;
use crate::machine::host::{HostRoot, as_root};
use crate::machine::programs::{Programs, SystemPrograms};
use crate::machine::reboot::{RebootError, local_time, reboot as reboot_machine};
use crate::machine::reboot_needed::{RebootNeeds, look};
use crate::machine::window::Window;
use crate::model::{Denial, Priority, Role, SafetyOutcome, Span};
use crate::report::ask;
use crate::report::status::jvms;
use crate::supervisor::SAFETY_LIMIT;

use super::Exit;
use super::can_reboot::{causes, denial_lines};
use super::common::{fail, interrupted, note_in_history, print_or_log, print_remark, user_and_node, with_store};

use clap::Args;

/// Timeout of a system program. `needs-restarting` reads the database of all packages.
const PROGRAM_LIMIT: Duration = Duration::from_secs(60);
const UNIT: &str = "kafka-node.service";

/// Arguments of `kafka-node reboot`.
#[derive(Clone, Debug, Args)]
pub(super) struct RebootArgs {
    /// Only after an update (needs-restarting -r, /run/reboot-required, a newer kernel), or for roll reboot
    #[arg(long)]
    if_needed: bool,
    /// Print what would happen, but change nothing; needs no root
    #[arg(long)]
    dry_run: bool,
    /// Instead of [reboot] window, in local time: "any", "02:00-05:00", "Sat,Sun 22:00-04:00"
    #[arg(long, value_name = "WINDOW", value_parser = Window::parse)]
    at: Option<Window>,
}

pub(super) fn reboot(config: &Config, args: &RebootArgs) -> Exit {
    if config.is_trial() {
        return super::trial::refuse("reboot");
    }
    if !args.dry_run && !as_root() {
        return fail(Exit::No, "a reboot needs root: sudo kafka-node reboot; --dry-run does not need it");
    }
    let window = match args.at.clone().map_or_else(|| Window::parse(&config.reboot.window), Ok) {
        Ok(window) => window,
        Err(error) => return fail(Exit::BadConfig, &error),
    };
    match args.dry_run {
        true => with_store(config, async |store| dry_run_report(config, args, &window, store).await),
        false => reboot_if_allowed(config, args, &window),
    }
}

/// Prints the results of all checks and what would happen. Returns the exit code of the real reboot.
async fn dry_run_report(config: &Config, args: &RebootArgs, window: &Window, store: &Store) -> Exit {
    let identity = NodeIdentity::here(config, String::new());
    let verdict = check_safety(config, store, identity.as_ref().ok(), false, SAFETY_LIMIT).await;
    let (needs, window) = (needs(config), window_now(window));
    let window_allows = needs.ordered.is_some() || window.is_ok();
    let unneeded = args.if_needed && !needs.any();
    let permanent: Vec<String> = identity.err().into_iter().chain(enabled().err()).collect();

    let need = describe_needs(&needs);
    let mut text = format!("reboot of {}, dry run: nothing is changed\n\n", config.this_node().name);
    let mut line = |name: &str, value: &str| text.push_str(&format!("{name:<8}{value}\n"));
    line(
        "window",
        match (&needs.ordered, &window) {
            (Some(_), _) => "ignored: [reboot] window does not apply to kafka-node roll reboot",
            (None, Ok(text) | Err(text)) => text,
        },
    );
    line("needed", if unneeded { "no" } else { &need });
    needs.restarts.iter().chain(&needs.unknown).for_each(|note| line("", &format!("note: {note}")));
    line("safe", if verdict.allows() { "yes" } else { "no:" });
    denial_lines(&verdict.denials, &causes(config, &verdict.denials).await).iter().for_each(|text| line("", text));
    verdict.remarks.iter().for_each(|remark| line("", &format!("note: {remark}")));
    line("then", &what_follows(config));

    // For a rolling restart, the supervisor has already run the safety check.
    let is_safe = needs.ordered.is_some() || verdict.allows();
    let obstacles = obstacles(window_allows, !unneeded, &permanent, is_safe);
    text.push_str(&match obstacles.is_empty() {
        true => "\nthe machine would reboot now".to_owned(),
        false => {
            let texts: Vec<&str> = obstacles.iter().map(|(text, _)| *text).collect();
            format!("\nthe machine would not reboot now: {}", texts.join("; "))
        }
    });
    print_or_log(Priority::Info, &text);
    obstacles.first().map_or(Exit::Yes, |(_, exit)| *exit)
}

/// Everything that prevents a reboot now, in the order in which `reboot` checks it, with its exit code. `permanent` are
/// obstacles that do not disappear without an operator.
fn obstacles(open: bool, needed: bool, permanent: &[String], is_safe: bool) -> Vec<(&str, Exit)> {
    let closed = (!open).then_some(("outside the reboot window", Exit::TryLater));
    let unneeded = (!needed).then_some(("no reboot is needed", Exit::Yes));
    let permanent = permanent.iter().map(|obstacle| (obstacle.as_str(), Exit::No));
    let denied = (!is_safe).then_some(("not safe for the cluster", Exit::TryLater));
    closed.into_iter().chain(unneeded).chain(permanent).chain(denied).collect()
}

fn what_follows(config: &Config) -> String {
    let roles = config.this_node().roles;
    format!(
        "{}{}the machine reboots;\n        no other node goes down until this one is back, in sync, and healthy for {}",
        if roles.has(Role::Kafka) { "Kafka moves its leaders to other brokers and stops, " } else { "" },
        match (roles.has(Role::ZooKeeper), roles.has(Role::Controller)) {
            (true, _) => "ZooKeeper stops, ",
            (_, true) => "the controller stops, ",
            (false, false) => "",
        },
        Span(config.reboot.settle)
    )
}

fn reboot_if_allowed(config: &Config, args: &RebootArgs, window: &Window) -> Exit {
    let needs = needs(config);
    let is_for_roll = needs.ordered.is_some();
    // A rolling restart needs no window: its operator chose the time.
    if !is_for_roll && let Err(hours) = window_now(window) {
        print_or_log(Priority::Info, &format!("no reboot now: the reboot window is {hours}"));
        return Exit::TryLater;
    }
    for note in needs.unknown.iter().chain(&needs.restarts) {
        print_remark(Priority::Warning, &format!("note: {note}"));
    }
    if args.if_needed && !needs.any() {
        print_or_log(Priority::Info, "no reboot is needed");
        return Exit::Yes;
    }
    print_or_log(Priority::Info, &format!("reboot needed: {}", describe_needs(&needs)));
    if let Err(error) = enabled() {
        return fail(Exit::No, &format!("no reboot: {error}"));
    }
    // For a rolling restart, the supervisor has already run the safety check and taken the lock.
    if is_for_roll {
        return start_reboot(config, true);
    }
    match ask::reboot(&config.paths.runtime_dir) {
        Ok(outcome) => print_verdict(config, outcome).map_or_else(|exit| exit, |()| start_reboot(config, false)),
        Err(failure) => {
            print_remark(
                Priority::Info,
                &format!("note: {failure}; this command asks the cluster directly whether the node is safe to stop"),
            );
            with_store(config, async |store| reboot_without_supervisor(config, store).await)
        }
    }
}

fn start_reboot(config: &Config, is_for_roll: bool) -> Exit {
    exit_of(request_reboot(config, is_for_roll))
}

fn exit_of(requested: Result<(), RebootError>) -> Exit {
    requested.map_or_else(|error| fail(Exit::No, &error.to_string()), |()| Exit::Yes)
}

fn request_reboot(config: &Config, is_for_roll: bool) -> Result<(), RebootError> {
    print_or_log(
        Priority::Info,
        "rebooting: systemd stops the services of this node cleanly first. Other nodes can reboot when this one is healthy again",
    );
    note_in_history(&history_text(&user_and_node(config), is_for_roll));
    reboot_machine(&config.paths.state_dir, &mut SystemPrograms(PROGRAM_LIMIT))
}

/// For a rolling restart a unit runs this command, and no person.
fn history_text(user: &str, is_for_roll: bool) -> String {
    match is_for_roll {
        true => "the machine reboots for kafka-node roll reboot".to_owned(),
        false => format!("{user} has run kafka-node reboot"),
    }
}

/// Runs the safety check, takes the maintenance lock and runs the check again, as a supervisor does. If the machine
/// certainly stays up, the lock is released, unless this node had it before.
async fn reboot_without_supervisor(config: &Config, store: &Store) -> Exit {
    let identity = match NodeIdentity::here(config, String::new()) {
        Ok(identity) => identity,
        Err(error) => return fail(Exit::No, &format!("no reboot: {error}")),
    };
    let permission = Permission::new(store, &identity);
    let safety_check = async || {
        print_verdict(config, check_safety(config, store, Some(&identity), false, SAFETY_LIMIT).await.outcome())
    };
    let denied = |denial: Denial| print_verdict(config, SafetyOutcome::Denied(vec![denial.message()]));
    let steps = permission.acquire("reboot", safety_check, denied);
    let end = tokio::select! {
        end = steps => end,
        signal = interrupted() => Err(fail(Exit::TryLater, &format!("no reboot: interrupted by {signal}"))),
    };
    let requested = end.map(|()| request_reboot(config, false));
    let stays = matches!(requested, Err(_) | Ok(Err(RebootError::Stays(_))));
    let exit = requested.map_or_else(|exit| exit, exit_of);
    if stays && let Err(error) = permission.release().await {
        let help =
            "wait: kafka-node releases the lock when this node is healthy; to see the lock: kafka-node lock show";
        print_remark(Priority::Warning, &format!("the maintenance lock was not released: {error}\n  help: {help}"));
    }
    exit
}

/// Prints the result of the safety check.
fn print_verdict(config: &Config, outcome: SafetyOutcome) -> Result<(), Exit> {
    let node = &config.this_node().name;
    let (end, priority, head, messages) = match outcome {
        SafetyOutcome::Allowed(remarks) => (Ok(()), Priority::Info, format!("{node} is safe to stop"), remarks),
        SafetyOutcome::Denied(denials) => {
            let head =
                format!("no reboot now: {node} is not safe to stop (to see what to do: kafka-node reboot --dry-run)");
            (Err(Exit::TryLater), Priority::Warning, head, denials)
        }
    };
    let lines: String = messages.iter().map(|message| format!("\n  {}: {}", message.code, message.text)).collect();
    print_or_log(priority, &(head + &lines));
    end
}

/// Describes the window at the current local time. If it is closed, that is the error.
fn window_now(window: &Window) -> Result<String, String> {
    let text = window.to_string();
    if text != "any" {
        let (day, minute) = local_time(&mut SystemPrograms(PROGRAM_LIMIT)).map_err(|error| {
            format!(
                "treated as closed, because the local time is unknown ({error}); check that the program date is installed and works"
            )
        })?;
        if !window.is_open(day, minute) {
            let left = Duration::from_secs(u64::from(window.opens_in(day, minute)) * 60);
            return Err(format!("closed: \"{text}\" opens in {}", Span(left)));
        }
    }
    Ok(format!("open: \"{text}\""))
}

fn needs(config: &Config) -> RebootNeeds {
    let jvms = ask::status(&config.paths.runtime_dir).map(|report| jvms(&report)).unwrap_or_default();
    look(&HostRoot::machine(), &config.paths.state_dir, &jvms, &mut SystemPrograms(PROGRAM_LIMIT))
}

fn describe_needs(needs: &RebootNeeds) -> String {
    if !needs.any() {
        return "no, but without --if-needed the node reboots anyway".to_owned();
    }
    let ordered = needs.ordered.iter().map(|order| format!("for a rolling restart: {order}"));
    ordered.chain(needs.reasons.iter().cloned()).collect::<Vec<_>>().join("; ")
}

/// Fails if the unit does not start at boot: then the lock would stay taken, and no other node could go down.
fn enabled() -> Result<(), String> {
    let mut programs = SystemPrograms(PROGRAM_LIMIT);
    if !programs.has("systemctl") {
        return Err("this machine has no systemctl".to_owned());
    }
    match programs.run(&["systemctl", "is-enabled", UNIT]) {
        Ok(answer) if ["disabled", "masked"].contains(&answer.out.trim()) => Err(format!(
            "{UNIT} is {} and would not start after the reboot; first run: systemctl unmask {UNIT}; systemctl enable {UNIT}",
            answer.out.trim()
        )),
        // With any other state, something else may start the unit.
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dry_run_exits_like_the_reboot_at_the_first_obstacle() {
        let exit = |open, needed, permanent: &[&str], is_safe| {
            let permanent: Vec<String> = permanent.iter().map(|obstacle| (*obstacle).to_owned()).collect();
            obstacles(open, needed, &permanent, is_safe).first().map(|(_, exit)| *exit)
        };
        let disabled = &["kafka-node.service is disabled"][..];
        assert_eq!(exit(true, true, &[], true), None);
        assert_eq!(exit(false, false, disabled, false), Some(Exit::TryLater), "the window is checked first");
        assert_eq!(exit(true, false, disabled, false), Some(Exit::Yes), "no reboot is needed");
        assert_eq!(exit(true, true, disabled, false), Some(Exit::No));
        assert_eq!(exit(true, true, &[], false), Some(Exit::TryLater));
    }

    #[test]
    fn the_history_names_no_user_for_the_reboot_of_a_roll() {
        assert_eq!([true, false].map(|is_for_roll| history_text("ada", is_for_roll).contains("ada")), [false, true]);
    }
}
