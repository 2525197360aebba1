//! Decides about a loss that an operator has not asked for: the restarts of `roll` and `upgrade` load an edit that deletes
//! records, or `apply abort` deletes SCRAM users. `agrees` asks a question at the terminal.

use crate::config::Config;
use crate::model::ObjectionCode::Irreversible;
use crate::workflow::CommandError;
use crate::workflow::consent::{Consent, Step, Verdict};

use super::irreversible::{WAY_ON, listing};

/// What the brokers would delete after a restart with some files.
pub struct Deletions {
    pub sentences: Vec<String>,
    /// The settings of at least one broker are known.
    pub is_known: bool,
    /// Those of all brokers are.
    pub is_complete: bool,
}

/// The result of [`of_restarts`].
#[derive(Debug, PartialEq, Eq)]
pub struct Examined {
    /// That of the files, if each node may load them. Without it a node refuses its step if its broker would delete more.
    pub fingerprint: Option<String>,
    /// What the files make the brokers delete.
    pub losses: Vec<String>,
}

/// Fails unless the operator agrees to each loss that the files of `config` cause.
pub fn of_restarts(
    config: &Config,
    deletions: Deletions,
    consent: Consent,
    tell: &dyn Fn(&str),
    agrees: &dyn Fn(&str) -> bool,
) -> Result<Examined, CommandError> {
    let losses = deletions.sentences;
    let verdict = consent.to(Step::SideEffect);
    if losses.is_empty() {
        // A broker that has not told its settings may delete what the operator has not seen.
        let may_load = deletions.is_complete || verdict == Verdict::Given;
        return Ok(Examined { fingerprint: may_load.then(|| config.fingerprint.clone()), losses });
    }
    let text =
        format!("the nodes would load an edit of the configuration that is not in effect yet\n{}", listing(&losses));
    match verdict {
        Verdict::Given => tell(&text),
        Verdict::DryRun => tell(&format!("{text}\nnote: --yes does not confirm that\n  help: {WAY_ON}")),
        Verdict::Ask if agrees(&format!("{text}\nload this edit?")) => {}
        Verdict::Ask => return Err(CommandError::Declined),
        Verdict::NoTerminal | Verdict::Refused => return Err(refusal(&text, WAY_ON)),
    }
    Ok(Examined { fingerprint: Some(config.fingerprint.clone()), losses })
}

/// Fails if the way back from securing has a `loss`, unless the operator agrees to that.
pub fn of_abort(loss: Option<String>, consent: Consent, agrees: &dyn Fn(&str) -> bool) -> Result<(), CommandError> {
    let Some(loss) = loss else { return Ok(()) };
    let text = listing(&[loss]);
    match consent.to(Step::SideEffect) {
        Verdict::Given => Ok(()),
        Verdict::Ask if agrees(&format!("{text}\ngo back?")) => Ok(()),
        Verdict::Ask => Err(CommandError::Declined),
        Verdict::NoTerminal | Verdict::DryRun | Verdict::Refused => {
            let help =
                "if this is intended, add --allow-irreversible; to stop the change for now: kafka-node apply pause";
            Err(refusal(&text, help))
        }
    }
}

fn refusal(text: &str, help: &str) -> CommandError {
    CommandError::unchanged(Irreversible.because(format!("{text}\n  help: {help}")))
}
