//! The comparison of an old JVM with the one that kafka-node would start. `takeover` shows it before it stops anything.
//!
//! Every difference is listed. The exceptions stand in this file, each with its reason.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::config::{masked_command, masked_variable};
use crate::model::{HeapOption, parse_size};
use crate::plan::ServiceSpec;
use crate::plan::diff::{Difference, OPTION, Started, differences};

use super::import::environment::is_of_starter;
use super::import::jvms::extra_jars;
use super::import::options::{JMX, all_options};
use super::import::{as_property, is_same};
use super::service::Jvm;

/// What `kafka-node.service` gives a JVM, besides the plan.
pub struct NewProcess<'a> {
    pub user: &'a str,
    pub open_files: &'a str,
}

/// Lists what changes for a service under kafka-node, one line for each change. `properties` is the content of the old
/// properties file. `resolve` follows the links in a path.
pub fn changes(
    spec: &ServiceSpec,
    new: &NewProcess<'_>,
    (old, properties): (&Jvm, Vec<u8>),
    resolve: &dyn Fn(&Path) -> PathBuf,
) -> Vec<String> {
    let open_files = if old.open_files == u64::MAX { "unlimited".to_owned() } else { old.open_files.to_string() };
    let text = |path: &Path| resolve(path).display().to_string();
    let both = [
        ("user", old.user.clone(), new.user.to_owned()),
        ("open files", open_files, new.open_files.to_owned()),
        ("working directory", text(&old.directory), text(&spec.directory)),
        ("Java", text(&old.program), text(&spec.program)),
    ];
    let changed = both.into_iter().filter(|(_, from, to)| from != to);
    let mut lines: Vec<String> = changed.map(|(what, from, to)| format!("{what}: {from} -> {to}")).collect();
    lines.extend(jars(spec, old, resolve));
    lines.extend(variables(spec, old));
    lines.extend(options_and_properties(spec, old, properties));
    lines
}

/// The lines for another primary group, and for the groups whose rights end. Both lists begin with the primary group.
pub fn group_changes(old: &[String], new: &[String]) -> Vec<String> {
    let (Some(from), Some(to)) = (old.first(), new.first()) else { return Vec::new() };
    let primary = (from != to).then(|| format!("group: {from} -> {to}"));
    let lost = BTreeSet::from_iter(old.iter().filter(|group| !new.contains(group)).map(String::as_str));
    // Files of the group root must not be opened to the service.
    let lost = lost.into_iter().filter(|group| *group != "root").map(|group| {
        format!(
            "member of the group {group}: yes -> no\n      if the service needs files of that group, add SupplementaryGroups={group} (systemctl edit kafka-node)"
        )
    });
    primary.into_iter().chain(lost).collect()
}

/// The installation, and the jars besides it. Those of the installation are loaded by a wildcard.
fn jars(spec: &ServiceSpec, old: &Jvm, resolve: &dyn Fn(&Path) -> PathBuf) -> Vec<String> {
    let planned = spec.args.iter().skip_while(|arg| arg.text != "-cp").nth(1).map_or("", |arg| arg.text.as_str());
    let place = |entry: &Path| resolve(entry.parent().filter(|_| entry.ends_with("*")).unwrap_or(entry));
    let places: Vec<PathBuf> = planned.split(':').map(|entry| place(Path::new(entry))).collect();
    let is_kept = |entry: &&PathBuf| {
        places.contains(&place(entry)) || entry.parent().is_some_and(|directory| places.contains(&resolve(directory)))
    };
    let (installation, extra) = extra_jars(old);
    let lost = installation.iter().chain(&extra).filter(|entry| !is_kept(entry));
    lost.map(|entry| format!("class path: {} -> not set", entry.display())).collect()
}

fn variables(spec: &ServiceSpec, old: &Jvm) -> Vec<String> {
    let planned = |name: &str| spec.environment.iter().find(|(key, _)| key == name).map(|(_, value)| value);
    // A JVM does not read what a shell or systemd sets, and the options of the scripts are on its command line.
    let changed = old.environment.iter().filter(|(name, value)| !is_of_starter(name) && planned(name) != Some(value));
    let line = |(name, value): (&String, &String)| {
        let to = planned(name).map_or("not set".to_owned(), |to| masked_variable(name, to));
        format!("variable: {} -> {to}", masked_variable(name, value))
    };
    changed.map(line).collect()
}

fn options_and_properties(spec: &ServiceSpec, old: &Jvm, mut properties: Vec<u8>) -> Vec<String> {
    let options = all_options(old);
    // Put the options before the file: Java uses the last of two equal keys, and ZooKeeper's file takes precedence over
    // its options.
    let from_options = options.iter().filter_map(|option| as_property(old.role, option));
    properties.splice(..0, from_options.flat_map(|(key, value)| format!("{key}={value}\n").into_bytes()));
    properties.extend(old.overrides.iter().flat_map(|(key, value)| format!("\n{key}={value}").into_bytes()));
    // Every 64-bit JVM is a server, and without a port JMX is open only to the JVM's own user, as it always is.
    let has_port = options.iter().any(|option| option.starts_with(&format!("{JMX}.port=")));
    let is_idle = |option: &str| option == "-server" || option.starts_with(JMX) && !has_port;
    let given = options.iter().filter(|option| !is_idle(option) && as_property(old.role, option).is_none()).cloned();
    let compared_above = spec.args.iter().skip_while(|arg| arg.text != "-cp").map(|arg| arg.text.clone());
    let argv = [spec.program.display().to_string()].into_iter().chain(given).chain(compared_above).collect();
    let others = spec.files.iter().skip(1).map(|file| Some(file.text.clone().into_bytes()));
    let files = [Some(properties)].into_iter().chain(others).collect();
    let found = differences(spec, &Started { argv, cut: false, files });
    let (added, found): (Vec<_>, Vec<_>) = found.iter().partition(|it| it.what == OPTION && it.from.is_none());
    let heap =
        |option: &str| HeapOption::of(option).and_then(|(kind, size)| Some((kind, parse_size(&size.to_lowercase())?)));
    let is_other_spelling = |difference: &Difference| match (&difference.from, &difference.to) {
        (Some(from), Some(to)) if difference.what == OPTION => heap(from).is_some() && heap(from) == heap(to),
        (Some(from), to) => difference.what != OPTION && is_same(spec.role(), &difference.what, from, to.as_deref()),
        (None, _) => false,
    };
    let added = masked_command(added.iter().filter_map(|it| it.to.as_deref()));
    let added = (!added.is_empty()).then(|| format!("new options: {added}"));
    added.into_iter().chain(found.iter().filter(|it| !is_other_spelling(it)).map(ToString::to_string)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Role, Roles};
    use crate::plan::{Reasoned, RenderedFile};
    use crate::takeover::command::{owned, recognized};

    #[test]
    fn another_group_and_each_lost_one_are_listed() {
        let changes = |old: &str, new: &str| {
            let [old, new] = [old, new].map(|list| Vec::from_iter(list.split(' ').map(str::to_owned)));
            Vec::from_iter(group_changes(&old, &new).iter().filter_map(|it| it.lines().next()).map(str::to_owned))
        };
        assert!(changes("kafka kafka", "kafka tty").is_empty());
        assert_eq!(changes("hadoop kafka", "kafka hadoop"), ["group: hadoop -> kafka"]);
        assert_eq!(changes("kafka certs", "kafka tty"), ["member of the group certs: yes -> no"]);
    }

    #[test]
    fn every_change_is_listed_unless_it_has_no_effect() {
        let arg = |text: &str| Reasoned { text: text.to_owned(), why: String::new() };
        let file = |path: &str, text: &str| RenderedFile { path: path.into(), text: text.to_owned() };
        let args = ["-Xmx1024m", "-XX:+UseG1GC", "-cp", "/opt/kafka/libs/*:/kept.jar", "kafka.Kafka", "/run/s"];
        let spec = ServiceSpec {
            roles: Roles::only(Role::Kafka),
            program: "/bin/java".into(),
            args: args.map(arg).to_vec(),
            environment: vec![owned(("KEPT", "1"))],
            directory: "/state".into(),
            files: vec![
                file("/run/s", "broker.id=1\nlisteners=A://0.0.0.0:1\nx=2\ny=1\n"),
                file("/run/log4j", "a=b\n"),
            ],
            identity: Vec::new(),
            probe_address: String::new(),
            main_class: "kafka.Kafka",
            proof_args: vec![],
        };
        let words = "/jdk/bin/java -Xmx1g -server -Dmine=1 -XX:+DisableExplicitGC -Dcom.sun.management.jmxremote \
                     -cp /opt/kafka/libs/a.jar:/kept.jar:/lost.jar kafka.Kafka /etc/server.properties --override x=3";
        let variables = [("KEPT", "1"), ("SHLVL", "1"), ("KAFKA_APP_PASSWORD", "x"), ("JAVA_TOOL_OPTIONS", "-Dtool=1")];
        let words = Vec::from_iter(words.split_whitespace().map(str::to_owned));
        let mut old = recognized(&words, Path::new("/"), variables.map(owned).into(), &mut |_| None).expect("a broker");
        (old.user, old.open_files) = ("root".to_owned(), 1024);
        let properties = b"broker.id=1\nlisteners=A://:1\nx=2\nnum.partitions=1\nnum.partitions.mine=1".to_vec();
        let new = NewProcess { user: "kafka", open_files: "262144" };
        assert_eq!(
            changes(&spec, &new, (&old, properties), &Path::to_path_buf),
            [
                "user: root -> kafka",
                "open files: 1024 -> 262144",
                "working directory: / -> /state",
                "Java: /jdk/bin/java -> /bin/java",
                "class path: /lost.jar -> not set",
                "variable: KAFKA_APP_PASSWORD=… -> not set",
                "new options: -XX:+UseG1GC",
                "command line: -Dtool=1 -> not set",
                "command line: -Dmine=1 -> not set",
                "command line: -XX:+DisableExplicitGC -> not set",
                "num.partitions.mine: 1 -> not set",
                "x: 3 -> 2",
                "y: not set -> 1",
            ]
        );
    }
}
