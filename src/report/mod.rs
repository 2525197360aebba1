//! What the node reports: status, history, timeline, metrics, the web page, and the sockets that serve them.
//!
//! Absent on purpose: decisions, and the log (`logs`).

pub mod ask;
pub mod cluster;
pub mod figures;
pub mod history;
pub mod http;
pub mod metrics;
pub mod page;
pub mod peers;
pub mod status;
pub mod timeline;
pub mod watchdog;
pub mod watchdog_files;
