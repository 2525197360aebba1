//! Class data archives that all tests share: one for each Java and release that many JVMs run. With an archive a broker
//! starts in half the CPU time. To create one costs as much as four starts save.
//!
//! The first test that needs an archive starts a single node, and creates the archive from the classes of its broker.
//! ZooKeeper and controllers use the same one. It stays in `target/tmp` for later runs.

use std::fs::{self, File};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use kafka_node::config::Config;
use kafka_node::jvm::archive::Archive;
use kafka_node::machine::host::{HostRoot, facts, facts_of_release, releases};
use kafka_node::model::{MigrationPhase, Release, Role};
use kafka_node::plan::{self, Plan};
use nix::fcntl::{Flock, FlockArg};

use super::bed::Bed;
use super::{JAVA_11, JAVA_17, START, ready, stop_all_cleanly};
use crate::budget;
use crate::server_jvm::provided;

const CLUSTER: &str = "MkU3OEVBNTcwNTJENDM2Qg";
const KAFKA_2: &str = "KAFKA_NODE_TEST_KAFKA_HOME";

/// The variables of the Java and the release, and the network of the single node.
const SHARED: [Shared; 4] = [
    Shared { java: JAVA_11, release: KAFKA_2, net: "127.0.201" },
    Shared { java: JAVA_17, release: KAFKA_2, net: "127.0.202" },
    Shared { java: JAVA_17, release: "KAFKA_NODE_TEST_KAFKA_3_HOME", net: "127.0.203" },
    Shared { java: JAVA_17, release: "KAFKA_NODE_TEST_KAFKA_4_HOME", net: "127.0.204" },
];

/// The option for a JVM that a test starts itself, with the Java and the release that these variables name.
pub fn option(java: &str, release: &str) -> Option<String> {
    find(java, release).map(|shared| as_option(&shared.made()))
}

/// As [`option`] if the archive exists, for a JVM that would gain less than it costs.
pub fn option_if_made(java: &str, release: &str) -> Option<String> {
    find(java, release).map(Shared::path).filter(|path| path.is_file()).map(|path| as_option(&path))
}

/// Links the shared archives into `cache_dir`, under the names that the supervisor would give its own. With `upgrades`
/// also those for the releases beside `[kafka] home`.
pub fn link(config: &Config, upgrades: bool) {
    let root = HostRoot::machine();
    let mut plans = Vec::from_iter(facts(config, &root).map(|facts| plan::make(config.clone(), facts)));
    // The names do not depend on the id of the cluster.
    let migrated = config.origin.in_phase(Some((MigrationPhase::Done, CLUSTER.to_owned()))).config();
    let migrated = migrated.ok().and_then(|config| config.after_migration());
    for kafka in releases(config).into_iter().filter(|_| upgrades) {
        for next in [config.clone()].into_iter().chain(migrated.clone()) {
            let facts = facts_of_release(&next, &root, Some(Release { kafka: kafka.clone(), ..Release::default() }));
            plans.extend(facts.map(|facts| plan::make(next, facts)));
        }
    }
    plans.iter().for_each(link_for);
}

fn link_for(plan: &Plan) {
    for service in &plan.services {
        let fits = |shared: &&Shared| {
            let class_path = format!("{}/libs/*", provided(shared.release));
            service.program.starts_with(provided(shared.java)) && service.args.iter().any(|it| it.text == class_path)
        };
        let missing = Archive::of(plan, service).filter(|archive| !archive.file.exists());
        if let Some((shared, Archive { file, .. })) = SHARED.iter().find(fits).zip(missing) {
            fs::create_dir_all(file.parent().expect("a directory")).expect("a directory for archives");
            symlink(shared.made(), file).expect("a link to the archive");
        }
    }
}

fn find(java: &str, release: &str) -> Option<&'static Shared> {
    SHARED.iter().find(|shared| (shared.java, shared.release) == (java, release))
}

fn as_option(path: &Path) -> String {
    format!("-XX:SharedArchiveFile={}", path.display())
}

struct Shared {
    java: &'static str,
    release: &'static str,
    net: &'static str,
}

impl Shared {
    /// Java ignores an archive if it or a jar has changed since. The name changes then too.
    fn path(&self) -> PathBuf {
        let jars = fs::read_dir(format!("{}/libs", provided(self.release))).expect("the jars");
        let modules = Path::new(&provided(self.java)).join("lib/modules");
        let mut hasher = DefaultHasher::new();
        for path in jars.map(|jar| jar.expect("a jar").path()).chain([modules]) {
            (fs::metadata(&path).and_then(|it| it.modified()).expect("its time"), path).hash(&mut hasher);
        }
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("classes-{:016x}.jsa", hasher.finish()))
    }

    /// Creates the archive if it is missing, or waits for the test that creates it.
    fn made(&self) -> PathBuf {
        let path = self.path();
        if !path.is_file() {
            budget::waiting(|| {
                fs::create_dir_all(env!("CARGO_TARGET_TMPDIR")).expect("a directory for archives");
                let lock = File::create(path.with_extension("lock")).expect("a file to lock");
                let _lock = Flock::lock(lock, FlockArg::LockExclusive).expect("the lock");
                if !path.is_file() {
                    self.make(&path);
                }
            });
        }
        path
    }

    fn make(&self, path: &Path) {
        let mut bed = Bed::new(self.net, 1, self.java, "").with_own_archives();
        if self.release != KAFKA_2 {
            let text = format!(
                "cluster.id = '{CLUSTER}'\ncontroller.combined = true\nkafka = {{ home = '{}', heap = '384m' }}",
                provided(self.release)
            );
            let drop_ins = bed.config().with_file_name("conf.d");
            fs::create_dir(&drop_ins).and_then(|()| fs::write(drop_ins.join("kraft.toml"), text)).expect("a drop-in");
        }
        bed.start(1);
        bed.until(1, "ready", START, ready);
        // This loads the classes for topics and records.
        bed.until_printed(1, "verify", "checks passed");
        stop_all_cleanly(&mut bed, &[1]);
        let config = bed.load(1).expect("a valid configuration");
        let facts = facts(&config, &HostRoot::machine()).expect("a release and a Java");
        let plan = plan::make(config, facts);
        let broker = plan.service(Role::Kafka).expect("a broker");
        let archive = Archive::of(&plan, broker).expect("a Java with archives");
        // Unlike `kafka-node warm` with a normal priority, because tests wait for it.
        archive.create(broker, 0, || false).expect("an archive");
        let copy = path.with_extension("new");
        let _ = fs::remove_file(&copy); // it is read-only, if a run was interrupted here
        fs::copy(&archive.file, &copy).and_then(|_| fs::rename(&copy, path)).expect("a shared archive");
    }
}
