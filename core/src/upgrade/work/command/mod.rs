//! What `kafka-node upgrade` does in a cluster: it finds out what `planning` needs (`inquiry`), asks the operator, and
//! stores the upgrade. `orders` has pause, resume and abort.
//!
//! The command may die after any request. The nodes then admit or withdraw what it has stored (`workflow::exclusion`),
//! and the same command continues from there.
//!
//! Effects: through `Documents`, the `Site` and the `Operator`.

mod inquiry;
mod orders;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::cluster::documents::error::DocumentError;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::OperatorOrder;
use crate::cluster::store::readers::Readers;
use crate::config::Config;
use crate::model::Objection;
use crate::model::ObjectionCode::{NodeLeaves, TopicReaders};
use crate::plan::release_faults;
use crate::upgrade::settings::stored::Stored;
use crate::upgrade::stages::document::{Upgrade, UpgradeDoc};
use crate::upgrade::stages::order::Position;
use crate::upgrade::stages::stage::Stage;
use crate::workflow::consent::{Consent, Step, Verdict};
use crate::workflow::setup::SetupPlan;
use crate::workflow::{CommandError, Documents, LongWork, exclusion, question};

use super::planning::{Known, Need, Planned, Request, Unplanned, plan, start};

/// The soak time with `--through`.
const USUAL_SOAK: Duration = Duration::from_secs(24 * 3600);

/// The cluster and this machine, apart from the shared documents.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Site {
    /// Whether the shared documents are in the topic, as far as earlier requests have found out.
    fn have_documents_moved(&self) -> bool;
    /// The release on this machine that supports both ZooKeeper and KRaft.
    fn bridge_version(&self) -> Option<String>;
    /// The id that ZooKeeper has for the cluster.
    async fn cluster_id(&self) -> Result<String, String>;
    async fn settings(&self) -> Result<Stored, String>;
    async fn features(&self) -> Result<BTreeMap<String, i16>, String>;
    /// Lets the supervisor of this node read the documents now.
    fn wake_supervisor(&self);
}

/// The terminal of the person who runs the command, and the dialogues that `upgrade` shares with other commands.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Operator {
    fn tell(&self, text: &str);
    /// Shows the plan. Without stages there is nothing to do.
    fn show(&self, upgrade: &Upgrade, notes: &[String]);
    /// Shows the steps that come before the plan. Returns whether they may be carried out.
    fn agrees_to(&self, setup: &SetupPlan) -> bool;
    /// Asks the operator.
    fn agrees(&self, question: &str) -> bool;
    /// Says which options would confirm `step`.
    fn lacks_terminal(&self, step: Step);
    /// Returns when the operator interrupts the command.
    async fn interrupts(&self);
    /// Fails unless each node that runs would follow this command.
    async fn require_key(&self) -> Result<(), CommandError>;
    /// Fails if the restarts would load an edit that cannot be undone, without consent. Returns [`Request::examined`].
    async fn examine_files(&self) -> Result<Option<String>, CommandError>;
    /// The notes about what `--together` means for this cluster.
    async fn preview_batches(&self) -> Vec<String>;
    /// The consumer groups that run; none if the operator has allowed them to read kafka-node's topics.
    async fn readers(&self) -> Readers;
}

/// The options of `--to` and `--back`, apart from those of [`Consent`].
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// `None` for `--back`.
    pub to: Option<String>,
    pub soak: Option<Duration>,
    pub fast: bool,
    pub through: bool,
    pub pause_after_first: bool,
    /// `None` for one node at a time.
    pub together: Option<usize>,
    pub skipped_features: BTreeSet<String>,
    pub retry: bool,
}

impl Options {
    fn request(&self, consent: Consent, examined: Option<String>) -> Request {
        Request {
            to: self.to.clone(),
            soak_seconds: self.soak.unwrap_or(USUAL_SOAK).as_secs(),
            fast: self.fast,
            through: self.through,
            pause_after_first: self.pause_after_first,
            together: self.together,
            pause_before_finish: self.soak.is_none() && !self.through,
            // Also in a dry run, which shows the refusal that the same script would get.
            is_unattended: Consent { dry_run: false, ..consent }.is_unattended() && !self.retry,
            skipped_features: self.skipped_features.clone(),
            examined,
        }
    }
}

/// How a request ended without an error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Begun {
    Started,
    NothingToDo,
    DryRun,
    /// The nodes have to set themselves up first, and the operator has not agreed.
    NotSetUp,
}

pub struct Command<'a, D, S, O> {
    pub config: &'a Config,
    pub documents: &'a D,
    pub site: &'a S,
    pub operator: &'a O,
    pub consent: Consent,
    /// The user and the node.
    pub by: String,
}

/// What the command knows before it asks the nodes.
struct Intent {
    request: Request,
    known: Known,
    batch_notes: Vec<String>,
}

impl<D: Documents, S: Site, O: Operator> Command<'_, D, S, O> {
    /// Starts the upgrade, if every node can run the release, the operator agrees, and no work of the kind `Other` is
    /// in progress.
    pub async fn begin<Other: LongWork>(&self, options: &Options) -> Result<Begun, CommandError> {
        self.operator.require_key().await?;
        self.check_no_other_work::<Other>().await?;
        let request = options.request(self.consent, self.operator.examine_files().await?);
        let batch_notes = self.operator.preview_batches().await;
        let (doc, roll) = self.read().await.map_err(CommandError::unavailable)?;
        let known = Known {
            last: doc.upgrade,
            has_zookeeper: self.config.with_zookeeper().is_some(),
            uses_controllers: self.config.uses_controllers(),
            ..Known::default()
        };
        request.version(&known)?;
        let intent = Intent { request, known, batch_notes };
        match intent.request.replaces(&intent.known, roll.as_ref())? {
            Some(current) if !self.consent.dry_run => self.replace::<Other>(&intent, current, roll.as_ref()).await,
            Some(_) | None => {
                let position = intent.known.last.as_ref().and_then(|last| last.position(roll.as_ref()));
                self.plan_and_start::<Other>(&intent, position).await
            }
        }
    }

    /// Starts the way back from the upgrade in progress. If it does not begin, that upgrade continues.
    async fn replace<Other: LongWork>(
        &self,
        intent: &Intent,
        current: &Upgrade,
        roll: Option<&RollDoc>,
    ) -> Result<Begun, CommandError> {
        let was_running = *current.current_state(roll) == RollState::Running;
        let to = &current.to.kafka;
        if was_running {
            // The releases of the nodes must not change between their answers and the new plan.
            self.order_for(Some(current), OperatorOrder::Pause).await?;
            self.operator.tell(&format!("paused the upgrade to Kafka {to}"));
        }
        let begun = match self.await_no_node_stopping().await {
            Ok(position) => self.plan_and_start::<Other>(intent, position).await,
            Err(error) => Err(error),
        };
        match begun {
            Ok(Begun::NothingToDo) => {
                self.order_for(Some(current), OperatorOrder::Abort).await?;
                self.operator.tell(&format!("aborted the upgrade to Kafka {to}, which had not changed any node"));
            }
            Ok(Begun::NotSetUp) | Err(_) if was_running => self.end_pause(current).await,
            Ok(Begun::Started | Begun::DryRun | Begun::NotSetUp) | Err(_) => {}
        }
        begun
    }

    /// `position` is that of the last upgrade before the nodes are asked.
    async fn plan_and_start<Other: LongWork>(
        &self,
        intent: &Intent,
        position: Option<Position>,
    ) -> Result<Begun, CommandError> {
        let mut known = intent.known.clone();
        let planned = loop {
            known.documents_moved = self.site.have_documents_moved();
            match plan(&intent.request, &known) {
                Ok(planned) => break planned,
                Err(Unplanned::Refused(refusal)) => return Err(refusal.into()),
                Err(Unplanned::Needs(Need::Setup(plan, _))) if !self.operator.agrees_to(&plan) => {
                    return Ok(Begun::NotSetUp);
                }
                Err(Unplanned::Needs(need)) => self.find_out(need, &intent.request, &mut known).await?,
            }
        };
        if planned.upgrade.stages.contains(&Stage::Documents) && !known.documents_moved {
            self.check_readers().await?;
        }
        self.operator.show(&planned.upgrade, &notes(self.config, &planned, &intent.batch_notes));
        if planned.upgrade.stages.is_empty() {
            return Ok(Begun::NothingToDo);
        }
        if self.consent.dry_run {
            return Ok(Begun::DryRun);
        }
        self.confirm("start the upgrade?")?;
        let upgrade = planned.upgrade.started(&self.documents.new_id(), &self.by, &self.documents.wall_clock());
        let last = known.last.as_ref();
        let (doc, roll) = self.read().await.map_err(CommandError::unavailable)?;
        // `start` refuses if another upgrade has replaced the last one.
        if let Some(stored) = doc.upgrade.filter(|stored| last.is_some_and(|last| last.id == stored.id)) {
            // The operator may take minutes to answer, and a colleague may resume the upgrade meanwhile.
            let has_continued = match (position, stored.position(roll.as_ref())) {
                (Some(planned), Some(current)) => current.has_continued_since(&planned),
                (None, _) | (_, None) => true,
            };
            if has_continued {
                return Err(question::outdated::<UpgradeDoc>());
            }
            if stored.roll_in_progress(roll.as_ref()).is_some() {
                self.order_for(last, OperatorOrder::Abort).await?;
            }
        }
        let start = |doc: &UpgradeDoc| start(doc, last, &upgrade).map(Some).map_err(Objection::from);
        exclusion::begin::<_, Other>(self.documents, &upgrade.id, start).await.map(|_| Begun::Started)
    }

    /// Fails without consent. `--yes` also confirms a stage that cannot be undone: the operator has chosen that stage with
    /// `--soak`, `--through` or `resume`.
    fn confirm(&self, question: &str) -> Result<(), CommandError> {
        let step = Step::Ordinary;
        match self.consent.to(step) {
            Verdict::Given => Ok(()),
            Verdict::Ask if self.operator.agrees(question) => Ok(()),
            Verdict::NoTerminal => {
                self.operator.lacks_terminal(step);
                Err(CommandError::Declined)
            }
            Verdict::Ask | Verdict::DryRun | Verdict::Refused => Err(CommandError::Declined),
        }
    }

    /// Fails while work of the kind `Other` is in progress, or a node leaves.
    async fn check_no_other_work<Other: LongWork>(&self) -> Result<(), CommandError> {
        exclusion::check::<Other>(self.documents).await?;
        let Some(node) = self.config.nodes.iter().find(|node| node.leaves) else { return Ok(()) };
        let help = "run kafka-node apply, then delete its [[node]]";
        Err(NodeLeaves.because(format!("cannot upgrade while {} leaves: {help}", node.name)).into())
    }

    /// Fails if a consumer group may subscribe to the topics that the migration creates.
    async fn check_readers(&self) -> Result<(), CommandError> {
        // Only super users see them there.
        if self.config.security.enabled {
            return Ok(());
        }
        match self.operator.readers().await.refusal() {
            Some(refusal) => Err(CommandError::unchanged(TopicReaders.because(refusal))),
            None => Ok(()),
        }
    }

    /// The upgrade and the last rolling restart.
    async fn read(&self) -> Result<(UpgradeDoc, Option<RollDoc>), DocumentError> {
        self.documents.read_with_roll().await
    }
}

/// All that the operator should know about a plan.
fn notes(config: &Config, Planned { upgrade, notes }: &Planned, batch_notes: &[String]) -> Vec<String> {
    let mut notes = notes.clone();
    let from = Vec::from_iter(upgrade.nodes.iter().map(|node| node.runs.kafka.as_str()));
    let faults = release_faults::of_upgrade(config, &from, &upgrade.to.kafka);
    notes.extend(faults.iter().map(|fault| format!("{}; {}", fault.text, fault.remedy)));
    if !upgrade.stages.is_empty() {
        notes.extend_from_slice(batch_notes);
    }
    if upgrade.together.is_some() && upgrade.stages.iter().any(|stage| matches!(stage, Stage::Migration(_))) {
        notes.push("during the migration to KRaft, the nodes restart one at a time".to_owned());
    }
    notes
}
