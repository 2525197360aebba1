//! What each kind of consent lets `kafka-node recover` truncate. The simulation has no forks, and no disk for their copies.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::PathBuf;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use kafka_node_core::model::{BrokerId, NodeName, PartitionId, QuorumAnswer, Role};
use kafka_node_core::recover::election::{Case, Choice, Fork, Leaderless, Survivor};
use kafka_node_core::recover::offsets::Expected;
use kafka_node_core::recover::procedure::{Command, Lost, run};
use kafka_node_core::recover::quorum::{Beginning, NodeFacts, Refusal};
use kafka_node_core::recover::site::{Look, Members, NotKept, Operator, OperatorMessage, Question, Setback, Site};
use kafka_node_core::start_guard::copies::LogEnd;
use kafka_node_core::workflow::consent::{Consent, Terminal};

const ASKED: Consent = Consent {
    terminal: Terminal::Interactive,
    yes: false,
    dry_run: false,
    allow_irreversible: false,
    reversible: false,
};
const YES: Consent = Consent { yes: true, ..ASKED };
const YES_TO_ALL: Consent = Consent { allow_irreversible: true, ..YES };

#[test]
fn records_without_a_copy_are_truncated_only_if_the_operator_confirms_that() {
    let elected = |consent, answers| recover(consent, answers, ["kept", "large", "unreadable"].map(forked).into());
    assert_eq!(elected(YES, 0), ["kept"]);
    assert_eq!(elected(ASKED, 1), ["kept"]);
    assert_eq!(elected(ASKED, 2), ["kept", "large"]);
    assert_eq!(elected(YES_TO_ALL, 0), ["kept", "large"]);
}

#[test]
fn yes_alone_gives_up_no_replica_that_was_not_read() {
    let mut case = forked("kept");
    case.partition.replicas.push((BrokerId(3), Survivor::Unknown("down".to_owned())));
    assert!(recover(YES, 0, vec![case.clone()]).is_empty());
    assert_eq!(recover(YES_TO_ALL, 0, vec![case]), ["kept"]);
}

/// The second broker has 30 records that the first one lacks.
fn forked(topic: &str) -> Case {
    let running = |id, epoch, offset| (BrokerId(id), Survivor::Running(LogEnd { epoch, offset }));
    let replicas = vec![running(1, 2, 100), running(2, 1, 120)];
    Case {
        partition: Leaderless { id: (topic.to_owned(), 0), replicas, target: None },
        choice: Choice::Elect(BrokerId(1)),
        forks: vec![Fork { broker: BrokerId(2), offsets: 90..120 }],
    }
}

/// Returns the topics that get a leader. The operator agrees to the first `answers` questions.
fn recover(consent: Consent, answers: usize, cases: Vec<Case>) -> Vec<String> {
    let command = Command {
        this: NodeName::new("n1"),
        quorum: Role::Controller,
        has_own_quorum: false,
        lost: Lost::default(),
        has_backups: false,
        lowers_minimum: false,
        consent,
    };
    let (all, mut site, mut operator) = (cases.len(), Partitions { cases, elected: Vec::new() }, Agrees(answers));
    let polled = pin!(run(&command, &mut site, &mut operator)).poll(&mut Context::from_waker(Waker::noop()));
    let Poll::Ready(outcome) = polled else { panic!("no step waits") };
    assert_eq!(outcome.ending.is_ok(), site.elected.len() == all);
    site.elected.into_iter().map(|(topic, _)| topic).collect()
}

struct Agrees(usize);

impl Operator<Partitions> for Agrees {
    fn tell(&mut self, _: OperatorMessage<'_, Partitions>) {}

    fn agrees(&mut self, _: Question) -> bool {
        self.0.checked_sub(1).inspect(|left| self.0 = *left).is_some()
    }
}

/// A cluster whose quorum kafka-node does not run.
struct Partitions {
    cases: Vec<Case>,
    elected: Vec<PartitionId>,
}

macro_rules! unused {
    ($($($word:ident)+ ($($argument:ty),*) $(-> $result:ty)?;)*) => {
        $($($word)+ (&mut self, $(_: $argument),*) $(-> $result)? { unreachable!() })*
    };
}

impl Members for Partitions {
    fn elapsed(&self) -> Duration {
        Duration::ZERO
    }

    unused! {
        async fn pause(Duration);
        async fn answers() -> Vec<QuorumAnswer>;
    }
}

impl Site for Partitions {
    type Sources = ();
    type Draft = ();
    type Seed = ();

    async fn cases(&mut self, _: &BTreeSet<BrokerId>) -> Result<Vec<Case>, String> {
        Ok(self.cases.clone())
    }

    async fn keep(&mut self, (topic, _): &PartitionId, _: &Fork) -> Result<PathBuf, NotKept> {
        match topic.as_str() {
            "large" => Err(NotKept::NoRoom(String::new())),
            "unreadable" => Err(NotKept::Failed(String::new())),
            _ => Ok(PathBuf::new()),
        }
    }

    async fn elect(&mut self, cases: &[&Case]) -> Vec<String> {
        self.elected.extend(cases.iter().map(|case| case.partition.id.clone()));
        Vec::new()
    }

    async fn leaders(&mut self) -> Result<BTreeMap<PartitionId, BrokerId>, String> {
        Ok(self.elected.iter().map(|id| (id.clone(), BrokerId(1))).collect())
    }

    fn expected(&mut self) -> Vec<Expected> {
        Vec::new()
    }

    fn leave_expected(&mut self, _: &[Expected]) {}

    async fn served(&mut self, _: &[PartitionId]) -> BTreeMap<PartitionId, Option<Range<i64>>> {
        self.elected.iter().map(|id| (id.clone(), Some(0..100))).collect()
    }

    unused! {
        fn is_member_empty() -> bool;
        fn has_order() -> bool;
        async fn require_followers() -> Result<(), Refusal>;
        async fn has_shrunk() -> bool;
        async fn has_current_broker() -> bool;
        async fn nodes(&[NodeName]) -> Vec<NodeFacts>;
        async fn look(&[NodeName]) -> Result<Look<()>, String>;
        async fn returned(&[NodeName]) -> Vec<NodeName>;
        fn draft(&Look<()>, &Beginning) -> Result<(), String>;
        fn prepare(&Look<()>, &()) -> Result<(), String>;
        fn give_order(&Look<()>, (), &[NodeName]) -> Result<(), String>;
        fn start_supervisor() -> Result<(), String>;
        async fn await_installation() -> Result<(), Setback>;
        async fn await_brokers(Option<&[NodeName]>, impl FnMut(&str)) -> Result<(), String>;
        async fn short_topics() -> Result<Vec<String>, String>;
        async fn lower_minimum(&[String]) -> Result<(), String>;
    }
}
