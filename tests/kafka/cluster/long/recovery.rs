//! `kafka-node recover` after most of the quorum is lost, with transactions and a consumer group from before.

mod elections;
mod rebuild;
mod retention;

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use nix::sys::signal::Signal;

use super::last_copy::{MACHINE, empty};
use super::securing::clients::{certs, java};
use super::{aged, combined, securing};
use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal, waits_for};
use crate::cluster::claims::say;
use crate::cluster::{JAVA_11, START, STOP, ready, stop_all_cleanly};
use crate::pause::pause;

const BOTH: &str = "recover --lost kafkanode2 --lost kafkanode3";
const LOWERED: &str = "min-insync-lowered";
const ALL_IS_THERE: &str = "360 records, 0 aborted, offset 42, retention 987654321";

#[track_caller]
fn run(bed: &Bed, n: usize, command: &str, succeeds: bool, wanted: &str) -> String {
    let (is_ok, said) = say(bed, n, &Vec::from_iter(command.split(' ')));
    assert!(is_ok == succeeds && said.contains(wanted), "{command}: {said}\n{}", bed.story(n));
    said
}

/// `command` on node 1 changes nothing. During an election it may refuse, so it is repeated until it succeeds.
#[track_caller]
fn has_nothing_to_do(bed: &Bed, command: &str) {
    bed.until(1, command, START, |_| {
        let (is_ok, said) = say(bed, 1, &Vec::from_iter(command.split(' ')));
        println!("{command}: {said}");
        let has_acted = said.contains("can read the new metadata") || said.contains("got a leader");
        assert!(!has_acted && (!is_ok || said.contains("nothing to do")), "{}", bed.story(1));
        is_ok
    });
}

/// Runs `Client.java` against node `n`, and returns what it has printed.
#[track_caller]
fn client(bed: &Bed, n: usize, mode: &str) -> String {
    let config = bed.load(n).expect("valid");
    let (port, properties) = match config.security.enabled {
        true => (9094, certs(bed).join("admin.properties")),
        false => (9092, "/dev/null".into()),
    };
    let (java, mut client) = (java(), Command::new("timeout"));
    client.arg("400").arg(java.get_program()).args(java.get_args());
    client.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/cluster/long/recovery/Client.java"));
    client.arg(format!("{}:{port}", config.this_node().address)).arg(properties).arg(mode);
    client.arg(bed.nodes().count().min(3).to_string());
    let output = client.stdin(Stdio::null()).output().expect("Java");
    assert!(output.status.success(), "{mode}: {output:?}\n{}", bed.story(n));
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

/// Starts the nodes with small internal topics, and gives the cluster a past.
fn fill(bed: &mut Bed, mode: &str) {
    let small = "[kafka.properties]\noffsets.topic.num.partitions = 3\ntransaction.state.log.num.partitions = 3\n\
                 group.initial.rebalance.delay.ms = 0";
    fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
    fs::write(bed.config().with_file_name("conf.d/small.toml"), small).expect("a drop-in");
    aged::configure(bed);
    bed.start_all();
    client(bed, 1, mode);
    aged::await_deletions(bed);
    aged::delete_log_prefixes(bed);
}

/// The machines of `nodes` fail at the same moment.
pub fn lose(bed: &mut Bed, nodes: &[usize]) {
    let jvms = |n: &usize| ["kafka", "controller", "zookeeper"].map(|role| pid_of(&bed.status(*n), role));
    let mut pids = Vec::from_iter(nodes.iter().flat_map(jvms).flatten().map(|pid| u32::try_from(pid).expect("a pid")));
    pids.dedup();
    nodes.iter().for_each(|n| signal(bed.supervisor(*n), Signal::SIGKILL));
    pids.iter().for_each(|pid| signal(*pid, Signal::SIGKILL));
    nodes.iter().for_each(|n| _ = bed.ended(*n, STOP));
    bed.until(1, "without these JVMs", STOP, |_| bed.processes().iter().all(|(pid, _)| !pids.contains(pid)));
    nodes.iter().for_each(|n| empty(bed, *n, &["run"]));
}

/// Makes a backup of node `n`, and returns its path.
fn backup(bed: &Bed, n: usize) -> String {
    let file = bed.config().with_file_name(format!("kafkanode{n}.tar")).display().to_string();
    run(bed, n, &format!("backup {file}"), true, "records of topics are not in it");
    assert_eq!(fs::metadata(&file).expect("a backup").permissions().mode() & 0o777, 0o600);
    file
}

fn files_in(backup: &str) -> String {
    let listed = Command::new("tar").args(["-tf", backup]).output().expect("tar");
    assert!(listed.status.success(), "{listed:?}");
    String::from_utf8_lossy(&listed.stdout).into_owned()
}

/// The manual's command restores a key with its mode, and that of its directory.
fn restores_the_configuration(bed: &Bed, backup: &str) {
    let (root, key) = (tempfile::tempdir().expect("a directory"), certs(bed).join("kafkanode2/kafka.login"));
    let mut tar = Command::new("tar");
    tar.args(["-xpf", backup, "-C"]).arg(root.path()).args(["--strip-components", "1", "files"]);
    assert!(tar.status().expect("tar").success());
    let restored = |path: &Path| root.path().join(path.strip_prefix("/").expect("absolute"));
    let mode = |path: &Path| fs::metadata(path).expect("restored").permissions().mode();
    key.ancestors().take(3).for_each(|path| assert_eq!(mode(&restored(path)), mode(path), "{path:?}"));
    assert_eq!(fs::read(restored(&key)).expect("read"), fs::read(&key).expect("read"));
}

/// `apply` gives the nodes their votes again, so the cluster can do without node 1.
fn becomes_whole(bed: &Bed) {
    bed.until_printed(1, "apply --yes", "the change is done");
    // With lowered minimums, the controllers can get their votes before the brokers serve.
    bed.nodes().for_each(|n| _ = bed.until(n, "ready", START, ready));
    bed.until(1, "safe to stop", START, |_| say(bed, 1, &["can-reboot"]).0);
    run(bed, 1, "verify", true, "");
    has_nothing_to_do(bed, "apply --dry-run");
}

/// An `apply` before the other nodes are back says what it waits for. The test does not await the end of that wait.
fn applies_too_early(bed: &Bed, wanted: &str) {
    let path = bed.config().with_file_name("apply.out");
    let stdout = fs::File::create(&path).expect("a file");
    let stderr = stdout.try_clone().expect("the file again");
    let mut apply = bed.command(1).args(["apply", "--dry-run"]).stdout(stdout).stderr(stderr).spawn().expect("apply");
    let said = || fs::read_to_string(&path).expect("its output");
    while apply.try_wait().expect("our child").is_none() && !said().contains(wanted) {
        pause();
    }
    apply.kill().and_then(|()| apply.wait()).expect("its end");
    assert!(said().contains(wanted), "{}\n{}", said(), bed.story(1));
}

/// The journal may lack its line: `apply` restarts the supervisor, perhaps while its child restores the values.
fn minimums_return(bed: &Bed) {
    client(bed, 1, "whole");
    bed.until(1, "without the warning", START, |_| !say(bed, 1, &["check"]).1.contains(LOWERED));
}

#[test]
fn one_of_three_secured_combined_nodes_brings_the_cluster_back() {
    budget::take(4, 260);
    let mut bed = combined::bed("127.0.141", "KAFKA_NODE_TEST_KAFKA_4_HOME", "combined = true");
    securing::set_key(&bed);
    securing::create_bundles(&bed);
    fill(&mut bed, "before");
    let earlier = backup(&bed, 2);
    let files = files_in(&earlier);
    for part in ["backup.json", ".log\n", "/kafka-node.toml", "/conf.d/security.toml", "/kafkanode2/kafka.login"] {
        assert!(files.contains(part), "no {part} in {files}");
    }
    restores_the_configuration(&bed, &earlier);
    has_nothing_to_do(&bed, &format!("{BOTH} --yes"));

    lose(&mut bed, &[2, 3]);
    bed.until_printed(1, "why", BOTH);
    // If the survivor is the leader, it resigns only after a few seconds.
    bed.until_printed(1, &format!("{BOTH} --dry-run"), "the newest copy");
    run(&bed, 1, "recover --lost kafkanode2 --yes", false, "the quorum is not lost");
    run(
        &bed,
        1,
        &format!("recover --lost kafkanode3 --from {earlier} --yes"),
        false,
        "but kafkanode1 has it up to offset",
    );
    run(&bed, 1, &format!("{BOTH} --dry-run"), true, "the newest copy");
    run(&bed, 1, BOTH, false, "use --yes");
    let kept = bed.node_dir(1).join("state/kept");
    assert!(!kept.exists() && !bed.node_dir(1).join("state/recovery").exists());
    let begin = Instant::now();
    let said = run(&bed, 1, &format!("{BOTH} --yes --allow-irreversible"), true, "kafka-node apply");
    println!("{said}\nrecover took {:?}", begin.elapsed());
    assert_eq!(fs::read_dir(&kept).expect("the former log").count(), 1);
    has_nothing_to_do(&bed, &format!("{BOTH} --yes"));
    applies_too_early(&bed, "it needs the broker on kafkanode2 or kafkanode3");
    run(&bed, 1, &format!("{BOTH} --lower-min-insync --yes"), true, "");
    bed.until_printed(1, "check", LOWERED);
    assert_eq!(client(&bed, 1, "after"), format!("{ALL_IS_THERE}, 1 ACLs"));

    // One machine is replaced, and the other returns after all.
    empty(&bed, 2, &MACHINE);
    run(&bed, 2, &format!("backup {earlier}"), false, "has metadata that this node no longer has");
    [2, 3].into_iter().for_each(|n| bed.start(n));
    becomes_whole(&bed);
    minimums_return(&bed);
}

mod variants {
    use super::super::last_copy::{KAFKA_3, KAFKA_4, kraft_bed, separate_controller};
    use super::*;

    /// The machine with the only controller is replaced, while two brokers run.
    #[test]
    fn brokers_keep_running_while_their_copy_begins_a_dynamic_quorum() {
        budget::take(4, 150);
        let controller = format!("quorum = 'dynamic'\n{}", separate_controller());
        let mut bed = kraft_bed("127.0.143", 3, KAFKA_4, &controller).with_one_member();
        fill(&mut bed, "before");
        let brokers = |bed: &Bed| [2, 3].map(|n| pid_of(&bed.status(n), "kafka"));
        let before = brokers(&bed);
        lose(&mut bed, &[1]);
        empty(&bed, 1, &MACHINE);
        bed.start(1);
        bed.until(1, "holding its controller back", START, |s| waits_for(s, "finding"));
        run(&bed, 1, "recover --lost kafkanode2 --yes", false, "kafkanode2 is not lost");
        let (second, third) = (backup(&bed, 2), backup(&bed, 3));
        run(&bed, 1, &format!("recover --from {second} --yes"), false, "ssh kafkanode3 sudo kafka-node backup -");
        println!(
            "{}",
            run(
                &bed,
                1,
                &format!("recover --from {second} --from {third} --yes --allow-irreversible"),
                true,
                "the newest copy"
            )
        );
        bed.until(1, "ready", START, ready);
        assert_eq!(client(&bed, 2, "after"), format!("{ALL_IS_THERE}, 0 ACLs"));
        assert_eq!(brokers(&bed), before, "a broker has restarted");
    }

    #[test]
    fn the_survivor_of_a_static_quorum_needs_no_other_machine_if_it_may_become_dynamic() {
        budget::take(4, 200);
        let mut bed = kraft_bed("127.0.151", 3, KAFKA_3, "quorum = 'static'\ncombined = true\n[reboot]\nsettle = '1s'");
        fill(&mut bed, "before");
        lose(&mut bed, &[2, 3]);
        // If the survivor is the leader, it resigns only after a few seconds.
        bed.until_printed(1, &format!("{BOTH} --dry-run"), "a static quorum needs all");
        run(&bed, 1, &format!("{BOTH} --yes"), false, "quorum = \"dynamic\"");
        let file = bed.config().with_file_name("conf.d/kraft.toml");
        fs::write(&file, fs::read_to_string(&file).expect("read").replace("'static'", "'dynamic'")).expect("edited");
        run(&bed, 1, &format!("{BOTH} --lower-min-insync --yes --allow-irreversible"), true, "as the only voter");
        assert_eq!(client(&bed, 1, "after"), format!("{ALL_IS_THERE}, 0 ACLs"));
        [2, 3].into_iter().for_each(|n| empty(&bed, n, &MACHINE));
        [2, 3].into_iter().for_each(|n| bed.start(n));
        becomes_whole(&bed);
    }

    #[test]
    fn one_of_three_nodes_with_zookeeper_brings_the_cluster_back_and_the_others_form_no_second_one() {
        budget::take(6, 160);
        let mut bed = Bed::new("127.0.142", 3, JAVA_11, "[reboot]\nsettle = '1s'\n");
        // By default, no node reaches the metrics of another.
        fs::create_dir_all(bed.config().with_file_name("conf.d")).expect("a directory for drop-ins");
        fs::write(bed.config().with_file_name("conf.d/http.toml"), "http.listen = ''").expect("a drop-in");
        fill(&mut bed, "before");
        assert!(files_in(&backup(&bed, 1)).contains("metadata/snapshot."));

        // The command comes before the survivor's service.
        lose(&mut bed, &[1, 2, 3]);
        run(&bed, 1, &format!("{BOTH} --yes --allow-irreversible"), false, "start it, then run the same command again");
        bed.start(1);
        bed.until(1, "supervised", START, |status| !status.is_null());
        let said =
            run(&bed, 1, &format!("{BOTH} --lower-min-insync --yes --allow-irreversible"), true, "kafka-node apply");
        assert!(said.contains("replace kafkanode2, kafkanode3."), "{said}");
        assert_eq!(client(&bed, 1, "after"), format!("{ALL_IS_THERE}, 0 ACLs"));
        let mistyped = bed.until_printed(1, "recover --lost kafkanode1 --lost kafkanode2 --yes", "kafka-node apply");
        for advice in ["the last copy", "responds on kafkanode1:", "replace kafkanode2."] {
            assert!(mistyped.contains(advice), "no {advice} in {mistyped}");
        }

        [2, 3].into_iter().for_each(|n| bed.start(n));
        for n in [2, 3] {
            bed.until_printed(n, "why", "has begun a new ensemble on kafkanode1");
            assert_eq!(pid_of(&bed.status(n), "zookeeper"), None);
        }
        let repeated = bed.until_printed(1, &format!("{BOTH} --yes"), "responds on kafkanode2, kafkanode3:");
        assert!(!repeated.contains("replace"), "{repeated}");
        // The new ensemble is down for a moment, and its only server starts with edited files.
        fs::write(bed.config().with_file_name("conf.d/edit.toml"), "reboot.settle = '2s'").expect("a drop-in");
        stop_all_cleanly(&mut bed, &[1]);
        [2, 3].into_iter().for_each(|n| bed.restart_supervisor(n));
        [2, 3].into_iter().for_each(|n| _ = bed.until_printed(n, "why", "has begun a new ensemble on kafkanode1"));
        bed.start(1);
        bed.until(1, "ready", START, ready);
        for data in [2, 3].map(|n| bed.node_dir(n).join("zookeeper/version-2")) {
            fs::rename(&data, Path::new(&data).with_extension("old")).expect("moved aside");
        }
        becomes_whole(&bed);
        minimums_return(&bed);
    }
}
