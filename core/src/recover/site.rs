//! What the `procedure` of `kafka-node recover` needs from outside: a cluster, and an operator. The program has real
//! ones, and the simulation models.
//!
//! Effects: those of the implementations.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use crate::model::{BrokerId, NodeName, PartitionId, QuorumAnswer};
use crate::workflow::consent::Step;

use super::election::{Case, Fork};
use super::offsets::Expected;
use super::quorum::{Beginning, NodeFacts, Refusal, Verdict};

/// The members of the quorum, and the time.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Members {
    /// Since any fixed moment.
    fn elapsed(&self) -> Duration;
    async fn pause(&mut self, span: Duration);
    /// One look at each member.
    async fn answers(&mut self) -> Vec<QuorumAnswer>;
}

/// The cluster, as one node reaches it. It can change between any two calls.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Site: Members {
    /// The copies, backups and disks behind a [`Look`].
    type Sources;
    /// The new metadata, as the operator sees it.
    type Draft;
    /// The files of the new metadata.
    type Seed;

    /// Whether this node has a quorum member that cannot start for lack of data.
    fn is_member_empty(&mut self) -> bool;
    /// Whether the supervisor has not finished an order yet.
    fn has_order(&mut self) -> bool;
    /// Fails unless a member leads with a majority.
    async fn require_followers(&mut self) -> Result<(), Refusal>;
    /// Whether the quorum runs without most of the voters that the files name.
    async fn has_shrunk(&mut self) -> bool;
    /// Whether a broker with current metadata responds.
    async fn has_current_broker(&mut self) -> bool;
    /// What each node shows on its ports.
    async fn nodes(&mut self, lost: &[NodeName]) -> Vec<NodeFacts>;
    /// The same with the disks and backups, and what `quorum::decide` makes of them.
    async fn look(&mut self, lost: &[NodeName]) -> Result<Look<Self::Sources>, String>;
    /// See `quorum::returned`.
    async fn returned(&mut self, lost: &[NodeName]) -> Vec<NodeName>;

    fn draft(&mut self, look: &Look<Self::Sources>, beginning: &Beginning) -> Result<Self::Draft, String>;
    /// Makes the files, and lets Kafka read them. That takes seconds.
    fn prepare(&mut self, look: &Look<Self::Sources>, draft: &Self::Draft) -> Result<Self::Seed, String>;
    /// Leaves the order for the supervisor, and what [`Site::expected`] returns.
    fn give_order(&mut self, look: &Look<Self::Sources>, seed: Self::Seed, lost: &[NodeName]) -> Result<(), String>;
    /// Makes a supervisor start, which carries out the order if there is one.
    fn start_supervisor(&mut self) -> Result<(), String>;
    async fn await_installation(&mut self) -> Result<(), Setback>;
    /// Waits for this node's broker, and until the leaders have settled. With `all_but`, it first waits for the brokers
    /// of all other nodes. `show` gets what takes long.
    async fn await_brokers(&mut self, all_but: Option<&[NodeName]>, show: impl FnMut(&str)) -> Result<(), String>;

    /// The partitions without a leader.
    async fn cases(&mut self, lost: &BTreeSet<BrokerId>) -> Result<Vec<Case>, String>;
    /// Copies the records of `fork`, and returns their place.
    async fn keep(&mut self, partition: &PartitionId, fork: &Fork) -> Result<PathBuf, NotKept>;
    /// Carries out `election::effects`, and returns the errors.
    async fn elect(&mut self, cases: &[&Case]) -> Vec<String>;
    async fn leaders(&mut self) -> Result<BTreeMap<PartitionId, BrokerId>, String>;

    /// What the disks had before the last order, as far as no command has confirmed it yet.
    fn expected(&mut self) -> Vec<Expected>;
    /// Replaces that list.
    fn leave_expected(&mut self, unconfirmed: &[Expected]);
    /// The offsets of those `partitions` that have a leader; `None` if it does not tell them.
    async fn served(&mut self, partitions: &[PartitionId]) -> BTreeMap<PartitionId, Option<Range<i64>>>;

    /// The topics with a partition that has a leader, but is below `min.insync.replicas`.
    async fn short_topics(&mut self) -> Result<Vec<String>, String>;
    async fn lower_minimum(&mut self, topics: &[String]) -> Result<(), String>;
}

/// What the nodes have at one moment.
pub struct Look<Sources> {
    pub nodes: Vec<NodeFacts>,
    pub verdict: Result<Verdict, Refusal>,
    pub sources: Sources,
}

/// Why an order is not carried out.
pub enum Setback {
    /// The supervisor has changed nothing. Contains its reason.
    Dropped(String),
    /// Contains what is still missing.
    Late(String),
}

/// Why records were not copied. Each contains the error.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NotKept {
    NoRoom(String),
    Failed(String),
}

pub trait Operator<S: Site> {
    fn tell(&mut self, message: OperatorMessage<'_, S>);
    /// The question is about the last plan that was told. The answer can take any time.
    fn agrees(&mut self, question: Question) -> bool;
}

pub enum OperatorMessage<'a, S: Site> {
    AwaitsElection,
    AwaitsFollowers,
    /// A node of `--lost` is alive, so none is given up.
    LossTakenBack,
    /// There is a quorum.
    BackupsUnused,
    /// In a dry run: this node's member only has to start.
    OnlyStart,
    QuorumPlan(&'a Look<S::Sources>, &'a Beginning, &'a S::Draft),
    Proves,
    AwaitsQuorum,
    AwaitsBrokers,
    /// What [`Site::await_brokers`] shows.
    Delay(&'a str),
    /// With the brokers that are given up.
    ElectionPlan(&'a [Case], &'a BTreeSet<BrokerId>),
    /// There is no room for a copy of the forks of these partitions.
    TruncationPlan(&'a [Case]),
    Elected(&'a [Case], &'a Elections),
    /// The topics whose `min.insync.replicas` would be lowered.
    LoweringPlan(&'a [String]),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Question {
    UseCopy,
    Rebuild,
    /// `gives_up`: see [`Case::gives_up_replica`].
    Elect {
        partitions: usize,
        gives_up: bool,
    },
    /// The forks of so many partitions, without a copy.
    Truncate(usize),
    Lower,
}

impl Question {
    /// A step is irreversible if it can lose something of which no copy is kept. A new quorum never follows the former
    /// members again.
    pub fn step(self) -> Step {
        match self {
            Question::UseCopy | Question::Rebuild | Question::Truncate(_) => Step::Irreversible,
            Question::Elect { gives_up: true, .. } => Step::Irreversible,
            Question::Elect { gives_up: false, .. } | Question::Lower => Step::Ordinary,
        }
    }
}

/// What has happened after the operator has agreed to the elections.
#[derive(Clone, Debug, Default)]
pub struct Elections {
    pub leaders: BTreeMap<PartitionId, BrokerId>,
    /// Where the records of each fork are now.
    pub kept: BTreeMap<(PartitionId, BrokerId), Result<PathBuf, NotKept>>,
    pub errors: Vec<String>,
}
