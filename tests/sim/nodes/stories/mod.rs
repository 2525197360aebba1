//! The tests of the world of whole nodes.

mod batches;
mod flaws;
mod full_disks;
mod lost_disk_schedules;
mod lost_disks;
mod maintenance;
mod measured;
mod power_cuts;
mod quota_changes;
mod rolls;
mod slow_clusters;
mod slow_disks;
mod views;
mod voter_only;
mod voters;
