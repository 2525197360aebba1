//! Shows how long each stage of a start, stop or rolling restart took. The entries of the history become bars on one
//! time axis, as text and as an SVG image, for `kafka-node timeline` and the web page. Pure.
//!
//! An episode begins with the first event of a service while all services are healthy, or while none is running. It
//! ends when all are healthy again, or none is running any more. Nothing is estimated: a bar begins and ends with an
//! entry.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::time::{Duration, UNIX_EPOCH};

use serde::Serialize;

use crate::cluster::documents::roll::{RollDoc, StepState};
use crate::machine::clock::rfc3339_millis;
use crate::model::{Role, since_1970};

use super::history::Entry;

/// Something that took time; one line of the chart.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Bar {
    /// A service, or a node.
    pub who: String,
    pub what: String,
    /// Milliseconds since the timeline began. `from` and `to` are equal if it was a single moment.
    pub from: u64,
    pub to: u64,
    #[serde(rename = "is")]
    pub stage: Stage,
}

/// The condition of a service during a bar.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Stage {
    Down,
    /// Starting, stopping or hung.
    #[serde(rename = "moves")]
    Changing,
    #[serde(rename = "well")]
    Ready,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Timeline {
    /// `start`, `stop` or `roll`.
    #[serde(rename = "of")]
    pub kind: &'static str,
    /// When it began, RFC 3339 in UTC.
    pub at: String,
    /// In milliseconds.
    pub length: u64,
    pub bars: Vec<Bar>,
}

const CATCHES_UP: &str = "ready, not in sync yet";

/// The stage that begins with an entry and lasts until the next entry of the same service; `None` if the entry changes
/// nothing. `kraft` is true if the node has a controller.
fn stage_after(entry: &Entry, kraft: bool) -> Option<(Stage, String)> {
    let kafka = entry.service.as_deref() == Some("kafka");
    let cause = entry.cause.as_deref().unwrap_or_default();
    let (stage, what) = match (entry.kind.as_str(), cause) {
        ("start", _) => (Stage::Changing, "starts its JVM"),
        ("step", "speaks") if kafka && kraft => (Stage::Changing, "connects to the controllers"),
        ("step", "speaks") if kafka => (Stage::Changing, "connects to ZooKeeper"),
        ("step", "speaks") => (Stage::Changing, "looks for a quorum"),
        ("step", "elected") => (Stage::Changing, "joins the quorum"),
        ("step", "loads") => (Stage::Changing, "loads its logs"),
        // A broker with KRaft controllers registers first, and loads its logs after it has read the cluster's metadata.
        ("step", "registered") if kraft => (Stage::Changing, "reads the cluster's metadata"),
        ("step", "loaded") if !kraft => (Stage::Changing, "registers"),
        ("step", "registered" | "loaded") => (Stage::Changing, "opens its listeners"),
        ("step", "serves") if kafka => (Stage::Changing, CATCHES_UP),
        ("step", "serves") => (Stage::Ready, "ready"),
        ("step", "in-sync") => (Stage::Ready, "in sync"),
        ("terminate", _) => (Stage::Changing, "stops"),
        ("kill", _) => (Stage::Changing, "was killed"),
        ("health", "passed") => (Stage::Ready, "responds again"),
        ("health", _) => (Stage::Changing, "is hung"),
        ("end", "stopped") => (Stage::Down, "is down"),
        ("end", _) => return Some((Stage::Down, format!("is down: {cause}"))),
        _ => return None,
    };
    Some((stage, what.to_owned()))
}

fn millis(at: &str) -> Option<u64> {
    since_1970(at).and_then(|since| u64::try_from(since.as_millis()).ok())
}

fn rfc3339(millis: u64) -> String {
    rfc3339_millis(UNIX_EPOCH + Duration::from_millis(millis))
}

/// All episodes of the history, oldest first. The last one may still be in progress.
pub fn episodes(entries: &[Entry]) -> Vec<Timeline> {
    let kraft = entries.iter().any(|entry| entry.service.as_deref() == Some(Role::Controller.as_str()));
    let event_of = |entry: &Entry| Some((millis(&entry.at)?, entry.service.clone()?, stage_after(entry, kraft)?));
    let mut events: Vec<_> = entries.iter().filter_map(event_of).collect();
    // Steps are written to the history when the start has succeeded or failed, with their original times.
    events.sort_by_key(|(at, ..)| *at);
    let mut stages: BTreeMap<String, Stage> =
        events.iter().map(|(_, service, _)| (service.clone(), Stage::Down)).collect();
    let (mut episodes, mut episode) = (Vec::new(), Vec::new());
    for (at, service, (stage, what)) in events {
        let Some(current) = stages.get_mut(&service) else { continue };
        // A supervisor that adopts a healthy service reports again that this service is ready.
        if *current == Stage::Ready && (stage == Stage::Ready || what == CATCHES_UP) {
            continue;
        }
        *current = stage;
        episode.push((at, service, stage, what));
        let all = |wanted| stages.values().all(|stage| *stage == wanted);
        if all(Stage::Ready) || all(Stage::Down) {
            episodes.extend(timeline(std::mem::take(&mut episode)));
        }
    }
    episodes.extend(timeline(episode));
    episodes
}

fn timeline(events: Vec<(u64, String, Stage, String)>) -> Option<Timeline> {
    let (begun, end) = (events.first()?.0, events.last()?.0);
    let bars = events.iter().enumerate().map(|(place, (at, who, stage, what))| {
        let next = events.iter().skip(place + 1).find(|(_, other, ..)| other == who);
        Bar {
            who: who.clone(),
            what: what.clone(),
            from: at - begun,
            to: next.map_or(end, |next| next.0) - begun,
            stage: *stage,
        }
    });
    let kind = if events.iter().any(|(.., what)| what == "starts its JVM") { "start" } else { "stop" };
    Some(Timeline { kind, at: rfc3339(begun), length: end - begun, bars: bars.collect() })
}

/// When each node was down during a rolling restart. The times of each node are by its own clock.
pub fn of_roll(roll: &RollDoc) -> Option<Timeline> {
    let downtime = |step: &crate::cluster::documents::roll::Step| match &step.state {
        StepState::Began { at, .. } => Some((step.node.clone(), millis(at)?, None)),
        StepState::Done { at, began } => Some((step.node.clone(), millis(began)?, millis(at))),
        StepState::Failed { .. } | StepState::Waiting => None,
    };
    let steps: Vec<_> = roll.steps.iter().filter_map(downtime).collect();
    let begun = steps.iter().map(|(_, from, _)| *from).min()?;
    let end = steps.iter().map(|(_, from, to)| to.unwrap_or(*from)).max()?;
    let bars = steps.iter().enumerate().flat_map(|(place, (who, from, to))| {
        // The members of a batch begin and end in any order.
        let before = steps[..place].iter().map(|(.., to)| to.unwrap_or(u64::MAX)).max();
        let next = steps[place..].iter().map(|(_, from, _)| *from).fold(*from, u64::min);
        let pause = before.filter(|before| *before < next).map(|before| Bar {
            who: "all".to_owned(),
            what: "nodes are up".to_owned(),
            from: before.saturating_sub(begun),
            to: next - begun,
            stage: Stage::Ready,
        });
        let what =
            if to.is_some() { format!("{} until healthy", roll.verb) } else { format!("{} in progress", roll.verb) };
        let node_bar =
            Bar { who: who.clone(), what, from: from - begun, to: to.unwrap_or(end) - begun, stage: Stage::Changing };
        pause.into_iter().chain([node_bar])
    });
    Some(Timeline { kind: "roll", at: rfc3339(begun), length: end - begun, bars: bars.collect() })
}

pub fn seconds(millis: u64) -> String {
    format!("{:.1} s", Duration::from_millis(millis).as_secs_f64())
}

/// The title above the bars.
fn head(timeline: &Timeline, node: &str) -> String {
    format!("{} of {node}: {} from {}", timeline.kind, seconds(timeline.length), timeline.at)
}

impl Timeline {
    /// One line per bar: when it began and how long it lasted.
    pub fn text(&self, node: &str) -> String {
        let mut text = head(self, node) + "\n";
        for Bar { who, what, from, to, .. } in &self.bars {
            let lasted = if to > from { seconds(to - from) } else { String::new() };
            let _ = writeln!(text, "{:>10}  {lasted:>8}  {who} {what}", format!("+{}", seconds(*from)));
        }
        text
    }

    /// An image as wide as its container. The text is above each bar, so that it can be read on a phone. The colours
    /// follow the reader's light or dark mode.
    pub fn svg(&self, node: &str) -> String {
        self.svg_with_title(&head(self, node))
    }

    pub fn svg_with_title(&self, title: &str) -> String {
        const ROW: usize = 38;
        const TITLE: usize = 26;
        let axis = TITLE + ROW * self.bars.len();
        let height = axis + 26;
        let mut svg = format!(
            "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"100%\" height=\"{height}\" font-family=\"system-ui, sans-serif\" \
             font-size=\"13\" role=\"img\">\n<style>text {{ fill: #222 }} .axis {{ fill: #ccc }} .down {{ fill: #c9302c }} \
             .moves {{ fill: #e8a33d }} .well {{ fill: #3c9a5f }} @media (prefers-color-scheme: dark) {{ text {{ fill: #ddd }} \
             .axis {{ fill: #444 }} }}</style>\n<text y=\"16\" font-weight=\"bold\">{}</text>\n",
            escape(title)
        );
        let share = |millis: u64| millis as f64 * 100.0 / self.length.max(1) as f64;
        for (place, Bar { who, what, from, to, stage }) in self.bars.iter().enumerate() {
            let top = TITLE + ROW * place;
            let lasted = if to > from { format!(", {}", seconds(to - from)) } else { String::new() };
            let class = match stage {
                Stage::Down => "down",
                Stage::Changing => "moves",
                Stage::Ready => "well",
            };
            let label = escape(&format!("+{} {who} {what}{lasted}", seconds(*from)));
            let _ = writeln!(
                svg,
                "<text y=\"{}\">{label}</text><rect class=\"axis\" y=\"{}\" width=\"100%\" height=\"1\"/>\
                 <rect class=\"{class}\" x=\"{:.2}%\" y=\"{}\" width=\"{:.2}%\" height=\"7\"/>",
                top + 16,
                top + 24,
                share(*from).min(99.5),
                top + 21,
                share(to - from).max(0.5)
            );
        }
        let _ = writeln!(svg, "<rect class=\"axis\" y=\"{axis}\" width=\"100%\" height=\"2\"/>");
        for (percent, anchor, shift) in [(0, "start", 0), (50, "middle", -1), (100, "end", -2)] {
            let _ = writeln!(
                svg,
                "<rect class=\"axis\" x=\"{percent}%\" y=\"{axis}\" width=\"2\" height=\"7\" transform=\"translate({shift})\"/>\
                 <text x=\"{percent}%\" y=\"{}\" text-anchor=\"{anchor}\">{}</text>",
                axis + 21,
                seconds(self.length.saturating_mul(percent) / 100)
            );
        }
        svg + "</svg>\n"
    }
}

/// Escapes text for XML and HTML, and removes characters that such documents must not contain.
pub fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            '\'' => escaped.push_str("&#39;"),
            '\n' | '\t' => escaped.push(character),
            '\u{fffe}' | '\u{ffff}' => {}
            other if other.is_control() => {}
            other => escaped.push(other),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn entry(at: &str, service: &str, kind: &str, cause: &str) -> Entry {
        let (service, cause) = (Some(service.to_owned()), Some(cause.to_owned()));
        Entry { service, cause, ..Entry::new(&format!("2026-01-01T00:00:{at}Z"), kind, "") }
    }

    /// A cold start; then the broker is killed and recovers; then a stop.
    fn history() -> Vec<Entry> {
        [
            ("00.000", "zookeeper", "start", ""),
            ("00.400", "zookeeper", "step", "speaks"),
            ("01.000", "zookeeper", "step", "elected"),
            ("01.200", "zookeeper", "step", "serves"),
            ("01.300", "kafka", "start", ""),
            // Written to the history later than it happened.
            ("01.900", "kafka", "step", "speaks"),
            ("04.000", "kafka", "step", "serves"),
            ("05.000", "kafka", "step", "in-sync"),
            ("20.000", "kafka", "end", "signal"),
            ("20.050", "kafka", "fence", "ended"),
            ("20.200", "kafka", "start", ""),
            ("23.000", "kafka", "step", "serves"),
            ("24.000", "kafka", "step", "in-sync"),
            // Another supervisor adopts the healthy service.
            ("30.000", "kafka", "adopt", ""),
            ("30.100", "kafka", "step", "serves"),
            ("30.200", "kafka", "step", "in-sync"),
            ("40.000", "kafka", "terminate", "stop"),
            ("42.000", "kafka", "end", "stopped"),
            ("42.100", "zookeeper", "terminate", "stop"),
            ("42.600", "zookeeper", "end", "stopped"),
        ]
        .map(|(at, service, kind, cause)| entry(at, service, kind, cause))
        .to_vec()
    }

    #[test]
    fn a_history_falls_into_a_start_a_crash_and_a_stop() {
        let found = episodes(&history());
        let seen: Vec<_> = found.iter().map(|it| (it.kind, it.at.as_str(), it.length)).collect();
        let day = "2026-01-01T00:00";
        assert_eq!(
            seen,
            [
                ("start", format!("{day}:00.000Z").as_str(), 5000),
                ("start", format!("{day}:20.000Z").as_str(), 4000),
                ("stop", format!("{day}:40.000Z").as_str(), 2600)
            ]
        );
        assert_eq!(
            found[1].text("kafkanode1"),
            "\
start of kafkanode1: 4.0 s from 2026-01-01T00:00:20.000Z
    +0.0 s     0.2 s  kafka is down: signal
    +0.2 s     2.8 s  kafka starts its JVM
    +3.0 s     1.0 s  kafka ready, not in sync yet
    +4.0 s            kafka in sync
"
        );
    }

    #[test]
    fn a_broker_with_controllers_registers_before_it_loads_its_logs() {
        let steps = [
            ("00.000", "controller", "step", "serves"),
            ("01.000", "kafka", "start", ""),
            ("02.000", "kafka", "step", "speaks"),
            ("03.000", "kafka", "step", "registered"),
            ("04.000", "kafka", "step", "loads"),
            ("05.000", "kafka", "step", "loaded"),
            ("06.000", "kafka", "step", "in-sync"),
        ];
        let entries = steps.map(|(at, service, kind, cause)| entry(at, service, kind, cause));
        let found = episodes(&entries);
        let shown: Vec<&str> = found[0].bars.iter().skip(2).map(|bar| bar.what.as_str()).collect();
        assert_eq!(
            shown,
            [
                "connects to the controllers",
                "reads the cluster's metadata",
                "loads its logs",
                "opens its listeners",
                "in sync"
            ]
        );
    }

    #[test]
    fn the_picture_of_a_start() {
        insta::assert_snapshot!(episodes(&history())[0].svg("a<b"));
    }

    #[test]
    fn a_roll_shows_who_was_away_and_when_all_were_there() {
        use crate::cluster::documents::roll::{RollState, Step};
        use crate::model::{NodeName, RollVerb};
        let nodes = ["a", "b", "c"].map(NodeName::new).to_vec();
        let mut roll = RollDoc::plan("1", RollVerb::Restart, "me", "", "", nodes);
        assert_eq!(of_roll(&roll), None);
        let time = |second: u32| format!("2026-01-01T00:00:{second:02}Z");
        let done = |node: &str, began, at| Step {
            changes: None,
            is_with_previous: false,
            holds_batch_back: false,
            node: node.to_owned(),
            state: StepState::Done { began: time(began), at: time(at) },
            release: None,
            services: Vec::new(),
        };
        roll.steps = vec![done("a", 0, 10), done("b", 15, 25)];
        roll.state = RollState::Done;
        assert_eq!(
            of_roll(&roll).expect("a roll").text("the cluster"),
            "\
roll of the cluster: 25.0 s from 2026-01-01T00:00:00.000Z
    +0.0 s    10.0 s  a restart until healthy
   +10.0 s     5.0 s  all nodes are up
   +15.0 s    10.0 s  b restart until healthy
"
        );

        roll.steps = vec![done("a", 0, 10), done("b", 16, 40), done("c", 15, 25), done("d", 45, 50)];
        let bars = of_roll(&roll).expect("a roll").bars;
        let pauses = Vec::from_iter(bars.iter().filter(|bar| bar.who == "all").map(|bar| (bar.from, bar.to)));
        assert_eq!(pauses, [(10_000, 15_000), (40_000, 45_000)]);
    }

    proptest! {
        #[test]
        fn whatever_is_said_the_picture_is_sound(node in any::<String>(), cause in any::<String>()) {
            let mut entries = history();
            entries.push(entry("50.000", "kafka", "end", &cause));
            for svg in episodes(&entries).iter().map(|it| it.svg(&node)) {
                // Every `<` begins one of our tags, and no text ends an attribute.
                let tags = ["<svg ", "<style>", "</style>", "<text ", "</text>", "<rect ", "</svg>"];
                prop_assert!(svg.match_indices('<').all(|(at, _)| tags.iter().any(|tag| svg[at..].starts_with(tag))));
                prop_assert_eq!(svg.matches('"').count() % 2, 0);
            }
        }
    }
}
