//! Joins the state of a node, a service, a code and a sentence into a line that says each thing once. The code and the
//! sentence always stay; the service and the state are labels, which are left out if the rest says the same.
//!
//! The arguments are texts, because the web page gets them from a report, also from one of an earlier
//! release.

use super::NodeState;

/// `kafka: mount: /data is not mounted`, but `broker-starting: the broker is starting`.
pub fn reason_line(service: &str, code: &str, text: &str) -> String {
    format!("{}{code}: {text}", service_label(service, code, text))
}

/// `kafka: `; empty if the code or the sentence names the service.
pub fn service_label(service: &str, code: &str, text: &str) -> String {
    let names: &[&str] = match service {
        "kafka" => &["Kafka", "broker", "broker's"],
        "zookeeper" => &["ZooKeeper", "ZooKeeper's"],
        "controller" => &["controller", "controller's"],
        _ => &[],
    };
    let in_code = code.split('-').any(|word| word == service || names.contains(&word));
    let in_text = text.split([' ', ',', ';', ':']).any(|word| word == service || names.contains(&word));
    if in_code || in_text { String::new() } else { format!("{service}: ") }
}

/// The status line of a node that is not ready, from the lines of its `reasons`.
pub fn with_state(state: NodeState, reasons: &str) -> String {
    let says = |words: String| reasons.contains(&words);
    match reasons {
        "" => state.to_string(),
        _ if says(format!("-{state}: ")) || says(format!(" is {state}")) => reasons.to_owned(),
        _ if state == NodeState::Stopping && reasons.contains(" is shutting down") => reasons.to_owned(),
        _ => format!("{state}: {reasons}"),
    }
}
