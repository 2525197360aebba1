//! What must hold after every event of a simulated upgrade. Each invariant of a migration once cost a cluster data
//! (docs/guides/upgrades.md).

use kafka_node_core::cluster::documents::procedure::Procedure;
use kafka_node_core::cluster::documents::roll::RollState;
use kafka_node_core::model::{MigrationPhase, Release};
use kafka_node_core::plan::inter_broker::InterBroker;
use kafka_node_core::upgrade::stages::document::Upgrade;
use kafka_node_core::upgrade::stages::stage::Stage;
use kafka_node_core::workflow::LongWork;

use super::{KAFKA_4, RELEASES, World};

impl World {
    pub(super) fn check(&self) -> Result<(), String> {
        self.broken.clone().map_or(Ok(()), Err)?;
        self.check_migration()?;
        let read = |text: &str| InterBroker::read(text).expect("a protocol");
        for (one, other) in self.nodes.iter().flat_map(|one| self.nodes.iter().map(move |other| (one, other))) {
            let used = one.runs.protocol.as_deref().map(read);
            if used.is_some_and(|used| used > read(&other.runs.kafka)) {
                return Err(format!("{} uses a protocol that {} does not support", one.name, other.name));
            }
        }
        if let Some(at) = self.steps.iter().position(|(went, may)| went > may) {
            return Err(format!("{} was restarted twice in one stage", self.nodes[at].name));
        }
        let Some(upgrade) = self.doc.upgrade.as_ref().filter(|_| !self.is_over()) else { return Ok(()) };
        if self.apply.change.is_some() && !upgrade.is_tentative {
            return Err("an upgrade runs beside a change of apply".to_owned());
        }
        if self.phases().any(|phase| phase.is_some()) {
            return Ok(()); // `Upgrade::withdraw` decides about the way back, and the operator tries it
        }
        // A node that has to answer a question sees only that.
        let seen =
            self.doc.without_question().seen_by(&self.nodes[0].name, self.roll.as_ref()).expect("it is in progress");
        let nodes = self.nodes.iter().map(|node| (node.name.to_string(), node.runs.clone())).collect();
        let stages = Upgrade::plan(upgrade.from.clone(), nodes, false, 0).flow.stages;
        if seen.reversible && stages.iter().any(|it| matches!(it, Stage::Protocol(_))) && !self.is_older(upgrade) {
            return Err(format!("the way back is said to be supported, but needs {stages:?}"));
        }
        Ok(())
    }

    /// What an interrupted command has left, and the nodes must clear up without an operator. A question that all nodes
    /// have answered costs nothing, and the next one replaces it.
    pub(super) fn leftover(&self) -> Option<&'static str> {
        if self.doc.check.as_ref().is_some_and(|check| check.answers.len() < self.nodes.len()) {
            return Some("a question stays open");
        }
        let upgrade = self.doc.upgrade.as_ref()?;
        if upgrade.is_tentative && !self.is_over() {
            return Some("an upgrade that was never admitted still excludes other work");
        }
        upgrade.is_disobeyed(self.roll.as_ref()).then_some("a rolling restart ignores a pause or an abort")
    }

    /// What holds after the operator has resumed each wait.
    pub(super) fn check_end(&self) -> Result<(), String> {
        match &self.doc.upgrade {
            Some(upgrade) if !self.is_over() => Err(format!("it never ends: {upgrade:?} {:?}", self.roll)),
            Some(upgrade) if upgrade.state == RollState::Done => {
                let other = self.nodes.iter().find(|node| node.runs != upgrade.to);
                other.map_or(Ok(()), |node| Err(format!("{} runs {}, not {}", node.name, node.runs, upgrade.to)))
            }
            Some(_) | None => Ok(()),
        }
    }

    fn check_migration(&self) -> Result<(), String> {
        let phases: Vec<_> = self.phases().collect();
        let place = |phase: Option<MigrationPhase>| match phase {
            None => 0,
            // The controllers are gone, and the broker is as before.
            Some(MigrationPhase::Withdrawn | MigrationPhase::Enabled) => 1,
            Some(phase) => phase as usize,
        };
        let (first, last) = (phases.iter().copied().map(place).min(), phases.iter().copied().map(place).max());
        let broken = |what: &str| Err(format!("{what}: {phases:?}"));
        if last > first.map(|first| first + 1) {
            return broken("two nodes are more than one phase apart");
        }
        if phases.iter().any(|phase| *phase >= Some(MigrationPhase::Brokers)) && !self.copied {
            return broken("a broker left ZooKeeper before the metadata was copied");
        }
        let uses_zookeeper = |phase: &Option<MigrationPhase>| *phase < Some(MigrationPhase::Brokers);
        if phases.contains(&Some(MigrationPhase::Finalized)) && phases.iter().any(uses_zookeeper) {
            return broken("the migration ended while a broker used ZooKeeper");
        }
        if self.moved && phases.iter().any(uses_zookeeper) {
            return broken("a node returned to ZooKeeper, but the shared documents are in the topic");
        }
        let needs_zookeeper = self.nodes.iter().filter(|node| node.runs.phase() < Some(MigrationPhase::Done));
        if needs_zookeeper.map(|node| node.runs.of_quorum_members()).any(|kafka| kafka == KAFKA_4) {
            return broken("ZooKeeper would have to run from a release that does not contain it");
        }
        if self.nodes.iter().any(|node| node.ran_kafka_4)
            && self.nodes.iter().any(|node| node.runs.kafka.as_str() < "3.5")
        {
            return broken("a broker runs a release that cannot read the consumer offsets of Kafka 4");
        }
        if self.moved && !self.agreed {
            return broken("no operator has agreed to the step without a way back");
        }
        Ok(())
    }

    /// The upgrade itself returns to an older release.
    fn is_older(&self, upgrade: &Upgrade) -> bool {
        let place = |kafka: &str| RELEASES.iter().position(|release| *release == kafka);
        let read = |release: &Release| release.protocol.as_deref().and_then(InterBroker::read);
        place(&upgrade.to.kafka) < place(&upgrade.from.kafka) || read(&upgrade.to) < read(&upgrade.from)
    }
}
