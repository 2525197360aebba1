//! `kafka-node setup-unit`: answers one request of the service, as root. systemd starts it for each connection to
//! `kafka-node-setup.socket`, which is then stdin and stdout.
//!
//! Effects: stdin and stdout, the journal; through `setup`, changes the machine.

use std::io::Read;
use std::time::Duration;

use crate::config::Source;
use crate::machine::deadline::{Deadline, poll};
use crate::machine::host::HostRoot;
use crate::machine::programs::SystemPrograms;
use crate::model::Priority;
use crate::setup::{PROGRAM_LIMIT, lock, undelivered, unit};
use crate::workflow::setup::{NodeSetup, REQUEST_BYTES, UnitReply, UnitRequest};

use super::Exit;
use super::common::{block_on, fail, print, print_remark};

/// How long a request waits for another setup, such as the download that an earlier request has begun.
const LOCK_LIMIT: Duration = Duration::from_secs(60);
const LOCK_PAUSE: Duration = Duration::from_millis(200);

pub(super) fn serve(source: Source) -> Exit {
    let mut line = Vec::new();
    let read = std::io::stdin().lock().take(REQUEST_BYTES).read_to_end(&mut line);
    let Some(request) = read.ok().and_then(|_| UnitRequest::parse(&line)) else {
        return fail(Exit::Usage, "stdin has no request: only kafka-node itself uses this command");
    };
    let mut locked = Ok(None);
    if !matches!(request, UnitRequest::List(_)) {
        print_remark(Priority::Info, &format!("setup: apply or upgrade requests: {request}"));
        block_on(async {
            locked = poll(Deadline::after(LOCK_LIMIT), LOCK_PAUSE, async || lock()).await.map(Some);
            Exit::Yes
        });
    }
    let source = Source { path: std::path::absolute(&source.path).unwrap_or(source.path), ..source };
    let root = HostRoot::machine();
    let mut report = |text: &str| print_remark(Priority::Info, &format!("setup: {}", text.trim()));
    let reply = match &locked {
        Ok(_) => undelivered::take(&root, &request)
            .unwrap_or_else(|| unit::answer(&request, &source, &root, &mut SystemPrograms(PROGRAM_LIMIT), &mut report)),
        Err(None) => UnitReply { is_busy: true, ..UnitReply::default() },
        Err(Some(error)) => UnitReply { setup: NodeSetup::failed(error), ..UnitReply::default() },
    };
    if !print(&serde_json::to_string(&reply).unwrap_or_default()) {
        undelivered::keep(&root, &request, &reply);
    }
    reply.setup.failure.map_or(Exit::Yes, |failure| fail(Exit::No, &format!("setup: {failure}")))
}
