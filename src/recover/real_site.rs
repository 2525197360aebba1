//! The real cluster, for the `procedure` of `kafka-node recover` and the wait of `kafka-node backup`.
//!
//! Effects: those of the other files of this folder; the journal; this process may continue as the owner of `state_dir`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::ops::Range;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use tokio::signal::unix::{SignalKind, signal};

use crate::checks::start_facts::is_member_empty;
use crate::client::kafka::bootstrap::connect;
use crate::config::Config;
use crate::machine::clock::unix_seconds;
use crate::machine::deadline::Deadline;
use crate::machine::owner::become_owner_of;
use crate::model::{BrokerId, NodeName, PartitionId, QuorumAnswer};
use crate::preflight::plan_here;
use crate::start_guard::copies::{LogEnd, named};
use crate::start_guard::tails::Tail;

use super::draft::{self, Draft};
use super::election::{Case, Fork};
use super::installation::{ORDER_VERSION, RecoveryOrder};
use super::leaders::Cluster;
use super::offsets::Expected;
use super::quorum::{Beginning, Lack, NodeFacts, Refusal, extent};
use super::responses;
use super::seed::{self, Prepared};
use super::site::{Members, NotKept, Setback, Site};
use super::situation::{self, Situation, Sources};
use super::waits::ELECTION_LIMIT;
use super::{bring_up, copy, disks, order};

pub(crate) struct RealSite<'a> {
    config: &'a Config,
    options: Options,
    begun: Instant,
    /// The connections of the last [`Site::cases`].
    cluster: Option<Cluster<'a>>,
}

#[derive(Default)]
pub(crate) struct Options {
    pub backups: Vec<PathBuf>,
    pub risks_tiered: bool,
    /// Records a change of the cluster.
    pub log: Option<fn(&Config, &str)>,
}

/// The metadata with which the new quorum begins.
pub(crate) struct NewMetadata {
    pub source: Source,
    is_dynamic: bool,
}

pub(crate) enum Source {
    Copy((NodeName, LogEnd)),
    Disks(Box<Draft>),
}

pub(crate) struct Seed {
    prepared: Prepared,
    is_rebuilt: bool,
    expected: Vec<Expected>,
    /// Where it comes from, for the journal.
    origin: String,
}

impl<'a> RealSite<'a> {
    pub(crate) fn new(config: &'a Config, options: Options) -> RealSite<'a> {
        RealSite { config, options, begun: Instant::now(), cluster: None }
    }

    fn cluster(&mut self) -> Result<&mut Cluster<'a>, String> {
        self.cluster.as_mut().ok_or_else(|| "no broker is connected".to_owned())
    }

    fn log(&self, change: &str) {
        if let Some(log) = self.options.log {
            log(self.config, change);
        }
    }
}

impl Members for RealSite<'_> {
    fn elapsed(&self) -> Duration {
        self.begun.elapsed()
    }

    async fn pause(&mut self, span: Duration) {
        tokio::time::sleep(span).await;
    }

    async fn answers(&mut self) -> Vec<QuorumAnswer> {
        responses::answers(self.config).await
    }
}

impl Site for RealSite<'_> {
    type Sources = Sources;
    type Draft = NewMetadata;
    type Seed = Seed;

    fn is_member_empty(&mut self) -> bool {
        let role = self.config.quorum();
        self.config.this_node().roles.has(role)
            && (is_member_empty(self.config, role) || copy::lacks_snapshot(self.config))
    }

    fn has_order(&mut self) -> bool {
        order::read(self.config).is_some()
    }

    async fn require_followers(&mut self) -> Result<(), Refusal> {
        responses::require_followers(self.config).await
    }

    async fn has_shrunk(&mut self) -> bool {
        matches!(responses::lack(&self.config.with_members(None)).await, Some(Lack::Missing(_)))
    }

    async fn has_current_broker(&mut self) -> bool {
        connect(self.config, Deadline::after(ELECTION_LIMIT)).await.is_ok()
    }

    async fn nodes(&mut self, lost: &[NodeName]) -> Vec<NodeFacts> {
        responses::nodes(self.config, lost).await
    }

    async fn look(&mut self, lost: &[NodeName]) -> Result<Situation, String> {
        situation::look(self.config, &self.options.backups, lost).await
    }

    async fn returned(&mut self, lost: &[NodeName]) -> Vec<NodeName> {
        responses::responding(self.config, lost).await
    }

    fn draft(&mut self, look: &Situation, beginning: &Beginning) -> Result<NewMetadata, String> {
        let source = match &beginning.seed {
            Some(copy) => Source::Copy(copy.clone()),
            None => Source::Disks(Box::new(draft::make(self.config, &look.sources, self.options.risks_tiered)?)),
        };
        Ok(NewMetadata { source, is_dynamic: beginning.is_dynamic })
    }

    fn prepare(&mut self, look: &Situation, new: &NewMetadata) -> Result<Seed, String> {
        let plan = plan_here(self.config.clone()).map_err(|finding| finding.text)?;
        seed::require_known_release(&plan)?;
        Ok(match &new.source {
            Source::Copy(copy @ (node, end)) => Seed {
                prepared: seed::of_copy(&plan, &look.sources, copy, new.is_dynamic)?,
                is_rebuilt: false,
                expected: disks::acknowledged(self.config),
                origin: format!("the metadata of {node} {}", extent(self.config.quorum(), *end)),
            },
            Source::Disks(draft) => {
                let backup = look.sources.earlier.iter().map(|given| format!(" and {}", given.path.display()));
                Seed {
                    prepared: seed::of_draft(&plan, draft, new.is_dynamic)?,
                    is_rebuilt: true,
                    expected: draft.rebuilt.expected(),
                    origin: format!("metadata from the brokers' disks{}", backup.collect::<String>()),
                }
            }
        })
    }

    fn give_order(&mut self, look: &Situation, seed: Seed, lost: &[NodeName]) -> Result<(), String> {
        let config = self.config;
        let own = look.nodes.iter().find(|node| node.name == config.this_node().name);
        let order = RecoveryOrder {
            version: ORDER_VERSION,
            made_at: unix_seconds(),
            member: config.quorum(),
            lost: lost.to_vec(),
            before: own.and_then(|node| node.metadata.as_ref()?.member_end),
            after: seed.prepared.copy.end,
            directory: seed.prepared.directory.map(|id| id.to_string()),
        };
        match &look.sources.earlier {
            Some(given) if seed.is_rebuilt => order::note_backup(config, &given.manifest, order.after.epoch)?,
            None if seed.is_rebuilt => order::forget_backup(config),
            Some(_) | None => {}
        }
        order::give(config, &order, &seed.prepared.copy.files, &seed.expected)?;
        self.log(&format!("begins a new quorum with {}", seed.origin));
        Ok(())
    }

    fn start_supervisor(&mut self) -> Result<(), String> {
        bring_up::start(self.config)
    }

    async fn await_installation(&mut self) -> Result<(), Setback> {
        bring_up::installation(self.config).await
    }

    async fn await_brokers(&mut self, all_but: Option<&[NodeName]>, mut show: impl FnMut(&str)) -> Result<(), String> {
        if let Some(lost) = all_but {
            bring_up::all_brokers(self.config, lost, &mut show).await?;
        }
        bring_up::brokers(self.config, &mut show).await
    }

    async fn cases(&mut self, lost: &BTreeSet<BrokerId>) -> Result<Vec<Case>, String> {
        let needs = "an election needs a quorum and a running broker; kafka-node why shows what each node waits for. If \
                     most of the quorum is gone, name those nodes with --lost";
        let cluster = Cluster::connect(self.config).await.map_err(|error| format!("{error}\n{needs}"))?;
        self.cluster.insert(cluster).cases(lost).await
    }

    async fn keep(&mut self, partition: &PartitionId, fork: &Fork) -> Result<PathBuf, NotKept> {
        // Root must not write where the service's user can plant a link. The connections are open already.
        let state_dir = &self.config.paths.state_dir;
        become_owner_of(state_dir)
            .map_err(|error| NotKept::Failed(format!("cannot run as the owner of {}: {error}", state_dir.display())))?;
        let tail =
            Tail { partition: partition.clone(), broker: fork.broker, offsets: fork.offsets.clone(), directory: None };
        self.cluster().map_err(NotKept::Failed)?.keep(&tail).await.map_err(|error| match error.kind() {
            ErrorKind::StorageFull => NotKept::NoRoom(error.to_string()),
            _ => NotKept::Failed(error.to_string()),
        })
    }

    async fn elect(&mut self, cases: &[&Case]) -> Vec<String> {
        self.log(&format!("elects the fullest replicas of {}", named(cases.iter().map(|case| &case.partition.id))));
        // An interruption would leave replicas out of order, and the rest takes seconds.
        let _ignored = [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()].map(signal);
        match self.cluster() {
            Ok(cluster) => cluster.elect(cases).await,
            Err(error) => vec![error],
        }
    }

    async fn leaders(&mut self) -> Result<BTreeMap<PartitionId, BrokerId>, String> {
        self.cluster()?.leaders().await
    }

    fn expected(&mut self) -> Vec<Expected> {
        order::expected(self.config)
    }

    fn leave_expected(&mut self, unconfirmed: &[Expected]) {
        order::leave_expected(self.config, unconfirmed);
    }

    async fn served(&mut self, partitions: &[PartitionId]) -> BTreeMap<PartitionId, Option<Range<i64>>> {
        let served = async { self.cluster()?.served(partitions).await }.await;
        served.unwrap_or_else(|_| partitions.iter().map(|partition| (partition.clone(), None)).collect())
    }

    async fn short_topics(&mut self) -> Result<Vec<String>, String> {
        super::min_insync::short_topics(self.config).await
    }

    async fn lower_minimum(&mut self, topics: &[String]) -> Result<(), String> {
        super::min_insync::lower(self.config, topics).await?;
        self.log(&format!("lowers min.insync.replicas of {} topics", topics.len()));
        Ok(())
    }
}
