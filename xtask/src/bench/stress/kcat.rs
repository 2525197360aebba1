//! A producer with librdkafka, and its longest time without an acknowledgement of one partition.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};

use crate::bench::machines::ADDRESSES;
use crate::load::TOPIC;

/// kcat reads its input in blocks of 1,024 bytes.
const RECORD_BYTES: usize = 1024;
/// The pause between two records, which sets the load to 100 records a second.
const INTERVAL: Duration = Duration::from_millis(10);
/// These keys reach each of six partitions.
const KEYS: u64 = 24;

/// By partition: the last acknowledgement, and the longest gap.
type Gaps = BTreeMap<String, (Instant, Duration)>;

pub struct Kcat {
    child: Child,
    gaps: Arc<Mutex<Gaps>>,
}

impl Kcat {
    /// `settings` has a line `KEY=VALUE` for each.
    pub fn start(settings: &str) -> Result<Kcat> {
        let brokers = ADDRESSES.map(|address| format!("{address}:9092")).join(",");
        let mut command = Command::new("kcat");
        command.args(["-P", "-E", "-vvv", "-K:", "-b", &brokers, "-t", TOPIC]);
        command.args(settings.lines().flat_map(|line| ["-X", line]));
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().context("run kcat")?;
        let (mut input, output) = child.stdin.take().zip(child.stderr.take()).context("open the pipes")?;
        thread::spawn(move || {
            let record = |key| format!("{:x<width$}\n", format!("{key}:"), width = RECORD_BYTES - 1);
            let mut keys = (0..KEYS).cycle();
            while keys.next().is_some_and(|key| input.write_all(record(key).as_bytes()).is_ok()) {
                thread::sleep(INTERVAL);
            }
        });
        let gaps = Arc::new(Mutex::new(Gaps::new()));
        let noted = Arc::clone(&gaps);
        thread::spawn(move || {
            for line in BufReader::new(output).lines().map_while(Result::ok) {
                let Some(rest) = line.strip_prefix("% Message delivered to partition ") else { continue };
                let (partition, now) = (rest.split(' ').next().unwrap_or_default().to_owned(), Instant::now());
                let mut gaps = noted.lock().unwrap_or_else(PoisonError::into_inner);
                let (last, longest) = gaps.entry(partition).or_insert((now, Duration::ZERO));
                (*last, *longest) = (now, (now - *last).max(*longest));
            }
        });
        Ok(Kcat { child, gaps })
    }

    /// Forgets all gaps. Returns the number of partitions that have acknowledged a record.
    pub fn begin(&self) -> usize {
        let mut gaps = self.gaps.lock().unwrap_or_else(PoisonError::into_inner);
        gaps.values_mut().for_each(|(_, longest)| *longest = Duration::ZERO);
        gaps.len()
    }

    /// In seconds. A gap that still lasts counts too.
    pub fn longest_gap(&self) -> f64 {
        let gaps = self.gaps.lock().unwrap_or_else(PoisonError::into_inner);
        gaps.values().map(|(last, longest)| last.elapsed().max(*longest).as_secs_f64()).fold(0.0, f64::max)
    }
}

impl Drop for Kcat {
    fn drop(&mut self) {
        // After SIGTERM it would wait for its last records. An error means that it has exited.
        let _ = self.child.kill().and_then(|()| self.child.wait());
    }
}
