//! What `kafka-node apply` finds out in a cluster, besides the answers of the nodes, before it plans.
//!
//! Effects: brokers and controllers, the unit's credentials, the control socket, the clock.

use std::time::Duration;

use crate::apply::report::NodeReport;
use crate::checks::credentials::outdated;
use crate::client::kafka::quorum::{self, Controller, QuorumSeen};
use crate::cluster::store::{CLUSTER_TIMEOUT, REQUEST_TIMEOUT, Store};
use crate::config::{ClusterKind, Config};
use crate::machine::deadline::{Deadline, poll};
use crate::machine::host::HostRoot;
use crate::membership::moves;
use crate::membership::moves::{examine, observe_for_plan};
use crate::model::ObjectionCode::{CredentialChanged, FilesInvalid};
use crate::model::{Objection, Role, Version};
use crate::report::ask;
use crate::workflow::setup::SetupPlan;

use super::begin::Planner;
use super::document::ApplyDoc;
use super::inquiry;
use super::planning::{Known, Planned, Request, plan};
use super::securing::users;
use super::stage::Stage;

const PAUSE: Duration = Duration::from_millis(500);
const RENEW: &str = "systemd passes it on only when the unit starts, so run on each node in turn: \
                     kafka-node can-reboot && systemctl restart kafka-node";

pub struct RealPlanner<'a> {
    /// That of the files, with the addresses of the running JVMs.
    pub config: &'a Config,
    pub store: &'a Store,
    pub tell: &'a dyn Fn(&str),
    pub agrees_to: &'a dyn Fn(&SetupPlan) -> bool,
}

impl Planner for RealPlanner<'_> {
    async fn plan(
        &self,
        request: &Request,
        reports: Vec<NodeReport>,
        doc: ApplyDoc,
    ) -> Result<Planned, Vec<Objection>> {
        let files = self.config.origin.config().map_err(|error| vec![FilesInvalid.because(error.to_string())])?;
        let observed = observe_for_plan(self.config, self.store, request.job.is_some(), CLUSTER_TIMEOUT * 3);
        let (observed, quorum) = tokio::join!(observed, self.quorum(&reports));
        let seen = inquiry::read(self.config, self.store, &reports).await;
        let running = observed.as_ref().map(moves::running).unwrap_or_default();
        let known = Known { reports, quorum, layout: observed.map(|it| it.layout), running, doc, seen };
        let mut planned = plan(&files.with_members(None), request, &known)?;
        planned.irreversible.extend(users::lost_by(self.config, planned.stages.iter().map(|it| &it.0)).await);
        let goal = planned
            .stages
            .iter()
            .find_map(|it| if let Stage::Move { goal } = &it.0 { Some(goal.clone()) } else { None });
        let throttle = request.throttle_after(&known.doc);
        let last = known.doc.change.map(|change| change.moving).unwrap_or_default();
        let found = examine(self.config, self.store, &goal.unwrap_or_default(), throttle, &last).await;
        if !found.refusals.is_empty() {
            return Err(found.refusals);
        }
        planned.notes.extend(found.notes);
        let credentials = if request.job.is_none() { outdated(&HostRoot::machine()) } else { Vec::new() };
        let changed = credentials.iter().map(|name| format!("the credential {name} has changed: {RENEW}"));
        // It must not block other work, such as the removal of a dead node. But it is not "nothing to do".
        if planned.stages.is_empty() && !credentials.is_empty() {
            return Err(changed.map(|text| CredentialChanged.because(text)).collect());
        }
        planned.notes.extend(changed);
        Ok(planned)
    }

    fn agrees_to(&self, setup: &SetupPlan) -> bool {
        (self.agrees_to)(setup)
    }

    fn wake_supervisor(&self) {
        let _ = ask::read_documents(&self.config.paths.runtime_dir); // otherwise it reads them within 10 s
    }

    fn tell(&self, text: &str) {
        (self.tell)(text);
    }
}

impl RealPlanner<'_> {
    /// The quorum of controllers. Its leader may be one whose role the files no longer have.
    async fn quorum(&self, reports: &[NodeReport]) -> Option<QuorumSeen> {
        let mut config = match self.config.kind {
            ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => return None,
            ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => self.config.clone(),
        };
        for node in &mut config.nodes {
            let report = reports.iter().find(|report| report.node == node.name.as_str());
            node.roles.controller |= report.is_some_and(|report| report.runs.contains(&Role::Controller));
        }
        let controllers = Controller::all(&config);
        match reports
            .iter()
            .any(|report| !report.kafka.is_empty() && Version::of(&report.kafka) < Version::new(&[3, 9]))
        {
            true => quorum::leader(&controllers, REQUEST_TIMEOUT).await.map(|(_, quorum)| quorum),
            false => poll(Deadline::after(REQUEST_TIMEOUT), PAUSE, async || {
                quorum::describe(&controllers).await.map(|it| it.1)
            })
            .await
            .ok(),
        }
    }
}
