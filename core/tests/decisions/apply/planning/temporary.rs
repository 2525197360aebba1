//! Settings without a restart: which edits take that way, the requests, the stages and the first broker.

use kafka_node_core::apply::first_broker::{BrokerSeen, Verdict, Watched, judge};
use kafka_node_core::apply::stage::Adjusts;
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::model::settings::{Levels, Settings, temporary_text, temporary_value};
use kafka_node_core::plan::temporary::{self, NeedsRestart, Targets, next_request, none_of};

use super::*;

const THREADS: &str = "num.io.threads";

fn settings(text: &str) -> Settings {
    text.split(' ').filter_map(|it| it.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

/// A broker that has started with `file`, and has these stored values of its own.
fn levels(file: &str, stored: &str) -> Levels {
    let built_in = settings("num.io.threads=8 num.replica.fetchers=1 message.max.bytes=1000 max.connections=50");
    let mut levels = Levels { file: settings(file), built_in, ..Levels::default() };
    for (key, text) in settings(stored) {
        match temporary::marked_value(&key, &text) {
            Some(value) => _ = levels.temporary.insert(key, value),
            None => _ = levels.broker.insert(key, text),
        }
    }
    levels
}

/// `edit` is `KEY=VALUE`, or a key without a line.
fn way(edit: &str, levels: &Levels, release: &str) -> Result<Option<i64>, NeedsRestart> {
    let key = edit.split('=').next().unwrap();
    let found = temporary::targets(&[key], &settings(edit), temporary::Broker { levels, release });
    found.map(|targets| targets[key]).map_err(|mut obstacles| obstacles.remove(0).1)
}

#[test]
fn only_safe_edits_need_no_restart() {
    use NeedsRestart::*;
    let of_listener = "listener.name.a.max.connections";
    for (edit, file, stored, wanted) in [
        ("max.connections=600", "", "", Ok(Some(600))),
        ("max.connections=49", "", "", Err(Lowered)),
        ("max.connections=60", "max.connections=60", "max.connections=+0120", Err(Lowered)),
        ("max.connections", "max.connections=60", "", Err(Removed)),
        ("max.connections=060", "", "", Err(NoNumber)),
        ("max.connections=${env:N}", "", "", Err(NoNumber)),
        ("max.connections=60", "", "max.connections=60", Err(Stored("max.connections".into()))),
        ("message.max.bytes=9000000", "", "log.retention.ms=5", Ok(Some(9_000_000))),
        ("message.max.bytes=999", "", "", Err(Lowered)),
        ("message.max.bytes=1500", "", "message.max.bytes=+02000", Err(Lowered)),
        ("message.max.bytes", "", "message.max.bytes=+02000", Err(Lowered)),
        ("max.connections=60", "", &format!("{of_listener}=5"), Err(Stored(of_listener.into()))),
        ("max.connection.creation.rate=60", "", "", Err(Unsupported)),
        ("log.retention.ms=99", "log.retention.ms=9", "", Err(DeletesRecords)),
        ("min.insync.replicas=2", "", "", Err(NotListed)),
    ] {
        assert_eq!(way(edit, &levels(file, stored), "4.4.0"), wanted, "{edit} {file} {stored}");
    }
    let with_default = Levels { cluster: settings("max.connections=50"), ..levels("", "") };
    assert_eq!(way("max.connections=60", &with_default, "4.4.0"), Err(Stored("max.connections".into())));
    let all =
        settings("log.retention.bytes=1 log.segment.bytes=1 log.roll.ms=1 log.cleanup.policy=1 max.connections=1");
    assert_eq!(temporary::differing(&Settings::new(), &all), ["max.connections"]);
}

#[test]
fn each_thread_count_needs_a_restart() {
    for key in ["background.threads", THREADS, "num.network.threads", "num.replica.fetchers"] {
        let (levels, edit) = (levels(&format!("{key}=1"), ""), format!("{key}=2"));
        for release in ["2.6.0", "3.9.1", "4.4.0"] {
            assert_eq!(way(&edit, &levels, release), Err(NeedsRestart::NotListed), "{key} on {release}");
        }
    }
}

#[test]
fn a_release_with_a_fault_keeps_the_restart() {
    let works = |edit, release| way(edit, &levels("", ""), release).is_ok();
    let releases = ["", "2.6.0", "3.6.2", "3.8.0", "3.9.1"];
    assert_eq!(releases.map(|it| works("message.max.bytes=2000", it)), [false, false, false, false, true]);
    assert_eq!(["4.0.0", "4.0.1"].map(|it| works("message.max.bytes=2000", it)), [false, true]);
}

/// The thread counts of all requests, to a broker that checks them as Kafka does.
fn steps(mut levels: Levels, targets: &Targets) -> Vec<Option<i64>> {
    let mut steps = Vec::new();
    while let Some(text) = next_request(targets, &levels).remove(THREADS) {
        let of_file = levels.file[THREADS].parse().unwrap();
        let from = levels.temporary.remove(THREADS).unwrap_or(of_file);
        let value = text.map(|text| temporary_value(&text).unwrap());
        assert!((from / 2..=from * 2).contains(&value.unwrap_or(of_file)) && steps.len() < 9, "{from}: {steps:?}");
        levels.temporary.extend(value.map(|value| (THREADS.to_owned(), value)));
        steps.push(value);
    }
    steps
}

#[test]
fn a_stored_thread_count_is_deleted_in_steps_that_at_most_halve_or_double_it() {
    let after_start = levels("num.io.threads=3", "num.io.threads=+032");
    assert_eq!(steps(after_start.clone(), &none_of(&after_start)), [Some(16), Some(8), Some(4), None]);
    for (file, stored) in (1..40).flat_map(|file| (1..40).map(move |stored| (file, stored))) {
        let levels = levels(&format!("{THREADS}={file}"), &format!("{THREADS}={}", temporary_text(stored)));
        assert_eq!(steps(levels.clone(), &none_of(&levels)).last(), Some(&None));
    }
}

#[test]
fn no_request_names_a_value_of_the_operator() {
    for text in ["16", "+16", "016", "+0016", " +016"] {
        assert_eq!(temporary_value(text), None, "{text}");
    }
    let levels = levels("", "num.io.threads=16 max.connections=+070");
    assert_eq!(next_request(&none_of(&levels), &levels), [("max.connections", None)].into());
    assert!(next_request(&[(THREADS, Some(9))].into(), &levels).is_empty());
}

#[test]
fn a_value_that_has_lost_its_mark_is_known_by_its_noted_number() {
    let note = temporary::note(&levels("", "num.io.threads=+012"), &Targets::from([("max.connections", Some(70))]));
    let claimed = |stored: &str| {
        let mut found = levels("", stored);
        temporary::claim_noted(&mut found, &note);
        found
    };
    assert_eq!(claimed("num.io.threads=12 max.connections=70"), levels("", "num.io.threads=+012 max.connections=+070"));
    let of_operator = "num.io.threads=70 background.threads=12";
    assert_eq!(claimed(of_operator), levels("", of_operator));
}

#[test]
fn each_set_of_differences_has_its_own_first_broker() {
    let restart = |keys: &[&str]| {
        let keys = Some(keys.iter().map(ToString::to_string).collect());
        Restart { role: Role::Kafka, reasons: vec!["edited".to_owned()], keys }
    };
    let case = Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, BROKER], 3).all(|report| {
        let keys = ["max.connections", "message.max.bytes"];
        report.restarts = vec![restart(if report.node == "n1" { &keys[..1] } else { &keys[..] })];
        report.needs_no_restart = true;
    });
    let planned = plan(&case.config, &case.request, &case.known).unwrap();
    let stages = Vec::from_iter(planned.stages.iter().map(|(stage, _)| stage.clone()));
    assert_eq!(
        Vec::from_iter(stages.iter().map(Stage::to_string)),
        [
            "change kafka on n1 without a restart, and watch it",
            "change kafka on n2 without a restart, and watch it",
            "change kafka on n3, n4 without a restart"
        ]
    );

    // The second watch does not inherit the run of the first broker.
    let mut begun = change(&stages);
    begun.parts.watched = Some(Watched { run: "a".to_owned(), was_in_sync: true });
    begun.finish_part(&kafka_node_core::model::NodeName::new("n1"), "");
    assert_eq!((begun.flow.done, begun.parts.watched), (1, None));
}

#[test]
fn the_first_broker_goes_alone_and_a_planned_pause_keeps_the_restarts() {
    let restart = Restart { role: Role::Kafka, reasons: vec!["max.connections: 8 -> 9".to_owned()], keys: None };
    let mut case = Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, BROKER], 3)
        .all(|report| report.restarts = vec![restart.clone()])
        .all(|report| report.needs_no_restart = report.node != "n2");
    let stages = |case: &Case| {
        let planned = plan(&case.config, &case.request, &case.known).unwrap();
        Vec::from_iter(planned.stages.iter().map(|(stage, _)| stage.to_string()))
    };
    let first = "change kafka on n1 without a restart, and watch it";
    assert_eq!(stages(&case), [first, "change kafka on n3, n4 without a restart", "restart kafka on n2"]);
    case.request.pause_after_first = true;
    assert_eq!(stages(&case), ["restart kafka on 4 nodes"]);
}

#[test]
fn only_an_unfinished_change_needs_the_new_format() {
    let adjust = Stage::Reload { nodes: vec!["n1".to_owned()], servers: None, adjusts: Some(Adjusts::First) };
    let mut doc = ApplyDoc { change: Some(change(&[adjust])), ..ApplyDoc::default() };
    for format in [4, 1] {
        let text = doc.render();
        let stored: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert!(stored["v"] == format && stored["change"]["stages"][0]["is"] == "reload", "{text}");
        assert_eq!(ApplyDoc::parse(text.as_bytes()).unwrap(), doc);
        doc.change.as_mut().unwrap().complete("");
    }
}

#[test]
fn the_first_broker_must_keep_its_run_and_stay_in_sync() {
    let watched = |run: &str, was_in_sync| Watched { run: run.to_owned(), was_in_sync };
    let lagging = BrokerSeen { ready_run: Some("b".to_owned()), ..BrokerSeen::default() };
    let in_sync = BrokerSeen { is_in_sync: true, ..lagging.clone() };
    assert_eq!(judge(Some(&watched("b", false)), &lagging), Verdict::Healthy);
    assert!(matches!(judge(Some(&watched("b", true)), &lagging), Verdict::Waits(_)));
    assert!(matches!(judge(Some(&watched("b", false)), &BrokerSeen::default()), Verdict::Waits(_)));
    // The second one has started after a power cut.
    for before in [watched("b", false), watched("a", true)] {
        assert_eq!(judge(Some(&before), &in_sync), Verdict::Begins(watched("b", true)));
    }
    for seen in [BrokerSeen { has_restarted: true, ..in_sync }, BrokerSeen { has_former_settings: true, ..lagging }] {
        assert!(matches!(judge(Some(&watched("a", true)), &seen), Verdict::Failed(_)));
    }
}
