//! Turns the brake into Kafka's quotas (`producer_byte_rate`), and back.
//!
//! The operator's values are saved as quotas of client ids that no client has. So they are exactly as durable as the
//! brake, travel with it in a backup or a migration, and need neither a topic nor a node's disk.
//!
//! # Invariants
//! Any node may carry out [`steps`] at any time, and may stop after any change:
//! - The brake's values have a form of their own, so none is ever saved as the operator's.
//! - A value is saved before it is lowered. Each braking saves under new names, which no earlier clean-up deletes.
//! - A quota that the operator sets during the brake stays.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

pub const KEY: &str = "producer_byte_rate";
/// kafka-node's own requests have this client id.
pub const OWN_CLIENT: &str = "kafka-node";
/// This client id has a quota for as long as anything of a brake is left.
pub const MARKER: &str = "kafka-node-brake";
/// The brake's values are a power of two, plus this.
const SIGN: u64 = 7;
/// So many users or client ids are saved and lowered at a time. A busy ZooKeeper needs two seconds for that.
const BATCH: usize = 16;

/// The `producer_byte_rate` of each entity that has one.
pub type Quotas = BTreeMap<Entity, f64>;
/// New values; `None` removes the key. Kafka may make some of them, in any order.
pub type Changes = BTreeMap<Entity, Option<f64>>;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entity {
    pub user: Option<Name>,
    pub client: Option<Name>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Name {
    Default,
    Named(String),
}

/// What each client id or user may send to each broker. The number is the power of two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rate(u32);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Brake {
    #[default]
    Off,
    /// The operator's quotas apply. The saved ones stay for a moment, because another node may still be lowering.
    Lifted,
    On(Rate),
}

impl Rate {
    /// 1 kB/s.
    pub const LOWEST: Rate = Rate(10);
    /// 16 kB/s. The clients' largest request by default, 1 MB, then costs a pause of 64 s.
    pub const CRAWL: Rate = Rate(14);
    const HIGHEST: Rate = Rate(39);
    const UNLIMITED: Rate = Rate(40);

    /// The highest rate up to `bytes` a second, or the lowest.
    pub fn up_to(bytes: u64) -> Rate {
        Rate(bytes.max(1).ilog2()).clamp(Rate::LOWEST, Rate::HIGHEST)
    }

    pub fn bytes(self) -> u64 {
        1 << self.0
    }

    fn value(self) -> f64 {
        (self.bytes() + SIGN) as f64
    }

    fn of_value(value: f64) -> Option<Rate> {
        (Rate::LOWEST.0..=Rate::UNLIMITED.0).map(Rate).find(|rate| rate.value() == value)
    }
}

impl Brake {
    pub fn of(quotas: &Quotas) -> Brake {
        match quotas.values().filter_map(|value| Rate::of_value(*value)).min() {
            Some(Rate::UNLIMITED) => Brake::Lifted,
            Some(rate) => Brake::On(rate),
            None if quotas.keys().any(|entity| entity.saves().is_some()) => Brake::Lifted,
            None => Brake::Off,
        }
    }

    pub fn rate(self) -> Option<Rate> {
        match self {
            Brake::On(rate) => Some(rate),
            Brake::Off | Brake::Lifted => None,
        }
    }
}

impl Entity {
    /// Applies to each client id that no other quota covers.
    pub const ANY_CLIENT: Entity = Entity { user: None, client: Some(Name::Default) };

    pub fn client(id: &str) -> Entity {
        Entity { user: None, client: Some(Name::Named(id.to_owned())) }
    }

    fn client_id(&self) -> Option<&str> {
        match &self.client {
            Some(Name::Named(id)) => Some(id),
            Some(Name::Default) | None => None,
        }
    }

    /// The number of the braking, and the entity whose value this one saves.
    fn saves(&self) -> Option<(u64, &str)> {
        let (number, entity) = self.client_id()?.strip_prefix(MARKER)?.strip_prefix(' ')?.split_once(" saves ")?;
        Some((number.parse().ok()?, entity))
    }

    /// The quotas of one user share an exemption, so they change together.
    fn group(&self) -> Entity {
        if self.user.is_some() { Entity { user: self.user.clone(), client: None } } else { self.clone() }
    }

    fn is_of_producers(&self) -> bool {
        !matches!(self.client_id(), Some(OWN_CLIENT | MARKER)) && self.saves().is_none()
    }
}

/// This text is stored, in the name of a saved value.
impl fmt::Display for Entity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |(kind, name): (&str, &Option<Name>)| match name.as_ref()? {
            Name::Default => Some(format!("default {kind}")),
            Name::Named(name) => Some(format!("{kind} {}", serde_json::Value::from(name.as_str()))),
        };
        let parts = [("user", &self.user), ("client-id", &self.client)].into_iter().filter_map(part);
        f.write_str(&Vec::from_iter(parts).join(" with "))
    }
}

/// The requests that lead to `target`, in their order; none if it is reached. Stop at the first error. `clock` is the
/// time in seconds since 1970.
pub fn steps(quotas: &Quotas, target: Brake, clock: u64) -> Vec<Changes> {
    let mut steps = match target {
        Brake::On(rate) => lower(quotas, rate, clock),
        Brake::Lifted | Brake::Off if Brake::of(quotas).rate().is_some() => lift(quotas),
        Brake::Lifted => Vec::new(),
        Brake::Off => clean(quotas),
    };
    if steps.iter().flatten().all(|(entity, value)| quotas.get(entity) == value.as_ref()) {
        return Vec::new();
    }
    steps.retain(|step| !step.is_empty());
    steps
}

/// The number under which values were last saved; 0 if there are none.
pub(super) fn last_braking(quotas: &Quotas) -> u64 {
    quotas.keys().filter_map(Entity::saves).map(|(number, _)| number).max().unwrap_or(0)
}

/// The entities that may send more than the brake allows.
pub fn unheld(quotas: &Quotas, rate: Rate) -> Vec<&Entity> {
    let higher = quotas.iter().filter(|(_, value)| **value > rate.value() && Rate::of_value(**value).is_none());
    higher.map(|(entity, _)| entity).filter(|entity| entity.is_of_producers()).collect()
}

fn lower(quotas: &Quotas, rate: Rate, clock: u64) -> Vec<Changes> {
    let marker = Entity::client(MARKER);
    let marked = quotas.get(&marker).and_then(|value| Rate::of_value(*value));
    let is_beginning = marked.is_none_or(|rate| rate == Rate::UNLIMITED);
    let saved = saved(quotas);
    let number = last_braking(quotas).saturating_add(1).max(clock);

    let mut groups: BTreeMap<Entity, Group> = BTreeMap::new();
    let mut entities: BTreeMap<&Entity, f64> = quotas.iter().map(|(entity, value)| (entity, *value)).collect();
    let any_client = Entity::ANY_CLIENT;
    entities.entry(&any_client).or_insert(ABSENT);
    for (entity, value) in entities.into_iter().filter(|(entity, _)| entity.is_of_producers()) {
        let Group { highest, before, exempt, lowered } = groups.entry(entity.group()).or_default();
        *highest = highest.max(value);
        let is_lowered = Rate::of_value(value).is_some();
        // Kafka takes only whole numbers, but an old tool may have stored another one.
        let can_return = value >= 1.0 && value.fract() == 0.0;
        let new_name = || Entity::client(&format!("{MARKER} {number} saves {entity}"));
        let (name, former) = match saved.get(entity.to_string().as_str()) {
            Some((name, former)) if is_lowered || (!is_beginning && *former == value) => ((*name).clone(), *former),
            // Its saved value was deleted, or this read has missed it.
            None if is_lowered => {
                lowered.extend((value != rate.value()).then(|| (entity.clone(), Some(rate.value()))));
                continue;
            }
            Some(_) | None if value == ABSENT || (is_beginning && can_return) => (new_name(), value),
            Some(_) | None => continue,
        };
        let wanted = former.min(rate.value());
        if wanted != value || !quotas.contains_key(&name) {
            before.insert(name, Some(former));
        }
        if wanted != value {
            lowered.insert(entity.clone(), Some(wanted));
        }
        // A quota of a user overrides that of a client id, and the user may be kafka-node's.
        let exemption = Entity { user: entity.user.clone(), ..Entity::client(OWN_CLIENT) };
        if entity.client_id().is_none() && !quotas.contains_key(&exemption) {
            before.insert(Entity::client(&format!("{MARKER} {number} saves {exemption}")), Some(ABSENT));
            // Any client may choose that id, so it keeps the operator's limit.
            exempt.insert(exemption, Some(former.min(Rate::UNLIMITED.value())));
        }
    }
    let mark = |rate: Rate| Changes::from([(marker.clone(), Some(rate.value()))]);
    let first = if marked.is_none() { mark(Rate::UNLIMITED) } else { Changes::new() };
    [first].into_iter().chain(in_batches(groups)).chain([mark(rate)]).collect()
}

/// The changes for the quotas of one user, or of one client id, in the order of the fields.
#[derive(Default)]
struct Group {
    /// Of its present values.
    highest: f64,
    before: Changes,
    exempt: Changes,
    lowered: Changes,
}

/// The default quotas come first, because they hold most clients. The highest follow, so that an interrupted change
/// continues where it has stopped.
fn in_batches(mut groups: BTreeMap<Entity, Group>) -> Vec<Changes> {
    let defaults = [Entity::ANY_CLIENT, Entity { user: Some(Name::Default), client: None }];
    let defaults = Vec::from_iter(defaults.iter().filter_map(|entity| groups.remove(entity)));
    let is_due = |it: &Group| !(it.before.is_empty() && it.exempt.is_empty() && it.lowered.is_empty());
    let mut named = Vec::from_iter(groups.into_values().filter(is_due));
    named.sort_by(|one, other| other.highest.total_cmp(&one.highest));
    let steps = |batch: &[Group]| {
        let join = |part: fn(&Group) -> &Changes| batch.iter().flat_map(|it| part(it).clone()).collect::<Changes>();
        [join(|it| &it.before), join(|it| &it.exempt), join(|it| &it.lowered)]
    };
    [&defaults[..]].into_iter().chain(named.chunks(BATCH)).flat_map(steps).collect()
}

/// Whether the values that the steps up to this one have saved are all in use. A pause after it wastes no write.
pub fn ends_batch(step: &Changes) -> bool {
    step.iter().any(|(entity, value)| entity.is_of_producers() && value.and_then(Rate::of_value).is_some())
}

/// The saved value of a quota that did not exist.
pub(crate) const ABSENT: f64 = ((1_u64 << 41) + SIGN) as f64;

fn lift(quotas: &Quotas) -> Vec<Changes> {
    let saved = saved(quotas);
    let lowered = quotas.iter().filter(|(entity, value)| entity.is_of_producers() && Rate::of_value(**value).is_some());
    let restored = lowered.map(|(entity, _)| {
        let former = saved.get(entity.to_string().as_str()).map(|(_, former)| *former);
        (entity.clone(), former.filter(|former| *former != ABSENT))
    });
    vec![restored.collect(), [(Entity::client(MARKER), Some(Rate::UNLIMITED.value()))].into()]
}

fn clean(quotas: &Quotas) -> Vec<Changes> {
    let saved = saved(quotas);
    let is_exemption = |it: &&Entity| {
        let is_ours = saved.contains_key(it.to_string().as_str()) || quotas.get(it) == Some(&Rate::UNLIMITED.value());
        it.client_id() == Some(OWN_CLIENT) && is_ours
    };
    let removal = |entity: &Entity| (entity.clone(), None);
    let exemptions = quotas.keys().filter(is_exemption).map(removal).collect();
    let values = quotas.keys().filter(|it| it.saves().is_some()).map(removal).collect();
    vec![exemptions, values, [removal(&Entity::client(MARKER))].into()]
}

/// The latest saved value of each entity, with the name under which it is saved.
fn saved(quotas: &Quotas) -> BTreeMap<&str, (&Entity, f64)> {
    let mut all = Vec::from_iter(quotas.iter().filter_map(|(name, value)| Some((name.saves()?, name, *value))));
    all.sort_by_key(|((number, _), ..)| *number);
    all.into_iter().map(|((_, entity), name, value)| (entity, (name, value))).collect()
}
