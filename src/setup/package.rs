//! The steps for what a package installs: the user, the units and the settings of the machine.
//!
//! Effects: reads files, and queries the user database and systemd.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::fs;
use std::path::{Path, PathBuf};

use crate::machine::programs::systemd_version;

use super::step::Action;
use super::{Machine, SetupStep, State};

/// Where setup installs files, and all places in which systemd looks for them.
const LOCAL: &str = "/usr/local/lib";
const PREFIXES: [&str; 4] = ["/etc", LOCAL, "/usr/lib", "/lib"];
/// The paths from which the service can run kafka-node. The units name the first.
const PROGRAMS: [&str; 2] = ["/usr/bin/kafka-node", "/usr/local/bin/kafka-node"];
/// The first line of the files that setup may replace.
const WRITTEN: &str = "# Written by kafka-node setup, which replaces this file when the program changes.\n";
/// The files without which a node does not work well; the unit is first.
const ESSENTIAL: [&str; 4] = [FILES[0].0, FILES[1].0, FILES[2].0, FILES[3].0];
const FILES: [(&str, &str); 16] = [
    ("systemd/system/kafka-node.service", include_str!("../../units/kafka-node.service")),
    ("tmpfiles.d/kafka-node.conf", include_str!("../../units/kafka-node.tmpfiles")),
    ("sysctl.d/00-kafka-node.conf", include_str!("../../config/kafka-node-maps.sysctl")),
    ("sysctl.d/60-kafka-node.conf", include_str!("../../config/kafka-node.sysctl")),
    ("systemd/journald.conf.d/60-kafka-node.conf", include_str!("../../config/kafka-node.journald")),
    ("systemd/system/kafka-node-reboot.service", include_str!("../../units/kafka-node-reboot.service")),
    ("systemd/system/kafka-node-reboot.path", include_str!("../../units/kafka-node-reboot.path")),
    ("systemd/system/kafka-node-reboot.timer", include_str!("../../units/kafka-node-reboot.timer")),
    ("systemd/system/kafka-node-backup.service", include_str!("../../units/kafka-node-backup.service")),
    ("systemd/system/kafka-node-backup.timer", include_str!("../../units/kafka-node-backup.timer")),
    ("systemd/system/kafka-node-reload.service", include_str!("../../units/kafka-node-reload.service")),
    ("systemd/system/kafka-node-reload.path", include_str!("../../units/kafka-node-reload.path")),
    ("systemd/system/kafka-node-directories.service", include_str!("../../units/kafka-node-directories.service")),
    ("systemd/system/kafka-node-sweep.service", include_str!("../../units/kafka-node-sweep.service")),
    ("systemd/system/kafka-node-setup.socket", include_str!("../../units/kafka-node-setup.socket")),
    ("systemd/system/kafka-node-setup@.service", include_str!("../../units/kafka-node-setup@.service")),
];
const NEWER: (&str, &str) =
    ("systemd/system/kafka-node.service.d/+systemd-231.conf", include_str!("../../units/systemd-231.conf"));
/// Groups whose members can become root.
const ROOT_GROUPS: [&str; 3] = ["wheel", "sudo", "root"];

/// The user and group of the service.
enum Account {
    Known {
        uid: u32,
        gid: u32,
        /// Settings of the user that the operator should check.
        warnings: Vec<String>,
    },
    /// The commands that create the user and group.
    Missing(Vec<Action>),
}

/// The path of the running kafka-node; empty if it is unknown.
pub(crate) fn own_program() -> PathBuf {
    std::env::current_exe().unwrap_or_default()
}

impl Machine<'_> {
    /// The steps for what a package installs, and the uid and gid of the service.
    pub(super) fn package(&mut self) -> (Vec<SetupStep>, Option<(u32, u32)>) {
        let files = self.files_without_package();
        let is_there = |file: &&str| PREFIXES.iter().any(|prefix| self.root.at(prefix).join(file).exists());
        let absent = ESSENTIAL.into_iter().filter(|file| files.is_none() && !is_there(file));
        let absent: Vec<String> = absent.map(|file| format!("/usr/lib/{file}")).collect();
        let (user, owner) = self.user(&absent);
        ([user].into_iter().chain(files).collect(), owner)
    }

    /// The units and settings for a program that came without a package, as from `cargo install`. Setup keeps them up
    /// to date. `None` if the unit came from elsewhere, or if the service could not run the program from its place.
    fn files_without_package(&mut self) -> Option<SetupStep> {
        let program = self.request.program.to_str().filter(|path| PROGRAMS.contains(path))?;
        let is_foreign = |prefix: &&str| {
            let unit = self.root.at(prefix).join(ESSENTIAL[0]);
            unit.symlink_metadata().is_ok() && !fs::read_to_string(unit).is_ok_and(|text| text.starts_with(WRITTEN))
        };
        if PREFIXES.iter().any(is_foreign) {
            return None;
        }
        let newer = systemd_version(self.programs).is_some_and(|version| version >= 231).then_some(NEWER);
        let changed = FILES.into_iter().chain(newer).filter_map(|(file, text)| {
            let (path, text) = (Path::new(LOCAL).join(file), WRITTEN.to_owned() + &text.replace(PROGRAMS[0], program));
            let is_current = fs::read_to_string(self.root.at(&path)).is_ok_and(|present| present == text);
            (!is_current).then_some(Action::Install(path, text))
        });
        let mut actions: Vec<Action> = changed.collect();
        let why = "without a package, setup installs what systemd needs";
        let step = |state, detail: String| SetupStep::new(format!("units and settings in {LOCAL}"), why, state, detail);
        if actions.is_empty() {
            return Some(step(State::Already, "they are those of this kafka-node".to_owned()));
        }
        if self.root.at("/run/systemd/system").is_dir() {
            actions.push(Action::run(&["systemctl", "daemon-reload"]));
            // A node that an older kafka-node has started runs without it.
            let socket = "kafka-node-setup.socket";
            let is_masked = self.root.at("/etc/systemd/system").join(socket).is_symlink();
            actions.extend((!is_masked).then(|| Action::run(&["systemctl", "--no-block", "start", socket])));
        }
        let mut step = step(State::Change, "they are missing or outdated".to_owned()).actions(actions);
        step.warnings.push("the settings for the kernel and journald take effect at the next boot".to_owned());
        Some(step)
    }

    /// If the user is missing, the step creates it. It only reports the `absent` files.
    fn user(&mut self, absent: &[String]) -> (SetupStep, Option<(u32, u32)>) {
        let account = self.account();
        let missing = format!(
            "files of the package are missing; install the kafka-node package, or copy these files from another node: {}",
            absent.join(", ")
        );
        let why = "both JVMs run as kafka, never as root, with the limits of the unit";
        let step = |state, detail: String| SetupStep::new("user and files of the package", why, state, detail);
        match account {
            Err(detail) => (step(State::Cannot, detail), None),
            Ok(Account::Missing(actions)) => {
                let warnings = if absent.is_empty() { Vec::new() } else { vec![missing] };
                let step =
                    step(State::Change, "the user or the group kafka does not exist".to_owned()).actions(actions);
                (SetupStep { warnings, ..step }, None)
            }
            Ok(Account::Known { uid, gid, warnings }) => {
                let step = match absent.is_empty() {
                    true => step(State::Already, format!("user kafka (uid {uid}), unit, tmpfiles.d, sysctl.d")),
                    false => step(State::Left, missing),
                };
                (SetupStep { warnings, ..step }, Some((uid, gid)))
            }
        }
    }

    /// The uid and gid of the service.
    pub(super) fn owner(&mut self) -> Result<(u32, u32), String> {
        match self.account()? {
            Account::Known { uid, gid, .. } => Ok((uid, gid)),
            Account::Missing(_) => Err("the user or the group kafka does not exist".to_owned()),
        }
    }

    /// Looks up the user and group with `getent`, which finds them in any database that the system uses.
    fn account(&mut self) -> Result<Account, String> {
        let mut entry = |database: &str| -> Result<Option<Vec<String>>, String> {
            let answer = self.programs.run(&["getent", database, "kafka"])?;
            match answer.code {
                Some(0) => Ok(Some(answer.out.trim_end().split(':').map(str::to_owned).collect())),
                // With exit code 2, getent found no entry.
                Some(2) => Ok(None),
                _ => Err(format!("getent {database} kafka: {}", answer.summary())),
            }
        };
        let (user, group) = match (entry("passwd")?, entry("group")?) {
            (Some(user), Some(group)) => (user, group),
            (user, group) => return Ok(Account::Missing(self.creation(user.is_none(), group.is_none()))),
        };
        // name:password:uid:gid:comment:home:shell, and name:password:gid:members
        let number = |fields: &[String]| fields.get(2).and_then(|number| number.parse().ok());
        let (Some(uid), Some(gid)) = (number(&user), number(&group)) else {
            return Err(format!("unexpected output of getent: {}", user.join(":")));
        };
        if uid == 0 {
            return Err("user kafka has uid 0, so it is root: give it another uid".to_owned());
        }
        let mut warnings = Vec::new();
        let shell = user.get(6).filter(|shell| !shell.is_empty()).map_or("/bin/sh", String::as_str);
        if !shell.ends_with("/nologin") && !shell.ends_with("/false") {
            warnings.push(format!(
                "user kafka has the shell {shell}, which the service does not need; to disable logins: usermod --shell /sbin/nologin kafka"
            ));
        }
        let groups = self.programs.stdout_of(&["id", "-Gn", "kafka"]).unwrap_or_default();
        warnings.extend(groups.split_whitespace().filter(|name| ROOT_GROUPS.contains(name)).map(|name| {
            format!(
                "user kafka is in group {name}, so an intruder in a broker could become root; to remove the user from the group: gpasswd --delete kafka {name}"
            )
        }));
        Ok(Account::Known { uid, gid, warnings })
    }

    /// The commands that create the user and group, the same as in the package.
    fn creation(&self, user: bool, group: bool) -> Vec<Action> {
        // Debian before 12 may have nologin only in /usr/sbin.
        let shells = ["/sbin/nologin", "/usr/sbin/nologin"];
        let shell = shells.into_iter().find(|shell| self.root.at(shell).exists()).unwrap_or(shells[0]);
        let home = "--home-dir=/var/lib/kafka-node";
        let shell = format!("--shell={shell}");
        let add_group = Action::run(&["groupadd", "--system", "kafka"]);
        let add_user = Action::run(&["useradd", "--system", "--gid=kafka", home, "--no-create-home", &shell, "kafka"]);
        [(group, add_group), (user, add_user)]
            .into_iter()
            .filter(|(missing, _)| *missing)
            .map(|(_, action)| action)
            .collect()
    }
}
