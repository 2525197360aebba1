//! `kafka-node apply`: its arguments, its question, and the progress of a change on the terminal.
//! `apply::conversation` decides.
//!
//! Effects: the shared documents, the clock, signals, the terminal.

use std::collections::BTreeSet;

use clap::{ArgGroup, Args, Subcommand, value_parser};
use serde_json::json;

use crate::apply::begin::Command;
use crate::apply::command::RealPlanner;
use crate::apply::conversation::{self, Operator, Options, Outcome, Summary};
use crate::apply::document::ApplyDoc;
use crate::apply::irreversible::listing;
use crate::apply::overridden::Overridden;
use crate::apply::planning::Planned;
use crate::apply::securing::closing::{self, SuperNames};
use crate::apply::securing::old_port;
use crate::apply::securing::stages::way_back;
use crate::apply::securing::users;
use crate::apply::watch::{Conclusion, Ending, Watch};
use crate::apply::{inquiry, paused_cleaning, side_effects};
use crate::cluster::documents::roll::{RollDoc, RollState};
use crate::cluster::documents::workflow::OperatorOrder;
use crate::cluster::store::repair::Resettable;
use crate::cluster::store::{Procedure, REQUEST_TIMEOUT, Store, Trust};
use crate::config::Config;
use crate::diagnosis::{authority, overrides};
use crate::machine::chosen_logins;
use crate::membership::placement::Job;
use crate::model::{NodeName, parse_size};
use crate::report::ask::{self, ControlError};
use crate::workflow::CommandError;
use crate::workflow::consent::{Consent, Terminal};

use super::Exit;
use super::common::{agrees, fail, lacks_terminal, log_change, now, print, terminal, user_and_node, with_store};
use super::display::progress::{Screen, online};
use super::key::{also_unsigned, require_key};
use super::long_work::{Opening, PlanJson, StepJson};
use super::reset::{ResetArgs, reset};
use super::roll::{StatusArgs, at_planned_pause, json_with, stage_lines};
use super::together::TogetherArgs;

const NOT_STARTED: &str = "apply changes a running cluster, but this node is stopped. To see what it would start: \
                           kafka-node plan; to start it: systemctl start kafka-node";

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

    fn options(&self, consent: Consent) -> Options {
        let &StartArgs { detach, retry, throttle, .. } = self.start();
        let &ApplyArgs { allow_unchecked, pause_after_first, leave_empty, .. } = self;
        Options {
            consent,
            job: self.job(),
            allow_unchecked,
            retry,
            detach,
            leave_empty,
            fill: self.fill.clone(),
            throttle,
            pause_after_first,
            together: self.together.most(),
        }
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
        let tell = |text: &str| first.tell(text);
        let agrees_to = |plan: &_| first.agrees_to(plan);
        let planner = RealPlanner { config, store, tell: &tell, agrees_to: &agrees_to };
        let command = Command { config, documents: store, planner: &planner, by: user_and_node(config) };
        let lenient = store.trusting(Trust::Any);
        let (order, throttle) = match &args.verb {
            None | Some(ApplyVerb::ReplicationFactor { .. } | ApplyVerb::Balance(_)) => {
                authority::of_leaving_nodes(config).iter().for_each(|warning| tell(warning));
                let operator = RealOperator { config, store, args };
                return conclude(config, &first, conversation::run(&command, &args.options(consent), &operator).await);
            }
            Some(ApplyVerb::Preview) => return preview(config, store).await,
            Some(ApplyVerb::Status(args)) if args.watch => return watch(config, store).await,
            Some(ApplyVerb::Status(args)) => return status(config, store, args.json).await,
            Some(ApplyVerb::Reset(args)) => return reset(config, store, Resettable::Apply, args).await,
            Some(ApplyVerb::Pause) => (OperatorOrder::Pause, None),
            Some(ApplyVerb::Resume { throttle: None, force }) => match may_close(config, store, *force).await {
                Ok(agrees) => (OperatorOrder::Resume { agrees }, None),
                Err(error) => return first.failed(&error),
            },
            Some(ApplyVerb::Resume { throttle, .. }) => (OperatorOrder::Resume { agrees: false }, *throttle),
            Some(ApplyVerb::Abort { .. }) => match may_abort(config, &lenient, consent).await {
                Ok(()) => (OperatorOrder::Abort, None),
                Err(error) => return first.failed(&error),
            },
        };
        let command = Command { documents: if order.needs_signature() { store } else { &lenient }, ..command };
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
    side_effects::of_abort(users::lost_by(config, stages.iter()).await, consent, &agrees)
}

/// Whether a `resume` closes the old ports. Fails if that would cut off a client.
async fn may_close(config: &Config, store: &Store, force: bool) -> Result<bool, CommandError> {
    let change = store.read::<ApplyDoc>(REQUEST_TIMEOUT).await.ok().and_then(|doc| doc.change);
    if !change.is_some_and(|change| change.awaits_clients()) {
        return Ok(false);
    }
    let names = match users::with_super_names(config).await {
        Ok(found) if found.is_empty() => SuperNames::Unused,
        Ok(found) => SuperNames::Used(users::problem(config, &found).await),
        Err(error) => SuperNames::Unknown(error),
    };
    closing::check_users(names, force)?;
    closing::check_clients(&old_port::read(config, store).await, force)?;
    Ok(true)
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

struct RealOperator<'a> {
    config: &'a Config,
    store: &'a Store,
    args: &'a ApplyArgs,
}

impl Operator for RealOperator<'_> {
    async fn require_key(&self) -> Result<(), CommandError> {
        require_key(self.config, self.store).await
    }

    async fn overridden(&self) -> Overridden {
        overrides::read_for_files(self.config).await
    }

    async fn lasting_overridden(&self) -> Overridden {
        overrides::read_lasting(self.config).await
    }

    fn warnings(&self, overridden: &Overridden) -> Vec<String> {
        warnings(overridden)
    }

    async fn batch_notes(&self, brokers: Vec<NodeName>) -> Vec<String> {
        self.args.together.preview(self.config, brokers).await
    }

    fn agrees(&self, question: &str) -> bool {
        agrees(question)
    }

    fn record(&self, change: &str) {
        log_change(change);
    }

    async fn follow(&self, watch: Watch<'_>) -> Ending {
        let screen = if self.args.start().json { Screen::silent() } else { Screen::new() };
        follow(self.config, self.store, watch, screen).await
    }
}

/// Prints what the conversation has left to say, and returns the exit code.
fn conclude(config: &Config, first: &Opening, outcome: Result<Outcome, CommandError>) -> Exit {
    match outcome {
        Ok(Outcome::Ended(ending, summary)) => {
            first.print_json(json_of(*summary));
            exit_of(ending)
        }
        Ok(Outcome::NotSetUp) => {
            let exit = first.without_agreement();
            first.print_json(PlanJson::default());
            exit
        }
        Ok(Outcome::NoTerminal(step)) => lacks_terminal(step, first.unchanged()),
        Err(CommandError::Unavailable(text)) if is_stopped(config) => {
            first.failed(&CommandError::Unavailable(format!("{text}\n  help: {NOT_STARTED}")))
        }
        Err(error) => first.failed(&error),
    }
}

fn json_of(Summary { planned, overridden, refusals }: Summary) -> PlanJson {
    let Planned { stages, notes, irreversible, .. } = planned;
    let steps = stages.into_iter().map(|(stage, reason)| StepJson { step: stage.to_string(), reason }).collect();
    PlanJson { steps, notes, irreversible, overridden: overridden.properties, refusals, ..PlanJson::default() }
}

fn exit_of(ending: Ending) -> Exit {
    match ending {
        Ending::Succeeded => Exit::Yes,
        Ending::Failed => Exit::No,
        Ending::TryLater => Exit::TryLater,
    }
}

fn warnings(overridden: &Overridden) -> Vec<String> {
    overrides::findings(overridden).iter().map(|finding| finding.to_string().trim_end().to_owned()).collect()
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

async fn status(config: &Config, store: &Store, json: bool) -> Exit {
    let read = async |store: &Store| store.read_with_roll::<ApplyDoc>(REQUEST_TIMEOUT).await;
    let (doc, roll) = match also_unsigned(store, read).await {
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

/// `apply status --watch`.
async fn watch(config: &Config, store: &Store) -> Exit {
    let ending = follow(config, store, Watch::default(), Screen::new()).await;
    if ending == Ending::Succeeded {
        // After a change of the ports or logins this command may reach no broker.
        let overridden = overrides::read_lasting(config).await;
        if !overridden.is_down
            && let Some(text) = overridden.after_change(&warnings(&overridden))
        {
            print(&text);
        }
    }
    exit_of(ending)
}

/// Shows the progress until the end or an interruption.
async fn follow(config: &Config, store: &Store, watch: Watch<'_>, mut screen: Screen) -> Ending {
    const INTERRUPTED: &str = "stopped watching; the change continues. Watch again: kafka-node apply status --watch; end it: kafka-node apply abort";
    let mut with_new_login = None;
    let look = async |screen: &mut Screen| {
        let read = with_new_login.as_ref().unwrap_or(store).read_with_roll::<ApplyDoc>(REQUEST_TIMEOUT).await;
        // The change may have replaced the login with which this command has begun.
        if read.is_err()
            && let Some(now) = chosen_logins::changed_since(config)
            && let Some(former) = with_new_login.replace(Store::of(&now).trusting(Trust::SignedOrFinished))
        {
            former.close().await;
        }
        let store = with_new_login.as_ref().unwrap_or(store);
        let (doc, roll) = read.map_err(|error| screen.show_error(&error)).ok()?;
        let Some(change) = doc.change else { return Some((Ending::Succeeded, "there was no change yet".to_owned())) };
        if watch.is_replaced_by(&change) {
            let text = "another change has replaced this one; to see it: kafka-node apply status";
            return Some((Ending::Failed, text.to_owned()));
        }
        let roll = roll.as_ref();
        let restarting = if change.flow.roll_in_progress(roll).is_some() { online(store).await } else { None };
        screen.show(change.progress(roll, restarting.as_deref(), &now()));
        let afterwards = if change.flow.state == RollState::Done { online(store).await } else { None };
        Some(match watch.conclude(&change, roll, &afterwards.unwrap_or_default())? {
            Conclusion::AwaitsClients => {
                (Ending::Succeeded, before_closing(config, &old_port::read(config, store).await.lines()))
            }
            Conclusion::PlannedPause(awaited) => (Ending::Succeeded, at_planned_pause(awaited).1),
            Conclusion::Ended(ending, text) => (ending, text),
        })
    };
    let end = screen.watch(config, look).await;
    let (ending, text) = end.unwrap_or_else(|| (Ending::TryLater, INTERRUPTED.to_owned()));
    screen.end((exit_of(ending), text));
    ending
}
