//! What kafka-node needs to connect to a secured cluster: key stores, the rules of TLS as Java applies them, and logins. `client::connection` uses it.

pub mod access;
pub mod file;
pub mod jaas;
pub mod keystore;
pub mod keystore_cache;
pub mod providers;
pub mod tls;

#[cfg(test)]
mod mutation_tests;
