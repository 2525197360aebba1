//! Writes the files that a JVM needs, before `run_process` starts it. Files that the plan generates ("rendered") are
//! replaced atomically. Files that identify the owner of a data directory (`myid`, `meta.properties`) are written once
//! and never changed.
//!
//! This module never creates data directories. If one is missing, its disk is not mounted. A new `myid` on the disk
//! below the mount point would start this node with the id of a server but without that server's data.
//!
//! Effects: writes and removes files and directories; reads random bytes.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use crate::checks::is_blank;
use crate::machine::atomic_write::{Durability, create_whole, write_whole};
use crate::machine::capped;
use crate::model::SpawnFailure;
use crate::plan::{RenderedFile, ServiceSpec, features, login, properties};

/// Rendered properties may contain passwords that an operator configured, so only their owner, the JVM's user, can read
/// them.
const RENDERED_MODE: u32 = 0o600;
/// Records and `myid` contain no secrets, so the group can read them.
pub(crate) const PLAIN_MODE: u32 = 0o640;
const DIRECTORY_MODE: u32 = 0o750;
/// The file beside its properties in which a ZooKeeper server with ZOOKEEPER-3829 lists the members that it has got
/// from its leader. No server reads it.
pub(crate) const LAST_SEEN_MEMBERS: &str = "zookeeper.properties.dynamic.next";

pub(super) fn prepare(spec: &ServiceSpec) -> Result<(), SpawnFailure> {
    make_directory(&spec.directory)?;
    for file in &spec.files {
        if let Some(parent) = file.path.parent() {
            make_directory(parent)?;
        }
        if file.path.ends_with("zookeeper.properties") {
            // The list of an earlier run would look like that of the next one.
            let _ = fs::remove_file(file.path.with_file_name(LAST_SEEN_MEMBERS));
        }
        write_whole(&file.path, text_for_start(file)?.as_bytes(), RENDERED_MODE, Durability::Process)
            .map_err(|error| failure(&file.path, &error))?;
    }
    write_identity(&spec.identity)
}

fn text_for_start(file: &RenderedFile) -> Result<String, SpawnFailure> {
    if !login::is_needed(&file.text) {
        return Ok(file.text.clone());
    }
    Ok(login::with_login(&file.text, &random()?))
}

pub(crate) fn random<const N: usize>() -> Result<[u8; N], SpawnFailure> {
    let (source, mut random) = (Path::new("/dev/urandom"), [0; N]);
    File::open(source).and_then(|mut dev| dev.read_exact(&mut random)).map_err(|error| failure(source, &error))?;
    Ok(random)
}

pub(crate) fn write_identity(files: &[RenderedFile]) -> Result<(), SpawnFailure> {
    if !files.iter().any(|file| file.path.ends_with(features::FILE)) {
        for meta in files.iter().filter(|file| file.path.ends_with("meta.properties")) {
            remove_later_features(&meta.path.with_file_name(features::FILE))?;
        }
    }
    for file in files {
        if file.path.ends_with(features::FILE) {
            write_features(file)?;
            continue;
        }
        remove_blank(&file.path).map_err(|error| failure(&file.path, &error))?;
        if !file.text.is_empty() {
            write_once(file)?;
        }
    }
    Ok(())
}

/// Removes an empty file, which prevents the service from starting. A full disk leaves such files, and they contain
/// nothing to lose.
fn remove_blank(path: &Path) -> io::Result<()> {
    match capped::read(path, capped::SHORT) {
        Ok(present) if is_blank(&present) => fs::remove_file(path),
        // If the file cannot be read, the code that needs it reports that.
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Writes `myid` or `meta.properties` if the file does not exist. Fails if it exists with another id.
fn write_once(file: &RenderedFile) -> Result<(), SpawnFailure> {
    let path = &file.path;
    write_if_absent(path, file.text.as_bytes())?;
    check_id(file, &capped::read(path, capped::SHORT).map_err(|error| failure(path, &error))?)
}

/// Writes the features of a new cluster if the controller's directory is not formatted yet. A formatted directory
/// belongs to a cluster that already has features. Kafka reads the file at each start, so one that it cannot use is
/// replaced; that changes no feature of a cluster that has a metadata log.
fn write_features(file: &RenderedFile) -> Result<(), SpawnFailure> {
    if capped::read(&file.path, capped::SHORT).is_ok_and(|present| features::is_of_later_release(&present, &file.text))
    {
        return write_whole(&file.path, &features::encoded(&file.text), PLAIN_MODE, Durability::PowerCut)
            .map_err(|error| failure(&file.path, &error));
    }
    match file.path.with_file_name("meta.properties").exists() {
        true => Ok(()),
        false => write_if_absent(&file.path, &features::encoded(&file.text)),
    }
}

/// Kafka 3 needs no file with features, and exits if it finds that of Kafka 4. A controller has that one if it joined
/// during an upgrade that was then taken back.
fn remove_later_features(path: &Path) -> Result<(), SpawnFailure> {
    if capped::read(path, capped::SHORT).is_ok_and(|present| features::is_of_later_release(&present, "")) {
        fs::remove_file(path).map_err(|error| failure(path, &error))?;
    }
    Ok(())
}

fn write_if_absent(path: &Path, content: &[u8]) -> Result<(), SpawnFailure> {
    create_whole(path, content, PLAIN_MODE).map_err(|error| failure(path, &error))
}

/// Compares the ids like the services do: ZooKeeper reads the first line of `myid` as a number, and Kafka adds its own
/// properties to `meta.properties`.
fn check_id(file: &RenderedFile, present: &[u8]) -> Result<(), SpawnFailure> {
    let (configured, mut stored) = (properties::parse(file.text.as_bytes()), properties::parse(present));
    // Kafka without ZooKeeper accepts the file of a broker that migrated (`MetaProperties`, version 0). Whether it
    // migrated is checked before a start.
    if !stored.iter().any(|(key, _)| key == "node.id") {
        let node_id =
            stored.iter().find(|(key, _)| key == "broker.id").map(|(_, id)| ("node.id".to_owned(), id.clone()));
        stored.extend(node_id.into_iter().flat_map(|node_id| [node_id, ("version".to_owned(), "1".to_owned())]));
    }
    let differs = configured.iter().find(|property| !stored.contains(property));
    let present = String::from_utf8_lossy(present);
    let (found, wanted) = match (configured.len(), differs) {
        (0 | 1, _) => (present.lines().next().unwrap_or_default().trim(), file.text.trim()),
        (_, None) => return Ok(()),
        (_, Some((key, wanted))) => {
            (stored.iter().find(|(name, _)| name == key).map_or("", |(_, value)| value), wanted.as_str())
        }
    };
    if found == wanted || found.parse::<i64>().is_ok_and(|id| wanted.parse() == Ok(id)) {
        return Ok(());
    }
    let shown: String = found.chars().take(40).collect();
    Err(SpawnFailure::Files(format!(
        "{} contains \"{shown}\", but the configuration says {wanted}; kafka-node never overwrites this file: check whether the directory belongs \
         to another node",
        file.path.display()
    )))
}

pub(crate) fn make_directory(path: &Path) -> Result<(), SpawnFailure> {
    DirBuilder::new().recursive(true).mode(DIRECTORY_MODE).create(path).map_err(|error| failure(path, &error))
}

fn failure(path: &Path, error: &io::Error) -> SpawnFailure {
    SpawnFailure::Files(format!("{}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(path: &Path, text: &str) -> RenderedFile {
        RenderedFile { path: path.to_owned(), text: text.to_owned() }
    }

    #[test]
    fn my_id_is_written_once_and_never_overwritten() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("myid");
        write_once(&rendered(&path, "2\n")).expect("the first time");
        assert_eq!(fs::read_to_string(&path).expect("myid"), "2\n");
        write_once(&rendered(&path, "2\n")).expect("the same again");
        let error = write_once(&rendered(&path, "3\n")).expect_err("another id").to_string();
        assert!(error.contains("contains \"2\"") && error.contains("says 3"), "{error}");
        assert_eq!(fs::read_to_string(&path).expect("myid"), "2\n");
        assert_eq!(
            fs::read_dir(dir.path()).expect("entries").count(),
            1,
            "no temporary file stays in a data directory"
        );
    }

    #[test]
    fn my_id_written_by_hand_is_read_as_zookeeper_reads_it() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("myid");
        for spelled in ["7", " 7 \n", "7\r\nsecond line", "07"] {
            fs::write(&path, spelled).expect("write");
            write_once(&rendered(&path, "7\n")).unwrap_or_else(|failure| panic!("{spelled:?}: {failure}"));
        }
        for foreign in ["\n7", "seven", "70"] {
            fs::write(&path, foreign).expect("write");
            write_once(&rendered(&path, "7\n")).expect_err(foreign);
            assert_eq!(fs::read_to_string(&path).expect("myid"), foreign);
        }
    }

    #[test]
    fn an_empty_identity_file_is_written_again() {
        let dir = tempfile::tempdir().expect("a directory");
        let (own, kafkas) = (dir.path().join("myid"), dir.path().join("meta.properties"));
        for blank in ["", "\n", "\0\0"] {
            fs::write(&own, blank).expect("write");
            fs::write(&kafkas, blank).expect("write");
            write_identity(&[rendered(&own, "7\n"), rendered(&kafkas, "")]).expect("written");
            assert_eq!(fs::read_to_string(&own).expect("myid"), "7\n");
            assert!(!kafkas.exists(), "Kafka creates this file itself");
        }
        fs::write(&kafkas, "broker.id=1\n").expect("write");
        write_identity(&[rendered(&kafkas, "")]).expect("left alone");
        assert!(kafkas.exists());
    }

    #[test]
    fn only_a_new_controller_gets_features() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = rendered(&dir.path().join(features::FILE), "metadata.version=33\ngroup.version=1\n");
        write_features(&file).expect("a new directory");
        write_features(&file).expect("again, after a crash before meta.properties");
        let written = fs::read(&file.path).expect("the features");
        assert_eq!(written, features::encoded(&file.text));
        fs::remove_file(&file.path).expect("removed");
        fs::write(dir.path().join("meta.properties"), "version=1\n").expect("formatted");
        write_features(&file).expect("nothing to do");
        assert!(!file.path.exists(), "its cluster has features already");
    }

    #[test]
    fn kafka_3_starts_without_the_features_that_kafka_node_wrote_for_kafka_4() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join(features::FILE);
        let identity = [rendered(&dir.path().join("meta.properties"), "version=1\nnode.id=1\n")];
        for (present, stays) in [(features::encoded(&features::text("4.4.0")), false), (b"formatted".to_vec(), true)] {
            fs::write(&path, present).expect("written");
            write_identity(&identity).expect("written");
            assert_eq!(path.exists(), stays);
        }
    }

    #[test]
    fn the_features_of_a_later_release_are_replaced_if_kafka_node_wrote_them() {
        let dir = tempfile::tempdir().expect("a directory");
        fs::write(dir.path().join("meta.properties"), "version=1\n").expect("formatted");
        let text = |release| features::of_release(release).map(|(name, level)| format!("{name}={level}\n")).collect();
        let [earlier, planned, later]: [String; 3] = ["4.0.0", "4.1.0", "4.4.0"].map(text);
        let (file, foreign) =
            (rendered(&dir.path().join(features::FILE), &planned), "metadata.version=33\n".to_owned());
        for (present, expected) in [(&later, &planned), (&earlier, &earlier), (&foreign, &foreign)] {
            fs::write(&file.path, features::encoded(present)).expect("written");
            write_features(&file).expect("done");
            assert!(fs::read(&file.path).expect("the features") == features::encoded(expected), "{present}");
        }
    }

    #[test]
    fn a_missing_data_directory_is_not_created() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("not-mounted/myid");
        let error = write_once(&rendered(&path, "1\n")).expect_err("no directory").to_string();
        assert!(error.contains("not-mounted/myid"), "{error}");
        assert!(!dir.path().join("not-mounted").exists());
    }

    #[test]
    fn an_oversized_identity_file_is_named_and_stays() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("meta.properties");
        File::create(&path).and_then(|file| file.set_len(capped::SHORT + 1)).expect("a file of zeros");
        let file = RenderedFile { path: path.clone(), text: "version=1\nnode.id=1\n".to_owned() };
        let failure = write_identity(&[file]).expect_err("refused").to_string();
        assert!(failure.contains("meta.properties: it has more than 1 MB"), "{failure}");
        assert_eq!(fs::metadata(&path).expect("still there").len(), capped::SHORT + 1);
    }
}
