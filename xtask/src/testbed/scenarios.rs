//! The scenarios of the test bed: their list, their order, and how they run. Each starts with a healthy cluster,
//! whatever the previous one left, so that each can also run alone. No scenario is skipped: if it cannot run here, it
//! fails.

mod ansible;
mod apply;
mod disk;
mod howto;
mod lost_machine;
mod migration;
mod outage;
mod package;
mod readme;
mod release;
mod rolling;
mod secure;
mod short;
mod takeover;
mod unit;
mod vm;

use std::cell::Cell;
use std::time::{Duration, Instant};

use anyhow::{Result, bail, ensure};

use super::bed::{Bed, Kafka, MOST_NODES, Node, Settings, Suite};
use super::{install, network, power};
use crate::fetch;
use crate::files;
use crate::load::records::longest;
use crate::load::{Cost, Load, Logins, MEMBERS, PARTITIONS, TOPIC, Tools};
use crate::package::Family;
use crate::suite;
use crate::task::{now, wait};

/// The commands whose output is saved for each node after a failure.
const DIAGNOSTIC_COMMANDS: [&str; 5] = [
    "systemctl status --no-pager --full kafka-node",
    "kafka-node status",
    "kafka-node history --lines 60",
    "journalctl --no-pager -o short-precise -u kafka-node -n 400",
    "ps -ef",
];

/// A scenario: its name for `--only`, its time limit in seconds (on a machine that may compile at the same time), and
/// its function. `docs/development/testbed.md` says what each one proves.
pub type Scenario = (&'static str, u64, fn(&Bed<'_>) -> Result<String>);

/// All scenarios in the order in which they run. The first one needs a fresh bed, the last one removes kafka-node.
const ALL: [Scenario; 54] = [
    ("install", 420, unit::install),
    ("status", 180, unit::status),
    ("start", 600, unit::start),
    ("hangs", 240, unit::hangs),
    ("reload", 240, unit::reload),
    ("refused", 240, unit::refused),
    ("complaints", 180, unit::complaints),
    ("crash", 420, outage::crash),
    ("partition", 300, outage::partition),
    ("quorumless", 420, outage::quorumless),
    ("machine-off", 600, lost_machine::machine_off),
    ("controller-cut-off", 420, lost_machine::controller_cut_off),
    ("cable-out", 600, lost_machine::cable_out),
    ("power-cut-all", 480, outage::power_cut_all),
    ("old-kernel", 420, outage::old_kernel),
    ("roll-reboot", 900, rolling::roll_reboot),
    ("reboots-at-once", 600, rolling::reboots_at_once),
    ("reboot-denied", 480, rolling::reboot_denied),
    ("reboot-after-crash", 480, rolling::reboot_after_crash),
    ("holder-gone", 600, rolling::holder_gone),
    ("holder-killed", 480, rolling::holder_killed),
    ("power-down", 900, rolling::power_down),
    ("stop-cluster", 480, rolling::stop_cluster),
    ("stops", 600, rolling::stops),
    ("replace-machine", 600, howto::replace_machine),
    ("replace-disk", 480, disk::replace),
    ("move-directory", 480, howto::move_directory),
    ("restore", 900, howto::restore),
    ("apply-settings", 600, apply::settings),
    ("apply-broker", 900, apply::broker),
    ("apply-power-cut", 900, apply::power_cut),
    ("apply-disk", 900, apply::disk),
    ("apply-quorum", 1200, apply::quorum),
    ("apply-faults", 1500, apply::faults),
    ("upgrade-kafka", 900, release::upgrade),
    ("upgrade-kafka-faults", 1200, release::upgrade_faults),
    ("migrate", 2400, migration::through),
    ("migrate-large", 3600, migration::large),
    ("migrate-back", 3600, migration::back),
    ("migrate-power-cuts", 3600, migration::power_cuts),
    ("secure", 3600, secure::secure),
    ("takeover", 1200, takeover::tarball),
    ("takeover-vendor", 1200, takeover::vendor),
    ("takeover-apart", 1500, takeover::apart),
    ("takeover-combined", 1200, takeover::combined),
    ("readme", 900, readme::kraft),
    ("readme-zookeeper", 2400, readme::zookeeper),
    ("ansible", 2400, ansible::role),
    ("vm-reboot-held", 900, vm::reboot_held),
    ("vm-stop-now", 900, vm::stop_now),
    ("vm-roll-reboot", 900, vm::roll_reboot),
    ("vm-power-button", 900, vm::power_button),
    ("upgrade", 420, package::upgrade),
    ("remove", 300, package::remove),
];

/// The short test: one node, one scenario.
pub const SHORT: Scenario = ("short", 420, short::one_node);

/// The names of all scenarios.
#[cfg(test)]
pub fn names() -> impl Iterator<Item = &'static str> {
    ALL.into_iter().map(|(name, ..)| name)
}

/// The scenarios with these names, or all that can run on this bed if there are no names.
pub fn chosen(names: &[String], package: Option<Family>, settings: &Settings) -> Result<Vec<Scenario>> {
    for name in names {
        if !ALL.iter().any(|(known, ..)| known == name) {
            bail!("there is no scenario {name}; choose one of: {}", ALL.map(|(name, ..)| name).join(", "));
        }
        if let Some(reason) = left_out(name, package, settings) {
            bail!("the scenario {name} cannot run on this bed: it {reason}");
        }
    }
    let wanted = |(name, ..): &Scenario| names.is_empty() || names.iter().any(|wanted| wanted == name);
    Ok(ALL.into_iter().filter(wanted).filter(|(name, ..)| left_out(name, package, settings).is_none()).collect())
}

/// The reason why a scenario cannot run on a bed.
fn left_out(name: &str, package: Option<Family>, settings: &Settings) -> Option<&'static str> {
    let Settings { kafka, combined, dynamic, .. } = *settings;
    let needs_zookeeper = name.starts_with("takeover") || name.starts_with("migrate") || name == "controller-cut-off";
    match name {
        _ if name.starts_with("vm-") => (!settings.vm).then_some("needs --vm"),
        _ if settings.vm => Some("needs three containers"),
        "upgrade" | "remove" if package.is_none() => Some("needs a package"),
        "ansible" if package != Some(Family::Deb) => Some("needs a .deb"),
        "readme" | "readme-zookeeper" if package == Some(Family::Rpm) => Some("needs a .deb or --by-hand"),
        "readme" | "readme-zookeeper" if matches!(settings.root, Suite::Bullseye) => Some("needs Java 17"),
        "replace-disk" if !dynamic => Some("needs a dynamic quorum"),
        "apply-quorum" if kafka == Kafka::Three && !dynamic => Some("needs a dynamic quorum or Kafka 4"),
        "apply-faults" if combined || settings.is_kraft() && !dynamic => Some("needs ZooKeeper, or --separate alone"),
        "restore" if settings.is_kraft() && !(combined && dynamic) => {
            Some("needs ZooKeeper, or combined nodes with a dynamic quorum")
        }
        "takeover-combined" => (!combined).then_some("needs combined nodes"),
        "move-directory" if combined => Some("returns to an old copy of the data, in which a voter would lack records"),
        "secure" if combined || dynamic => Some("needs ZooKeeper, or --separate --static"),
        _ if needs_zookeeper && settings.is_kraft() => Some("needs ZooKeeper: --kafka 2.6.0"),
        _ if name.starts_with("upgrade-kafka") && kafka == Kafka::Four => Some("needs a later release of Kafka"),
        _ => None,
    }
}

/// Runs scenarios one after the other, even if one fails.
pub fn run(bed: &Bed<'_>, scenarios: &[Scenario]) -> Result<()> {
    let (installed, half_changed) = (Cell::new(true), Cell::new(false));
    // If the installation fails, the other scenarios cannot run.
    let steps = scenarios.iter().take_while(|_| installed.get()).map(|scenario| (scenario.0.to_owned(), scenario));
    suite::run_all(bed.task, "cargo xtask testbed test", steps, |(name, limit, act)| {
        bed.task.print(format!("at most {limit} s, load {}", files::read("/proc/loadavg")?.trim()));
        let bed = Bed { until: Instant::now() + Duration::from_secs(*limit), ..bed.clone() };
        if half_changed.take() {
            super::recreate(&bed)?;
        }
        // These scenarios create their own cluster, or remove it at the end.
        let done = if [ALL[0].0, SHORT.0, "secure", "ansible"].contains(name)
            || name.starts_with("readme")
            || name.starts_with("takeover")
            || name.starts_with("migrate")
        {
            act(&bed)
        } else {
            bed.run_scenario(*act)
        };
        if done.is_err() {
            save_diagnostics(&bed, name)?;
            installed.set(*name != ALL[0].0);
            // It may have left other nodes, and an unfinished change.
            half_changed.set(name.starts_with("apply") || *name == "ansible");
        }
        done
    })
}

/// Saves diagnostics of every node in the cache's logs after a failure.
fn save_diagnostics(bed: &Bed<'_>, name: &str) -> Result<()> {
    let all = bed.with_nodes(MOST_NODES);
    for node in all.nodes().filter(|node| node.number <= bed.settings.nodes || node.is_on()) {
        let mut text = format!("console and machine.sh:\n{}\n", node.diagnostics());
        for question in DIAGNOSTIC_COMMANDS {
            let answer = node.run(Duration::from_secs(10), &["sh", "-c", question]);
            let said = answer.map_or_else(|failure| format!("{failure:#}"), |answer| answer.out + &answer.err);
            text.push_str(&format!("\n$ {question}\n{said}\n"));
        }
        let log = bed.task.log(&format!("testbed-{name}-{node}"));
        files::write(&log, text)?;
        bed.task.print(format!("{node}: diagnostics are in {}", log.display()));
    }
    Ok(())
}

impl Bed<'_> {
    /// Brings the cluster to the state in which scenarios start: all nodes on, no partitions, kafka-node installed,
    /// started and in sync.
    fn cluster(&self) -> Result<()> {
        power::all_on(self)?;
        network::heal(self)?;
        let missing = self.nodes().filter(|node| node.shell("command -v kafka-node").is_err());
        let missing: Vec<u8> = missing.map(|node| node.number).collect();
        if !missing.is_empty() {
            install::share(self)?;
        }
        self.on_all_nodes(|node| {
            if missing.contains(&node.number) {
                install::steps(node)?;
            }
            install::enable(node)?;
            node.in_sync()
        })
    }

    /// Runs a scenario on a healthy cluster, and checks afterwards that the maintenance lock is free. On a fresh bed
    /// the cluster is first installed, which does not count against the scenario's time limit.
    fn run_scenario(&self, act: fn(&Bed<'_>) -> Result<String>) -> Result<String> {
        let limit = self.left();
        self.cluster()?;
        let bed = Bed { until: Instant::now() + limit, ..self.clone() };
        let note = act(&bed)?;
        bed.lock_is_free().map(|()| note)
    }

    /// Waits until the maintenance lock is free. `lock show` describes a holder as `NAME (reason, since ..)`.
    fn lock_is_free(&self) -> Result<()> {
        self.wait("the lock to be free", || {
            let said = self.node(1).shell("kafka-node lock show")?;
            ensure!(!self.nodes().any(|node| said.contains(&format!("{node} ("))), said);
            Ok(())
        })
    }

    /// Waits until every node reports that it is ready and in sync.
    fn in_sync(&self) -> Result<()> {
        self.nodes().try_for_each(|node| node.in_sync())
    }

    /// Starts clients on a new topic, with these producer settings. They run outside the nodes, in the namespace of the
    /// bridge, so that they keep running when a node reboots. The measurement starts when this function returns.
    fn clients(&self, settings: &str) -> Result<Load> {
        self.clients_at(9092, 1, settings, || self.in_sync())
    }

    /// Like [`Bed::clients`], on a topic whose replicas sync every record. By default Kafka leaves that to the kernel,
    /// so a power cut of all replicas loses acknowledged records.
    fn synced_clients(&self, settings: &str) -> Result<Load> {
        self.clients_with(9092, 1, (settings, self.throughput), &["flush.messages=1"], None, || self.in_sync())
    }

    /// Like [`Bed::clients`], for brokers that listen on `port` and whose ids start at `first`. `await_in_sync` must
    /// wait until all replicas are in sync; the caller provides it, because kafka-node may not run on every node.
    fn clients_at(&self, port: u16, first: u8, settings: &str, await_in_sync: impl Fn() -> Result<()>) -> Result<Load> {
        self.clients_with(port, first, (settings, self.throughput), &[], None, await_in_sync)
    }

    /// Like [`Bed::clients_at`], with this number of records per second, these settings of the topic, and with
    /// `logins` if the listener is secured.
    fn clients_with(
        &self,
        port: u16,
        first: u8,
        (settings, throughput): (&str, u32),
        topic: &[&str],
        logins: Option<Logins>,
        await_in_sync: impl Fn() -> Result<()>,
    ) -> Result<Load> {
        let fetched = fetch::fetch(self.task)?;
        let dir = self.dir.join("clients");
        // Remove the files of the last run.
        files::remove(&dir)?;
        files::make_dir(&dir)?;
        let hosts = dir.join("hosts");
        let all = self.with_nodes(MOST_NODES);
        let lines = all.nodes().map(|node| format!("{} {node}\n", node.address()));
        let local = files::read("/etc/hostname").unwrap_or_default();
        files::write(&hosts, format!("127.0.0.1 localhost {}\n{}", local.trim(), lines.collect::<String>()))?;
        // ip(8) executes the program, so the pid of the child is that of the JVM. The JVM resolves host names only with
        // this file.
        let (java, hosts) = (fetched.java("java"), format!("-Djdk.net.hosts.file={}", hosts.display()));
        let mut tools = Tools::new(self.task, &fetched, &dir, &self.nodes().collect::<Vec<_>>())?;
        tools.java = ["ip", "netns", "exec", &self.switch(), &java, &hosts].map(str::to_owned).to_vec();
        tools.bootstrap = tools.bootstrap.replace(":9092", &format!(":{port}"));
        tools.first = first;
        tools.logins = logins;
        await_in_sync()?;
        // The topic exists only if the bed was kept after an earlier run.
        let _ = tools.delete_topic(TOPIC);
        // A slow controller creates the topic, and then reports to the repeated request that it exists.
        let create = || tools.create_topic(TOPIC, topic).inspect_err(|_| drop(tools.delete_topic(TOPIC)));
        self.wait("the topic to be created", create)?;
        let mut load = Load::begin(tools, throughput, settings, MEMBERS, await_in_sync)?;
        load.quiet()?;
        Ok(load)
    }

    /// Ends the measurement. Fails if `done` is an error, a send failed or a record was lost.
    fn finish_load(&self, load: Load, done: Result<()>) -> Result<Cost> {
        let cost = load.end(self.task, done)?;
        ensure!(cost.failed == 0 && cost.lost == 0, "clients lost records or sends failed: {cost:?}");
        Ok(cost)
    }

    /// Waits until every node is ready.
    fn all_ready(&self) -> Result<()> {
        self.nodes().try_for_each(|node| node.ready().map(|_| ()))
    }
}

/// Waits until every partition has been written to again for two seconds. Returns the longest gap since `from` in
/// seconds: of the partitions that the node led, and of the others. Each partition must have been led by its first
/// replica.
fn gaps_once_all_are_written(load: &mut Load, from: u64, node: Node<'_>) -> Result<(f64, f64)> {
    const AGAIN: u64 = 2000;
    let led = |partition: usize| partition % 3 + 1 == usize::from(node.number);
    wait(node.bed.left(), "every partition to be written to again", || {
        load.read()?;
        let (to, written) = (now(), load.written());
        let recent = |partition: usize| {
            let last = written.list.iter().rev().find(|ack| ack.partition == partition);
            last.is_some_and(|ack| ack.at + AGAIN / 2 > to)
        };
        if to < from + 8 * AGAIN || !(0..PARTITIONS).all(recent) {
            return Ok(None);
        }
        let gaps = written.gaps(from, to);
        let gap = |own: bool| longest(&gaps, |of| of.is_some_and(|partition| led(partition) == own)).seconds();
        Ok(Some((gap(true), gap(false))))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_unique_and_documented_and_unknown_ones_are_refused() {
        let names: std::collections::BTreeSet<&str> = names().collect();
        assert_eq!(names.len(), ALL.len());
        let page = include_str!("../../../docs/development/testbed.md");
        assert!(
            names.iter().all(|name| page.contains(name)),
            "docs/development/testbed.md says what each of {names:?} proves"
        );
        let refusal = chosen(&["nonsense".to_owned()], None, &Settings::of(Kafka::Two, 3)).unwrap_err();
        assert!(refusal.to_string().contains("choose one of: install, status"));
    }

    #[test]
    fn scenarios_that_do_not_fit_a_bed_are_left_out_or_refused_with_the_reason() -> Result<()> {
        let (rpm, deb, zookeeper) = (Some(Family::Rpm), Some(Family::Deb), Settings::of(Kafka::Two, 3));
        let kraft = Settings { kafka: Kafka::Four, ..zookeeper };
        let combined = Settings { combined: true, dynamic: true, ..kraft };
        let names = ["takeover-combined", "crash", "replace-disk"].map(str::to_owned);
        let found: Vec<&str> = chosen(&names, None, &combined)?.iter().map(|scenario| scenario.0).collect();
        assert_eq!(found, ["crash", "replace-disk", "takeover-combined"]);
        assert!(chosen(&names, None, &kraft).unwrap_err().to_string().ends_with("it needs combined nodes"));
        for (package, settings, missing) in
            [(deb, zookeeper, 6), (rpm, zookeeper, 9), (None, zookeeper, 9), (rpm, kraft, 21), (rpm, combined, 20)]
        {
            assert_eq!(chosen(&[], package, &settings)?.len(), ALL.len() - missing, "{package:?} {settings}");
        }
        Ok(())
    }
}
