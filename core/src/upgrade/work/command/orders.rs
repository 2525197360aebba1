//! `kafka-node upgrade pause`, `resume` and `abort`.
//!
//! Effects: through `Documents`, the `Site` and the `Operator`.

use std::time::Duration;

use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::OperatorOrder;
use crate::model::Objection;
use crate::model::ObjectionCode::ClusterUnavailable;
use crate::upgrade::stages::document::{NodeProgress, Upgrade, UpgradeDoc};
use crate::upgrade::stages::refusal::Refusal;
use crate::upgrade::work::planning::Question;
use crate::workflow::{CommandError, Documents, LongWork, orders};

use super::{Command, Operator, Site};

/// A node learns of its task within 10 s, and then reloads.
const SETTLE_LIMIT: Duration = Duration::from_secs(60);

impl<D: Documents, S: Site, O: Operator> Command<'_, D, S, O> {
    /// Changes the state of the upgrade, and that of its rolling restart if there is one.
    pub async fn order(&self, order: OperatorOrder) -> Result<(), CommandError> {
        self.order_for(None, order).await
    }

    /// The same, but fails if another upgrade has replaced the one that is `meant`.
    pub(super) async fn order_for(&self, meant: Option<&Upgrade>, order: OperatorOrder) -> Result<(), CommandError> {
        let by = self.by.as_str();
        let (doc, roll) = self.read_for_order().await?;
        let current = order.check(&doc, roll.as_ref(), by)?;
        let change = |doc: &UpgradeDoc| Ok(order.change_upgrade(meant.unwrap_or(current), doc, by)?);
        orders::give(self.documents, order, by, change).await
    }

    async fn read_for_order(&self) -> Result<(UpgradeDoc, Option<RollDoc>), Objection> {
        self.read().await.map_err(|error| ClusterUnavailable.because(error.to_string()))
    }

    /// Continues the upgrade. If its next stage cannot be undone, that needs consent.
    pub async fn resume<Other: LongWork>(&self) -> Result<(), CommandError> {
        let (doc, roll) = self.read().await.map_err(CommandError::unavailable)?;
        let waiting = doc.upgrade.filter(|upgrade| upgrade.waits_for_operator(roll.as_ref()));
        if let Some(upgrade) = &waiting {
            // The plan may be weeks old.
            if upgrade.awaits_leaving_zookeeper() {
                self.check_readers().await?;
            }
            let effect = match upgrade.stage() {
                Some(stage) if !upgrade.awaits_leaving_zookeeper() => stage.to_string(),
                Some(_) | None => "the cluster cannot return to ZooKeeper after it".to_owned(),
            };
            self.confirm(&format!("the next step cannot be undone: {effect}. Continue?"))?;
        }
        self.end_rest::<Other>().await?;
        let by = self.by.as_str();
        let order = OperatorOrder::Resume { agrees: false };
        let (doc, roll) = self.read_for_order().await?;
        let current = order.check(&doc, roll.as_ref(), by)?;
        let agreed_stage = waiting.map(|upgrade| upgrade.roll_id());
        let change = |doc: &UpgradeDoc| {
            // A colleague may have begun that stage while the question was open, so that a later one waits now.
            let agrees = doc.upgrade.as_ref().is_some_and(|stored| Some(stored.roll_id()) == agreed_stage);
            Ok(OperatorOrder::Resume { agrees }.change_upgrade(current, doc, by)?)
        };
        orders::give(self.documents, order, by, change).await
    }

    /// Continues the upgrade that this command has `paused`, and tells the operator the result.
    pub(super) async fn end_pause(&self, paused: &Upgrade) {
        let by = self.by.as_str();
        let order = OperatorOrder::Resume { agrees: false };
        let to = &paused.to.kafka;
        let withdraw = async {
            let (doc, roll) = self.read_for_order().await?;
            let Some(stored) = doc.upgrade.as_ref().filter(|stored| stored.id == paused.id) else { return Ok(()) };
            // The first node may have finished meanwhile, and only a person ends the pause after it.
            if stored.own_roll(roll.as_ref()).and_then(RollDoc::awaited).is_some() {
                return Ok(());
            }
            // Unlike `OperatorOrder::check`, this accepts a rolling restart that runs: a node may have begun it just
            // now.
            if stored.is_over(roll.as_ref()) {
                return Err(Refusal::NotInProgress.into());
            }
            let change = |doc: &UpgradeDoc| Ok(order.change_upgrade(paused, doc, by)?);
            orders::withdraw_pause(self.documents, by, change).await?;
            match stored.own_roll(roll.as_ref()).map(|roll| &roll.state) {
                Some(stopped @ RollState::Stopped { .. }) => {
                    self.operator.tell(&format!("the upgrade to Kafka {to} has {stopped}"));
                }
                _ => self.operator.tell(&format!("the upgrade to Kafka {to} continues")),
            }
            Ok::<(), CommandError>(())
        };
        if let Err(error) = withdraw.await {
            self.operator.tell(&format!("the upgrade to Kafka {to} is still paused: {error}"));
        }
    }

    /// Prepares the `resume` of an upgrade that rests. Work of the kind `Other` must be over, and may have changed the
    /// nodes.
    async fn end_rest<Other: LongWork>(&self) -> Result<(), CommandError> {
        let (doc, roll) = self.read().await.map_err(CommandError::unavailable)?;
        let Some(resting) = doc.upgrade.filter(|upgrade| upgrade.rests(roll.as_ref())) else { return Ok(()) };
        self.check_no_other_work::<Other>().await?;
        let names = Vec::from_iter(self.config.nodes.iter().map(|node| node.name.as_str()));
        // With ZooKeeper, the remaining stages also depend on each node's roles and security.
        let has_zookeeper = self.config.with_zookeeper().is_some();
        if resting.has_nodes(&names) && !has_zookeeper {
            return Ok(());
        }
        let migration = if has_zookeeper { resting.to.migration.as_ref() } else { None };
        let question = Question { kafka: resting.to.kafka.clone(), cluster: migration.map(|it| it.cluster.clone()) };
        let nodes = resting.of_present_nodes(&self.ask_nodes(&question).await?)?.nodes;
        let replace_nodes = |doc: &UpgradeDoc| {
            let mut doc = doc.clone();
            if let Some(stored) = doc.upgrade.as_mut().filter(|stored| stored.roll_id() == resting.roll_id()) {
                stored.nodes.clone_from(&nodes);
            }
            Ok(doc)
        };
        self.documents.edit(replace_nodes).await.map(drop).map_err(CommandError::unavailable)
    }

    /// After an abort, waits until each node that has gone back keeps its former release, so that `apply` can follow at
    /// once. Tells the operator if that has not happened.
    pub async fn await_settled(&self) {
        let Ok((UpgradeDoc { upgrade: Some(upgrade), .. }, roll)) = self.read().await else { return };
        for progress in upgrade.unsettled_nodes(roll.as_ref()) {
            self.await_node_settled(progress).await;
        }
    }

    async fn await_node_settled(&self, progress: &NodeProgress) {
        let NodeProgress { node, runs, .. } = progress;
        self.site.wake_supervisor();
        let mut has_gone_back = false;
        let attempt = async || {
            let online = self.documents.online().await.map_err(drop)?;
            match online.iter().find(|it| it.node.as_str() == node).map(|it| &it.facts) {
                Some(facts) if facts.former_settings.is_empty() => Ok(()),
                Some(_) => {
                    has_gone_back = true;
                    Err(())
                }
                // A presence is missing for a moment in a reload.
                None if has_gone_back => Err(()),
                None => Ok(()),
            }
        };
        if self.poll(SETTLE_LIMIT, attempt).await.is_err() {
            self.operator.tell(&format!(
                "warning: {node} has gone back to {runs}, but may try the new release again at its next restart; to prevent that: kafka-node upgrade --back"
            ));
        }
    }
}
