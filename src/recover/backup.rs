//! The file of `kafka-node backup`: a tar archive with `backup.json`, the metadata below `metadata/`, and the
//! configuration below `files/`, by its absolute paths. Without a quorum it also lists the partitions, in `disks.json`.
//!
//! Effects: reads the configuration's files, and backups; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufReader, Read};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::unistd::{Gid, Group, Uid, User};
use serde::{Deserialize, Serialize};
use tar::{Archive, Builder, Header};

use crate::config::Config;
use crate::machine::capped;
use crate::machine::clock::unix_seconds;
use crate::model::{MIB, NodeName, Role, size};
use crate::security::bundle::CLIENTS;

use super::copy::{self, Files};
use super::disks;
use super::new_epoch::EPOCH_JUMP;
use super::quorum::Metadata;
use super::rebuild::BrokerDisks;
use super::tree::Tree;

const VERSION: u32 = 1;
const MANIFEST: &str = "backup.json";
const DISKS: &str = "disks.json";
const METADATA: &str = "metadata/";
/// What belongs to the configuration of any node, if it exists.
const OF_THE_UNIT: [&str; 3] =
    ["/etc/sysconfig/kafka-node", "/etc/default/kafka-node", "/etc/systemd/system/kafka-node.service.d"];
/// The levels of directories with files of the configuration: `certs/NODE/FILE` has the most.
const DEPTH: usize = 4;
const LARGEST_SETTINGS: u64 = 16 * MIB;
/// The metadata is read into memory. That of a million partitions has a tenth of this.
const LARGEST_METADATA: u64 = 2048 * MIB;

/// Of the entries of tar that hold the long name or the attributes of the next file. A path has at most 4 kB.
const LONGEST_NAME: u64 = MIB;

/// The first file of a backup. New fields must be optional.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub version: u32,
    /// Seconds since 1970.
    pub made_at: u64,
    pub cluster: String,
    /// Only with KRaft.
    pub cluster_id: Option<String>,
    pub node: NodeName,
    pub quorum: Role,
    /// There was a quorum, so the node's copy has grown since.
    pub had_quorum: bool,
    pub metadata: Metadata,
}

pub(crate) struct Backup {
    pub manifest: Manifest,
    pub bytes: Vec<u8>,
    /// How many files of the configuration it has.
    pub settings: usize,
    /// Why others are missing.
    pub left_out: Vec<String>,
}

impl Manifest {
    pub(crate) fn is_of(&self, config: &Config) -> bool {
        self.cluster == config.cluster && self.cluster_id.as_deref() == config.cluster_id()
    }

    /// Whether a recovery lies between `earlier` and this backup. It may have lost what only `earlier` has.
    pub(crate) fn follows_recovery(&self, earlier: &Manifest) -> bool {
        let epoch = |manifest: &Manifest| manifest.metadata.end.map(|end| end.epoch);
        epoch(self).zip(epoch(earlier)).is_some_and(|(now, then)| now.abs_diff(then) >= EPOCH_JUMP.unsigned_abs() / 2)
    }

    /// Why this backup must not replace `earlier`. A timer would otherwise overwrite the last good one after a loss.
    pub(crate) fn objection_to_replacing(&self, earlier: &Manifest) -> Option<String> {
        if (&earlier.cluster, &earlier.node) != (&self.cluster, &self.node) {
            return Some(format!("it is a backup of {} in the cluster {}", earlier.node, earlier.cluster));
        }
        // A migration begins another log.
        let is_migrated = earlier.quorum == Role::ZooKeeper && self.quorum == Role::Controller;
        let is_other_cluster = earlier.cluster_id != self.cluster_id;
        let has_more = match is_migrated {
            true => earlier.metadata.end.is_some() && self.metadata.end.is_none(),
            false => is_other_cluster || earlier.metadata.end > self.metadata.end,
        };
        has_more.then(|| "it has metadata that this node no longer has".to_owned())
    }
}

/// Makes a backup of this node. Blocks.
pub(crate) fn make(config: &Config, had_quorum: bool) -> Result<Backup, String> {
    let (metadata, files) = copy::of_node(config)?;
    let mut left_out = Vec::new();
    if config.quorum() == Role::ZooKeeper && !files.is_empty() {
        let is_compressed = |(name, _): &(String, _)| name.ends_with(".gz") || name.ends_with(".snappy");
        if files.iter().any(is_compressed) {
            left_out.push("a snapshot that recover can restore: switch off ZooKeeper's compression of them".to_owned());
        } else if let Err(why) = Tree::read(&files) {
            let places = copy::places(config);
            return Err(format!("ZooKeeper's data cannot be restored: {why}; to give it up, move {places} aside"));
        }
    }
    let manifest = Manifest {
        version: VERSION,
        made_at: unix_seconds(),
        cluster: config.cluster.clone(),
        cluster_id: config.cluster_id().map(str::to_owned),
        node: config.this_node().name.clone(),
        quorum: config.quorum(),
        had_quorum,
        metadata,
    };
    let failed = |error: io::Error| format!("cannot make the archive: {error}");
    let mut archive = pack(&manifest, &files).map_err(failed)?;
    if !had_quorum {
        let disks = serde_json::to_vec(&disks::of_node(config)).map_err(|error| failed(error.into()))?;
        add(&mut archive, &manifest, DISKS, &disks).map_err(failed)?;
    }
    let mut settings = 0;
    let paths = settings_files(config);
    // A key store may be protected only by its directory.
    let directories: BTreeSet<&Path> = paths.iter().flat_map(|path| path.ancestors().skip(1)).collect();
    for directory in directories.into_iter().filter(|it| it.parent().is_some()) {
        if let Some(meta) = fs::symlink_metadata(directory).ok().filter(fs::Metadata::is_dir) {
            archive.append_data(&mut header_of(&meta), name_of(directory), io::empty()).map_err(failed)?;
        }
    }
    for path in &paths {
        match read_settings(path) {
            Ok((mut header, bytes)) => {
                archive.append_data(&mut header, name_of(path), &bytes[..]).map_err(failed)?;
                settings += 1;
            }
            Err(error) => left_out.push(format!("{}: {error}", path.display())),
        }
    }
    Ok(Backup { manifest, bytes: archive.into_inner().map_err(failed)?, settings, left_out })
}

fn pack(manifest: &Manifest, files: &Files) -> io::Result<Builder<Vec<u8>>> {
    let mut archive = Builder::new(Vec::new());
    add(&mut archive, manifest, MANIFEST, &serde_json::to_vec_pretty(manifest)?)?;
    for (name, bytes) in files {
        add(&mut archive, manifest, &format!("{METADATA}{name}"), bytes)?;
    }
    Ok(archive)
}

fn add(archive: &mut Builder<Vec<u8>>, manifest: &Manifest, name: &str, bytes: &[u8]) -> io::Result<()> {
    let mut header = Header::new_gnu();
    header.set_size(bytes.len() as u64);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    header.set_mtime(manifest.made_at);
    archive.append_data(&mut header, name, bytes)
}

/// The files that the configuration consists of, or names.
fn settings_files(config: &Config) -> BTreeSet<PathBuf> {
    let own: Vec<PathBuf> = config.origin.texts().files.into_iter().map(|(path, _)| path.into()).collect();
    let mut named = own.clone();
    // Any other directory may be shared with files that are not ours.
    named.extend(own.first().and_then(|it| it.parent()).filter(|it| it.ends_with("kafka-node")).map(Path::to_owned));
    named.extend(config.secrets.files.iter().filter(|it| !it.is_credential).map(|it| it.path.clone()));
    named.extend(config.security.enabled.then(|| config.security.bundle.clone()));
    named.extend(config.kafka.client.properties_file.clone());
    let this = config.this_node();
    let stores = this.properties.iter().chain(&this.member_properties).filter(|it| it.key.ends_with(".location"));
    named.extend(stores.map(|it| PathBuf::from(it.value.trim())).filter(|path| path.is_absolute()));
    named.extend(OF_THE_UNIT.map(PathBuf::from));
    named.push(config.paths.state_dir.join("takeover.json"));
    let mut found = BTreeSet::new();
    for path in named {
        add_files(&path, DEPTH, &mut found);
    }
    found
}

fn add_files(path: &Path, depth: usize, found: &mut BTreeSet<PathBuf>) {
    if path.is_file() {
        let has_dots = path.components().any(|part| part == std::path::Component::ParentDir);
        found.extend(if has_dots { fs::canonicalize(path) } else { std::path::absolute(path) });
    } else if depth > 0 {
        // No node needs the passwords of the applications, and replacing the cluster's secrets does not change them.
        for entry in fs::read_dir(path).into_iter().flatten().flatten().filter(|it| it.file_name() != CLIENTS) {
            add_files(&entry.path(), depth - 1, found);
        }
    }
}

fn name_of(path: &Path) -> PathBuf {
    Path::new("files").join(path.strip_prefix("/").unwrap_or(path))
}

/// With the names of the owners, whose numbers may differ on a new machine. A name that is too long is left out.
fn header_of(meta: &fs::Metadata) -> Header {
    let mut header = Header::new_gnu();
    header.set_metadata(meta);
    if let Ok(Some(user)) = User::from_uid(Uid::from_raw(meta.uid())) {
        let _ = header.set_username(&user.name);
    }
    if let Ok(Some(group)) = Group::from_gid(Gid::from_raw(meta.gid())) {
        let _ = header.set_groupname(&group.name);
    }
    header
}

fn read_settings(path: &Path) -> io::Result<(Header, Vec<u8>)> {
    let file = File::open(path)?;
    let mut header = header_of(&file.metadata()?);
    let bytes = capped::read_opened(&file, LARGEST_SETTINGS)?;
    header.set_size(bytes.len() as u64);
    Ok((header, bytes))
}

/// Opens a backup. `tar` reads a long name into memory whatever its size, so the headers are checked first. Other
/// damage is left to the caller, who meets it too.
fn open(path: &Path) -> io::Result<Archive<File>> {
    let mut headers = Archive::new(File::open(path)?);
    for entry in headers.entries_with_seek()?.raw(true).map_while(Result::ok) {
        let kind = entry.header().entry_type();
        let is_name = kind.is_gnu_longname() || kind.is_gnu_longlink() || kind.is_pax_local_extensions();
        if is_name && entry.size() > LONGEST_NAME {
            return Err(io::Error::other(format!("it has a file name of more than {}", size(LONGEST_NAME))));
        }
    }
    File::open(path).map(Archive::new)
}

/// Reads only the headers and the first file of a backup. Blocks.
pub(crate) fn manifest_of(path: &Path) -> Result<Manifest, String> {
    let mut archive = open(path).map_err(|error| format!("{}: {error}", path.display()))?;
    let mut first = || {
        let entry = archive.entries().ok()?.next()?.ok().filter(|entry| *entry.path_bytes() == *MANIFEST.as_bytes())?;
        serde_json::from_reader::<_, serde_json::Value>(BufReader::new(entry.take(MIB))).ok()
    };
    let foreign = || format!("{} is no file of kafka-node backup; a compressed one must be unpacked", path.display());
    let fields = first().ok_or_else(foreign)?;
    if fields["version"].as_u64() > Some(VERSION.into()) {
        return Err(format!("{} is from a later kafka-node: update this one", path.display()));
    }
    serde_json::from_value(fields).map_err(|_| foreign())
}

/// The partitions that a backup lists, or why it lists none. Blocks.
pub(crate) fn disks_of(path: &Path) -> Result<BrokerDisks, String> {
    let read = || -> io::Result<Result<BrokerDisks, String>> {
        for entry in open(path)?.entries()? {
            let entry = entry?;
            if *entry.path_bytes() == *DISKS.as_bytes() {
                return Ok(serde_json::from_reader(BufReader::new(entry.take(LARGEST_METADATA)))?);
            }
        }
        Err(io::Error::other("it is cut off"))
    };
    read().map_err(|error| format!("cannot read {}: {error}", path.display()))?
}

/// The files with the metadata in a backup. Blocks.
pub(crate) fn metadata_of(path: &Path) -> Result<Files, String> {
    let read = || -> io::Result<Files> {
        let mut archive = open(path)?;
        let mut files = Files::new();
        let mut total = 0u64;
        for entry in archive.entries()? {
            let mut entry = entry?;
            let whole_name = String::from_utf8_lossy(&entry.path_bytes()).into_owned();
            let Some(name) = whole_name.strip_prefix(METADATA) else { continue };
            // A sparse file would turn a few bytes into gigabytes.
            let is_plain = entry.header().entry_type().is_file();
            if !is_plain || name.is_empty() || name.starts_with('.') || name.contains('/') {
                return Err(io::Error::other(format!("it has the unexpected file {whole_name:?}")));
            }
            total = total.saturating_add(entry.size());
            if total > LARGEST_METADATA {
                return Err(io::Error::other(format!("it has more than {} of metadata", size(LARGEST_METADATA))));
            }
            let mut bytes = Vec::new();
            if entry.read_to_end(&mut bytes)? as u64 != entry.size() {
                return Err(io::Error::other("it is cut off"));
            }
            files.push((name.to_owned(), bytes));
        }
        Ok(files)
    };
    read().map_err(|error| format!("cannot read {}: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::start_guard::copies::LogEnd;

    fn manifest(offset: Option<i64>) -> Manifest {
        Manifest {
            version: VERSION,
            made_at: 0,
            cluster: "orders".to_owned(),
            cluster_id: None,
            node: NodeName::new("one"),
            quorum: Role::ZooKeeper,
            had_quorum: true,
            metadata: Metadata { end: offset.map(|offset| LogEnd { epoch: 1, offset }), ..Metadata::default() },
        }
    }

    #[test]
    fn a_backup_replaces_none_that_has_more() {
        let may_replace = |new: Manifest| new.objection_to_replacing(&manifest(Some(50))).is_none();
        assert_eq!(
            [Some(50), Some(51), Some(49), None].map(|end| may_replace(manifest(end))),
            [true, true, false, false]
        );
        assert!(!may_replace(Manifest { node: NodeName::new("two"), ..manifest(Some(51)) }));
        let migrated = |end| Manifest { quorum: Role::Controller, cluster_id: Some("id".to_owned()), ..manifest(end) };
        assert!(may_replace(migrated(Some(1))) && !may_replace(migrated(None)));
    }

    #[test]
    fn a_file_that_is_foreign_later_or_cut_off_is_named() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        let files = vec![("log.1".to_owned(), vec![7; 3000])];
        let packed = |manifest: &Manifest| pack(manifest, &files).and_then(Builder::into_inner).expect("an archive");
        let with = |bytes: &[u8]| fs::write(&file, bytes).map(|()| file.path()).expect("written");
        let whole = packed(&manifest(Some(5)));
        assert_eq!(manifest_of(with(&whole)), Ok(manifest(Some(5))));
        assert_eq!(metadata_of(with(&whole)), Ok(files.clone()));
        assert!(metadata_of(with(&whole[..3000])).is_err_and(|it| it.contains("cut off")));
        for foreign in [&b""[..], b"\x1f\x8b compressed", &[b'x'; 2000]] {
            assert!(manifest_of(with(foreign)).is_err_and(|it| it.contains("no file of kafka-node backup")));
        }
        let later = packed(&Manifest { version: 2, ..manifest(None) });
        assert!(manifest_of(with(&later)).is_err_and(|it| it.contains("later kafka-node")));
    }

    #[test]
    fn a_huge_name_is_refused_by_its_header() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        for kind in [tar::EntryType::GNULongName, tar::EntryType::GNULongLink, tar::EntryType::XHeader] {
            let mut header = Header::new_gnu();
            header.set_entry_type(kind);
            header.set_size(3072 * MIB);
            header.set_cksum();
            fs::write(&file, header.as_bytes()).expect("written");
            let path = file.path();
            for error in [manifest_of(path).err(), disks_of(path).err(), metadata_of(path).err()] {
                assert!(error.as_ref().is_some_and(|it| it.contains("a file name of more than 1 MB")), "{error:?}");
            }
        }
    }
}
