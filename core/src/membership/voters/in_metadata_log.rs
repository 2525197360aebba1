//! Compares the voters in a controller's metadata log with the configuration. A dynamic quorum takes ids and addresses
//! only from that log, and needs a leader to change them.

use crate::config::Config;
use crate::model::{DirectoryId, Role, WaitReason, without_brackets};

/// A voter as the metadata log has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedVoter {
    pub id: i32,
    pub directory: DirectoryId,
    /// Host and port of the configured listener, if the voter has one of that name.
    pub endpoint: Option<(String, u16)>,
}

/// Why these `voters` may elect no leader. `own` is the id of this controller's directory. `is_same_host` compares two
/// different names.
pub fn obstacles(
    config: &Config,
    voters: &[LoggedVoter],
    own: Option<DirectoryId>,
    is_same_host: impl Fn(&str, &str) -> bool,
) -> Vec<WaitReason> {
    let moved = voters.iter().filter_map(|voter| {
        let node = config.nodes_with(Role::Controller).find(|node| node.controller == voter.id)?;
        let (host, port) = voter.endpoint.as_ref()?;
        let (logged, configured) = (without_brackets(host), without_brackets(&node.address));
        let is_same = *port == config.controller.port && (logged == configured || is_same_host(logged, configured));
        (!is_same).then(|| format!("{} at {host}:{port}", node.name))
    });
    let logged: Vec<String> = moved.collect();
    let mut found = Vec::new();
    // A majority that finds each other elects a leader, which records the new addresses of the others.
    if voters.len() > 1 && logged.len() * 2 >= voters.len() {
        found.push(WaitReason::VoterAddresses { logged });
    }
    let is_other = |voter: &LoggedVoter| voter.directory.0 != [0; 16] && Some(voter.directory) != own;
    if voters.iter().any(|voter| voter.id == config.this_node().controller && is_other(voter)) {
        found.push(WaitReason::VoterDirectory { directory: config.controller.data_dir.display().to_string() });
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const OWN: DirectoryId = DirectoryId([1; 16]);

    /// The codes on the first of three nodes, whose log has voters at these `endpoints`.
    fn codes(endpoints: &[(&str, u16)], own: Option<DirectoryId>) -> Vec<&'static str> {
        let node = |id| format!("[[node]]\nname = 'n{id}'\nid = {id}\naddress = '10.0.0.{id}'\n");
        let nodes: String = (1..=3).map(node).collect();
        let text = format!("cluster.id = 'orders'\ncontroller = {{ combined = true, quorum = 'dynamic' }}\n{nodes}");
        let config = crate::config::read(&[("f".to_owned(), &text)], Some("n1"), &[]).expect("valid");
        let voter = |(id, (host, port)): (u8, &(&str, u16))| LoggedVoter {
            id: id.into(),
            directory: DirectoryId([id; 16]),
            endpoint: Some(((*host).to_owned(), *port)),
        };
        let voters: Vec<LoggedVoter> = (1..).zip(endpoints).map(voter).collect();
        obstacles(&config, &voters, own, |logged, _| logged == "alias").iter().map(WaitReason::code).collect()
    }

    #[test]
    fn new_addresses_matter_once_the_unchanged_voters_are_no_majority() {
        let [one, two, three, old, alias] = ["10.0.0.1", "10.0.0.2", "10.0.0.3", "old", "alias"].map(|it| (it, 9093));
        for fine in [&[one, two, three][..], &[one, old, three], &[alias; 3], &[old], &[]] {
            assert_eq!(codes(fine, Some(OWN)), [""; 0], "{fine:?}");
        }
        for moved in [&[old; 3][..], &[one, old, old], &[one, old], &[one, (two.0, 9), (three.0, 9)]] {
            assert_eq!(codes(moved, Some(OWN)), ["voter-addresses"], "{moved:?}");
        }
    }

    #[test]
    fn a_log_that_was_moved_without_the_id_of_its_directory_has_no_vote() {
        for own in [None, Some(DirectoryId([9; 16]))] {
            assert_eq!(codes(&[("10.0.0.1", 9093)], own), ["voter-directory"]);
            assert_eq!(codes(&[], own), [""; 0], "a static quorum");
        }
    }
}
