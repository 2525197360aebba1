//! Decides whether an upgrade that an operator asks for can begin, and with which stages. [`plan`] names one fact after
//! the other that it needs; `command` finds them out.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::plan_pause;
use crate::model::ObjectionCode::{FeaturesTooNew, MetadataTooOld, MigrationUnsupported, StoredSetting};
use crate::model::{KafkaFault, MigrationPhase, Objection, Release, Version, WorkCommand};
use crate::plan::features::{METADATA, UNREADABLE_OFFSETS, lower_than, may_change, newer_than, suits, too_old_for};
use crate::upgrade::kraft::secured;
use crate::upgrade::settings::stored::Stored;
use crate::upgrade::settings::{carry, judge};
use crate::upgrade::stages::document::{NodeProgress, Upgrade, UpgradeDoc};
use crate::upgrade::stages::features::{FeatureChange, after_migration, changes, unskippable};
use crate::upgrade::stages::finish::Finish;
use crate::upgrade::stages::refusal::Refusal;
use crate::upgrade::stages::release_check::{CheckAnswer, obstacles};
use crate::upgrade::stages::stage::{MigrationPath, Stage, oldest_return, return_to_bridge, target};
use crate::workflow::setup::SetupPlan;

const RESTARTS_AGAIN: &str = "the brokers restart once more before the features are raised: a controller before Kafka 3.9 \
                              does not learn which features a new broker supports (KAFKA-17492)";

/// What an operator asks for.
#[derive(Clone, Debug, Default)]
pub struct Request {
    /// The version of Kafka; `None` to return to the release before the last upgrade.
    pub to: Option<String>,
    pub soak_seconds: u64,
    pub fast: bool,
    pub through: bool,
    pub pause_after_first: bool,
    /// How many brokers may restart together; `None` for one at a time.
    pub together: Option<usize>,
    /// A person begins each step that cannot be undone, in place of the timer.
    pub pause_before_finish: bool,
    /// No person reads the plan, and none has asked to repeat an aborted upgrade.
    pub is_unattended: bool,
    /// The features that keep their level.
    pub skipped_features: BTreeSet<String>,
    /// For [`RollDoc::examined`].
    pub examined: Option<String>,
}

/// What is known about the cluster. The first four fields are known from the beginning.
#[derive(Clone, Debug, Default)]
pub struct Known {
    /// The last upgrade, finished or not.
    pub last: Option<Upgrade>,
    /// This node still has ZooKeeper in its configuration.
    pub has_zookeeper: bool,
    /// This node's broker uses controllers.
    pub uses_controllers: bool,
    /// The shared documents are in the topic.
    pub documents_moved: bool,
    pub answers: BTreeMap<Question, Vec<CheckAnswer>>,
    /// The presences that could be read since the nodes have answered.
    pub online: Vec<OnlineNode>,
    /// The nodes have set themselves up.
    pub is_set_up: bool,
    pub way: Option<Way>,
    pub features: Option<BTreeMap<String, i16>>,
    pub settings: Option<Stored>,
}

/// Whether a node can run this version of Kafka. `cluster` is the id of the cluster, if the question is about the time
/// after a migration.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Question {
    pub kafka: String,
    pub cluster: Option<String>,
}

/// What a migration from ZooKeeper needs.
#[derive(Clone, Debug)]
pub struct Way {
    /// The version of Kafka that supports both ZooKeeper and KRaft.
    pub bridge: String,
    /// The id of the cluster.
    pub cluster: String,
}

/// A fact that [`Known`] lacks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Need {
    /// The answers of all nodes.
    Answers(Question),
    /// The answers after the nodes have carried out this plan, which is for the releases of these questions.
    Setup(SetupPlan, Vec<Question>),
    Way,
    /// The feature levels of the cluster.
    Features,
    /// The settings that the cluster stores.
    Settings,
    /// The presences of these nodes, which say whether `finish-upgrade` only reports there.
    Presences(Vec<String>),
}

/// Why there is no plan yet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unplanned {
    Needs(Need),
    Refused(Refusal),
}

impl From<Refusal> for Unplanned {
    fn from(refusal: Refusal) -> Unplanned {
        Unplanned::Refused(refusal)
    }
}

/// An upgrade without id and times, and what the operator should know about it. Without stages there is nothing to do.
#[derive(Clone, Debug)]
pub struct Planned {
    pub upgrade: Upgrade,
    pub notes: Vec<String>,
}

impl Request {
    /// The version of Kafka that the nodes will run, if this kind of cluster can get there.
    pub fn version<'a>(&'a self, known: &'a Known) -> Result<&'a str, Refusal> {
        let earlier = || known.last.as_ref().map(|last| &last.earlier_release().kafka);
        let to = self.to.as_ref().or_else(earlier).ok_or(Refusal::NoEarlierRelease)?;
        if self.to.is_none() && known.last.as_ref().is_some_and(|last| last.leaves_zookeeper) {
            return Err(Refusal::NoWayBack);
        }
        if !known.migrates_for(to) {
            // During a migration an old release still uses ZooKeeper.
            suits(!known.has_zookeeper, to)
                .map_err(|reason| Refusal::Unsuitable { to: to.clone(), reason: format!("it {reason}") })?;
        }
        Ok(to)
    }

    /// The upgrade in progress that this request replaces. Only the way back may do that, and only once.
    pub fn replaces<'a>(&self, known: &'a Known, roll: Option<&RollDoc>) -> Result<Option<&'a Upgrade>, Refusal> {
        if let Some(last) = known.last.as_ref().filter(|last| last.is_disobeyed(roll)) {
            return Err(Refusal::InProgress { to: last.to.kafka.clone() });
        }
        match known.last.as_ref().filter(|last| !last.is_over(roll)) {
            Some(current) if self.to.is_some() || current.undoes.is_some() => {
                Err(Refusal::InProgress { to: current.to.kafka.clone() })
            }
            current => Ok(current),
        }
    }

    /// The aborted upgrade to the same release. The last upgrade is over, or else [`Request::replaces`] has refused.
    fn continues<'a>(&self, known: &'a Known) -> Option<&'a Upgrade> {
        let last = known.last.as_ref()?;
        let is_same = self.to.as_ref().map_or(last.undoes.is_some(), |to| *to == last.to.kafka);
        (is_same && last.state != RollState::Done).then_some(last)
    }

    /// The requested release, if the last upgrade was the way back from it.
    fn repeats_undone(&self, known: &Known) -> Option<&str> {
        let (last, to) = (known.last.as_ref()?, self.to.as_deref()?);
        let has_left_it = last.from.kafka == to && Version::of(&last.to.kafka) < Version::of(to);
        let has_left_kraft = last.returns_to_zookeeper() && known.migrates_for(to);
        (last.undoes.as_deref() == Some(to) || has_left_it || has_left_kraft).then_some(to)
    }
}

impl Known {
    /// Whether `to` needs a cluster without ZooKeeper, and this one still has it.
    fn migrates_for(&self, to: &str) -> bool {
        self.has_zookeeper && Version::of(to).is_kafka_4_or_later()
    }

    /// The notes about the stored settings for an upgrade to Kafka 4, unless they block it.
    fn judge_settings(&self, request: &Request, to: &str, answers: &[CheckAnswer]) -> Result<Vec<String>, Unplanned> {
        let stored = self.settings.as_ref().ok_or(Unplanned::Needs(Need::Settings))?;
        let obstacles = judge::obstacles(stored, to, &request.skipped_features, &nodes(answers));
        refuse(to, obstacles.into_iter().map(|text| StoredSetting.because(text)).collect())?;
        Ok(judge::notes(stored, to, &request.skipped_features))
    }

    /// Fails if a node has steps of `setup` for one of the releases that it was asked about. No node downloads anything
    /// if one that has no such step cannot run `first`, the release of these `answers`.
    fn require_setup(&self, first: &str, answers: &[CheckAnswer]) -> Result<(), Unplanned> {
        let has_steps = |answers: &[CheckAnswer]| answers.iter().any(|answer| !answer.setup.steps.is_empty());
        let questions =
            self.answers.iter().filter(|(_, answers)| has_steps(answers)).map(|(question, _)| question.clone());
        match SetupPlan::of(self.answers.values().flatten().map(|it| (it.node.as_str(), &it.setup))) {
            // Nodes that reach each other keep their firewalls.
            Some(plan) if !self.is_set_up && self.answers.values().flatten().any(|it| !it.problems.is_empty()) => {
                let hopeless = answers.iter().filter(|answer| answer.setup.steps.is_empty());
                refuse(first, obstacles(&hopeless.cloned().collect::<Vec<_>>()))?;
                Err(Unplanned::Needs(Need::Setup(plan, questions.collect())))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn answers(&self, kafka: &str, cluster: Option<&str>) -> Result<&[CheckAnswer], Unplanned> {
        let question = Question { kafka: kafka.to_owned(), cluster: cluster.map(str::to_owned) };
        self.answers.get(&question).map(Vec::as_slice).ok_or(Unplanned::Needs(Need::Answers(question)))
    }
}

/// The upgrade for `request`.
pub fn plan(request: &Request, known: &Known) -> Result<Planned, Unplanned> {
    // An operator aborts for an urgent `apply`, and a script may continue without the options.
    let aborted = request.continues(known);
    let mut request = request.clone();
    request.skipped_features.extend(aborted.iter().flat_map(|it| it.skipped_features.clone()));
    let mut planned = plan_stages(&request, known)?;
    if let (None, Some(last)) = (&request.to, &known.last) {
        planned.upgrade.undoes = Some(last.undoes.as_ref().unwrap_or(&last.to.kafka).clone());
    }
    if let Some(aborted) = aborted {
        keep_way_back(&mut planned.upgrade, aborted, known);
    }
    let left_out = |name| format!("{name} stays as it is, because the aborted upgrade had --skip-feature {name}");
    planned.notes.extend(aborted.iter().flat_map(|it| &it.skipped_features).map(left_out));
    if planned.upgrade.stages.is_empty() {
        return Ok(planned);
    }
    // Work that is still tentative was withdrawn by kafka-node.
    if let Some(aborted) = aborted.filter(|it| request.is_unattended && !it.is_tentative) {
        return Err(Refusal::Aborted { to: aborted.to.kafka.clone() }.into());
    }
    if request.is_unattended
        && let Some(undone) = request.repeats_undone(known)
    {
        return Err(Refusal::Undone { to: undone.to_owned() }.into());
    }
    planned.upgrade.examined.clone_from(&request.examined);
    planned.upgrade.together = request.together;
    add_waits(&request, known, &mut planned);
    let upgrade = &planned.upgrade;
    let nodes = upgrade.nodes.iter().map(|it| it.node.clone());
    let unknown = Vec::from_iter(nodes.filter(|node| known.online.iter().all(|it| it.node.as_str() != node)));
    if upgrade.finishes_automatically() && !unknown.is_empty() {
        return Err(Unplanned::Needs(Need::Presences(unknown)));
    }
    Ok(planned)
}

/// If the `aborted` upgrade has brought all nodes to the new release, the way back still leads to the release before it,
/// unless the protocol, the features or the quorum have changed since.
fn keep_way_back(upgrade: &mut Upgrade, aborted: &Upgrade, known: &Known) {
    let former = Release { kafka: aborted.from.kafka.clone(), ..upgrade.from.clone() };
    let is_earlier = Version::of(&former.kafka) < Version::of(&upgrade.from.kafka);
    let has_outgrown_it = known.features.as_ref().is_some_and(|levels| !newer_than(levels, &former.kafka).is_empty());
    if upgrade.from.kafka == upgrade.to.kafka && former == aborted.from && is_earlier && !has_outgrown_it {
        upgrade.from = former;
    }
}

/// Adds the points at which the upgrade waits for a person.
fn add_waits(request: &Request, known: &Known, Planned { upgrade, notes }: &mut Planned) {
    if request.pause_after_first {
        let restarted = |stage: &Stage| match stage {
            Stage::Migration(_) if stage.phase() == Some(MigrationPhase::Withdrawn) => 0,
            Stage::Release(_) | Stage::Protocol(_) | Stage::Migration(_) => {
                upgrade.nodes.iter().filter(|it| stage.after(&it.runs) != it.runs).count()
            }
            Stage::Documents | Stage::Features(_) => 0,
        };
        let mut restarts = Vec::from_iter(upgrade.stages.iter().map(restarted));
        // A broker that keeps its release shows nothing of the new one.
        if let Some(first) = restarts.first_mut().filter(|_| !upgrade.restarts.is_empty()) {
            *first = 0;
        }
        let pause = plan_pause(WorkCommand::Upgrade, &restarts);
        upgrade.pause_after_first = pause.stage;
        notes.push(pause.note);
    }
    if request.pause_before_finish && upgrade.irreversible().next().is_some() {
        upgrade.finish = Finish::Operator;
    }
    let reporting =
        Vec::from_iter(known.online.iter().filter(|it| it.facts.withholds_finish).map(|it| it.node.to_string()));
    if reporting.is_empty() || !upgrade.finishes_automatically() {
        return;
    }
    notes.push(format!(
        "finish-upgrade only reports on {}, so a step that cannot be undone waits for kafka-node upgrade resume",
        reporting.join(", ")
    ));
    // Without a soak time, the last restart of a stage may already raise the protocol.
    if upgrade.soak_seconds == 0 {
        upgrade.finish = Finish::Withheld;
    } else {
        upgrade.reporting = reporting.into_iter().collect();
    }
}

fn plan_stages(request: &Request, known: &Known) -> Result<Planned, Unplanned> {
    let to = request.version(known)?;
    refuse(to, unskippable(&request.skipped_features, to))?;
    if known.migrates_for(to) {
        return migration(request, known, to);
    }
    let answers = known.answers(to, None)?;
    let is_migrating =
        answers.iter().any(|answer| answer.runs.phase().is_some_and(|phase| phase < MigrationPhase::Done));
    match (is_migrating, &request.to, &known.last) {
        (false, ..) => change_of_release(request, known, to, answers),
        // This node has finished its last step already, and others have not.
        (true, Some(_), _) if Version::of(to).is_kafka_4_or_later() => migration(request, known, to),
        (true, None, Some(undone)) => Ok(withdrawal(known, to, answers, undone)?),
        (true, ..) => Err(Refusal::Migrating.into()),
    }
}

/// The document with which `upgrade` begins in place of `last`, the upgrade that was stored when it was planned.
pub fn start(doc: &UpgradeDoc, last: Option<&Upgrade>, upgrade: &Upgrade) -> Result<UpgradeDoc, Refusal> {
    match &doc.upgrade {
        // The reply to an earlier try was lost.
        Some(stored) if stored.id == upgrade.id => Ok(doc.clone()),
        stored if stored.as_ref().map(|stored| &stored.id) != last.map(|last| &last.id) => Err(Refusal::Overtaken),
        // The step that leaves ZooKeeper has begun since the nodes were asked.
        Some(stored) if stored.leaves_zookeeper && upgrade.returns_to_zookeeper() => Err(Refusal::NoWayBack),
        Some(_) | None => Ok(UpgradeDoc { check: None, upgrade: Some(upgrade.clone()) }),
    }
}

/// An upgrade in which the cluster keeps its kind of quorum.
fn change_of_release(
    request: &Request,
    known: &Known,
    to: &str,
    answers: &[CheckAnswer],
) -> Result<Planned, Unplanned> {
    let none = BTreeMap::new();
    let features =
        if known.uses_controllers { known.features.as_ref().ok_or(Unplanned::Needs(Need::Features))? } else { &none };
    for answer in answers {
        let allowed =
            may_change(known.uses_controllers.then_some(features), answer.ran_kafka_4, &answer.runs.kafka, to);
        allowed.map_err(|reason| Refusal::Unsuitable { to: to.to_owned(), reason })?;
    }
    known.require_setup(to, answers)?;
    let runs: Vec<Release> = answers.iter().map(|answer| answer.runs.clone()).collect();
    let is_downgrade = runs.iter().any(|runs| Version::of(&runs.kafka) > Version::of(to));
    let (mut obstacles, newer) = (obstacles(answers), newer_than(features, to));
    if is_downgrade && !newer.is_empty() {
        obstacles.push(FeaturesTooNew.because(format!(
            "the cluster uses features that Kafka {to} does not support, and Kafka cannot lower feature levels: {}; stay on a release that supports them",
            newer.join(", ")
        )));
    }
    if let Some((level, runs)) = too_old_for(features, to).zip(runs.first()) {
        obstacles.push(MetadataTooOld.because(format!(
            "the cluster has metadata.version {level}, which is too old for Kafka {to}; raise it first: kafka-node upgrade --to {}",
            runs.kafka
        )));
    }
    refuse(to, obstacles)?;
    // The way back raises nothing, even if no node has left the old release yet.
    let is_forward = request.to.is_some() && !is_downgrade;
    let raised = if known.uses_controllers && is_forward {
        changes(features, to, &request.skipped_features)
    } else {
        Vec::new()
    };
    let raises_features = !raised.is_empty();
    let advances = raises_features || !is_downgrade && runs.iter().any(|runs| runs.kafka != to);
    let mut notes = Vec::new();
    let mut restarts = BTreeSet::new();
    if advances && Version::of(to).is_kafka_4_or_later() {
        notes = known.judge_settings(request, to, answers)?;
        restarts.extend(known.settings.iter().flat_map(|stored| carry::would_forget(stored, &nodes(answers))));
    }
    if !restarts.is_empty() {
        notes.push(judge::restarts_first(&restarts));
    }
    let mut later_restarts = BTreeSet::new();
    if may_lack_features(&runs, features, &raised) {
        later_restarts.extend(known.settings.iter().flat_map(|it| it.brokers.values()).map(|it| it.node.clone()));
    }
    if !later_restarts.is_empty() {
        notes.push(RESTARTS_AGAIN.to_owned());
    }
    let target = target(to, &runs);
    let undone = if request.to.is_none() { known.last.as_ref() } else { None };
    let to = match undone.map(Upgrade::earlier_release) {
        Some(from) if from.migration == target.migration => from.clone(),
        // The cluster has migrated since, and its brokers have no protocol any more.
        Some(_) | None => target,
    };
    let mut upgrade = Upgrade::plan(to, nodes(answers), raises_features, request.soak_seconds)
        .with_restarts(restarts)
        .with_later_restarts(later_restarts);
    if raises_features {
        upgrade.features = raised;
    }
    // Also without a feature to raise: the first stage judges the settings by them again.
    upgrade.skipped_features.clone_from(&request.skipped_features);
    Ok(Planned { upgrade: upgrade.with_links(answers), notes })
}

/// Whether a broker may register, or has registered, without a feature that is `raised` from the cluster's `levels`.
fn may_lack_features(runs: &[Release], levels: &BTreeMap<String, i16>, raised: &[FeatureChange]) -> bool {
    // After an aborted upgrade, only the old level shows which controller there was.
    let has_old_level = !lower_than(levels, "3.9").is_empty();
    let meets_old_controller = |runs: &Release| {
        KafkaFault::MissesFeatures.is_in(&runs.kafka) || has_old_level && Version::of(&runs.kafka).is_kafka_4_or_later()
    };
    runs.len() > 1 && runs.iter().any(meets_old_controller) && raised.iter().any(|it| it.name != METADATA)
}

/// The upgrade from ZooKeeper to a release without it, if every node can run that release and the one in between.
fn migration(request: &Request, known: &Known, to: &str) -> Result<Planned, Unplanned> {
    let Way { bridge, cluster } = known.way.as_ref().ok_or(Unplanned::Needs(Need::Way))?;
    let answers = known.answers(bridge, None)?;
    same_way(answers)?;
    let at_the_end = known.answers(to, Some(cluster))?;
    // A node that has stopped ZooKeeper does not need the release in between any more.
    let need_bridge = answers.iter().filter(|answer| answer.runs.phase() < Some(MigrationPhase::Done));
    let need_bridge: Vec<CheckAnswer> = need_bridge.cloned().collect();
    known.require_setup(bridge, &need_bridge)?;
    refuse(bridge, obstacles(&need_bridge))?;
    refuse(to, obstacles(at_the_end))?;
    refuse(
        to,
        secured::disagreements(at_the_end).into_iter().map(|text| MigrationUnsupported.because(text)).collect(),
    )?;
    let notes = known.judge_settings(request, to, answers)?;
    let path = MigrationPath { kafka: to, bridge, cluster, fast: request.fast };
    let mut upgrade = Upgrade::migrate(path, nodes(answers), request.soak_seconds).with_links(at_the_end);
    upgrade.features = changes(&after_migration(bridge), to, &request.skipped_features);
    upgrade.skipped_features.clone_from(&request.skipped_features);
    let leaves_zookeeper = known.last.as_ref().is_some_and(|last| last.leaves_zookeeper);
    Ok(Planned { upgrade: Upgrade { leaves_zookeeper, through: request.through, ..upgrade }, notes })
}

/// The way back to ZooKeeper from the middle of the migration `undone`, if there is one.
fn withdrawal(known: &Known, to: &str, answers: &[CheckAnswer], undone: &Upgrade) -> Result<Planned, Refusal> {
    // Nodes that use ZooKeeper again could not read documents that are in the topic.
    if undone.leaves_zookeeper || known.documents_moved {
        return Err(Refusal::NoWayBack);
    }
    same_way(answers)?;
    let earlier = undone.earlier_release();
    // After an interrupted way back, no broker may run Kafka 4 any more.
    let returned = || return_to_bridge(earlier, answers.iter().find(|it| it.ran_kafka_4)?.runs.of_quorum_members());
    let oldest = oldest_return(earlier, answers.iter().map(|answer| &answer.runs)).or_else(returned);
    let note =
        |oldest: &Release| format!("the way back ends at Kafka {}, not {to}: {UNREADABLE_OFFSETS}", oldest.kafka);
    let notes = oldest.iter().map(note).collect();
    let upgrade = Upgrade::withdraw(oldest.unwrap_or_else(|| earlier.clone()), nodes(answers), 0);
    let upgrade = upgrade.ok_or(Refusal::NoWayBack)?;
    refuse(to, obstacles(answers)).map(|()| Planned { upgrade, notes })
}

/// Fails if a node has lost its place in the migration: two nodes are never more than one phase apart.
fn same_way(answers: &[CheckAnswer]) -> Result<(), Refusal> {
    let most = answers.iter().map(|answer| answer.runs.phase()).max().flatten();
    match answers.iter().find(|answer| answer.runs.phase().is_none()) {
        Some(lost) if most >= Some(MigrationPhase::Copying) => Err(Refusal::LostPhase { node: lost.node.clone() }),
        Some(_) | None => Ok(()),
    }
}

impl Upgrade {
    /// The upgrade of the nodes that have given these `answers` about its release.
    pub fn of_present_nodes(&self, answers: &[CheckAnswer]) -> Result<Upgrade, Refusal> {
        let to = self.to.kafka.clone();
        let mut obstacles = obstacles(answers);
        obstacles.extend(secured::disagreements(answers).into_iter().map(|text| MigrationUnsupported.because(text)));
        refuse(&to, obstacles)?;
        let mut nodes = Vec::new();
        for CheckAnswer { node, runs, .. } in answers {
            // No remaining stage would bring it to the release of the others.
            if self.nodes.iter().all(|other| other.runs.kafka != runs.kafka) {
                return Err(Refusal::NodeBehind { node: node.clone(), runs: runs.kafka.clone(), to });
            }
            let (node, runs) = (node.clone(), runs.clone());
            nodes.push(NodeProgress { node, runs, prepared: true, link: None, is_settled: false });
        }
        Ok(Upgrade { nodes, ..self.clone() }.with_links(answers))
    }
}

fn refuse(to: &str, obstacles: Vec<Objection>) -> Result<(), Refusal> {
    if obstacles.is_empty() { Ok(()) } else { Err(Refusal::Obstacles { to: to.to_owned(), obstacles }) }
}

fn nodes(answers: &[CheckAnswer]) -> Vec<(String, Release)> {
    answers.iter().map(|answer| (answer.node.clone(), answer.runs.clone())).collect()
}
