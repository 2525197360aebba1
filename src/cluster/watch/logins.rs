//! Checks whether the JVMs of this node would accept their JAAS files and properties at the next start, for
//! `inspection::secrets` and `jvm::restart_check`. A running JVM keeps what it has read.
//!
//! Absent on purpose: what the login modules make of their options, and what only the JVM can read.
//!
//! Effects: through `security`, which reads the JAAS files and the files of config providers.

use crate::config::{Config, PLANNED_LOGIN, pairs};
use crate::model::Role;
use crate::security::access::Settings;
use crate::security::file::{is_missing, read_file};
use crate::security::jaas::{self, JaasFile};
use crate::security::providers::resolved;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoginProblem {
    pub text: String,
    /// False for a file that the JVM does not read, or that exists only while the unit runs.
    pub stops_start: bool,
}

/// Fails with the reason why the node must not be restarted. Blocks.
pub fn check_logins(config: &Config) -> Result<(), String> {
    problems(config).into_iter().find(|problem| problem.stops_start).map_or(Ok(()), |problem| Err(problem.text))
}

/// Blocks.
pub fn problems(config: &Config) -> Vec<LoginProblem> {
    let roles = config.this_node().roles.iter();
    roles.flat_map(|role| of_jvm(config, role)).collect()
}

fn of_jvm(config: &Config, role: Role) -> Vec<LoginProblem> {
    let node = config.this_node();
    let (properties, listeners): (_, Vec<_>) = match role {
        Role::Kafka => (&node.properties, node.listeners.iter().map(|it| (&it.name, &it.protocol)).collect()),
        Role::Controller if config.quorum() == role => {
            (&node.member_properties, config.controller.listeners().map(|(it, _)| (&it.name, &it.protocol)).collect())
        }
        Role::Controller | Role::ZooKeeper => (&node.member_properties, Vec::new()),
    };
    let properties = resolved(&pairs(properties), &mut read_file);
    let (mut found, mut needed) = (Vec::new(), Vec::new());
    for (name, _) in listeners.into_iter().filter(|(_, protocol)| protocol.starts_with("SASL_")) {
        let settings = Settings { properties: &properties, listener: Some(name), jaas_file: None };
        let Ok(mechanisms) = settings.get("sasl.enabled.mechanisms") else { continue };
        for mechanism in mechanisms.unwrap_or("GSSAPI").split(',').map(str::trim).filter(|it| !it.is_empty()) {
            let key = format!("{}.sasl.jaas.config", mechanism.to_ascii_lowercase());
            match settings.get(&key) {
                Ok(None) => needed.push(settings.jaas_sections()),
                // The value is set at the start, or by a config provider that only Kafka has.
                Ok(Some(text)) if text == PLANNED_LOGIN || text.contains("${") => {}
                Err(_) => {}
                Ok(Some(text)) => found.extend(jaas::property(text).err().map(|why| LoginProblem {
                    text: format!("{role}: Kafka refuses {key} of the listener {name}: {why}"),
                    stops_start: true,
                })),
            }
        }
    }
    // ZooKeeper's server and client read the file even if it has no section for them.
    let is_read = !needed.is_empty() || role == Role::ZooKeeper || role == Role::Kafka && config.uses_zookeeper();
    found.extend(JaasFile::of(config, role).and_then(|file| {
        let (why, is_certain) = of_file(&file, &needed)?;
        let text = format!("{role}: Java refuses the JAAS file {}: {why}", file.path.display());
        Some(LoginProblem { text, stops_start: is_read && is_certain })
    }));
    found
}

/// What is wrong with the file, and whether that holds for the JVM too. The file must have one section of each pair in
/// `needed`.
fn of_file(file: &JaasFile, needed: &[[String; 2]]) -> Option<(String, bool)> {
    if is_missing(&file.path) {
        // The unit has its own /tmp, and gets its credentials in /run.
        let is_certain = !["/run", "/tmp", "/var/tmp"].iter().any(|directory| file.path.starts_with(directory));
        return Some(("the file does not exist".to_owned(), is_certain));
    }
    let sections = match file.sections(&String::from_utf8_lossy(&read_file(&file.path).ok()?)) {
        Ok(sections) => sections,
        Err(why) => return Some((why, true)),
    };
    let [own, general] = needed.iter().find(|names| !names.iter().any(|name| sections.contains_key(name)))?;
    Some((format!("it has neither a section {general} nor {own} with a login module"), true))
}
