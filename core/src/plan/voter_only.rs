//! The process of a combined JVM that runs only its controller (`supervisor::voter_only`).
//!
//! It gets a properties file of its own. `server.properties` is written as for any start, so that whatever reads the
//! addresses of the running JVM there finds those of a combined one.

use crate::config::Config;

use super::java_flags::reasoned;
use super::properties::{escape_value, parse};
use super::{RenderedFile, ServiceSpec};

/// The name of that file. As the last argument of a JVM, it shows that the JVM has no broker.
pub const PROPERTIES: &str = "voter.properties";

/// The properties that name listeners of the broker. Kafka refuses those without a broker.
const LISTENERS: [&str; 3] = ["listeners", "advertised.listeners", "early.start.listeners"];

/// Changes `spec`, the combined JVM of `config`, to start without the broker.
pub fn without_broker(config: &Config, spec: &mut ServiceSpec) {
    let Some(combined) = spec.files.first() else { return };
    let text = combined.text.lines().filter_map(|line| controller_line(config, line)).map(|line| line + "\n").collect();
    let path = config.paths.runtime_dir.join(PROPERTIES);
    spec.args.pop();
    spec.args.push(reasoned(&path.display().to_string(), "the properties of the controller alone"));
    spec.files.push(RenderedFile { path, text });
}

fn controller_line(config: &Config, line: &str) -> Option<String> {
    let Some((key, value)) = parse(line.as_bytes()).pop() else { return Some(line.to_owned()) };
    let value = match key.as_str() {
        "process.roles" => "controller".to_owned(),
        // A failed disk of the broker must not cost the vote.
        "log.dirs" => config.controller.data_dir.display().to_string(),
        key if LISTENERS.contains(&key) => {
            let is_controllers = |entry: &&str| {
                let name = entry.split("://").next().unwrap_or_default().trim();
                config.controller.listeners().any(|(listener, _)| listener.name.eq_ignore_ascii_case(name))
            };
            let own: Vec<&str> = value.split(',').filter(is_controllers).collect();
            if own.is_empty() {
                return None;
            }
            own.join(",")
        }
        _ => return Some(line.to_owned()),
    };
    Some(format!("{key}={}", escape_value(&value)))
}
