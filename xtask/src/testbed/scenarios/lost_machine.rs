//! Machines that vanish without closing their connections, and how long writes wait for them.

mod connections;
mod journal;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};

use super::gaps_once_all_are_written;
use crate::load::Load;
use crate::task::{now, sleep};
use crate::testbed::bed::{Bed, Node};
use crate::testbed::network;
use connections::Client;

/// Settings of a producer that finds the new leaders of a dead broker's partitions within seconds, as in
/// `docs/zookeeper/differences.md`.
const QUICK: &str =
    "retries=2147483647\nrequest.timeout.ms=8000\ndelivery.timeout.ms=120000\nmetadata.max.age.ms=5000\n";
/// A longer write gap of the partitions that other nodes lead gets an explanation. In seconds.
const SLOW: f64 = 5.0;

/// Cuts the power of each node in turn, including the leader of the quorum.
pub fn machine_off(bed: &Bed<'_>) -> Result<String> {
    lose_each_node(bed, |node| node.cut(), |node| node.on())
}

/// Unplugs the cable of each node in turn. Its broker must register again automatically.
pub fn cable_out(bed: &Bed<'_>) -> Result<String> {
    lose_each_node(bed, |node| network::plug(node, false), |node| network::plug(node, true))
}

/// Cuts the power of a follower to whose ZooKeeper server Kafka's controller is connected, which `machine-off` meets
/// only by chance. kafka-node must close the dead broker's session all the same. The controller learns of that only
/// when its ZooKeeper client has timed out, so writes wait until then.
pub fn controller_cut_off(bed: &Bed<'_>) -> Result<String> {
    let mut load = bed.clients(QUICK)?;
    let mut note = String::new();
    let done = lose_server_of_controller(bed, &mut load).map(|said| note = said);
    bed.finish_load(load, done).map(|_| note)
}

fn lose_server_of_controller(bed: &Bed<'_>, load: &mut Load) -> Result<String> {
    let controller = bed.wait("a controller", || controller(bed))?;
    let fits = |node: &Node<'_>| node.number != controller.number && node.leads_quorum().is_ok_and(|leads| !leads);
    let follower = bed.wait("a follower on another node", || bed.nodes().find(fits).context("there is none"))?;
    connections::move_broker(controller, follower)?;
    let delays = prepare(follower, load)?;
    ensure!(delays.contains(&Delay::Controller(controller.number)), "the controller has moved: {delays:?}");
    // The client's timeout runs from the last reply, so this is the worst moment.
    connections::await_reply_to_broker(controller, follower)?;
    let loss = lose(follower, load, delays, |node| node.cut())?;
    let fenced = journal::fenced(follower, loss.from)?.context("kafka-node has not closed the session")?;
    let gave_up = journal::broker_timed_out(controller, loss.from)?.context("the controller has not timed out")?;
    ensure!(fenced < gave_up, "the session was closed after {fenced:.1} s, later than the controller's timeout");
    let explains_gap = gave_up < loss.elsewhere;
    ensure!(
        explains_gap,
        "writes continued before the controller's timeout; correct docs/zookeeper/differences.md: {loss:?}"
    );
    follower.on()?;
    bed.in_sync()?;
    Ok(format!(
        "session closed after {fenced:.1} s, the controller timed out after {gave_up:.1} s, partitions led elsewhere \
         waited {:.1} s",
        loss.elsewhere
    ))
}

fn lose_each_node(
    bed: &Bed<'_>,
    gone: impl Fn(Node<'_>) -> Result<()>,
    back: impl Fn(Node<'_>) -> Result<()>,
) -> Result<String> {
    let mut load = bed.clients(QUICK)?;
    let mut words = Vec::new();
    let done = bed.nodes().try_for_each(|node| {
        let delays = prepare(node, &load)?;
        words.push(lose(node, &mut load, delays, &gone)?.summary);
        back(node)?;
        bed.in_sync()
    });
    bed.finish_load(load, done)?;
    Ok(words.join("; "))
}

/// What the loss of one machine has cost.
#[derive(Debug)]
struct Loss {
    /// When the machine vanished, in milliseconds since 1970.
    from: u64,
    /// The longest write gap of the partitions that other nodes led, in seconds.
    elsewhere: f64,
    delays: Vec<Delay>,
    summary: String,
}

/// A reason why the loss of a machine takes longer than usual. The numbers are those of surviving nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Delay {
    /// The machine has the leader of the quorum.
    Election,
    /// Kafka's controller is connected to the machine's ZooKeeper server.
    Controller(u8),
    /// A supervisor is connected to it. Of three nodes, both survivors must confirm a death.
    Supervisor(u8),
}

impl Delay {
    fn explanation(self) -> String {
        match self {
            Delay::Election => "it led the quorum, so the other members first had to elect a leader".to_owned(),
            Delay::Controller(number) => format!(
                "Kafka's controller on kafkanode{number} was connected to its ZooKeeper server, and elects no leader \
                 until that connection times out"
            ),
            Delay::Supervisor(number) => format!(
                "kafka-node on kafkanode{number} was connected to its ZooKeeper server, and had to reconnect before it \
                 could confirm the death"
            ),
        }
    }
}

/// Gives a machine its share of the leaders. Returns what will delay the failover if it vanishes now.
fn prepare(node: Node<'_>, load: &Load) -> Result<Vec<Delay>> {
    // A broker whose session expired can lead again only a moment after it is in sync.
    node.bed.wait("the first replica of every partition to be its leader", || load.tools.elect_preferred())?;
    node.bed.wait("the roles and connections of the nodes", || delays(node))
}

/// Lets a machine vanish, and prints what that has cost. Returns while the machine is still gone.
fn lose(node: Node<'_>, load: &mut Load, delays: Vec<Delay>, gone: impl Fn(Node<'_>) -> Result<()>) -> Result<Loss> {
    let from = now();
    let begun = Instant::now();
    gone(node)?;
    let (led, elsewhere) = gaps_once_all_are_written(load, from, node)?;
    let who = if delays.contains(&Delay::Election) { " (the quorum's leader)" } else { "" };
    let summary = format!("{node}{who}: partitions led elsewhere {elsewhere:.1} s, its own {led:.1} s");
    let loss = Loss { from, elsewhere, delays, summary };
    node.bed.task.print(format!("vanish: {}", loss.summary));
    explain(node, &loss)?;
    // Wait until the session of the node has certainly expired.
    sleep(Duration::from_secs(10).saturating_sub(begun.elapsed()))?;
    Ok(loss)
}

fn delays(node: Node<'_>) -> Result<Vec<Delay>> {
    let mut found = Vec::new();
    if node.leads_quorum()? {
        found.push(Delay::Election);
    }
    if node.bed.settings.is_kraft() {
        return Ok(found);
    }
    let controller = controller(node.bed)?;
    if controller.number != node.number && connections::is_connected(controller, Client::Broker, node)? {
        found.push(Delay::Controller(controller.number));
    }
    for other in survivors(node) {
        if connections::is_connected(other, Client::Supervisor, node)? {
            found.push(Delay::Supervisor(other.number));
        }
    }
    Ok(found)
}

/// Prints when kafka-node fenced the broker. For a slow case it adds the known delays, and what the nodes logged.
fn explain(node: Node<'_>, loss: &Loss) -> Result<()> {
    let say = |words: &str| node.bed.task.print(format!("vanish: {node}: {words}"));
    if let Some(after) = journal::fenced(node, loss.from)? {
        say(&format!("kafka-node closed the broker's session after {after:.1} s"));
    } else {
        say("kafka-node did not close the broker's session");
    }
    if loss.elsewhere <= SLOW {
        return Ok(());
    }
    loss.delays.iter().for_each(|delay| say(&delay.explanation()));
    if loss.delays.is_empty() {
        say("no known delay applies");
    }
    say(&format!("the other nodes logged, in seconds after the loss:\n{}", journal::timeline(node, loss.from)?));
    Ok(())
}

/// The node whose broker is Kafka's controller, in a cluster with ZooKeeper.
fn controller<'a>(bed: &'a Bed<'_>) -> Result<Node<'a>> {
    let id = bed.node(1).metadata()?.controller;
    bed.nodes().find(|node| i32::from(node.number) == id).context("no broker is the controller")
}

fn survivors(lost: Node<'_>) -> impl Iterator<Item = Node<'_>> {
    lost.bed.nodes().filter(move |node| node.number != lost.number)
}
