//! Requests to brokers and controllers.
//!
//! There are two clients. Commands and child processes use `broker` and `requests`, which are built on the crate
//! kafka-protocol. That crate allocates memory by lengths from the network, so the supervisor itself uses `prober`,
//! `quorum` and `hidden`, which read replies field by field. For the shared topic it uses `broker` too, but only for
//! replies that `shapes` checks.

pub(crate) mod allow;
pub(crate) mod bootstrap;
pub mod broker;
mod census;
pub(crate) mod compression;
pub(crate) mod controller;
mod copies;
pub(crate) mod damage;
pub(crate) mod entities;
pub(crate) mod grants;
pub(crate) mod group_topics;
pub(crate) mod groups;
pub mod hidden;
pub(crate) mod inter_broker;
pub mod keep_fenced;
pub(crate) mod metadata_log;
pub(crate) mod pool;
pub mod prober;
pub mod quorum;
mod quotas;
pub mod replicas;
pub mod requests;
pub mod rights;
pub mod settings;
pub(crate) mod shapes;
pub(crate) mod transactions;
mod under_min_isr;
pub(crate) mod users;
pub(crate) mod voters;
