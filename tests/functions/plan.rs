//! The plan: whole plans as text, the files of a typical three-node cluster, and the facts that are read on a machine.

mod combined;
mod confluent;
mod controllers;
mod defaults;
mod every_plan;
mod log_dirs;
mod machine;
mod migration;
mod node_keys;
mod running;
mod secrets;
mod secured_migration;
mod snapshots;
