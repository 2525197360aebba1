//! A schedule: a cluster, and the steps that load and damage it.

use kafka_node_core::config::{Config, read};
use kafka_node_core::model::{GIB, MIB, RollVerb};
use kafka_node_core::space::quota_requests::Entity;

use crate::clock::{MIN, Time};
use crate::{name, percent};

#[derive(Clone, Debug)]
pub struct Schedule {
    pub cluster: Cluster,
    pub steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Kafka 2.6.
    ZooKeeper,
    /// Kafka 3.9 with KRaft.
    Kraft3,
    /// Kafka 4, which has eligible leader replicas.
    Kraft4,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kind {
    pub release: Release,
    pub is_combined: bool,
    pub is_dynamic: bool,
}

impl Kind {
    pub const ALL: [Kind; 9] = [
        Kind::separate(Release::ZooKeeper),
        Kind::separate(Release::Kraft3),
        Kind::separate(Release::Kraft4),
        Kind::combined(Release::Kraft3),
        Kind::combined(Release::Kraft4),
        Kind::separate(Release::Kraft3).dynamic(),
        Kind::separate(Release::Kraft4).dynamic(),
        Kind::combined(Release::Kraft3).dynamic(),
        Kind::combined(Release::Kraft4).dynamic(),
    ];

    /// ZooKeeper, separate controllers, and the cluster that `kafka-node init` makes.
    pub const MAIN: [Kind; 3] = [Kind::ALL[0], Kind::ALL[1], Kind::ALL[8]];

    /// One of [`Kind::MAIN`]. The seed 0 has the last one, on which most was measured.
    pub fn of_seed(seed: u64) -> Kind {
        Kind::MAIN[((seed % 3 + 2) % 3) as usize]
    }

    /// The kinds for a test that repeats itself in each. With the smallest share of schedules it has one of each release.
    pub fn tried() -> impl Iterator<Item = Kind> {
        let kinds: &[Kind] = if percent() > 1 { &Kind::ALL } else { &Kind::MAIN };
        kinds.iter().copied()
    }

    pub const fn separate(release: Release) -> Kind {
        Kind { release, is_combined: false, is_dynamic: false }
    }

    pub const fn combined(release: Release) -> Kind {
        Kind { release, is_combined: true, is_dynamic: false }
    }

    pub const fn dynamic(self) -> Kind {
        Kind { is_dynamic: true, ..self }
    }

    pub fn is_kraft(self) -> bool {
        self.release != Release::ZooKeeper
    }
}

#[derive(Clone, Debug)]
pub struct Cluster {
    pub kind: Kind,
    /// Each node has a broker.
    pub nodes: usize,
    /// This many of the first nodes have a quorum member.
    pub voters: usize,
    /// The log directories of each broker. Each has a disk of its own.
    pub directories: usize,
    pub disk_size: u64,
    /// Bytes a second that a sound disk writes, and that a follower fetches of one partition.
    pub disk_speed: u64,
    pub fetch_speed: u64,
    /// `log.retention.check.interval.ms` and `log.segment.delete.delay.ms`.
    pub retention_check: Time,
    pub delete_delay: Time,
    pub record_size: u64,
    /// A supervisor whose broker waits tells other nodes nothing.
    pub is_secured: bool,
    /// Further lines of each node's configuration.
    pub settings: &'static str,
    pub partitions: Vec<NewPartition>,
}

/// Its index counts all partitions of the cluster, and decides its log directory.
#[derive(Clone, Debug)]
pub struct NewPartition {
    pub topic: &'static str,
    pub replicas: Vec<usize>,
    pub min_in_sync: usize,
    pub elects_unclean: bool,
    /// Each record is synced before it is acknowledged.
    pub syncs: bool,
    pub retention: Retention,
}

/// `segment.bytes`, `retention.bytes` and `retention.ms`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub segment: u64,
    pub bytes: Option<u64>,
    pub time: Option<Time>,
}

/// A producer.
#[derive(Clone, Debug)]
pub struct Client {
    /// Its user and its client id.
    pub name: String,
    pub library: Library,
    /// `None` for all topics.
    pub topic: Option<&'static str>,
    /// Bytes a second, to all partitions together.
    pub rate: u64,
    /// `buffer.memory`.
    pub buffer: u64,
    /// Its work ends after this many bytes.
    pub total: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Library {
    /// Keeps each pause, however long.
    Java,
    /// Connects again after a minute.
    Librdkafka,
    /// Has no client id, so no default quota.
    Nameless,
}

/// The first number of a step is the index of its node. Steps about a disk mean that of the first log directory.
#[derive(Clone, Debug)]
pub enum Step {
    Pass(Time),
    /// No fault happens until the cluster is healthy.
    Heal,
    /// All disks get sound, all quirks end, and all nodes start that are not dead.
    Repair,

    CreatePartition(NewPartition),
    /// The topic has these many bytes, which were written in that time.
    Preload(&'static str, u64, Time),
    SetRetention(&'static str, Retention),
    Produce(Client),
    /// An operator sets a quota for a user, a client id, or both.
    SetQuota(Entity, f64),

    /// Other files leave these many bytes on the disk, for the reserve and for new records.
    Leave(usize, u64),
    Disk(usize, Condition),
    /// The broker's other files have these many dirty bytes.
    Dirty(usize, u64),
    /// Copies all disks of all machines.
    Snapshot,
    /// The node, which is down, loses data.
    Damage(usize, Damage),

    /// The node stops, and starts again after this time.
    Down(usize, Halt, Time),
    /// The node, which is down, never returns.
    Dies(usize),
    /// For this long, a network partition separates the machine from the other nodes and from all clients.
    CutOff(usize, Time),
    KillBroker(usize),
    /// The broker gets SIGSTOP, or SIGCONT.
    Freeze(usize),
    Thaw(usize),
    KillSupervisor(usize),
    /// The next start of the broker takes this long to open its logs.
    SlowRecovery(usize, Time),
    /// The broker fetches nothing for this long, so its leaders drop it from the in-sync replicas.
    Lags(usize, Time),
    /// For this long, kafka-node on the node sees something else than the quorum that the JVMs have.
    Sees(usize, Sight, Time),
    /// For this long, the quorum may lose its leader between any two looks.
    Elections(Time),
    Quirk(usize, Quirk),
    /// From now on the machine is slow.
    Slow(usize, Slowness),
    /// A package replaces Java or the jars.
    Update {
        node: usize,
        breaks: bool,
    },

    /// `kafka-node stop`.
    Stop(usize),
    /// `kafka-node stop --cluster`.
    StopCluster,
    /// `systemctl reboot`.
    Reboot(usize),
    /// `systemctl reload kafka-node`.
    Reload(usize),
    Roll(RollVerb),
    /// The same with `--together`.
    RollTogether(RollVerb, usize),
    WatchdogOff(usize),
    WatchdogOn(usize),
    /// The operator runs `recover` on the node at once, and gives up these nodes although they may return.
    Recover(usize, Vec<usize>),
    Backup(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Sound,
    Slow,
    /// A cloud's volume without credits. It saves up enough while the broker is down to pass every trial.
    SlowUnderLoad,
    /// It is slow while another broker is out.
    Weak,
    Stalled,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slowness {
    /// The round trip to any other machine, also for a new connection.
    Late(Time),
    /// Its JVMs, its supervisor and the child processes get too little processor time.
    Starved,
}

/// Something that hinders only kafka-node.
#[derive(Clone, Copy, Debug)]
pub enum Quirk {
    /// This percentage of the replies from the cluster and of the trials is lost or late.
    BadReplies(u64),
    /// This percentage of the brake's requests fails, perhaps halfway.
    FailingRequests(u64),
    /// Its presence is no longer replaced.
    OldPresence,
    Skew {
        millis: i64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sight {
    /// A controller that is cut off from the others, and does not resign. It has no later change.
    LoneLeader,
    UnreadableLoneLeader,
    /// The leader responds, but does not send the metadata in time.
    Unreadable,
    Denied,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Halt {
    Clean,
    /// All processes are killed.
    Crash,
    PowerCut,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    Empty(Disks),
    /// Returns to the last snapshot.
    Restore(Disks),
    /// The directory of the partition with this index is deleted.
    Delete(usize),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disks {
    /// The log directory with this index.
    One(usize),
    /// All log directories.
    Data,
    /// The directory of the quorum member.
    Member,
    DataAndMember,
    /// With `state_dir`.
    Machine,
}

impl Cluster {
    /// Each node has a quorum member. The disks are large and fast, and Kafka has its defaults.
    pub fn new(kind: Kind, nodes: usize) -> Cluster {
        Cluster {
            kind,
            nodes,
            voters: nodes,
            directories: 1,
            disk_size: 1000 * GIB,
            disk_speed: 200 * MIB,
            fetch_speed: 400 * MIB,
            retention_check: 5 * MIN,
            delete_delay: MIN,
            record_size: 100 * 1024,
            is_secured: false,
            settings: "",
            partitions: Vec::new(),
        }
    }

    /// Adds a topic of which each broker leads one partition. `edit` changes the settings of each.
    pub fn with_topic(mut self, topic: &'static str, copies: usize, edit: impl Fn(&mut NewPartition)) -> Cluster {
        for first in 0..self.nodes {
            let mut partition =
                NewPartition::new(topic, &Vec::from_iter((first..first + copies).map(|it| it % self.nodes)));
            edit(&mut partition);
            self.partitions.push(partition);
        }
        self
    }

    pub fn config(&self, node: usize) -> Config {
        let Kind { is_combined, is_dynamic, .. } = self.kind;
        let mut text =
            format!("kafka.log_dirs = {:?}\n{}\n", Vec::from_iter((0..self.directories).map(path)), self.settings);
        if self.kind.is_kraft() {
            let quorum = if is_dynamic { "dynamic" } else { "static" };
            text += &format!(
                "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller.combined = {is_combined}\ncontroller.quorum = '{quorum}'\n"
            );
        }
        let member = if self.kind.is_kraft() { ", 'controller'" } else { ", 'zookeeper'" };
        for other in 0..self.nodes {
            let member = if other < self.voters { member } else { "" };
            text += &format!("[[node]]\nname = '{}'\nid = {}\nroles = ['kafka'{member}]\n", name(other), other + 1);
        }
        read(&[("a".to_owned(), text)], Some(name(node).as_str()), &[]).expect("a configuration")
    }
}

impl NewPartition {
    /// With three replicas, two must be in sync.
    pub fn new(topic: &'static str, replicas: &[usize]) -> NewPartition {
        NewPartition {
            topic,
            replicas: replicas.to_vec(),
            min_in_sync: if replicas.len() >= 3 { 2 } else { 1 },
            elects_unclean: false,
            syncs: false,
            retention: Retention::NONE,
        }
    }
}

impl Retention {
    pub const NONE: Retention = Retention { segment: GIB, bytes: None, time: None };
}

impl Client {
    /// With the default buffer, unless that holds less than four seconds of its records.
    pub fn java(name: &str, topic: &'static str, rate: u64) -> Client {
        let buffer = (32 * MIB).max(4 * rate);
        Client { name: name.to_owned(), library: Library::Java, topic: Some(topic), rate, buffer, total: None }
    }
}

/// Of the log directory with this index.
pub fn path(directory: usize) -> String {
    format!("/data{directory}")
}
