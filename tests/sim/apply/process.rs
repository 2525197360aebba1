//! A command or a worker of the product as a future that the schedule polls, and the shared documents as it sees them.
//! It yields before each request, so it can crash or stall between any two effects.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::cluster::documents::error::DocumentError;
use kafka_node_core::cluster::documents::presence::{self, OnlineNode};
use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::RollDoc;
use kafka_node_core::model::{Moment, Rng};
use kafka_node_core::workflow::Documents;

use crate::invariants::{Broken, hold};
use crate::schedule::between;

use super::world::{World, name};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Worker,
    /// `apply --yes`.
    Automation,
    /// Any command of a person.
    Command,
}

/// What a process needs of the world in which it runs.
pub trait Surroundings: 'static {
    fn now(&self) -> u64;
    fn rng(&mut self) -> &mut Rng;
    /// Counts the starts of the supervisor of `node`.
    fn boots(&self, node: usize) -> u32;
    /// Whether a fault happens now that has this mean frequency.
    fn fault(&mut self, per_mille: u64) -> bool;
    fn note_fault(&mut self, event: &'static str, node: usize);
    fn note_error(&mut self, error: &str, node: usize);
    fn check(&mut self) -> Result<(), Broken>;
    /// A request that may be lost, or whose reply may be lost.
    fn request<T>(&mut self, effect: impl FnOnce(&mut Self) -> Result<T, String>) -> Result<T, String>;
}

/// What a process and its scheduler share.
pub struct Link<W = World> {
    pub world: Rc<RefCell<W>>,
    pub node: usize,
    kind: Kind,
    sleeps_until: Rc<Cell<u64>>,
    is_before_effect: Rc<Cell<bool>>,
    /// It has stored tentative work.
    has_begun: Rc<Cell<bool>>,
}

impl<W> Clone for Link<W> {
    fn clone(&self) -> Link<W> {
        Link {
            world: Rc::clone(&self.world),
            sleeps_until: Rc::clone(&self.sleeps_until),
            is_before_effect: Rc::clone(&self.is_before_effect),
            has_begun: Rc::clone(&self.has_begun),
            ..*self
        }
    }
}

pub struct Process<T, W = World> {
    link: Link<W>,
    /// The boot of the machine with which the process ends.
    boot: Option<u32>,
    future: Pin<Box<dyn Future<Output = Result<T, String>>>>,
}

impl<T, W: Surroundings> Process<T, W> {
    pub fn new(
        world: &Rc<RefCell<W>>,
        node: usize,
        kind: Kind,
        main: impl AsyncFnOnce(Link<W>) -> Result<T, String> + 'static,
    ) -> Process<T, W> {
        let (sleeps_until, is_before_effect, has_begun) = Default::default();
        let link = Link { world: Rc::clone(world), node, kind, sleeps_until, is_before_effect, has_begun };
        let (boot, own) = (Some(world.borrow().boots(node)), link.clone());
        Process { link, boot, future: Box::pin(async move { main(own).await }) }
    }

    /// A step of a rolling restart restarts the whole machine in the model, but a real one ends no command.
    pub fn outliving_restarts(self) -> Process<T, W> {
        Process { boot: None, ..self }
    }

    /// Runs for one second. Returns the result if the process has exited.
    pub fn run(&mut self) -> Result<Option<Result<T, String>>, Broken> {
        let Link { world, node, sleeps_until, is_before_effect, .. } = &self.link;
        let steps = between(world.borrow_mut().rng(), 1, 14);
        for _ in 0..steps {
            let mut it = world.borrow_mut();
            if self.boot.is_some_and(|boot| boot != it.boots(*node)) {
                return Ok(Some(Err("its machine went down".to_owned())));
            } else if it.now() < sleeps_until.get() {
                break;
            } else if it.fault(7) {
                it.note_fault("crash", *node);
                return Ok(Some(Err("it crashed".to_owned())));
            } else if it.fault(if is_before_effect.get() { 30 } else { 2 }) {
                it.note_fault("stall", *node);
                sleeps_until.set(it.now() + between(it.rng(), 30, 300));
                break;
            }
            drop(it);
            let poll = self.future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            let mut it = world.borrow_mut();
            it.check()?;
            if let Poll::Ready(result) = poll {
                if let Err(error) = &result {
                    it.note_error(error, *node);
                }
                return Ok(Some(result));
            }
        }
        Ok(None)
    }
}

impl<W: Surroundings> Link<W> {
    /// Lets the other processes run.
    pub async fn step(&self) {
        let mut has_yielded = false;
        poll_fn(|_| if std::mem::replace(&mut has_yielded, true) { Poll::Ready(()) } else { Poll::Pending }).await;
    }

    /// A request that may be lost, or whose reply may be lost.
    pub async fn request<T>(&self, effect: impl FnOnce(&mut W) -> Result<T, String>) -> Result<T, String> {
        self.step().await;
        self.world.borrow_mut().request(effect)
    }

    /// A request to change the cluster, which is sent at once after the write that allows it. The process may stall
    /// before its next one.
    pub async fn effect<T>(&self, effect: impl FnOnce(&mut W) -> Result<T, String>) -> Result<T, String> {
        let reply = self.world.borrow_mut().request(effect);
        self.step_before_effect().await;
        reply
    }

    /// A stall does most harm here, so it is more frequent.
    pub async fn step_before_effect(&self) {
        self.is_before_effect.set(true);
        self.step().await;
        self.is_before_effect.set(false);
    }

    pub async fn let_pass(&self, span: Duration) {
        self.sleeps_until.set(self.world.borrow().now() + span.as_secs().max(1));
        self.step().await;
    }
}

impl Surroundings for World {
    fn now(&self) -> u64 {
        self.now
    }

    fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    fn boots(&self, node: usize) -> u32 {
        self.machines[node].boots
    }

    fn fault(&mut self, per_mille: u64) -> bool {
        World::fault(self, per_mille)
    }

    fn note_fault(&mut self, event: &'static str, node: usize) {
        self.note(event, |_| name(node).to_string());
    }

    fn note_error(&mut self, error: &str, node: usize) {
        self.note("error", |_| format!("{}: {error}", name(node)));
        error.clone_into(&mut self.obstacle);
    }

    fn check(&mut self) -> Result<(), Broken> {
        World::check(self)
    }

    fn request<T>(&mut self, effect: impl FnOnce(&mut World) -> Result<T, String>) -> Result<T, String> {
        World::request(self, effect)
    }
}

impl Link {
    fn stored<P: Procedure>(&self, world: &World) -> P {
        let of_apply = (&world.doc as &dyn Any).downcast_ref::<P>();
        of_apply.or((&world.upgrade as &dyn Any).downcast_ref()).expect("a known document").clone()
    }

    /// Stores what a node reads of `doc`.
    fn store<P: Procedure>(&self, world: &mut World, doc: &P) {
        let doc: Box<dyn Any> = Box::new(P::parse(doc.render().as_bytes()).expect("a valid document"));
        match doc.downcast::<ApplyDoc>() {
            Ok(doc) => {
                let before = std::mem::replace(&mut world.doc, *doc);
                world.broken = world.broken.take().or(self.observe_write(world, &before).err());
            }
            Err(doc) => {
                world.upgrade = *doc.downcast().expect("the upgrade");
                self.has_begun.set(world.upgrade.upgrade.as_ref().is_some_and(|it| it.is_tentative));
            }
        }
    }

    fn observe_write(&self, world: &mut World, before: &ApplyDoc) -> Result<(), Broken> {
        let Some(after) = &world.doc.change else { return Ok(()) };
        self.has_begun.set(after.flow.is_tentative);
        let Some(before) = &before.change else { return Ok(()) };
        if self.kind == Kind::Automation && !before.flow.is_tentative {
            hold!(automation_undoes_no_pause_and_no_abort(before, after));
            hold!(automation_leaves_a_job_alone(before, after));
        }
        if before.flow.id == after.flow.id && before.workers[0] != after.workers[0] {
            world.note("takeover", |_| name(self.node).to_string());
        }
        Ok(())
    }
}

impl Documents for Link {
    async fn read<P: Procedure>(&self) -> Result<P, DocumentError> {
        self.request(|world| Ok(self.stored(world))).await.map_err(DocumentError::Failed)
    }

    async fn read_with_roll<P: Procedure>(&self) -> Result<(P, Option<RollDoc>), DocumentError> {
        let read = |world: &mut World| {
            let is_blind = self.has_begun.get() && !world.decisions.looks_again;
            Ok((if is_blind { P::default() } else { self.stored(world) }, world.roll.clone()))
        };
        self.request(read).await.map_err(DocumentError::Failed)
    }

    async fn edit<P: Procedure>(&self, change: impl Fn(&P) -> Result<P, String>) -> Result<P, DocumentError> {
        // Commands that race need time between what they read and what they write.
        if self.kind != Kind::Worker && self.world.borrow_mut().rng.chance(30) {
            self.pause(Duration::from_secs(2)).await;
        }
        let edit = |world: &mut World| {
            let before = self.stored(world);
            let after = change(&before);
            after.iter().filter(|after| **after != before).for_each(|after| self.store(world, after));
            Ok(after)
        };
        self.request(edit).await.map_err(DocumentError::Failed)?.map_err(DocumentError::Refused)
    }

    async fn edit_roll(
        &self,
        change: impl Fn(Option<&RollDoc>) -> Result<RollDoc, String>,
    ) -> Result<(), DocumentError> {
        let edit = |world: &mut World| {
            let roll = change(world.roll.as_ref())?;
            if self.kind == Kind::Command && world.roll.as_ref() != Some(&roll) {
                world.looked_at.entry(super::world::change_of(&roll.id)).and_modify(|is_resumed| *is_resumed = true);
            }
            world.roll = Some(roll);
            Ok(())
        };
        self.request(edit).await.map_err(DocumentError::Failed)
    }

    async fn online(&self) -> Result<Vec<OnlineNode>, DocumentError> {
        let line =
            br#"{"v": 1, "machine": "m", "boot": "b", "version": "0.8.0", "well": true, "words": "", "config": ""}"#;
        let presence = presence::parse(Default::default(), line, Duration::ZERO).expect("a presence");
        let online = |world: &mut World| {
            let up = (0..world.machines.len()).filter(|node| world.cluster.nodes[*node].is_up);
            Ok(up.map(|node| OnlineNode { node: name(node), ..presence.clone() }).collect())
        };
        self.request(online).await.map_err(DocumentError::Failed)
    }

    async fn pause(&self, span: Duration) {
        self.let_pass(span).await;
    }

    fn now(&self) -> Moment {
        let world = self.world.borrow();
        let is_frozen = self.kind == Kind::Worker && !world.decisions.renews;
        Moment::from_origin(Duration::from_secs(if is_frozen { 0 } else { world.now }))
    }

    fn wall_clock(&self) -> String {
        String::new()
    }

    fn new_id(&self) -> String {
        let mut world = self.world.borrow_mut();
        world.ids += 1;
        format!("id{}", world.ids)
    }
}
