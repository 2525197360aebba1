//! Findings about the data directories: whether they exist, are accessible, belong to this node and cluster, and have
//! free space, and whether their disks are suitable. kafka-node never changes the data in them. `checks::judge` and
//! `judge_survey` call it.

use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::config::Config;
use crate::machine::mounts::Mount;
use crate::model::{MIB, Role, Span, Version, WaitReason, size};
use crate::plan::{Plan, metadata_dir, separate_metadata_dir};

use super::Weight::{Advise, Refuse, Wait, Warn};
use super::guard::ignore;
use super::identity::{clusters, identity};
use super::voters::{MOVED_CONTROLLER, metadata_elsewhere};
use super::{
    ClosedPath, Defect, DirectoryFacts, DirectoryState, DiskFacts, Finding, Findings, Guard, ServiceFacts, Survey,
    TOO_MANY_VOTERS, service_user,
};

/// A finding warns if less than 1/20 of the disk, or less than `LOW_BYTES`, is free.
const LOW_PART: u64 = 20;
const LOW_BYTES: u64 = 2048 * MIB;
/// With fewer free inodes than this, a disk is almost full.
const FEW_FILES: u64 = 1000;

/// Directories that a reboot or a cleanup service empties.
const TEMPORARY: [&str; 3] = ["/tmp", "/var/tmp", "/dev/shm"];

/// The config key of ZooKeeper's transaction log directory, if that is separate from the data directory.
pub const DATA_LOG_DIR: &str = "[zookeeper.properties] dataLogDir";

/// The config key of a broker's directory for its copy of the cluster's metadata, if that is not a log directory.
pub const METADATA_LOG_DIR: &str = "[kafka.properties] metadata.log.dir";

/// File systems on which Kafka and ZooKeeper usually run.
const GOOD: [&str; 2] = ["xfs", "ext4"];
/// Network file systems: `fsync` may return before the data is on disk, locks may hang, and a broker needs the network
/// to write its log.
const REMOTE: &[&str] =
    &["nfs", "nfs4", "cifs", "smb3", "smbfs", "9p", "ceph", "glusterfs", "fuse.glusterfs", "fuse.sshfs"];
const VOLATILE: &[&str] = &["tmpfs", "ramfs"];
/// File systems of container layers.
const LAYERS: &[&str] = &["overlay", "overlayfs", "aufs", "fuse-overlayfs"];

/// Config key and path of each data directory of `role`. Those of a combined JVM count as the broker's.
pub fn data_directories(config: &Config, role: Role) -> Vec<(&'static str, PathBuf)> {
    match role {
        Role::ZooKeeper => vec![("[zookeeper] data_dir", config.zookeeper.data_dir.clone())],
        Role::Controller if config.this_node().is_combined() => Vec::new(),
        Role::Controller => vec![("[controller] data_dir", config.controller.data_dir.clone())],
        Role::Kafka => {
            let metadata = separate_metadata_dir(config).map(|dir| (METADATA_LOG_DIR, dir.to_owned()));
            config.kafka.log_dirs.iter().map(|dir| ("[kafka] log_dirs", dir.clone())).chain(metadata).collect()
        }
    }
}

/// Config key and path of ZooKeeper's transaction log directory, if that is separate from the data directory.
pub fn data_log_dir(config: &Config) -> Option<(&'static str, PathBuf)> {
    let last = config.this_node().member_properties.iter().rev().find(|property| property.key == "dataLogDir")?;
    Some((DATA_LOG_DIR, PathBuf::from(&last.value)))
}

/// The file that records the mount points of a service's data, in the service's directory below `state_dir`.
pub const MOUNTS: &str = "mounts";

/// Kafka's log directories that cannot be used, each with the finding that says why.
pub fn failed_directories(plan: &Plan, facts: &[DirectoryFacts]) -> Vec<(PathBuf, Finding)> {
    let failure = |facts: &DirectoryFacts| directory(plan, Role::Kafka, facts).0.into_iter().find(is_directory_failure);
    facts.iter().filter_map(|facts| Some((facts.path.clone(), failure(facts)?))).collect()
}

/// The reasons to report for log directories that are offline in the running broker; `facts` is their current state. A
/// directory that has recovered stays offline until the broker restarts.
pub fn offline_directories(plan: &Plan, facts: &[DirectoryFacts]) -> Vec<WaitReason> {
    let failed = failed_directories(plan, facts);
    let reason = |DirectoryFacts { key, path, state, space, .. }: &DirectoryFacts| {
        let (text, remedy) = match failed.iter().find(|(failed, _)| failed == path) {
            Some((_, finding)) => (finding.text.clone(), format!("{}; then {RESTART}", finding.remedy)),
            None if matches!(state, DirectoryState::Silent(_)) => {
                let text = format!("{key} {} had an I/O error, and does not respond now", path.display());
                (text, format!("check dmesg for disk errors; then {RESTART}"))
            }
            None if space.is_some_and(|it| it.free < MIB || it.free_files == Some(0)) => {
                let text = format!("{key} {} is offline, and its disk is full", path.display());
                (text, "kafka-node disks shows what fills it; to bring it back: kafka-node disks rescue".to_owned())
            }
            None => {
                let path = path.display();
                let text = format!(
                    "{key} {path} had an I/O error (see kafka-node logs); the directory is accessible now, but stays offline until Kafka restarts"
                );
                (text, RESTART.to_owned())
            }
        };
        WaitReason::LogDirectory { text, remedy }
    };
    facts.iter().map(reason).collect()
}

const MAKE_ROOM: &str =
    "kafka-node disks shows what fills it; if the service cannot run, use the reserve: kafka-node disks rescue";

/// Kafka brings a log directory back online only when the broker starts.
const RESTART: &str = "kafka-node can-reboot && systemctl restart kafka-node";

/// The finding about the directory `path`, which is no longer in `log_dirs` but still has `partitions`. No other broker
/// has them in sync; or that is `unknown`, for the reason given.
pub fn removed_directory(path: &Path, partitions: &[(String, i32)], unknown: Option<&str>) -> Option<Finding> {
    let (topic, index) = partitions.first()?;
    let more = if partitions.len() > 1 { format!(" and {} more", partitions.len() - 1) } else { String::new() };
    let (path, which) = (path.display(), format!("{topic}-{index}{more}"));
    let (weight, what) = match unknown {
        None => (Refuse, format!("has the only copy of {which}")),
        Some(reason) => (Wait, format!("may have the only copy of {which} ({reason})")),
    };
    let text = format!("{path} is no longer in [kafka] log_dirs, but {what}");
    let remedy = format!(
        "add it to log_dirs again, reload, and move the partitions with kafka-reassign-partitions.sh; to give up their records: mv {path} {path}.removed"
    );
    Some(Finding { weight, ..Guard::OnlyCopy.holds(Role::Kafka, text, remedy) })
}

/// The finding about a removed directory, which cannot stay while it has these partitions that another one has too.
pub fn with_duplicates(finding: Finding, path: &Path, names: &[String]) -> Finding {
    let Some(first) = names.first() else { return finding };
    let more = if names.len() > 1 { format!(" and {} more duplicates", names.len() - 1) } else { String::new() };
    let remedy = format!(
        "Kafka exits if it finds a partition twice: move {first}{more} out of {}, and the broker starts with the rest",
        path.display()
    );
    Finding { weight: finding.weight, ..Guard::OnlyCopy.holds(Role::Kafka, finding.text, remedy) }
}

/// Whether the finding makes this directory unusable, but not the others. An error in the configuration does not count
/// as a failed directory, nor does a slow disk.
fn is_directory_failure(finding: &Finding) -> bool {
    finding.guard().is_some_and(|guard| ![Guard::Temporary, Guard::Slow].contains(&guard))
}

/// After a boot, a disk may be mounted late. systemd waits 90 s for its device (`DefaultTimeoutStartSec`), and Kafka
/// brings a log directory back online only when the broker starts. Therefore a start waits that long for a mount.
const MOUNT_TIMEOUT: Duration = Duration::from_secs(90);
/// A healthy disk can be silent for many seconds, for example while it writes back its cache after a crash. A start
/// waits for it as long as for a mount, and for the same reason.
const SLOW_DISK_TIMEOUT: Duration = MOUNT_TIMEOUT;

/// All findings about the directories that a start of `role` needs. Kafka runs without a failed log directory as long
/// as it has another one (KIP-112, since 1.0), so such a failure does not delay the start. It cannot run
/// without its `metadata.log.dir`.
pub(super) fn directories(plan: &Plan, role: Role, service: &ServiceFacts, found: &mut Findings) {
    let (examined, is_booting) = (&service.directories, service.uptime.is_some_and(|uptime| uptime < MOUNT_TIMEOUT));
    let mut each: Vec<(&DirectoryFacts, Findings)> =
        examined.iter().map(|facts| (facts, directory(plan, role, facts))).collect();
    let fails = |findings: &Findings| findings.0.iter().any(is_directory_failure);
    let has_metadata = |facts: &DirectoryFacts| metadata_dir(&plan.config) == Some(facts.path.as_path());
    let can_run = role == Role::Kafka
        && each.iter().any(|(facts, findings)| facts.key != METADATA_LOG_DIR && !fails(findings))
        && !each.iter().any(|(facts, findings)| has_metadata(facts) && fails(findings));
    if can_run {
        clusters(each.iter().filter(|(_, findings)| !fails(findings)).map(|(facts, _)| *facts), found);
    }
    let has_room = each.iter().any(|(facts, findings)| {
        facts.key != METADATA_LOG_DIR && !fails(findings) && !findings.0.iter().any(|finding| finding.is_risky)
    });
    let is_mounting = |finding: &Finding| is_booting && finding.guard() == Some(Guard::Unmounted);
    let is_tolerable = |finding: &&mut Finding| can_run && is_directory_failure(finding) && !is_mounting(finding);
    for finding in each.iter_mut().flat_map(|(_, findings)| &mut findings.0).filter(is_tolerable) {
        finding.release(Warn);
        finding.text += "; Kafka runs without this directory, and other brokers lead its partitions";
        finding.remedy += &format!("; then {RESTART}");
    }
    // A restart brings back a log directory that was full, and a broker with another one starts in any case.
    let spare = each.iter_mut().filter(|(facts, _)| has_room && !has_metadata(facts));
    spare.flat_map(|(_, findings)| &mut findings.0).for_each(|finding| finding.is_risky = false);
    found.0.extend(each.into_iter().flat_map(|(_, findings)| findings.0));
}

/// All findings about one directory that a start needs.
fn directory(plan: &Plan, role: Role, facts: &DirectoryFacts) -> Findings {
    let mut found = problems(plan, role, facts);
    ignore(&facts.ignored, &mut found.0);
    found
}

fn problems(plan: &Plan, role: Role, facts: &DirectoryFacts) -> Findings {
    let mut found = Findings::default();
    let (key, path, user) = (facts.key, facts.path.display(), &plan.facts.user);
    // A directory below an unmounted mount point does not contain the data: a service that started there would begin
    // with empty data.
    // A broker can fetch the metadata again, so any formatted copy is good enough.
    let is_copy = key == METADATA_LOG_DIR && !plan.config.this_node().is_combined();
    if let Some(mount) = facts.unmounted.as_ref().filter(|_| !(is_copy && matches!(facts.identity, Ok(Some(_))))) {
        let text = format!("{key} {path} is on {mount}, which is not mounted");
        let remembered = plan.config.paths.state_dir.join(role.as_str()).join(MOUNTS);
        let remedy = format!(
            "mount {mount} (dmesg shows disk errors); to use the directory without this mount, remove the mount from /etc/fstab, then: rm {}",
            remembered.display()
        );
        let reason = WaitReason::Mount { path: mount.clone() };
        found.0.push(Guard::Unmounted.holds(role, text, remedy).waits_for(reason));
        return found;
    }
    let below = temporary(&facts.path).or_else(|| temporary(facts.real.as_deref()?));
    if let Some(below) = below.filter(|_| !plan.config.paths.allow_temporary && !is_copy && key != DATA_LOG_DIR) {
        let text = format!("{key} {path} is under {below}: the system deletes files there");
        let remedy = "choose another directory; for a trial, set [paths] allow_temporary = true";
        found.0.push(Guard::Temporary.holds(role, text, remedy));
    }
    found.0.extend(facts.defects.iter().filter_map(|(kind, files)| defect(plan, role, *kind, files, facts)));
    let (guard, what, remedy) = match &facts.state {
        // ZooKeeper creates it. If it had transaction logs, that is a defect.
        DirectoryState::Missing if key == DATA_LOG_DIR => return found,
        DirectoryState::Usable => {
            identity(plan, role, facts, &mut found);
            free_space(role, facts, &mut found);
            return found;
        }
        DirectoryState::Missing => {
            let remedy = "mount or replace its disk; on a new node or disk, kafka-node setup creates the directory";
            (Guard::Missing, "does not exist".to_owned(), remedy.to_owned())
        }
        DirectoryState::Dangling(target) => {
            let what = format!("is a symbolic link to {}, which does not exist", target.display());
            (Guard::Missing, what, "mount the disk of the target, or correct the link".to_owned())
        }
        DirectoryState::NotADirectory => {
            (Guard::NotADirectory, "is not a directory".to_owned(), "correct the path in the configuration".to_owned())
        }
        DirectoryState::Denied(reason) => {
            let what = format!("cannot be read and written by user {user}: {reason}");
            (Guard::Denied, what, format!("change its owner: chown -R {user} {path}"))
        }
        DirectoryState::Failed(reason) => {
            let remedy = "check dmesg for disk errors, and remount or replace the disk; if the directory is read-only on a healthy disk, check ProtectHome= and \
                          ProtectSystem= in the unit";
            (Guard::Failed, format!("cannot be read and written: {reason}"), remedy.to_owned())
        }
        DirectoryState::Silent(waited) if *waited < SLOW_DISK_TIMEOUT => {
            let remedy =
                format!("wait for the disk; if it is silent for {}, it counts as failed", Span(SLOW_DISK_TIMEOUT));
            found.0.push(Guard::Slow.holds(role, format!("{key} {path} has not responded yet"), remedy));
            return found;
        }
        DirectoryState::Silent(_) => {
            let text = format!("{key} {path} did not respond in time");
            found.0.push(Guard::Unanswered.holds(role, text, "check whether a disk or a file server hangs (dmesg)"));
            return found;
        }
    };
    let text = format!("{key} {path} {what}");
    let reason = WaitReason::Directory { path: path.to_string(), what: format!("{what}; help: {remedy}") };
    found.0.push(guard.holds(role, text, remedy).waits_for(reason));
    found
}

pub(crate) fn temporary(path: &Path) -> Option<&'static str> {
    TEMPORARY.into_iter().find(|temporary| path.starts_with(temporary))
}

/// The finding for one kind of defect in a data directory, if `files` has any.
fn defect(plan: &Plan, role: Role, defect: Defect, files: &[PathBuf], facts: &DirectoryFacts) -> Option<Finding> {
    let (user, install) = (&plan.facts.user, plan.facts.kafka.bridge.as_deref().unwrap_or(&plan.facts.kafka));
    let deletes_empty_log = install.zookeeper.as_deref().map(Version::of) >= Some(Version::new(&[3, 9, 3]));
    let first = files.first()?.display();
    let first = match files.len() {
        1 => first.to_string(),
        count => format!("{first} and {} more", count - 1),
    };
    let names = files.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(" ");
    let (key, path) = (facts.key, facts.path.display());
    let (guard, text, remedy) = match defect {
        Defect::Denied | Defect::DeniedLater => (
            Guard::Foreign,
            format!(
                "user {user} has no permission for files in {key} ({first}): the service ran as another user before"
            ),
            format!("stop the service, then as root: chown -R {user} {path}"),
        ),
        Defect::EmptyLastLog if deletes_empty_log => {
            let text = format!(
                "a full disk or a power failure left an empty transaction log, which ZooKeeper deletes: {first}"
            );
            return Some(Finding::new(Warn, Guard::LogEmpty.code(), text, "check whether the disk is full (df)"));
        }
        Defect::LostLogs => (
            Guard::LogsGone,
            format!(
                "ZooKeeper has snapshots, but no transaction logs in {key} {path}: it would start without its latest changes"
            ),
            format!(
                "mount the disk, or move the logs there; if they are lost, and the other servers have a quorum, move version-2 out of \
                 [zookeeper] data_dir; to start with the last snapshot: install -d -o {user} -g {user} {path} {names}"
            ),
        ),
        Defect::EmptyLog | Defect::EmptyLastLog => (
            Guard::LogEmpty,
            format!(
                "ZooKeeper does not start, because a full disk or a power failure left an empty transaction log: {first}"
            ),
            format!(
                "free up space on the disk, then move the empty file away: mkdir -p {path}/empty && mv {names} {path}/empty/"
            ),
        ),
        Defect::LostSnapshot => (
            Guard::DataHollow,
            format!(
                "snapshot {first} is incomplete after a power failure; ZooKeeper would start with data missing and report no error"
            ),
            format!(
                "make sure that the other ZooKeeper servers have a quorum, and only then run mv {path}/version-2 {path}/version-2.broken; if dataLogDir is set, move \
                 its version-2 too; this server then copies all data from the leader"
            ),
        ),
        Defect::DamagedEpoch => (
            Guard::EpochDamaged,
            format!("ZooKeeper does not start, because a power failure erased the epoch in {first}"),
            format!(
                "run rm -f {path}/version-2/acceptedEpoch \
                 {path}/version-2/currentEpoch (ZooKeeper creates both files again from its last transaction); if you can, first \
                 make sure that the other ZooKeeper servers have a quorum"
            ),
        ),
        Defect::DamagedCheckpoint => (
            Guard::CheckpointDamaged,
            format!("Kafka cannot use {key} {path}, because a power failure erased a checkpoint file: {first}"),
            format!("rm {names} (Kafka creates its checkpoint files again)"),
        ),
        Defect::ErasedTopicId => (
            Guard::CheckpointDamaged,
            format!("Kafka cannot use {key} {path}, because a power failure erased the id of a topic: {first}"),
            format!(
                "the records are intact. With ZooKeeper: rm {names}. With KRaft that would discard the partition: copy the file of \
                 another replica or partition of that topic there; or find the topicId with kafka-dump-log.sh \
                 --cluster-metadata-decoder --files in __cluster_metadata-0, and run: printf 'version: 0\\ntopic_id: ID' >FILE"
            ),
        ),
        Defect::NotAPartition => (
            Guard::Stray,
            format!("Kafka does not start, because {key} contains a directory that is not a partition: {first}"),
            format!(
                "move these directories out of {path}: {names} (delete an empty lost+found with rmdir; fsck creates it again)"
            ),
        ),
        Defect::LostMetadata => (
            Guard::ControllerDataGone,
            format!(
                "the controller's data is gone from {key} {path}: starting with an empty directory could damage the cluster's metadata"
            ),
            format!(
                "check whether its disk is mounted; if the data is lost, and the other controllers have a leader (run kafka-node \
                 status on their nodes), allow an empty start: rm {names}; then this controller copies the metadata from them"
            ),
        ),
        Defect::MetadataElsewhere => return Some(metadata_elsewhere(role, files.first()?, &facts.path)),
        Defect::ChangedJvms => (
            Guard::ControllerMoved,
            format!("{MOVED_CONTROLLER} (see {first})"),
            format!(
                "undo the change of [controller] combined, roles or controller_id; to give up this node's metadata instead, move {names} \
                 to a backup outside of the data directories"
            ),
        ),
        Defect::StaticQuorum => {
            let text = format!(
                "[controller] quorum is \"dynamic\", but {first} has a static quorum: the JVM starts with controller.quorum.voters"
            );
            return Some(Finding::new(Warn, Guard::QuorumStatic.code(), text, "set [controller] quorum = \"static\""));
        }
        Defect::ChangedVoters => (
            Guard::QuorumChanged,
            TOO_MANY_VOTERS.to_owned(),
            format!(
                "undo the change; add or remove ZooKeeper servers one at a time, and restart all nodes after each step (the controllers of a static quorum cannot be added or removed); only if the cluster has no \
                 data yet, skip this check: rm {names}"
            ),
        ),
    };
    let mut finding = guard.holds(role, text, remedy);
    if defect == Defect::DeniedLater {
        finding.release(Warn);
    }
    Some(finding)
}

fn free_space(role: Role, facts: &DirectoryFacts, found: &mut Findings) {
    let Some(space) = facts.space else { return };
    let needs = match role {
        // ZooKeeper allocates 64 MB for each new transaction log (`preAllocSize`), and exits if a write finds no free
        // space.
        Role::ZooKeeper => 80 * MIB,
        // Kafka 3.9 and later allocate the same for each segment of the controller's log.
        Role::Controller => 80 * MIB,
        // Kafka allocates a 10 MB index for each active segment, and takes a log directory without free space offline.
        Role::Kafka => 64 * MIB,
    };
    let (disk, free) = (format!("the disk of {} {}", facts.key, facts.path.display()), size(space.free));
    if space.free < needs {
        let text = format!("{disk} has {free} of free space, and {role} may fail with less than {}", size(needs));
        // A start may be what frees the disk, by retention.
        let finding = Finding::new(Warn, "disk-full", text, MAKE_ROOM);
        found.0.push(Finding { is_risky: true, ..finding });
    } else if let Some(files) = space.free_files.filter(|files| *files < FEW_FILES) {
        found.add(
            Warn,
            "disk-inodes",
            format!("{disk} can store only {files} more files"),
            "delete or move files (df -i shows the free inodes)",
        );
    } else if space.free < LOW_BYTES || space.free < space.total / LOW_PART {
        let text = format!("{disk} has {free} of {} free", size(space.total));
        found.add(Warn, "disk-low", text, "free up disk space before the disk is full; or lower the retention, unless kafka-node why says retention-blocked");
    }
}

/// Findings about the file systems and owners of the data directories, and about other paths in directories that are
/// emptied automatically.
pub(super) fn disks(plan: &Plan, survey: &Survey, found: &mut Findings) {
    let user = service_user(&survey.unit).filter(|_| survey.as_root);
    for disk in &survey.disks {
        let (key, path) = (disk.key, disk.path.display());
        if let Some(mount) = found.known(&format!("the file system of {path}"), &disk.mount) {
            let is_writable = |other: &DiskFacts| {
                other.mount.as_ref().is_ok_and(|mount| !mount.options.iter().any(|option| option == "ro"))
            };
            // Only `[kafka] log_dirs` has several directories, and Kafka runs as long as one of them works.
            let has_other = survey.disks.iter().any(|other| other.key == key && is_writable(other));
            file_system(plan, disk, mount, if has_other { Warn } else { Refuse }, found);
        }
        let of_directory = disk.owner.as_ref().map(|owner| (format!("{key} {path}"), owner));
        let within = disk.stranger.as_ref().map(|(file, owner)| (file.display().to_string(), owner));
        let foreign = |user| of_directory.into_iter().chain(within).find(|(_, owner)| *owner != user);
        if let Some(user) = &user
            && !survey.closed.iter().any(|closed| closed.path == disk.path)
            && let Some((what, owner)) = foreign(user)
        {
            let text = format!("{what} belongs to {owner}, but the service runs as {user}");
            found.add(Warn, "directory-owner", text, format!("stop the service, then: chown -R {user} {path}"));
        }
    }
    if let Some(user) = &user {
        found.0.extend(survey.closed.iter().map(|closed| closed_path(closed, survey, user)));
    }
    shared_disk(&survey.disks, found);
    let config = &plan.config;
    if config.paths.allow_temporary {
        return;
    }
    // Other data directories in such places are already refused before a start.
    let other_paths = [
        Some(("[paths] state_dir", config.paths.state_dir.clone())),
        config.log.files.then(|| ("[paths] log_dir", config.paths.log_dir.clone())),
        data_log_dir(config),
        separate_metadata_dir(config)
            .filter(|_| config.this_node().roles.kafka)
            .map(|dir| (METADATA_LOG_DIR, dir.to_owned())),
    ];
    for (key, path) in other_paths.into_iter().flatten() {
        if let Some(below) = temporary(&path) {
            let text = format!("{key} {} is under {below}: the system deletes files there", path.display());
            found.add(
                Warn,
                "path-temporary",
                text,
                "choose a directory under /var/lib or /var/log, or on a disk of its own",
            );
        }
    }
}

fn closed_path(ClosedPath { key, path, obstacle, owner }: &ClosedPath, survey: &Survey, user: &str) -> Finding {
    let is_open = |disk: &DiskFacts| !survey.closed.iter().any(|closed| closed.path == disk.path);
    // Kafka runs as long as one of its log directories works.
    let has_other = survey.disks.iter().any(|disk| disk.key == *key && is_open(disk));
    let (shown, obstacle_shown) = (path.display(), obstacle.display());
    let text = format!(
        "user {user} cannot use {key} {shown}: {obstacle_shown} belongs to {owner}, and its mode does not allow it"
    );
    let remedy = match obstacle.starts_with(path) {
        true => format!("stop the service, then: chown -R {user} {shown} && chmod -R u+rwX {shown}"),
        false => format!("let {user} enter {obstacle_shown} (chmod o+x), and run kafka-node setup"),
    };
    Finding::new(if has_other { Warn } else { Refuse }, "directory-owner", text, remedy)
}

fn file_system(plan: &Plan, disk: &DiskFacts, mount: &Mount, if_read_only: super::Weight, found: &mut Findings) {
    let (point, kind) = (mount.point.display(), mount.kind.as_str());
    let at = format!("{} {} is on {point}", disk.key, disk.path.display());
    let elsewhere = "move the data to a local disk with xfs or ext4";
    if REMOTE.contains(&kind) {
        let text = format!(
            "{at}, a network file system ({kind}): while the network is down, the service cannot write, and locks may hang"
        );
        found.add(Warn, "file-system-remote", text, elsewhere);
    } else if VOLATILE.contains(&kind) {
        // With `allow_temporary`, a trial may keep its data in memory, as it may use directories below /tmp.
        if !plan.config.paths.allow_temporary {
            let text = format!("{at}, which is in memory ({kind}): the next boot deletes the data");
            found.add(Warn, "file-system-volatile", text, elsewhere);
        }
    } else if LAYERS.contains(&kind) {
        let text = format!(
            "{at}, a layer of a container ({kind}): the data is deleted with the container, and writing is slow"
        );
        found.add(Warn, "file-system-layer", text, "store the data in a volume of the container");
    } else if !GOOD.contains(&kind) {
        let text = format!("{at}, of type {kind}, which is rarely used for Kafka");
        found.add(Advise, "file-system-rare", text, "use xfs or ext4");
    }
    let has = |option: &str| mount.options.iter().any(|present| present == option);
    if has("ro") {
        let remedy = format!("find the cause (dmesg shows disk errors), then: mount -o remount,rw {point}");
        found.add(if_read_only, "mounted-read-only", format!("{at}, which is mounted read-only"), remedy);
    } else if !has("noatime") && (GOOD.contains(&kind) || REMOTE.contains(&kind)) {
        let text =
            format!("{point} is mounted without noatime: reading a file can also cause a write (the access time)");
        found.add(Advise, "no-noatime", text, "add noatime to the options of this mount in /etc/fstab");
    }
}

/// ZooKeeper waits until each write is on the disk. If a broker flushes to the same disk, ZooKeeper waits longer.
fn shared_disk(disks: &[DiskFacts], found: &mut Findings) {
    let (mut zookeeper, kafka): (Vec<_>, Vec<_>) = disks.iter().partition(|disk| disk.key.starts_with("[zookeeper"));
    // ZooKeeper waits only for writes to its transaction log. If that has a directory of its own, only this directory
    // counts.
    if zookeeper.iter().any(|disk| disk.key == DATA_LOG_DIR) {
        zookeeper.retain(|disk| disk.key == DATA_LOG_DIR);
    }
    let one_disk = |one: &DiskFacts, other: &DiskFacts| {
        matches!((&one.mount, &other.mount), (Ok(one), Ok(other)) if one.device == other.device)
            || one.real_disks.iter().any(|disk| other.real_disks.contains(disk))
    };
    let pair = zookeeper.iter().find_map(|one| Some((one, kafka.iter().find(|other| one_disk(one, other))?)));
    if let Some((one, other)) = pair {
        let (one, other) = (one.path.display(), other.path.display());
        let text = format!(
            "{one} and {other} are on the same disk: ZooKeeper waits while the broker writes, and sessions can expire under load"
        );
        let remedy = "use a separate disk for ZooKeeper, or at least for its transaction log (dataLogDir in [zookeeper.properties])";
        found.add(Advise, "one-disk", text, remedy);
    }
}
