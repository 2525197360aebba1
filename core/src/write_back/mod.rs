//! Brings the broker's records to their disk sooner than Linux would (ADR 39). `mode` says who does that, `pace` how
//! much of the disk it may use, `risk` what a power cut would lose now, and `cut` what one has lost. `last_run`
//! is what a node remembers for that.

pub mod cut;
pub mod last_run;
pub mod mode;
pub mod pace;
pub mod risk;
