//! Validates all files together: which node this machine is, which keys contradict each other, and which settings work
//! but are not advisable. `config::read` calls it.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::model::{BrokerId, HeapOption, MyId, NodeName, Role, Roles, Span};

use super::WarningKind;
use super::endpoints::{Endpoint, Server};
use super::file::{ConfigError, Files};
use super::kind::ClusterKind;
use super::valid::{
    CONTROLLERS, Config, Gate, Heap, JavaHome, JvmOption, Node, NodeTable, Property, QuorumKind, Tables,
};
use super::{combined, controller_listeners, controller_properties, ports, properties, security, this_node};

/// The time that the safety check and the broker's stop have in a shutdown of the machine. systemd forces the shutdown
/// after 30 minutes, and the quorum member must stop before that.
pub const SHUTDOWN_LIMIT: Duration = Duration::from_secs(27 * 60);
/// The part of [`SHUTDOWN_LIMIT`] that the safety check must leave to the broker, unless `grace` is shorter.
const BROKER_SHARE: Duration = Duration::from_secs(10 * 60);
/// The longest `runtime_dir` in bytes. It contains the control socket, and the path of a Unix socket has at most 107
/// bytes.
const LONGEST_RUNTIME_DIR: usize = 90;

type Checked = Result<(), ConfigError>;

/// The index of this machine's node: the node called `requested`, else the node with one of `host_names`.
pub(super) fn this_index(
    files: &Files<'_>,
    tables: &Tables,
    requested: Option<&str>,
    host_names: &[String],
) -> Result<usize, ConfigError> {
    this_node::find(files, &nodes(files, tables)?, requested, host_names)
}

/// Validates the merged configuration and returns it for the node with the index `this`.
pub(super) fn validate(files: &Files<'_>, mut tables: Tables, this: usize) -> Result<Config, ConfigError> {
    let nodes = nodes(files, &tables)?;
    let mut config = Config {
        cluster: tables.cluster.name,
        kind: tables.cluster.id.map_or(ClusterKind::ZooKeeper, |id| ClusterKind::Kraft { id }),
        nodes,
        this,
        ensemble: std::mem::take(&mut tables.zookeeper.connect),
        java: tables.java.home.map_or(JavaHome::Auto, JavaHome::Path),
        zookeeper: tables.zookeeper,
        controller: tables.controller,
        kafka: tables.kafka,
        security: tables.security,
        readiness: tables.readiness.level,
        actions: tables.actions,
        watchdog: tables.watchdog,
        disks: tables.disks,
        stop: tables.stop,
        reboot: tables.reboot,
        log: tables.log,
        setup: tables.setup,
        http: tables.http,
        paths: tables.paths,
        secrets: super::Secrets::default(),
        warnings: Vec::new(),
        fingerprint: String::new(),
        bootstrap: Vec::new(),
        origin: super::Origin::default(),
    };
    config.reboot.is_settle_set = !files.line(&["reboot", "settle"]).is_empty();
    ensemble(files, &mut config)?;
    times(files, &config)?;
    properties::each_node(files, &mut config, &tables.node)?;
    replace_placeholders(&mut config);
    combined::validate(files, &mut config)?;
    controller_properties::warn_of_refused_nodes(files, &mut config);
    controller_listeners::validate(files, &config)?;
    security::validate(files, &mut config)?;
    ports::validate(files, &mut config)?;
    environment(files, "zookeeper", &mut config.zookeeper.environment)?;
    environment(files, "controller", &mut config.controller.environment)?;
    environment(files, "kafka", &mut config.kafka.environment)?;
    jvm_options(files, "zookeeper", config.zookeeper.heap, &mut config.zookeeper.jvm_options)?;
    jvm_options(files, "controller", config.controller.heap, &mut config.controller.jvm_options)?;
    jvm_options(files, "kafka", config.kafka.heap, &mut config.kafka.jvm_options)?;
    fill_templates(files, &mut config);
    directories(files, &mut config)?;
    add_warnings(files, &mut config);
    config.warnings.extend(super::secret_files::mistaken_references(&config));
    properties::correct_other_brokers(&mut config, &tables.node);
    config.warnings.sort_by(|a, b| (&a.place, &a.text).cmp(&(&b.place, &b.text)));
    config.warnings.dedup();
    Ok(config)
}

/// Checks the `[[node]]`s: each must be complete, and no two may have the same name, address, or id of a quorum member
/// or broker.
fn nodes(files: &Files<'_>, tables: &Tables) -> Result<Vec<Node>, ConfigError> {
    let (connect, kraft) = (&tables.zookeeper.connect, tables.cluster.id.is_some());
    let is_external = connect.is_external;
    if kraft && (is_external || !connect.chroot.is_empty()) {
        let what = "[cluster] id is only for KRaft clusters, but [zookeeper] connect is set too: remove the one that does not apply to this cluster";
        return Err(files.refuse(&[&["zookeeper", "connect"]], what));
    }
    let of_kraft =
        [("combined", tables.controller.combined), ("quorum", tables.controller.quorum == QuorumKind::Dynamic)];
    if let Some((key, _)) = of_kraft.into_iter().find(|(_, is_set)| *is_set && !kraft) {
        let what = format!("[controller] {key} needs a [cluster] id: for a new cluster, kafka-node setup offers one");
        return Err(files.refuse(&[&["controller", key]], &what));
    }
    let mut taken = BTreeSet::new();
    let mut nodes = Vec::new();
    for (index, node) in tables.node.iter().enumerate() {
        let index = index.to_string();
        let refuse = |key: &str, what: &str| files.refuse(&[&["node", &index, key], &["node", &index]], what);
        let (Some(name), Some(id)) = (&node.name, node.id) else {
            return Err(refuse(
                "",
                "this [[node]] is incomplete: give it a name and an id, such as name = \"kafkanode1\" and id = 1",
            ));
        };
        let roles = roles(node, id, is_external, kraft).map_err(|(key, what)| refuse(key, &what))?;
        let my_id = member_id(id).filter(|_| roles.zookeeper);
        let broker = node.broker_id.unwrap_or(id);
        let is_combined = tables.controller.combined && roles == Roles::COMBINED;
        let controller =
            node.controller_id.unwrap_or(if is_combined { broker } else { CONTROLLERS.saturating_add(id) });
        let address = node.address.as_ref().unwrap_or(name);
        let unique_values = [
            ("nodes", "name", Some(name.to_lowercase())),
            ("nodes", "id", (my_id.is_some() || roles.controller).then(|| id.to_string())),
            (
                "brokers",
                if node.broker_id.is_some() { "broker_id" } else { "id" },
                roles.kafka.then(|| broker.to_string()),
            ),
            ("controllers", "controller_id", roles.controller.then(|| controller.to_string())),
            // All nodes use the same ports, so they need different addresses.
            ("nodes", "address", Some(address.to_lowercase())),
        ];
        for (whose, key, value) in unique_values {
            let Some(value) = value else { continue };
            let word = key.rsplit('_').next().unwrap_or(key);
            let what = format!("two {whose} have the {word} {value}, expected a different {word} for each");
            if !taken.insert((whose, word, value)) {
                return Err(refuse(key, &what));
            }
        }
        nodes.push(Node {
            name: NodeName::new(name),
            address: address.clone(),
            roles,
            id: if roles.member() { id } else { broker },
            my_id: MyId(my_id.unwrap_or(0)),
            controller,
            votes: roles.member() && !node.observer,
            leaves: node.leaves,
            broker: BrokerId(broker),
            listeners: Vec::new(),
            properties: Vec::new(),
            member_properties: Vec::new(),
            own_keys: node.own_keys(),
        });
    }
    let is_controllers = |id: i32| nodes.iter().any(|node| node.roles.controller && node.controller == id);
    let is_apart = |node: &Node| node.roles.kafka && !(tables.controller.combined && node.is_combined());
    if let Some(index) = nodes.iter().position(|node| is_apart(node) && is_controllers(node.broker.0)) {
        let node = &nodes[index];
        let what = format!(
            "the broker of {} and a controller both have the id {} (controller_id is {CONTROLLERS} plus id by default): set broker_id or controller_id in a [[node]], so that each broker and each controller has an id of its own; for one JVM with both roles, set [controller] combined = true",
            node.name, node.broker
        );
        return Err(files.refuse(&[&["node", &index.to_string()]], &what));
    }
    if nodes.is_empty() {
        let read: Vec<&str> = files.0.iter().map(|file| file.name).collect();
        let example = "expected one for each machine of the cluster, with keys such as name = \"kafkanode1\" and id = 1\n  \
             = help: for a new cluster: kafka-node init HOST...; for a Kafka that runs here: kafka-node import";
        return Err(ConfigError::new(&format!("no [[node]] in {}, {example}", read.join(", "))));
    }
    check_leaving(files, &nodes)?;
    Ok(nodes)
}

fn check_leaving(files: &Files<'_>, nodes: &[Node]) -> Checked {
    let refuse_all = |who: &str, is_one: fn(&Node) -> bool| match nodes.iter().rposition(is_one) {
        Some(last) if nodes.iter().all(|node| node.leaves || !is_one(node)) => {
            let what = format!("all {who} leave the cluster: remove leaves from a [[node]], or add a node that stays");
            Err(files.refuse(&[&["node", &last.to_string(), "leaves"]], &what))
        }
        Some(_) | None => Ok(()),
    };
    refuse_all("brokers", |node| node.roles.kafka)?;
    refuse_all("quorum members (ZooKeeper servers or controllers)", |node| node.votes)
}

/// The roles of a node, if its keys agree; else the key that is wrong, and why. `is_external` means an external
/// ZooKeeper ensemble; `kraft` means controllers instead of ZooKeeper.
fn roles(node: &NodeTable, id: i32, is_external: bool, kraft: bool) -> Result<Roles, (&'static str, String)> {
    let refuse = |key, what: &str| Err((key, what.to_owned()));
    let has = |role| node.roles.contains(&role);
    let roles = match node.roles.is_empty() {
        true => Roles { zookeeper: !is_external && !kraft, controller: kraft, kafka: true },
        false => Roles { zookeeper: has(Role::ZooKeeper), controller: has(Role::Controller), kafka: has(Role::Kafka) },
    };
    if !node.roles.is_empty() && roles.iter().count() != node.roles.len() {
        return refuse("roles", "a role occurs twice, expected each role once");
    }
    if roles.controller && !kraft {
        let what = "the role \"controller\" is only for KRaft clusters: with ZooKeeper, remove the role; for a new KRaft cluster, set [cluster] id (kafka-node setup offers one)";
        return refuse("roles", what);
    }
    if roles.zookeeper && kraft {
        let what = "a KRaft cluster, which has a [cluster] id, does not use ZooKeeper: write the role \"controller\" instead of \"zookeeper\"";
        return refuse("roles", what);
    }
    if roles.zookeeper && is_external {
        let what = "[zookeeper] connect names an external ensemble, but this node has the role \"zookeeper\": remove the role, or remove the servers from [zookeeper] connect";
        return refuse("roles", what);
    }
    if roles.zookeeper && member_id(id).is_none() {
        let what = format!(
            "{id} cannot be the myid of a ZooKeeper server: use an id between 1 and 255; if the broker must keep its id, also set broker_id = {id}"
        );
        return refuse("id", &what);
    }
    if node.observer && !roles.zookeeper {
        return refuse(
            "observer",
            "only a ZooKeeper server can be an observer: add the role \"zookeeper\", or remove this key",
        );
    }
    let of_broker = [("broker_id", node.broker_id.is_some()), ("properties", !node.properties.is_empty())];
    match of_broker.into_iter().find(|(_, is_set)| *is_set && !roles.kafka) {
        Some((key, _)) => refuse(
            key,
            &format!(
                "{key} is only for brokers, but this node has no broker: add the role \"kafka\", or remove this key"
            ),
        ),
        None => Ok(roles),
    }
}

/// The id as ZooKeeper's `myid`; `None` if it is out of range.
fn member_id(id: i32) -> Option<u8> {
    u8::try_from(id).ok().filter(|id| *id > 0)
}

/// Sets the servers of the ensemble to the ZooKeeper servers or controllers among the nodes, except for an external
/// ensemble.
fn ensemble(files: &Files<'_>, config: &mut Config) -> Checked {
    if config.ensemble.is_external {
        return Ok(());
    }
    let quorum = config.quorum();
    let port = if quorum == Role::Controller { config.controller.port } else { config.zookeeper_network_port() };
    let server = |node: &Node| Server {
        name: node.name.clone(),
        at: Endpoint { host: node.address.clone(), port },
        votes: node.votes,
    };
    config.ensemble.servers = config.nodes_with(quorum).map(server).collect();
    let what = match config.ensemble.servers.iter().any(|server| server.votes) {
        true => return Ok(()),
        false if quorum == Role::Controller => {
            "no node has the role \"controller\", without which brokers cannot work: give this role to one, three or five nodes"
        }
        false if config.ensemble.servers.is_empty() => {
            "no node has the role \"zookeeper\", without which brokers cannot work: give this role to one, three or five nodes, or name an external \
             ensemble in [zookeeper] connect"
        }
        false => {
            "every ZooKeeper server is an observer: remove observer = true from one, three or five [[node]]s, so that their servers vote"
        }
    };
    Err(files.refuse(&[&["node", "0", "roles"], &["node", "0"]], what))
}

/// A key for messages, such as `[kafka] port`.
pub(super) fn key_text([table, key]: &[&str; 2]) -> String {
    format!("[{table}] {key}")
}

fn times(files: &Files<'_>, config: &Config) -> Checked {
    let watchdog = config.watchdog;
    let times = [
        ("probe_interval", watchdog.probe_interval),
        ("hang_after", watchdog.hang_after),
        ("slow_after", watchdog.slow_after),
    ];
    for pair in times.windows(2) {
        if let [(short, less), (long, more)] = pair
            && more < less
        {
            let what = format!(
                "[watchdog] {long} ({:.1}) must not be shorter than {short} ({:.1}): increase {long} or decrease {short}",
                Span(*more),
                Span(*less)
            );
            return Err(files.refuse(&[&["watchdog", long], &["watchdog", short]], &what));
        }
    }
    let stop = config.stop;
    let most = SHUTDOWN_LIMIT.saturating_sub(stop.grace.min(BROKER_SHARE));
    if stop.gate != Gate::Never && stop.gate_limit > most {
        let what = format!(
            "[stop] gate_limit ({}) leaves the broker too little time to stop, because systemd forces a reboot after 30m: \
             lower it to {} or less",
            Span(stop.gate_limit),
            Span(most)
        );
        return Err(files.refuse(&[&["stop", "gate_limit"], &["stop", "grace"]], &what));
    }
    Ok(())
}

/// Variables from which the JVM reads additional options, so that they would bypass `jvm_options`.
const OPTION_VARIABLES: [&str; 3] = ["JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"];

/// The options that name the configuration of log4j 1, and of log4j 2 in both spellings.
pub const LOG4J_OPTIONS: [&str; 3] =
    ["-Dlog4j.configuration=", "-Dlog4j2.configurationFile=", "-Dlog4j.configurationFile="];

/// Variables that only the start scripts of Kafka and ZooKeeper read, and the key that replaces them.
const OF_SCRIPTS: [(&str, &str); 4] = [
    ("heap", "KAFKA_HEAP_OPTS ZK_SERVER_HEAP"),
    ("class_path", "CLASSPATH"),
    ("log4j", "KAFKA_LOG4J_OPTS"),
    (
        "jvm_options",
        "EXTRA_ARGS JAVA_OPTS JMX_PORT JVMFLAGS KAFKA_GC_LOG_OPTS KAFKA_JMX_OPTS KAFKA_JVM_PERFORMANCE_OPTS KAFKA_OPTS SERVER_JVMFLAGS",
    ),
];

fn environment(files: &Files<'_>, service: &str, variables: &mut [Property]) -> Checked {
    for Property { key, place, .. } in variables {
        let path = [service, "environment", key];
        if OPTION_VARIABLES.contains(&key.as_str()) {
            let what = format!("the variable {key} is not allowed: move its options to [{service}] jvm_options");
            return Err(files.refuse(&[&path], &what));
        }
        *place = files.line(&path);
    }
    Ok(())
}

/// With these options Java runs another program, prints something and exits, or ignores SIGTERM.
const REFUSED: &str = "-cp -classpath --class-path -jar -m --module -p --module-path -version --version -fullversion --full-version -h -? \
                       -help --help -X --help-extra --list-modules --dry-run --validate-modules -d --describe-module -Xrs \
                       -XX:+ReduceSignalUsage";

/// Checks that each text is one option, and that no option takes control of the JVM away from kafka-node. Whether this
/// Java accepts the option is tested before the first start, by running it.
fn jvm_options(files: &Files<'_>, service: &str, heap: Heap, options: &mut [JvmOption]) -> Checked {
    for (index, option) in options.iter_mut().enumerate() {
        let path = [service, "jvm_options", &index.to_string()];
        let text = option.text.as_str();
        let first = text.split(['=', ' ']).next().unwrap_or(text);
        let what = if !text.starts_with('-') || text.contains(char::is_control) || text.contains(" -") {
            "this is not a single JVM option: write one option in each string, such as \"-XX:+AlwaysPreTouch\" or \"-Dname=value\""
                .to_owned()
        } else if REFUSED.split(' ').any(|option| option == first) {
            let names_jars = matches!(first, "-cp" | "-classpath" | "--class-path" | "-jar");
            let hint = if names_jars { "; to add jars, set class_path" } else { "" };
            format!(
                "the JVM option {first} is not allowed: remove it, because it can prevent the start or the clean shutdown of the service{hint}"
            )
        } else if heap != Heap::Auto && HeapOption::of(text).is_some() {
            format!("the JVM option {first} and [{service}] heap both set the heap: remove one of them")
        } else {
            option.place.push_str(&files.line(&path));
            continue;
        };
        return Err(files.refuse(&[&path], &what));
    }
    Ok(())
}

/// Replaces the placeholders in each option that is written as `{ template = ".." }`. A plain string stays as it is,
/// because released configurations may contain braces that are meant for the JVM.
fn fill_templates(files: &Files<'_>, config: &mut Config) {
    let node = config.this_node().clone();
    for (table, id, options) in [
        ("zookeeper", node.my_id.to_string(), &mut config.zookeeper.jvm_options),
        ("controller", node.controller.to_string(), &mut config.controller.jvm_options),
        ("kafka", node.broker.to_string(), &mut config.kafka.jvm_options),
    ] {
        for (index, option) in options.iter_mut().enumerate() {
            let path = [table, "jvm_options", &index.to_string()];
            let filled = properties::filled(&option.text, &node, &id);
            if files.is_table(&path) {
                option.text = filled;
            } else if filled != option.text {
                let text = "the JVM gets this option as it is written: to replace {name}, {address} and {id}, write { template = \"..\" } instead of the string";
                config.warnings.push(files.warning(&[&path], text.to_owned()));
            }
        }
    }
}

/// Replaces `{node}` with the node's name, and removes duplicate and trailing slashes.
fn replace_placeholders(config: &mut Config) {
    let name = config.this_node().name.to_string();
    for path in config.own_paths() {
        *path = Path::new(&path.to_string_lossy().replace("{node}", &name)).components().collect::<PathBuf>();
    }
    let address = config.this_node().address.to_string();
    config.http.listen = config.http.listen.replace("{node}", &name).replace("{address}", &address);
}

/// Checks that no data directory contains another one, or is in a directory that may be emptied.
fn directories(files: &Files<'_>, config: &mut Config) -> Checked {
    let (paths, kafka) = (&config.paths, &config.kafka);
    let mut data = vec![match config.quorum() {
        Role::Controller => (["controller", "data_dir"], &config.controller.data_dir),
        Role::ZooKeeper | Role::Kafka => (["zookeeper", "data_dir"], &config.zookeeper.data_dir),
    }];
    data.retain(|_| !config.this_node().is_combined());
    data.extend(kafka.log_dirs.iter().map(|dir| (["kafka", "log_dirs"], dir)));
    for (index, (key, dir)) in data.iter().enumerate() {
        let nested = |(_, other): &&([&str; 2], &PathBuf)| dir.starts_with(other) || other.starts_with(dir);
        if let Some((first, other)) = data.iter().take(index).find(nested) {
            let what = format!(
                "the data directories {} and {} are the same, or one contains the other: use separate directories such as \
                 \"/data/zookeeper\" and \"/data/kafka\"",
                other.display(),
                dir.display()
            );
            return Err(files.refuse(&[key, first], &what));
        }
        for (holder_key, holder) in
            [(["paths", "runtime_dir"], &paths.runtime_dir), (["paths", "cache_dir"], &paths.cache_dir)]
        {
            if dir.starts_with(holder) {
                let (data, holder) = (key_text(key), key_text(&holder_key));
                let text = format!(
                    "the data directory {} ({data}) is inside {holder}, whose files may be deleted at any time: choose another directory",
                    dir.display()
                );
                config.warnings.push(files.warning(&[key, &holder_key], text));
            }
        }
    }
    let length = paths.runtime_dir.as_os_str().len();
    if length > LONGEST_RUNTIME_DIR {
        let what = format!(
            "the path in [paths] runtime_dir has {length} bytes, expected {LONGEST_RUNTIME_DIR} at most: choose a shorter path, because the path of the Unix socket in this directory has a length limit"
        );
        return Err(files.refuse(&[&["paths", "runtime_dir"]], &what));
    }
    Ok(())
}

/// Adds warnings about settings that work but are not advisable.
fn add_warnings(files: &Files<'_>, config: &mut Config) {
    let uses_zookeeper = config.uses_zookeeper();
    let mut warn = |kind, paths: &[&[&str]], text| config.warnings.push(files.warning(paths, text).of_kind(kind));
    let members = config.nodes.iter().filter(|node| node.votes && !node.leaves).count();
    if members == 1 {
        let text = "the quorum has only one member (ZooKeeper server or controller): the cluster does not work while that member is down; use three members to survive the loss of one";
        warn(WarningKind::Other, &[], text.to_owned());
    } else if members > 0 && members.is_multiple_of(2) {
        let text = format!(
            "the quorum has {members} members (ZooKeeper servers or controllers), an even number: it survives the loss of {} of them, the same as a quorum of {}; use an odd number",
            members / 2 - 1,
            members - 1
        );
        warn(WarningKind::Other, &[], text);
    }
    let places: Vec<_> =
        config.nodes.iter().filter_map(|node| Some((&node.name, &node.client_listener()?.advertised))).collect();
    for (at, (name, place)) in places.iter().enumerate() {
        if let Some((first, _)) = places.iter().take(at).find(|(_, other)| other == place) {
            let text = format!(
                "according to this configuration, the brokers of {first} and {name} both advertise {place}: remove [kafka] advertised, or write {{name}} or {{address}} instead of the host in advertised.listeners, or set either for each [[node]]"
            );
            warn(
                WarningKind::SharedAddress((*place).clone()),
                &[&["kafka", "properties", "advertised.listeners"], &["kafka", "advertised"]],
                text,
            );
        }
    }
    match config.nodes.iter().filter(|node| node.roles.has(Role::Kafka) && !node.leaves).count() {
        0 if uses_zookeeper => {
            warn(WarningKind::Other, &[], "no node has the role \"kafka\": this cluster has ZooKeeper servers but no broker; unless this is intended, add the role to a [[node]]".to_owned());
        }
        0 => warn(WarningKind::Other, &[], "no node has the role \"kafka\": this cluster has controllers but no broker; unless this is intended, add the role to a [[node]]".to_owned()),
        1 => warn(WarningKind::Other, &[], "the cluster has only one broker: partitions have no second replica; add brokers if the data must survive the loss of a node".to_owned()),
        _ => {}
    }
    for (table, options, variables) in [
        ("zookeeper", &config.zookeeper.jvm_options, &config.zookeeper.environment),
        ("controller", &config.controller.jvm_options, &config.controller.environment),
        ("kafka", &config.kafka.jvm_options, &config.kafka.environment),
    ] {
        for (key, names) in OF_SCRIPTS {
            for name in names.split(' ').filter(|name| variables.iter().any(|variable| variable.key == *name)) {
                let owner = if (table, key) == ("controller", "class_path") { "kafka" } else { table };
                let text = format!("{name} has no effect, because no start script runs: set [{owner}] {key} instead");
                warn(WarningKind::Ineffective, &[&[table, "environment", name]], text);
            }
        }
        // kafka-node sets these properties after the operator's options.
        let is_set = |option: &&JvmOption| LOG4J_OPTIONS.iter().any(|prefix| option.text.starts_with(prefix));
        if let Some(option) = options.iter().find(is_set) {
            let text =
                format!("{} has no effect: set [{table}] log4j to the path of your log4j file instead", option.text);
            warn(WarningKind::Ineffective, &[&[table, "jvm_options"]], text);
        }
    }
    let listen = &config.http.listen;
    let local = ["127.", "localhost:", "[::1]:", "unix:"].iter().any(|prefix| listen.starts_with(prefix));
    if !(listen.is_empty() || local || config.http.expose) {
        let text = format!(
            "other machines can read the status page at [http] listen {listen} without a password: if this is intended, set [http] expose = true; otherwise listen on 127.0.0.1"
        );
        warn(WarningKind::Other, &[&["http", "listen"]], text);
    }
}
