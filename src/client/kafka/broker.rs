//! A connection to one broker: limits the size of replies, negotiates versions with ApiVersions, applies a time limit
//! to every call, and returns errors that name the broker and the API. The requests themselves are in `requests`.
//!
//! `kafka-protocol` allocates memory by lengths that it reads from the network, so a malicious broker can crash this
//! process. Therefore the supervisor itself sends only requests whose replies `shapes` checks first. All others are
//! for the process of a command or a child (`runtime::child`).
//!
//! Effects: TCP connections to brokers.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::{ApiKey, ApiVersionsRequest, ApiVersionsResponse, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, StrBytes};
use thiserror::Error;

use crate::client::connection::connector::{Connector, Target};
use crate::client::connection::dial::{Link, NoConnection};
use crate::client::connection::wire::{Failure, exchange};
use crate::config::Config;
use crate::model::RIGHTS;
use crate::security::issuer_rule::IssuerRule;

use super::shapes;

/// Longer replies are refused. The metadata of 10,000 partitions with three replicas takes half a MiB.
const MAX_REPLY: i32 = 16 * 1024 * 1024;

/// An API, and the lowest and highest version that this code supports.
pub(crate) type Api = (ApiKey, i16, i16);

/// Every broker supports version 0 and replies to it before it knows the client.
const API_VERSIONS: Api = (ApiKey::ApiVersions, 0, 0);

#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{api:?} request to {address}: {kind}")]
pub struct KafkaError {
    pub address: String,
    pub api: ApiKey,
    pub kind: KafkaErrorKind,
}

#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum KafkaErrorKind {
    #[error("{0}")]
    NoConnection(NoConnection),
    #[error("no response within {:.1} s", .0.as_secs_f64())]
    TimedOut(Duration),
    /// The time limit has ended while the broker made this client wait.
    #[error(
        "a quota throttles kafka-node together with other clients; give it a quota of its own: kafka-configs.sh --alter \
         --user USER --client kafka-node --add-config producer_byte_rate=10000000,consumer_byte_rate=10000000, where USER \
         is its login or ANONYMOUS"
    )]
    Throttled,
    #[error("{0}")]
    Broken(String),
    #[error("invalid reply: {0}")]
    Invalid(String),
    #[error("{}", supported(*.0))]
    Version(Option<(i16, i16)>),
    /// The broker refused the request: Kafka's name for the error, and the broker's message if there is one.
    #[error("{code:?}{}{}", if .message.is_empty() { String::new() } else { format!(" ({message})") }, remedy(.code))]
    Refused { code: ResponseError, message: String },
}

fn remedy(code: &ResponseError) -> String {
    match code {
        ResponseError::ClusterAuthorizationFailed | ResponseError::TopicAuthorizationFailed => format!("; {RIGHTS}"),
        _ => String::new(), // its name says what is wrong
    }
}

fn supported(versions: Option<(i16, i16)>) -> String {
    match versions {
        Some((low, high)) => {
            format!(
                "the broker supports versions {low} to {high} of this request, but kafka-node supports none of them; install a kafka-node that supports this Kafka release"
            )
        }
        None => "the broker does not support this request".to_owned(),
    }
}

impl KafkaError {
    /// Whether the broker was reachable and replied.
    pub fn answered(&self) -> bool {
        matches!(self.kind, KafkaErrorKind::Refused { .. } | KafkaErrorKind::Version(_))
    }

    /// Whether the time limit has ended, here or in the broker. The request may still take effect.
    pub(crate) fn is_timeout(&self) -> bool {
        matches!(self.kind, KafkaErrorKind::TimedOut(_) | KafkaErrorKind::Throttled)
            || self.is(ResponseError::RequestTimedOut)
    }

    /// Whether the broker has refused the request, and would do so again.
    pub fn is_refusal(&self) -> bool {
        matches!(self.kind, KafkaErrorKind::Refused { .. }) && !self.is_retriable()
    }

    pub fn is(&self, reason: ResponseError) -> bool {
        matches!(&self.kind, KafkaErrorKind::Refused { code, .. } if *code == reason)
    }

    /// Whether Kafka's own clients would retry: leaders move, and brokers learn of a new topic only after a moment.
    pub fn is_retriable(&self) -> bool {
        matches!(&self.kind, KafkaErrorKind::Refused { code, .. } if code.is_retriable())
    }
}

/// A client for one broker. It connects at the first call, and again after a call that failed because of the
/// connection, or before its login expires.
#[derive(Debug)]
pub struct BrokerClient {
    address: String,
    connector: Connector,
    pub(super) target: Target,
    connection: Option<Connection>,
    correlation: i32,
    /// The last reply has announced a pause of the connection.
    is_throttled: bool,
}

#[derive(Debug)]
struct Connection {
    link: Link,
    /// API key -> lowest and highest version.
    versions: BTreeMap<i16, (i16, i16)>,
}

impl Connector {
    /// A client for the broker at `address` (`host:port`).
    pub fn client(&self, address: String) -> BrokerClient {
        BrokerClient {
            address,
            connector: self.clone(),
            target: Target::Any,
            connection: None,
            correlation: 0,
            is_throttled: false,
        }
    }
}

impl BrokerClient {
    /// A client for a listener without TLS and SASL.
    pub fn new(address: String) -> BrokerClient {
        Connector::plain().client(address)
    }

    /// A client that has neither a login nor a certificate, and accepts any server.
    pub(crate) fn anonymous(address: String, has_tls: bool, config: &Config) -> BrokerClient {
        let connector = match has_tls {
            true => Connector::with_properties("SSL", Vec::new(), IssuerRule::of(config)),
            false => Connector::plain(),
        };
        BrokerClient { target: Target::OwnWithoutLogin, ..connector.client(address) }
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// Opens connections to other brokers in the same way.
    pub(crate) fn connector(&self) -> &Connector {
        &self.connector
    }

    /// Connects and reads the versions that the broker supports, unless that is already done.
    pub async fn connect(&mut self, limit: Duration) -> Result<(), KafkaError> {
        let connected = tokio::time::timeout(limit, self.connected()).await;
        let connected = connected.unwrap_or(Err(KafkaErrorKind::TimedOut(limit)));
        self.connection = Some(connected.map_err(|kind| self.error(API_VERSIONS, kind))?);
        Ok(())
    }

    /// Sends one request and returns the reply, in the highest version that both sides support, within `limit` in
    /// total.
    ///
    /// The caller names the type of the reply. The crate has a trait that derives it from the request, but that trait
    /// requires the server side of every message to be compiled.
    pub(crate) async fn call<A: Decodable + HeaderVersion>(
        &mut self,
        api: Api,
        limit: Duration,
        request: &(impl Encodable + HeaderVersion),
    ) -> Result<A, KafkaError> {
        let is_throttled = std::mem::take(&mut self.is_throttled);
        let late = if is_throttled { KafkaErrorKind::Throttled } else { KafkaErrorKind::TimedOut(limit) };
        let answer = tokio::time::timeout(limit, self.exchange(api, request)).await;
        answer.unwrap_or(Err(late)).map_err(|kind| self.error(api, kind))
    }

    pub(super) fn note_throttle(&mut self, millis: i32) {
        self.is_throttled = millis > 0;
    }

    /// Converts an error code in a reply into an error; code 0 means success.
    pub(crate) fn check_code(&self, api: Api, code: i16, message: Option<&StrBytes>) -> Result<(), KafkaError> {
        let Some(code) = ResponseError::try_from_code(code) else { return Ok(()) };
        let message = message.map(|message| message.as_str().to_owned()).unwrap_or_default();
        Err(self.error(api, KafkaErrorKind::Refused { code, message }))
    }

    /// The error for a reply that does not contain the requested item.
    pub(crate) fn missing(&self, api: Api, what: &str) -> KafkaError {
        self.error(api, KafkaErrorKind::Invalid(format!("it does not contain {what}")))
    }

    pub(crate) fn error(&self, api: Api, kind: KafkaErrorKind) -> KafkaError {
        KafkaError { address: self.address.clone(), api: api.0, kind }
    }

    /// The connection is moved out of `self` during the call. So if the call fails, or is dropped after its time limit,
    /// the connection is closed.
    async fn exchange<A: Decodable + HeaderVersion>(
        &mut self,
        api: Api,
        request: &(impl Encodable + HeaderVersion),
    ) -> Result<A, KafkaErrorKind> {
        let mut connection = self.connected().await?;
        let supported = connection.versions.get(&(api.0 as i16)).copied();
        let Some(version) = supported.and_then(|supported| common_version(api, supported)) else {
            self.connection = Some(connection);
            return Err(KafkaErrorKind::Version(supported));
        };
        let answer = self.round_trip(&mut connection.link, api.0, version, request).await?;
        self.connection = Some(connection);
        Ok(answer)
    }

    async fn connected(&mut self) -> Result<Connection, KafkaErrorKind> {
        if let Some(connection) = self.connection.take().filter(|connection| !connection.link.is_outdated()) {
            return Ok(connection);
        }
        let mut link = self.connector.connect(&self.address, self.target).await?;
        let (key, _, version) = API_VERSIONS;
        let request = ApiVersionsRequest::default();
        let answer: ApiVersionsResponse = self.round_trip(&mut link, key, version, &request).await?;
        if let Some(code) = ResponseError::try_from_code(answer.error_code) {
            return Err(KafkaErrorKind::Refused { code, message: String::new() });
        }
        let versions = answer.api_keys.iter().map(|api| (api.api_key, (api.min_version, api.max_version))).collect();
        Ok(Connection { link, versions })
    }

    async fn round_trip<R: Encodable + HeaderVersion, A: Decodable + HeaderVersion>(
        &mut self,
        link: &mut Link,
        key: ApiKey,
        version: i16,
        request: &R,
    ) -> Result<A, KafkaErrorKind> {
        self.correlation = self.correlation.wrapping_add(1);
        let header = RequestHeader::default()
            .with_request_api_key(key as i16)
            .with_request_api_version(version)
            .with_correlation_id(self.correlation)
            .with_client_id(Some(StrBytes::from_static_str("kafka-node")));
        let mut frame = BytesMut::zeroed(4);
        header.encode(&mut frame, R::header_version(version)).map_err(invalid)?;
        request.encode(&mut frame, version).map_err(invalid)?;
        let length = (frame.len() - 4) as u32;
        frame[..4].copy_from_slice(&length.to_be_bytes());
        let mut answer = Bytes::from(exchange(link, &frame, MAX_REPLY).await?).split_off(4);
        let header = ResponseHeader::decode(&mut answer, A::header_version(version)).map_err(invalid)?;
        match header.correlation_id {
            got if got == self.correlation => {
                shapes::check_reply(key, version, &answer).map_err(invalid)?;
                A::decode(&mut answer, version).map_err(invalid)
            }
            got => Err(invalid(format!(
                "the reply has the correlation id {got} instead of {}; check which process listens on this port",
                self.correlation
            ))),
        }
    }
}

fn common_version((_, lowest, highest): Api, (low, high): (i16, i16)) -> Option<i16> {
    let version = highest.min(high);
    (version >= lowest.max(low)).then_some(version)
}

impl From<Failure> for KafkaErrorKind {
    fn from(failure: Failure) -> KafkaErrorKind {
        match failure {
            Failure::NoConnection(reason) => KafkaErrorKind::NoConnection(reason),
            Failure::Broken(reason) => KafkaErrorKind::Broken(reason.to_owned()),
            Failure::Invalid(reason) => KafkaErrorKind::Invalid(reason),
        }
    }
}

fn invalid(reason: impl fmt::Display) -> KafkaErrorKind {
    KafkaErrorKind::Invalid(reason.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_sides_settle_on_the_highest_version_they_share() {
        let api = (ApiKey::Fetch, 4, 11);
        assert_eq!(common_version(api, (0, 9)), Some(9));
        assert_eq!(common_version(api, (0, 17)), Some(11));
        assert_eq!(common_version(api, (12, 17)), None);
        assert_eq!(common_version(api, (0, 3)), None);
    }

    #[test]
    fn an_error_names_the_api_the_broker_and_the_reason() {
        let client = BrokerClient::new("kafkanode1:9092".into());
        let message = StrBytes::from_static_str("Topic 't' already exists.");
        let error = client.check_code(API_VERSIONS, 36, Some(&message)).unwrap_err();
        assert_eq!(
            error.to_string(),
            "ApiVersions request to kafkanode1:9092: TopicAlreadyExists (Topic 't' already exists.)"
        );
        assert!(error.answered() && error.is(ResponseError::TopicAlreadyExists) && !error.is_retriable());
        assert_eq!(client.check_code(API_VERSIONS, 0, None), Ok(()));
    }
}
