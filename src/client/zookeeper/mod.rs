//! Requests to ZooKeeper: kafka-node's own `session`, the state of a server (`srvr`), and closing the session of a
//! crashed broker (`fence`).

pub(crate) mod acls;
pub(crate) mod config_znode;
pub(crate) mod credentials;
pub mod fence;
pub(crate) mod quorum_proof;
pub(crate) mod quotas;
pub mod session;
pub mod srvr;
pub(crate) mod tunnels;
pub(crate) mod znode;
