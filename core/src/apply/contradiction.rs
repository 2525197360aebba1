//! The actions of a change that a node refuses, because its own configuration does not ask for them. A plan follows
//! from the same files, but the node does not rely on a document for what removes a node, a vote or a protection.

use crate::config::Config;
use crate::config::security::SecurityPhase;
use crate::model::Role;

use super::tasks::Action;

/// Why a node with the configuration `own` must not do `action`.
pub fn of(action: &Action, own: &Config) -> Option<String> {
    let staying = |role| own.nodes_with(role).filter(|node| !node.leaves);
    let this = own.this_node();
    let what = match action {
        Action::MarkLeft | Action::Stop if !this.leaves => format!("{} leaves", this.name),
        Action::ForgetBroker(broker) => {
            format!("{} leaves", staying(Role::Kafka).find(|node| node.broker == *broker)?.name)
        }
        Action::Unregister(id) | Action::ChangeVoter { id, adds: false } => {
            format!("{} loses its controller", staying(Role::Controller).find(|node| node.controller == *id)?.name)
        }
        Action::StopMember(role) if *role == Role::Kafka || own.with_members(None).this_node().roles.has(*role) => {
            format!("{} loses the role {role}", this.name)
        }
        Action::MakeDynamic if !own.is_dynamic(Role::Controller) => "the quorum is dynamic".to_owned(),
        Action::ChoosePhase(SecurityPhase::Closed) if !own.security.enabled => "the cluster is secured".to_owned(),
        Action::SetZnodeAcls { protects: false } if own.security.phase == SecurityPhase::Closed => {
            "the cluster is open".to_owned()
        }
        Action::MarkLeft
        | Action::Stop
        | Action::ChangeVoter { adds: true, .. }
        | Action::StopMember(_)
        | Action::MakeDynamic
        | Action::ChoosePhase(_)
        | Action::SetZnodeAcls { .. }
        // These only look, wait or restart, or they compare their values with the files themselves.
        | Action::SameFiles
        | Action::SameLoaded
        | Action::AwaitNoLock
        | Action::AwaitDropped(_)
        | Action::AwaitStopped { .. }
        | Action::AwaitEmpty(_)
        | Action::AwaitNoVote(_)
        | Action::ReleaseLock(_)
        | Action::ChooseMembers(_)
        | Action::ChooseLogins(..)
        | Action::ProveLogins
        | Action::Reload
        | Action::RemoveTemporary
        | Action::RestartServers(_) => return None,
    };
    Some(format!("this node's configuration does not say that {what}; run kafka-node apply abort"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::BrokerId;

    #[test]
    fn only_what_the_files_remove_is_removed() {
        let text = "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller.quorum = 'dynamic'\n\
                    node = [{ name = 'n1', id = 1 }, { name = 'n2', id = 2, leaves = true }]";
        let [stays, leaves] =
            ["n1", "n2"].map(|node| crate::config::read(&[("f".to_owned(), text)], Some(node), &[]).expect("valid"));
        let removal = |config: &Config| {
            let (broker, id) = (config.this_node().broker, config.this_node().controller);
            let vote = Action::ChangeVoter { id, adds: false };
            [Action::MarkLeft, Action::Stop, Action::ForgetBroker(broker), Action::Unregister(id), vote]
        };
        assert!(removal(&stays).iter().all(|action| of(action, &stays).is_some()));
        assert!(removal(&leaves).iter().all(|action| of(action, &leaves).is_none()));
        assert_eq!(of(&Action::ForgetBroker(BrokerId(9)), &stays), None, "its entry was deleted");
        for action in [Action::StopMember(Role::Controller), Action::ChoosePhase(SecurityPhase::Closed)] {
            assert!(of(&action, &stays).is_some(), "{action:?}");
        }
    }
}
