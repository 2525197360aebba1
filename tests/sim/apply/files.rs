//! The configuration files, which are the same on all nodes, and what an operator does to them.

use kafka_node_core::config::{self, Config};
use kafka_node_core::model::BrokerId;

use crate::broker_id;

use super::cluster::{KEPT, SECOND};
use super::world::name;

/// A `[[node]]`, as the operator means it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub kafka: bool,
    pub controller: bool,
    pub leaves: bool,
}

pub const PROPERTY: &str = "num.io.threads";

/// The value of [`PROPERTY`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Value {
    Good(u64),
    /// Kafka's parser refuses it.
    Refused,
    /// The broker exits before it is ready.
    FailsAtStart,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mistake {
    SwappedIds(usize, usize),
    Deleted(usize),
    WrongBrokerId(usize),
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Files {
    pub entries: Vec<Entry>,
    pub has_second_directory: bool,
    pub value: Value,
    pub mistake: Option<Mistake>,
}

impl Files {
    /// Whether the operator would correct them.
    pub fn are_wrong(&self) -> bool {
        self.mistake.is_some() || !matches!(self.value, Value::Good(_))
    }

    /// Whether the entry of `node` is missing, or has other ids than its data.
    pub fn are_wrong_for(&self, node: usize) -> bool {
        !self.has(node) || self.id(node) != node + 1 || self.broker(node) != broker_id(node)
    }

    pub fn has(&self, node: usize) -> bool {
        node < self.entries.len() && self.mistake != Some(Mistake::Deleted(node))
    }

    pub fn brokers(&self) -> Vec<BrokerId> {
        self.brokers_that(|_| true)
    }

    pub fn brokers_that(&self, holds: impl Fn(&Entry) -> bool) -> Vec<BrokerId> {
        let each = self.entries.iter().enumerate().filter(|(node, it)| self.has(*node) && it.kafka && holds(it));
        each.map(|(node, _)| self.broker(node)).collect()
    }

    fn id(&self, node: usize) -> usize {
        match self.mistake {
            Some(Mistake::SwappedIds(one, other)) if node == one || node == other => one + other - node + 1,
            _ => node + 1,
        }
    }

    fn broker(&self, node: usize) -> BrokerId {
        broker_id(if self.mistake == Some(Mistake::WrongBrokerId(node)) { 98 } else { self.id(node) - 1 })
    }

    /// The configuration of the node `own`, which must have an entry.
    pub fn config(&self, own: usize) -> Config {
        let directories = &[KEPT, SECOND][..1 + usize::from(self.has_second_directory)];
        let mut text = format!(
            "[cluster]\nid = 'MkU3OEVBNTcwNTJENDM2Qg'\n[controller]\nquorum = 'dynamic'\n\
             [kafka]\nlog_dirs = {directories:?}\nproperties.'{PROPERTY}' = '{:?}'\n",
            self.value
        );
        for (node, Entry { kafka, controller, leaves }) in self.entries.iter().enumerate().filter(|it| self.has(it.0)) {
            let roles: Vec<&str> =
                kafka.then_some("kafka").into_iter().chain(controller.then_some("controller")).collect();
            text += &format!("[[node]]\nname = '{}'\nid = {}\n", name(node), self.id(node));
            text += &format!("roles = {roles:?}\nleaves = {leaves}\n");
            text.extend(kafka.then(|| format!("broker_id = {}\n", self.broker(node).0)));
        }
        let config = config::read(&[("kafka-node.toml".into(), &text)], Some(name(own).as_str()), &[]);
        config.unwrap_or_else(|error| panic!("{error}"))
    }
}
