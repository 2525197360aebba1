//! The stages of an upgrade, and the shared document that says how far they are.

pub mod aborted;
pub mod document;
pub mod entry;
pub mod features;
pub mod finish;
pub mod link;
pub mod order;
pub mod outside;
mod progress;
pub mod refusal;
pub mod release_check;
mod rest;
mod settings;
pub mod stage;
pub mod step;
