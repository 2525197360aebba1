//! Creates the contents of a bed: the root file system that all nodes share, made once by mmdebstrap; and kafka-node,
//! installed in every node as an operator would: the package, the configuration, `kafka-node setup` and
//! `systemctl enable --now`.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use nix::unistd::Uid;

use super::bed::{Bed, Kafka, MOST_NODES, NODES, Node, Settings, Suite};
use super::vm;
use crate::cargo;
use crate::cluster::{self, CLUSTER_ID};
use crate::fetch::{self, Program, RPMBUILD};
use crate::files;
use crate::package::{self, Family};
use crate::process;
use crate::task::{Task, name, seconds};

/// The maximum time of the installation in one node, mostly for unpacking Kafka; and of the start of the whole cluster.
const STEPS: Duration = Duration::from_secs(240);
const SERVE: Duration = Duration::from_secs(240);
/// The packages in the root file system, in addition to Debian's essential packages and Java.
const INCLUDE: &str = "systemd,systemd-sysv,dbus,udev,iproute2,iputils-ping,procps,netcat-openbsd,rpm,less,nftables,\
                           passwd,tar,gzip,curl,man-db,ufw,python3,python3-apt,kcat";
/// The programs that create a bed.
const PROGRAMS: [Program; 6] = [
    ("systemd-nspawn", "systemd-container", "systemd-container"),
    ("mmdebstrap", "mmdebstrap", "mmdebstrap"),
    ("mkfs.xfs", "xfsprogs", "xfsprogs"),
    ("nft", "nftables", "nftables"),
    ("ip", "iproute2", "iproute"),
    RPMBUILD,
];
/// Small heaps and no optimising compiler, because one machine runs three nodes and may compile at the same time; and a
/// short pause between nodes, so that tests need not wait long.
const HEAPS: &str = r#"
[kafka]
heap = "384m"
jvm_options = ["-XX:TieredStopAtLevel=1"]

[reboot]
settle = "5s"
"#;
/// The same for a ZooKeeper server or a controller that has its own JVM.
const MEMBER: &str = "heap = \"128m\"\njvm_options = [\"-XX:TieredStopAtLevel=1\"]\n";

/// Serves `/mnt/share/mirror` inside a node, as its only mirror. A node has no route to another server. The archives
/// are not Apache's, so the node gets their checksums.
const MIRROR: &str = r#"mkdir -p /etc/kafka-node/conf.d
echo 'kafka.mirrors = ["http://127.0.0.1:8000"]' >/etc/kafka-node/conf.d/mirror.toml
for sum in /mnt/share/mirror/*/*.sha512; do
    echo "kafka.sha512.'$(basename "${sum%/*}")' = '$(cut -c-128 "$sum")'"
done >>/etc/kafka-node/conf.d/mirror.toml
systemctl --quiet is-active mirror || systemd-run --unit mirror python3 -m http.server --bind 127.0.0.1 --directory /mnt/share/mirror 8000
curl --silent --retry 60 --retry-delay 1 --retry-connrefused http://127.0.0.1:8000/"#;

/// What to install.
#[derive(Debug, Args)]
pub struct Source {
    /// The .rpm or .deb to install (default: an .rpm with kafka-node built from this source tree)
    #[arg(long, alias = "rpm")]
    package: Option<PathBuf>,
    /// Build a .deb instead of an .rpm
    #[arg(long, conflicts_with = "package")]
    deb: bool,
    /// Copy only the binary, as cargo install does
    #[arg(long, conflicts_with_all = ["package", "deb"])]
    by_hand: bool,
    /// Install this kafka-node, such as a debug build, instead of building one
    #[arg(long, value_name = "PATH", conflicts_with = "package")]
    binary: Option<PathBuf>,
}

impl Source {
    /// The package to install: the given one, or a new one with kafka-node from this source tree. If the nodes have the
    /// glibc of this machine, a quick build is enough; otherwise it needs the long build of `cargo xtask rpm`. With
    /// `--by-hand`, the path of the binary.
    pub fn program(&self, task: &Task, suite: Suite) -> Result<PathBuf> {
        if let Some(given) = &self.package {
            return given.canonicalize().with_context(|| format!("find {}", given.display()));
        }
        let family = if self.deb { Family::Deb } else { Family::Rpm };
        let built = || cargo::given_or_built(task, self.binary.as_deref(), "fast");
        match suite {
            _ if self.by_hand => built(),
            _ if self.binary.is_some() => package(task, family, Some(cargo::stripped(task, &built()?)?), 1),
            Suite::Bookworm => package(task, family, Some(built()?), 1),
            Suite::Bullseye => package(task, family, None, 1),
        }
    }
}

/// Builds a package with this binary, or with a newly built one.
pub fn package(task: &Task, family: Family, binary: Option<PathBuf>, release: u32) -> Result<PathBuf> {
    let out = Some(task.cache.join("testbed/packages"));
    // A package with a newly built binary is compressed like a released one.
    let quick = binary.is_some();
    package::run(task, family, &package::Options { arch: None, binary, out, release, quick })
}

/// Checks that this machine can run a bed, and installs missing programs.
pub fn prepare(task: &Task) -> Result<()> {
    ensure!(Uid::effective().is_root(), "the test bed creates namespaces, mounts and cgroups: run it as root");
    fetch::programs(task, &PROGRAMS, "the test bed needs them")
}

/// The packages of a bed's root file system, except Java.
pub fn packages(settings: &Settings) -> String {
    if settings.vm { format!("{INCLUDE},{}", vm::INCLUDE) } else { INCLUDE.to_owned() }
}

/// Creates the root file system of a bed, unless it is in the cache.
pub fn root(bed: &Bed<'_>) -> Result<()> {
    let (task, suite, root) = (bed.task, bed.settings.root, bed.root());
    if root.is_dir() {
        return Ok(());
    }
    let what = format!("a root file system of Debian {}", name(&suite));
    task.print(format!("root: creating {what} with mmdebstrap (only once: 1 to 3 min, 520 MB)"));
    files::make_dir(task.cache.join("testbed/roots"))?;
    fetch::make(task, &what, &root, |work| {
        let java = match suite {
            Suite::Bookworm => "openjdk-17-jre-headless",
            Suite::Bullseye => "openjdk-11-jre-headless",
        };
        let mut command = Command::new("mmdebstrap");
        command.args(["--mode=root", "--variant=minbase", "--aptopt=Acquire::Check-Valid-Until \"false\""]);
        command.arg(format!("--include={},{java}", packages(&bed.settings)));
        let settings = process::output(Command::new("apt-config").arg("dump")).unwrap_or_default();
        for proxy in settings.lines().filter(|line| line.starts_with("Acquire::http") && line.contains("roxy ")) {
            command.arg(format!("--aptopt={}", proxy.trim_end_matches(';')));
        }
        // Translations and downloaded packages are useless here, because nothing else is ever installed into this root.
        command.args([
            "--dpkgopt=path-exclude=/usr/share/locale/*",
            "--customize-hook=rm -rf \"$1\"/var/cache/apt/archives/*.deb",
        ]);
        let tree = work.join("root");
        command.arg(name(&suite)).arg(&tree);
        process::run_logged(&mut command, &task.log("testbed-root")).map(|()| tree)
    })
}

/// The part of Kafka's tarball that kafka-node uses: `kafka_2.13-2.6.0/libs`.
pub fn tarball(task: &Task, kafka: Kafka) -> Result<PathBuf> {
    let release = name(&kafka);
    let name = format!("kafka_2.13-{release}");
    let place = task.cache.join("testbed").join(format!("{name}.tgz"));
    if !place.is_file() {
        let home = fetch::release(task, &release)?.kafka_home;
        fetch::make(task, "the tarball of Kafka", &place, |work| {
            let fresh = work.join("fresh.tgz");
            let mut tar = Command::new("tar");
            // The jars are already compressed, so a higher level would gain nothing.
            tar.args(["--create", "--use-compress-program=gzip -1", "--owner=root:0", "--group=root:0"]);
            tar.args(["--mode=u=rwX,go=rX", &format!("--transform=s,^[.],{name},"), "--file"]).arg(&fresh);
            process::run_logged(tar.arg("--directory").arg(home).arg("."), &task.log("tarball")).map(|()| fresh)
        })?;
    }
    Ok(place)
}

/// Copies everything that the nodes need to the directory that they see as `/mnt/share`.
pub fn share(bed: &Bed<'_>) -> Result<()> {
    // Remove the files of an earlier install. With two packages, the install script could not know which one to use.
    files::entries(bed.share())?.iter().filter(|path| path.is_file()).try_for_each(files::remove)?;
    share_file(bed, &tarball(bed.task, bed.settings.kafka)?)?;
    files::write(bed.share().join("kafka-node.toml"), configuration(bed)?)?;
    cluster::write_key(&bed.share())?;
    let with_old_unit = (1..=MOST_NODES).map(|number| bed.node(number)).filter(Node::has_old_unit);
    files::write(bed.share().join("old-unit"), with_old_unit.map(|node| format!("{node}\n")).collect::<String>())?;
    match bed.family() {
        Some(_) => share_file(bed, &bed.program).map(|_| ())?,
        None => files::copy(&bed.program, bed.share().join("kafka-node"))?,
    }
    share_file(bed, &bed.script("install.sh"))?;
    bed.nodes().filter(Node::is_vm).try_for_each(|node| node.copy_share())
}

/// Puts these releases into the shared directory, laid out like Apache's server.
pub fn share_mirror(bed: &Bed<'_>, releases: &[Kafka]) -> Result<()> {
    releases.iter().try_for_each(|release| {
        let (archive, directory) = (tarball(bed.task, *release)?, bed.share().join("mirror").join(name(release)));
        let copy = directory.join(archive.file_name().unwrap_or_default());
        files::make_dir(&directory)?;
        files::copy(&archive, &copy)?;
        files::write(copy.with_extension("tgz.sha512"), process::output(Command::new("sha512sum").arg(&copy))?)
    })
}

/// Lets a node download the releases of [`share_mirror`], until its next boot.
pub fn use_mirror(node: Node<'_>) -> Result<()> {
    node.command(&["sh", "-ec", MIRROR]).map(drop)
}

/// Copies one more file to the shared directory, and returns its path in the nodes.
pub fn share_file(bed: &Bed<'_>, file: &Path) -> Result<String> {
    let name = file.file_name().unwrap_or_default();
    files::copy(file, bed.share().join(name))?;
    Ok(format!("/mnt/share/{}", name.display()))
}

/// An open cluster with small heaps.
fn configuration(bed: &Bed<'_>) -> Result<String> {
    let quorum = if bed.settings.is_kraft() { "controller" } else { "zookeeper" };
    let member = if bed.settings.combined { "combined = true\n" } else { MEMBER };
    let dynamic = if bed.settings.dynamic { "quorum = \"dynamic\"\n" } else { "" };
    let is_that_of_init = bed.settings.kafka == Kafka::Four && bed.settings.combined && bed.settings.nodes >= NODES;
    let minimum = if is_that_of_init { "min.insync.replicas = 2\n" } else { "" };
    let [third_node, timeouts, levels] =
        if bed.settings.vm { [vm::NODE_SETTINGS, vm::PROPERTIES, vm::LOG_LEVELS] } else { [""; 3] };
    let header = if is_that_of_init || bed.settings.vm { "\n[kafka.properties]\n" } else { "" };
    let heaps = format!("\n[{quorum}]\n{member}{dynamic}{header}{minimum}{timeouts}{levels}{HEAPS}");
    // It follows the table of the last node.
    let third_node = if bed.settings.nodes == NODES { third_node } else { "" };
    let nodes = bed.nodes().map(|node| format!("\n[[node]]\nname = \"{node}\"\nid = {}\n", node.number));
    let id = if bed.settings.is_kraft() { format!("id = \"{CLUSTER_ID}\"\n") } else { String::new() };
    Ok(format!("[cluster]\nname = \"kafka\"\n{id}{}{third_node}{heaps}", nodes.collect::<String>()))
}

/// Installs and configures kafka-node in one node, but does not start it.
pub fn steps(node: Node<'_>) -> Result<()> {
    node.run_checked(STEPS, &["sh", "/mnt/share/install.sh"]).map(|_| ())
}

/// Enables and starts the unit. systemctl returns when the node is ready, which needs a quorum, so start all nodes at
/// about the same time.
pub fn enable(node: Node<'_>) -> Result<()> {
    // A new quorum waits for the emulated node too.
    let limit = node.bed.node(NODES).stretched(SERVE);
    node.run_checked(limit, &["systemctl", "enable", "--now", "kafka-node"]).map(|_| ())
}

/// Installs and starts kafka-node in all nodes in parallel. Returns the time of both steps as text.
pub fn all_nodes(bed: &Bed<'_>) -> Result<String> {
    share(bed)?;
    let begun = Instant::now();
    bed.on_all_nodes(steps)?;
    let steps = begun.elapsed();
    let begun = Instant::now();
    bed.on_all_nodes(enable)?;
    Ok(format!("steps {}, enable --now {}", seconds(steps), seconds(begun.elapsed())))
}
