//! Brings back a quorum that has lost most of its members, when an operator says so (ADR 34).
//!
//! `quorum` decides whether that is allowed, and from which copy. `appendix` has the bytes that make a copy a quorum of
//! its own, and `installation` the effects that put them in place.

pub mod appendix;
pub mod installation;
pub mod quorum;
