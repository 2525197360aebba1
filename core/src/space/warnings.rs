//! The sentences about disks that fill, and about the brake.

use std::time::Duration;

use crate::model::{Code, Reserve, Shortage, Span, per_second, size};

use super::disk::Disk;
use super::growth::Cause;
use super::quota_requests::Rate;

const MAKE_ROOM: &str = "kafka-node disks shows what uses the space; shorten a retention, or add a disk";
const OTHER_FILES: &str = "find them with du -x, and move or delete them, but nothing in a data directory of the broker \
                           or the quorum; kafka-node disks shows Kafka's share";
const RESCUE: &str = "if Kafka does not start, run kafka-node disks rescue on each node whose disk is full";

/// `needed_by` is what would stop without the disk. `has_demand`: the producers would fill it without the brake. `leak`
/// is what they write in spite of it.
pub(super) fn of_disk(
    disk: &Disk,
    needed_by: Option<&str>,
    has_demand: bool,
    leak: Option<f64>,
    is_broker_ready: bool,
) -> Vec<Shortage> {
    let name = format!("the disk of {}", disk.name());
    let mut all = Vec::new();
    let left = disk.bytes.time_left().map(|left| leak.map_or(left, |leak| left_with(disk, leak)));
    if disk.is_nearly_full() || left.is_some() || (has_demand && needed_by.is_some() && disk.may_be_held()) {
        let code = if disk.is_nearly_full() { Code::DiskFull } else { Code::DiskFills };
        let end = left.filter(|left| left.as_secs() > 0).map(|left| format!(", and is full in about {}", about(left)));
        let (cause, remedy) = cause(disk);
        let room = format!("{} of {} free", size(disk.sample.room()), size(disk.sample.size));
        let is_down = disk.is_nearly_full() && !is_broker_ready && !disk.lives_on_reserve();
        let need = match needed_by {
            Some(what) if has_demand || disk.is_urgent() => format!("; {what} needs this disk"),
            Some(_) | None => String::new(),
        };
        let reserve = match disk.sample.kept_reserve() {
            bytes if bytes == 0 || bytes > disk.sample.whole_reserve / 8 * 7 => String::new(),
            bytes => format!("; its reserve for kafka-node disks rescue has only {} left", size(bytes)),
        };
        let text = format!("{name} has {room}{}{cause}{need}{reserve}", end.unwrap_or_default());
        all.push(Shortage::new(code, text, if is_down { RESCUE } else { remedy }));
    }
    if disk.has_few_inodes() || disk.inodes.time_left().is_some() {
        let end = disk.inodes.time_left().map(|left| format!(", which lasts about {}", about(left)));
        let text = format!("{name} can store {} more files{}", disk.sample.free_inodes, end.unwrap_or_default());
        let remedy = "du --inodes -x shows where the files are; a topic with small segments needs a higher \
                      segment.bytes or segment.ms";
        all.push(Shortage::new(Code::DiskInodes, text, remedy));
    }
    if let Reserve::Released(bytes) = disk.sample.reserve {
        let needed = size(bytes.saturating_mul(2));
        let text = format!("{name} has no reserve, and a broker on it catches up only slowly, until {needed} are free");
        all.push(Shortage::new(Code::ReserveReleased, text, MAKE_ROOM));
    }
    all
}

pub(super) fn brake_on(quota: Rate) -> Shortage {
    let text = format!(
        "kafka-node slows the producers, so that no disk gets full: each client may send {} to each broker",
        per_second(quota.bytes())
    );
    let mut remedy = "the brake ends when there is room; kafka-node disks shows what to shorten".to_owned();
    if quota < Rate::CRAWL {
        remedy += "; then restart Java producers, which may otherwise pause for many minutes";
    }
    Shortage::new(Code::BrakeOn, text, remedy)
}

pub(super) fn switched_off(disk: &Disk) -> Shortage {
    let text =
        format!("kafka-node would slow the producers for the disk of {}, but the brake only reports", disk.name());
    let remedy = "stop the producers; or let the brake act: kafka-node actions shows why it does not";
    Shortage::new(Code::BrakeUnused, text, remedy)
}

pub(super) fn failed(disk: &Disk, failure: &str) -> Shortage {
    let text = format!("kafka-node cannot slow the producers for the disk of {}: {failure}", disk.name());
    Shortage::new(Code::BrakeUnused, text, "stop the producers; kafka-node disks shows their topics")
}

pub(super) fn leaks(disk: &Disk, leak: f64, unheld: &[String]) -> Shortage {
    let topics = match disk.growth.cause() {
        Cause::Topics(topics) => format!(" of {}", Vec::from_iter(topics.into_iter().map(|it| it.0)).join(", ")),
        Cause::Unknown | Cause::OtherFiles => String::new(),
    };
    let text = format!(
        "the brake cannot hold the producers{topics}: they still write {}, which fills the disk of {} in about {}",
        per_second(leak as u64),
        disk.name(),
        about(left_with(disk, leak))
    );
    let remedy = match unheld {
        [] => "stop them, or make room; Kafka accepts one request on each new connection, and all of a client \
               without a client.id"
            .to_owned(),
        _ => format!("stop them, or lower the quota of {}, which the brake has not lowered", unheld.join(", ")),
    };
    Shortage::new(Code::BrakeLeaks, text, remedy)
}

/// The one forecast of both sentences about a disk whose brake leaks: the earlier end.
fn left_with(disk: &Disk, leak: f64) -> Duration {
    disk.lasts_at(leak).min(disk.bytes.time_left().unwrap_or(Duration::MAX))
}

/// The end of the sentence, and the remedy.
fn cause(disk: &Disk) -> (String, &'static str) {
    let list = |topics: Vec<(String, u64)>, unit: fn(u64) -> String| {
        Vec::from_iter(topics.into_iter().map(|(topic, bytes)| format!("{topic} ({})", unit(bytes)))).join(", ")
    };
    let used = disk.sample.size.saturating_sub(disk.sample.room());
    match (disk.growth.cause(), disk.growth.largest()) {
        (Cause::Topics(topics), _) => (format!("; topics that grow: {}", list(topics, per_second)), MAKE_ROOM),
        (Cause::OtherFiles, _) => ("; what grows is other files, not the topics".to_owned(), OTHER_FILES),
        (Cause::Unknown, Some((bytes, _))) if bytes < used / 2 => {
            (format!("; other files take most of it, the topics {}", size(bytes)), OTHER_FILES)
        }
        (Cause::Unknown, Some((_, topics))) => (format!("; largest topics: {}", list(topics, size)), MAKE_ROOM),
        (Cause::Unknown, None) => (String::new(), MAKE_ROOM),
    }
}

fn about(left: Duration) -> String {
    match left.as_secs() {
        0..120 => Span(left).to_string(),
        seconds @ 120..7200 => format!("{} minutes", seconds / 60),
        seconds => format!("{} hours", seconds / 3600),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{GIB, MIB, Moment};
    use crate::space::disk::Sample;

    #[test]
    fn the_disk_and_the_leak_have_the_same_forecast() {
        let mut disk = Disk::new();
        for second in (0..600).step_by(4) {
            let sample = Sample { size: 100 * GIB, free: 2 * GIB - second * MIB, ..Sample::default() };
            disk.add(Moment::from_origin(Duration::from_secs(second)), sample, true);
        }
        let leak = disk.room() / 150.0;
        let both = [of_disk(&disk, None, true, Some(leak), true).remove(0), leaks(&disk, leak, &[])];
        assert!(both.iter().all(|it| it.text.contains("in about 2 minutes")), "{both:?}");
    }
}
