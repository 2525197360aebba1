//! What a job plans, notes and refuses.

use kafka_node::membership::placement::Job;

use super::*;

impl Case {
    fn job(mut self, job: Job) -> Case {
        self.request.job = Some(job);
        self.with(|known| _ = known.seen.min_insync.insert("orders".to_owned(), 1))
    }

    fn raise(self, factor: usize, topics: &[&str]) -> Case {
        self.job(Job::Raise { factor, topics: topics.iter().map(|it| (*it).to_owned()).collect() })
    }

    fn min_insync(self, least: usize) -> Case {
        self.with(|known| _ = known.seen.min_insync.insert("orders".to_owned(), least))
    }

    fn partitions(self, edit: impl Fn(&mut Partition)) -> Case {
        self.with(|known| known.layout.iter_mut().flat_map(|it| &mut it.partitions).for_each(edit))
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
        assert!(refusals(three_nodes().broker_down(3).job(job.clone()))[0].contains("the broker of n3 does not run"));
        let mut aborted = change(&[Stage::DynamicQuorum]);
        (aborted.flow.state, aborted.moving) = (Order::Abort.state("root"), with_batch());
        three_nodes().with(|known| known.doc.change = Some(aborted)).job(job).is_refused("still being cancelled");
    }
    three_nodes().with(|known| known.running = with_batch().batch).raise(2, &[]).is_refused("being reassigned");
}

#[test]
fn no_job_blocks_writes_through_min_insync_replicas() {
    let single = || three_nodes().partitions(|it| it.replicas.truncate(1));
    single().raise(3, &[]).min_insync(2).is_refused("block their writes with acks=all during the copy: orders");
    let on_one = three_nodes().all(|it| it.had_replicas = Some(true)).replicas_on(&[1]);
    on_one.partitions(|it| it.replicas.truncate(1)).job(Job::Balance).min_insync(2).is_refused("acks=all");
    assert_eq!(single().all(|it| it.kafka = "3.6.2".to_owned()).raise(3, &[]).min_insync(2).shown().len(), 1);
    assert!(
        three_nodes().raise(3, &[]).min_insync(3).partitions(|it| it.bytes = 0).shown()[0]
            .contains("needs all replicas")
    );
    assert!(
        single().raise(3, &[]).with(|known| known.seen.min_insync.clear()).shown()[0].contains("could not be read")
    );
}

#[test]
fn a_balance_shows_its_gain_and_spares_a_broker_that_was_left_empty() {
    assert_eq!(three_nodes().job(Job::Balance).shown(), NOTHING);
    let emptied = new_broker().all(|it| it.had_replicas = Some(true)).job(Job::Balance);
    let gain = "even out the brokers\nbytes on a broker: 0 MB to 800 MB; afterwards 600 MB to 600 MB\n\
                leaders on a broker: 0 to 4; afterwards 3 to 3\npartitions: 6, to copy: 600 MB";
    assert_eq!(emptied.shown(), [gain]);
    let spared = emptied.with(|known| known.doc.left_empty = vec![BrokerId(4)]);
    assert_eq!(spared.shown(), ["n4 is left out: it was left empty; to change that: kafka-node apply --fill n4"]);
    assert_eq!(spared.planned().left_empty, [BrokerId(4)]);
    let displaced = three_nodes().partitions(|it| it.leader = it.replicas.iter().min().copied()).job(Job::Balance);
    assert!(displaced.shown()[0].ends_with("0 to 8; afterwards 4 to 4\npartitions: 0, to copy: 0 MB"));
}
