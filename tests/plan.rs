//! The plan: whole plans as text, the files of a typical three-node cluster, and the facts that are read on a machine.

#[path = "plan/builder.rs"]
mod builder;
#[path = "plan/controllers.rs"]
mod controllers;
#[path = "plan/defaults.rs"]
mod defaults;
#[path = "plan/every_plan.rs"]
mod every_plan;
#[path = "plan/machine.rs"]
mod machine;
#[path = "plan/migration.rs"]
mod migration;
#[path = "plan/names.rs"]
mod names;
#[path = "plan/proof.rs"]
mod proof;
#[path = "plan/running.rs"]
mod running;
#[path = "plan/secrets.rs"]
mod secrets;
#[path = "plan/snapshots.rs"]
mod snapshots;
