//! Settings that Kafka accepts, and with which a broker then hangs in its start.

mod variants {
    use std::fs;
    use std::time::{Duration, Instant};

    use serde_json::Value;

    use crate::budget;
    use crate::cluster::bed::{Bed, waits_for};
    use crate::cluster::claims::say;
    use crate::cluster::long::emergencies::combined;
    use crate::cluster::ready;

    fn is_back(status: &Value) -> bool {
        ready(status) && waits_for(status, "former-settings")
    }

    fn edit(bed: &Bed, text: &str) {
        fs::write(bed.config().with_file_name("conf.d/own.toml"), text).expect("a drop-in");
    }

    #[test]
    fn a_combined_node_goes_back_from_a_start_that_hangs() {
        budget::take(2, 240);
        let mut bed = combined("127.0.182", 1, "KAFKA_NODE_TEST_KAFKA_4_HOME");
        bed.start_all();
        edit(&bed, "kafka.properties.'socket.request.max.bytes' = 100");
        let begun = Instant::now();
        let (is_done, said) = say(&bed, 1, &["apply", "--yes"]);
        assert!(!is_done && said.contains("made no progress"), "{said}\n{}", bed.story(1));
        bed.until_printed(1, "why", "work-stopped: the change of the configuration has stopped at kafkanode1");
        println!("back after {:?}", begun.elapsed());
        assert!(is_back(&bed.status(1)));
        edit(&bed, "");
        assert!(say(&bed, 1, &["apply", "--yes"]).0);
        bed.until(1, "on its settings", Duration::from_secs(60), |status| ready(status) && !is_back(status));
    }
}
