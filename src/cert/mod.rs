//! The work of `kafka-node cert`: a `command` finds the nodes and the directory, `bundles` has the files in it,
//! `copies` says how they reach the nodes, and `client` gives an application its user.
//!
//! A running node needs nothing here. It reads its bundle with `security`.

pub(crate) mod bundles;
pub(crate) mod client;
pub(crate) mod command;
pub(crate) mod copies;
