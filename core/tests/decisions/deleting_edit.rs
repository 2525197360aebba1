//! Which values a broker keeps while an edit that deletes records has no consent, and what counts as consent.

use kafka_node_core::model::Role;
use kafka_node_core::plan::deleting_edit::{Beginning, Decided, DeletingEdit};
use kafka_node_core::plan::deletion::losses;
use kafka_node_core::plan::{make, properties};

use crate::builder::facts;
use crate::retention::{config, rendered, settings};

fn edit(last_run: &str, file: &str) -> DeletingEdit {
    DeletingEdit::between(&rendered(last_run), &settings(file))
}

#[test]
fn the_broker_gets_all_of_the_file_that_deletes_nothing() {
    for (last_run, file, wanted) in [
        (
            "log.retention.hours=720",
            "log.retention.ms=720|num.io.threads=9",
            "log.retention.hours=720|num.io.threads=9",
        ),
        ("log.retention.hours=720", "", "log.retention.hours=720"),
        ("", "log.retention.minutes=1|log.retention.bytes=9", ""),
        ("log.retention.hours=1", "log.retention.hours=2|log.retention.bytes=9", "log.retention.hours=2"),
        ("log.retention.hours=720", "log.retention.hours=30d", "log.retention.hours=720"),
        ("log.retention.ms=-1", "log.retention.ms=${file:/a:b}", "log.retention.ms=-1"),
        ("log.cleanup.policy=compact", "log.cleanup.policy=compact,delete", "log.cleanup.policy=compact"),
        ("", "offsets.retention.minutes=1|log.local.retention.ms=5|log.local.retention.bytes=5", ""),
        ("", "log.cleaner.delete.retention.ms=1", ""),
        // Kafka refuses a minimum above the maximum.
        (
            "log.cleaner.min.compaction.lag.ms=9",
            "log.cleaner.max.compaction.lag.ms=5",
            "log.cleaner.min.compaction.lag.ms=9",
        ),
        ("log.retention.hours=1", "log.retention.minutes=60", "log.retention.minutes=60"),
    ] {
        let plan = make(config(file).keeping_properties(&edit(last_run, file).kept()), facts("11.0.24"));
        let text = &plan.service(Role::Kafka).expect("a broker").files[0].text;
        let started = properties::parse(text.as_bytes()).into_iter().collect();
        assert_eq!(started, rendered(wanted), "{last_run} -> {file}");
        assert_eq!(losses(&rendered(last_run), &started), []);
    }
}

#[test]
fn only_a_start_of_the_service_or_a_confirmed_command_loads_an_edit() {
    let of = |file: &str| edit("", file);
    let (hour, minute) = ("log.retention.hours=1", "log.retention.minutes=1");
    let loads = |file: &str, beginning: &Beginning, refused: &Decided| {
        let allowed = of(file).allowed(beginning, refused);
        of(file).without(&allowed).is_empty()
    };
    let (nothing, the_hour) = (Decided::default(), of(hour).as_decided());
    assert!(loads(hour, &Beginning::ServiceStart, &nothing));
    assert!(!loads(hour, &Beginning::Succession(nothing.clone()), &nothing));
    assert!(loads(hour, &Beginning::Succession(the_hour.clone()), &nothing));
    assert!(!loads(minute, &Beginning::Succession(the_hour.clone()), &nothing), "it was edited after the consent");

    assert!(!loads(hour, &Beginning::ServiceStart, &the_hour));
    assert!(!loads(&format!("{hour}|log.retention.bytes=9"), &Beginning::ServiceStart, &the_hour));
    assert!(loads(minute, &Beginning::ServiceStart, &the_hour), "the refused edit was changed");
}

#[test]
fn a_consent_ends_with_its_edit() {
    let consent = Beginning::Succession(edit("", "log.retention.hours=1").as_decided());
    let longer = edit("log.retention.hours=1", "log.retention.hours=720");
    assert_eq!(longer.allowed(&consent, &Decided::default()), Decided::default());
}
