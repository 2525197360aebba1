//! Lists what a restart would change: compares the plan from the current configuration with what a JVM was started
//! with. `kafka-node plan --diff` and `takeover` call it.

use std::collections::BTreeSet;
use std::fmt;
use std::path::Path;

use crate::config::{FROM_FILE, HIDDEN, METADATA_DIR, Property, masked};
use crate::model::Role;
use crate::model::settings::Settings;

use super::dynamic::{UpdateMode, update_mode};
use super::heap_dump::{DUMPS_HEAP, DUMPS_NO_HEAP};
use super::java_flags::{EXITS_ON_FULL_HEAP, SURVIVES_FULL_HEAP};
use super::make::{OWN_TMPDIR, TMPDIR_OPTION};
use super::properties::parse;
use super::tuning::ASYNC_LOG;
use super::{OFFLINE, ServiceSpec, log_times, shutdown};

/// The name of a difference in the command line.
pub const OPTION: &str = "command line";

/// The addresses at which a JVM looks for the leader of a dynamic quorum. Any controller names the leader.
pub const BOOTSTRAP: &str = "controller.quorum.bootstrap.servers";

/// The command line and the files that a running JVM was started with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Started {
    /// Program and arguments from `/proc/PID/cmdline`. The last one may be incomplete (see `cut`).
    pub argv: Vec<String>,
    /// The kernel returned only the beginning of the command line: kernels before 4.2 return at most 4096 bytes.
    pub cut: bool,
    /// Contents of the rendered files, in the order of the plan's files; `None` if a file does not exist.
    pub files: Vec<Option<Vec<u8>>>,
}

impl Started {
    /// Lets these `settings` replace the lines of the properties file. Their texts must need no escapes.
    pub fn add_properties(&mut self, spec: &ServiceSpec, settings: &Settings) {
        let files = spec.files.iter().zip(&mut self.files);
        for text in files.filter(|(file, _)| spec.properties_path() == file.path.to_str()).flat_map(|(_, text)| text) {
            text.extend(settings.iter().flat_map(|(key, value)| format!("\n{key}={value}").into_bytes()));
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub role: Role,
    /// The key of a property, or [`OPTION`].
    pub what: String,
    /// The current value; `None` if it is not set. Secrets are hidden.
    pub from: Option<String>,
    /// The value after a restart; `None` if it would no longer be set. Secrets are hidden.
    pub to: Option<String>,
    /// What is needed for the change to take effect.
    pub mode: UpdateMode,
}

impl Difference {
    /// Whether the JVM works as well without it, so that it can wait for the next start.
    pub fn can_wait(&self) -> bool {
        let (Some(from), Some(to)) = (&self.from, &self.to) else { return false };
        // It must know a majority of the controllers: then one of those runs whenever there is a quorum.
        let known = to.split(',').filter(|address| from.split(',').any(|it| it == *address)).count();
        self.what == BOOTSTRAP && known * 2 > to.split(',').count()
    }
}

/// All differences: program and arguments first, then each file.
pub fn differences(spec: &ServiceSpec, started: &Started) -> Vec<Difference> {
    let mut found = arguments(spec, started);
    for (file, present) in spec.files.iter().zip(&started.files) {
        let name = file.path.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let broker = spec.role() == Role::Kafka && spec.properties_path() == file.path.to_str();
        let prefix = if spec.properties_path() == file.path.to_str() { String::new() } else { format!("{name}: ") };
        let texts = [present.as_deref().unwrap_or_default(), file.text.as_bytes()];
        let hidden: BTreeSet<String> = texts.into_iter().flat_map(keys_from_files).collect();
        // It is no change of the configuration who moves the leaders in this run.
        let is_left_to_kafka = present.as_deref().is_some_and(shutdown::is_left_to_kafka);
        let planned = if is_left_to_kafka { shutdown::left_to_kafka(&file.text) } else { file.text.clone() };
        let mut present = present.as_deref().map(parse).unwrap_or_default();
        if broker {
            as_configured(&mut present, &spec.directory);
        }
        let mut from = Settings::from_iter(present);
        let mut to = Settings::from_iter(parse(planned.as_bytes()));
        log_times::remove_same(&mut from, &mut to);
        // Only the broker of a KRaft cluster has `process.roles`.
        let kraft = to.contains_key("process.roles");
        let mut keys: Vec<&String> = from.keys().chain(to.keys()).collect();
        keys.sort_unstable();
        keys.dedup();
        for key in keys.into_iter().filter(|key| from.get(*key) != to.get(*key)) {
            let shown = |value: Option<&String>| {
                let value = value.map(|value| if hidden.contains(key) { HIDDEN } else { value })?.to_owned();
                Some(Property { key: key.clone(), value, place: String::new() }.shown().to_owned())
            };
            found.push(Difference {
                role: spec.role(),
                what: format!("{prefix}{key}"),
                from: shown(from.get(key)),
                to: shown(to.get(key)),
                mode: if broker { update_mode(key, kraft) } else { UpdateMode::Restart },
            });
        }
    }
    found
}

/// The keys in a rendered file whose values were read from files. The comment above each property tells that.
fn keys_from_files(rendered: &[u8]) -> Vec<String> {
    let text = String::from_utf8_lossy(rendered);
    let rows = text.lines().zip(text.lines().skip(1)).filter(|(comment, _)| comment.contains(FROM_FILE));
    rows.filter_map(|(_, row)| Some(row.split_once('=')?.0.to_owned())).collect()
}

/// Undoes the changes that kafka-node made to start the broker without a failed log directory: they are not changes of
/// the configuration.
fn as_configured(present: &mut Vec<(String, String)>, directory: &Path) {
    super::login::as_planned(present);
    present.retain(|(key, value)| key != METADATA_DIR || Path::new(value) != directory);
    for (_, value) in present.iter_mut().filter(|(key, _)| key == "log.dirs") {
        *value = value.replace(&format!("{OFFLINE}/"), "/");
    }
}

/// Arguments that only one side has. Two arguments of the same kind, one on each side, become one difference.
fn arguments(spec: &ServiceSpec, started: &Started) -> Vec<Difference> {
    let restart = |from: Option<&str>, to: Option<&str>| Difference {
        role: spec.role(),
        what: OPTION.to_owned(),
        from: from.map(masked),
        to: to.map(masked),
        mode: UpdateMode::Restart,
    };
    let program = spec.program.display().to_string();
    let mut wanted: Vec<&str> =
        [program.as_str()].into_iter().chain(spec.args.iter().map(|arg| arg.text.as_str())).collect();
    // kafka-node adds the options for class data sharing at each start; they are not part of the configuration.
    let is_class_sharing = |arg: &&str| {
        ["-XX:SharedArchiveFile=", "-XX:DumpLoadedClassList="].iter().any(|prefix| arg.starts_with(prefix))
    };
    let mut present: Vec<&str> = started.argv.iter().map(String::as_str).filter(|arg| !is_class_sharing(arg)).collect();
    present.iter_mut().filter(|arg| **arg == SURVIVES_FULL_HEAP).for_each(|arg| *arg = EXITS_ON_FULL_HEAP);
    present.iter_mut().filter(|arg| **arg == DUMPS_NO_HEAP).for_each(|arg| *arg = DUMPS_HEAP);
    // It may also add a temporary directory, which comes before all options of the plan.
    let is_own_tmpdir =
        |arg: &str| arg.strip_prefix(TMPDIR_OPTION).is_some_and(|it| Path::new(it).ends_with(OWN_TMPDIR));
    if present.get(1).is_some_and(|arg| is_own_tmpdir(arg) && wanted.get(1) != Some(arg)) {
        present.remove(1);
    }
    if started.cut {
        // The last argument may be cut in the middle, and the arguments after it are unknown.
        present.pop();
        // An option that the JVM only lacks would push another one over that end.
        wanted.retain(|arg| *arg != ASYNC_LOG || present.contains(arg));
        wanted.truncate(present.len());
    }
    let (mut removed, mut added) = (only_in(&present, &wanted), only_in(&wanted, &present));
    let mut found = Vec::new();
    removed.retain(|from| match added.iter().position(|to| option_name(to) == option_name(from)) {
        Some(at) => {
            found.push(restart(Some(from), Some(added.remove(at))));
            false
        }
        None => true,
    });
    found.extend(removed.into_iter().map(|from| restart(Some(from), None)));
    found.extend(added.into_iter().map(|to| restart(None, Some(to))));
    if found.is_empty() && present != wanted {
        // The order matters: if two options contradict each other, the JVM uses the last one.
        found.push(restart(Some("options in another order"), Some("the order that kafka-node plan shows")));
    }
    found
}

/// Elements of `these` that `others` lacks. An element that occurs more often in `these` is returned once for each
/// missing occurrence.
fn only_in<'a>(these: &[&'a str], others: &[&str]) -> Vec<&'a str> {
    let mut others = others.to_vec();
    let mut only = Vec::new();
    for this in these {
        match others.iter().position(|other| other == this) {
            Some(at) => drop(others.swap_remove(at)),
            None => only.push(*this),
        }
    }
    only
}

/// The name of an option without its value: `-Xmx`, `-XX:MaxGCPauseMillis`, `-Dlog4j.configuration`. For any other
/// argument, the last component of its path.
fn option_name(argument: &str) -> &str {
    match argument {
        _ if argument.starts_with("-XX:") => {
            argument.trim_start_matches("-XX:").trim_start_matches(['+', '-']).split('=').next().unwrap_or_default()
        }
        // The size follows the name without a separator: `-Xmx1g`.
        _ if argument.starts_with("-X") => {
            argument.split(|c: char| c.is_ascii_digit() || c == ':').next().unwrap_or_default()
        }
        _ if argument.starts_with('-') => argument.split(['=', ':']).next().unwrap_or_default(),
        _ => argument.rsplit('/').next().unwrap_or_default(),
    }
}

/// For example `num.io.threads: 8 -> 16`.
impl fmt::Display for Difference {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (&self.from, &self.to) {
            (Some(from), Some(to)) => write!(f, "{}: {from} -> {to}", self.what),
            (Some(from), None) => write!(f, "{}: {from} -> not set", self.what),
            (None, Some(to)) => write!(f, "{}: not set -> {to}", self.what),
            (None, None) => f.write_str(&self.what),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::model::Roles;
    use std::path::PathBuf;

    use super::*;
    use crate::plan::{Reasoned, RenderedFile};

    const BEFORE: &[&str] =
        &["/jvm/11/bin/java", "-Xmx1g", "-Dx=1", "-cp", "/opt/kafka/libs/*", "kafka.Kafka", "/run/server.properties"];

    fn spec(argv: &[&str], properties: &str) -> ServiceSpec {
        let arg = |text: &&str| Reasoned { text: (*text).to_owned(), why: String::new() };
        let file = |name: &str, text: &str| RenderedFile { path: PathBuf::from(name), text: text.to_owned() };
        ServiceSpec {
            roles: Roles::only(Role::Kafka),
            program: PathBuf::from(argv[0]),
            args: argv[1..].iter().map(arg).collect(),
            environment: Vec::new(),
            directory: PathBuf::new(),
            files: vec![file("/run/server.properties", properties), file("/run/kafka-log4j.properties", "a=1\n")],
            identity: Vec::new(),
            probe_address: String::new(),
            main_class: "kafka.Kafka",
            proof_args: Vec::new(),
        }
    }

    fn started(properties: &str) -> Started {
        Started {
            argv: BEFORE.iter().map(|arg| (*arg).to_owned()).collect(),
            cut: false,
            files: vec![Some(properties.as_bytes().to_vec()), Some(b"a=1\n".to_vec())],
        }
    }

    fn check(spec: &ServiceSpec, started: &Started) -> Vec<String> {
        differences(spec, started).iter().map(|it| format!("{it} ({:?})", it.mode)).collect()
    }

    #[test]
    fn what_is_the_same_differs_in_nothing() {
        let text = "# a comment\nbroker.id=1\nnum.io.threads=8\n";
        assert_eq!(check(&spec(BEFORE, text), &started("num.io.threads = 8\nbroker.id=1")), [""; 0]);
        let cut =
            Started { argv: BEFORE[..4].iter().map(|arg| (*arg).to_owned()).collect(), cut: true, ..started(text) };
        assert_eq!(check(&spec(BEFORE, text), &cut), [""; 0]);
    }

    #[test]
    fn the_temporary_directory_of_kafka_node_is_no_change_of_the_configuration() {
        for (option, differences) in [("-Djava.io.tmpdir=/state/kafka-tmp", 0), ("-Djava.io.tmpdir=/own", 1)] {
            let mut started = started("");
            started.argv.insert(1, option.to_owned());
            assert_eq!(check(&spec(BEFORE, ""), &started).len(), differences);
        }
    }

    #[test]
    fn a_log_directory_that_failed_is_no_change_of_the_configuration() {
        let present = "log.dirs=/a,/dev/null/b\nmetadata.log.dir=/state/kafka\n";
        let spec = ServiceSpec { directory: "/state/kafka".into(), ..spec(BEFORE, "log.dirs=/a,/b\n") };
        assert_eq!(check(&spec, &started(present)), [""; 0]);
    }

    #[test]
    fn each_property_says_what_it_needs_and_a_secret_stays_one() {
        let from = "num.io.threads=8\nlog.retention.hours=1\nssl.keystore.password=old\nqueued.max.requests=5";
        let to = "num.io.threads=16\nlog.retention.hours=1\nssl.keystore.password=new\nlog.retention.ms=7\n";
        assert_eq!(
            check(&spec(BEFORE, to), &started(from)),
            [
                "log.retention.ms: not set -> 7 (ClusterWide)",
                "num.io.threads: 8 -> 16 (ClusterWide)",
                "queued.max.requests: 5 -> not set (Restart)",
                "ssl.keystore.password: … -> … (Restart)",
            ]
        );
        let mut other = started("");
        other.files = vec![None, Some(b"a=2\n".to_vec())];
        assert_eq!(
            check(&spec(BEFORE, "broker.id=1\n"), &other),
            ["broker.id: not set -> 1 (Restart)", "kafka-log4j.properties: a: 2 -> 1 (Restart)"]
        );
    }

    #[test]
    fn arguments_stand_in_pairs() {
        let after = [
            "/jvm/17/bin/java",
            "-Xmx2g",
            "-XX:+UseZGC",
            "-cp",
            "/opt/kafka/libs/*",
            "kafka.Kafka",
            "/run/server.properties",
        ];
        assert_eq!(
            check(&spec(&after, ""), &started("")),
            [
                "command line: /jvm/11/bin/java -> /jvm/17/bin/java (Restart)",
                "command line: -Xmx1g -> -Xmx2g (Restart)",
                "command line: -Dx=1 -> not set (Restart)",
                "command line: not set -> -XX:+UseZGC (Restart)",
            ]
        );
        let mut swapped = BEFORE.to_vec();
        swapped.swap(1, 2);
        assert_eq!(check(&spec(&swapped, ""), &started("")).len(), 1);
    }
}
