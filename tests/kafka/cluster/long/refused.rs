//! Edits with which a JVM would not start, on running clusters: each way to load them refuses, and no JVM stops.

use std::fs;
use std::os::unix::fs::symlink;

use crate::budget;
use crate::cluster::bed::{Bed, QUICK, pid_of};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_11, JAVA_17, START, ready};
use crate::server_jvm::provided;

const APPLY: &[&str] = &["apply", "--dry-run"];
const ALL: &[&[&str]] = &[APPLY, &["check"], &["check", "--reload"], &["roll", "restart", "--dry-run"]];

fn edit(bed: &Bed, name: &str, text: &str) {
    let directory = bed.config().with_file_name("conf.d");
    fs::create_dir_all(&directory).and_then(|()| fs::write(directory.join(name), text)).expect("a drop-in");
}

/// The commands that do not fail with `words` on the first node after the edit `text`.
fn unrefused(bed: &Bed, text: &str, commands: &[&[&str]], words: &str) -> Vec<String> {
    edit(bed, "z.toml", text);
    let refuses = |command: &[&str]| matches!(say(bed, 1, command), (false, said) if said.contains(words));
    commands.iter().filter(|command| !refuses(command)).map(|command| format!("{command:?}: {text}")).collect()
}

#[test]
fn mistakes_are_refused_before_any_jvm_stops() {
    budget::take(6, 100);
    let mut bed = Bed::in_memory("127.0.171", 2, JAVA_11, "");
    [1, 2].into_iter().for_each(|n| bed.start(n));
    let jvms = |bed: &Bed| {
        [1, 2].map(|n| bed.until(n, "ready", START, ready)).map(|it| [pid_of(&it, "kafka"), pid_of(&it, "zookeeper")])
    };
    let before = jvms(&bed);
    let swapped = "node = [{ name = 'kafkanode1', address = '127.0.171.1', id = 2 }, \
                   { name = 'kafkanode2', address = '127.0.171.2', id = 1 }]";
    let no_store = "[kafka.properties]\nlisteners = 'PLAINTEXT://{address}:9092,SSL://{address}:9093'\n\
                    'ssl.keystore.location' = '/nowhere/a.p12'\n'ssl.keystore.password' = 'changeit'";
    let other_ensemble = "node = [{ name = 'kafkanode1', address = '127.0.171.1', id = 1, roles = ['kafka'] }]\n\
                          zookeeper.connect = '127.0.171.1:2182'";
    let other_chroot = "zookeeper.connect = '/kafak'";
    fs::create_dir(bed.node_dir(1).join("empty")).expect("a directory");
    let other_data = format!("zookeeper.data_dir = {:?}", bed.node_dir(1).join("empty"));
    let mut missed = Vec::new();
    for (text, commands, words) in [
        ("kafka.properties.'num.io.threads' = 'eight'", ALL, "z.toml:1: Kafka 2.6.0 refuses num.io.threads: Invalid"),
        ("kafka.properties.'log.segment.bytes' = 4", &[APPLY], "Value must be at least 14"),
        ("kafka.properties.'replica.fetch.wait.max.ms' = 60000", &[APPLY], "should always be at least"),
        ("kafka.properties.'metric.reporters' = 'own.Reporter'", &[APPLY], "z.toml:1: metric.reporters names"),
        ("kafka.properties.'min.insync.replicas' = 3", &[APPLY], "replicas-too-many"),
        ("kafka.heap = '128m'", &[APPLY], "heap-too-small"),
        (other_ensemble, &ALL[2..3], "no server in the new [zookeeper] connect answers"),
        (other_chroot, &ALL[2..3], "the chroot in [zookeeper] connect differs"),
        (&other_data, &ALL[2..3], "zookeeper-data-moved"),
        (no_store, &ALL[..3], "/nowhere/a.p12"),
        // `apply` names the other problems of this node too, unless the other node answers as fast.
        (swapped, &[APPLY], "kafkanode1: id-wrong: its broker has the id 1, but its [[node]] says 2"),
        (swapped, &ALL[1..3], "identity-myid"),
        (swapped, &ALL[3..], "cannot start the rolling restart"),
    ] {
        missed.extend(unrefused(&bed, text, commands, words));
    }
    edit(&bed, "z.toml", "kafka.properties.'log.retension.hours' = 1000");
    let (is_planned, said) = say(&bed, 1, APPLY);
    assert!(missed.is_empty(), "{missed:#?}");
    assert!(is_planned && said.contains("the nearest name is log.retention.hours"), "{said}");
    assert_eq!(jvms(&bed), before);
}

mod variants {
    use super::*;

    /// A cluster that Kafka 3.6 has created keeps its `metadata.version` with a later release.
    #[test]
    fn changes_of_log_directories_that_kraft_does_not_support_are_refused() {
        budget::take(4, 50);
        let mut bed = Bed::in_memory("127.0.177", 1, JAVA_17, "");
        let (home, at) = (bed.config().with_file_name("kafka"), bed.node_dir(1));
        let directories =
            |names: &[&str]| format!("kafka.log_dirs = {:?}\n", Vec::from_iter(names.iter().map(|it| at.join(it))));
        let kraft = format!(
            "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n{}kafka.home = {home:?}\nkafka.heap = '384m'\n\
         [controller]\ndata_dir = {:?}\nheap = '128m'\n{QUICK}",
            directories(&["kafka-a"]),
            at.join("zookeeper")
        );
        edit(&bed, "kraft.toml", &kraft);
        symlink(provided("KAFKA_NODE_TEST_KAFKA_3_6_HOME"), &home).expect("a link");
        bed.start(1);
        bed.until(1, "ready", START, ready);
        let mut missed = unrefused(&bed, &directories(&["kafka-b", "kafka-a"]), &[APPLY, ALL[2]], "metadata-log-moved");
        let other_data = format!("controller.data_dir = {:?}", at.join("kafka-b"));
        missed.extend(unrefused(&bed, &other_data, &[ALL[2]], "changes [controller] data_dir"));
        fs::remove_file(&home).and_then(|()| symlink(provided("KAFKA_NODE_TEST_KAFKA_3_HOME"), &home)).expect("a link");
        missed.extend(unrefused(
            &bed,
            &directories(&["kafka-a", "kafka-b"]),
            &[APPLY, ALL[2]],
            "directories-unsupported",
        ));
        assert!(missed.is_empty(), "{missed:#?}");
    }
}
