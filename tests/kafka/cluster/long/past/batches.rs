//! The cluster with a past restarts by racks. Node `n` is in the rack `n % 3`, and the first three nodes vote.

mod variants {
    use std::fs;
    use std::time::Instant;

    use super::super::tour::{Access, KAFKA_3_9, KAFKA_4_4, Tour, is_healthy};
    use super::super::{drop_in, pastes};
    use crate::budget;
    use crate::cluster::bed::Bed;
    use crate::cluster::claims::say;
    use crate::cluster::{JAVA_17, START};
    use crate::pause::pause_between_commands;

    const NODES: usize = 6;

    fn in_racks() -> Bed {
        let bed = Bed::in_memory("127.0.140", NODES, JAVA_17, "[reboot]\nsettle = '0s'\n");
        let mut text = fs::read_to_string(bed.config()).expect("the configuration");
        for n in bed.nodes() {
            let roles = if n > 3 { "roles = ['kafka']\n" } else { "" };
            let entry = format!("id = {n}\n{roles}properties.'broker.rack' = 'r{}'\n", n % 3);
            text = text.replace(&format!("id = {n}\n"), &entry);
        }
        fs::write(bed.config(), text).expect("written");
        bed
    }

    /// Waits until two nodes are in their steps at once.
    fn until_batch(bed: &Bed) {
        let begun = Instant::now();
        loop {
            let said = say(bed, 1, &["roll", "status", "--json"]).1;
            if said.matches("\"is\":\"began\"").count() == 2 {
                return;
            }
            assert!(begun.elapsed() < 2 * START, "no batch has begun: {said}\n{}", bed.story(1));
            pause_between_commands();
        }
    }

    #[test]
    fn the_past_survives_batches_of_roll_apply_and_upgrade_and_a_kill_in_the_middle_of_one() {
        budget::take(NODES, 600);
        let mut tour = Tour::on(in_racks(), KAFKA_3_9, Access::Open);
        // Each broker has partitions with all brokers of the other racks.
        let by_racks = "--create --topic spread --replica-assignment 1:2:3,5:6:1,6:4:2,4:3:5,2:3:4,3:5:1";
        pastes::run(&tour.bed, &format!("kafka-topics.sh {} {by_racks}", pastes::connection(&tour.bed)));
        tour.census("its creation");
        assert!(!say(&tour.bed, 1, &["roll", "restart", "--together", "0"]).0);
        tour.run("roll restart --together 1 --dry-run", "one at a time");

        let said = tour.run("roll restart --together 4000000000 --yes --detach", "they share no partition");
        let begun = Instant::now();
        until_batch(&tour.bed);
        tour.run("roll status --watch", "the rolling restart is done");
        println!("{said}{}{:?}", tour.run("roll status", "together with"), begun.elapsed());
        tour.census("a roll in batches");

        drop_in(&tour.bed, "queue", "kafka.properties.'queued.max.requests' = 400");
        tour.run("apply --together 2 --yes --detach", "the brokers restart in these turns");
        until_batch(&tour.bed);
        tour.bed.kill_all(None);
        tour.bed.start_all();
        tour.run("apply status --watch", "the change is done");
        tour.census("apply in batches, and a kill");

        tour.provide(KAFKA_4_4);
        let upgrade = "upgrade --to 4.4.0 --together 2 --pause-after-first --yes --soak 0";
        tour.run(upgrade, "the brokers restart in these turns");
        is_healthy(&tour.bed);
        tour.run("upgrade resume --yes", "");
        until_batch(&tour.bed);
        tour.run("upgrade status --watch", "the upgrade is done");
        tour.census("an upgrade in batches");
        tour.end(&[]);
    }
}
