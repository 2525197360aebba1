//! `kafka-node apply` from its options to its outcome: what it shows, asks and refuses before a change or a job begins,
//! whether it then watches, and how it ends. `begin` compares and stores; `watch` decides when the watching ends.
//!
//! Effects: through `begin::Command` and the `Operator`.

use crate::cluster::documents::roll::RollState;
use crate::config::Config;
use crate::membership::placement::Job;
use crate::model::ObjectionCode::{BrokerUnknown, Irreversible, JobUnfinished, SettingOverridden};
use crate::model::{BrokerId, NodeName, Objection, size};
use crate::workflow::consent::{Consent, Step, Verdict};
use crate::workflow::{CommandError, Documents};

use super::begin::{Command, Comparison, Planner, Start, refused};
use super::document::{ApplyDoc, Change};
use super::irreversible::{self, listing};
use super::overridden::Overridden;
use super::planning::{Planned, Request};
use super::stage::Stage;
use super::succession::behind_job;
use super::unchecked;
use super::watch::{Ending, Watch, has_left};

const JOINED_WITHOUT_PAUSE: &str =
    "this change was started without a pause after its first node; to pause it: kafka-node apply pause";

/// What the command line says.
#[derive(Clone, Debug, Default)]
pub struct Options {
    pub consent: Consent,
    pub job: Option<Job>,
    pub allow_unchecked: bool,
    pub retry: bool,
    pub detach: bool,
    pub leave_empty: bool,
    /// The names of nodes.
    pub fill: Vec<String>,
    pub throttle: Option<u64>,
    pub pause_after_first: bool,
    /// `None` for one node at a time.
    pub together: Option<usize>,
}

/// What a command needs besides its [`Planner`]: the terminal, and what it reads only to show it there.
#[expect(async_fn_in_trait, reason = "no future leaves its thread")]
pub trait Operator {
    /// Fails unless all nodes have this node's cluster key.
    async fn require_key(&self) -> Result<(), CommandError>;
    async fn overridden(&self) -> Overridden;
    /// The same, but a broker that has just started gets the time to lose its temporary settings.
    async fn lasting_overridden(&self) -> Overridden;
    /// The findings about `overridden`, as `kafka-node check` prints them.
    fn warnings(&self, overridden: &Overridden) -> Vec<String>;
    /// What `--together` means for a restart of these brokers.
    async fn batch_notes(&self, brokers: Vec<NodeName>) -> Vec<String>;
    /// Asks at the terminal.
    fn agrees(&self, question: &str) -> bool;
    /// Writes to the history and the journal.
    fn record(&self, change: &str);
    /// Shows the progress and its last line.
    async fn follow(&self, watch: Watch<'_>) -> Ending;
}

#[derive(Debug)]
pub enum Outcome {
    Ended(Ending, Box<Summary>),
    /// The nodes have to set themselves up first, and the operator has not agreed.
    NotSetUp,
    /// The plan needs an answer, and nothing was changed.
    NoTerminal(Step),
}

/// What `--json` prints.
#[derive(Debug, Default)]
pub struct Summary {
    pub planned: Planned,
    pub overridden: Overridden,
    pub refusals: Vec<Objection>,
}

pub async fn run<D: Documents, P: Planner>(
    command: &Command<'_, D, P>,
    options: &Options,
    operator: &impl Operator,
) -> Result<Outcome, CommandError> {
    let request = options.request(command.config)?;
    operator.require_key().await?;
    let mut conversation = Conversation { command, options, operator, summary: Summary::default() };
    let ending = match conversation.begin(&request).await? {
        Begun::NotSetUp => return Ok(Outcome::NotSetUp),
        Begun::NoTerminal(step) => return Ok(Outcome::NoTerminal(step)),
        Begun::BehindJob(job, state) => conversation.yield_to(&job, &state),
        Begun::NothingToDo => Ending::Succeeded,
        Begun::Shown => conversation.end_dry_run(),
        Begun::Joined(..) if options.consent.dry_run => conversation.end_dry_run(),
        Begun::Started(_) | Begun::Joined(_, RollState::Running) if options.detach => conversation.detach(),
        Begun::Started(id) => conversation.follow(Watch { id: Some(&id), until_pause: false }).await,
        // A change that does not run is watched in spite of `--detach`, because a script must learn of that.
        Begun::Joined(id, _) => {
            conversation.follow(Watch { id: Some(&id), until_pause: options.consent.is_unattended() }).await
        }
    };
    Ok(conversation.end(ending))
}

impl Options {
    fn request(&self, config: &Config) -> Result<Request, CommandError> {
        let broker = |name: &String| -> Result<BrokerId, CommandError> {
            let node = config.staying_brokers().find(|node| node.name.as_str() == name);
            let unknown = || BrokerUnknown.because(format!("no node {name} has a broker that stays"));
            node.map(|node| node.broker).ok_or_else(|| CommandError::unchanged(unknown()))
        };
        let confirms_deletions = self.consent.to(Step::Irreversible) == Verdict::Given;
        Ok(Request {
            leave_empty: self.leave_empty,
            fill: self.fill.iter().map(broker).collect::<Result<_, _>>()?,
            throttle: self.throttle,
            job: self.job.clone(),
            pause_after_first: self.pause_after_first,
            refuses_deletions: self.job.is_none() && !self.consent.dry_run && !confirms_deletions,
        })
    }
}

struct Conversation<'a, D, P, O> {
    command: &'a Command<'a, D, P>,
    options: &'a Options,
    operator: &'a O,
    summary: Summary,
}

/// Where the command stands before it watches.
enum Begun {
    NotSetUp,
    NoTerminal(Step),
    /// Nothing differs, but this job is not finished.
    BehindJob(Job, RollState),
    NothingToDo,
    /// A dry run has shown the plan.
    Shown,
    /// With the id of the change.
    Started(String),
    /// Another command has started the change with this id.
    Joined(String, RollState),
}

impl<D: Documents, P: Planner, O: Operator> Conversation<'_, D, P, O> {
    async fn begin(&mut self, request: &Request) -> Result<Begun, CommandError> {
        self.tell("every node compares its configuration with what runs");
        // A person who is asked, or only looks, decides about a change that has failed or was aborted.
        let retries = self.options.retry || !self.options.consent.is_unattended();
        loop {
            let comparison = self.command.compare(request, retries).await?;
            self.read_overridden(&comparison).await;
            match comparison {
                Comparison::NotSetUp => return Ok(Begun::NotSetUp),
                Comparison::BehindJob(job, state) => return Ok(Begun::BehindJob(job, state)),
                Comparison::InProgress(change, state) => return Ok(self.join(*change, state)),
                Comparison::Planned(planned, before) => {
                    self.summary.planned = planned;
                    self.add_batches().await;
                    match self.propose(&before, request.throttle_after(&before)).await? {
                        Some(begun) => return Ok(begun),
                        None => self.tell("another kafka-node apply was faster"),
                    }
                }
            }
        }
    }

    async fn read_overridden(&mut self, comparison: &Comparison) {
        if self.options.job.is_some() {
            return;
        }
        self.summary.overridden = match comparison {
            Comparison::NotSetUp => return,
            Comparison::Planned(planned, _) if planned.stages.is_empty() => self.operator.lasting_overridden().await,
            // A restart of the change may end the temporary settings. Its end names those that stay.
            Comparison::Planned(..) | Comparison::InProgress(..) | Comparison::BehindJob(..) => {
                self.operator.overridden().await.without_leftovers()
            }
        };
    }

    fn join(&mut self, change: Change, state: RollState) -> Begun {
        let what = if self.options.job.is_some() { "this job" } else { "the change to this configuration" };
        self.tell(&format!("{what} is in progress"));
        let stages = change.flow.stages.into_iter().skip(change.flow.done);
        let stages = stages.map(|stage| (stage, "in progress".to_owned())).collect();
        self.summary.planned = Planned { stages, ..Planned::default() };
        if self.options.pause_after_first && change.flow.pause_after_first.is_none() {
            self.summary.planned.notes.push(JOINED_WITHOUT_PAUSE.to_owned());
        }
        self.tell_notes();
        self.operator.warnings(&self.summary.overridden).iter().for_each(|warning| self.tell(warning));
        Begun::Joined(change.flow.id, state)
    }

    async fn add_batches(&mut self) {
        let planned = &mut self.summary.planned;
        let of_stages = planned.stages.iter().map(|(stage, _)| stage.brokers_for_batches());
        if let Some(brokers) = of_stages.max_by_key(Vec::len) {
            planned.together = self.options.together;
            planned.notes.extend(self.operator.batch_notes(brokers).await);
        }
    }

    /// Shows the plan, and stores it if it gets consent. `None` if another command was faster.
    async fn propose(&self, before: &ApplyDoc, throttle: u64) -> Result<Option<Begun>, CommandError> {
        let consent = self.options.consent;
        let planned = &self.summary.planned;
        // Without a stage no JVM gets the files.
        let has_losses = !planned.stages.is_empty() && !planned.irreversible.is_empty();
        let of_losses = if has_losses && !consent.allow_irreversible { Step::Irreversible } else { Step::Ordinary };
        let of_settings = unchecked::step(&planned.unchecked, self.options.allow_unchecked);
        if consent.to(of_losses) == Verdict::Refused {
            self.tell_notes();
            return Err(refusal_of_losses(&planned.irreversible, consent));
        }
        self.tell(&self.describe(throttle));
        if consent.to(of_settings) == Verdict::Refused {
            return Err(refusal_of_unchecked(planned.unchecked.clone()));
        }
        let step = if of_losses == Step::Irreversible { of_losses } else { of_settings };
        match consent.to(step) {
            Verdict::DryRun => {
                self.tell_what_yes_would_refuse(of_losses, of_settings);
                return Ok(Some(Begun::Shown));
            }
            Verdict::Given => {}
            Verdict::Ask | Verdict::NoTerminal if planned.stages.is_empty() => {}
            Verdict::Ask if self.operator.agrees(question(of_losses, of_settings)) => {}
            Verdict::Ask | Verdict::Refused => return Err(CommandError::Declined),
            Verdict::NoTerminal => return Ok(Some(Begun::NoTerminal(step))),
        }
        Ok(match self.command.start(planned, before, throttle).await? {
            Start::Started(id) => {
                let steps = Vec::from_iter(planned.stages.iter().map(|(stage, _)| stage.to_string())).join("; ");
                self.operator.record(&format!("{} has run kafka-node apply: {steps}", self.command.by));
                Some(Begun::Started(id))
            }
            Start::NothingToDo => Some(Begun::NothingToDo),
            Start::Overtaken => None,
        })
    }

    fn tell_what_yes_would_refuse(&self, of_losses: Step, of_settings: Step) {
        let note = |reason, help| self.tell(&format!("note: apply --yes would stop, because {reason}\n  help: {help}"));
        if of_losses == Step::Irreversible {
            note("this cannot be undone", irreversible::WAY_ON);
        }
        if of_settings == Step::Unchecked {
            note("settings were not checked", unchecked::WAY_ON);
        }
    }

    fn yield_to(&mut self, job: &Job, state: &RollState) -> Ending {
        self.summary.planned = Planned { notes: vec![behind_job(job, state)], ..Planned::default() };
        self.tell(&self.describe(0));
        if *state == RollState::Running || self.options.consent.dry_run {
            return Ending::Succeeded;
        }
        self.summary.refusals.push(JobUnfinished.because(behind_job(job, state)));
        Ending::TryLater
    }

    fn end_dry_run(&self) -> Ending {
        if !self.summary.planned.stages.is_empty() {
            self.tell("nothing was changed: --dry-run");
        }
        Ending::Succeeded
    }

    fn detach(&self) -> Ending {
        let what = if self.options.job.is_some() { "job" } else { "change" };
        self.tell(&format!("the {what} has started; to see its progress, run on any node: kafka-node apply status"));
        Ending::Succeeded
    }

    async fn follow(&mut self, watch: Watch<'_>) -> Ending {
        let ending = self.operator.follow(watch).await;
        if ending == Ending::Succeeded && self.options.job.is_none() {
            // After a change of the ports or logins this command may reach no broker. Then the plan's list stays.
            let latest = self.operator.lasting_overridden().await;
            if !latest.is_down {
                self.summary.overridden = latest;
            }
            let overridden = &self.summary.overridden;
            if let Some(text) = overridden.after_change(&self.operator.warnings(overridden)) {
                self.tell(&text);
            }
        }
        ending
    }

    /// A change has not succeeded while a dynamic setting is known to override the files.
    fn end(mut self, mut ending: Ending) -> Outcome {
        let is_left_running = self.options.detach && !self.summary.planned.stages.is_empty();
        if self.summary.overridden.is_certain()
            && let Some(reservation) = self.summary.overridden.reservation()
        {
            if self.options.consent.dry_run {
                self.tell("note: apply would exit with 1, because dynamic settings override the configuration");
            } else if ending == Ending::Succeeded && !is_left_running {
                self.summary.refusals.push(SettingOverridden.because(reservation));
                ending = Ending::Failed;
            }
        }
        self.summary.planned.notes.extend(self.summary.overridden.unknown());
        Outcome::Ended(ending, Box::new(self.summary))
    }

    fn describe(&self, throttle: u64) -> String {
        let Summary { planned, overridden, .. } = &self.summary;
        let mut lines: Vec<String> = planned.notes.iter().map(|note| format!("note: {note}")).collect();
        lines.extend(self.operator.warnings(overridden));
        for (index, (stage, reason)) in planned.stages.iter().enumerate() {
            lines.push(format!("{:>2}. {stage}", index + 1));
            lines.extend(reason.lines().map(|line| format!("    {line}")));
            if let Stage::Move { .. } = stage {
                lines.push(format!("    each broker copies at most {} a second (--throttle)", size(throttle)));
            }
        }
        if !planned.irreversible.is_empty() {
            lines.push(listing(&planned.irreversible));
        }
        if planned.stages.is_empty() {
            lines.push(nothing_to_do(self.options.job.as_ref(), &self.summary));
            let leaving = self.command.config.nodes.iter().filter(|node| node.leaves);
            lines.extend(leaving.map(|node| has_left(node.name.as_str())));
        }
        lines.join("\n")
    }

    fn tell_notes(&self) {
        self.summary.planned.notes.iter().for_each(|note| self.tell(&format!("note: {note}")));
    }

    fn tell(&self, text: &str) {
        self.command.planner.tell(text);
    }
}

/// The listing of the losses is the end of the plan, so a plan with both doubts asks about the settings.
fn question(of_losses: Step, of_settings: Step) -> &'static str {
    if of_settings == Step::Unchecked {
        "carry out these steps, although Kafka has not checked the settings?"
    } else if of_losses == Step::Irreversible {
        "carry out these steps, although they cannot be undone?"
    } else {
        "carry out these steps?"
    }
}

fn refusal_of_losses(losses: &[String], consent: Consent) -> CommandError {
    let option = if consent.reversible { "--reversible forbids this" } else { "--yes does not confirm this" };
    let text = format!("{option}\n{}\n  help: {}", listing(losses), irreversible::WAY_ON);
    CommandError::unchanged(Irreversible.because(text))
}

fn refusal_of_unchecked(mut objections: Vec<Objection>) -> CommandError {
    if let Some(last) = objections.last_mut() {
        last.text = format!("{}\n  help: {}", last.text, unchecked::WAY_ON);
    }
    refused(None, objections)
}

fn nothing_to_do(job: Option<&Job>, summary: &Summary) -> String {
    match job {
        None => match summary.overridden.reservation() {
            None => "nothing to do: all nodes run as the configuration says".to_owned(),
            Some(reservation) => format!("nothing to do, but {reservation}"),
        },
        Some(Job::Raise { factor, .. }) => format!("nothing to do: the topics have at least {factor} replicas"),
        Some(Job::Balance) => {
            let but = if summary.planned.notes.is_empty() { "" } else { "apart from the notes above, " };
            format!(
                "nothing to do: {but}the brokers and their disks are as even as racks, free space and partitions allow"
            )
        }
    }
}
