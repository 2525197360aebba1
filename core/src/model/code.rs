//! The stable code of a warning. `docs/reference/codes.md` has a line for each.

use std::fmt;

use serde::{Deserialize, Serialize};

macro_rules! codes {
    ($($(#[$about:meta])* $name:ident = $text:literal,)*) => {
        /// Each code that a decision reads has a variant. In JSON it is its text.
        #[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        #[serde(from = "String", into = "String")]
        pub enum Code {
            $($(#[$about])* $name,)*
            /// It is only shown, such as that of a known log line, or one from a node with the next release.
            Other(String),
        }

        impl Code {
            pub const NAMED: &[Code] = &[$(Code::$name),*];

            pub fn as_str(&self) -> &str {
                match self {
                    $(Code::$name => $text,)*
                    Code::Other(text) => text,
                }
            }
        }

        impl From<&str> for Code {
            /// The text may come from another node, so it loses its control characters.
            fn from(text: &str) -> Code {
                match text {
                    $($text => Code::$name,)*
                    _ => Code::Other(text.replace(char::is_control, "?")),
                }
            }
        }
    };
}

codes! {
    // Shortages.
    DiskFills = "disk-fills",
    DiskFull = "disk-full",
    DiskInodes = "disk-inodes",
    ReserveReleased = "reserve-released",
    /// It is about the whole cluster, so several nodes may report it.
    BrakeOn = "brake-on",
    BrakeLeaks = "brake-leaks",
    /// The brake is needed, but is switched off or cannot be set.
    BrakeUnused = "brake-unused",
    WriteError = "write-error",
    HeapFull = "heap-full",
    /// A JVM runs, but would not start again.
    RestartFails = "restart-fails",
    /// The files have an edit that deletes records, and the broker does not get it.
    RetentionKept = "retention-kept",
    /// The controller keeps `User:ANONYMOUS` as a super user.
    ControllerOpen = "controller-open",
    DiskSlow = "disk-slow",
    CpuStarved = "cpu-starved",
    Swapping = "swapping",
    LongCollections = "long-collections",
    PacketLoss = "packet-loss",
    /// No node publishes it. It stands for a slowdown that all brokers have.
    ClusterOverloaded = "cluster-overloaded",
    /// Nor this one: partitions are below `min.insync.replicas`.
    WritesRefused = "writes-refused",

    // Reasons to wait.
    BackupFailed = "backup-failed",
    BehindInSync = "behind-in-sync",
    ControllerSilent = "controller-silent",
    DiskStalled = "disk-stalled",
    FormerSettings = "former-settings",
    Gate = "gate",
    InSyncUnread = "in-sync-unread",
    LockHeld = "lock-held",
    LogDirectory = "log-directory",
    ProgramsGone = "programs-gone",
    Quorum = "quorum",
    QuorumSeparate = "quorum-separate",
    ReplicasLost = "replicas-lost",
    ResumeAwaited = "resume-awaited",
    TakenOut = "taken-out",
    WatchdogOff = "watchdog-off",
    WorkStopped = "work-stopped",
    ZooKeeperSilent = "zookeeper-silent",

    // What a read of the cluster finds.
    BrokersMissing = "brokers-missing",
    BatchSplit = "batch-split",
    ClusterStop = "power-down",
    ConfigurationsDiffer = "configurations-differ",
    DocumentDamaged = "document-damaged",
    LockTaken = "lock-taken",
    MembersNotServing = "members-not-serving",
    NodeUnwell = "node-unwell",
    NodesAbsent = "nodes-absent",
    NotKnown = "not-known",
    NotTakenOver = "not-taken-over",
    Offline = "offline",
    UnderReplicated = "under-replicated",
    /// Of all that is not known.
    Unread = "view-unread",
}

impl Code {
    /// What slows clients now. The other shortages are about what will run out.
    pub const SLOWDOWNS: [Code; 5] =
        [Code::DiskSlow, Code::CpuStarved, Code::Swapping, Code::LongCollections, Code::PacketLoss];

    pub fn is_slowdown(&self) -> bool {
        Code::SLOWDOWNS.contains(self)
    }

    /// Whether a node that waits for this is not healthy, although it is ready and in sync.
    pub fn is_fault(&self) -> bool {
        matches!(self, Code::DiskStalled | Code::QuorumSeparate)
    }
}

impl Default for Code {
    fn default() -> Code {
        Code::Other(String::new())
    }
}

impl fmt::Display for Code {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl From<String> for Code {
    fn from(text: String) -> Code {
        Code::from(text.as_str())
    }
}

impl From<Code> for String {
    fn from(code: Code) -> String {
        code.as_str().to_owned()
    }
}
