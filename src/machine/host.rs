//! Facts about this machine: memory, cores, Java, installed releases, the current user. Commands call [`facts`] before
//! they make a plan.
//!
//! Effects: reads `/proc`, `/sys` and the environment.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use nix::unistd::{User, geteuid};
use thiserror::Error;

use crate::config::{Config, KRAFT_RELEASE, ZOOKEEPER_RELEASE};
use crate::machine::node_release::{chosen_release, last_run};
use crate::model::{Release, Version};
use crate::plan::features::suits_config;
use crate::plan::inter_broker::ClusterProtocol;
use crate::plan::renewal::Jars;
use crate::plan::{HostFacts, Java, KafkaInstall};

use super::cgroup::limits;
use super::{java, unit_environment};

/// The file tree and the environment from which facts are read. Tests use a directory with files of their own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostRoot {
    /// `/`, except in tests. `proc`, `sys`, `etc` and `usr/lib/jvm` are read below it.
    pub root: PathBuf,
    /// Environment of this process. JAVA_HOME and PATH locate Java; PATH, LANG, LC_ALL and TZ are passed to the JVMs.
    pub environment: Vec<(String, String)>,
}

/// System directories. kafka-node never changes their owner, whatever the configuration says.
const SYSTEM_DIRECTORIES: &str = "/ /bin /boot /dev /etc /home /lib /lib64 /media /mnt /opt /proc /root /run /sbin /srv /sys /tmp /usr /usr/bin \
                      /usr/lib /usr/local /usr/share /var /var/cache /var/lib /var/log /var/run /var/spool /var/tmp";

impl HostRoot {
    /// Whether `path` is a directory of the system, or a link to one.
    pub fn is_system_directory(&self, path: &Path) -> bool {
        let target = self.behind_link(path);
        SYSTEM_DIRECTORIES.split_whitespace().map(Path::new).any(|system| system == path || system == target)
    }

    /// Where `path` leads if it is a symbolic link, else `path`. `chown --recursive` does not follow a link.
    pub fn behind_link(&self, path: &Path) -> PathBuf {
        let target =
            Some(self.at(path)).filter(|place| place.is_symlink()).and_then(|link| fs::canonicalize(link).ok());
        let below_root = target.as_deref().and_then(|target| target.strip_prefix(self.at("/")).ok());
        below_root.map_or_else(|| path.to_owned(), |below| Path::new("/").join(below))
    }

    pub fn machine() -> HostRoot {
        let names = ["JAVA_HOME", "PATH", "LANG", "LC_ALL", "TZ"];
        let environment = names.into_iter().filter_map(|key| Some((key.to_string(), unit_environment::for_jvms(key)?)));
        HostRoot { root: PathBuf::from("/"), environment: environment.collect() }
    }

    /// The path below this root for `path`, an absolute path of the machine.
    pub fn at(&self, path: impl AsRef<Path>) -> PathBuf {
        let path = path.as_ref();
        self.root.join(path.strip_prefix("/").unwrap_or(path))
    }

    pub fn variable(&self, name: &str) -> Option<&str> {
        self.environment.iter().find(|(key, value)| key == name && !value.is_empty()).map(|(_, value)| value.as_str())
    }
}

/// Why no plan can be made for this machine, and what the operator should do.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum HostError {
    #[error("cannot determine the memory of this machine: {0}")]
    Memory(String),
    #[error("{0}")]
    Java(String),
    /// The home of a service cannot be used: the config key that names it, and the problem.
    #[error("{0}: {1}")]
    Home(&'static str, String),
}

/// All machine facts that a plan of `config` needs.
pub fn facts(config: &Config, root: &HostRoot) -> Result<HostFacts, HostError> {
    facts_of_release(config, root, chosen_release(config).map(|chosen| or_replaced(config, chosen)))
}

/// A vendor's release is replaced in place, by the package manager or by a change of the link, so the one that an upgrade
/// has chosen may no longer exist. Any patch of its line can read the data, and so can a later line.
fn or_replaced(config: &Config, mut chosen: Release) -> Release {
    let bridge = chosen.migration.as_mut().and_then(|migration| migration.bridge.as_mut());
    for kafka in bridge.into_iter().chain([&mut chosen.kafka]) {
        let home = home_of(config, kafka);
        let present = home.join(PACKAGE_JARS).is_dir().then(|| release_in(&home)).flatten();
        if let Some(present) = present.filter(|it| Version::of(it).line() >= Version::of(kafka).line()) {
            *kafka = present;
        }
    }
    chosen
}

/// Whether an upgrade can choose this version of Kafka.
pub(crate) fn has_release(config: &Config, kafka: &str) -> bool {
    let kafka = or_replaced(config, Release { kafka: kafka.to_owned(), ..Release::default() }).kafka;
    release_in(&home_of(config, &kafka)) == Some(kafka)
}

/// As [`facts`], as if an upgrade had chosen `release` for this node; `None` stands for the release in `[kafka] home`.
pub fn facts_of_release(config: &Config, root: &HostRoot, release: Option<Release>) -> Result<HostFacts, HostError> {
    let kafka = installed(config, release)?;
    let java = java::find(config, root, kafka.kafka.as_deref()).map_err(HostError::Java)?;
    facts_with(root, java, kafka)
}

/// Machine facts, for a Java and a Kafka that the caller already knows.
pub fn facts_with(root: &HostRoot, java: Java, kafka: KafkaInstall) -> Result<HostFacts, HostError> {
    let Size { memory, cgroup_memory, cores } = size(root)?;
    Ok(HostFacts {
        memory,
        cgroup_memory,
        cores,
        java,
        kafka,
        user: user(),
        environment: root
            .environment
            .iter()
            .filter(|(key, value)| key != "JAVA_HOME" && !value.is_empty())
            .cloned()
            .collect(),
    })
}

/// `facts` with the memory and the processors that the machine has now, as far as they can be read.
pub(crate) fn with_present_size(root: &HostRoot, facts: &HostFacts) -> HostFacts {
    match size(root) {
        Ok(Size { memory, cgroup_memory, cores }) => HostFacts { memory, cgroup_memory, cores, ..facts.clone() },
        Err(_) => facts.clone(),
    }
}

/// The fields of [`HostFacts`] with the same names.
struct Size {
    memory: u64,
    cgroup_memory: Option<u64>,
    cores: u32,
}

fn size(root: &HostRoot) -> Result<Size, HostError> {
    let path = root.at("/proc/meminfo");
    let memory = fs::read(&path).map_err(|error| HostError::Memory(format!("{}: {error}", path.display())))?;
    let memory =
        meminfo(&memory, "MemTotal").ok_or_else(|| HostError::Memory(format!("{} has no MemTotal", path.display())))?;
    let limits = limits(root);
    let allowed = fs::read(root.at("/proc/self/status")).ok().and_then(|status| allowed_cpus(&status)).unwrap_or(1);
    let cores = limits.cpus.map_or(allowed, |quota| quota.min(allowed)).max(1);
    Ok(Size { memory, cgroup_memory: limits.memory, cores })
}

/// The value of a `/proc/meminfo` field in bytes; the file gives kB.
pub(crate) fn meminfo(bytes: &[u8], field: &str) -> Option<u64> {
    let text = String::from_utf8_lossy(bytes);
    let value = text.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    value.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
}

/// Number of CPUs that the affinity mask allows, from `Cpus_allowed_list: 0-3,8` in `/proc/self/status`.
fn allowed_cpus(status: &[u8]) -> Option<u32> {
    let text = String::from_utf8_lossy(status);
    let list = text.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"))?;
    let mut count = 0u32;
    for range in list.trim().split(',') {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        let (first, last): (u32, u32) = (first.trim().parse().ok()?, last.trim().parse().ok()?);
        count = count.saturating_add(last.checked_sub(first)?.saturating_add(1));
    }
    (count > 0).then_some(count)
}

/// Time since the machine booted.
pub fn uptime() -> Option<Duration> {
    clock_gettime(ClockId::CLOCK_BOOTTIME).ok().map(Duration::from)
}

/// Whether this process runs as root.
pub fn as_root() -> bool {
    geteuid().is_root()
}

fn user() -> String {
    let uid = geteuid();
    match User::from_uid(uid) {
        Ok(Some(user)) => user.name,
        _ => uid.to_string(),
    }
}

/// Directories of a home that contain jars: Kafka's, ZooKeeper's and those of a vendor's package. ZooKeeper 3.4 keeps
/// its own jar in the home itself.
const JARS: [&str; 4] = ["libs", "lib", PACKAGE_JARS, ""];
const PACKAGE_JARS: &str = "share/java/kafka";

/// Whether `home` is `/usr`, which belongs to the package manager and has other programs too.
pub(crate) fn is_of_packages(home: &Path) -> bool {
    home.ends_with("usr")
}

/// Where `kafka-node setup` unpacks a release: beside `[kafka] home`, or in `/opt` if that is `/usr`.
pub(crate) fn release_directory(home: &Path, kafka: &str) -> PathBuf {
    let name = format!("kafka-{kafka}");
    if is_of_packages(home) { home.with_file_name("opt").join(name) } else { home.with_file_name(name) }
}

/// The version of the Kafka in `home`.
pub(crate) fn release_in(home: &Path) -> Option<String> {
    jars_of(home).ok()?.1.iter().find_map(|name| kafka_jar(name)).map(str::to_owned)
}

/// The directory of a release of Kafka: where `kafka-node setup` unpacks it, beside `[kafka] home`, or `[kafka] home`
/// itself if there is no such directory.
fn home_of(config: &Config, kafka: &str) -> PathBuf {
    let home = &config.kafka.home;
    places_of(home, kafka).into_iter().find(|path| path.is_dir()).unwrap_or_else(|| home.clone())
}

/// Where a release may have been unpacked. kafka-node 0.3.0 put it beside `/usr` too.
fn places_of(home: &Path, kafka: &str) -> Vec<PathBuf> {
    let mut places = vec![release_directory(home, kafka), home.with_file_name(format!("kafka-{kafka}"))];
    places.dedup();
    places
}

/// The bridge release, which this node can run on the way from ZooKeeper to KRaft: the present one, or the newest
/// suitable one beside `[kafka] home`. Only 3.9 supports both and can migrate (the upgrade notes of 4.0).
pub fn bridge_version(config: &Config) -> Option<String> {
    let is_bridge = |version: &String| Version::of(version).line() == Some((3, 9));
    let install = facts(config, &HostRoot::machine()).ok().map(|facts| facts.kafka);
    let of_quorum_members = install.as_ref().map(|install| install.bridge.as_deref().unwrap_or(install));
    let present = of_quorum_members.and_then(|install| install.kafka.clone()).filter(is_bridge);
    present.or_else(|| releases(config).into_iter().filter(is_bridge).max_by_key(|version| Version::of(version)))
}

/// The releases that `kafka-node setup` has unpacked.
pub fn releases(config: &Config) -> Vec<String> {
    let places = places_of(&config.kafka.home, "");
    let entries = places.iter().filter_map(|place| fs::read_dir(place.parent()?).ok());
    let names = entries.flatten().flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let versions = names.filter_map(|name| name.strip_prefix("kafka-").map(str::to_owned));
    versions.filter(|version| starts_with_digit(version)).collect()
}

/// The jars that [`facts`] would find, if an upgrade had `chosen` this release.
pub(crate) fn installed_now(config: &Config, chosen: Option<Release>) -> Result<KafkaInstall, HostError> {
    installed(config, chosen.map(|chosen| or_replaced(config, chosen)))
}

/// The versions that the directories of `jars` have now. One that cannot be read counts as unchanged: only a missing
/// file is proof.
pub(crate) fn versions_in(jars: &Jars) -> Vec<String> {
    let version_of = if jars.is_zookeeper { zookeeper_jar } else { kafka_jar };
    let version = |entry: fs::DirEntry| entry.file_name().to_str().and_then(version_of).map(str::to_owned);
    let mut versions: Vec<String> = Vec::new();
    for directory in &jars.directories {
        match fs::read_dir(directory) {
            Ok(entries) => versions.extend(entries.flatten().filter_map(version)),
            Err(error) if [ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) => {}
            Err(_) => versions.push(jars.version.clone()),
        }
    }
    versions.sort();
    versions.dedup();
    versions
}

/// Finds the releases in the configured homes. Fails if the services of this node could not run from them. `chosen`
/// takes precedence over the release in `[kafka] home`.
fn installed(config: &Config, chosen: Option<Release>) -> Result<KafkaInstall, HostError> {
    let roles = config.this_node().roles;
    let home = chosen.as_ref().map_or_else(|| config.kafka.home.clone(), |release| home_of(config, &release.kafka));
    let home = home.as_path();
    let refuse = |reason: String| HostError::Home("[kafka] home", format!("{} {reason}", home.display()));
    let (jars, names) = jars_of(home).map_err(refuse)?;
    let kraft = config.uses_controllers();
    let versions = Vec::from_iter(names.iter().filter_map(|name| kafka_jar(name)));
    if roles.kafka || kraft {
        require_one_line(&versions).map_err(refuse)?;
    }
    let wanted = chosen.as_ref().map(|release| release.kafka.as_str()).filter(|it| versions.contains(it));
    let kafka = wanted.or_else(|| version_to_plan(&versions)).map(str::to_owned);
    let has_no = |jar| format!("has no {jar} in libs, lib, share/java/kafka or the directory itself");
    if (roles.kafka || kraft) && kafka.is_none() && chosen.is_none() {
        let release = if kraft { KRAFT_RELEASE } else { ZOOKEEPER_RELEASE };
        let unpack = format!(
            "run kafka-node setup --kafka {release} (in an existing cluster, with its version), or set [kafka] home to the directory where Kafka is installed"
        );
        return Err(refuse(format!("{}: {unpack}", has_no("kafka_*.jar"))));
    }
    if let Some(Release { kafka: wanted, .. }) =
        chosen.as_ref().filter(|release| Some(&release.kafka) != kafka.as_ref())
    {
        let unpack = format!("run kafka-node setup --kafka {wanted}, as root");
        return Err(refuse(format!(
            "does not contain Kafka {wanted}, the version selected for this node (by kafka-node upgrade or setup --use): {unpack}"
        )));
    }
    if let Some(version) = &kafka {
        suits_config(config, version).map_err(|reason| refuse(format!("contains Kafka {version}, which {reason}")))?;
    }
    let zookeeper_home = config.zookeeper.home.as_deref();
    let key = if zookeeper_home.is_some() { "[zookeeper] home" } else { "[kafka] home" };
    let refuse =
        |reason: String| HostError::Home(key, format!("{} {reason}", zookeeper_home.unwrap_or(home).display()));
    let (zookeeper_jars, names) = match zookeeper_home.map(jars_of) {
        None => (Vec::new(), names),
        Some(Ok(found)) => found,
        Some(Err(reason)) if roles.zookeeper => return Err(refuse(reason)),
        Some(Err(_)) => Default::default(),
    };
    // Jars of two lines hold back only the server (`plan::renewal`).
    let versions = Vec::from_iter(names.iter().filter_map(|name| zookeeper_jar(name)));
    let zookeeper = version_to_plan(&versions).map(str::to_owned);
    if roles.zookeeper && zookeeper.is_none() {
        return Err(refuse(format!(
            "{}: unpack ZooKeeper into this directory, or set {key} to the directory where ZooKeeper is installed",
            has_no("zookeeper-*.jar")
        )));
    }
    let protocol = ClusterProtocol { last: last_run(config), ..ClusterProtocol::default() };
    let home = chosen.is_some().then(|| home.to_owned());
    // During a migration, ZooKeeper and the controller may run another release than the broker. Find that one too.
    let bridge = chosen.as_ref().and_then(Release::bridge).map(|kafka| {
        let release = Release { kafka: kafka.to_owned(), ..Release::default() };
        installed(config.with_zookeeper().unwrap_or(config), Some(release)).map(Box::new)
    });
    Ok(KafkaInstall { kafka, zookeeper, jars, zookeeper_jars, protocol, home, chosen, bridge: bridge.transpose()? })
}

/// Returns the directories of a home that contain jars, and the names of all jars. If the home is a symbolic link, the
/// paths contain its target: a JVM opens jars as long as it runs, and a restart after a crash must not become an
/// upgrade because the link has changed.
fn jars_of(home: &Path) -> Result<(Vec<PathBuf>, Vec<String>), String> {
    let linked = home.is_symlink().then(|| fs::canonicalize(home).ok()).flatten();
    let home = linked.as_deref().unwrap_or(home);
    let (mut directories, mut names) = (Vec::new(), Vec::new());
    let is_package = is_of_packages(home) && home.join(PACKAGE_JARS).is_dir();
    for directory in JARS.iter().filter(|below| !is_package || **below == PACKAGE_JARS).map(|below| home.join(below)) {
        let entries = match fs::read_dir(&directory) {
            Err(error) if [ErrorKind::NotFound, ErrorKind::NotADirectory].contains(&error.kind()) => continue,
            entries => entries
                .map_err(|error| format!("cannot be read ({error}): give the user of kafka-node read permission"))?,
        };
        let before = names.len();
        let entries = entries.flatten().map(|entry| entry.file_name().to_string_lossy().into_owned());
        names.extend(entries.filter(|name| name.ends_with(".jar")));
        if names.len() > before {
            directories.push(directory);
        }
    }
    Ok((directories, names))
}

/// The oldest of the `versions` in a directory. Java takes each class from the first jar that has it, so the faults of
/// that release can occur. Of two lines, the older one has also more likely written the data.
fn version_to_plan<'a>(versions: &[&'a str]) -> Option<&'a str> {
    versions.iter().copied().min_by_key(|version| Version::of(version))
}

/// The patches of a line read the same data. With two lines it is unknown for which release the plan should be made.
fn require_one_line(versions: &[&str]) -> Result<(), String> {
    if versions.windows(2).all(|pair| Version::of(pair[0]).line() == Version::of(pair[1]).line()) {
        return Ok(());
    }
    let listed = Vec::from_iter(BTreeSet::from_iter(versions.iter().copied())).join(", ");
    Err(format!("contains jars of several versions ({listed}): remove all but one version"))
}

/// The Kafka version in the name of its core jar: `kafka_2.13-2.6.0.jar`.
pub fn kafka_jar(name: &str) -> Option<&str> {
    let (scala, version) = name.strip_prefix("kafka_")?.strip_suffix(".jar")?.split_once('-')?;
    (starts_with_digit(scala) && is_release(version)).then_some(version)
}

/// The ZooKeeper version in the name of its jar: `zookeeper-3.5.8.jar`.
fn zookeeper_jar(name: &str) -> Option<&str> {
    let version = name.strip_prefix("zookeeper-")?.strip_suffix(".jar")?;
    (starts_with_digit(version) && is_release(version)).then_some(version)
}

fn starts_with_digit(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_digit())
}

/// Jars with sources, documentation or tests have a classifier after the version.
fn is_release(version: &str) -> bool {
    let classifiers = ["-sources", "-javadoc", "-scaladoc", "-test", "-tests", "-test-sources", "-test-fixtures"];
    starts_with_digit(version) && !classifiers.iter().any(|classifier| version.ends_with(classifier))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn meminfo_and_the_affinity_mask_are_read() {
        assert_eq!(meminfo(b"MemTotal:        7821000 kB\nMemFree: 1 kB\n", "MemTotal"), Some(7_821_000 * 1024));
        assert_eq!(meminfo(b"MemTotal: lots\n", "MemTotal"), None);
        assert_eq!(allowed_cpus(b"Name:\tx\nCpus_allowed_list:\t0-3,8\n"), Some(5));
        assert_eq!(allowed_cpus(b"Cpus_allowed_list:\t3-0\n"), None);
    }

    #[test]
    fn the_plan_is_for_the_patch_with_more_faults() {
        assert_eq!(version_to_plan(&["4.4.10", "4.4.2", "4.4.3"]), Some("4.4.2"));
    }

    #[test]
    fn only_two_lines_of_a_kafka_that_the_node_runs_refuse_a_plan() {
        let with = |role: &str, more: &str| {
            let home = tempfile::tempdir().expect("a directory");
            for name in ["kafka_2.13-3.9.1.jar", "kafka_2.13-4.4.0-sources.jar", "zookeeper-3.8.4.jar", more] {
                fs::write(home.path().join(name), "").expect("written");
            }
            let text = format!(
                "[[node]]\nname = 'zookeeper'\nid = 1\nroles = ['zookeeper']\n\
                 [[node]]\nname = 'kafka'\nid = 2\nroles = ['kafka']\n[kafka]\nhome = {:?}\n",
                home.path()
            );
            let config = crate::config::read(&[("a.toml".to_owned(), text)], Some(role), &[]).expect("valid");
            installed(&config, None).map(|install| install.zookeeper).map_err(|error| error.to_string())
        };
        let planned = Ok(Some("3.8.4".to_owned()));
        for more in ["zookeeper-3.9.3.jar", "kafka_2.13-3.9.2.jar"] {
            assert_eq!([with("kafka", more), with("zookeeper", more)], [planned.clone(), planned.clone()], "{more}");
        }
        assert_eq!(with("zookeeper", "kafka_2.12-2.8.1.jar"), planned);
        let refusal = with("kafka", "kafka_2.12-2.8.1.jar").expect_err("two lines");
        assert!(refusal.ends_with("several versions (2.8.1, 3.9.1): remove all but one version"), "{refusal}");
    }

    #[test]
    fn a_jar_that_only_resembles_a_release_is_no_version_of_its_directory() {
        let dir = tempfile::tempdir().expect("a directory");
        let classified = ["sources", "javadoc", "test", "test-fixtures"].map(|it| format!("kafka_2.13-4.4.0-{it}.jar"));
        let others = ["kafka.jar", "kafka-clients-4.4.0.jar", "kafka_2.13-4.4.0.jar.asc", "kafka_2.13-7.9.1-ccs.jar"];
        for name in classified.iter().map(String::as_str).chain(others) {
            fs::write(dir.path().join(name), "").expect("written");
        }
        let directories = vec![dir.path().to_owned(), dir.path().join("absent")];
        assert_eq!(versions_in(&Jars { is_zookeeper: false, version: String::new(), directories }), ["7.9.1-ccs"]);
    }

    #[test]
    fn jars_tell_their_versions() {
        assert_eq!(kafka_jar("kafka_2.13-2.6.0.jar"), Some("2.6.0"));
        assert_eq!(kafka_jar("kafka_2.13-2.6.0-sources.jar"), None);
        assert_eq!(kafka_jar("kafka-clients-2.6.0.jar"), None);
        assert_eq!(zookeeper_jar("zookeeper-3.5.8.jar"), Some("3.5.8"));
        assert_eq!(zookeeper_jar("zookeeper-jute-3.5.8.jar"), None);
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), text in "[a-z0-9:/,\\\\. -]{0,80}", tail in "[0-9,-]{0,30}") {
            meminfo(&bytes, "MemTotal");
            allowed_cpus(&bytes);
            allowed_cpus(format!("Cpus_allowed_list:{tail}").as_bytes());
            kafka_jar(&text);
            zookeeper_jar(&text);
        }
    }
}
