//! Keeps a running KRaft broker fenced, although each of its own heartbeats unfences it. `controllers` calls it for a
//! broker whose disk is stalled.
//!
//! A leader that sees the broker unfenced, however briefly, holds its high watermark back until the next write
//! (`Partition.maybeIncrementLeaderHW`). But the active controller collects records for 25 ms
//! (`controller.quorum.append.linger.ms`), and brokers apply such a batch as a whole. So they rarely see an unfencing
//! that is taken back within a few milliseconds.
//!
//! Effects: TCP connections to the active controller, tasks, and the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use kafka_node_core::supervisor::limits;
use tokio::task::JoinSet;
use tokio::time::sleep;

use crate::machine::deadline::Deadline;
use crate::model::BrokerId;

use super::quorum::{Controller, HeartbeatRequest, RETRY_PAUSE, heartbeat_to, leading};

/// The pause between two requests.
const PAUSE: Duration = Duration::from_millis(5);
/// A reply waits until the open batch is committed, and a connection carries one request at a time. So this many
/// connections are needed to send requests during the whole of a batch.
const CONNECTIONS: usize = 8;

#[derive(Debug, Default)]
pub struct FenceKeeper {
    order: Mutex<Option<FenceOrder>>,
    /// Locked by the call that sends the requests.
    sender: tokio::sync::Mutex<()>,
}

/// The broker epoch to keep fenced, and until when.
#[derive(Debug)]
struct FenceOrder {
    epoch: i64,
    until: Deadline,
}

impl FenceKeeper {
    /// Keeps `broker` fenced for this `time`. A call during that time only prolongs it, so the connections stay open.
    pub async fn keep(&self, controllers: &[Controller], broker: BrokerId, epoch: i64, time: Duration) {
        *self.order() = Some(FenceOrder { epoch, until: Deadline::after(time) });
        let Ok(_sender) = self.sender.try_lock() else { return };
        while self.ordered_epoch().is_some() {
            if let Ok(leader) = leading(controllers, limits::CONTROLLER).await {
                self.send_to(leader, broker).await;
            }
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Sends requests until the order ends, or all connections have failed.
    async fn send_to(&self, leader: &Controller, broker: BrokerId) {
        let mut idle: Vec<Controller> = (1..CONNECTIONS).map(|_| leader.with_own_connection()).collect();
        // This connection is open already, so it also works if the controller is too busy for handshakes.
        idle.push(leader.clone());
        let mut requests = JoinSet::new();
        while let Some(epoch) = self.ordered_epoch() {
            if let Some(leader) = idle.pop() {
                requests.spawn(async move {
                    let reply = heartbeat_to(&leader, broker, epoch, HeartbeatRequest::Fence).await;
                    (leader, reply)
                });
            } else if requests.is_empty() {
                return;
            }
            sleep(PAUSE).await;
            while let Some(done) = requests.try_join_next() {
                if let Ok((leader, Ok(Some(_)))) = done {
                    idle.push(leader);
                }
            }
        }
    }

    fn ordered_epoch(&self) -> Option<i64> {
        match &*self.order() {
            Some(order) if !order.until.is_over() => Some(order.epoch),
            Some(_) | None => None,
        }
    }

    fn order(&self) -> MutexGuard<'_, Option<FenceOrder>> {
        self.order.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
