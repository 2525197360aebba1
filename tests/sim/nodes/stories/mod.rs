//! The tests of the world of whole nodes.

mod flaws;
mod full_disks;
mod lost_disk_schedules;
mod lost_disks;
mod maintenance;
mod measured;
mod quota_changes;
mod slow_disks;
mod voter_only;
