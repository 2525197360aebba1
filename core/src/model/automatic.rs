//! The one list of the automatic actions of kafka-node, and whether each acts or only reports.
//!
//! `Supervisor::mode` answers that for the present moment. Only the check before a take-out also reads the cluster's
//! switches itself, because a slow disk can keep them from the supervisor.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Intervention, Role};

/// Something that kafka-node does without a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Automatic {
    RestartExited,
    FenceExited,
    EndEpoch,
    FenceSilent,
    FenceDeadMachine,
    RestartHung,
    UnblockElection,
    ReplaceVoter,
    GoBack,
    TakeOut,
    MovePresenceLeader,
    HoldStart,
    HoldStop,
    ElectPreferredLeaders,
    Brake,
    Reserve,
    EndThrottle,
    WriteBack,
    RestoreMinInsync,
    CreateTopic,
    MaintainTopics,
    ReloadCertificate,
    ReloadForSecret,
    ArchiveClasses,
    OrderedReboot,
    FinishUpgrade,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ActionMode {
    Acts,
    /// The action does not begin, and what it has in force ends: a quota is lifted, a reserve removed, a broker started.
    /// Its warnings stay.
    Reports,
}

/// What an operator must know before an action is allowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Description {
    pub name: &'static str,
    pub trigger: &'static str,
    pub effect: &'static str,
    pub worst_case: &'static str,
    pub budget: Budget,
    pub switch: Switch,
}

/// What limits the repetitions of an action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Budget {
    /// `[watchdog] budget` in each `budget_period`.
    Watchdog,
    Own(&'static str),
    Unlimited,
}

/// What makes an action only report, beside `[actions]` and `kafka-node actions report`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Switch {
    /// Nothing else.
    Own,
    /// `[watchdog] enabled` and `kafka-node watchdog off`.
    Watchdog,
    /// The same, and also this key.
    WatchdogOrKey(&'static str),
    Key(&'static str),
    /// Not even those do, for this reason.
    None(&'static str),
}

/// The actions that only report even while the watchdog is on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Modes(BTreeSet<Automatic>);

impl Modes {
    pub fn set_to_report(&mut self, action: Automatic) {
        self.0.insert(action);
    }

    pub(crate) fn of(&self, action: Automatic, is_watchdog_off: bool) -> ActionMode {
        let is_set = self.0.contains(&action) && action.can_only_report();
        let reports = is_set || (is_watchdog_off && action.follows_watchdog());
        if reports { ActionMode::Reports } else { ActionMode::Acts }
    }
}

impl Automatic {
    pub const ALL: [Automatic; 26] = [
        Automatic::RestartExited,
        Automatic::FenceExited,
        Automatic::EndEpoch,
        Automatic::FenceSilent,
        Automatic::FenceDeadMachine,
        Automatic::RestartHung,
        Automatic::UnblockElection,
        Automatic::ReplaceVoter,
        Automatic::GoBack,
        Automatic::TakeOut,
        Automatic::MovePresenceLeader,
        Automatic::HoldStart,
        Automatic::HoldStop,
        Automatic::ElectPreferredLeaders,
        Automatic::Brake,
        Automatic::Reserve,
        Automatic::EndThrottle,
        Automatic::WriteBack,
        Automatic::RestoreMinInsync,
        Automatic::CreateTopic,
        Automatic::MaintainTopics,
        Automatic::ReloadCertificate,
        Automatic::ReloadForSecret,
        Automatic::ArchiveClasses,
        Automatic::OrderedReboot,
        Automatic::FinishUpgrade,
    ];

    pub fn can_only_report(self) -> bool {
        !matches!(self.describe().switch, Switch::None(_))
    }

    /// Whether `[actions] default` and `actions report all` include it. The others keep the cluster safe: they hold back
    /// a reboot, protect kafka-node's own topic, and undo a step of `kafka-node recover`.
    pub fn follows_default(self) -> bool {
        let protects = matches!(self, Automatic::HoldStop | Automatic::MaintainTopics | Automatic::RestoreMinInsync);
        self.can_only_report() && !protects
    }

    pub fn follows_watchdog(self) -> bool {
        matches!(self.describe().switch, Switch::Watchdog | Switch::WatchdogOrKey(_))
    }

    pub fn named(name: &str) -> Option<Automatic> {
        Automatic::ALL.into_iter().find(|it| it.describe().name == name)
    }

    /// The action that an operator wants to switch, or a sentence that says why there is none.
    pub fn with_switch(name: &str) -> Result<Automatic, String> {
        let Some(action) = Automatic::named(name) else {
            let shown = name.escape_debug();
            if let Some(similar) = Automatic::named(&name.to_lowercase().replace('_', "-")) {
                return Err(format!("no action is called {shown}; did you mean {}?", similar.describe().name));
            }
            let names = Automatic::ALL.into_iter().filter(|it| it.can_only_report()).map(|it| it.describe().name);
            let names = Vec::from_iter(names).join(", ");
            return Err(format!("no action is called {shown}; these can be set to report: {names}"));
        };
        match action.describe().switch {
            Switch::None(reason) => Err(format!("{name} cannot be set to report: {reason}")),
            Switch::Own | Switch::Watchdog | Switch::WatchdogOrKey(_) | Switch::Key(_) => Ok(action),
        }
    }

    /// The parts of this node's `[watchdog] budget` that it uses. A dead machine has a budget of its own.
    pub fn spends(self) -> Vec<Intervention> {
        match self {
            Automatic::FenceSilent => vec![Intervention::Fence],
            Automatic::TakeOut => vec![Intervention::TakeOut],
            Automatic::RestartHung => Role::ALL.map(Intervention::Restart).into(),
            Automatic::UnblockElection => vec![Intervention::Restart(Role::ZooKeeper)],
            Automatic::ReplaceVoter => vec![Intervention::ReplaceVoter],
            Automatic::GoBack => Role::ALL.map(Intervention::GoBack).into(),
            _ => Vec::new(), // a test compares this with `Budget`
        }
    }

    pub const fn describe(self) -> Description {
        match self {
            Automatic::RestartExited => Description {
                name: "restart-exited",
                trigger: "a JVM has exited",
                effect: "starts it again",
                worst_case: "a JVM that always crashes starts once a minute",
                budget: Budget::Own("a pause that doubles up to a minute"),
                switch: Switch::None("systemd would restart plain Kafka too"),
            },
            Automatic::FenceExited => Description {
                name: "fence-exited",
                trigger: "this node's broker has exited, or shuts down after a signal from another program",
                effect: "closes its session, so that other brokers take over at once",
                worst_case: "its partitions change their leader some seconds before Kafka would do that",
                budget: Budget::Unlimited,
                switch: Switch::None("that broker serves no client any more"),
            },
            Automatic::EndEpoch => Description {
                name: "end-epoch",
                trigger: "the others take this node's controller for the leader, but it has exited or lost its log",
                effect: "tells them so, and they elect another leader at once",
                worst_case: "the quorum has one election more",
                budget: Budget::Own("once for each exit"),
                switch: Switch::None("that controller cannot lead any more"),
            },
            Automatic::FenceSilent => Description {
                name: "fence-silent",
                trigger: "this node's broker does not respond and does no work, or its disk is stalled",
                effect: "closes its session, so that other brokers take over",
                worst_case: "a broker that was about to go on loses its leaders, and must catch up",
                budget: Budget::Watchdog,
                switch: Switch::Watchdog,
            },
            Automatic::FenceDeadMachine => Description {
                name: "fence-dead-machine",
                trigger: "another node's machine does not respond, and the quorum confirms that",
                effect: "closes the session of its broker, so that other brokers take over",
                worst_case: "a broker that was cut off for seconds loses its leaders, and must catch up",
                budget: Budget::Own("[watchdog] budget in each budget_period, for each machine"),
                switch: Switch::Watchdog,
            },
            Automatic::RestartHung => Description {
                name: "restart-hung",
                trigger: "a JVM is frozen, deadlocked or only collects garbage, or its broker can no longer register or change an ISR",
                effect: "restarts it, after a thread dump if that can show the cause",
                worst_case: "a broker that would have gone on is killed, and must recover its logs",
                budget: Budget::Watchdog,
                switch: Switch::Watchdog,
            },
            Automatic::UnblockElection => Description {
                name: "unblock-election",
                trigger: "ZooKeeper elects no leader while its members change",
                effect: "stops this node's ZooKeeper server for ten seconds",
                worst_case: "the election lacks one vote for that time",
                budget: Budget::Watchdog,
                switch: Switch::Watchdog,
            },
            Automatic::ReplaceVoter => Description {
                name: "replace-voter",
                trigger: "this node's controller has a new disk, and is only an observer of a dynamic quorum",
                effect: "removes the voter with the old disk, and adds this controller",
                worst_case: "the quorum has one voter fewer until the second step succeeds",
                budget: Budget::Watchdog,
                switch: Switch::Watchdog,
            },
            Automatic::GoBack => Description {
                name: "former-settings",
                trigger: "a JVM does not start with changed settings or a new release",
                effect: "starts it with those with which it was last ready",
                worst_case: "the node runs other settings than its configuration has",
                budget: Budget::Watchdog,
                switch: Switch::Watchdog,
            },
            Automatic::TakeOut => Description {
                name: "take-out",
                trigger: "only this node's broker keeps waiting for a slow disk",
                effect: "stops the broker until the disk is fast again; with ZooKeeper it first resigns as the controller",
                worst_case: "its partitions lack a replica while the disk is slow, and a second fault stops their writes until it has caught up. So it acts only if [actions] names it",
                budget: Budget::Watchdog,
                switch: Switch::Watchdog,
            },
            Automatic::MovePresenceLeader => Description {
                name: "move-presence-leader",
                trigger: "this node is slow, and its broker leads the topic with the states of the nodes",
                effect: "lets another broker lead that topic",
                worst_case: "the states of the nodes are some seconds late",
                budget: Budget::Own("a pause that doubles up to 20 minutes"),
                switch: Switch::Watchdog,
            },
            Automatic::HoldStart => Description {
                name: "hold-start",
                trigger: "a check proves that the start of a JVM would fail, or could erase data",
                effect: "delays that start",
                worst_case: "the JVM stays down until an operator repairs the cause, or runs kafka-node recover",
                budget: Budget::Unlimited,
                switch: Switch::None("it protects the last copy; kafka-node why says how to override it"),
            },
            Automatic::HoldStop => Description {
                name: "hold-stop",
                trigger: "the machine goes down, but the cluster cannot do without this node",
                effect: "delays the stop",
                worst_case: "a reboot waits for [stop] gate_limit",
                budget: Budget::Own("[stop] gate_limit"),
                switch: Switch::Key("[stop] gate"),
            },
            Automatic::ElectPreferredLeaders => Description {
                name: "elect-preferred-leaders",
                trigger: "this node is healthy again after maintenance",
                effect: "moves the leaders back to its broker",
                worst_case: "clients look for the new leaders some minutes before Kafka would move them",
                budget: Budget::Own("once after each return"),
                switch: Switch::Own,
            },
            Automatic::Brake => Description {
                name: "brake",
                trigger: "producers are about to fill a disk that the cluster needs",
                effect: "sets a quota for all producers; after kafka-node disks rescue, also if it is switched off",
                worst_case: "producers of all topics wait, and give up records when their timeouts end",
                budget: Budget::Unlimited,
                switch: Switch::WatchdogOrKey("[disks] brake"),
            },
            Automatic::Reserve => Description {
                name: "reserve",
                trigger: "a data disk has ample room",
                effect: "allocates a file that kafka-node disks rescue can release; cuts it down when the disk is nearly full",
                worst_case: "the disk is full earlier by what is left of that file, at most 128 MB; a sudden fill can cost the broker one restart",
                budget: Budget::Own("one file on each disk"),
                switch: Switch::Key("[disks] reserve"),
            },
            Automatic::EndThrottle => Description {
                name: "end-throttle",
                trigger: "a disk has room again after kafka-node disks rescue",
                effect: "removes the throttle that the rescue has set for the replication to this broker",
                worst_case: "the broker catches up at full speed",
                budget: Budget::Own("once after each rescue"),
                switch: Switch::None("it is the last step of a command"),
            },
            Automatic::WriteBack => Description {
                name: "write-back",
                trigger: "the broker has appended records",
                effect: "syncs them to their disk",
                worst_case: "the disk gets up to 100 more small writes a second",
                budget: Budget::Own("32 syncs a second in each log directory, and a third of the disk's time"),
                switch: Switch::Key("[disks] write_back"),
            },
            Automatic::RestoreMinInsync => Description {
                name: "restore-min-insync",
                trigger: "enough replicas are in sync after kafka-node recover has lowered min.insync.replicas",
                effect: "restores the former value",
                worst_case: "the next failure of a broker stops writes, as it did before recover",
                budget: Budget::Own("once for each topic"),
                switch: Switch::Watchdog,
            },
            Automatic::CreateTopic => Description {
                name: "create-topic",
                trigger: "a cluster without ZooKeeper has no topic for the nodes' shared documents",
                effect: "creates it",
                worst_case: "a tool that manages all topics reports a difference",
                budget: Budget::Own("once"),
                switch: Switch::None("the maintenance lock and the watchdog's switch of the cluster are in that topic"),
            },
            Automatic::MaintainTopics => Description {
                name: "maintain-topics",
                trigger: "the topic for the states of the nodes is missing, or one of kafka-node's topics lacks a setting or an ACL",
                effect: "adds what is missing, and raises min.insync.replicas to 2 once the topic has three replicas",
                worst_case: "kafka-node's shared documents take no writes while two of their brokers are down",
                budget: Budget::Unlimited,
                switch: Switch::Watchdog,
            },
            Automatic::ReloadCertificate => Description {
                name: "reload-certificate",
                trigger: "a key store has a newer certificate than the JVM serves",
                effect: "lets Kafka load it without a restart",
                worst_case: "clients that do not trust the new certificate cannot connect",
                budget: Budget::Own("after a failure, a pause that doubles up to an hour"),
                switch: Switch::None("the operator has replaced the key store"),
            },
            Automatic::ReloadForSecret => Description {
                name: "reload-for-secret",
                trigger: "a file with a secret has arrived that was missing at the start",
                effect: "reloads the supervisor, which also loads the present configuration",
                worst_case: "an edit of the configuration counts without a reload by the operator",
                budget: Budget::Own("twice a minute"),
                switch: Switch::None("a JVM waits for that secret"),
            },
            Automatic::ArchiveClasses => Description {
                name: "archive-classes",
                trigger: "the node is healthy, and a JVM has no class data archive for its jars",
                effect: "runs Java to create one, which makes the next start faster",
                worst_case: "another JVM uses a core and memory for a short time",
                budget: Budget::Own("once for each JVM and set of jars"),
                switch: Switch::None("it changes nothing in the cluster"),
            },
            Automatic::OrderedReboot => Description {
                name: "ordered-reboot",
                trigger: "kafka-node roll reboot was run on any node, and it is this node's turn",
                effect: "reboots this machine, when the safety check allows it",
                worst_case: "whoever has the key for orders, such as the user kafka on any node, can reboot all machines in turn",
                budget: Budget::Own("once for each rolling restart"),
                switch: Switch::Own,
            },
            Automatic::FinishUpgrade => Description {
                name: "finish-upgrade",
                trigger: "all nodes have run the new release for the time in upgrade --soak, and the cluster is healthy",
                effect: "raises the protocol or metadata version",
                worst_case: "the cluster can no longer return to the old release",
                budget: Budget::Own("once for each upgrade"),
                switch: Switch::Own,
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn reporting(modes: &Modes, is_watchdog_off: bool) -> Vec<&'static str> {
        let actions = Automatic::ALL.into_iter().filter(|it| modes.of(*it, is_watchdog_off) == ActionMode::Reports);
        actions.map(|it| it.describe().name).collect()
    }

    #[test]
    fn the_list_has_the_actions_in_their_order_and_each_name_once() {
        assert!(Automatic::ALL.iter().enumerate().all(|(index, action)| *action as usize == index));
        assert_eq!(BTreeSet::from(Automatic::ALL.map(|it| it.describe().name)).len(), Automatic::ALL.len());
    }

    #[test]
    fn exactly_the_actions_with_the_watchdog_s_budget_spend_it() {
        assert!(Automatic::ALL.iter().all(|it| (it.describe().budget == Budget::Watchdog) != it.spends().is_empty()));
    }

    #[test]
    fn the_watchdog_switches_neither_the_gate_nor_the_reserve_nor_the_write_back() {
        assert_eq!(reporting(&Modes::default(), false), [""; 0]);
        assert_eq!(
            reporting(&Modes::default(), true).join(" "),
            "fence-silent fence-dead-machine restart-hung unblock-election replace-voter former-settings take-out \
             move-presence-leader brake restore-min-insync maintain-topics"
        );
    }

    #[test]
    fn an_action_reports_alone_unless_it_has_no_switch() {
        let mut modes = Modes::default();
        for action in [Automatic::TakeOut, Automatic::WriteBack, Automatic::HoldStart] {
            modes.set_to_report(action);
        }
        assert_eq!(reporting(&modes, false), ["take-out", "write-back"]);
    }
}
