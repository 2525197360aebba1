//! `kafka-node init`: writes the configuration, the key and the certificates of a new cluster, and prints the next commands.
//!
//! Effects: through `setup`, writes those files; through `machine`, looks for Java; the terminal.

use std::path::{Path, PathBuf};

use crate::cert::bundles::OF_HOLDERS;
use crate::cert::command::Cluster;
use crate::config::{self, KRAFT_RELEASE, NewCluster, NewNode, Source, ZOOKEEPER_RELEASE};
use crate::machine::host::HostRoot;
use crate::machine::java;
use crate::machine::programs::quoted;
use crate::model::Role;
use crate::plan::java_flags::advised_release;
use crate::security::cluster_key;
use crate::security::holders::{AUTHORITY, beside, holders};
use crate::setup::{Written, random_id, write_new_cluster};

use super::common::fail;
use super::copy_command::copy_command;
use super::{DEFAULT_CONFIG, Exit, print};

const COMBINED_CAUTION: &str = "\
Broker and controller share one JVM, so a broker that crashes or runs out of heap takes a controller with it.
Apache Kafka advises against that for critical clusters. For those, set combined = false in the file before the
first start, as init --separate does. It cannot be changed later.";

const PLAINTEXT_CAUTION: &str =
    "The cluster has no TLS and no logins: any host that reaches port 9092 can read and change all records.";

const REPORT_OFFER: &str = "\
kafka-node acts automatically: it restarts a hung JVM, for example. To let it only report such actions at first,
add a table [actions] with default = \"report\" to the file, as init --report-only does.";

/// Arguments of `kafka-node init`.
#[derive(Clone, Debug, clap::Args)]
pub(super) struct InitArgs {
    /// All machines, each as a host name that resolves on every node, an IP address, or NAME=ADDRESS
    #[arg(value_name = "HOST", required = true)]
    hosts: Vec<String>,
    /// Use ZooKeeper in place of KRaft, for Kafka 2.6 to 3.9
    #[arg(long)]
    zookeeper: bool,
    /// Without TLS, logins and ACLs: any host that reaches Kafka can read and change all records
    #[arg(long)]
    plaintext: bool,
    /// With TLS, logins and ACLs; the default
    #[arg(long, conflicts_with = "plaintext")]
    secured: bool,
    /// Give each controller a JVM of its own, as advised for critical clusters
    #[arg(long, conflicts_with = "zookeeper")]
    separate: bool,
    /// Let most automatic actions only report what they would do
    #[arg(long)]
    report_only: bool,
}

pub(super) fn init(source: &Source, args: &InitArgs) -> Exit {
    let path = std::path::absolute(&source.path).unwrap_or_else(|_| source.path.clone());
    match write(source, &path, args) {
        Ok(text) => {
            print(&text);
            Exit::Yes
        }
        Err(error) => fail(Exit::No, &format!("error: {error}")),
    }
}

/// Returns what the command prints.
fn write(source: &Source, path: &Path, args: &InitArgs) -> Result<String, String> {
    let id = (!args.zookeeper).then(random_id).transpose()?;
    let cluster = NewCluster {
        hosts: &args.hosts,
        id: id.as_deref(),
        secured: !args.plaintext,
        separate: args.separate,
        report_only: args.report_only,
    };
    let nodes = cluster.nodes()?;
    let written = write_new_cluster(path, &cluster)?;
    let holders = if cluster.secured { share_authority(source)? } else { Vec::new() };
    Ok(format!("{}\n{}", files(path, &cluster, &written), next(source, path, &cluster, &nodes, &holders, args)))
}

/// Returns the nodes that get the CA: none, unless this machine is a node.
fn share_authority(source: &Source) -> Result<Vec<String>, String> {
    let cluster = Cluster::load(source, None).map_err(|error| error.to_string())?;
    let mut directory = cluster.shared_directory();
    if directory.sharing.is_none() {
        return Ok(Vec::new());
    }
    let shared = Cluster::change(&mut directory, |it| it.create(None, &[]));
    shared.map_err(|error| format!("{error}; then run kafka-node cert create"))?;
    Ok(holders(directory.nodes).iter().map(|node| node.name.to_string()).collect())
}

fn files(path: &Path, cluster: &NewCluster<'_>, written: &Written) -> String {
    let copy = written.copy.as_ref().map(|copy| format!("; the former file, which set nothing, is {}", copy.display()));
    let mut lines = vec![format!("wrote {}{}", path.display(), copy.unwrap_or_default())];
    let verb = if written.had_key { "kept the existing" } else { "wrote" };
    lines.push(format!("{verb} {}", cluster_key::file(path).display()));
    if cluster.secured {
        let certs = beside(path);
        let verb = if written.had_certificates { "completed the existing" } else { "wrote" };
        lines.push(format!(
            "{verb} {}: the CA, and a bundle with a certificate and passwords for each node",
            certs.display()
        ));
        lines.push(format!(
            "\nKeep {} secret, and back it up: new nodes and users need it.",
            certs.join(AUTHORITY).display()
        ));
    } else {
        lines.push(format!("\n{PLAINTEXT_CAUTION}"));
    }
    lines.join("\n")
}

fn next(
    source: &Source,
    path: &Path,
    cluster: &NewCluster<'_>,
    nodes: &[NewNode],
    holders: &[String],
    args: &InitArgs,
) -> String {
    let own_names = if source.node.is_some() { source.node.as_slice() } else { &source.host_names };
    let here = config::load(source).ok().map(|config| config.this_node().name.to_string());
    let (file, is_in_place) = (quoted(&path.to_string_lossy()), path == Path::new(DEFAULT_CONFIG));
    let mut lines = Vec::new();
    if let Some(name) = own_names.first()
        && here.is_none()
    {
        lines.push(format!("this machine, {name}, is not among the nodes; if it should be, correct its name there"));
    }
    if cluster.is_combined() {
        lines.push(format!("\n{COMBINED_CAUTION}"));
    }
    if !cluster.report_only {
        lines.push(format!("\n{REPORT_OFFER}"));
    }
    if !holders.is_empty() {
        lines.push(format!(
            "\n{} get the CA, so that the cluster can lose any machine. Only root can read it there.",
            holders.join(", ")
        ));
    }
    let mut heading = Some("\nCopy the files to the nodes; do not run init there:".to_owned());
    for node in nodes.iter().filter(|node| !(is_in_place && here.as_ref() == Some(&node.name))) {
        lines.extend(heading.take());
        let mut more = vec![cluster_key::file(path)];
        more.extend(cluster.secured.then(|| beside(path).join(&node.name)));
        if holders.contains(&node.name) {
            more.extend(OF_HOLDERS.map(|name| beside(path).join(name)));
        }
        let more = Vec::from_iter(more.iter().map(PathBuf::as_path));
        lines.push(format!("  {}", copy_command(path, &node.address, &more)));
    }
    let (quorum, latest) =
        if args.zookeeper { (Role::ZooKeeper, ZOOKEEPER_RELEASE) } else { (Role::Controller, KRAFT_RELEASE) };
    let release = match java::newest(&HostRoot::machine()).and_then(|java| Some((java, advised_release(java, quorum)?)))
    {
        Some((java, release)) if release != latest => {
            lines.push(format!(
                "\nThis machine has Java {java}, which runs Kafka {release}. Kafka {latest} needs Java 17 or later."
            ));
            release
        }
        Some(_) => latest,
        None => {
            lines
                .push("\nThis machine has no Java that runs Kafka. Install Java 17 or later on every node.".to_owned());
            latest
        }
    };
    lines.push(format!(
        "\nOn every node, as root:\n  kafka-node setup --kafka {release}\n  systemctl enable --now kafka-node\n\n\
         On one node, when all are ready:\n  kafka-node verify"
    ));
    if cluster.secured {
        let option = if is_in_place { String::new() } else { format!(" --config {file}") };
        lines.push(format!(
            "\nOn this machine, for each application:\n  kafka-node{option} cert client USER --topic TOPIC --group GROUP"
        ));
    }
    lines.join("\n")
}
