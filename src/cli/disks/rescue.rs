//! `kafka-node disks rescue`: releases the reserves of this node's full disks. It waits for no other node: the supervisor
//! sets the brake and starts the broker as soon as there is a quorum.
//!
//! Effects: through `space::rescue`, changes the disks; stdout and the terminal; the control socket.

use crate::cli::Exit;
use crate::cli::common::{confirm, fail, log_change, print, print_remark, user_and_node};
use crate::config::Config;
use crate::model::{Code, MIB, Priority, ServiceState, size};
use crate::preflight::plan_here;
use crate::report::ask::{self, ControlError};
use crate::report::status::StatusReport;
use crate::space::recovery;
use crate::space::rescue::{Disk, disks, empty_log, is_full, remove_empty_log};
use crate::space::reserve::Found;

const UNCHANGED: &str = "nothing was changed";
const MAKE_ROOM: &str = "remove files that are not Kafka's, or enlarge the disk";
const NEXT: &str = "next:
  1. run kafka-node disks rescue on each other full node; kafka-node why says what a node waits for
  2. kafka-node disks shows the largest topics: shorten a retention, or add a disk; the reserve may last only minutes
When there is room, the brake ends, the broker catches up at full speed, and the reserve returns.";

/// What this node's broker does with the full disks.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Broker {
    Unaffected,
    Unsupervised,
    Down,
    Serves,
    LacksDirectory,
}

pub(super) fn rescue(config: &Config, yes: bool) -> Exit {
    if let Err(error @ ControlError::NotAllowed { .. }) = ask::status(&config.paths.runtime_dir) {
        return fail(Exit::No, &error.to_string());
    }
    let (mut disks, unread) = disks(config, &[]);
    unread.iter().for_each(|text| print_remark(Priority::Warning, text));
    for disk in &disks {
        print(&describe(disk));
    }
    // Without Java or Kafka no JVM starts, whatever the disks have.
    let plan = plan_here(config.clone()).ok();
    let lack_of = |disk: &Disk| recovery::lack_of(plan.as_ref()?, disk);
    disks.retain(|disk| is_full(disk.room) || disk.reserve == Found::Released || lack_of(disk).is_some());
    if disks.is_empty() {
        let help = "help: kafka-node disks shows the disks of all nodes, and their largest topics";
        return fail(Exit::No, &format!("{UNCHANGED}: no disk of this node is so full that a reserve helps\n  {help}"));
    }
    if !yes && disks.iter().any(|disk| disk.reserve != Found::Released) {
        let question = "A rescue uses the reserve, and may slow all producers of the cluster until there is room. It deletes \
                        no record. Go on?";
        if let Err(exit) = confirm(question, UNCHANGED) {
            return exit;
        }
    }
    carry_out(config, &mut disks, lack_of)
}

/// `lack_of` says what a disk lacks for a log recovery that must not fail.
fn carry_out(config: &Config, disks: &mut [Disk], lack_of: impl Fn(&Disk) -> Option<String>) -> Exit {
    let awaiting =
        |disks: &[Disk]| disks.iter().filter(|it| it.has_partitions(config) && it.reserve != Found::Released).count();
    let before = awaiting(disks);
    let status = ask::status(&config.paths.runtime_dir).ok();
    let broker = match disks.iter().any(|disk| disk.has_partitions(config)) {
        true => status.as_ref().map_or(Broker::Unsupervised, broker_of),
        false => Broker::Unaffected,
    };
    let mut exit = Exit::Yes;
    for disk in disks.iter_mut() {
        if let Err(text) = release(config, disk) {
            exit = fail(Exit::No, &text);
        } else if let Some(lack) = lack_of(disk) {
            print(&format!("{} still {lack}, so Kafka waits: {MAKE_ROOM}", disk.name()));
        } else if disk.room.free < MIB || disk.room.free_inodes == Some(0) {
            print(&format!("{} is still full: {MAKE_ROOM}", disk.name()));
        }
    }
    // A repeated command must not interrupt the start that the first one has led to.
    if awaiting(disks) < before
        && let Err(error) = ask::rescue(&config.paths.runtime_dir)
        && !matches!(error, ControlError::NotRunning { .. })
    {
        let help = "help: stop the producers; after a package update, run systemctl reload kafka-node";
        return fail(Exit::Unavailable, &format!("the broker may start without the brake: {error}\n  {help}"));
    }
    if disks.iter().any(|disk| disk.reserve == Found::Released) {
        print(outlook(broker));
        print(NEXT);
    }
    exit
}

fn describe(disk: &Disk) -> String {
    let inodes = disk.room.free_inodes.map(|free| format!(", {free} free inodes")).unwrap_or_default();
    let reserve = match disk.reserve {
        Found::Nothing => "no reserve".to_owned(),
        Found::Kept(bytes) => format!("a reserve of {}", size(bytes)),
        Found::Released => "already rescued".to_owned(),
    };
    format!("{}: {} of {} free{inodes}, {reserve}", disk.name(), size(disk.room.free), size(disk.room.size))
}

fn broker_of(status: &StatusReport) -> Broker {
    if status.waits_for(Code::LogDirectory) {
        Broker::LacksDirectory
    } else if status.services.kafka.as_ref().is_some_and(|it| it.state == ServiceState::Ready.as_str()) {
        Broker::Serves
    } else {
        Broker::Down
    }
}

fn release(config: &Config, disk: &mut Disk) -> Result<(), String> {
    let name = disk.name();
    let before = disk.reserve;
    let log = empty_log(config, disk);
    disk.release(config).map_err(|error| {
        let help = match error.kind() {
            std::io::ErrorKind::StorageFull => {
                "\n  help: remove one small file that is not Kafka's, and repeat this command"
            }
            std::io::ErrorKind::PermissionDenied => "\n  help: use sudo; kafka-node check finds a wrong owner",
            _ => "",
        };
        format!("failed to rescue {name}: {error}{help}")
    })?;
    let done = match before {
        Found::Kept(_) => Some(format!("released the reserve on {name}: {} free", size(disk.room.free))),
        Found::Nothing => Some(format!("marked {name}, so that producers do not fill the space that you free")),
        Found::Released => None,
    };
    if let Some(done) = done {
        print(&done);
        log_change(&format!("{} {done}", user_and_node(config)));
    }
    // A server that runs may be about to write to its new log.
    let is_zookeeper_down = || {
        let status = ask::status(&config.paths.runtime_dir);
        status.is_ok_and(|status| status.services.zookeeper.is_some_and(|it| it.pid.is_none()))
    };
    if let Some(log) = log
        && is_zookeeper_down()
        && remove_empty_log(config, &log).is_ok()
    {
        print(&format!("removed the empty file {}, at which ZooKeeper would exit", log.display()));
    }
    Ok(())
}

fn outlook(broker: Broker) -> &'static str {
    match broker {
        Broker::Unaffected => "no partition of a topic is on a full disk here, so this node slows no producer",
        Broker::Unsupervised => "kafka-node does not run here; start it with: systemctl start kafka-node",
        Broker::Down => "as soon as there is a quorum, kafka-node slows any waiting producers and starts the broker",
        Broker::Serves => "the broker keeps running, and kafka-node slows the producers before they use up the reserve",
        Broker::LacksDirectory => {
            "the broker uses an offline directory again only after a restart, which slows the producers first; on one \
             node at a time: systemctl restart kafka-node (kafka-node can-reboot says what that interrupts)"
        }
    }
}
