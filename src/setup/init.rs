//! Stores the files of a new cluster, unless an operator has written a configuration; and the drop-in of a takeover.
//!
//! Effects: reads the configuration files; creates the main file or a drop-in, and its directory; through `security`, the
//! cluster's key and the certificates; the clock.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs::{self, Permissions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tokio_rustls::rustls::pki_types::UnixTime;
use toml::Table;

use crate::cert::bundles::{Changes, Directory};
use crate::config::{self, DEFAULT_FILE, NewCluster, Node, REPORT_ONLY};
use crate::machine::atomic_write::{create_whole, edit_whole, remove_whole};
use crate::security::cluster_key;
use crate::security::file::is_missing;
use crate::security::holders::beside;

/// This file exists beside the configuration while `init` writes the certificates.
const UNFINISHED: &str = ".init-unfinished";

/// What [`write_new_cluster`] has found.
pub(crate) struct Written {
    /// Where it has kept a former file that had only comments.
    pub copy: Option<PathBuf>,
    pub had_key: bool,
    pub had_certificates: bool,
}

/// Writes the file at the absolute `path`, and the key and the certificates beside it. The file comes last, because only
/// that blocks another attempt. That one continues with the certificates of the first, but with no others.
pub(crate) fn write_new_cluster(path: &Path, cluster: &NewCluster<'_>) -> Result<Written, String> {
    let (shown, text) = (path.display().to_string(), cluster.text()?);
    let cannot = |error: io::Error| {
        let help = if error.kind() == ErrorKind::PermissionDenied { "; run init as root" } else { "" };
        format!("cannot write {shown}: {error}{help}")
    };
    let in_use = |name: &str| format!("{name} has a configuration already: edit it, or move it away for a new cluster");
    let old = path.symlink_metadata().is_ok().then(|| config::bytes_of(path)).transpose().map_err(reason)?;
    let sets_nothing = |file: Table| file.values().all(is_empty);
    if old.as_ref().is_some_and(|old| !config::written(&shown, old).is_ok_and(sets_nothing)) {
        return Err(in_use(&shown));
    }
    let mut files = config::drop_ins(path).map_err(reason)?;
    for (name, bytes) in &files {
        let file: Table = config::written(name, bytes).map_err(reason)?;
        if file.contains_key("node") || file.get("cluster").is_some_and(|table| table.get("id").is_some()) {
            return Err(in_use(name));
        }
    }
    files.insert(0, (shown.clone(), text.clone().into_bytes()));
    let mut nodes = Vec::new();
    for new in cluster.nodes()? {
        nodes.push(config::read(&files, Some(&new.name), &[]).map_err(reason)?.this_node().clone());
    }

    let certs = beside(path);
    let unfinished = path.with_file_name(UNFINISHED);
    let had_certificates = !is_missing(&certs);
    if cluster.secured
        && fs::read_dir(&certs).is_ok_and(|mut entries| entries.next().is_some())
        && is_missing(&unfinished)
    {
        let help = "use another directory, or move them and cluster.key away";
        return Err(format!("{} has the certificates and passwords of another cluster: {help}", certs.display()));
    }

    create_directory(path).map_err(cannot)?;
    // Other comments are those of an earlier package, or of an operator.
    let mut copy = None;
    if let Some(old) = old.as_ref().filter(|old| *old != DEFAULT_FILE.as_bytes()) {
        create(copy.insert(PathBuf::from(format!("{shown}.orig"))), old, 0o600).map_err(cannot)?;
    }
    let had_key = !is_missing(&cluster_key::file(path));
    if !had_key {
        cluster_key::create(path)?;
    }
    if cluster.secured {
        create_whole(&unfinished, b"", 0o600).map_err(cannot)?;
        create_bundles(&certs, &nodes)?;
    }
    match old {
        Some(_) => edit_whole(path, text.as_bytes()).map_err(cannot)?,
        // The group kafka may not exist yet, and the text has no secret. `setup` closes the file.
        None => create(path, text.as_bytes(), 0o644).map_err(cannot)?,
    }
    remove_whole(&unfinished).map_err(cannot)?;
    Ok(Written { copy, had_key, had_certificates })
}

fn create_bundles(path: &Path, nodes: &[Node]) -> Result<(), String> {
    let (now, changes) = (UnixTime::now(), Changes::default());
    let mut directory = Directory { path, nodes, installed: &[], served: Vec::new(), sharing: None, now, changes };
    directory.create_for_new_cluster().map_err(|error| error.to_string())
}

/// The drop-in of the `main` file that lets all automatic actions only report.
pub(crate) fn report_only_drop_in(main: &Path) -> PathBuf {
    main.with_file_name("conf.d").join("report-only.toml")
}

/// Creates the file that [`report_only_drop_in`] has named. It replaces none.
pub(crate) fn write_report_only(drop_in: &Path) -> Result<(), String> {
    let cannot = |error: io::Error| format!("cannot write {}: {error}", drop_in.display());
    if let Some(directory) = drop_in.parent().filter(|directory| !directory.exists()) {
        fs::create_dir(directory).map_err(cannot)?;
        fs::set_permissions(directory, Permissions::from_mode(0o755)).map_err(cannot)?;
    }
    create(drop_in, REPORT_ONLY.as_bytes(), 0o644).map_err(cannot)
}

/// The text of an error in the configuration, without its leading `error: `.
pub(crate) fn reason(error: impl ToString) -> String {
    error.to_string().trim_start_matches("error: ").to_owned()
}

fn is_empty(value: &toml::Value) -> bool {
    value.as_table().is_some_and(|table| table.values().all(is_empty))
}

/// Creates the directory of `file` if it is missing, with `conf.d`. The service must enter them, whatever the umask.
fn create_directory(file: &Path) -> io::Result<()> {
    let Some(directory) = file.parent().filter(|directory| !directory.exists()) else { return Ok(()) };
    let drop_ins = directory.join("conf.d");
    fs::create_dir_all(&drop_ins)?;
    [directory, &drop_ins].iter().try_for_each(|path| fs::set_permissions(path, Permissions::from_mode(0o755)))
}

fn create(path: &Path, text: &[u8], mode: u32) -> io::Result<()> {
    create_whole(path, text, mode)?;
    if path.is_symlink() || fs::read(path)? != text {
        return Err(io::Error::other(format!("{} exists; move it away", path.display())));
    }
    fs::set_permissions(path, Permissions::from_mode(mode))
}
