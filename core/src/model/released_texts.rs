//! The only sentences that decisions read: those of kafka-node 0.3.0 and 0.4.0, which send no codes. Such a node also
//! drops the codes of other nodes when it rewrites a shared document, and it decides by these words itself. So the
//! texts that are written today must keep them (`core/tests/decisions/old_nodes.rs`).
//!
//! A caller comes here only if the field that says the same is missing.

/// Whether this reason of a stopped change means that a new plan can complete it.
pub fn says_outdated(reason: &str) -> bool {
    reason.starts_with("the plan is outdated, so run kafka-node apply again")
}

/// Whether a rolling restart with this reason is a stage of `apply`.
pub fn says_stage_of_apply(because: &str) -> bool {
    because.starts_with("apply, step")
}

/// Whether `kafka-node setup` can remove this problem.
pub fn says_setup_helps(problem: &str) -> bool {
    problem.contains("kafka-node setup")
}

/// Whether this reason of a restart is a change of the property `key`.
pub fn says_changed(reason: &str, key: &str) -> bool {
    reason.starts_with(key)
}

/// The key and the running value, if this reason of a restart replaces one value by another.
pub fn replaced_value(reason: &str) -> Option<(&str, &str)> {
    if reason.contains("not set") {
        return None;
    }
    let (key, values) = reason.split_once(": ")?;
    Some((key, values.split_once(" -> ")?.0))
}

/// Whether a supervisor has refused a request on its control socket because of the client's user.
pub fn says_not_allowed(reason: &str) -> bool {
    reason.contains("is not allowed")
}

/// Whether a supervisor has refused a request on its control socket because it is too old for it.
pub fn says_unknown_verb(reason: &str) -> bool {
    reason.starts_with("unknown verb")
}
