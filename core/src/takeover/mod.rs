//! The decisions of `kafka-node takeover`, which replaces services that were started without kafka-node, on the same
//! data.

pub mod procedure;
pub mod service;
pub mod steps;

#[cfg(test)]
mod tests;
