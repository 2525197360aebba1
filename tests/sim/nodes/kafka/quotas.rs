//! The cluster's quotas, and how a broker applies them (`ClientQuotaManager`): it accepts a request, and then orders a
//! pause.

use kafka_node_core::space::quota_requests::{Brake, Entity, Name, Quotas};

use crate::clock::{SEC, Time};

/// `quota.window.num`, of a second each.
const WINDOWS: usize = 11;

#[derive(Default)]
pub struct QuotaStore {
    values: Quotas,
    /// Rises with each change, so that a producer need not look for its quota in each tick.
    pub version: u64,
}

/// What one broker has got from one client id in each of the last seconds.
#[derive(Clone, Copy, Default)]
pub struct Sensor {
    windows: [(u64, u64); WINDOWS],
}

impl QuotaStore {
    pub fn values(&self) -> &Quotas {
        &self.values
    }

    pub fn edit(&mut self) -> &mut Quotas {
        self.version += 1;
        &mut self.values
    }

    pub fn is_braked(&self) -> bool {
        Brake::of(&self.values).rate().is_some()
    }
}

impl Sensor {
    /// Counts a request, and returns the pause after it.
    pub fn pause_after(&mut self, now: Time, bytes: u64, quota: Option<f64>) -> Time {
        let second = now / SEC;
        let window = &mut self.windows[second as usize % WINDOWS];
        *window = (second, bytes + if window.0 == second { window.1 } else { 0 });
        let Some(quota) = quota else { return 0 };
        let recent = self.windows.iter().filter(|(it, _)| it + WINDOWS as u64 > second).map(|(_, bytes)| bytes);
        ((recent.sum::<u64>() as f64 / quota - (WINDOWS as f64 - 0.5)).max(0.0) * SEC as f64) as Time
    }
}

/// The first entity in Kafka's order counts.
pub fn quota_of(quotas: &Quotas, user: &str, client: &str) -> Option<f64> {
    let names = |name: &str| [Some(Name::Named(name.to_owned())), Some(Name::Default), None];
    let entities = names(user).map(|user| names(client).map(|client| Entity { user: user.clone(), client }));
    entities.iter().flatten().find_map(|entity| quotas.get(entity).copied())
}
