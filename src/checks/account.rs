//! The user and the groups that systemd gives to the service, and a test of their rights. A login of the same user has
//! other groups: `Group=` replaces its primary one.
//!
//! Effects: reads the users and groups; runs `runuser`, which needs root; can change the user of this process.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::ffi::CString;
use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

use nix::unistd::{Gid, Group, Uid, User, getgrouplist};

use crate::machine::Fact;
use crate::machine::host::HostRoot;
use crate::machine::owner::{become_user, gid_of};
use crate::machine::programs::{Programs, SystemPrograms};

use super::{service_group, service_groups, service_user, surroundings};

const LIMIT: Duration = Duration::from_secs(3);

pub(crate) struct Account {
    pub user: String,
    /// `None` if the user is unknown.
    uid: Option<Uid>,
    /// The ids of `groups`.
    gids: Vec<Gid>,
    /// The primary group first; empty if that is unknown.
    pub groups: Vec<String>,
}

impl Account {
    /// `user` with the groups that it gets in `unit`.
    pub fn of(user: &str, unit: &[(String, Fact<String>)]) -> Account {
        let entry = User::from_name(user).ok().flatten();
        let primary = service_group(unit).map_or_else(|| Some(entry.as_ref()?.gid), |name| gid_of(&name));
        let mut ids = Vec::from_iter(primary);
        if let Some(primary) = primary {
            let of_user = CString::new(user).ok().and_then(|name| getgrouplist(&name, primary).ok());
            let of_unit = service_groups(unit).into_iter().filter_map(|name| gid_of(&name));
            ids.extend(of_user.into_iter().flatten().chain(of_unit).filter(|other| *other != primary));
        }
        let groups = ids.iter().map(|id| group_name(id.as_raw())).collect();
        Account { user: user.to_owned(), uid: entry.map(|it| it.uid), gids: ids, groups }
    }

    /// The account of the installed unit; `None` if there is no unit, or if its user is root or unknown.
    pub fn of_service() -> Option<Account> {
        let unit = surroundings::unit(&HostRoot::machine());
        let account = Account::of(&service_user(&unit)?, &unit);
        account.uid.is_some_and(|uid| !uid.is_root()).then_some(account)
    }

    pub fn owns(&self, path: &Path) -> bool {
        fs::metadata(path).is_ok_and(|meta| Some(Uid::from_raw(meta.uid())) == self.uid)
    }

    /// Lets this process of root continue with this account.
    pub fn assume(&self) -> io::Result<()> {
        let (Some(uid), Some(primary)) = (self.uid, self.gids.first()) else {
            return Err(io::Error::other("the user or its group is unknown"));
        };
        become_user(uid, *primary, &self.gids)
    }

    /// Whether the mode of `path` certainly denies one of the `needed` permissions, in the bits of access(2).
    pub fn is_denied(&self, path: &Path, needed: u32) -> bool {
        let (Some(uid), Ok(meta)) = (self.uid, fs::metadata(path)) else { return false };
        let has_acl = || xattr::list_deref(path).into_iter().flatten().any(|name| is_acl(&name.to_string_lossy()));
        let allowed = if meta.uid() == uid.as_raw() {
            meta.mode() >> 6
        } else if self.gids.is_empty() || self.gids.contains(&Gid::from_raw(meta.gid())) || has_acl() {
            // With an ACL, the bits of the group are the most that any named user or group may do.
            meta.mode() >> 3 | meta.mode()
        } else {
            meta.mode()
        };
        !uid.is_root() && allowed & needed != needed
    }

    pub fn cannot_read(&self, path: &Path) -> bool {
        self.fails("-r", path)
    }

    pub fn cannot_write(&self, path: &Path) -> bool {
        self.fails("-w", path)
    }

    fn fails(&self, test: &str, path: &Path) -> bool {
        let path = path.display().to_string();
        let tested = SystemPrograms(LIMIT).run(&[&self.runuser()[..], &["--", "test", test, &path]].concat());
        // A failure of runuser itself has a message, and proves nothing.
        tested.is_ok_and(|answer| answer.code == Some(1) && answer.err.is_empty())
    }

    /// With one of these options, `runuser` gives the user no other groups.
    fn runuser(&self) -> Vec<&str> {
        let groups = self.groups.iter().enumerate().flat_map(|(at, group)| [if at == 0 { "-g" } else { "-G" }, group]);
        ["runuser", "-u", &self.user].into_iter().chain(groups).collect()
    }
}

/// Whether an extended attribute with this name is an ACL, of POSIX or of a network file system.
fn is_acl(name: &str) -> bool {
    name.starts_with("system.") && name.contains("acl") && name != "system.posix_acl_default"
}

/// The name of a group, or its number if it has none.
pub(crate) fn group_name(id: u32) -> String {
    Group::from_gid(Gid::from_raw(id)).ok().flatten().map_or_else(|| id.to_string(), |group| group.name)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_group_of_the_unit_replaces_the_primary_one_of_the_user() {
        let account =
            |lines: &str| Account::of("root", &[("kafka-node.service".to_owned(), Ok(format!("[Service]\n{lines}")))]);
        assert_eq!(account("").runuser()[..5], ["runuser", "-u", "root", "-g", "root"]);
        let words = account("Group=54321\nSupplementaryGroups=54322\n").runuser().join(" ");
        assert!(words.starts_with("runuser -u root -g 54321 ") && words.ends_with(" -G 54322"), "{words}");
    }
}
