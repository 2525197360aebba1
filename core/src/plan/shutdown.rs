//! Who moves the partition leaders away before a KRaft broker stops. The plan leaves that to kafka-node. If kafka-node
//! may be unable to do it, `jvm::shutdown` keeps Kafka's own controlled shutdown on for that run.

use super::properties::Properties;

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
}
