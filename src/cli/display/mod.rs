//! How output appears, whatever the command: colours, the help, and displays that are drawn again.

pub(super) mod colour;
pub(super) mod help;
pub(super) mod progress;
pub(super) mod repeat;
