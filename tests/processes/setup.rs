//! `kafka-node setup`: its steps for machines in many states, and their execution below another root, with fake
//! programs instead of those that would change this machine.

mod bundle;
mod cluster_id;
mod init;
mod machine;
mod release;
mod states;
mod steps;
