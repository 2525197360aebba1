//! Whether the service can write the files that the operator's log4j file and JVM options name. A JVM that cannot runs
//! on, and logs nowhere.
//!
//! Effects: reads the log4j files and the unit; tests rights, as root through `account`.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use nix::unistd::{AccessFlags, access};

use crate::machine::host::HostRoot;
use crate::plan::{Plan, ServiceSpec};

use super::account::Account;
use super::used_paths::used_paths;
use super::{Finding, Weight, sandbox, surroundings};

/// How many references one path may contain, also within other references.
const MOST_REFERENCES: usize = 16;

/// Tests as `user`, which needs root, or else with the rights of this process. Whatever is in one of the directories
/// `except` is left out. Blocks.
pub(crate) fn findings(plan: &Plan, user: Option<&str>, except: &[PathBuf], weight: Weight) -> Vec<Finding> {
    let appenders = plan.services.iter().flat_map(|service| {
        let text = plan.config.log4j(service.role()).and_then(|file| fs::read_to_string(file).ok());
        named_files(&text.unwrap_or_default(), service)
    });
    let appenders = Vec::from_iter(appenders.filter(|file| !file.starts_with("/dev")));
    // A log that rolls over also writes to its directory.
    let mut written = Vec::from_iter(appenders.iter().flat_map(|file| file.ancestors().take(2)).map(Path::to_owned));
    let of_options = used_paths(&plan.config).into_iter().filter(|it| it.written && it.key.ends_with("jvm_options"));
    written.extend(of_options.map(|used| used.path));
    // kafka-node creates its own directories.
    let paths = &plan.config.paths;
    written.retain(|path| ![&paths.state_dir, &paths.runtime_dir].iter().any(|ours| path.starts_with(ours)));
    let existing = |path: &Path| path.ancestors().find_map(|it| fs::canonicalize(it).ok());
    let except = Vec::from_iter(except.iter().filter_map(|directory| fs::canonicalize(directory).ok()));
    let of_log4j = BTreeSet::from_iter(appenders.iter().filter_map(|file| existing(file.parent()?)));
    let unit = surroundings::unit_of(&HostRoot::machine(), &plan.config);
    let name = user.unwrap_or(&plan.facts.user);
    let account = user.map(|user| Account::of(user, &unit));
    let problem = |path: PathBuf| {
        // The paths of options have a finding of their own for this.
        let remedy = match sandbox::against_writing(&unit, &path).filter(|_| of_log4j.contains(&path)) {
            Some(setting) => format!(
                "the unit has {setting}: log below /var/log, or run systemctl edit kafka-node, and add ReadWriteDirectories={} to [Service]",
                path.display()
            ),
            None if except.iter().any(|directory| path.starts_with(directory))
                || !is_closed(&path, account.as_ref()) =>
            {
                return None;
            }
            None => format!("give them a directory of their own, and run: chown -R {name} DIRECTORY"),
        };
        Some((path, remedy))
    };
    let tested = BTreeSet::from_iter(written.iter().filter_map(|path| existing(path)));
    let mut closed = Vec::from_iter(tested.into_iter().filter_map(problem));
    closed.dedup_by(|(file, _), (directory, _)| file.starts_with(directory));
    let finding = |(path, remedy): (PathBuf, String)| {
        let text =
            format!("user {name} cannot write to {}, so the logs or dumps that go there are lost", path.display());
        Finding::new(weight, "log-unwritable", text, remedy)
    };
    closed.into_iter().map(finding).collect()
}

fn is_closed(path: &Path, account: Option<&Account>) -> bool {
    account.map_or_else(|| access(path, AccessFlags::W_OK).is_err(), |account| account.cannot_write(path))
}

/// The files of the appenders in a configuration of log4j 1 or 2, or of logback, in any of their formats. A path with a
/// reference that has no known value is left out.
fn named_files(text: &str, service: &ServiceSpec) -> Vec<PathBuf> {
    let lines = || text.lines().map(str::trim).filter(|line| !line.starts_with(['#', '!']));
    let value_after = |line: &str, key: &str| {
        let rest = line.split_once(key)?.1.trim_start_matches(['"', ' ']).strip_prefix(['=', ':', '>'])?.trim_start();
        let value = match rest.strip_prefix(['"', '\'']) {
            Some(quoted) => quoted.split(['"', '\'']).next(),
            None => rest.split([',', '<', ' ']).next(),
        };
        value.map(str::to_owned)
    };
    let look_up = |reference: &str| {
        let (name, default) = reference.split_once(":-").map_or((reference, None), |(name, it)| (name, Some(it)));
        let name = name.rsplit(':').next()?;
        let option = || service.args.iter().rev().find_map(|it| it.text.strip_prefix(&format!("-D{name}=")));
        let variable = || service.environment.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str());
        let in_file = || lines().find_map(|line| value_after(line, name));
        option().or_else(variable).or(default).map(str::to_owned).or_else(in_file)
    };
    let expand = |mut path: String| {
        for _ in 0..MOST_REFERENCES {
            let Some((before, rest)) = path.rsplit_once("${") else { return Some(service.directory.join(path)) };
            let (reference, after) = rest.split_once('}')?;
            path = format!("{before}{}{after}", look_up(reference)?);
        }
        None
    };
    let paths = lines()
        .filter_map(|line| ["fileName", ".File", ".file", "<file"].iter().find_map(|key| value_after(line, key)));
    paths.filter_map(expand).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::host::facts_with;
    use crate::model::{Role, Roles};
    use crate::plan::{Java, KafkaInstall, Reasoned, make};

    #[test]
    fn a_log_that_the_service_cannot_write_is_found() {
        let dir = tempfile::tempdir().expect("a directory");
        let log4j = dir.path().join("log4j.properties");
        let text = format!("[[node]]\nname = 'a'\nid = 1\n[kafka]\nlog4j = '{}'\n", log4j.display());
        let config = crate::config::read(&[("f".to_owned(), text)], Some("a"), &[]).expect("valid");
        let java = Java { home: "/".into(), version: "11".into(), major: 11, found: String::new() };
        let plan = make(config, facts_with(&HostRoot::machine(), java, KafkaInstall::default()).expect("facts"));
        let codes = |directory: &Path| {
            fs::write(&log4j, format!("log4j.appender.a.File={}/a.log", directory.display())).expect("written");
            Vec::from_iter(findings(&plan, None, &[], Weight::Warn).iter().map(|it| it.code))
        };
        assert!(codes(dir.path()).is_empty());
        // Not even root can write there.
        assert_eq!(codes(Path::new("/proc/sys/kernel")), ["log-unwritable"]);
    }

    #[test]
    fn the_files_of_appenders_are_found_in_every_format() {
        let service = ServiceSpec {
            roles: Roles::only(Role::Kafka),
            program: PathBuf::new(),
            args: vec![Reasoned { text: "-Dkafka.logs.dir=/logs".to_owned(), why: String::new() }],
            environment: vec![("SITE".to_owned(), "/site".to_owned())],
            directory: "/state".into(),
            files: Vec::new(),
            identity: Vec::new(),
            probe_address: String::new(),
            main_class: "",
            proof_args: Vec::new(),
        };
        for (text, expected) in [
            ("log4j.appender.a.File=${kafka.logs.dir}/a.log\n#log4j.appender.b.File=/b", "/logs/a.log"),
            ("base=/var/k\nlog4j.appender.file.File = ${base}/a.log\nlog4j.appender.file.layout=x", "/var/k/a.log"),
            ("File: {name: f, fileName: \"${sys:kafka.logs.dir}/a.log\", x: y}", "/logs/a.log"),
            ("<RollingFile fileName=\"${env:SITE}/${env:NONE:-a}.log\" filePattern=\"x\">", "/site/a.log"),
            ("appender.a.fileName = a.log", "/state/a.log"),
            ("<file>/var/zk.log</file>", "/var/zk.log"),
            ("log4j.appender.a.File=${unknown}/a.log\nlog4j.appender.file=org.apache.log4j.FileAppender", ""),
            ("loop=${loop}\nlog4j.appender.a.File=${loop}", ""),
        ] {
            let found =
                named_files(text, &service).into_iter().filter(|path| path.extension().is_some_and(|it| it == "log"));
            assert_eq!(String::from_iter(found.map(|path| path.display().to_string())), expected, "{text}");
        }
    }
}
