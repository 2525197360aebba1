//! `kafka-node setup`: prints the steps of `setup`, asks, and executes them.
//!
//! Effects: through `setup`, changes the machine; the terminal.

use std::path::{Path, PathBuf};

use serde::Serialize;

use nix::sys::stat::{Mode, umask};

use crate::checks::{Finding, Weight, service_user, surroundings, untrusted_environment};
use crate::cluster::preconditions::security_phase::with_all_ports;
use crate::config::{self, Config, Source};
use crate::machine::host::{HostRoot, as_root};
use crate::machine::node_release::chosen_release;
use crate::machine::programs::SystemPrograms;
use crate::machine::unit_environment;
use crate::model::{MigrationPhase, Priority};
use crate::setup::{
    Download, IdOffer, Machine, Outcome, PROGRAM_LIMIT, Request, SetupStep, State, checksum, lock, named_version,
    offer_id, own_program, will_migrate,
};

use super::common::{confirm, fail, print_remark};
use super::{Exit, SourceArgs, print, with_config};

/// Arguments of `kafka-node setup`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(super) struct SetupArgs {
    /// Kafka to unpack next to [kafka] home: a version to download from [kafka] mirrors, a URL, or an archive
    #[arg(long, value_name = "RELEASE")]
    kafka: Option<PathBuf>,
    /// Expected SHA-512 of the archive [default for a download: a known one, or the .sha512 beside it]
    #[arg(long, value_name = "HEX", requires = "kafka", value_parser = checksum)]
    sha512: Option<String>,
    /// Unpacked release to run after the next restart, e.g. 3.9.1
    #[arg(long = "use", value_name = "VERSION", value_parser = version)]
    release: Option<String>,
    /// Give existing files in the data directories and [paths] to the user kafka
    #[arg(long)]
    chown: bool,
    /// Zone of firewalld for the ports [default: that of this node's address, else the default zone]
    #[arg(long, value_name = "ZONE", value_parser = zone)]
    zone: Option<String>,
    /// Print the steps, but change nothing
    #[arg(long)]
    dry_run: bool,
    /// Do not ask for confirmation
    #[arg(long, short = 'y')]
    yes: bool,
    /// Print JSON; needs --yes or --dry-run
    #[arg(long)]
    json: bool,
    /// See `Request::migrated`.
    #[arg(skip)]
    migrated: Option<(Source, String)>,
    #[arg(skip)]
    id_offer: Option<IdOffer>,
}

/// The output of `--json`.
#[derive(Debug, Serialize)]
struct Report {
    node: String,
    dry_run: bool,
    /// Every step is possible, and none failed.
    ok: bool,
    steps: Vec<SetupStep>,
}

impl SetupArgs {
    /// Adds the id of the cluster, if the cluster has migrated from ZooKeeper and the configuration in `source` does
    /// not say so yet.
    fn with_migration(self, source: &Source) -> SetupArgs {
        let migration = config::load(source).ok().filter(|config| config.uses_zookeeper());
        let migration = migration.and_then(|config| chosen_release(&config)?.migration);
        let migrated = migration.filter(|migration| migration.phase == MigrationPhase::Done);
        SetupArgs { migrated: migrated.map(|migration| (source.clone(), migration.cluster)), ..self }
    }

    /// A setup that also unpacks this release.
    pub(super) fn unpack(release: &Path, yes: bool) -> SetupArgs {
        SetupArgs { kafka: Some(release.to_owned()), yes, ..SetupArgs::default() }
    }
}

/// Runs [`setup`] for the configuration files, which may lack `[cluster] id`.
pub(super) fn setup_from_files(files: &SourceArgs, args: SetupArgs) -> Exit {
    let mut source = files.resolve();
    source.path = std::path::absolute(&source.path).unwrap_or(source.path);
    let first_release = args.release.as_deref().or_else(|| named_version(args.kafka.as_deref()?));
    match offer_id(&source, &HostRoot::machine(), first_release, args.yes) {
        Ok(Some((config, offer))) => setup(&config, SetupArgs { id_offer: Some(offer), ..args }),
        Ok(None) => with_config(files, |config| setup(&with_all_ports(&config), args.with_migration(&source))),
        Err(error) => fail(Exit::BadConfig, &error.to_string()),
    }
}

pub(super) fn setup(config: &Config, args: SetupArgs) -> Exit {
    if config.is_trial() {
        return super::trial::refuse("setup");
    }
    // With root's 077 the service could not enter the directories above its own. Files with secrets have their own modes.
    umask(Mode::from_bits_truncate(0o022));
    if args.json && !args.yes && !args.dry_run {
        return fail(Exit::Usage, "error: --json needs --yes or --dry-run, because it cannot ask for confirmation");
    }
    let given = args.kafka.as_deref();
    let file = given.filter(|path| path.is_file());
    if let Some(name) = file.and_then(named_version).filter(|version| file == Some(Path::new(version))) {
        print_remark(
            Priority::Warning,
            &format!("warning: {name} is a file in this directory, so it is used in place of a download"),
        );
    }
    let download = match given
        .filter(|_| file.is_none())
        .map_or(Ok(None), |it| Download::of(it, &config.kafka, args.sha512.as_deref()))
    {
        Ok(download) => download,
        Err(error) => return fail(Exit::Usage, &format!("error: --kafka: {error}")),
    };
    let archive = match given.filter(|_| download.is_none()).map(std::path::absolute).transpose() {
        Ok(archive) => archive,
        Err(error) => return fail(Exit::Usage, &format!("error: --kafka: {error}")),
    };
    // Keep the lock until the last step is done. --dry-run needs none.
    let _lock = match (!args.dry_run && as_root()).then(lock).transpose() {
        Ok(lock) => lock,
        Err(None) => {
            return fail(
                Exit::TryLater,
                "another kafka-node setup is running on this machine; try again when it has finished",
            );
        }
        Err(Some(message)) => return fail(Exit::No, &message),
    };
    let SetupArgs { sha512, release, chown, zone, migrated, id_offer, .. } = args;
    let request =
        Request { archive, download, sha512, release, chown, zone, migrated, id_offer, program: own_program() };
    let prepared;
    let config = match will_migrate(config, given.and_then(named_version)) {
        true => {
            prepared = config.clone().with_room_for_controllers();
            &prepared
        }
        false => config,
    };
    let (root, mut programs) = (HostRoot::machine(), SystemPrograms(PROGRAM_LIMIT));
    let mut machine = Machine { config, request: &request, root: &root, programs: &mut programs };
    let steps = machine.steps();
    let any = |state| steps.iter().any(|step| step.state == state);
    let (end, message) = match (any(State::Cannot), any(State::Change)) {
        (true, _) => (
            Exit::No,
            "nothing was changed: some steps above are marked \"not possible\"; fix their causes, then run setup again",
        ),
        _ if args.dry_run => (Exit::Yes, "nothing was changed: --dry-run"),
        (_, false) => (Exit::Yes, "nothing to change"),
        _ if !as_root() => (Exit::No, "nothing was changed: run setup as root"),
        _ => (Exit::Yes, ""),
    };
    let node = config.this_node().name.to_string();
    let mut report = Report { node, dry_run: args.dry_run, ok: end == Exit::Yes, steps };
    let mut progress = |text: &str| {
        // Continue even if stdout is closed.
        if !args.json {
            print(text);
        }
    };
    let numbered = report.steps.iter().enumerate().map(|(number, step)| format!("{:>2}. {step}", number + 1));
    progress(&format!("setup of {}:\n{}", report.node, numbered.collect::<String>()));
    let left_to_do = request.id_offer.as_ref().and_then(IdOffer::left_to_do);
    if message.is_empty() {
        if !args.yes
            && let Err(exit) = confirm("make these changes?", "nothing was changed")
        {
            return exit;
        }
        machine.perform(&mut report.steps, &mut progress);
        report.ok = !report.steps.iter().any(|step| step.result == Outcome::Failed);
        progress(&summary(&report, left_to_do.is_none()));
    } else if report.ok {
        progress(message);
    } else if !args.json {
        return fail(end, message);
    }
    if let Some(warning) = left_to_do {
        print_remark(Priority::Warning, &warning);
    }
    if let Some(finding) =
        service_user(&surroundings::unit(&root)).and_then(|user| surroundings::closed_configuration(config, &user))
    {
        print_remark(Priority::Warning, &Finding { weight: Weight::Warn, ..finding }.to_string());
    }
    for untrusted in unit_environment::untrusted(&root) {
        print_remark(Priority::Warning, &untrusted_environment(&untrusted).to_string());
    }
    if args.json {
        print(&serde_json::to_string_pretty(&report).unwrap_or_default());
    }
    if report.ok { Exit::Yes } else { Exit::No }
}

/// Only characters that are safe in a path, because the version becomes part of one.
pub(super) fn version(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '-' | '_');
    match text.starts_with(|c: char| c.is_ascii_digit()) && text.chars().all(plain) {
        true => Ok(text.to_owned()),
        false => Err("expected the version of a release, e.g. 3.9.1".to_owned()),
    }
}

fn zone(text: &str) -> Result<String, String> {
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '/');
    match !text.is_empty() && text.chars().all(plain) && !text.starts_with('-') {
        true => Ok(text.to_owned()),
        false => Err("expected the name of a firewalld zone, e.g. public".to_owned()),
    }
}

fn summary(report: &Report, can_start: bool) -> String {
    let failed =
        report.steps.iter().filter_map(|step| Some(format!("{}: failed: {}\n", step.what, step.error.as_ref()?)));
    let mut text: String = failed.collect();
    let count = |result: Outcome| report.steps.iter().filter(|step| step.result == result).count();
    let left = report.steps.iter().filter(|step| step.state == State::Left).count();
    let (changed, already) = (count(Outcome::Changed), count(Outcome::Nothing) - left);
    text += &format!(
        "steps on {}: {changed} changed, {already} already done, {left} marked \"not changed\" above",
        report.node
    );
    match (count(Outcome::Failed), count(Outcome::NotDone)) {
        (0, _) if !can_start => text,
        (0, _) => text + "\nnext: kafka-node check; to start the node: systemctl enable --now kafka-node",
        (failed, waiting) => {
            text += &format!(", {failed} failed, {waiting} not started");
            text + "\nfix the cause and run the same command again; steps that are done are skipped"
        }
    }
}
