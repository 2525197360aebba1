//! Finds the ZooKeeper and Kafka JVMs that run on this machine, and reads their settings from `/proc/PID`, for `import`
//! and `takeover`.
//!
//! Only the properties file distinguishes a controller from a broker. All other properties are read by `import`.
//!
//! Effects: reads files below `/proc`, `/etc/passwd`, and the properties files of the JVMs; those of `owner`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::str::FromStr;

use thiserror::Error;

use crate::machine::process_counters::Stat;
use crate::machine::processes::{command_line, is_in_container, may_be_truncated, pids, strings};
use crate::model::Role;

use super::command::{JSVC, WITH_VALUE, owned, recognized, without_jsvc};
use super::import::{effective, started_by};
use super::owner::unit_of;
use super::service::{Jvm, ServiceManager};
use super::tree::{below, read_text};

/// Programs that restart their child process when it exits. The kernel keeps only 15 characters of a process name.
const SUPERVISORS: [&str; 6] = ["supervisord", "runsv", "s6-supervise", "supervise", "containerd-shim", "conmon"];

/// Why the settings of a JVM are unknown.
#[derive(Debug, Error)]
pub enum ReadError {
    /// An ordinary user may read only a few files about the processes of other users.
    #[error("{} cannot be read: permission denied", .0.display())]
    Denied(PathBuf),
    /// The way in which the JVM runs, and what to do.
    #[error("{0}")]
    Unsupported(String),
}

/// Returns every JVM of the two services, in the order of their pids. `root` is `/`, or the root of a similar directory
/// tree.
pub fn jvms(root: &Path) -> Result<Vec<Jvm>, ReadError> {
    Ok(without_parents(root, each_jvm(root).collect::<Result<_, _>>()?))
}

/// As [`jvms`], for a caller that looks for a known one: a JVM that cannot be read is left out.
pub fn readable_jvms(root: &Path) -> Vec<Jvm> {
    without_parents(root, each_jvm(root).flatten().collect())
}

fn each_jvm(root: &Path) -> impl Iterator<Item = Result<Jvm, ReadError>> {
    pids(&root.join("proc")).into_iter().filter_map(|pid| jvm(root, pid).transpose())
}

fn without_parents(root: &Path, mut jvms: Vec<Jvm>) -> Vec<Jvm> {
    // jsvc runs the JVM in a child process with the same command line.
    let status = |jvm: &Jvm| fs::read_to_string(root.join(format!("proc/{}/status", jvm.pid))).unwrap_or_default();
    let parents: Vec<i32> = jvms.iter().map(|jvm| number(&status(jvm), "PPid")).collect();
    jvms.retain(|jvm| !parents.contains(&jvm.pid));
    jvms
}

/// Returns `None` for any other process, for one in a container, and for a process that exited while it was read.
fn jvm(root: &Path, pid: i32) -> Result<Option<Jvm>, ReadError> {
    let at = |name: &str| root.join(format!("proc/{pid}/{name}"));
    let read = |name: &str| unless_denied(&at(name), fs::read(at(name)));
    let link = |name: &str| unless_denied(&at(name), fs::read_link(at(name)));
    let text = |name: &str| read(name).map(|bytes| String::from_utf8_lossy(&bytes).into_owned());
    let command = command_line(&at("")).unwrap_or_default();
    let mut properties = |path: &Path| read_text(root, &below(root, path));
    let directory = fs::read_link(at("cwd")).unwrap_or_default();
    // First use only what every user may read, so that an unrelated process of another user causes no error.
    let mut words = without_jsvc(&strings(&command));
    // `exec -a` and links give Java another name.
    let java = fs::read_link(at("exe")).ok().filter(|exe| exe.ends_with("java"));
    if let Some((first, java)) = words.first_mut().zip(java).filter(|(first, _)| !Path::new(first).ends_with("java")) {
        *first = java.display().to_string();
    }
    // The root directory of a container looks like `/`.
    let chroot = fs::read_link(at("root")).ok().filter(|directory| directory != Path::new("/"));
    if chroot.is_none() && is_in_container(&at(""), root, Path::new("/")) {
        return Ok(None);
    }
    if recognized(&words, &directory, BTreeMap::new(), &mut properties).is_none() {
        let Some(complete) = complete_words(root, pid, &command)? else { return Ok(None) };
        words = complete;
    }
    let variables = strings(&read("environ")?);
    let variables = variables.iter().filter_map(|pair| pair.split_once('=')).map(owned).collect();
    let Some(jvm) = recognized(&words, &link("cwd")?, variables, &mut properties) else { return Ok(None) };
    if let Some(chroot) = chroot {
        return Err(ReadError::Unsupported(format!(
            "{} (pid {pid}) runs with the root directory {}, which kafka-node does not support: start it without RootDirectory= and with full paths \
             in its properties file, then try again",
            jvm.role,
            chroot.display()
        )));
    }
    let status = text("status")?;
    let (uid, gid) = (number(&status, "Uid"), number(&status, "Gid"));
    let program = if jvm.program.is_absolute() { jvm.program } else { without_deleted(&link("exe")?) };
    let passwd = fs::read_to_string(root.join("etc/passwd")).unwrap_or_default();
    let mut manager =
        parent_manager(root, &status, &SUPERVISORS).map_or_else(|| unit_of(root, pid), ServiceManager::Other);
    if manager == ServiceManager::None {
        let other =
            parent_manager(root, &status, &JSVC).or_else(|| exhibitor(root).filter(|_| jvm.role == Role::ZooKeeper));
        manager = other.map_or(manager, ServiceManager::Other);
    }
    let jvm = Jvm {
        pid,
        start_time: Stat::parse(&read("stat")?).map_or(0, |stat| stat.start_time),
        program,
        user: user(&passwd, uid).unwrap_or_else(|| uid.to_string()),
        uid,
        gid,
        open_files: open_files(&text("limits")?),
        output: link("fd/1")?,
        manager,
        ..jvm
    };
    // An exiting process loses its files in `/proc` one by one, the command line among the first. So discard the result
    // if the command line has changed.
    let process = with_role(jvm, root);
    Ok(command_line(&at("")).is_ok_and(|now| now == command).then_some(process))
}

/// Completes the arguments of a JVM whose command line the kernel truncates before the main class. If the JVM seems to
/// be one of the services, the missing arguments are taken from its unit.
fn complete_words(root: &Path, pid: i32, command: &[u8]) -> Result<Option<Vec<String>>, ReadError> {
    let mut words = strings(command);
    let is_java = words.first().is_some_and(|word| word.rsplit('/').next() == Some("java"));
    let names_a_service = words.iter().any(|word| word.contains("kafka") || word.contains("zookeeper"));
    if !is_java || !names_a_service || !may_be_truncated(command) {
        return Ok(None);
    }
    let ServiceManager::Unit(name) = unit_of(root, pid) else {
        return Err(ReadError::Unsupported(format!(
            "cannot read the settings of a JVM: the kernel shows only the first {} bytes of the command line of pid {pid}; run this command as root, or start that JVM with a shorter class path",
            command.len()
        )));
    };
    let Some(jvm) = started_by(root, &name) else { return Ok(None) };
    // The last argument is truncated. That is usually the class path, the longest argument, so drop everything from it
    // on.
    let complete = words.iter().position(|word| WITH_VALUE.contains(&word.as_str())).unwrap_or(words.len() - 1);
    words.truncate(complete);
    words.extend(Jvm { args: Vec::new(), ..jvm }.arguments());
    Ok(Some(words))
}

/// After an update of Java, the kernel marks the path of the program that still runs.
fn without_deleted(program: &Path) -> PathBuf {
    program.to_string_lossy().trim_end_matches(" (deleted)").into()
}

/// A missing file counts as empty: its process has exited, or the directory tree is an incomplete copy.
fn unless_denied<T: Default>(path: &Path, read: io::Result<T>) -> Result<T, ReadError> {
    match read {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Err(ReadError::Denied(path.to_owned())),
        read => Ok(read.unwrap_or_default()),
    }
}

/// The first parent process with one of these names.
fn parent_manager(root: &Path, status: &str, names: &[&str]) -> Option<String> {
    let mut pid: i32 = number(status, "PPid");
    // Limit the number of parents, in case the directory tree is not a real `/proc` and contains a loop.
    for _ in 0..64 {
        let status = fs::read_to_string(root.join(format!("proc/{pid}/status"))).ok()?;
        let name = field(&status, "Name");
        if names.contains(&name) {
            return Some(format!("{name} (pid {pid})"));
        }
        pid = number(&status, "PPid");
    }
    None
}

/// Exhibitor restarts ZooKeeper, but it is not the parent process.
fn exhibitor(root: &Path) -> Option<String> {
    pids(&root.join("proc")).into_iter().find_map(|pid| {
        let words = strings(&command_line(&root.join(format!("proc/{pid}"))).ok()?);
        let is_jar = |word: &String| {
            Path::new(word).file_name().is_some_and(|name| name.to_string_lossy().starts_with("exhibitor"))
        };
        words.iter().any(is_jar).then(|| format!("exhibitor (pid {pid})"))
    })
}

/// Sets the role to controller if the properties file below `root` says so, because brokers and controllers have
/// the same main class.
pub(super) fn with_role(mut jvm: Jvm, root: &Path) -> Jvm {
    let text = read_text(root, &below(root, &jvm.properties)).unwrap_or_default();
    if effective(&jvm, text.as_bytes()).get("process.roles").is_some_and(|roles| roles == "controller") {
        jvm.role = Role::Controller;
    }
    jvm
}

/// The first word after `key:` in `/proc/PID/status`.
pub(super) fn field<'a>(status: &'a str, key: &str) -> &'a str {
    let line = status.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(':'));
    line.and_then(|line| line.split_whitespace().next()).unwrap_or_default()
}

fn number<T: FromStr + Default>(status: &str, key: &str) -> T {
    field(status, key).parse().unwrap_or_default()
}

/// The soft limit in `/proc/PID/limits`. A JVM raises its soft limit to the hard limit.
fn open_files(limits: &str) -> u64 {
    let line = limits.lines().find_map(|line| line.strip_prefix("Max open files")).unwrap_or_default();
    match line.split_whitespace().next() {
        Some("unlimited") => u64::MAX,
        number => number.and_then(|number| number.parse().ok()).unwrap_or_default(),
    }
}

fn user(passwd: &str, uid: u32) -> Option<String> {
    // name:password:uid:..
    let mut names = passwd.lines().filter_map(|line| line.split_once(':').zip(line.split(':').nth(2)));
    names.find(|(_, id)| id.parse() == Ok(uid)).map(|((name, _), _)| name.to_owned())
}
