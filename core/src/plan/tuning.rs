//! The defaults that only make a broker faster. It works as well without them, so they count from its next restart, and
//! are never the reason for one. The same holds for the end of a default that a running JVM still has.

use crate::config::Config;
use crate::model::Role;

use super::Reasoned;
use super::diff::{Difference, OPTION};
use super::heartbeat::{self, HEARTBEAT, SESSION};
use super::java_flags::{JvmInputs, reasoned};
use super::properties::Properties;

/// Each with its value and its reason.
const PROPERTIES: [(&str, &str, &str); 3] = [
    (
        "socket.send.buffer.bytes",
        "524288",
        "instead of the default 102400, which limits each follower and consumer to about 100 kB per round trip. It is not left to Linux, because a consumer that stalls would then hold 4 MB of the kernel's memory, and not 1 MB",
    ),
    (
        "socket.receive.buffer.bytes",
        "524288",
        "instead of the default 102400, which limits each producer to about 100 kB per round trip. It is not left to Linux, because a producer that waits would then hold 5 MB of the kernel's memory, and not 1 MB",
    ),
    (
        "replica.socket.receive.buffer.bytes",
        "-1",
        "instead of the default 65536, which limits replication to about 64 kB per round trip: Linux chooses the size",
    ),
];

/// Defaults of 0.8.0. A JVM outlives the updates of kafka-node, so it can run with them for months.
const FORMER: [(&str, &str); 5] = [
    ("socket.receive.buffer.bytes", "-1"),
    (HEARTBEAT, "500"),
    (SESSION, "5000"),
    ("controller.quorum.request.timeout.ms", "1000"),
    ("controller.socket.timeout.ms", "2000"),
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

/// Whether a JVM only lacks one of these defaults, or still has a former one. A value in the operator's files is an edit.
pub fn is_lacking(config: &Config, Difference { role, what, from, to, .. }: &Difference) -> bool {
    let is_former = from.as_deref().is_some_and(|value| FORMER.contains(&(what.as_str(), value)));
    if what == SESSION {
        // The former session holds two of Kafka's heartbeats, but would fence a slower broker again and again.
        return is_former && to.is_none() && !heartbeat::is_slowed(config);
    }
    let Some(value) = to else { return is_former };
    if what == OPTION {
        let is_given = config.jvm(*role).1.iter().any(|option| option.text == *value);
        return from.is_none() && !is_given && value == ASYNC_LOG;
    }
    let is_new = from.is_none() && PROPERTIES.iter().any(|(key, ..)| key == what);
    *role == Role::Kafka && !config.this_node().passes(what) && (is_new || is_former || what == RECOVERY_THREADS)
}
