//! `kafka-node upgrade`: changes the release of Kafka on all nodes, or returns to the one before. This command asks every node whether it can run the
//! release, prints the stages, and stores the plan in the cluster. The supervisors carry it out (`upgrade_work`).
//!
//! A stage is usually one rolling restart; the soak time is the wait before the stage that cannot be undone.
//!
//! Effects: ZooKeeper, brokers, the clock, signals, the terminal.

use std::cell::Cell;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};
use tokio::time::sleep;

use crate::cluster::documents::roll::{RollDoc, RollState, Step, StepState};
use crate::cluster::store::repair::Resettable;
use crate::cluster::store::{Procedure, Store, StoreError};
use crate::config::Config;
use crate::machine::deadline::Deadline;
use crate::machine::host::suits;
use crate::model::{MigrationPhase, Release, Version, systemd_span};
use crate::plan::features::{lower_than, newer_than};
use crate::upgrade::stages::document::{Upgrade, UpgradeDoc};
use crate::upgrade::stages::stage::{Stage, target};
use crate::upgrade::work::features::of_cluster;

use super::common::{
    CLUSTER_TIMEOUT, REQUEST_TIMEOUT, confirm, describe_failure, fail, interrupted, new_id, now, print, user_and_node,
    with_store,
};
use super::migration::{NO_WAY_BACK, plan_migration, plan_withdrawal};
use super::release_check::{CHECK_LIMIT, ask_nodes, obstacles, refuse};
use super::reset::{ResetArgs, reset};
use super::roll::{PAUSE, Screen, StatusArgs, lines};
use super::setup::{SetupArgs, setup, version};
use super::{Exit, SourceArgs, load_running};

/// Arguments of `kafka-node upgrade`.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct UpgradeArgs {
    #[command(subcommand)]
    verb: Option<UpgradeVerb>,
    /// Version of Kafka that all nodes will run, e.g. 3.9.1
    #[arg(long, value_name = "VERSION", value_parser = version)]
    to: Option<String>,
    /// Return to the release before the last upgrade, also while that is in progress, if upgrade status shows a way back
    #[arg(long, conflicts_with = "to")]
    back: bool,
    /// First run all steps of setup --kafka FILE, as root and only on this node; ignored with --dry-run
    #[arg(long, value_name = "FILE", requires = "to")]
    kafka: Option<PathBuf>,
    /// How long all nodes run the new release before the inter-broker protocol or the features are raised; Kafka supports no way back after that
    #[arg(long, value_name = "TIME", default_value = "24h", value_parser = soak)]
    soak: Duration,
    /// In a migration from ZooKeeper to Kafka 4, do not pause before the first step that cannot be undone [default: wait there for kafka-node upgrade resume]
    #[arg(long, requires = "to")]
    through: bool,
    /// In a migration from ZooKeeper to Kafka 4, restart each broker once less: it leaves ZooKeeper and changes to Kafka 4 in the same restart. The Kafka
    /// project does not test this
    #[arg(long, requires = "to")]
    fast: bool,
    /// Check all nodes and print the steps, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
    /// Start the upgrade, but do not wait for its end
    #[arg(long)]
    detach: bool,
}

#[derive(Clone, Debug, Subcommand)]
enum UpgradeVerb {
    /// Show the last upgrade: the progress of its steps, and how to return to the old release
    Status(StatusArgs),
    /// Pause the upgrade: the current node finishes, and no other node restarts until upgrade resume
    Pause,
    /// Continue an upgrade that was paused or has stopped at a node; a node whose restart failed is restarted again. If a migration from ZooKeeper to Kafka 4
    /// waits before its first step that cannot be undone, begin that step
    Resume {
        /// Do not ask for confirmation before the first step that cannot be undone
        #[arg(long, short = 'y')]
        yes: bool,
    },
    /// End the upgrade: the current node finishes, and every node keeps the release that it runs then
    Abort,
    /// Remove a damaged plan; every node keeps the release that it runs
    ///
    /// Prints what it removes. Afterwards upgrade --to continues an upgrade, but --back is not possible. The command fails if the plan is intact, if a later kafka-node has written it, or while a rolling restart of the upgrade is in progress.
    Reset(ResetArgs),
}

fn soak(text: &str) -> Result<Duration, String> {
    let parsed = systemd_span(text).filter(|soak| *soak <= Duration::from_secs(366 * 86_400));
    parsed.ok_or_else(|| "expected a time of at most a year, e.g. 24h or 0".to_owned())
}

/// The upgrade and the last rolling restart.
type Documents = (UpgradeDoc, Option<RollDoc>);

async fn read(store: &Store) -> Result<Documents, StoreError> {
    tokio::try_join!(store.read::<UpgradeDoc>(REQUEST_TIMEOUT), store.read_roll(REQUEST_TIMEOUT))
}

pub(super) fn upgrade(config: &Config, source: &SourceArgs, args: &UpgradeArgs) -> Exit {
    if let Some(archive) = &args.kafka
        && !args.dry_run
    {
        let exit = super::with_config(source, |next| setup(&next, SetupArgs::unpack(archive, args.yes)));
        if exit != Exit::Yes {
            return exit;
        }
    }
    let (moved, until_soak) = (Cell::new(false), args.verb.is_none());
    let exit = with_store(config, async |store| match args.verb {
        Some(UpgradeVerb::Status(args)) if args.watch => follow(store, false, &moved).await,
        Some(UpgradeVerb::Status(args)) => status(store, args.json).await,
        Some(UpgradeVerb::Pause) => change(config, store, RollDoc::pause, Upgrade::pause).await,
        Some(UpgradeVerb::Resume { yes }) => match confirm_final_step(store, yes).await {
            Ok(agrees) => change(config, store, |roll, _| roll.resume(), |it, _| it.resume(agrees)).await,
            Err(exit) => exit,
        },
        Some(UpgradeVerb::Abort) => change(config, store, RollDoc::abort, Upgrade::abort).await,
        Some(UpgradeVerb::Reset(ref args)) => reset(config, store, Resettable::Upgrade, args).await,
        None if args.to.is_none() && !args.back => status(store, false).await,
        None => {
            let exit = begin(config, store, args).await;
            // Remove the question whether the nodes can run the release, because only this command reads the answers.
            let _ =
                store.edit::<UpgradeDoc>(REQUEST_TIMEOUT, |doc| Ok(UpgradeDoc { check: None, ..doc.clone() })).await;
            match exit {
                Ok(()) if args.detach => {
                    print("the upgrade has started; to see its progress, run on any node: kafka-node upgrade status");
                    Exit::Yes
                }
                Ok(()) => follow(store, true, &moved).await,
                Err(exit) => exit,
            }
        }
    });
    // A migration has moved the upgrade's plan out of ZooKeeper. Load the configuration of the new phase, and continue to watch there.
    match moved.get().then(|| load_running(source)) {
        Some(Ok(config)) => with_store(&config, async |store| follow(store, until_soak, &moved).await),
        Some(Err(exit)) => exit,
        None => exit,
    }
}

/// Asks before the step that has no way back, if that is the next one. Returns whether the operator agrees to it.
async fn confirm_final_step(store: &Store, yes: bool) -> Result<bool, Exit> {
    let (doc, roll) = read(store).await.map_err(|error| fail(Exit::Unavailable, &error.to_string()))?;
    let waits = doc.upgrade.is_some_and(|upgrade| upgrade.waits_for_operator(roll.as_ref()));
    if waits && !yes {
        confirm(
            "the next step cannot be undone: the cluster cannot return to ZooKeeper after it. Continue?",
            "nothing was changed",
        )?;
    }
    Ok(waits)
}

/// Starts the upgrade, if every node can run the release and the operator agrees. `Err(Exit::Yes)` means a dry run, or that there is nothing to do.
async fn begin(config: &Config, store: &Store, args: &UpgradeArgs) -> Result<(), Exit> {
    let (doc, roll) = read(store).await.map_err(|error| fail(Exit::Unavailable, &error.to_string()))?;
    let last = doc.upgrade.as_ref();
    let to = match (&args.to, last) {
        (Some(to), _) => to.clone(),
        (None, Some(last)) => last.from.kafka.clone(),
        (None, None) => {
            let reason = "there was no upgrade, so there is no earlier release to return to; to change the release: kafka-node upgrade --to VERSION";
            return Err(fail(Exit::No, reason));
        }
    };
    if !migrates(config, &to) {
        // During a migration an old release still uses ZooKeeper.
        let config = config.with_zookeeper().unwrap_or(config);
        suits(config, &to).map_err(|reason| fail(Exit::No, &format!("cannot upgrade to Kafka {to}: it {reason}")))?;
    }
    let Some(current) = last.filter(|last| !last.is_over(roll.as_ref())) else {
        return plan_and_start(config, store, args, &to, last).await;
    };
    if !args.back {
        let help = "to see its progress: kafka-node upgrade status; to end it: kafka-node upgrade abort";
        let text = format!("an upgrade to Kafka {} is in progress\n  help: {help}", current.to.kafka);
        return Err(fail(Exit::No, &text));
    }
    if args.dry_run {
        return plan_and_start(config, store, args, &to, last).await;
    }
    let was_running = *current.current_state(roll.as_ref()) == RollState::Running;
    if was_running {
        // The releases of the nodes must not change between their answers and the new plan.
        change_state(config, store, RollDoc::pause, Upgrade::pause).await?;
        print(&format!("paused the upgrade to Kafka {}", current.to.kafka));
    }
    let started = match await_no_node_stopping(store).await {
        Ok(()) => plan_and_start(config, store, args, &to, last).await,
        Err(exit) => Err(exit),
    };
    match started {
        // No node has changed yet, so there is nothing to undo.
        Err(Exit::Yes) => {
            change_state(config, store, RollDoc::abort, Upgrade::abort).await?;
            print(&format!("aborted the upgrade to Kafka {}, which had not changed any node", current.to.kafka));
        }
        Err(_) if was_running => {
            change_state(config, store, |roll, _| roll.resume(), |it, _| it.resume(false)).await?;
            print(&format!("the upgrade to Kafka {} continues", current.to.kafka));
        }
        Ok(()) | Err(_) => {}
    }
    started
}

/// Whether `to` needs a cluster without ZooKeeper, and this one still has it.
fn migrates(config: &Config, to: &str) -> bool {
    Version::of(to).major() >= Some(4) && config.with_zookeeper().is_some()
}

/// Waits until no node is stopping for the rolling restart. A node that is starting again reports its new release, even if it does not become healthy.
async fn await_no_node_stopping(store: &Store) -> Result<(), Exit> {
    let deadline = Deadline::after(CHECK_LIMIT);
    loop {
        let read = tokio::try_join!(store.read_roll(REQUEST_TIMEOUT), store.presences(REQUEST_TIMEOUT));
        let blocked = match read {
            Ok((roll, online)) => {
                let steps = roll.filter(|roll| !roll.is_over()).map(|roll| roll.steps).unwrap_or_default();
                let stops = |step: &&Step| {
                    let StepState::Began { life, .. } = &step.state else { return false };
                    online.iter().flatten().any(|node| node.node.as_str() == step.node && node.life == *life)
                };
                let Some(step) = steps.iter().find(stops) else { return Ok(()) };
                format!(
                    "{} must restart for the upgrade, but has not stopped yet; run on that node: kafka-node why",
                    step.node
                )
            }
            Err(error) => error.to_string(),
        };
        if deadline.is_over() {
            return Err(fail(Exit::No, &blocked));
        }
        tokio::select! {
            () = sleep(PAUSE) => {}
            _ = interrupted() => return Err(fail(Exit::No, "\ninterrupted")),
        }
    }
}

/// Asks all nodes whether they can run `to`, prints the steps and starts them, if the operator agrees. `last` is the last upgrade, which ends here if it
/// is paused.
async fn plan_and_start(
    config: &Config,
    store: &Store,
    args: &UpgradeArgs,
    to: &str,
    last: Option<&Upgrade>,
) -> Result<(), Exit> {
    if migrates(config, to) {
        let upgrade = plan_migration(config, store, to, args.soak, args.fast, last).await?;
        return start(config, store, args, last, Upgrade { through: args.through, ..upgrade }).await;
    }
    let answers = ask_nodes(config, store, to, None).await?;
    if answers.iter().any(|answer| answer.runs.migration.as_ref().is_some_and(|it| it.phase < MigrationPhase::Done)) {
        // This node has finished its last step already, and others have not.
        if !args.back && Version::of(to).major() >= Some(4) {
            let upgrade = plan_migration(config, store, to, args.soak, args.fast, last).await?;
            return start(config, store, args, last, Upgrade { through: args.through, ..upgrade }).await;
        }
        let upgrade = plan_withdrawal(store, to, answers, last.filter(|_| args.back))?;
        return start(config, store, args, last, upgrade).await;
    }
    let features = match config.cluster_id() {
        Some(_) => of_cluster(config, CLUSTER_TIMEOUT).await.map_err(|error| fail(Exit::No, &error))?,
        None => Default::default(),
    };
    let runs: Vec<Release> = answers.iter().map(|answer| answer.runs.clone()).collect();
    let is_downgrade = runs.iter().any(|runs| Version::of(&runs.kafka) > Version::of(to));
    let mut obstacles = obstacles(&answers);
    let newer = newer_than(&features, to);
    if is_downgrade && !newer.is_empty() {
        obstacles.push(format!(
            "the cluster uses features that Kafka {to} does not support, and Kafka cannot lower feature levels: {}; stay on a release that supports them",
            newer.join(", ")
        ));
    }
    refuse(to, &obstacles)?;
    let raises_features = config.uses_controllers() && !is_downgrade && !lower_than(&features, to).is_empty();
    let nodes = answers.into_iter().map(|answer| (answer.node, answer.runs)).collect();
    let target = target(to, &runs);
    let to = match last.filter(|_| args.back).map(|last| &last.from) {
        Some(from) if from.migration == target.migration => from.clone(),
        // The cluster has migrated since, and its brokers have no protocol any more.
        Some(_) | None => target,
    };
    start(config, store, args, last, Upgrade::plan(to, nodes, raises_features, args.soak.as_secs())).await
}

/// Starts the upgrade in place of the `last` one, if the operator agrees.
async fn start(
    config: &Config,
    store: &Store,
    args: &UpgradeArgs,
    last: Option<&Upgrade>,
    upgrade: Upgrade,
) -> Result<(), Exit> {
    if upgrade.stages.is_empty() {
        print(&format!("nothing to do: every node runs {}", upgrade.to));
        return Err(Exit::Yes);
    }
    print(&upgrade.plan_text());
    if args.dry_run {
        print("nothing was changed: --dry-run");
        return Err(Exit::Yes);
    }
    if !args.yes {
        confirm("start the upgrade?", "nothing was changed")?;
    }
    let upgrade = Upgrade { id: new_id(), by: user_and_node(config), since: now(), at: now(), ..upgrade };
    let before = last.map(|upgrade| &upgrade.id);
    let roll = store.read_roll(REQUEST_TIMEOUT).await.map_err(|error| fail(Exit::Unavailable, &error.to_string()))?;
    if last.zip(roll).is_some_and(|(last, roll)| roll.id == last.roll_id() && !roll.is_over()) {
        change_state(config, store, RollDoc::abort, Upgrade::abort).await?;
    }
    let begun = store.edit::<UpgradeDoc>(REQUEST_TIMEOUT, |doc| match &doc.upgrade {
        Some(stored) if stored.id == upgrade.id => Ok(doc.clone()),
        stored if stored.as_ref().map(|stored| &stored.id) != before => {
            Err("another upgrade was started meanwhile".to_owned())
        }
        // The step that leaves ZooKeeper has begun since the nodes were asked.
        Some(stored) if stored.leaves_zookeeper && upgrade.returns_to_zookeeper() => Err(NO_WAY_BACK.to_owned()),
        Some(_) | None => Ok(UpgradeDoc { check: None, upgrade: Some(upgrade.clone()) }),
    });
    let help = "help: kafka-node upgrade status";
    let failed = |error| fail(Exit::No, &format!("{}\n  {help}", describe_failure("the upgrade was started", &error)));
    begun.await.map(drop).map_err(failed)
}

async fn status(store: &Store, json: bool) -> Exit {
    let (doc, roll) = match read(store).await {
        Ok(read) => read,
        Err(error) => return fail(Exit::Unavailable, &format!("cannot read the upgrade: {error}")),
    };
    let Some(upgrade) = &doc.upgrade else {
        print(if json { "null" } else { "there was no upgrade yet; to start one: kafka-node upgrade --to VERSION" });
        return Exit::Yes;
    };
    print(&if json { doc.render() } else { text(store, upgrade, roll.as_ref(), &now()).await.join("\n") });
    exit_of(upgrade, roll.as_ref()).unwrap_or(Exit::Yes)
}

/// The upgrade, and the rolling restart of its present stage. Without `now` the lines change only if the state does.
async fn text(store: &Store, upgrade: &Upgrade, roll: Option<&RollDoc>, now: &str) -> Vec<String> {
    let mut text = upgrade.lines(roll, now);
    if let Some(roll) = roll.filter(|roll| roll.id == upgrade.roll_id() && !roll.is_over()) {
        let online = store.presences(REQUEST_TIMEOUT).await.unwrap_or_default();
        text.extend(lines(roll, &online, !now.is_empty()).into_iter().skip(2).map(|line| format!("  {line}")));
    }
    text
}

/// The exit code for an upgrade that has ended or stopped; `None` while it continues.
fn exit_of(upgrade: &Upgrade, roll: Option<&RollDoc>) -> Option<Exit> {
    let roll_state = roll.filter(|roll| roll.id == upgrade.roll_id()).map(|roll| &roll.state);
    match (&upgrade.state, roll_state) {
        (RollState::Done, _) => Some(Exit::Yes),
        (RollState::Aborted { .. } | RollState::Stopped { .. }, _)
        | (_, Some(RollState::Aborted { .. } | RollState::Stopped { .. })) => Some(Exit::No),
        (RollState::Running | RollState::Paused { .. }, _) => None,
    }
}

/// Shows the progress until the end or an interruption; with `until_soak` only until the soak time begins. Sets `moved` and returns if a migration has
/// moved the upgrade's plan out of this store.
async fn follow(store: &Store, until_soak: bool, moved: &Cell<bool>) -> Exit {
    tokio::select! {
        exit = show(store, until_soak, moved) => exit,
        _ = interrupted() => fail(
            Exit::TryLater,
            "\nstopped watching; the upgrade continues. Watch again: kafka-node upgrade status --watch; end it: kafka-node upgrade abort",
        ),
    }
}

async fn show(store: &Store, until_soak: bool, moved: &Cell<bool>) -> Exit {
    let (mut screen, mut id) = (Screen::new(), None);
    loop {
        let documents = read(store).await;
        if documents.as_ref().is_err_and(|error| *error == StoreError::Moved) {
            moved.set(true);
            return Exit::Yes;
        }
        // Usually a server is just being restarted if this fails.
        if let Ok((doc, roll)) = documents {
            let Some(upgrade) = doc.upgrade else {
                print("there was no upgrade yet");
                return Exit::Yes;
            };
            if *id.get_or_insert_with(|| upgrade.id.clone()) != upgrade.id {
                return fail(Exit::No, "another upgrade has replaced this one; to see it: kafka-node upgrade status");
            }
            let now = if screen.terminal { now() } else { String::new() };
            screen.show(text(store, &upgrade, roll.as_ref(), &now).await);
            match exit_of(&upgrade, roll.as_ref()) {
                Some(Exit::Yes) => {
                    print(&format!("the upgrade is done: all nodes run {}", upgrade.to));
                    if upgrade.stages.contains(&Stage::Documents) {
                        print(
                            "next, run on each node as root: kafka-node setup; it writes the id of the cluster into kafka-node.toml",
                        );
                    }
                    return Exit::Yes;
                }
                Some(exit) if upgrade.is_over(roll.as_ref()) => {
                    let help = "to continue: kafka-node upgrade --to VERSION; to return to the old release: kafka-node upgrade --back";
                    return fail(
                        exit,
                        &format!("the upgrade was aborted: each node keeps the release that it runs\n  help: {help}"),
                    );
                }
                Some(exit) => {
                    let help = "fix the node named above, then continue: kafka-node upgrade resume; or return to the old release: kafka-node upgrade --back";
                    return fail(exit, &format!("the upgrade has stopped; the remaining nodes wait\n  help: {help}"));
                }
                None if until_soak && upgrade.waits_for_operator(roll.as_ref()) => {
                    print(
                        "all brokers use the KRaft controllers, which still write each change to ZooKeeper. \
                         From the next step on there is no way back to ZooKeeper.\n\
                         When you are sure, continue: kafka-node upgrade resume; or return to ZooKeeper and the old release: kafka-node upgrade --back",
                    );
                    return Exit::Yes;
                }
                None if until_soak && upgrade.soaks(roll.as_ref()) => {
                    print(
                        "all nodes run the new release. The upgrade now waits for the time in --soak, then continues automatically with the step that cannot be undone. To see the remaining steps: kafka-node upgrade status",
                    );
                    return Exit::Yes;
                }
                None => {}
            }
        }
        sleep(PAUSE).await;
    }
}

async fn change(
    config: &Config,
    store: &Store,
    roll: impl Fn(&RollDoc, &str) -> Result<RollDoc, String>,
    upgrade: impl Fn(&Upgrade, &str) -> Upgrade,
) -> Exit {
    match change_state(config, store, roll, upgrade).await {
        Ok(()) => {
            status(store, false).await;
            Exit::Yes
        }
        Err(exit) => exit,
    }
}

/// Changes the state of the upgrade, and that of its rolling restart if there is one.
async fn change_state(
    config: &Config,
    store: &Store,
    roll: impl Fn(&RollDoc, &str) -> Result<RollDoc, String>,
    upgrade: impl Fn(&Upgrade, &str) -> Upgrade,
) -> Result<(), Exit> {
    let by = user_and_node(config);
    let failed = |error: StoreError| {
        let error = describe_failure("the upgrade was changed", &error);
        fail(Exit::No, &format!("{error}\n  help: kafka-node upgrade status"))
    };
    let (doc, stored) = read(store).await.map_err(failed)?;
    let Some(current) = doc.upgrade.filter(|upgrade| !upgrade.is_over(stored.as_ref())) else {
        return Err(fail(Exit::No, "no upgrade is in progress"));
    };
    if current.is_stopping_controllers() {
        let reason = "nothing was changed: the return to ZooKeeper cannot be interrupted while it stops the KRaft controllers, which takes some seconds";
        return Err(fail(Exit::TryLater, &format!("{reason}\n  help: try again when this step is done")));
    }
    let is_roll_of_upgrade = |doc: &RollDoc| doc.id == current.roll_id() && !doc.is_over();
    if let Some(Err(reason)) = stored.filter(is_roll_of_upgrade).map(|stored| roll(&stored, &by)) {
        return Err(fail(Exit::No, &reason));
    }
    let changed = store.edit::<UpgradeDoc>(REQUEST_TIMEOUT, |doc| match &doc.upgrade {
        Some(stored) if stored.id == current.id => {
            Ok(UpgradeDoc { upgrade: Some(upgrade(stored, &by)), ..doc.clone() })
        }
        Some(_) | None => Err("another upgrade has replaced this one".to_owned()),
    });
    changed.await.map_err(failed)?;
    // A node that begins a stage writes the rolling restart first and then reads the upgrade. So either it sees the change above, or its rolling restart is
    // seen here.
    if store.read_roll(REQUEST_TIMEOUT).await.map_err(failed)?.is_some_and(|stored| is_roll_of_upgrade(&stored)) {
        // That node may have made the same change already.
        let change = |doc: &RollDoc| Ok(roll(doc, &by).unwrap_or_else(|_| doc.clone()));
        store.change_roll(REQUEST_TIMEOUT, change).await.map_err(failed)?;
    }
    Ok(())
}
