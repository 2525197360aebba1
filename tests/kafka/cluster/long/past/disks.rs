//! The cluster with a past gets a further disk, and `apply balance` fills it.

mod variants {
    use std::fs;
    use std::path::PathBuf;
    use std::process::Command;
    use std::time::Instant;

    use crate::budget;
    use crate::cluster::STOP;
    use crate::cluster::claims::say;
    use crate::cluster::long::past::tour::{Access, KAFKA_3_9, KAFKA_4_4, Release, Tour, is_healthy};
    use crate::cluster::long::past::{drop_in, pastes};
    use crate::cluster::long::sick_broker::run;
    use crate::pause::pause_between_commands;

    const PARTITIONS: usize = 12;

    /// A file system for each node, which is as large as that of its other directories. It must outlast the nodes.
    struct NewDisks(tempfile::TempDir);

    impl NewDisks {
        fn mount() -> NewDisks {
            let disks = NewDisks(tempfile::Builder::new().prefix("kafka-node-disks-").tempdir().expect("a directory"));
            let shared = nix::sys::statvfs::statvfs("/dev/shm").expect("a size");
            let options = format!("size={},mode=755", shared.blocks_available() * shared.fragment_size());
            for n in [1, 2] {
                fs::create_dir(disks.mount_point(n)).expect("a mount point");
                run(Command::new("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(disks.mount_point(n)));
                fs::create_dir(disks.mount_point(n).join("kafka")).expect("a log directory");
            }
            disks
        }

        fn mount_point(&self, n: usize) -> PathBuf {
            self.0.path().join(format!("kafkanode{n}"))
        }

        /// The number of directories of node `n` whose names begin and end so.
        fn count(&self, n: usize, prefix: &str, suffix: &str) -> usize {
            let entries = fs::read_dir(self.mount_point(n).join("kafka")).expect("a log directory").flatten();
            let names = entries.map(|it| it.file_name().to_string_lossy().into_owned());
            names.filter(|it| it.starts_with(prefix) && it.ends_with(suffix)).count()
        }

        fn are_copying(&self) -> bool {
            [1, 2].iter().any(|&n| self.count(n, "bulk-", "-future") > 0)
        }
    }

    impl Drop for NewDisks {
        fn drop(&mut self) {
            for n in [1, 2] {
                let _ = Command::new("umount").arg("--lazy").arg(self.mount_point(n)).status();
            }
        }
    }

    impl Tour {
        /// Returns what `apply` has said about the new disks.
        fn with_new_disks(net: &str, release: Release, disks: &NewDisks) -> (Tour, String) {
            let tour = Tour::begin(net, release, Access::Open);
            let assignment = ["1:2,2:1"; PARTITIONS / 2].join(",");
            tour.paste(&format!("kafka-topics.sh --create --topic bulk --replica-assignment {assignment}"));
            tour.past.expect(&tour.bed, "the start", &format!("bulk {PARTITIONS}"), "done");
            let said = tour.run("apply balance --yes", "");
            assert!(!said.contains("the disks of"), "two directories on one file system: {said}");

            let old = tour.bed.config().with_file_name("{node}");
            let log_dirs = [old.join("kafka-a"), old.join("kafka-b"), disks.0.path().join("{node}/kafka")];
            drop_in(&tour.bed, "disks", &format!("kafka.log_dirs = {log_dirs:?}"));
            // With ZooKeeper it exits with 1, because a stored retention of the past overrides the file.
            let (_, said) = say(&tour.bed, 1, &["apply", "--yes"]);
            assert!(said.contains("the change is done"), "{said}");
            is_healthy(&tour.bed);
            (tour, said)
        }

        fn paste(&self, command: &str) {
            pastes::run(&self.bed, &format!("{command} {}", pastes::connection(&self.bed)));
        }

        #[track_caller]
        fn until(&self, what: &str, fact: impl Fn() -> bool) {
            let begun = Instant::now();
            while !fact() {
                assert!(begun.elapsed() < 3 * STOP, "not {what}\n{}", self.bed.story(1));
                pause_between_commands();
            }
        }

        /// Begins the job, and kills all nodes during its copies.
        fn kill_during_copies(&mut self, disks: &NewDisks) {
            println!("{}", self.run("apply balance --dry-run", "even out the disks of each broker"));
            self.run("apply balance --yes --detach --throttle 200k", "the job has started");
            self.until("copying", || disks.are_copying());
            self.bed.kill_all(None);
            assert!(disks.are_copying(), "the copies have ended before the kill");
            self.bed.start_all();
            println!("{}", self.bed.until_printed(1, "apply status", " left, partitions: "));
        }

        /// No broker restarts before the first census, because that would end a pause of the cleaning.
        fn check_even_disks(mut self, disks: &NewDisks) {
            self.run("apply balance --yes --retry", "nothing to do: ");
            for n in [1, 2] {
                assert_eq!(disks.count(n, "bulk-", "") - disks.count(n, "bulk-", "-delete"), PARTITIONS / 2, "{n}");
            }
            self.past.expect(&self.bed, "the copies", "replicas bulk", "equal");
            self.past.expect(&self.bed, "the copies", &format!("count bulk {PARTITIONS}"), "360 records");
            self.paste("kafka-configs.sh --alter --topic bulk --add-config retention.ms=1");
            self.past.expect(&self.bed, "the copies", "bytes bulk", "0");
            self.census("the copies");
            self.stop_cluster_and_start();
            self.census("the copies and a restart");
            self.end(&[]);
        }
    }

    #[test]
    fn kafka_4_4_fills_a_new_disk_despite_a_kill_of_all_nodes() {
        budget::take(3, 220);
        let disks = NewDisks::mount();
        let (mut tour, said) = Tour::with_new_disks("127.0.229", KAFKA_4_4, &disks);
        assert!(said.contains("run afterwards: kafka-node apply balance"), "{said}");
        tour.kill_during_copies(&disks);
        tour.run("apply resume --throttle 50m", "");
        tour.run("apply status --watch", "the job is done");
        tour.check_even_disks(&disks);
    }

    #[test]
    fn kafka_4_4_keeps_its_retention_after_a_pause_and_an_abort() {
        budget::take(3, 200);
        let disks = NewDisks::mount();
        let (tour, _) = Tour::with_new_disks("127.0.228", KAFKA_4_4, &disks);
        tour.run("apply balance --yes --detach --throttle 200k", "the job has started");
        tour.until("copying", || disks.are_copying());
        tour.run("apply pause", "");
        tour.until("cancelled", || !disks.are_copying());
        tour.run("apply abort", "");
        let status = || say(&tour.bed, 1, &["apply", "status"]).1;
        tour.until("aborted", || !status().contains("have not been removed yet"));
        is_healthy(&tour.bed);
        tour.run("apply balance --yes --retry --throttle 50m", "");
        tour.check_even_disks(&disks);
    }

    #[test]
    fn kafka_3_9_copies_nothing_between_disks_and_says_so() {
        budget::take(3, 100);
        let disks = NewDisks::mount();
        let (tour, said) = Tour::with_new_disks("127.0.227", KAFKA_3_9, &disks);
        assert!(said.contains("from Kafka 4.2 on"), "{said}");
        println!("{}", tour.run("apply balance --yes", "the disks of kafkanode1, kafkanode2 are not evened out"));
        assert_eq!([1, 2].map(|n| disks.count(n, "bulk-", "")), [0, 0]);
        tour.end(&[]);
    }
}
