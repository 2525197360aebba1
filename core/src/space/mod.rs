//! Decides about disks that fill: the `quotas` that slow the producers.

pub mod quotas;
