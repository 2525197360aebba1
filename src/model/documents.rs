//! The paths of the documents that nodes share, as znodes and as keys in the topic.

pub(crate) const LOCK: &str = "/kafka-node/lock";
pub(crate) const ROLL: &str = "/kafka-node/roll";
pub(crate) const UPGRADE: &str = "/kafka-node/upgrade";
pub(crate) const APPLY: &str = "/kafka-node/apply";
pub(crate) const WATCHDOG: &str = "/kafka-node/watchdog";
