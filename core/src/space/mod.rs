//! Decides about disks that fill. Start at `watch`.

pub mod catch_up;
mod demand;
pub mod disk;
mod growth;
pub mod look;
pub mod quotas;
pub mod reminders;
pub mod rescue;
pub mod reserve;
mod traffic;
mod trend;
mod warnings;
pub mod watch;
mod watched;
