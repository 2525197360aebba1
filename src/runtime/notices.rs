//! Actions of the supervisor that tell another process something and wait for no answer. They share the connections of
//! the probes.
//!
//! Effects: TCP connections, a task for each message.

#![allow(clippy::disallowed_methods)] // effects, for the reason above

use tokio::task::spawn_blocking;

use crate::client::zookeeper::fence;
use crate::cluster::watch::controllers;
use crate::model::{Priority, Role};
use crate::supervisor::Action;

use super::probes::Probes;
use super::shared_documents::Notification;

impl Probes {
    /// Sends a notification to the other nodes without waiting for the result. The next probe shows its effect. If the
    /// session is unreachable, it loses the restart token anyway, and an order to stop all nodes that already exists
    /// needs no second one.
    pub fn notify_nodes(&self, action: Action) {
        let name = self.plan.config.this_node().name.clone();
        let (by, because) = (format!("kafka-node of {name}"), "all machines are powering off".to_owned());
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
            if let Ok(Some(epoch)) = led
                && let Err(error) = controllers.end_epoch(epoch).await
            {
                let text = format!(
                    "could not notify the other controllers that the active controller has exited: {error}; they elect a new one only \
                     after their timeout"
                );
                journal.say(Priority::Debug, text);
            }
        });
    }

    /// Responds to the broker with this pid in place of this node's stopped ZooKeeper, until this process exits.
    pub fn answer_as_zookeeper(&self, broker: i32) {
        let (address, journal) = (self.address(Role::ZooKeeper), self.journal.clone());
        tokio::spawn(async move {
            let error = fence::report_expired_session(&address, broker).await;
            journal.say(
                Priority::Warning,
                format!(
                    "the broker may not finish its shutdown: ZooKeeper is down, and kafka-node cannot listen on {address} to tell the broker that its session has expired: {error}; check that port with ss -ltnp"
                ),
            );
        });
    }
}
