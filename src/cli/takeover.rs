//! `kafka-node takeover`: prints the changes and steps, asks, and shows how `takeover::switch` carries them out.
//!
//! Effects: those of `takeover::switch`; the terminal, signals and the clock.

use std::path::Path;
use std::time::Instant;

use clap::Args;

use crate::apply::irreversible::listing;
use crate::cluster::documents::keys;
use crate::cluster::safety::plain::Supervision;
use crate::cluster::safety::snapshot::plain;
use crate::cluster::store::topic_settings::note_for_takeover;
use crate::config::{ChosenDefault, Config};
use crate::diagnosis::supervision;
use crate::machine::host::as_root;
use crate::model::Denial;
use crate::security::cluster_key::KeyFiles;
use crate::setup::{report_only_drop_in, write_report_only};
use crate::supervisor::SAFETY_LIMIT;
use crate::takeover::procedure::{Problem, Takeover};
use crate::takeover::reporting::Reporting;
use crate::takeover::switch::journal::JournalSteps;
use crate::takeover::switch::preview::{Preview, facts, irreversible, late_warnings, preview, readers};
use crate::takeover::switch::site::{Node, Operator, denials};
use crate::workflow::consent::{self, Consent, Step, Verdict};

use super::Exit;
use super::can_reboot::help;
use super::common::{agrees, fail, print, print_error, require, signalled, terminal, with_store};

const ACTS: &str = "kafka-node acts automatically: it restarts a hung JVM, for example";

/// Arguments of `kafka-node takeover`.
#[derive(Clone, Copy, Debug, Args)]
pub(super) struct TakeoverArgs {
    /// Return to the old services
    #[arg(long)]
    back: bool,
    /// Print the steps and what prevents them now, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Let most automatic actions only report what they would do; writes conf.d/report-only.toml
    #[arg(long, conflicts_with = "back")]
    report_only: bool,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
    /// With --yes: also go on if the other side's file has a shorter retention, or admits more clients
    #[arg(long)]
    allow_irreversible: bool,
    /// Go on although a consumer group reads every topic, and so may get kafka-node's own records
    #[arg(long, conflicts_with = "back")]
    allow_readers: bool,
}

impl TakeoverArgs {
    pub(super) fn consent(self, terminal: consent::Terminal) -> Consent {
        let TakeoverArgs { yes, dry_run, allow_irreversible, .. } = self;
        Consent { terminal, yes, dry_run, allow_irreversible, reversible: false }
    }
}

/// `file` is the main file of the configuration.
pub(super) fn takeover(config: &Config, file: &Path, args: TakeoverArgs) -> Exit {
    if !as_root() {
        return fail(Exit::No, "run takeover as root, also with --dry-run: sudo kafka-node takeover");
    }
    let facts = match facts(config) {
        Ok(facts) => facts,
        Err(error) => return fail(Exit::No, &error),
    };
    if config.security.enabled && !args.back && facts.recorded.is_empty() {
        return fail(Exit::No, "nothing was changed: take over all nodes first, and set [security] enabled afterwards");
    }
    let takeover = match Takeover::new(&facts, args.back) {
        Ok(takeover) => takeover,
        Err(refusal) => return fail(Exit::No, &refusal.to_string()),
    };
    let chosen = ChosenDefault::of(&config.origin.texts().files);
    let reporting = match Reporting::decide(&chosen, args.report_only, facts.supervised) {
        Ok(reporting) => reporting,
        Err(error) => return fail(Exit::No, &format!("nothing was changed: {error}")),
    };
    if takeover.needs_check {
        let preview = preview(config, &facts);
        print_preview(&preview);
        if !preview.can_start() {
            return fail(
                Exit::No,
                "nothing was changed, because kafka-node would not be able to start: first fix the problems above",
            );
        }
        if !args.allow_readers
            && let Some(refusal) = readers(config).refusal()
        {
            return fail(Exit::No, &format!("nothing was changed: {refusal}"));
        }
    } else if !args.back {
        late_warnings(&facts).iter().for_each(|finding| _ = print(&finding.to_string()));
    }
    let consent = args.consent(terminal());
    let losses = irreversible(config, &facts, args.back);
    let mut question = "run these steps?";
    if !losses.is_empty() {
        let help = "help: make the two files agree; if this is intended, add --allow-irreversible";
        let text = format!("{}\n  {help}", listing(&losses));
        if consent.to(Step::Irreversible) == Verdict::Refused {
            return fail(Exit::No, &format!("nothing was changed: --yes does not confirm this\n{text}"));
        }
        print(&text);
        question = "run these steps, although they cannot be undone?";
    }
    if let Some(note) = note_for_takeover(config).filter(|_| takeover.needs_check) {
        print(&format!("note: {note}"));
    }
    let drop_in = match reporting {
        Reporting::Write => Some(report_only_drop_in(file)),
        Reporting::Offer if !args.back && offer_reporting(consent) => Some(report_only_drop_in(file)),
        Reporting::Offer | Reporting::Settled => None,
    };
    if !args.back && KeyFiles::of(config).read().is_empty() {
        print(&format!("note: roll, apply, upgrade and stop --cluster need a key: {}", keys::CREATE));
    }
    let journal = if args.back { JournalSteps::default() } else { JournalSteps::find() };
    if let Some(note) = &journal.note {
        print(&format!("note: {note}"));
    }
    let writing = drop_in.iter().map(|path| format!("write {}, so that the actions only report", path.display()));
    let steps = writing.chain(journal.lines()).chain(takeover.steps().map(ToString::to_string));
    print(&format!("steps:\n{}", steps.map(|step| format!("  {step}\n")).collect::<String>()));
    if args.dry_run {
        return dry_run(config, &takeover);
    }
    if let Err(exit) = require(consent, Step::Ordinary, question, "nothing was changed") {
        return exit;
    }
    if let Some(path) = &drop_in {
        if let Err(error) = write_report_only(path) {
            return fail(Exit::No, &format!("nothing was changed: {error}"));
        }
        print(&format!("wrote {}; give --report-only on the other nodes too", path.display()));
    }
    for error in journal.perform() {
        print(&format!("warning: the journal may lose Kafka's logs at a reboot: {error}"));
    }
    match Node::new(config, Terminal { begun: None }).map(|mut node| takeover.carry_out(&mut node)) {
        Ok(Ok(())) => Exit::Yes,
        Ok(Err(problem)) if problem.is_temporary() => Exit::TryLater,
        Ok(Err(_)) => Exit::No,
        Err(error) => fail(Exit::No, &error),
    }
}

/// Returns whether the operator has accepted. A command that asks nothing only names the option.
fn offer_reporting(consent: Consent) -> bool {
    if !consent.is_attended() {
        print(&format!("note: {ACTS}; to let it only report such actions at first, add --report-only"));
        return false;
    }
    agrees(&format!("{ACTS}\nlet it only report such actions at first?"))
}

fn print_preview(preview: &Preview) {
    for (jvm, lines) in &preview.changes {
        let lines: String = lines.iter().map(|line| format!("\n  {line}")).collect();
        print(&format!("changes for {jvm}:{lines}"));
    }
    for finding in &preview.findings {
        print(&finding.to_string());
    }
}

fn dry_run(config: &Config, takeover: &Takeover) -> Exit {
    with_store(config, async |store| {
        let denials = match supervision::find(config) {
            Supervision::KafkaNode | Supervision::Plain if !takeover.needs_safety() => Vec::new(),
            Supervision::KafkaNode => denials(config, store).await,
            Supervision::Plain => plain::check_safety(config, store, false, SAFETY_LIMIT).await.denials,
        };
        if !denials.is_empty() {
            let text =
                format!("it is not safe to stop this node now, so a real takeover would wait:{}", describe(&denials));
            return fail(Exit::TryLater, &text);
        }
        print("takeover would start now");
        Exit::Yes
    })
}

fn describe(denials: &[Denial]) -> String {
    denials.iter().map(|it| format!("\n  {}: {it}\n    help: {}", it.code(), help(it))).collect()
}

/// Prints the course of a takeover, which continues even if stdout is closed.
struct Terminal {
    /// When the first step began.
    begun: Option<Instant>,
}

impl Operator for Terminal {
    fn progress(&mut self, text: &str) {
        let begun = self.begun.get_or_insert_with(Instant::now);
        print(&format!("{:>5.1} s  {text}", begun.elapsed().as_secs_f64()));
    }

    fn waiting(&mut self, denials: &[Denial]) {
        print(&format!("waiting until this node is safe to stop:{}", describe(denials)));
    }

    fn problem(&mut self, problem: &Problem) {
        print_error(&problem.to_string());
    }

    async fn signalled() -> &'static str {
        signalled().await
    }
}
