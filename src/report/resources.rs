//! The label and the format of each figure of `ResourceUse`, for the page and `status --cluster --resources`. Pure.

use std::time::Duration;

use crate::model::{Code, NodeFacts, ResourceUse, Shortage, Span, per_second, since_1970};

use super::status::StatusReport;

const UNKNOWN: &str = "unknown";
pub(crate) const AGE_LABEL: &str = "Measured";
/// What the labels are too short to say.
pub(crate) const LEGEND: &str = "Network and CPU are those of the whole machine, with replication and other programs.\n\
    Disk traffic, heap and GC pauses are the broker's, or the quorum member's on a node without one.\n\
    Disk wait is the share of the time in which the broker waits for a disk; it is measured only while a disk is slow.";
/// Figures up to this age count as present ones. Sampling and publishing take some seconds each.
const RECENT: Duration = Duration::from_secs(15);

pub(crate) struct Figure {
    pub label: &'static str,
    pub unit: Unit,
    pub read: fn(&ResourceUse) -> Option<u64>,
    /// The codes of the shortages that mark it.
    codes: &'static [Code],
    /// The text for a sample without it.
    absent: &'static str,
}

#[derive(Clone, Copy)]
pub(crate) enum Unit {
    BytesPerSecond,
    Micros,
    Percent,
}

/// The columns of the table.
pub(crate) const FIGURES: [Figure; 10] =
    [NETWORK_IN, NETWORK_OUT, DISK_READ, DISK_WRITTEN, DISK_LATENCY, DISK_WAIT, CPU, HEAP, PAUSES, DISK_FREE];

pub(super) const NETWORK_IN: Figure =
    Figure::new("Network in", Unit::BytesPerSecond, &[Code::PacketLoss], |it| it.network_in);
pub(super) const NETWORK_OUT: Figure =
    Figure::new("Network out", Unit::BytesPerSecond, &[Code::PacketLoss], |it| it.network_out);
pub(super) const DISK_READ: Figure = Figure::new("Disk reads", Unit::BytesPerSecond, &[], |it| it.disk_read);
pub(super) const DISK_WRITTEN: Figure = Figure::new("Disk writes", Unit::BytesPerSecond, &[], |it| it.disk_written);
pub(super) const DISK_LATENCY: Figure =
    Figure::new("Disk latency", Unit::Micros, &[Code::DiskSlow], |it| it.disk_write_micros);
const DISK_WAIT: Figure = Figure {
    absent: "-",
    ..Figure::new("Disk wait", Unit::Percent, &[Code::DiskSlow], |it| it.disk_wait_percent.map(u64::from))
};
pub(super) const CPU: Figure =
    Figure::new("CPU", Unit::Percent, &[Code::CpuStarved], |it| it.cpu_percent.map(u64::from));
pub(super) const HEAP: Figure =
    Figure::new("Heap", Unit::Percent, &[Code::HeapFull], |it| it.heap_percent.map(u64::from));
pub(super) const PAUSES: Figure =
    Figure::new("GC pauses", Unit::Percent, &[Code::LongCollections], |it| it.paused_percent.map(u64::from));
pub(super) const DISK_FREE: Figure =
    Figure::new("Disk free", Unit::Percent, &[Code::DiskFills, Code::DiskFull], |it| {
        it.disk_free_percent.map(u64::from)
    });

impl Figure {
    const fn new(
        label: &'static str,
        unit: Unit,
        codes: &'static [Code],
        read: fn(&ResourceUse) -> Option<u64>,
    ) -> Figure {
        Figure { label, unit, read, codes, absent: UNKNOWN }
    }
}

impl Unit {
    pub(super) fn text(self, value: u64) -> String {
        match (self, value) {
            (Unit::BytesPerSecond, _) => per_second(value),
            (Unit::Micros, 0..10_000) => format!("{:.1} ms", value as f64 / 1000.0),
            (Unit::Micros, 10_000..1_000_000) => format!("{} ms", value / 1000),
            (Unit::Micros, _) => format!("{:.1}", Span(Duration::from_micros(value))),
            (Unit::Percent, _) => format!("{value} %"),
        }
    }
}

/// One row of the table.
#[derive(Default)]
pub(crate) struct NodeResources<'a> {
    usage: Option<&'a ResourceUse>,
    shortages: &'a [Shortage],
    /// The time with which that of the sample is compared.
    now: Option<Duration>,
}

impl<'a> NodeResources<'a> {
    /// From a report that was read `age` ago. It is more recent than the node's presence, and needs no common clock.
    pub(crate) fn reported(report: &'a StatusReport, age: Duration) -> NodeResources<'a> {
        let now = since_1970(&report.figures.at).map(|at| at + age);
        NodeResources { usage: report.figures.resources.as_ref(), shortages: &report.shortages, now }
    }

    /// From a presence. `now` is the reader's clock, in RFC 3339.
    pub(crate) fn published(facts: &'a NodeFacts, now: &str) -> NodeResources<'a> {
        NodeResources { usage: facts.resources.as_ref(), shortages: &facts.shortages, now: since_1970(now) }
    }

    pub(crate) fn has_sample(&self) -> bool {
        self.usage.is_some()
    }

    pub(crate) fn value(&self, figure: &Figure) -> Option<u64> {
        self.usage.and_then(figure.read)
    }

    pub(crate) fn text(&self, figure: &Figure) -> String {
        match self.usage.map(figure.read) {
            Some(Some(value)) => figure.unit.text(value),
            Some(None) => figure.absent.to_owned(),
            None => UNKNOWN.to_owned(),
        }
    }

    pub(crate) fn is_marked(&self, figure: &Figure) -> bool {
        self.value(figure).is_some() && figure.codes.iter().any(|code| self.has(code))
    }

    /// The codes that explain the marks, and the slowdowns without a figure. No text of another node is returned.
    pub(crate) fn codes(&self) -> Vec<&'static str> {
        let marking = FIGURES.iter().flat_map(|figure| figure.codes);
        let mut codes: Vec<_> =
            marking.chain(&Code::SLOWDOWNS).filter(|code| self.has(code)).map(Code::as_str).collect();
        codes.sort_unstable();
        codes.dedup();
        codes
    }

    pub(crate) fn is_recent(&self) -> bool {
        self.age().is_some_and(|age| age <= RECENT)
    }

    pub(crate) fn age_text(&self) -> String {
        match self.age() {
            Some(_) if self.is_recent() => "now".to_owned(),
            Some(age) => format!("{} ago", Span(age)),
            None => UNKNOWN.to_owned(),
        }
    }

    /// `None` also if the node's clock is clearly ahead.
    fn age(&self) -> Option<Duration> {
        let at = Duration::from_millis(u64::try_from(self.usage?.at).ok()?);
        let now = self.now?;
        (at <= now + RECENT).then(|| now.saturating_sub(at))
    }

    fn has(&self, code: &Code) -> bool {
        self.shortages.iter().any(|it| it.code == *code)
    }
}
