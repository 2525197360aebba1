//! Actions of the supervisor that tell another process something and wait for no answer. They share the connections of
//! the probes.
//!
//! Effects: TCP connections, a task for each message; listens in the place of ZooKeeper, and reads its key store.

#![allow(clippy::disallowed_methods)] // effects, for the reason above

use std::sync::Arc;

use tokio_rustls::TlsAcceptor;

use crate::client::zookeeper::fence;
use crate::cluster::store::stop_order::of_power_off;
use crate::cluster::watch::certificates::zookeeper_identity;
use crate::cluster::watch::controllers;
use crate::logs::audit_records;
use crate::logs::entries::Journal;
use crate::machine::background::spawn_blocking;
use crate::model::Automatic;
use crate::model::{Priority, Role};
use crate::plan::Plan;
use crate::security::tls;
use crate::supervisor::{Action, PROBE_LIMIT};

use super::probes::Probes;
use super::shared_documents::Notification;

impl Probes {
    /// Sends a notification to the other nodes without waiting for the result. The next probe shows its effect. If the
    /// session is unreachable, it loses the restart token anyway, and an order to stop all nodes that already exists
    /// needs no second one.
    pub fn notify_nodes(&self, action: Action) {
        let name = self.plan.config.this_node().name.clone();
        let (by, because) = of_power_off(name.as_str());
        let notification = match action {
            Action::ReleaseToken => Notification::ReleaseToken,
            Action::WithdrawClusterStop => Notification::WithdrawClusterStop,
            Action::OrderClusterStop => Notification::OrderClusterStop { by, because },
            _ => return, // nothing else concerns other nodes
        };
        tokio::spawn(self.shared_documents().notify(notification));
    }

    /// This node's controller has exited. If it was the leader, tells the other controllers, so that they elect a new
    /// one at once.
    pub fn end_epoch(&self) {
        let (Some(controllers), journal, plan) = (self.controllers(), self.journal.clone(), self.plan.clone()) else {
            return;
        };
        tokio::spawn(async move {
            // Runs on a blocking thread, because the disk may hang.
            let led = spawn_blocking(move || controllers::led_epoch(&plan.config)).await;
            let Ok(Some(epoch)) = led else { return };
            let told = controllers.end_epoch(epoch).await;
            if told.is_ok() {
                audit_records::acted(
                    Automatic::EndEpoch,
                    "told the other controllers that this one no longer leads them",
                );
            }
            if let Err(error) = told {
                let text = format!(
                    "could not notify the other controllers that the active controller has exited: {error}; they elect a new one only \
                     after their timeout"
                );
                journal.say(Priority::Debug, text);
            }
        });
    }

    /// Lets the brokers of a cluster with ZooKeeper elect another controller than this node's.
    pub fn resign_controller(&self) {
        let session = Arc::clone(&self.session);
        let journal = self.journal.clone();
        let broker = self.plan.config.this_node().broker;
        tokio::spawn(async move {
            match session.depose_controller(broker, PROBE_LIMIT).await {
                Ok(true) => journal.say(Priority::Info, "the slow broker has resigned as the controller"),
                Ok(false) => {}
                Err(error) => journal.say(Priority::Warning, format!("cannot move the controller away: {error}")),
            }
        });
    }

    /// Responds to the broker with this pid in place of this node's stopped ZooKeeper, until this process exits.
    pub fn answer_as_zookeeper(&self, broker: i32) {
        if let Some(port) = self.plan.config.zookeeper_tls_port() {
            tokio::spawn(answer_with_tls(self.plan.clone(), port, broker, self.journal.clone()));
        }
        // The broker may have started before TLS was configured.
        tokio::spawn(answer(self.address(Role::ZooKeeper), None, broker, self.journal.clone()));
    }
}

/// Tells the broker that its session has expired. Returns only if that is impossible, after a warning.
async fn answer(address: String, tls: Option<TlsAcceptor>, broker: i32, journal: Journal) {
    let error = fence::report_expired_session(&address, tls, broker).await;
    let failure = format!(
        "kafka-node cannot listen on {address} to tell the broker that its session has expired: {error}; check that port with ss -ltnp"
    );
    warn_of_hanging_stop(&journal, &failure);
}

/// The same on the secure client port, with the certificate that is now in the stopped server's key store.
async fn answer_with_tls(plan: Arc<Plan>, port: u16, broker: i32, journal: Journal) {
    let address = format!("{}:{port}", plan.config.this_node().address);
    match zookeeper_identity(&plan.config).await.and_then(|identity| tls::server(&identity)) {
        Ok(server) => answer(address, Some(Arc::new(server).into()), broker, journal).await,
        Err(error) => {
            let failure = format!(
                "kafka-node cannot use ZooKeeper's key to tell the broker that its session has expired: {error}"
            );
            warn_of_hanging_stop(&journal, &failure);
        }
    }
}

fn warn_of_hanging_stop(journal: &Journal, failure: &str) {
    journal.say(Priority::Warning, format!("the broker may not finish its shutdown: ZooKeeper is down, and {failure}"));
}
