//! `kafka-node cert`: its arguments, and what it prints. `crate::cert` does the work.
//!
//! Effects: stdout; files and the cluster, through `cert`.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, value_parser};
use tokio_rustls::rustls::pki_types::ServerName;

use crate::cert::bundles::{CertError, Directory, Summary};
use crate::cert::client::{Application, Failure, Request};
use crate::cert::command::{Cluster, Listing};
use crate::cert::copies;
use crate::config::Source;
use crate::config::security::{ADMIN_USER, NODE_USER};
use crate::model::without_brackets;
use crate::security::bundle::FILES;

use super::Exit;
use super::common::{block_on, fail, print, table};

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
    /// Keeps existing certificates, and undoes edits of the logins. Run it again for a new node. On a node, it also prints the
    /// commands that give the CA to the other quorum members.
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

/// Arguments of `kafka-node cert client`.
#[derive(Clone, Debug, Args)]
struct ClientArgs {
    /// Name with which the application logs in
    #[arg(value_name = "USER", value_parser = user)]
    name: String,
    /// Topic that it may create, write and read; repeatable
    #[arg(long = "topic", value_name = "TOPIC", value_parser = topic)]
    topics: Vec<String>,
    /// Consumer group that it may use; repeatable
    #[arg(long = "group", value_name = "GROUP", value_parser = group)]
    groups: Vec<String>,
    /// Add short timeouts, with which a producer gives up a dead broker in seconds; they do not suit a consumer
    #[arg(long)]
    producer: bool,
    /// Replace the password of an existing user; its new connections then need the new files
    #[arg(long)]
    new_password: bool,
}

fn is_plain(text: &str) -> bool {
    text.chars().all(|it| it.is_ascii_alphanumeric() || "._-".contains(it))
}

fn user(text: &str) -> Result<String, &'static str> {
    if !is_plain(text) || !text.starts_with(|it: char| it.is_ascii_alphanumeric()) {
        return Err("expected letters, digits, dots, hyphens and underscores");
    }
    if text == ADMIN_USER || text.starts_with(NODE_USER) { Err("this is a super user") } else { Ok(text.to_owned()) }
}

fn topic(text: &str) -> Result<String, &'static str> {
    if !is_plain(text) || ["", ".", ".."].contains(&text) || text.len() > 249 {
        return Err("expected the name of one topic; for wildcards and prefixes, use kafka-acls.sh");
    }
    if text.starts_with("__") { Err("this is the name of an internal topic") } else { Ok(text.to_owned()) }
}

/// ZooKeeper stores an ACL in a znode with the name of its resource, so a slash would break it.
fn group(text: &str) -> Result<String, &'static str> {
    let is_name = text.chars().all(|it| it.is_ascii_graphic() && !"/*,".contains(it));
    match is_name && !["", ".", ".."].contains(&text) {
        true => Ok(text.to_owned()),
        false => Err("expected the name of one group, without a slash; for wildcards and prefixes, use kafka-acls.sh"),
    }
}

fn host(text: &str) -> Result<String, &'static str> {
    let name = ServerName::try_from(without_brackets(text).trim_matches('.'));
    name.map(|it| it.to_str().to_ascii_lowercase()).or(Err("expected one host name or IP address, without a port"))
}

pub(super) fn cert(source: &Source, args: &CertArgs) -> Exit {
    let cluster = match Cluster::load(source, args.dir.as_deref()) {
        Ok(cluster) => cluster,
        Err(errors) => return fail(Exit::BadConfig, &errors.to_string()),
    };
    let command = args.command.as_ref().unwrap_or(&CertCommand::Show { json: false });
    let is_create = matches!(command, CertCommand::Create(_));
    let mut directory = if is_create { cluster.shared_directory() } else { cluster.directory() };
    let mut change = |work: &dyn Fn(&mut Directory<'_>) -> Result<(), CertError>| Cluster::change(&mut directory, work);
    let result = match command {
        CertCommand::Show { json } => return show(cluster.list(&directory), directory.path, *json),
        CertCommand::Client(args) => return client(source, &cluster, args),
        CertCommand::Create(contents) => change(&|it| cluster.create(it, contents.days, &contents.hosts)),
        CertCommand::Renew { names, contents } => {
            change(&|it| cluster.renew(it, names, contents.days, &contents.hosts))
        }
        CertCommand::Import { name, cert, key, ca } => change(&|it| it.import(cluster.node(name)?, cert, key, ca)),
        CertCommand::Trust { file } => change(&|it| it.trust(file)),
        CertCommand::Passwords { admin, zookeeper } => change(&|it| cluster.change_passwords(it, *admin, *zookeeper)),
        CertCommand::NewAuthority => change(&|it| it.new_authority()),
        CertCommand::Withdraw => change(&|it| cluster.withdraw(it)),
    };
    if result.is_ok() || !directory.changes.written.is_empty() {
        let copies = copies::lines(&directory, &cluster, is_create);
        print(&report(&directory, copies));
    }
    result.map_or_else(|error| fail(Exit::No, &format!("error: {error}")), |()| Exit::Yes)
}

fn client(source: &Source, cluster: &Cluster, args: &ClientArgs) -> Exit {
    let ClientArgs { name, topics, groups, producer, new_password } = args;
    let request = Request { name, topics, groups, is_producer: *producer, new_password: *new_password };
    let failed = |failure: Failure| {
        let exit = match failure {
            Failure::Failed(_) => Exit::No,
            Failure::Unavailable(_) => Exit::Unavailable,
            Failure::OnlyInFiles => Exit::TryLater,
        };
        fail(exit, &format!("error: {failure}"))
    };
    let mut application = match Application::new(source, cluster, request) {
        Ok(application) => application,
        Err(failure) => return failed(failure),
    };
    block_on(async {
        let result = application.run().await;
        if !application.lines.is_empty() {
            print(&application.lines.join("\n"));
        }
        result.map_or_else(failed, |()| Exit::Yes)
    })
}

fn report(Directory { path, changes, .. }: &Directory<'_>, copies: Vec<String>) -> String {
    let written_in = |folder: &Path| changes.written.iter().filter(|(it, _)| it.parent() == Some(folder)).count();
    let line = |(file, replaced): &(PathBuf, bool)| {
        let whole = file.parent().filter(|folder| folder != path && written_in(folder) == FILES.len());
        format!("{} {}", if *replaced { "replaced" } else { "created" }, whole.unwrap_or(file).display())
    };
    let mut lines: Vec<String> = changes.written.iter().map(line).collect();
    lines.dedup();
    if lines.is_empty() {
        lines.push(format!("nothing was changed in {}", path.display()));
    }
    lines.extend(copies);
    [lines.join("\n"), changes.notes.join("\n")].join("\n\n").trim_end().to_owned()
}

fn show(Listing { certificates: all, errors }: Listing, directory: &Path, json: bool) -> Exit {
    let mut exit = Exit::Yes;
    for error in errors {
        exit = fail(Exit::No, &format!("error: {error}"));
    }
    if all.is_empty() {
        let path = directory.display();
        return fail(Exit::No, &format!("error: {path} has no readable bundle; kafka-node cert create makes them"));
    }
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
