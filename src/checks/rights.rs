//! Findings about settings with which Kafka or ZooKeeper deny requests of kafka-node, if it connects without a login.
//! `judge_survey` calls it.

use crate::config::Config;
use crate::model::{RIGHTS, Role};
use crate::plan::Plan;

use super::Findings;
use super::Weight::{Advise, Refuse, Warn};

/// With one of these settings, ZooKeeper closes each session that has not logged in. They exist since 3.6 and 3.7.
const LOGIN: [&str; 2] = ["sessionRequireClientSASLAuth", "enforce.auth.enabled"];

const JAAS_FILE: &str = "-Djava.security.auth.login.config=";

pub(super) fn judge(plan: &Plan, found: &mut Findings) {
    let node = plan.config.this_node();
    let property = |key| node.properties.iter().find(|it| it.key == key).map(|it| it.value.trim()).unwrap_or_default();
    let is_super_user = property("super.users").split(';').any(|user| user.trim() == "User:ANONYMOUS");
    let is_anonymous = node.client_listener().is_some_and(|listener| listener.protocol == "PLAINTEXT");
    if is_anonymous && !property("authorizer.class.name").is_empty() && !is_super_user {
        let text = "authorizer.class.name is set, but kafka-node's user (User:ANONYMOUS) is not in super.users: kafka-node cannot check that a reboot is safe and \
                    denies every reboot, unless ACLs allow that user to describe all topics";
        found.add(Advise, "authorizer-rights", text, format!("{RIGHTS} if a broker responds"));
    }
    // kafka-node logs in to ZooKeeper with the login in the broker's JAAS file.
    let logs_in = plan.config.kafka.jvm_options.iter().any(|option| option.text.starts_with(JAAS_FILE));
    if let Some(key) = LOGIN.into_iter().find(|key| !logs_in && is_on(&plan.config, key)) {
        let text = format!(
            "{key} makes ZooKeeper reject clients without a login, but kafka-node has no SASL login: the node never becomes ready"
        );
        // With another scheme, a client certificate may be enough.
        let mut schemes =
            plan.config.this_node().member_properties.iter().filter(|it| it.key == "enforce.auth.schemes");
        found.add(
            if schemes.all(|it| it.value.trim() == "sasl") { Refuse } else { Warn },
            "zookeeper-login",
            text,
            format!("add {JAAS_FILE}FILE with a section Client to [kafka] jvm_options (kafka-node uses the broker's login); or remove {key}"),
        );
    }
}

/// Whether the setting is on, as a property or as a system property of the JVM. ZooKeeper treats both alike.
fn is_on(config: &Config, key: &str) -> bool {
    let node = config.this_node();
    let option = format!("-Dzookeeper.{key}=true");
    let property = node.member_properties.iter().any(|property| property.key == key && property.value.trim() == "true");
    node.roles.has(Role::ZooKeeper)
        && (property || config.zookeeper.jvm_options.iter().any(|given| given.text == option))
}
