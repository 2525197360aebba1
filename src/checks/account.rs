//! The user and the groups that systemd gives to the service, and a test of their rights. A login of the same user has
//! other groups: `Group=` replaces its primary one.
//!
//! Effects: reads the users and groups; runs `runuser`, which needs root.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::ffi::CString;
use std::path::Path;
use std::time::Duration;

use nix::unistd::{Gid, Group, User, getgrouplist};

use crate::machine::Fact;
use crate::machine::programs::{Programs, SystemPrograms};

use super::{service_group, service_groups};

const LIMIT: Duration = Duration::from_secs(3);

pub(crate) struct Account {
    pub user: String,
    /// The primary group first; empty if that is unknown.
    pub groups: Vec<String>,
}

impl Account {
    /// `user` with the groups that it gets in `unit`.
    pub fn of(user: &str, unit: &[(String, Fact<String>)]) -> Account {
        let id = |name: &str| name.parse().ok().map(Gid::from_raw).or_else(|| Some(Group::from_name(name).ok()??.gid));
        let primary = service_group(unit).map_or_else(|| Some(User::from_name(user).ok()??.gid), |name| id(&name));
        let mut ids = Vec::from_iter(primary);
        if let Some(primary) = primary {
            let of_user = CString::new(user).ok().and_then(|name| getgrouplist(&name, primary).ok());
            let of_unit = service_groups(unit).into_iter().filter_map(|name| id(&name));
            ids.extend(of_user.into_iter().flatten().chain(of_unit).filter(|other| *other != primary));
        }
        Account { user: user.to_owned(), groups: ids.into_iter().map(|id| group_name(id.as_raw())).collect() }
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
