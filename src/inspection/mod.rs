//! Looks at this `node` or at the whole `cluster`, judges what it finds, and changes nothing.
//!
//! Absent on purpose: the text for a terminal (`cli`).

mod certificates;
pub mod node;
mod secrets;
