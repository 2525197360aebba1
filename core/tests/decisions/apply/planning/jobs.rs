//! What a job plans, notes and refuses.

use kafka_node_core::apply::report::DiskReport;
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::membership::placement::{Goal, Job, MinInsync};
use kafka_node_core::model::DiskUse;

use super::*;

impl Case {
    fn job(mut self, job: Job) -> Case {
        self.request.job = Some(job);
        self
    }

    fn raise(self, factor: usize, topics: &[&str]) -> Case {
        self.job(Job::Raise { factor, topics: topics.iter().map(|it| (*it).to_owned()).collect() })
    }

    /// `least` is `None` if it could not be read.
    fn min_insync(self, is_capped: bool, least: Option<usize>) -> Case {
        let topics = least.map(|least| ("orders".to_owned(), least)).into_iter().collect();
        self.with(|known| known.layout.as_mut().expect("a layout").min_insync = MinInsync { is_capped, topics })
    }

    fn partitions(self, edit: impl Fn(&mut Partition)) -> Case {
        self.with(|known| known.layout.iter_mut().flat_map(|it| &mut it.partitions).for_each(edit))
    }

    /// Twelve partitions with one replica each. All but two are on broker 1.
    fn lopsided(self) -> Case {
        self.partitions(|it| {
            let id = BrokerId(if it.index < 2 { it.index + 2 } else { 1 });
            (it.replicas, it.in_sync, it.leader) = (vec![id], vec![id], Some(id));
        })
    }

    #[track_caller]
    fn goal(&self) -> Goal {
        let Stage::Move { goal } = self.planned().stages.remove(0).0 else { panic!("no moves") };
        goal
    }

    /// The notes, and then each stage with its reason.
    #[track_caller]
    fn shown(&self) -> Vec<String> {
        let Planned { stages, notes, .. } = self.planned();
        notes.into_iter().chain(stages.iter().map(|(stage, reason)| format!("{stage}\n{reason}"))).collect()
    }
}

#[test]
fn the_replication_factor_is_raised_but_never_lowered() {
    let raised = "raise the replication factor to 3\ntopics: orders\npartitions: 12, to copy: 1200 MB";
    assert_eq!(three_nodes().raise(3, &[]).shown(), [raised]);
    assert_eq!(after_n4_has_left().raise(3, &["orders"]).shown(), [raised]);
    assert_eq!(three_nodes().raise(2, &[]).shown(), NOTHING);
    assert_eq!(
        three_nodes().raise(1, &["orders"]).shown(),
        ["these topics keep their higher replication factor: orders"]
    );
}

#[test]
fn a_job_that_cannot_be_done_is_refused() {
    three_nodes().raise(3, &["orders", "ordres"]).is_refused("no such topic: ordres");
    after_n4_has_left().raise(4, &[]).is_refused("needs 4 brokers, but the cluster has 3");
    for job in [Job::Balance, Job::Raise { factor: 3, topics: Vec::new() }] {
        for case in [three_nodes().edited(), leaving_broker(), new_broker()] {
            case.job(job.clone()).is_refused("the configuration is not applied yet");
        }
        let refusals = |case: Case| plan(&case.config, &case.request, &case.known).unwrap_err();
        assert!(
            refusals(three_nodes().broker_down(3).job(job.clone()))[0]
                .to_string()
                .contains("n3: broker-down: its broker does not run")
        );
        let mut aborted = change(&[Stage::DynamicQuorum]);
        (aborted.flow.state, aborted.moving) = (OperatorOrder::Abort.state("root"), with_batch());
        three_nodes().with(|known| known.doc.change = Some(aborted)).job(job).is_refused("still being cancelled");
    }
    three_nodes().with(|known| known.running = with_batch().batch).raise(2, &[]).is_refused("being reassigned");
}

#[test]
fn no_copy_blocks_a_partition_through_min_insync_replicas() {
    let required: [fn() -> Case; 2] = [leaving_broker, || three_nodes().raise(3, &[])];
    let chosen: [fn() -> Case; 2] = [new_broker, || three_nodes().lopsided().job(Job::Balance)];
    for case in required {
        case().min_insync(true, Some(3)).is_refused("--add-config min.insync.replicas=N");
        assert_eq!(case().min_insync(true, Some(2)).stages(), case().stages());
    }
    for case in chosen {
        let Planned { stages, notes, .. } = case().min_insync(true, Some(3)).planned();
        assert!(!stages.iter().any(|it| it.0.moves_replicas()), "{stages:?}");
        assert!(matches!(&notes[..], [it] if it.contains("9 more cannot move: the topic has fewer")), "{notes:?}");
    }
    for case in required.into_iter().chain(chosen) {
        case().min_insync(true, None).is_refused("min.insync.replicas could not be read");
        assert_eq!(case().min_insync(false, Some(3)).stages(), case().stages());
    }
    assert!(three_nodes().raise(3, &[]).min_insync(false, Some(3)).shown()[0].contains("needs all replicas"));
}

#[test]
fn a_balance_shows_its_gain_and_spares_a_broker_that_was_left_empty() {
    assert_eq!(three_nodes().job(Job::Balance).shown(), NOTHING);
    let gain = "even out the brokers\nbytes on a broker: 100 MB to 1000 MB; afterwards 400 MB to 400 MB\n\
                leaders on a broker: 1 to 10; afterwards 4 to 4\npartitions: 6, to copy: 600 MB";
    assert_eq!(three_nodes().lopsided().job(Job::Balance).shown(), [gain]);
    let emptied = || new_broker().all(|it| it.had_replicas = Some(true));
    assert_eq!(emptied().raise(3, &[]).goal().spared, [BrokerId(4)]);
    assert_eq!(emptied().raise(4, &[]).goal().spared, []);
    let emptied = emptied().job(Job::Balance);
    assert_eq!(emptied.shown(), ["n4 is left out: it was left empty; to change that: kafka-node apply --fill n4"]);
    assert!(emptied.planned().left_empty.is_empty());
    let spared = emptied.with(|known| known.doc.left_empty = vec![BrokerId(4)]);
    assert_eq!(spared.shown(), ["n4 is left out: it was left empty; to change that: kafka-node apply --fill n4"]);
    assert_eq!(spared.planned().left_empty, [BrokerId(4)]);
    let displaced = three_nodes().partitions(|it| it.leader = it.replicas.iter().min().copied()).job(Job::Balance);
    assert!(displaced.shown()[0].ends_with("0 to 8; afterwards 4 to 4\npartitions: 0, to copy: 0 MB"));
}

#[test]
fn a_change_without_moves_does_not_wait_for_the_batch_of_a_job() {
    let mut aborted = change(&[Stage::Move { goal: Goal { job: Some(Job::Balance), ..Goal::default() } }]);
    (aborted.flow.state, aborted.moving) = (OperatorOrder::Abort.state("root"), with_batch());
    let case = || three_nodes().with(|known| known.doc.change = Some(aborted.clone()));
    assert_eq!(case().stages(), NOTHING);
    assert_eq!(case().edited().stages(), ["reload n1 n2 n3"]);
}

impl Case {
    /// Each broker has its replicas in `/a`, and an empty `/b`. Both disks have room for 4000 MB.
    fn with_second_disks(self) -> Case {
        self.job(Job::Balance).with(|known| {
            let Layout { brokers, partitions, .. } = known.layout.as_mut().unwrap();
            for ((id, broker), report) in brokers.iter_mut().zip(&mut known.reports) {
                let own = Vec::from_iter((0..partitions.len()).filter(|&at| partitions[at].replicas.contains(id)));
                for (path, partitions) in [("/a", own), ("/b", Vec::new())] {
                    let free = (4000 - 100 * partitions.len() as u64) * MIB;
                    report.disks.push(DiskReport { paths: vec![format!("{path}/")], free });
                    broker.directories.push(Directory { path: path.to_owned(), partitions, ..Directory::default() });
                }
            }
        })
    }
}

#[test]
fn a_balance_evens_out_the_disks_after_the_brokers() {
    let line = |node| format!("{node}: /a 800 MB -> 400 MB, /b 0 MB -> 400 MB\n");
    let lines = String::from_iter(["n1", "n2", "n3"].map(line));
    let only_disks = format!("even out the disks of each broker\n{lines}replicas: 12, to copy: 1200 MB");
    assert_eq!(three_nodes().with_second_disks().shown(), [only_disks]);

    // The replicas that leave n1 are not copied there first.
    let crowded = three_nodes().partitions(|it| {
        let replicas = vec![BrokerId(1), BrokerId(2 + it.index % 2)];
        (it.replicas, it.in_sync, it.leader) = (replicas.clone(), replicas, Some(BrokerId(1)));
    });
    let both = crowded.with_second_disks().shown();
    assert!(both[0].starts_with("even out the brokers\n") && both.len() == 2, "{both:?}");
    assert!(both[1].contains("n1: /a 800 MB -> 400 MB") && both[1].contains("\nthis is an estimate"), "{both:?}");

    three_nodes().with_second_disks().with(|known| known.running = with_batch().batch).is_refused("being reassigned");
    assert_eq!(three_nodes().with_second_disks().raise(2, &[]).shown(), NOTHING);
}

#[test]
fn disks_that_are_not_evened_out_are_named() {
    let case = || three_nodes().with_second_disks();
    let on = |release: &'static str| case().all(|it| it.kafka = release.to_owned());
    for old in ["3.7.2", "3.9.1", "4.1.1"].map(|release| on(release).shown()) {
        assert!(
            matches!(&old[..], [it] if it.starts_with("the disks of n1, n2, n3 are not evened out: before Kafka 4.2"))
        );
    }
    assert_eq!(on("4.2.0").goal().disks.len(), 3);

    let single = three_nodes().partitions(|it| {
        it.replicas.truncate(1);
        it.in_sync.truncate(1);
    });
    let single = single.with_second_disks().shown();
    assert!(matches!(&single[..], [it] if it.starts_with("partitions with one replica stay on their")), "{single:?}");

    let one_file_system = DiskReport { paths: vec!["/a".to_owned(), "/b".to_owned()], free: 3200 * MIB };
    assert_eq!(on("2.6.0").all(|it| it.disks = vec![one_file_system.clone()]).shown(), NOTHING);

    let filling = DiskUse { paths: vec!["/b".to_owned()], seconds_left: Some(60), ..DiskUse::default() };
    let closed = case().on("n1", |it| it.disks.truncate(1)).with(|known| {
        known.layout.as_mut().unwrap().brokers.get_mut(&BrokerId(2)).unwrap().cordoned = vec!["/b".to_owned()];
        known.seen.disks.insert("n3".to_owned(), vec![filling]);
    });
    let notes = [
        "the disks of n1 are left out: it could not measure them",
        "/b of n2 gets no replica from another disk: cordoned.log.dirs closes it",
        "/b of n3 gets no replica from another disk: its disk is about to fill up",
    ];
    assert_eq!(closed.shown(), notes);
}

#[test]
fn a_release_that_cannot_even_out_disks_refuses_the_unfinished_job() {
    let mut doc = ApplyDoc::default();
    let job = doc.change.insert(change(&[Stage::Move { goal: three_nodes().with_second_disks().goal() }]));
    assert_eq!(job.job(), Some(&Job::Balance));
    assert!(doc.render().contains("\"v\":4"), "{}", doc.render());
    assert_eq!(ApplyDoc::parse(doc.render().as_bytes()), Ok(doc.clone()));
    doc.change.iter_mut().for_each(|job| job.complete(""));
    assert!(doc.render().contains("\"v\":1"), "{}", doc.render());
}
