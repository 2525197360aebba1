//! Parses a Java command line into a [`Jvm`], the description of a service that kafka-node did not start. `running` and
//! `import::unit` call it.
//!
//! A JVM is identified by its main class. So it does not matter whether a unit, an init script, supervisord or a shell
//! started it, with a stock script, a vendor's script or no script.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use crate::model::Role;
use crate::plan::properties::parse;

use super::import::{ReadFile, split_words};
use super::service::{Jvm, ServiceManager};

/// Main classes of both services, including those of vendors. If a JVM has another main class, its properties file
/// identifies the service.
const MAIN_CLASSES: [(&str, Role); 5] = [
    ("kafka.Kafka", Role::Kafka),
    // Confluent's packages before 6.0.
    ("io.confluent.support.metrics.SupportedKafka", Role::Kafka),
    // Cloudera's parcels.
    ("com.cloudera.kafka.wrap.Kafka", Role::Kafka),
    ("org.apache.zookeeper.server.quorum.QuorumPeerMain", Role::ZooKeeper),
    ("org.apache.zookeeper.server.ZooKeeperServerMain", Role::ZooKeeper),
];
/// Java options whose value is the next argument.
pub const WITH_VALUE: [&str; 9] = [
    "-cp",
    "-classpath",
    "--class-path",
    "-p",
    "--module-path",
    "--add-modules",
    "--add-opens",
    "--add-exports",
    "--add-reads",
];
/// The names of `jsvc`, which starts a JVM itself.
pub const JSVC: [&str; 2] = ["jsvc", "jsvc.exec"];

/// Returns the JVM that a command line starts in `directory`, if it is one of the services. The main class
/// identifies the service; for any other class, the properties file does.
pub fn recognized(
    words: &[String],
    directory: &Path,
    environment: BTreeMap<String, String>,
    read: ReadFile<'_>,
) -> Option<Jvm> {
    let words = &with_argument_files(words, directory, read);
    if let Some(main) = words.iter().position(|word| main_role(word).is_some()) {
        return parse_words(words, (main, main_role(words.get(main)?)?), directory, environment);
    }
    let mut at = 1;
    while let Some(option) = words.get(at).filter(|word| word.starts_with('-')) {
        at += if WITH_VALUE.contains(&option.as_str()) { 2 } else { 1 };
    }
    let is_java = words.first()?.rsplit('/').next() == Some("java");
    let file = words.get(at + 1).filter(|word| is_java && !word.starts_with('-'))?;
    let role = role_of_properties(&read(&absolute(directory, file))?)?;
    parse_words(words, (at, role), directory, environment)
}

/// Parses a command line whose main class is at the index `main`. Fields that are not on the command line stay
/// empty.
fn parse_words(
    words: &[String],
    (main, role): (usize, Role),
    directory: &Path,
    environment: BTreeMap<String, String>,
) -> Option<Jvm> {
    let program = Path::new(words.first().filter(|word| word.rsplit('/').next() == Some("java"))?);
    let (mut args, mut class_path) = (Vec::new(), environment.get("CLASSPATH").map(String::as_str));
    let mut options = words.get(1..main)?.iter();
    while let Some(option) = options.next() {
        match option.as_str() {
            "-cp" | "-classpath" | "--class-path" => class_path = options.next().map(String::as_str),
            // With `-jar`, the jar replaces the class path.
            "-jar" if words.get(main)?.ends_with(".jar") => class_path = words.get(main).map(String::as_str),
            "-p" => args.extend(options.next().map(|path| format!("--module-path={path}"))),
            // Join option and value, because `jvm_options` has one string for each option.
            name if WITH_VALUE.contains(&name) => args.extend(options.next().map(|value| format!("{name}={value}"))),
            name => match name.strip_prefix("--class-path=") {
                Some(path) => class_path = Some(path),
                None => args.push(option.clone()),
            },
        }
    }
    let (properties, overrides) = words.get(main + 1..)?.split_first()?;
    let mut overrides = overrides.iter();
    let overrides = std::iter::from_fn(|| match overrides.next()?.as_str() {
        "--override" => Some(overrides.next().map(String::as_str)),
        word => Some(word.strip_prefix("--override=")),
    });
    let overrides = overrides.flatten().filter_map(|pair| pair.split_once('=')).map(owned).collect();
    let parts = class_path.into_iter().flat_map(|path| path.split(':')).filter(|part| !part.is_empty());
    Some(Jvm {
        role,
        pid: 0,
        start_time: 0,
        program: program.to_path_buf(),
        args,
        class_path: parts.map(|part| absolute(directory, part)).collect(),
        main_class: words.get(main)?.clone(),
        properties: absolute(directory, properties),
        overrides,
        environment,
        directory: directory.to_path_buf(),
        user: String::new(),
        uid: 0,
        gid: 0,
        open_files: 0,
        output: PathBuf::new(),
        manager: ServiceManager::None,
    })
}

/// Converts a command line of `jsvc` with a known main class to one of `java`. Other command lines stay as they are.
pub fn without_jsvc(words: &[String]) -> Vec<String> {
    let is_jsvc = words.first().is_some_and(|program| JSVC.iter().any(|name| Path::new(program).ends_with(name)));
    let main = words.iter().position(|word| main_role(word).is_some()).filter(|_| is_jsvc);
    let Some((options, rest)) = main.map(|main| words.split_at(main)) else { return words.to_vec() };
    let (mut program, mut java) = ("java".to_owned(), Vec::new());
    for (option, value) in options.iter().zip(options.iter().skip(1).chain([&String::new()])) {
        if ["-home", "-java-home"].contains(&option.as_str()) {
            program = format!("{value}/bin/java");
        } else if WITH_VALUE.contains(&option.as_str()) {
            java.extend([option.clone(), value.clone()]);
        } else if ["-X", "-D", "-javaagent:"].iter().any(|beginning| option.starts_with(beginning)) {
            java.push(option.clone());
        }
    }
    // The wrapper for classes that do not know jsvc has this option before each argument.
    let rest = rest.iter().filter(|word| *word != "-startArgument").cloned();
    [program].into_iter().chain(java).chain(rest).collect()
}

/// The service to which a main class belongs.
pub fn main_role(class: &str) -> Option<Role> {
    MAIN_CLASSES.iter().find(|(name, _)| *name == class).map(|(_, role)| *role)
}

/// Replaces each argument file (`@FILE`) in a Java command line with its content. Java expands no such files after the
/// main class.
fn with_argument_files(words: &[String], directory: &Path, read: ReadFile<'_>) -> Vec<String> {
    let is_java = words.first().is_some_and(|word| Path::new(word).ends_with("java"));
    let main = words.iter().position(|word| main_role(word).is_some()).unwrap_or(words.len());
    let expanded = words.iter().enumerate().flat_map(|(at, word)| {
        let file = word.strip_prefix('@').filter(|_| is_java && at < main);
        let Some(text) = file.and_then(|file| read(&absolute(directory, file))) else { return vec![word.clone()] };
        let lines: Vec<&str> = text.lines().filter(|line| !line.trim_start().starts_with('#')).collect();
        split_words(&lines.join("\n"))
    });
    expanded.collect()
}

/// The service that reads these properties.
fn role_of_properties(text: &str) -> Option<Role> {
    let keys: Vec<String> = parse(text.as_bytes()).into_iter().map(|(key, _)| key).collect();
    let has = |any: &[&str]| any.iter().any(|key| keys.iter().any(|name| name == key));
    let is_broker = has(&["log.dirs", "log.dir"]) && has(&["zookeeper.connect", "process.roles"]);
    let is_member = has(&["dataDir"]) && has(&["clientPort", "secureClientPort", "tickTime"]);
    is_broker.then_some(Role::Kafka).or(is_member.then_some(Role::ZooKeeper))
}

/// Converts a path to an absolute path, relative to `directory`, and removes the `..` that scripts leave in it
/// (`/opt/kafka/bin/../libs`).
pub fn absolute(directory: &Path, path: &str) -> PathBuf {
    let mut absolute = PathBuf::new();
    for part in directory.join(path).components() {
        match part {
            Component::ParentDir => drop(absolute.pop()),
            Component::CurDir => {}
            part => absolute.push(part),
        }
    }
    absolute
}

pub fn owned((key, value): (&str, &str)) -> (String, String) {
    (key.to_owned(), value.to_owned())
}
