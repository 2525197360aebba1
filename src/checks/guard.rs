//! The guards: the only findings that hold back the start of a service (ADR 1).
//!
//! A guard needs proof that the start would lose data, run with a known password, or cannot succeed; anything less is a
//! warning. It holds back one service, the supervisor looks again every second, and an operator can override it.
//! `docs/reference/codes.md` has the table of this file.

use std::path::Path;

use crate::model::{Role, WaitReason};

use super::{Finding, Weight};

/// Why a start is pointless or harmful.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Proof {
    CannotStart(&'static str),
    LosesData(&'static str),
    OpensAccess(&'static str),
}

/// How an operator starts the service although the cause remains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Override {
    /// The file [`Guard::ignore_file`] turns the guard into a warning.
    Ignore,
    /// Steps of its own, which the finding's remedy must name too.
    By(&'static str),
}

macro_rules! guards {
    ($($name:ident: $code:literal, $weight:ident, $proof:expr, $override:expr;)*) => {
        /// A reason to hold back a start.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Guard {
            $($name,)*
        }

        impl Guard {
            pub const ALL: &[Guard] = &[$(Guard::$name,)*];

            const fn row(self) -> (&'static str, Weight, Proof, Override) {
                use self::{Override::*, Proof::*};
                match self {
                    $(Guard::$name => ($code, Weight::$weight, $proof, $override),)*
                }
            }
        }
    };
}

// The weight is `Wait` if the cause usually passes without an operator.
guards! {
    PathColon: "path-colon", Refuse,
        CannotStart("Java reads a colon as the end of a path"), Ignore;
    SecretUnreadable: "secret-unreadable", Wait,
        CannotStart("a property of the service has no value without its file"),
        By("remove the property or write its value into the configuration, and reload");
    ReferenceUnresolved: "reference-unresolved", Wait,
        OpensAccess("a secret refers to a provider, variable, file or key that is not there, so Kafka would admit clients by that text, or exit"),
        Ignore;
    ProgramsGone: "programs-gone", Refuse,
        CannotStart("the JVM's Java or jars are gone, or other jars beside them or in their place would change its release"),
        By("leave the jars of one release; `systemctl reload kafka-node` accepts another one");
    AddressNotUp: "address-not-up", Wait,
        CannotStart("the kernel refuses to bind the address"), Ignore;
    AddressUnresolved: "address-unresolved", Wait,
        CannotStart("the resolver, which Java uses too, has no address for the name to bind"), Ignore;
    PortHeld: "port-held", Refuse,
        CannotStart("another process listens on the port"), Ignore;
    EarlierRun: "port-earlier-run", Wait,
        CannotStart("a JVM of the same service listens on the port"), By("`kill` that JVM");
    Unmounted: "directory-unmounted", Wait,
        LosesData("the service would run without the data on the disk"),
        By("remove the mount from `/etc/fstab`, and the file `mounts` that `check` names");
    Temporary: "directory-temporary", Refuse,
        LosesData("the system deletes files there"), By("set `[paths] allow_temporary`, and reload");
    Missing: "directory-missing", Refuse,
        LosesData("the service would run without its data"), By("create the directory");
    NotADirectory: "directory-other", Refuse,
        CannotStart("the path cannot hold files"), By("configure another directory, and reload");
    Denied: "directory-denied", Refuse,
        CannotStart("the kernel denies the service's user the directory"), Ignore;
    Failed: "directory-failed", Refuse,
        CannotStart("the kernel cannot read or write the directory"), By("configure another directory, and reload");
    Slow: "directory-slow", Wait,
        CannotStart("the JVM would block on the same disk"), By("configure another directory, and reload");
    Unanswered: "look-unanswered", Wait,
        CannotStart("the JVM would block on the same disk"), By("configure another directory, and reload");
    Foreign: "directory-foreign", Refuse,
        CannotStart("the kernel denies the service's user a file that every start opens"), Ignore;
    Stray: "directory-stray", Refuse,
        CannotStart("Kafka exits at a directory that is no partition"), Ignore;
    CheckpointDamaged: "directory-checkpoint-damaged", Refuse,
        CannotStart("Kafka gives up a log directory whose checkpoint it cannot parse"), Ignore;
    OnlyCopy: "directory-only-copy", Refuse,
        LosesData("no other broker is known to have the partitions, and Kafka would create them again, empty"),
        By("rename the removed directory");
    IdentityUnreadable: "identity-unreadable", Refuse,
        CannotStart("the service reads the same file"), Ignore;
    IdentityDamaged: "identity-damaged", Refuse,
        CannotStart("Kafka exits without the missing line"), By("move the file away");
    IdentityMyid: "identity-myid", Refuse,
        LosesData("the server would vote as another one"), By("write this node's `id` into `myid`");
    IdentityBroker: "identity-broker", Refuse,
        CannotStart("Kafka exits at another id"), By("configure another directory, and reload");
    IdentityCluster: "identity-cluster", Refuse,
        CannotStart("Kafka exits at another cluster id"), By("configure another directory, and reload");
    IdentityKraft: "identity-kraft", Refuse,
        CannotStart("Kafka exits at a directory of the other mode"), By("configure another directory, and reload");
    LogEmpty: "zookeeper-log-empty", Refuse,
        CannotStart("ZooKeeper exits at a transaction log without a header"), Ignore;
    EpochDamaged: "zookeeper-epoch-damaged", Refuse,
        CannotStart("ZooKeeper exits at an epoch that is no number"), Ignore;
    DataHollow: "zookeeper-data-hollow", Refuse,
        LosesData("ZooKeeper would skip the snapshot, and serve without its znodes"), Ignore;
    LogsGone: "zookeeper-logs-gone", Refuse,
        LosesData("ZooKeeper would vote without the changes since its last snapshot"),
        By("create `version-2` in `dataLogDir`");
    ControllerDataGone: "controller-data-gone", Refuse,
        LosesData("the controller would vote without the metadata that it has acknowledged"),
        By("remove the file that the message names");
    MetadataElsewhere: "metadata-log-moved", Refuse,
        LosesData("without its log the controller could begin an empty cluster, and Kafka exits if another log directory has it"),
        By("[move the log](kraft.md#move-the-metadata-log), or give it up while the others have a leader");
    ControllerMoved: "controller-moved", Refuse,
        LosesData("the controller would get another id, and form a second quorum"),
        By("move away what the message names, which gives up this node's metadata");
    QuorumChanged: "quorum-changed", Refuse,
        LosesData("the old members and the new ones could each elect a leader"),
        By("remove the file that the message names");
    QuorumStatic: "quorum-static", Wait,
        LosesData("the others would count the vote of a controller that has no data and does not know of that vote"),
        By("set `[controller] quorum = \"static\"`, and reload");
    MemberEmpty: "quorum-member-empty", Wait,
        LosesData("a member without data also votes for one that missed the last changes"),
        By("[`start-empty`](lost-data.md#a-quorum-member-without-data)");
    ReplicasLost: "replicas-lost", Wait,
        LosesData("Kafka could elect the broker without its records, and the other replicas would truncate theirs"),
        Ignore;
    BrakeAwaited: "brake-awaited", Wait,
        CannotStart("waiting producers would fill the released reserve within seconds"), Ignore;
    RecoveryNoRoom: "recovery-no-room", Wait,
        LosesData("Kafka 4.0.0 to 4.4.0 empty each segment whose log recovery cannot write to the disk"), Ignore;
    MetadataOlder: "metadata-older", Refuse,
        LosesData("the broker would drop its newer copy of the metadata, and give up the younger topics"),
        By("replace the broker's `__cluster_metadata-0`, as the message says");
    ControllerOlder: "controller-older", Refuse,
        LosesData("the controller would lead without changes that a broker has seen committed"),
        By("[`start-empty`](lost-data.md#older-metadata)");
}

/// Makes a [`Finding`] hold back its service. Only [`Guard::holds`] creates one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hold {
    guard: Guard,
    reason: WaitReason,
}

impl Guard {
    pub const fn code(self) -> &'static str {
        self.row().0
    }

    pub const fn proof(self) -> Proof {
        self.row().2
    }

    pub const fn way_out(self) -> Override {
        self.row().3
    }

    /// The finding that holds back the start of `role`, and of no other service.
    pub fn holds(self, role: Role, text: impl Into<String>, remedy: impl Into<String>) -> Finding {
        let finding = Finding::new(self.row().1, self.code(), text, remedy);
        let reason = WaitReason::Finding { text: format!("{}; help: {}", finding.text, finding.remedy) };
        Finding { role: Some(role), hold: Some(Hold { guard: self, reason }), ..finding }
    }

    /// The name of the file in `runtime_dir` that overrides this guard, if a file does.
    pub fn ignore_file(self) -> Option<String> {
        (self.way_out() == Override::Ignore).then(|| format!("ignore-{}", self.code()))
    }
}

impl Finding {
    /// The guard, if the finding holds back its service.
    pub fn guard(&self) -> Option<Guard> {
        self.hold.as_ref().map(|hold| hold.guard)
    }

    /// What the supervisor reports while the finding holds back its service.
    pub fn wait(&self) -> Option<&WaitReason> {
        self.hold.as_ref().map(|hold| &hold.reason)
    }

    /// Gives a guard's finding a reason with a code of its own.
    pub(crate) fn waits_for(self, reason: WaitReason) -> Finding {
        Finding { hold: self.guard().map(|guard| Hold { guard, reason }), ..self }
    }

    /// Lets the service start.
    pub(super) fn release(&mut self, weight: Weight) {
        (self.weight, self.hold) = (weight, None);
    }
}

/// Turns the findings of the `ignored` guards into warnings.
pub(crate) fn ignore(ignored: &[Guard], findings: &mut [Finding]) {
    for finding in findings {
        let Some(file) = finding.guard().filter(|it| ignored.contains(it)).and_then(Guard::ignore_file) else {
            continue;
        };
        finding.release(Weight::Warn);
        finding.text += &format!("; the file {file} overrides this check");
    }
}

/// Adds to each remedy the file that overrides its guard. That is advice for a start, not for a refused edit.
pub fn name_overrides(runtime_dir: &Path, findings: &mut [Finding]) {
    for Finding { hold, remedy, .. } in findings {
        let Some(Hold { guard, reason }) = hold else { continue };
        let Some(file) = guard.ignore_file() else { continue };
        let advice = format!("; to start anyway: touch {}", runtime_dir.join(file).display());
        if let WaitReason::Finding { text } | WaitReason::Directory { what: text, .. } = reason {
            text.push_str(&advice);
        }
        remedy.push_str(&advice);
    }
}
