//! What decisions report to people.

pub mod heap;
pub mod progress;
