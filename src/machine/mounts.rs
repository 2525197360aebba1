//! What is mounted, and what should be mounted: `/proc/self/mountinfo` and `/etc/fstab`. `start_facts`, `surroundings` and
//! `cgroup` call it.
//!
//! Effects: reads both files.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};

use crate::config::{Config, JavaHome, Paths};

use super::Fact;
use super::capped;
use super::host::{HostRoot, release_directory};
use super::node_release::chosen_release;

/// All mounts, in the kernel's order: if two have the same mount point, the later one hides the earlier one.
pub(crate) fn mounts(root: &HostRoot) -> Fact<Vec<Mount>> {
    let path = "/proc/self/mountinfo";
    fs::read(root.at(path)).map(|bytes| mount_info(&bytes)).map_err(|error| format!("{path}: {error}"))
}

/// Mount points in `/etc/fstab` that are not mounted. The kernel lists them without links. Only those above `path` are
/// resolved, because another one may be on a disk that hangs.
fn not_mounted(root: &HostRoot, path: &Path) -> Vec<PathBuf> {
    let mut points = fs::read(root.at("/etc/fstab")).map(|bytes| fstab(&bytes)).unwrap_or_default();
    let mounts = mounts(root).unwrap_or_default();
    let is_mounted = |point: &Path| mounts.iter().any(|mount| mount.point == point);
    points.retain(|point| !(is_mounted(point) || path.starts_with(point) && is_mounted(&resolved(point))));
    points
}

/// The mount point of a data directory if it is not mounted, according to `/etc/fstab` or to the file `record`, which
/// contains the mount points of earlier starts. The latter count only while the directory is empty, because an operator
/// may have moved the data.
pub(crate) fn missing(root: &HostRoot, path: &Path, record: &Path, empty: bool) -> Option<String> {
    let mut points = not_mounted(root, path);
    if empty {
        let mounts = mounts(root).unwrap_or_default();
        let before = capped::read_to_string(record, capped::SHORT).unwrap_or_default();
        let before = before.lines().map(PathBuf::from).filter(|point| point.is_absolute());
        points.extend(before.filter(|point| !mounts.iter().any(|mount| mount.point == *point)));
    }
    above_or_behind_link(&points, path)
}

/// The mount point of the file system that contains `path`.
pub(crate) fn point(root: &HostRoot, path: &Path) -> Option<PathBuf> {
    mount_of(path, &mounts(root).ok()?).ok().map(|mount| mount.point)
}

/// The mount that contains `path`, or will contain it once `path` exists.
pub(crate) fn mount_of(path: &Path, mounts: &[Mount]) -> Fact<Mount> {
    let real = resolved(path);
    // If two mounts have the same mount point, the later one hides the earlier one; `max_by_key` returns the later one.
    let above = mounts.iter().filter(|mount| real.starts_with(&mount.point));
    above.max_by_key(|mount| mount.point.components().count()).cloned().ok_or("no mount contains it".to_owned())
}

/// `path` with links resolved as far as the path exists. If a link's target is missing, the path of that target.
fn resolved(path: &Path) -> PathBuf {
    let of_parent = || Some(path.parent().map(resolved)?.join(path.file_name()?));
    match (fs::canonicalize(path), fs::read_link(path)) {
        (Ok(real), _) => real,
        (Err(_), Ok(target)) => path.parent().map_or(target.clone(), |parent| parent.join(&target)),
        (Err(_), Err(_)) => of_parent().unwrap_or_else(|| path.to_path_buf()),
    }
}

/// As [`above`], also for the place to which the links in `path` lead.
fn above_or_behind_link(not_mounted: &[PathBuf], path: &Path) -> Option<String> {
    above(not_mounted, path).or_else(|| above(not_mounted, &resolved(path)))
}

/// The first of the mount points `not_mounted` that is `path` or a directory above it.
fn above(not_mounted: &[PathBuf], path: &Path) -> Option<String> {
    not_mounted.iter().find(|point| path.starts_with(point)).map(|point| point.display().to_string())
}

/// The mount point of `/etc/fstab`, at `path` or above it, that is not mounted.
pub fn unmounted(root: &HostRoot, path: &Path) -> Option<String> {
    above_or_behind_link(&not_mounted(root, path), path)
}

/// The mount point of `/etc/fstab` that is not mounted, and has Kafka, Java or one of kafka-node's own directories.
pub(crate) fn awaited(root: &HostRoot, config: &Config) -> Option<String> {
    let java = match &config.java {
        JavaHome::Path(home) => Some(home.clone()),
        JavaHome::Auto => root.variable("JAVA_HOME").map(PathBuf::from),
    };
    let upgraded = chosen_release(config).map(|it| release_directory(&config.kafka.home, &it.kafka));
    let Paths { state_dir, log_dir, .. } = &config.paths;
    let always = [&config.kafka.home, state_dir, log_dir];
    let mut needed = always.into_iter().chain(&java).chain(&upgraded).chain(&config.zookeeper.home);
    needed.find_map(|path| above_or_behind_link(&not_mounted(root, path), path))
}

fn mount_info(bytes: &[u8]) -> Vec<Mount> {
    let text = String::from_utf8_lossy(bytes);
    let mount = |line: &str| {
        let (left, right) = line.split_once(" - ")?;
        let mut left = left.split(' ').skip(2);
        let (device, root, point, of_mount) = (left.next()?, left.next()?, left.next()?, left.next()?);
        let mut right = right.split(' ');
        let (kind, _source, of_system) = (right.next()?, right.next()?, right.next().unwrap_or_default());
        Some(Mount {
            point: unescape(point),
            root: unescape(root),
            kind: kind.into(),
            options: of_mount.split(',').chain(of_system.split(',')).map(str::to_owned).collect(),
            device: device.into(),
        })
    };
    text.lines().filter_map(mount).collect()
}

/// Mount points that should be mounted after a boot: not those with `noauto`, not swap, not the root.
fn fstab(bytes: &[u8]) -> Vec<PathBuf> {
    let text = String::from_utf8_lossy(bytes);
    let point = |line: &str| {
        let mut fields = line.split_whitespace();
        let (_device, point, kind) = (fields.next()?, fields.next()?, fields.next()?);
        let mounts_at_boot =
            kind != "swap" && !fields.next().unwrap_or_default().split(',').any(|option| option == "noauto");
        let point = unescape(point);
        (mounts_at_boot && point.is_absolute() && point != Path::new("/")).then_some(point)
    };
    text.lines().map(str::trim).filter(|line| !line.starts_with('#')).filter_map(point).collect()
}

/// Both files write a blank or a backslash as a backslash and three octal digits.
fn unescape(field: &str) -> PathBuf {
    let mut parts = field.split('\\');
    let mut path = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.get(..3).and_then(|digits| u8::from_str_radix(digits, 8).ok()) {
            Some(byte) => {
                path.push(char::from(byte));
                path.push_str(part.get(3..).unwrap_or_default());
            }
            None => path = path + "\\" + part,
        }
    }
    path.into()
}

/// A mounted file system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Mount {
    pub point: PathBuf,
    /// The part of the file system that is mounted. In a container, this may be only a part of a cgroup hierarchy.
    pub root: PathBuf,
    /// The file system type, e.g. `xfs`.
    pub kind: String,
    /// Options of the mount and of the file system.
    pub options: Vec<String>,
    /// The device number, e.g. `8:17`.
    pub device: String,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn fstab_names_what_is_to_be_mounted() {
        let text = b"# a comment\nUUID=1 / xfs defaults 0 0\n/dev/sdb1\t/data  xfs defaults,nofail 0 0\n/dev/sdc /mnt\\040x ext4 noauto 0 0\n\
                     /dev/sdd /my\\040disk ext4\n/dev/sde none swap sw 0 0\nbroken\n";
        assert_eq!(fstab(text), [PathBuf::from("/data"), PathBuf::from("/my disk")]);
    }

    #[test]
    fn a_start_awaits_only_the_mounts_of_its_programs_and_its_own_directories() {
        let dir = tempfile::tempdir().expect("a directory");
        for (file, text) in [
            ("etc/fstab", "/dev/sdb /late xfs nofail\n/dev/sdc /there xfs defaults\n/dev/sdd /opt xfs nofail\n"),
            ("proc/self/mountinfo", "1 0 8:32 / /there rw - xfs /dev/sdc rw\n"),
        ] {
            fs::create_dir_all(dir.path().join(file).parent().expect("a directory")).expect("created");
            fs::write(dir.path().join(file), text).expect("written");
        }
        std::os::unix::fs::symlink("/late/kafka_2.13-3.9.1", dir.path().join("link")).expect("linked");
        let root = HostRoot { root: dir.path().to_owned(), environment: Vec::new() };
        let awaits = |root: &HostRoot, line: &str| {
            let text = format!("{line}\n[[node]]\nname = 'a'\nid = 1\n");
            awaited(root, &crate::config::read(&[("f".to_owned(), &text)], Some("a"), &[]).expect("valid"))
        };
        let link = format!("kafka.home = '{}/link'", dir.path().display());
        for line in [
            "kafka.home = '/late/kafka'",
            "kafka.home = '/k'\njava.home = '/late/jdk'",
            "kafka.home = '/k'\npaths.state_dir = '/late/state'",
            &link,
        ] {
            assert_eq!(awaits(&root, line).as_deref(), Some("/late"), "{line}");
        }
        assert_eq!(
            [
                awaits(&root, "kafka.home = '/there/kafka'"),
                awaits(&root, "kafka.home = '/k'\nkafka.log_dirs = ['/late/logs']")
            ],
            [None, None]
        );
        assert_eq!(awaits(&root, "kafka.home = '/k'\nzookeeper.home = '/late/zookeeper'").as_deref(), Some("/late"));
        fs::write(dir.path().join("release"), "kafka=3.9.1\n").expect("written");
        let upgraded = format!("kafka.home = '/usr'\npaths.state_dir = '{}'", dir.path().display());
        assert_eq!([awaits(&root, "kafka.home = '/usr'"), awaits(&root, &upgraded)], [None, Some("/opt".to_owned())]);
        let root = HostRoot { environment: vec![("JAVA_HOME".to_owned(), "/late/jdk".to_owned())], ..root };
        assert_eq!(awaits(&root, "kafka.home = '/k'").as_deref(), Some("/late"));
    }

    #[test]
    fn fstab_may_name_a_mount_point_through_a_link() -> std::io::Result<()> {
        let dir = tempfile::tempdir()?;
        let at = |below: &str| dir.path().join(below);
        ["etc", "proc/self", "real/disk"].into_iter().try_for_each(|below| fs::create_dir_all(at(below)))?;
        std::os::unix::fs::symlink(at("real"), at("link"))?;
        let point = at("link/disk").display().to_string();
        fs::write(at("etc/fstab"), format!("/dev/sdb {point} xfs defaults\n"))?;
        let root = HostRoot { root: dir.path().to_owned(), environment: Vec::new() };
        let look = || missing(&root, &at("link/disk/logs"), &at("record"), false);
        assert_eq!(look(), Some(point));
        let real = at("real/disk").canonicalize()?;
        fs::write(at("proc/self/mountinfo"), format!("1 0 8:16 / {} rw - xfs /dev/sdb rw\n", real.display()))?;
        assert_eq!(look(), None);
        Ok(())
    }

    #[test]
    fn mountinfo_names_what_is() {
        let text = b"1 0 8:1 / / rw,relatime shared:1 - xfs /dev/sda1 rw,attr2\n\
                     3 1 0:40 /a\\134b /my\\040disk\\xy ro,noatime master:2 - nfs4 h:/x rw,vers=4\nbroken\n4 1 8:3 / /no - xfs\n";
        let [first, second] = mount_info(text).try_into().expect("two are whole");
        assert_eq!((first.point, first.kind.as_str(), first.device.as_str()), ("/".into(), "xfs", "8:1"));
        assert_eq!(first.options, ["rw", "relatime", "rw", "attr2"]);
        assert_eq!((second.root, second.point), ("/a\\b".into(), "/my disk\\xy".into()));
    }

    #[test]
    fn the_deepest_and_latest_mount_is_the_one() {
        let mount = |point: &str, kind: &str| Mount { point: point.into(), kind: kind.into(), ..Mount::default() };
        let mounts = [mount("/", "xfs"), mount("/proc", "ext4"), mount("/proc", "proc"), mount("/pro", "x")];
        let kind = |path: &str| mount_of(Path::new(path), &mounts).map(|mount| mount.kind);
        assert_eq!([kind("/proc/1/nothing"), kind("/no such")], [Ok("proc".to_owned()), Ok("xfs".to_owned())]);
        assert!(mount_of(Path::new("/"), &[]).is_err());
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..120), text in "[0-9a-z/:,\\\\ -]{0,80}") {
            for bytes in [bytes.as_slice(), text.as_bytes()] {
                mount_info(bytes);
                fstab(bytes);
            }
            unescape(&text);
        }
    }
}
