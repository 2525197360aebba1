//! The cluster with a past goes back to plain Kafka in the middle of each kind of work, by the shell blocks of
//! `docs/guides/leave.md`. It must then store what it stored before that work, and pass the census.
//!
//! A line runs as typed, with the paths of its node. The test itself is systemd, and runs the package's script in place
//! of `apt`. The test bed has the real ones.

mod variants {
    use std::collections::{BTreeMap, BTreeSet};
    use std::fs;
    use std::path::PathBuf;
    use std::process::{Child, Command, Stdio};
    use std::time::Duration;

    use kafka_node::client::kafka::broker::BrokerClient;
    use kafka_node::client::kafka::settings::{Alteration, Resource, Settings};
    use kafka_node::machine::deadline::Deadline;
    use kafka_node::model::BrokerId;
    use kafka_node::space::quota_requests::{Brake, Changes, Entity, Quotas, Rate, steps};
    use kafka_node::space::quota_store::{self, Via};
    use kafka_node_core::space::catch_up;
    use nix::sys::signal::Signal;

    use crate::budget;
    use crate::cluster::bed::{Bed, pid_of, signal};
    use crate::cluster::long::past::tour::{Access, KAFKA_2_6, KAFKA_3_9, KAFKA_4_4, Release, Tour, is_healthy};
    use crate::cluster::long::past::{drop_in, pastes};
    use crate::cluster::long::securing::clients::servers;
    use crate::cluster::{JAVA_17, START, ready, stop_all_cleanly};
    use crate::quorum::until;

    const PAGE: &str = include_str!("../../../../../docs/guides/leave.md");
    const REMOVAL: &str = include_str!("../../../../../xtask/package/remove.sh");
    const LIMIT: Duration = Duration::from_secs(20);
    /// The node with the quorum is the last one.
    const NODES: [usize; 2] = [2, 1];
    const TOPICS: [&str; 3] = ["bulk", "single", "weeks"];

    /// What the cluster stores that can reach a client.
    #[derive(Clone, Debug, PartialEq)]
    struct Stored {
        quotas: Quotas,
        settings: BTreeMap<Resource, Settings>,
    }

    impl Stored {
        fn has(&self, key: &str) -> bool {
            self.settings.values().any(|settings| settings.contains_key(key))
        }
    }

    /// The JVMs of a node under plain Kafka, the quorum member first.
    struct Plain(Vec<Child>);

    impl Drop for Plain {
        fn drop(&mut self) {
            for jvm in &mut self.0 {
                let _ = jvm.kill();
                let _ = jvm.wait();
            }
        }
    }

    struct Story {
        plain: BTreeMap<usize, Plain>,
        tour: Tour,
        /// Before any work.
        before: Stored,
    }

    impl Story {
        /// The operator has a throttle and quotas of their own.
        fn begin(net: &str, release: Release) -> Story {
            let bed = Bed::in_memory(net, 2, JAVA_17, "[reboot]\nsettle = '0s'\n").with_one_member();
            // A throttle lets one fetch pass in ten seconds.
            drop_in(&bed, "fetch", "kafka.properties.'replica.fetch.max.bytes' = 65536");
            let tour = Tour::on(bed, release, Access::Open);
            let (bed, connection) = (&tour.bed, pastes::connection(&tour.bed));
            let topic = "--topic bulk --replica-assignment 1,2,1,2 --config leader.replication.throttled.replicas=0:7";
            pastes::run(bed, &format!("kafka-topics.sh {connection} --create {topic}"));
            tour.past.expect(bed, "the start", "bulk 4", "done");
            let quotas = [(Entity::ANY_CLIENT, Some(40e6)), (Entity::client("shipper"), Some(30e6))];
            change_quotas(bed, |_| vec![quotas.into()]);
            let before = await_stored(bed, |stored| stored.has("leader.replication.throttled.replicas"));
            Story { plain: BTreeMap::new(), tour, before }
        }

        /// Replicas are being copied, and producers are slowed.
        fn leave_during_moves_and_the_brake(&mut self) {
            self.tour.run("apply replication-factor 2 --topic bulk --yes --detach --throttle 1k", "");
            await_stored(&self.tour.bed, |stored| stored.has("follower.replication.throttled.replicas"));
            self.switch(2);
            let said = self.remove_package(2);
            assert!(said.contains("still run kafka-node: kafkanode1"), "{said}");
            self.switch(1);
            // A supervisor would lift a brake that no disk needs.
            change_quotas(&self.tour.bed, |quotas| steps(quotas, Brake::On(Rate::LOWEST), 1));
            self.tour.past.expect(&self.tour.bed, "the brake", "quota unnamed", "throttled");
            await_stored(&self.tour.bed, |stored| stored.has("follower.replication.throttled.replicas"));
            self.clean_up("moves and the brake");
        }

        /// The caller has begun the `work`. A rescued broker catches up too.
        fn leave_during(&mut self, work: &str) {
            NODES.into_iter().for_each(|n| self.switch(n));
            throttle_as_rescued(&self.tour.bed);
            await_stored(&self.tour.bed, |stored| stored.has("follower.replication.throttled.replicas"));
            self.clean_up(work);
        }

        fn switch(&mut self, n: usize) {
            let status = self.tour.bed.until(n, "ready", START, ready);
            let jvms = ["zookeeper", "kafka"].into_iter().filter_map(|service| pid_of(&status, service));
            let mut units = Vec::from_iter(jvms.map(|pid| self.plain_unit(n, pid)));
            for line in lines_of("On one node at a time") {
                match line.strip_prefix("systemctl ") {
                    Some(words) if words.starts_with("disable --now kafka-node ") => {
                        stop_all_cleanly(&mut self.tour.bed, &[n]);
                        self.tour.bed.empty_runtime_dir(n);
                    }
                    Some("enable --now plain-quorum plain-kafka") => {
                        let plain = self.plain.entry(n).or_insert(Plain(Vec::new()));
                        plain.0.extend(units.iter_mut().map(|unit| unit.spawn().expect("Java")));
                    }
                    Some(words) => assert!(words == "daemon-reload" || words.starts_with("stop kafka-node-"), "{line}"),
                    None => _ = self.shell(n, line),
                }
            }
            await_stored(&self.tour.bed, |_| true);
        }

        /// What Kafka's script runs for the copied properties of this JVM. The archive only shortens its start.
        fn plain_unit(&self, n: usize, pid: u64) -> Command {
            let line = fs::read_to_string(format!("/proc/{pid}/cmdline")).expect("a JVM");
            let words = Vec::from_iter(line.split_terminator('\0'));
            let [java, .., "-cp", jars, class, file] = words[..] else { panic!("another command line: {words:?}") };
            let file = self.directory(n).join(file.rsplit('/').next().expect("a name"));
            let log = fs::File::create(self.tour.bed.node_dir(n).join(format!("{class}.log"))).expect("a log");
            let mut unit = Command::new(java);
            unit.args(words.iter().filter(|word| word.starts_with("-XX:SharedArchiveFile=")));
            unit.args(["-Xmx384m", "-XX:TieredStopAtLevel=1", "-cp", jars, class]).arg(file);
            unit.stdin(Stdio::null()).stdout(log.try_clone().expect("the log")).stderr(log);
            unit
        }

        fn directory(&self, n: usize) -> PathBuf {
            self.tour.bed.node_dir(n).join("plain")
        }

        fn clean_up(&self, work: &str) {
            let Tour { past, bed } = &self.tour;
            let config = bed.load(1).expect("valid");
            for line in lines_of("Clean up") {
                if line == "apt remove kafka-node" {
                    let said = String::from_iter(NODES.map(|n| self.remove_package(n)));
                    assert!(!said.contains("cannot lift"), "{said}");
                    println!("{said}");
                } else if !line.starts_with("/opt/kafka/bin/") {
                    NODES.into_iter().for_each(|n| _ = self.shell(n, line));
                } else if line.contains("zookeeper-shell") == config.uses_zookeeper() {
                    pastes::run(bed, &line.replace("kafkanode1", &config.this_node().address.to_string()));
                }
            }
            // The package may be removed after the topics or znodes, and must not create them again.
            assert_eq!(self.remove_package(1), "");
            await_no_own_topic(bed);
            await_stored(bed, |stored| *stored == self.before);
            let after = format!("leaving during {work}");
            past.expect(bed, &after, "quota unnamed", "not throttled");
            past.expect(bed, &after, "count bulk 4", "120 records");
            past.census(bed, &after);
        }

        fn remove_package(&self, n: usize) -> String {
            self.shell(n, &format!("stop() {{ :; }}; systemctl() {{ echo inactive; }}\n{REMOVAL}"))
        }

        /// Runs `script` as root does on node `n`. It must succeed.
        fn shell(&self, n: usize, script: &str) -> String {
            let (node, program) = (self.tour.bed.node_dir(n), self.tour.bed.command(n));
            let words = [program.get_program()].into_iter().chain(program.get_args());
            let words = String::from_iter(words.map(|word| format!("'{}' ", word.display())));
            let wrapper = node.join("bin/kafka-node");
            if !wrapper.exists() {
                // A program that this process has written may be busy (ETXTBSY), so `install` copies it.
                fs::write(node.join("wrapper"), format!("#!/bin/sh\nexec {words}\"$@\"\n")).expect("a script");
                let mut install = Command::new("install");
                assert!(install.arg("-D").arg(node.join("wrapper")).arg(&wrapper).status().expect("install").success());
            }
            let mut script = script.replace(" -o kafka -g kafka", "");
            for (typed, here) in [
                ("/etc/plain-kafka", "plain"),
                ("/etc/firewalld", "firewalld"),
                ("/run/kafka-node", "run"),
                ("/var/lib/kafka-node", "state"),
                ("/var/log/kafka", "log"),
                ("/data/kafka", "kafka-?"),
            ] {
                script = script.replace(typed, &node.join(here).display().to_string());
            }
            let path = format!("{}/bin:/usr/bin:/bin", node.display());
            let output = Command::new("sh").args(["-ec", &script]).env("PATH", path).output().expect("a shell");
            let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
            assert!(output.status.success(), "{script}: {said}");
            said
        }

        fn undo_the_switch(&mut self) {
            for n in NODES {
                for jvm in self.plain.get_mut(&n).expect("a plain node").0.iter_mut().rev() {
                    signal(jvm.id(), Signal::SIGTERM);
                    self.tour.bed.until(n, "without plain Kafka", START, |_| {
                        self.tour.bed.processes().iter().all(|(pid, _)| *pid != jvm.id())
                    });
                }
                self.plain.remove(&n);
                self.tour.bed.start(n);
                self.tour.bed.until(n, "ready", START, ready);
            }
            is_healthy(&self.tour.bed);
        }
    }

    /// The lines of the shell blocks in a section of the page.
    fn lines_of(section: &str) -> Vec<&'static str> {
        let text = PAGE.split("\n## ").find(|it| it.starts_with(section)).expect("a section");
        let blocks = text.split("```").filter_map(|block| block.strip_prefix("sh\n"));
        blocks.flat_map(str::lines).map(str::trim).filter(|line| !line.is_empty()).collect()
    }

    #[tokio::main(flavor = "current_thread")]
    async fn change_quotas(bed: &Bed, steps: impl FnOnce(&Quotas) -> Vec<Changes>) {
        let (config, deadline) = (bed.load(1).expect("valid"), Deadline::after(LIMIT));
        let quotas = quota_store::read(&config, Via::Quorum, deadline).await.expect("the quotas");
        quota_store::write(&config, Via::Quorum, &steps(&quotas), deadline, |_| false).await.expect("written");
    }

    #[tokio::main(flavor = "current_thread")]
    async fn throttle_as_rescued(bed: &Bed) {
        let replicas = BTreeSet::from([("weeks".to_owned(), 0)]);
        for (resource, edit) in catch_up::begin(BrokerId(2), &catch_up::Values::new(), &replicas, 0) {
            let alteration = [Alteration { values: [(catch_up::key(&resource), edit.apply(None))].into(), resource }];
            let mut broker = BrokerClient::new(servers(bed, 9092).remove(1));
            until("a throttle", async || broker.alter(&alteration, LIMIT).await.ok()).await;
        }
    }

    #[tokio::main(flavor = "current_thread")]
    async fn await_no_own_topic(bed: &Bed) {
        let mut broker = BrokerClient::new(servers(bed, 9092).remove(0));
        until("no topic of kafka-node", async || {
            let topics = broker.metadata(None, LIMIT).await.ok()?.topics;
            topics.keys().all(|name| !name.starts_with("__kafka_node")).then_some(())
        })
        .await;
    }

    /// Waits until both brokers are registered, and store something that `is_wanted`.
    #[tokio::main(flavor = "current_thread")]
    async fn await_stored(bed: &Bed, is_wanted: impl Fn(&Stored) -> bool) -> Stored {
        let mut last = None;
        until("the stored settings", async || {
            let stored = read_stored(bed).await?;
            if last.replace(stored.clone()).as_ref() != Some(&stored) {
                println!("{stored:?}");
            }
            is_wanted(&stored).then_some(stored)
        })
        .await
    }

    async fn read_stored(bed: &Bed) -> Option<Stored> {
        let mut settings = BTreeMap::new();
        for (id, address) in (1..).zip(servers(bed, 9092)) {
            let mut broker = BrokerClient::new(address);
            if broker.metadata(Some(&[]), LIMIT).await.ok()?.brokers.len() < NODES.len() {
                return None;
            }
            let own = Resource::Broker(BrokerId(id));
            let mut levels = broker.settings(std::slice::from_ref(&own), &[], LIMIT).await.ok()?.pop()?;
            // A cordon ends as an empty list.
            levels.broker.retain(|key, value| key != "cordoned.log.dirs" || !value.is_empty());
            settings.extend([(own, levels.broker), (Resource::Cluster, levels.cluster)]);
            let topics = TOPICS.map(|name| Resource::Topic(name.to_owned()));
            let levels = broker.settings(&topics, &[], LIMIT).await.ok()?;
            settings.extend(topics.into_iter().zip(levels.into_iter().map(|it| it.topic)));
        }
        let quotas = quota_store::read(&bed.load(1).ok()?, Via::Quorum, Deadline::after(LIMIT)).await.ok()?;
        Some(Stored { quotas, settings })
    }

    #[test]
    fn with_kraft_no_work_leaves_anything_that_clients_notice() {
        budget::take(3, 300);
        let mut story = Story::begin("127.0.145", KAFKA_4_4);
        story.leave_during_moves_and_the_brake();
        story.undo_the_switch();

        let kept = story.tour.bed.config().with_file_name("{node}/kafka-a");
        drop_in(&story.tour.bed, "disk", &format!("kafka.log_dirs = [{kept:?}]"));
        story.tour.run("apply --yes --detach --throttle 1k", "");
        await_stored(&story.tour.bed, |stored| stored.has("replica.alter.log.dirs.io.max.bytes.per.second"));
        await_stored(&story.tour.bed, |stored| stored.has("cordoned.log.dirs"));
        story.leave_during("the removal of a disk, and a rescue");
    }

    #[test]
    fn with_zookeeper_no_work_leaves_anything_that_clients_notice() {
        budget::take(4, 300);
        let mut story = Story::begin("127.0.146", KAFKA_2_6);
        story.leave_during_moves_and_the_brake();
        story.undo_the_switch();

        story.tour.provide(KAFKA_3_9);
        story.tour.run("upgrade --to 3.9.1 --yes --soak 0 --pause-after-first", "upgrade resume");
        story.leave_during("the rolling restart of an upgrade, and a rescue");
    }
}
