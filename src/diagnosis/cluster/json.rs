//! What `kafka-node status --cluster --json` prints. The web page reads it too (`report::cluster`).

use serde_json::{Value, json};

use crate::assessment::assess;
use crate::cluster::documents::fingerprint::is_same_configuration;
use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::safety::verdict::MemberState;
use crate::config::{ClusterKind, Node};
use crate::model::Role;
use crate::report::peers;
use crate::report::progress::WorkProgress;

use super::ClusterStatus;

impl ClusterStatus<'_> {
    pub(crate) fn json(&self) -> Value {
        let mut nodes: Vec<Value> = self.config.nodes.iter().map(|node| self.node_json(node)).collect();
        for (node, report) in nodes.iter_mut().zip(&self.reports) {
            node["report"] = json!(report);
        }
        let parsed = |text: String| serde_json::from_str::<Value>(&text).unwrap_or_default();
        json!({
            "cluster": self.config.cluster,
            "plain": self.is_plain(),
            "assessment": assess(&self.observation()),
            "problems": self.problems(),
            "nodes": nodes,
            "partitions": {
                "all": self.partitions.all,
                "under_replicated": self.partitions.under_replicated,
                "under_min_isr": self.partitions.refusing,
                "under_min_isr_topics": self.partitions.refusing_topics,
                "under_min_isr_complete": self.partitions.knows_minimums,
                "offline": self.partitions.offline,
            },
            "lock": self.lock.as_ref().ok().map(|lock| parsed(lock.render())),
            "roll": self.roll.as_ref().ok().and_then(|roll| roll.as_ref().map(|roll| parsed(roll.render()))),
            // The lines of text; null if no upgrade is in progress, or if it cannot be read.
            "upgrade": self.upgrade().ok().flatten(),
            "progress": self.progress(),
            "power_down": self.view.cluster_stop,
            "watchdog_off": self.watchdog.as_ref().ok(),
            "shortages": self.shortages(),
            "clocks": self.clocks(),
            "unread": self.view.unread,
        })
    }

    /// The long work that is not over. A rolling restart that is a step of other work is not listed again.
    fn progress(&self) -> Vec<WorkProgress> {
        let online: Option<Vec<_>> = self.online_nodes.as_ref().ok().map(|all| all.iter().flatten().cloned().collect());
        let (roll, now) = (self.roll.as_ref().ok().and_then(Option::as_ref), &self.now);
        let upgrade = self.upgrade.as_ref().ok().and_then(|doc| doc.upgrade.as_ref()).filter(|it| !it.is_over(roll));
        let change = self.change(roll);
        let owners = [upgrade.map(|it| it.roll_id()), change.map(|it| it.flow.roll_id())];
        let other = roll.filter(|roll| !roll.is_over() && !owners.contains(&Some(roll.id.clone())));
        let change = change.map(|change| change.progress(roll, online.as_deref(), now));
        let upgrade = upgrade.map(|upgrade| upgrade.progress(roll, online.as_deref(), now));
        upgrade
            .into_iter()
            .chain(change)
            .chain(other.map(|roll| WorkProgress::of_roll(roll, online.as_deref(), now)))
            .collect()
    }

    fn node_json(&self, node: &Node) -> Value {
        // With ZooKeeper, whether this broker is the controller. With KRaft, the state of this node's controller.
        let member = self.member(node).map(code);
        let (zookeeper, controller) = match self.config.kind {
            ClusterKind::KraftInMigration(_) | ClusterKind::Kraft { .. } => (Value::Null, json!(member)),
            ClusterKind::ZooKeeper | ClusterKind::ZooKeeperInMigration(_) => {
                (json!(member), json!(node.roles.has(Role::Kafka).then(|| self.is_controller(node))))
            }
        };
        json!({
            "name": node.name.as_str(),
            "id": node.id,
            "left": self.view.left.contains(&node.name),
            "http": peers::address(self.config, node),
            "zookeeper": zookeeper,
            "registered": self.registered(node),
            "controller": controller,
            "leads": self.partitions_of(node).0,
            "out_of_sync": self.partitions_of(node).1,
            "kafka_release": self.presence(node).map(|online| &online.facts.kafka_release),
            "disk_free_percent": self.presence(node).map(|online| online.facts.disk_free_percent),
            "disks": self.presence(node).map_or(&[][..], |online| &online.facts.disks),
            "resources": self.last_presence(node).map(|online| &online.facts.resources),
            "shortages": self.last_presence(node).map(OnlineNode::dated_shortages).unwrap_or_default(),
            "needs_restart": self.presence(node).map_or(&[][..], |online| &online.facts.needs_restart),
            "former_settings": self.presence(node).map_or(&[][..], |online| &online.facts.former_settings),
            "held": self.presence(node).map(|online| &online.facts.held),
            "reasons": self.presence(node).map_or(&[][..], |online| &online.facts.reasons),
            "taken_out": self.presence(node).map(|online| &online.facts.taken_out),
            "trouble": self.presence(node).map(|online| &online.facts.trouble),
            "certificate": self.presence(node).map(|online| &online.facts.certificate),
            "loss": self.presence(node).map(|online| &online.facts.loss),
            "needs_reload": self.presence(node).is_some_and(|online| online.facts.needs_reload),
            "presence": self.presence(node).map(|online| json!({
                "well": online.seen.healthy,
                "words": online.seen.status,
                "for_seconds": online.lasting_at(&self.now).as_secs(),
                "age_seconds": online.age.as_secs(),
                "version": online.seen.version,
                // An unknown configuration counts as the same, because this field has only two values.
                "same_configuration": is_same_configuration(&online.seen.config, &self.config.fingerprint) != Some(false),
                "machine": online.machine,
                "boot": online.boot,
                "watchdog_off": online.watchdog_off,
            })),
        })
    }
}

/// The state of a quorum member in JSON.
fn code(member: MemberState) -> &'static str {
    match member {
        MemberState::Serving { role, .. } => role.as_str(),
        MemberState::NotServing => "not-serving",
        MemberState::Silent => "silent",
    }
}
