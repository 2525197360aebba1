//! Security settings that Kafka's own validation accepts, but with which replication stops, no leader is elected, a
//! JVM does not start, or the cluster stays open. `preflight::security` decides which of them are proven.
//!
//! Absent on purpose: authorizers that are not Kafka's own. They may ignore `super.users`.
//!
//! Effects: through `principal`, which reads key stores and JAAS files.

use crate::checks::{Finding, Weight};
use crate::config::{Config, ControllerListener, pairs};
use crate::model::Role;
use crate::plan::Plan;

use super::principal::{ANONYMOUS, JvmSettings, Loaded, Peers};
use super::reverse_name;

pub(crate) const AUTHORIZER: &str = "authorizer.class.name";
const OF_KRAFT: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const OF_ZOOKEEPER: [&str; 2] = ["kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer"];
/// Parts of JVM options with which ZooKeeper's client may get a login that kafka-node does not see.
const OTHER_LOGINS: [&str; 5] = ["zookeeper.sasl.", "zookeeper.ssl.", "java.security.properties", "VMOptionsFile", "@"];

pub(crate) struct Mistake {
    /// At most a warning. Its role is that of the JVM that has the setting.
    pub finding: Finding,
    pub doubt: Doubt,
}

/// Why a cluster may work as intended with a mistake.
pub(crate) enum Doubt {
    None,
    /// An existing cluster may have what these settings do not show, such as a leader that was elected earlier.
    History,
    /// An ACL may give this principal ClusterAction.
    Acl(String),
    /// The cluster may be on its way from open to secured.
    Securing,
    /// It works for now, or too little is known.
    Always,
}

/// The mistakes in the `settings` of this node's broker and controller. Blocks.
pub(crate) fn find(config: &Config, settings: impl Fn(Role) -> Option<JvmSettings>) -> Vec<Mistake> {
    let (broker, controller) = (settings(Role::Kafka), settings(Role::Controller));
    let has_several = |role| config.with_controllers().unwrap_or(config).nodes_with(role).count() > 1;
    let mut found = Vec::new();
    let mut add = |role, mistake: Option<Mistake>| {
        found.extend(mistake.map(|it| Mistake { finding: Finding { role: Some(role), ..it.finding }, ..it }));
    };
    if let Some(broker) = &broker {
        // With ZooKeeper even a single broker sends itself the controller's requests.
        let is_needed = has_several(Role::Kafka) || broker.get("process.roles").is_none();
        add(Role::Kafka, denied(broker, Peers::Brokers, broker, |user| denied_broker(user, broker, is_needed)));
        add(Role::Kafka, wrong_authorizer(broker));
        add(Role::Kafka, acl_without_login(config, broker));
        add(Role::Kafka, open_listeners(broker));
    }
    if let Some(server) = &controller {
        let voter = has_several(Role::Controller).then(|| denied(server, Peers::Controllers, server, denied_voter));
        let broker = || denied(broker.as_ref()?, Peers::Controllers, server, |user| unregistered(user, server));
        add(Role::Controller, voter.flatten().or_else(broker));
        add(Role::Controller, wrong_authorizer(server));
    }
    found
}

/// Whether the controllers would deny the `broker` of a node that has none. Blocks.
pub(crate) fn at_other_controllers(config: &Config, broker: &JvmSettings) -> Option<Mistake> {
    let config = config.with_controllers().filter(|it| !it.this_node().roles.controller)?;
    let found = config.nodes_with(Role::Controller).filter(|node| !node.leaves).find_map(|node| {
        let server = JvmSettings::new(&pairs(&node.member_properties), None);
        denied(broker, Peers::Controllers, &server, |user| unregistered(user, &server))
    })?;
    // Otherwise their list may be in a file that only their machines have.
    let is_known = has_own_authorizer(broker) && config.controller.properties.iter().any(|it| it.key == "super.users");
    let doubt = if is_known { found.doubt } else { Doubt::Always };
    Some(Mistake { finding: Finding { role: Some(Role::Kafka), ..found.finding }, doubt })
}

/// What fails only while some nodes run with the `old` settings and others with the `new` ones. This node's JVMs stand
/// for those of the others. Blocks.
pub(crate) fn during_roll(
    config: &Config,
    old: impl Fn(Role) -> Option<JvmSettings>,
    new: impl Fn(Role) -> Option<JvmSettings>,
) -> Vec<Mistake> {
    let judge = |(from, peers, to)| {
        config.with_controllers().unwrap_or(config).nodes_with(from).nth(1)?;
        let (clients, servers) = ([old(from)?, new(from)?], [old(to)?, new(to)?]);
        let untrusted = (clients[0].distrusts(peers, &servers[1]) == Some(true)).then(|| new_authority(config));
        let found = untrusted.or_else(|| rejected_across(config, &clients, peers, &servers));
        let found = found.or_else(|| denied_across(&clients, peers, &servers))?;
        Some(Mistake { finding: Finding { role: Some(to), ..found.finding }, ..found })
    };
    let connections = [
        (Role::Kafka, Peers::Brokers, Role::Kafka),
        (Role::Kafka, Peers::Controllers, Role::Controller),
        (Role::Controller, Peers::Controllers, Role::Controller),
    ];
    let mut found: Vec<Mistake> = connections.into_iter().filter_map(judge).collect();
    found.dedup_by(|one, other| one.finding == other.finding);
    found
}

pub(crate) fn new_authority(config: &Config) -> Mistake {
    let text = "the certificate is from a CA that this node did not trust at its start: after a restart the other nodes would reject it";
    let remedy = "go back to a certificate of the old CA (authority/former has the key stores, or that CA's key), \
                  and run kafka-node roll restart with the new trust store first; or stop all nodes, and start them";
    // An operator who manages the stores may have reloaded them with `kafka-configs.sh`.
    let doubt = if config.security.enabled { Doubt::None } else { Doubt::Always };
    mistake("authority-not-loaded", text.to_owned(), remedy.to_owned(), doubt)
}

fn rejected_across(
    config: &Config,
    clients: &[JvmSettings; 2],
    peers: Peers,
    servers: &[JvmSettings; 2],
) -> Option<Mistake> {
    let rejected = |(client, server): (&JvmSettings, &JvmSettings)| {
        client.listener_to(peers).filter(|it| server.listeners().contains(it))?;
        client.rejected_at(peers, server)
    };
    // The repair of a login that fails already must not be refused. One that fails afterwards too is of an unknown kind.
    if clients.iter().zip(servers).any(|pair| rejected(pair).is_some()) {
        return None;
    }
    let user = clients.iter().zip(servers.iter().rev()).find_map(rejected)?;
    let text = format!("the password of {user} changes, so restarted nodes and the others would reject each other");
    let remedy = match config.security.enabled {
        true => "run kafka-node cert passwords, whose passwords kafka-node apply can bring in, and copy the bundles",
        false => "first add a second user, then log in with that one, then remove the first; or stop all nodes",
    };
    Some(mistake("login-rejected", text, remedy.to_owned(), Doubt::None))
}

/// Whether a bundle has other logins for ZooKeeper than a JVM has `loaded`. Its znodes belong to one user, who has one
/// password. Blocks.
pub(crate) fn new_zookeeper_passwords(plan: &Plan, loaded: &[(Role, Loaded)]) -> Option<Mistake> {
    let config = &plan.config;
    if !config.security.covers_zookeeper || config.nodes.len() == 1 {
        return None;
    }
    let differs = |(role, loaded): &&(Role, Loaded)| {
        loaded.jaas_digest.as_ref().zip(Loaded::read(plan, *role).jaas_digest).is_some_and(|(old, new)| *old != new)
    };
    let (role, _) = loaded.iter().find(differs)?;
    let text = "ZooKeeper's passwords have changed, and it cannot accept old and new ones: a restarted node would be \
                locked out";
    let remedy = "kafka-node stop --cluster --because TEXT, copy the bundles to all nodes, and start them";
    let Mistake { finding, doubt } = mistake("login-rejected", text.to_owned(), remedy.to_owned(), Doubt::None);
    Some(Mistake { finding: Finding { role: Some(*role), ..finding }, doubt })
}

/// Whether this release would check the `broker`'s certificate for a name that it lacks. Blocks.
pub(crate) fn without_reverse_name(config: &Config, broker: Option<JvmSettings>) -> Option<Mistake> {
    let node = config.this_node();
    let listener = node.listeners.iter().find(|it| it.between_brokers && it.protocol == "SASL_SSL")?;
    let name = reverse_name::checked_instead(config, &listener.advertised.host)?;
    broker?.lacks_name(&name).filter(|lacks| *lacks)?;
    let text = reverse_name::problem(node, &listener.advertised.host, &name);
    let Mistake { finding, doubt } = mistake("certificate-name", text, String::new(), Doubt::History);
    Some(Mistake { finding: Finding { role: Some(Role::Kafka), ..finding }, doubt })
}

fn denied_across(clients: &[JvmSettings; 2], peers: Peers, servers: &[JvmSettings; 2]) -> Option<Mistake> {
    let stranger = |(client, server): (&JvmSettings, &JvmSettings)| {
        // A listener that only one side has is for `check_rolling`: `apply` also rehearses phases that never meet.
        client.listener_to(peers).filter(|it| has_own_authorizer(server) && server.listeners().contains(it))?;
        let user = client.principal(peers, server).ok().filter(|user| !server.is_super_user(user))?;
        Some((condition(&user, server), user))
    };
    // `find` reports that, and its repair must not be refused.
    if clients.iter().zip(servers).any(|pair| stranger(pair).is_some()) {
        return None;
    }
    let ((when, doubt), user) = clients.iter().zip(servers.iter().rev()).find_map(stranger)?;
    let text = format!("during a rolling restart some nodes connect as {user}, and the others deny that user {when}");
    let remedy =
        "first apply super.users with the old and the new principal, then change the login, then remove the old one";
    Some(mistake("denied-during-roll", text, remedy.to_owned(), doubt))
}

fn mistake(code: &'static str, text: String, remedy: String, doubt: Doubt) -> Mistake {
    Mistake { finding: Finding::new(Weight::Warn, code, text, remedy), doubt }
}

fn has_own_authorizer(jvm: &JvmSettings) -> bool {
    jvm.get(AUTHORIZER).is_some_and(|class| class == OF_KRAFT || OF_ZOOKEEPER.contains(&class))
}

fn is_on(jvm: &JvmSettings, key: &str) -> bool {
    jvm.get(key).is_some_and(|value| value.eq_ignore_ascii_case("true"))
}

/// The `harm` if `client` is no super user at `server`.
fn denied(client: &JvmSettings, peers: Peers, server: &JvmSettings, harm: impl Fn(&str) -> Mistake) -> Option<Mistake> {
    let listener = client.listener_to(peers).filter(|_| has_own_authorizer(server))?;
    match server.on(&listener).get("super.users").and_then(|_| client.principal(peers, server)) {
        Ok(user) => (!server.is_super_user(&user)).then(|| harm(&user)),
        Err(why) => {
            let text = format!("cannot determine whether this node is a super user on {listener}: {why}");
            Some(Mistake { finding: Finding::new(Weight::Note, "not-known", text, ""), doubt: Doubt::Always })
        }
    }
}

fn remedy(user: &str) -> String {
    match user {
        ANONYMOUS => format!("use a listener with SASL or client certificates; until then add {user} to super.users"),
        _ => format!("add {user} to super.users on all nodes"),
    }
}

/// When `server` denies the requests of a broker that is no super user.
fn condition(user: &str, server: &JvmSettings) -> (&'static str, Doubt) {
    match is_on(server, "allow.everyone.if.no.acl.found") {
        true => ("once the cluster has an ACL, unless one allows it ClusterAction", Doubt::Always),
        false => ("unless an ACL allows it ClusterAction", Doubt::Acl(user.to_owned())),
    }
}

fn denied_broker(user: &str, broker: &JvmSettings, is_needed: bool) -> Mistake {
    let (when, doubt) = condition(user, broker);
    let (harm, doubt) = if is_needed { ("replication stops", doubt) } else { ("transactions fail", Doubt::Always) };
    let text = format!("brokers connect to each other as {user}, which is not in super.users: {harm} {when}");
    mistake("brokers-denied", text, remedy(user), doubt)
}

fn unregistered(user: &str, controller: &JvmSettings) -> Mistake {
    let (when, doubt) = condition(user, controller);
    let text = format!(
        "the broker connects to the controllers as {user}, which is not in their super.users: it cannot register {when}"
    );
    mistake("brokers-denied", text, remedy(user), doubt)
}

/// Until a leader has committed the ACLs, only super users may vote (`StandardAuthorizerData.authorize`).
fn denied_voter(user: &str) -> Mistake {
    let text = format!(
        "controllers connect to each other as {user}, which is not in their super.users: after a start they cannot elect a leader"
    );
    mistake("controllers-denied", text, remedy(user), Doubt::History)
}

fn wrong_authorizer(jvm: &JvmSettings) -> Option<Mistake> {
    let class = jvm.get("process.roles").and(jvm.get(AUTHORIZER)).filter(|class| OF_ZOOKEEPER.contains(class))?;
    let has_zookeeper = jvm.get("zookeeper.connect").or(jvm.get("authorizer.zookeeper.url")).is_some();
    let (harm, doubt) = match has_zookeeper {
        true => ("the controllers do not store its ACLs", Doubt::Always),
        false => ("Kafka cannot start", Doubt::None),
    };
    let text = format!("{class} needs ZooKeeper, but this cluster uses KRaft: {harm}");
    Some(mistake("authorizer-needs-zookeeper", text, format!("set {AUTHORIZER} to {OF_KRAFT}"), doubt))
}

/// The rule of `KafkaZkClient.createZkClient`.
fn acl_without_login(config: &Config, broker: &JvmSettings) -> Option<Mistake> {
    let has_certificate =
        is_on(broker, "zookeeper.ssl.client.enable") && broker.get("zookeeper.ssl.keystore.location").is_some();
    if !is_on(broker, "zookeeper.set.acl") || broker.get("process.roles").is_some() || has_certificate {
        return None;
    }
    let has_option = |part: &str| config.kafka.jvm_options.iter().any(|option| option.text.contains(part));
    // `cluster::preconditions::logins` reports a file that is missing or invalid.
    let has_login = match &broker.jaas_file {
        Some(_) => broker.has_zookeeper_login()?,
        None => has_option("java.security.auth.login.config"),
    };
    let has_more = config.kafka.environment.iter().any(|it| it.key.ends_with("_OPTIONS"));
    let doubt = if has_more || OTHER_LOGINS.into_iter().any(has_option) { Doubt::Always } else { Doubt::History };
    let text =
        "zookeeper.set.acl is true, but kafka-node finds no login for ZooKeeper: without one the broker cannot start";
    let remedy = "add -Djava.security.auth.login.config=FILE with a section Client to [kafka] jvm_options; or remove zookeeper.set.acl";
    (!has_login).then(|| mistake("zookeeper-acl-login", text.to_owned(), remedy.to_owned(), doubt))
}

/// An `SSL` listener looks secured, unlike a `PLAINTEXT` one.
fn open_listeners(broker: &JvmSettings) -> Option<Mistake> {
    if !has_own_authorizer(broker) || !broker.is_super_user(ANONYMOUS) {
        return None;
    }
    let is_open = |it: &ControllerListener| {
        let is_optional = broker.on(it).get("ssl.client.auth") == Ok(Some("requested")) && !it.has_sasl();
        broker.is_anonymous(it).is_ok_and(|is_anonymous| is_anonymous || is_optional)
    };
    let open: Vec<_> = broker.listeners().into_iter().filter(is_open).collect();
    open.iter().find(|listener| listener.has_tls())?;
    let is_used =
        |peers| broker.listener_to(peers).is_some_and(|it| open.contains(&it) && broker.is_anonymous(&it) == Ok(true));
    let is_needed =
        !open.iter().all(ControllerListener::has_tls) || is_used(Peers::Brokers) || is_used(Peers::Controllers);
    let names = open.iter().map(|listener| listener.name.as_str()).collect::<Vec<_>>().join(" and ");
    let text =
        format!("{ANONYMOUS} is in super.users, so a client without a certificate may do everything through {names}");
    let remedy = format!(
        "remove {ANONYMOUS} from super.users once all nodes and clients log in; or set ssl.client.auth to required"
    );
    Some(mistake("anonymous-super-user", text, remedy, if is_needed { Doubt::Always } else { Doubt::Securing }))
}
