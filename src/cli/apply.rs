//! `kafka-node apply`: its arguments, its question, and the progress of a change on the terminal.
//! `apply::begin` does the work.
//!
//! Effects: the shared documents, the clock, signals, the terminal.

use std::collections::BTreeSet;
use std::time::Duration;

use clap::{ArgGroup, Args, Subcommand, value_parser};
use serde_json::json;

use crate::apply::begin::{Command, Comparison, Start};
use crate::apply::command::RealPlanner;
use crate::apply::document::{ApplyDoc, Change};
use crate::apply::inquiry;
use crate::apply::irreversible::{self, listing};
use crate::apply::paused_cleaning;
use crate::apply::planning::{Planned, Request};
use crate::apply::securing::old_port;
use crate::apply::securing::stages::way_back;
use crate::apply::securing::users;
use crate::apply::stage::Stage;
use crate::apply::succession::behind_job;
use crate::apply::unchecked::{self, WAY_ON};
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::Order;
use crate::cluster::store::repair::Resettable;
use crate::cluster::store::{Procedure, REQUEST_TIMEOUT, Store, Trust};
use crate::config::Config;
use crate::diagnosis::overrides::{self, Overridden};
use crate::machine::chosen_logins;
use crate::machine::deadline::{Deadline, poll};
use crate::membership::placement::Job;
use crate::model::ObjectionCode::{BrokerUnknown, Irreversible, JobUnfinished, OldPortsInUse};
use crate::model::ObjectionCode::{ScramSuperUser, SettingOverridden};
use crate::model::{Objection, Role, parse_size, size};
use crate::report::ask::{self, ControlError};
use crate::workflow::CommandError;
use crate::workflow::consent::{Consent, Step, Terminal, Verdict};

use super::Exit;
use super::common::{agrees, fail, log_change, now, print, require, terminal, user_and_node, with_store};
use super::display::progress::{End, Screen, online};
use super::key::{also_unproven, require_key};
use super::long_work::{Opening, PlanJson, StepJson};
use super::reset::{ResetArgs, reset};
use super::roll::{StatusArgs, at_planned_pause, json_with, stage_lines};
use super::together::TogetherArgs;

/// A node deletes the temporary settings of its broker within this time after a start.
const LEFTOVERS_LAST: Duration = Duration::from_secs(10);
const LEFTOVERS_PAUSE: Duration = Duration::from_millis(500);
const NOT_STARTED: &str = "apply changes a running cluster, but this node is stopped. To see what it would start: \
                           kafka-node plan; to start it: systemctl start kafka-node";

const JOINED_WITHOUT_PAUSE: &str =
    "this change was started without a pause after its first node; to pause it: kafka-node apply pause";

/// Arguments of `kafka-node apply`.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct ApplyArgs {
    #[command(subcommand)]
    verb: Option<ApplyVerb>,
    #[command(flatten)]
    start: StartArgs,
    /// With --yes: also confirm what cannot be undone, such as a shorter retention
    #[arg(long)]
    allow_irreversible: bool,
    /// Refuse a change that cannot be undone, also at a terminal
    #[arg(long, conflicts_with = "allow_irreversible")]
    reversible: bool,
    /// Go on although Kafka could not check the new settings of a node
    #[arg(long)]
    allow_unchecked: bool,
    /// Wait for apply resume after the first node has restarted
    #[arg(long)]
    pause_after_first: bool,
    #[command(flatten)]
    together: TogetherArgs,
    /// Move no replicas to new brokers, in later runs too
    #[arg(long)]
    leave_empty: bool,
    /// Give this node's broker its share, also if it is not new
    #[arg(long, value_name = "NODE")]
    fill: Vec<String>,
}

/// How a change or a job begins.
#[derive(Clone, Debug, Args)]
struct StartArgs {
    /// Check all nodes and print the steps, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
    /// Do not wait for the end
    #[arg(long)]
    detach: bool,
    /// With --yes: also repeat the same change or job if it has failed or was aborted
    #[arg(long)]
    retry: bool,
    /// Print the steps as JSON; needs --yes or --dry-run
    #[arg(long)]
    json: bool,
    /// Bytes a second that each broker may copy for moves [default: 50m, or that of unfinished moves]
    #[arg(long, value_name = "SIZE", value_parser = throttle)]
    throttle: Option<u64>,
}

#[derive(Clone, Debug, Subcommand)]
enum ApplyVerb {
    /// Print what a change to these files could not undo
    ///
    /// The other nodes need not have the files yet. Exits with 1 if there is something, and with 69 if no broker runs.
    Preview,
    /// Raise the replication factor of topics
    ///
    /// Adds replicas in other racks and on the emptiest brokers. It removes none, and the preferred leaders stay.
    #[command(group = ArgGroup::new("which").required(true))]
    ReplicationFactor {
        /// The least number of replicas for each partition
        #[arg(value_parser = value_parser!(u8).range(1..))]
        factor: u8,
        /// This topic; may be repeated
        #[arg(long, value_name = "NAME", group = "which", value_delimiter = ',')]
        topic: Vec<String>,
        /// All topics with fewer replicas, internal ones too
        #[arg(long, group = "which")]
        all: bool,
        #[command(flatten)]
        start: StartArgs,
    },
    /// Even out the bytes and the leaders of the brokers, and the disks of each, once
    ///
    /// Does nothing if no broker and no disk would gain or lose 5 % of its share. Disks need Kafka 4.2 or later.
    Balance(StartArgs),
    /// Show the last change or job
    Status(StatusArgs),
    /// Pause after the current node or batch of moves
    Pause,
    /// Continue after a pause or a failure, or change the throttle
    Resume {
        /// Bytes a second that each broker may copy for moves
        #[arg(long, value_name = "SIZE", value_parser = throttle)]
        throttle: Option<u64>,
        /// Close the old ports of a cluster that is being secured, although clients may still use them
        #[arg(long, conflicts_with = "throttle")]
        force: bool,
    },
    /// End after the current node; cancels the current batch of moves
    ///
    /// A cluster that is being secured goes back to what it was, unless its old ports are being closed already.
    Abort {
        /// With ZooKeeper: also go back from securing if that deletes SCRAM users
        #[arg(long)]
        allow_irreversible: bool,
    },
    /// Remove a plan that is damaged, or has no proof
    ///
    /// Throttles of its moves stay in the cluster. Fails if the plan is intact, or if a later kafka-node wrote it.
    Reset(ResetArgs),
}

impl ApplyArgs {
    pub(super) fn consent(&self, terminal: Terminal) -> Consent {
        let &StartArgs { yes, dry_run, .. } = self.start();
        let allow_irreversible = match self.verb {
            Some(ApplyVerb::Abort { allow_irreversible }) => allow_irreversible,
            _ => self.allow_irreversible,
        };
        Consent { terminal, yes, dry_run, allow_irreversible, reversible: self.reversible }
    }

    /// A job has these options after its verb.
    fn start(&self) -> &StartArgs {
        match &self.verb {
            Some(ApplyVerb::ReplicationFactor { start, .. } | ApplyVerb::Balance(start)) => start,
            _ => &self.start,
        }
    }

    fn job(&self) -> Option<Job> {
        match &self.verb {
            Some(ApplyVerb::ReplicationFactor { factor, topic, .. }) => {
                let topics = Vec::from_iter(BTreeSet::from_iter(topic).into_iter().cloned());
                Some(Job::Raise { factor: usize::from(*factor), topics })
            }
            Some(ApplyVerb::Balance(_)) => Some(Job::Balance),
            _ => None,
        }
    }
}

fn throttle(text: &str) -> Result<u64, String> {
    let bytes = parse_size(text).filter(|bytes| (1 << 10..=1 << 40).contains(bytes));
    bytes.ok_or_else(|| "expected bytes a second between 1k and 1t, e.g. 50m".to_owned())
}

fn is_stopped(config: &Config) -> bool {
    matches!(ask::status(&config.paths.runtime_dir), Err(ControlError::NotRunning { .. }))
}

pub(super) fn apply(config: &Config, args: &ApplyArgs) -> Exit {
    let consent = args.consent(terminal());
    let first = match Opening::new(consent, args.start().json) {
        Ok(first) => first,
        Err(exit) => return exit,
    };
    with_store(config, async |store| {
        let (tell, agrees_to) = (|text: &str| first.tell(text), |plan: &_| first.agrees_to(plan));
        let planner = RealPlanner { config, store, tell: &tell, agrees_to: &agrees_to };
        let command = Command { config, documents: store, planner: &planner, by: user_and_node(config) };
        let lenient = store.trusting(Trust::Any);
        let (order, throttle) = match &args.verb {
            None | Some(ApplyVerb::ReplicationFactor { .. } | ApplyVerb::Balance(_)) => {
                return begin(&command, args, consent, &first).await.unwrap_or_else(|error| match error {
                    CommandError::Unavailable(text) if is_stopped(config) => {
                        first.failed(&CommandError::Unavailable(format!("{text}\n  help: {NOT_STARTED}")))
                    }
                    error => first.failed(&error),
                });
            }
            Some(ApplyVerb::Preview) => return preview(config, store).await,
            Some(ApplyVerb::Status(args)) if args.watch => {
                let exit = follow(config, store, None, false, Screen::new()).await;
                if exit == Exit::Yes {
                    // After a change of the ports or logins this command may reach no broker.
                    let overridden = read_lasting_overridden(config).await;
                    if let Some(text) = after_change(&overridden).filter(|_| !overridden.is_down) {
                        print(&text);
                    }
                }
                return exit;
            }
            Some(ApplyVerb::Status(args)) => return status(config, store, args.json).await,
            Some(ApplyVerb::Reset(args)) => return reset(config, store, Resettable::Apply, args).await,
            Some(ApplyVerb::Pause) => (Order::Pause, None),
            Some(ApplyVerb::Resume { throttle: None, force }) => match may_close(config, store, *force).await {
                Ok(agrees) => (Order::Resume { agrees }, None),
                Err(error) => return first.failed(&error),
            },
            Some(ApplyVerb::Resume { throttle, .. }) => (Order::Resume { agrees: false }, *throttle),
            Some(ApplyVerb::Abort { .. }) => match may_abort(config, &lenient, consent).await {
                Ok(()) => (Order::Abort, None),
                Err(error) => return first.failed(&error),
            },
        };
        let command = Command { documents: if order.needs_proof() { store } else { &lenient }, ..command };
        if let Err(error) = command.order(order, throttle).await {
            return first.failed(&error);
        }
        log_change(&format!("{} has run kafka-node apply {}", command.by, order.verb()));
        status(config, store, false).await;
        Exit::Yes
    })
}

/// Fails if the way back from securing would delete users, unless the operator agrees to that.
async fn may_abort(config: &Config, store: &Store, consent: Consent) -> Result<(), CommandError> {
    let doc = store.read::<ApplyDoc>(REQUEST_TIMEOUT).await.map_err(CommandError::unavailable)?;
    let stages = doc.change.map(|change| way_back(&change.flow)).unwrap_or_default();
    let losses = Vec::from_iter(users::lost_by(config, stages.iter()).await);
    if losses.is_empty() {
        return Ok(());
    }
    match consent.to(Step::SideEffect) {
        Verdict::Given => Ok(()),
        Verdict::Ask if agrees(&format!("{}\ngo back?", listing(&losses))) => Ok(()),
        Verdict::Ask => Err(CommandError::Declined),
        Verdict::NoTerminal | Verdict::DryRun | Verdict::Refused => {
            let help =
                "if this is intended, add --allow-irreversible; to stop the change for now: kafka-node apply pause";
            Err(CommandError::unchanged(Irreversible.because(format!("{}\n  help: {help}", listing(&losses)))))
        }
    }
}

/// Whether a `resume` closes the old ports. Fails if that would cut off a client.
async fn may_close(config: &Config, store: &Store, force: bool) -> Result<bool, CommandError> {
    let change = store.read::<ApplyDoc>(REQUEST_TIMEOUT).await.ok().and_then(|doc| doc.change);
    if !change.is_some_and(|change| change.awaits_clients()) {
        return Ok(false);
    }
    match users::with_super_names(config).await {
        Ok(found) if found.is_empty() => {}
        Ok(found) => return Err(CommandError::unchanged(ScramSuperUser.because(users::problem(config, &found).await))),
        Err(_) if force => {}
        Err(error) => {
            let text = format!("cannot look for SCRAM users named admin: {error}; --force goes on without that");
            return Err(CommandError::TryLater(ScramSuperUser.because(text)));
        }
    }
    let old = old_port::read(config, store).await;
    if force || old.is_quiet() {
        return Ok(true);
    }
    let (clients, help) = (old.lines().join("\n"), "to close them anyway: kafka-node apply resume --force");
    let text = format!("the old ports were not seen without a client for five minutes\n{clients}\n  help: {help}");
    Err(CommandError::TryLater(OldPortsInUse.because(text)))
}

/// What the operator has to decide.
fn before_closing(config: &Config, clients: &[String]) -> String {
    format!(
        "{}\nthe old ports are still open to everybody: create users and ACLs, and move the clients to port {}\n  \
         help: to close the old ports: kafka-node apply resume; to go back: kafka-node apply abort",
        clients.join("\n"),
        config.security.port
    )
}

async fn begin(
    command: &Command<'_, Store, RealPlanner<'_>>,
    args: &ApplyArgs,
    consent: Consent,
    first: &Opening,
) -> Result<Exit, CommandError> {
    let config = command.config;
    let start = args.start();
    let job = args.job();
    let tell = |text: &str| first.tell(text);
    let mut request = Request {
        refuses_deletions: job.is_none() && !consent.dry_run && consent.to(Step::Irreversible) != Verdict::Given,
        leave_empty: args.leave_empty,
        fill: Vec::new(),
        throttle: start.throttle,
        job,
        pause_after_first: args.pause_after_first,
    };
    for name in &args.fill {
        match config.nodes_with(Role::Kafka).find(|node| node.name.as_str() == name && !node.leaves) {
            Some(node) => request.fill.push(node.broker),
            None => {
                return Err(CommandError::unchanged(
                    BrokerUnknown.because(format!("no node {name} has a broker that stays")),
                ));
            }
        }
    }
    require_key(config, command.documents).await?;
    tell("every node compares its configuration with what runs");
    // A person who is asked, or only looks, decides about a change that has failed or was aborted.
    let retries = start.retry || !consent.is_unattended();
    let mut idle = Exit::Yes;
    let mut refusals = Vec::new();
    let mut overridden = Overridden::default();
    // With the id of the change, and its state if another command has started it.
    let (planned, change) = loop {
        let comparison = command.compare(&request, retries).await?;
        if request.job.is_none() && !matches!(comparison, Comparison::NotSetUp) {
            overridden = if matches!(&comparison, Comparison::Planned(planned, _) if planned.stages.is_empty()) {
                read_lasting_overridden(config).await
            } else {
                // A restart of the change may end them. Its end names those that stay.
                read_overridden(config).await.without_leftovers()
            };
        }
        let (mut planned, before) = match comparison {
            Comparison::Planned(planned, before) => (planned, before),
            Comparison::NotSetUp => {
                idle = first.without_agreement();
                break (Planned::default(), None);
            }
            Comparison::BehindJob(job, state) => {
                let planned = Planned { notes: vec![behind_job(&job, &state)], ..Planned::default() };
                tell(&describe(config, None, &planned, &overridden, 0));
                idle = if state == RollState::Running || start.dry_run { Exit::Yes } else { Exit::TryLater };
                if idle != Exit::Yes {
                    refusals.push(JobUnfinished.because(behind_job(&job, &state)));
                }
                break (planned, None);
            }
            Comparison::InProgress(change, state) => {
                let what = if request.job.is_some() { "this job" } else { "the change to this configuration" };
                tell(&format!("{what} is in progress"));
                let lacks_pause = request.pause_after_first && change.flow.pause_after_first.is_none();
                let notes = Vec::from_iter(lacks_pause.then(|| JOINED_WITHOUT_PAUSE.to_owned()));
                notes.iter().for_each(|note| tell(&format!("note: {note}")));
                warnings(&overridden).iter().for_each(|warning| tell(warning));
                let stages = change.flow.stages.iter().skip(change.flow.done);
                let stages = stages.map(|it| (it.clone(), "in progress".to_owned())).collect();
                break (Planned { stages, notes, ..Planned::default() }, Some((change.flow.id, Some(state))));
            }
        };
        if let Some(brokers) = planned.stages.iter().map(|(stage, _)| stage.brokers_for_batches()).max_by_key(Vec::len)
        {
            planned.together = args.together.most();
            planned.notes.extend(args.together.preview(config, brokers).await);
        }
        // Without a stage no JVM gets the files.
        let losses = if planned.stages.is_empty() { &[][..] } else { &planned.irreversible };
        let doubts_losses = !losses.is_empty() && !consent.allow_irreversible;
        if doubts_losses && consent.to(Step::Irreversible) == Verdict::Refused {
            planned.notes.iter().for_each(|note| tell(&format!("note: {note}")));
            let option = if args.reversible { "--reversible forbids this" } else { "--yes does not confirm this" };
            let text = format!("{option}\n{}\n  help: {}", listing(losses), irreversible::WAY_ON);
            return Err(CommandError::unchanged(Irreversible.because(text)));
        }
        let throttle = request.throttle_after(&before);
        tell(&describe(config, request.job.as_ref(), &planned, &overridden, throttle));
        let of_settings = unchecked::step(&planned.unchecked, args.allow_unchecked);
        if start.dry_run {
            if doubts_losses {
                tell(&format!(
                    "note: apply --yes would stop, because this cannot be undone\n  help: {}",
                    irreversible::WAY_ON
                ));
            }
            if of_settings == Step::Unchecked {
                tell(&format!("note: apply --yes would stop, because settings were not checked\n  help: {WAY_ON}"));
            }
            break (planned, None);
        }
        let question = match consent.to(of_settings) {
            Verdict::Refused => {
                let with_help = |it: Objection| Objection { text: format!("{}\n  help: {WAY_ON}", it.text), ..it };
                let mut objections = planned.unchecked;
                let last = objections.pop().map(with_help);
                objections.extend(last);
                return Err(CommandError::listing("cannot apply the configuration; nothing was changed", objections));
            }
            _ if of_settings == Step::Unchecked => {
                "carry out these steps, although Kafka has not checked the settings?"
            }
            _ if doubts_losses => "carry out these steps, although they cannot be undone?",
            _ => "carry out these steps?",
        };
        let step = if doubts_losses { Step::Irreversible } else { of_settings };
        if !planned.stages.is_empty()
            && let Err(exit) = require(consent, step, question, first.unchanged())
        {
            return Ok(exit);
        }
        match command.start(&planned, &before, throttle).await? {
            Start::Started(id) => {
                let steps = Vec::from_iter(planned.stages.iter().map(|(stage, _)| stage.to_string())).join("; ");
                log_change(&format!("{} has run kafka-node apply: {steps}", command.by));
                break (planned, Some((id, None)));
            }
            Start::NothingToDo => break (planned, None),
            Start::Overtaken => tell("another kafka-node apply was faster"),
        }
    };
    let mut exit = match change.filter(|_| !start.dry_run) {
        Some((id, joined)) if !start.detach || joined.as_ref().is_some_and(|state| *state != RollState::Running) => {
            let screen = if start.json { Screen::silent() } else { Screen::new() };
            let exit =
                follow(config, command.documents, Some(&id), consent.is_unattended() && joined.is_some(), screen).await;
            if exit == Exit::Yes && request.job.is_none() {
                // After a change of the ports or logins this command may reach no broker. Then the plan's list stays.
                let latest = read_lasting_overridden(config).await;
                if !latest.is_down {
                    overridden = latest;
                }
                if let Some(text) = after_change(&overridden) {
                    tell(&text);
                }
            }
            exit
        }
        Some(_) => {
            let what = if request.job.is_some() { "job" } else { "change" };
            tell(&format!("the {what} has started; to see its progress, run on any node: kafka-node apply status"));
            Exit::Yes
        }
        None if planned.stages.is_empty() => idle,
        None => {
            tell("nothing was changed: --dry-run");
            Exit::Yes
        }
    };
    let is_done = exit == Exit::Yes && !start.dry_run && (!start.detach || planned.stages.is_empty());
    if let Some(reservation) = overridden.reservation().filter(|_| overridden.is_certain()) {
        if is_done {
            refusals.push(SettingOverridden.because(reservation));
            exit = Exit::No;
        } else if start.dry_run {
            tell("note: apply would exit with 1, because dynamic settings override the configuration");
        }
    }
    let Planned { stages, mut notes, irreversible, .. } = planned;
    notes.extend(overridden.unknown());
    let overridden = overridden.properties;
    let steps = stages.into_iter().map(|(stage, reason)| StepJson { step: stage.to_string(), reason }).collect();
    first.print_json(PlanJson { steps, notes, irreversible, overridden, refusals, ..PlanJson::default() });
    Ok(exit)
}

async fn read_overridden(config: &Config) -> Overridden {
    let files = config.origin.config();
    overrides::read(config, files.as_ref().unwrap_or(config), REQUEST_TIMEOUT).await
}

/// Gives a broker that has just started the time to lose its temporary settings.
async fn read_lasting_overridden(config: &Config) -> Overridden {
    let attempt = async || {
        let found = read_overridden(config).await;
        if found.has_leftovers() { Err(found) } else { Ok(found) }
    };
    let (Ok(found) | Err(found)) = poll(Deadline::after(LEFTOVERS_LAST), LEFTOVERS_PAUSE, attempt).await;
    found
}

fn warnings(overridden: &Overridden) -> Vec<String> {
    overridden.findings().iter().map(|finding| finding.to_string().trim_end().to_owned()).collect()
}

/// What follows the last line of a change that has not failed.
fn after_change(overridden: &Overridden) -> Option<String> {
    overridden.reservation().map(|reservation| format!("but {reservation}\n{}", warnings(overridden).join("\n")))
}

fn describe(config: &Config, job: Option<&Job>, planned: &Planned, overridden: &Overridden, throttle: u64) -> String {
    let mut lines: Vec<String> = planned.notes.iter().map(|note| format!("note: {note}")).collect();
    lines.extend(warnings(overridden));
    for (index, (stage, reason)) in planned.stages.iter().enumerate() {
        lines.push(format!("{:>2}. {stage}", index + 1));
        lines.extend(reason.lines().map(|line| format!("    {line}")));
        if let Stage::Move { .. } = stage {
            lines.push(format!("    each broker copies at most {} a second (--throttle)", size(throttle)));
        }
    }
    lines.extend((!planned.irreversible.is_empty()).then(|| listing(&planned.irreversible)));
    if planned.stages.is_empty() {
        lines.push(match job {
            None => match overridden.reservation() {
                None => "nothing to do: all nodes run as the configuration says".to_owned(),
                Some(reservation) => format!("nothing to do, but {reservation}"),
            },
            Some(Job::Raise { factor, .. }) => format!("nothing to do: the topics have at least {factor} replicas"),
            Some(Job::Balance) => {
                let but = if planned.notes.is_empty() { "" } else { "apart from the notes above, " };
                format!("nothing to do: {but}the brokers and their disks are as even as racks, free space and partitions allow")
            }
        });
        lines.extend(config.nodes.iter().filter(|node| node.leaves).map(|node| has_left(node.name.as_str())));
    }
    lines.join("\n")
}

async fn preview(config: &Config, store: &Store) -> Exit {
    let Some(found) = inquiry::preview(config, store).await else {
        return fail(Exit::Unavailable, "cannot compare the retention: no broker tells its settings");
    };
    print(&if found.is_empty() {
        "no shorter retention, other cleanup policy or dynamic quorum".to_owned()
    } else {
        listing(&found)
    });
    if found.is_empty() { Exit::Yes } else { Exit::No }
}

fn has_left(node: &str) -> String {
    format!("{node} has left the cluster: its [[node]] can be deleted on all nodes; then run kafka-node apply")
}

async fn status(config: &Config, store: &Store, json: bool) -> Exit {
    let read = async |store: &Store| store.read_with_roll::<ApplyDoc>(REQUEST_TIMEOUT).await;
    let (doc, roll) = match also_unproven(store, read).await {
        Ok(read) => read,
        Err(error) => return fail(Exit::Unavailable, &format!("cannot read the change: {error}")),
    };
    let Some(change) = &doc.change else {
        print(if json { "null" } else { "there was no change yet" });
        return Exit::Yes;
    };
    let roll = roll.as_ref();
    let mut lines = [change.lines(roll, &now()), stage_lines(store, change.flow.roll_in_progress(roll)).await].concat();
    let drained = change.interrupted_drains(roll);
    if !drained.is_empty() {
        let releases = overrides::releases(config, REQUEST_TIMEOUT).await;
        lines.extend(paused_cleaning::warning(config, &drained, &releases));
    }
    let awaited = change.flow.own_roll(roll).and_then(RollDoc::awaited);
    let mut document = json_with(ApplyDoc { survey: None, ..doc.clone() }.render(), awaited);
    if change.awaits_clients() {
        let (old, mut fields) = (old_port::read(config, store).await, document.parse().unwrap_or(json!({})));
        fields["old_port"] = old.json();
        document = fields.to_string();
        lines.push(before_closing(config, &old.lines()));
    }
    print(&if json { document } else { lines.join("\n") });
    match change.flow.current_state(roll) {
        RollState::Running | RollState::Paused { .. } | RollState::Done => Exit::Yes,
        RollState::Stopped { .. } | RollState::Aborted { .. } => Exit::No,
    }
}

/// Shows the progress until the end or an interruption. `id` is that of the change which this command has started or
/// joined. Commands that only join would pile up during a pause, so they watch `until_pause`.
async fn follow(config: &Config, store: &Store, id: Option<&str>, until_pause: bool, mut screen: Screen) -> Exit {
    const INTERRUPTED: &str = "stopped watching; the change continues. Watch again: kafka-node apply status --watch; end it: kafka-node apply abort";
    let mut with_new_login = None;
    let look = async |screen: &mut Screen| {
        let read = with_new_login.as_ref().unwrap_or(store).read_with_roll::<ApplyDoc>(REQUEST_TIMEOUT).await;
        // The change may have replaced the login with which this command has begun.
        if read.is_err()
            && let Some(now) = chosen_logins::changed_since(config)
            && let Some(former) = with_new_login.replace(Store::of(&now).trusting(Trust::ProvenOrFinished))
        {
            former.close().await;
        }
        let store = with_new_login.as_ref().unwrap_or(store);
        let (doc, roll) = read.map_err(|error| screen.show_error(&error)).ok()?;
        let Some(change) = doc.change else { return Some((Exit::Yes, "there was no change yet".to_owned())) };
        if id.is_some_and(|id| id != change.flow.id) {
            return Some((
                Exit::No,
                "another change has replaced this one; to see it: kafka-node apply status".to_owned(),
            ));
        }
        let roll = roll.as_ref();
        let online = if change.flow.roll_in_progress(roll).is_some() { online(store).await } else { None };
        screen.show(change.progress(roll, online.as_deref(), &now()));
        if change.awaits_clients() {
            return Some((Exit::Yes, before_closing(config, &old_port::read(config, store).await.lines())));
        }
        if let Some(awaited) = change.flow.own_roll(roll).and_then(RollDoc::awaited)
            && id.is_some()
            && !until_pause
        {
            return Some(at_planned_pause(awaited));
        }
        if change.flow.state == RollState::Done
            && let Some(rollback) = change.rollback(&self::online(store).await.unwrap_or_default())
        {
            let help = "correct the configuration, and run kafka-node apply";
            return Some((Exit::No, format!("the change has failed on {rollback}\n  help: {help}")));
        }
        conclude(&change, change.flow.current_state(roll), until_pause)
    };
    let end = screen.watch(config, look).await;
    screen.end(end.unwrap_or_else(|| (Exit::TryLater, INTERRUPTED.to_owned())))
}

/// The end of the command, if there is nothing more to watch.
fn conclude(change: &Change, state: &RollState, until_pause: bool) -> Option<End> {
    let removed = change.flow.stages.iter().filter_map(|stage| match stage {
        Stage::Remove { node, .. } => Some(format!("\n{}", has_left(node))),
        _ => None,
    });
    let (what, again) = match change.job() {
        Some(_) => ("job", "run the same command with --retry"),
        None => ("change", "kafka-node apply --retry"),
    };
    Some(match state {
        RollState::Paused { by } if until_pause => {
            let help = "to continue: kafka-node apply resume; to end it: kafka-node apply abort";
            (Exit::TryLater, format!("{by} has paused the {what}\n  help: {help}"))
        }
        RollState::Running | RollState::Paused { .. } => return None,
        RollState::Done => (Exit::Yes, format!("the {what} is done{}", removed.collect::<String>())),
        RollState::Aborted { .. } if change.is_way_back() && change.flow.stage().is_none() => {
            (Exit::No, format!("the cluster is open again\n  help: remove [security] enabled, or secure it: {again}"))
        }
        RollState::Aborted { .. } => {
            (Exit::No, format!("the {what} was aborted; the completed steps stay\n  help: to continue: {again}"))
        }
        RollState::Stopped { node, reason, .. } => {
            let help =
                "correct the configuration, and run kafka-node apply; after another fix: kafka-node apply resume";
            let text = format!("the {what} has stopped at {node}: {reason}\n  the remaining steps have not begun");
            (Exit::No, format!("{text}\n  help: {help}"))
        }
    })
}
