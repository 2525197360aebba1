//! The temporary settings of kafka-node 0.8.0: which are deleted, by which requests, and what becomes of its plans.

use kafka_node_core::apply::stage::Adjusts;
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::model::settings::{Levels, Settings, temporary_text, temporary_value};
use kafka_node_core::plan::temporary::{self, Note, next_request};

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

#[test]
fn a_raised_limit_restarts_each_broker_whatever_an_older_node_reports() {
    let case = Case::new(DYNAMIC, &[BOTH, BOTH, BOTH, BROKER], 3).all(|report| {
        let mut fields = serde_json::to_value(&*report).unwrap();
        fields["needs_no_restart"] = true.into();
        fields["restarts"] = serde_json::json!([{"role": "kafka", "reasons": [], "keys": ["message.max.bytes"]}]);
        *report = serde_json::from_value(fields).unwrap();
    });
    let planned = plan(&case.config, &case.request, &case.known).unwrap();
    assert_eq!(Vec::from_iter(planned.stages.iter().map(|(stage, _)| stage.to_string())), ["restart kafka on 4 nodes"]);
}

#[test]
fn a_running_broker_loses_only_the_settings_that_hide_a_default() {
    let own = levels("", "message.max.bytes=+02000 max.connections=+070 max.connections.per.ip=9");
    let levels = Levels { cluster: settings("message.max.bytes=5000 max.connections.per.ip=5"), ..own };
    assert_eq!(next_request(&temporary::hiding_a_default(&levels), &levels), [("message.max.bytes", None)].into());
}

/// The thread counts of all requests, to a broker that checks them as Kafka does.
fn steps(mut levels: Levels) -> Vec<Option<i64>> {
    let mut steps = Vec::new();
    while let Some(text) = next_request(&[THREADS], &levels).remove(THREADS) {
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
    assert_eq!(steps(after_start), [Some(16), Some(8), Some(4), None]);
    for (file, stored) in (1..40).flat_map(|file| (1..40).map(move |stored| (file, stored))) {
        let levels = levels(&format!("{THREADS}={file}"), &format!("{THREADS}={}", temporary_text(stored)));
        assert_eq!(steps(levels).last(), Some(&None));
    }
}

#[test]
fn no_request_names_a_value_of_the_operator() {
    for text in ["16", "+16", "016", "+0016", " +016"] {
        assert_eq!(temporary_value(text), None, "{text}");
    }
    let levels = levels("", "num.io.threads=16 max.connections=+070");
    assert_eq!(next_request(&temporary::all(&levels), &levels), [("max.connections", None)].into());
    assert!(next_request(&[THREADS], &levels).is_empty());
}

#[test]
fn a_value_that_has_lost_its_mark_is_known_by_its_noted_number() {
    let note = Note::from([(THREADS.to_owned(), 12), ("max.connections".to_owned(), 70)]);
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
