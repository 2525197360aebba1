//! `kafka-node lock reset`, `roll reset`, `upgrade reset` and `apply reset`: replace a shared document that is damaged.
//!
//! Effects: writes to ZooKeeper or the topic, and to the journal.

use clap::Args;

use crate::apply::document::ApplyDoc;
use crate::cluster::store::repair::{Replaced, Resettable};
use crate::cluster::store::{REQUEST_TIMEOUT, Store};
use crate::config::Config;
use crate::upgrade::stages::document::UpgradeDoc;

use super::Exit;
use super::common::{fail, log_change, print, user_and_node};

/// The options of each `reset`.
#[derive(Clone, Debug, Args)]
pub(super) struct ResetArgs {
    /// Reason, for the journal
    #[arg(long, visible_alias = "reason", value_name = "TEXT")]
    because: String,
}

pub(super) async fn reset(config: &Config, store: &Store, which: Resettable, args: &ResetArgs) -> Exit {
    let because = args.because.trim();
    if because.is_empty() {
        return fail(Exit::Usage, "nothing was changed: a reset needs a reason: --because TEXT");
    }
    let by = user_and_node(config);
    let replaced = match which {
        Resettable::Apply => store.reset::<ApplyDoc>(which, &by, because, REQUEST_TIMEOUT).await,
        _ => store.reset::<UpgradeDoc>(which, &by, because, REQUEST_TIMEOUT).await,
    };
    match replaced {
        Ok(replaced) => report(which, &format!("{by}, because: {because}"), &replaced),
        Err(error) => fail(Exit::No, &error.describe(&format!("{which} was reset"))),
    }
}

/// Prints and logs what a reset has replaced, and what follows from that.
pub(super) fn report(which: Resettable, by: &str, replaced: &Replaced) -> Exit {
    let Replaced { damage, content, aborts_upgrade } = replaced;
    let text = format!("{which} was reset by {by}\n  damage: {damage}\n  replaced content: {content}");
    log_change(&text);
    let next = match which {
        Resettable::Lock => "the lock is free; the safety check still refuses a stop while another node is down",
        Resettable::Roll if *aborts_upgrade => {
            "the upgrade of Kafka is aborted, and every node keeps its release; to continue: kafka-node upgrade --to VERSION"
        }
        Resettable::Roll => "no rolling restart is in progress; if one was, start it again",
        Resettable::Upgrade => {
            "every node keeps its release, and upgrade --back no longer knows the previous one; to continue an upgrade: kafka-node upgrade --to VERSION"
        }
        Resettable::Apply => {
            "throttles of its moves may be left: see kafka-configs.sh --describe; to continue: kafka-node apply"
        }
        Resettable::ClusterStop => "there is no request to stop all nodes",
    };
    print(&format!("{text}\n{next}"));
    Exit::Yes
}
