//! The decisions of one node's supervisor, as a pure state machine: when ZooKeeper and Kafka start, stop and restart.
//!
//! `node::Node` passes it events and the time, and passes on the actions that it returns. Start reading at [`event`],
//! which defines both, and at [`node`], which combines the services. Side effects are in `runtime`, `jvm` and
//! `cluster`.
//!
//! Names in all files: a *run* is one JVM process from its start to its exit. A *quorum member* is a ZooKeeper server
//! or a KRaft controller. `ask` is the number that matches a reply to its request. `out` is the `Context`, which holds
//! the policy and collects the actions.

// Every combination of state and event is written out.
#![cfg_attr(not(test), deny(clippy::wildcard_enum_match_arm, clippy::match_wildcard_for_single_variants))]

mod access;
mod cluster_stop;
mod cluster_sync;
mod combined;
mod down_request;
mod event;
mod fallback;
mod fencing;
mod fetches;
mod jvms;
mod kill_timer;
mod leaving;
pub mod limits;
mod machines;
mod node;
mod outage;
pub mod policy;
mod poll_timer;
mod roll_step;
mod room;
mod running;
mod service;
mod settling;
mod shutdown;
mod status;
mod stop;
mod vote;
mod voter_only;
mod waiting;
mod watchdog;

pub use event::{
    Action, Event, FoundRun, FoundRuns, Liveness, NodeView, PROBE_LIMIT, Probe, RunFact, SAFETY_LIMIT, ServiceView,
    Waiting, WatchdogView,
};
pub use fallback::{Change, is_relied_on, may_go_back};
pub use fetches::FetchReport;
pub use kill_timer::{KillTimer, KillVerdict};
pub use node::Supervisor;
pub use policy::Policy;
pub use watchdog::taken_out::TRIAL_TIME;
