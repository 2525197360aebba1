//! Producers, and how a broker applies quotas to them (`ClientQuotaManager`): it accepts a request, and then orders a
//! pause.

use std::collections::{BTreeMap, VecDeque};

use kafka_node_core::model::MIB;
use kafka_node_core::space::quotas::{Entity, Name, Quotas};

use super::world::{NODES, TICKS};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Keeps each pause, however long.
    Java,
    /// Connects again after a minute.
    Librdkafka,
    /// Has no client id, so no default quota.
    Nameless,
}

pub struct Producer {
    pub kind: Kind,
    pub id: String,
    /// Bytes a second, to all brokers together.
    pub rate: u64,
    pub longest_pause: u64,
    pub sent: u64,
    /// For each leader, the bytes that wait and the tick at which the pause ends.
    links: [(u64, u64); NODES],
}

/// The bytes of the last 11 seconds, by broker and client id.
#[derive(Default)]
pub struct Sensors(BTreeMap<(usize, String), VecDeque<(u64, u64)>>);

impl Producer {
    pub fn new(kind: Kind, id: &str, rate: u64) -> Producer {
        Producer { kind, id: id.to_owned(), rate, longest_pause: 0, sent: 0, links: [(0, 0); NODES] }
    }

    /// The bytes that the brokers accept in this tick.
    pub fn send(&mut self, tick: u64, quotas: &Quotas, sensors: &mut Sensors) -> u64 {
        let quota = if self.kind == Kind::Nameless { None } else { quota_of(quotas, &self.id, &self.id) };
        let before = self.sent;
        for (broker, (waiting, paused_until)) in self.links.iter_mut().enumerate() {
            let new = self.rate / TICKS / NODES as u64;
            *waiting = (*waiting + new).min(new * TICKS * 15);
            let seconds = sensors.0.entry((broker, self.id.clone())).or_default();
            seconds.retain(|(second, _)| second + 11 > tick / TICKS);
            if seconds.back().is_none_or(|(second, _)| *second != tick / TICKS) {
                seconds.push_back((tick / TICKS, 0));
            }
            while *waiting > 0 && *paused_until <= tick {
                let request = MIB.min(*waiting);
                *waiting -= request;
                self.sent += request;
                // A broker without any quota measures nothing.
                seconds.back_mut().unwrap().1 += if quotas.is_empty() { 0 } else { request };
                let recent: u64 = seconds.iter().map(|(_, bytes)| bytes).sum();
                let pause = quota.map_or(0.0, |quota| recent as f64 / quota - 10.5).max(0.0);
                let pause = if self.kind == Kind::Java { pause } else { pause.min(60.0) };
                self.longest_pause = self.longest_pause.max(pause.ceil() as u64);
                *paused_until = tick + (pause * TICKS as f64).ceil() as u64;
            }
        }
        self.sent - before
    }
}

/// The first entity in Kafka's order counts.
pub fn quota_of(quotas: &Quotas, user: &str, client: &str) -> Option<f64> {
    let names = |name: &str| [Some(Name::Named(name.to_owned())), Some(Name::Default), None];
    let entities = names(user).map(|user| names(client).map(|client| Entity { user: user.clone(), client }));
    entities.iter().flatten().find_map(|entity| quotas.get(entity).copied())
}
