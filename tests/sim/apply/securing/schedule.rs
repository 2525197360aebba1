//! Runs one schedule: each second the world, the child process of each supervisor, and the commands.

use std::cell::RefCell;
use std::rc::Rc;

use kafka_node_core::apply::worker::ApplyWorker;
use kafka_node_core::model::WorkTask;
use kafka_node_core::upgrade::stages::document::UpgradeDoc;
use kafka_node_core::workflow::LongWork;
use kafka_node_core::workflow::worker::{Outcome, work};

use crate::apply::follower::Followed;
use crate::apply::process::{Kind, Link, Process};
use crate::invariants::{Broken, hold};
use crate::name;

use super::checks::differences;
use super::operator::Operator;
use super::settings::MOST_NODES;
use super::world::{Counts, World};

/// How long the cluster may take after the last fault.
const RECOVERY: u64 = 1800;

pub fn run(world: World) -> Result<Counts, Broken> {
    run_with(world, |_| {})
}

/// `story` adds faults at chosen moments. It is called each second.
pub fn run_with(mut world: World, story: fn(&mut World)) -> Result<Counts, Broken> {
    let mut operator = Operator::new(&mut world.rng);
    let mut supervisors: [Followed<World>; MOST_NODES] = Default::default();
    world.note("files", |world| format!("{:?}", world.files));
    let shared = Rc::new(RefCell::new(world));
    while !operator.is_content {
        shared.borrow_mut().tick()?;
        story(&mut shared.borrow_mut());
        let nodes = shared.borrow().machines.len();
        for (node, supervisor) in supervisors.iter_mut().enumerate().take(nodes) {
            supervise(supervisor, &shared, node)?;
        }
        operator.act(&shared)?;
        let world = shared.borrow();
        if world.now == world.last_fault + RECOVERY {
            let lines = world.doc.change.iter().flat_map(|change| change.lines(world.roll.as_ref(), ""));
            let lines: Vec<String> = lines.chain([format!("last obstacle: {}", world.obstacle)]).collect();
            hold!(the_cluster_ends_secured_or_open_as_the_key_says(&lines));
        }
    }
    let mut world = shared.borrow_mut();
    hold!(the_cluster_ends_secured_or_open_as_the_key_says(&differences(&world)));
    world.note("end", |_| String::new());
    Ok(std::mem::take(&mut world.counts))
}

fn supervise(change: &mut Followed<World>, shared: &Rc<RefCell<World>>, node: usize) -> Result<(), Broken> {
    let world = shared.borrow();
    if world.machines[node].loaded.is_none() {
        *change = Followed::default();
    } else if world.is_available() {
        change.follow(world.now, world.doc.task(&name(node), world.roll.as_ref()), |due| {
            Process::new(shared, node, Kind::Worker, async move |link| child(link, &due).await)
        });
    }
    drop(world);
    change.run()
}

async fn child(link: Link<World>, due: &WorkTask) -> Result<Outcome, String> {
    let node = name(link.node);
    let tasks = link.world.borrow().decisions.tasks;
    let mut worker = ApplyWorker::new(&link, link.clone(), tasks, node.clone(), Vec::new());
    work::<_, UpgradeDoc>(&link, &node, Some(due), &mut worker).await
}
