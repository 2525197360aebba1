//! Checks with the JVM itself whether it accepts the options of the plan:
//! `java <options> -XX:+PrintFlagsFinal -version`. `run`, `preflight` and `upgrade` call it.
//!
//! The check runs once for each Java, version and set of options. A successful result is stored in `cache_dir`, so that
//! later starts need no check.
//!
//! Effects: runs `bin/java` with a time limit, in a directory below `cache_dir` or a temporary one; writes only there.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::hash_map::DefaultHasher;
use std::fmt;
use std::fs;
use std::hash::{Hash, Hasher};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use nix::unistd::{AccessFlags, access};

use crate::config::{HIDDEN, masked};
use crate::model::Role;
use crate::plan::{Plan, ServiceSpec};

use super::atomic_write::{Durability, write_whole};
use super::programs::run;
use super::scratch::Scratch;

/// Time limit for one check. It takes 0.1 s, but longer on a machine that is busy booting.
const LIMIT: Duration = Duration::from_secs(30);
/// The directory in `cache_dir` that has the results, and the GC log of a check.
const PROOF: &str = "proof";
/// Maximum number of lines that are quoted from the JVM's output.
const QUOTED: usize = 4;

/// Why the JVM options cannot be used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JvmOptionsError {
    /// The service that needs the options.
    pub role: Role,
    /// The `java` program that was run.
    pub program: PathBuf,
    /// The output of the JVM, or the reason why it could not run.
    pub message: String,
    /// The option at fault and where it comes from; empty if the output names no option of the plan.
    pub option: String,
}

impl fmt::Display for JvmOptionsError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} does not accept the JVM options of {}: {}", self.program.display(), self.role, self.message)?;
        if self.option.is_empty() { Ok(()) } else { write!(f, "; {}", self.option) }
    }
}

impl std::error::Error for JvmOptionsError {}

/// Checks the JVM options of every service in `plan`. Returns the warnings that the JVM printed, such as those about
/// deprecated options, one line each, with the service that they concern.
pub fn check_jvm_options(plan: &Plan) -> Result<Vec<(Role, String)>, JvmOptionsError> {
    let directory = plan.config.paths.cache_dir.join(PROOF);
    // Java refuses a GC log that it cannot write. Without the cache, each start repeats the check, which takes 0.2 s.
    let has_cache = fs::create_dir_all(&directory).is_ok() && access(&directory, AccessFlags::W_OK).is_ok();
    let mut found = Vec::new();
    for service in &plan.services {
        let warnings = match stored(plan, service, &directory) {
            Some(warnings) => warnings,
            // If there is no temporary directory either, the JVM's own start is the check.
            None if !has_cache => {
                Scratch::create().map_or(Ok(Vec::new()), |scratch| check_jvm_options_in(plan, service, &scratch.0))?
            }
            None => {
                let warnings = run_jvm(service, &directory)?;
                store(plan, service, &directory, &warnings);
                warnings
            }
        };
        found.extend(warnings.into_iter().map(|message| (service.role(), message)));
    }
    Ok(found)
}

/// The result of the last [`check_jvm_options`] with this Java and these options, if it has succeeded. Writes nothing.
pub(crate) fn stored_warnings(plan: &Plan) -> Option<Vec<(Role, String)>> {
    let mut found = Vec::new();
    for service in &plan.services {
        let warnings = stored(plan, service, &plan.config.paths.cache_dir.join(PROOF))?;
        found.extend(warnings.into_iter().map(|message| (service.role(), message)));
    }
    Some(found)
}

/// As [`check_jvm_options`] for one service, with `scratch` in place of `cache_dir`.
pub(crate) fn check_jvm_options_in(
    plan: &Plan,
    service: &ServiceSpec,
    scratch: &Path,
) -> Result<Vec<String>, JvmOptionsError> {
    let usual = plan.config.paths.cache_dir.join(PROOF);
    let in_scratch = |arg: &String| arg.replace(&*usual.to_string_lossy(), &scratch.to_string_lossy());
    run_jvm(
        &ServiceSpec { proof_args: service.proof_args.iter().map(in_scratch).collect(), ..service.clone() },
        scratch,
    )
}

/// What the answer of the JVM depends on, as text. The names of the class data archives depend on it too.
pub(crate) fn key(plan: &Plan, service: &ServiceSpec) -> String {
    let stamp = |path: &Path| match fs::metadata(path) {
        Ok(meta) => format!("{} {}.{} {} {}", path.display(), meta.mtime(), meta.mtime_nsec(), meta.size(), meta.ino()),
        Err(_) => format!("{} absent", path.display()),
    };
    let java = &plan.facts.java;
    let real = fs::canonicalize(&service.program).unwrap_or_else(|_| service.program.clone());
    let mut lines = vec![stamp(&real), stamp(&java.home.join("release")), java.version.clone()];
    lines.extend(service.proof_args.iter().map(|arg| format!("{arg:?}")));
    lines.join("\n") + "\n\n"
}

fn cache_file(key: &str, directory: &Path) -> PathBuf {
    let mut hasher = DefaultHasher::new();
    key.hash(&mut hasher);
    directory.join(format!("{:016x}", hasher.finish()))
}

/// The warnings of an earlier successful check. The file contains the whole key, because different keys can have the
/// same hash.
fn stored(plan: &Plan, service: &ServiceSpec, directory: &Path) -> Option<Vec<String>> {
    let key = key(plan, service);
    let text = fs::read_to_string(cache_file(&key, directory)).ok()?;
    Some(text.strip_prefix(&key)?.lines().map(str::to_string).collect())
}

/// Stores a result. If this fails, the next start repeats the check.
fn store(plan: &Plan, service: &ServiceSpec, directory: &Path, warnings: &[String]) {
    let key = key(plan, service);
    let path = cache_file(&key, directory);
    if let Err(error) = write_whole(&path, (key + &warnings.join("\n")).as_bytes(), 0o644, Durability::Process) {
        tracing::info!(path = %path.display(), %error, "cannot store the result of the check of the JVM options: each start repeats the check");
    }
}

fn run_jvm(service: &ServiceSpec, directory: &Path) -> Result<Vec<String>, JvmOptionsError> {
    let refuse = |message: String| JvmOptionsError {
        role: service.role(),
        program: service.program.clone(),
        option: option_at_fault(service, &message),
        message: without_secrets(service, message),
    };
    let mut command = jvm(&service.program, directory);
    // If an option occurs twice, the JVM uses the last one.
    let error_file = format!("-XX:ErrorFile={}", directory.join("hs_err_pid%p.log").display());
    command.args(&service.proof_args).args([&error_file, "-XX:+PrintFlagsFinal", "-version"]);
    command.envs(service.environment.iter().map(|(key, value)| (key, value)));
    let answer = run(&mut command, "", LIMIT).map_err(refuse)?;
    let output = format!("{}{}", answer.err, answer.out);
    if answer.is_ok() {
        return Ok(warnings(&output).map(|message| without_secrets(service, message.to_owned())).collect());
    }
    Err(refuse(quoted(&output).unwrap_or_else(|| answer.summary())))
}

/// A command for a JVM that writes its crash files (`hs_err_pid*.log`, a core dump) to `directory`, or to the directory
/// for temporary files if `directory` does not exist. The JVM never writes them to the working directory of the user
/// who runs kafka-node.
pub(crate) fn jvm(program: &Path, directory: &Path) -> Command {
    let mut command = Command::new(std::path::absolute(program).unwrap_or_else(|_| program.to_owned()));
    let temporary = std::env::temp_dir();
    command.current_dir(if directory.is_dir() { directory } else { &temporary }).env_clear();
    command
}

/// Lines with JVM warnings: "OpenJDK 64-Bit Server VM warning: ..", "[0.001s][warning][gc] ..", "WARNING: ..". Cached
/// results keep the lines that were selected when they were stored: if you change this filter, change the names of the
/// cache files too.
fn warnings(output: &str) -> impl Iterator<Item = &str> {
    let warns =
        |line: &&str| line.contains(" VM warning: ") || line.contains("[warning]") || line.starts_with("WARNING: ");
    output.lines().filter(warns).take(QUOTED)
}

/// The first lines that say why the JVM did not start.
fn quoted(output: &str) -> Option<String> {
    let padding = [
        "Error: Could not create the Java Virtual Machine.",
        "Error: A fatal exception has occurred. Program will exit.",
    ];
    // If a JVM prints its flags and then fails, the flags do not explain the failure.
    let explains = |line: &&str| {
        !line.trim().is_empty() && !padding.contains(line) && !line.starts_with("    ") && !line.starts_with('[')
    };
    let lines: Vec<&str> = output.lines().filter(explains).take(QUOTED).map(str::trim).collect();
    (!lines.is_empty()).then(|| lines.join(" / "))
}

/// The option of the plan that the JVM's output names, and where it comes from.
fn option_at_fault(service: &ServiceSpec, message: &str) -> String {
    let tokens = message.split(|c: char| c.is_whitespace() || "'\"(),;".contains(c));
    // "Unrecognized VM option 'UseFoo'" refers to -XX:+UseFoo; "MaxGCPauseMillis=x" refers to -XX:MaxGCPauseMillis=x.
    let names: Vec<&str> = tokens.map(|token| token.trim_matches([':', '.'])).filter(|token| token.len() > 3).collect();
    let bare = |option: &str| option.trim_start_matches("-XX:").trim_start_matches(['+', '-']).to_string();
    let named = |option: &str| {
        let bare = bare(option);
        let flag = bare.split('=').next().unwrap_or_default();
        let is_flag = option.starts_with("-XX:") && names.iter().any(|name| bare_name(name) == flag);
        is_flag || names.iter().any(|name| *name == option || *name == bare)
    };
    let found = service.args.iter().rev().find(|arg| service.proof_args.contains(&arg.text) && named(&arg.text));
    found.map(|arg| format!("{} comes from: {}", masked(&arg.text), arg.why)).unwrap_or_default()
}

/// Hides secrets in the JVM's output, because a JVM quotes the options that it rejects.
fn without_secrets(service: &ServiceSpec, message: String) -> String {
    service.proof_args.iter().fold(message, |message, arg| {
        let shown = masked(arg);
        // The JVM may quote "-XX:Foo=bar" as 'Foo=bar', or only its value.
        match arg.split_once('=') {
            // A short value is part of many words.
            Some((_, value)) if shown != *arg && value.len() < 4 => {
                message.replace(&format!("={value}"), &format!("={HIDDEN}"))
            }
            Some((_, value)) if shown != *arg => message.replace(value, HIDDEN),
            _ if shown != *arg => message.replace(arg.as_str(), HIDDEN),
            _ => message,
        }
    })
}

fn bare_name(token: &str) -> &str {
    let token = token.trim_start_matches("-XX:").trim_start_matches(['+', '-']);
    token.split('=').next().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_kept_and_flags_are_not() {
        let output = "OpenJDK 64-Bit Server VM warning: Option X was deprecated\n     bool UseG1GC = true\n[0.002s][warning][gc] y\n";
        let expected = ["OpenJDK 64-Bit Server VM warning: Option X was deprecated", "[0.002s][warning][gc] y"];
        assert!(warnings(output).eq(expected));
    }
}
