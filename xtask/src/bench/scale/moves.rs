//! A fourth broker gets its share of the empty partitions: by the `apply` of each build, and then by one request to
//! Kafka with the same moves. A producer writes meanwhile.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::results::Results;
use super::site::{CHANGE_LIMIT, Site, controller};
use super::{Build, Options, Part};
use crate::bench::Figures;
use crate::cluster::wire::Metadata;
use crate::cluster::wire::requests::{self, Layout};
use crate::load::records::longest;
use crate::load::{Load, PLAIN, Tools};
use crate::task::{sleep, time_until, wait};
use crate::{fetch, files, process};

/// Records per second.
const THROUGHPUT: u32 = 100;
/// The interval between two reads of all metadata.
const INTERVAL: Duration = Duration::from_millis(500);

pub fn measure(site: &mut Site, options: &Options, builds: &[Build], results: &mut Results) -> Result<()> {
    let addresses: Vec<_> = site.cluster.nodes.iter().map(|node| node.address).collect();
    let tools = Tools::new(site.task, &fetch::fetch_for(site.task, 11)?, site.dir, &addresses)?;
    site.grow_nodes(4)?;
    let mut load = Load::produce(tools, THROUGHPUT, PLAIN)?;
    let (before, mut most) = (await_layout(site, |_| true)?, Layout::new());
    let has_no_move =
        |seen: &Layout| before.iter().all(|(key, old)| seen.get(key).is_some_and(|it| it.len() == old.len()));
    for build in builds {
        site.supervise(build)?;
        load.quiet()?;
        let (took, finished) = apply(site, Duration::from_secs(options.move_limit))?;
        let gap = longest_gap(&mut load)?;
        let after = await_layout(site, has_no_move)?;
        let moves = changes(&before, &after);
        let mut figures = figures(&before, &moves, took, gap);
        figures.push(("finished", f64::from(u8::from(finished))));
        results.add(site, Part::Move, &build.name, &figures)?;
        reassign(site, &changes(&after, &before))?;
        let seen = site.metadata()?;
        // The election continues if the response is late.
        let _ = requests::elect_preferred(controller(&seen)?);
        if moves.len() > most.len() {
            most = moves;
        }
    }
    ensure!(!most.is_empty(), "`apply` has moved no partition");
    load.quiet()?;
    let begun = Instant::now();
    reassign(site, &most)?;
    let figures = figures(&before, &most, begun.elapsed(), longest_gap(&mut load)?);
    load.kill();
    results.add(site, Part::Move, "one request to Kafka", &figures)
}

/// Runs `apply` until it ends, or aborts it after the limit. Returns the time, and whether it has finished. An abort
/// counts until it has ended too, because moves can end meanwhile.
fn apply(site: &Site, limit: Duration) -> Result<(Duration, bool)> {
    let (nodes, log) = (&site.cluster.nodes, site.dir.join("apply.log"));
    let mut command = site.cluster.command(&nodes[0].name, &["apply", "--yes", "--retry", "--fill", &nodes[3].name]);
    let begun = Instant::now();
    let mut child = process::spawn_into(&mut command, files::append(&log)?)?;
    let is_late = time_until(begun, limit, || Ok(child.try_wait()?.is_some()))?.is_none();
    if is_late {
        let answer = site.cluster.run_command(0, 120, &["apply", "abort"])?;
        site.task.print(format!("scale: the limit has passed; `apply abort`: {}", answer.summary()));
    }
    let status = wait(CHANGE_LIMIT, "`apply` to end", || Ok(child.try_wait()?))?;
    ensure!(is_late || status.success(), "`apply` exited ({status})\n{}", process::last_lines(&log, 0, 15));
    Ok((begun.elapsed(), status.success()))
}

/// Sends these moves to Kafka in one request, and waits for their end.
fn reassign(site: &Site, moves: &Layout) -> Result<()> {
    let code = requests::reassign(controller(&site.metadata()?)?, moves)?;
    ensure!(code == 0, "Kafka refused the moves with the error code {code}");
    await_layout(site, |seen| moves.iter().all(|(key, replicas)| seen.get(key) == Some(replicas))).map(|_| ())
}

/// Waits until all replicas are in sync, and their layout is as expected.
fn await_layout(site: &Site, is_so: impl Fn(&Layout) -> bool) -> Result<Layout> {
    wait(CHANGE_LIMIT, "the moves to end", || {
        let seen = site.metadata().ok().filter(Metadata::all_in_sync);
        let layout = seen.map(|seen| seen.partitions.into_iter().map(|it| ((it.topic, it.id), it.replicas)).collect());
        match layout.filter(&is_so) {
            Some(layout) => Ok(Some(layout)),
            None => sleep(INTERVAL).map(|()| None),
        }
    })
}

/// The partitions of both layouts that differ, with their replicas in `to`.
fn changes(from: &Layout, to: &Layout) -> Layout {
    let changed = to.iter().filter(|(key, replicas)| from.get(*key).is_some_and(|old| old != *replicas));
    changed.map(|(key, replicas)| (key.clone(), replicas.clone())).collect()
}

/// The longest time for which a partition acknowledged no write, since the quiet time.
fn longest_gap(load: &mut Load) -> Result<f64> {
    load.read()?;
    Ok(longest(&load.gaps().0, |partition| partition.is_some()).seconds())
}

fn figures(before: &Layout, moves: &Layout, took: Duration, gap: f64) -> Figures {
    let new = moves.iter().flat_map(|(key, replicas)| replicas.iter().filter(move |id| !before[key].contains(id)));
    let (moved, took) = (new.count() as f64, took.as_secs_f64());
    vec![("replicas moved", moved), ("time, s", took), ("replicas/s", moved / took), ("longest write gap, s", gap)]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_order_is_a_change_but_moves_no_replica() {
        let layout = |all: [[i32; 2]; 3]| (0..).zip(all).map(|(id, it)| (("t".to_owned(), id), it.to_vec())).collect();
        let before: Layout = layout([[1, 2], [2, 3], [3, 1]]);
        let moves = changes(&before, &layout([[1, 2], [3, 2], [4, 1]]));
        assert_eq!(moves.values().collect::<Vec<_>>(), [&[3, 2], &[4, 1]]);
        assert_eq!(figures(&before, &moves, Duration::from_secs(2), 0.0)[0], ("replicas moved", 1.0));
    }
}
