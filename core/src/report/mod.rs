//! What decisions report to people.

pub mod progress;
