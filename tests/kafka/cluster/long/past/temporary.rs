//! Settings without a restart meet two brokers with a past, and a kill of all nodes.

mod variants {
    use std::fs;

    use crate::budget;
    use crate::cluster::bed::pid_of;
    use crate::cluster::claims::say;
    use crate::cluster::long::past::tour::{Access, KAFKA_2_6, KAFKA_4_4, Release, Tour, is_healthy};
    use crate::cluster::long::past::{brokers, drop_in, pastes};
    use crate::cluster::{START, ready};

    const LARGE: u32 = 1_500_000;

    /// The settings of one edit.
    #[derive(Clone, Copy)]
    struct Edit {
        threads: usize,
        connections: usize,
        /// `None` with ZooKeeper, whose past has stored sizes.
        bytes: Option<u32>,
    }

    impl Edit {
        /// With KRaft the first JVM has a controller too.
        fn io_threads(self, n: usize) -> usize {
            if n == 1 && self.bytes.is_some() { 2 * self.threads } else { self.threads }
        }
    }

    struct Story {
        tour: Tour,
        net: &'static str,
        /// Of each node, the network threads. Linux cuts their names off where they differ from those of the I/O threads.
        other_threads: [usize; 2],
    }

    impl Story {
        fn write(&self, Edit { threads, connections, bytes }: Edit, settle: &str) {
            let size = bytes.map(|bytes| format!("'message.max.bytes' = {bytes}")).unwrap_or_default();
            let properties = format!("'num.io.threads' = {threads}\n'max.connections.per.ip' = {connections}\n{size}");
            drop_in(&self.tour.bed, "z", &format!("reboot.settle = '{settle}'\n[kafka.properties]\n{properties}"));
        }

        /// Asks as a client would, and counts the threads of the JVM.
        #[track_caller]
        fn expect(&self, n: usize, edit: Edit, after: &str) {
            let Tour { past, bed } = &self.tour;
            let question = format!("connections {n} {}.7 {}", self.net, edit.connections + 5);
            past.expect(bed, after, &question, &format!("{} open", edit.connections));
            if let Some(bytes) = edit.bytes {
                past.expect(
                    bed,
                    after,
                    &format!("large-for {n} {LARGE}"),
                    if bytes > LARGE { "done" } else { "too large" },
                );
            }
            let wanted = self.other_threads[n - 1] + edit.io_threads(n);
            let what = format!("with {} threads after {after}", edit.threads);
            bed.until(n, &what, START, |status| pid_of(status, "kafka").map(threads_of) == Some(wanted));
        }

        /// With ZooKeeper the past has a stored retention, for which `apply` exits with 1.
        #[track_caller]
        fn apply(&self, wanted: &str) -> String {
            let (is_ok, said) = say(&self.tour.bed, 1, &["apply", "--yes"]);
            let has_ended = said.contains("the change is done") || said.contains("nothing to do");
            let is_overridden = said.contains("override the configuration: log.retention.hours\n");
            assert!(has_ended && (is_ok || is_overridden) && said.contains(wanted), "{}", self.tour.bed.story(1));
            said
        }

        fn alter(&self, n: usize, change: &str) {
            let bed = &self.tour.bed;
            let options = format!("--alter --entity-type brokers --entity-name {n} {change}");
            pastes::run(bed, &format!("kafka-configs.sh {} {options}", pastes::connection(bed)));
        }

        fn stored(&self) -> String {
            let bed = &self.tour.bed;
            pastes::run(bed, &format!("kafka-configs.sh {} --describe --entity-type brokers", pastes::connection(bed)))
        }
    }

    fn threads_of(pid: u64) -> usize {
        let threads = fs::read_dir(format!("/proc/{pid}/task")).into_iter().flatten().flatten();
        let names = threads.filter_map(|it| fs::read_to_string(it.path().join("comm")).ok());
        names.filter(|name| name.contains("plane-kafk")).count()
    }

    fn meet(net: &'static str, release: Release, access: Access) {
        budget::take(3, 300);
        let mut story = Story { tour: Tour::begin(net, release, access), net, other_threads: [0; 2] };
        let size = |bytes| (release != KAFKA_2_6).then_some(bytes);
        let first = Edit { threads: 4, connections: 100, bytes: size(1_000_000) };
        story.write(first, "0s");
        let said = story.apply("the change is done");
        assert!(said.contains("a restart changes num.io.threads"), "{said}");
        story.other_threads = [1, 2].map(|n| {
            let status = story.tour.bed.until(n, "ready", START, ready);
            threads_of(pid_of(&status, "kafka").expect("a broker")) - first.io_threads(n)
        });

        let second = Edit { connections: 120, bytes: size(2_000_000), ..first };
        let before = brokers(&story.tour.bed);
        story.write(second, "0s");
        story.apply("change kafka on kafkanode2 without a restart");
        [1, 2].into_iter().for_each(|n| story.expect(n, second, "apply"));
        story.tour.run("plan --diff", "max.connections.per.ip: 120");
        story.apply("nothing to do");
        let has_pending = || say(&story.tour.bed, 1, &["status", "--cluster"]).1.contains("needs a restart");
        story.tour.bed.until(1, "without a pending restart", START, |_| !has_pending());
        story.tour.census("settings without a restart");
        assert_eq!(brokers(&story.tour.bed), before);
        for n in [1, 2] {
            let record = fs::read(story.tour.bed.node_dir(n).join("state/kafka.ready")).expect("a record");
            let record: serde_json::Value = serde_json::from_slice(&record).expect("JSON");
            assert!(record["texts"].to_string().contains("per.ip' = 120"), "a later start would go back to {record}");
        }

        // The tool of Kafka 3 writes all settings of the broker again, without the mark.
        story.alter(2, "--add-config log.cleaner.backoff.ms=15001");
        story.alter(2, "--delete-config log.cleaner.backoff.ms");
        story.apply("nothing to do");

        // A temporary thread count that the cluster has is deleted like the others.
        story.alter(2, "--add-config num.io.threads=+08");

        // An edit that goes back is a difference, although the broker has started with that value.
        let back = Edit { connections: first.connections, ..second };
        story.write(back, "0s");
        let said = story.apply("max.connections.per.ip: 120 -> 100");
        assert!(said.contains("a lower value") && !said.contains("without a restart"), "{said}");
        [1, 2].into_iter().for_each(|n| story.expect(n, back, "the way back"));
        let stored = story.stored();
        assert!(!stored.contains("num.io.threads=") && !stored.contains("max.connections.per.ip="), "{stored}");

        // All nodes die while the first broker is watched, and start with a file that is far from its stored values.
        let third = Edit { connections: 130, ..second };
        story.write(third, "5m");
        story.tour.run("apply --yes --detach", "without a restart");
        story.expect(1, third, "the first step");
        story.expect(2, back, "the first step");
        let client = story.tour.past.clients.pid();
        story.tour.bed.kill_all(Some(client));
        fs::remove_file(story.tour.bed.node_dir(1).join("state/temporary-settings")).expect("a record");
        let last = Edit { threads: 3, ..first };
        story.write(last, "0s");
        story.tour.bed.start_all();
        for n in [1, 2] {
            story.tour.bed.until(n, "ready", START, ready);
            story.expect(n, last, "a kill of all nodes");
        }
        let stored = story.stored();
        assert!(stored.contains("DYNAMIC_BROKER_CONFIG") && !stored.contains("=+0"), "{stored}");
        story.tour.census("a kill of all nodes");
        story.apply("nothing to do");

        // A value of the operator keeps the restart, and stays.
        story.alter(1, "--add-config max.connections.per.ip=110");
        story.tour.bed.until_printed(1, "check", "dynamic setting of 110");
        story.write(Edit { connections: 110, ..last }, "0s");
        let said = story.apply("has a dynamic setting max.connections.per.ip");
        assert!(
            said.contains("restart kafka on kafkanode1\n") && said.contains("kafkanode2 without a restart"),
            "{said}"
        );
        is_healthy(&story.tour.bed);
        assert!(story.stored().contains("DYNAMIC_BROKER_CONFIG:max.connections.per.ip=110"));
        story.tour.census("a restart beside a value of the operator");
        story.tour.end(&[]);
    }

    #[test]
    fn kafka_4_4_secured_keeps_its_past_and_no_temporary_setting() {
        meet("127.0.144", KAFKA_4_4, Access::Secured);
    }

    #[test]
    fn kafka_2_6_keeps_its_past_and_no_temporary_setting() {
        meet("127.0.145", KAFKA_2_6, Access::Open);
    }
}
