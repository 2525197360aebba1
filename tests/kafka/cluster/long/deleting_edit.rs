//! An edit that deletes records takes effect only through a person.

use std::fs;

use nix::sys::signal::Signal;

use super::last_copy::records::Topic;
use super::last_copy::{KAFKA_4, kraft_bed};
use super::plugins::drop_in;
use crate::budget;
use crate::cluster::bed::{Bed, pid_of, signal};
use crate::cluster::claims::say;
use crate::cluster::{START, ready, stop_all_cleanly};

const CODE: &str = "retention-kept";
const SECOND: &str = "'log.retention.ms' = 1000";

fn edit(bed: &Bed, lines: &str) {
    let always = "'log.retention.check.interval.ms' = 500\n'log.initial.task.delay.ms' = 0";
    drop_in(bed, "z", &format!("reboot.settle = '0s'\n[kafka.properties]\n{always}\n{lines}"));
}

/// The lines with which the broker has started.
fn rendered(bed: &Bed) -> String {
    fs::read_to_string(bed.node_dir(1).join("run/server.properties")).expect("the broker's properties")
}

fn reload_and_crash(bed: &Bed) {
    let before = bed.status(1);
    signal(bed.supervisor(1), Signal::SIGHUP);
    let status = bed.until(1, "reloaded", START, |now| ready(now) && now["node"]["config"] != before["node"]["config"]);
    let jvm = pid_of(&status, "kafka").expect("a broker");
    signal(jvm.try_into().expect("a pid"), Signal::SIGKILL);
    bed.until(1, "ready again", START, |now| ready(now) && pid_of(now, "kafka") != Some(jvm));
}

#[test]
fn a_refused_edit_stays_out_of_every_start_until_a_person_confirms_it() {
    budget::take(1, 90);
    let net = "127.0.235";
    let mut bed = kraft_bed(net, 1, KAFKA_4, "combined = true\nquorum = 'dynamic'");
    edit(&bed, "'log.retention.hours' = 720");
    bed.start_all();
    let orders = Topic::create(net, "orders", 1, 1, &[]);
    orders.write(20);

    edit(&bed, &format!("{SECOND}\n'queued.max.requests' = 600"));
    let state = || {
        Vec::from_iter(fs::read_dir(bed.node_dir(1).join("state")).expect("files").flatten().map(|it| it.file_name()))
    };
    assert!(say(&bed, 1, &["apply", "--dry-run"]).0 && !state().contains(&"edit-refused".into()));
    let (is_ok, said) = say(&bed, 1, &["apply", "--yes"]);
    assert!(!is_ok && said.contains("CANNOT BE UNDONE"), "{said}");
    for command in ["why", "check"] {
        let (_, said) = say(&bed, 1, &[command]);
        assert!(said.contains(CODE) && said.contains("30d"), "{said}");
    }

    reload_and_crash(&bed);
    assert!(rendered(&bed).contains("queued.max.requests=600"), "the rest of the file loads");
    bed.until(1, "with the warning", START, |status| status["shortages"].to_string().contains(CODE));
    orders.assert_replicated(20);
    bed.kill_all(None);
    bed.start_all();
    assert!(rendered(&bed).contains("log.retention.hours=720"), "{}", rendered(&bed));
    orders.assert_replicated(20);

    let (is_ok, said) = say(&bed, 1, &["apply", "--yes", "--allow-irreversible"]);
    assert!(is_ok && rendered(&bed).contains("log.retention.ms=1000\n"), "{said}\n{}", bed.story(1));
    assert!(!say(&bed, 1, &["why"]).1.contains(CODE));
}

mod variants {
    use super::*;

    #[test]
    fn a_start_of_the_service_loads_an_edit_and_a_stopped_node_needs_one_step_after_a_refusal() {
        budget::take(2, 90);
        let mut bed = Bed::new("127.0.236", 1, crate::cluster::JAVA_11, "");
        edit(&bed, "");
        bed.start_all();
        edit(&bed, SECOND);
        reload_and_crash(&bed);
        bed.restart_supervisor(1);
        bed.until_printed(1, "why", CODE);
        assert!(!rendered(&bed).contains("log.retention.ms"), "{}", rendered(&bed));
        stop_all_cleanly(&mut bed, &[1]);
        bed.start_all();
        assert!(rendered(&bed).contains("log.retention.ms=1000\n"), "{}", rendered(&bed));

        edit(&bed, &format!("{SECOND}\n'offsets.retention.minutes' = 5"));
        assert!(!say(&bed, 1, &["apply", "--yes"]).0);
        for has_consent in [false, true] {
            stop_all_cleanly(&mut bed, &[1]);
            if has_consent {
                fs::write(bed.node_dir(1).join("run/ignore-retention-kept"), "").expect("the consent");
            }
            bed.start_all();
            assert_eq!(rendered(&bed).contains("offsets.retention.minutes=5"), has_consent);
        }
    }
}
