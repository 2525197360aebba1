//! Reads the KRaft metadata: a node's own copy from its disk, and the quorum's from the active controller.
//!
//! Effects: reads files; sends requests to the controllers. Only for short-lived processes.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use kafka_node_core::supervisor::limits;
use kafka_protocol::records::RecordBatchDecoder;

use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::broker::{KafkaError, KafkaErrorKind};
use crate::client::kafka::metadata_log::{Fetched, MetadataLog};
use crate::client::kafka::quorum::{self, Controller, ControllerOutcome, QuorumSeen};
use crate::client::kafka::shapes;
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::model::{BrokerId, QuorumAnswer};

use super::copies::BatchHeader;
use super::image::Image;
use super::metadata_copy::{Afterlife, MetadataCopy};
use super::patience::Patience;
use super::segments;
use super::start::ClusterView;

/// The first handshake also decrypts the key stores.
pub(super) fn leader_limit(config: &Config) -> Duration {
    if config.controller.listener.has_tls() { limits::LEADER_BEFORE_START * 2 } else { limits::LEADER_BEFORE_START }
}

/// The copy in `directory`; `None` if there is none. It ends at the first damaged batch, as it will after Kafka's
/// recovery. Blocks.
pub(crate) fn read_copy(directory: &Path) -> io::Result<Option<MetadataCopy>> {
    let names = match fs::read_dir(directory) {
        Ok(entries) => entries.flatten().filter_map(|entry| entry.file_name().into_string().ok()),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let end_of = |name: &str| name.strip_suffix(".checkpoint")?.split('-').next()?.parse::<i64>().ok();
    let mut copy = match names.filter_map(|name| Some((end_of(&name)?, name))).max() {
        Some((end, name)) => from_snapshot(end, fs::read(directory.join(name))?.into()).map_err(io::Error::other)?,
        None => MetadataCopy::default(),
    };
    segments::read_from(directory, copy.end() - 1, |header, bytes| match values(bytes.into()) {
        Ok(values) => copy.append(header, values.iter().map(Bytes::as_ref)).map(|()| true).map_err(io::Error::other),
        Err(_) => Ok(false),
    })?;
    Ok(Some(copy).filter(|copy| copy.end() > 0))
}

fn from_snapshot(end: i64, bytes: Bytes) -> Result<MetadataCopy, String> {
    let mut copy = MetadataCopy::from_snapshot(end);
    for (_, batch) in batches(bytes) {
        for value in values(batch)? {
            copy.image.apply(&value)?;
        }
    }
    Ok(copy)
}

/// The whole batches at the beginning of `bytes`.
pub(crate) fn batches(mut bytes: Bytes) -> impl Iterator<Item = (BatchHeader, Bytes)> {
    std::iter::from_fn(move || {
        let header = BatchHeader::parse(&bytes).filter(|header| header.bytes as usize <= bytes.len())?;
        Some((header, bytes.split_to(header.bytes as usize)))
    })
}

/// The values of the records in a batch that is no control batch. Fails if its checksum is wrong.
pub(crate) fn values(mut batch: Bytes) -> Result<Vec<Bytes>, String> {
    shapes::check_batch(&batch).map_err(|why| format!("the metadata log is damaged: {why}"))?;
    let set =
        RecordBatchDecoder::decode(&mut batch).map_err(|error| format!("the metadata log is damaged: {error}"))?;
    Ok(set.records.into_iter().filter(|record| !record.control).filter_map(|record| record.value).collect())
}

/// The metadata log of the quorum. Each error is what the start must assume instead.
pub(super) struct Quorum {
    log: MetadataLog,
    seen: QuorumSeen,
    deadline: Deadline,
}

/// Whether the quorum has a batch of another copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Presence {
    Has,
    Lacks,
    /// The quorum has deleted that part of its log.
    Unknown,
}

impl Quorum {
    /// `connection` is the time for a machine that is down. The requests that follow have the rest of the `patience`, and
    /// at least `limit`.
    pub(super) async fn find(
        config: &Config,
        connection: Duration,
        patience: &mut Patience,
        limit: Duration,
    ) -> Result<Quorum, ClusterView> {
        let controllers = Controller::all(config);
        let this = config.this_node();
        let waiting = this.is_combined().then_some(this.controller);
        let outcomes = patience.limits(connection).ask_controllers(&controllers, waiting).await;
        let found = quorum::active(&outcomes).and_then(|seen| {
            let (id, _) = outcomes.iter().find(|(_, it)| matches!(it, ControllerOutcome::Leads(it) if it == seen))?;
            Some((controllers.iter().find(|it| it.id == *id)?, seen.clone()))
        });
        let Some((controller, seen)) = found else {
            let denial = outcomes.iter().find_map(|(_, outcome)| match outcome {
                ControllerOutcome::NoAccess(error) => Some(error.clone()),
                _ => None, // any other controller may still elect a leader that kafka-node can ask
            });
            return Err(match denial {
                Some(error) => ClusterView::Unreadable { error, is_denied: true },
                None if this.is_combined() => {
                    let may_run = outcomes.iter().filter(|(_, it)| !matches!(it, ControllerOutcome::Refused));
                    if may_run.count() * 2 > outcomes.len() {
                        let why = "the other controllers may have a quorum, but no active one has replied";
                        patience.skip(format!("its disks were not compared with the cluster: {why}"));
                    }
                    ClusterView::NoQuorum
                }
                // The supervisor has seen a quorum, or cannot tell.
                None if quorum::answers(&outcomes).contains(&QuorumAnswer::NotServing) => ClusterView::Leaderless,
                None => invalid("no controller responds".to_owned()),
            });
        };
        let cluster_id = config.cluster_id().unwrap_or_default().to_owned();
        Ok(Quorum {
            log: MetadataLog { client: controller.client(), cluster_id, epoch: seen.epoch, snapshot: None },
            seen,
            deadline: patience.deadline.max(Deadline::after(limit)),
        })
    }

    pub(super) fn is_deserted(&self) -> bool {
        self.seen.is_deserted()
    }

    /// Fails unless a majority of the voters is still in the leader's epoch, so that it has no successor yet. A leader that
    /// is cut off from them does not learn of one, and before Kafka 3.7 it never resigns.
    async fn confirm(&self, config: &Config) -> Result<(), ClusterView> {
        let QuorumSeen { leader, epoch, voters, .. } = &self.seen;
        let mut followers = Controller::all(config);
        followers.retain(|it| it.id != *leader && voters.iter().any(|voter| voter.id == it.id));
        let requests = followers.iter().map(|follower| {
            let cluster_id = self.log.cluster_id.clone();
            let mut log = MetadataLog { client: follower.client(), cluster_id, epoch: *epoch, snapshot: None };
            async move { log.is_in_epoch(limits::LEADER_BEFORE_START * 3).await }
        });
        let agreeing = in_parallel(requests).await.iter().filter(|reply| matches!(reply, Some(Ok(true)))).count();
        // A leader that removes itself from a dynamic quorum has no vote.
        let own_vote = usize::from(voters.iter().any(|voter| voter.id == *leader));
        match (agreeing + own_vote) * 2 > voters.len() {
            true => Ok(()),
            false => Err(invalid("no majority of the controllers confirms the active one".to_owned())),
        }
    }

    pub(super) async fn has(&mut self, header: BatchHeader) -> Result<Presence, ClusterView> {
        Ok(match self.fetch(header.first_offset).await? {
            Fetched::Batches { bytes, .. } if BatchHeader::parse(&bytes) == Some(header) => Presence::Has,
            Fetched::Batches { .. } | Fetched::Beyond => Presence::Lacks,
            Fetched::Snapshot(_) => Presence::Unknown,
        })
    }

    /// What the quorum has committed, and whether `broker` has run for long after the end of its `own` copy. If the
    /// quorum has all of that copy, only the rest is read. That may be much, so it has at least `limit` after the
    /// first reply.
    pub(super) async fn read(
        &mut self,
        own: Option<MetadataCopy>,
        broker: BrokerId,
        limit: Duration,
    ) -> Result<(MetadataCopy, bool), ClusterView> {
        let mut copy = MetadataCopy::default();
        let mut afterlife = None;
        if let Some((last, own)) = own.and_then(|own| Some((own.last()?, own))) {
            match self.fetch(last.first_offset).await? {
                Fetched::Batches { bytes, committed } => {
                    if BatchHeader::parse(&bytes) == Some(last) && last.end.offset <= committed {
                        (copy, afterlife) = (own, Some(Afterlife::after(last, broker)));
                    }
                }
                Fetched::Snapshot(_) => afterlife = Some(Afterlife::after(last, broker)),
                Fetched::Beyond => {}
            }
            self.deadline = self.deadline.max(Deadline::after(limit));
        }
        loop {
            let (bytes, committed) = match self.fetch(copy.end()).await? {
                Fetched::Batches { bytes, committed } => (bytes, committed),
                Fetched::Snapshot(id) if id.end_offset > copy.end() => {
                    let content = self.log.snapshot(&id, self.deadline.left()).await.map_err(unreadable)?;
                    copy = from_snapshot(id.end_offset, content).map_err(unknown_format)?;
                    continue;
                }
                Fetched::Snapshot(_) | Fetched::Beyond => return Err(invalid("the metadata log has a gap".to_owned())),
            };
            for (header, batch) in batches(bytes).take_while(|(header, _)| header.end.offset <= committed) {
                copy.append(header, values(batch).map_err(invalid)?.iter().map(Bytes::as_ref))
                    .map_err(unknown_format)?;
                afterlife.iter_mut().for_each(|afterlife| afterlife.note(header, &copy.image));
            }
            if copy.end() >= committed {
                return Ok((copy, afterlife.is_some_and(|afterlife| afterlife.is_too_long())));
            }
        }
    }

    async fn fetch(&mut self, offset: i64) -> Result<Fetched, ClusterView> {
        self.log.fetch(offset, self.deadline.left()).await.map_err(unreadable)
    }
}

/// What the quorum has committed by now. A broker's copy may lack any part of that.
pub(crate) async fn committed(config: &Config, deadline: Deadline) -> Result<Image, String> {
    let reading = async {
        let patience = &mut Patience::of(deadline.left() / 2);
        let mut quorum = Quorum::find(config, leader_limit(config), patience, Duration::ZERO).await?;
        quorum.deadline = deadline;
        quorum.confirm(config).await?;
        quorum.read(None, config.this_node().broker, deadline.left()).await
    };
    match reading.await {
        Ok((copy, _)) => Ok(copy.image),
        Err(ClusterView::Unreadable { error, .. }) => Err(error),
        Err(_) => Err("no controller is active".to_owned()),
    }
}

/// Makes the other controllers forget the `empty` one as their leader: see [`MetadataLog::forget_leader`]. If that fails, the
/// controller starts as plain Kafka would.
pub(super) async fn resign(config: &Config, empty: i32) {
    for other in Controller::all(config).iter().filter(|controller| controller.id != empty) {
        let cluster_id = config.cluster_id().unwrap_or_default().to_owned();
        let mut log = MetadataLog { client: other.client(), cluster_id, epoch: 0, snapshot: None };
        let _ = log.forget_leader(empty, limits::LEADER_BEFORE_START * 3).await;
    }
}

fn unreadable(error: KafkaError) -> ClusterView {
    let is_denied = error.is_refusal() || matches!(error.kind, KafkaErrorKind::Version(_));
    ClusterView::Unreadable { error: error.to_string(), is_denied }
}

/// A later release of Kafka may write records that kafka-node cannot decode.
fn unknown_format(error: String) -> ClusterView {
    ClusterView::Unreadable { error, is_denied: true }
}

fn invalid(error: String) -> ClusterView {
    ClusterView::Unreadable { error, is_denied: false }
}
