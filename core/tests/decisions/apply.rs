//! The decisions of `kafka-node apply` one by one. `tests/sim/apply.rs` runs them together.

#[path = "apply/conversation.rs"]
mod conversation;
#[path = "apply/document.rs"]
mod document;
#[path = "apply/overrides.rs"]
mod overrides;
#[path = "apply/planning.rs"]
mod planning;
#[path = "apply/side_effects.rs"]
mod side_effects;
#[path = "apply/succession.rs"]
mod succession;
#[path = "apply/voters.rs"]
mod voters;
#[path = "apply/watch.rs"]
mod watch;
