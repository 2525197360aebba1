//! Decides whether the JVM lacks processor time, and what takes it.
//!
//! A machine that is merely busy is not named: the kernel prefers threads that mostly sleep, as those of a broker do.

use crate::model::{Code, Shortage};

use super::sample::{Processor, Quota};
use super::window::{Window, percent, ratio};

/// The share of the time that the cores wanted to run, and of all their time. The second spares an idle machine.
const STOLEN_OF_WANTED: f64 = 0.33;
const STOLEN_OF_ALL: f64 = 0.1;
/// The share of a cgroup's periods.
const OFTEN_EXHAUSTED: f64 = 0.5;
/// The mean number of threads that wait for a core while they serve a request.
const QUEUED_THREADS: f64 = 0.5;
/// Seconds until such a thread gets a core. A write with `acks=all` needs about ten turns.
const LONG_WAIT: f64 = 0.05;
/// The share of all cores from which the JVM is in its own way.
const OWN_LOAD: f64 = 0.85;
/// With fewer busy cores no thread waits long, even if the JVM may use only one.
const CONTENDED_CORES: f64 = 0.9;

/// The share of all cores that is in use.
pub(super) fn busy(window: Window) -> Option<f64> {
    share(window, |it| it.busy)
}

pub(super) fn needs_run_queue(window: Window) -> bool {
    busy(window).zip(cores(window)).is_some_and(|(busy, cores)| busy * cores >= CONTENDED_CORES)
}

/// A cause outside of the JVM.
pub(super) fn withheld(window: Window) -> Option<Shortage> {
    let limited = window.jvm()?.quotas.iter().find_map(|quota| limited(window, quota));
    limited.or_else(|| stolen(window)).or_else(|| crowded_out(window))
}

pub(super) fn own_load(window: Window) -> Option<Shortage> {
    let own = own_share(window).filter(|share| *share >= OWN_LOAD)?;
    let text = format!("the JVM's own load takes {} % of all cores, and requests wait for one", percent(own));
    let remedy = "spread the load with kafka-node apply balance, or add cores or brokers";
    wait_for_core(window).is_some().then(|| Shortage::new(Code::CpuStarved, text, remedy))
}

fn limited(window: Window, Quota { cgroup, cores, .. }: &Quota) -> Option<Shortage> {
    let exhausted = window.jvm_share(|jvm| Some(jvm.quotas.iter().find(|it| it.cgroup == *cgroup)?.exhausted))?;
    // A wide limit that other programs use up is like a busy machine.
    let is_tight = *cores < 1.0 || window.jvm_share(|jvm| Some(jvm.cpu))? >= cores / 2.0;
    if exhausted < OFTEN_EXHAUSTED || !(is_tight || wait_for_core(window) >= Some(LONG_WAIT)) {
        return None;
    }
    Some(Shortage::new(
        Code::CpuStarved,
        format!("the cgroup {cgroup} reaches its limit of {cores:.2} cores {} % of the time", percent(exhausted)),
        "raise that limit; for a unit or slice, run systemctl set-property NAME CPUQuota= on that node",
    ))
}

fn stolen(window: Window) -> Option<Shortage> {
    let of_all = share(window, |it| it.stolen).filter(|share| *share >= STOLEN_OF_ALL)?;
    let of_wanted = ratio(of_all, of_all + busy(window)?).filter(|share| *share >= STOLEN_OF_WANTED)?;
    Some(Shortage::new(
        Code::CpuStarved,
        format!("the hypervisor steals {} % of the processor time that the machine needs", percent(of_wanted)),
        "see the column st of vmstat 1 on that node; check the machine's CPU credits, or move it to another host",
    ))
}

fn crowded_out(window: Window) -> Option<Shortage> {
    let millis = wait_for_core(window).filter(|wait| *wait >= LONG_WAIT)? * 1000.0;
    let own = own_share(window)?;
    let others = busy(window)? - own;
    let text =
        format!("other programs use {} % of all cores, and the JVM waits {millis:.0} ms for one", percent(others));
    let remedy = "run top on that node, and stop or limit those programs";
    (others > own).then(|| Shortage::new(Code::CpuStarved, text, remedy))
}

/// The mean wait in seconds; `None` if threads rarely wait.
fn wait_for_core(window: Window) -> Option<f64> {
    let queued = window.jvm_share(|jvm| Some(jvm.run_queue?.waited)).filter(|threads| *threads >= QUEUED_THREADS)?;
    ratio(queued, window.jvm_rate(|jvm| Some(jvm.run_queue?.turns))?)
}

fn own_share(window: Window) -> Option<f64> {
    ratio(window.jvm_share(|jvm| Some(jvm.cpu))?, cores(window)?)
}

fn cores(window: Window) -> Option<f64> {
    Some(window.0.last()?.processor?.cores as f64)
}

fn share(window: Window, ticks: fn(Processor) -> u64) -> Option<f64> {
    ratio(window.rate(|it| it.processor.map(ticks))?, window.rate(|it| Some(it.processor?.total))?)
}
