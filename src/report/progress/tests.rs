//! The progress of a rolling restart and of an upgrade, as a table on a terminal and as lines in a log.

use std::time::Duration;

use super::events::Events;
use super::table::{Size, last, redraw};
use super::*;
use crate::cluster::documents::presence::{OnlineNode, parse};
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::documents::workflow::Obstacle;
use crate::model::{NodeName, Release, RollVerb, StepResult};
use crate::upgrade::stages::document::Upgrade;
use crate::upgrade::stages::stage::MigrationPath;

const USUAL: Size = Size { columns: 80, rows: 24 };

fn at(second: u64) -> String {
    format!("2026-01-01T02:{:02}:{:02}Z", second / 60, second % 60)
}

fn node(number: usize) -> NodeName {
    NodeName::new(format!("kafkanode{number}"))
}

fn roll(id: &str) -> RollDoc {
    RollDoc::plan(id, RollVerb::Restart, "root", "new heap", &at(0), (1..=3).map(node).collect())
}

fn record(roll: &RollDoc, number: usize, result: StepResult, second: u64) -> RollDoc {
    roll.record(&node(number), &roll.id, &result, "boot", "old", &at(second)).expect("its turn")
}

/// The presence of a node after its restart. It is healthy if `status` is empty.
fn online(number: usize, status: &str) -> [OnlineNode; 1] {
    let well = status.is_empty();
    let line = format!(r#"{{"v":1,"machine":"","boot":"","version":"","config":"","well":{well},"words":"{status}"}}"#);
    [parse(node(number), line.as_bytes(), Duration::ZERO).expect("a presence")]
}

/// A migration to KRaft after three of its stages.
fn upgrade() -> Upgrade {
    let runs = Release { kafka: "2.6.0".to_owned(), protocol: Some("2.5".to_owned()), migration: None };
    let path = MigrationPath { kafka: "4.4.0", bridge: "3.9.1", cluster: "MkU3OEVBNTcwNTJENDM2Qg", fast: false };
    let planned = Upgrade::migrate(path, (1..=3).map(|number| (node(number).to_string(), runs.clone())).collect(), 0);
    let planned = planned.started("", "root on kafkanode1", &at(0));
    let mut upgrade = [70, 118, 140].iter().fold(planned, |upgrade, second| upgrade.complete(None, &at(*second)));
    upgrade.nodes.iter_mut().for_each(|node| node.prepared = true);
    upgrade
}

/// The same migration while its second node restarts in the fourth stage.
pub fn migration() -> WorkProgress {
    let (upgrade, steps) =
        (upgrade(), [(1, StepResult::Began, 141), (1, StepResult::Done, 162), (2, StepResult::Began, 163)]);
    let roll =
        steps.into_iter().fold(roll(&upgrade.roll_id()), |roll, (node, result, at)| record(&roll, node, result, at));
    upgrade.progress(Some(&roll), Some(&online(2, "zookeeper ready, kafka started")), &at(175))
}

/// A terminal with as many of its commands as the table uses. It keeps the lines that have scrolled out of its window.
struct Terminal {
    lines: Vec<String>,
    row: usize,
    size: Size,
}

impl Terminal {
    fn new(size: Size) -> Terminal {
        Terminal { lines: vec!["$ kafka-node upgrade".to_owned(), String::new()], row: 1, size }
    }

    fn write(&mut self, text: &str) {
        for (index, part) in text.replace("\x1b[?7l", "").replace("\x1b[?7h", "").split('\r').enumerate() {
            let rest =
                match part.strip_prefix("\x1b[").map(|command| command.split_once(['J', 'A']).expect("a command")) {
                    Some(("", rest)) => {
                        self.lines.truncate(self.row);
                        self.lines.push(String::new());
                        rest
                    }
                    Some((up, rest)) => {
                        let top = self.lines.len().saturating_sub(self.size.rows);
                        self.row = (self.row - up.parse::<usize>().expect("a number")).max(top);
                        rest
                    }
                    None if index == 0 => part,
                    None => panic!("text over other text: {part:?}"),
                };
            for character in rest.chars() {
                assert!(character == '\n' || !character.is_control(), "{text:?}");
                if character == '\n' || self.lines[self.row].chars().count() >= self.size.columns {
                    self.row += 1;
                    self.lines.resize(self.lines.len().max(self.row + 1), String::new());
                }
                self.lines[self.row].extend(Some(character).filter(|it| *it != '\n'));
            }
        }
    }

    fn text(&self) -> String {
        self.lines.join("\n")
    }
}

fn drawn(work: &WorkProgress, error: Option<&str>, size: Size) -> String {
    let mut terminal = Terminal::new(size);
    terminal.write(&redraw(Some(work), error, size));
    terminal.text()
}

#[test]
fn the_table_has_each_step_and_the_nodes_of_the_current_one() {
    let began = record(&roll("r"), 1, StepResult::Began, 2);
    let failed = record(&began, 1, StepResult::Failed("no quorum".to_owned()), 9);
    let tables = [
        drawn(&migration(), None, USUAL),
        drawn(&migration(), Some("cannot read the progress"), Size { columns: 36, rows: 8 }),
        drawn(&WorkProgress::of_roll(&began, Some(&online(1, "")), &at(30)), None, USUAL),
        drawn(&WorkProgress::of_roll(&failed, None, &at(30)), None, USUAL),
    ];
    insta::assert_snapshot!(tables.join("\n\n"));
}

#[test]
fn at_every_size_a_drawing_replaces_the_last_one_and_nothing_else() {
    let (work, error) = (migration(), "cannot read:\nno \x1b[2J response");
    for (columns, rows) in (1..=100).flat_map(|columns| [1, 2, 3, 5, 12, 14, 50].map(|rows| (columns, rows))) {
        let mut terminal = Terminal::new(USUAL);
        terminal.write(&redraw(Some(&work), None, USUAL));
        terminal.size = Size { columns, rows };
        for error in [None, Some(error), None] {
            terminal.write(&redraw(Some(&work), error, terminal.size));
            assert_eq!(terminal.row, 1, "{columns} x {rows}");
            assert_eq!(terminal.text(), drawn(&work, error, terminal.size), "{columns} x {rows}");
            assert!(terminal.lines.len() <= rows + 1, "{columns} x {rows}");
            let is_roomy = columns >= 40 && rows >= 5;
            assert!(!is_roomy || terminal.text().contains("     kafkanode2"), "{}", terminal.text());
            assert!(!is_roomy || terminal.text().contains("cannot read") == error.is_some(), "{}", terminal.text());
        }
    }
}

#[test]
fn the_last_table_stays_whole_with_its_error() {
    let (work, mut terminal) = (migration(), Terminal::new(Size { columns: 80, rows: 5 }));
    terminal.write(&redraw(Some(&work), None, terminal.size));
    terminal.write("^C");
    terminal.write(&last(Some(&work), Some("no response"), terminal.size));
    terminal.write("stopped watching");
    let text = terminal.text();
    assert!(
        text.starts_with("$ kafka-node upgrade\n\nupgrade from") && text.ends_with("no response\n\nstopped watching"),
        "{text}"
    );
    assert_eq!(["\n1. ", "\n4. ", "\n8. ", "^C"].map(|words| text.matches(words).count()), [1, 1, 1, 0], "{text}");
}

#[test]
fn a_log_has_one_line_for_each_event_of_a_rolling_restart() {
    let (mut events, mut lines, mut roll) = (Events::default(), Vec::new(), roll("r"));
    for second in 0..200 {
        roll = match second {
            2 => record(&roll, 1, StepResult::Began, second),
            12 => record(&roll, 1, StepResult::Done, second),
            13 | 101 => record(&roll, 2, StepResult::Began, second),
            90 => record(&roll, 2, StepResult::Failed("no quorum".to_owned()), second),
            100 => roll.resume().expect("it has stopped"),
            110 => record(&roll, 2, StepResult::Done, second),
            115 => roll.abort("root").expect("it runs"),
            _ => roll,
        };
        let status = if second < 20 { "stopping".to_owned() } else { format!("{} replicas are behind", 200 - second) };
        let work = WorkProgress::of_roll(&roll, Some(&online(2, &status)), &at(second));
        lines.extend(events.new_lines(&work, Duration::from_secs(second)));
    }
    assert_eq!(
        lines,
        [
            "rolling restart, started by root (new heap): running",
            "kafkanode1: in progress",
            "kafkanode1: done in 10 s",
            "kafkanode2: in progress",
            "kafkanode2: 160 replicas are behind",
            "kafkanode2: failed: no quorum",
            "rolling restart: stopped at kafkanode2",
            "rolling restart: running",
            "kafkanode2: in progress",
            "kafkanode2: done in 9 s",
            "rolling restart: aborted by root",
        ]
    );
}

#[test]
fn a_log_says_once_what_an_upgrade_waits_for() {
    let (mut events, mut lines, mut upgrade) = (Events::default(), Vec::new(), upgrade());
    for second in 140..300 {
        match second {
            150..200 => {
                let reason = format!("{second} topics are not copied yet");
                upgrade.obstacle = Some(Obstacle { node: "kafkanode1".to_owned(), reason, since: at(150) });
            }
            200 => upgrade = upgrade.complete(None, &at(second)),
            _ => {}
        }
        lines.extend(events.new_lines(&upgrade.progress(None, None, &at(second)), Duration::from_secs(second)));
    }
    insta::assert_snapshot!(lines.join("\n"));
}

#[test]
fn a_log_has_an_error_at_once_only_if_it_has_nothing_else() {
    let mut events = Events::default();
    let printed = |events: &mut Events, from: u64| -> Vec<u64> {
        (from..from + 60).filter(|second| events.needs_line("no response", Duration::from_secs(*second))).collect()
    };
    assert_eq!(printed(&mut events, 0), [0]);
    events.new_lines(&migration(), Duration::from_secs(60));
    assert_eq!(printed(&mut events, 100), [120]);
}

#[test]
fn the_times_of_stages_that_an_earlier_release_has_completed_are_unknown() {
    let mut upgrade = upgrade();
    upgrade.completed.clear();
    let upgrade = upgrade.complete(None, &at(200)).complete(None, &at(230));
    let times: Vec<_> = upgrade.progress(None, None, &at(235)).steps.iter().map(|step| step.seconds).collect();
    assert_eq!(times, [None, None, None, None, Some(30), Some(5), None, None]);
}
