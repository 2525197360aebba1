//! Decides whether the JVM waits for its memory: for pages from swap, or for garbage collections.

use crate::model::{Code, Role, Shortage, size};

use super::window::{Window, percent};

/// Faults a second. A rotating disk needs a fifth of the time for them.
const MANY_FAULTS: f64 = 20.0;
/// A share of the time. A healthy broker has about a hundredth.
const LONG_PAUSES: f64 = 0.2;

pub(super) fn needs_swap(window: Window) -> bool {
    window.jvm_rate(|jvm| Some(jvm.major_faults)) >= Some(MANY_FAULTS)
}

/// Pages that merely lie in swap do no harm, and Kafka's mapped indexes cause faults too.
pub(super) fn swapping(window: Window) -> Option<Shortage> {
    let swapped = window.jvm()?.swap.filter(|swap| swap.bytes > 0)?.bytes;
    let pages = window.jvm_rate(|jvm| Some(jvm.swap?.pages_read))?;
    let faults = window.jvm_rate(|jvm| Some(jvm.major_faults))?.min(pages);
    let text = format!("the JVM has {} in swap, and waits for it {faults:.0} times a second", size(swapped));
    let remedy = "run kafka-node check on that node; free memory, raise the cgroup's memory limit, or lower the heap";
    (faults >= MANY_FAULTS).then(|| Shortage::new(Code::Swapping, text, remedy))
}

pub(super) fn paused(window: Window) -> Option<f64> {
    window.jvm_share(|jvm| jvm.paused)
}

pub(super) fn long_collections(window: Window, role: Role) -> Option<Shortage> {
    let paused = paused(window).filter(|share| *share >= LONG_PAUSES)?;
    Some(Shortage::new(
        Code::LongCollections,
        format!("garbage collections stop {role} {} % of the time", percent(paused)),
        format!("raise [{role}] heap, and run kafka-node apply"),
    ))
}
