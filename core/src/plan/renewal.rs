//! Decides with which Java and which jars a JVM starts, if the machine has changed since its plan was made. A start
//! script looks at the machine for each start, and so does `jvm::renewal`, which brings the facts.
//!
//! The planned ones are used while they exist: they are known to work, and a new one may be half unpacked. After that
//! any suitable Java is used, but only the same release of Kafka: a crash must not become an upgrade.

use std::path::PathBuf;

use thiserror::Error;

use crate::model::{Role, Version};

use super::{Java, KafkaInstall};

/// Why a JVM cannot start any more.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Gone {
    #[error("the Java in {} is gone; {reason}", .planned.display())]
    Java { planned: PathBuf, reason: String },
    #[error("{planned} is gone; {reason}")]
    Jars { planned: Jars, reason: String },
    #[error("{planned} is gone, and {found} is another release")]
    Release { planned: Jars, found: Jars },
    #[error("the jars of {planned} are mixed with those of {}", .others.join(", "))]
    Mixed { planned: Jars, others: Vec<String> },
}

impl Gone {
    pub fn remedy(&self) -> String {
        match self {
            Gone::Java { .. } | Gone::Jars { .. } => {
                "install it; after a change of the configuration, run systemctl reload kafka-node".to_owned()
            }
            Gone::Release { planned, found } => format!(
                "put {} back; or, to run {} from the next start on: systemctl reload kafka-node",
                planned.version, found.version
            ),
            Gone::Mixed { planned, .. } => format!(
                "leave only the jars that came with {} there, and your plugins; to change the release afterwards: kafka-node upgrade",
                planned.version
            ),
        }
    }
}

/// The release that one JVM runs, and where it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Jars {
    pub is_zookeeper: bool,
    pub version: String,
    pub directories: Vec<PathBuf>,
}

impl Jars {
    pub fn of(install: &KafkaInstall, role: Role) -> Jars {
        let install = install.bridge_of(role).unwrap_or(install);
        let (version, directories) = match role {
            Role::ZooKeeper if install.zookeeper_jars.is_empty() => (&install.zookeeper, &install.jars),
            Role::ZooKeeper => (&install.zookeeper, &install.zookeeper_jars),
            Role::Controller | Role::Kafka => (&install.kafka, &install.jars),
        };
        let version = version.clone().unwrap_or_default();
        Jars { is_zookeeper: role == Role::ZooKeeper, version, directories: directories.clone() }
    }

    /// The patches of a line read the same data.
    fn is_of_line(&self, version: &str) -> bool {
        Version::of(&self.version).line() == Version::of(version).line()
    }

    /// Whether a JVM may change to `found` without an operator's word.
    fn may_become(&self, found: &Jars) -> bool {
        let is_patch = self.is_of_line(&found.version);
        // A package manager patches a vendor's Kafka in place, and sites patch the ZooKeeper jar within a Kafka.
        let is_usual_patch = is_patch && (self.directories == found.directories || self.is_zookeeper);
        self.version == found.version || is_usual_patch
    }
}

impl std::fmt::Display for Jars {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", if self.is_zookeeper { "ZooKeeper" } else { "Kafka" }, self.version)?;
        self.directories.first().map_or(Ok(()), |directory| write!(f, " in {}", directory.display()))
    }
}

/// The Java for the next start. `in_place` is the suitable one that the planned directory has now, and `search` returns
/// the one that a new supervisor would choose.
pub fn choose_java(
    planned: &Java,
    in_place: Option<Java>,
    search: impl FnOnce() -> Result<Java, String>,
) -> Result<Java, Gone> {
    match in_place {
        Some(in_place) if in_place.major == planned.major => Ok(in_place),
        Some(in_place) => Ok(search().unwrap_or(in_place)),
        None => search().map_err(|reason| Gone::Java { planned: planned.home.clone(), reason }),
    }
}

/// The jars for the next start of the JVM with `role`. `versions_in` returns the versions that their directories have
/// now, and `search` returns the jars that a new supervisor would choose.
pub fn choose_jars(
    install: &KafkaInstall,
    role: Role,
    versions_in: impl FnOnce(&Jars) -> Vec<String>,
    search: impl FnOnce() -> Result<KafkaInstall, String>,
) -> Result<KafkaInstall, Gone> {
    let planned = Jars::of(install, role);
    let versions = versions_in(&planned);
    if versions.contains(&planned.version) {
        // Java takes each class from the jar that it happens to list first, so the other release might get the data.
        let others = Vec::from_iter(versions.into_iter().filter(|version| !planned.is_of_line(version)));
        return if others.is_empty() { Ok(install.clone()) } else { Err(Gone::Mixed { planned, others }) };
    }
    match search() {
        // The protocol is a fact of the cluster, which `inter_broker` renews.
        Ok(found) if planned.may_become(&Jars::of(&found, role)) => {
            Ok(KafkaInstall { protocol: install.protocol.clone(), ..found })
        }
        Ok(found) => Err(Gone::Release { planned, found: Jars::of(&found, role) }),
        Err(reason) => Err(Gone::Jars { planned, reason }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn java(home: &str, major: u32) -> Java {
        Java { home: home.into(), version: major.to_string(), major, found: String::new() }
    }

    fn install(directory: &str, kafka: &str, zookeeper: &str) -> KafkaInstall {
        let (kafka, zookeeper) = (Some(kafka.to_owned()), Some(zookeeper.to_owned()));
        KafkaInstall { kafka, zookeeper, jars: vec![directory.into()], ..KafkaInstall::default() }
    }

    #[test]
    fn another_java_is_used_only_if_the_planned_one_is_gone() {
        let planned = java("/old", 11);
        for (found, in_place, expected) in [
            (Some(java("/new", 11)), Some(planned.clone()), Some("/old")),
            (Some(java("/new", 17)), Some(planned.clone()), Some("/old")),
            (Some(java("/new", 17)), None, Some("/new")),
            (Some(java("/new", 17)), Some(java("/old", 21)), Some("/new")),
            (None, Some(java("/old", 21)), Some("/old")),
            (None, None, None),
        ] {
            let chosen = choose_java(&planned, in_place.clone(), || found.clone().ok_or_else(String::new));
            assert_eq!(chosen.ok().map(|it| it.home), expected.map(PathBuf::from), "{found:?} {in_place:?}");
        }
    }

    #[test]
    fn a_restart_changes_the_directory_of_the_jars_but_not_their_release() {
        let planned = install("/old", "2.6.0", "3.5.8");
        for (role, found, has_planned, expected) in [
            (Role::Kafka, Some(install("/new", "2.6.0", "3.5.9")), false, Some("/new")),
            (Role::Kafka, Some(install("/new", "2.6.0", "3.5.9")), true, Some("/old")),
            (Role::Kafka, Some(install("/new", "2.8.2", "3.5.8")), true, Some("/old")),
            (Role::Kafka, Some(install("/new", "2.8.2", "3.5.8")), false, None),
            (Role::Kafka, Some(install("/new", "2.6.3", "3.5.8")), false, None),
            (Role::Kafka, Some(install("/old", "2.6.3", "3.5.8")), false, Some("/old")),
            (Role::Kafka, Some(install("/old", "2.8.2", "3.5.8")), false, None),
            (Role::Kafka, None, true, Some("/old")),
            (Role::Kafka, None, false, None),
            (Role::ZooKeeper, Some(install("/new", "2.8.2", "3.5.9")), false, Some("/new")),
            (Role::ZooKeeper, Some(install("/new", "3.9.1", "3.8.4")), false, None),
        ] {
            let versions_in = |jars: &Jars| Vec::from_iter(has_planned.then(|| jars.version.clone()));
            let chosen = choose_jars(&planned, role, versions_in, || found.clone().ok_or_else(String::new));
            let expected = expected.map(|directory| vec![PathBuf::from(directory)]);
            assert_eq!(chosen.ok().map(|it| it.jars), expected, "{role} {found:?} {has_planned}");
        }
    }

    #[test]
    fn a_member_in_a_migration_is_judged_by_the_bridge_release() {
        let bridged = |bridge| KafkaInstall {
            bridge: Some(Box::new(install("/bridge", bridge, "3.8.4"))),
            ..install("/old", "2.6.0", "3.5.8")
        };
        let chosen = |role| choose_jars(&bridged("3.9.1"), role, |_| Vec::new(), || Ok(bridged("4.0.0"))).is_ok();
        assert_eq!([chosen(Role::Kafka), chosen(Role::Controller)], [true, false]);
    }

    #[test]
    fn only_a_jar_of_another_line_beside_the_planned_one_holds_a_start() {
        for (version, beside, is_held) in [
            ("3.9.1", "4.4.0", true),
            ("3.9.1", "3.8.1", true),
            ("3.9.1", "3.9.2", false),
            ("3.9.1", "3.9.1-patched", false),
            ("7.6.0-ccs", "7.6.1-ccs", false),
            ("7.6.0-ccs", "7.9.1-ccs", true),
        ] {
            let planned = install("/old", version, "3.8.4");
            let versions_in = |_: &Jars| vec![version.to_owned(), beside.to_owned()];
            let chosen = choose_jars(&planned, Role::Kafka, versions_in, || Err(String::new()));
            let mixed = Gone::Mixed { planned: Jars::of(&planned, Role::Kafka), others: vec![beside.to_owned()] };
            assert_eq!(chosen.err(), is_held.then_some(mixed), "{version} {beside}");
        }
    }
}
