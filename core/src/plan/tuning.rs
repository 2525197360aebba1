//! The defaults that only make a broker faster. It works as well without them, so they count from its next restart, and
//! are never the reason for one.

use crate::config::Config;
use crate::model::Role;

use super::diff::{Difference, OPTION};
use super::java_flags::{JvmInputs, reasoned};
use super::properties::Properties;
use super::{Reasoned, failover};

/// Each with its value and its reason.
const PROPERTIES: [(&str, &str, &str); 3] = [
    (
        "socket.send.buffer.bytes",
        "524288",
        "instead of the default 102400, which limits each follower and consumer to about 100 kB per round trip. It is not left to Linux, because a consumer that stalls would then hold 4 MB of the kernel's memory, and not 1 MB",
    ),
    (
        "socket.receive.buffer.bytes",
        "-1",
        "instead of the default 102400: Linux enlarges the buffer of each producer as far as its speed and round trip need",
    ),
    (
        "replica.socket.receive.buffer.bytes",
        "-1",
        "instead of the default 65536, which limits replication to about 64 kB per round trip: Linux chooses the size",
    ),
];

/// It follows the machine, and only a start uses it.
pub(super) const RECOVERY_THREADS: &str = "num.recovery.threads.per.data.dir";
pub(super) const ASYNC_LOG: &str = "-Xlog:async";

pub(super) fn set_properties(file: &mut Properties) {
    for (key, value, why) in PROPERTIES {
        file.set_default(key, value, why);
    }
}

/// For a JVM with kafka-node's GC log.
pub(super) fn async_log(inputs: &JvmInputs) -> Option<Reasoned> {
    let why = "a thread writes the GC log, so a collection does not wait for the disk of state_dir";
    let is_given = inputs.operator.iter().any(|option| option.text.starts_with(ASYNC_LOG));
    (inputs.java.major >= 17 && !is_given).then(|| reasoned(ASYNC_LOG, why))
}

/// Whether a JVM only lacks one of these defaults. The same value in the operator's files is an edit.
pub fn is_lacking(config: &Config, Difference { role, what, from, to, .. }: &Difference) -> bool {
    let Some(value) = to else {
        // A short timeout that no longer applies. A broker that lacks one needs a restart: its failover would be slow.
        return from.as_ref().is_some_and(|value| failover::is_short_timeout(what, value));
    };
    if what == OPTION {
        let is_given = config.jvm(*role).1.iter().any(|option| option.text == *value);
        return from.is_none() && !is_given && value == ASYNC_LOG;
    }
    let is_new = from.is_none() && PROPERTIES.iter().any(|(key, ..)| key == what);
    *role == Role::Kafka && !config.this_node().passes(what) && (is_new || what == RECOVERY_THREADS)
}
