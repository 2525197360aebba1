//! The command line: one file for each command, or for a few similar ones. A command reads its arguments, calls other
//! folders, prints, and returns an [`Exit`].
//!
//! `main.rs` calls [`main`]. Decisions belong in the other folders. The doc comments of commands and options are the
//! text of `--help`.
//!
//! Effects: the command line, the environment, this host's name, stdout and stderr.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

mod action_switches;
mod actions;
mod apply;
mod backup;
mod can_reboot;
mod cert;
pub mod check;
mod child;
mod cluster_history;
mod cluster_resources;
mod cluster_status;
mod common;
#[cfg(test)]
mod consent_tests;
mod copy_command;
mod disks;
mod display;
mod history;
mod import;
mod init;
mod irreversible;
mod key;
mod lift_limits;
mod lock;
mod logs;
mod long_work;
mod plan;
mod reboot;
mod recover;
mod reset;
mod roll;
mod run;
mod setup;
mod setup_directories;
mod setup_unit;
mod status;
mod stop;
mod support;
mod sweep;
mod takeover;
mod timeline;
mod together;
mod trial;
mod unsupervised;
mod upgrade;
mod verify;
mod warm;
mod watchdog;
mod watchdog_node;
mod why;
mod why_plain;

use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;

use clap::{Args, CommandFactory, FromArgMatches, Parser, Subcommand};

use crate::config::{self, Config, Source};
use crate::jvm::started;
use crate::machine::host::HostRoot;
use crate::machine::node_config;
use crate::machine::unit_environment;
use crate::report::ask;
use crate::report::stop_record::StopRecord;

pub use common::Exit;
use display::help;
pub use help::GROUPS;

use common::{fail, print, print_error};

const DEFAULT_CONFIG: &str = "/etc/kafka-node/kafka-node.toml";

/// Run Kafka on this node as one systemd service, with KRaft or ZooKeeper
#[derive(Debug, Parser)]
#[command(
    name = "kafka-node",
    version,
    max_term_width = 100,
    after_help = "\
Exit codes of every command:
  0   success
  1   failed, refused or not ready
  2   invalid command line, or no terminal to ask for confirmation
  69  no response from kafka-node, ZooKeeper, Kafka or the journal
  75  not possible now, or interrupted
  78  invalid or unreadable configuration"
)]
struct CommandLine {
    #[command(flatten)]
    source: SourceArgs,
    #[command(subcommand)]
    command: Option<Command>,
}

/// Selects the configuration file, and the node in it.
#[derive(Clone, Debug, Args)]
struct SourceArgs {
    /// Configuration file; conf.d/*.toml next to it are read after it [env: KAFKA_NODE_CONFIG=] [default:
    /// /etc/kafka-node/kafka-node.toml]
    #[arg(long, global = true, display_order = 100, value_name = "PATH")]
    config: Option<PathBuf>,
    /// The [[node]] name of this machine, if it differs from the host name [env: KAFKA_NODE_NAME=]
    #[arg(long, global = true, display_order = 100, value_name = "NAME")]
    node: Option<String>,
}

#[derive(Clone, Debug, Subcommand)]
enum Command {
    /// Run this node in the foreground
    ///
    /// Starts ZooKeeper or the controller, waits for its quorum, starts Kafka, and restarts a service that crashes or
    /// hangs. SIGTERM and SIGINT stop Kafka first; after a second signal, the stop waits neither for [stop] gate nor
    /// for a starting broker.
    #[command(after_help = "\
Exit codes:
  0   both services shut down cleanly
  1   a service did not shut down cleanly, or kafka-node failed
  3   stopped by kafka-node stop, cleanly or not; systemd does not restart it
  75  another kafka-node already runs this node, or the machine lacks something, such as
      Java, Kafka, a directory or its address; systemd tries again
  78  the configuration is invalid, and no JVM is running; outside systemd also if the
      machine lacks something, and the node was never ready")]
    Run,
    /// Check whether this node can start
    ///
    /// Checks the configuration, machine, other nodes and systemd unit, and changes nothing. Prints all findings with
    /// what to do, the most serious first. Some checks need root.
    #[command(after_help = "\
Exit codes:
  0   the node can start, perhaps after a wait; there may be warnings
  1   the node cannot start
  78  the configuration is invalid")]
    Check {
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Check only whether systemctl reload kafka-node would succeed; exits with 0 or 78
        #[arg(long, conflicts_with = "json")]
        reload: bool,
    },
    /// Show the command lines, files and heaps of the next start
    ///
    /// Gives the reason for each value, hides secrets, and changes nothing.
    #[command(after_help = "\
Exit codes:
  0   printed; with --diff: a restart would change nothing
  1   Java or Kafka is missing or unsuitable; with --diff: a restart would change something
  69  with --diff: the running JVMs could not be compared")]
    Plan {
        /// Print only what a restart would change (options, properties, environment variables, Java, jars), and what
        /// Kafka accepts without a restart
        #[arg(long)]
        diff: bool,
        /// As it will be when [security] enabled has secured this node
        #[arg(long)]
        secured: bool,
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Create the class data archives that speed up a start
    ///
    /// Each JVM must have started once without an archive. A node creates them automatically after it was healthy for
    /// 30 s.
    #[command(after_help = "\
Exit codes:
  0   all possible archives exist
  1   an archive could not be created")]
    Warm,
    /// Show the state of this node or of the cluster
    #[command(after_help = "\
Exit codes:
  0   ready; with --wait: healthy; with --cluster: all nodes are healthy, all replicas in sync, no disk slow
  1   not ready, or not healthy
  69  kafka-node does not run here, does not respond, or refuses this user;
      with --cluster: the cluster does not respond")]
    Status(status::StatusArgs),
    /// Show what is wrong with this node or its cluster, the worst first
    ///
    /// The exit code speaks of this node alone; that of status --cluster speaks of all. Before a takeover it asks the brokers and the quorum, and exits with 69 only if they do not respond.
    #[command(after_help = "\
Exit codes:
  0   the node is ready
  1   the node is not ready
  69  kafka-node does not run here, does not respond, or refuses this user")]
    Why {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Show the disks of all nodes, and the topics that fill them
    ///
    /// Lists the ten largest and the ten fastest growing topics with their retention. Sizes include all replicas; the
    /// growth is measured for 3 s. If this node's broker does not run, it reads the directories, which may need root.
    /// If a disk runs out, it prints a command that shortens a retention, but changes nothing.
    #[command(after_help = "\
Exit codes:
  0   printed, also if a disk is full or some nodes do not respond
  69  neither a disk nor a topic could be read")]
    Disks(disks::DisksArgs),
    /// Show what kafka-node does without a command, and let single actions only report
    ///
    /// Lists each automatic action with its trigger, whether it acts or only reports, the budget that is left, and when it
    /// last acted or would have. [actions] in the configuration sets the same as the commands below, permanently.
    #[command(after_help = "\
Exit codes:
  0   shown or switched
  1   not permitted, or not stored; report --cluster: a node is too old; act: something else keeps it reporting
  69  a node has not answered; the others are shown")]
    Actions(actions::ActionsArgs),
    /// Show past starts, crashes, stops, automatic actions and orders
    ///
    /// kafka-node need not run on this node.
    #[command(after_help = "\
Exit codes:
  0   printed
  1   the history cannot be read
  69  with --cluster: a node has not answered; the others are printed")]
    History(history::HistoryArgs),
    /// Show how long each step of a start or stop took
    ///
    /// kafka-node need not run.
    #[command(after_help = "\
Exit codes:
  0   printed
  1   there was no such start, stop or rolling restart, or a file cannot be read or written
  69  with --roll: the cluster does not respond")]
    Timeline(timeline::TimelineArgs),
    /// Show the logs of this node's services
    ///
    /// Runs journalctl with the right filter. kafka-node need not run.
    #[command(after_help = "\
Exit codes:
  1   this user cannot read the journal, or journalctl failed
  69  there is no journal, or no journalctl
Any other exit code is that of journalctl.")]
    Logs(logs::LogsArgs),
    /// Test the cluster by writing and reading records
    ///
    /// Writes through each broker and reads through the other replicas, in a topic that it deletes at the end. Also
    /// tests the coordinators of groups and transactions. It writes nothing
    /// if kafka-node can log in only to its own broker (GSSAPI, OAUTHBEARER).
    #[command(after_help = "\
Exit codes:
  0   all checks passed
  1   a check failed
  69  no response from any server")]
    Verify(verify::VerifyArgs),
    /// Run Kafka on this machine until Ctrl-C, without root or a configuration
    ///
    /// Needs Java. Downloads Kafka once into ~/.cache/kafka-node/try, starts the cluster of init on the loopback
    /// addresses, and prints how to use it. Without --dir, its data is deleted at the end.
    #[command(after_help = "\
Exit codes:
  0   stopped on request; no process is left
  1   Java is missing, a port is in use, or the download or a node failed")]
    Try(trial::TryArgs),
    /// Run a node until the process with this pid exits; only kafka-node try runs this command
    #[command(hide = true)]
    TryNode { parent: u32 },
    /// Write the configuration of a new cluster
    ///
    /// Run it once. It also creates cluster.key and the certificates, and prints one copy command for each node, and the
    /// next steps. The cluster gets TLS, logins and ACLs, and KRaft with a dynamic quorum and a random id. Every host is
    /// a broker. The first three form the quorum; of two, only the first. With up to six hosts, broker and controller
    /// share one JVM, unless you give --separate. A file that sets any key is never replaced, nor is a key or a CA.
    #[command(after_help = "\
Exit codes:
  0   written
  1   a configuration exists, a host name is invalid, or a file cannot be written")]
    Init(init::InitArgs),
    /// Prepare data directories, Kafka release and firewall
    ///
    /// Needs root. Prints each step with its reason and commands, and asks before it changes anything. It skips
    /// finished steps, so it can be run again. Then start the node: systemctl enable --now kafka-node.
    #[command(after_help = "\
Exit codes:
  0   no step failed or is impossible; a step marked \"not changed\" may need work by hand
  1   not root, or a step failed or is impossible
  2   no terminal to ask for confirmation, and no --yes
  75  another kafka-node setup is running")]
    Setup(setup::SetupArgs),
    /// Do the steps of setup that the request on stdin names; only kafka-node-setup@.service runs this command
    #[command(hide = true)]
    SetupUnit,
    /// Create the missing directories of the supervisor; only kafka-node-directories.service runs this command
    #[command(hide = true)]
    SetupDirectories,
    /// Create and renew the certificates and passwords of the nodes
    ///
    /// Each node needs its bundle for [security] enabled. The command also works on a machine that is no node, and
    /// prints how to copy the bundles. Only cert client changes anything in Kafka.
    #[command(after_help = "\
Exit codes:
  0   done, or nothing to do
  1   refused or failed; show: there is no bundle, or a certificate is unusable
  69  client: the cluster does not respond
  75  client --new-password: only the files were changed; run the printed command")]
    Cert(cert::CertArgs),
    /// Check, create or replace the key with which your orders are signed
    ///
    /// roll, apply, upgrade and stop --cluster need the same cluster.key on all nodes, unless [security] enabled has
    /// secured the cluster. init creates it. Without a subcommand, this compares the keys of the nodes that run.
    #[command(after_help = "\
Exit codes:
  0   done, or nothing to do
  1   refused or failed; or a node lacks the key
  2   adopt: no terminal to ask for confirmation, and no --yes
  69  the cluster does not respond")]
    Key(key::KeyArgs),
    /// Create the configuration from an existing Kafka installation
    ///
    /// Reads the running JVMs and their properties files; for a stopped service, its systemd unit. Prints the
    /// configuration to stdout and a report to stderr, and writes only the --out file. The services keep their
    /// settings, except for the differences in the report.
    #[command(after_help = "\
Exit codes:
  0   the configuration was created
  1   a setting cannot be imported, or the --out file exists
  78  a file cannot be read or has unexpected content, or it is unclear what to import")]
    Import(import::ImportArgs),
    /// Replace the services of an existing Kafka installation, on the same data
    ///
    /// Needs root, and the configuration from kafka-node import. Prints every step and asks for confirmation. When the
    /// node is safe to stop, it stops the old services, starts kafka-node, and waits until the node is in sync. If
    /// kafka-node.service fails meanwhile, the old services start again. After an interruption, run the same command
    /// again. The old units are disabled, but all their files stay unchanged.
    #[command(after_help = "\
Exit codes:
  0   the node is in sync; with --dry-run: the takeover would start now
  1   failed or not possible
  2   no terminal to ask for confirmation, and no --yes
  75  interrupted, or not safe to stop within [stop] gate_limit (with --dry-run: now)")]
    Takeover(takeover::TakeoverArgs),
    /// Check whether this node is safe to stop now
    ///
    /// This safety check covers the quorum, all partitions, the other nodes and the maintenance lock, and changes
    /// nothing. A topic or quorum that is too small to lose a node is only a note, unless [reboot] strict is set. If
    /// something cannot be read, the answer is no; from stop --cluster until a node has started again, it is yes.
    #[command(after_help = "\
Exit codes:
  0   yes
  1   no")]
    CanReboot {
        /// Print JSON
        #[arg(long)]
        json: bool,
        /// Check for a power-off, which is always safe if all other nodes power off too
        #[arg(long)]
        powering_off: bool,
    },
    /// Reboot this machine, if that is safe for the cluster
    ///
    /// Needs root. Checks the reboot window, runs the safety check, and acquires the maintenance lock, so that other
    /// nodes wait. The services stop cleanly. The node releases the lock when it has been healthy for [reboot] settle.
    #[command(after_help = "\
Exit codes:
  0   the machine reboots; with --if-needed also: no reboot is needed
  1   not root, kafka-node.service is disabled, or systemd refused
  75  outside the window, not safe, or another node has the lock; try again later
--dry-run has the same exit codes.")]
    Reboot(reboot::RebootArgs),
    /// Show, release or repair the maintenance lock
    ///
    /// The lock limits reboots and rolling restarts to one node at a time, or to one batch of --together.
    #[command(after_help = "\
Exit codes:
  0   shown, released or reset
  1   not released or reset
  69  show: the cluster does not respond")]
    Lock(lock::LockArgs),
    /// Restart, reboot or reload all nodes, one after the other
    ///
    /// Works on any node. The plan is stored in the cluster, so Ctrl-C only ends the display. Each node acts when the
    /// safety check allows it. The rolling restart stops at the first node that cannot restart, or is not healthy after
    /// 30 minutes without progress. For a node that does not come back, it waits without a time limit.
    #[command(after_help = "\
Exit codes:
  0   done; with --detach: started
  1   stopped at a node, aborted, or could not start
  69  status: the cluster does not respond
  75  interrupted; the rolling restart continues")]
    Roll(roll::RollArgs),
    /// Make the cluster follow its configuration: settings, brokers and quorum members
    ///
    /// Works on any node, after you have copied the same files to all nodes. Every node compares them with what runs;
    /// then the command prints the steps with their reasons and asks for confirmation. It opens firewalls for new
    /// nodes, creates new data directories, reloads, restarts only the JVMs that differ, gives new brokers their share,
    /// changes the quorum, and removes nodes with leaves = true. Ctrl-C only ends the display.
    #[command(after_help = "\
Exit codes:
  0   done, or nothing to do; with --detach or status also: in progress
  1   refused; the change stopped or was aborted; or a dynamic setting overrides the file
  2   no terminal to ask for confirmation, and no --yes
  69  the cluster does not respond
  75  interrupted, and the change continues; or paused;
      with --dry-run: the nodes need a setup first")]
    Apply(apply::ApplyArgs),
    /// Upgrade Kafka on all nodes, or return to the previous release
    ///
    /// Works on any node. Every node downloads the new release if it lacks it, and checks whether it can run it; then
    /// the command prints all steps and asks for confirmation. The nodes restart one after the other. After upgrade
    /// resume, or the time in --soak, they raise the inter-broker protocol or, with KRaft, the features. Ctrl-C only ends the display.
    /// Without options, it shows the last upgrade.
    #[command(after_help = "\
Exit codes:
  0   done, or waiting for the soak time or upgrade resume;
      with --detach or status also: in progress
  1   a node cannot run the release, the check was interrupted,
      or the upgrade stopped or was aborted
  2   no terminal to ask for confirmation, and no --yes
  69  the cluster does not respond
  75  interrupted, and the upgrade continues; with --dry-run: the nodes need a setup first;
      or refused briefly, while a return to ZooKeeper stops the controllers")]
    Upgrade(upgrade::UpgradeArgs),
    /// Bring back a lost quorum, and give partitions without a leader their fullest replica
    ///
    /// Needs root. It shows what is left and what is lost, and asks for confirmation. If --lost gives up most of the
    /// quorum, the member of this node restarts with the newest copy of the metadata, and needs no other one. Then, or on
    /// any node while there is a quorum, it elects the leaders. It waits for every replica, unless you give up its node
    /// with --lost. What it replaces or Kafka will truncate is first copied to [paths] state_dir on this node.
    #[command(after_help = "\
Exit codes:
  0   every partition has a leader; with --dry-run: the quorum can be brought back,
      or every partition would get a leader
  1   refused, a partition stays without a leader or lacks records, or a request failed
  2   --lost names no node; or no terminal to ask for confirmation, and no --yes
  69  there is no quorum although it is not lost, or no broker responds
  75  begun, but not done yet; run the same command again")]
    Recover(recover::RecoverArgs),
    /// Write this node's metadata and configuration to a file
    ///
    /// Needs root; the node may run or not. The file is a tar archive that only its owner can read, because it has
    /// passwords and keys. Records of topics are not in it. It replaces only an earlier backup of this node, and none that
    /// has newer metadata.
    #[command(after_help = "\
Exit codes:
  0   written
  1   not written, or a file of the configuration could not be read")]
    Backup(backup::BackupArgs),
    /// Write one file with what a helper needs to know about this node
    ///
    /// A tar archive with the status, findings, plan, history, recent logs, the end of each GC log, thread dumps and facts of
    /// the machine. It has no passwords and no records, and takes less than a minute. Run it as root; the node may run or not.
    #[command(after_help = "\
Exit codes:
  0   written; a part that could not be collected says why
  1   not written")]
    Support(support::SupportArgs),
    /// Stop this node or all nodes, until the next start or boot
    ///
    /// Like systemctl stop kafka-node, but also for the user that runs kafka-node. Waits for the safety check only if
    /// [stop] gate is "always". By default it refuses an unsafe stop, or asks at a terminal, unless it has --yes.
    #[command(after_help = "\
Exit codes:
  0   stopped; with --cluster: the request was stored
  1   not permitted or failed
  2   no terminal to ask for confirmation, and no --yes
  69  kafka-node does not run here; with --cluster: the cluster does not respond
  75  not safe to stop now; or interrupted, and the stop continues")]
    Stop(stop::StopArgs),
    /// Do the request on stdin; only kafka-node itself runs this command
    #[command(hide = true)]
    Child,
    /// Write to the directories on stdin; only kafka-node itself runs this command
    #[command(hide = true)]
    ProbeDisks,
    /// Open the jars on stdin as the service's user; only kafka-node itself runs this command
    #[command(hide = true)]
    OpenJars,
    /// Sync the records in the directories on stdin; only kafka-node itself runs this command
    #[command(hide = true)]
    WriteBack,
    /// Show the watchdog, or switch it off or on
    ///
    /// The watchdog fences and restarts services that run but do not respond. While it is off, kafka-node only logs
    /// what it would have done, but still restarts a crashed JVM. On this node the command needs neither a quorum nor a
    /// running kafka-node. Only root and the user that runs kafka-node can switch it.
    #[command(after_help = "\
Exit codes:
  0   switched or shown
  1   not permitted, or not stored on this node; on: another switch keeps the watchdog off
  69  kafka-node runs here, but does not respond; with --cluster: not stored in the cluster
  78  the configuration is invalid, and nothing runs here; with --cluster: it is invalid")]
    Watchdog(watchdog::WatchdogArgs),
    /// Stop the JVMs that kafka-node left running
    ///
    /// Does nothing while kafka-node runs. After a crash of kafka-node the JVMs keep running, and its next start adopts
    /// them.
    #[command(after_help = "\
Exit codes:
  0   no process is left, or no stop was requested
  1   a process could not be stopped
  75  kafka-node runs this node")]
    Sweep {
        /// Stop them even if no stop of kafka-node was requested
        #[arg(long)]
        now: bool,
    },
    /// Lift the brake and the throttles if no other node runs kafka-node; only the package's removal runs this command
    #[command(hide = true)]
    LiftLimits,
    #[command(hide = true, disable_help_flag = true)]
    Start(IgnoredArgs),
    #[command(hide = true, disable_help_flag = true)]
    Restart(IgnoredArgs),
    #[command(hide = true, disable_help_flag = true)]
    Reload(IgnoredArgs),
}

// The arguments of a command that only names the right one.
#[derive(Clone, Debug, Args)]
struct IgnoredArgs {
    #[arg(hide = true, allow_hyphen_values = true)]
    words: Vec<OsString>,
}

/// Runs the command in `args`.
pub fn main(args: impl IntoIterator<Item = OsString>) -> Exit {
    let line = match command().try_get_matches_from(args).and_then(|matches| CommandLine::from_arg_matches(&matches)) {
        Ok(line) => line,
        Err(error) => {
            let error = help::without_hidden_commands(error, &command());
            // Clap reports --help and --version as errors too.
            let _ = error.print();
            return if error.use_stderr() { Exit::Usage } else { Exit::Yes };
        }
    };
    let Some(command) = line.command else {
        print(&command().render_help().to_string());
        return Exit::Usage;
    };
    common::forward_log_events();
    common::remember_source(&line.source);
    // These belong to a supervisor, whose environment is that of its start.
    let keeps_environment = match command {
        Command::Run | Command::Child | Command::ProbeDisks | Command::WriteBack | Command::Sweep { now: false } => {
            true
        }
        Command::Try(_) | Command::TryNode { .. } => true,
        // systemd sets this variable for ExecReload=.
        Command::Check { reload: true, .. } => variable("MAINPID").is_some(),
        _ => false,
    };
    if !keeps_environment {
        unit_environment::adopt(&HostRoot::machine(), line.source.named_path().as_deref(), DEFAULT_CONFIG);
    }
    let judges_java = matches!(command, Command::Check { .. } | Command::Plan { .. } | Command::Init(_));
    let exit = match command {
        Command::Run => run::run(&line.source),
        Command::Check { reload: true, .. } => run::check_reload(&line.source),
        Command::Check { json, .. } => with_config(&line.source, |config| check::check(config, json)),
        Command::Plan { diff, secured, json } => {
            with_config(&line.source, |config| plan::plan(config, diff, secured, json))
        }
        Command::Warm => with_config(&line.source, warm::warm),
        Command::Status(args) if args.cluster => {
            with_running(&line.source, |config| cluster_status::show(config, &line.source, args))
        }
        Command::Status(args) => with_paths(&line.source, |node| status::status(&node, args)),
        Command::Support(args) => with_paths(&line.source, |node| support::support(&line.source, &node, args)),
        Command::Why { json } => with_paths(&line.source, |node| why::why(&node, json)),
        Command::Disks(args) => with_running(&line.source, |config| disks::disks(&config, &args)),
        Command::Actions(args) => actions::actions(&line.source, &args),
        Command::History(args) if args.cluster => with_running(&line.source, |config| history::of_all(&config, &args)),
        Command::History(args) => with_paths(&line.source, |node| history::history(&node.state_dir, &args)),
        Command::Timeline(args) => with_paths(&line.source, |node| {
            timeline::timeline(&node.name, &node.state_dir, node.config.as_ref(), &args)
        }),
        Command::Logs(args) => logs::logs(&line.source, args),
        Command::Verify(args) => with_running(&line.source, |config| verify::verify(&config, &args)),
        Command::Try(_) if line.source.config.is_some() || line.source.node.is_some() => {
            fail(Exit::Usage, "error: try writes its own configuration; did you mean --dir or --nodes?")
        }
        Command::Try(args) => trial::run(args),
        Command::TryNode { parent } => trial::node(&line.source.resolve(), parent),
        Command::Init(args) => init::init(&line.source.resolve(), &args),
        Command::Setup(args) => setup::setup_from_files(&line.source, args),
        Command::SetupUnit => setup_unit::serve(line.source.resolve()),
        Command::SetupDirectories => setup_directories::create(line.source.resolve()),
        Command::Cert(args) => cert::cert(&line.source.resolve(), &args),
        Command::Key(args) => key::key(&line.source, &args),
        Command::Import(args) => import::import(args),
        Command::Takeover(args) => {
            with_config(&line.source, |config| takeover::takeover(&config, &line.source.resolve().path, args))
        }
        Command::CanReboot { json, powering_off } => {
            with_running(&line.source, |config| can_reboot::can_reboot(&config, json, powering_off))
        }
        Command::Reboot(args) => with_running(&line.source, |config| reboot::reboot(&config, &args)),
        Command::Lock(args) => with_running(&line.source, |config| lock::lock(&config, args)),
        Command::Roll(args) => with_running(&line.source, |config| roll::roll(&config, &args)),
        Command::Apply(args) => with_running(&line.source, |config| apply::apply(&config, &args)),
        Command::Upgrade(args) => with_running(&line.source, |config| upgrade::upgrade(&config, &line.source, &args)),
        Command::Recover(args) => with_running(&line.source, |config| recover::recover(&config, &args)),
        Command::Backup(args) => with_running(&line.source, |config| backup::backup(&config, &args)),
        Command::Stop(args) if args.cluster => with_running(&line.source, |config| stop::stop(&config, &args)),
        Command::Stop(args) => with_any_config(&line.source, |config| stop::stop(&as_running(&config), &args)),
        Command::Child => child::child(),
        Command::OpenJars => child::open_jars(),
        Command::ProbeDisks => child::probe_disks(),
        Command::WriteBack => child::write_back(),
        Command::Watchdog(args) => watchdog::watchdog(&line.source, args),
        Command::Sweep { now } => with_any_config(&line.source, |config| sweep::sweep(&config, now)),
        // A machine that never had a valid configuration has set no limit.
        Command::LiftLimits => unsupervised::config_for_stop(&line.source)
            .map_or(Exit::BadConfig, |config| lift_limits::lift_limits(&config)),
        Command::Start(_) => fail(Exit::Usage, &help::use_systemctl("start")),
        Command::Restart(_) => fail(Exit::Usage, &help::use_systemctl("restart")),
        Command::Reload(_) => fail(Exit::Usage, &help::use_systemctl("reload")),
    };
    if judges_java || exit == Exit::BadConfig {
        unit_environment::warnings().iter().for_each(|text| print_error(&format!("warning: {text}")));
    }
    exit
}

fn variable(name: &str) -> Option<OsString> {
    std::env::var_os(name).filter(|value| !value.is_empty())
}

impl SourceArgs {
    /// The command line takes precedence over the environment, and that over the files of the unit. An empty variable
    /// counts as unset.
    fn resolve(&self) -> Source {
        let path = self.named_path().or_else(|| unit_environment::adopted("KAFKA_NODE_CONFIG").map(PathBuf::from));
        let path = path.unwrap_or_else(|| DEFAULT_CONFIG.into());
        let mut node = self.node.clone();
        node = node.or_else(|| variable("KAFKA_NODE_NAME").map(|name| name.to_string_lossy().into_owned()));
        node = node.or_else(|| unit_environment::adopted("KAFKA_NODE_NAME"));
        Source {
            path,
            node,
            host_names: config::full_then_short(&fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default()),
        }
    }

    fn named_path(&self) -> Option<PathBuf> {
        self.config.clone().or_else(|| variable("KAFKA_NODE_CONFIG").map(PathBuf::from))
    }

    /// Identifies the configuration file and the node, so that a later start finds the JVMs of an earlier one.
    fn tag(&self) -> String {
        let source = self.resolve();
        format!("{}#{}", source.path.display(), source.node.unwrap_or_default())
    }
}

/// Loads the configuration, or prints all of its errors.
fn load(source: &SourceArgs) -> Result<Config, Exit> {
    node_config::load_in_phase(&source.resolve()).map_err(|errors| fail(Exit::BadConfig, &errors.to_string()))
}

/// The directories of this node.
struct NodePaths {
    name: String,
    runtime_dir: PathBuf,
    state_dir: PathBuf,
    /// `None` if the configuration is invalid.
    config: Option<Config>,
}

/// Runs a command that also works with an invalid configuration while kafka-node runs: the directories are then those
/// of the running kafka-node.
fn with_paths(source: &SourceArgs, command: impl FnOnce(NodePaths) -> Exit) -> Exit {
    let errors = match node_config::load_in_phase(&source.resolve()) {
        Ok(config) => {
            let (name, paths) = (config.this_node().name.to_string(), &config.paths);
            let (runtime_dir, state_dir) = (paths.runtime_dir.clone(), paths.state_dir.clone());
            return command(NodePaths { name, runtime_dir, state_dir, config: Some(config) });
        }
        Err(errors) => errors.to_string(),
    };
    let Some((runtime_dir, report)) = ask::find_supervisor(&source.tag()) else {
        let last = unsupervised::config_for_stop(source).ok();
        let Some(last) = last.filter(|last| StopRecord::read(&last.paths.runtime_dir).is_some()) else {
            return fail(Exit::BadConfig, &errors);
        };
        print_error(&format!("{errors}\n"));
        let (name, paths) = (last.this_node().name.to_string(), last.paths);
        return command(NodePaths { name, runtime_dir: paths.runtime_dir, state_dir: paths.state_dir, config: None });
    };
    print_error(&format!("{errors}\n\nkafka-node still runs with the previous configuration:"));
    command(NodePaths { name: report.node.name, runtime_dir, state_dir: report.node.state_dir, config: None })
}

/// Runs a command that stops the node. A typing error in the configuration must not prevent that.
fn with_any_config(source: &SourceArgs, command: impl FnOnce(Config) -> Exit) -> Exit {
    let invalid = node_config::load_in_phase(&source.resolve()).err();
    match unsupervised::config_for_stop(source) {
        Ok(config) => {
            if let Some(errors) = invalid {
                print_error(&format!("{errors}\n\nthis node cannot start again until that is corrected"));
            }
            command(config)
        }
        Err(errors) => fail(Exit::BadConfig, &errors),
    }
}

fn with_config(source: &SourceArgs, command: impl FnOnce(Config) -> Exit) -> Exit {
    load(source).map_or_else(|exit| exit, command)
}

/// Runs a command that connects to the cluster, with the addresses and logins of the JVMs that run.
fn with_running(source: &SourceArgs, command: impl FnOnce(Config) -> Exit) -> Exit {
    load_running(source).map_or_else(|exit| exit, command)
}

fn load_running(source: &SourceArgs) -> Result<Config, Exit> {
    load(source).map(|config| as_running(&config))
}

/// As [`load_running`], but prints no errors.
fn reload_running(source: &SourceArgs) -> Option<Config> {
    node_config::load_in_phase(&source.resolve()).ok().map(|config| as_running(&config))
}

fn as_running(config: &Config) -> Config {
    config.as_running(&started::running(config))
}

/// The definition of the command line, from which the manual pages, the completions and `docs/reference/commands.md`
/// are generated.
pub fn command() -> clap::Command {
    help::with_help(CommandLine::command())
}
