//! What a supervisor stores about the security of its node at its start: the phase in which a new machine begins, and the
//! logins and protections that are in effect.
//!
//! Effects: files in `state_dir`; connects to the other brokers, also later on a thread; the journal.

use std::thread;
use std::time::Duration;

use crate::apply::securing::phases;
use crate::cli::common::{fail, print_remark};
use crate::cli::{Exit, SourceArgs, load};
use crate::cluster::preconditions::security_phase::shown_by_others;
use crate::config::Config;
use crate::config::node_logins::LoginStep;
use crate::config::security::SecurityPhase;
use crate::jvm::former::Record;
use crate::jvm::started;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::machine::chosen_security::{self, guess_file};
use crate::machine::{chosen_logins, kept_anonymous, protections};
use crate::model::{Priority, Role};
use crate::runtime::child::change_by_cluster;

/// Between two looks at the other brokers, while the phase is a guess.
const PAUSE: Duration = Duration::from_secs(10);
/// After so many looks by a node that has been ready, the guess stays.
const LOOKS: u32 = 30;

/// Stores the phase of securing in which a new machine begins. If no other broker runs, the cluster may be new, or down.
/// The node then begins closed, and corrects that as soon as one runs.
pub(super) fn with_phase(source: &SourceArgs, config: Config) -> Result<Config, Exit> {
    if !chosen_security::is_undecided(&config) {
        let is_copied = chosen_logins::adopt(&config, || started::running(&config));
        return if is_copied { load(source) } else { Ok(config) };
    }
    let shown = shown_by_others(&config);
    let has_others = config.nodes_with(Role::Kafka).any(|node| node.name != config.this_node().name);
    if shown.is_none() && has_others {
        // Without the file, the guess only stays.
        let _ = write_whole(&guess_file(&config), b"", 0o644, Durability::PowerCut);
    }
    follow(&config, shown.unwrap_or(SecurityPhase::Closed)).map_err(|error| fail(Exit::TryLater, &error))?;
    load(source)
}

/// Stores the phase of a new machine beside brokers whose ports show `by_ports`, and returns it.
fn follow(config: &Config, by_ports: SecurityPhase) -> Result<SecurityPhase, String> {
    let as_the_others = chosen_security::in_phase(config, by_ports).ok();
    // The phase is stored once. Without its bundle the node could neither read the change nor start a JVM.
    if matches!(by_ports, SecurityPhase::Offered | SecurityPhase::Used)
        && let Some(Err(error)) = as_the_others.as_ref().map(Config::require_secrets)
    {
        return Err(format!("{error}; the node starts when it can read that file"));
    }
    let read_change = || {
        let doc = as_the_others.as_ref().and_then(change_by_cluster);
        if doc.is_none() {
            let text = "cannot read how far the cluster is secured, so this new machine follows the ports of the other \
                        brokers; run kafka-node apply when it has started, also if the change seems done";
            print_remark(Priority::Warning, text);
        }
        doc
    };
    let phase = phases::of_new_machine(by_ports, read_change);
    chosen_security::choose(config, phase).map(|()| phase)
}

/// The node starts with `config`. Blocks.
pub(super) fn note_start(config: &Config) {
    // Without the copy a new bundle counts at once, and the checks before a restart refuse that.
    let mut errors = Vec::from_iter(chosen_logins::choose(config, LoginStep::Former).err());
    if guess_file(config).exists() {
        let config = config.clone();
        let watch = thread::Builder::new().name("phase".into()).spawn(move || correct_guess(&config));
        errors.extend(watch.err().map(|error| format!("cannot watch the ports of the other brokers: {error}")));
    } else {
        errors.extend(protections::note(config).err());
    }
    errors.iter().for_each(|error| print_remark(Priority::Warning, error));
}

/// Returns when another broker has shown its ports, or when this node has worked for a while without seeing any: a
/// firewall may drop the packets to a closed port.
fn correct_guess(config: &Config) {
    let has_been_ready = || Role::ALL.into_iter().any(|role| Record::read(&config.paths.state_dir, role).is_some());
    let mut looks_left = LOOKS;
    let phase = loop {
        if !guess_file(config).exists() {
            return;
        }
        match shown_by_others(config).map(|by_ports| follow(config, by_ports)) {
            Some(Ok(phase)) => break phase,
            None if looks_left == 0 => break SecurityPhase::Closed,
            None => looks_left -= u32::from(has_been_ready()),
            Some(Err(_)) => {}
        }
        thread::sleep(PAUSE);
    };
    chosen_security::end_guess(config);
    if phase == SecurityPhase::Closed {
        let _ = protections::note(config);
    } else {
        let text = "the other brokers still have their old ports, which this new machine lacks: run kafka-node apply, or \
                    systemctl restart kafka-node";
        print_remark(Priority::Warning, text);
    }
}

/// The controller keeps `User:ANONYMOUS` as a super user only while each of its runs has needed that.
pub(super) fn with_anonymous_of_last_run(source: &SourceArgs, config: Config) -> Result<Config, Exit> {
    let Some(record) = Record::read(&config.paths.state_dir, Role::Controller) else { return Ok(config) };
    let is_kept = record.had_anonymous(&config);
    if let Err(error) = kept_anonymous::store(&config, is_kept) {
        let text = format!(
            "cannot write to [paths] state_dir, so commands may misjudge the controller's super users: {error}"
        );
        print_remark(Priority::Warning, &text);
    }
    match (config.origin.kept.anonymous, is_kept) {
        (false, true) => Ok(config.keeping_anonymous()),
        (true, false) => load(source),
        (false, false) | (true, true) => Ok(config),
    }
}
