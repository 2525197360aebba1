//! The switches that can keep the watchdog of a node off: the key in the configuration, the node's own switch, and the
//! switch of the cluster. The watchdog is on only if none of them is off. Commands can also switch single actions.
//!
//! Times are RFC 3339 by the wall clock, because a switch survives reboots and is shared between machines.

use serde::{Deserialize, Serialize};

use super::{Automatic, Intervention, Modes, OffScope, WatchdogOff, since_1970};

/// Replaces the holder of the restart token in the reply to a request, while the watchdog is off for the cluster.
pub const TOKEN_WITHHELD: &str = "(the watchdog is off)";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Switches {
    configuration: Option<WatchdogOff>,
    node: Option<WatchdogOff>,
    /// A switch for the cluster that a command on this node has not stored in the cluster yet. It applies to this node.
    unshared: Option<WatchdogOff>,
    /// The switch of the cluster as last read. It applies while the cluster cannot be read.
    cluster: Option<WatchdogOff>,
    /// The actions that a command has set to report on this node, and those of the cluster as last read.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    node_actions: Vec<ActionOff>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    cluster_actions: Vec<ActionOff>,
}

/// A command has set one action to report.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ActionOff {
    /// Its name. A later kafka-node may have more actions.
    pub action: String,
    #[serde(flatten)]
    pub off: WatchdogOff,
}

/// What `kafka-node watchdog` or `kafka-node actions` changes on its own node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SwitchChange {
    NodeOff(WatchdogOff),
    NodeOn,
    /// The command is about to store this switch in the cluster.
    ClusterRequested(WatchdogOff),
    /// The command has stored this switch in the cluster.
    ClusterOff(WatchdogOff),
    ClusterOn,
    Report(Vec<ActionOff>),
    /// With the names of the actions.
    Act(Vec<String>),
}

impl SwitchChange {
    /// Changes the switches of single actions, which are those of a node or of the cluster.
    pub fn apply_to(&self, actions: &mut Vec<ActionOff>) {
        match self {
            SwitchChange::Report(added) => {
                for switch in added {
                    actions.retain(|it| it.action != switch.action);
                    actions.push(switch.clone());
                }
            }
            SwitchChange::Act(names) => actions.retain(|it| !names.contains(&it.action)),
            SwitchChange::NodeOff(_)
            | SwitchChange::NodeOn
            | SwitchChange::ClusterRequested(_)
            | SwitchChange::ClusterOff(_)
            | SwitchChange::ClusterOn => {}
        }
    }
}

impl Switches {
    pub fn apply(&mut self, change: SwitchChange) {
        let scoped = |scope, off| Some(WatchdogOff { scope, ..off });
        match change {
            SwitchChange::NodeOff(off) => self.node = scoped(OffScope::Node, off),
            SwitchChange::NodeOn => (self.node, self.unshared) = (None, None),
            SwitchChange::ClusterRequested(off) => self.unshared = scoped(OffScope::Node, off),
            SwitchChange::ClusterOff(off) => (self.cluster, self.unshared) = (scoped(OffScope::Cluster, off), None),
            SwitchChange::ClusterOn => (self.cluster, self.unshared) = (None, None),
            SwitchChange::Report(_) | SwitchChange::Act(_) => change.apply_to(&mut self.node_actions),
        }
    }

    /// Follows `[watchdog] enabled`. The time since when it is false survives a reload.
    pub fn configure(&mut self, enabled: bool, now: &str) {
        let off = self.configuration.take().unwrap_or_else(|| WatchdogOff {
            by: "the configuration".to_owned(),
            because: "[watchdog] enabled = false".to_owned(),
            since: now.to_owned(),
            until: None,
            scope: OffScope::Configuration,
        });
        self.configuration = (!enabled).then_some(off);
    }

    /// Follows the switch of the cluster, as just read. A damaged one has no time, and gets that of the first read.
    pub fn follow_cluster(&mut self, mut read: Option<WatchdogOff>, now: &str) {
        if let Some(off) = read.as_mut().filter(|off| off.since.is_empty()) {
            let known = self.cluster.as_ref().filter(|known| known.because == off.because);
            off.since = known.map_or(now, |known| &known.since).to_owned();
        }
        // The command has stored its switch, but was interrupted or has lost the reply.
        self.unshared.take_if(|own| read == Some(WatchdogOff { scope: OffScope::Cluster, ..own.clone() }));
        self.cluster = read.filter(|off| !off.has_expired(now));
    }

    pub fn follow_actions_of_cluster(&mut self, read: &[ActionOff], now: &str) {
        self.cluster_actions = read.iter().filter(|it| !it.off.has_expired(now)).cloned().collect();
    }

    /// What counts of the cluster's switches if they were read without a signature. They can switch something off, but
    /// what this node knows to be off stays so until its end.
    pub fn only_added(
        &self,
        off: Option<&WatchdogOff>,
        actions: &[ActionOff],
    ) -> (Option<WatchdogOff>, Vec<ActionOff>) {
        let is_new = |read: &&ActionOff| self.cluster_actions.iter().all(|known| known.action != read.action);
        let actions = self.cluster_actions.iter().chain(actions.iter().filter(is_new));
        (self.cluster.as_ref().or(off).cloned(), actions.cloned().collect())
    }

    /// The actions that commands have set to report one by one.
    pub fn modes(&self) -> Modes {
        let mut modes = Modes::default();
        self.of_actions().filter_map(|it| Automatic::named(&it.action)).for_each(|it| modes.set_to_report(it));
        modes
    }

    /// The switch by which `action` only reports, and how to undo it.
    pub fn why_only_reports(&self, action: Automatic) -> Option<String> {
        let name = action.describe().name;
        if let Some(ActionOff { off, .. }) = self.of_actions().find(|it| it.action == name && action.can_only_report())
        {
            let option = if off.scope == OffScope::Cluster { " --cluster" } else { "" };
            let until = off.until.as_ref().map(|until| format!(" until {until}")).unwrap_or_default();
            return Some(format!("kafka-node actions report{option} by {}{until}: {}", off.by, off.because));
        }
        let off = self.all_off().into_iter().next()?;
        action.follows_watchdog().then(|| off.to_string())
    }

    /// Those of `actions report` without `--cluster`.
    pub fn node_actions(&self) -> &[ActionOff] {
        &self.node_actions
    }

    pub(crate) fn of_actions(&self) -> impl Iterator<Item = &ActionOff> {
        self.node_actions.iter().chain(&self.cluster_actions)
    }

    pub(crate) fn can_expire(&self) -> bool {
        let of_watchdog = [&self.node, &self.unshared, &self.cluster].into_iter().flatten();
        of_watchdog.chain(self.of_actions().map(|it| &it.off)).any(|off| off.until.is_some())
    }

    /// Removes the switches whose time is over.
    pub fn expire(&mut self, now: &str) {
        for switch in [&mut self.node, &mut self.unshared, &mut self.cluster] {
            switch.take_if(|off| off.has_expired(now));
        }
        for actions in [&mut self.node_actions, &mut self.cluster_actions] {
            actions.retain(|it| !it.off.has_expired(now));
        }
    }

    /// All switches that are off. The first one lasts longest, so it tells until when the watchdog is off.
    pub fn all_off(&self) -> Vec<WatchdogOff> {
        let all = [&self.cluster, &self.node, &self.unshared, &self.configuration];
        let mut off: Vec<WatchdogOff> = all.into_iter().flatten().cloned().collect();
        off.sort_by_key(|off| off.until.as_deref().and_then(since_1970).map(std::cmp::Reverse));
        off
    }
}

impl WatchdogOff {
    pub fn has_expired(&self, now: &str) -> bool {
        self.until.as_deref().and_then(since_1970).zip(since_1970(now)).is_some_and(|(until, now)| until <= now)
    }

    /// `off on this node since 2026-01-01T02:00:00Z, by ada on kafkanode1: heap dump`, with `node` for "this node".
    pub fn describe(&self, node: &str) -> String {
        let place =
            if self.scope == OffScope::Cluster { "in the whole cluster".to_owned() } else { format!("on {node}") };
        let since = if self.since.is_empty() { String::new() } else { format!(" since {}", self.since) };
        let until = self.until.as_ref().map(|until| format!(" until {until}")).unwrap_or_default();
        format!("off {place}{since}{until}, by {}: {}", self.by, self.because)
    }
}

impl OffScope {
    /// The stable word in the metrics.
    pub fn label(self) -> &'static str {
        match self {
            OffScope::Configuration => "configuration",
            OffScope::Node => "node",
            OffScope::Cluster => "cluster",
        }
    }

    /// How an operator turns such a switch on again.
    pub fn remedy(self) -> &'static str {
        match self {
            OffScope::Configuration => "set [watchdog] enabled = true, then: systemctl reload kafka-node",
            OffScope::Node => "kafka-node watchdog on",
            OffScope::Cluster => "kafka-node watchdog on --cluster",
        }
    }
}

impl Intervention {
    /// The stable word in JSON, in the metrics and in `state_dir`.
    pub fn label(self) -> String {
        match self {
            Intervention::Fence => "fence".to_owned(),
            Intervention::TakeOut => "take-out".to_owned(),
            Intervention::Restart(role) => format!("restart-{role}"),
            Intervention::ReplaceVoter => "replace-voter".to_owned(),
            Intervention::GoBack(role) => format!("former-settings-{role}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(hour: u32) -> String {
        format!("2026-01-01T{hour:02}:00:00Z")
    }

    fn off(because: &str, until: Option<u32>) -> WatchdogOff {
        let (by, because) = ("ada".to_owned(), because.to_owned());
        WatchdogOff { by, because, since: at(0), until: until.map(at), scope: OffScope::Cluster }
    }

    fn scopes(switches: &Switches) -> Vec<&'static str> {
        switches.all_off().iter().map(|off| off.scope.label()).collect()
    }

    #[test]
    fn the_switch_that_lasts_longest_is_first_and_each_ends_on_its_own() {
        let mut switches = Switches::default();
        switches.follow_cluster(Some(off("peak", Some(2))), &at(0));
        switches.apply(SwitchChange::NodeOff(off("dump", Some(3))));
        switches.configure(false, &at(1));
        switches.configure(false, &at(2));
        assert_eq!(scopes(&switches), ["configuration", "node", "cluster"]);
        assert_eq!(switches.all_off()[0].since, at(1));
        switches.configure(true, &at(2));
        switches.expire(&at(2));
        switches.follow_cluster(Some(off("peak", Some(2))), &at(2));
        assert_eq!(scopes(&switches), ["node"]);
        switches.expire(&at(3));
        assert_eq!(switches, Switches::default());
    }

    #[test]
    fn an_action_reports_until_its_switches_of_the_node_and_of_the_cluster_have_both_ended() {
        let brake = |until| vec![ActionOff { action: "brake".to_owned(), off: off("peak", until) }];
        let mut switches = Switches::default();
        switches.apply(SwitchChange::Report(brake(None)));
        switches.follow_actions_of_cluster(&brake(Some(2)), &at(1));
        switches.apply(SwitchChange::Act(vec!["brake".to_owned()]));
        let reasons = [Automatic::Brake, Automatic::TakeOut].map(|it| switches.why_only_reports(it));
        let reason = format!("kafka-node actions report --cluster by ada until {}: peak", at(2));
        assert_eq!(reasons, [Some(reason), None]);
        assert!(switches.all_off().is_empty() && switches.can_expire());
        switches.expire(&at(2));
        assert_eq!(switches, Switches::default());
    }

    #[test]
    fn a_request_that_the_cluster_has_not_stored_stays_on_this_node() {
        let mut switches = Switches::default();
        switches.apply(SwitchChange::ClusterRequested(off("peak", None)));
        switches.follow_cluster(None, &at(1));
        assert_eq!(scopes(&switches), ["node"]);
        switches.follow_cluster(Some(off("peak", None)), &at(1));
        assert_eq!(scopes(&switches), ["cluster"], "only the reply was lost");
        switches.apply(SwitchChange::NodeOn);
        assert_eq!(scopes(&switches), ["cluster"]);
        switches.follow_cluster(None, &at(2));
        assert_eq!(switches, Switches::default());
    }

    #[test]
    fn a_damaged_switch_of_the_cluster_keeps_the_time_of_its_first_read() {
        let mut switches = Switches::default();
        for hour in [1, 2] {
            switches.follow_cluster(Some(WatchdogOff { since: String::new(), ..off("damaged", None) }), &at(hour));
            assert_eq!(switches.all_off()[0].since, at(1));
        }
    }

    #[test]
    fn a_read_without_a_signature_adds_switches_but_lifts_and_shortens_none() {
        let off = |until: Option<&str>| {
            let (by, because, since) = Default::default();
            WatchdogOff { by, because, since, until: until.map(str::to_owned), scope: OffScope::Cluster }
        };
        let action = |name: &str, until| ActionOff { action: name.to_owned(), off: off(until) };
        let mut switches = Switches::default();
        assert_eq!(switches.only_added(Some(&off(None)), &[]).0, Some(off(None)));

        switches.follow_cluster(Some(off(None)), "");
        switches.follow_actions_of_cluster(&[action("finish-upgrade", None)], "");
        assert_eq!(switches.only_added(None, &[]), (Some(off(None)), vec![action("finish-upgrade", None)]));
        let soon = Some("2026-01-01T00:00:01Z");
        let read = switches.only_added(Some(&off(soon)), &[action("finish-upgrade", soon), action("brake", None)]);
        assert_eq!(read, (Some(off(None)), vec![action("finish-upgrade", None), action("brake", None)]));
    }
}
