//! Why `kafka-node apply` or `upgrade` refuses: a sentence for people, and a code for scripts and for decisions.
//! `docs/reference/codes.md` has a row for each code.

use std::fmt;

use serde::Serialize;

macro_rules! codes {
    ($($name:ident: $code:literal,)*) => {
        /// The codes that no finding of `kafka-node check` has.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ObjectionCode {
            $($name,)*
        }

        impl ObjectionCode {
            pub const ALL: &[ObjectionCode] = &[$(ObjectionCode::$name,)*];

            pub const fn as_str(self) -> &'static str {
                match self {
                    $(ObjectionCode::$name => $code,)*
                }
            }
        }
    };
}

codes! {
    // Other work, and orders.
    ChangeInProgress: "change-in-progress",
    UpgradeInProgress: "upgrade-in-progress",
    RollInProgress: "roll-in-progress",
    JobUnfinished: "job-unfinished",
    ChangeAborted: "change-aborted",
    OtherCommand: "other-command",
    NothingInProgress: "nothing-in-progress",
    OrderImpossible: "order-impossible",
    AgreementMissing: "agreement-missing",
    Interrupted: "interrupted",
    ClusterUnavailable: "cluster-unavailable",
    WriteRefused: "write-refused",
    OutcomeUnknown: "outcome-unknown",

    // The nodes.
    NodeSilent: "node-silent",
    NodeTooOld: "node-too-old",
    KeyMissing: "key-missing",
    KeyDiffers: "key-differs",
    NodeRefuses: "node-refuses",
    NodeNotExamined: "node-not-examined",
    NodeUnresolved: "node-unresolved",
    FilesInvalid: "files-invalid",
    FilesDiffer: "files-differ",
    CredentialChanged: "credential-changed",
    SetupNeeded: "setup-needed",
    SetupFailed: "setup-failed",
    IdWrong: "id-wrong",
    IdDoubtful: "id-doubtful",
    EntryMissing: "entry-missing",
    RoleRemoved: "role-removed",
    BrokerDown: "broker-down",
    Irreversible: "irreversible",
    SettingOverridden: "setting-overridden",

    // The quorum.
    QuorumDown: "quorum-down",
    QuorumTooSmall: "quorum-too-small",
    QuorumNotDynamic: "quorum-not-dynamic",
    KafkaTooOld: "kafka-too-old",
    ServersChangeTooMuch: "servers-change-too-much",
    ServerHasData: "server-has-data",
    MetadataDirectoryRemoved: "metadata-directory-removed",

    // Moves and jobs.
    LayoutUnreadable: "layout-unreadable",
    MovesCancelling: "moves-cancelling",
    MovesForeign: "moves-foreign",
    MoveHindered: "move-hindered",
    ReplicasUnplaced: "replicas-unplaced",
    ThrottleRefused: "throttle-refused",
    ThrottleShared: "throttle-shared",
    FilesNotApplied: "files-not-applied",
    TopicUnknown: "topic-unknown",
    BrokerUnknown: "broker-unknown",
    FactorTooHigh: "factor-too-high",

    // Securing.
    SecuredAlready: "secured-already",
    SecuredOtherwise: "secured-otherwise",
    PhasesDiffer: "phases-differ",
    BundlesDiffer: "bundles-differ",
    ScramSuperUser: "scram-super-user",
    OldPortsInUse: "old-ports-in-use",

    // Upgrades.
    NoEarlierRelease: "no-earlier-release",
    ReleaseUnsuitable: "release-unsuitable",
    JarsDiffer: "jars-differ",
    FeaturesTooNew: "features-too-new",
    FeatureNotOptional: "feature-not-optional",
    MetadataTooOld: "metadata-too-old",
    StoredSetting: "stored-setting",
    NodeLeaves: "node-leaves",
    NodeNotStopped: "node-not-stopped",
    Migrating: "migrating",
    MigrationUnsupported: "migration-unsupported",
    TopicReaders: "topic-readers",
    ControllerPortClosed: "controller-port-closed",
    ControllersStopping: "controllers-stopping",
    PhaseLost: "phase-lost",
    NoWayBack: "no-way-back",

    // Why work that has begun has stopped.
    PlanOutdated: "plan-outdated",
    StepFailed: "step-failed",
}

impl ObjectionCode {
    /// An objection that concerns the cluster.
    pub fn because(self, text: impl Into<String>) -> Objection {
        Objection::new(self.as_str(), text)
    }
}

/// One reason for a refusal. Its fields are released as JSON.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Objection {
    /// An [`ObjectionCode`], or the code of a node's finding. That node may run a later release.
    pub code: String,
    /// The node on which the operator has to act, if it is one node.
    pub node: Option<String>,
    pub text: String,
}

impl Objection {
    pub fn new(code: &str, text: impl Into<String>) -> Objection {
        Objection { code: code.to_owned(), node: None, text: text.into() }
    }

    pub fn on(self, node: impl ToString) -> Objection {
        Objection { node: Some(node.to_string()), ..self }
    }

    pub fn is(&self, code: ObjectionCode) -> bool {
        self.code == code.as_str()
    }

    /// What `node` has answered: its `problems` are the lines of [`Objection`]s, and `codes` are their codes.
    pub fn of_answer(node: &str, problems: &[String], codes: &[String]) -> Vec<Objection> {
        let objection = |(index, line): (usize, &String)| match codes.get(index) {
            Some(code) => Objection::new(code, line.strip_prefix(&format!("{code}: ")).unwrap_or(line)),
            None => ObjectionCode::NodeRefuses.because(line),
        };
        problems.iter().enumerate().map(objection).map(|objection| objection.on(node)).collect()
    }
}

impl fmt::Display for Objection {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(node) = &self.node {
            write!(f, "{node}: ")?;
        }
        // A line that has lost its code on the way usually begins with that code.
        if !self.is(ObjectionCode::NodeRefuses) {
            write!(f, "{}: ", self.code)?;
        }
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_reads_the_same_with_its_codes_and_without_them() {
        let sent = Objection::new("setting-refused", "eight is no number");
        let (problems, codes) = ([sent.to_string()], [sent.code.clone()]);
        assert_eq!(Objection::of_answer("n2", &problems, &codes), [sent.on("n2")]);
        let without = Objection::of_answer("n2", &problems, &[]);
        assert!(without[0].is(ObjectionCode::NodeRefuses));
        assert_eq!(without[0].to_string(), "n2: setting-refused: eight is no number");
    }
}
