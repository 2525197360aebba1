//! `kafka-node setup`: its steps below another root, with fake programs instead of those that would change this
//! machine. The cases with files of several owners need root, and are in `tests/system/setup`.

mod bundle;
mod cluster_id;
mod configuration_files;
mod init;
#[path = "../support/setup_machine.rs"]
mod machine;
mod release;
mod steps;
