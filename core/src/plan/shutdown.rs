//! Who moves the partition leaders away before a KRaft broker stops. The plan leaves that to kafka-node. If kafka-node
//! may be unable to do it, `jvm::shutdown` keeps Kafka's own controlled shutdown on for that run. After a signal
//! from outside, `jvm::shutdown_hook` has the broker fenced.

use super::properties::{Properties, parse};

const KEY: &str = "controlled.shutdown.enable";
const BY_KAFKA_NODE: &str = "before a stop, kafka-node asks the controllers to move the partition leaders; with the value true, the broker would ask them itself, and would wait 5 minutes if the controllers have no quorum";
/// Later versions look for this text in the properties of a running broker, so it must not change.
const BY_KAFKA: &str = "Kafka's default for this run, because kafka-node may be unable to move the partition leaders";

pub(super) fn set_default(file: &mut Properties) {
    file.set_default(KEY, "false", BY_KAFKA_NODE);
}

/// The rendered properties with Kafka's default in the place of kafka-node's. A value of the operator stays.
pub fn left_to_kafka(rendered: &str) -> String {
    rendered.replace(&entry(BY_KAFKA_NODE, false), &entry(BY_KAFKA, true))
}

/// Whether [`left_to_kafka`] has changed these properties.
pub fn is_left_to_kafka(rendered: &[u8]) -> bool {
    String::from_utf8_lossy(rendered).contains(&entry(BY_KAFKA, true))
}

/// Whether these are the properties of a KRaft broker that does not tell the controllers of its shutdown.
pub fn stops_unannounced(rendered: &[u8]) -> bool {
    let properties = parse(rendered);
    let value = |key: &str| properties.iter().rfind(|(name, _)| name == key).map_or("", |(_, value)| value.trim());
    value("process.roles").contains("broker") && value(KEY).eq_ignore_ascii_case("false")
}

fn entry(why: &str, value: bool) -> String {
    format!("# {why}\n{KEY}={value}\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_default_of_kafka_node_is_replaced() {
        let mut file = Properties::default();
        set_default(&mut file);
        let planned = file.render("head");
        assert!(!is_left_to_kafka(planned.as_bytes()) && is_left_to_kafka(left_to_kafka(&planned).as_bytes()));
        file.pass_through(KEY, "false", "[kafka.properties]");
        assert_eq!(left_to_kafka(&file.render("head")), file.render("head"));
    }

    #[test]
    fn only_a_kraft_broker_without_a_controlled_shutdown_stops_unannounced() {
        for (roles, value, expected) in [
            ("process.roles=broker", "false", true),
            ("process.roles=broker,controller", "FALSE", true),
            ("process.roles=broker", "true", false),
            ("process.roles=controller", "false", false),
            ("broker.id=1", "false", false),
        ] {
            assert_eq!(stops_unannounced(format!("{roles}\n{KEY}={value}\n").as_bytes()), expected, "{roles} {value}");
        }
    }
}
