//! `why`, `status` and `stop` while the JVMs are being stopped without a supervisor, and the configuration for that.
//!
//! Effects: through `report::stop_record`, reads the record of that stop, and ends its wait; can change the user of this
//! process; stdout.

use std::path::Path;
use std::time::Duration;

use serde_json::json;

use crate::assessment::{Assessment, Level, Warning};
use crate::checks::account::Account;
use crate::config::Config;
use crate::jvm::{former, running_roles};
use crate::machine::deadline::poll_forever;
use crate::machine::host::as_root;
use crate::model::{Code, NodeState, Role};
use crate::report::stop_record::{self, StopRecord};

use super::common::{block_on, fail, print};
use super::status::coded;
use super::{Exit, NodePaths, SourceArgs};

const PAUSE: Duration = Duration::from_millis(200);
const HEADLINE: &str = "is stopping without its supervisor";
const HELP: &str = "to end the wait: kafka-node stop --now";

/// The configuration of the files; if that is invalid, the one with which a running JVM was last ready. The error is
/// that of the files.
pub(super) fn config_for_stop(source: &SourceArgs) -> Result<Config, String> {
    let find = || former::for_stop(&source.resolve(), &source.tag()).map_err(|errors| errors.to_string());
    find().or_else(|errors| {
        // A user finds only its own JVMs. Their record names files to read, which root must not read for the service.
        let has_left_root = as_root() && Account::of_service().is_some_and(|account| account.assume().is_ok());
        if has_left_root { find().map_err(|_| errors) } else { Err(errors) }
    })
}

/// What the stop waits for, as lines for people.
pub(super) fn describe(record: &StopRecord, node: &str) -> String {
    let waits = record.waits.iter().map(|text| format!("{}\n  help: {HELP}\n", coded(Code::Gate.as_str(), text)));
    format!("{}{node} {HEADLINE}\n", String::from_iter(waits))
}

/// The JSON has every key of the usual answer. What only a supervisor knows is empty.
pub(super) fn why(record: &StopRecord, paths: &NodePaths, json: bool) -> Exit {
    let node = &paths.name;
    if !json {
        print(&describe(record, node));
        return Exit::No;
    }
    let service = running_roles(&paths.state_dir).into_iter().max().unwrap_or(Role::Kafka);
    let reason = |text| json!({ "service": service, "code": Code::Gate, "text": text, "remedy": HELP });
    let (state, status) = (NodeState::Stopping.to_string(), format!("{node} {HEADLINE}"));
    let warnings = Vec::from_iter(record.waits.iter().map(|text| Warning::new(Level::Warning, Code::Gate, text, HELP)));
    let assessment = Assessment { level: Level::Warning, headline: status.clone(), nodes: Vec::new(), warnings };
    let answer = json!({
        "node": { "name": node, "state": state, "ready": false, "status": status },
        "waiting_for": Vec::from_iter(record.waits.iter().map(reason)),
        "assessment": assessment,
        "warnings": [],
        "troubles": [],
        "losses": [],
        "shortages": [],
        "certificates": [],
        "recover_hint": null,
        "clocks": [],
    });
    print(&format!("{answer:#}"));
    Exit::No
}

/// `kafka-node stop`. Only a `forced` one skips the safety check.
pub(super) fn stop(config: &Config, record: &StopRecord, forced: bool) -> Exit {
    if record.waits.is_some() && !forced {
        return fail(Exit::TryLater, &describe(record, config.this_node().name.as_str()));
    }
    match end_wait(&config.paths.runtime_dir) {
        Exit::Yes if running_roles(&config.paths.state_dir).is_empty() => {
            print("stopped");
            Exit::Yes
        }
        Exit::Yes => fail(Exit::No, "a JVM is still running; kafka-node history says why"),
        failed => failed,
    }
}

/// Lets the stop go ahead, and returns when it is over.
pub(super) fn end_wait(runtime_dir: &Path) -> Exit {
    if let Err(error) = stop_record::end_wait(runtime_dir) {
        return fail(Exit::No, &format!("cannot write to {}: {error}; use sudo", runtime_dir.display()));
    }
    print("the services of this node are stopping, without a safety check");
    block_on(poll_forever(PAUSE, async || StopRecord::read(runtime_dir).is_none().then_some(Exit::Yes)))
}
