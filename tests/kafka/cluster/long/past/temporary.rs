//! A raised limit takes a restart, so a later default of the operator wins. The temporary settings of kafka-node 0.8.0
//! give way to such a default too, and end with the run of their broker.

mod variants {
    use std::fs;

    use serde_json::json;

    use crate::budget;
    use crate::cluster::bed::Bed;
    use crate::cluster::long::past::tour::{Access, KAFKA_4_4, Tour, is_healthy};
    use crate::cluster::long::past::{drop_in, pastes};
    use crate::cluster::{JAVA_17, START, ready};

    const NET: &str = "127.0.144";

    fn configs(bed: &Bed, options: &str) -> String {
        pastes::run(bed, &format!("kafka-configs.sh {} --entity-type brokers {options}", pastes::connection(bed)))
    }

    /// Leaves the running broker as `apply` of 0.8.0 does, and gives it a new supervisor, as an update does.
    fn store_temporary_settings(bed: &mut Bed) {
        let status = bed.until(1, "ready", START, ready);
        let run = u64::from_str_radix(status["services"]["kafka"]["run"].as_str().expect("a run"), 16).expect("its id");
        configs(bed, "--entity-name 1 --alter --add-config message.max.bytes=+02500000,max.connections.per.ip=+0120");
        let record = json!({
            "run": run,
            "settings": {"max.connections.per.ip": "120", "message.max.bytes": "2500000"},
            "note": [["max.connections.per.ip", 120], ["message.max.bytes", 2_500_000]],
        });
        fs::write(bed.node_dir(1).join("state/temporary-settings"), record.to_string()).expect("a record");
        limits(bed, 2_500_000, 120);
        bed.restart_supervisor(1);
        is_healthy(bed);
    }

    fn limits(bed: &Bed, bytes: u32, connections: u32) {
        let lines = format!("'message.max.bytes' = {bytes}\n'max.connections.per.ip' = {connections}");
        drop_in(bed, "limits", &format!("[kafka.properties]\n{lines}"));
    }

    #[test]
    fn a_default_of_the_operator_wins_over_what_apply_has_changed() {
        budget::take(2, 120);
        let bed = Bed::in_memory(NET, 1, JAVA_17, "[reboot]\nsettle = '0s'\n");
        limits(&bed, 1_000_000, 100);
        let mut tour = Tour::on(bed, KAFKA_4_4, Access::Open);
        let expect = |tour: &Tour, after, question: &str, wanted| tour.past.expect(&tour.bed, after, question, wanted);
        let connections = format!("connections 1 {NET}.7 125");

        limits(&tour.bed, 2_000_000, 100);
        tour.run("apply --yes", "restart kafka on kafkanode1");
        expect(&tour, "apply", "large-for 1 1500000", "done");

        store_temporary_settings(&mut tour.bed);
        tour.run("apply --yes", "nothing to do");
        expect(&tour, "the update", "large-for 1 2200000", "done");
        configs(&tour.bed, "--entity-default --alter --add-config message.max.bytes=5000000");
        expect(&tour, "the operator's default", "large-for 1 3000000", "done");
        expect(&tour, "the operator's default", &connections, "120 open");

        limits(&tour.bed, 5_000_000, 110);
        tour.run("apply --yes", "max.connections.per.ip: 120 -> 110");
        expect(&tour, "the restart", &connections, "110 open");
        let stored = configs(&tour.bed, "--describe");
        assert!(stored.contains("message.max.bytes=5000000") && !stored.contains("=+0"), "{stored}");
        tour.census("the deletion of the temporary settings");
        tour.end(&[]);
    }
}
