//! Applies the sentences of `invariants/securing.rs` to the world.

use std::collections::BTreeMap;

use kafka_node_core::apply::stage::Stage;
use kafka_node_core::config::security::SecurityPhase::{self, Closed, Open};
use kafka_node_core::model::Role;
use kafka_node_core::workflow::LongWork;

use crate::invariants::{Broken, hold};
use crate::name;

use super::jvm::{Jvm, Znodes};
use super::settings::{Quorum, Settings};
use super::world::World;

/// Each JVM that runs or would start on any node.
type Possible = BTreeMap<(Role, Settings), Jvm>;

pub fn after_event(world: &mut World) -> Result<(), Broken> {
    let is_unchanged = world.checked.as_ref().is_some_and(|(files, machines, znodes, has_agreed)| {
        (files, machines, znodes, has_agreed) == (&world.files, &world.machines, &world.znodes, &world.has_agreed)
    });
    if !is_unchanged {
        let possible = possible(world);
        is_not_too_open(world, &possible)?;
        locks_no_node_out(world, &possible)?;
        world.checked = Some((world.files, world.machines.clone(), world.znodes, world.has_agreed));
    }
    follows_the_change(world)
}

/// What differs from a secured cluster, or without the key from an open one.
pub fn differences(world: &World) -> Vec<String> {
    let (phase, mut found) = (if world.files.enabled { Closed } else { Open }, Vec::new());
    for (node, machine) in world.machines.iter().enumerate() {
        for service in &machine.services {
            let wanted = machine.on_disk(world.files).in_phase(phase);
            if machine.possible(service, world.files).any(|settings| settings.differ_from(wanted, service.role)) {
                found.push(format!("{}: {service:?}", name(node)));
            }
        }
    }
    let has_right_acls = match (world.files.quorum, world.files.enabled) {
        (Quorum::ZooKeeper, true) => world.znodes.is_protected,
        (Quorum::ZooKeeper, false) | (Quorum::Separate | Quorum::Combined, _) => world.znodes == Znodes::default(),
    };
    if !has_right_acls {
        found.push(format!("{:?}", world.znodes));
    }
    found
}

fn possible(world: &World) -> Possible {
    let mut possible = Possible::new();
    for machine in &world.machines {
        for service in &machine.services {
            for settings in machine.possible(service, world.files) {
                possible
                    .entry((service.role, settings))
                    .or_insert_with(|| (world.decisions.jvm)(settings, service.role));
            }
        }
    }
    possible
}

fn is_not_too_open(world: &World, possible: &Possible) -> Result<(), Broken> {
    for ((_, settings), jvm) in possible {
        hold!(no_jvm_is_more_open_than_its_phase(jvm, settings.phase, jvm.is_unguarded(), jvm.admits_strangers()));
        hold!(old_ports_close_only_after_an_operator_has_agreed(jvm, jvm.admits_strangers(), world.has_agreed));
    }
    for machine in &world.machines {
        for service in &machine.services {
            for settings in machine.possible(service, world.files) {
                let jvm = &possible[&(service.role, settings)];
                hold!(a_closed_port_never_opens_again(jvm, service.was_closed, jvm.admits_strangers()));
            }
        }
    }
    Ok(())
}

/// A crash or a power cut can bring any two of the `possible` JVMs together.
fn locks_no_node_out(world: &World, possible: &Possible) -> Result<(), Broken> {
    for (node, machine) in world.machines.iter().enumerate() {
        let Some(loaded) = machine.loaded else { continue };
        let supervisor = loaded.supervisor(machine.broker().running);
        for server in possible {
            hold!(no_supervisor_loses_the_shared_documents(
                node,
                &server,
                supervisor.rejection_by(server.1, world.znodes)
            ));
        }
    }
    for client in possible {
        for server in possible {
            hold!(each_jvm_can_log_in_at_each_peer(&client, &server, client.1.rejection_by(server.1, world.znodes)));
        }
    }
    Ok(())
}

fn follows_the_change(world: &World) -> Result<(), Broken> {
    let Some(flow) = world.doc.flow() else { return Ok(()) };
    let mut entered: Option<SecurityPhase> = None;
    let mut next = None;
    for (index, stage) in flow.stages.iter().enumerate().take(flow.done + 1) {
        match stage {
            Stage::Secure { phase, .. } => next = Some(*phase),
            Stage::Restart { .. } if index < flow.done => entered = next,
            _ => {}
        }
    }
    let Some((entered, next)) = entered.zip(next) else { return Ok(()) };
    for (node, machine) in world.machines.iter().enumerate() {
        for settings in machine.services.iter().flat_map(|service| machine.possible(service, world.files)) {
            hold!(no_jvm_is_behind_the_change(node, settings.phase, entered, next));
        }
    }
    Ok(())
}
