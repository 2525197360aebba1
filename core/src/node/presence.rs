//! What the node tells the other supervisors, and how it keeps its own slowness from delaying that.

use std::time::Duration;

use crate::cluster::store::succession::Attempts;
use crate::cluster::store::topic_settings::PRESENCE_TOPIC;
use crate::model::{Automatic, Moment, NodeFacts, Notice, Presence, PublishedReason, Shortage, WaitReason};
use crate::supervisor::{NodeView, Waiting};

use super::messages::{Job, Now};
use super::wiring::Node;

/// In bytes. With the remark on the cut, it fits into the 500 that a document keeps of a text.
const LONGEST_REASON: usize = 450;

/// The broker that leads the topic of the presences.
#[derive(Debug, Default)]
pub(super) struct PresenceLeader {
    pub(super) is_this_node: bool,
    attempts: Attempts,
}

impl Node {
    /// Adds what the watches know to the supervisor's `presence`. The runtime adds the facts that only people read.
    pub(super) fn complete_presence(&mut self, now: Now, ask: u64, presence: &mut Presence) {
        let before_now = |age: Duration| i64::try_from(now.since_1970.saturating_sub(age).as_millis()).ok();
        let mut facts = NodeFacts {
            shortages: self.shortages(now.moment),
            waits_to_stop: self.supervisor.waits_to_stop(),
            started_after_stop: self.supervisor.started_after_stop(),
            taken_out: self.supervisor.taken_out_for().map(str::to_owned),
            held: self.supervisor.first_blocker().map(|it| (it.code().into(), shortened(it))),
            healthy_since: self.supervisor.healthy_for(now.moment).and_then(before_now),
            resources: self.resource_use(now.moment),
            sent_at: before_now(Duration::ZERO),
            gap: self.power_cut.gap,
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

impl NodeView {
    /// The reasons that the views of the other nodes show for this one.
    pub fn published_reasons(&self) -> Vec<PublishedReason> {
        let publish = |waiting: &Waiting| PublishedReason {
            service: waiting.role.to_string(),
            code: waiting.reason.code().into(),
            text: shortened(&waiting.reason),
            remedy: shortened(self.next_step(waiting)),
        };
        self.waiting_for.iter().filter(|it| is_unknown_to_others(&it.reason)).map(publish).collect()
    }
}

/// The other nodes read the shared documents themselves, and some facts have a field of their own.
fn is_unknown_to_others(reason: &WaitReason) -> bool {
    !matches!(
        reason,
        WaitReason::LockHeld { .. }
            | WaitReason::Gate { .. }
            | WaitReason::ResumeAwaited(_)
            | WaitReason::WorkStopped(_)
            | WaitReason::DocumentDamaged { .. }
            | WaitReason::CommandUnsigned { .. }
            | WaitReason::WatchdogOff(_)
            | WaitReason::FormerSettings { .. }
            | WaitReason::TakenOut { .. }
    )
}

fn shortened(text: impl ToString) -> String {
    let text = text.to_string();
    if text.len() <= LONGEST_REASON {
        return text;
    }
    format!("{}... (kafka-node why on that node has the rest)", &text[..text.floor_char_boundary(LONGEST_REASON)])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_that_is_cut_says_so_within_what_a_document_keeps() {
        let text = shortened("\u{20ac}".repeat(400));
        assert!(text.len() <= 500 && text.ends_with("has the rest)"), "{text}");
    }
}
