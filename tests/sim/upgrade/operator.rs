//! The operator, who types the real commands of `kafka-node upgrade`, and what each command must leave when it ends.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::cluster::documents::roll::RollState;
use kafka_node_core::cluster::documents::workflow::OperatorOrder;
use kafka_node_core::model::{ObjectionCode, Rng};
use kafka_node_core::upgrade::work::command::{Begun, Command, Options};
use kafka_node_core::workflow::CommandError;
use kafka_node_core::workflow::consent::{Consent, Terminal};

use crate::apply::process::{Kind, Process};
use crate::schedule::pick;

use super::session::{Interruption, Mishap, Session};
use super::{KAFKA_4, RELEASES, World};

const BY: &str = "root";

#[derive(Clone, Debug)]
pub enum Verb {
    /// `--to` or `--back`.
    Begin(Options),
    Pause,
    Resume,
    Abort,
}

/// How the operator treats the questions of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Answer {
    /// `--yes`.
    YesOption,
    Agrees,
    Declines,
    /// A script without `--yes`.
    NoTerminal,
    /// `--dry-run --yes`.
    DryRun,
}

#[derive(Clone, Debug)]
pub struct Typed {
    pub verb: Verb,
    pub answer: Answer,
}

/// The result of a command. An order has no `Begun`.
pub type Ended = Result<Option<Begun>, CommandError>;

impl Typed {
    pub fn random(rng: &mut Rng, is_upgrade_over: bool) -> Typed {
        let verb = match rng.below(10) {
            _ if is_upgrade_over => Verb::Begin(random_options(rng)),
            0 => Verb::Pause,
            1 | 2 => Verb::Abort,
            3 | 4 => Verb::Begin(random_options(rng)),
            _ => Verb::Resume,
        };
        let answer = match rng.below(20) {
            0 | 1 => Answer::Declines,
            2 => Answer::NoTerminal,
            3 if matches!(verb, Verb::Begin(_)) => Answer::DryRun,
            3..12 => Answer::Agrees,
            _ => Answer::YesOption,
        };
        Typed { verb, answer }
    }

    fn consent(&self) -> Consent {
        Consent {
            terminal: if self.answer == Answer::NoTerminal { Terminal::Absent } else { Terminal::Interactive },
            yes: matches!(self.answer, Answer::YesOption | Answer::DryRun),
            dry_run: self.answer == Answer::DryRun,
            ..Consent::default()
        }
    }

    /// The command on `node`. Its process fails if it dies.
    pub fn spawn(self, world: &Rc<RefCell<World>>, node: usize, fault: Option<Interruption>) -> Process<Ended, World> {
        let config = world.borrow_mut().config(node);
        world.borrow_mut().story.push(format!("operator: {self:?}, {fault:?}"));
        let main = async move |link| {
            let session = Session::of_command(link, self.clone(), fault);
            let command = Command {
                config: &config,
                documents: &session,
                site: &session,
                operator: &session,
                consent: self.consent(),
                by: BY.to_owned(),
            };
            let run = async {
                match &self.verb {
                    Verb::Begin(options) => command.begin::<ApplyDoc>(options).await.map(Some),
                    Verb::Pause => command.order(OperatorOrder::Pause).await.map(|()| None),
                    Verb::Resume => command.resume::<ApplyDoc>().await.map(|()| None),
                    Verb::Abort => command.order(OperatorOrder::Abort).await.map(|()| None),
                }
            };
            let ended = session.unless_dead(run).await.ok_or("it died")?;
            session.check_end(&ended);
            Ok(ended)
        };
        Process::new(world, node, Kind::Command, main).outliving_restarts()
    }
}

/// Any release, or `--back`.
fn random_options(rng: &mut Rng) -> Options {
    let to = if rng.chance(45) { KAFKA_4 } else { pick(rng, &RELEASES) };
    let soak = Duration::from_secs(rng.below(2) * 3600);
    let options = Options {
        soak: rng.chance(80).then_some(soak),
        pause_after_first: rng.chance(15),
        retry: rng.chance(80),
        ..Options::default()
    };
    if rng.chance(40) {
        return options;
    }
    Options { to: Some(to.to_owned()), fast: rng.chance(50), through: rng.chance(30), ..options }
}

pub fn has_code(ended: &Ended, code: ObjectionCode) -> bool {
    ended.as_ref().is_err_and(|error| error.objections().iter().any(|it| it.is(code)))
}

impl Session {
    fn check_end(&self, ended: &Ended) {
        let mut world = self.link.world.borrow_mut();
        let seen = self.seen.borrow();
        world.story.push(format!("the command has ended: {ended:?}"));
        let stored = world.doc.upgrade.clone();
        let has_begun = stored.as_ref().is_some_and(|it| Some(&it.id) == seen.stored.as_ref() && !it.is_tentative);
        let says_so = *ended == Ok(Some(Begun::Started));
        world.require(has_begun || !says_so, "a command reported a start, but its upgrade is not admitted");
        world.require(
            !has_begun || says_so || has_code(ended, ObjectionCode::OutcomeUnknown),
            "a command reported no change, but its upgrade runs",
        );
        if matches!(seen.mishap, Some(Mishap::LosesRequest | Mishap::LosesReply)) {
            return;
        }
        let is_left = seen.has_posed && world.doc.check.is_some();
        world.require(!is_left, "a command has left its question behind");
        // Only `--back` pauses what it has not been told to pause.
        if let Some(upgrade) = stored.filter(|it| Some(&it.id) == seen.paused_for_plan.as_ref()) {
            let roll = world.roll.clone();
            let is_paused = matches!(upgrade.current_state(roll.as_ref()), RollState::Paused { .. });
            let is_awaited = upgrade.awaited(roll.as_ref()).is_some();
            world.require(!is_paused || is_awaited, "a way back that did not begin has left the upgrade paused");
            world.count("way back that does not begin");
        }
    }
}
