//! Detects a shutdown of this machine, asks systemd for a reboot, and notifies logged-in users; `runtime` and
//! `cli::reboot` call it. The supervisor is not root, so it only writes a reboot order: a file that activates
//! `kafka-node-reboot.path`. The services stop when systemd stops the unit.
//!
//! Effects: runs systemd's programs, reboots the machine, and writes to its consoles and the reboot order to `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::fcntl::OFlag;
use thiserror::Error;

use crate::model::SystemOutcome;

use super::atomic_write::{Durability, write_whole};
use super::programs::{Programs, SystemPrograms};

/// The file in `state_dir` that activates `kafka-node-reboot.path`.
const WANTED: &str = "reboot-wanted";
/// Time limit for each query to systemd; there are at most two.
const SYSTEMD_LIMIT: Duration = Duration::from_secs(2);
/// The same for a process that asks only once. An unknown answer would let a reboot pass without the safety check.
const ONLY_QUERY_LIMIT: Duration = Duration::from_secs(30);
/// Time limit for `wall`, which blocks on a terminal that is paused with ^S.
const WALL_LIMIT: Duration = Duration::from_secs(5);
/// systemd starts this target for every reboot, power-off, halt and kexec, and for nothing else.
const SHUTDOWN: &str = "shutdown.target";
/// The final targets of a shutdown that is not a reboot.
const POWER_OFF_TARGETS: [&str; 2] = ["poweroff.target", "halt.target"];

/// Asks systemd whether the whole machine is about to reboot or power off; the stop of the unit does not show this.
/// Blocks for 4 s at most.
///
/// It does not query logind's inhibitors: they delay or refuse the shutdown request, and the shutdown begins only after
/// that. It does not read `/run/nologin` and `/run/systemd/shutdown/scheduled` either, because they announce a shutdown
/// that can still be cancelled.
pub fn ask_going_down() -> SystemOutcome {
    going_down(&mut SystemPrograms(SYSTEMD_LIMIT))
}

/// As [`ask_going_down`], but also awaits the reply of a slow machine.
pub fn await_going_down() -> SystemOutcome {
    going_down(&mut SystemPrograms(ONLY_QUERY_LIMIT))
}

/// `is-system-running` exits with 1 for all states but one, so only its output counts. Until the boot has finished, it
/// prints "starting" even if the machine is shutting down; then the queued jobs decide. A node that waits for its
/// quorum keeps the boot from finishing.
fn going_down(programs: &mut dyn Programs) -> SystemOutcome {
    if !programs.has("systemctl") {
        // Without systemd, this stop cannot be part of a shutdown by systemd.
        return SystemOutcome::Staying;
    }
    let state = match programs.run(&["systemctl", "is-system-running"]) {
        Ok(answer) => answer,
        Err(error) => return SystemOutcome::Unknown(error),
    };
    match state.out.trim() {
        "stopping" => SystemOutcome::GoingDown { powers_off: queued(programs).is_ok_and(|jobs| powers_off(&jobs)) },
        "running" | "degraded" | "maintenance" | "offline" => SystemOutcome::Staying,
        "starting" | "initializing" => match queued(programs) {
            Ok(jobs) if starts(&jobs, SHUTDOWN) => SystemOutcome::GoingDown { powers_off: powers_off(&jobs) },
            Ok(_) => SystemOutcome::Staying,
            Err(reason) => SystemOutcome::Unknown(reason),
        },
        _ => SystemOutcome::Unknown(format!("systemctl is-system-running: {}", state.summary())),
    }
}

/// The queued jobs of systemd, one per line. With systemd 219, `list-jobs` exits with 1 if there are jobs, so its
/// output counts.
fn queued(programs: &mut dyn Programs) -> Result<String, String> {
    let answer = programs.run(&["systemctl", "--no-legend", "--no-pager", "list-jobs"])?;
    if answer.is_ok() || !answer.out.trim().is_empty() {
        Ok(answer.out)
    } else {
        Err(format!("systemctl list-jobs: {}", answer.summary()))
    }
}

/// Whether the machine goes down and does not start again automatically. If no job says so, a reboot is assumed, and
/// the cluster waits for the node.
fn powers_off(jobs: &str) -> bool {
    POWER_OFF_TARGETS.iter().any(|target| starts(jobs, target))
}

/// Whether a job starts `target`, as in `  812 shutdown.target  start waiting`. A stop job for the target does not shut
/// down the machine.
fn starts(jobs: &str, target: &str) -> bool {
    jobs.lines().any(|line| {
        let mut words = line.split_whitespace().skip_while(|word| *word != target);
        words.next().is_some() && words.next() == Some("start")
    })
}

/// The path of the reboot order.
pub fn wanted(state_dir: &Path) -> PathBuf {
    state_dir.join(WANTED)
}

/// Writes the order to reboot this machine; `reason` is shown to operators.
pub fn order(state_dir: &Path, reason: &str) -> io::Result<()> {
    // The file must be complete when it appears, because it is read at once.
    let text = format!("{}\n", reason.replace('\n', " "));
    write_whole(&wanted(state_dir), text.as_bytes(), 0o644, Durability::PowerCut)
}

/// Why a reboot was not confirmed.
#[derive(Debug, PartialEq, Eq, Error)]
pub enum RebootError {
    #[error("no reboot: {0}")]
    Stays(String),
    /// The machine may still go down.
    #[error(
        "cannot determine whether the machine is rebooting: {0}\n  help: if the machine stays up, check systemctl list-jobs, then try again; kafka-node lock show \
         tells whether this node still holds the maintenance lock"
    )]
    Unknown(String),
}

/// Tells systemd to reboot, and does not wait: with systemd 219, root's `systemctl` without `--no-block` waits until
/// the shutdown kills it. The order of a rolling restart is removed first, so that it is not executed twice. A failure
/// of `systemctl` is no error if systemd reports that the machine is going down.
pub fn reboot(state_dir: &Path, programs: &mut dyn Programs) -> Result<(), RebootError> {
    let order = wanted(state_dir);
    match fs::remove_file(&order) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(RebootError::Stays(format!("cannot remove {}: {error}", order.display())));
        }
        _ => {}
    }
    let Err(error) = programs.stdout_of(&["systemctl", "--no-block", "reboot"]) else { return Ok(()) };
    match going_down(programs) {
        SystemOutcome::GoingDown { .. } => Ok(()),
        SystemOutcome::Staying => Err(RebootError::Stays(error)),
        SystemOutcome::Unknown(reason) => Err(RebootError::Unknown(format!("{error}; {reason}"))),
    }
}

/// The local time for maintenance windows: the day of the week (0 is Monday) and the minute of the day. The time zone
/// is that of `/etc/localtime`, not that of the caller.
pub fn local_time(programs: &mut dyn Programs) -> Result<(u32, u32), String> {
    let output = programs.stdout_of(&["env", "-u", "TZ", "date", "+%u %H %M"])?;
    let numbers: Vec<u32> = output.split_whitespace().filter_map(|word| word.parse().ok()).collect();
    match numbers.as_slice() {
        [day @ 1..=7, hour @ 0..=23, minute @ 0..=59] => Ok((day - 1, hour * 60 + minute)),
        _ => Err(format!("date printed \"{}\"", output.trim())),
    }
}

/// Writes `text` to the screen and the serial console, where older versions of systemd show nothing of STATUS. The group
/// `tty` may write to these devices, but not to `/dev/console`. `StandardOutput=journal+console` would silence systemd there.
pub(crate) fn to_consoles(text: &str) {
    let flags = OFlag::O_NOCTTY | OFlag::O_NONBLOCK;
    for name in fs::read_to_string("/sys/class/tty/console/active").unwrap_or_default().split_whitespace() {
        let console = fs::File::options().write(true).custom_flags(flags.bits()).open(Path::new("/dev").join(name));
        let _ = console.and_then(|mut console| console.write_all(format!("\r\n{text}\r\n").as_bytes()));
    }
}

/// Writes `text` to the terminals of all logged-in users who accept messages. The text goes to stdin, because `wall` of
/// util-linux 2.23 takes an argument for a file name. Blocks for 5 s at most. Success does not mean that a user has
/// read the message.
pub fn wall(text: &str) -> Result<(), String> {
    let programs = SystemPrograms(WALL_LIMIT);
    if !programs.has("wall") {
        return Err("wall is not installed".to_owned());
    }
    let answer = programs.feed(&["wall"], &format!("{}\n", text.trim_end()))?;
    if answer.is_ok() { Ok(()) } else { Err(format!("wall: {}", answer.summary())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::programs::ProgramOutput;

    /// Exit code (`None` if a signal killed the program) and stdout.
    type Output = (Option<i32>, &'static str);

    /// A machine whose programs give these answers. It records the commands.
    struct Machine {
        state: Output,
        jobs: Output,
        /// The answer to all other commands.
        other: Output,
        commands: Vec<String>,
    }

    impl Programs for Machine {
        fn has(&self, name: &str) -> bool {
            name == "systemctl"
        }

        fn run(&mut self, command: &[&str]) -> Result<ProgramOutput, String> {
            self.commands.push(command.join(" "));
            let runs = |what: &str| command.contains(&what);
            let (code, out) = match (runs("is-system-running"), runs("list-jobs")) {
                (true, _) => self.state,
                (_, true) => self.jobs,
                _ => self.other,
            };
            Ok(ProgramOutput { code, out: out.to_owned(), err: String::new() })
        }
    }

    fn machine(state: Output, jobs: Output, other: Output) -> Machine {
        Machine { state, jobs, other, commands: Vec::new() }
    }

    #[test]
    fn what_systemd_says_is_understood_at_every_age_of_the_boot() {
        let ssh = "  91 sshd.service    start waiting\n 101 reboot.target   start waiting\n";
        let queued = "  91 sshd.service    stop  running\n 102 shutdown.target start waiting\n";
        let off = " 101 poweroff.target start waiting\n 102 shutdown.target start running\n";
        let conflict = " 102 shutdown.target stop  waiting\n";
        let stays = Some(SystemOutcome::Staying);
        let (reboots, powers_off) =
            (Some(SystemOutcome::GoingDown { powers_off: false }), Some(SystemOutcome::GoingDown { powers_off: true }));
        for (state, jobs, expected) in [
            ((0, "running\n"), (0, ""), &stays),
            ((1, "degraded\n"), (0, ""), &stays),
            ((1, "maintenance\n"), (0, ""), &stays),
            ((1, "stopping\n"), (0, ""), &reboots),
            ((1, "stopping\n"), (1, ""), &reboots),
            ((1, "stopping\n"), (0, queued), &reboots),
            ((1, "stopping\n"), (0, off), &powers_off),
            ((1, "starting\n"), (0, off), &powers_off),
            ((1, "starting\n"), (0, ssh), &stays),
            ((1, "starting\n"), (0, queued), &reboots),
            ((1, "initializing\n"), (0, queued), &reboots),
            ((1, "starting\n"), (0, conflict), &stays),
            // The exit codes of systemd 219.
            ((1, "starting\n"), (1, queued), &reboots),
            ((1, "stopping\n"), (1, off), &powers_off),
            ((1, "starting\n"), (0, "No jobs running.\n"), &stays),
            ((1, "unknown\n"), (0, ""), &None),
            ((1, ""), (0, ""), &None),
            ((1, "starting"), (1, ""), &None),
        ] {
            let mut machine = machine((Some(state.0), state.1), (Some(jobs.0), jobs.1), (None, ""));
            let known = Some(going_down(&mut machine)).filter(|it| !matches!(it, SystemOutcome::Unknown(_)));
            assert_eq!(known, *expected, "{state:?} {jobs:?}");
        }
    }

    /// Programs that are not installed (`false`), or that do not exit in time (`true`).
    struct Nothing(bool);

    impl Programs for Nothing {
        fn has(&self, _: &str) -> bool {
            self.0
        }

        fn run(&mut self, _: &[&str]) -> Result<ProgramOutput, String> {
            Err("systemctl did not exit in time and was killed".to_owned())
        }
    }

    #[test]
    fn a_machine_without_systemd_stays_and_of_one_that_hangs_nothing_is_known() {
        assert_eq!(going_down(&mut Nothing(false)), SystemOutcome::Staying);
        assert!(matches!(going_down(&mut Nothing(true)), SystemOutcome::Unknown(_)));
    }

    #[test]
    fn an_order_is_one_line_and_is_gone_before_the_reboot() {
        let dir = tempfile::tempdir().expect("a directory");
        order(dir.path(), "roll 7\nof root").expect("left");
        assert_eq!(fs::read_to_string(wanted(dir.path())).expect("there"), "roll 7 of root\n");
        let mut machine = machine((None, ""), (None, ""), (Some(0), ""));
        reboot(dir.path(), &mut machine).expect("asked");
        assert_eq!(machine.commands, ["systemctl --no-block reboot"]);
        assert_eq!(fs::read_dir(dir.path()).expect("a directory").count(), 0);
        reboot(dir.path(), &mut machine).expect("without an order too");
    }

    #[test]
    fn a_systemctl_that_the_shutdown_kills_has_not_failed() {
        let dir = tempfile::tempdir().expect("a directory");
        let ordered =
            |code, state| reboot(dir.path(), &mut machine((Some(1), state), (code, "denied"), (code, "denied")));
        assert_eq!(ordered(None, "stopping"), Ok(()));
        assert_eq!(ordered(Some(1), "stopping"), Ok(()));
        let denied = "systemctl --no-block reboot: exit code 1: denied".to_owned();
        assert_eq!(ordered(Some(1), "running"), Err(RebootError::Stays(denied)));
        let error = ordered(None, "");
        assert!(matches!(&error, Err(RebootError::Unknown(text)) if text.contains("killed by a signal")), "{error:?}");
    }

    #[test]
    fn the_local_time_is_a_day_and_a_minute() {
        let of = |output| local_time(&mut machine((None, ""), (None, ""), (Some(0), output)));
        assert_eq!(of("6 02 30\n"), Ok((5, 150)));
        for output in ["", "0 02 30", "8 02 30", "6 24 00", "6 02 60", "6 02", "Sat 02 30"] {
            assert!(of(output).is_err(), "{output}");
        }
        assert!(local_time(&mut SystemPrograms(SYSTEMD_LIMIT)).is_ok_and(|(day, minute)| day < 7 && minute < 1440));
    }
}
