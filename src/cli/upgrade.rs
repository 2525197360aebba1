//! `kafka-node upgrade`: its arguments, its questions, and the progress of an upgrade on the terminal.
//! `upgrade::work::command` does the work.
//!
//! A stage is usually one rolling restart; the soak time is the wait before the stage that cannot be undone.
//!
//! Effects: the shared documents, the clock, signals, the terminal.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand};

use crate::apply::document::ApplyDoc;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::documents::workflow::OperatorOrder;
use crate::cluster::store::readers::Readers;
use crate::cluster::store::repair::Resettable;
use crate::cluster::store::{Procedure, REQUEST_TIMEOUT, Store, StoreError, Trust};
use crate::config::Config;
use crate::diagnosis;
use crate::diagnosis::readers::running_readers;
use crate::machine::deadline::Deadline;
use crate::model::{Role, systemd_span};
use crate::upgrade::stages::document::{Upgrade, UpgradeDoc};
use crate::upgrade::stages::order::Standing;
use crate::upgrade::work::command::{Begun, Command, Operator, Options};
use crate::upgrade::work::features::for_way_back;
use crate::upgrade::work::site::RealSite;
use crate::workflow::CommandError;
use crate::workflow::consent::{self, Consent, Step};
use crate::workflow::setup::SetupPlan;

use super::common::{
    agrees, fail, interrupted, lacks_terminal, log_change, now, print, terminal, user_and_node, with_store,
};
use super::display::progress::{End, Screen, online};
use super::irreversible;
use super::key::{also_unsigned, require_key};
use super::long_work::{Opening, PlanJson, StepJson};
use super::reset::{ResetArgs, reset};
use super::roll::{StatusArgs, at_planned_pause, json_with, stage_lines};
use super::setup::{SetupArgs, setup, version};
use super::together::TogetherArgs;
use super::{Exit, SourceArgs, load_running};

/// How long the command waits for the links after the end. A node learns of its task within 10 s.
const LINK_LIMIT: Duration = Duration::from_secs(60);
/// Time between two reads of the feature levels, while the command watches.
const LEVELS_PAUSE: Duration = Duration::from_secs(30);

/// Arguments of `kafka-node upgrade`.
#[derive(Clone, Debug, Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(super) struct UpgradeArgs {
    #[command(subcommand)]
    verb: Option<UpgradeVerb>,
    /// The new version of Kafka
    #[arg(long, value_name = "VERSION", value_parser = version)]
    to: Option<String>,
    /// Return to the previous release, also during an upgrade, if upgrade status shows a way back
    #[arg(long, conflicts_with = "to")]
    back: bool,
    /// First run setup --kafka with this version, URL or archive, as root and only on this node; ignored with --dry-run
    #[arg(long, value_name = "RELEASE", requires = "to")]
    kafka: Option<PathBuf>,
    /// Raise the protocol or the features after this time, without upgrade resume; there is no way back after that
    #[arg(long, value_name = "TIME", value_parser = soak)]
    soak: Option<Duration>,
    /// Wait for upgrade resume after the first node has restarted
    #[arg(long)]
    pause_after_first: bool,
    #[command(flatten)]
    together: TogetherArgs,
    /// Wait for upgrade resume before each step that cannot be undone; the default without --soak and --through
    #[arg(long, requires = "to", conflicts_with_all = ["soak", "through"])]
    pause_before_finish: bool,
    /// Leave this feature of Kafka at its level, such as share.version; may be repeated
    #[arg(long, value_name = "NAME", requires = "to", value_delimiter = ',')]
    skip_feature: Vec<String>,
    /// From ZooKeeper to Kafka 4: never wait for upgrade resume; the soak time is then 24h, unless --soak is given
    #[arg(long, requires = "to")]
    through: bool,
    /// From ZooKeeper to Kafka 4: each broker leaves ZooKeeper and changes release in one restart. The Kafka project
    /// does not test this
    #[arg(long, requires = "to")]
    fast: bool,
    /// Check all nodes and print the steps, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
    /// With --yes: repeat an upgrade that an operator has aborted or undone
    #[arg(long)]
    retry: bool,
    /// Also load an edit of the configuration that cannot be undone, such as a shorter retention
    #[arg(long)]
    allow_irreversible: bool,
    /// From ZooKeeper to Kafka 4: go on although a consumer group reads every topic, and so may get kafka-node's own records
    #[arg(long, requires = "to")]
    allow_readers: bool,
    /// Do not wait for the end
    #[arg(long)]
    detach: bool,
    /// Print the last upgrade as JSON; with --to or --back the steps or the refusal, which needs --yes or --dry-run
    #[arg(long, conflicts_with = "kafka")]
    json: bool,
}

#[derive(Clone, Debug, Subcommand)]
enum UpgradeVerb {
    /// Show the last upgrade, and the way back
    Status(StatusArgs),
    /// Pause after the current node
    Pause,
    /// Continue after a pause or a failure; a failed node restarts again
    ///
    /// If the upgrade waits before a step that cannot be undone, this begins that step.
    Resume {
        /// Do not ask for confirmation
        #[arg(long, short = 'y')]
        yes: bool,
        /// Leave ZooKeeper although a consumer group reads every topic, and so may get kafka-node's own records
        #[arg(long)]
        allow_readers: bool,
    },
    /// End after the current node; every node keeps its release
    Abort,
    /// Remove a plan that is damaged, or has no proof; every node keeps its release
    ///
    /// Afterwards --to continues an upgrade, but --back is impossible. Fails if the plan is intact, if a later
    /// kafka-node wrote it, or during a rolling restart of the upgrade.
    Reset(ResetArgs),
}

fn soak(text: &str) -> Result<Duration, String> {
    let parsed = systemd_span(text).filter(|soak| *soak <= Duration::from_secs(366 * 86_400));
    parsed.ok_or_else(|| "expected a time of at most a year, e.g. 24h or 0".to_owned())
}

impl UpgradeArgs {
    pub(super) fn consent(&self, terminal: consent::Terminal) -> Consent {
        let &UpgradeArgs { dry_run, allow_irreversible, .. } = self;
        let yes = self.yes || matches!(self.verb, Some(UpgradeVerb::Resume { yes: true, .. }));
        Consent { terminal, yes, dry_run, allow_irreversible, reversible: false }
    }

    fn allows_readers(&self) -> bool {
        self.allow_readers || matches!(self.verb, Some(UpgradeVerb::Resume { allow_readers: true, .. }))
    }

    fn options(&self) -> Options {
        Options {
            to: self.to.clone(),
            soak: self.soak,
            fast: self.fast,
            through: self.through,
            pause_after_first: self.pause_after_first,
            together: self.together.most(),
            skipped_features: self.skip_feature.iter().cloned().collect(),
            retry: self.retry,
        }
    }
}

pub(super) fn upgrade(config: &Config, source: &SourceArgs, args: &UpgradeArgs) -> Exit {
    if let Some(release) = &args.kafka
        && !args.dry_run
    {
        let exit = super::with_config(source, |next| setup(&next, SetupArgs::unpack(release, args.yes)));
        if exit != Exit::Yes {
            return exit;
        }
    }
    let begins = args.to.is_some() || args.back;
    let consent = args.consent(terminal());
    let first = match Opening::new(consent, args.json && begins) {
        Ok(first) => first,
        Err(exit) => return exit,
    };
    let mut watch = false;
    let exit = with_store(config, async |store| {
        let terminal = Terminal {
            config,
            store,
            consent,
            together: args.together,
            allows_readers: args.allows_readers(),
            declined: Cell::new(Exit::No),
            first,
            plan: RefCell::default(),
            losses: RefCell::default(),
        };
        let site = RealSite { config, store };
        let by = user_and_node(config);
        let command = Command { config, documents: store, site: &site, operator: &terminal, consent, by };
        let order = match args.verb {
            Some(UpgradeVerb::Status(args)) if args.watch => {
                watch = true;
                return Exit::Yes;
            }
            Some(UpgradeVerb::Status(args)) => return status(config, store, args.json).await,
            Some(UpgradeVerb::Reset(ref args)) => return reset(config, store, Resettable::Upgrade, args).await,
            Some(UpgradeVerb::Pause) => OperatorOrder::Pause,
            Some(UpgradeVerb::Abort) => OperatorOrder::Abort,
            Some(UpgradeVerb::Resume { .. }) => OperatorOrder::Resume { agrees: false },
            None if !begins => return status(config, store, args.json).await,
            None => {
                let begun = match command.begin::<ApplyDoc>(&args.options()).await {
                    Ok(begun) => begun,
                    Err(error) => return terminal.fail(error),
                };
                if begun == Begun::Started {
                    let goal = args.to.as_ref().map_or_else(|| "--back".to_owned(), |to| format!("--to {to}"));
                    log_change(&format!("{} has run kafka-node upgrade {goal}", command.by));
                    watch = !args.detach;
                }
                return terminal.report(begun, args.detach);
            }
        };
        let lenient = store.trusting(Trust::Any);
        let command = Command { documents: if order.needs_signature() { store } else { &lenient }, ..command };
        let given = match order {
            OperatorOrder::Resume { .. } => command.resume::<ApplyDoc>().await,
            OperatorOrder::Pause | OperatorOrder::Abort => command.order(order).await,
        };
        if let Err(error) = given {
            return terminal.fail(error);
        }
        log_change(&format!("{} has run kafka-node upgrade {}", command.by, order.verb()));
        if order == OperatorOrder::Abort {
            command.await_settled().await;
        }
        status(config, store, false).await;
        Exit::Yes
    });
    if !watch {
        return exit;
    }
    // A migration moves the upgrade's plan out of ZooKeeper. Then load the configuration of the new phase, and continue
    // to watch there.
    let until_soak = args.verb.is_none();
    let mut screen = if args.json { Screen::silent() } else { Screen::new() };
    let exit = follow(config, &mut screen, until_soak).or_else(|| {
        // An error is printed where the table was.
        screen.erase();
        load_running(source).map_or_else(Some, |config| follow(&config, &mut screen, until_soak))
    });
    screen.leave();
    exit.unwrap_or(Exit::Yes)
}

struct Terminal<'a> {
    config: &'a Config,
    store: &'a Store,
    consent: Consent,
    together: TogetherArgs,
    allows_readers: bool,
    /// The exit code if the operator did not agree.
    declined: Cell<Exit>,
    first: Opening,
    /// What was shown, for `--json`.
    plan: RefCell<PlanJson>,
    /// What the configuration files make the brokers delete, for `--json`.
    losses: RefCell<Vec<String>>,
}

impl Operator for Terminal<'_> {
    fn tell(&self, text: &str) {
        self.first.tell(text);
    }

    fn show(&self, upgrade: &Upgrade, notes: &[String]) {
        notes.iter().for_each(|note| self.tell(&format!("note: {note}")));
        if upgrade.stages.is_empty() {
            self.tell(&format!("nothing to do: every node runs {}", upgrade.to));
        } else {
            self.tell(&upgrade.plan_text());
        }
        let reason = format!("from {} to {}", upgrade.from, upgrade.to);
        let steps = upgrade.stages.iter().map(|stage| StepJson { step: stage.to_string(), reason: reason.clone() });
        let irreversible = upgrade.irreversible().map(ToString::to_string).collect();
        self.plan.replace(PlanJson {
            features: upgrade.features.clone(),
            overridden: Vec::new(),
            steps: steps.collect(),
            notes: notes.to_vec(),
            irreversible,
            refusals: Vec::new(),
        });
    }

    fn agrees_to(&self, setup: &SetupPlan) -> bool {
        self.first.agrees_to(setup)
    }

    fn agrees(&self, question: &str) -> bool {
        let agrees = agrees(question);
        if !agrees {
            self.declined.set(fail(Exit::No, self.first.unchanged()));
        }
        agrees
    }

    fn lacks_terminal(&self, step: Step) {
        self.declined.set(lacks_terminal(step, self.first.unchanged()));
    }

    async fn interrupts(&self) {
        interrupted().await;
    }

    async fn require_key(&self) -> Result<(), CommandError> {
        require_key(self.config, self.store).await
    }

    async fn examine_files(&self) -> Result<Option<String>, CommandError> {
        let examined = irreversible::examine(self.config, self.store, self.consent, |text| self.tell(text)).await?;
        self.losses.replace(examined.losses);
        Ok(examined.fingerprint)
    }

    async fn preview_batches(&self) -> Vec<String> {
        let brokers = self.config.nodes_with(Role::Kafka).map(|node| node.name.clone()).collect();
        self.together.preview(self.config, brokers).await
    }

    async fn readers(&self) -> Readers {
        if self.allows_readers { Readers::default() } else { running_readers(self.config).await }
    }
}

impl Terminal<'_> {
    /// Prints how `--to` or `--back` has ended, and returns the exit code.
    fn report(&self, begun: Begun, detaches: bool) -> Exit {
        let mut exit = Exit::Yes;
        match begun {
            Begun::Started if detaches => {
                self.tell("the upgrade has started; to see its progress, run on any node: kafka-node upgrade status");
            }
            Begun::Started | Begun::NothingToDo => {}
            Begun::DryRun => self.tell("nothing was changed: --dry-run"),
            Begun::NotSetUp => exit = self.first.without_agreement(),
        }
        let mut plan = self.plan.take();
        plan.irreversible.extend(self.losses.take());
        self.first.print_json(plan);
        exit
    }

    fn fail(&self, error: CommandError) -> Exit {
        if error == CommandError::Declined { self.declined.get() } else { self.first.failed(&error) }
    }
}

/// The upgrade and the last rolling restart.
async fn read(store: &Store) -> Result<(UpgradeDoc, Option<RollDoc>), StoreError> {
    store.read_with_roll(REQUEST_TIMEOUT).await
}

async fn status(config: &Config, store: &Store, json: bool) -> Exit {
    let (mut doc, roll) = match also_unsigned(store, read).await {
        Ok(read) => read,
        Err(error) => return fail(Exit::Unavailable, &format!("cannot read the upgrade: {error}")),
    };
    let mut caveat = None;
    if let Some(upgrade) = &mut doc.upgrade {
        match for_way_back(config, upgrade).await {
            Ok(levels) => *upgrade = upgrade.with_levels(&levels),
            Err(error) => {
                caveat = Some(format!("  unless the feature levels were raised by hand; they cannot be read: {error}"))
            }
        }
    }
    let mut remarks = Vec::new();
    if !json && doc.upgrade.as_ref().is_none_or(|it| it.rests(roll.as_ref()) || it.soaks(roll.as_ref())) {
        let online = online(store).await.unwrap_or_default();
        let findings = diagnosis::upgrade::findings(config, &doc, roll.as_ref(), &online).await;
        remarks.extend(findings.iter().map(|it| it.to_string().trim_end().to_owned()));
    }
    let Some(upgrade) = &doc.upgrade else {
        if remarks.is_empty() {
            remarks.push("no upgrade is stored; to start one: kafka-node upgrade --to VERSION".to_owned());
        }
        print(&if json { "null".to_owned() } else { remarks.join("\n") });
        return Exit::Yes;
    };
    print(&if json {
        json_with(doc.render(), upgrade.awaited(roll.as_ref()))
    } else {
        [text(store, upgrade, caveat, roll.as_ref()).await, remarks].concat().join("\n")
    });
    if matches!(upgrade.standing(roll.as_ref()), Standing::Stopped | Standing::Aborted) { Exit::No } else { Exit::Yes }
}

/// The upgrade, a `caveat` about its way back, and the rolling restart of its present stage.
async fn text(store: &Store, upgrade: &Upgrade, caveat: Option<String>, roll: Option<&RollDoc>) -> Vec<String> {
    let stage = stage_lines(store, upgrade.roll_in_progress(roll)).await;
    [upgrade.lines(roll, &now()), Vec::from_iter(caveat), stage].concat()
}

/// Shows the progress until the end or an interruption; with `until_soak` only until the soak time begins. `None` if a
/// migration has moved the upgrade's plan out of the store of this configuration.
fn follow(config: &Config, screen: &mut Screen, until_soak: bool) -> Option<Exit> {
    const INTERRUPTED: &str = "stopped watching; the upgrade continues. Watch again: kafka-node upgrade status --watch; end it: kafka-node upgrade abort";
    let (mut id, mut has_moved, mut links) = (None, false, None);
    let mut levels = BTreeMap::new();
    let mut levels_due = Deadline::after(Duration::ZERO);
    let exit = with_store(config, async |store| {
        let look = async |screen: &mut Screen| {
            let (doc, roll) = match read(store).await {
                Ok(documents) => documents,
                Err(StoreError::Moved) => return Some(None),
                Err(error) => {
                    screen.show_error(&error);
                    return None;
                }
            };
            let Some(upgrade) = doc.upgrade else {
                return Some(Some((Exit::Yes, "no upgrade is stored".to_owned())));
            };
            if *id.get_or_insert_with(|| upgrade.id.clone()) != upgrade.id {
                let text = "another upgrade has replaced this one; to see it: kafka-node upgrade status";
                return Some(Some((Exit::No, text.to_owned())));
            }
            let roll = roll.as_ref();
            let online = if upgrade.roll_in_progress(roll).is_some() { online(store).await } else { None };
            if levels_due.is_over() {
                levels = for_way_back(config, &upgrade).await.unwrap_or_else(|_| levels.clone());
                levels_due = Deadline::after(LEVELS_PAUSE);
            }
            screen.show(upgrade.with_levels(&levels).progress(roll, online.as_deref(), &now()));
            if upgrade.links_due().next().is_some() && !links.get_or_insert(Deadline::after(LINK_LIMIT)).is_over() {
                return None;
            }
            // Before the cluster leaves ZooKeeper, `conclude` also names the way back.
            if let Some(awaited) = upgrade.awaited(roll)
                && until_soak
                && !upgrade.awaits_leaving_zookeeper()
            {
                return Some(Some(at_planned_pause(awaited)));
            }
            conclude(&upgrade, upgrade.standing(roll), until_soak).map(Some)
        };
        let end = screen.watch(config, look).await.unwrap_or_else(|| Some((Exit::TryLater, INTERRUPTED.to_owned())));
        has_moved = end.is_none();
        end.map_or(Exit::Yes, |end| screen.end(end))
    });
    (!has_moved).then_some(exit)
}

/// The end of the command, if there is nothing more to watch.
fn conclude(upgrade: &Upgrade, standing: Standing, until_soak: bool) -> Option<End> {
    Some(match standing {
        Standing::Done => {
            let mut lines =
                [vec![format!("the upgrade is done: all nodes run {}", upgrade.to)], upgrade.link_lines()].concat();
            lines.extend(Some(upgrade.unlinked().join(", ")).filter(|nodes| !nodes.is_empty()).map(|nodes| {
                format!("the JVMs need no link. For the tools of this release in [kafka] home, run on {nodes} as root: kafka-node setup; it makes the link where that is safe, and restarts nothing")
            }));
            lines.extend(upgrade.leaves_zookeeper.then(|| {
                "kafka-node.toml still describes ZooKeeper. Before you add or replace a machine, run kafka-node setup on one node, copy the file to the others, and run kafka-node apply".to_owned()
            }));
            (Exit::Yes, lines.join("\n"))
        }
        Standing::Aborted => {
            let help =
                "to continue: kafka-node upgrade --to VERSION; to return to the old release: kafka-node upgrade --back";
            (Exit::No, format!("the upgrade was aborted: each node keeps the release that it runs\n  help: {help}"))
        }
        Standing::Stopped => {
            let help = "fix the node named above, then continue: kafka-node upgrade resume; or, while there is a way back: kafka-node upgrade --back";
            (Exit::No, format!("the upgrade has stopped; the remaining nodes wait\n  help: {help}"))
        }
        Standing::WaitsForOperator if until_soak => {
            let text = "all brokers use the KRaft controllers, which still write each change to ZooKeeper. \
                 From the next step on there is no way back to ZooKeeper.\n\
                 When you are sure, continue: kafka-node upgrade resume; or return to ZooKeeper and the old release: kafka-node upgrade --back";
            (Exit::Yes, text.to_owned())
        }
        Standing::Soaks if until_soak && !upgrade.reporting.is_empty() => {
            let text = "all nodes run the new release. The upgrade now waits for the time in --soak";
            (Exit::Yes, format!("{text}{}", upgrade.reporting_remark()))
        }
        Standing::Soaks if until_soak => {
            let text = "all nodes run the new release. The upgrade now waits for the time in --soak, then continues automatically with the step that cannot be undone. To see the remaining steps: kafka-node upgrade status";
            (Exit::Yes, text.to_owned())
        }
        Standing::Continues | Standing::Soaks | Standing::WaitsForOperator => return None,
    })
}
