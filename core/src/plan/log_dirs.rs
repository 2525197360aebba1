//! Decides whether a directory that was removed from `[kafka] log_dirs` stays in `log.dirs`. Without it, the broker
//! creates its partitions again, empty. If the broker is still in their ISR, as after a power cut of all nodes, it can
//! lead them, and the other replicas truncate their logs. `cluster::preconditions::removed_directories` finds the facts.

use std::path::PathBuf;

/// What a removed directory is like at a start of the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removed {
    /// It is gone, or has no replica that the configured directories lack. Future logs and deleted ones do not count.
    Drained,
    HasReplicas,
    /// It has replicas, but a configured directory has one of them too. Kafka would exit with both.
    HasDuplicates,
    /// Its disk is slow, or may still be mounted after the boot. The start waits for it.
    Awaited,
    /// Its disk has failed or is not mounted, or the unit forbids writes. `is_reported`: the last broker that served has
    /// reported it as offline while it was the last member of no ISR. Otherwise it stays as an offline one: the broker may
    /// still be in the ISRs, also after a clean stop.
    Unusable {
        is_reported: bool,
    },
}

impl Removed {
    pub fn stays(self) -> bool {
        match self {
            Removed::HasReplicas | Removed::Awaited => true,
            Removed::Unusable { is_reported } => !is_reported,
            Removed::Drained | Removed::HasDuplicates => false,
        }
    }
}

/// The directories of the next start. `last` has those of the last start; `examine` is asked for each removed one.
pub fn for_start(configured: &[PathBuf], last: &[PathBuf], examine: impl Fn(&PathBuf) -> Removed) -> Vec<PathBuf> {
    let kept = last.iter().filter(|path| !configured.contains(path) && examine(path).stays());
    // With KRaft the first directory has the metadata log, and Kafka exits if it finds that in another one.
    let (first, others): (Vec<_>, Vec<_>) = kept.partition(|path| last.first() == Some(path));
    first.into_iter().chain(configured).chain(others).cloned().collect()
}
