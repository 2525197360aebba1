//! The layer between the world and the real supervisor. With a [`Flaw`], it changes events and actions as a bug would
//! (`mutants.rs`).

use std::collections::VecDeque;

use kafka_node_core::model::{BrokerOutcome, Moment, QuorumAnswer, Rng, Role, RunId, SessionId};
use kafka_node_core::supervisor::{Action, Event, FoundRuns, Liveness, NodeView, Policy, Probe, Supervisor};

use crate::slot;

/// An intentional bug. Each function is a place where the bug can act.
#[derive(Clone, Copy)]
pub struct Flaw {
    /// Changes what the supervisor receives at its start.
    pub start: fn(&mut Policy, &mut FoundRuns),
    pub drop_event: fn(&Event) -> bool,
    pub change_event: fn(&mut Memory, &mut Event),
    pub drop_action: fn(&Action) -> bool,
    pub change_action: fn(&mut Memory, &mut Action),
    /// Invents the reply to a probe, which the world then never receives.
    pub fake_reply: fn(&mut Memory, &Probe) -> Option<Event>,
    /// These three add actions.
    pub after_action: fn(&Action) -> Option<Action>,
    pub after_event: fn(&mut Memory, &Event) -> Option<Vec<Action>>,
    pub after_timeout: fn(&mut Memory) -> Vec<Action>,
    /// Adds a timeout.
    pub timer: fn(&Memory) -> Option<Moment>,
    pub change_view: fn(&Memory, &mut NodeView),
}

/// The flaw that changes nothing.
pub const CORRECT: Flaw = Flaw {
    start: |_, _| {},
    drop_event: |_| false,
    change_event: |_, _| {},
    drop_action: |_| false,
    change_action: |_, _| {},
    fake_reply: |_, _| None,
    after_action: |_| None,
    after_event: |_, _| None,
    after_timeout: |_| Vec::new(),
    timer: |_| None,
    change_view: |_, _| {},
};

/// What a flaw knows about the supervisor, so that it can act at the right moment.
#[derive(Default)]
pub struct Memory {
    pub now: Moment,
    runs: [Option<RunId>; 2],
    /// The runs that a previous supervisor started, with their pids.
    pub adopted: Vec<(Role, RunId, i32)>,
    pub terminated: [Option<(Role, RunId, Moment)>; 2],
    pub broker_responded: bool,
    pub member_was_ready: bool,
    pub stop_requested: bool,
    /// The number of the last request for the registration.
    pub ask: u64,
    /// The remaining fields are free for the flaw's own use.
    pub session: Option<SessionId>,
    pub since: Option<Moment>,
    pub count: u32,
}

/// A supervisor, with or without a flaw.
pub struct Driver {
    pub real: Supervisor,
    flaw: Option<Flaw>,
    memory: Memory,
    actions: VecDeque<Action>,
}

impl Driver {
    pub fn new(flaw: Option<Flaw>, mut policy: Policy, mut found: FoundRuns, now: Moment, rng: Rng) -> Driver {
        let mut memory = Memory::default();
        for run in &found.runs {
            if let Liveness::Alive { pid, .. } = run.liveness {
                memory.runs[slot(run.role)] = Some(run.run);
                memory.adopted.push((run.role, run.run, pid));
            }
        }
        (flaw.unwrap_or(CORRECT).start)(&mut policy, &mut found);
        let real = Supervisor::new(policy, &found, now, rng);
        let mut driver = Driver { real, flaw, memory, actions: VecDeque::new() };
        driver.collect_actions(now);
        driver
    }

    pub fn handle_event(&mut self, now: Moment, event: Event) {
        let Some(flaw) = self.flaw else { return self.real.handle_event(now, event) };
        if (flaw.drop_event)(&event) {
            return;
        }
        let mut changed = event.clone();
        (flaw.change_event)(&mut self.memory, &mut changed);
        self.real.handle_event(now, changed);
        self.collect_actions(now);
        self.memory.note_event(&event);
        self.actions.extend((flaw.after_event)(&mut self.memory, &event).unwrap_or_default());
    }

    pub fn handle_timeout(&mut self, now: Moment) {
        self.real.handle_timeout(now);
        if let Some(flaw) = self.flaw {
            self.collect_actions(now);
            self.actions.extend((flaw.after_timeout)(&mut self.memory));
        }
    }

    pub fn poll_action(&mut self) -> Option<Action> {
        if self.flaw.is_some() { self.actions.pop_front() } else { self.real.poll_action() }
    }

    pub fn poll_timeout(&self) -> Option<Moment> {
        let added = self.flaw.as_ref().and_then(|flaw| (flaw.timer)(&self.memory));
        added.into_iter().chain(self.real.poll_timeout()).min()
    }

    pub fn view(&self, now: Moment) -> NodeView {
        let mut view = self.real.view(now);
        (self.flaw.unwrap_or(CORRECT).change_view)(&self.memory, &mut view);
        view
    }

    fn collect_actions(&mut self, now: Moment) {
        let Some(flaw) = self.flaw else { return };
        self.memory.now = now;
        while let Some(mut action) = self.real.poll_action() {
            self.memory.note_action(&action);
            if let Action::Probe(probe) = &action
                && let Some(reply) = (flaw.fake_reply)(&mut self.memory, probe)
            {
                self.real.handle_event(now, reply);
            } else if !(flaw.drop_action)(&action) {
                (flaw.change_action)(&mut self.memory, &mut action);
                let added = (flaw.after_action)(&action);
                self.actions.push_back(action);
                self.actions.extend(added);
            }
        }
    }
}

impl Memory {
    pub fn run(&self, role: Role) -> Option<RunId> {
        self.runs[slot(role)]
    }

    pub fn is_current(&self, run: RunId) -> bool {
        self.runs.contains(&Some(run))
    }

    fn note_action(&mut self, action: &Action) {
        match *action {
            Action::Spawn { role, run } => {
                self.runs[slot(role)] = Some(run);
                self.broker_responded &= role != Role::Kafka;
                self.member_was_ready &= role == Role::Kafka;
            }
            Action::Terminate { role, run } => self.terminated[slot(role)] = Some((role, run, self.now)),
            Action::Probe(Probe::Registration { ask }) => self.ask = ask,
            _ => {}
        }
    }

    fn note_event(&mut self, event: &Event) {
        match *event {
            Event::Exited { role, .. } | Event::SpawnFailed { role, .. } => {
                (self.runs[slot(role)], self.terminated[slot(role)]) = (None, None);
            }
            Event::Stop { .. } => self.stop_requested = true,
            Event::Broker { outcome: BrokerOutcome::Responds { .. }, .. } => self.broker_responded = true,
            Event::QuorumMember { outcome: QuorumAnswer::Serving(_), .. } => self.member_was_ready = true,
            _ => {}
        }
    }
}
