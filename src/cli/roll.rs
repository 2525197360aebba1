//! `kafka-node roll`: restarts, reboots or reloads one node after the other. This command only writes the plan
//! (`RollDoc`, with one step for each node) to ZooKeeper or, with KRaft, to the shared topic, and shows the progress.
//! The supervisor of each node follows the plan.
//!
//! Effects: ZooKeeper, brokers, the clock, signals, the terminal.

use clap::{Args, Subcommand};
use serde_json::Value;

use crate::cluster::documents::identity::new_id;
use crate::cluster::documents::presence::OnlineNode;
use crate::cluster::documents::roll::{RollDoc, RollState, StepState};
use crate::cluster::documents::workflow::plan_pause;
use crate::cluster::preconditions::questions::ask_directly;
use crate::cluster::safety::batches::{self, Batches, Together};
use crate::cluster::safety::roll_order::{HEALTHY, order};
use crate::cluster::safety::snapshot::read_snapshot;
use crate::cluster::store::repair::Resettable;
use crate::cluster::store::{Procedure, REQUEST_TIMEOUT, Store, Trust};
use crate::config::Config;
use crate::machine::background::spawn_blocking;
use crate::model::{Awaited, NodeName, Priority, RollVerb, Span, WorkCommand};
use crate::preflight::{Examiner, Occasion, Summary, examine, plan_here, state_dirs_in_use};
use crate::report::progress::WorkProgress;
use crate::supervisor::SAFETY_LIMIT;
use crate::upgrade::stages::document::UpgradeDoc;
use crate::workflow::consent::{Consent, Terminal};

use super::Exit;
use super::common::{confirm, fail, log_change, now, print, print_remark, terminal, user_and_node, with_store};
use super::display::progress::{End, Screen, online};
use super::irreversible;
use super::key::{also_unsigned, require_key};
use super::reset::{ResetArgs, reset};
use super::together::TogetherArgs;

/// Arguments of `kafka-node roll`.
#[derive(Clone, Debug, Args)]
pub(super) struct RollArgs {
    #[command(subcommand)]
    verb: Option<Roll>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

#[derive(Clone, Debug, Subcommand)]
enum Roll {
    /// Restart the services of each node, with the current configuration and kafka-node
    Restart(BeginArgs),
    /// Reboot each machine; at a terminal, it asks first
    Reboot(BeginArgs),
    /// Reload configuration and kafka-node on each node; the JVMs keep running
    Reload(BeginArgs),
    /// Show the last rolling restart; the default
    #[command(after_help = "\
Exit codes:
  0   running, paused or done; or there was none
  1   stopped at a node, or aborted
  69  the cluster does not respond
  75  --watch was interrupted")]
    Status(StatusArgs),
    /// Pause after the current node
    Pause,
    /// Continue after a pause or a failure; a failed node restarts again
    Resume,
    /// End after the current node
    Abort,
    /// Replace a plan that is damaged, or has no proof, by an aborted one
    ///
    /// Also aborts an upgrade in progress. Fails if the plan is intact, or if a later kafka-node wrote it.
    Reset(ResetArgs),
}

/// The options of `status`, also for an upgrade.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct StatusArgs {
    /// Print JSON; null if there is no plan
    #[arg(long)]
    pub json: bool,
    /// Show the progress until it ends
    #[arg(long, conflicts_with = "json")]
    pub watch: bool,
}

#[derive(Clone, Debug, Args)]
struct BeginArgs {
    /// Print the order of the nodes with reasons, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Reason, shown by roll status
    #[arg(long, visible_alias = "reason", value_name = "TEXT", default_value = "")]
    because: String,
    /// Wait for roll resume after the first node
    #[arg(long)]
    pause_after_first: bool,
    #[command(flatten)]
    together: TogetherArgs,
    /// Do not wait for the end
    #[arg(long)]
    detach: bool,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
    /// Also load an edit of the configuration that cannot be undone, such as a shorter retention
    #[arg(long)]
    allow_irreversible: bool,
}

impl RollArgs {
    pub(super) fn consent(&self, terminal: Terminal) -> Consent {
        match &self.verb {
            Some(Roll::Restart(args) | Roll::Reboot(args) | Roll::Reload(args)) => {
                let &BeginArgs { yes, dry_run, allow_irreversible, .. } = args;
                Consent { terminal, yes, dry_run, allow_irreversible, reversible: false }
            }
            Some(Roll::Status(_) | Roll::Pause | Roll::Resume | Roll::Abort | Roll::Reset(_)) | None => {
                Consent { terminal, ..Consent::default() }
            }
        }
    }
}

pub(super) fn roll(config: &Config, args: &RollArgs) -> Exit {
    let json = args.json;
    let verb = args.verb.clone().unwrap_or(Roll::Status(StatusArgs { json, watch: false }));
    if json && !matches!(verb, Roll::Status(StatusArgs { watch: false, .. })) {
        return fail(Exit::Usage, "nothing was changed: --json is only for roll status, without --watch");
    }
    let consent = args.consent(terminal());
    with_store(config, async |store| match &verb {
        Roll::Restart(args) => begin(config, store, RollVerb::Restart, args, consent).await,
        Roll::Reboot(_) if config.is_trial() => super::trial::refuse("roll reboot"),
        Roll::Reboot(args) => begin(config, store, RollVerb::Reboot, args, consent).await,
        Roll::Reload(args) => begin(config, store, RollVerb::Reload, args, consent).await,
        Roll::Status(args) if args.watch => follow(config, store, None).await,
        Roll::Status(args) => status(store, json || args.json).await,
        Roll::Pause => change(config, &store.trusting(Trust::Any), "pause", RollDoc::pause).await,
        Roll::Resume => change(config, store, "resume", |roll, _| roll.resume()).await,
        Roll::Abort => change(config, &store.trusting(Trust::Any), "abort", RollDoc::abort).await,
        Roll::Reset(args) => reset(config, store, Resettable::Roll, args).await,
    })
}

async fn begin(config: &Config, store: &Store, verb: RollVerb, args: &BeginArgs, consent: Consent) -> Exit {
    if let Err(error) = require_key(config, store).await {
        return fail(Exit::No, &error.to_string());
    }
    let (view, online) = tokio::join!(read_snapshot(config, SAFETY_LIMIT), store.presences(REQUEST_TIMEOUT));
    let names: Vec<NodeName> =
        config.nodes.iter().map(|node| node.name.clone()).filter(|name| !view.left.contains(name)).collect();
    let order = order(&view, &names);
    let nodes = Vec::from_iter(order.iter().map(|(node, _)| node.clone()));
    let brokers = Vec::from_iter(nodes.iter().filter(|node| config.has_broker_on(node.as_str())).cloned());
    let batches = batches::plan(config, &view, &nodes, &Together { most: args.together.most().unwrap_or(1), brokers });
    print(&describe(verb, &order, &batches));
    let mut pause_after_first = None;
    if args.pause_after_first {
        let pause = plan_pause(WorkCommand::Roll, &[order.len()]);
        print(&format!("note: {}", pause.note));
        pause_after_first = pause.stage.and(Some(WorkCommand::Roll));
    }
    // If something could not be read, the order of the nodes may be wrong. A node without a supervisor would block all
    // others.
    let mut obstacles: Vec<String> = view.unread.clone();
    match online {
        Ok(online) => {
            let running: Vec<_> = online.into_iter().flatten().collect();
            let absent = order.iter().filter(|(node, _)| !running.iter().any(|online| online.node == *node));
            obstacles
                .extend(absent.map(|(node, _)| format!("kafka-node on {node} is down or unreachable: start it first")));
            let withholding = running.iter().filter(|it| verb == RollVerb::Reboot && it.facts.withholds_reboot);
            obstacles.extend(withholding.map(|it| {
                format!("ordered-reboot only reports on {}: kafka-node actions --cluster shows the switch", it.node)
            }));
        }
        Err(error) => obstacles.push(format!("cannot read which nodes run kafka-node: {error}")),
    }
    obstacles.extend(in_upgrade(config, store).await);
    if let Ok(next) = config.origin.config() {
        // The session with the cluster must stay alive meanwhile.
        match spawn_blocking(move || check_this_node(next, verb)).await.unwrap_or_else(|error| Err(error.to_string())) {
            Ok(warnings) => warnings.iter().for_each(|it| print_remark(Priority::Warning, &format!("warning: {it}"))),
            Err(obstacle) => obstacles.push(obstacle),
        }
    }
    if !obstacles.is_empty() {
        return fail(Exit::No, &format!("cannot start the rolling restart:\n  {}", obstacles.join("\n  ")));
    }
    let examined = match irreversible::examine(config, store, consent, |text| _ = print(text)).await {
        Ok(examined) => examined.fingerprint,
        Err(error) => return fail(Exit::No, &error.to_string()),
    };
    if args.dry_run {
        print("nothing was changed: --dry-run");
        return Exit::Yes;
    }
    // Without a terminal it does not ask: a script need not give --yes.
    let pace = if batches.batches.len() < nodes.len() { "in these turns" } else { "one after the other" };
    if verb == RollVerb::Reboot
        && consent.is_attended()
        && let Err(exit) = confirm(&format!("Reboot all these machines, {pace}?"), "nothing was changed")
    {
        return exit;
    }
    let id = new_id();
    let roll = RollDoc::plan(&id, verb, &user_and_node(config), args.because.trim(), &now(), batches.order());
    let roll = roll.in_batches(&batches.batches);
    let roll = RollDoc { examined, pause_after_first, ..roll }.pausing_after_broker(|node| config.has_broker_on(node));
    if let Err(error) = store.begin_roll(roll, REQUEST_TIMEOUT).await {
        // The reply may have been lost, although ZooKeeper has stored the plan.
        let failure = match store.read_roll(REQUEST_TIMEOUT).await {
            Ok(Some(roll)) if roll.id == id => None,
            Ok(_) => Some(format!("the rolling restart was not started: {error}")),
            Err(_) => Some(error.describe("the rolling restart was started")),
        };
        if let Some(failure) = failure {
            return fail(Exit::No, &format!("{failure}\n  help: kafka-node roll status"));
        }
    }
    log_change(&format!("{} has run kafka-node roll {verb}", user_and_node(config)));
    if !args.detach {
        return follow(config, store, Some(&id)).await;
    }
    print("the rolling restart has started; to see its progress, run on any node: kafka-node roll status");
    Exit::Yes
}

/// Each node checks the same before its step. Returns the warnings. Blocks.
fn check_this_node(next: Config, verb: RollVerb) -> Result<Vec<String>, String> {
    let examiner = Examiner { state_dirs: state_dirs_in_use(&next), ..Examiner::outside(ask_directly) };
    match plan_here(next) {
        Ok(plan) => Summary::of(&examine(&plan, Occasion::of_step(verb), &examiner)).into_result(),
        // The service may find a Java that this command does not, so its own check decides.
        Err(finding) => Ok(vec![finding.objection().to_string()]),
    }
}

/// Why a stage of an upgrade forbids another rolling restart now; `None` during the soak time.
async fn in_upgrade(config: &Config, store: &Store) -> Option<String> {
    let upgrade = match store.read_with_roll::<UpgradeDoc>(REQUEST_TIMEOUT).await {
        Ok((doc, roll)) => doc.seen_by(&config.this_node().name, roll.as_ref())?,
        Err(error) if error.is_unsigned() => return Some(error.to_string()),
        Err(error) => {
            return Some(format!(
                "cannot read whether an upgrade of Kafka is in progress: {error}; check that the cluster responds: kafka-node status --cluster"
            ));
        }
    };
    let is_due = upgrade.task.as_ref().is_some_and(|task| task.after_seconds == 0);
    (upgrade.stages > 0 && is_due).then(|| {
        format!(
            "an upgrade to Kafka {} is in progress; try again later. To see its progress: kafka-node upgrade status",
            upgrade.to
        )
    })
}

/// The plan. `order` has the reason for the place of each node.
fn describe(verb: RollVerb, order: &[(NodeName, String)], Batches { batches, notes }: &Batches) -> String {
    let is_single = batches.len() == order.len();
    let turn = |(batch, number): (&Vec<NodeName>, usize)| {
        // The order within a batch is that of `order`, so its last node explains a late turn.
        let why = order.iter().find(|(node, _)| Some(node) == batch.last()).map_or("", |(_, why)| why.as_str());
        let names = Vec::from_iter(batch.iter().map(NodeName::as_str)).join(" + ");
        match &batch[..] {
            [.., _, last] if why != HEALTHY => {
                format!("{number:>2}. {names}: they share no partition; {last} goes {why}\n")
            }
            [_, _, ..] => format!("{number:>2}. {names}: they share no partition\n"),
            _ if !is_single && why == HEALTHY => format!("{number:>2}. {names}: alone\n"),
            _ => format!("{number:>2}. {names}: {why}\n"),
        }
    };
    let pace = if is_single { "one at a time".to_owned() } else { format!("in {} turns", batches.len()) };
    let previous = if is_single { "the previous one is" } else { "those of the previous turn are" };
    format!(
        "roll {verb}, {} nodes, {pace}:\n{}on each node, when it is safe for the cluster, {}; each node waits until \
         {previous} healthy again{}",
        order.len(),
        String::from_iter(batches.iter().zip(1..).map(turn)),
        describe_verb(verb),
        String::from_iter(notes.iter().map(|note| format!("\nnote: {note}")))
    )
}

fn describe_verb(verb: RollVerb) -> &'static str {
    match verb {
        RollVerb::Restart => "all services are restarted",
        RollVerb::Reboot => "all services are stopped and the machine is rebooted",
        RollVerb::Reload => "kafka-node is reloaded, without a restart of any service",
    }
}

async fn status(store: &Store, json: bool) -> Exit {
    let roll = match also_unsigned(store, async |store| store.read_roll(REQUEST_TIMEOUT).await).await {
        Ok(roll) => roll,
        Err(error) => return fail(Exit::Unavailable, &format!("cannot read the rolling restart: {error}")),
    };
    let Some(roll) = roll else {
        print(if json { "null" } else { "there was no rolling restart yet" });
        return Exit::Yes;
    };
    match json {
        true => print(&json_with(roll.render(), roll.awaited())),
        false => print(&lines(&roll, &online(store).await.unwrap_or_default()).join("\n")),
    };
    match roll.state {
        RollState::Running | RollState::Paused { .. } | RollState::Done => Exit::Yes,
        RollState::Stopped { .. } | RollState::Aborted { .. } => Exit::No,
    }
}

async fn change(
    config: &Config,
    store: &Store,
    order: &str,
    transition: impl Fn(&RollDoc, &str) -> Result<RollDoc, String> + Send + Sync,
) -> Exit {
    let by = user_and_node(config);
    match store.change_roll(REQUEST_TIMEOUT, |roll| transition(roll, &by)).await {
        Ok(roll) => {
            log_change(&format!("{by} has run kafka-node roll {order}"));
            print(&roll.lines(&now()).join("\n"));
            Exit::Yes
        }
        Err(error) => fail(
            Exit::No,
            &format!("{}\n  help: kafka-node roll status", error.describe("the rolling restart was changed")),
        ),
    }
}

/// Shows the progress until the end or an interruption. `id` is that of the rolling restart which this command has
/// started.
async fn follow(config: &Config, store: &Store, id: Option<&str>) -> Exit {
    const INTERRUPTED: &str = "stopped watching; the rolling restart continues. Watch again: kafka-node roll status --watch; end it: kafka-node roll abort";
    let mut screen = Screen::new();
    let end = screen.watch(config, async |screen| look(store, id, screen).await).await;
    screen.end(end.unwrap_or_else(|| (Exit::TryLater, INTERRUPTED.to_owned())))
}

/// Shows the progress once. Returns the end if there is nothing more to watch.
async fn look(store: &Store, id: Option<&str>, screen: &mut Screen) -> Option<End> {
    let Some(roll) = store.read_roll(REQUEST_TIMEOUT).await.map_err(|error| screen.show_error(&error)).ok()? else {
        return Some((Exit::Yes, "there was no rolling restart yet".to_owned()));
    };
    if id.is_some_and(|id| id != roll.id) {
        let other = format!("roll {}, started by {}", roll.verb, roll.by);
        let text = format!("another rolling restart has replaced this one: {other}; to see it: kafka-node roll status");
        return Some((Exit::No, text));
    }
    screen.show(WorkProgress::of_roll(&roll, online(store).await.as_deref(), &now()));
    if let Some(awaited) = roll.awaited()
        && id.is_some()
    {
        return Some(at_planned_pause(awaited));
    }
    match &roll.state {
        // Keep watching a paused one: it may be resumed.
        RollState::Running | RollState::Paused { .. } => None,
        RollState::Done => Some((Exit::Yes, "the rolling restart is done: all nodes are healthy".to_owned())),
        RollState::Aborted { .. } => {
            Some((Exit::No, "the rolling restart was aborted: the remaining nodes were not restarted".to_owned()))
        }
        RollState::Stopped { node, .. } => {
            let help = format!(
                "to find the cause, run on {node}: kafka-node why; fix it, then continue: kafka-node roll resume; or end the rolling restart: kafka-node roll abort"
            );
            Some((
                Exit::No,
                format!("the rolling restart has stopped at {node}; the remaining nodes wait\n  help: {help}"),
            ))
        }
    }
}

/// The end of a command whose work has reached the pause that the operator asked for.
pub(super) fn at_planned_pause(awaited: Awaited) -> End {
    (Exit::Yes, format!("{awaited}; to end it: kafka-node {} abort", awaited.work()))
}

/// A rendered `document`, with the command for which its work waits.
pub(super) fn json_with(document: String, awaited: Option<Awaited>) -> String {
    match (awaited, document.parse()) {
        (Some(awaited), Ok(Value::Object(mut fields))) => {
            fields.insert("awaits".to_owned(), awaited.command().into());
            Value::Object(fields).to_string()
        }
        (Some(_) | None, _) => document,
    }
}

/// The progress of all nodes, and the state of those whose turn it is.
fn lines(roll: &RollDoc, online: &[OnlineNode]) -> Vec<String> {
    let mut lines = roll.lines(&now());
    let open = roll.steps.iter().enumerate().filter(|(_, step)| !matches!(step.state, StepState::Done { .. }));
    let next = open.filter(|(index, _)| roll.has_turn(*index) && !roll.is_over());
    lines.extend(next.map(|(_, step)| {
        let Some(running) = online.iter().find(|online| online.node.as_str() == step.node) else {
            return format!("{}: down or unreachable, it may be restarting", step.node);
        };
        let status = if running.seen.status.is_empty() { "healthy" } else { &running.seen.status };
        format!("state of {} (for {}): {status}", step.node, Span(running.seen.lasting))
    }));
    lines
}

/// The nodes of the rolling restart that carries out a stage, below the lines of the stages.
pub(super) async fn stage_lines(store: &Store, roll: Option<&RollDoc>) -> Vec<String> {
    let Some(roll) = roll else { return Vec::new() };
    lines(roll, &online(store).await.unwrap_or_default()).into_iter().skip(2).map(|line| format!("  {line}")).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cluster::documents::presence::parse;

    #[test]
    fn the_last_line_has_the_state_of_the_current_node() {
        let node = NodeName::new("kafkanode2");
        let roll = RollDoc::plan("1", RollVerb::Restart, "root", "", "2026-01-01T00:00:00Z", vec![node.clone()]);
        let says = |online: &[_]| lines(&roll, online).pop().expect("a node in progress");
        assert_eq!(says(&[]), "kafkanode2: down or unreachable, it may be restarting");
        let line = br#"{"v":1,"machine":"","boot":"","version":"","config":"","well":false,"words":"kafka down"}"#;
        let online = parse(node, line, Duration::from_secs(3)).expect("a presence");
        assert_eq!(says(&[online]), "state of kafkanode2 (for 3 s): kafka down");
    }
}
