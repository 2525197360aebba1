//! An upgrade as the progress that the terminal and the web page show.

use crate::cluster::documents::identity::OnlineNode;
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::report::progress::{State, Step, WorkProgress, nodes, seconds};

use super::document::Upgrade;
use super::stage::Stage;

impl Upgrade {
    /// `roll` is the last rolling restart. `online` is `None` if the presences could not be read; `now` is RFC 3339.
    pub(crate) fn progress(&self, roll: Option<&RollDoc>, online: Option<&[OnlineNode]>, now: &str) -> WorkProgress {
        let state = self.current_state(roll);
        let end = match state {
            RollState::Done => &self.at,
            RollState::Aborted { .. } => "",
            RollState::Running | RollState::Paused { .. } | RollState::Stopped { .. } => now,
        };
        let step = |(index, stage): (usize, &Stage)| {
            let took = |end| seconds(self.begin_of(index), end);
            let step = match index {
                _ if index < self.done => {
                    Step { state: State::Done, seconds: took(self.begin_of(index + 1)), ..Step::default() }
                }
                _ if index > self.done => Step::default(),
                _ => Step { seconds: took(end), ..self.current_step(stage, roll, online, now) },
            };
            Step { name: stage.to_string(), ..step }
        };
        WorkProgress {
            steps: self.stages.iter().enumerate().map(step).collect(),
            way_back: self.way_back(roll),
            ..WorkProgress::new(self.title(), &self.by, state, seconds(&self.since, end))
        }
    }

    fn title(&self) -> String {
        match (&self.from.kafka, &self.to.kafka) {
            (_, to) if self.returns_to_zookeeper() => format!("return to Kafka {to} with ZooKeeper"),
            (from, to) if self.stages.contains(&Stage::Documents) => {
                format!("upgrade from Kafka {from} with ZooKeeper to {to} with KRaft")
            }
            (from, to) if from == to => format!("upgrade to {}", self.to),
            (from, to) => format!("upgrade from Kafka {from} to {to}"),
        }
    }

    /// When the stage before `index` was complete; empty if that is unknown.
    fn begin_of(&self, index: usize) -> &str {
        match index.checked_sub(1) {
            None => &self.since,
            Some(_) if index == self.done => &self.at,
            Some(before) => self.completed.get(before).map_or("", String::as_str),
        }
    }

    fn current_step(&self, stage: &Stage, roll: Option<&RollDoc>, online: Option<&[OnlineNode]>, now: &str) -> Step {
        let own = self.own_roll(roll);
        let nodes = own.map(|roll| nodes(roll, online, now)).unwrap_or_default();
        let has_failed_node = nodes.iter().any(|node| node.state == State::Failed);
        let (state, detail) = match (self.current_state(roll), &self.obstacle) {
            (RollState::Stopped { node, reason }, _) if !has_failed_node => {
                (State::Failed, format!("{node}: {reason}"))
            }
            (state, _) if *state != RollState::Running || self.roll_in_progress(roll).is_some() => {
                (State::of(state), String::new())
            }
            (_, Some(obstacle)) => (State::Waiting, format!("{} reports: {}", obstacle.node, obstacle.reason)),
            (_, None) if own.is_some() => (State::Running, format!("checking that {}", stage.proof())),
            (_, None) => {
                self.wait(self.done, "").map_or((State::Running, String::new()), |wait| (State::Waiting, wait))
            }
        };
        Step { state, detail, nodes, ..Step::default() }
    }
}
