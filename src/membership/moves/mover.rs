//! Performs the effects of a round, and removes a broker that has been drained.
//!
//! Effects: changes settings, replicas and leaders through brokers, controllers and ZooKeeper; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::time::Instant;

use crate::client::kafka::bootstrap::connect;
use crate::client::kafka::broker::{BrokerClient, KafkaError};
use crate::client::kafka::pool::{KeptClients, Lent};
use crate::client::kafka::requests::Reason;
use crate::client::kafka::settings::{Alteration, Resource};
use crate::client::zookeeper::config_znode::ConfigZnode;
use crate::client::zookeeper::session::ZooKeeperError;
use crate::client::zookeeper::znode;
use crate::cluster::safety::election::elect;
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store};
use crate::config::{ClusterKind, Config};
use crate::machine::deadline::Deadline;
use crate::membership::placement::{Goal, MinInsync};
use crate::model::{BrokerId, Moment};

use super::observe::{Cluster, active_controller, ask_kept_controller, read, read_for_plan};
use super::{
    Decision, Effect, Key, Meter, Mode, Moving, Observed, PlanLimit, Scope, Stalls, WHOLE_CLUSTER, decide, requests,
};

/// What one process remembers between rounds.
#[derive(Default)]
pub struct Mover {
    origin: Option<Instant>,
    meter: Meter,
    stalls: Stalls,
    min_insync: MinInsync,
    /// As the last look has found it.
    cluster: Option<Cluster>,
    kept: KeptClients,
    plan_limit: PlanLimit,
}

impl Mover {
    /// Reads the cluster, and decides one round.
    pub async fn look(
        &mut self,
        (config, store): (&Config, &Store),
        goal: &Goal,
        throttle: u64,
        mode: Mode,
        moving: &Moving,
        scope: Scope,
    ) -> Result<Decision, String> {
        let mut seen = self.read(config, store, moving, scope).await;
        // A broker may have restarted since the last round.
        if seen.is_err() && self.cluster.take().is_some() && self.kept.close() {
            seen = self.read(config, store, moving, scope).await;
        }
        let ((cluster, mut observed), topics) = (seen?, moving.topics());
        let deadline = Deadline::after(WHOLE_CLUSTER);
        if observed.scope == Scope::Whole {
            // A plan without some topics would seem to have no further moves.
            if moving.has_batch() && !observed.layout.complete_min_insync(&self.min_insync) {
                observed.scope = Scope::Batch;
            }
            self.min_insync.clone_from(&observed.layout.min_insync);
        }
        let now = Moment::from_origin(self.origin.get_or_insert_with(Instant::now).elapsed());
        observed.now = now;
        observed.stalled = self.stalls.notice(now, &observed);
        observed.behind = self.stalls.behind(now, &observed);
        let values = self.cluster.insert(cluster).values(config, store, &observed, &topics, deadline).await?;
        let mut decision = decide(&observed, &values, goal, throttle, mode, moving);
        self.meter.complete(now, throttle, &mut decision);
        Ok(decision)
    }

    async fn read(
        &mut self,
        config: &Config,
        store: &Store,
        moving: &Moving,
        mut scope: Scope,
    ) -> Result<(Cluster, Observed), String> {
        if scope == Scope::Whole {
            let limit = if moving.has_batch() { self.plan_limit.beside_moves() } else { WHOLE_CLUSTER };
            let begun = Instant::now();
            let seen = read_for_plan(config, store, &self.kept, false, Deadline::after(limit)).await;
            self.plan_limit.has_read(begun.elapsed());
            match seen {
                // The moves that run need no plan. If the cause lasts, it is reported once they have ended.
                Err(error) if moving.has_batch() => tracing::debug!(error, "cannot plan further moves"),
                seen => return seen,
            }
            scope = Scope::Batch;
        }
        let (cluster, observed) = read(config, store, &self.kept, Some(moving), Deadline::after(WHOLE_CLUSTER)).await?;
        Ok((cluster, Observed { scope, ..observed }))
    }

    /// Performs an effect of the last look. [`Effect::Save`] is left to the caller, who has the document.
    pub async fn perform(&mut self, config: &Config, store: &Store, effect: Effect) -> Result<(), String> {
        self.cluster.as_mut().ok_or("the cluster has not been read")?.perform(config, store, effect).await
    }
}

/// Unregisters a broker that is down and has no replica, and removes its cordon and kafka-node's throttles, which a
/// later broker with this id would inherit. May be repeated.
pub async fn forget_broker(
    config: &Config,
    store: &Store,
    broker: BrokerId,
    moving: &mut Moving,
) -> Result<(), String> {
    let (cluster, observed) =
        read(config, store, &KeptClients::default(), None, Deadline::after(WHOLE_CLUSTER)).await?;
    if cluster.metadata.brokers.contains_key(&broker) {
        return Err(format!("broker {} is still running", broker.0));
    }
    if let Some(it) = observed.layout.partitions.iter().find(|it| it.replicas.contains(&broker)) {
        return Err(format!("broker {} still has a replica of {}-{}", broker.0, it.topic, it.index));
    }
    let resource = Resource::Broker(broker);
    let saved = moving.saved.iter().filter(|it| it.on == resource).map(|it| (it.key.name(), it.theirs()));
    let values = saved.chain(observed.can_cordon.then_some((Key::Cordon.name(), None))).collect();
    // First, because the controller changes only the settings of a registered broker.
    alter_stopped(config, store, Alteration { resource: resource.clone(), values }, |_| false).await?;
    match config.kind {
        ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {}
        ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => {
            let unregistered = active_controller(config).await?.unregister(broker, REQUEST_TIMEOUT).await;
            unregistered.map_err(|error| error.to_string())?;
        }
    }
    moving.saved.retain(|it| it.on != resource);
    Ok(())
}

/// Gives settings the operator's values outside of a round. A refusal is no error, so the caller reads them back.
pub async fn restore(
    config: &Config,
    store: &Store,
    alterations: &[Alteration],
    deadline: Deadline,
) -> Result<(), String> {
    let mut client = connect(config, deadline).await?;
    let metadata = client.metadata(Some(&[]), deadline.left()).await.map_err(|error| error.to_string())?;
    let mut cluster = Cluster { client, metadata, kept: KeptClients::default() };
    for request in requests(alterations) {
        cluster.perform(config, store, Effect::Restore(request)).await?;
    }
    Ok(())
}

impl Cluster {
    async fn perform(&mut self, config: &Config, store: &Store, effect: Effect) -> Result<(), String> {
        let deadline = Deadline::after(CLUSTER_TIMEOUT);
        match effect {
            Effect::Save(_) => Ok(()),
            Effect::Alter(alterations) => {
                self.alter(config, store, &with_empty_cordons(config, alterations), |_| false).await
            }
            Effect::Restore(alterations) => {
                self.alter(config, store, &with_empty_cordons(config, alterations), KafkaError::is_refusal).await
            }
            Effect::Cordon(alteration) => {
                if let Err(error) = self.alter(config, store, &[alteration], |_| false).await {
                    tracing::debug!(error, "cannot cordon log directories");
                }
                Ok(())
            }
            Effect::Reassign(targets) => {
                let reassign = async |client: &mut BrokerClient, limit| client.reassign(&targets, limit).await;
                let controller = self.metadata.controller_address();
                ask_kept_controller(&self.kept, self.client.connector(), controller, deadline, reassign).await
            }
            Effect::MoveLog { of, broker, to } => {
                let mut client = self.broker(broker).ok_or_else(|| format!("broker {} is down", broker.0))?;
                client.move_log(&of, &to, deadline.left()).await.map_err(|error| error.to_string())
            }
            Effect::Elect(partitions) => {
                let each = partitions.iter().filter_map(|((topic, index), leader)| {
                    Some((self.metadata.brokers.get(leader)?, (topic.as_str(), *index)))
                });
                match elect(self.client.connector(), &self.metadata, &each.collect::<Vec<_>>(), deadline).await {
                    (0, Some(error)) => Err(format!("no preferred leader could be elected: {error}")),
                    _ => Ok(()),
                }
            }
        }
    }

    async fn alter(
        &mut self,
        config: &Config,
        store: &Store,
        alterations: &[Alteration],
        is_ignored: fn(&KafkaError) -> bool,
    ) -> Result<(), String> {
        let altered = match alterations {
            [alteration @ Alteration { resource: Resource::Broker(broker), .. }] => match self.broker(*broker) {
                Some(mut client) => client.alter(alterations, REQUEST_TIMEOUT).await,
                None => return alter_stopped(config, store, alteration.clone(), is_ignored).await,
            },
            _ => self.client.alter(alterations, REQUEST_TIMEOUT).await,
        };
        altered.or_else(|error| if is_ignored(&error) { Ok(()) } else { Err(error.to_string()) })
    }

    pub(super) fn broker(&self, id: BrokerId) -> Option<Lent> {
        Some(self.kept.lend(self.client.connector(), self.metadata.brokers.get(&id)?))
    }
}

/// Stores an empty list in place of deleting the cordon of a broker that stays. Each release with cordons could bring a
/// deleted one back at the next start (`KafkaFault::RevivesSettings`): the broker would get no new partition, or with the
/// name of a removed directory ignore all changes of the cluster's defaults. An empty list would hide one in the file.
fn with_empty_cordons(config: &Config, mut alterations: Vec<Alteration>) -> Vec<Alteration> {
    let key = Key::Cordon.name();
    for node in config.nodes.iter().filter(|node| node.properties.iter().all(|it| it.key != key)) {
        let own = alterations.iter_mut().filter(|it| node.roles.kafka && it.resource == Resource::Broker(node.broker));
        for cordon in own.filter_map(|it| it.values.get_mut(key)) {
            cordon.get_or_insert_default();
        }
    }
    alterations
}

/// Changes the settings of a broker that is down. It reads them at its next start.
async fn alter_stopped(
    config: &Config,
    store: &Store,
    alteration: Alteration,
    is_ignored: fn(&KafkaError) -> bool,
) -> Result<(), String> {
    if alteration.values.is_empty() {
        return Ok(());
    }
    let Some(session) = store.zookeeper() else {
        return match active_controller(config).await?.alter(&[alteration], REQUEST_TIMEOUT).await {
            Err(error) if !error.is(Reason::BrokerIdNotRegistered) && !is_ignored(&error) => Err(error.to_string()),
            Ok(()) | Err(_) => Ok(()),
        };
    };
    let (path, values) = (&ConfigZnode::path(&alteration.resource), &alteration.values);
    let written = session.ask(REQUEST_TIMEOUT, |client| async move {
        let znode = znode::read(&client, path).await?;
        let Some(stat) = znode.stat else { return Ok(()) };
        let mut content = ConfigZnode::parse(path, &znode.data)?;
        content.config.retain(|key, _| !values.contains_key(key.as_str()));
        content.config.extend(values.iter().filter_map(|(key, value)| Some(((*key).to_owned(), value.clone()?))));
        let text = serde_json::to_vec(&content).map_err(|error| ZooKeeperError::Failed(error.to_string()))?;
        client.set_data(path, &text, Some(stat.version)).await?;
        Ok(())
    });
    written.await.map_err(|error: ZooKeeperError| format!("{path} in ZooKeeper: {error}"))
}
