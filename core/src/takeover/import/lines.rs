//! The last phase of `import`: compares each old property with the one that kafka-node would write, and verifies that
//! the new configuration has the same meaning.
//!
//! Each old property is covered by a key of the draft (the new configuration), left out, or copied into the draft
//! unchanged. A difference without an explanation is a bug in kafka-node, so the import is refused.

use std::collections::{BTreeMap, BTreeSet};

use crate::config::{self, is_secret, without_loopback};
use crate::model::Role;
use crate::plan::java_flags::best_known;
use crate::plan::properties::parse;
use crate::plan::{HostFacts, Java, KafkaInstall, Plan, ServiceSpec, make};

use super::broker::host_and_port;
use super::controller::split_listeners;
use super::draft::DraftNode;
use super::nodes::Lines;
use super::properties::{BYTE_ORDER_MARK, is_comment};
use super::voters::{BOOTSTRAP, VOTERS};
use super::{Effective, Import, NoteKind, Service, shown};

/// Known properties, with what import does with each.
const KNOWN: &str = include_str!("known.txt");
/// The explanation in `known.txt` for a value that Kafka uses even without the line.
const DEFAULT: &str = "Kafka's default";
/// Properties that can be left out only if another property has its usual value, because their default depends on it.
const DEPENDS: [(&str, &str, &str); 2] = [
    ("zookeeper.connection.timeout.ms", "zookeeper.session.timeout.ms", "18000"),
    ("inter.broker.listener.name", "security.inter.broker.protocol", "PLAINTEXT"),
];
/// Kafka's defaults for its internal topics (`KafkaConfig`, 0.11 to 4.0).
const INTERNAL_TOPICS: [(&str, u32); 3] = [
    ("offsets.topic.replication.factor", 3),
    ("transaction.state.log.replication.factor", 3),
    ("transaction.state.log.min.isr", 2),
];
/// Prefixes of Kafka's own properties. Properties of plugins may have other formats.
const OF_KAFKA: &str = "log. num. offsets. transaction. replica. message. socket. min. default. group. controlled. auto. delete. unclean. \
                        zookeeper.session. zookeeper.connection.";
/// Suffixes of properties with an integer value.
const NUMBERS: &str = ".bytes .ms .hours .minutes .threads .partitions .replicas .replication.factor .isr";
/// Properties with a fixed set of values.
const ENUMS: [&str; 5] = [
    "log.cleanup.policy",
    "compression.type",
    "log.message.timestamp.type",
    "security.inter.broker.protocol",
    "inter.broker.listener.name",
];

impl<'a> Import<'a> {
    /// Reports problems in the files, and refuses a cluster that kafka-node cannot run.
    pub fn check_files(&mut self) {
        for (what, why) in &self.found.warnings {
            self.warn(what, why);
        }
        for Service { jvm, text, properties, changed, .. } in &self.found.services {
            if *changed {
                let why = "import uses the new content, as a restart would; the running service still uses the old content: check that the changes are intended";
                self.warn(format!("{} was modified after the start of its service", text.path), why);
            }
            let mut earlier_values = Effective::new();
            let pairs = parse(&text.bytes);
            let lines = text.lines();
            let last: BTreeMap<&str, usize> =
                pairs.iter().enumerate().map(|(at, (key, _))| (key.as_str(), at)).collect();
            for (at, (key, value)) in pairs.iter().cloned().enumerate() {
                // If a key is set twice, only the last line counts.
                if last.get(key.as_str()) == Some(&at) {
                    let notes_before = self.notes.len();
                    self.check_value(&lines, &key, &value);
                    if self.notes.len() == notes_before {
                        self.mistyped(&lines, &key, &value);
                    }
                }
                let now = shown(&key, &value);
                if let Some(first) = earlier_values.insert(key.clone(), value.clone()).filter(|first| *first != value) {
                    let why = format!("set twice in {}; the last one is used, as Java does", text.path);
                    self.warn(format!("{} and {now}", shown(&key, &first)), why);
                }
            }
            for (key, value) in properties {
                if let Some(("refused", why)) = known(&format!("{} {key}={value}", jvm.role)) {
                    return self.refuse(text.line(key), why);
                }
            }
        }
    }

    /// Reports text that Java reads as part of a name or value, although the author did not intend that: a byte order
    /// mark, quotes, or a comment after the value.
    fn check_value(&mut self, text: &Lines<'_>, key: &str, value: &str) {
        if let Some(meant) = key.strip_prefix(BYTE_ORDER_MARK).filter(|meant| !is_comment(meant)) {
            let why = "the file begins with a byte order mark, which Java reads as part of this property's name: save the file without the mark";
            self.refuse(format!("{} in {}:1", shown(meant, value), text.path), why);
        }
        let value = value.trim();
        let quoted = ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote));
        let comments = [" #", "\t#", " //", "\t//", " ;", "\t;"].iter();
        let comment = comments.filter_map(|mark| Some((value.find(mark)?, mark.trim()))).min();
        let (what, meant) = match (quoted, comment) {
            (Some(meant), _) => ("the quotes".to_owned(), meant),
            (None, Some((at, mark))) => {
                (format!("the comment after {mark}"), value.get(..at).unwrap_or_default().trim())
            }
            (None, None) => return,
        };
        if is_secret(key) || key.contains("jaas") {
            return;
        }
        let begins = |list: &str| list.split_whitespace().any(|beginning| key.starts_with(beginning));
        let is_number = meant.parse::<f64>().is_ok() || ["true", "false"].contains(&meant.to_lowercase().as_str());
        // ZooKeeper's own properties have no dot. Other properties may be text, in which quotes are valid.
        let is_typed = !key.contains('.') || key.ends_with(".id") || begins(OF_KAFKA);
        let is_address = |part: &str| part.contains("://") || host_and_port(part).is_some();
        let has_addresses = begins("listeners advertised. zookeeper.connect controller.quorum. server.");
        let breaks_parsing = (is_typed && is_number)
            || (has_addresses && meant.split(',').next_back().is_some_and(is_address))
            || ENUMS.contains(&key);
        if breaks_parsing {
            let why = format!(
                "Java takes {what} as part of the value, so the service cannot start: correct this line, and import again"
            );
            self.refuse(text.line(key), why);
        } else if quoted.is_some() || what.ends_with('#') {
            self.warn(
                text.line(key),
                format!("Java takes {what} as part of the value: check whether that is intended"),
            );
        }
    }

    /// Refuses values that Kafka cannot parse as an integer or a boolean.
    fn mistyped(&mut self, text: &Lines<'_>, key: &str, value: &str) {
        let value = value.trim();
        let is_kafka = OF_KAFKA.split_whitespace().any(|beginning| key.starts_with(beginning));
        let has_end = |ends: &str| ends.split_whitespace().any(|end| key.ends_with(end));
        let expected = if (has_end(NUMBERS) || key.starts_with("num.")) && value.parse::<i64>().is_err() {
            "an integer"
        } else if key.ends_with(".enable") && !["true", "false"].contains(&value.to_lowercase().as_str()) {
            "true or false"
        } else {
            return;
        };
        // A configuration provider replaces `${file:..}`.
        if is_kafka && !value.starts_with("${") {
            self.refuse(text.line(key), format!("Kafka cannot start, because it expects {expected} here"));
        }
    }

    /// Imports all remaining lines, and verifies the result.
    pub fn lines(&mut self, me: &DraftNode) {
        if self.refused() {
            return;
        }
        // The controller is last, because kafka-node also gives it the brokers' settings for new topics.
        for role in [Role::ZooKeeper, Role::Kafka, Role::Controller] {
            let Some(plan) = self.plan(&me.name) else { return };
            for (_, file, planned) in
                self.old_and_new(&plan).into_iter().filter(|(service_role, ..)| *service_role == role)
            {
                let noted = self.keys_of_notes(|_| true);
                for (key, value) in file {
                    if !noted.contains(&labelled(role, key)) {
                        self.import_line(role, (key, value), planned.get(key).map(String::as_str), me);
                    }
                }
            }
        }
        self.dormant_properties();
        let Some(plan) = self.plan(&me.name) else { return };
        for (role, file, planned) in self.old_and_new(&plan) {
            if role == Role::Kafka {
                self.internal_topics(file, &planned);
            }
            self.verify(role, file, &planned);
        }
        if let Some(listener) = plan.config.this_node().loopback_listener() {
            let why = format!(
                "kafka-node cannot log in with this mechanism, so it adds the listener {} on {} for itself (docs/reference/security-reference.md)",
                listener.name, listener.bind
            );
            self.warn("the brokers use GSSAPI or OAUTHBEARER between each other", why);
        }
        for warning in plan.warnings.iter().skip(plan.config.warnings.len()) {
            self.warn("this machine", &warning.text);
        }
    }

    fn keys_of_notes(&self, has_kind: impl Fn(NoteKind) -> bool) -> BTreeSet<String> {
        self.notes.iter().filter(|note| has_kind(note.kind)).map(|note| note.key.clone()).collect()
    }

    /// Checks the replication of internal topics. kafka-node may write lower values than Kafka's defaults, since it
    /// counts only the brokers that it knows. If the broker is the only service here, Kafka's defaults are kept;
    /// otherwise the difference is reported.
    fn internal_topics(&mut self, file: &Effective, planned: &Effective) {
        for (key, default) in INTERNAL_TOPICS.into_iter().filter(|(key, _)| !file.contains_key(*key)) {
            let Some(lower) =
                planned.get(key).filter(|planned| planned.parse().is_ok_and(|planned: u32| planned < default))
            else {
                continue;
            };
            let what = format!("{key}={default}");
            if self.found.services.len() == 1 {
                self.draft.set_nested("kafka", "properties", key, &default.to_string());
                let why = "import writes Kafka's default here, because kafka-node would choose a lower value for a configuration with only one broker";
                self.note(NoteKind::Taken, key, what, why);
            } else {
                let why = format!(
                    "the broker used this default of Kafka; kafka-node lowers it to {lower}, the number of brokers in the new configuration. If the cluster has more brokers, add the line above to [kafka.properties]"
                );
                self.note(NoteKind::Dangerous, key, what, why);
            }
        }
    }

    /// The plan of a node, with the draft as its configuration.
    fn plan(&mut self, node: &str) -> Option<Plan> {
        let files = [("kafka-node.toml".to_owned(), self.draft.completed().toml(node))];
        let config = config::read(&files, Some(node), &[]).map_err(|error| {
            let text = error.to_string();
            let what = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
            // The error quotes the line of the configuration, and the name of a property in it is in quotation marks.
            let shown = text.lines().find_map(|line| line.split_once(" | ")).map_or("", |(_, line)| line);
            let line = shown.split('"').find_map(|key| {
                let service = self.found.services.iter().find(|service| service.properties.contains_key(key))?;
                Some(service.text.line(key))
            });
            match line {
                Some(line) => self.refuse(line, what),
                None => self.refuse(what, "the configuration would be invalid"),
            }
        });
        let config = config.ok()?;
        let major = best_known(self.found.release.as_deref());
        let facts = HostFacts {
            // If the memory size is unknown, assume 1 TiB, so that no heap is too large.
            memory: self.found.memory.unwrap_or(1 << 40),
            cgroup_memory: None,
            cores: self.found.cores.max(1),
            java: Java { home: "/".into(), version: major.to_string(), major, found: String::new() },
            kafka: KafkaInstall { kafka: self.found.release.clone(), ..KafkaInstall::default() },
            user: String::new(),
            environment: Vec::new(),
        };
        Some(make(config, facts))
    }

    /// For each service of the node: its old properties, and the properties that the plan writes instead.
    fn old_and_new(&self, plan: &Plan) -> Vec<(Role, &'a Effective, Effective)> {
        let side = |service: &ServiceSpec| {
            let mut planned: Effective = parse(service.files.first()?.text.as_bytes()).into_iter().collect();
            split_listeners(&mut planned);
            if plan.config.this_node().loopback_listener().is_some() {
                planned.iter_mut().for_each(|(key, value)| *value = without_loopback(key, value).to_owned());
            }
            Some((service.role(), self.found.file(service.role())?, planned))
        };
        plan.services.iter().filter_map(side).collect()
    }

    fn import_line(&mut self, role: Role, (key, value): (&str, &str), planned: Option<&str>, me: &DraftNode) {
        let same = planned.is_some_and(|planned| normalized(key, planned) == normalized(key, value));
        let planned = planned.unwrap_or("nothing");
        let (kind, why) = match known(&format!("{role} {key}={value}")) {
            Some(("same", to)) => (NoteKind::Taken, to.to_owned()),
            Some(("covered", to)) if same => (NoteKind::Taken, to.to_owned()),
            Some(("covered", _)) if planned == "nothing" && [VOTERS, BOOTSTRAP].contains(&key) => {
                (NoteKind::LeftOut, "not needed for this kind of quorum ([controller] quorum)".to_owned())
            }
            // Do not show the planned voters: import makes up the ids that it does not know.
            Some(("covered", to)) if key == VOTERS && value.is_empty() => (NoteKind::LeftOut, to.to_owned()),
            Some(("covered", _)) => (NoteKind::LeftOut, format!("kafka-node writes {planned}")),
            Some(("unwise", why)) => {
                self.warn(shown(key, value), why);
                return self.set_nested(role, (key, value), value, me, false);
            }
            _ if self.found.kraft() && key.starts_with("zookeeper.") => {
                (NoteKind::LeftOut, "not used without ZooKeeper".to_owned())
            }
            Some(("left", _)) if !same && self.depends(role, key) => {
                return self.set_nested(role, (key, value), value, me, false);
            }
            // kafka-node also writes the brokers' settings for the controller, so Kafka's default would not apply.
            Some((_, DEFAULT)) if role == Role::Controller && !same && planned != "nothing" => {
                return self.set_nested(role, (key, value), value, me, false);
            }
            Some(("left", why)) => (NoteKind::LeftOut, why.to_owned()),
            _ if same => (NoteKind::LeftOut, "kafka-node writes the same".to_owned()),
            Some((_, why)) => (NoteKind::Dangerous, why.replace("{ours}", planned)),
            _ if key == "4lw.commands.whitelist"
                && !value.split(',').any(|word| ["srvr", "*"].contains(&word.trim())) =>
            {
                let value = format!("{value},srvr");
                self.draft.set_nested(role.as_str(), "properties", key, value.trim_start_matches(','));
                let why = "replaced by the same list plus srvr, which kafka-node needs to query ZooKeeper";
                (NoteKind::LeftOut, why.to_owned())
            }
            _ => return self.set_nested(role, (key, value), value, me, key == "broker.rack" && role == Role::Kafka),
        };
        self.note(kind, &labelled(role, key), labelled(role, &shown(key, value)), why);
    }

    /// Whether another property changes the default of this one.
    fn depends(&self, role: Role, key: &str) -> bool {
        let mut all = DEPENDS.iter().filter(|(name, ..)| *name == key);
        all.any(|(_, other, usual)| !["", *usual].contains(&self.found.property(role, other)))
    }

    /// Writes a property to the configuration with the value `text`: for all nodes, or with `per_node` only for this
    /// node.
    pub fn set_nested(&mut self, role: Role, (key, value): (&str, &str), text: &str, me: &DraftNode, per_node: bool) {
        match self.draft.node.iter_mut().find(|node| per_node && node.name == me.name) {
            Some(node) => {
                node.properties.insert(key.to_owned(), text.to_owned());
                self.note(NoteKind::ByNode, key, shown(key, value), "properties of the [[node]]");
            }
            None => {
                self.draft.set_nested(role.as_str(), "properties", key, text);
                let what = labelled(role, &shown(key, value));
                self.note(NoteKind::Taken, &labelled(role, key), what, format!("[{role}.properties]"));
            }
        }
    }

    /// Refuses the import if a value would change without an explanation. Reports the properties that kafka-node adds.
    fn verify(&mut self, role: Role, file: &Effective, planned: &Effective) {
        let reported = self.keys_of_notes(|kind| !matches!(kind, NoteKind::Taken | NoteKind::ByNode));
        for (key, value) in file {
            let explained = reported.contains(&labelled(role, key));
            if !explained && planned.get(key).is_none_or(|planned| normalized(key, planned) != normalized(key, value)) {
                let now = planned.get(key).map_or("nothing".to_owned(), |planned| shown(key, planned));
                let why = format!(
                    "kafka-node would write {now} instead, because of a bug in import: please report it. Meanwhile, import a copy of the file without this line, and add the property to the configuration by hand"
                );
                self.refuse(shown(key, value), why);
            }
        }
        let noted = self.keys_of_notes(|_| true);
        let is_reported = |key: &String| {
            let may_have_note = role == Role::Controller || INTERNAL_TOPICS.iter().any(|(name, _)| name == key);
            may_have_note && noted.contains(&labelled(role, key))
        };
        let new = planned.iter().filter(|(key, _)| !file.contains_key(*key) && !is_reported(key));
        // These only spell out what the old service has assumed.
        let is_implied = |(key, value): &(&String, &String)| {
            matches!(known(&format!("{role} {key}={value}")), Some(("same" | "covered", _) | (_, DEFAULT)))
                || INTERNAL_TOPICS.iter().any(|(name, default)| name == key && default.to_string() == **value)
                || *key == "listener.security.protocol.map"
        };
        for (key, value) in Vec::from_iter(new.filter(|pair| !is_implied(pair))) {
            let why = "new: kafka-node adds these properties at each start, and kafka-node plan shows the reasons. A line of your own in the configuration takes precedence";
            self.warn(format!("{} ({role})", shown(key, value)), why);
        }
    }
}

/// Marks a controller's property with "(controller)", since brokers have many properties of the same name.
pub(super) fn labelled(role: Role, property: &str) -> String {
    if role == Role::Controller { format!("{property} ({role})") } else { property.to_owned() }
}

/// Whether a service behaves the same with the value `planned`, or without the line: the old value is Kafka's default,
/// or `planned` is another spelling of it.
pub fn is_same(role: Role, key: &str, value: &str, planned: Option<&str>) -> bool {
    let default = known(&format!("{role} {key}={value}")).is_some_and(|(_, why)| why == DEFAULT);
    planned.map_or(default, |planned| normalized(key, planned) == normalized(key, value))
}

/// Looks up what import does with a line, and why. If a controller's line has no entry, the broker's entry applies.
pub fn known(line: &str) -> Option<(&'static str, &'static str)> {
    let as_broker = || known(&format!("{} {}", Role::Kafka, line.strip_prefix("controller ")?));
    let found = KNOWN.lines().find_map(|entry| {
        let (treatment, rest) = entry.split_once(" | ")?;
        let (pattern, why) = rest.split_once(" | ")?;
        let fits = pattern.strip_suffix('*').map_or(pattern == line, |beginning| line.starts_with(beginning));
        fits.then_some((treatment, why))
    });
    found.or_else(as_broker)
}

/// Normalizes a value, so that two spellings with the same meaning are equal.
fn normalized(key: &str, value: &str) -> String {
    let value = value.replace("://:", "://0.0.0.0:");
    let value = if key.starts_with("server.") { value.split(';').next().unwrap_or_default() } else { &value };
    let value = if key == "super.users" { value.trim_end_matches(';') } else { value };
    let slashes = |part: &str| part.split('/').filter(|name| !name.is_empty()).collect::<Vec<_>>().join("/");
    let chroot = value.find('/').filter(|_| key == "zookeeper.connect").unwrap_or(value.len());
    let (value, chroot) = value.split_at(chroot);
    let parts = value.trim_end_matches(":participant").split(',').map(|part| slashes(part.trim()));
    let mut parts: Vec<String> = parts.filter(|part| !part.is_empty()).collect();
    if [VOTERS, BOOTSTRAP, "process.roles", "listener.security.protocol.map"].contains(&key) {
        parts.sort();
    }
    // zookeeper.connect may list this node's own server several times.
    parts.dedup();
    parts.join(",") + "/" + &slashes(chroot)
}
