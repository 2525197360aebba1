//! The plan as text or JSON, for an operator's review: every number with its reason, every file with its text, secrets
//! masked. `kafka-node plan` prints it.

use serde_json::{Value, json};

use crate::config::{Config, FROM_FILE, HIDDEN, Listener, Node, masked, masked_variable};
use crate::model::{Role, Roles, Version, size};

use super::{ARGV_LIMIT, Plan, RenderedFile, ServiceSpec};

/// If a value is wider than this many columns, its reason goes on a line of its own.
const COLUMN: usize = 60;

pub fn describe(plan: &Plan) -> String {
    let mut text = String::new();
    head(&mut text, plan);
    memory(&mut text, plan);
    for service in &plan.services {
        text.push('\n');
        one_service(&mut text, service, &plan.config);
    }
    if !plan.warnings.is_empty() {
        text.push_str("\nwarnings\n");
        for warning in &plan.warnings {
            let place = if warning.place.is_empty() { String::new() } else { format!("{}: ", warning.place) };
            line(&mut text, &format!("  {place}{}", warning.text));
        }
    }
    text
}

/// The same as [`describe`] for scripts. Fields may be added, but never renamed.
pub fn describe_json(plan: &Plan) -> Value {
    let (node, facts, memory) = (plan.config.this_node(), &plan.facts, &plan.memory);
    let [total, quorum_heap, kafka_heap, page_cache] =
        [&memory.total, &memory.quorum_heap, &memory.kafka_heap, &memory.page_cache]
            .map(|share| json!({"bytes": share.bytes, "reason": share.why}));
    let warnings: Vec<Value> = plan.warnings.iter().map(|it| json!({"place": it.place, "text": it.text})).collect();
    json!({
        "node": node.name.as_str(),
        "id": node.id,
        "cluster": plan.config.cluster,
        "user": facts.user,
        "cores": facts.cores,
        "java": {"version": facts.java.version, "home": facts.java.home.to_string_lossy()},
        "kafka": {"version": facts.kafka.kafka, "home": plan.config.kafka.home.to_string_lossy()},
        "memory": {"total": total, "quorum_heap": quorum_heap, "kafka_heap": kafka_heap, "page_cache": page_cache},
        "services": plan.services.iter().map(service_json).collect::<Value>(),
        "warnings": warnings,
    })
}

fn service_json(service: &ServiceSpec) -> Value {
    let reasoned = |text: &str, why: &str| json!({"text": text, "reason": why});
    let files = files(service).map(|(file, is_written_once)| {
        let rows = shown_rows(service, file).into_iter().filter(|(row, _)| !row.is_empty());
        let lines: Value = rows.map(|(row, why)| reasoned(&row, &why)).collect();
        json!({"path": file.path.to_string_lossy(), "written_once": is_written_once, "lines": lines})
    });
    json!({
        "service": service.role().as_str(),
        "directory": service.directory.to_string_lossy(),
        "program": service.program.to_string_lossy(),
        "arguments": service.args.iter().map(|arg| reasoned(&masked(&arg.text), &arg.why)).collect::<Value>(),
        "environment": service.environment.iter().map(|(key, value)| masked_variable(key, value)).collect::<Value>(),
        "files": files.collect::<Value>(),
    })
}

fn head(text: &mut String, plan: &Plan) {
    let node = plan.config.this_node();
    let name = |service: &ServiceSpec| match service.roles {
        Roles::COMBINED => "kafka, with the controller in its JVM",
        roles => roles.name().as_str(),
    };
    let roles: Vec<&str> = plan.services.iter().map(name).collect();
    let java = &plan.facts.java;
    let install = &plan.facts.kafka;
    let version = |version: &Option<String>| version.clone().unwrap_or_else(|| "not found".to_string());
    let broker =
        if node.roles.kafka && node.id != node.broker.0 { format!(", broker {}", node.broker) } else { String::new() };
    line(text, &format!("node      {} (id {}{broker}) of cluster {}", node.name, node.id, plan.config.cluster));
    line(text, &format!("services  {}; user {}", roles.join(", then "), plan.facts.user));
    line(text, &format!("java      {} in {} ({})", java.version, java.home.display(), java.found));
    let (kafka, zookeeper) = (version(&install.kafka), version(&install.zookeeper));
    let kafka = match Version::of(&kafka).line().filter(|_| Version::is_confluent(&kafka)) {
        Some((major, minor)) => format!("{kafka} (Apache Kafka {major}.{minor})"),
        None => kafka,
    };
    let chosen = if install.chosen.is_some() { " (chosen by kafka-node upgrade)" } else { "" };
    let home = format!("{}{chosen}", plan.config.kafka.home.display());
    match &plan.config.zookeeper.home {
        _ if plan.config.uses_controllers() => line(text, &format!("kafka     {kafka} in {home}")),
        None => line(text, &format!("kafka     {kafka}, zookeeper {zookeeper} in {home}")),
        Some(zookeeper_home) => {
            line(text, &format!("kafka     {kafka} in {home}, zookeeper {zookeeper} in {}", zookeeper_home.display()))
        }
    }
    if let Some(bridge) = &install.bridge {
        line(
            text,
            &format!(
                "          the controller and ZooKeeper use the jars of Kafka {} until the migration to KRaft has ended",
                version(&bridge.kafka)
            ),
        );
    }
    line(text, &format!("cores     {}", plan.facts.cores));
}

fn memory(text: &mut String, plan: &Plan) {
    let budget = &plan.memory;
    text.push_str("\nmemory\n");
    let member = format!("{} heap", plan.config.quorum());
    let shares = [
        ("total", &budget.total),
        (member.as_str(), &budget.quorum_heap),
        ("kafka heap", &budget.kafka_heap),
        ("page cache", &budget.page_cache),
    ];
    for (name, share) in shares {
        line(text, &format!("  {name:<16}{:>8}   {}", size(share.bytes), share.why));
    }
}

/// Whether the broker's listeners differ from kafka-node's default, so that the plan must explain which one kafka-node
/// connects to.
fn is_chosen(node: &Node, listener: &Listener) -> bool {
    node.passes("listeners") || listener.protocol != "PLAINTEXT"
}

/// Why kafka-node itself connects to this listener, and how.
fn reason(listener: &Listener, config: &Config) -> String {
    if listener.is_loopback {
        return "which kafka-node adds because it cannot log in with the brokers' SASL mechanism; this listener uses SASL/PLAIN, with a new user and password at each start of the broker".to_owned();
    }
    let client = &config.kafka.client;
    let why = match (&client.listener, listener.between_brokers) {
        (Some(_), _) => "which [kafka] client.listener names",
        (None, true) => "which the brokers use between each other",
        (None, false) => "which has neither TLS nor SASL",
    };
    let how = match &client.properties_file {
        _ if listener.protocol == "PLAINTEXT" => String::new(),
        Some(file) => format!("; {} with the properties in {}", listener.protocol, file.display()),
        None => format!("; {} with the certificates and the login of the broker", listener.protocol),
    };
    format!("{why}{how}")
}

fn one_service(text: &mut String, service: &ServiceSpec, config: &Config) {
    let node = config.this_node();
    line(text, &format!("service {}", service.role()));
    line(text, &format!("  probed at {}, working directory {}", service.probe_address, service.directory.display()));
    if let Some(listener) = node.client_listener().filter(|it| service.role() == Role::Kafka && is_chosen(node, it)) {
        line(text, &format!("  kafka-node connects to the listener {}, {}", listener.name, reason(listener, config)));
    }
    line(text, &format!("\n  command line ({} bytes, limit {ARGV_LIMIT})", service.argv_length()));
    line(text, &format!("    {}", service.program.display()));
    for arg in &service.args {
        with_reason(text, &masked(&arg.text), &arg.why);
    }
    text.push_str("\n  environment (complete)\n");
    for (key, value) in &service.environment {
        line(text, &format!("    {}", masked_variable(key, value)));
    }
    for (file, is_written_once) in files(service) {
        let remark = if is_written_once { " (written once, never overwritten)" } else { "" };
        line(text, &format!("\n  file {}{remark}", file.path.display()));
        for (row, why) in shown_rows(service, file) {
            if row.is_empty() { line(text, &format!("    # {why}")) } else { with_reason(text, &row, &why) }
        }
    }
}

/// Each file, and whether it is written only once.
fn files(service: &ServiceSpec) -> impl Iterator<Item = (&RenderedFile, bool)> {
    let identity = service.identity.iter().filter(|file| !file.text.is_empty());
    service.files.iter().map(|file| (file, false)).chain(identity.map(|file| (file, true)))
}

fn with_reason(text: &mut String, value: &str, why: &str) {
    let width = value.chars().count();
    if why.is_empty() {
        line(text, &format!("    {value}"));
    } else if width <= COLUMN {
        line(text, &format!("    {value:<COLUMN$}  # {why}"));
    } else {
        line(text, &format!("    {value}"));
        line(text, &format!("    {:<COLUMN$}  # {why}", ""));
    }
}

/// Each property without its secrets, and its comment, which is on the line above in the file. A comment without a
/// property has an empty row.
fn shown_rows(service: &ServiceSpec, file: &RenderedFile) -> Vec<(String, String)> {
    // The other files configure the logging or identify the node, and have no text of the operator.
    let may_have_secrets = service.properties_path() == file.path.to_str();
    let (mut rows, mut why) = (Vec::new(), String::new());
    for row in file.text.lines() {
        let shown = match row.strip_prefix("# ") {
            Some(comment) => {
                why = comment.to_string();
                continue;
            }
            None if row.is_empty() && why.is_empty() => continue,
            None if row.is_empty() => String::new(),
            None if why.contains(FROM_FILE) => format!("{}={HIDDEN}", row.split('=').next().unwrap_or_default()),
            None if may_have_secrets => masked(row),
            None => row.to_owned(),
        };
        rows.push((shown, std::mem::take(&mut why)));
    }
    rows
}

/// Removes control characters from the operator's text, because a terminal would interpret them.
fn line(text: &mut String, row: &str) {
    text.extend(row.trim_end().chars().map(|c| if c.is_control() && c != '\n' { '?' } else { c }));
    text.push('\n');
}
