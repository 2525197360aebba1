//! `kafka-node setup-directories`: creates the missing directories of the supervisor, as root.
//! `kafka-node-directories.service` runs it before each start.
//!
//! Effects: reads the unit and the user database; through `machine::own_directories`, creates directories.

use nix::unistd::{Uid, User};

use crate::checks::{service_group, service_user, surroundings};
use crate::config::Source;
use crate::machine::host::{HostRoot, as_root};
use crate::machine::own_directories;
use crate::machine::owner::gid_of;
use crate::model::Priority;

use super::Exit;
use super::common::{fail, print_remark};

pub(super) fn create(source: Source) -> Exit {
    if !as_root() {
        return fail(Exit::No, "only root can create the directories of the service");
    }
    let owner = match owner() {
        Ok(owner) => owner,
        Err(name) => {
            let text = format!("{name} is unknown; if it comes from LDAP, the node starts when that responds");
            return fail(Exit::TryLater, &text);
        }
    };
    let source = Source { path: std::path::absolute(&source.path).unwrap_or(source.path), ..source };
    let mut exit = Exit::Yes;
    for (path, created) in own_directories::create(&source, owner) {
        match created {
            Ok(()) => print_remark(Priority::Info, &format!("created {}", path.display())),
            Err(error) => exit = fail(Exit::No, &format!("cannot create {}: {error}", path.display())),
        }
    }
    exit
}

/// The uid and the gid of the service. The error names the user or the group that is unknown.
fn owner() -> Result<(u32, u32), String> {
    let unit = surroundings::unit(&HostRoot::machine());
    let name = service_user(&unit).unwrap_or_else(|| "kafka".to_owned());
    let user = name.parse().map_or_else(|_| User::from_name(&name), |uid| User::from_uid(Uid::from_raw(uid)));
    let user = user.ok().flatten().ok_or_else(|| format!("the user {name}"))?;
    // The primary group of a user from LDAP often has all employees.
    let Some(name) = service_group(&unit) else { return Ok((user.uid.as_raw(), user.gid.as_raw())) };
    Ok((user.uid.as_raw(), gid_of(&name).ok_or_else(|| format!("the group {name}"))?.as_raw()))
}
