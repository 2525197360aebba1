//! Runs one schedule: each second the world, the commands, and the child processes of each supervisor.

use std::cell::RefCell;
use std::rc::Rc;

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::apply::planning::Request;
use kafka_node_core::apply::stage::{Adjusts, Stage};
use kafka_node_core::apply::worker::ApplyWorker;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState};
use kafka_node_core::cluster::documents::workflow::{OperatorOrder, Workflow};
use kafka_node_core::membership::placement::{Goal, Job};
use kafka_node_core::model::WorkTask;
use kafka_node_core::upgrade::stages::document::UpgradeDoc;
use kafka_node_core::upgrade::stages::release_check::CheckAnswer;
use kafka_node_core::workflow::LongWork;
use kafka_node_core::workflow::worker::{Outcome, Turn, Worker, work};

use crate::invariants::{Broken, hold};

use super::files::Value;
use super::follower::Followed;
use super::operator::{Operator, apply};
use super::process::{Kind, Link, Process};
use super::world::{Counts, FAULTS, RECOVERY, World, name};

pub struct Schedule {
    world: Rc<RefCell<World>>,
    supervisors: Vec<Supervisor>,
}

#[derive(Default)]
struct Supervisor {
    upgrade: Followed<World>,
    change: Followed<World>,
}

impl Schedule {
    pub fn new(world: World) -> Schedule {
        let supervisors = world.machines.iter().map(|_| Supervisor::default()).collect();
        Schedule { world: Rc::new(RefCell::new(world)), supervisors }
    }

    /// The operator requests the `job` whenever the files are applied, until it has nothing to do.
    pub fn run(mut self, job: Option<Job>) -> Result<Counts, Broken> {
        let mut operator = Operator::new(&mut self.world.borrow_mut().rng, job.clone());
        let factor = if let Some(Job::Raise { factor, .. }) = job { factor } else { 0 };
        self.world.borrow_mut().cluster.raised_to = factor;
        let settings = self.world.borrow().cluster.settings.clone();
        self.world.borrow_mut().note("files", |world| format!("{} old nodes, {:?}", world.old, world.files));
        while !(operator.is_content && self.is_quiet()) {
            self.tick()?;
            operator.act(&self.world)?;
        }
        let world = self.world.borrow();
        hold!(only_the_settings_of_the_operator_are_left(&world.cluster.settings, &settings));
        hold!(the_cluster_follows_the_files_after_the_last_fault(&world.differences()));
        let partitions = || world.cluster.partitions.iter().map(|it| &it.partition);
        let replicas: Vec<usize> = partitions().map(|it| it.replicas.len()).collect();
        hold!(a_job_reaches_its_goal(&replicas, replicas.iter().all(|count| *count >= factor)));
        for it in partitions().filter(|_| job == Some(Job::Balance) && world.doc.left_empty.is_empty()) {
            let led = |id| partitions().filter(|other| other.leader == Some(id)).count();
            let leaders: Vec<usize> = it.replicas.iter().copied().map(led).collect();
            let is_even = it.leader == Some(it.replicas[0]) && leaders.iter().all(|count| leaders[0] <= count + 1);
            hold!(a_job_reaches_its_goal(&leaders, is_even));
        }
        Ok(world.counts.clone())
    }

    /// The results of `apply --yes` during a paused job: before and after a node has come to differ from the same files,
    /// as with a new secret.
    pub fn apply_during_a_job(mut self) -> Result<[Result<bool, String>; 2], Broken> {
        self.world.borrow_mut().calm_down();
        while self.finish(Kind::Command, None)? != Ok(true) {
            self.tick()?;
        }
        let mut world = self.world.borrow_mut();
        let flow = world.doc.flow_mut().expect("a change");
        flow.stages = vec![Stage::Move { goal: Goal { job: Some(Job::Balance), ..Goal::default() } }];
        (flow.done, flow.state) = (0, OperatorOrder::Pause.state("root"));
        world.roll = None;
        drop(world);
        let same = self.finish(Kind::Automation, None)?;
        self.world.borrow_mut().machines[1].loaded.value = Value::Good(9);
        Ok([same, self.finish(Kind::Automation, None)?])
    }

    /// A change with a planned pause stops at its first node, and the operator corrects the files. Returns the stage
    /// that pauses in the change of the next `apply --yes`.
    pub fn correct_before_the_pause(mut self) -> Result<Option<usize>, Broken> {
        self.world.borrow_mut().calm_down();
        while self.finish(Kind::Command, None)? != Ok(true) {
            self.tick()?;
        }
        self.world.borrow_mut().pauses = true;
        self.world.borrow_mut().edit("wrong value", |files| files.value = Value::FailsAtStart);
        assert_eq!(self.finish(Kind::Command, None)?, Ok(false));
        while !matches!(self.world.borrow().roll, Some(RollDoc { state: RollState::Stopped { .. }, .. })) {
            self.tick()?;
        }
        self.world.borrow_mut().pauses = false;
        self.world.borrow_mut().edit("correction", |files| files.value = Value::Good(2));
        assert_eq!(self.finish(Kind::Automation, None)?, Ok(false));
        let world = self.world.borrow();
        let change = world.doc.change.as_ref().filter(|it| it.fingerprint == world.config.fingerprint);
        Ok(change.expect("a new change").flow.pause_after_first)
    }

    /// The nodes meet a plan of kafka-node 0.8.0 with temporary settings, and automation then runs `apply --yes`.
    pub fn continue_without_restarts(mut self, adjusts: Adjusts) -> Result<(), Broken> {
        self.world.borrow_mut().calm_down();
        while self.finish(Kind::Command, None)? != Ok(true) {
            self.tick()?;
        }
        let mut world = self.world.borrow_mut();
        world.edit("second edit", |files| files.value = Value::Good(2));
        let fingerprint = world.config.fingerprint.clone();
        let change = world.doc.change.as_mut().expect("a change");
        let stage = Stage::Reload { nodes: change.workers[..1].to_vec(), servers: None, adjusts: Some(adjusts) };
        change.flow = Workflow::new(vec![stage]);
        change.flow.start("earlier", "root", "");
        change.fingerprint = fingerprint;
        drop(world);
        (0..50).try_for_each(|_| self.tick())?;
        let state = self.world.borrow().doc.flow().expect("a change").state.clone();
        assert!(state.is_outdated() && state.to_string().contains("restarts a broker"), "{state}");

        assert!(self.finish(Kind::Automation, None)?.is_ok());
        while self.finish(Kind::Automation, None)? != Ok(true) {
            self.tick()?;
        }
        let world = self.world.borrow();
        assert_eq!(world.doc.flow().expect("a change").state, RollState::Done);
        assert!(world.report(0).restarts.is_empty());
        Ok(())
    }

    /// Runs one command on the first node to its end.
    fn finish(&mut self, kind: Kind, job: Option<Job>) -> Result<Result<bool, String>, Broken> {
        let mut command = apply(&self.world, 0, kind, &Request { job, ..Request::default() });
        loop {
            if let Some(result) = command.run()? {
                return Ok(result);
            }
            self.tick()?;
        }
    }

    /// Runs `apply --yes` on all nodes within some seconds, without any fault. Returns the number of the changes, and
    /// the result of each command.
    pub fn apply_everywhere(mut self) -> Result<(u64, Vec<Result<bool, String>>), Broken> {
        self.world.borrow_mut().calm_down();
        self.tick()?;
        let stays = |node: &usize| !self.world.borrow().files.entries[*node].leaves;
        let mut nodes: Vec<usize> = (0..self.supervisors.len()).filter(stays).collect();
        let (mut commands, mut results) = (Vec::new(), Vec::new());
        while !(nodes.is_empty() && commands.is_empty()) {
            while let Some(node) = nodes.pop_if(|_| self.world.borrow_mut().rng.chance(50)) {
                commands.push(apply(&self.world, node, Kind::Automation, &Request::default()).outliving_restarts());
            }
            for mut command in std::mem::take(&mut commands) {
                match command.run()? {
                    Some(result) => results.push(result),
                    None => commands.push(command),
                }
            }
            self.tick()?;
        }
        Ok((self.world.borrow().counts.get("change").copied().unwrap_or_default(), results))
    }

    /// Starts a command every minute while a node is dead. Returns the error of the first one.
    pub fn ask_a_dead_node(mut self) -> Result<String, Broken> {
        self.world.borrow_mut().calm_down();
        self.world.borrow_mut().switch_off(1, FAULTS + RECOVERY);
        let mut commands = Vec::new();
        loop {
            if self.world.borrow().now.is_multiple_of(60) {
                commands.push(apply(&self.world, 0, Kind::Automation, &Request::default()));
            }
            for (index, command) in commands.iter_mut().enumerate() {
                if let Some(result) = command.run()? {
                    assert_eq!(index, 0, "{result:?}");
                    return Ok(result.expect_err("a refusal"));
                }
            }
            self.tick()?;
        }
    }

    fn is_quiet(&self) -> bool {
        self.world.borrow().is_quiet() && self.supervisors.iter().all(|it| it.upgrade.is_idle() && it.change.is_idle())
    }

    fn tick(&mut self) -> Result<(), Broken> {
        let mut world = self.world.borrow_mut();
        world.tick()?;
        if world.now == world.last_fault + RECOVERY {
            let lines = world.doc.change.iter().flat_map(|change| change.lines(world.roll.as_ref(), ""));
            let lines: Vec<String> = lines.chain([format!("last obstacle: {}", world.obstacle)]).collect();
            hold!(the_cluster_follows_the_files_after_the_last_fault(&lines));
        }
        drop(world);
        self.supervisors.iter_mut().enumerate().try_for_each(|(node, it)| it.supervise(&self.world, node))
    }
}

impl Supervisor {
    fn supervise(&mut self, shared: &Rc<RefCell<World>>, node: usize) -> Result<(), Broken> {
        let world = shared.borrow();
        if !world.cluster.nodes[node].is_up {
            *self = Supervisor::default();
        } else if world.cluster.is_available() {
            let of_upgrade = world.upgrade.flow().and_then(|flow| flow.admission());
            self.upgrade.follow(world.now, of_upgrade, |due| {
                Process::new(shared, node, Kind::Worker, async move |link| upgrade_child(link, &due).await)
            });
            self.change.follow(world.now, world.doc.task(&name(node), world.roll.as_ref()), |due| {
                Process::new(shared, node, Kind::Worker, async move |link| apply_child(link, &due).await)
            });
        }
        drop(world);
        self.upgrade.run()?;
        self.change.run()
    }
}

async fn upgrade_child(link: Link, due: &WorkTask) -> Result<Outcome, String> {
    work::<_, ApplyDoc>(&link, &name(link.node), Some(due), &mut NoStages).await
}

async fn apply_child(link: Link, due: &WorkTask) -> Result<Outcome, String> {
    let node = name(link.node);
    let (tasks, loaded) = (link.world.borrow().decisions.tasks, link.world.borrow().machines[link.node].loaded.clone());
    let leaving = loaded.brokers_that(|entry| entry.leaves);
    let mut worker = ApplyWorker::new(&link, link.clone(), tasks, node.clone(), leaving);
    work::<_, UpgradeDoc>(&link, &node, Some(due), &mut worker).await
}

/// The worker of an upgrade. Only its admission matters here; `upgrade.rs` simulates the stages.
struct NoStages;

impl Worker for NoStages {
    type Doc = UpgradeDoc;

    async fn answer(&mut self, _: &UpgradeDoc) -> Result<CheckAnswer, String> {
        Err("no command asks".to_owned())
    }

    fn is_for_all(&self, _: &UpgradeDoc, _: Option<&RollDoc>, _: &WorkTask) -> bool {
        true
    }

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
