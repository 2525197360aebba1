//! `kafka-node lift-limits`: only the removal of the package runs it. It does so after the stop of the node, and also
//! before, because the cluster may not respond without this node.
//!
//! Effects: those of `takeover::lift`; looks for the control socket, and for the node's lock in `state_dir`.

use crate::config::Config;
use crate::machine::node_lock::was_locked;
use crate::report::ask;
use crate::takeover::lift::{Found, Outcome, lift};

use super::common::{print, with_store};
use super::{Exit, as_running};

/// Exits with 0 if nothing is left to do after the stop.
pub(super) fn lift_limits(config: &Config) -> Exit {
    // Either kafka-node never ran here, or the cluster continues with kafka-node.
    if !was_locked(&config.paths.state_dir) || config.this_node().leaves {
        return Exit::Yes;
    }
    let is_before_stop = ask::is_listening(&config.paths.runtime_dir);
    let config = if is_before_stop { as_running(config) } else { config.without_loopback_login() };
    with_store(&config, async |store| {
        let outcome = lift(&config, store).await;
        // What has not worked before the stop is tried again, and reported then.
        if (!is_before_stop || matches!(outcome, Outcome::Lifted(_)))
            && let Some(text) = outcome.text(&config)
        {
            print(&format!("kafka-node: {text}"));
        }
        match outcome {
            // The worker of `apply` sets them again until it is stopped.
            Outcome::Lifted(Found::Throttles | Found::Both) if is_before_stop => Exit::TryLater,
            Outcome::NothingFound | Outcome::Lifted(_) => Exit::Yes,
            Outcome::Kept(_) => Exit::TryLater,
            Outcome::Failed(_) => Exit::Unavailable,
        }
    })
}
