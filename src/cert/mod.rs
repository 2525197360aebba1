//! The work of `kafka-node cert`: a `command` finds the nodes and the directory, `bundles` has the files in it, and
//! `client` gives an application its user.
//!
//! A running node needs nothing here. It reads its bundle with `security`.

pub(crate) mod bundles;
pub(crate) mod client;
pub(crate) mod command;
