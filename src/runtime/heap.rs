//! Samples the heaps of the running JVMs; core's `report::heap` judges them.
//!
//! Effects: through `jvm::hsperf`, reads the JVMs' counters.

use std::collections::BTreeMap;
use std::path::Path;

use kafka_node_core::report::heap::HeapWatch;

use crate::jvm::hsperf;
use crate::model::{Moment, Role, Shortage};

#[derive(Debug, Default)]
pub(super) struct Heaps {
    by_pid: BTreeMap<i32, HeapWatch>,
}

impl Heaps {
    /// The heaps that stay nearly full. A JVM that is listed with two roles counts as the broker. Blocks.
    pub(super) fn sample(&mut self, now: Moment, jvms: &[(Role, i32)]) -> Vec<Shortage> {
        self.by_pid.retain(|known, _| jvms.iter().any(|(_, pid)| pid == known));
        let distinct = jvms.iter().filter(|(role, pid)| *role == Role::Kafka || !jvms.contains(&(Role::Kafka, *pid)));
        let shortages = distinct.filter_map(|&(role, pid)| {
            let sample = hsperf::read_heap(Path::new("/tmp"), pid)?;
            self.by_pid.entry(pid).or_default().add(now, role, sample)
        });
        shortages.collect()
    }
}
