//! Finds what would start a service without a unit: cron, `rc.local`, init scripts and other supervisors. A takeover
//! cannot block these. Their lines are only searched, not interpreted.
//!
//! Effects: through `tree`, reads files below the root directory.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::takeover::tree::{below, followed, read_text};

use super::installed::{Unclear, entries, role};
use super::scripts::{is_plain, started_in};
use super::unit::is_named;

/// Configurations of other supervisors, init scripts, and scripts that run at boot.
const OTHER_PLACES: &str = "etc/init.d etc/rc.d/init.d etc/init etc/rc.local etc/rc.d/rc.local etc/inittab etc/crontab etc/cron.d \
                            etc/cron.hourly etc/cron.daily \
                            var/spool/cron var/spool/cron/crontabs etc/supervisord.conf etc/supervisord.d etc/supervisor \
                            etc/supervisor/conf.d etc/supervisor.d etc/monitrc etc/monit.d etc/monit/monitrc etc/monit/conf.d \
                            etc/sv etc/service service var/service";
/// How many scripts in a row are followed from a line of such a file.
const DEPTH: usize = 3;
/// Where an operator puts a script that is called without a path.
const LOCAL_PROGRAMS: [&str; 2] = ["/usr/local/bin", "/usr/local/sbin"];

/// A file that starts a service.
pub(super) struct Starter {
    pub unclear: Unclear,
    /// It runs on a machine with systemd, without a command of the operator.
    pub is_enabled: bool,
}

/// The files outside systemd that start a service.
pub(super) fn other_starters(root: &Path, units: &BTreeMap<String, PathBuf>) -> Vec<Starter> {
    let homes = homes(root);
    let mut found = Vec::new();
    for place in OTHER_PLACES.split_whitespace() {
        let path = root.join(place);
        let mut files = entries(&path);
        if files.is_empty() {
            files.insert(String::new(), path);
        }
        for (name, path) in files {
            let path = followed(root, &path);
            let is_directory = path.is_dir();
            let name = if is_directory { format!("{name}/run") } else { name };
            let path = if is_directory { followed(root, &path.join("run")) } else { path };
            // If a unit and an init script have the same name, systemd uses the unit.
            if place.ends_with("init.d") && units.contains_key(&format!("{name}.service")) {
                continue;
            }
            let text = read_text(root, &path).unwrap_or_default();
            let file = format!("/{place}/{name}").trim_end_matches('/').to_owned();
            let mut search = Search { root, homes: &homes, seen: BTreeSet::new() };
            // A user's crontab has the user's name, and its commands begin in that user's home directory.
            let directory = homes.get(&name).map_or(Path::new("/"), PathBuf::as_path);
            // The rest of the line is not shown, because any argument may be a secret.
            if let Some((number, programs)) = search.first_start(&text, directory, DEPTH) {
                let what = format!("{file} starts {programs} (line {number})");
                let unclear = Unclear { role: role(&name, &programs), what };
                found.push(Starter { unclear, is_enabled: is_enabled(root, place, &name) });
            } else if place.ends_with("init.d") && is_named(&name, "") {
                // It may read its command from another file. If it does start a service, that runs in the script's unit.
                let unclear = Unclear { role: role(&name, ""), what: format!("{file} starts a service, by its name") };
                found.push(Starter { unclear, is_enabled: false });
            }
        }
    }
    found
}

fn is_enabled(root: &Path, place: &str, name: &str) -> bool {
    match place {
        "etc/init" | "etc/inittab" => false,
        "etc/init.d" | "etc/rc.d/init.d" => {
            let levels = (2..=5).flat_map(|level| [format!("etc/rc{level}.d"), format!("etc/rc.d/rc{level}.d")]);
            let mut links = levels.flat_map(|level| entries(&root.join(level)).into_keys());
            // For example `S20kafka`.
            links.any(|link| link.starts_with('S') && link.get(3..) == Some(name))
        }
        _ => true,
    }
}

struct Search<'a> {
    root: &'a Path,
    /// The home directory of each user.
    homes: &'a BTreeMap<String, PathBuf>,
    /// Each script is read once.
    seen: BTreeSet<PathBuf>,
}

impl Search<'_> {
    /// The first line of a script in `directory` that starts a service, itself or through `depth` further scripts.
    /// Returns its number, and the programs on the way.
    fn first_start(&mut self, text: &str, directory: &Path, depth: usize) -> Option<(usize, String)> {
        // A relative or computed path may be in any directory that the script has named so far.
        let mut directories = BTreeSet::from(LOCAL_PROGRAMS.map(PathBuf::from));
        directories.insert(directory.to_owned());
        // A backslash continues a command in the next line.
        let mut command = String::new();
        for (line, number) in text.lines().zip(1..).filter(|(line, _)| !line.trim_start().starts_with(['#', ';'])) {
            command.push_str(line.trim_end_matches('\\'));
            if line.ends_with('\\') {
                continue;
            }
            let line = &std::mem::take(&mut command);
            if let Some(program) = started_in(line) {
                return Some((number, program.to_owned()));
            }
            let words = line.split(|c: char| c.is_whitespace() || "=\"'`;&|()".contains(c));
            let mut words = words.filter(|word| !word.is_empty() && depth > 0).peekable();
            while let Some(word) = words.next() {
                if let Some(home) = self.homes.get(word) {
                    directories.insert(home.clone());
                    continue;
                }
                // The stock scripts name the services also where they stop one.
                if is_plain(word) || words.peek().is_some_and(|next| ["status", "stop"].contains(next)) {
                    continue;
                }
                for path in self.places_of(word, &directories) {
                    if below(self.root, &path).is_dir() {
                        directories.extend(word.starts_with(['/', '~', '$']).then_some(path));
                    } else if let Some(programs) = self.start_in(&path, depth - 1) {
                        return Some((number, format!("{}, which runs {programs}", path.display())));
                    }
                }
            }
        }
        None
    }

    /// The existing paths that a word may mean.
    fn places_of(&self, word: &str, directories: &BTreeSet<PathBuf>) -> Vec<PathBuf> {
        let exists = |path: &PathBuf| below(self.root, path).symlink_metadata().is_ok();
        if word.starts_with('/') && exists(&word.into()) {
            return vec![word.into()];
        }
        // The beginning of `~/start.sh`, `$BASE/start.sh` or `"$(dirname "$0")"/start.sh` is unknown.
        let is_computed = word.starts_with(['/', '~', '$']);
        let rest = if is_computed { word.split_once('/').map_or("", |(_, rest)| rest) } else { word };
        if rest.is_empty() || rest.starts_with('/') {
            return Vec::new();
        }
        directories.iter().map(|directory| directory.join(rest).components().collect()).filter(exists).collect()
    }

    fn start_in(&mut self, script: &Path, depth: usize) -> Option<String> {
        if ["/proc", "/sys"].iter().any(|kernel| script.starts_with(kernel)) || !self.seen.insert(script.to_owned()) {
            return None;
        }
        let text = read_text(self.root, &below(self.root, script))?;
        // A line also names other files, such as the log to which it appends.
        if !text.starts_with("#!") && script.extension().is_none_or(|it| it != "sh") {
            return None;
        }
        self.first_start(&text, script.parent()?, depth).map(|(_, programs)| programs)
    }
}

/// The home directories of the users. Those of the system's own accounts, such as `/bin`, are left out.
fn homes(root: &Path) -> BTreeMap<String, PathBuf> {
    // name:password:uid:gid:comment:home:shell
    let passwd = read_text(root, &root.join("etc/passwd")).unwrap_or_default();
    let users = passwd.lines().filter_map(|line| line.split(':').next().zip(line.split(':').nth(5)));
    users.filter(|(_, home)| !home.ends_with("bin")).map(|(name, home)| (name.to_owned(), home.into())).collect()
}
