//! `kafka-node recover --restore-retention`: shows the limits that a restore has put on hold, asks, and sets them.
//!
//! Effects: stdout and the terminal, the journal; through `recover::held_topics`, the settings of topics.

use std::time::Duration;

use crate::cli::Exit;
use crate::cli::common::{Row, fail, log_change, print, require, table, user_and_node};
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::recover::held_topics::{self, HeldTopics, Reading};
use crate::recover::retention::restorable;
use crate::workflow::consent::{Consent, Step, Verdict};

use super::{NOT_BY_YES, UNCHANGED};

const LIMIT: Duration = Duration::from_secs(60);

pub(super) async fn restore(config: &Config, consent: Consent) -> Exit {
    let mut shown = match held_topics::read_current(config, Deadline::after(LIMIT)).await {
        Ok(Reading { held, gap: None, .. }) => held,
        Ok(Reading { gap: Some(error), .. }) | Err(error) => return fail(Exit::Unavailable, &error),
    };
    shown.retain(|_, settings| !restorable(settings).is_empty());
    if shown.is_empty() {
        print("no retention of a backup is on hold; nothing to do");
        return Exit::Yes;
    }
    print(&format!(
        "These limits of the backup apply again, and Kafka deletes what exceeds them:\n\n{}",
        listed(&shown)
    ));
    match consent.to(Step::Irreversible) {
        Verdict::DryRun => return Exit::Yes,
        Verdict::Refused => return fail(Exit::No, &format!("{UNCHANGED}: {NOT_BY_YES}")),
        Verdict::Given | Verdict::Ask | Verdict::NoTerminal => {}
    }
    let question = "Was none of them raised after the backup, and no cleanup.policy changed?";
    if let Err(exit) = require(consent, Step::Irreversible, question, UNCHANGED) {
        return exit;
    }
    match held_topics::restore(config, &shown, Deadline::after(LIMIT * 2)).await {
        Ok(()) => {
            log_change(&format!(
                "kafka-node recover by {} restores the retention of the backup",
                user_and_node(config)
            ));
            print("the limits are restored");
            Exit::Yes
        }
        Err(error) => fail(Exit::Unavailable, &format!("{error}; run the same command again")),
    }
}

fn listed(topics: &HeldTopics) -> String {
    let mut rows: Vec<Row> = Vec::new();
    for (topic, settings) in topics {
        for (key, limit) in restorable(settings) {
            let limit = limit.map_or("the brokers' default".to_owned(), |limit| limit.to_string());
            rows.push(vec![topic.clone(), key.to_owned(), limit]);
        }
    }
    table(&rows, "  ")
}

/// Says which topics keep all records. In a cluster that has just been rebuilt, it also says if that is unknown.
pub(super) async fn report(config: &Config, is_rebuilt: bool) {
    let (held, gap) = match held_topics::read(config, Deadline::after(LIMIT)).await {
        Ok(Reading { held, gap, .. }) => (held, gap),
        Err(error) => (HeldTopics::new(), Some(error)),
    };
    for finding in held_topics::findings(&held) {
        print(&format!("{}: {}; help: {}", finding.code, finding.text, finding.remedy));
    }
    if is_rebuilt && let Some(error) = gap {
        print(&format!("kafka-node cannot see which topics keep all records, so neither can check: {error}"));
    }
}
