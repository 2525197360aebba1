//! Finds what would start a service without a unit: cron, `rc.local`, init scripts and other supervisors. A takeover
//! cannot block these. Their lines are only searched, not interpreted.
//!
//! Effects: through `tree`, reads files below the root directory.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use crate::config::masked_line;
use crate::takeover::tree::{below, followed, read_text};

use super::installed::{Unclear, entries, role};
use super::scripts::{is_plain, is_start_line};
use super::unit::is_named;

/// Configurations of other supervisors, init scripts, and scripts that run at boot.
const OTHER_PLACES: &str = "etc/init.d etc/rc.d/init.d etc/init etc/rc.local etc/rc.d/rc.local etc/inittab etc/crontab etc/cron.d \
                            var/spool/cron var/spool/cron/crontabs etc/supervisord.conf etc/supervisord.d etc/supervisor \
                            etc/supervisor/conf.d etc/supervisor.d etc/monitrc etc/monit.d etc/monit/monitrc etc/monit/conf.d \
                            etc/sv etc/service service var/service";
/// How many scripts in a row are followed from a line of such a file.
const DEPTH: usize = 3;

/// A file that starts a service.
pub(super) struct Starter {
    pub unclear: Unclear,
    /// It runs on a machine with systemd, without a command of the operator.
    pub is_enabled: bool,
}

/// The files outside systemd that start a service.
pub(super) fn other_starters(root: &Path, units: &BTreeMap<String, PathBuf>) -> Vec<Starter> {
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
            // A user's crontab has the user's name, and its commands begin in that user's home directory.
            let home = home_of(root, &name).unwrap_or_else(|| PathBuf::from("/"));
            let mut search = Search { root, home, seen: BTreeSet::new() };
            let line = search.starting_line(&text, Path::new("/"), DEPTH);
            // An init script may read the start command from another file.
            let is_init_script = place.ends_with("init.d") && is_named(&name, "");
            if let Some(line) = line.or(if is_init_script { text.lines().next() } else { None }) {
                let is_enabled = is_enabled(root, place, &name);
                let what = format!("/{place}/{name}").trim_end_matches('/').to_owned();
                let unclear = Unclear { role: role(&name, line), what: format!("{what} starts {}", masked_line(line)) };
                found.push(Starter { unclear, is_enabled });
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
    home: PathBuf,
    /// Each script is read once.
    seen: BTreeSet<PathBuf>,
}

impl Search<'_> {
    /// The first line of a script in `directory` that starts a service, itself or through `depth` further scripts.
    fn starting_line<'t>(&mut self, text: &'t str, directory: &Path, depth: usize) -> Option<&'t str> {
        let mut directories = vec![directory.to_owned(), self.home.clone()];
        for line in text.lines().filter(|line| !line.trim_start().starts_with(['#', ';'])) {
            if is_start_line(line) {
                return Some(line);
            }
            let words = line.split(|c: char| c.is_whitespace() || "=\"';&|()".contains(c));
            let mut previous = "";
            for word in words.filter(|word| !word.is_empty()) {
                let in_home = ["~/", "$HOME/", "${HOME}/"].iter().find_map(|prefix| word.strip_prefix(prefix));
                let path = Path::new(in_home.unwrap_or(word));
                if previous == "cd" {
                    directories.push(self.home.join(path));
                }
                previous = word;
                // The stock scripts name the services also where they stop one, or ask for its state.
                let may_be_script = (word.contains('/') || word.ends_with(".sh")) && !is_plain(word);
                if depth > 0 && may_be_script && directories.iter().any(|it| self.starts(&it.join(path), depth - 1)) {
                    return Some(line);
                }
            }
        }
        None
    }

    fn starts(&mut self, script: &Path, depth: usize) -> bool {
        if ["/proc", "/sys"].iter().any(|kernel| script.starts_with(kernel)) || !self.seen.insert(script.to_owned()) {
            return false;
        }
        let Some(text) = read_text(self.root, &below(self.root, script)) else { return false };
        // A line also names other files, such as the log to which it appends.
        let is_script = text.starts_with("#!") || script.extension().is_some_and(|it| it == "sh");
        is_script && self.starting_line(&text, script.parent().unwrap_or(script), depth).is_some()
    }
}

fn home_of(root: &Path, user: &str) -> Option<PathBuf> {
    // name:password:uid:gid:comment:home:shell
    let passwd = read_text(root, &root.join("etc/passwd"))?;
    let line = passwd.lines().find(|line| line.split(':').next() == Some(user))?;
    line.split(':').nth(5).map(PathBuf::from)
}
