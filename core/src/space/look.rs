//! What a node reads from the cluster while a disk is in danger or the brake is on, and whether the cluster can spare a
//! disk.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{BrakeFacts, BrokerId, PartitionId};

use super::disk::Sample;
use super::quota_requests::{self, Brake, Quotas, Rate};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Look {
    pub quotas: Result<QuotasSeen, String>,
    /// The other nodes whose supervisor is online; `None` if that is unknown.
    pub peers: Option<BTreeMap<BrokerId, BrakeFacts>>,
    /// Those of this node's broker; `None` if they were not requested, or it does not respond.
    pub replicas: Option<Vec<Replica>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QuotasSeen {
    pub brake: Brake,
    /// Rises when a node saves values, which it does before it lowers them.
    pub braking: u64,
    /// A change was interrupted, or a tool has restored a quota.
    pub is_incomplete: bool,
    /// Some users and client ids whose quota the brake leaves alone.
    pub unheld: Vec<String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Replica {
    pub partition: PartitionId,
    pub directory: String,
    pub bytes: u64,
    /// The partition's replicas that are in sync, and whether this is one of them.
    pub in_sync: Vec<BrokerId>,
    pub is_in_sync: bool,
    /// With fewer in-sync replicas the partition refuses writes.
    pub needed: usize,
    pub limit: Option<Limit>,
}

/// How `retention.bytes` ends the growth of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limit {
    /// The size at which its oldest segment may go: `retention.bytes` and `segment.bytes`.
    pub bytes: u64,
    /// The longest time from then until the broker drops that segment, and from then until it deletes the file.
    pub check: Duration,
    pub delay: Duration,
}

/// This node's place in the cluster.
#[derive(Clone, Debug)]
pub struct Place {
    pub broker: BrokerId,
    pub brokers: Vec<BrokerId>,
    /// The nodes with a quorum member.
    pub voters: Vec<BrokerId>,
}

/// Whether the cluster can do without a disk, together with the tight disks of the other nodes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    Spare,
    /// That depends on a node that tells nothing.
    Unknown,
    Needed,
}

impl QuotasSeen {
    pub fn of(quotas: &Quotas) -> QuotasSeen {
        let brake = Brake::of(quotas);
        let unheld = brake.rate().map(|rate| quota_requests::unheld(quotas, rate)).unwrap_or_default();
        QuotasSeen {
            brake,
            braking: quota_requests::last_braking(quotas),
            is_incomplete: brake.rate().is_some() && !quota_requests::steps(quotas, brake, 0).is_empty(),
            unheld: unheld.iter().take(3).map(ToString::to_string).collect(),
        }
    }
}

impl Look {
    pub(super) fn replicas_on(&self, disk: &Sample) -> Option<Vec<&Replica>> {
        Some(self.replicas.as_ref()?.iter().filter(|it| disk.paths.contains(&it.directory)).collect())
    }

    /// Whether another node with a demand has seen a quota of at most `rate` in force.
    pub(super) fn peer_holds(&self, rate: Rate) -> bool {
        let holds = |it: &BrakeFacts| it.demand.is_some() && it.quota.is_some_and(|quota| quota <= rate.bytes());
        self.peers.iter().flat_map(BTreeMap::values).any(holds)
    }

    pub(super) fn need(&self, place: &Place, disk: &Sample, replicas: &[&Replica]) -> Need {
        let is_needed = |counts_silent| {
            let outlook = self.outlook(place, counts_silent);
            outlook.loses_quorum(disk) || replicas.iter().any(|it| outlook.justifies_brake(it))
        };
        match [false, true].map(is_needed) {
            [false, _] => Need::Spare,
            [true, false] => Need::Unknown,
            [true, true] => Need::Needed,
        }
    }

    /// With `counts_silent`, a node that tells nothing is taken to last.
    pub(super) fn outlook<'a>(&'a self, place: &'a Place, counts_silent: bool) -> Outlook<'a> {
        Outlook { look: self, place, counts_silent }
    }
}

/// The cluster after the tight disks have filled up, this node's among them.
pub(super) struct Outlook<'a> {
    look: &'a Look,
    place: &'a Place,
    counts_silent: bool,
}

impl Outlook<'_> {
    fn lasts(&self, broker: BrokerId) -> bool {
        let peer = self.look.peers.as_ref().and_then(|peers| peers.get(&broker));
        broker != self.place.broker && peer.map_or(self.counts_silent, |it| !it.is_tight)
    }

    fn lasting(&self, brokers: &[BrokerId]) -> usize {
        brokers.iter().filter(|broker| self.lasts(**broker)).count()
    }

    pub(super) fn loses_quorum(&self, disk: &Sample) -> bool {
        disk.has_vote && self.lasting(&self.place.voters) * 2 <= self.place.voters.len()
    }

    /// Whether the partition has records, and refuses writes.
    fn stops(&self, replica: &Replica) -> bool {
        replica.bytes > 0 && replica.is_in_sync && self.lasting(&replica.in_sync) < replica.needed
    }

    /// The brake reaches the clients of all brokers. So it is not for a partition of which most brokers know nothing, unless
    /// those fill up too.
    pub(super) fn justifies_brake(&self, replica: &Replica) -> bool {
        let is_concerned = |broker: &&BrokerId| replica.in_sync.contains(broker) || !self.lasts(**broker);
        self.stops(replica) && self.place.brokers.iter().filter(is_concerned).count() * 2 > self.place.brokers.len()
    }

    /// The largest partition that refuses writes, or else the quorum if that is lost.
    pub(super) fn victim(&self, disk: &Sample, replicas: &[&Replica]) -> Option<String> {
        match replicas.iter().filter(|it| self.stops(it)).max_by_key(|it| it.bytes) {
            Some(Replica { partition: (topic, index), .. }) => Some(format!("the partition {topic}-{index}")),
            None => self.loses_quorum(disk).then(|| "the quorum".to_owned()),
        }
    }
}
