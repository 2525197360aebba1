//! Reads and changes the dynamic settings of a listener's stores. The requests are encoded here, not by
//! `client::kafka::settings`, because the supervisor must not use `kafka-protocol` (see `client::kafka::broker`).
//!
//! Effects: requests to this node's broker, and to the controllers.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::timeout;

use crate::client::connection::connector::{Connector, Target};
use crate::client::connection::wire::{Failure, error_code, exchange, request, text};
use crate::client::kafka::quorum::{self, Controller};
use crate::config::Config;
use crate::model::{BrokerId, Fields, Role};

/// Since Kafka 2.3.
const INCREMENTAL_ALTER_CONFIGS: (i16, i16) = (44, 0);
/// IncrementalAlterConfigs: the resource is a broker, and the operations.
const BROKER: i8 = 4;
const SET: i8 = 0;
const DELETE: i8 = 1;
/// The dynamic settings of a listener that say which certificate it serves. The first names the file.
pub(super) const STORE_KEYS: [&str; 5] = [
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.key.password",
    "ssl.keystore.key",
    "ssl.keystore.certificate.chain",
];
pub(super) const TRUST_KEY: &str = "ssl.truststore.location";
/// Brokers support it, and controllers since Kafka 3.7.
const DESCRIBE_CONFIGS: (i16, i16) = (32, 1);
/// DescribeConfigs: the source of a value is a dynamic setting of this one broker.
const DYNAMIC: u8 = 2;
const CAP: i32 = 64 * 1024;

/// The dynamic settings among [`STORE_KEYS`] and [`TRUST_KEY`], with their full names. The value of a secret is empty.
pub(super) type DynamicSettings = BTreeMap<String, String>;

/// A key with its new value; `None` deletes it.
pub(super) type Change = (String, Option<String>);

/// Changes dynamic settings of this node's broker or controller. `after_expiry` accepts that of the active controller too.
pub(super) async fn alter(
    config: &Config,
    role: Role,
    changes: &[Change],
    after_expiry: bool,
    limit: Duration,
) -> Result<(), String> {
    let node = config.this_node();
    let request = |id| request(INCREMENTAL_ALTER_CONFIGS, 1, &change(id, changes));
    let answer = async {
        let reply = if role == Role::Controller {
            // Only the active controller accepts a change, also for another controller.
            let mut controllers = Controller::all(config);
            if after_expiry {
                controllers = controllers.iter().map(Controller::even_expired).collect();
            }
            quorum::leading(&controllers, limit / 2).await?.send(&request(BrokerId(node.controller))).await
        } else {
            send_to_broker(config, &request(node.broker)).await
        };
        refusal(&reply.map_err(|error| error.to_string())?)
    };
    match timeout(limit, answer).await {
        Ok(Ok(None)) => Ok(()),
        Ok(Ok(Some(refusal)) | Err(refusal)) => Err(refusal),
        Err(_) => Err("Kafka did not respond in time to the change of ssl.keystore.location".to_owned()),
    }
}

async fn send_to_broker(config: &Config, request: &[u8]) -> Result<Vec<u8>, Failure> {
    let listener = config.this_node().client_listener();
    let listener = listener.ok_or(Failure::Broken("the broker has no listener that kafka-node can use"))?;
    let mut link = Connector::of(config).connect(&listener.bind.on_this_machine().to_string(), Target::Own).await?;
    exchange(&mut link, request, CAP).await
}

pub(super) fn listener_key(listener: &str, key: &str) -> String {
    format!("listener.name.{}.{key}", listener.to_ascii_lowercase())
}

/// Asks this node's broker or controller for the dynamic settings of a listener's key store.
pub(super) async fn dynamic_settings(
    config: &Config,
    role: Role,
    listener: &str,
    limit: Duration,
) -> Result<DynamicSettings, String> {
    let node = config.this_node();
    let request = |id: BrokerId| {
        let resource = [&1_i32.to_be_bytes()[..], &BROKER.to_be_bytes(), &text(id.to_string())].concat();
        let keys = Vec::from_iter(STORE_KEYS.iter().chain([&TRUST_KEY]).map(|key| text(listener_key(listener, key))));
        request(
            DESCRIBE_CONFIGS,
            1,
            &[&resource[..], &(keys.len() as i32).to_be_bytes(), &keys.concat(), &[0]].concat(),
        )
    };
    let reply = async {
        match Controller::all(config).into_iter().find(|it| role == Role::Controller && it.id == node.controller) {
            Some(own) => own.send(&request(BrokerId(node.controller))).await,
            None => send_to_broker(config, &request(node.broker)).await,
        }
    };
    let reply = timeout(limit, reply).await.map_err(|_| "Kafka did not respond in time to DescribeConfigs")?;
    dynamic_in(&reply.map_err(|error| error.to_string())?)
}

/// The dynamic settings in a complete reply to DescribeConfigs for one broker, without synonyms.
fn dynamic_in(reply: &[u8]) -> Result<DynamicSettings, String> {
    let mut fields = Fields::of(reply, 1)?;
    fields.int("the throttle time")?;
    fields.count("the list of resources")?;
    match fields.short("the error code")? {
        0 => fields.text("the error message")?,
        code => return Err(format!("Kafka replied to DescribeConfigs with {}", error_code(code))),
    };
    fields.take::<1>("the type of the resource")?;
    fields.text("the name of the resource")?;
    let mut dynamic = DynamicSettings::new();
    for _ in 0..fields.count("the list of properties")? {
        let name = String::from_utf8_lossy(fields.text("the name of a property")?).into_owned();
        let value = String::from_utf8_lossy(fields.text("the value of a property")?).into_owned();
        let [_read_only, source, _sensitive] = fields.take("the source of a property")?;
        fields.count("the list of synonyms")?;
        dynamic.extend((source == DYNAMIC).then_some((name, value)));
    }
    Ok(dynamic)
}

/// The body of a request that changes settings of one broker.
fn change(broker: BrokerId, changes: &[Change]) -> Vec<u8> {
    let resource = [&1_i32.to_be_bytes()[..], &BROKER.to_be_bytes(), &text(broker.to_string())].concat();
    let each = changes.iter().flat_map(|(key, value)| {
        let (operation, value) = match value {
            Some(value) => (SET, text(value)),
            None => (DELETE, (-1_i16).to_be_bytes().to_vec()),
        };
        [&text(key)[..], &operation.to_be_bytes(), &value].concat()
    });
    [&resource[..], &(changes.len() as i32).to_be_bytes(), &Vec::from_iter(each), &[0]].concat()
}

/// The broker's reason for a refusal, from a complete reply.
fn refusal(reply: &[u8]) -> Result<Option<String>, String> {
    let mut fields = Fields::of(reply, 1)?;
    fields.int("the throttle time")?;
    for _ in 0..fields.count("the list of results")? {
        let code = fields.short("the error code")?;
        let message = String::from_utf8_lossy(fields.text("the error message")?).into_owned();
        if code != 0 {
            return Ok(Some(format!(
                "Kafka refuses to change ssl.keystore.location of the listener: {}: {message}",
                error_code(code)
            )));
        }
        fields.take::<1>("the type of the resource")?;
        fields.text("the name of the resource")?;
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_has_the_broker_s_message() {
        let reply = |code: u8, message: &str| {
            let message = [&[0, message.len() as u8], message.as_bytes()].concat();
            let content = [&[0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0, code], &message[..], &[4, 0, 1, b'1']].concat();
            [&(content.len() as i32).to_be_bytes(), content.as_slice()].concat()
        };
        assert_eq!(refusal(&reply(0, "")), Ok(None));
        let expected =
            "Kafka refuses to change ssl.keystore.location of the listener: InvalidRequest (error code 42): bad store"
                .to_owned();
        assert_eq!(refusal(&reply(42, "bad store")), Ok(Some(expected)));
        assert!(refusal(&reply(0, "")[..15]).is_err());
    }
}
