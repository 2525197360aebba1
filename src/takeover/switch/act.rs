//! The effects of `kafka-node takeover`: stops and starts the old services that have no unit, writes drop-ins, and stores
//! a record of how the services ran.
//!
//! Effects: runs system programs, reads `/proc`, sends signals, starts JVMs that keep running after this command, and
//! writes drop-ins and one file in `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File, OpenOptions};
use std::io::ErrorKind;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::Duration;

use nix::fcntl::OFlag;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};

use crate::config::Config;
use crate::machine::atomic_write::{Durability, write_as_caller};
use crate::machine::capped;
use crate::machine::deadline::Deadline;
use crate::machine::node_lock::{TAKEOVER_RECORD, remove_file};
use crate::machine::proc::is_running;
use crate::machine::programs::{Programs, SystemPrograms};
use crate::setup::own_program;
use crate::takeover::running::readable_jvms;
use crate::takeover::service::{Jvm, OldService};
use crate::takeover::steps::Executor;

/// Only root may read the record: the environment variables and options of a JVM may contain secrets.
const MODE: u32 = 0o600;
/// Timeout of a program. The slowest one is `systemctl stop`, and systemd kills the unit after 30 minutes at most.
const PROGRAM: Duration = Duration::from_secs(30 * 60);
/// The polling interval while a JVM shuts down. It is short because the node is down during this time.
const PAUSE: Duration = Duration::from_millis(20);

/// The real machine. Tests of the steps use a simulated one.
#[derive(Clone, Debug)]
pub struct Machine {
    /// How long a JVM may take to exit.
    grace: Duration,
    /// The words that replace `kafka-node` in a step.
    kafka_node: Vec<String>,
}

impl Machine {
    pub fn of(config: &Config) -> Machine {
        // Without a package, this program is not among those of the system. A step runs in `/` and without this
        // command's options and environment, so it must be given the configuration and the node.
        let file = config.origin.paths().next().unwrap_or_default();
        let file = std::path::absolute(file).unwrap_or_else(|_| file.into());
        let [program, file] = [own_program(), file].map(|path| path.display().to_string());
        let kafka_node = vec![program, format!("--config={file}"), format!("--node={}", config.this_node().name)];
        Machine { grace: config.stop.grace, kafka_node }
    }
}

/// The pid of an old service if it runs, even if it was restarted since the record was written.
fn running_pid(jvm: &Jvm) -> Option<i32> {
    let same = |other: &Jvm| (other.role, &other.properties) == (jvm.role, &jvm.properties);
    readable_jvms(Path::new("/")).into_iter().find(same).map(|jvm| jvm.pid)
}

impl Executor for Machine {
    fn run(&mut self, command: &[String]) -> Result<(), String> {
        let command = match command {
            [name, arguments @ ..] if name == "kafka-node" => [&self.kafka_node[..], arguments].concat(),
            _ => command.to_vec(),
        };
        let command: Vec<&str> = command.iter().map(String::as_str).collect();
        let mut answer = SystemPrograms(PROGRAM).run(&command)?;
        if answer.code.is_none() {
            // Ctrl-C in the terminal also kills systemctl, but systemd continues the job. So run systemctl again to
            // wait for the job.
            answer = SystemPrograms(PROGRAM).run(&command)?;
        }
        if answer.is_ok() { Ok(()) } else { Err(format!("{}: {}", command.join(" "), answer.summary())) }
    }

    fn set_drop_in(&mut self, path: &Path, text: Option<&str>) -> Result<(), String> {
        let directory = path.parent().unwrap_or(path);
        let Some(text) = text else {
            remove_file(path).map_err(|error| format!("cannot remove {}: {error}", path.display()))?;
            // It stays if it has other drop-ins.
            let _ = fs::remove_dir(directory);
            return Ok(());
        };
        let create = || {
            fs::create_dir(directory).and_then(|()| fs::set_permissions(directory, fs::Permissions::from_mode(0o755)))
        };
        let written = if directory.is_dir() { Ok(()) } else { create() };
        let written = written.and_then(|()| write_as_caller(path, text.as_bytes(), 0o644, Durability::PowerCut));
        written.map_err(|error| format!("cannot write {}: {error}", path.display()))
    }

    fn stop_jvm(&mut self, jvm: &Jvm) -> Result<(), String> {
        let Some(pid) = running_pid(jvm) else { return Ok(()) };
        // Ignore an error: the JVM may have exited in the meantime.
        let _ = kill(Pid::from_raw(pid), Signal::SIGTERM);
        let until = Deadline::after(self.grace);
        while is_running(pid) {
            if until.is_over() {
                return Err(format!(
                    "{} (pid {pid}) is still running {} s after SIGTERM: wait until it has exited, then repeat this command",
                    jvm.role,
                    self.grace.as_secs()
                ));
            }
            sleep(PAUSE);
        }
        Ok(())
    }

    fn start_jvm(&mut self, jvm: &Jvm) -> Result<(), String> {
        if running_pid(jvm).is_some() {
            return Ok(());
        }
        let describe = |error: std::io::Error| format!("cannot start {}: {error}", jvm.role);
        // Append to the file to which the JVM wrote before. If its output was a pipe or a terminal, that no longer
        // exists.
        let output = || match OpenOptions::new().append(true).open(&jvm.output) {
            Ok(file) => Stdio::from(file),
            Err(_) => Stdio::null(),
        };
        let previous_limit = getrlimit(Resource::RLIMIT_NOFILE);
        // If even root cannot raise the limit, the JVM still gets the limit of this process.
        let _ = setrlimit(Resource::RLIMIT_NOFILE, jvm.open_files, jvm.open_files);
        let started = Command::new(&jvm.program)
            .args(jvm.arguments())
            .env_clear()
            .envs(&jvm.environment)
            .current_dir(&jvm.directory)
            .uid(jvm.uid)
            .gid(jvm.gid)
            // Ctrl-C in the terminal must not reach the JVM.
            .process_group(0)
            .stdin(Stdio::null())
            .stdout(output())
            .stderr(output())
            .spawn();
        if let Ok((soft, hard)) = previous_limit {
            let _ = setrlimit(Resource::RLIMIT_NOFILE, soft, hard);
        }
        started.map(drop).map_err(describe)
    }
}

/// Stores how the old services run, before the takeover changes anything.
///
/// # Errors
/// The path and the reason why it cannot be written.
pub fn write_record(state_dir: &Path, old: &[OldService]) -> Result<(), String> {
    let path = state_dir.join(TAKEOVER_RECORD);
    let text = serde_json::to_vec_pretty(old).unwrap_or_default();
    write_as_caller(&path, &text, MODE, Durability::PowerCut)
        .map_err(|error| format!("cannot write {}: {error}", path.display()))
}

/// Returns how the old services ran before the takeover; empty if there was no takeover.
///
/// # Errors
/// The record cannot be read or cannot be trusted. Root starts the programs in the record, but its directory belongs to
/// the user of kafka-node. So the file must belong to root, and only root may write to it.
pub fn read_record(state_dir: &Path) -> Result<Vec<OldService>, String> {
    let path = state_dir.join(TAKEOVER_RECORD);
    let describe = |error: std::io::Error| format!("cannot read {}: {error}", path.display());
    let file = match File::options().read(true).custom_flags(OFlag::O_NOFOLLOW.bits()).open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        file => file.map_err(describe)?,
    };
    let meta = file.metadata().map_err(describe)?;
    if meta.uid() != geteuid().as_raw() || meta.mode() & 0o022 != 0 {
        let (path, owner, mode) = (path.display(), meta.uid(), meta.mode() & 0o777);
        return Err(format!(
            "{path} was not written by kafka-node takeover: its owner is uid {owner}, and its mode is {mode:o}. takeover --back runs the commands in this file as root: if you trust them, chown root and chmod 600 the file"
        ));
    }
    let text = capped::read_opened(&file, capped::LONG).map_err(describe)?;
    serde_json::from_slice(&text).map_err(|error| format!("cannot read {}: {error}", path.display()))
}

/// Deletes the record, because the old services run again.
///
/// # Errors
/// The path and the reason why it cannot be deleted.
pub fn delete_record(state_dir: &Path) -> Result<(), String> {
    let path = state_dir.join(TAKEOVER_RECORD);
    fs::remove_file(&path).map_err(|error| format!("cannot delete {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::takeover::command::recognized;

    /// A shell with the name `java`. It prints a variable and its working directory, and exits on SIGTERM.
    fn jvm(dir: &Path) -> Jvm {
        let script = "echo $WORD $(pwd); trap 'exit 0' TERM; while :; do sleep 0.05; done";
        symlink("/bin/sh", dir.join("java")).expect("a link");
        let java = dir.join("java").display().to_string();
        let command = [&java, "-c", script, "kafka.Kafka", "server.properties"].map(str::to_owned);
        let variables = [("WORD", "heard"), ("PATH", "/usr/bin:/bin")];
        let variables: BTreeMap<_, _> = variables.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let jvm = recognized(&command, dir, variables, &mut |_| None).expect("a broker");
        let output = dir.join("kafka.out");
        fs::write(&output, "before\n").expect("written");
        let (uid, gid) = (geteuid().as_raw(), nix::unistd::getegid().as_raw());
        // Do not use a lower limit: for a moment, it would apply to all tests in this process.
        let (_, open_files) = getrlimit(Resource::RLIMIT_NOFILE).expect("a limit");
        Jvm { uid, gid, open_files, output, ..jvm }
    }

    #[test]
    fn a_jvm_that_no_unit_keeps_starts_as_it_ran_and_ends() {
        let dir = tempfile::tempdir().expect("a directory");
        let real = fs::canonicalize(dir.path()).expect("it is there");
        let jvm = jvm(&real);
        let mut machine = Machine { grace: Duration::from_secs(60), kafka_node: Vec::new() };
        machine.start_jvm(&jvm).expect("started");
        let until = Deadline::after(Duration::from_secs(60));
        let expected = format!("before\nheard {}\n", real.display());
        while fs::read_to_string(&jvm.output).expect("text") != expected {
            assert!(!until.is_over(), "{:?}", fs::read_to_string(&jvm.output));
            sleep(PAUSE);
        }
        let pid = running_pid(&jvm).expect("alive");
        machine.start_jvm(&jvm).expect("it runs already");
        assert_eq!(running_pid(&jvm), Some(pid), "a second one was started");
        machine.stop_jvm(&jvm).expect("ended");
        assert_eq!(running_pid(&jvm), None);
        machine.stop_jvm(&jvm).expect("it has ended already");
    }

    #[test]
    fn the_record_is_believed_only_where_nobody_else_could_write_it() {
        let dir = tempfile::tempdir().expect("a directory");
        assert_eq!(read_record(dir.path()), Ok(Vec::new()));
        let old =
            [OldService { jvm: jvm(dir.path()), enable: Some("kafka.service".to_owned()), data: vec![], ties: None }];
        write_record(dir.path(), &old).expect("written");
        assert_eq!(read_record(dir.path()).as_deref(), Ok(&old[..]));
        let text = fs::read_to_string(dir.path().join(TAKEOVER_RECORD)).expect("text");
        assert!(text.contains("\"keeper\": \"Nobody\""), "other versions cannot read {text}");
        let path = dir.path().join(TAKEOVER_RECORD);
        fs::set_permissions(&path, fs::Permissions::from_mode(0o620)).expect("opened");
        assert!(read_record(dir.path()).is_err_and(|error| error.contains("was not written by")));
        fs::rename(&path, dir.path().join("other")).expect("renamed");
        symlink(dir.path().join("other"), &path).expect("a link");
        assert!(read_record(dir.path()).is_err());
        delete_record(dir.path()).expect("removed");
        assert_eq!(read_record(dir.path()), Ok(Vec::new()));
    }
}
