//! What the node reports: status, history, timeline, metrics, the web page, and the sockets that serve them.
//!
//! Absent on purpose: decisions, and the log (`logs`).

pub mod actions;
pub(crate) mod ask;
pub(crate) mod cluster;
pub(crate) mod figures;
pub mod history;
pub(crate) mod hour;
pub(crate) mod http;
pub(crate) mod inquiry;
pub(crate) mod losses;
pub mod metrics;
mod observed;
pub(crate) mod page;
pub(crate) mod peers;
pub(crate) mod progress;
pub(crate) mod resources;
pub(crate) mod status;
pub(crate) mod stop_record;
pub(crate) mod timeline;
pub(crate) mod watchdog;
pub(crate) mod watchdog_files;
