//! `kafka-node backup`: writes this node's metadata and configuration to one file.
//!
//! Effects: that file, or stdout and its mode.

use std::fs::{self, File, Permissions};
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use clap::Args;

use crate::config::Config;
use crate::machine::atomic_write::{Durability, write_as_caller};
use crate::model::Priority;
use crate::recover::backup::{self, Backup, Manifest};
use crate::recover::quorum::extent;
use crate::recover::real_site::{Options, RealSite};
use crate::recover::waits::has_quorum_for_backup;

use super::Exit;
use super::common::{block_on, fail, print_or_log, print_remark};

/// A backup has passwords and keys.
const MODE: u32 = 0o600;

#[derive(Clone, Debug, Args)]
pub(super) struct BackupArgs {
    /// The file to write, or - for stdout
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

pub(super) fn backup(config: &Config, args: &BackupArgs) -> Exit {
    let to_stdout = args.file == Path::new("-");
    if to_stdout && io::stdout().is_terminal() {
        return fail(Exit::Usage, "a backup is no text: name a file, or redirect the output");
    }
    block_on(async {
        let announce =
            || print_remark(Priority::Info, "no leader of the quorum responds; waiting a few seconds for an election");
        let has_quorum = has_quorum_for_backup(&mut RealSite::new(config, Options::default()), announce).await;
        let made = match backup::make(config, has_quorum) {
            Ok(made) => made,
            Err(error) => return fail(Exit::No, &format!("no backup was written: {error}")),
        };
        let written = match to_stdout {
            true => send(&made.bytes),
            false => replace(&args.file, &made),
        };
        if let Err(error) = written {
            return fail(Exit::No, &format!("no backup was written: {error}"));
        }
        for missing in &made.left_out {
            print_remark(Priority::Error, &format!("the backup lacks {missing}"));
        }
        match to_stdout {
            true => print_remark(Priority::Info, &summary(&made)),
            false => print_or_log(Priority::Info, &format!("{}: {}", args.file.display(), summary(&made))),
        }
        if made.left_out.is_empty() { Exit::Yes } else { Exit::No }
    })
}

/// Writes to stdout. If the shell has redirected that to a file, the file first gets the mode of a backup.
fn send(bytes: &[u8]) -> Result<(), String> {
    let failed = |error: io::Error| error.to_string();
    let mut out = File::from(io::stdout().as_fd().try_clone_to_owned().map_err(failed)?);
    let present = out.metadata().map_err(failed)?;
    if present.is_file() && present.permissions().mode() & 0o077 != 0 {
        out.set_permissions(Permissions::from_mode(MODE)).map_err(|error| {
            format!("other users can read the file, and its mode cannot be changed ({error}); run umask 077 first")
        })?;
    }
    out.write_all(bytes).map_err(failed)
}

fn replace(path: &Path, made: &Backup) -> Result<(), String> {
    let stays = |why: String| format!("{why}; it stays as it is, so name another file");
    match fs::symlink_metadata(path) {
        Ok(present) if !present.is_file() => return Err(stays(format!("{} is no regular file", path.display()))),
        Ok(present) if present.len() > 0 => {
            let earlier = backup::manifest_of(path).map_err(stays)?;
            if let Some(objection) = made.manifest.objection_to_replacing(&earlier) {
                return Err(stays(format!("{} exists, and {objection}", path.display())));
            }
            if made.manifest.follows_recovery(&earlier) {
                let kept = format!("{}.before-recovery.{}", path.display(), earlier.made_at);
                fs::rename(path, &kept).map_err(|error| stays(format!("cannot keep it as {kept}: {error}")))?;
                print_remark(Priority::Info, &format!("the backup from before the recovery is kept as {kept}"));
            }
        }
        Ok(_) | Err(_) => {}
    }
    write_as_caller(path, &made.bytes, MODE, Durability::PowerCut)
        .map_err(|error| format!("{}: {error}", path.display()))
}

fn summary(made: &Backup) -> String {
    let Manifest { node, quorum, metadata, .. } = &made.manifest;
    let has = match metadata.end {
        Some(end) => format!("the metadata {}", extent(*quorum, end)),
        None => format!("no metadata ({node} has none)"),
    };
    format!(
        "{} kB, with {has} and {} files of the configuration\nrecords of topics are not in it: only their replicas protect those",
        made.bytes.len().div_ceil(1024),
        made.settings
    )
}
