//! What kafka-node needs to connect to a secured cluster: key stores, the rules of TLS as Java applies them, and
//! logins. `client::connection` uses it. `cert` makes such stores and logins.

pub(crate) mod access;
pub(crate) mod bundle;
pub(crate) mod chain;
pub mod cluster_key;
pub(crate) mod der;
pub(crate) mod file;
pub(crate) mod holders;
pub(crate) mod issuer_rule;
pub mod jaas;
pub(crate) mod keystore;
pub(crate) mod keystore_cache;
pub(crate) mod listener_stores;
pub(crate) mod mistakes;
pub(crate) mod node_proof;
pub(crate) mod pem;
pub(crate) mod pkcs12;
pub mod principal;
pub(crate) mod providers;
pub(crate) mod reverse_name;
pub(crate) mod tls;

#[cfg(test)]
mod mutation_tests;
