//! What the supervisors of members without data tell each other, on the ports of those members: that they wait, and that
//! a new cluster starts.
//!
//! Effects: reads the logins; resolves names; listens on a port, on a thread; TCP connections to other voters.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::io;
use std::net::IpAddr;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::checks::start_facts::{first, resolve};
use crate::client::connection::exchange::{exchange, exchange_from, proven_exchange};
use crate::client::connection::parallel::in_parallel;
use crate::config::Config;
use crate::machine::background::{block_on, spawn_blocking};
use crate::machine::deadline::Deadline;
use crate::model::{DirectoryId, Role, Voter};
use crate::security::node_proof::{NodePasswords, Seal};
use crate::start_guard::stand_in::{Message, StandIn};

use super::{Member, address, doubts_supervisors, others, port, voters};

/// The two answers of a waiting member, and the message that a new cluster starts. Nodes of all versions share them.
/// In a dynamic quorum an answer is followed by the id of the member's directory, and the message by a line
/// for each controller: its id, and that of its directory.
const NEW: &[u8] = b"kafka-node: new\n";
const EMPTIED: &[u8] = b"kafka-node: emptied\n";
const FORM: &[u8] = b"kafka-node: form\n";

/// How a member starts in a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum NewCluster {
    /// The directory of each controller of a dynamic quorum, as the configuration lists them.
    WithFirstVoters(Vec<DirectoryId>),
    /// A static quorum has none. A controller of a dynamic one gets them from the first leader.
    WithoutFirstVoters,
}

/// Answers the other members without data, until it is dropped.
pub(super) struct Listener {
    stand_in: StandIn,
    pub(super) own: Member,
    pub(super) seal: Option<Seal>,
    pub(super) needs_proof: bool,
    /// Set when another member has found that this is a new cluster.
    told: Arc<OnceLock<NewCluster>>,
}

impl Listener {
    /// Blocks.
    pub(super) fn open(
        config: &Config,
        role: Role,
        own: Member,
        seal: Option<Seal>,
        needs_proof: bool,
    ) -> io::Result<Listener> {
        let address = own_address(config).ok_or(io::ErrorKind::AddrNotAvailable)?;
        let told = Arc::<OnceLock<_>>::default();
        let heard = Arc::clone(&told);
        let controllers = Vec::from_iter(voters(config, role).map(|node| node.controller));
        let hosts = Vec::from_iter(others(config, role).map(|node| node.address.clone()));
        let directory = own.directory.map(|id| id.to_string()).unwrap_or_default();
        let state = if own.claim.state == Voter::New { NEW } else { EMPTIED };
        let answer: Arc<[u8]> = [state, directory.as_bytes()].concat().into();
        let reply = move |Message { bytes, is_proven, sender }: Message<'_>| {
            if let Some(lines) = bytes.strip_prefix(FORM)
                && (is_proven || !needs_proof)
            {
                // With a stranger's list, two replaced machines would form a second quorum.
                let is_of_voter =
                    || is_proven || hosts.iter().flat_map(|it| resolve(it)).flatten().any(|it| it == sender);
                heard.get_or_init(|| match first_voters(own, &String::from_utf8_lossy(lines), &controllers) {
                    Some(all) if is_of_voter() => NewCluster::WithFirstVoters(all),
                    Some(_) | None => NewCluster::WithoutFirstVoters,
                });
            }
            if bytes.is_empty() { Arc::clone(&answer) } else { Arc::default() }
        };
        let stand_in = StandIn::open(address, port(config, role), seal.clone(), reply)?;
        Ok(Listener { stand_in, own, seal, needs_proof, told })
    }

    pub(super) fn port(&self) -> u16 {
        self.stand_in.port
    }

    pub(super) fn told(&self) -> Option<NewCluster> {
        self.told.get().cloned()
    }
}

/// Blocks.
fn own_address(config: &Config) -> Option<IpAddr> {
    first(&resolve(&config.this_node().address).ok()?)
}

/// The directories of the `controllers` in the message of a new cluster. `None` unless they include that of the member
/// `own`, and it is new: one that has run before must not become the voter of another quorum.
fn first_voters(own: Member, lines: &str, controllers: &[i32]) -> Option<Vec<DirectoryId>> {
    let directory = |id| lines.lines().find_map(|line| DirectoryId::parse(line.strip_prefix(&format!("{id} "))?));
    let all: Vec<DirectoryId> = controllers.iter().map(directory).collect::<Option<_>>()?;
    (own.claim.state == Voter::New && all.contains(&own.directory?)).then_some(all)
}

/// Lets the other waiting `members` start: they could not tell this member from an old one once its JVM runs. Blocks.
pub(super) fn announce(
    config: &Config,
    role: Role,
    members: &[Member],
    cluster: &NewCluster,
    passwords: &NodePasswords,
    limit: Duration,
) {
    let lines = match cluster {
        NewCluster::WithFirstVoters(all) => voters(config, role)
            .zip(all)
            .map(|(node, directory)| format!("{} {directory}\n", node.controller))
            .collect(),
        NewCluster::WithoutFirstVoters => String::new(),
    };
    let sender = own_address(config);
    let waiting = voters(config, role).zip(members);
    let waiting = waiting.filter(|(node, member)| node.name != config.this_node().name && member.is_waiting());
    let messages = Vec::from_iter(waiting.map(|(node, _)| {
        let address = address(config, role, node);
        let seal = passwords.seal(&node.name, role);
        let message = [FORM, lines.as_bytes()].concat();
        async move {
            if let Some(seal) = seal
                && proven_exchange(&address, &seal, &message, limit).await.is_some()
            {
                return;
            }
            exchange_from(sender, &address, &message, limit).await;
        }
    }));
    block_on(Deadline::after(limit * 3), async move || drop(in_parallel(messages.into_iter()).await));
}

/// For each other voter: what its supervisor says, if that listens on the voter's port.
pub(super) async fn waiting_members(config: &Config, role: Role, limit: Duration) -> Vec<Option<Member>> {
    let moved = config.clone();
    let read = move || doubts_supervisors(&moved, role).then(|| NodePasswords::of(&moved));
    let demanded = spawn_blocking(read).await.unwrap_or_else(|_| Some(NodePasswords::default()));
    let needs_proof = demanded.is_some();
    let passwords = demanded.unwrap_or_default();
    let questions = others(config, role).map(|node| {
        let address = address(config, role, node);
        let seal = passwords.seal(&node.name, role);
        async move {
            let mut member = waiting_member(&exchange(address.clone(), b"", limit).await?)?;
            if let Some(seal) = seal
                && let Some(reply) = proven_exchange(&address, &seal, b"", limit).await
            {
                return waiting_member(&reply);
            }
            member.claim.lacks_proof = needs_proof;
            Some(member)
        }
    });
    in_parallel(questions).await.into_iter().map(Option::flatten).collect()
}

fn waiting_member(reply: &[u8]) -> Option<Member> {
    [(NEW, Voter::New), (EMPTIED, Voter::Emptied)].into_iter().find_map(|(text, state)| {
        let directory = DirectoryId::parse(&String::from_utf8_lossy(reply.strip_prefix(text)?));
        Some(Member { directory, ..Member::believed(state) })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_new_member_takes_first_voters_and_only_a_whole_list_with_its_own_directory() {
        let [own, other, stranger] = [1, 2, 3].map(|byte| DirectoryId([byte; 16]));
        let taken = |state, lines: String| {
            first_voters(Member { directory: Some(own), ..Member::believed(state) }, &lines, &[1, 11])
        };
        assert_eq!(taken(Voter::New, format!("11 {other}\n1 {own}\n")), Some(vec![own, other]));
        assert_eq!(taken(Voter::Emptied, format!("11 {other}\n1 {own}\n")), None);
        assert_eq!(taken(Voter::New, format!("11 {other}\n1 {stranger}\n")), None);
        assert_eq!(taken(Voter::New, format!("1 {own}\n")), None);
    }
}
