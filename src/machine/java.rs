//! Selects the Java to run: `[java] home` if set, otherwise JAVA_HOME if it is suitable, otherwise the Java in
//! /usr/lib/jvm or PATH that this Kafka release is best tested with. `host` and `kafka-node check` call it.
//!
//! Effects: looks for Java installations, and runs them to get their version.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use crate::config::{Config, JavaHome};
use crate::model::Version;
use crate::plan::Java;
use crate::plan::java_flags::{self, JavaSupport};

use super::host::HostRoot;
use super::jvm_options::jvm;
use super::programs::run;

/// Time limit for `java -version`. It takes 0.1 s, but several seconds from a cold disk.
const VERSION_LIMIT: Duration = Duration::from_secs(10);
/// Where distributions install Java.
const JVM_DIRECTORY: &str = "/usr/lib/jvm";
const INSTALL: &str = "install one (yum install java-11-openjdk-headless; on EL10 java-21-openjdk-headless; or apt install \
                       default-jre-headless), or set [java] home";
const INSTALL_17: &str = "install java-17-openjdk-headless (Debian: openjdk-17-jre-headless; on EL10 and Debian 13, 21 in \
                          place of 17); on CentOS 7, which has no such package, unpack a Java 17 for Linux, such as \
                          Eclipse Temurin, into /usr/lib/jvm";
const OLDER_KAFKA: &str =
    "; or, for a new cluster, take a Kafka that runs on Java 8 and 11: kafka-node setup --kafka 3.9.1 --use 3.9.1";

/// A directory that may be a Java home, and where it was found.
struct Candidate {
    home: PathBuf,
    real: PathBuf,
    found: &'static str,
}

/// Selects the Java for both services. `kafka` is the Kafka version. The error is a sentence that says what to do.
pub fn find(config: &Config, root: &HostRoot, kafka: Option<&str>) -> Result<Java, String> {
    let sasl_fails = java_flags::sasl_fails(config);
    match &config.java {
        JavaHome::Path(home) => named(home, sasl_fails, kafka),
        JavaHome::Auto => best(candidates(root), sasl_fails, kafka),
    }
}

/// The Java that is in the home of the `planned` one now, if there is a suitable one.
pub(crate) fn again(config: &Config, planned: &Java, kafka: Option<&str>) -> Option<Java> {
    let found = named(&planned.home, java_flags::sasl_fails(config), kafka).ok()?;
    Some(Java { found: planned.found.clone(), ..found })
}

/// The homes among which [`find`] selects. Runs none of them.
pub(crate) fn possible_homes(java: &JavaHome, root: &HostRoot) -> Vec<PathBuf> {
    match java {
        JavaHome::Path(home) => vec![home.clone()],
        JavaHome::Auto => candidates(root).into_iter().map(|candidate| candidate.real).collect(),
    }
}

/// The home of the Java `program`, a path below `root`, unless `[java] home = "auto"` selects that Java for `kafka`.
pub(crate) fn home_unless_selected(root: &Path, program: &Path, kafka: Option<&str>) -> Option<PathBuf> {
    let real = fs::canonicalize(program).ok()?;
    let all = || candidates(&HostRoot { root: root.to_owned(), environment: Vec::new() });
    let selected = best(all(), None, kafka).ok().and_then(|java| fs::canonicalize(java.home.join("bin/java")).ok());
    if selected.as_ref() == Some(&real) {
        return None;
    }
    let home = real.parent()?.parent()?.to_owned();
    let major = version(&home).ok().and_then(|version| feature(&version)).unwrap_or_default();
    Some(stable_name(&Candidate { real: home.clone(), home, found: "" }, &all(), major))
}

/// The feature number of the newest Java among which `[java] home = "auto"` selects.
pub(crate) fn newest(root: &HostRoot) -> Option<u32> {
    candidates(root).iter().filter_map(|candidate| feature(&version(&candidate.home).ok()?)).max()
}

fn named(home: &Path, sasl_fails: Option<u32>, kafka: Option<&str>) -> Result<Java, String> {
    let refuse = |reason: String| format!("[java] home {}: {reason}", home.display());
    let remedy = "set [java] home to a directory that contains bin/java, or to \"auto\"";
    if !home.is_dir() {
        return Err(refuse(format!("this path is not a directory: {remedy}")));
    }
    if !home.join("bin/java").is_file() {
        return Err(refuse(format!("this directory has no bin/java: {remedy}")));
    }
    let version = version(home).map_err(|reason| refuse(format!("{reason}: {remedy}")))?;
    let major = feature(&version).unwrap_or(0);
    match java_flags::judge_java_for(kafka, major, sasl_fails) {
        JavaSupport::Refused(reason) => Err(refuse(reason)),
        JavaSupport::Good | JavaSupport::Untested(_) => {
            Ok(Java { home: home.to_path_buf(), version, major, found: "[java] home".into() })
        }
    }
}

/// Selects JAVA_HOME if it is suitable, otherwise the version nearest to the one that this Kafka is best tested with.
/// Untested versions come after all tested ones, and Java 8 comes last of the tested ones unless it is that version.
/// Among equals the newest wins, then the first one found.
fn best(candidates: Vec<Candidate>, sasl_fails: Option<u32>, kafka: Option<&str>) -> Result<Java, String> {
    let needs_17 = kafka.and_then(|it| Version::of(it).major()) >= Some(4);
    let install = if needs_17 { INSTALL_17 } else { INSTALL };
    if candidates.is_empty() {
        return Err(format!("no Java found in JAVA_HOME, {JVM_DIRECTORY} or PATH: {install}"));
    }
    let best_tested = java_flags::best_known(kafka);
    let mut best: Option<(_, Java)> = None;
    // Each with the place where it was found.
    let mut unsuited: Vec<(&str, String)> = Vec::new();
    for candidate in &candidates {
        let version = match version(&candidate.home) {
            Ok(version) => version,
            Err(reason) => {
                unsuited
                    .push((candidate.found, format!("{} ({}) {reason}", candidate.home.display(), candidate.found)));
                continue;
            }
        };
        let major = feature(&version).unwrap_or(0);
        let is_untested = match java_flags::judge_java_for(kafka, major, sasl_fails) {
            JavaSupport::Good => false,
            JavaSupport::Untested(_) => true,
            JavaSupport::Refused(reason) => {
                unsuited
                    .push((candidate.found, format!("{} ({}): {reason}", candidate.home.display(), candidate.found)));
                continue;
            }
        };
        let is_java_home = candidate.found == "JAVA_HOME";
        let rank = (
            !is_java_home,
            is_untested,
            major == 8 && best_tested != 8,
            major.abs_diff(best_tested),
            Reverse(Version::of(&version)),
        );
        if best.as_ref().is_none_or(|(first, _)| rank < *first) {
            let home = stable_name(candidate, &candidates, major);
            let why = match (is_java_home, kafka) {
                (true, _) => "JAVA_HOME".to_owned(),
                (false, Some(kafka)) => {
                    format!("found in {}; Kafka {kafka} is best tested with Java {best_tested}", candidate.found)
                }
                (false, None) => candidate.found.to_owned(),
            };
            best = Some((rank, Java { home, version, major, found: why }));
        }
    }
    let reasons = Vec::from_iter(unsuited.iter().map(|(_, reason)| reason.as_str())).join("; ");
    let older_kafka = if needs_17 { OLDER_KAFKA } else { "" };
    let error = || format!("no suitable Java for Kafka and ZooKeeper: {reasons}; {install}{older_kafka}");
    let (_, mut java) = best.ok_or_else(error)?;
    if let Some((_, reason)) = unsuited.iter().find(|(found, _)| *found == "JAVA_HOME") {
        java.found += &format!("; unsuitable: {reason}");
    }
    Ok(java)
}

/// All candidates, in the order of the places searched. A real directory appears once for each of its names.
fn candidates(root: &HostRoot) -> Vec<Candidate> {
    let mut homes: Vec<(PathBuf, &'static str)> = Vec::new();
    homes.extend(root.variable("JAVA_HOME").map(|home| (PathBuf::from(home), "JAVA_HOME")));
    let entries =
        fs::read_dir(root.at(JVM_DIRECTORY)).map(|entries| entries.flatten().collect()).unwrap_or_else(|_| vec![]);
    let mut entries: Vec<PathBuf> = entries.into_iter().map(|entry| entry.path()).collect();
    entries.sort();
    homes.extend(entries.into_iter().map(|home| (home, JVM_DIRECTORY)));
    for directory in root.variable("PATH").unwrap_or_default().split(':').filter(|directory| directory.starts_with('/'))
    {
        let java = fs::canonicalize(Path::new(directory).join("java"));
        let home = java.ok().and_then(|java| java.parent()?.parent().map(Path::to_path_buf));
        homes.extend(home.map(|home| (home, "PATH")));
    }
    let with_java = homes.into_iter().filter(|(home, _)| home.join("bin/java").is_file());
    with_java.filter_map(|(home, found)| Some(Candidate { real: fs::canonicalize(&home).ok()?, home, found })).collect()
}

/// A path of the candidate that stays valid after an update. Distributions name the real directory after the full
/// version (`java-11-openjdk-11.0.24.0.8-2.el7_9.x86_64`) and link `jre-11` to it; with the real name, a restart after
/// `yum update` would not find the program. Names without the feature number (`jre`, `java`) are not used, because they
/// may later point to another Java version.
fn stable_name(candidate: &Candidate, all: &[Candidate], major: u32) -> PathBuf {
    let feature =
        if major == 8 { ["-1.8.0".to_string(), "-8".into()] } else { [format!("-{major}"), format!("-1.{major}.0")] };
    let name = |home: &Path| home.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
    let names_feature = |home: &Path| {
        let name = name(home);
        let ends = |rest: &str| rest.is_empty() || rest.starts_with('-');
        feature.iter().any(|feature| name.find(feature.as_str()).is_some_and(|at| ends(&name[at + feature.len()..])))
    };
    if candidate.found == "JAVA_HOME" {
        return candidate.home.clone();
    }
    let links =
        all.iter().filter(|other| other.real == candidate.real && other.home != other.real && other.found != "PATH");
    let mut links: Vec<&PathBuf> = links.map(|other| &other.home).filter(|home| names_feature(home)).collect();
    links.sort_by_key(|home| name(home).len());
    links.first().map_or_else(|| candidate.real.clone(), |home| (*home).clone())
}

/// The version of the Java in `home`, or the reason why it is not known.
fn version(home: &Path) -> Result<String, String> {
    // In a JDK 8, the `release` file is in the directory above `jre`.
    let above = home.file_name().filter(|name| *name == "jre").map(|_| home.join("../release"));
    for file in [Some(home.join("release")), above].into_iter().flatten() {
        if let Some(version) = fs::read(file).ok().as_deref().and_then(release) {
            return Ok(version);
        }
    }
    printed_version(&home.join("bin/java"))
}

/// Runs each `java` once, because a supervisor looks for Java before each start and every minute.
fn printed_version(java: &Path) -> Result<String, String> {
    /// The inode of a program, and the time of its last change.
    type Stamp = (u64, i64, i64);
    static KNOWN: Mutex<BTreeMap<PathBuf, (Stamp, String)>> = Mutex::new(BTreeMap::new());
    let known = || KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    let stamp = fs::metadata(java).map(|meta| (meta.ino(), meta.ctime(), meta.ctime_nsec())).unwrap_or_default();
    if let Some((_, version)) = known().get(java).filter(|(then, _)| *then == stamp) {
        return Ok(version.clone());
    }
    let answer = run(jvm(java, &std::env::temp_dir()).arg("-version"), "", VERSION_LIMIT);
    let answer = answer.map_err(|reason| format!("does not run: {reason}"))?;
    let version = printed(answer.err.as_bytes()).ok_or("does not print its version")?;
    known().insert(java.to_owned(), (stamp, version.clone()));
    Ok(version)
}

/// The version in a `release` file: `JAVA_VERSION="11.0.24"`.
fn release(bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    let value = text.lines().find_map(|line| line.trim().strip_prefix("JAVA_VERSION="))?;
    plausible(value.trim().trim_matches('"'))
}

/// The version in what `java -version` prints: `openjdk version "11.0.24" 2024-07-16`.
fn printed(bytes: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(bytes);
    let line = text.lines().find(|line| line.contains(" version \""))?;
    plausible(line.split('"').nth(1)?)
}

fn plausible(version: &str) -> Option<String> {
    let version: String = version.chars().take(40).filter(char::is_ascii_graphic).collect();
    feature(&version).map(|_| version)
}

/// The feature number: 8 for `1.8.0_412`, 11 for `11.0.24`, 25 for `25-ea`.
fn feature(version: &str) -> Option<u32> {
    match Version::of(version).numbers() {
        [1, feature, ..] | [feature, ..] => Some(*feature),
        [] => None,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;
    use std::process::Command;

    use proptest::prelude::*;

    use super::*;

    /// Creates a fake Java: `bin/java` prints `printed`, and the `release` file contains the version `release`.
    fn fake(home: &Path, release: Option<&str>, printed: &str) {
        fs::create_dir_all(home.join("bin")).expect("its directory");
        // Another process writes the script. If this process wrote it, a child started by another test's thread could
        // inherit the open descriptor, and running the script would fail with "text file busy".
        let script = "printf '#!/bin/sh\\necho %s >&2\\n' \"'$1'\" > \"$2\" && chmod 755 \"$2\"";
        let mut shell = Command::new("sh");
        let status = shell.args(["-c", script, "sh", printed]).arg(home.join("bin/java")).status();
        assert!(status.expect("sh runs").success());
        if let Some(version) = release {
            fs::write(home.join("release"), format!("JAVA_VERSION=\"{version}\"\n")).expect("the release file");
        }
    }

    fn machine(environment: &[(&str, String)]) -> (tempfile::TempDir, HostRoot) {
        let directory = tempfile::tempdir().expect("a directory");
        fs::create_dir_all(directory.path().join("usr/lib/jvm")).expect("its directory");
        let environment = environment.iter().map(|(key, value)| (key.to_string(), value.clone())).collect();
        let root = HostRoot { root: directory.path().to_path_buf(), environment };
        (directory, root)
    }

    #[test]
    fn a_good_one_wins_over_an_untried_and_a_wrong_one() {
        let (_keep, root) = machine(&[]);
        let jvm = root.at(JVM_DIRECTORY);
        for version in ["1.7.0_80", "1.8.0_412", "11.0.24", "11.0.9", "18.0.1"] {
            fake(&jvm.join(version), Some(version), "");
        }
        fake(&jvm.join("broken"), None, "what?");
        let java = best(candidates(&root), None, None).expect("there are good ones");
        assert_eq!((java.major, java.version.as_str(), java.found.as_str()), (11, "11.0.24", JVM_DIRECTORY));
    }

    #[test]
    fn each_kafka_gets_the_java_it_is_best_known_with_or_the_nearest() {
        let (_keep, root) = machine(&[]);
        let jvm = root.at(JVM_DIRECTORY);
        let chosen = |kafka, sasl| best(candidates(&root), sasl, kafka).map(|java| java.major);
        fake(&jvm.join("temurin-25-jdk"), Some("25.0.3"), "");
        assert_eq!(chosen(Some("2.6.0"), None), Ok(25));
        assert!(chosen(Some("2.6.0"), Some(23)).is_err(), "25 cannot log in by SASL");
        fake(&jvm.join("java-1.8.0"), Some("1.8.0_412"), "");
        assert_eq!([chosen(Some("2.6.0"), None), chosen(Some("2.6.0"), Some(23))], [Ok(25), Ok(8)]);
        fake(&jvm.join("java-17-openjdk"), Some("17.0.15"), "");
        assert_eq!(["1.1.1", "2.0.1", "2.6.0", "3.9.1"].map(|kafka| chosen(Some(kafka), None)), [8, 8, 17, 17].map(Ok));
        fake(&jvm.join("java-11"), Some("11.0.24"), "");
        assert_eq!(["2.1.0", "2.8.2", "3.0.0"].map(|kafka| chosen(Some(kafka), None)), [11, 11, 17].map(Ok));
        let found = best(candidates(&root), None, Some("2.6.0")).map(|java| java.found);
        assert_eq!(found, Ok("found in /usr/lib/jvm; Kafka 2.6.0 is best tested with Java 11".to_owned()));
    }

    #[test]
    fn a_name_that_outlives_an_update_is_used() {
        let (_keep, root) = machine(&[]);
        let jvm = root.at(JVM_DIRECTORY);
        let real = "java-11-openjdk-11.0.24.0.8-2.el7_9.x86_64";
        fake(&jvm.join(real), None, "openjdk version \"11.0.24\" 2024-07-16 LTS");
        for link in ["jre", "jre-11", "jre-11-openjdk", "jre-openjdk"] {
            symlink(jvm.join(real), jvm.join(link)).expect("the link");
        }
        let java = best(candidates(&root), None, None).expect("a good one");
        assert_eq!((java.home, java.version), (jvm.join("jre-11"), "11.0.24".to_string()));
    }

    #[test]
    fn java_home_comes_first_where_it_suits_and_path_is_followed_to_its_home() {
        let (keep, _) = machine(&[]);
        let (mine, other) = (keep.path().join("mine"), keep.path().join("other"));
        fake(&mine, Some("21.0.1"), "");
        fake(&other, Some("17.0.1"), "");
        let bin = keep.path().join("bin");
        fs::create_dir(&bin).expect("a directory");
        symlink(other.join("bin/java"), bin.join("java")).expect("the link");
        let path = ("PATH", format!("relative:{}", bin.display()));
        let (_keep, root) = machine(&[("JAVA_HOME", mine.display().to_string()), path.clone()]);
        let java = best(candidates(&root), None, None).expect("two good ones");
        assert_eq!((java.home, java.found.as_str()), (mine.clone(), "JAVA_HOME"));
        fake(&mine, Some("1.7.0_80"), "");
        let (_keep, root) = machine(&[("JAVA_HOME", mine.display().to_string()), path.clone()]);
        let found = best(candidates(&root), None, None).expect("a good one").found;
        assert!(found.starts_with("PATH; unsuitable: ") && found.contains("(JAVA_HOME): Java 7 is too old"), "{found}");
        let (_keep, root) = machine(&[path]);
        let java = best(candidates(&root), None, None).expect("a good one");
        assert_eq!((fs::canonicalize(java.home).ok(), java.found.as_str()), (fs::canonicalize(other).ok(), "PATH"));
    }

    #[test]
    fn no_java_and_old_ones_are_refused_with_what_to_install() {
        let (_keep, root) = machine(&[]);
        let error = best(candidates(&root), None, None).expect_err("there is none");
        assert_eq!(
            error,
            "no Java found in JAVA_HOME, /usr/lib/jvm or PATH: install one (yum install java-11-openjdk-headless; on EL10 java-21-openjdk-headless; or apt install default-jre-headless), or set [java] home"
        );
        let old = root.at(JVM_DIRECTORY).join("java-7");
        fake(&old, Some("1.7.0_80"), "");
        let error = best(candidates(&root), None, None).expect_err("it is old");
        let expected = format!(
            "no suitable Java for Kafka and ZooKeeper: {} (/usr/lib/jvm): Java 7 is too old: Kafka and ZooKeeper need Java 8 or later; install one",
            old.display()
        );
        assert!(error.starts_with(&expected), "{error}");
    }

    #[test]
    fn a_named_home_that_is_missing_old_or_no_java_is_refused_in_words() {
        let (_keep, root) = machine(&[]);
        let home = root.root.join("java");
        let error = |home: &Path| named(home, None, None).expect_err("it is refused");
        assert!(error(&home).ends_with(
            "java: this path is not a directory: set [java] home to a directory that contains bin/java, or to \"auto\""
        ));
        fs::create_dir(&home).expect("a directory");
        assert!(error(&home).contains("has no bin/java"), "{}", error(&home));
        fake(&home, None, "hello");
        assert!(error(&home).contains("does not print its version"), "{}", error(&home));
        fake(&home, Some("1.6.0_45"), "");
        assert!(
            error(&home).ends_with("Java 6 is too old: Kafka and ZooKeeper need Java 8 or later"),
            "{}",
            error(&home)
        );
        fake(&home, Some("11.0.24"), "");
        assert_eq!(named(&home, None, None).map(|java| (java.major, java.found)), Ok((11, "[java] home".to_string())));
    }

    #[test]
    fn versions_are_read_as_each_java_writes_them() {
        assert_eq!(
            release(b"IMPLEMENTOR=\"x\"\nJAVA_VERSION=\"11.0.24\"\nJAVA_VERSION_DATE=\"y\"\n"),
            Some("11.0.24".into())
        );
        assert_eq!(release(b"JAVA_VERSION=\"new\"\n"), None);
        let printed_8 = b"openjdk version \"1.8.0_412\"\nOpenJDK Runtime Environment (build 1.8.0_412-b08)\n";
        assert_eq!(printed(printed_8), Some("1.8.0_412".into()));
        assert_eq!(
            printed(b"Picked up _JAVA_OPTIONS: x\njava version \"17.0.1\" 2021-10-19 LTS\n"),
            Some("17.0.1".into())
        );
        let features = ["1.8.0_412", "11.0.24", "25-ea", "17", "x"].map(feature);
        assert_eq!(features, [Some(8), Some(11), Some(25), Some(17), None]);
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..100), text in "\\PC{0,40}") {
            release(&bytes);
            printed(&bytes);
            printed(format!("java version \"{text}\"").as_bytes());
            release(format!("JAVA_VERSION={text}").as_bytes());
        }
    }
}
