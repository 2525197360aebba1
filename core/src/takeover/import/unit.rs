//! Determines for `installed` the JVM that a systemd unit would start, for a service that does not run. The sources are
//! the unit, its drop-ins and its environment files.
//!
//! The files are parsed as systemd does (`load-fragment.c`, `extract-word.c`, `env-file.c`): a unit has words with
//! quotes and C escapes, but an environment file has neither words nor `export`.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::plan::environment_file::assignments;
use crate::plan::unit_file::unit_lines;
use crate::takeover::command::recognized;
use crate::takeover::service::{Jvm, ServiceManager};

use super::scripts::{command_line, mentions};
use super::shell::{BEYOND_LIMITS, MOST_SUBSTITUTED, ReadFile, Shell, Started, UNKNOWN, base, is_name};

/// What a unit would start.
pub enum Starts {
    /// One of the services.
    Service(Box<Jvm>),
    /// This command seems to start a service, but its JVM cannot be determined.
    Unclear(String),
    /// Neither service.
    Other,
}

/// Words in the names of programs that work with Kafka or ZooKeeper, but are neither.
const OTHERS: &str = "exporter connect mirror rest registry ksql manager -ui ui- cmak burrow lag monitor backup topic console client proxy stream \
                      consumer producer cruise center admin web agent metrics drop kafka-node akhq eagle logstash beat clean purge check watch \
                      stop balancer format";

/// Returns what the unit `name` starts. `read` returns the text of a file. Files that the unit requires but that do not
/// exist are added to `needs`.
pub fn starts(name: &str, text: &str, read: ReadFile<'_>, needs: &mut Vec<PathBuf>) -> Starts {
    let settings = settings(name, text, "[Service]");
    let values =
        |key: &'static str| settings.iter().filter(move |(name, _)| name == key).map(|(_, value)| value.as_str());
    let last = |key| values(key).next_back().filter(|value| !value.is_empty());
    let mut environment: BTreeMap<String, String> = BTreeMap::new();
    for pair in values("DefaultEnvironment").chain(values("Environment")).flat_map(words) {
        environment.extend(pair.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned())));
    }
    for file in values("EnvironmentFile") {
        let path = PathBuf::from(file.trim_start_matches('-'));
        match read(&path) {
            Some(text) => environment.extend(assignments(&text).into_iter().filter(|(name, _)| is_name(name))),
            None => needs.extend((!file.starts_with('-')).then_some(path)),
        }
    }
    for word in values("UnsetEnvironment").flat_map(words) {
        let (name, value) = word.split_once('=').map_or((word.as_str(), None), |(name, value)| (name, Some(value)));
        if value.is_none_or(|value| environment.get(name).is_some_and(|known_value| known_value == value)) {
            environment.remove(name);
        }
    }
    let mut directory = last("WorkingDirectory").map_or("/", |path| path.trim_start_matches('-')).to_owned();
    if directory == "~" {
        let users = read(Path::new("/etc/passwd")).unwrap_or_default();
        let mut users = users.lines().map(|line| line.split(':').collect::<Vec<_>>());
        let user = users.find(|user| user.first() == Some(&last("User").unwrap_or("root")));
        directory = user.and_then(|user| user.get(5).copied()).unwrap_or("/").to_owned();
    }
    // With DynamicUser= but no User=, the user has the name of the unit.
    let is_dynamic = last("DynamicUser").is_some_and(|value| ["yes", "true", "on", "1"].contains(&value));
    let dynamic = name.strip_suffix(".service").filter(|_| is_dynamic);
    let mut shell = Shell {
        environment,
        directory: PathBuf::from(directory),
        user: last("User").or(dynamic).map(str::to_owned),
        read,
        own: BTreeMap::new(),
        arguments: Vec::new(),
        exports: false,
        depth: 0,
        room: Cell::new(Some(MOST_SUBSTITUTED)),
    };
    let limit = last("LimitNOFILE").or(last("DefaultLimitNOFILE")).and_then(|limit| limit.rsplit(':').next());
    // In another root directory, the paths in the properties are not those of kafka-node.
    let chroot = last("RootDirectory").or(last("RootImage")).filter(|root| *root != "/");
    let mut unclear = Starts::Other;
    // A unit with `Type=oneshot` may have several commands.
    for command in values("ExecStart") {
        let beyond_limits = || Starts::Unclear(format!("{command} {BEYOND_LIMITS}"));
        if !shell.can_substitute(command) {
            return beyond_limits();
        }
        let words = match shell.run(&arguments(command, &shell.environment)) {
            Started::Service(words) if words.iter().any(|word| word.contains(UNKNOWN)) => Some(Vec::new()),
            Started::Service(words) if base(words.first().map_or("", String::as_str)) == "java" => Some(words),
            Started::Service(words) => command_line(&words, &mut shell),
            Started::Unclear => Some(Vec::new()),
            Started::Program => is_named(name, command).then(Vec::new),
            Started::Other => None,
        };
        if shell.is_beyond_limits() {
            return beyond_limits();
        }
        let Some(words) = words else { continue };
        let is_known = chroot.is_none() && !words.iter().any(|word| word.contains(UNKNOWN));
        shell.environment.retain(|_, value| !value.contains(UNKNOWN));
        let jvm = recognized(&words, &shell.directory, shell.environment.clone(), shell.read);
        if let Some(jvm) = jvm.filter(|_| is_known) {
            return Starts::Service(Box::new(Jvm {
                user: shell.user.as_deref().and_then(|user| user.split(':').next()).unwrap_or("root").to_owned(),
                open_files: limit.map_or(0, |limit| limit.parse().unwrap_or(u64::MAX)),
                manager: ServiceManager::Unit(name.to_owned()),
                ..jvm
            }));
        }
        // The name of an unknown program tells whether it is one of the services.
        let jar = words.iter().skip_while(|word| *word != "-jar").nth(1).map_or("", String::as_str);
        if words.is_empty() || !is_known || is_named(name, jar) {
            let chroot = chroot.map(|root| format!(" in the root directory {root}")).unwrap_or_default();
            unclear = Starts::Unclear(format!("{command}{chroot}"));
        }
    }
    unclear
}

/// Whether a unit seems to run a broker or ZooKeeper, judging by the name of the unit or of its program. Used if the
/// program cannot be read.
pub fn is_named(unit: &str, command: &str) -> bool {
    let unit = unit.trim_end_matches(".service").to_lowercase();
    let program = command.split_whitespace().next().unwrap_or_default().to_lowercase();
    let names_a_service = |name: &str| ["kafka", "zookeeper", "exhibitor"].iter().any(|service| name.contains(service));
    let is_other = |name: &str| OTHERS.split_whitespace().any(|word| name.contains(word));
    (names_a_service(&unit) || names_a_service(&program) || mentions(command))
        && !is_other(&unit)
        && !is_other(base(&program))
}

/// The settings in a `section`, with specifiers expanded. An empty value removes the earlier values of the
/// same setting.
pub fn settings(name: &str, text: &str, section: &str) -> Vec<(String, String)> {
    let (mut settings, mut is_within) = (Vec::<(String, String)>::new(), false);
    for (_, line) in unit_lines(text) {
        if line.starts_with('[') {
            is_within = line == section;
        } else if let Some((key, value)) = line.split_once('=').filter(|_| is_within) {
            let (key, value) = (key.trim_end(), value.trim());
            match value {
                "" => settings.retain(|(name, _)| name != key),
                value => settings.push((key.to_owned(), expand_specifiers(name, value))),
            }
        }
    }
    settings
}

/// Expands specifiers such as `%i`.
fn expand_specifiers(name: &str, text: &str) -> String {
    let stem = name.trim_end_matches(".service");
    let (prefix, instance) = stem.split_once('@').unwrap_or((stem, ""));
    let (path, last) = (instance.replace('-', "/"), prefix.rsplit('-').next().unwrap_or(prefix));
    let values = [
        ("%i", instance),
        ("%I", &path),
        ("%n", name),
        ("%N", stem),
        ("%p", prefix),
        ("%P", prefix),
        ("%j", last),
        ("%J", last),
        ("%t", "/run"),
        ("%E", "/etc"),
        ("%S", "/var/lib"),
        ("%C", "/var/cache"),
        ("%L", "/var/log"),
        ("%h", "/root"),
    ];
    // `%%` is a literal `%`.
    let parts =
        text.split("%%").map(|part| values.iter().fold(part.to_owned(), |part, (from, to)| part.replace(from, to)));
    parts.collect::<Vec<_>>().join("%")
}

/// The words of `ExecStart=`, with variables expanded: `${NAME}` anywhere, and `$NAME` only as a separate word, which
/// may become several words.
fn arguments(command: &str, environment: &BTreeMap<String, String>) -> Vec<String> {
    let has_argv0 = command.trim_start_matches(['-', '+', '!', ':', '|']).starts_with('@');
    let mut all = Vec::new();
    for (at, word) in words(command.trim_start_matches(['-', '@', '+', '!', ':', '|'])).into_iter().enumerate() {
        // With the prefix `@`, the second word is the name that the program sees (`argv[0]`).
        if has_argv0 && at == 1 {
            continue;
        }
        let whole_word_variable = word.strip_prefix('$').filter(|name| is_name(name));
        if let Some(name) = whole_word_variable {
            all.extend(words(environment.get(name).map_or("", String::as_str)));
            continue;
        }
        let mut parts = word.split("${");
        let mut expanded = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match part.split_once('}') {
                // Leave other expressions, such as `${NAME:-default}`, to the shell.
                Some((name, rest)) if environment.contains_key(name) => {
                    expanded += environment.get(name).map_or("", String::as_str);
                    expanded += rest;
                }
                _ => expanded += &format!("${{{part}"),
            }
        }
        all.push(expanded.replace("$$", "$"));
    }
    all
}

/// Splits `text` at whitespace, as systemd does. Quotes keep a word together and are removed; a backslash begins a C
/// escape.
pub fn words(text: &str) -> Vec<String> {
    let mut words = Vec::new();
    let mut word: Option<String> = None;
    let mut quote = None;
    let mut letters = text.chars();
    while let Some(c) = letters.next() {
        match (quote, c) {
            (Some(open), c) if c == open => quote = None,
            (None, '"' | '\'') => {
                quote = Some(c);
                word.get_or_insert_default();
            }
            (_, '\\') => word.get_or_insert_default().extend(match letters.next() {
                Some('s') => vec![' '],
                Some('t') => vec!['\t'],
                Some('n') => vec!['\n'],
                Some('x') => {
                    let digits: String = letters.clone().take(2).collect();
                    let letter = u8::from_str_radix(&digits, 16).ok().filter(|_| digits.len() == 2);
                    let behind = letter.and_then(|letter| letters.nth(1).map(|_| vec![char::from(letter)]));
                    behind.unwrap_or(vec!['\\', 'x'])
                }
                Some(c) if "\\\"'; ".contains(c) => vec![c],
                Some(c) => vec!['\\', c],
                None => vec!['\\'],
            }),
            (None, c) if c.is_whitespace() => words.extend(word.take()),
            (_, c) => word.get_or_insert_default().push(c),
        }
    }
    words.extend(word);
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What a unit with these lines starts, if its script has `lines` before the start of the broker.
    fn started(unit: &str, lines: &str) -> Starts {
        let script = format!("{lines}\nexec /opt/kafka/bin/kafka-server-start.sh /etc/server.properties\n");
        let mut read = |path: &Path| (path == Path::new("/opt/start.sh")).then(|| script.clone());
        starts("kafka.service", &format!("[Service]\n{unit}\n"), &mut read, &mut Vec::new())
    }

    #[test]
    fn variables_beyond_the_limits_are_named() {
        let is_refused = |starts: Starts| matches!(starts, Starts::Unclear(what) if what.ends_with(BEYOND_LIMITS));
        let unit = "ExecStart=/opt/start.sh";
        let doubled = |times: usize| format!("A=x\n{}", "A=$A$A\n".repeat(times));
        assert!(matches!(started(unit, &doubled(17)), Starts::Service(_)));
        assert!(is_refused(started(unit, &doubled(18))));
        assert!(is_refused(started(unit, &format!("{}echo{}", doubled(17), " $A".repeat(200)))));
        let repeated = format!("Environment=A={}\n{unit}{}", "x".repeat(100_000), " ${A}".repeat(200));
        assert!(is_refused(started(&repeated, "")));
    }
}
