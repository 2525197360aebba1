//! The stages that secure a running cluster, and those that undo them. `config::security` says what each phase means.
//!
//! # Invariants
//! - The phases in which JVMs run or would start differ by at most one: all nodes choose a phase, and all JVMs restart
//!   with it, before any node chooses the next one.
//! - Every node has logged in at every new port before any node depends on it.
//! - Only an operator's `resume` closes the old ports, and nothing opens them again.

use crate::apply::planning::{Known, Planned};
use crate::apply::stage::Stage;
use crate::cluster::documents::workflow::Workflow;
use crate::config::Config;
use crate::config::security::SecurityPhase::{self, Closed, Offered, Open, Used};
use crate::model::ObjectionCode::{PhasesDiffer, SecuredAlready};
use crate::model::{Objection, Role};

const PROTECT_ZNODES: Stage = Stage::Znodes { protects: true };

/// Appends the stages that lead to `[security] enabled`, or back from a half-secured cluster without that key.
///
/// They follow from the phases that the nodes report, not from the last change. So an edit may interrupt a change
/// anywhere. They come after all other stages, because the change pauses among them, perhaps for weeks.
pub(crate) fn plan(config: &Config, known: &Known, planned: &mut Planned) -> Result<(), Objection> {
    let Some(spread) = Spread::of(config, known) else { return Ok(()) };
    let last = known.doc.change.as_ref().map(|change| &change.flow);
    refuse_to_open(config, &spread)?;
    refuse_distant_phases(&spread, last)?;
    if spread.lowest != spread.highest {
        drop_plain_restarts(planned);
    }
    let mut route = Route::through(config);
    if config.security.enabled {
        route.forward(&spread, config.security.port);
        route.protect_znodes(&spread, last, known.seen.open_znode.as_deref());
    } else {
        route.back(spread.highest);
    }
    planned.stages.extend(route.stages);
    Ok(())
}

/// The stages that undo `flow` if it is aborted now. Empty unless it secures the cluster, and closes no port yet.
///
/// An abort asks no node, so that it also works while one is down. Everything comes from the stages of `flow`.
pub fn way_back(flow: &Workflow<Stage>) -> Vec<Stage> {
    let Some(highest_before) = pause_ahead(flow) else { return Vec::new() };
    if !begun(flow).any(Stage::is_of_securing) {
        return Vec::new();
    }
    let Some(jvms) = jvms_of_last_restart(flow) else { return Vec::new() };
    let znodes = if flow.stages.contains(&PROTECT_ZNODES) { Znodes::Covered } else { Znodes::NotCovered };
    let mut route = Route { jvms: jvms.to_vec(), znodes, stages: Vec::new() };
    let highest = begun(flow).filter_map(chosen_phase).fold(highest_before, Ord::max);
    route.back(highest);
    route.stages.into_iter().map(|(stage, _)| stage).collect()
}

/// The lowest and the highest phase in which a JVM runs or would start. Nodes that leave do not count.
struct Spread<'a> {
    lowest: SecurityPhase,
    /// A node in the lowest phase.
    behind: &'a str,
    highest: SecurityPhase,
    /// A node in the highest phase.
    ahead: &'a str,
}

impl<'a> Spread<'a> {
    /// `None` if no node that stays has reported.
    fn of(config: &Config, known: &'a Known) -> Option<Spread<'a>> {
        let mut phases = Vec::new();
        for report in &known.reports {
            if config.nodes.iter().any(|node| !node.leaves && node.name.as_str() == report.node) {
                phases.extend(report.security.map(|phase| (phase, report.node.as_str())));
            }
        }
        let (lowest, behind) = *phases.iter().min()?;
        let (highest, ahead) = *phases.iter().max()?;
        Some(Spread { lowest, behind, highest, ahead })
    }
}

/// The key may be missing only because a drop-in was lost, and that must not publish the data.
fn refuse_to_open(config: &Config, spread: &Spread<'_>) -> Result<(), Objection> {
    let is_closed = match spread.highest {
        Open | Offered | Used => false,
        Closed => true,
    };
    if is_closed && !config.security.enabled {
        return Err(SecuredAlready
            .because("the cluster is secured, and apply does not open it again: set [security] enabled = true"));
    }
    Ok(())
}

/// Refuses phases that no change leaves behind. A node got there in another way, so only the operator knows which side
/// is right.
fn refuse_distant_phases(spread: &Spread<'_>, last: Option<&Workflow<Stage>>) -> Result<(), Objection> {
    let Spread { lowest, behind, highest, ahead } = spread;
    let can_continue = match (lowest, highest) {
        (Open, Open) | (Offered, Offered) | (Used, Used) | (Closed, Closed) => true,
        (Open, Offered) | (Offered, Used) => true,
        // The plan for these phases closes the remaining old ports without a pause. One node that is closed for another
        // reason must not replace the operator's agreement.
        (Used, Closed) => last.is_some_and(is_closing),
        // The JVMs of these phases cannot reach each other, so no rolling restart would pass the safety check.
        (Open, Used | Closed) | (Offered, Closed) => false,
        // The lowest phase is never above the highest.
        (Offered, Open) | (Used, Open | Offered) | (Closed, Open | Offered | Used) => false,
    };
    if can_continue {
        return Ok(());
    }
    Err(PhasesDiffer.because(format!(
        "{ahead} is in the phase \"{highest}\" of securing, but {behind} in \"{lowest}\": on the node that differs from \
         the others, write their phase into the file security in state_dir, and restart kafka-node"
    )))
}

/// Removes the rolling restarts that only apply settings. While the phases differ, the route restarts all JVMs anyway.
/// A restart before that would use the phase that each node has now, which may be the reason why a JVM does not start.
fn drop_plain_restarts(planned: &mut Planned) {
    let is_plain = |stage: &Stage| matches!(stage, Stage::Restart { first: None, drains, .. } if drains.is_empty());
    planned.stages.retain(|(stage, _)| !is_plain(stage));
}

/// Collects the stages from phase to phase.
struct Route {
    /// Each node that stays, with its JVMs.
    jvms: Vec<(String, Vec<Role>)>,
    znodes: Znodes,
    /// Each with its reason.
    stages: Vec<(Stage, String)>,
}

/// Whether the key also secures ZooKeeper.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Znodes {
    Covered,
    NotCovered,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Direction {
    Forward,
    Back,
}

impl Route {
    fn through(config: &Config) -> Route {
        let staying = config.nodes.iter().filter(|node| !node.leaves);
        let jvms = staying.map(|node| (node.name.to_string(), node.jvms().collect())).collect();
        let znodes = if config.security.covers_zookeeper { Znodes::Covered } else { Znodes::NotCovered };
        Route { jvms, znodes, stages: Vec::new() }
    }

    /// The route begins at the lowest phase. Nodes that are ahead only repeat a step.
    fn forward(&mut self, spread: &Spread<'_>, port: u16) {
        match spread.lowest {
            Open => {
                self.open_secured_ports(port);
                self.prove_logins();
                self.use_secured_ports();
                self.await_clients(spread.highest);
                self.close_old_ports();
            }
            Offered => {
                self.prove_logins();
                self.use_secured_ports();
                self.await_clients(spread.highest);
                self.close_old_ports();
            }
            // The operator has agreed already, or `refuse_distant_phases` would have refused.
            Used if spread.highest == Closed => self.close_old_ports(),
            Used => {
                self.prove_logins();
                self.await_clients(spread.highest);
                self.close_old_ports();
            }
            Closed => {}
        }
    }

    /// This comes first, because a node can use the secured port of another node only if that port is open. The nodes
    /// still use the old ports, so a wrong certificate or password does no harm yet.
    fn open_secured_ports(&mut self, port: u16) {
        let reason = format!("[security] enabled: clients can then log in at port {port}");
        self.enter(Offered, Direction::Forward, &reason);
    }

    /// This comes between the first two rolling restarts: all secured ports are open, and no node depends on them yet.
    /// A node with the bundle of another authority stops the change here, and not after its restart. Each new plan
    /// repeats the proof until the old ports close, because nodes and bundles may have changed since the last one.
    fn prove_logins(&mut self) {
        self.add(Stage::ProveLogins { nodes: self.names() }, "each node tries all new ports");
    }

    /// This comes before the pause. Afterwards each connection to an old port is that of a client, so the operator can
    /// see who is left.
    fn use_secured_ports(&mut self) {
        self.enter(Used, Direction::Forward, "clients of the old ports still have all rights");
    }

    /// This comes directly before the step without a way back. The stage keeps the `highest` phase before the change
    /// for [`way_back`].
    fn await_clients(&mut self, highest: SecurityPhase) {
        let reason = "apply stops here: kafka-node apply resume continues, and kafka-node apply abort goes back";
        self.add(Stage::AwaitClients { from: highest }, reason);
    }

    fn close_old_ports(&mut self) {
        self.enter(Closed, Direction::Forward, "clients then need a login and ACLs; there is no way back");
    }

    /// This comes last, because a broker that has not closed its old ports yet still creates znodes without ACLs.
    ///
    /// If all nodes are closed, the stage is left if the `last` change says so, or if a znode is `open`: as after a reset
    /// of that change, or while a setting cancelled the protection.
    fn protect_znodes(&mut self, spread: &Spread<'_>, last: Option<&Workflow<Stage>>, open: Option<&str>) {
        let is_left = match spread.lowest {
            Open | Offered | Used => true,
            Closed => last.is_some_and(|last| unfinished(last).any(|stage| *stage == PROTECT_ZNODES)),
        };
        match (self.znodes, open) {
            (Znodes::Covered, _) if is_left => {
                self.add(PROTECT_ZNODES, "Kafka protects only the znodes that it creates from then on");
            }
            (Znodes::Covered, Some(path)) => self.add(PROTECT_ZNODES, &format!("{path} is open to everybody")),
            (Znodes::Covered, None) | (Znodes::NotCovered, _) => {}
        }
    }

    /// The route begins at the `highest` phase, and leaves no phase out: a node may close its secured ports only when no
    /// other node uses them. It needs no proof and no pause, because the old ports have been open all the time.
    fn back(&mut self, highest: SecurityPhase) {
        let reason = "[security] enabled is not set";
        match highest {
            Open => {}
            Offered => self.enter(Open, Direction::Back, reason),
            Used => {
                self.release_znodes();
                self.enter(Offered, Direction::Back, reason);
                self.enter(Open, Direction::Back, reason);
            }
            // There is no way back. `plan` has refused, and a change that closes ports has no pause ahead.
            Closed => {}
        }
    }

    /// This comes first on the way back, because the brokers lose their login for ZooKeeper in the next restart.
    fn release_znodes(&mut self) {
        if self.znodes == Znodes::Covered {
            let reason = "without its login a broker could not read them; the SCRAM users that were created meanwhile are deleted";
            self.add(Stage::Znodes { protects: false }, reason);
        }
    }

    /// All nodes store the `phase` before the first one restarts. A JVM that crashes in between starts in the old or in
    /// the new phase, and both work together.
    fn enter(&mut self, phase: SecurityPhase, direction: Direction, reason: &str) {
        self.add(Stage::Secure { phase, back: direction == Direction::Back, nodes: self.names() }, reason);
        self.add(
            Stage::Restart { jvms: self.jvms.clone(), first: None, drains: Vec::new() },
            "the step before takes effect",
        );
    }

    fn add(&mut self, stage: Stage, reason: &str) {
        self.stages.push((stage, reason.to_owned()));
    }

    fn names(&self) -> Vec<String> {
        self.jvms.iter().map(|(node, _)| node.clone()).collect()
    }
}

/// Whether the operator has agreed that `flow` closes the old ports.
pub(super) fn is_closing(flow: &Workflow<Stage>) -> bool {
    let closes = flow.stages.iter().any(|stage| chosen_phase(stage) == Some(Closed));
    closes && pause_ahead(flow).is_none()
}

/// The highest phase before `flow` began, if `flow` has not passed its pause for the clients yet.
fn pause_ahead(flow: &Workflow<Stage>) -> Option<SecurityPhase> {
    unfinished(flow).find_map(|stage| if let Stage::AwaitClients { from } = stage { Some(*from) } else { None })
}

/// The last rolling restart of a change that secures the cluster has all JVMs. An earlier one may have only some.
fn jvms_of_last_restart(flow: &Workflow<Stage>) -> Option<&[(String, Vec<Role>)]> {
    let mut stages = flow.stages.iter().rev();
    stages.find_map(|stage| if let Stage::Restart { jvms, .. } = stage { Some(&jvms[..]) } else { None })
}

pub(super) fn chosen_phase(stage: &Stage) -> Option<SecurityPhase> {
    if let Stage::Secure { phase, .. } = stage { Some(*phase) } else { None }
}

/// The complete stages and the next one, in which any node may have done its part.
pub(super) fn begun(flow: &Workflow<Stage>) -> impl Iterator<Item = &Stage> {
    flow.stages.iter().take(flow.done + 1)
}

pub(super) fn unfinished(flow: &Workflow<Stage>) -> impl Iterator<Item = &Stage> {
    flow.stages.iter().skip(flow.done)
}
