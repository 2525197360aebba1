//! The directory into which a broker unpacks the native libraries of snappy, zstd and lz4. If it is mounted `noexec`,
//! the broker starts, but rejects compressed records.
//!
//! If `/tmp` is unusable, `jvm::run_task` gives the broker another directory. That is decided at each start and not in
//! the plan, because the supervisor may see other mounts than a command does. A directory that the operator has chosen
//! is never replaced; `kafka-node check` warns about it.
//!
//! Effects: reads the flags of mounts; creates and empties kafka-node's temporary directory for the broker.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, DirBuilder};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use nix::sys::statvfs::{FsFlags, statvfs};

use crate::config::Config;
use crate::model::Role;
use crate::plan::{OWN_TMPDIR, Plan, Reasoned, TMPDIR_OPTION};

use super::{Finding, Weight};

const TMP: &str = "/tmp";
/// With these options, snappy-java and zstd-jni ignore `java.io.tmpdir`.
const OF_LIBRARIES: [&str; 2] = ["-Dorg.xerial.snappy.tempdir=", "-DZstdTempFolder="];

/// Why no library can be loaded from a directory, in words that follow its path; `None` if it is usable.
type Obstacle<'a> = &'a dyn Fn(&Path) -> Option<&'static str>;

/// The option for a start of the broker, if `/tmp` is unusable and another directory could be prepared.
pub fn tmpdir_option(config: &Config) -> Option<Reasoned> {
    let directory = replacement(config, &obstacle)?;
    // A broker that is killed leaves its libraries behind.
    let _ = fs::remove_dir_all(&directory);
    DirBuilder::new().recursive(true).mode(0o750).create(&directory).ok()?;
    let why = format!("the broker cannot load its compression libraries from {TMP}");
    Some(Reasoned { text: format!("{TMPDIR_OPTION}{}", directory.display()), why })
}

/// The findings of `kafka-node check`.
pub fn native_libraries(plan: &Plan) -> Vec<Finding> {
    plan.service(Role::Kafka).map_or_else(Vec::new, |_| judge(&plan.config, &obstacle))
}

fn judge(config: &Config, obstacle: Obstacle<'_>) -> Vec<Finding> {
    let remedy = format!(
        "create a directory for the service's user on a file system without noexec, and set {TMPDIR_OPTION}DIRECTORY in [kafka] jvm_options"
    );
    let tmpdir = chosen(config, TMPDIR_OPTION).unwrap_or(Path::new(TMP));
    let directories = OF_LIBRARIES.into_iter().filter_map(|option| chosen(config, option)).chain([tmpdir]);
    let finding = |directory: &Path| {
        let problem = format!("{} {}", directory.display(), obstacle(directory)?);
        let (weight, text, remedy) = match replacement(config, obstacle).filter(|_| directory == tmpdir) {
            Some(own) => (Weight::Note, format!("unpacks its compression libraries in {}", own.display()), ""),
            None => {
                let text = "cannot load its compression libraries, and rejects records with snappy or zstd";
                (Weight::Warn, text.to_owned(), remedy.as_str())
            }
        };
        let text = format!("{problem}, so the broker {text}");
        Some(Finding { role: Some(Role::Kafka), ..Finding::new(weight, "tmp-noexec", text, remedy) })
    };
    directories.filter_map(finding).collect()
}

/// The directory that takes the place of `/tmp`, if one is needed and there is one.
fn replacement(config: &Config, obstacle: Obstacle<'_>) -> Option<PathBuf> {
    if chosen(config, TMPDIR_OPTION).is_some() {
        return None;
    }
    obstacle(Path::new(TMP))?;
    let candidates = [&config.paths.state_dir, &config.paths.cache_dir, &config.paths.runtime_dir];
    candidates.into_iter().find(|path| obstacle(path).is_none()).map(|path| path.join(OWN_TMPDIR))
}

/// The directory that the operator sets with `option`.
fn chosen<'a>(config: &'a Config, option: &str) -> Option<&'a Path> {
    config.jvm(Role::Kafka).1.iter().rev().find_map(|it| it.text.strip_prefix(option)).map(Path::new)
}

fn obstacle(directory: &Path) -> Option<&'static str> {
    // A relative path depends on the working directory of the JVM.
    match statvfs(Some(directory).filter(|path| path.is_absolute())?) {
        Ok(stats) if stats.flags().contains(FsFlags::ST_NOEXEC) => Some("is mounted noexec"),
        Ok(stats) if stats.flags().contains(FsFlags::ST_RDONLY) => Some("is mounted read-only"),
        Err(nix::Error::ENOENT) => Some("does not exist"),
        Ok(_) | Err(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The replacement and the weights of the findings, on a machine where these directories are `noexec`.
    fn check(kafka: &str, noexec: &[&str]) -> (Option<PathBuf>, Vec<Weight>) {
        let text = format!("[kafka]\n{kafka}\n[[node]]\nname = \"a\"\nid = 1\n");
        let config = crate::config::read(&[("a.toml".into(), text)], Some("a"), &[]).expect("valid");
        let obstacle = |path: &Path| noexec.iter().any(|point| path.starts_with(point)).then_some("is mounted noexec");
        (replacement(&config, &obstacle), judge(&config, &obstacle).iter().map(|finding| finding.weight).collect())
    }

    #[test]
    fn tmp_is_replaced_only_if_it_is_unusable() {
        assert_eq!(check("", &["/var/tmp"]), (None, vec![]));
        assert_eq!(check("", &["/tmp"]), (Some("/var/lib/kafka-node/kafka-tmp".into()), vec![Weight::Note]));
        assert_eq!(check("", &["/tmp", "/var"]), (Some("/run/kafka-node/kafka-tmp".into()), vec![Weight::Note]));
        assert_eq!(check("", &["/"]), (None, vec![Weight::Warn]));
    }

    #[test]
    fn a_directory_of_the_operator_stays() {
        let kafka = "jvm_options = [\"-Djava.io.tmpdir=/own\"]";
        assert_eq!(check(kafka, &["/tmp"]), (None, vec![]));
        assert_eq!(check(kafka, &["/tmp", "/own"]), (None, vec![Weight::Warn]));
    }
}
