//! The heartbeat of a KRaft broker, beside the session that an operator has chosen.
//!
//! Shorter timeouts between brokers and controllers are deliberately absent, because each one also limits a reply that
//! is merely slow (`docs/development/facts.md`). A failover is quick because the supervisors fence a dead broker.

use crate::config::{Config, Property};

use super::properties::Properties;

pub(super) const HEARTBEAT: &str = "broker.heartbeat.interval.ms";
pub(super) const SESSION: &str = "broker.session.timeout.ms";
const KAFKA_HEARTBEAT_MS: u64 = 2000;

/// Shortens the heartbeat only where Kafka's own would not fit twice into the session. The interval also limits the
/// reply to a registration, but a reply that takes half of such a session would get a plain broker fenced too.
pub(super) fn set_default(file: &mut Properties, config: &Config) {
    let of_controllers = config.nodes.iter().flat_map(|node| &node.member_properties);
    if let Some(session) = millis(of_controllers, SESSION).min()
        && session / 2 < KAFKA_HEARTBEAT_MS
    {
        let why = format!("half of your {SESSION}, which is too short for the default {KAFKA_HEARTBEAT_MS}");
        file.set_default(HEARTBEAT, (session / 2).to_string(), why);
    }
}

/// Whether the operator has given any broker a slower heartbeat than Kafka's.
pub(super) fn is_slowed(config: &Config) -> bool {
    let of_brokers = config.nodes.iter().flat_map(|node| &node.properties);
    millis(of_brokers, HEARTBEAT).any(|interval| interval > KAFKA_HEARTBEAT_MS)
}

fn millis<'a>(properties: impl Iterator<Item = &'a Property>, key: &str) -> impl Iterator<Item = u64> {
    properties.filter(move |property| property.key == key).filter_map(|property| property.value.trim().parse().ok())
}
