//! Which check runs on which occasion. A new check needs a row here, and nothing else.
//!
//! # Invariant
//! What refuses a `Start` also runs on `Check` and `Takeover`, so neither says "can start" where `run` exits with 78.

use crate::checks::Finding;

use super::Occasion::{
    self, Apply, Check, Crash, HandOver, LaterPhase, Leave, Reload, Restart, RollReload, Start, Takeover, Upgrade,
};
use super::case::Case;
use super::{java, machine, node, paths, release, security, settings};

pub(super) struct Row {
    pub check: fn(&Case<'_>) -> Vec<Finding>,
    /// These checks are quick, and run in the order of the table. The first refusal ends the examination, because later
    /// findings would only follow from it. All other checks then run at the same time.
    pub comes_first: bool,
    pub occasions: &'static [Occasion],
}

pub(super) const fn first(check: fn(&Case<'_>) -> Vec<Finding>, occasions: &'static [Occasion]) -> Row {
    Row { check, comes_first: true, occasions }
}

pub(super) const fn then(check: fn(&Case<'_>) -> Vec<Finding>, occasions: &'static [Occasion]) -> Row {
    Row { check, comes_first: false, occasions }
}

#[rustfmt::skip]
pub(super) const TABLE: &[Row] = &[
    // Whether a supervisor can work with these files, beside the JVMs that run.
    first(node::credentials,       &[Start, Check, Takeover, HandOver, Reload, RollReload, Restart, Apply, Leave, LaterPhase, Upgrade]),
    first(security::protections,   &[Start, Check, Takeover, HandOver, Reload, RollReload, Restart, Apply, Leave,             Upgrade]),
    first(node::secret_files,      &[                                  Reload, RollReload, Restart, Apply, Leave, LaterPhase, Upgrade]),
    first(node::state_dir,         &[                        HandOver, Reload, RollReload, Restart, Apply, Leave,             Upgrade]),
    first(node::roles_of_jvms,     &[Start, Check, Takeover, HandOver, Reload, RollReload, Restart, Apply, Leave,             Upgrade]),
    first(node::secrets_in_logs,   &[Start, Check, Takeover, HandOver]),
    // Whether a restarted node can work with the others. `apply` changes ZooKeeper's servers and the voters of a
    // dynamic quorum in stages of its own.
    first(node::static_voters,     &[                                                               Apply, Leave]),
    first(node::rolling,           &[                                                      Restart, Apply]),
    first(node::added_server,      &[                                                      Restart]),
    first(node::voters,            &[                        HandOver, Reload, RollReload, Restart]),

    // A start creates its directories and is the installed program, so it need not ask. `apply` lets a node set itself
    // up, and drains a removed directory.
    then(node::installed_program,  &[                        HandOver, Reload, RollReload, Restart, Apply, Leave,             Upgrade]),
    then(paths::own_directories,   &[       Check, Takeover, HandOver, Reload, RollReload, Restart, Apply, Leave,             Upgrade]),
    then(paths::other_files,       &[       Check]),
    then(paths::log_files,         &[       Check,                                                  Apply]),
    // For a start this is a guard (`runtime::before_start`), because a file may still arrive.
    then(node::references,         &[       Check, Takeover,           Reload, RollReload, Restart, Apply,                    Upgrade]),
    then(machine::mixed_jars,      &[       Check, Takeover,           Reload, RollReload, Restart, Apply,                    Upgrade]),
    then(machine::only_copy,       &[       Check,                                         Restart]),
    then(machine::room_for_recovery, &[     Check,                                         Restart, Apply,                    Upgrade]),
    // `check` and a takeover show all findings of a start (`diagnosis`), and not only those that a change adds.
    then(machine::new_obstacles,   &[                                  Reload, RollReload, Restart, Apply, Leave, LaterPhase]),
    then(machine::stores,          &[                                  Reload, RollReload, Restart, Apply, Leave, LaterPhase, Upgrade]),
    then(settings::of_broker,      &[       Check,                     Reload, RollReload, Restart, Apply, Leave, LaterPhase]),
    then(settings::quorum_data,    &[       Check,                     Reload, RollReload, Restart, Apply, Leave, LaterPhase]),
    then(settings::same_cluster,   &[       Check,                     Reload, RollReload, Restart, Apply, Leave, LaterPhase]),
    then(settings::ineffective,    &[                                                               Apply, Leave, LaterPhase]),
    then(java::options,            &[Start, Check, Takeover,           Reload, RollReload, Restart, Apply, Leave, LaterPhase, Upgrade]),
    then(java::plugins,            &[       Check, Takeover,           Reload, RollReload, Restart, Apply, Leave, LaterPhase]),
    then(java::properties,         &[       Check,                     Reload, RollReload, Restart, Apply, Leave, LaterPhase, Upgrade]),
    then(security::promises,       &[Start, Check, Takeover,           Reload, RollReload, Restart, Apply,        LaterPhase]),
    then(security::plugin_clients, &[       Check,                                         Restart, Apply,        LaterPhase]),
    then(security::mistakes,       &[       Check,                                         Restart, Apply,        LaterPhase]),
    then(java::unknown_properties, &[       Check,                                         Restart, Apply,        LaterPhase]),

    // What a new Java, jar or store can break for a JVM whose settings stay.
    then(machine::stores,  &[Crash]),
    then(java::options,    &[Crash]),
    then(java::plugins,    &[Crash]),
    then(java::properties, &[Crash]),

    // What only another release can break.
    then(release::obstacles,          &[Upgrade]),
    then(release::log4j,              &[Upgrade]),
    then(release::removed_properties, &[Upgrade]),
    then(release::plugins_load,       &[Upgrade]),
];
