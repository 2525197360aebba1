//! How busy and how slow a node is. `watch` turns each `sample` of counters into figures, and names what slows clients:
//! a `disk`, the `processor`, the `memory` or the network `link`.
//!
//! Absent on purpose: JMX, and the kernel's pressure files, which Linux 3.10 lacks.

pub mod disk;
mod link;
mod memory;
mod processor;
pub mod sample;
#[cfg(test)]
mod tests;
pub mod watch;
mod window;
