//! The steps of `kafka-node recover`: bring back a lost quorum, give the partitions without a leader their fullest
//! replica, compare what they serve with what the disks had, and let producers continue.
//!
//! Nodes return and members elect while it runs. So it looks again after each wait and each question, and does only what
//! the operator has seen. It can be interrupted at any point, and the same command then continues.
//!
//! Effects: through `Site` and `Operator`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use crate::model::{BrokerId, NodeName, PartitionId, QuorumAnswer, Role};
use crate::workflow::consent::{self, Consent};

use super::election::Case;
use super::offsets::{Comparison, Expected, compare};
use super::quorum::{Beginning, Refusal, Verdict, contradicts_loss, may_be_electing};
use super::site::{Elections, Look, NotKept, Operator, OperatorMessage, Question, Setback, Site};
use super::waits::{ELECTION_LIMIT, gets_quorum, has_quorum, repeat};

/// For the start of the member that has the new metadata.
const QUORUM_LIMIT: Duration = Duration::from_secs(180);

/// What the configuration and the command line say.
#[derive(Clone, Debug)]
pub struct Command {
    pub this: NodeName,
    /// The role of the members.
    pub quorum: Role,
    /// kafka-node runs the one quorum that has the metadata.
    pub has_own_quorum: bool,
    pub lost: Lost,
    pub has_backups: bool,
    pub lowers_minimum: bool,
    pub consent: Consent,
}

/// What the operator has given up.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Lost {
    pub nodes: Vec<NodeName>,
    pub brokers: BTreeSet<BrokerId>,
}

pub struct Outcome<Sources> {
    pub ending: Result<(), Stop<Sources>>,
    pub report: Report,
}

/// Why the command has ended before the cluster serves all that is left.
pub enum Stop<Sources> {
    /// A dry run cannot see past the return of the quorum.
    Shown,
    Declined,
    /// The step cannot be undone, and the consent does not cover that.
    Irreversible(Question),
    /// No new quorum may begin. Nothing was changed.
    Refused(Refusal, Box<Look<Sources>>),
    /// Nothing was changed. Contains the reason, as the next three do.
    Unchanged(String),
    /// The same command continues later.
    Late(String),
    /// The brokers cannot be asked.
    Unavailable(String),
    Failed(String),
    /// The metadata is in place, but a static quorum needs these nodes.
    NeedsMachines(Vec<NodeName>),
    /// A partition has no leader or lacks records, or an election has failed. The report says which.
    Incomplete,
}

/// How far the command has come.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// What is still given up.
    pub lost: Lost,
    /// The quorum was gone, and is back.
    pub is_back: bool,
    /// This command has made its metadata from the disks.
    pub is_rebuilt: bool,
    pub cases: Vec<Case>,
    pub elections: Option<Elections>,
    pub comparison: Option<Comparison>,
    /// Those of the lost nodes that respond in the end. `None` if nothing was given up with them.
    pub returned: Option<Vec<NodeName>>,
    /// The topics that stay below `min.insync.replicas` for lack of the lost brokers.
    pub short_topics: Vec<String>,
    pub lowered: Vec<String>,
}

pub async fn run<S: Site>(command: &Command, site: &mut S, operator: &mut impl Operator<S>) -> Outcome<S::Sources> {
    let report = Report { lost: command.lost.clone(), ..Report::default() };
    let mut run = Run { command, site, operator, report };
    Outcome { ending: run.all_steps().await, report: run.report }
}

struct Run<'a, S, O> {
    command: &'a Command,
    site: &'a mut S,
    operator: &'a mut O,
    report: Report,
}

type Step<S, T = ()> = Result<T, Stop<<S as Site>::Sources>>;

/// What follows the look at a cluster without a quorum.
enum Next {
    /// The members have elected a leader since the first look.
    Elected { is_loss_doubtful: bool },
    /// There may be a quorum that kafka-node cannot see.
    Partitions,
    /// This node's member starts as it is.
    Start,
    /// The supervisor has an order.
    Restart(Beginning),
}

impl<S: Site, O: Operator<S>> Run<'_, S, O> {
    async fn all_steps(&mut self) -> Step<S> {
        self.bring_back_quorum().await?;
        let ending = self.bring_back_partitions().await;
        if self.has_found_loss() && !self.report.lost.nodes.is_empty() && !self.is_dry_run() {
            self.report.returned = Some(self.site.returned(&self.report.lost.nodes).await);
        }
        ending
    }

    async fn bring_back_quorum(&mut self) -> Step<S> {
        // Only an operator who names what is lost or found gets another quorum, or one whose member has no data.
        let is_named = !self.report.lost.nodes.is_empty() || self.command.has_backups;
        if !self.command.has_own_quorum || !(is_named || self.site.is_member_empty() || self.site.has_order()) {
            return Ok(());
        }
        if has_quorum(self.site).await {
            return self.continue_with_quorum().await;
        }
        // The supervisor may be in the middle of an earlier order, so the disks would mislead.
        let next = if self.site.has_order() { Next::Start } else { self.plan_quorum().await? };
        match next {
            Next::Elected { is_loss_doubtful } => {
                self.reconsider_loss(is_loss_doubtful).await;
                self.continue_with_quorum().await
            }
            Next::Partitions => Ok(()),
            Next::Start if self.is_dry_run() => {
                self.operator.tell(OperatorMessage::OnlyStart);
                Err(Stop::Shown)
            }
            Next::Start => self.start_member(Vec::new()).await,
            Next::Restart(beginning) => self.start_member(beginning.awaits).await,
        }
    }

    async fn continue_with_quorum(&mut self) -> Step<S> {
        // Before Kafka 3.7, a leader without a majority never resigns.
        if self.site.require_followers().await.is_err() {
            self.operator.tell(OperatorMessage::AwaitsFollowers);
            let look = async |site: &mut S| site.require_followers().await;
            let followed = repeat(self.site, ELECTION_LIMIT, look, Result::is_ok).await;
            followed.map_err(|why| Stop::Unchanged(why.to_string()))?;
            self.reconsider_loss(false).await;
        }
        if self.command.has_backups {
            self.operator.tell(OperatorMessage::BackupsUnused);
        }
        // An interrupted command continues here, perhaps while the broker still starts.
        if !self.is_dry_run() && self.site.has_shrunk().await {
            return self.await_brokers().await;
        }
        Ok(())
    }

    /// A quorum that forms while the command waits may do so because one of the lost nodes has returned.
    async fn reconsider_loss(&mut self, was_seen_alive: bool) {
        // If no broker finds the new leader, the next step that needs one says so.
        repeat(self.site, ELECTION_LIMIT, async |site: &mut S| site.has_current_broker().await, |has| *has).await;
        let nodes = self.site.nodes(&self.report.lost.nodes).await;
        if was_seen_alive || contradicts_loss(self.command.quorum, &self.command.this, &nodes) {
            self.operator.tell(OperatorMessage::LossTakenBack);
            self.report.lost = Lost::default();
        }
    }

    async fn plan_quorum(&mut self) -> Step<S, Next> {
        let look = self.site.look(&self.report.lost.nodes).await.map_err(Stop::Unchanged)?;
        let is_loss_doubtful = contradicts_loss(self.command.quorum, &self.command.this, &look.nodes);
        let refusal = match look.verdict.clone() {
            Ok(Verdict::Works) => return Ok(Next::Elected { is_loss_doubtful }),
            Ok(Verdict::Start) => return Ok(Next::Start),
            Ok(Verdict::Begin(beginning)) => {
                self.order(&look, &beginning).await?;
                return Ok(Next::Restart(beginning));
            }
            Err(refusal) => refusal,
        };
        // A member that denies access may be in a quorum, and an election needs only the brokers.
        if matches!(refusal, Refusal::MajorityLeft(_))
            && self.site.answers().await.iter().any(|answer| matches!(answer, QuorumAnswer::NoAccess(_)))
        {
            return Ok(Next::Partitions);
        }
        if may_be_electing(&look.nodes) {
            self.operator.tell(OperatorMessage::AwaitsElection);
            if gets_quorum(self.site, ELECTION_LIMIT).await {
                return Ok(Next::Elected { is_loss_doubtful });
            }
        }
        Err(Stop::Refused(refusal, Box::new(look)))
    }

    async fn order(&mut self, shown: &Look<S::Sources>, beginning: &Beginning) -> Step<S> {
        let draft = self.site.draft(shown, beginning).map_err(Stop::Unchanged)?;
        self.operator.tell(OperatorMessage::QuorumPlan(shown, beginning, &draft));
        let is_rebuild = beginning.seed.is_none();
        self.require_consent(if is_rebuild { Question::Rebuild } else { Question::UseCopy })?;
        self.operator.tell(OperatorMessage::Proves);
        let seed = self.site.prepare(shown, &draft).map_err(Stop::Unchanged)?;
        // A node may have returned while the question was open.
        let now = self.site.look(&self.report.lost.nodes).await.map_err(Stop::Unchanged)?;
        if now.verdict != shown.verdict || has_quorum(self.site).await {
            return Err(Stop::Unchanged("the cluster has changed meanwhile; run the same command again".to_owned()));
        }
        self.site.give_order(&now, seed, &self.report.lost.nodes).map_err(Stop::Unchanged)?;
        self.report.is_rebuilt = is_rebuild;
        Ok(())
    }

    /// Without the nodes that it `awaits`, the member elects no leader.
    async fn start_member(&mut self, awaits: Vec<NodeName>) -> Step<S> {
        self.site.start_supervisor().map_err(Stop::Late)?;
        self.operator.tell(OperatorMessage::AwaitsQuorum);
        self.site.await_installation().await.map_err(|setback| match setback {
            Setback::Dropped(why) => Stop::Unchanged(format!("kafka-node has dropped the order: {why}")),
            Setback::Late(why) => Stop::Late(why),
        })?;
        if !awaits.is_empty() {
            return Err(Stop::NeedsMachines(awaits));
        }
        if !gets_quorum(self.site, QUORUM_LIMIT).await {
            return Err(Stop::Late("there is no quorum yet; see kafka-node why".to_owned()));
        }
        self.await_brokers().await
    }

    async fn await_brokers(&mut self) -> Step<S> {
        self.operator.tell(OperatorMessage::AwaitsBrokers);
        // All brokers were stopped for a rebuild.
        let all_but = self.report.is_rebuilt.then_some(self.report.lost.nodes.as_slice());
        self.site
            .await_brokers(all_but, |text| self.operator.tell(OperatorMessage::Delay(text)))
            .await
            .map_err(Stop::Late)?;
        self.report.is_back = true;
        Ok(())
    }

    async fn bring_back_partitions(&mut self) -> Step<S> {
        self.report.cases = self.site.cases(&self.report.lost.brokers).await.map_err(Stop::Unavailable)?;
        self.operator.tell(OperatorMessage::ElectionPlan(&self.report.cases, &self.report.lost.brokers));
        if !self.is_dry_run() {
            self.elect().await?;
            // This precedes the lowering, because new records would hide missing ones.
            self.compare_offsets().await;
        }
        self.let_producers_continue().await?;
        let Report { cases, elections, comparison, .. } = &self.report;
        let are_all_led = match elections {
            Some(done) => done.errors.is_empty() && cases.iter().all(|it| done.leaders.contains_key(&it.partition.id)),
            None => cases.iter().all(|case| case.winner().is_some()),
        };
        let is_whole = comparison.as_ref().is_none_or(|it| it.differences.is_empty());
        if are_all_led && is_whole { Ok(()) } else { Err(Stop::Incomplete) }
    }

    async fn elect(&mut self) -> Step<S> {
        let mut agreed: Vec<Case> = self.report.cases.iter().filter(|case| case.winner().is_some()).cloned().collect();
        if agreed.is_empty() {
            return Ok(());
        }
        let gives_up = agreed.iter().any(Case::gives_up_replica);
        self.require_consent(Question::Elect { partitions: agreed.len(), gives_up })?;
        self.drop_changed(&mut agreed).await?;
        let mut elections = Elections::default();
        let mut due = Vec::new();
        let mut without_room = Vec::new();
        for case in agreed {
            let mut has_failed = false;
            let mut lacks_room = false;
            for fork in &case.forks {
                let kept = self.site.keep(&case.partition.id, fork).await;
                has_failed |= matches!(kept, Err(NotKept::Failed(_)));
                lacks_room |= matches!(kept, Err(NotKept::NoRoom(_)));
                elections.kept.insert((case.partition.id.clone(), fork.broker), kept);
            }
            match (has_failed, lacks_room) {
                // The next try may succeed, so the operator is not asked to give these records up.
                (true, _) => {}
                (false, true) => without_room.push(case),
                (false, false) => due.push(case),
            }
        }
        let mut truncation = Ok(());
        if !without_room.is_empty() {
            self.operator.tell(OperatorMessage::TruncationPlan(&without_room));
            truncation = self.require_consent(Question::Truncate(without_room.len()));
            if truncation.is_ok() {
                due.append(&mut without_room);
            }
            self.drop_changed(&mut due).await?;
        }
        elections.errors = self.site.elect(&Vec::from_iter(&due)).await;
        match self.site.leaders().await {
            Ok(leaders) => elections.leaders = leaders,
            Err(error) => elections.errors.push(format!("cannot read the new leaders: {error}")),
        }
        self.operator.tell(OperatorMessage::Elected(&self.report.cases, &elections));
        self.report.elections = Some(elections);
        truncation
    }

    /// A node may have returned or failed while a question was open.
    async fn drop_changed(&mut self, agreed: &mut Vec<Case>) -> Step<S> {
        if self.command.consent.needs_answer() {
            let current = self.site.cases(&self.report.lost.brokers).await;
            let current = current.map_err(|error| Stop::Unavailable(format!("no leader was elected: {error}")))?;
            let current: BTreeMap<&PartitionId, &Case> = current.iter().map(|it| (&it.partition.id, it)).collect();
            agreed.retain(|case| current.get(&case.partition.id) == Some(&case));
        }
        Ok(())
    }

    async fn compare_offsets(&mut self) {
        let mut expected = self.site.expected();
        for case in &self.report.cases {
            if let Some((_, end)) = case.winner() {
                expected.push(Expected { partition: case.partition.id.clone(), first: None, end: end.offset });
            }
        }
        if expected.is_empty() {
            return;
        }
        let partitions = Vec::from_iter(BTreeSet::from_iter(expected.iter().map(|it| it.partition.clone())));
        // A broker learns a moment later that it leads, and from a new ZooKeeper controller that there are topics.
        let look = async |site: &mut S| site.served(&partitions).await;
        let is_final = |served: &BTreeMap<PartitionId, Option<Range<i64>>>| {
            let seems_gone = |it: &Expected| it.end > 0 && served.get(&it.partition) == Some(&Some(0..0));
            served.values().all(Option::is_some) && !expected.iter().any(seems_gone)
        };
        let served = repeat(self.site, ELECTION_LIMIT, look, is_final).await;
        let comparison = compare(&expected, &served);
        self.site.leave_expected(&comparison.unconfirmed());
        self.report.comparison = Some(comparison);
    }

    async fn let_producers_continue(&mut self) -> Step<S> {
        if !self.command.lowers_minimum {
            if self.has_found_loss() && !self.report.lost.brokers.is_empty() && !self.is_dry_run() {
                self.report.short_topics = self.site.short_topics().await.unwrap_or_default();
            }
            return Ok(());
        }
        let topics = self.site.short_topics().await.map_err(Stop::Unavailable)?;
        self.operator.tell(OperatorMessage::LoweringPlan(&topics));
        if topics.is_empty() || self.is_dry_run() {
            return Ok(());
        }
        self.require_consent(Question::Lower)?;
        self.site.lower_minimum(&topics).await.map_err(Stop::Failed)?;
        self.report.lowered = topics;
        Ok(())
    }

    fn require_consent(&mut self, question: Question) -> Step<S> {
        match self.command.consent.to(question.step()) {
            consent::Verdict::Given => Ok(()),
            consent::Verdict::DryRun => Err(Stop::Shown),
            consent::Verdict::Refused => Err(Stop::Irreversible(question)),
            // Without a terminal the operator's side names the options that are missing, and does not agree.
            consent::Verdict::Ask | consent::Verdict::NoTerminal => {
                if self.operator.agrees(question) {
                    Ok(())
                } else {
                    Err(Stop::Declined)
                }
            }
        }
    }

    fn is_dry_run(&self) -> bool {
        self.command.consent.dry_run
    }

    fn has_found_loss(&self) -> bool {
        self.report.is_back || !self.report.cases.is_empty()
    }
}
