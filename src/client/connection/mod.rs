//! One connection to a server: name lookup, TCP, the TLS handshake, the login, and the frames of Kafka's protocol. Start reading at `connector`.

pub mod connector;
pub mod dial;
pub mod parallel;
pub mod resolver;
pub mod sasl;
pub mod wire;
