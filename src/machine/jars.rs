//! Opens the jars of a service as its JVM does. Java skips a jar that it cannot open or read, and says only that a class
//! is missing. `preflight` and `jvm::installation` look here for the reason.
//!
//! Effects: reads the end of each jar; root starts a child, which does that as the service's user.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use memchr::memmem;
use nix::errno::Errno;
use serde::{Deserialize, Serialize};

use crate::plan::ServiceSpec;

use super::host::as_root;
use super::owner::become_owner_with;
use super::programs::run;

/// The hidden command that runs [`serve`].
const COMMAND: &str = "open-jars";
/// A zip file ends with a record of 22 bytes that begins so, and a comment of up to 65,535 bytes.
const LAST_RECORD: &[u8] = b"PK\x05\x06";
const LONGEST_END: u64 = 22 + 65_535;

/// Why Java skips a jar. The one that explains most comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Fault {
    /// EPERM. Modes and SELinux give EACCES; this is the answer of a daemon that judges each open through fanotify.
    NotPermitted,
    /// EACCES.
    Denied,
    /// It is truncated or a dangling link, or its disk fails.
    Damaged,
}

/// A jar that Java skips, or a directory of jars that it cannot list.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BadJar {
    pub path: PathBuf,
    pub fault: Fault,
    pub error: String,
}

impl BadJar {
    pub fn new(path: &Path, error: &io::Error) -> BadJar {
        let errno = error.raw_os_error().map(Errno::from_raw);
        let fault = match errno {
            Some(Errno::EPERM) => Fault::NotPermitted,
            Some(Errno::EACCES) => Fault::Denied,
            Some(_) | None => Fault::Damaged,
        };
        let error = errno.map_or_else(|| error.to_string(), |errno| errno.desc().to_owned());
        BadJar { path: path.to_owned(), fault, error }
    }

    /// Whether another user may be able to open it.
    pub fn depends_on_user(&self) -> bool {
        self.fault != Fault::Damaged
    }
}

/// The entries of the class path of `service`, and the jars of its agents.
pub(crate) fn entries(service: &ServiceSpec) -> Vec<PathBuf> {
    let args = || service.args.iter().map(|arg| arg.text.as_str());
    let class_path = args().skip_while(|arg| *arg != "-cp").nth(1).unwrap_or_default().split_terminator(':');
    let agents = args().filter_map(|arg| arg.strip_prefix("-javaagent:")?.split('=').next());
    class_path.chain(agents).map(PathBuf::from).collect()
}

/// What Java opens for an entry of a class path: for `DIRECTORY/*` the jars in it, otherwise the entry. Blocks.
pub(crate) fn expand(entry: &Path) -> Result<Vec<PathBuf>, BadJar> {
    let Some(directory) = entry.parent().filter(|_| entry.ends_with("*")) else { return Ok(vec![entry.to_owned()]) };
    let listed = match fs::read_dir(directory) {
        Ok(listed) => listed,
        Err(error) if error.kind() == ErrorKind::PermissionDenied => return Err(BadJar::new(directory, &error)),
        Err(_) => return Ok(Vec::new()),
    };
    let is_jar = |path: &PathBuf| path.extension().is_some_and(|end| end == "jar" || end == "JAR");
    let mut jars: Vec<PathBuf> = listed.flatten().map(|it| it.path()).filter(is_jar).collect();
    jars.sort();
    Ok(jars)
}

/// The jars of `entries` that a JVM of this process's user would skip. Blocks.
pub(crate) fn bad_jars(entries: &[PathBuf]) -> Vec<BadJar> {
    let mut found = Vec::new();
    for entry in entries {
        match expand(entry) {
            Ok(jars) => found.extend(jars.iter().filter_map(|jar| Some(BadJar::new(jar, &open(jar).err()?)))),
            Err(directory) => found.push(directory),
        }
    }
    found
}

/// As [`bad_jars`], but root gets the result for the owner of `state_dir`, with the `groups` of the unit. That needs a
/// process, because fapolicyd ignores the ids of a thread. Blocks for up to `limit`, or as long as a disk does.
pub(crate) fn bad_jars_of_owner(
    state_dir: &Path,
    groups: &[String],
    entries: &[PathBuf],
    limit: Duration,
) -> Vec<BadJar> {
    if !as_root() || !fs::metadata(state_dir).is_ok_and(|it| it.uid() != 0) {
        return bad_jars(entries);
    }
    let request = serde_json::to_string(&(state_dir, groups, entries)).unwrap_or_default();
    let reply = run(Command::new("/proc/self/exe").arg(COMMAND), &request, limit);
    reply.ok().and_then(|reply| serde_json::from_str(&reply.out).ok()).unwrap_or_else(|| bad_jars(entries))
}

/// The child of [`bad_jars_of_owner`]: reads its request from stdin, and returns the reply.
pub(crate) fn serve() -> io::Result<String> {
    let request = io::read_to_string(io::stdin())?;
    let (state_dir, groups, entries): (PathBuf, Vec<String>, Vec<PathBuf>) =
        serde_json::from_slice(request.as_bytes())?;
    become_owner_with(&state_dir, &groups)?;
    Ok(serde_json::to_string(&bad_jars(&entries))?)
}

fn open(jar: &Path) -> io::Result<()> {
    let length = match fs::metadata(jar) {
        Ok(found) if found.is_file() => found.len(),
        // A directory of classes.
        Ok(_) => return Ok(()),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            // A class path may name what does not exist.
            let Ok(target) = fs::read_link(jar) else { return Ok(()) };
            return Err(io::Error::other(format!("it is a link to {}, which does not exist", target.display())));
        }
        Err(error) => return Err(error),
    };
    let (mut file, mut end) = (File::open(jar)?, Vec::new());
    file.seek(SeekFrom::Start(length.saturating_sub(LONGEST_END)))?;
    file.take(LONGEST_END).read_to_end(&mut end)?;
    match memmem::rfind(&end, LAST_RECORD) {
        Some(at) if end.len() - at >= 22 => Ok(()),
        Some(_) | None => Err(io::Error::other(format!("it is truncated at {length} bytes, or is no zip file"))),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    fn truncated_and_dangling_jars_are_found_and_nothing_else() {
        let dir = tempfile::tempdir().expect("a directory");
        let at = |name: &str| dir.path().join(name);
        let whole = [&[7; 100_000][..], LAST_RECORD, &[0; 18]].concat();
        for (name, length) in [("whole.jar", 100_022), ("cut.jar", 100_021), ("empty.jar", 0), ("notes.txt", 5)] {
            fs::write(at(name), &whole[..length]).expect("written");
        }
        symlink("/nowhere/a.jar", at("link.jar")).expect("a link");
        let found = bad_jars(&[at("*"), at("absent.jar"), at("absent/*"), at("")]);
        let expected = [
            ("cut.jar", "it is truncated at 100021 bytes, or is no zip file"),
            ("empty.jar", "it is truncated at 0 bytes, or is no zip file"),
            ("link.jar", "it is a link to /nowhere/a.jar, which does not exist"),
        ];
        assert_eq!(found, expected.map(|(name, error)| BadJar::new(&at(name), &io::Error::other(error))));
    }
}
