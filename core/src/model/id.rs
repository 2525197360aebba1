//! Names and numbers of nodes, roles, runs (a run is one JVM process, from its start to its exit) and sessions. Each
//! kind of number has its own type, because code that mixes up two ids would otherwise compile, and the resulting
//! configuration would look correct.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

/// The name of a node as written in the configuration, e.g. `kafkanode1`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
pub struct NodeName(String);

impl NodeName {
    /// Accepts any text, because the configuration has already validated the name.
    pub fn new(name: impl Into<String>) -> NodeName {
        NodeName(name.into())
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

/// ZooKeeper's `myid`: 1 to 255, according to its administrator's guide.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MyId(pub u8);

/// Kafka's `broker.id`: 0 or more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BrokerId(pub i32);

/// Kafka's `directory.id`. In a dynamic quorum a voter is the pair of a node id and the id of the directory with its
/// metadata log, so a controller that has lost its disk is another voter.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectoryId(pub [u8; 16]);

impl DirectoryId {
    /// A UUID of version 4, which is none of those that Kafka reserves. Its text does not begin with `-`, which Kafka's
    /// tools would take for an option.
    pub fn from_random(mut bytes: [u8; 16]) -> DirectoryId {
        (bytes[0], bytes[6], bytes[8]) = (bytes[0] & 0x7f, bytes[6] & 0x0f | 0x40, bytes[8] & 0x3f | 0x80);
        DirectoryId(bytes)
    }

    pub fn parse(text: &str) -> Option<DirectoryId> {
        URL_SAFE_NO_PAD.decode(text.trim()).ok()?.try_into().ok().map(DirectoryId)
    }
}

impl fmt::Display for DirectoryId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.0))
    }
}

/// Identifies one registration of a broker in the cluster: its ZooKeeper session, as in `ephemeralOwner`, or in KRaft
/// the epoch that the controller assigned to the broker. Neither is ever reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct SessionId(pub i64);

impl SessionId {
    /// Number of sessions that are stored for a run, in memory and on disk. A broker may have two at the same time:
    /// `AclAuthorizer` opens its own in addition to the one that registers the broker (Kafka 2.6 to 3.9). Both may just
    /// have been replaced by new ones.
    pub const KEPT: usize = 4;

    /// Moves or adds this session to the end of the `sessions` of a run. If there are too many, the oldest is removed.
    pub fn put_last(self, sessions: &mut Vec<SessionId>) {
        sessions.retain(|session| *session != self);
        sessions.push(self);
        let surplus = sessions.len().saturating_sub(SessionId::KEPT);
        sessions.drain(..surplus);
    }

    /// The name of the registration in a sentence. `quorum` is the kind of quorum that the broker uses.
    pub fn named(self, quorum: Role) -> String {
        if quorum == Role::Controller {
            format!("registration (broker epoch {})", self.0)
        } else {
            format!("ZooKeeper session {self}")
        }
    }
}

/// Identifies one run of a JVM. Every event about a process has it, so that late events of an old run are not
/// attributed to the current one.
///
/// The runtime derives the first id from the wall clock, so ids are unique on a node even if the supervisor restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RunId(pub u64);

impl RunId {
    pub fn next(self) -> RunId {
        RunId(self.0.wrapping_add(1))
    }
}

/// A fact about a run that is stored in its record on disk, in addition to its process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunFact {
    /// The broker uses this ZooKeeper session. It becomes the last of the stored sessions.
    Session(SessionId),
    /// The service was ready once, so it responds to SIGTERM with a clean stop.
    Served,
    /// kafka-node is about to tell the controllers that the broker shuts down. From then on they keep the broker out of
    /// every ISR, until a new process registers (`BrokerRegistrationInControlledShutdownChange`, Kafka 3.9 and 4.3.1).
    ShutdownAnnounced,
    /// The run has passed its watch under load in a rolling restart, which can end before `[reboot] settle`.
    PassedWatch,
}

/// The kind of a service. A node has a quorum member, which is a ZooKeeper server or a controller, and a broker. A
/// controller may share the broker's JVM. A node has both quorum members only while its cluster migrates from ZooKeeper
/// to KRaft.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    ZooKeeper,
    /// A KRaft controller. Controllers replace ZooKeeper: they store the state of the cluster.
    Controller,
    Kafka,
}

impl Role {
    /// In start order. Services stop in the reverse order.
    pub const ALL: [Role; 3] = [Role::ZooKeeper, Role::Controller, Role::Kafka];

    /// The name for use in a sentence.
    pub fn name(self) -> &'static str {
        match self {
            Role::ZooKeeper => "ZooKeeper",
            Role::Controller => "the controller",
            Role::Kafka => "Kafka",
        }
    }
}

words! {
    Role { ZooKeeper => "zookeeper", Controller => "controller", Kafka => "kafka", }
}

/// The roles of a node, or of one JVM: at least one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Roles {
    pub zookeeper: bool,
    pub controller: bool,
    pub kafka: bool,
}

impl Roles {
    pub const BOTH: Roles = Roles { zookeeper: true, controller: false, kafka: true };
    /// A broker and a controller in one JVM.
    pub const COMBINED: Roles = Roles { zookeeper: false, controller: true, kafka: true };

    pub fn has(self, role: Role) -> bool {
        match role {
            Role::ZooKeeper => self.zookeeper,
            Role::Controller => self.controller,
            Role::Kafka => self.kafka,
        }
    }

    /// The roles in the order of [`Role::ALL`].
    pub fn iter(self) -> impl Iterator<Item = Role> {
        Role::ALL.into_iter().filter(move |role| self.has(*role))
    }

    pub fn only(role: Role) -> Roles {
        Roles { zookeeper: role == Role::ZooKeeper, controller: role == Role::Controller, kafka: role == Role::Kafka }
    }

    /// The role after which a JVM with these roles is named, in events, files and messages: the one that starts last.
    pub fn name(self) -> Role {
        Role::ALL.into_iter().rfind(|role| self.has(*role)).unwrap_or(Role::Kafka)
    }

    pub fn without(self, role: Role) -> Roles {
        let keeps = |kept: Role| self.has(kept) && kept != role;
        Roles { zookeeper: keeps(Role::ZooKeeper), controller: keeps(Role::Controller), kafka: keeps(Role::Kafka) }
    }

    /// Whether the node has a quorum member: a ZooKeeper server or a controller.
    pub fn member(self) -> bool {
        self.zookeeper || self.controller
    }
}

macro_rules! display {
    ($($type:ty, $format:literal, $field:tt;)*) => {$(
        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, $format, self.$field)
            }
        }
    )*};
}

display! {
    MyId, "{}", 0;
    BrokerId, "{}", 0;
    SessionId, "0x{:x}", 0;
    RunId, "{:x}", 0;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_directory_id_is_written_as_kafka_does() {
        assert_eq!(DirectoryId::parse("MkU3OEVBNTcwNTJENDM2Qg"), Some(DirectoryId(*b"2E78EA57052D436B")));
        assert_eq!(DirectoryId([0xff; 16]).to_string(), "_____________________w");
        assert_eq!((DirectoryId::parse(""), DirectoryId::parse("MkU3")), (None, None));
        assert!((0..=255).all(|byte| !DirectoryId::from_random([byte; 16]).to_string().starts_with('-')));
    }
}
