//! What the node tells the other supervisors, and how it keeps its own slowness from delaying that.

use crate::cluster::store::succession::Attempts;
use crate::cluster::store::topic_settings::PRESENCE_TOPIC;
use crate::model::{Automatic, Moment, NodeFacts, Notice, Presence, Shortage};

use super::messages::{Job, Now};
use super::wiring::Node;

/// In characters. Each node reads the presences of all others.
const LONGEST_REASON: usize = 1000;

/// The broker that leads the topic of the presences.
#[derive(Debug, Default)]
pub(super) struct PresenceLeader {
    pub(super) is_this_node: bool,
    attempts: Attempts,
}

impl Node {
    /// Adds what the watches know to the supervisor's `presence`. The runtime adds the facts that only people read.
    pub(super) fn complete_presence(&mut self, now: Now, ask: u64, presence: &mut Presence) {
        let mut facts = NodeFacts {
            shortages: self.shortages(now.moment),
            waits_to_stop: self.supervisor.waits_to_stop(),
            started_after_stop: self.supervisor.started_after_stop(),
            taken_out: self.supervisor.taken_out_for().map(str::to_owned),
            held: self
                .supervisor
                .first_blocker()
                .map(|it| (it.code().into(), it.to_string().chars().take(LONGEST_REASON).collect())),
            resources: self.resource_use(now.moment),
            sent_at: i64::try_from(now.since_1970.as_millis()).ok(),
            gap: self.power_cut.gap,
            knows_actions: true,
            can_wait: true,
            withholds_finish: !self.supervisor.acts(Automatic::FinishUpgrade),
            withholds_reboot: !self.supervisor.acts(Automatic::OrderedReboot),
            ..NodeFacts::default()
        };
        self.space.add_to(now.moment, &mut facts);
        if facts.shortages.iter().any(Shortage::is_slowdown) {
            self.give_up_presences(now.moment);
        }
        presence.watchdog_off = self.switches.begin_read(ask);
        presence.facts = Some(Box::new(facts));
    }

    fn give_up_presences(&mut self, now: Moment) {
        if !self.presence_leader.is_this_node || !self.presence_leader.attempts.begin(now) {
            return;
        }
        if self.supervisor.acts(Automatic::MovePresenceLeader) {
            self.run(Job::MovePresenceLeader);
        } else {
            let would = format!("let another broker lead {PRESENCE_TOPIC} for this slow one");
            self.announce(Notice::WouldAct { action: Automatic::MovePresenceLeader, would });
        }
    }
}
