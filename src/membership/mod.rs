//! Who belongs to the cluster.

pub mod voters;
