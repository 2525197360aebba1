//! Checks health restarts against the real state of the JVMs, which only the world knows: whether a restart is justified, and whether a justified
//! restart comes in time.

use kafka_node::model::{HangKind, Role, RunId};
use kafka_node::supervisor::policy;

use crate::clock::{MIN, SEC, Time, short};
use crate::ensemble::bit;
use crate::invariants::{Broken, hold};
use crate::jvm::{Hang, Jvm, Phase};
use crate::lane;
use crate::requests::Restarting;
use crate::stages::{LAST_LATE_ANSWER, Stage};
use crate::world::World;

/// `[watchdog] hang_after` and `slow_after` of every node.
pub const HANG_AFTER: Time = 10 * SEC;
pub const SLOW_AFTER: Time = 60 * SEC;

/// The real state of a JVM when it receives the signal of a health restart.
#[derive(Clone, Copy, Debug)]
pub struct Use {
    pub served: bool,
    /// A hang that justifies a restart: its kind, how long it lasted, and how long ago it ended (0 while it lasts).
    pub hang: Option<(Hang, Time, Time)>,
    /// How long the broker has been without its registration.
    pub unregistered: Option<Time>,
    /// The broker is in no ISR any more, according to the controllers or to the run record.
    pub retired: bool,
}

impl Use {
    fn of(jvm: Option<&Jvm>, now: Time) -> Use {
        let hanging = jvm.and_then(|jvm| jvm.hanging).filter(|hanging| hanging.hang.deserves_an_end());
        Use {
            served: jvm.is_some_and(|jvm| jvm.served || jvm.phase == Phase::Joined),
            hang: hanging.map(|h| (h.hang, h.until.min(now) - h.since, now.saturating_sub(h.until))),
            unregistered: jvm.and_then(|jvm| jvm.unregistered).map(|since| now - since),
            retired: false,
        }
    }
}

impl World {
    /// Checks the first signal of a health restart.
    pub fn check_health_end(&self, node: usize, role: Role, run: RunId, kind: HangKind) -> Result<(), Broken> {
        let Some(alive) = &self.nodes[node].alive else { return Ok(()) };
        let (book, now) = (&alive.book, self.now);
        let jvm = self.jvm(node, role).filter(|jvm| jvm.run == run);
        if jvm.is_none_or(|jvm| matches!(jvm.phase, Phase::Doomed(_))) {
            return Ok(()); // it is already dead, or still exiting after a signal from a previous supervisor
        }
        let retired = self.nodes[node].record.entry(run).is_some_and(|entry| entry.retired);
        let truth = Use { retired, ..Use::of(jvm, now) };
        hold!(nothing_is_ended_for_health_in_a_stop(book));
        // If messages are unreliable, the supervisor may have received a timeout but not the later responses. It cannot know better.
        let weather = self.schedule.weather;
        let told = weather.lost + weather.late > 0 && book.life_of(role, run).is_some_and(|life| life.unanswered);
        hold!(recovering_broker_is_never_killed(role, truth));
        hold!(a_broker_is_never_ended_for_health_without_a_quorum(role, self.quorum_lost_for(node)));
        if !told {
            hold!(zookeeper_is_never_restarted_for_a_quorum_lost_elsewhere(role, truth));
            hold!(a_working_jvm_is_never_ended_for_health(truth, kind, self.doubt()));
        }
        let by_the_clock = self.is_kraft() && now < self.nodes[node].minute + 10 * SEC;
        let nobody_grants = by_the_clock || (role != Role::Kafka && !book.peers_serve);
        let holds = self.token.is_some_and(|token| token.node == node && token.life == self.nodes[node].boot);
        hold!(never_two_health_restarts_at_once(node, nobody_grants, holds, self.token, self.restarting));
        Ok(())
    }

    /// Records that a health restart is in progress.
    pub fn note_health_end(&mut self, node: usize, role: Role) {
        let holds = self.token.is_some_and(|token| token.node == node);
        if holds {
            self.restarting = Some(Restarting { node, role, life: self.nodes[node].boot, since: self.now });
        }
    }

    /// How long the brokers of this node have had no quorum.
    fn quorum_lost_for(&self, node: usize) -> Time {
        if self.ensemble.connected(node) { 0 } else { self.nodes[node].quorum_lost.map_or(0, |at| self.now - at) }
    }

    /// The maximum age of the supervisor's information.
    fn doubt(&self) -> Time {
        let weather = self.schedule.weather;
        let rounds = 3 * self.schedule.probe_interval / 2 + SEC;
        match (weather.lost + weather.late + weather.twice > 0, weather.slow > 0) {
            (true, _) => Time::MAX,
            (false, true) => rounds + 6 * SEC,
            (false, false) => rounds,
        }
    }

    /// Checks once a second whether a deadline has passed.
    pub fn inspect(&mut self) -> Result<(), Broken> {
        self.note_token();
        if self.is_maintenance() && self.ensemble.is_led() {
            let caught_up = self.mask(|node| self.broker(node).is_some_and(|jvm| self.now >= jvm.in_sync));
            self.topics.replicate(self.brokers, self.brokers & caught_up);
        }
        for node in 0..self.nodes.len() {
            self.note_peace(node);
            self.check_bound(node)?;
            self.check_stop(node)?;
        }
        Ok(())
    }

    /// Updates since when nothing has disturbed this node and its supervisor.
    pub fn note_peace(&mut self, node: usize) {
        let now = self.now;
        let this = &self.nodes[node];
        let serves = |n: usize| self.ensemble.serving() & bit(n) != 0;
        let weathered = self.weather.is_clear()
            && (self.schedule.weather.is_clear() || now >= self.schedule.heal_at + LAST_LATE_ANSWER);
        let calm = weathered
            && this.powered
            && now >= this.asleep
            && now >= this.stranger
            && self.session_is_up(node)
            && (!this.plan.roles.member() || serves(node));
        let attended = calm
            && this.alive.as_ref().is_some_and(|alive| !alive.book.stopping)
            && self.token.is_none_or(|token| token.node == node);
        let this = &mut self.nodes[node];
        this.calm = if calm { this.calm.or(Some(now)) } else { None };
        this.attended = if attended { this.attended.or(Some(now)) } else { None };
        if self.ensemble.connected(node) {
            self.nodes[node].quorum_lost = None;
        } else {
            self.nodes[node].quorum_lost.get_or_insert(now);
        }
    }

    /// A hung broker must be restarted in bounded time, if nothing prevents that.
    fn check_bound(&self, node: usize) -> Result<(), Broken> {
        let this = &self.nodes[node];
        let (Some(alive), Some(jvm), Some(attended)) = (&this.alive, &this.jvms[lane(Role::Kafka)], this.attended)
        else {
            return Ok(());
        };
        let known = this.record.entry(jvm.run).is_some_and(|entry| entry.served) && jvm.phase == Phase::Serves;
        let Some(life) = alive.book.life_of(Role::Kafka, jvm.run).filter(|_| known) else { return Ok(()) };
        if life.terminated.is_some() || life.killed.is_some() || self.stage == Stage::Stopping {
            return Ok(());
        }
        // In KRaft mode the hung broker may lead the topic with the token. Then the supervisor waits for the minute of its node.
        let minutes = if self.is_kraft() && self.nodes.len() > 1 { self.nodes.len() as Time * MIN } else { 0 };
        let judging = 3 * self.schedule.probe_interval / 2 + 5 * SEC + short(policy::DUMP_TIME) + 4 * SEC + minutes;
        let collecting = 2 * short(policy::COLLECTING_LIMIT) + 2 * short(policy::HEALTH_INTERVAL);
        let hanging = jvm.hanging.filter(|hanging| self.now < hanging.until);
        let bound = match hanging.map(|hanging| hanging.hang) {
            Some(Hang::Frozen | Hang::Deadlocked) => Some(HANG_AFTER + judging),
            Some(Hang::Busy | Hang::Spiral) => Some(SLOW_AFTER + judging),
            Some(Hang::SlowSpiral) if jvm.counted => Some(collecting + judging),
            Some(Hang::SlowSpiral | Hang::ForcedGc | Hang::Traced | Hang::Starved) | None => None,
        };
        let since = |at: Time| at.max(attended).max(alive.since).max(life.served_at.unwrap_or(self.now));
        if let (Some(hanging), Some(bound)) = (hanging, bound) {
            hold!(a_hung_broker_is_ended_in_bounded_time(hanging.hang, self.now - since(hanging.since), bound));
        } else if let (None, Some(lost)) = (hanging, jvm.unregistered) {
            let bound = SLOW_AFTER + judging + HANG_AFTER;
            // Before that, the broker could not register; and during an election, no supervisor can read that its registration is missing.
            let lost = lost.max(jvm.hanging.map_or(0, |hanging| hanging.until)).max(self.ensemble.led_since());
            hold!(an_unregistered_broker_is_ended_in_bounded_time(self.now - since(lost), bound));
        } else if let (None, Some(retired)) = (hanging, jvm.retired) {
            let able = retired.max(jvm.hanging.map_or(0, |hanging| hanging.until)).max(self.ensemble.led_since());
            hold!(a_retired_broker_is_restarted_in_bounded_time(self.now - since(able), HANG_AFTER + judging));
        }
        Ok(())
    }

    /// The duration of a stop must not depend on the other nodes.
    fn check_stop(&self, node: usize) -> Result<(), Broken> {
        let this = &self.nodes[node];
        let Some(alive) = &this.alive else { return Ok(()) };
        let Some((since, work)) = this.stopping else { return Ok(()) };
        let undisturbed =
            self.schedule.weather.is_clear() && alive.since <= since && this.asleep.max(this.oversleep) <= since;
        if undisturbed && alive.book.stopping && this.plan.roles.kafka && this.plan.roles.member() {
            let waited = self.now - since;
            hold!(every_stop_ends_without_waiting_for_another_node(waited, work, self.schedule.grace));
        }
        Ok(())
    }

    /// Without disturbances, one second is enough to remove the registration of a dead broker.
    pub fn fence_due(&mut self, node: usize, life: u32, session: i64, since: Time) -> Result<(), Broken> {
        self.note_peace(node);
        let this = &self.nodes[node];
        let well = self.ensemble.led_since() + SEC <= since
            && this.calm.is_some_and(|calm| calm + SEC <= since)
            && self.nodes[node].boot == life;
        let stands = this.alive.is_some() && self.ensemble.holds(node, session);
        hold!(a_dead_brokers_registration_goes_within_a_second_in_good_weather(well, stands, session));
        Ok(())
    }

    /// Returns `true` if a JVM of the node hangs in a way that its supervisor must notice.
    pub fn is_useless(&self, node: usize) -> bool {
        self.nodes[node].jvms.iter().flatten().any(|jvm| {
            let hang = jvm.hang(self.now).is_some_and(|hang| hang != Hang::SlowSpiral || jvm.counted);
            hang || jvm.unregistered.is_some() || jvm.retired.is_some()
        })
    }
}
