//! Carries out the rounds of a soak, waits until the cluster has healed after each, and collects the evidence.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::Value;

use super::checker::Evidence;
use super::clients::Clients;
use super::machines::Machines;
use super::operator::{self, RunningCommand};
use super::schedule::{Build, Event, Jvm, NODES, Procedure, Round, Story};
use super::timeline::{Timeline, now};
use super::witness::{Witness, footprint, list};
use crate::cluster::bed::{pid_of, program, signal};
use crate::cluster::{START, ready};
use crate::pause::{pause, pause_between_commands};
use crate::server_jvm::provided;

/// For a cluster to heal, and for a command. A node that was taken out returns after 30 s, a JVM that kept crashing after
/// a minute, and other tests may run beside the soak.
const LIMIT: Duration = Duration::from_secs(360);
/// `RestartSec` of the unit.
const RESTART_AFTER: Duration = Duration::from_secs(1);
/// The flood would need 50 s to fill that.
const ROOM_FOR_FLOOD: u64 = 200_000_000;

/// The soak cannot go on. The sentence says what it has waited for.
pub type Stuck = String;

/// The fields are dropped in this order, so the clients end before the nodes.
pub struct Run {
    orders: Vec<(usize, Procedure, Option<RunningCommand>)>,
    pub witness: Witness,
    pub clients: Clients,
    pub machines: Machines,
    pub timeline: Timeline,
    pub evidence: Evidence,
    directory: PathBuf,
    /// When the supervisor of each node exited, until the next one starts.
    exited: [Option<Instant>; 3],
    frozen: Option<(usize, u32)>,
    commands: usize,
    /// In this round.
    refused_reloads: usize,
    /// The brokers that were restarted because their node advised that, by pid.
    pub advised_restarts: BTreeSet<u32>,
    threads: usize,
}

impl Run {
    /// Starts the cluster and its load. All files of the soak go to `directory`.
    pub fn begin(mut machines: Machines, directory: &Path) -> Run {
        let timeline = Timeline::create(directory);
        let threads = 4;
        operator::set_threads(&machines.bed, threads);
        for n in NODES {
            machines.bed.install(n, &program());
            machines.boot(n);
        }
        NODES.into_iter().for_each(|n| drop(machines.bed.until(n, "ready", START, ready)));
        Run {
            orders: Vec::new(),
            witness: Witness::default(),
            clients: Clients::start(&machines, directory),
            machines,
            timeline,
            evidence: Evidence::default(),
            directory: directory.to_owned(),
            exited: [None; 3],
            frozen: None,
            commands: 0,
            refused_reloads: 0,
            advised_restarts: BTreeSet::new(),
            threads,
        }
    }

    pub fn play(&mut self, round: &Round) -> Result<(), Stuck> {
        let begun = Instant::now();
        let brokers = self.brokers();
        for (at, event) in &round.events {
            self.let_pass(at.saturating_sub(begun.elapsed()));
            self.timeline.tell(&format!("  {event:?}"));
            self.cause(event);
        }
        let over = Instant::now();
        self.heal(round.may_need_recover())?;
        self.complete_procedures(round.has_obstacle())?;
        if round.stories.contains(&Story::Procedure(Procedure::RollingRestart))
            && brokers.iter().zip(self.brokers()).any(|(before, now)| *before == now)
        {
            return Err("the rolling restart has succeeded, but has left out a broker".to_owned());
        }
        self.timeline.tell(&format!("  healthy {:.0?} after the last event", over.elapsed()));
        self.measure();
        Ok(())
    }

    pub fn measure(&mut self) {
        let footprints = NODES.map(|n| footprint(&self.machines, n));
        let figures = footprints.map(|it| format!("{} descriptors, {} kB", it.descriptors, it.memory));
        self.timeline.note(&format!("    supervisors: {}", figures.join("; ")));
        self.evidence.footprints.extend(footprints);
    }

    /// Waits until all nodes are healthy and have judged their power cuts, no work or lock is left, and each partition
    /// takes writes.
    pub fn heal(&mut self, may_recover: bool) -> Result<(), Stuck> {
        let since = now();
        self.until("the cluster heals", LIMIT, |run| {
            if may_recover {
                run.recover_if_advised();
            }
            run.restart_if_advised();
            let is_served = run.witness.are_all_in_sync() && run.clients.is_each_partition_written_since(since);
            is_served && run.has_no_command() && run.are_cuts_judged() && run.is_at_rest()
        })
    }

    /// Ends the load, and reads the topic. Quotas and throttles may outlast their cause by `patience`.
    pub fn end(&mut self, patience: Duration) -> Result<(), Stuck> {
        self.succeed(1, "history --cluster")?;
        let mut leftovers = String::new();
        let _ = self.until("nothing is left", patience, |run| {
            pause_between_commands();
            let found = run.clients.own.ask("leftovers");
            if found != leftovers {
                run.timeline.tell(&format!("  left: {found}"));
            }
            leftovers = found;
            leftovers.is_empty()
        });
        self.evidence.leftovers = leftovers.split_terminator("; ").map(str::to_owned).collect();
        let reply = self.clients.own.ask("end-transactions");
        if reply != "done" {
            return Err(format!("the transactional producer has {reply}"));
        }
        self.clients.stop_producer();
        self.until("the producer ends", LIMIT, |run| run.clients.has_producer_exited())?;
        self.until("the group reads the last records", LIMIT, |run| run.clients.has_group_read_all())?;
        self.evidence.records = Some(self.clients.records()?);
        Ok(())
    }

    pub fn let_pass(&mut self, span: Duration) {
        let begun = Instant::now();
        while begun.elapsed() < span {
            self.tick();
        }
    }

    pub fn until(&mut self, what: &str, limit: Duration, mut fact: impl FnMut(&mut Run) -> bool) -> Result<(), Stuck> {
        let begun = Instant::now();
        loop {
            self.tick();
            if fact(self) {
                return Ok(());
            }
            if begun.elapsed() > limit {
                return Err(format!("not in {limit:?}: {what}"));
            }
        }
    }

    fn tick(&mut self) {
        pause();
        NODES.into_iter().for_each(|n| self.stand_in_for_systemd(n));
        self.clients.catch_up();
        self.witness.look(&self.machines, &self.timeline, &mut self.evidence);
    }

    fn stand_in_for_systemd(&mut self, n: usize) {
        if let Some(exit) = self.machines.bed.exit(n) {
            self.exited[n - 1] = Some(Instant::now());
            if exit.signal() != Some(Signal::SIGKILL as i32) {
                let failure = format!("the supervisor of kafkanode{n} has ended with {exit}");
                self.timeline.tell(&failure);
                self.evidence.failures.push(failure);
            }
        }
        let is_due = self.exited[n - 1].take_if(|at| at.elapsed() >= RESTART_AFTER).is_some();
        if is_due && self.machines.is_on(n) && !self.machines.bed.is_started(n) {
            self.machines.start_supervisor(n);
        }
    }

    pub fn cause(&mut self, event: &Event) {
        let machines = &mut self.machines;
        match *event {
            Event::Kill(n, jvm) => _ = self.signal_jvm(n, jvm, Signal::SIGKILL),
            Event::StopFromOutside(n) => _ = self.signal_jvm(n, Jvm::Broker, Signal::SIGTERM),
            Event::Freeze(n, jvm) => self.frozen = self.signal_jvm(n, jvm, Signal::SIGSTOP).map(|pid| (n, pid)),
            Event::Thaw => {
                if let Some((n, pid)) = self.frozen.take()
                    && machines.network.processes(n).contains(&pid)
                {
                    signal(pid, Signal::SIGCONT);
                }
            }
            Event::KillSupervisor(n) if machines.bed.is_started(n) => {
                signal(machines.bed.supervisor(n), Signal::SIGKILL)
            }
            Event::KillSupervisor(_) => {}
            Event::Unplug(n) => machines.unplug(n),
            Event::Plug(n) => machines.plug(n),
            Event::CutLink(one, other) => machines.cut_link(one, other),
            Event::RepairLink(one, other) => [one, other].into_iter().for_each(|n| machines.network.heal(n)),
            Event::CutPower(ref nodes) => {
                self.evidence.power_cuts.push(now());
                machines.cut_power(nodes);
            }
            Event::ReplaceDisk(n) => {
                self.evidence.power_cuts.push(now());
                machines.replace_disk(n);
            }
            Event::ReplaceMachine(n) => {
                self.evidence.power_cuts.push(now());
                machines.replace_machine(n);
            }
            Event::Boot(n) => machines.boot(n),
            Event::SlowDisk(n, writes) => machines.limit_writes(n, Some(writes)),
            Event::RepairDisk(n) => machines.limit_writes(n, None),
            Event::FillDisk(n) => machines.add_ballast(n, "foreign", 0),
            Event::FreeDisk(n) => machines.remove_ballast(n, "foreign"),
            Event::BeginFlood => {
                NODES.into_iter().for_each(|n| machines.add_ballast(n, "older", ROOM_FOR_FLOOD));
                self.clients.own.ask("begin-flood");
            }
            Event::EndFlood => {
                self.clients.own.ask("end-flood");
                NODES.into_iter().for_each(|n| machines.remove_ballast(n, "older"));
            }
            Event::Order(n, procedure) => {
                if procedure == Procedure::Apply {
                    self.threads = self.threads % 4 + 5;
                    operator::set_threads(&machines.bed, self.threads);
                }
                let words = operator::command_of(procedure, &machines.bed, n);
                let order = machines.is_on(n).then(|| self.give(n, &words));
                self.orders.push((n, procedure, order));
            }
            Event::Install(n, build) => {
                match build {
                    Build::LastRelease => machines.bed.install(n, provided("KAFKA_NODE_TEST_LAST_RELEASE").as_ref()),
                    Build::Current => machines.bed.install(n, &program()),
                }
                if machines.is_on(n) && !operator::reload(&machines.bed, n) {
                    self.timeline.tell("    the node cannot reload now");
                    self.refused_reloads += 1;
                }
            }
        }
    }

    /// Returns the pid, if that JVM runs.
    fn signal_jvm(&self, n: usize, jvm: Jvm, sent: Signal) -> Option<u32> {
        let services: &[&str] = match jvm {
            Jvm::Broker => &["kafka"],
            Jvm::Member => &["zookeeper", "controller"],
        };
        // The supervisor may just have been killed.
        let statuses = [&self.machines.bed.status(n), &self.witness.statuses[n - 1]];
        let mut pids = statuses.iter().flat_map(|status| services.iter().filter_map(|it| pid_of(status, it)));
        let pid = u32::try_from(pids.next()?).expect("a pid");
        if !self.machines.network.processes(n).contains(&pid) {
            return None;
        }
        signal(pid, sent);
        Some(pid)
    }

    /// The other story of a round may make a command fail. In the healed cluster the operator repeats it, and then it must
    /// succeed.
    fn complete_procedures(&mut self, has_obstacle: bool) -> Result<(), Stuck> {
        if std::mem::take(&mut self.refused_reloads) > 0 && !has_obstacle {
            return Err("a healthy node has refused the other release".to_owned());
        }
        for (n, procedure, mut order) in std::mem::take(&mut self.orders) {
            if order.as_mut().and_then(RunningCommand::exit).is_some_and(|exit| exit.success()) {
                continue;
            }
            let said = order.map(|it| it.last_lines()).unwrap_or_default();
            if !has_obstacle {
                return Err(format!("{procedure:?} has failed in a healthy cluster: {said}"));
            }
            self.timeline.tell(&format!("  {procedure:?} has failed, and is repeated: {said}"));
            self.succeed(n, &operator::command_of(procedure, &self.machines.bed, n))?;
            self.heal(false)?;
        }
        for n in NODES {
            if !operator::runs_installed_program(&self.machines.bed, n) {
                self.until("the node reloads", LIMIT, |run| operator::reload(&run.machines.bed, n))?;
                self.until("the new program runs", LIMIT, |run| {
                    operator::runs_installed_program(&run.machines.bed, n)
                })?;
                self.heal(false)?;
            }
            if !operator::runs_with_threads(&self.machines.bed, n, self.threads) {
                return Err(format!("apply has succeeded, but kafkanode{n} lacks the setting"));
            }
        }
        Ok(())
    }

    fn succeed(&mut self, n: usize, words: &str) -> Result<(), Stuck> {
        let mut order = self.give(n, words);
        self.until(&format!("{words} ends"), LIMIT, |_| order.exit().is_some())?;
        if order.exit().is_some_and(|exit| exit.success()) {
            return Ok(());
        }
        Err(format!("{} fails on kafkanode{n}: {}", order.words, order.last_lines()))
    }

    fn give(&mut self, n: usize, words: &str) -> RunningCommand {
        self.commands += 1;
        RunningCommand::give(&self.machines.bed, n, words, &self.directory, self.commands)
    }

    fn recover_if_advised(&mut self) {
        let advises =
            |n: &usize| self.witness.statuses[n - 1]["waiting_for"].to_string().contains("kafka-node recover");
        if let Some(n) = NODES.into_iter().find(advises) {
            // It refuses while a fuller replica may be on a broker that is still starting.
            let outcome = self.succeed(n, "recover --yes");
            self.timeline.tell(&format!("  kafkanode{n} advises recover: {outcome:?}"));
            self.let_pass(Duration::from_secs(5));
        }
    }

    /// Kafka gives up a partition after an error in its fetcher, such as a fault in an index on a full disk. Kafka 2.6 also
    /// does if it must truncate an open transaction. Only a restart helps, and no action does that unasked.
    fn restart_if_advised(&mut self) {
        for n in NODES {
            let status = &self.witness.statuses[n - 1];
            let is_advised = list(&status["troubles"]).iter().any(|it| it["code"] == "replication-stopped");
            let pid = pid_of(status, "kafka").map(|pid| pid as u32);
            if let Some(pid) = pid
                && is_advised
                && self.advised_restarts.insert(pid)
            {
                self.timeline.tell(&format!("  kafkanode{n} advises a restart of its broker"));
                self.signal_jvm(n, Jvm::Broker, Signal::SIGTERM);
            }
        }
    }

    pub fn brokers(&self) -> [Option<u64>; 3] {
        NODES.map(|n| pid_of(&self.machines.bed.status(n), "kafka"))
    }

    /// Otherwise the report of a cut could pass for that of the next round.
    fn are_cuts_judged(&self) -> bool {
        let last_run = |n| fs::read_to_string(self.machines.bed.node_dir(n).join("state/last-run")).unwrap_or_default();
        NODES.into_iter().all(|n| !last_run(n).contains("\"is_unjudged\":true"))
    }

    fn has_no_command(&mut self) -> bool {
        self.orders.iter_mut().filter_map(|(_, _, order)| order.as_mut()).all(|order| order.exit().is_some())
    }

    /// The cluster calls itself healthy, and has neither a holder of the lock nor work that goes on.
    fn is_at_rest(&self) -> bool {
        pause_between_commands();
        let output = self.machines.bed.command(1).args(["status", "--cluster", "--json"]).output().expect("kafka-node");
        let view: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
        let is_free = view["lock"]["holders"].as_array().is_some_and(Vec::is_empty);
        output.status.success() && is_free && list(&view["progress"]).iter().all(|work| work["state"] != "running")
    }

    /// Saves what the nodes say now.
    pub fn keep_views(&self) {
        for n in NODES {
            let bed = &self.machines.bed;
            let mut views = format!("{:#}\n", bed.status(n)).into_bytes();
            for words in ["why", "status --cluster", "history"] {
                let output = bed.command(n).args(words.split(' ')).output().expect("kafka-node");
                views.extend([format!("\n# {words}\n").into_bytes(), output.stdout, output.stderr].concat());
            }
            fs::write(self.directory.join(format!("kafkanode{n}.txt")), views).expect("written");
        }
    }
}
