//! The steps that let the service, and no other user, read the configuration file and `cluster.key`.
//!
//! A package gives the file that group and mode. Without a package, `init` runs before the group exists; and a copy from
//! another machine belongs to root's group.
//!
//! Effects: reads the owners and modes of files.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::errno::Errno;
use nix::unistd::{AccessFlags, access};

use crate::security::cluster_key;

use super::step::Action;
use super::{Machine, SetupStep, State};

const MODE: u32 = 0o640;

impl Machine<'_> {
    pub(super) fn configuration_files(&self, owner: Option<(u32, u32)>) -> Vec<SetupStep> {
        let file = &self.config.origin.source().path;
        let files = [
            (file.clone(), "the configuration may get a password"),
            (cluster_key::file(file), "with this key, any user could give orders to the nodes"),
        ];
        files.iter().filter_map(|(path, why)| self.only_for_service(path, why, owner)).collect()
    }

    /// `None` if the file does not exist.
    fn only_for_service(&self, path: &Path, why: &str, owner: Option<(u32, u32)>) -> Option<SetupStep> {
        let path = std::path::absolute(path).ok()?;
        let (place, shown) = (self.root.at(&path), path.to_string_lossy());
        let meta = fs::metadata(&place).ok().filter(fs::Metadata::is_file)?;
        let step = |state, detail: String| SetupStep::new(format!("mode of {shown}"), why, state, detail);
        let (mode, found) = (meta.mode() & 0o777, format!("gid {}, mode {:04o}", meta.gid(), meta.mode() & 0o777));
        let service_reads = owner.is_some_and(|(uid, gid)| match meta.uid() == uid {
            true => mode & 0o400 != 0 && (meta.gid() == gid || mode & 0o070 == 0),
            false => mode & 0o040 != 0 && meta.gid() == gid,
        });
        if service_reads && mode & !MODE == 0 {
            return Some(step(State::Already, "only its owner and the service can read it".to_owned()));
        }
        // A link may lead to a file that others need.
        if place.is_symlink() || access(&place, AccessFlags::W_OK) == Err(Errno::EROFS) {
            let advice = "give it the group kafka and the mode 0640";
            return Some(step(State::Left, format!("it is a link or read-only, with {found}: {advice}")));
        }
        // In this order, a service that runs can read the file all the time.
        let actions = [["chown", ":kafka", &shown], ["chmod", "640", &shown]];
        Some(step(State::Change, format!("it has {found}")).actions(actions.map(|words| Action::run(&words)).into()))
    }
}
