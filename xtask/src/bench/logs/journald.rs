//! A separate systemd-journald, and the senders to it: plain lines to its stdout stream, as any service writes them;
//! native datagrams with one field, and with the fields that kafka-node sends; and kafka-node's own code. All send the
//! same messages, and none are folded.
//!
//! This journald runs in a mount namespace with its own `/run` and `/var/log`, without rate limits, and with its
//! journal in memory. It is a single process (unshare executes the shell, the shell executes journald), so stopping its
//! pid is enough; the mounts vanish with it.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};

use super::{Form, Records, number_in, run_listener, write_fast};
use crate::files;
use crate::process;
use crate::task::{check_interrupt, wait};

const PROGRAM: &str = "/usr/lib/systemd/systemd-journald";
/// The maximum time for journald to create its sockets, and to read all records. It has read everything when it has
/// used no CPU for the time `IDLE`.
const TIMEOUT: Duration = Duration::from_secs(60);
const IDLE: Duration = Duration::from_millis(100);
/// The header of a stdout stream: identifier, unit, priority, no level prefixes, no forwarding.
const STREAM_HEADER: &[u8] = b"bench\n\n6\n0\n0\n0\n0\n";
/// The shell script that prepares the namespace and executes journald, which is `$0`. The rate limit has one name in
/// systemd 219 and another in later versions; the script sets both.
const SCRIPT: &str = r#"
mount -t tmpfs -o size=3g,mode=755 tmpfs /run
mount -t tmpfs -o size=64m,mode=755 tmpfs /var/log
mkdir -p /run/systemd/journal /run/systemd/journald.conf.d /run/log/journal
printf '%s\n' '[Journal]' Storage=volatile RateLimitInterval=0 RateLimitIntervalSec=0 RateLimitBurst=0 RuntimeMaxUse=2G \
    RuntimeKeepFree=1M ReadKMsg=no Audit= ForwardToSyslog=no ForwardToKMsg=no ForwardToConsole=no ForwardToWall=no \
    > /run/systemd/journald.conf.d/zz-bench.conf
exec "$0"
"#;

/// The programs that send records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sender {
    /// kafka-node's own code, starting from a JVM's pipe.
    Ours,
    /// A program whose stdout is connected to the journal.
    Stdout,
    /// A native sender with one field.
    Bare,
    /// A native sender with the same fields as kafka-node.
    SameFields,
}

impl Sender {
    /// Sends this many records to a new journald. Returns the records per second that arrived, and a text with details.
    pub fn send(self, dir: &Path, program: &Path, count: u64) -> Result<(f64, String)> {
        let journald = Journald::start(dir)?;
        journald.settled()?;
        let (before, begun) = (journald.cpu(), Instant::now());
        let report = match self {
            Sender::Ours => {
                let mut command = journald.command(program);
                command.args(["--journal", "--paced"]);
                let records = Records::new(Form::Framed, false);
                Some(run_listener(command, Stdio::inherit(), |pipe| write_fast(pipe, &records, count))?.1)
            }
            Sender::Stdout => {
                let mut stream = UnixStream::connect(journald.inside("stdout"))?;
                stream.write_all(STREAM_HEADER)?;
                // One write per record, like the line-buffered stdout of a service.
                Records::new(Form::Stock, false).each(count, |record| Ok(stream.write_all(record)?))?;
                None
            }
            Sender::Bare | Sender::SameFields => {
                let form = if self == Sender::Bare { Form::Native } else { Form::Fields };
                let socket = UnixDatagram::unbound()?;
                socket.connect(journald.inside("socket"))?;
                Records::new(form, false).each(count, |record| Ok(socket.send(record).map(|_| ())?))?;
                None
            }
        };
        let idle = journald.settled()?;
        // Do not count the time of the exec, nor the time in which journald was already idle.
        let took = match &report {
            Some(report) => Duration::from_micros(report.of("wall_us")),
            None => begun.elapsed().saturating_sub(idle),
        };
        let cpu = journald.cpu().saturating_sub(before).as_secs_f64() * 1e6;
        let (arrived, twice) = journald.arrived(count)?;
        let ours = report.map(|report| format!(", kafka-node {:.1}; {}", report.each("cpu_us"), report.account(count)));
        let note = format!(
            "arrived {arrived} of {count}, {twice} twice; journald {:.1} us CPU each{}",
            cpu / arrived.max(1) as f64,
            ours.unwrap_or_default()
        );
        Ok((arrived as f64 / took.as_secs_f64().max(f64::EPSILON), note))
    }
}

/// The running journald.
struct Journald {
    child: Child,
}

impl Journald {
    /// Starts a journald with an empty journal, and waits until its sockets exist.
    fn start(dir: &Path) -> Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--propagation", "private", "--", "/bin/sh", "-ec", SCRIPT, PROGRAM]);
        let log = dir.join("journald.log");
        let mut journald = Self { child: process::spawn_into(&mut command, files::create(&log)?)? };
        let started = wait(TIMEOUT, "journald's sockets", || {
            if let Some(status) = journald.child.try_wait()? {
                bail!("it exited ({status}); it needs root");
            }
            // The shell has executed journald, so the mounts are done.
            let itself =
                process::stat(journald.child.id()).is_some_and(|stat| stat.comm.starts_with("systemd-journal"));
            Ok((itself && ["socket", "stdout"].iter().all(|name| journald.inside(name).exists())).then_some(()))
        });
        started
            .with_context(|| format!("start a journald in a mount namespace\n{}", process::last_lines(&log, 0, 5)))?;
        Ok(journald)
    }

    /// The CPU time that journald has used.
    fn cpu(&self) -> Duration {
        process::cpu_time(self.child.id())
    }

    /// The path of one of its sockets, as seen from outside the namespace.
    fn inside(&self, socket: &str) -> PathBuf {
        PathBuf::from(format!("/proc/{}/root/run/systemd/journal/{socket}", self.child.id()))
    }

    /// A command that runs in the namespace of this journald, where the sockets have their usual paths.
    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new("nsenter");
        command.arg(format!("--mount=/proc/{}/ns/mnt", self.child.id())).arg("--").arg(program);
        command
    }

    /// Waits until journald uses no more CPU. Returns how long it had already been idle.
    fn settled(&self) -> Result<Duration> {
        let begun = Instant::now();
        let (mut spent, mut since) = (self.cpu(), Instant::now());
        while since.elapsed() < IDLE && begun.elapsed() < TIMEOUT {
            check_interrupt()?;
            std::thread::sleep(IDLE / 20);
            let now = self.cpu();
            if now != spent {
                (spent, since) = (now, Instant::now());
            }
        }
        Ok(since.elapsed())
    }

    /// Counts the records in the journal with a number below `count`, and the duplicates.
    fn arrived(&self, count: u64) -> Result<(u64, u64)> {
        let mut command = self.command(Path::new("journalctl"));
        command.args(["--quiet", "--no-pager", "--output=cat"]);
        let mut reading = process::spawn(command.stdout(Stdio::piped()))?;
        let mut seen = vec![0_u64; usize::try_from(count).unwrap_or(0)];
        for line in reading.stdout.take().into_iter().flat_map(|out| BufReader::new(out).split(b'\n')) {
            if let Some(seen) = number_in(&line?).and_then(|number| seen.get_mut(number)) {
                *seen += 1;
            }
        }
        let status = process::wait(&mut reading)?;
        let once = seen.iter().filter(|times| **times > 0).count() as u64;
        let twice = seen.iter().sum::<u64>() - once;
        ensure!(status.success(), "read the journal: {status}");
        Ok((once, twice))
    }
}

impl Drop for Journald {
    fn drop(&mut self) {
        process::stop(&mut self.child);
    }
}
