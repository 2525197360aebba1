//! Decides about disks that fill. Start at `watch`.

pub mod catch_up;
pub mod disk;
mod growth;
pub mod look;
mod producer_quota;
pub mod quota_requests;
pub mod recovery;
pub mod reminders;
pub mod rescue;
pub mod reserve;
mod traffic;
mod trend;
mod warnings;
pub mod watch;
mod watched;
