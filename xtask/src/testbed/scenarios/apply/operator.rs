//! What an operator does in every scenario of `kafka-node apply`, while clients run: edit the file, add a machine, run
//! the command and wait for it. All commands run on the first node.

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::cluster::wire::configs::Resource;
use crate::files;
use crate::load::records::longest;
use crate::load::{Load, TOPIC};
use crate::process::CommandOutput;
use crate::task::{now, seconds};
use crate::testbed::bed::{Bed, MOST_NODES, NODES, Node};
use crate::testbed::scenarios::rolling::QUESTION;
use crate::testbed::scenarios::unit::CONFIGURATION;
use crate::testbed::{install, network};

/// The time limits in seconds: of one change, and of a fact that needs no restart. They are below the limit of a
/// scenario, so that a failure shows early.
const CHANGE: u64 = 420;
pub const SOON: u64 = 90;
/// What is printed for each node after a failure.
const JOURNAL: &str = "journalctl --no-pager -o short-precise -t kafka-node -n 40; echo ..; \
                       journalctl --no-pager -o short-precise -u kafka-node -p warning -n 10 | grep -v '^ '";

#[derive(Debug)]
pub struct Operator<'a> {
    pub bed: &'a Bed<'a>,
    pub load: Load,
    /// The configuration to which the scenario returns.
    pub file: String,
    /// The time and the longest write gap of each change.
    notes: Vec<String>,
}

/// Runs `work`, which must return to [`Operator::file`], and checks that nothing is left of its changes.
pub fn under_load(bed: &Bed<'_>, load: Load, work: impl FnOnce(&mut Operator<'_>) -> Result<()>) -> Result<String> {
    let file = bed.node(1).command(&["cat", CONFIGURATION])?;
    let mut operator = Operator { bed, load, file, notes: Vec::new() };
    let done = work(&mut operator).and_then(|()| operator.is_over());
    if let Err(failure) = &done {
        bed.task.print(format!("apply: FAILED: {failure:#}"));
        operator.print_diagnostics();
    }
    let Operator { load, notes, .. } = operator;
    bed.finish_load(load, done)?;
    Ok(format!("{}; no send failed, no record lost", notes.join("; ")))
}

impl<'a> Operator<'a> {
    /// The bed with this number of nodes, and with a deadline in at most this many seconds.
    pub fn within(&self, nodes: u8, limit: u64) -> Bed<'a> {
        let until = self.bed.until.min(Instant::now() + Duration::from_secs(limit));
        Bed { until, ..self.bed.with_nodes(nodes) }
    }

    /// Writes the configuration on the first `nodes` nodes, and leaves it for new machines.
    pub fn edit(&self, nodes: u8, text: &str) -> Result<()> {
        files::write(self.bed.share().join("kafka-node.toml"), text)?;
        self.within(nodes, SOON).on_all_nodes(copy_configuration)
    }

    /// Adds empty machines until there are `nodes`, with this configuration on all. `options` are for systemctl.
    pub fn add_machines(&self, nodes: u8, text: &str, options: &[&str]) -> Result<()> {
        self.edit(NODES, text)?;
        let wide = self.within(nodes, 2 * SOON);
        network::create(&wide)?;
        wide.on_all_nodes(|node| {
            if node.number <= NODES {
                return Ok(());
            }
            node.make_disk()?;
            node.on()?;
            install::steps(node)?;
            node.command(&[&["systemctl", "enable", "--now"], options, &["kafka-node"]].concat())?;
            wide.wait(&format!("{node} to run a JVM"), || node.status()?.jvms().next().context("none runs"))?;
            await_presence(node, true)
        })
    }

    /// Runs `kafka-node apply` with these arguments, and prints its output.
    fn run(&self, arguments: &[&str]) -> Result<CommandOutput> {
        let (line, begun) = ([&["kafka-node", "apply"], arguments].concat(), Instant::now());
        self.bed.task.print(format!("$ {}", line.join(" ")));
        let said = self.bed.node(1).run(self.within(NODES, CHANGE).left(), &line)?;
        self.bed.task.print(format!("{} after {}\n{}{}", said.status, seconds(begun.elapsed()), said.out, said.err));
        Ok(said)
    }

    /// The same for a command that must succeed. Returns both streams.
    pub fn command(&self, arguments: &[&str]) -> Result<String> {
        let said = self.run(arguments)?;
        ensure!(said.status.success(), "apply {} exited ({}): {}", arguments.join(" "), said.status, said.summary());
        Ok(said.out + &said.err)
    }

    /// Expects a refusal that contains these words.
    pub fn refused(&self, words: &[&str]) -> Result<()> {
        let said = self.run(&["--yes"])?;
        let fits = said.status.code() == Some(1) && words.iter().all(|word| said.err.contains(word));
        ensure!(fits, "apply should refuse with {words:?}, but exited ({}): {}", said.status, said.summary());
        Ok(())
    }

    /// Makes a change and waits for its end. Returns the output.
    pub fn apply(&mut self, what: &str) -> Result<String> {
        let from = now();
        let said = self.command(&["--yes"])?;
        ensure!(!said.contains("nothing to do"), "apply does not see the change: {what}");
        self.measure(what, from).map(|()| said)
    }

    pub fn nothing_to_do(&self) -> Result<()> {
        let said = self.command(&["--yes"])?;
        ensure!(said.contains("nothing to do"), "apply should have had nothing to do");
        Ok(())
    }

    /// Notes the time since `from`, and the longest write gap of a partition in it.
    pub fn measure(&mut self, what: &str, from: u64) -> Result<()> {
        let took = seconds(Duration::from_millis(now().saturating_sub(from)));
        self.load.await_all_partitions(Duration::from_secs(SOON))?;
        let gap = longest(&self.load.written().gaps(from, now()), |partition| partition.is_some());
        let note = format!("{what}: {took}, longest write gap {:.2} s", gap.seconds());
        self.bed.task.print(format!("apply: {note}, from [{:.1} s] on", self.bed.task.at(gap.from)));
        self.notes.push(note);
        Ok(())
    }

    /// Waits until the change meets a condition. Fails at once if it ends without that.
    pub fn await_change(&self, what: &str, is_it: impl Fn(&Value) -> bool) -> Result<()> {
        let bed = self.within(NODES, CHANGE);
        let change = bed.wait(what, || {
            let change = status(bed.node(1))?;
            let is_over = matches!(change["state"]["is"].as_str(), Some("done" | "aborted" | "stopped"));
            ensure!(is_it(&change) || is_over, "{change}");
            Ok(change)
        })?;
        self.run(&["status"])?;
        ensure!(is_it(&change), "waited for {what}, but the change has ended: {change}");
        Ok(())
    }

    pub fn await_state(&self, state: &str) -> Result<()> {
        self.await_change(&format!("the change to be {state}"), |change| change["state"]["is"] == state)
    }

    /// Waits until kafka-node calls the cluster healthy, and Kafka has these brokers, with three in-sync replicas of
    /// every partition.
    pub fn settled(&self, brokers: u8) -> Result<()> {
        let bed = self.within(brokers, SOON);
        bed.node(1).command(&["kafka-node", "status", "--cluster", "--wait", "80s"])?;
        bed.wait("every partition to have three replicas in sync", || {
            let seen = bed.node(1).metadata()?;
            ensure!(seen.brokers.iter().copied().eq(1..=i32::from(brokers)), "brokers {:?}", seen.brokers);
            let mut partitions = seen.partitions.iter();
            let odd = partitions.find(|it| it.leader < 0 || it.replicas.len() != 3 || it.isr.len() != 3);
            ensure!(odd.is_none(), "{odd:?}");
            Ok(())
        })
    }

    /// The throttles and cordons of the brokers, of the clients' topics and of `more` topics.
    pub fn throttles(&self, brokers: u8, more: &[&str]) -> Result<Vec<String>> {
        let bed = self.within(brokers, SOON);
        let topics = [TOPIC, "__consumer_offsets"].into_iter().chain(more.iter().copied());
        let of_topics = topics.map(|topic| (bed.node(1), Resource::Topic(topic)));
        let mut found = Vec::new();
        for (node, resource) in bed.nodes().map(|node| (node, Resource::Broker(node.number))).chain(of_topics) {
            let counts = |setting: &String| {
                let words = ["throttled", "cordoned", "alter.log.dirs"];
                !setting.ends_with('=') && words.iter().any(|word| setting.contains(word))
            };
            found.extend(node.settings(resource)?.into_iter().filter(counts).map(|it| format!("{resource:?} {it}")));
        }
        Ok(found)
    }

    /// Waits until [`Operator::throttles`] are exactly these.
    pub fn await_throttles(&self, brokers: u8, more: &[&str], expected: &[String]) -> Result<()> {
        self.within(brokers, SOON / 3).wait(&format!("the throttles to be {expected:?}"), || {
            let found = self.throttles(brokers, more)?;
            ensure!(found == expected, "{found:?}");
            Ok(())
        })
    }

    /// Deletes the entries of the nodes that have left, and scraps their machines.
    pub fn delete_entries(&mut self) -> Result<()> {
        for node in self.within(MOST_NODES, SOON).nodes().skip(NODES.into()) {
            node.off(Duration::ZERO)?;
            files::remove(node.dir())?;
        }
        self.edit(NODES, &self.file)?;
        let from = now();
        self.command(&["--yes"])?;
        self.measure("entries deleted", from)
    }

    fn is_over(&self) -> Result<()> {
        self.settled(NODES)?;
        self.nothing_to_do()?;
        self.await_throttles(NODES, &[], &[])
    }

    fn print_diagnostics(&self) {
        let wide = self.bed.with_nodes(MOST_NODES);
        let questions = ["kafka-node apply status", "kafka-node status --cluster"].map(|line| (wide.node(1), line));
        for (node, line) in questions.into_iter().chain(wide.nodes().filter(Node::is_on).map(|node| (node, JOURNAL))) {
            let said = node.run(2 * QUESTION, &["sh", "-c", line]);
            let said = said.map_or_else(|failure| format!("{failure:#}"), |said| said.out + &said.err);
            self.bed.task.print(format!("{node}$ {line}\n{said}"));
        }
    }
}

/// Copies the shared configuration into a node.
pub fn copy_configuration(node: Node<'_>) -> Result<()> {
    node.shell(&format!("cat /mnt/share/kafka-node.toml >{CONFIGURATION}")).map(|_| ())
}

/// Waits until the first node sees that kafka-node runs on this node, or that it does not.
pub fn await_presence(node: Node<'_>, runs: bool) -> Result<()> {
    let name = node.to_string();
    node.bed.wait(&format!("{node} to be {}", if runs { "present" } else { "absent" }), || {
        let status = json(node.bed.node(1), &["kafka-node", "status", "--cluster", "--json"])?;
        let presence = |name: &str| {
            let entry = status["nodes"].as_array().into_iter().flatten().find(|entry| entry["name"] == name);
            entry.is_some_and(|entry| !entry["presence"].is_null())
        };
        // If the presences cannot be read, that of the first node is missing too.
        ensure!(presence("kafkanode1") && presence(&name) == runs, "{}", status["problems"]);
        Ok(())
    })
}

/// The last change, as this node reads it.
pub fn status(node: Node<'_>) -> Result<Value> {
    Ok(json(node, &["kafka-node", "apply", "status", "--json"])?["change"].take())
}

/// The output of a command whose exit code depends on the state of the cluster.
fn json(node: Node<'_>, words: &[&str]) -> Result<Value> {
    let said = node.run(3 * QUESTION, words)?;
    serde_json::from_str(&said.out).with_context(|| said.summary())
}
