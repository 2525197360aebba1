//! Remembers what Java has answered, so that no JVM starts for a question with the same inputs.
//!
//! Only successes are kept. A refusal may have a cause outside the known inputs, and must end when that is fixed. The
//! file is in `runtime_dir`. Passwords could be guessed from its digests, so only the service's user can read it. If it
//! is lost or damaged, Java is asked again.
//!
//! Effects: reads and writes that file.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Mutex;

use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};

use crate::jvm::inputs::Inputs;
use crate::logs::lock;
use crate::machine::atomic_write::{Durability, write_whole};
use crate::plan::{Plan, ServiceSpec};
use crate::security::file::{hash, read_file};

const FILE: &str = "java.answers";
/// Enough for three JVMs with three releases, and some plugins. The longest answer has 15 kB.
const MOST_ANSWERS: usize = 48;
/// Java does not look at these paths before a crash.
const ONLY_WRITTEN: [&str; 2] = ["-XX:HeapDumpPath=", "-XX:ErrorFile="];

/// What Java is asked about a service.
#[derive(Clone, Copy, Debug, Serialize)]
pub(super) enum Question<'a> {
    /// Whether it accepts the JVM's options. The answer has its warnings.
    Options,
    /// Whether the release accepts the properties, with `more` lines after them.
    Properties { more: &'a str },
    /// Which properties the release knows.
    PropertyNames,
}

#[derive(Serialize, Deserialize)]
struct Answer {
    /// The digest of the question and its inputs.
    question: Vec<u8>,
    /// What works for root need not work for the service.
    uid: u32,
    lines: Vec<String>,
}

/// The last answer to this question, or else that of `ask`. Blocks.
pub(super) fn recall_or<E>(
    plan: &Plan,
    service: &ServiceSpec,
    question: Question<'_>,
    ask: impl FnOnce() -> Result<Vec<String>, E>,
) -> Result<Vec<String>, E> {
    let directory = &plan.config.paths.runtime_dir;
    let (Some(digest), Ok(owner)) = (question.digest(plan, service), fs::metadata(directory)) else { return ask() };
    let file = directory.join(FILE);
    let uid = geteuid().as_raw();
    let counts = |answer: &Answer| answer.question == digest && [uid, owner.uid()].contains(&answer.uid);
    if let Some(answer) = read(&file).into_iter().find(counts) {
        return Ok(answer.lines);
    }
    let lines = ask()?;
    // Java may have read a file that was replaced meanwhile.
    let is_current = question.digest(plan, service).as_ref() == Some(&digest);
    if is_current && [0, owner.uid()].contains(&uid) {
        keep(&file, Answer { question: digest, uid, lines: lines.clone() });
    }
    Ok(lines)
}

impl Question<'_> {
    /// `None` if the answer depends on something that kafka-node cannot see.
    fn digest(self, plan: &Plan, service: &ServiceSpec) -> Option<Vec<u8>> {
        let inputs = Inputs::read(plan, service);
        let arguments = service.args.iter().map(|arg| &arg.text);
        let (files, texts): (Vec<u8>, Vec<&String>) = match self {
            Question::Options if names_other_files(plan, service) => return None,
            Question::Options => (inputs.identity()?, arguments.collect()),
            Question::Properties { .. } => {
                (inputs.identity()?, arguments.chain(service.files.first().map(|file| &file.text)).collect())
            }
            Question::PropertyNames => (inputs.identity_of_programs(), Vec::new()),
        };
        serde_json::to_vec(&(env!("CARGO_PKG_VERSION"), self, files, texts)).ok().map(|bytes| hash(&bytes))
    }
}

/// Whether an option has a path outside kafka-node's own directories, such as that of a file with further options.
pub(super) fn names_other_files(plan: &Plan, service: &ServiceSpec) -> bool {
    let paths = &plan.config.paths;
    let own = [&paths.cache_dir, &paths.state_dir].map(|path| path.to_string_lossy());
    let mut read = service.proof_args.iter().filter(|arg| !ONLY_WRITTEN.iter().any(|option| arg.starts_with(option)));
    read.any(|arg| arg.contains('/') && !own.iter().any(|path| arg.contains(&**path)))
}

/// The newest answer comes first.
fn read(file: &Path) -> Vec<Answer> {
    read_file(file).ok().and_then(|bytes| serde_json::from_slice(&bytes).ok()).unwrap_or_default()
}

fn keep(file: &Path, answer: Answer) {
    static WRITER: Mutex<()> = Mutex::new(());
    let _alone = lock(&WRITER);
    let answers = Vec::from_iter([answer].into_iter().chain(read(file)).take(MOST_ANSWERS));
    let _ = write_whole(file, &serde_json::to_vec(&answers).unwrap_or_default(), 0o600, Durability::Process);
}
