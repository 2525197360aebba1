//! A cluster that began with one node.

mod variants {
    use std::fs;

    use crate::budget;
    use crate::cluster::bed::Bed;
    use crate::cluster::claims::say;
    use crate::cluster::long::last_copy::{KAFKA_4, kraft_bed};
    use crate::cluster::long::recovery::lose;
    use crate::cluster::{START, ready};

    fn entry(n: usize) -> String {
        format!("[[node]]\nname = \"kafkanode{n}\"\naddress = \"127.0.185.{n}\"\nid = {n}\n")
    }

    #[track_caller]
    fn run(bed: &Bed, n: usize, words: &[&str]) -> String {
        let (is_ok, said) = say(bed, n, words);
        assert!(is_ok, "{words:?}: {said}\n{}", bed.story(n));
        said
    }

    #[test]
    fn a_cluster_that_grew_from_one_node_keeps_its_shared_documents_without_that_node() {
        budget::take(4, 240);
        let mut bed =
            kraft_bed("127.0.185", 3, KAFKA_4, "combined = true\nquorum = 'dynamic'\n[reboot]\nsettle = '1s'");
        let three = fs::read_to_string(bed.config()).expect("the configuration");
        fs::write(bed.config(), three.replace(&entry(2), "").replace(&entry(3), "")).expect("written");
        bed.start(1);
        bed.until(1, "ready", START, ready);
        bed.until_printed(1, "apply --yes", "");

        fs::write(bed.config(), three).expect("written");
        [2, 3].into_iter().for_each(|n| bed.start(n));
        let said = bed.until_printed(1, "apply --yes", "the change is done");
        assert!(
            said.contains("topics were created for fewer brokers") && said.contains("replication factor to 3"),
            "{said}"
        );
        assert!(!say(&bed, 2, &["check"]).1.contains("shared-topic-few-replicas"));
        bed.until(2, "safe to stop", START, |_| say(&bed, 1, &["can-reboot"]).0);

        lose(&mut bed, &[1]);
        bed.until(2, "writing the documents", START, |_| {
            say(&bed, 2, &["watchdog", "off", "--cluster", "--because", "a test"]).0
        });
        run(&bed, 3, &["watchdog", "on", "--cluster"]);
    }
}
