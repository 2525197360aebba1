//! Checks before a migration that this node's controller will be admitted by ZooKeeper and the brokers, and will admit
//! the nodes, but nobody whom the cluster refuses today.
//!
//! Effects: through `security` and `machine`, which read the configuration, JAAS files, key stores and the host.

use crate::cluster::preconditions::key_stores::controller_store_problem;
use crate::config::{Config, Node, pairs, why_unread};
use crate::machine::host::{HostRoot, facts};
use crate::machine::node_config::load_in_phase;
use crate::model::{Migration, MigrationPhase, Role};
use crate::plan::{self, HostFacts, Plan};
use crate::security::access::Settings;
use crate::security::file::read_file;
use crate::security::jaas::JaasFile;
use crate::security::principal::{JvmSettings, Peers};
use crate::security::providers::resolved;
use crate::upgrade::kraft::secured;
use crate::upgrade::stages::release_check::QuorumAccess;

/// The configuration after the migration, and what the other nodes must agree with; or what the operator must change.
pub type Examined = Result<(Config, Option<QuorumAccess>), Vec<String>>;

/// Fails if the files were edited since the upgrade began, so that this node must not `enter` its next phase. Blocks.
pub(crate) fn check_step(running: &Config, enter: &Migration) -> Result<(), String> {
    if !secured::is_before_controllers(running) || !secured::is_secured(running) {
        return Ok(());
    }
    let config = load_in_phase(&running.origin.source()).map_err(|error| error.one_line().to_owned())?;
    let (after, access) = examine(&config, &enter.cluster).map_err(|problems| problems.join("; "))?;
    let Some(mut access) = access else { return Ok(()) };
    if enter.phase == MigrationPhase::Copying {
        // The broker does not restart in this step, so it keeps the login that it was started with.
        let broker = JvmSettings::new(&pairs(&running.this_node().properties), JaasFile::of(running, Role::Kafka));
        let server = own_or_first_controller(&after).map(|it| JvmSettings::new(&pairs(&it.member_properties), None));
        access.principals.extend(server.and_then(|server| broker.principal(Peers::Controllers, &server).ok()));
    }
    access.denies(&access.principals).map_or(Ok(()), Err)
}

/// Blocks.
pub(crate) fn examine(config: &Config, cluster: &str) -> Examined {
    examine_with(config, cluster, facts(config, &HostRoot::machine()).map_err(|refusal| vec![refusal.to_string()])?)
}

/// For a machine with these `facts`. Blocks.
pub fn examine_with(config: &Config, cluster: &str, facts: HostFacts) -> Examined {
    let none = |problems: Vec<String>| if problems.is_empty() { Ok(()) } else { Err(problems) };
    let in_phase = |phase| {
        config.origin.in_phase(Some((phase, cluster.to_owned()))).config().map_err(|error| {
            vec![format!(
                "the configuration of this node would be invalid with KRaft (the migration sets [cluster] id); fix this first: {}",
                error.one_line()
            )]
        })
    };
    if !secured::is_before_controllers(config) {
        return Ok((in_phase(MigrationPhase::Done)?, None));
    }
    none(secured::unsupported(config))?;
    let after = in_phase(MigrationPhase::Done)?;
    none(secured::openings(config, &after))?;
    let plan = plan::make(in_phase(MigrationPhase::Copying)?, facts);
    let access = check_as_client(&plan).and_then(|()| quorum_access(&plan, &after)).map_err(|problem| vec![problem])?;
    Ok((after, access))
}

/// The controller must have the logins and stores of the broker, which are known to work. Without those for the brokers
/// it would take over all the same, and no change of a leader would reach them.
fn check_as_client(plan: &Plan) -> Result<(), String> {
    let files = [(&plan.config, Role::Kafka), (plan.config_of(Role::Controller), Role::Controller)];
    let files = files.map(|(config, role)| JaasFile::of(config, role).map(|file| (read_file(&file.path), file)));
    let logins = files.each_ref().map(|jaas| {
        let (content, file) = jaas.as_ref()?;
        file.login(&String::from_utf8_lossy(content.as_ref().ok()?), &["Client"], "DIGEST-MD5")
    });
    if logins[0].is_none() && secured::sets_acls(&plan.config) {
        return Err("kafka-node must change Kafka's protected znodes, but cannot log in to ZooKeeper with Kerberos or a certificate: use DigestLoginModule in the section Client of the broker's JAAS file".to_owned());
    }
    let Some(broker) = plan.service(Role::Controller).and(plan.config.own_or_first_broker()) else { return Ok(()) };
    if logins[0] != logins[1] {
        return Err("the controller would not have the broker's login for ZooKeeper: name a JAAS file with the same section Client in [controller] jvm_options".to_owned());
    }
    let own = &plan.config_of(Role::Controller).this_node().member_properties;
    if let Some((key, why)) = own.iter().find_map(|it| Some((&it.key, why_unread(&it.value)?))) {
        return Err(format!("the controller needs {key}, which cannot be read: {why}"));
    }
    // A copy would not do: the controller keeps some of these properties after the migration.
    for name in plan.config.kafka.environment.iter().map(|variable| &variable.key) {
        let is_used = own.iter().any(|it| it.value.contains(&format!(":{name}}}")));
        if is_used && plan.config.controller.environment.iter().all(|it| it.key != *name) {
            return Err(format!(
                "the controller's properties use the variable {name}: add it to [controller.environment]"
            ));
        }
    }
    let Some(listener) = secured::between_brokers(&plan.config) else { return Ok(()) };
    let [expected, actual] = [(&broker.properties, &files[0]), (own, &files[1])].map(|(properties, jaas)| {
        let properties = &resolved(&pairs(properties), &mut read_file);
        let jaas_file = jaas.as_ref().map(|(content, file)| (file, content));
        Settings { properties, listener: Some(&listener.name), jaas_file }.access(&listener.protocol)
    });
    if expected == actual {
        return Ok(());
    }
    Err(format!(
        "the controller would not have the broker's login and stores for the listener {}: give the settings in [controller.properties] the prefix of the controllers' listener, and give its JAAS file the broker's sections",
        listener.name
    ))
}

/// `None` if the controllers have neither TLS nor SASL.
fn quorum_access(plan: &Plan, after: &Config) -> Result<Option<QuorumAccess>, String> {
    let listener = &after.controller.listener;
    if !listener.has_tls() && !listener.has_sasl() {
        return Ok(None);
    }
    if let Some(problem) = controller_store_problem(after) {
        return Err(problem.about(Role::Controller));
    }
    let jvms = [Role::Kafka, Role::Controller].map(|role| JvmSettings::planned(plan, role));
    if let Some(user) = jvms.iter().flatten().find_map(|client| client.rejected_by(jvms[1].as_ref()?)) {
        return Err(format!(
            "the controller would reject this node's login on {listener}: give the options password and user_{user} the same value"
        ));
    }
    let mut access =
        QuorumAccess { listener: format!("{listener} on port {}", after.controller.port), ..QuorumAccess::default() };
    let controller = own_or_first_controller(after);
    let Some(controller) = controller.filter(|_| secured::has_authorizer(after)) else { return Ok(Some(access)) };
    access.super_users = Some(secured::super_users(&controller.member_properties));
    let server = JvmSettings::new(&pairs(&controller.member_properties), None);
    for client in jvms.iter().flatten() {
        access.principals.insert(client.principal(Peers::Controllers, &server).map_err(|why| {
            format!("brokers shut down unless they are super users of the controllers, and kafka-node cannot tell their principal on {listener}: {why} (docs/zookeeper/zookeeper-to-kraft.md)")
        })?);
    }
    Ok(Some(access))
}

fn own_or_first_controller(config: &Config) -> Option<&Node> {
    config.nodes_with(Role::Controller).min_by_key(|node| node.name != config.this_node().name)
}
