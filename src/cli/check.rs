//! `kafka-node check`: whether this node can start. Prints all findings of `diagnosis::node` at once, each with what
//! to do, and changes nothing.
//!
//! Effects: through `diagnosis::node` and `takeover`, reads the machine and asks the cluster; stdout.

use serde_json::json;

use crate::checks::{Finding, Weight, sorted};
use crate::config::Config;
use crate::model::Priority;
use crate::{diagnosis, takeover};

use super::Exit;
use super::common::{print, print_or_log};
use super::display::colour::Colours;

pub(super) fn check(config: Config, json: bool) -> Exit {
    let node = config.this_node().name.to_string();
    let access = diagnosis::node::access();
    let old_units = takeover::switch::of_check(&config, &access.root, &mut *(access.programs)());
    let findings = sorted([old_units, diagnosis::node::findings(config)].concat());
    if json {
        print(&as_json(&node, &findings));
    } else {
        // In the journal, each finding is a record with its own priority.
        for finding in &findings {
            let priority = match finding.weight {
                Weight::Refuse => Priority::Error,
                Weight::Wait | Weight::Warn => Priority::Warning,
                Weight::Advise | Weight::Note => Priority::Info,
            };
            print_or_log(priority, &Colours::of_stdout().state(&finding.to_string()));
        }
        print_or_log(if ok(&findings) { Priority::Info } else { Priority::Error }, &summary(&node, &findings));
    }
    if ok(&findings) { Exit::Yes } else { Exit::No }
}

/// Whether the node can start. Findings that may disappear while it waits do not count.
fn ok(findings: &[Finding]) -> bool {
    findings.iter().all(|finding| finding.weight != Weight::Refuse)
}

/// The last line for people.
pub fn summary(node: &str, findings: &[Finding]) -> String {
    let verdict = match findings.iter().map(|finding| finding.weight).max() {
        Some(Weight::Refuse) => "cannot start, see the findings marked as refused",
        Some(Weight::Wait) => "would wait before it starts, see the findings marked so",
        Some(Weight::Warn | Weight::Advise | Weight::Note) | None => "can start",
    };
    format!("{node}: {verdict}")
}

/// The output of `--json`. Fields may be added, but never renamed.
pub fn as_json(node: &str, findings: &[Finding]) -> String {
    let whole = json!({"node": node, "ok": ok(findings), "findings": findings});
    serde_json::to_string_pretty(&whole).unwrap_or_default()
}
