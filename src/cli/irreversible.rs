//! What `roll` and `upgrade` do about an edit that cannot be undone. Their restarts load the configuration files, although
//! the operator has asked for something else.
//!
//! Effects: asks the brokers; through `common`, the terminal.

use crate::apply::inquiry;
use crate::apply::irreversible::{WAY_ON, listing};
use crate::cluster::store::Store;
use crate::config::Config;
use crate::model::ObjectionCode::Irreversible;
use crate::workflow::CommandError;
use crate::workflow::consent::{Consent, Step, Verdict};

use super::common::agrees;

/// The result of [`examine`].
#[derive(Default)]
pub(super) struct Examined {
    /// That of the files, if each node may load them. Without it a node refuses its step if its broker would delete more.
    pub fingerprint: Option<String>,
    /// What the files make the brokers delete.
    pub losses: Vec<String>,
}

/// Compares this node's files with what the brokers run, and fails unless the operator agrees to each loss.
pub(super) async fn examine(
    config: &Config,
    store: &Store,
    consent: Consent,
    tell: impl Fn(&str),
) -> Result<Examined, CommandError> {
    let preview = inquiry::deletions(config, store).await;
    let losses = preview.sentences;
    if losses.is_empty() {
        let may_load = preview.is_complete || consent.allow_irreversible;
        return Ok(Examined { fingerprint: may_load.then(|| config.fingerprint.clone()), losses });
    }
    let text =
        format!("the nodes would load an edit of the configuration that is not in effect yet\n{}", listing(&losses));
    match consent.to(Step::SideEffect) {
        Verdict::Given => tell(&text),
        Verdict::DryRun => tell(&format!("{text}\nnote: --yes does not confirm that\n  help: {WAY_ON}")),
        Verdict::Ask => {
            if !agrees(&format!("{text}\nload this edit?")) {
                return Err(CommandError::Declined);
            }
        }
        Verdict::NoTerminal | Verdict::Refused => {
            return Err(CommandError::unchanged(Irreversible.because(format!("{text}\n  help: {WAY_ON}"))));
        }
    }
    Ok(Examined { fingerprint: Some(config.fingerprint.clone()), losses })
}
