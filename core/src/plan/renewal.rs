//! Decides with which Java and which jars a JVM starts, if the machine has changed since its plan was made. A start
//! script looks at the machine for each start, and so does `jvm::renewal`, which brings the facts.
//!
//! What is installed now is used if it is the same release. Otherwise the planned one is used while it exists. After
//! that, another Java is used, but not another Kafka: a crash must not become an upgrade.

use std::path::PathBuf;

use thiserror::Error;

use crate::model::{Role, Version};

use super::{HostFacts, Java, KafkaInstall};

/// What a look at the machine has found. Each error is a sentence with its remedy.
#[derive(Clone, Debug)]
pub struct Installed {
    /// The Java that a new supervisor would choose.
    pub java: Result<Java, String>,
    /// The Java that is in the planned directory now, if it is suitable.
    pub planned_java: Option<Java>,
    /// The jars that a new supervisor would choose.
    pub kafka: Result<KafkaInstall, String>,
    /// The planned directories of this JVM still have the planned release.
    pub has_planned_jars: bool,
}

/// Why a JVM cannot start any more.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Gone {
    #[error("the Java in {} is gone; {reason}", .planned.display())]
    Java { planned: PathBuf, reason: String },
    #[error("{planned} is gone; {reason}")]
    Jars { planned: Jars, reason: String },
    #[error("{planned} is gone, and {found} is another release")]
    Release { planned: Jars, found: Jars },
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
        let bridge = install.bridge.as_deref().filter(|_| role != Role::Kafka);
        let install = bridge.unwrap_or(install);
        let (version, directories) = match role {
            Role::ZooKeeper if install.zookeeper_jars.is_empty() => (&install.zookeeper, &install.jars),
            Role::ZooKeeper => (&install.zookeeper, &install.zookeeper_jars),
            Role::Controller | Role::Kafka => (&install.kafka, &install.jars),
        };
        let version = version.clone().unwrap_or_default();
        Jars { is_zookeeper: role == Role::ZooKeeper, version, directories: directories.clone() }
    }

    /// Whether a JVM may change to `found` without an operator's word. The patches of a line read the same data.
    fn may_become(&self, found: &Jars) -> bool {
        let is_patch = Version::of(&self.version).line() == Version::of(&found.version).line();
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

/// The Java and the jars for the next start of the JVM with `role`.
pub fn choose(planned: &HostFacts, role: Role, installed: Installed) -> Result<(Java, KafkaInstall), Gone> {
    let Installed { java, planned_java, kafka, has_planned_jars } = installed;
    let kafka = choose_jars(&planned.kafka, role, kafka, has_planned_jars)?;
    Ok((choose_java(&planned.java, java, planned_java)?, kafka))
}

fn choose_java(planned: &Java, found: Result<Java, String>, in_place: Option<Java>) -> Result<Java, Gone> {
    match (found, in_place) {
        // A Java that was installed for another program may refuse the operator's options.
        (Ok(found), Some(in_place)) if found.major != planned.major && in_place.major == planned.major => Ok(in_place),
        (Ok(found), _) => Ok(found),
        (Err(_), Some(in_place)) => Ok(in_place),
        (Err(reason), None) => Err(Gone::Java { planned: planned.home.clone(), reason }),
    }
}

fn choose_jars(
    install: &KafkaInstall,
    role: Role,
    found: Result<KafkaInstall, String>,
    has_planned: bool,
) -> Result<KafkaInstall, Gone> {
    let planned = Jars::of(install, role);
    match found {
        // The protocol is a fact of the cluster, which `inter_broker` renews.
        Ok(found) if planned.may_become(&Jars::of(&found, role)) => {
            Ok(KafkaInstall { protocol: install.protocol.clone(), ..found })
        }
        Ok(_) | Err(_) if has_planned => Ok(install.clone()),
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
    fn another_feature_release_of_java_is_used_only_if_the_planned_one_is_gone() {
        let planned = java("/old", 11);
        for (found, in_place, expected) in [
            (Some(java("/new", 11)), Some(planned.clone()), Some("/new")),
            (Some(java("/new", 17)), Some(planned.clone()), Some("/old")),
            (Some(java("/new", 17)), None, Some("/new")),
            (Some(java("/new", 17)), Some(java("/old", 21)), Some("/new")),
            (None, Some(planned.clone()), Some("/old")),
            (None, None, None),
        ] {
            let chosen = choose_java(&planned, found.clone().ok_or_else(String::new), in_place.clone());
            assert_eq!(chosen.ok().map(|it| it.home), expected.map(PathBuf::from), "{found:?} {in_place:?}");
        }
    }

    #[test]
    fn a_restart_changes_the_directory_of_the_jars_but_not_their_release() {
        let planned = install("/old", "2.6.0", "3.5.8");
        for (role, found, has_planned, expected) in [
            (Role::Kafka, Some(install("/new", "2.6.0", "3.5.9")), true, Some("/new")),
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
            let chosen = choose_jars(&planned, role, found.clone().ok_or_else(String::new), has_planned);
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
        let chosen = |role| choose_jars(&bridged("3.9.1"), role, Ok(bridged("4.0.0")), false).is_ok();
        assert_eq!([chosen(Role::Kafka), chosen(Role::Controller)], [true, false]);
    }
}
