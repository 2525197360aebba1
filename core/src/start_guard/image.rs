//! What a KRaft metadata log says about partitions, settings, quotas and features, and about which brokers are fenced.
//! `metadata_copy` feeds it the records.
//!
//! No library decodes these records. Their fields are those of `metadata/src/main/resources/common/metadata/*.json` in
//! Kafka 3.3 to 4.4. All other types of records are skipped.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::settings::{QuotaEntity, Settings};
use crate::model::{BrokerId, DirectoryId, Fields};

use super::copies::PartitionState;

pub const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";

// From Kafka's `MetadataRecordType`.
const REGISTER_BROKER: u32 = 0;
const UNREGISTER_BROKER: u32 = 1;
pub(crate) const TOPIC: u32 = 2;
pub(crate) const PARTITION: u32 = 3;
pub(crate) const CONFIG: u32 = 4;
pub(crate) const PARTITION_CHANGE: u32 = 5;
const FENCE_BROKER: u32 = 7;
const UNFENCE_BROKER: u32 = 8;
pub(crate) const REMOVE_TOPIC: u32 = 9;
const FEATURE_LEVEL: u32 = 12;
const CLIENT_QUOTA: u32 = 14;
const REGISTRATION_CHANGE: u32 = 17;
pub(crate) const NO_OP: u32 = 20;

/// The last version of the records about partitions whose fields are known.
const LAST_VERSION: u32 = 2;
/// From Kafka's `ConfigResource.Type`.
pub(crate) const OF_TOPIC: u8 = 2;
pub(crate) const OF_BROKER: u8 = 4;
/// The leader in a change that keeps the leader.
const SAME_LEADER: i32 = -2;
const WHAT: &str = "a record of the metadata log";

/// The last digits of [`epoch_of_empty`], and the power of ten above them.
const EMPTY_MARK: i32 = 500_000;
const MARK_PERIOD: i32 = 1_000_000;

/// The leader epoch, from `lowest` on, with which `kafka-node recover` lets a partition begin empty. The operator has
/// agreed to that, so no broker waits for its records. The first election raises the epoch, and so ends the mark.
pub fn epoch_of_empty(lowest: i32) -> i32 {
    lowest.saturating_add((EMPTY_MARK - lowest % MARK_PERIOD).rem_euclid(MARK_PERIOD))
}

type TopicId = [u8; 16];

#[derive(Clone, Debug, Default)]
pub struct Image {
    pub(crate) topics: BTreeMap<TopicId, Topic>,
    pub(crate) topic_settings: BTreeMap<String, Settings>,
    /// By the id of the node; the empty one stands for all.
    pub(crate) node_settings: BTreeMap<String, Settings>,
    pub(crate) features: BTreeMap<String, i16>,
    /// By their key.
    quotas: BTreeMap<String, BTreeMap<QuotaEntity, f64>>,
    unfenced: BTreeSet<BrokerId>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Topic {
    pub name: String,
    pub partitions: BTreeMap<i32, PartitionState>,
    /// The replicas that a move is about to remove, by index.
    pub leaving: BTreeMap<i32, Vec<BrokerId>>,
    /// The partitions that have had no leader since [`epoch_of_empty`].
    unused: BTreeSet<i32>,
}

/// What a record was about.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Applied {
    /// The leader writes two such records a second.
    Nothing,
    /// Contains its name.
    NewTopic(String),
    OtherChange,
}

impl Image {
    /// Applies the value of a record that is no control record.
    pub fn apply(&mut self, value: &[u8]) -> Result<Applied, String> {
        let fields = &mut Fields::new(value);
        let _frame_version = fields.varint(WHAT)?;
        let kind = fields.varint(WHAT)?;
        let version = fields.varint(WHAT)?;
        match kind {
            NO_OP => return Ok(Applied::Nothing),
            TOPIC => {
                let name = text(fields)?;
                self.topics.insert(fields.take(WHAT)?, Topic { name: name.clone(), ..Topic::default() });
                return Ok(Applied::NewTopic(name));
            }
            REMOVE_TOPIC => {
                if let Some(topic) = self.topics.remove(&fields.take(WHAT)?) {
                    self.topic_settings.remove(&topic.name);
                }
            }
            PARTITION | PARTITION_CHANGE if version > LAST_VERSION => {
                return Err(format!("the metadata log has records about partitions in the unknown version {version}"));
            }
            PARTITION => self.add_partition(fields, version)?,
            PARTITION_CHANGE => self.change_partition(fields)?,
            CONFIG => self.change_setting(fields)?,
            CLIENT_QUOTA if version == 0 => self.change_quota(fields)?,
            FEATURE_LEVEL => drop(self.features.insert(text(fields)?, fields.short(WHAT)?)),
            REGISTER_BROKER => self.register_broker(fields, version)?,
            UNREGISTER_BROKER | FENCE_BROKER => drop(self.unfenced.remove(&broker(fields)?)),
            UNFENCE_BROKER => drop(self.unfenced.insert(broker(fields)?)),
            REGISTRATION_CHANGE => self.change_registration(fields)?,
            _ => {} // no other record concerns an election
        }
        Ok(Applied::OtherChange)
    }

    /// The partitions with a replica on `broker`, except those that have not begun yet.
    /// `unclean_by_default`: a properties file sets [`UNCLEAN_ELECTION`].
    pub fn partitions_of(&self, broker: BrokerId, unclean_by_default: bool) -> Vec<PartitionState> {
        let is_unclean =
            |settings: &Settings| Some(settings.get(UNCLEAN_ELECTION)?.trim().eq_ignore_ascii_case("true"));
        let default = unclean_by_default || self.node_settings.values().any(|it| is_unclean(it) == Some(true));
        let mut found = Vec::new();
        for topic in self.topics.values() {
            let elects_unclean = self.topic_settings.get(&topic.name).and_then(is_unclean).unwrap_or(default);
            for state in topic.partitions.values().filter(|state| state.replicas.contains(&broker)) {
                if topic.unused.contains(&state.id.1) {
                    continue;
                }
                let unfenced_eligible = state.eligible.iter().copied().filter(|it| self.is_unfenced(*it)).collect();
                found.push(PartitionState { elects_unclean, unfenced_eligible, ..state.clone() });
            }
        }
        found
    }

    /// The settings that a broker has of its own.
    pub fn settings_of(&self, broker: BrokerId) -> Settings {
        self.node_settings.get(&broker.0.to_string()).cloned().unwrap_or_default()
    }

    /// The settings that each topic has of its own.
    pub fn into_topic_settings(self) -> BTreeMap<String, Settings> {
        self.topic_settings
    }

    /// The value of `key` for each entity that has it.
    pub fn quotas(&self, key: &str) -> Vec<(QuotaEntity, f64)> {
        self.quotas.get(key).cloned().into_iter().flatten().collect()
    }

    /// The id of each topic, by its name.
    pub fn topic_ids(&self) -> BTreeMap<String, DirectoryId> {
        self.topics.iter().map(|(id, topic)| (topic.name.clone(), DirectoryId(*id))).collect()
    }

    pub fn is_unfenced(&self, broker: BrokerId) -> bool {
        self.unfenced.contains(&broker)
    }

    fn add_partition(&mut self, fields: &mut Fields<'_>, version: u32) -> Result<(), String> {
        let index = fields.int(WHAT)?;
        let Some(topic) = self.topics.get_mut(&fields.take(WHAT)?) else { return Ok(()) };
        let mut state = PartitionState { id: (topic.name.clone(), index), ..PartitionState::default() };
        state.replicas = brokers(fields)?;
        state.in_sync = brokers(fields)?;
        topic.note_leaving(index, brokers(fields)?);
        let _adding = brokers(fields)?;
        state.leader = leader(fields.int(WHAT)?);
        let epoch = fields.int(WHAT)?;
        let _partition_epoch = fields.int(WHAT)?;
        match state.leader.is_none() && epoch > MARK_PERIOD && epoch == epoch_of_empty(epoch) {
            true => topic.unused.insert(index),
            false => topic.unused.remove(&index),
        };
        let directories = if version >= 1 { fields.compact(WHAT)? } else { 0 };
        fields.bytes(directories.saturating_mul(16), WHAT)?;
        for (tag, mut value) in fields.tagged()? {
            match tag {
                1 => state.eligible = brokers(&mut value)?,
                2 => state.last_leader = brokers(&mut value)?.first().copied(),
                _ => {} // no other field concerns an election
            }
        }
        topic.partitions.insert(index, state);
        Ok(())
    }

    /// A field that does not change is absent.
    fn change_partition(&mut self, fields: &mut Fields<'_>) -> Result<(), String> {
        let index = fields.int(WHAT)?;
        let Some(topic) = self.topics.get_mut(&fields.take(WHAT)?) else { return Ok(()) };
        for (tag, mut value) in fields.tagged()? {
            let Some(state) = topic.partitions.get_mut(&index) else { return Ok(()) };
            match tag {
                0 => state.in_sync = brokers(&mut value)?,
                1 => match value.int(WHAT)? {
                    SAME_LEADER => {}
                    id => {
                        state.leader = leader(id);
                        if state.leader.is_some() {
                            topic.unused.remove(&index);
                        }
                    }
                },
                2 => state.replicas = brokers(&mut value)?,
                3 => topic.note_leaving(index, brokers(&mut value)?),
                6 => state.eligible = brokers(&mut value)?,
                7 => state.last_leader = brokers(&mut value)?.first().copied(),
                _ => {} // no other field concerns an election
            }
        }
        Ok(())
    }

    fn change_setting(&mut self, fields: &mut Fields<'_>) -> Result<(), String> {
        let [kind] = fields.take(WHAT)?;
        let settings = match kind {
            OF_TOPIC => self.topic_settings.entry(text(fields)?).or_default(),
            OF_BROKER => self.node_settings.entry(text(fields)?).or_default(),
            _ => return Ok(()), // groups, and the metrics of clients
        };
        let key = text(fields)?;
        // Null removes a setting. An empty text is a value: as a `cleanup.policy` it keeps all records.
        match nullable_text(fields)? {
            None => settings.remove(&key),
            Some(value) => settings.insert(key, value),
        };
        Ok(())
    }

    fn change_quota(&mut self, fields: &mut Fields<'_>) -> Result<(), String> {
        let mut entity = QuotaEntity::new();
        for _ in 0..fields.compact(WHAT)? {
            entity.insert(text(fields)?, nullable_text(fields)?);
            fields.tags()?;
        }
        let quotas = self.quotas.entry(text(fields)?).or_default();
        let value = f64::from_be_bytes(fields.take(WHAT)?);
        let [removes] = fields.take(WHAT)?;
        match removes {
            0 => quotas.insert(entity, value),
            _ => quotas.remove(&entity),
        };
        Ok(())
    }

    /// In a snapshot, the registration also says whether the broker is fenced.
    fn register_broker(&mut self, fields: &mut Fields<'_>, version: u32) -> Result<(), String> {
        let broker = broker(fields)?;
        // Whether it migrates from ZooKeeper; its incarnation and its epoch.
        fields.bytes(u32::from(version >= 2) + 16 + 8, WHAT)?;
        // The endpoints have two texts, the features one. Each has two short numbers too.
        for texts in [2, 1] {
            for _ in 0..fields.compact(WHAT)? {
                (0..texts).try_for_each(|_| fields.compact_text(WHAT).map(drop))?;
                fields.int(WHAT)?;
                fields.tags()?;
            }
        }
        let _rack = fields.compact_text(WHAT)?;
        let [is_fenced] = fields.take(WHAT)?;
        self.set_fenced(broker, is_fenced != 0);
        Ok(())
    }

    fn change_registration(&mut self, fields: &mut Fields<'_>) -> Result<(), String> {
        let broker = broker(fields)?;
        let _epoch = fields.long(WHAT)?;
        for (_, mut value) in fields.tagged()?.into_iter().filter(|(tag, _)| *tag == 0) {
            // `BrokerRegistrationFencingChange`: 1 fences, -1 unfences.
            match value.take(WHAT).map(i8::from_be_bytes)? {
                0 => {}
                change => self.set_fenced(broker, change > 0),
            }
        }
        Ok(())
    }

    fn set_fenced(&mut self, broker: BrokerId, is_fenced: bool) {
        if is_fenced {
            self.unfenced.remove(&broker);
        } else {
            self.unfenced.insert(broker);
        }
    }
}

impl Topic {
    fn note_leaving(&mut self, index: i32, brokers: Vec<BrokerId>) {
        match brokers.is_empty() {
            true => self.leaving.remove(&index),
            false => self.leaving.insert(index, brokers),
        };
    }
}

fn text(fields: &mut Fields<'_>) -> Result<String, String> {
    fields.compact_text(WHAT).map(|bytes| String::from_utf8_lossy(bytes).into_owned())
}

fn nullable_text(fields: &mut Fields<'_>) -> Result<Option<String>, String> {
    let Some(length) = fields.varint(WHAT)?.checked_sub(1) else { return Ok(None) };
    Ok(Some(String::from_utf8_lossy(fields.bytes(length, WHAT)?).into_owned()))
}

fn broker(fields: &mut Fields<'_>) -> Result<BrokerId, String> {
    fields.int(WHAT).map(BrokerId)
}

fn brokers(fields: &mut Fields<'_>) -> Result<Vec<BrokerId>, String> {
    (0..fields.compact(WHAT)?).map(|_| broker(fields)).collect()
}

fn leader(id: i32) -> Option<BrokerId> {
    (id >= 0).then_some(BrokerId(id))
}
