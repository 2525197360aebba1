//! What a supervisor's report contributes to an assessment. Pure.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::assessment::{
    Assessment, Level, NodeObservation, Observation, PartitionCount, Statement, Supervisor, Surroundings, Warning,
    assess,
};
use crate::config::Config;
use crate::model::{NodeState, Role, Span, since_1970};

use super::status::StatusReport;

impl StatusReport {
    /// What the node knows without a question to anyone.
    pub(crate) fn observation(&self, config: &Config) -> Observation {
        Observation::of_node(config, self.statement(), &self.surroundings())
    }

    /// The same without a configuration, which this user may be unable to read: the report names the nodes.
    pub(crate) fn observation_alone(&self) -> Observation {
        let surroundings = self.surroundings();
        // While its own broker lists none, any other node may have one.
        let is_listed = |name: &str| surroundings.brokers.iter().any(|(node, _)| node == name);
        let has_broker =
            |name: &str| self.services.kafka.is_some() && (surroundings.brokers.is_empty() || is_listed(name));
        let node = |name: &str| NodeObservation {
            name: name.to_owned(),
            serves_clients: has_broker(name),
            supervisor: Supervisor::NotAsked,
            ..NodeObservation::default()
        };
        let others = surroundings.brokers.iter().chain(&surroundings.machines).map(|(name, _)| name.as_str());
        let names = BTreeSet::from_iter(others.chain([self.node.name.as_str()]));
        let nodes = names.into_iter().map(node).collect();
        Observation::without_read(nodes, &self.node.name, self.statement(), &surroundings)
    }

    pub(crate) fn assess_alone(&self) -> Assessment {
        assess(&self.observation_alone())
    }

    pub(crate) fn assess(&self, config: &Config) -> Assessment {
        assess(&self.observation(config))
    }

    pub(crate) fn statement(&self) -> Statement {
        let is_healthy = self.is_healthy();
        let waits = self
            .waiting_for
            .iter()
            .map(|it| Warning::of_wait(&it.service, it.code.clone(), &it.text, &it.remedy, is_healthy));
        let troubles = self.troubles.iter().map(|it| {
            let text = format!("{} (in {} log records, last {} ago)", it.text, it.records, self.ago(&it.last));
            Warning::new(Level::Warning, it.code.clone(), text, &it.remedy).of_service(&it.service)
        });
        let certificates = self.figures.certificates.iter().filter_map(|it| it.warning.as_ref());
        let certificates = certificates.map(Warning::of_shortage);
        let losses = self.losses.iter().map(|it| {
            let text = format!("{} (last {} ago)", it.text, self.ago(&it.last));
            Warning::new(Level::Warning, it.code.clone(), text, &it.remedy).of_service(Role::Kafka.as_str())
        });
        Statement {
            is_healthy,
            is_stopping: self.node.state == NodeState::Stopping.as_str(),
            age: Duration::ZERO,
            warnings: waits.chain(losses).chain(troubles).chain(certificates).collect(),
            shortages: self.shortages.clone(),
            seconds_left: Statement::seconds_left(&self.figures.space),
            silent_members: self.waiting_for.iter().flat_map(|it| it.silent.iter().cloned()).collect(),
        }
    }

    pub(crate) fn surroundings(&self) -> Surroundings {
        let figures = &self.figures;
        let age = Duration::from_millis(figures.partitions_age_millis);
        Surroundings {
            brokers: figures.brokers.iter().map(|it| (it.node.clone(), it.registered)).collect(),
            machines: figures.peers.iter().map(|it| (it.node.clone(), it.reachable)).collect(),
            partitions: figures.partitions.as_ref().map(|counts| PartitionCount::counted(counts, age)),
            is_shared_unread: figures.shared_unread,
        }
    }

    /// How long `at` was before this report.
    fn ago(&self, at: &str) -> String {
        match (since_1970(at), since_1970(&self.figures.at)) {
            (Some(at), Some(now)) => Span(now.saturating_sub(at)).to_string(),
            _ => "?".to_owned(),
        }
    }
}
