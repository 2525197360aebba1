//! What only the world knows about a partition: which records were acknowledged, and which disks still have them.

use kafka_node_core::model::SessionId;

use crate::clock::Time;
use crate::invariants::{Broken, hold};
use crate::nodes::reach::excuse;
use crate::nodes::world::World;

use super::metadata::{MOST_NODES, Partition, node_of};

#[derive(Default)]
pub struct Ledger {
    /// The records that no start and no automatic action may destroy.
    protected: Vec<Span>,
    /// All that were ever acknowledged.
    acknowledged: Vec<Span>,
    /// The leader's session, and the epoch of its records.
    leadership: Option<(SessionId, i32)>,
    /// The offset of the first record whose producer still waits.
    pub high_watermark: u64,
    /// The count of the partition when the leadership began.
    unclean_elections: u32,
    /// By node.
    pub followers: [Lag; MOST_NODES],
    /// When each segment got its last record. Those of a preloaded log are older than the world.
    pub segment_times: Vec<i64>,
}

/// What a leader knows about a follower's delay.
#[derive(Clone, Copy, Default)]
pub struct Lag {
    /// The follower has all that the leader had at this time.
    pub caught_up_at: Time,
    /// The leader's end at a later time.
    pub goal: (u64, Time),
}

/// Records of one epoch. A log has either none of them, or those up to some offset.
#[derive(Clone, Copy)]
struct Span {
    epoch: i32,
    from: u64,
    to: u64,
    /// The first leader that lacked them without an excuse.
    lacked_by: Option<usize>,
}

impl Ledger {
    pub fn epoch(&self) -> Option<i32> {
        self.leadership.map(|(_, epoch)| epoch)
    }

    /// Acknowledges the records of the present leadership up to the offset `to`.
    pub fn acknowledge(&mut self, to: u64) {
        let Some(epoch) = self.epoch() else { return };
        if to <= self.high_watermark {
            return;
        }
        for spans in [&mut self.protected, &mut self.acknowledged] {
            match spans.last_mut() {
                Some(last) if last.epoch == epoch => last.to = to,
                _ => spans.push(Span { epoch, from: self.high_watermark, to, lacked_by: None }),
            }
        }
        self.high_watermark = to;
    }
}

impl World {
    /// Returns the epoch of the leadership. At its beginning, the ledger forgets the records that the leader lacks and
    /// that no disk has, or whose loss is out of reach.
    pub fn lead(&mut self, leader: usize, session: SessionId, index: usize, partition: &Partition) -> i32 {
        if let Some((_, epoch)) = self.ledgers[index].leadership.filter(|(it, _)| *it == session) {
            return epoch;
        }
        let loss = self.hosts[leader].losses.remove(&index);
        let is_unclean = partition.unclean_elections > self.ledgers[index].unclean_elections;
        let mut protected = Vec::new();
        for span in std::mem::take(&mut self.ledgers[index].protected) {
            if span.lacked_by.is_some() {
                protected.push(span);
                continue;
            }
            let of_leader = self.held(leader, index, span);
            let of_any = self.living().map(|node| self.held(node, index, span)).max().unwrap_or(span.from);
            protected.push(Span { to: of_leader, ..span });
            match excuse(loss, is_unclean) {
                _ if of_any <= of_leader => {}
                Some(excuse) => *self.counts.excused.entry(excuse).or_default() += of_any - of_leader,
                None => protected.push(Span { from: of_leader, to: of_any, lacked_by: Some(leader), ..span }),
            }
        }
        protected.retain(|span| span.from < span.to);
        let epoch = self.unique() as i32;
        let end = self.hosts[leader].machine.open(index).len();
        let ledger = &mut self.ledgers[index];
        ledger.protected = protected;
        ledger.leadership = Some((session, epoch));
        ledger.high_watermark = end;
        ledger.unclean_elections = partition.unclean_elections;
        ledger.followers = [Lag { caught_up_at: self.now, goal: (end, self.now) }; MOST_NODES];
        epoch
    }

    /// `follower` is about to truncate its log to the offset `kept`.
    pub fn check_truncation(&mut self, follower: usize, leader: usize, index: usize, kept: u64) -> Result<(), Broken> {
        for span in &self.ledgers[index].protected {
            let others = self.living().filter(|node| *node != follower);
            let elsewhere = others.map(|node| self.held(node, index, *span)).fold(kept.max(span.from), u64::max);
            let destroyed = self.held(follower, index, *span).saturating_sub(elsewhere);
            let lacked_by = (destroyed > 0).then(|| span.lacked_by.unwrap_or(leader));
            hold!(the_last_copy_of_an_acknowledged_record_is_never_destroyed(index, follower, destroyed, lacked_by));
        }
        let truncated = |span: &Span| self.held(follower, index, *span).saturating_sub(kept.max(span.from));
        self.counts.truncated += self.ledgers[index].acknowledged.iter().map(truncated).sum::<u64>();
        Ok(())
    }

    /// The acknowledged bytes that the leaders lack. For a partition without one, those that no living disk has.
    pub fn lost_bytes(&self) -> u64 {
        let partitions = self.latest.iter().flat_map(|it| &it.image.partitions);
        let mut lost = 0;
        for (index, (ledger, partition)) in self.ledgers.iter().zip(partitions).enumerate() {
            let leader = partition.state.leader.map(node_of).filter(|node| self.serves(*node));
            for span in &ledger.acknowledged {
                let holders = self.living().filter(|node| leader.is_none_or(|leader| leader == *node));
                lost += span.to - holders.map(|node| self.held(node, index, *span)).max().unwrap_or(span.from);
            }
        }
        lost
    }

    /// The offset up to which the disk of `node` has the records of `span`.
    fn held(&self, node: usize, index: usize, span: Span) -> u64 {
        self.hosts[node].machine.log(index).map_or(0, |log| log.end_of(span.epoch)).clamp(span.from, span.to)
    }
}
