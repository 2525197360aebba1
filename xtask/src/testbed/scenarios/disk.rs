//! A controller of a dynamic quorum that loses its disk. Kafka's own description of the quorum is the witness.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::cluster::wire::quorum::{Quorum, Voter};
use crate::load::{IDEMPOTENT, Load};
use crate::task::seconds;
use crate::testbed::bed::Bed;

/// Leaves the data directories empty, as `kafka-node setup` creates them on a new disk. `state_dir` stays.
const WIPE: &str = "find /data -mindepth 2 -delete";

/// Wipes the data of one node under load. Its controller must become a voter again without any command, and then keep
/// the quorum while another node is down.
pub fn replace(bed: &Bed<'_>) -> Result<String> {
    let (mut load, mut time) = (bed.clients(IDEMPOTENT)?, Duration::ZERO);
    let done = rejoin(bed).and_then(|took| {
        time = took;
        outlive_another(bed, &mut load)
    });
    let cost = bed.finish_load(load, done)?;
    Ok(format!("a voter with a new directory id {} after its start; {cost}", seconds(time)))
}

/// Returns the time from the start of the third node until it is a voter.
fn rejoin(bed: &Bed<'_>) -> Result<Duration> {
    let (witness, node) = (bed.node(1), bed.node(3));
    let before = bed.wait("the description of the quorum", || witness.quorum())?;
    node.safe_to_stop()?;
    node.systemctl("stop")?;
    node.shell(WIPE)?;
    let begun = Instant::now();
    node.shell("systemctl --no-block start kafka-node")?;
    let after = bed.wait(&format!("{node} to be a voter with another directory id"), || {
        let after = witness.quorum()?;
        ensure!(last_is_replaced(&before, &after), "{after:x?}; {}", node.status()?.line());
        Ok(after)
    })?;
    let time = begun.elapsed();
    bed.task.print(format!("replace-disk: voters before {:x?}, after {:x?}", before.voters, after.voters));
    bed.in_sync().map(|()| time)
}

/// Whether the voters are the same, except that the last one has another directory id.
fn last_is_replaced(before: &Quorum, after: &Quorum) -> bool {
    let differs = |old: &Voter, new: &Voter| old.id == new.id && old.directory != new.directory;
    let both = before.voters.split_last().zip(after.voters.split_last());
    after.is_dynamic() && both.is_some_and(|((old, others), (new, same))| differs(old, new) && others == same)
}

/// Stops the second node. The quorum can then commit a record only with the vote of the third.
fn outlive_another(bed: &Bed<'_>, load: &mut Load) -> Result<()> {
    let (witness, other) = (bed.node(1), bed.node(2));
    other.safe_to_stop()?;
    other.systemctl("stop")?;
    // A new leader reports -1 until it has committed a record.
    let first = bed.wait("the quorum to have a leader", || {
        let first = witness.quorum()?;
        ensure!(first.high_watermark >= 0, "{first:x?}");
        Ok(first)
    })?;
    // An idle leader appends a record twice a second.
    bed.wait("the quorum to commit a record", || {
        let later = witness.quorum()?;
        ensure!(later.high_watermark > first.high_watermark, "{later:x?}");
        Ok(())
    })?;
    load.await_all_partitions(bed.left())?;
    other.systemctl("start")?;
    bed.in_sync()
}
