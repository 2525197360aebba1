//! The decisions of `kafka-node import` and `takeover`, which replace services that were started without kafka-node, on the same
//! data.

pub mod command;
pub mod compare;
pub mod import;
pub mod irreversible;
pub mod lift;
pub mod owner;
pub mod procedure;
pub mod reporting;
pub mod service;
pub mod steps;
pub mod surroundings;
pub mod ties;

#[cfg(test)]
mod tests;
