//! Looks at this `node` or at the whole `cluster`, judges what it finds, and changes nothing.
//!
//! Absent on purpose: the text for a terminal (`cli`).

pub(crate) mod addresses;
pub(crate) mod authority;
pub(crate) mod certificates;
pub(crate) mod cluster;
pub mod node;
pub(crate) mod overrides;
mod racks;
pub(crate) mod readers;
mod secrets;
pub(crate) mod stall;
pub(crate) mod supervision;
pub(crate) mod upgrade;
pub(crate) mod usage;

use crate::assessment::{Level, Warning};
use crate::checks::{Finding, Weight};
use crate::client::kafka::broker::BrokerClient;
use crate::config::Config;
use crate::model::Code;

/// A reason why a node or the cluster is not healthy.
pub(crate) struct Obstacle {
    /// Stays the same while only times and counts in the text change.
    pub key: String,
    pub text: String,
}

impl Obstacle {
    pub(crate) fn new(key: &str, text: &str) -> Obstacle {
        Obstacle { key: key.to_owned(), text: text.replace(char::is_control, "?") }
    }
}

/// The start of a command with one of Kafka's tools, for the broker of `client`.
fn tool(config: &Config, client: &BrokerClient, script: &str) -> String {
    tool_at(config, client.address(), script)
}

/// The same for the broker at this `address`.
pub(crate) fn tool_at(config: &Config, address: &str, script: &str) -> String {
    let is_open = config.this_node().client_listener().is_none_or(|it| it.protocol == "PLAINTEXT");
    let login = if config.security.enabled || !is_open { " --command-config admin.properties" } else { "" };
    format!("{script} --bootstrap-server {address}{login}")
}

pub(crate) fn warning_of(finding: &Finding) -> Warning {
    let code = Code::from(finding.code);
    let level = match finding.weight {
        Weight::Note if code == Code::NotKnown => Level::Unknown,
        Weight::Refuse | Weight::Wait => Level::Critical,
        Weight::Warn => Level::Warning,
        Weight::Advise | Weight::Note => Level::Note,
    };
    Warning::new(level, code, &finding.text, &finding.remedy)
}
