//! Paths that `kafka-node.service` with its drop-ins makes unusable for the node, and the drop-in that makes each
//! usable. `judge_survey` and `surroundings::forbidden` call it.
//!
//! The rules are those of systemd (`core/namespace.c`): the setting for the longest directory above a path decides. If
//! two settings name the same directory, the stricter one decides. Nothing below an inaccessible directory can be made
//! accessible again.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::config::Config;
use crate::machine::Fact;

use super::Finding;
use super::Weight::{self, Refuse, Warn};
use super::unit::{Setting, UnitSettings, is_yes};
use super::used_paths::{UsedPath, used_paths};

/// The unit of the package, for a machine that does not have the unit yet.
const PACKAGED: &str = include_str!("../../units/kafka-node.service");
/// The systemd version that introduced `ReadWritePaths=`. The oldest systemd that the unit supports calls it
/// `ReadWriteDirectories=`.
const READ_WRITE_PATHS: u32 = 231;

/// Facts of the machine that change the effect of the unit's settings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UnitFacts {
    /// The version of systemd, if it is known.
    pub systemd: Option<u32>,
    /// Those paths of [`to_resolve`] that lead elsewhere through a symbolic link, with their targets.
    pub links: BTreeMap<PathBuf, PathBuf>,
}

/// The effect of a setting on a directory and everything below it; the strictest first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Access {
    /// Nothing below the directory can be opened.
    Inaccessible,
    /// Another directory, which is empty, is mounted over it.
    Replaced,
    ReadOnly,
    Writable,
    /// Another directory of the machine is mounted over it, and is writable.
    Bound,
}

/// The effect of one setting on one directory.
struct Rule<'a> {
    directory: PathBuf,
    access: Access,
    setting: &'a Setting,
}

/// A path that the node cannot use, and the rule that blocks it.
struct Forbidden<'a, 'b> {
    rule: &'b Rule<'a>,
    used: UsedPath,
    /// The path with all symbolic links resolved.
    real: PathBuf,
}

/// All paths whose symbolic links change the result of [`forbidden_paths`].
pub fn to_resolve(config: &Config, files: &[(String, Fact<String>)]) -> Vec<PathBuf> {
    let unit = UnitSettings::read(files);
    let rules = unit.iter().flat_map(rules).map(|rule| rule.directory);
    used_paths(config).into_iter().map(|used| used.path).chain(rules).collect()
}

/// Paths that this node writes but the unit makes read-only, or that the node reads but the unit hides: one finding for
/// each setting at fault. `files` are the unit and its drop-ins in systemd's order. If there are none, the package's
/// own unit is checked, and the findings are only warnings.
pub fn forbidden_paths(config: &Config, files: &[(String, Fact<String>)], facts: &UnitFacts) -> Vec<Finding> {
    if config.is_trial() {
        return Vec::new();
    }
    let unit = UnitSettings::read(files);
    let max_weight = if unit.is_some() { Refuse } else { Warn };
    let packaged = || UnitSettings::read(&[("kafka-node.service of the package".to_owned(), Ok(PACKAGED.to_owned()))]);
    let Some(unit) = unit.or_else(packaged) else { return Vec::new() };
    let real = |path: &Path| facts.links.get(path).cloned().unwrap_or_else(|| path.to_owned());
    let mut rules = rules(&unit);
    rules.iter_mut().for_each(|rule| rule.directory = real(&rule.directory));

    let mut forbidden: Vec<Forbidden> = Vec::new();
    for used in used_paths(config) {
        let real = real(&used.path);
        if let Some(rule) = decisive(&rules, &real).filter(|rule| rule.forbids(&used, &real))
            && !forbidden.iter().any(|listed| listed.used.key == used.key && listed.real == real)
        {
            forbidden.push(Forbidden { rule, used, real });
        }
    }
    let older = facts.systemd.is_some_and(|version| version < READ_WRITE_PATHS);
    let read_write = if older { "ReadWriteDirectories" } else { "ReadWritePaths" };
    let mut findings = Vec::new();
    while let Some(first) = forbidden.first() {
        let setting = first.rule.setting;
        let (same, others) = forbidden.into_iter().partition(|path| std::ptr::eq(path.rule.setting, setting));
        findings.push(finding(setting, same, read_write, max_weight));
        forbidden = others;
    }
    findings
}

/// The setting that keeps the service from writing to `real`, a path without symbolic links.
pub(super) fn against_writing(files: &[(String, Fact<String>)], real: &Path) -> Option<String> {
    let unit = UnitSettings::read(files)?;
    let rules = rules(&unit);
    let rule = decisive(&rules, real).filter(|rule| rule.access < Access::Writable)?;
    Some(format!("{}={}", rule.setting.key, rule.setting.value))
}

/// The rule that decides how the service can access `path`.
fn decisive<'a, 'b>(rules: &'b [Rule<'a>], path: &Path) -> Option<&'b Rule<'a>> {
    let above = || rules.iter().filter(|rule| path.starts_with(&rule.directory));
    let depth = |rule: &&Rule| (rule.directory.components().count(), std::cmp::Reverse(rule.access));
    let inaccessible = above().find(|rule| rule.access == Access::Inaccessible);
    let mounted = above().filter(|rule| [Access::Replaced, Access::Bound].contains(&rule.access)).max_by_key(depth);
    inaccessible
        .or_else(|| mounted.filter(|rule| rule.access == Access::Replaced))
        .or_else(|| above().max_by_key(depth))
}

/// One rule for each directory that a setting of the unit affects.
fn rules(unit: &UnitSettings) -> Vec<Rule<'_>> {
    use Access::{Bound, Inaccessible, ReadOnly, Replaced, Writable};

    let mut rules = Vec::new();
    let mut add = |setting, access, directories: &[&str]| {
        rules.extend(directories.iter().map(|path| Rule { directory: PathBuf::from(path), access, setting }));
    };
    const HOMES: [&str; 3] = ["/home", "/root", "/run/user"];
    if let Some(setting) = unit.last(&["ProtectSystem"]) {
        match setting.value.as_str() {
            "strict" => {
                add(setting, ReadOnly, &["/"]);
                add(setting, Writable, &["/dev", "/proc", "/sys"]);
                // Only ProtectHome= decides about these.
                add(setting, Writable, &HOMES);
            }
            "full" => add(setting, ReadOnly, &["/usr", "/boot", "/efi", "/etc"]),
            value if is_yes(value) => add(setting, ReadOnly, &["/usr", "/boot", "/efi"]),
            _ => {} // no
        }
    }
    if let Some(setting) = unit.last(&["ProtectHome"]) {
        match setting.value.as_str() {
            "read-only" => add(setting, ReadOnly, &HOMES),
            "tmpfs" => add(setting, Replaced, &HOMES),
            value if is_yes(value) => add(setting, Inaccessible, &HOMES),
            _ => {} // as above
        }
    }
    if let Some(setting) = unit.last(&["PrivateTmp"]).filter(|it| is_yes(&it.value) || it.value == "disconnected") {
        add(setting, Replaced, &["/tmp", "/var/tmp"]);
    }
    for (keys, access) in [
        (["InaccessiblePaths", "InaccessibleDirectories"], Inaccessible),
        (["ReadOnlyPaths", "ReadOnlyDirectories"], ReadOnly),
        (["ReadWritePaths", "ReadWriteDirectories"], Writable),
    ] {
        unit.list(&keys).iter().for_each(|(setting, path)| add(setting, access, &[without_prefix(path)]));
    }
    // Formats: `/there`, `/from:/there` and `/from:/there:rbind`; for TemporaryFileSystem= below, `/there:ro,size=1G`.
    let target = |path: &'_ str| path.split(':').nth(1).unwrap_or(path).to_owned();
    for (setting, path) in unit.list(&["BindPaths"]) {
        add(setting, Bound, &[without_prefix(&target(&path))]);
    }
    for (setting, path) in unit.list(&["BindReadOnlyPaths"]) {
        add(setting, Bound, &[without_prefix(&target(&path))]);
        add(setting, ReadOnly, &[without_prefix(&target(&path))]);
    }
    for (setting, path) in unit.list(&["TemporaryFileSystem"]) {
        add(setting, Replaced, &[path.split(':').next().unwrap_or(&path)]);
    }
    for (key, above) in [
        ("RuntimeDirectory", "/run"),
        ("StateDirectory", "/var/lib"),
        ("CacheDirectory", "/var/cache"),
        ("LogsDirectory", "/var/log"),
    ] {
        unit.list(&[key]).into_iter().for_each(|(setting, name)| add(setting, Writable, &[&format!("{above}/{name}")]));
    }
    rules
}

/// Removes the prefixes `-` (the path may be missing) and `+` (the path is below RootDirectory=).
fn without_prefix(path: &str) -> &str {
    path.trim_start_matches(['-', '+'])
}

impl Rule<'_> {
    fn forbids(&self, used: &UsedPath, real: &Path) -> bool {
        match self.access {
            Access::Inaccessible => true,
            // The directory itself exists, and is writable.
            Access::Replaced => real != self.directory,
            Access::ReadOnly => used.written,
            Access::Writable | Access::Bound => false,
        }
    }
}

/// The finding for all paths that one setting blocks.
fn finding(setting: &Setting, paths: Vec<Forbidden>, read_write: &str, max_weight: Weight) -> Finding {
    let Setting { key, value, place } = setting;
    let is_read_only = paths.iter().all(|path| path.rule.access == Access::ReadOnly);
    let shown = paths.iter().map(|Forbidden { used, real, .. }| match used.path == *real {
        true => format!("{} {}", used.key, real.display()),
        false => format!("{} {} (which is {})", used.key, used.path.display(), real.display()),
    });
    let shown = shown.collect::<Vec<_>>().join(", ");
    let verb = if is_read_only { "write to" } else { "access" };
    let text = format!("{place}: {key}={value}: the service cannot {verb} {shown}");

    let mut written: Vec<String> =
        paths.iter().filter(|path| path.used.written).map(|path| quoted(&path.real)).collect();
    written.sort_unstable();
    written.dedup();
    // If another setting names the same directory, ReadWritePaths= has no effect on it.
    let can_allow = paths.iter().all(|path| path.real != path.rule.directory);
    let allows = (!written.is_empty()).then(|| format!("\"{read_write}={}\"", written.join(" ")));
    let (code, lines) = match key.as_str() {
        "ProtectSystem" if can_allow => ("unit-protect-system", allows),
        "ProtectSystem" => ("unit-protect-system", Some("\"ProtectSystem=no\"".to_owned())),
        "ProtectHome" if can_allow && is_read_only => ("unit-protect-home", allows),
        "ProtectHome" if can_allow => {
            let lines = ["\"ProtectHome=read-only\"".to_owned()].into_iter().chain(allows);
            ("unit-protect-home", Some(lines.collect::<Vec<_>>().join(" and ")))
        }
        "ProtectHome" => ("unit-protect-home", Some("\"ProtectHome=no\"".to_owned())),
        "PrivateTmp" => ("unit-paths", Some("\"PrivateTmp=no\"".to_owned())),
        _ => ("unit-paths", allows.filter(|_| can_allow && is_read_only)), // a list of paths
    };
    let remedy = match lines {
        Some(lines) => format!("allow it with a drop-in: systemctl edit kafka-node, with \"[Service]\" and {lines}"),
        None => format!("remove {key}= from {place}, then systemctl daemon-reload"),
    };
    let required = paths.iter().any(|path| path.used.required);
    Finding::new(if required { max_weight } else { Warn }, code, text, remedy)
}

/// Writes a path as systemd expects it in a list.
fn quoted(path: &Path) -> String {
    let text = path.display().to_string().replace('%', "%%");
    if text.contains(char::is_whitespace) { format!("\"{text}\"") } else { text }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{TRIAL_DROP_IN, read};

    #[test]
    fn a_log_below_usr_cannot_be_written() {
        let against = |path| against_writing(&[("unit".to_owned(), Ok(PACKAGED.to_owned()))], Path::new(path));
        assert_eq!(
            ["/usr/local/kafka/logs", "/var/log/kafka"].map(against),
            [Some("ProtectSystem=full".to_owned()), None]
        );
    }

    #[test]
    fn the_unit_forbids_a_home_directory_to_the_service_but_not_to_try() {
        let is_forbidden = |drop_in: &str| {
            let main = ("main".to_owned(), "[[node]]\nname = 'a'\nid = 1");
            let files = [main, (drop_in.to_owned(), "kafka.log_dirs = ['/home/a/kafka']")];
            let config = read(&files, Some("a"), &[]).expect("a configuration");
            !forbidden_paths(&config, &[("unit".to_owned(), Ok(PACKAGED.to_owned()))], &UnitFacts::default()).is_empty()
        };
        assert_eq!(["conf.d/a.toml", TRIAL_DROP_IN].map(is_forbidden), [true, false]);
    }
}
