//! What every task uses: paths, progress messages with a timestamp, interruption by signals, and waiting for a
//! condition. Errors are text for the user; no code depends on their kind.

use std::env;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, bail, ensure};
use clap::ValueEnum;
use nix::libc::{SIGHUP, SIGINT, SIGTERM};

use crate::files;

/// The Kafka release that the demo, the tests and the benchmarks run by default.
pub const KAFKA: &str = "2.6.0";
/// The newest tested Kafka 3 release, which still supports ZooKeeper.
pub const KAFKA_3: &str = "3.9.1";
/// The newest tested release. Kafka 4 has no ZooKeeper.
pub const KAFKA_4: &str = "4.4.0";
/// The interval between two checks of a waiting loop.
pub const POLL: Duration = Duration::from_millis(25);

static INTERRUPTED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// The paths of a task, and its start time.
#[derive(Debug)]
pub struct Task {
    pub root: PathBuf,
    /// Cargo's target directory. It is derived from the path of this program, so it is right however the user set it.
    pub target: PathBuf,
    /// Downloads, logs of child processes, and the directories of demos and benchmarks.
    pub cache: PathBuf,
    pub installs: Installs,
    begun: Instant,
}

/// What a task does about a missing program or Rust library. Every task may download into the cache.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Installs {
    /// It runs the package manager or rustup.
    WhatIsMissing,
    /// It fails, and names the command that installs it.
    Nothing,
}

impl Task {
    /// Finds the paths and starts the clock. SIGINT, SIGTERM and SIGHUP no longer kill the process: the task ends at
    /// its next wait, so that it can stop the processes that it started.
    pub fn begin(installs: Installs) -> Result<Self> {
        for signal in [SIGINT, SIGTERM, SIGHUP] {
            signal_hook::flag::register(signal, Arc::clone(&INTERRUPTED))?;
        }
        let manifest = env::var_os("CARGO_MANIFEST_DIR").unwrap_or_else(|| env!("CARGO_MANIFEST_DIR").into());
        let program = env::current_exe().context("find this program's own path")?;
        let above = |path: &Path, levels| path.ancestors().nth(levels).map_or_else(PathBuf::new, Path::to_path_buf);
        let cache = cache_from(|name| env::var_os(name).map(PathBuf::from))?;
        files::make_dir(&cache)?;
        let cache = cache.canonicalize()?;
        let (root, target) = (above(Path::new(&manifest), 1), above(&program, 2));
        Ok(Self { root, target, cache, installs, begun: Instant::now() })
    }

    /// Prints one line with the time since the task started.
    pub fn print(&self, words: impl AsRef<str>) {
        let mut out = std::io::stdout().lock();
        // If stdout is closed (`| head`), continue: nodes must not stay running because a message could not be printed.
        let _ = writeln!(out, "[{:>6.1} s] {}", self.begun.elapsed().as_secs_f64(), words.as_ref());
        let _ = out.flush();
    }

    /// Converts milliseconds since 1970 to seconds since the task started, as shown before each message.
    pub fn at(&self, moment: u64) -> f64 {
        self.begun.elapsed().as_secs_f64() - Duration::from_millis(now().saturating_sub(moment)).as_secs_f64()
    }

    /// The path of a log file in the cache, for the output of child processes.
    pub fn log(&self, name: &str) -> PathBuf {
        self.cache.join("logs").join(format!("{name}.log"))
    }
}

/// `$KAFKA_NODE_CACHE`, else `$XDG_CACHE_HOME/kafka-node`, else `~/.cache/kafka-node`. An empty or relative value
/// counts as unset, as the XDG specification says.
fn cache_from(var: impl Fn(&str) -> Option<PathBuf>) -> Result<PathBuf> {
    let set = |name: &str| var(name).filter(|path| path.is_absolute());
    set("KAFKA_NODE_CACHE")
        .or_else(|| set("XDG_CACHE_HOME").map(|dir| dir.join("kafka-node")))
        .or_else(|| set("HOME").map(|dir| dir.join(".cache/kafka-node")))
        .context(
            "there is no directory for the cache: set KAFKA_NODE_CACHE to an absolute path (HOME is not set either)",
        )
}

/// Fails after the task received SIGINT, SIGTERM or SIGHUP.
pub fn check_interrupt() -> Result<()> {
    ensure!(!INTERRUPTED.load(Ordering::Relaxed), "interrupted");
    Ok(())
}

/// Calls `look` until it returns a value. An error from `look` ends the wait, and so does an interrupt.
pub fn wait<T>(limit: Duration, what: &str, mut look: impl FnMut() -> Result<Option<T>>) -> Result<T> {
    let mut found = None;
    time_until(Instant::now(), limit, || {
        found = look()?;
        Ok(found.is_some())
    })?;
    found.with_context(|| format!("waited {} for {what}", seconds(limit)))
}

/// Like [`wait`], but an error from `look` only means "not yet". The failure shows the last error.
pub fn wait_until<T>(limit: Instant, what: &str, mut look: impl FnMut() -> Result<T>) -> Result<T> {
    let begun = Instant::now();
    loop {
        match look() {
            Ok(found) => return Ok(found),
            Err(seen) if Instant::now() >= limit => {
                bail!("waited {} for {what}; last seen: {seen:#}", seconds(begun.elapsed()))
            }
            // Most of these checks start a process, so check less often, and even less in a long wait.
            Err(_) => sleep((begun.elapsed() / 30).clamp(POLL * 8, POLL * 60))?,
        }
    }
}

/// Waits until a condition is true, and returns the time since `begun`. Returns `None` if the limit passes first.
pub fn time_until(
    begun: Instant,
    limit: Duration,
    mut is_so: impl FnMut() -> Result<bool>,
) -> Result<Option<Duration>> {
    while begun.elapsed() < limit {
        if is_so()? {
            return Ok(Some(begun.elapsed()));
        }
        sleep(POLL)?;
    }
    Ok(None)
}

/// Sleeps, but returns early with an error when the task is interrupted.
pub fn sleep(time: Duration) -> Result<()> {
    let end = Instant::now() + time;
    while Instant::now() < end {
        check_interrupt()?;
        std::thread::sleep(POLL.min(end.saturating_duration_since(Instant::now())));
    }
    Ok(())
}

/// Calls `again` at this interval on another thread while `work` runs.
pub fn with_background<T>(every: Duration, mut again: impl FnMut() + Send, work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        // Dropping this sender ends the thread, also after a panic.
        let (_working, over) = mpsc::channel::<()>();
        scope.spawn(move || {
            while over.recv_timeout(every) == Err(RecvTimeoutError::Timeout) {
                again();
            }
        });
        work()
    })
}

/// Seconds with one decimal, as in every summary.
pub fn seconds(time: Duration) -> String {
    format!("{:.1} s", time.as_secs_f64())
}

/// Milliseconds since 1970, the unit of Kafka's own tools.
pub fn now() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// The name of a value on the command line.
pub fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map(|value| value.get_name().to_owned()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_cache_is_where_the_environment_says() {
        for (vars, expected) in [
            (&[("KAFKA_NODE_CACHE", "/c"), ("XDG_CACHE_HOME", "/x"), ("HOME", "/h")][..], Some("/c")),
            (&[("XDG_CACHE_HOME", "/x"), ("HOME", "/h")], Some("/x/kafka-node")),
            (&[("KAFKA_NODE_CACHE", ""), ("XDG_CACHE_HOME", "relative"), ("HOME", "/h")], Some("/h/.cache/kafka-node")),
            (&[], None),
        ] {
            let found = cache_from(|name| vars.iter().find(|(key, _)| *key == name).map(|(_, value)| value.into()));
            assert_eq!(found.ok(), expected.map(PathBuf::from), "{vars:?}");
        }
    }

    #[test]
    fn a_wait_that_times_out_names_its_condition_and_the_last_error() {
        let waited = wait::<()>(Duration::ZERO, "a sign", || Ok(None));
        assert_eq!(waited.unwrap_err().to_string(), "waited 0.0 s for a sign");
        assert_eq!(wait(POLL, "a sign", || Ok(Some(7))).ok(), Some(7));
        let waited = wait_until::<()>(Instant::now(), "a sign", || bail!("nothing"));
        assert!(waited.unwrap_err().to_string().ends_with("for a sign; last seen: nothing"));
        assert_eq!(wait_until(Instant::now(), "a sign", || Ok(7)).ok(), Some(7));
    }
}
