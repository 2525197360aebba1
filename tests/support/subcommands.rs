//! Which subcommands write, and where each of those meets the cluster with a past (`tests/kafka/cluster/long/past.rs`).
//!
//! `tests/functions` fails if the program has a subcommand that is not here. A test with that cluster fails unless it
//! has run all subcommands of its [`Meeting`], each followed by a restart of all brokers and the census.

/// The tests in which a subcommand meets the past.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Meeting {
    /// `past/tour.rs`, with each release.
    Tour,
    /// The same, where the cluster is secured.
    SecuredTour,
    /// `past/upgrades.rs`.
    Upgrade,
    /// `takeover.rs`.
    Takeover,
    /// `full_disks.rs`.
    FullDisk,
}

pub const WRITING: [(Meeting, &[&str]); 5] = [
    (
        Meeting::Tour,
        &[
            "actions act",
            "actions report",
            "apply",
            "apply abort",
            "apply balance",
            "apply pause",
            "apply replication-factor",
            "apply reset",
            "apply resume",
            "backup",
            "key adopt",
            "key create",
            "lock release",
            "lock reset",
            "recover",
            "roll abort",
            "roll pause",
            "roll reboot",
            "roll reload",
            "roll reset",
            "roll restart",
            "roll resume",
            "stop",
            "sweep",
            "upgrade reset",
            "verify",
            "warm",
            "watchdog off",
            "watchdog on",
        ],
    ),
    (
        Meeting::SecuredTour,
        &[
            "cert client",
            "cert create",
            "cert import",
            "cert new-authority",
            "cert passwords",
            "cert renew",
            "cert trust",
            "cert withdraw",
        ],
    ),
    (Meeting::Upgrade, &["upgrade", "upgrade abort", "upgrade pause", "upgrade resume"]),
    (Meeting::Takeover, &["takeover"]),
    (Meeting::FullDisk, &["disks rescue"]),
];

/// Subcommands that write, but that no test gives to that cluster, each with the reason.
pub const NOT_GIVEN: [(&[&str], &str); 5] = [
    (
        &["run", "child", "probe-disks", "write-back"],
        "the supervisor and its children, which run in each of those tests",
    ),
    (&["lift-limits"], "`past/leave.rs` runs it, but its census follows no restart, because kafka-node is gone"),
    (&["init", "try", "try-node"], "they make a new cluster"),
    (&["setup", "setup-directories", "setup-unit"], "they change the machine and not the cluster; see the test bed"),
    (&["reboot"], "it reboots the machine, and writes only the lock, as `roll restart` does; see the test bed"),
];

/// These change no data, setting or document that outlasts them. Some write a file that the operator names.
pub const READING: &[&str] = &[
    "actions",
    "apply preview",
    "apply status",
    "can-reboot",
    "cert",
    "cert show",
    "check",
    "disks",
    "history",
    "import",
    "key",
    "lock",
    "lock show",
    "logs",
    "open-jars",
    "plan",
    "reload",
    "restart",
    "roll",
    "roll status",
    "start",
    "status",
    "support",
    "timeline",
    "upgrade status",
    "watchdog",
    "watchdog status",
    "why",
];
