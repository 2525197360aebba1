//! The state of the watchdog for `status`, `watchdog status`, the page and the metrics. Pure.

use serde::{Deserialize, Serialize};

use crate::model::{Intervention, Switches, WatchdogOff};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct WatchdogReport {
    /// The first of `switches`; null if the watchdog is on.
    pub off: Option<WatchdogOff>,
    /// All switches that are off, first the one that lasts longest.
    pub switches: Vec<WatchdogOff>,
    /// The automatic actions whose budget is exhausted: `fence`, or `restart-` and a service.
    pub exhausted: Vec<String>,
    /// Why the switches are not stored in `state_dir`; null if they are.
    pub unsaved: Option<String>,
}

impl WatchdogReport {
    pub fn new(switches: &Switches, exhausted: &[Intervention], unsaved: Option<String>) -> WatchdogReport {
        let (switches, exhausted) = (switches.all_off(), exhausted.iter().map(|it| it.label()).collect());
        WatchdogReport { off: switches.first().cloned(), switches, exhausted, unsaved }
    }

    /// What limits the watchdog of `node`, as lines that follow "watchdog: ". Empty if nothing does.
    pub fn lines(&self, node: &str) -> Vec<String> {
        let switches = self.switches.iter().map(|off| off.describe(node));
        let exhausted = self.exhausted.iter().map(|action| {
            format!("the budget for \"{action}\" is exhausted on {node}, so kafka-node does not do that for now")
        });
        let unsaved = self.unsaved.iter().map(|error| format!("the last change is not stored on {node}: {error}"));
        switches.chain(exhausted).chain(unsaved).collect()
    }
}
