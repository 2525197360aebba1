//! `kafka-node cert`. It needs only the configuration files, and this machine need not be a node.
//!
//! Effects: the clock, stdout; files, through `security::bundles`; TLS handshakes with the nodes.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, value_parser};
use tokio_rustls::rustls::pki_types::{ServerName, UnixTime};

use crate::cluster::watch::certificates::served_by_nodes;
use crate::config::{self, Config, Node, Source};
use crate::jvm::running_roles;
use crate::security::bundles::{self, CertError, Changes, Directory, FILES, Passwords, Summary, summaries};
use crate::security::file::is_missing;
use crate::setup::quoted;

use super::Exit;
use super::cert_client::{self, ClientArgs};
use super::common::{fail, print, table};

/// Arguments of `kafka-node cert`.
#[derive(Clone, Debug, Args)]
pub(super) struct CertArgs {
    #[command(subcommand)]
    command: Option<CertCommand>,
    /// Directory of the CA and the bundles [default: certs, next to the configuration file]
    #[arg(long, global = true, value_name = "DIR")]
    dir: Option<PathBuf>,
}

#[derive(Clone, Debug, Subcommand)]
enum CertCommand {
    /// Create the CA, a bundle for each node, and the files for clients
    ///
    /// Keeps existing certificates, and undoes edits of the logins. Run it again for a new node.
    Create(Contents),
    /// Replace the keys and certificates of nodes
    ///
    /// Passwords and names stay. A node needs a restart only if it has got a new name. If the CA has less than two
    /// years left, or fewer than --days, it is renewed too, with the same key.
    Renew {
        /// Nodes to renew [default: all]
        #[arg(value_name = "NODE")]
        names: Vec<String>,
        #[command(flatten)]
        contents: Contents,
    },
    /// Create or renew a bundle with a certificate from another CA
    ///
    /// Use it in place of cert create, once for each node, with the same directory.
    Import {
        /// Node whose address and advertised hosts the certificate names
        #[arg(value_name = "NODE")]
        name: String,
        /// PEM file with the certificate, and any intermediate ones
        #[arg(long, value_name = "FILE")]
        cert: PathBuf,
        /// PEM file with the private key, not encrypted
        #[arg(long, value_name = "FILE")]
        key: PathBuf,
        /// PEM file with the root certificate of the CA
        #[arg(long, value_name = "FILE")]
        ca: PathBuf,
    },
    /// Add a CA to all trust stores, before existing nodes change to it
    Trust {
        /// PEM file with the root certificate of the CA
        file: PathBuf,
    },
    /// Make new passwords for the administrator and the nodes
    ///
    /// After the bundles are copied, kafka-node apply brings them in, while the clients keep working.
    Passwords {
        /// Only that of the administrator, which takes one rolling restart instead of three
        #[arg(long, conflicts_with = "zookeeper")]
        admin: bool,
        /// Also ZooKeeper's; the cluster must be stopped until all nodes have their bundles
        #[arg(long)]
        zookeeper: bool,
    },
    /// Make a new CA beside the present one, also if that is lost
    ///
    /// It signs all later certificates. Once the nodes and the clients trust it, run cert renew, then cert withdraw.
    NewAuthority,
    /// Remove from all trust stores the CAs that no node needs any more
    Withdraw,
    /// Create the user and the ACLs of an application, and write its settings
    ///
    /// The files for Java and librdkafka contain the password and the CA. Run it again to add rights, or to get files with
    /// a new CA; the password stays. What it cannot send to Kafka, such as a user of Kafka 2.6, it prints as a command.
    Client(ClientArgs),
    /// Show when the certificates on this machine expire; the default
    Show {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
}

#[derive(Clone, Debug, Args)]
struct Contents {
    /// Days for which a node's certificate is valid [default: as long as the CA]
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=3600))]
    days: Option<u32>,
    /// Further host for clients; repeatable
    #[arg(long = "name", value_name = "HOST", value_parser = host)]
    hosts: Vec<String>,
}

fn host(text: &str) -> Result<String, &'static str> {
    let name = ServerName::try_from(text.trim_matches(['[', ']', '.']));
    name.map(|it| it.to_str().to_ascii_lowercase()).or(Err("expected one host name or IP address, without a port"))
}

pub(super) fn cert(source: &Source, args: &CertArgs) -> Exit {
    let configs = match config::load_each_node(source) {
        Ok(configs) => configs,
        Err(errors) => return fail(Exit::BadConfig, &errors.to_string()),
    };
    let nodes: Vec<Node> = configs.iter().map(|config| config.this_node().clone()).collect();
    let installed: Vec<PathBuf> = configs.iter().map(|config| config.security.bundle.clone()).collect();
    let path = args.dir.clone().unwrap_or_else(|| bundles::beside(&source.path));
    let path = std::path::absolute(&path).unwrap_or(path);
    let (now, changes) = (UnixTime::now(), Changes::default());
    let mut directory =
        Directory { path: &path, nodes: &nodes, installed: &installed, served: Vec::new(), now, changes };
    let find = |name: &String| {
        let node = nodes.iter().find(|node| node.name.as_str().eq_ignore_ascii_case(name));
        node.ok_or_else(|| CertError::Refused(format!("the configuration has no [[node]] with the name {name:?}")))
    };
    let own = config::load(source).ok();
    let this = own.as_ref().map(Config::this_node);
    let result = match args.command.as_ref().unwrap_or(&CertCommand::Show { json: false }) {
        CertCommand::Show { json } => return show(&directory, this, args.dir.is_none(), *json),
        CertCommand::Create(contents) => directory.create(contents.days, &contents.hosts),
        CertCommand::Renew { names, contents } => {
            if directory.lacks_key_store() {
                directory.served = served_by_nodes(&configs);
            }
            let named: Result<Vec<&Node>, _> = names.iter().map(find).collect();
            let chosen = if names.is_empty() { Ok(nodes.iter().collect()) } else { named };
            chosen.and_then(|chosen| directory.renew(&chosen, contents.days, &contents.hosts))
        }
        CertCommand::Import { name, cert, key, ca } => find(name).and_then(|it| directory.import(it, cert, key, ca)),
        CertCommand::Trust { file } => directory.trust(file),
        CertCommand::Passwords { admin, zookeeper } => {
            passwords(&mut directory, &configs, own.as_ref(), *admin, *zookeeper)
        }
        CertCommand::NewAuthority => directory.new_authority(),
        CertCommand::Withdraw => {
            directory.served = served_by_nodes(&configs);
            directory.withdraw()
        }
        CertCommand::Client(args) => return cert_client::client(source, &mut directory, &configs, args),
    };
    if result.is_ok() || !directory.changes.written.is_empty() {
        print(&report(&directory, this));
    }
    result.map_or_else(|error| fail(Exit::No, &format!("error: {error}")), |()| Exit::Yes)
}

fn passwords(
    directory: &mut Directory<'_>,
    configs: &[Config],
    own: Option<&Config>,
    only_admin: bool,
    with_zookeeper: bool,
) -> Result<(), CertError> {
    let has_zookeeper = configs.iter().any(|config| config.security.covers_zookeeper);
    // This machine's bundle may be in the directory, and ZooKeeper would read it at its next start.
    if with_zookeeper && has_zookeeper && own.is_some_and(|own| !running_roles(&own.paths.state_dir).is_empty()) {
        let text =
            "ZooKeeper's passwords can change only while all nodes are down: kafka-node stop --cluster --because TEXT";
        return Err(CertError::Refused(text.to_owned()));
    }
    let (which, next) = match (only_admin, has_zookeeper, with_zookeeper) {
        (true, ..) => (Passwords::Administrator, "Then run kafka-node apply."),
        (false, false, _) => (Passwords::All, "Then run kafka-node apply."),
        (false, true, true) => (Passwords::All, "Then start all nodes, and run kafka-node apply."),
        (false, true, false) => (
            Passwords::Kafka,
            "Then run kafka-node apply.\nZooKeeper's passwords are unchanged, because they need a stop of the cluster. If a \
             bundle has leaked, it still lets any host that reaches ZooKeeper add a super user: add --zookeeper.",
        ),
    };
    directory.change_passwords(which)?;
    directory
        .changes
        .notes
        .push(format!("{next}\nAfterwards list the users and ACLs, in case an intruder has added one.\nA machine that is new before that change is done needs the file kafka.login from the state_dir of another node."));
    Ok(())
}

fn report(Directory { path, nodes, installed, changes, .. }: &Directory<'_>, this: Option<&Node>) -> String {
    let written_in = |folder: &Path| changes.written.iter().filter(|(it, _)| it.parent() == Some(folder)).count();
    let line = |(file, replaced): &(PathBuf, bool)| {
        let whole = file.parent().filter(|folder| written_in(folder) == FILES.len());
        format!("{} {}", if *replaced { "replaced" } else { "created" }, whole.unwrap_or(file).display())
    };
    let mut lines: Vec<String> = changes.written.iter().map(line).collect();
    lines.dedup();
    if lines.is_empty() {
        lines.push(format!("nothing was changed in {}", path.display()));
    }
    let mut heading = Some(
        "\nCopy each bundle to its node. After the first copy, kafka-node setup or apply gives it to the service:",
    );
    for (node, target) in nodes.iter().zip(*installed) {
        let (bundle, host) = (path.join(node.name.as_str()), &node.address);
        if written_in(&bundle) > 0 {
            // scp keeps the owner and the mode of a file that exists.
            let [from, to] = [&bundle, target].map(|it| quoted(&it.to_string_lossy()));
            let bare = host.trim_matches(['[', ']']);
            lines.extend(heading.take().map(str::to_owned));
            lines.push(match bundle == *target && this.is_some_and(|this| this.name == node.name) {
                true => format!("  # {} is this machine, and has its bundle", node.name),
                false => format!("  ssh root@{bare} mkdir -p {} && scp {from}/* root@{host}:{to}/", quoted(&to)),
            });
        }
    }
    [lines.join("\n"), changes.notes.join("\n")].join("\n\n").trim_end().to_owned()
}

/// With `prefers_installed`, the bundle with which a node runs comes before the one in the directory.
fn show(directory: &Directory<'_>, this: Option<&Node>, prefers_installed: bool, json: bool) -> Exit {
    let (mut all, mut exit) = (Vec::<Summary>::new(), Exit::Yes);
    for (node, installed) in directory.nodes.iter().zip(directory.installed) {
        let is_shared = directory.installed.iter().filter(|it| *it == installed).count() > 1;
        let is_its_own = !is_shared || this.is_some_and(|this| this.name == node.name);
        let places = [
            (prefers_installed && is_its_own).then(|| installed.clone()),
            Some(directory.path.join(node.name.as_str())),
        ];
        let Some(bundle) = places.into_iter().flatten().find(|it| !is_missing(it)) else { continue };
        match summaries(&bundle, node, directory.now) {
            Ok(found) => all.extend(found),
            Err(error) => exit = fail(Exit::No, &format!("error: {error}")),
        }
    }
    if all.is_empty() {
        let path = directory.path.display();
        return fail(Exit::No, &format!("error: {path} has no readable bundle; kafka-node cert create makes them"));
    }
    let key = |it: &Summary| (it.expires.clone(), it.node.clone(), it.subject.clone());
    all.sort_by_key(|it| (key(it), it.problem.is_none()));
    all.dedup_by_key(|it| key(it));
    let row = |it: &Summary| {
        let names = if it.names.is_empty() { it.subject.clone() } else { it.names.join(", ") };
        let owner = it.node.as_deref().unwrap_or("(authority)").to_owned();
        vec![owner, it.expires.clone(), it.days_left.to_string(), names, it.problem.clone().unwrap_or_default()]
    };
    let head = ["NODE", "EXPIRES", "DAYS", "NAMES"].map(str::to_owned).to_vec();
    print(&match json {
        true => serde_json::json!({ "certificates": all }).to_string(),
        false => table(&[head].into_iter().chain(all.iter().map(row)).collect::<Vec<_>>(), ""),
    });
    if all.iter().any(|it| it.problem.is_some()) { Exit::No } else { exit }
}
