//! `kafka-node run` as root, on a node whose service has another user. The JVMs would create their files as root, and
//! the service could not open them afterwards.
//!
//! Effects: through `checks::account`, reads the unit and the owners of directories, and changes the user of this process.

use crate::checks::account::Account;
use crate::cli::common::print_remark;
use crate::config::Config;
use crate::machine::host::as_root;
use crate::machine::node_lock::{lock_file, was_locked};
use crate::model::Priority;
use crate::space::sample;

/// Continues as the user of the unit if the node is that user's. Root may run a node of its own, as in a container.
pub(super) fn leave_root(config: &Config) -> Result<(), String> {
    if !as_root() || config.is_trial() {
        return Ok(());
    }
    let Some(account) = Account::of_service() else { return Ok(()) };
    let paths = &config.paths;
    let is_of_service = if was_locked(&paths.state_dir) {
        account.owns(&lock_file(&paths.state_dir))
    } else {
        sample::directories(config).iter().chain([&paths.state_dir, &paths.runtime_dir]).all(|it| account.owns(it))
    };
    if is_of_service {
        let user = &account.user;
        account.assume().map_err(|error| format!("cannot run as {user}, the user of kafka-node.service: {error}"))?;
        print_remark(Priority::Info, &format!("kafka-node runs as {user}, the user of kafka-node.service"));
    }
    Ok(())
}
