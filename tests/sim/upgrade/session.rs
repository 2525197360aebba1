//! The cluster and the terminal as one process sees them: a command, or the worker that answers its question. A command
//! can have a mishap at any request, and each of its writes is compared with what the operator has agreed to.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{pending, poll_fn};
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use kafka_node_core::cluster::documents::error::DocumentError;
use kafka_node_core::cluster::documents::presence::OnlineNode;
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState};
use kafka_node_core::cluster::store::readers::Readers;
use kafka_node_core::model::{Moment, WorkTask};
use kafka_node_core::upgrade::settings::stored::Stored;
use kafka_node_core::upgrade::stages::document::{Upgrade, UpgradeDoc};
use kafka_node_core::upgrade::stages::release_check::CheckAnswer;
use kafka_node_core::upgrade::stages::stage::Stage;
use kafka_node_core::upgrade::work::command::{Operator, Options, Site};
use kafka_node_core::workflow::consent::Step;
use kafka_node_core::workflow::setup::SetupPlan;
use kafka_node_core::workflow::worker::{Outcome, Turn, Worker};
use kafka_node_core::workflow::{CommandError, Documents};

use crate::apply::process::Link;

use super::operator::{Answer, Typed, Verb};
use super::{AT, BRIDGE, CLUSTER, Node, Waits, World};

/// The nodes can finish a stage in this time.
const STALL: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mishap {
    /// After a write has been stored.
    Dies,
    /// The same, but the command gets an error.
    LosesReply,
    /// The same, but the store tries again with the new document.
    RepeatsWrite,
    LosesRequest,
    /// Before a request.
    Stalls,
    ControlC,
}

impl Mishap {
    pub const ALL: [Mishap; 6] = [
        Mishap::Dies,
        Mishap::LosesReply,
        Mishap::RepeatsWrite,
        Mishap::LosesRequest,
        Mishap::Stalls,
        Mishap::ControlC,
    ];

    pub fn needs_write(self) -> bool {
        matches!(self, Mishap::Dies | Mishap::LosesReply | Mishap::RepeatsWrite)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Interruption {
    pub mishap: Mishap,
    /// How many of the requests that can have this mishap come before it.
    pub after: u64,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Access {
    Read,
    Write,
}

/// What has happened to a command so far.
#[derive(Default)]
pub struct Seen {
    pub mishap: Option<Mishap>,
    pub has_posed: bool,
    /// The id of the upgrade that the command has stored.
    pub stored: Option<String>,
    /// The id of the upgrade that it has paused in order to plan the way back.
    pub paused_for_plan: Option<String>,
    /// The stages of the plan that it has printed.
    shown: Option<Vec<Stage>>,
    /// The next stage at its first read, which is the one that `resume` asks about.
    first_stage: Option<String>,
    has_asked: bool,
    has_shown_setup: bool,
    /// For each node, whether `finish-upgrade` only reported in the last presences that it has read.
    reporting: Vec<bool>,
}

pub struct Session {
    pub link: Link<World>,
    /// `None` for a worker.
    typed: Option<Typed>,
    interruption: Cell<Option<Interruption>>,
    /// The operator takes some time to answer.
    is_at_prompt: Cell<bool>,
    pub seen: RefCell<Seen>,
}

impl Session {
    pub fn of_worker(link: Link<World>) -> Session {
        Session {
            link,
            typed: None,
            interruption: Cell::default(),
            is_at_prompt: Cell::default(),
            seen: RefCell::default(),
        }
    }

    pub fn of_command(link: Link<World>, typed: Typed, interruption: Option<Interruption>) -> Session {
        Session { typed: Some(typed), interruption: Cell::new(interruption), ..Session::of_worker(link) }
    }

    pub async fn unless_dead<T>(&self, command: impl Future<Output = T>) -> Option<T> {
        let mut command = pin!(command);
        let run = poll_fn(|context| match command.as_mut().poll(context) {
            Poll::Pending if self.seen.borrow().mishap == Some(Mishap::Dies) => Poll::Ready(None),
            poll => poll.map(Some),
        });
        run.await
    }

    async fn request<T>(&self, access: Access, effect: impl Fn(&mut World) -> T) -> Result<T, DocumentError> {
        let mishap = self.before_request(access).await;
        let send = || effect(&mut self.link.world.borrow_mut());
        let lost = || Err(DocumentError::Failed("no reply".to_owned()));
        if mishap == Some(Mishap::LosesRequest) {
            return lost();
        }
        let reply = send();
        match mishap {
            Some(Mishap::Dies) => pending().await,
            Some(Mishap::LosesReply) => lost(),
            Some(Mishap::RepeatsWrite) => Ok(send()),
            Some(Mishap::LosesRequest | Mishap::Stalls | Mishap::ControlC) | None => Ok(reply),
        }
    }

    /// Lets the nodes work, and returns the mishap of the request.
    async fn before_request(&self, access: Access) -> Option<Mishap> {
        if self.is_at_prompt.take() {
            let seconds = self.link.world.borrow_mut().rng.below(10);
            self.link.let_pass(Duration::from_secs(seconds)).await;
        }
        self.link.step().await;
        let Interruption { mishap, after } = self.interruption.get()?;
        if mishap.needs_write() && access == Access::Read {
            return None;
        }
        if after > 0 {
            self.interruption.set(Some(Interruption { mishap, after: after - 1 }));
            return None;
        }
        self.interruption.set(None);
        self.seen.borrow_mut().mishap = Some(mishap);
        self.link.world.borrow_mut().count(&format!("{mishap:?}"));
        if mishap == Mishap::Stalls {
            self.link.let_pass(STALL).await;
        }
        Some(mishap)
    }

    /// Whether the operator has agreed to a step, if the command `has_asked` about it.
    fn has_consent(&self, has_asked: bool) -> bool {
        match self.typed.as_ref().map(|typed| typed.answer) {
            Some(Answer::YesOption) => true,
            Some(Answer::Agrees) => has_asked,
            Some(Answer::Declines | Answer::NoTerminal | Answer::DryRun) | None => false,
        }
    }

    fn store(&self, world: &mut World, doc: UpgradeDoc) {
        let before = std::mem::replace(&mut world.doc, doc.clone());
        let Some(typed) = &self.typed else { return };
        if let Some(check) = doc.check.filter(|check| before.check.as_ref().is_none_or(|it| it.id != check.id)) {
            self.seen.borrow_mut().has_posed = true;
            let may_set_up = self.has_consent(self.seen.borrow().has_shown_setup);
            world.require(may_set_up || !check.sets_up, "the nodes set themselves up without consent");
        }
        if doc.upgrade == before.upgrade {
            return;
        }
        world.story.push(format!("the command stores {:?}", doc.upgrade.as_ref().map(|it| &it.flow)));
        world.require(typed.answer != Answer::DryRun, "a dry run has changed the upgrade");
        match (before.upgrade, doc.upgrade, &typed.verb) {
            (Some(before), Some(after), _) if before.id == after.id => self.observe_change(world, &before, &after),
            (_, Some(after), Verb::Begin(options)) if self.seen.borrow().stored.is_none() => {
                world.require(after.is_tentative, "an upgrade began without a second look for other work");
                world.observe_start(options, &after, &self.seen.borrow().reporting);
            }
            _ => return world.count("upgrade that its command withdraws"),
        }
        if let Some(new) = world.doc.upgrade.clone().filter(|it| world.started.insert(it.id.clone())) {
            let mut seen = self.seen.borrow_mut();
            let is_agreed = self.has_consent(seen.has_asked) && seen.shown.as_ref() == Some(&new.stages);
            world.require(is_agreed, "an upgrade was stored without consent to its plan");
            seen.stored = Some(new.id.clone());
        }
    }

    fn observe_change(&self, world: &mut World, before: &Upgrade, after: &Upgrade) {
        let mut seen = self.seen.borrow_mut();
        let revives =
            before.is_over(None) && std::mem::discriminant(&before.state) != std::mem::discriminant(&after.state);
        world.require(!revives, "a command has changed the state of an upgrade that was over");
        if matches!(self.verb(), Some(Verb::Begin(_))) && matches!(after.state, RollState::Paused { .. }) {
            seen.paused_for_plan = Some(after.id.clone());
        }
        let leaves_zookeeper = after.through && !before.through;
        if leaves_zookeeper || (after.is_agreed && !before.is_agreed) {
            let is_agreed = matches!(self.verb(), Some(Verb::Resume))
                && self.has_consent(seen.has_asked)
                && seen.first_stage == Some(after.roll_id());
            world.require(is_agreed, "a step that cannot be undone was begun without consent to it");
            world.agreed |= leaves_zookeeper;
            world.waits.agreed.push(after.roll_id());
            if let Some(awaited) = before.awaited(world.roll.as_ref()) {
                world.count(&format!("resume: {awaited:?}"));
            }
        }
    }

    fn verb(&self) -> Option<&Verb> {
        self.typed.as_ref().map(|typed| &typed.verb)
    }
}

impl World {
    fn document<P: Procedure>(&self) -> P {
        let of_upgrade = (&self.doc as &dyn Any).downcast_ref::<P>();
        of_upgrade.or((&self.apply as &dyn Any).downcast_ref()).expect("a known document").clone()
    }

    /// A command has stored this `upgrade`. `reporting` has the mode of each node as the command knows it.
    fn observe_start(&mut self, options: &Options, upgrade: &Upgrade, reporting: &[bool]) {
        let is_current =
            |node: &Node| upgrade.nodes.iter().any(|it| it.node == node.name.as_str() && it.runs == node.runs);
        self.require(self.nodes.iter().all(is_current), "a plan was stored for releases that the nodes no longer run");
        self.nodes.iter_mut().zip(reporting).for_each(|(node, reports)| node.has_reported = *reports);
        let is_withheld = options.soak == Some(Duration::ZERO) && reporting.contains(&true);
        let has_timer = options.soak.is_some() || options.through;
        self.waits = Waits {
            after_first: options.pause_after_first,
            before_finish: !has_timer || is_withheld,
            ..Waits::default()
        };
        self.count("upgrade");
        if upgrade.returns_to_zookeeper() {
            self.count("withdrawal");
        }
        if upgrade.stages.contains(&Stage::Documents) {
            self.count("migration");
            self.agreed = options.through || self.moved;
        }
    }
}

impl Documents for Session {
    async fn read<P: Procedure>(&self) -> Result<P, DocumentError> {
        self.request(Access::Read, |world| world.document()).await
    }

    async fn read_with_roll<P: Procedure>(&self) -> Result<(P, Option<RollDoc>), DocumentError> {
        let read = |world: &mut World| {
            let stage = world.doc.upgrade.as_ref().map(|upgrade| upgrade.roll_id());
            self.seen.borrow_mut().first_stage.get_or_insert(stage.unwrap_or_default());
            (world.document(), world.roll.clone())
        };
        self.request(Access::Read, read).await
    }

    async fn edit<P: Procedure>(&self, change: impl Fn(&P) -> Result<P, String>) -> Result<P, DocumentError> {
        let edit = |world: &mut World| {
            let after = change(&world.document())?;
            let doc = (&after as &dyn Any).downcast_ref::<UpgradeDoc>().expect("the document of the upgrade");
            let is_new = doc.upgrade.as_ref().is_some_and(|it| !world.started.contains(&it.id));
            // The race with `apply` is about this moment.
            if is_new && world.rng.chance(world.apply_races) {
                world.begin_apply();
            }
            self.store(world, doc.clone());
            Ok(after)
        };
        self.request(Access::Write, edit).await?.map_err(DocumentError::Refused)
    }

    async fn edit_roll(
        &self,
        change: impl Fn(Option<&RollDoc>) -> Result<RollDoc, String>,
    ) -> Result<(), DocumentError> {
        let edit = |world: &mut World| {
            let roll = change(world.roll.as_ref())?;
            if matches!(self.verb(), Some(Verb::Resume)) && roll.awaited().is_none() {
                world.waits.is_unseen = false;
                if let Some(awaited) = world.roll.as_ref().and_then(RollDoc::awaited) {
                    world.count(&format!("resume: {awaited:?}"));
                }
            }
            world.story.push(format!("the command leaves the rolling restart {} {}", roll.id, roll.state));
            world.roll = Some(roll);
            Ok(())
        };
        self.request(Access::Write, edit).await?.map_err(DocumentError::Refused)
    }

    async fn online(&self) -> Result<Vec<OnlineNode>, DocumentError> {
        let online = |world: &mut World| {
            self.seen.borrow_mut().reporting = world.nodes.iter().map(|node| node.reports).collect();
            world.nodes.iter().map(Node::presence).collect()
        };
        self.request(Access::Read, online).await
    }

    async fn pause(&self, span: Duration) {
        self.link.let_pass(span).await;
    }

    fn now(&self) -> Moment {
        Moment::from_origin(Duration::from_secs(self.link.world.borrow().now))
    }

    fn wall_clock(&self) -> String {
        AT.to_owned()
    }

    fn new_id(&self) -> String {
        let mut world = self.link.world.borrow_mut();
        world.ids += 1;
        format!("id{}", world.ids)
    }
}

impl Site for Session {
    fn have_documents_moved(&self) -> bool {
        self.link.world.borrow().moved
    }

    fn bridge_version(&self) -> Option<String> {
        Some(BRIDGE.to_owned())
    }

    async fn cluster_id(&self) -> Result<String, String> {
        self.request(Access::Read, |_| CLUSTER.to_owned()).await.map_err(|error| error.to_string())
    }

    async fn settings(&self) -> Result<Stored, String> {
        self.request(Access::Read, |_| Stored::default()).await.map_err(|error| error.to_string())
    }

    async fn features(&self) -> Result<BTreeMap<String, i16>, String> {
        self.request(Access::Read, |_| BTreeMap::new()).await.map_err(|error| error.to_string())
    }

    fn wake_supervisor(&self) {}
}

impl Operator for Session {
    fn tell(&self, _: &str) {}

    fn show(&self, upgrade: &Upgrade, _: &[String]) {
        self.seen.borrow_mut().shown = Some(upgrade.stages.clone());
    }

    fn agrees_to(&self, _: &SetupPlan) -> bool {
        self.seen.borrow_mut().has_shown_setup = true;
        self.has_consent(true)
    }

    fn agrees(&self, _: &str) -> bool {
        self.seen.borrow_mut().has_asked = true;
        self.is_at_prompt.set(true);
        self.link.world.borrow_mut().count("prompt");
        // So a command that asks without a terminal, or in a dry run, breaks an invariant.
        self.typed.as_ref().is_some_and(|typed| typed.answer != Answer::Declines)
    }

    fn lacks_terminal(&self, _: Step) {}

    async fn interrupts(&self) {
        let is_pressed = || self.seen.borrow().mishap == Some(Mishap::ControlC);
        poll_fn(|_| if is_pressed() { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    async fn require_key(&self) -> Result<(), CommandError> {
        Ok(())
    }

    async fn examine_files(&self) -> Result<Option<String>, CommandError> {
        Ok(None)
    }

    async fn preview_batches(&self) -> Vec<String> {
        Vec::new()
    }

    async fn readers(&self) -> Readers {
        self.link.world.borrow().readers.clone()
    }
}

impl Worker for &Session {
    type Doc = UpgradeDoc;

    async fn answer(&mut self, doc: &UpgradeDoc) -> Result<CheckAnswer, String> {
        Ok(self.link.world.borrow_mut().answer(self.link.node, doc.check.as_ref().expect("a question")))
    }

    fn is_for_all(&self, _: &UpgradeDoc, _: Option<&RollDoc>, _: &WorkTask) -> bool {
        false
    }

    /// `cluster` does the tasks of the stages, one in each event.
    async fn round(
        &mut self,
        _: &UpgradeDoc,
        _: Option<&RollDoc>,
        _: &WorkTask,
        _: &mut Outcome,
    ) -> Result<Turn, String> {
        Ok(Turn::Obsolete)
    }
}
