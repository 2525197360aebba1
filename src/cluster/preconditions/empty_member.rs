//! Keeps a quorum member without data from starting while its vote could lose metadata, and the only voter while a
//! broker has more. `runtime::before_start` asks before each start, and `start_guard::members` decides.
//!
//! A JVM without a quorum does not tell whether it has data, so the members of a new cluster must recognize each other
//! before their JVMs start. Meanwhile the supervisor listens on the port that only other members use (`messages`).
//!
//! In a secured cluster, whatever lets a member start needs a proof (ADR 40): `security::node_proof` from a supervisor, TLS
//! or a login from a JVM. If a JVM has no proof to give, half of the voters must report the same.
//!
//! Effects: reads the data directory and the logins; removes a file; TCP connections to other voters.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod messages;

use std::fs;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use crate::checks::start_facts::{has_partitions, is_member_empty, metadata_log_elsewhere, unmounted_log};
use crate::checks::{
    Finding, Guard, START_EMPTY, VOTERS, brokers_have_more, empty_member, metadata_elsewhere, metadata_unmounted,
    outnumbered, reported_by_few, static_quorum, unformatted, unproven_members, unseen_quorum,
};
use crate::client::connection::connector::Connector;
use crate::client::connection::dial::{self, NoConnection};
use crate::client::connection::parallel::in_parallel;
use crate::client::kafka::quorum::{self, Controller};
use crate::client::zookeeper::{quorum_proof, srvr};
use crate::config::security::SecurityPhase;
use crate::config::{Config, Node};
use crate::logs::audit_records;
use crate::machine::background::{block_on, spawn, spawn_blocking};
use crate::machine::deadline::Deadline;
use crate::machine::host::HostRoot;
use crate::machine::last_start;
use crate::machine::node_release::has_data;
use crate::model::{DirectoryId, MigrationPhase, NodeName, QuorumAnswer, Role, Voter, may_have_quorum};
use crate::plan::Plan;
use crate::security::file::read_file;
use crate::security::jaas::{JaasFile, Login};
use crate::security::node_proof::NodePasswords;
use crate::start_guard::members::{Claim, EmptyStart, start_among};
use crate::start_guard::patience::Patience;
use crate::start_guard::survey::{Inquire, Inquiry};
use crate::start_guard::witnesses::contradicting;

use super::left_out;
use super::pace::Pace;
use messages::{Listener, NewCluster, announce, waiting_members};

/// The time limit of one exchange with another voter, unless its replies are known to be slow.
const LIMIT: Duration = Duration::from_millis(1500);

/// Whether a member may start.
pub(crate) enum Admission {
    Wait(Finding),
    Start,
    /// It starts as a member of a new, empty quorum.
    NewCluster,
}

/// What a supervisor keeps while its quorum member waits without data.
#[derive(Default)]
pub(crate) struct EmptyMember {
    listener: Option<Listener>,
    /// The controller's directory was formatted during this wait, so no quorum knows its id.
    is_new_directory: bool,
    pace: Pace,
}

impl EmptyMember {
    /// The port on which this supervisor listens in the place of its member.
    pub(crate) fn port(&self) -> Option<u16> {
        self.listener.as_ref().map(Listener::port)
    }

    /// Decides for the member `role`, which nothing else blocks. Unless it has to wait, its port is free. Blocks.
    pub(crate) fn admit(&mut self, plan: &Plan, role: Role, format: &Format, inquire: Inquire) -> Admission {
        let mut patience = Patience::for_start();
        let admission = self.decide(plan, role, format, inquire, &mut patience);
        let admission = admission.unwrap_or_else(|it| Admission::Wait(unformatted(it)));
        if !matches!(admission, Admission::Wait(_)) {
            audit_records::skipped_checks(role, &patience.skipped);
            *self = EmptyMember::default();
        }
        admission
    }

    fn decide(
        &mut self,
        plan: &Plan,
        role: Role,
        format: &Format,
        inquire: Inquire,
        patience: &mut Patience,
    ) -> Result<Admission, String> {
        let config = plan.config_of(role);
        let consent = config.paths.runtime_dir.join(START_EMPTY);
        if let Some(finding) = left_log(&HostRoot::machine(), plan, role) {
            // The others must not count on this member for a new cluster.
            self.listener = None;
            if let Some(finding) = without_quorum(config, role, finding) {
                return Ok(Admission::Wait(finding));
            }
            if config.is_dynamic(role) {
                (format.directory)(plan)?;
            }
            let _ = fs::remove_file(consent);
            return Ok(Admission::Start);
        }
        let Some(mut own) = own_state(plan, role) else {
            let left_out = left_out::hold(config, role, patience).map(Admission::Wait);
            return Ok(match left_out.unwrap_or_else(|| with_data_or_alone(plan, role, inquire, patience)) {
                Admission::Wait(_) if fs::remove_file(consent).is_ok() => Admission::Start,
                admission => admission,
            });
        };
        self.is_new_directory |= is_unformatted(config);
        let directory = config.is_dynamic(role).then(|| (format.directory)(plan)).transpose()?;
        match directory {
            // An operator can allow a new cluster, or the start in a quorum that kafka-node cannot see.
            Some(_) if consent.exists() => own = Voter::New,
            None if fs::remove_file(&consent).is_ok() => {
                end_own_lead(config, role, inquire);
                return Ok(Admission::Start);
            }
            Some(_) | None => {}
        }
        let own = Member { directory, ..Member::believed(own) };
        let passwords = NodePasswords::of(config);
        let seal = passwords.seal(&config.this_node().name, role);
        let needs_proof = doubts_supervisors(config, role);
        if self.listener.as_ref().is_none_or(|it| it.own != own || it.seal != seal || it.needs_proof != needs_proof) {
            self.listener = None;
            // Without a listener the others take this member for silent, which only makes them wait.
            self.listener = Listener::open(config, role, own, seal, needs_proof).ok();
        }
        let has_consent = consent.exists();
        let leave = if has_consent { Leave::Consent } else { Leave::of_directory(config, self.is_new_directory) };
        let limit = self.pace.limit(LIMIT);
        let mut survey = survey(config, role, own, leave, limit);
        if survey.start == EmptyStart::Wait && survey.has_silent_voter() {
            self.pace.measure(others(config, role).map(|node| address(config, role, node)).collect());
        }
        if !has_consent {
            survey.hear_brokers(plan, role, inquire, patience);
        }
        let Survey { start, finding, members, .. } = survey;
        let new_cluster = match (start, directory) {
            (EmptyStart::Form, Some(_)) => {
                let all: Option<Vec<_>> = members.iter().map(|member| member.directory).collect();
                let all = all.ok_or("another controller has no dynamic quorum in its configuration")?;
                Some(NewCluster::WithFirstVoters(all))
            }
            (EmptyStart::Form, None) => Some(NewCluster::WithoutFirstVoters),
            (EmptyStart::Join | EmptyStart::Wait, _) => self.listener.as_ref().and_then(Listener::told),
        };
        // Without the first voters, a controller exits if it hears of a leader before it has copied them.
        if let Some(NewCluster::WithFirstVoters(all)) = &new_cluster {
            (format.first_voters)(config, all)?;
        }
        if let Some(cluster) = &new_cluster
            && start == EmptyStart::Form
        {
            announce(config, role, &members, cluster, &passwords, limit);
        }
        let has_quorum = members.iter().any(Member::is_in_quorum);
        if start == EmptyStart::Join && !has_quorum {
            end_own_lead(config, role, inquire);
        }
        if start == EmptyStart::Wait && new_cluster.is_none() {
            return Ok(Admission::Wait(finding));
        }
        let _ = fs::remove_file(consent);
        Ok(if new_cluster.is_some() { Admission::NewCluster } else { Admission::Start })
    }
}

/// Ends the epoch of the controllers that still take this node's for the leader. Without its log, it would exit for that.
fn end_own_lead(config: &Config, role: Role, inquire: Inquire) {
    if role == Role::Controller {
        let _ = inquire(config, Inquiry::Resignation { controller: config.this_node().controller });
    }
}

/// Decides for a member that has data, or needs no other one. The only voter makes a quorum of whatever it has.
fn with_data_or_alone(plan: &Plan, role: Role, inquire: Inquire, patience: &mut Patience) -> Admission {
    let config = plan.config_of(role);
    if !keeps_metadata(plan, role) || !config.this_node().votes || voters(config, role).count() != 1 {
        return Admission::Start;
    }
    let is_empty = is_member_empty(config, role);
    // Brokers have no copy of ZooKeeper's data to compare with.
    if !is_empty && role == Role::ZooKeeper {
        return Admission::Start;
    }
    let with_data = if is_empty { Vec::new() } else { vec![config.this_node().name.clone()] };
    let nodes = contradicting(plan, &with_data, Vec::new(), inquire, patience);
    if !nodes.is_empty() {
        return Admission::Wait(brokers_have_more(config, role, &nodes, is_empty));
    }
    if is_empty { Admission::NewCluster } else { Admission::Start }
}

/// How the directory of a controller is formatted for a dynamic quorum.
pub(crate) struct Format {
    /// Returns the id of the directory.
    pub directory: fn(&Plan) -> Result<DirectoryId, String>,
    /// A member that has missed the message of a new cluster gets them from the first leader instead.
    pub first_voters: fn(&Config, &[DirectoryId]) -> Result<(), String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct Member {
    claim: Claim,
    /// The id of its directory, if it waits for a dynamic quorum.
    directory: Option<DirectoryId>,
}

impl Member {
    fn believed(state: Voter) -> Member {
        Member { claim: Claim::believed(state), directory: None }
    }

    fn is_in_quorum(&self) -> bool {
        self.claim.state == Voter::InQuorum
    }

    fn is_waiting(&self) -> bool {
        matches!(self.claim.state, Voter::New | Voter::Emptied)
    }
}

/// What lets a controller of a dynamic quorum start with less evidence.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Leave {
    None,
    /// No quorum knows its directory, so it may join one that it cannot see.
    NewDirectory,
    /// An operator allows the same, and vouches for replies without a proof.
    Consent,
}

impl Leave {
    fn of_directory(config: &Config, is_new: bool) -> Leave {
        if is_new && !was_static(config) { Leave::NewDirectory } else { Leave::None }
    }
}

/// The finding of `kafka-node check` if the member `role` would wait. Blocks.
pub(crate) fn finding(plan: &Plan, role: Role, inquire: Inquire) -> Option<Finding> {
    if let Some(finding) = left_log(&HostRoot::machine(), plan, role) {
        return without_quorum(plan.config_of(role), role, finding);
    }
    let patience = &mut Patience::for_forecast();
    let Some(own) = own_state(plan, role) else {
        return left_out::finding(plan.config_of(role), role, patience).or_else(|| {
            match with_data_or_alone(plan, role, inquire, patience) {
                Admission::Wait(finding) => Some(finding),
                Admission::Start | Admission::NewCluster => None,
            }
        });
    };
    let config = plan.config_of(role);
    let leave = Leave::of_directory(config, is_unformatted(config));
    let mut survey = survey(config, role, Member::believed(own), leave, LIMIT);
    survey.hear_brokers(plan, role, inquire, patience);
    (survey.start == EmptyStart::Wait).then_some(survey.finding)
}

/// Whether the controller's directory has no id. One that has lost only its log keeps its id, and with that its vote.
fn is_unformatted(config: &Config) -> bool {
    matches!(config.controller.data_dir.join("meta.properties").try_exists(), Ok(false))
}

/// Whether the controller last started in a static quorum. That counts the vote of any directory.
fn was_static(config: &Config) -> bool {
    let last = last_start::read(&config.paths.state_dir, config.this_node().jvm_with(Role::Controller).name());
    last.is_some_and(|(_, last)| last.iter().any(|(key, _)| key == "controller.quorum.voters"))
}

/// The finding if a controller without data has its log in another directory. Unless the others have a quorum, that log
/// may be the only one, so not even [`START_EMPTY`] lets the controller start.
fn left_log(root: &HostRoot, plan: &Plan, role: Role) -> Option<Finding> {
    let config = plan.config_of(role);
    if role != Role::Controller || !keeps_metadata(plan, role) {
        return None;
    }
    let jvm = config.this_node().jvm_with(role).name();
    match metadata_log_elsewhere(config) {
        Some(found) => Some(metadata_elsewhere(jvm, &found, &config.controller.data_dir)),
        None => unmounted_log(root, config).map(|(former, point)| metadata_unmounted(jvm, &former, &point)),
    }
}

/// The finding of [`left_log`], unless the member can copy the data from a quorum of the others.
fn without_quorum(config: &Config, role: Role, left: Finding) -> Option<Finding> {
    let Survey { start, members, unseen, .. } =
        survey(config, role, Member::believed(Voter::Emptied), Leave::None, LIMIT);
    if start == EmptyStart::Join && members.iter().any(Member::is_in_quorum) {
        return None;
    }
    let Some(error) = unseen else { return Some(left) };
    let text = format!("{}; kafka-node cannot tell whether the others have a quorum: {error}", left.text);
    Some(Guard::MetadataElsewhere.holds(config.this_node().jvm_with(role).name(), text, left.remedy))
}

/// Whether the quorum of `role` has the cluster's metadata.
fn keeps_metadata(plan: &Plan, role: Role) -> bool {
    let phase = plan.config.phase();
    match role {
        Role::ZooKeeper => phase < Some(MigrationPhase::Finalized),
        // A migration starts the new controllers one after the other, while ZooKeeper has the metadata.
        Role::Controller => phase.is_none_or(|phase| phase >= MigrationPhase::Brokers),
        Role::Kafka => false,
    }
}

/// The state of this node's member; `None` if its start cannot lose anything.
fn own_state(plan: &Plan, role: Role) -> Option<Voter> {
    let config = plan.config_of(role);
    let is_alone = voters(config, role).count() < 2 && !config.is_dynamic(role);
    if !keeps_metadata(plan, role) || !config.this_node().votes || is_alone || !is_member_empty(config, role) {
        return None;
    }
    let has_run = has_started(config, role);
    // While a combined node waits for a dynamic quorum, its log directory is formatted already.
    let (has_data, config): (fn(&Config) -> bool, _) =
        (if config.is_dynamic(role) { has_partitions } else { has_data }, config.clone());
    // A disk of the broker may hang.
    let has_run = has_run || spawn(move || has_data(&config)).wait(Deadline::after(LIMIT)).unwrap_or(true);
    Some(if has_run { Voter::Emptied } else { Voter::New })
}

/// Whether this machine has ever started the member.
fn has_started(config: &Config, role: Role) -> bool {
    config.paths.state_dir.join(role.as_str()).join(VOTERS).exists()
}

fn voters(config: &Config, role: Role) -> impl Iterator<Item = &Node> {
    config.nodes_with(role).filter(|node| node.votes)
}

/// The port of the listener. Of ZooKeeper's servers only the leader listens on it.
fn port(config: &Config, role: Role) -> u16 {
    if role == Role::Controller { config.controller.port } else { config.zookeeper.peer_port }
}

struct Survey {
    start: EmptyStart,
    /// What it would do if no proof were missing. An operator's consent leads to the same quorum.
    if_believed: EmptyStart,
    /// The reason, if `start` is to wait.
    finding: Finding,
    /// In the order of the configuration.
    members: Vec<Member>,
    /// Why the member waits although the others may have a quorum.
    unseen: Option<String>,
}

impl Survey {
    fn waiting(finding: Finding, members: Vec<Member>) -> Survey {
        let start = EmptyStart::Wait;
        Survey { start, if_believed: start, finding, members, unseen: None }
    }

    fn has_silent_voter(&self) -> bool {
        self.members.is_empty() || self.members.iter().any(|member| member.claim.proven() == Voter::Silent)
    }

    /// Lets the member wait if its vote would make a quorum that lacks something that a broker has.
    fn hear_brokers(&mut self, plan: &Plan, role: Role, inquire: Inquire, patience: &mut Patience) {
        let config = plan.config_of(role);
        let with_state = |wanted: Voter| {
            let each = voters(config, role).zip(&self.members);
            each.filter(move |(_, member)| member.claim.proven() == wanted).map(|(node, _)| node)
        };
        let with_data: Vec<NodeName> = with_state(Voter::Running).map(|node| node.name.clone()).collect();
        let makes_quorum = match self.if_believed {
            EmptyStart::Form => true,
            EmptyStart::Join => role == Role::Controller && with_state(Voter::InQuorum).next().is_none(),
            EmptyStart::Wait => false,
        };
        if !makes_quorum {
            return;
        }
        let new = with_state(Voter::New).map(|node| node.broker).collect();
        let nodes = contradicting(plan, &with_data, new, inquire, patience);
        if !nodes.is_empty() {
            self.start = EmptyStart::Wait;
            self.finding = brokers_have_more(config, role, &nodes, with_data.is_empty());
        }
    }
}

/// Queries all other voters, and decides. `limit` is for one exchange.
fn survey(config: &Config, role: Role, own: Member, leave: Leave, limit: Duration) -> Survey {
    let names: Vec<NodeName> = voters(config, role).map(|node| node.name.clone()).collect();
    let index = names.iter().position(|name| *name == config.this_node().name).unwrap_or_default();
    let moved = config.clone();
    let ask = async move || {
        let (mut members, unseen) = others_states(&moved, role, limit).await;
        members.insert(index.min(members.len()), own);
        let has_quorum = moved.is_dynamic(role) && members.iter().any(Member::is_in_quorum);
        let is_static = has_quorum
            && quorum::describe(&other_controllers(&moved)).await.is_ok_and(|(_, quorum)| !quorum.is_dynamic());
        let is_apart = role == Role::ZooKeeper && runs_apart(&moved, &members, limit).await;
        (members, is_static, is_apart, unseen)
    };
    let Some((mut members, is_static, is_apart, unseen)) = block_on(Deadline::after(limit * 8), ask) else {
        let finding = empty_member(config, role, &names, &vec![Voter::Silent; names.len()]);
        return Survey::waiting(finding, Vec::new());
    };
    if is_static {
        return Survey::waiting(static_quorum(), members);
    }
    let states: Vec<Voter> = members.iter().map(|member| member.claim.state).collect();
    if is_apart {
        let finding = empty_member(config, role, &names, &states);
        return Survey::waiting(finding, members);
    }
    if let Some(finding) = outnumbered(&states).filter(|_| role == Role::ZooKeeper) {
        return Survey::waiting(finding, members);
    }
    if leave == Leave::Consent {
        members.iter_mut().for_each(|member| member.claim.lacks_proof = false);
    }
    let decide = |claims: &[Claim]| start_among(claims, index, config.is_dynamic(role));
    let claims: Vec<Claim> = members.iter().map(|member| member.claim).collect();
    let start = decide(&claims);
    let Some(error) = unseen.filter(|_| start == EmptyStart::Wait) else {
        let if_believed = decide(&Vec::from_iter(states.iter().copied().map(Claim::believed)));
        if if_believed == EmptyStart::Join
            && let Some(finding) = reported_by_few(config, role, &names, &states)
            && doubts_jvms(config, role, &states)
        {
            return Survey { if_believed, ..Survey::waiting(finding, members) };
        }
        let unproven = names.iter().zip(&members).filter(|(_, member)| member.claim.lacks_proof && member.is_waiting());
        let unproven: Vec<NodeName> = unproven.map(|(name, _)| name.clone()).collect();
        let finding = match if_believed != start && !unproven.is_empty() {
            true => unproven_members(config, role, &unproven, if_believed == EmptyStart::Form),
            false => empty_member(config, role, &names, &states),
        };
        return Survey { start, if_believed, finding, members, unseen: None };
    };
    // A dynamic quorum does not count the vote of a new directory (`KafkaRaftClient.isValidVoterKey`).
    let joins = config.is_dynamic(role) && leave != Leave::None && may_have_quorum(&states);
    let finding = unseen_quorum(config, role, &states, &error);
    let start = if joins { EmptyStart::Join } else { start };
    Survey { start, if_believed: start, finding, members, unseen: Some(error) }
}

/// Whether a ZooKeeper server runs that neither serves nor takes part in an election. The only member of an ensemble
/// starts like that, and the empty servers that came to its aid would elect each other.
async fn runs_apart(config: &Config, members: &[Member], limit: Duration) -> bool {
    if members.iter().any(Member::is_in_quorum) {
        return false;
    }
    let running =
        voters(config, Role::ZooKeeper).zip(members).filter(|(_, member)| member.claim.state == Voter::Running);
    let refuses = running.map(|(node, _)| {
        let address = format!("{}:{}", node.address, config.zookeeper.election_port);
        async move { matches!(timeout(limit, dial::connect(&address)).await, Ok(Err(NoConnection::Refused))) }
    });
    in_parallel(refuses).await.contains(&Some(true))
}

/// What each other voter shows, with or without a proof. Not for a decision to start or to give up a copy.
pub(crate) async fn other_voters(config: &Config, role: Role) -> Vec<(NodeName, Voter)> {
    other_claims(config, role).await.into_iter().map(|(name, claim)| (name, claim.state)).collect()
}

pub(crate) async fn other_claims(config: &Config, role: Role) -> Vec<(NodeName, Claim)> {
    let (members, _) = others_states(config, role, LIMIT).await;
    others(config, role).zip(members).map(|(node, member)| (node.name.clone(), member.claim)).collect()
}

fn others(config: &Config, role: Role) -> impl Iterator<Item = &Node> {
    voters(config, role).filter(|node| node.name != config.this_node().name)
}

/// Before the last phase, any host has all rights on the old ports.
fn needs_proof(config: &Config) -> bool {
    config.security.phase == SecurityPhase::Closed
}

/// Whether the cluster may be closed although this node is not. A new machine has its phase from the ports of a broker,
/// which may be a stranger's. Blocks.
fn doubts_phase(config: &Config, role: Role) -> bool {
    config.security.enabled && !needs_proof(config) && !has_started(config, role)
}

/// Whether the word of another supervisor needs a proof. Blocks.
fn doubts_supervisors(config: &Config, role: Role) -> bool {
    needs_proof(config) || doubts_phase(config, role)
}

/// Whether the JVMs among `voters` count without a proof, although the cluster may be closed. Blocks.
fn doubts_jvms(config: &Config, role: Role, voters: &[Voter]) -> bool {
    // A dynamic quorum grows from a single voter. Its new members begin as observers, and cannot elect each other.
    if config.is_dynamic(role) {
        return false;
    }
    let needs_login = role == Role::ZooKeeper
        && needs_proof(config)
        && config.zookeeper_tls_port().is_none()
        && voters.contains(&Voter::InQuorum);
    doubts_phase(config, role) || (needs_login && ensemble_login(config).is_none())
}

fn address(config: &Config, role: Role, node: &Node) -> String {
    format!("{}:{}", node.address, port(config, role))
}

fn other_controllers(config: &Config) -> Vec<Controller> {
    let mut others = Controller::all(config);
    others.retain(|controller| controller.id != config.this_node().controller);
    others
}

/// Each other voter, and why they may have a quorum that kafka-node cannot see.
async fn others_states(config: &Config, role: Role, limit: Duration) -> (Vec<Member>, Option<String>) {
    let addresses: Vec<String> = others(config, role).map(|node| address(config, role, node)).collect();
    let answers = if role == Role::Controller {
        quorum::answers(&quorum::probe_all(&other_controllers(config), limit).await)
    } else {
        let connector = Connector::for_zookeeper(config);
        let requests = config.other_voters().map(|server| {
            let (address, connector) = (server.at.to_string(), connector.clone());
            async move { srvr::survey(&connector, &address, limit).await.0 }
        });
        in_parallel(requests).await.into_iter().map(|answer| answer.unwrap_or(QuorumAnswer::TimedOut)).collect()
    };
    let members = answers.iter().map(|answer| match answer {
        QuorumAnswer::Serving(_) | QuorumAnswer::NotVoter => Member::believed(Voter::InQuorum),
        // Without TLS, a ZooKeeper server that has no quorum can prove nothing. To count one too many is safe: the next
        // quorum then needs a member that does not vote.
        QuorumAnswer::NotServing => Member::believed(Voter::Running),
        QuorumAnswer::NoAccess(_) => {
            Member { claim: Claim { state: Voter::Running, lacks_proof: needs_proof(config) }, directory: None }
        }
        QuorumAnswer::Refused | QuorumAnswer::TimedOut | QuorumAnswer::Unaccepted | QuorumAnswer::Invalid(_) => {
            Member::believed(Voter::Silent)
        }
    });
    let mut members: Vec<Member> = members.collect();
    let leaders = answers.iter().zip(&addresses).map(|(answer, address)| {
        let (is_hidden, address) =
            (role == Role::ZooKeeper && matches!(answer, QuorumAnswer::NoAccess(_)), address.clone());
        async move { is_hidden && awaits_followers(&address, limit).await }
    });
    for (member, leads) in members.iter_mut().zip(in_parallel(leaders).await) {
        if leads == Some(true) {
            member.claim.state = Voter::InQuorum;
        }
    }
    if members.iter().any(Member::is_in_quorum) {
        if role == Role::ZooKeeper && !has_proven_ensemble(config, &members, limit).await {
            members.iter_mut().filter(|member| member.is_in_quorum()).for_each(|it| it.claim.lacks_proof = true);
        }
        let is_proven = members.iter().any(|member| member.claim.proven() == Voter::InQuorum);
        let error = "a server seems to have one, but kafka-node cannot log in to it";
        return (members, (!is_proven).then(|| error.to_owned()));
    }
    for (member, waiting) in members.iter_mut().zip(waiting_members(config, role, limit).await) {
        *member = waiting.unwrap_or(*member);
    }
    let states = || members.iter().map(|member| member.claim.state).zip(&answers);
    let unknown = states().zip(&addresses).find_map(|(shown, address)| match shown {
        (Voter::Running, QuorumAnswer::NoAccess(error)) | (Voter::Silent, QuorumAnswer::Invalid(error)) => {
            Some(format!("{address}: {error}"))
        }
        _ => None,
    });
    let may_run =
        states().filter(|shown| matches!(shown, (Voter::Running, _) | (Voter::Silent, QuorumAnswer::Invalid(_))));
    let may_have_quorum = may_run.count() * 2 > members.len() + 1;
    // Without access to a JVM, a member cannot join even a minority.
    let has_unproven_jvm = members.iter().any(|member| member.claim.lacks_proof && !member.is_waiting());
    let all_respond = members.iter().all(|member| member.claim.state != Voter::Silent);
    let unseen = unknown.filter(|_| may_have_quorum || (has_unproven_jvm && all_respond));
    (members, unseen)
}

/// Whether the quorum that the other ZooKeeper `servers` report needs no further proof, or one of them gives it.
async fn has_proven_ensemble(config: &Config, servers: &[Member], limit: Duration) -> bool {
    // The servers of an open cluster have no logins. See `doubts_jvms` for a quorum without a proof.
    if !needs_proof(config) || config.zookeeper_tls_port().is_some() {
        return true;
    }
    let moved = config.clone();
    let Ok(login) = spawn_blocking(move || ensemble_login(&moved)).await else { return false };
    // An operator's own logins may be ones that kafka-node cannot use.
    let Some(login) = login else { return !config.security.covers_zookeeper };
    let serving = config.other_voters().zip(servers).filter(|(_, member)| member.is_in_quorum());
    let logins = serving.map(|(server, _)| {
        let (address, login) = (server.at.to_string(), login.clone());
        // A new session waits for the disks of the servers.
        async move { timeout(limit * 4, quorum_proof::has_quorum(&address, login)).await == Ok(true) }
    });
    in_parallel(logins).await.contains(&Some(true))
}

/// A login of ZooKeeper's clients that this node's server would accept, so that the other servers do too. Blocks.
fn ensemble_login(config: &Config) -> Option<Login> {
    let read = |role| {
        let file = JaasFile::of(config, role)?;
        let text = String::from_utf8_lossy(&read_file(&file.path).ok()?).into_owned();
        Some((file, text))
    };
    let (server, accepted) = read(Role::ZooKeeper)?;
    let files = [Role::Kafka, Role::ZooKeeper].into_iter().filter_map(read);
    let mut logins = files.filter_map(|(file, text)| file.login(&text, &["Client"], "DIGEST-MD5"));
    logins.find(|login| config.security.covers_zookeeper || server.serves_digest(&accepted, login))
}

/// Whether a ZooKeeper server that a majority has elected listens at `address`. It waits for the first packet of a
/// follower (`LearnerHandler.run`), while a waiting supervisor, or a forwarded port without a server, closes the connection.
async fn awaits_followers(address: &str, limit: Duration) -> bool {
    let Ok(Ok(mut stream)) = timeout(limit, dial::connect(address)).await else { return false };
    timeout(LIMIT, stream.read_u8()).await.is_err()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::host::facts_with;
    use crate::plan::{Java, KafkaInstall, make};
    use crate::start_guard::survey::inquire_directly;

    const FORMAT: Format = Format { directory: |_| Ok(DirectoryId([1; 16])), first_voters: |_, _| Ok(()) };

    fn obstacle(plan: &Plan) -> Option<Finding> {
        match EmptyMember::default().admit(plan, Role::Controller, &FORMAT, inquire_directly) {
            Admission::Wait(finding) => Some(finding),
            Admission::Start | Admission::NewCluster => None,
        }
    }

    #[test]
    fn the_advised_move_fails_without_its_target_and_does_not_rename_the_log() {
        let root = tempfile::tempdir().expect("a directory");
        let [old, new] = ["old", "new"].map(|name| root.path().join(name));
        fs::create_dir_all(old.join("__cluster_metadata-0")).expect("made");
        fs::write(old.join("meta.properties"), "").expect("written");
        let remedy = metadata_elsewhere(Role::Controller, &old, &new).remedy;
        let commands = &remedy[remedy.find("mv ").expect("a command")..remedy.rfind(';').expect("its end")];
        let moves = || std::process::Command::new("sh").args(["-c", commands]).output().expect("sh").status.success();
        assert!(!moves() && !new.exists());
        fs::create_dir(&new).expect("made");
        assert!(moves() && new.join("__cluster_metadata-0").is_dir() && new.join("meta.properties").is_file());
    }

    #[test]
    fn the_only_controller_begins_no_empty_cluster_while_its_log_is_in_the_directory_of_its_last_start() {
        let combined = "controller.combined = true\nkafka.log_dirs = ['@/new']";
        let edits = [
            (combined, "kafka", r#"["log.dirs","@/new"],["metadata.log.dir","@/old"]"#),
            (combined, "kafka", r#"["log.dirs","@/old,@/new"]"#),
            ("controller.data_dir = '@/new'", "controller", r#"["log.dirs","@/old"]"#),
        ];
        for (quorum, (lines, jvm, last)) in
            ["static", "dynamic"].into_iter().flat_map(|it| edits.map(|edit| (it, edit)))
        {
            let root = tempfile::tempdir().expect("a directory");
            let placed = |text: &str| text.replace('@', &root.path().display().to_string());
            let write = |path: &str, text: &str| {
                let path = root.path().join(path);
                fs::create_dir_all(path.parent().expect("a directory")).expect("made");
                fs::write(path, placed(text)).expect("written");
            };
            write("old/__cluster_metadata-0/00000000000000000000.log", "");
            write("old/meta.properties", "cluster.id=orders\n");
            write("new/meta.properties", "cluster.id=orders\n");
            write(&format!("state/{jvm}.started"), &format!(r#"[1,[["process.roles","controller"],{last}]]"#));
            write("run/start-empty", "");
            let text = placed(&format!(
                "cluster.id = 'orders'\npaths.state_dir = '@/state'\npaths.runtime_dir = '@/run'\n\
                 controller.quorum = '{quorum}'\n{lines}\n[[node]]\nname = 'n1'\nid = 1\naddress = '127.0.34.187'\n"
            ));
            let config = crate::config::read(&[("f".to_owned(), &text)], Some("n1"), &[]).expect("valid");
            let java = Java { home: "/".into(), version: "17".into(), major: 17, found: String::new() };
            let plan = make(config, facts_with(&HostRoot::machine(), java, KafkaInstall::default()).expect("facts"));

            let held = obstacle(&plan);
            for found in [held, finding(&plan, Role::Controller, inquire_directly)] {
                let found = found.unwrap_or_else(|| panic!("it starts: {quorum}, {last}"));
                assert_eq!(found.guard(), Some(Guard::MetadataElsewhere), "{quorum}, {last}");
                assert!(found.remedy.contains(&placed("mv -t @/new @/old/meta.properties")), "{found}");
            }
            write("old/meta.properties", "cluster.id=another\n");
            let machine = HostRoot { root: root.path().to_owned(), environment: Vec::new() };
            assert!(left_log(&machine, &plan, Role::Controller).is_none(), "the log of another cluster");
            write("etc/fstab", "/dev/sdb @/old ext4 defaults 0 0\n");
            let found = left_log(&machine, &plan, Role::Controller).expect("the old disk may have the only log");
            assert!(found.text.contains(&placed("@/old is not mounted")), "{found}");
            write("old/meta.properties", "cluster.id=orders\n");
            write("new/__cluster_metadata-0/00000000000000000000.log", "");
            assert!(obstacle(&plan).is_none(), "it was copied");
        }
    }
}
