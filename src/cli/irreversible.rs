//! What `roll` and `upgrade` do about an edit that cannot be undone. Their restarts load the configuration files, although
//! the operator has asked for something else.
//!
//! Effects: asks the brokers; through `common`, the terminal.

use crate::apply::inquiry;
use crate::apply::side_effects::{self, Examined};
use crate::cluster::store::Store;
use crate::config::Config;
use crate::workflow::CommandError;
use crate::workflow::consent::Consent;

use super::common::agrees;

/// Compares this node's files with what the brokers run, and fails unless the operator agrees to each loss.
pub(super) async fn examine(
    config: &Config,
    store: &Store,
    consent: Consent,
    tell: impl Fn(&str),
) -> Result<Examined, CommandError> {
    side_effects::of_restarts(config, inquiry::deletions(config, store).await, consent, &tell, &agrees)
}
