//! Tells whether a JVM has failed because of its installation: a jar that it has skipped, or a part that its Java lacks.
//! `run_task` asks after an exit, and `preflight` around a rehearsal.
//!
//! Effects: looks at the files of Java; through `machine::jars`, reads jars.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::time::timeout;

use crate::checks::installation::{JAVA_INCOMPLETE, jar_problems};
use crate::logs::EvidenceWatch;
use crate::machine::background::spawn_blocking;
use crate::machine::jars::{self, BadJar};
use crate::model::{Evidence, Role};
use crate::plan::ServiceSpec;

/// The known problems that a skipped jar causes.
const LACK_A_CLASS: [&str; 4] = ["main-class", "class-missing", "plugin-class-missing", "java-agent"];
/// Maximum delay of the report of such an exit. The JVM has just read the same files.
const LIMIT: Duration = Duration::from_secs(3);
/// What Kafka needs of Java 9 and later. The first two tell the layout.
const MODULAR: [&str; 9] = [
    "lib/modules",
    "lib/libjava.so",
    "lib/server/libjvm.so",
    "lib/tzdb.dat",
    "lib/libmanagement.so",
    "lib/libnet.so",
    "lib/libnio.so",
    "lib/libzip.so",
    "conf/security/java.security",
];
/// The same of Java 8, without the libraries, whose directory depends on the processor.
const JAVA_8: [&str; 4] = ["lib/rt.jar", "lib/jsse.jar", "lib/tzdb.dat", "lib/security/java.security"];

/// `evidence` with the jar or the file of Java that explains it, if there is one.
pub(super) async fn explain(evidence: Evidence, service: &ServiceSpec) -> Evidence {
    let code = evidence.signature.map_or("", |signature| signature.code);
    let (program, entries, of_output) = (service.program.clone(), jars::entries(service), evidence.clone());
    let explained = if LACK_A_CLASS.contains(&code) {
        spawn_blocking(move || with_bad_jars(of_output, &jars::bad_jars(&entries)))
    } else if code == JAVA_INCOMPLETE {
        spawn_blocking(move || Evidence { class: of_output.class.map(|it| java_cause(&program, &it)), ..of_output })
    } else {
        return evidence;
    };
    timeout(LIMIT, explained).await.ok().and_then(Result::ok).unwrap_or(evidence)
}

/// The JVM's own words stay, because it may not have needed that jar.
fn with_bad_jars(evidence: Evidence, jars: &[BadJar]) -> Evidence {
    let Some((signature, jar)) = jar_problems(jars).into_iter().next() else { return evidence };
    let detail = format!("{jar}; Java fails: {}", evidence.sentence.as_deref().unwrap_or_default());
    let sentence = Some(format!("{}: {detail}", signature.cause));
    Evidence { signature: Some(signature), class: Some(detail), sentence, ..evidence }
}

/// What a JVM says in its `output` about a part that its Java lacks.
pub(crate) fn java_complaint<'a>(output: impl Iterator<Item = &'a str>) -> Option<String> {
    let mut watch = EvidenceWatch::new(Role::Kafka);
    output.for_each(|line| watch.line(line.as_bytes()));
    let evidence = watch.evidence();
    if evidence.signature?.code == JAVA_INCOMPLETE { evidence.class } else { None }
}

/// The `complaint` of the Java with this `program`, after the missing file if it does not name that. Blocks.
pub(crate) fn java_cause(program: &Path, complaint: &str) -> String {
    match missing_file(program).map(|file| file.display().to_string()) {
        Some(file) if !complaint.contains(&file) => format!("{file} is missing ({complaint})"),
        Some(_) | None => complaint.to_owned(),
    }
}

/// The first of the usual files that the Java with this `program` lacks. That proves nothing, because a vendor may keep
/// it elsewhere. Blocks.
pub(crate) fn missing_file(program: &Path) -> Option<PathBuf> {
    let program = fs::canonicalize(program).ok()?;
    let home = program.ancestors().nth(2)?;
    let layouts = [(home.to_owned(), &MODULAR[..]), (home.join("jre"), &JAVA_8[..]), (home.to_owned(), &JAVA_8[..])];
    let (home, files) = layouts.iter().find(|(home, files)| files.iter().take(2).any(|it| home.join(it).exists()))?;
    let is_missing = |file: &PathBuf| fs::metadata(file).is_err_and(|error| error.kind() == ErrorKind::NotFound);
    files.iter().map(|file| home.join(file)).find(is_missing)
}

/// `service` with the class path that a JVM sees which cannot open `closed`. Blocks.
pub(crate) fn without_jars(service: &ServiceSpec, closed: &[BadJar]) -> ServiceSpec {
    let all = jars::entries(service).into_iter().flat_map(|entry| jars::expand(&entry).unwrap_or_default());
    let open = all.filter(|jar| !closed.iter().any(|it| jar.starts_with(&it.path)));
    let class_path = Vec::from_iter(open.map(|jar| jar.display().to_string())).join(":");
    let mut service = service.clone();
    service.args.retain(|arg| !arg.text.starts_with("-javaagent:"));
    if let Some(arg) = service.args.iter_mut().skip_while(|arg| arg.text != "-cp").nth(1) {
        arg.text = class_path;
    }
    service
}
