//! Runs programs with a time limit, and reads what the system's programs report about the clock, systemd and journald.
//!
//! [`Programs`] is a trait, so that tests can replace the programs that change the machine.
//!
//! Effects: runs programs, without a shell.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io::{Read, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, SystemTime};

use super::Fact;
use super::background::{Pending, spawn};
use super::deadline::Deadline;
use super::host::HostRoot;

/// Where system programs are searched, in this order. PATH is ignored, because `sudo` may remove the sbin directories
/// from it.
const DIRECTORIES: [&str; 4] = ["/usr/sbin", "/usr/bin", "/sbin", "/bin"];
/// Maximum output in bytes. The file list of a release has 20,000 bytes, the list of all JVM flags 150,000.
const MOST_OUTPUT: u64 = 4 << 20;
/// Makes `systemctl reboot` reboot the machine. Without this variable, systemd 254 and later restart only user space if
/// /run/nextroot is mounted, and the old kernel keeps running (`systemctl-logind.c`).
const FULL_REBOOT: (&str, &str) = ("SYSTEMCTL_SKIP_AUTO_SOFT_REBOOT", "1");
/// The smallest buffer of a pipe: so much can be written without waiting for the reader.
const PIPE_BYTES: usize = 4096;
/// Interval between two checks whether a program that has closed its outputs has exited.
const PAUSE: Duration = Duration::from_millis(1);
/// How many programs of [`Programs::run_all`] run at the same time. Each `firewall-cmd` is a Python process.
const MOST_AT_ONCE: usize = 6;
/// How long a killed program may take to exit.
const KILL_LIMIT: Duration = Duration::from_secs(1);

/// Exit code and output of a program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProgramOutput {
    /// The exit code; `None` if a signal killed the program.
    pub code: Option<i32>,
    /// Its stdout.
    pub out: String,
    /// Its stderr.
    pub err: String,
}

impl ProgramOutput {
    /// Whether the program exited with 0.
    pub fn is_ok(&self) -> bool {
        self.code == Some(0)
    }

    /// The stdout of `command` if it exited with 0, otherwise how it ended.
    pub(crate) fn into_stdout(self, command: &[&str]) -> Result<String, String> {
        if self.is_ok() { Ok(self.out) } else { Err(format!("{}: {}", command.join(" "), self.summary())) }
    }

    /// How the program ended, with the last lines of its output.
    pub fn summary(&self) -> String {
        let output = if self.err.trim().is_empty() { self.out.trim() } else { self.err.trim() };
        let lines: Vec<&str> = output.lines().collect();
        let end = self.code.map_or_else(|| "killed by a signal".to_owned(), |code| format!("exit code {code}"));
        if lines.is_empty() { end } else { format!("{end}: {}", lines[lines.len().saturating_sub(3)..].join("; ")) }
    }
}

/// Runs `command` until it exits, with `input` on its stdin. Kills the program if it does not exit within `limit`.
///
/// # Errors
/// The program cannot be started, prints too much, or does not exit in time.
pub fn run(command: &mut Command, input: &str, limit: Duration) -> Result<ProgramOutput, String> {
    run_as(&name_of(command), command, input, limit)
}

/// As [`run`], for a Java program that may print more than is kept. Java goes on when its pipe is closed.
pub(crate) fn run_for_beginning(command: &mut Command, limit: Duration) -> Result<ProgramOutput, String> {
    capture(&name_of(command), command, "", limit).map(|(output, _)| output)
}

fn name_of(command: &Command) -> String {
    Path::new(command.get_program()).file_name().unwrap_or_default().display().to_string()
}

/// As [`run`], with this `name` for the program in errors.
pub fn run_as(name: &str, command: &mut Command, input: &str, limit: Duration) -> Result<ProgramOutput, String> {
    let (output, is_cut) = capture(name, command, input, limit)?;
    if is_cut { Err(format!("the output of {name} is too long")) } else { Ok(output) }
}

/// Also returns whether the program has printed more than is kept.
fn capture(name: &str, command: &mut Command, input: &str, limit: Duration) -> Result<(ProgramOutput, bool), String> {
    let deadline = Deadline::after(limit);
    let child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
    let mut child = child.map_err(|error| format!("cannot start {name}: {error}"))?;
    // If the program does not read its input, its exit code shows whether that is an error.
    if let Some(mut stdin) = child.stdin.take() {
        let input = input.to_owned();
        let fits = input.len() <= PIPE_BYTES;
        let mut write = move || drop(stdin.write_all(input.as_bytes()));
        if fits { write() } else { drop(spawn(write)) }
    }
    let (out, err) = (output(child.stdout.take()), output(child.stderr.take()));
    let [out, err] = [out, err].map(|output| output.wait(deadline).unwrap_or_default());
    let code = loop {
        match child.try_wait() {
            Ok(Some(status)) => break status.code(),
            Ok(None) if !deadline.is_over() => thread::sleep(PAUSE),
            Ok(None) | Err(_) => {
                let _ = child.kill();
                // A program that waits for a hung disk survives SIGKILL.
                spawn(move || child.wait()).wait(Deadline::after(KILL_LIMIT));
                return Err(format!("{name} did not exit in time and was killed"));
            }
        }
    };
    let is_cut = out.len().max(err.len()) as u64 > MOST_OUTPUT;
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    Ok((ProgramOutput { code, out: text(out), err: text(err) }, is_cut))
}

/// Reads until the end of the output, or until `MOST_OUTPUT` is exceeded. Then the pipe is closed, and SIGPIPE kills
/// the program when it writes again.
fn output(stream: Option<impl Read + Send + 'static>) -> Pending<Vec<u8>> {
    spawn(move || {
        let mut bytes = Vec::new();
        // If reading fails, the output up to then is still returned.
        let _ = stream.map(|stream| stream.take(MOST_OUTPUT + 1).read_to_end(&mut bytes));
        bytes
    })
}

/// One word of a shell's command line.
pub(crate) fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_=+./:,@%".contains(c);
    match !word.is_empty() && word.chars().all(plain) {
        true => word.to_owned(),
        false => format!("'{}'", word.replace('\'', "'\\''")),
    }
}

/// Runs the programs of the system.
pub trait Programs {
    /// Whether the program is installed.
    fn has(&self, name: &str) -> bool;

    /// Runs a program until it exits. The first word is its name.
    ///
    /// # Errors
    /// The program is not installed, or an error of [`run`].
    fn run(&mut self, command: &[&str]) -> Result<ProgramOutput, String>;

    /// Like [`Programs::run`], but every exit code except 0 is an error too. Returns stdout.
    ///
    /// # Errors
    /// An error of [`Programs::run`], or how the program ended.
    fn stdout_of(&mut self, command: &[&str]) -> Result<String, String> {
        self.run(command)?.into_stdout(command)
    }

    /// Runs programs that change nothing, possibly at the same time. Returns the results in the same order.
    fn run_all(&mut self, commands: &[Vec<&str>]) -> Vec<Result<ProgramOutput, String>> {
        commands.iter().map(|command| self.run(command)).collect()
    }
}

/// Runs the system's own programs from the system's directories, with a fixed environment and this time limit for each.
#[derive(Clone, Copy, Debug)]
pub struct SystemPrograms(pub Duration);

impl Programs for SystemPrograms {
    fn has(&self, name: &str) -> bool {
        find(name).is_some()
    }

    fn run(&mut self, command: &[&str]) -> Result<ProgramOutput, String> {
        self.feed(command, "")
    }

    fn run_all(&mut self, commands: &[Vec<&str>]) -> Vec<Result<ProgramOutput, String>> {
        let (system, mut results) = (*self, Vec::new());
        for batch in commands.chunks(MOST_AT_ONCE) {
            let start = |command: &Vec<&str>| {
                let command: Vec<String> = command.iter().map(|word| (*word).to_owned()).collect();
                spawn(move || system.feed(&Vec::from_iter(command.iter().map(String::as_str)), ""))
            };
            let running: Vec<_> = batch.iter().map(start).collect();
            let deadline = Deadline::after(system.0 + 2 * KILL_LIMIT);
            let late = || Err("a program did not exit in time".to_owned());
            results.extend(running.into_iter().map(|pending| pending.wait(deadline).unwrap_or_else(late)));
        }
        results
    }
}

impl SystemPrograms {
    /// Like [`Programs::run`], with `input`, a few lines, on the program's stdin.
    ///
    /// # Errors
    /// The errors of [`Programs::run`].
    pub fn feed(self, command: &[&str], input: &str) -> Result<ProgramOutput, String> {
        let (name, arguments) = command.split_first().ok_or("no program is named")?;
        let program = find(name).ok_or_else(|| format!("{name} is not installed in {}", DIRECTORIES.join(", ")))?;
        let mut command = Command::new(program);
        command.args(arguments).current_dir("/").env_clear();
        command.envs([("PATH", DIRECTORIES.join(":").as_str()), ("LC_ALL", "C"), ("TZ", "UTC"), FULL_REBOOT]);
        run(&mut command, input, self.0)
    }
}

/// The path of a system program.
pub(crate) fn find(name: &str) -> Option<PathBuf> {
    DIRECTORIES.iter().map(|directory| PathBuf::from(directory).join(name)).find(|path| path.is_file())
}

/// The version of the installed systemd; `None` if systemd is not installed or does not print its version.
pub fn systemd_version(programs: &mut dyn Programs) -> Option<u32> {
    if !programs.has("systemctl") {
        return None;
    }
    // The output begins with "systemd 219" or "systemd 252 (252-38.el9)".
    programs.stdout_of(&["systemctl", "--version"]).ok()?.split_whitespace().nth(1)?.parse().ok()
}

/// systemd-timesyncd creates this file once it has synchronized the clock, in versions later than 219.
const SYNCHRONIZED: &str = "/run/systemd/timesync/synchronized";

/// Whether a time service synchronizes the clock.
///
/// # Errors
/// Why this is not known, for example because a container has no D-Bus.
pub fn clock_synchronized(root: &HostRoot, programs: &mut dyn Programs) -> Fact<bool> {
    if root.at(SYNCHRONIZED).exists() {
        return Ok(true);
    }
    is_synchronized(&programs.stdout_of(&["timedatectl"])?).ok_or_else(|| "timedatectl does not show it".to_owned())
}

/// Parses `NTP synchronized: yes` of systemd 219, or `System clock synchronized: yes` of later versions. The kernel
/// reports this for any time service.
fn is_synchronized(output: &str) -> Option<bool> {
    let value = output.lines().find_map(|line| line.split_once("synchronized:").map(|(_, value)| value.trim()))?;
    // The value is n/a if the kernel does not know.
    ["yes", "no"].contains(&value).then_some(value == "yes")
}

/// When the running journald was started, converted to the current system clock; `None` if systemd does not report it.
/// The start of the supervisor waits for this query.
pub fn journald_since() -> Option<SystemTime> {
    let uptime = nix::time::clock_gettime(nix::time::ClockId::CLOCK_MONOTONIC).ok()?;
    let property = "--property=ExecMainStartTimestampMonotonic";
    let command = ["systemctl", "show", property, "systemd-journald.service"];
    let started = monotonic(&SystemPrograms(Duration::from_secs(2)).stdout_of(&command).ok()?)?;
    SystemTime::now().checked_sub(Duration::from(uptime).checked_sub(started)?)
}

/// The start time on the machine's monotonic clock. systemd prints 0 for a service that never started.
fn monotonic(output: &str) -> Option<Duration> {
    let micros = output.trim().strip_prefix("ExecMainStartTimestampMonotonic=")?.parse().ok()?;
    Some(Duration::from_micros(micros)).filter(|time| !time.is_zero())
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: Duration = Duration::from_secs(60);

    #[test]
    fn a_program_is_run_with_an_environment_of_ours_and_its_end_is_told() {
        let mut system = SystemPrograms(LONG);
        let answer = system.run(&["env"]).expect("env is there");
        let mut lines: Vec<&str> = answer.out.lines().collect();
        lines.sort_unstable();
        let path = "PATH=/usr/sbin:/usr/bin:/sbin:/bin";
        assert_eq!(lines, ["LC_ALL=C", path, "SYSTEMCTL_SKIP_AUTO_SOFT_REBOOT=1", "TZ=UTC"]);
        let answer = system.run(&["ls", "/there is no such file"]).expect("ls is there");
        assert!(!answer.is_ok() && answer.summary().contains("No such file"), "{}", answer.summary());
        assert!(system.run(&["no-such-program"]).is_err());
        assert!(!system.has("no-such-program") && system.has("tar"));
    }

    #[test]
    fn a_program_gets_its_words_and_their_end() {
        let answer = SystemPrograms(LONG).feed(&["cat"], "two\nlines\n").expect("cat is there");
        assert_eq!((answer.out.as_str(), answer.is_ok()), ("two\nlines\n", true));
        assert!(SystemPrograms(LONG).feed(&["true"], "unheard").expect("true is there").is_ok());
        let long = "x".repeat(1 << 20);
        assert!(SystemPrograms(LONG).feed(&["cat"], &long).is_ok_and(|answer| answer.out == long));
        assert!(SystemPrograms(Duration::from_millis(200)).feed(&["sleep", "600"], &long).is_err());
    }

    #[test]
    fn a_program_that_says_too_much_or_does_not_end_is_ended() {
        let error = SystemPrograms(LONG).run(&["yes"]).expect_err("it never ends");
        assert!(error.contains("is too long"), "{error}");
        for script in ["exec sleep 600", "exec sleep 600 >&- 2>&-"] {
            let error =
                SystemPrograms(Duration::from_millis(200)).run(&["sh", "-c", script]).expect_err("it does not end");
            assert_eq!(error, "sh did not exit in time and was killed", "{script}");
        }
    }

    #[test]
    fn both_outputs_are_read_and_a_program_that_says_much_can_still_end() {
        let answer = SystemPrograms(LONG).run(&["sh", "-c", "echo out; echo err >&2; exit 3"]).expect("it runs");
        assert_eq!(answer, ProgramOutput { code: Some(3), out: "out\n".to_owned(), err: "err\n".to_owned() });
        let answer = SystemPrograms(LONG).run(&["head", "-c", "3000000", "/dev/zero"]).expect("it runs");
        assert_eq!((answer.code, answer.out.len()), (Some(0), 3_000_000));
    }

    #[test]
    fn both_wordings_of_timedatectl_are_understood() {
        let old = "      Local time: Sun\n     NTP enabled: yes\nNTP synchronized: no\n RTC in local TZ: no\n";
        let new = "               Local time: Sun\nSystem clock synchronized: yes\n              NTP service: active\n";
        assert_eq!([is_synchronized(old), is_synchronized(new)], [Some(false), Some(true)]);
        assert_eq!([is_synchronized("NTP synchronized: n/a"), is_synchronized("")], [None, None]);
    }

    #[test]
    fn the_start_is_in_microseconds_and_never_is_none() {
        assert_eq!(monotonic("ExecMainStartTimestampMonotonic=1500000\n"), Some(Duration::from_millis(1500)));
        for none in ["ExecMainStartTimestampMonotonic=0\n", "ExecMainStartTimestampMonotonic=\n", ""] {
            assert_eq!(monotonic(none), None, "{none:?}");
        }
    }
}
