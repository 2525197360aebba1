//! Knows the stock start scripts of Kafka and ZooKeeper, and the Java command line that each script runs. `unit` and
//! `shell` call it.

use std::iter::Peekable;
use std::path::Path;

use crate::takeover::command::{absolute, main_role};

use super::shell::{Shell, base};

const BROKER: &str = "kafka.Kafka";
const ZOOKEEPER: &str = "org.apache.zookeeper.server.quorum.QuorumPeerMain";
/// For each script: the main class, the jars and the default properties file. Paths are relative to the parent of the
/// script's directory.
const SCRIPTS: [(&str, &str, &str, &str); 7] = [
    ("kafka-server-start.sh", BROKER, "libs/*", "config/server.properties"),
    ("zookeeper-server-start.sh", ZOOKEEPER, "libs/*", "config/zookeeper.properties"),
    ("zkServer.sh", ZOOKEEPER, "lib/*", "conf/zoo.cfg"),
    // These two scripts run the class in their arguments.
    ("kafka-run-class.sh", "", "libs/*", ""),
    ("kafka-run-class", "", "share/java/kafka/*", ""),
    // Confluent's packages.
    ("kafka-server-start", BROKER, "share/java/kafka/*", "../etc/kafka/server.properties"),
    ("zookeeper-server-start", ZOOKEEPER, "share/java/kafka/*", "../etc/kafka/zookeeper.properties"),
];
/// Environment variables with Java options, in the order in which the scripts add them to the command line.
const OPTIONS: &str =
    "KAFKA_HEAP_OPTS KAFKA_JVM_PERFORMANCE_OPTS KAFKA_JMX_OPTS KAFKA_LOG4J_OPTS KAFKA_OPTS SERVER_JVMFLAGS JVMFLAGS";
/// The default log4j files with their options, in the order in which the scripts look for them.
const LOG4J: [(&str, &str); 2] =
    [("-Dlog4j.configuration=file:", "log4j.properties"), ("-Dlog4j2.configurationFile=", "log4j2.yaml")];
const LOGS_OPTION: &str = "-Dkafka.logs.dir=";
/// Files that `zkServer.sh` reads from its configuration directory (`bin/zkEnv.sh`).
const ZOOKEEPER_ENVIRONMENT: [&str; 2] = ["zookeeper-env.sh", "java.env"];

/// Subcommands of `zkServer.sh` that do not start a server.
const OTHER_SUBCOMMANDS: [&str; 5] = ["status", "stop", "version", "upgrade", "print-cmd"];

/// Whether a script with these arguments starts a service.
pub(super) fn is_start(name: &str, arguments: &[String]) -> bool {
    let is_other = arguments.iter().any(|word| OTHER_SUBCOMMANDS.contains(&word.as_str()));
    SCRIPTS.iter().any(|(script, ..)| *script == name) && !(name == "zkServer.sh" && is_other)
}

/// Whether the command of a unit only starts or stops a service: it is Java, `kill`, or a stock script.
pub fn is_plain(command: &str) -> bool {
    let program =
        base(command.trim_start_matches(['-', '@', '+', '!', ':']).split_whitespace().next().unwrap_or_default());
    let start = program.replace("-stop", "-start");
    ["java", "kill"].contains(&program) || SCRIPTS.iter().any(|(script, ..)| *script == start)
}

/// Whether the text contains the name of a start script or of a main class.
pub fn mentions(text: &str) -> bool {
    ["kafka-server-start", "zookeeper-server-start", "zkServer.sh", BROKER, ZOOKEEPER]
        .iter()
        .any(|word| text.contains(word))
}

/// The start script or main class with which a line of a script or crontab seems to start a service. A line that only
/// looks for its process, or asks `zkServer.sh` for its state, has none.
pub fn started_in(line: &str) -> Option<&str> {
    line.split([';', '&', '|']).find_map(|command| {
        let words = Vec::from_iter(command.split(|c: char| c.is_whitespace() || "=\"'`()".contains(c)));
        let has = |list: &[&str]| words.iter().any(|word| list.contains(&base(word)));
        if has(&["grep", "egrep", "pgrep", "pkill", "awk"]) {
            return None;
        }
        words.iter().copied().find(|word| match base(word) {
            "zkServer.sh" => has(&["start", "start-foreground", "restart", "$1", "${1}", "$@", "$*"]),
            BROKER | ZOOKEEPER => {
                let has_variable = words.iter().any(|word| word.trim_start_matches(['$', '{']).starts_with("JAVA"));
                has_variable || has(&["java", "kafka-run-class", "kafka-run-class.sh"])
            }
            name => SCRIPTS.iter().any(|(script, class, ..)| *script == name && !class.is_empty()),
        })
    })
}

/// The Java command line that a script would run; `None` if it starts neither service.
pub(super) fn command_line(words: &[String], shell: &mut Shell<'_>) -> Option<Vec<String>> {
    let (program, rest) = words.split_first()?;
    let (name, class, jars, properties) = SCRIPTS.iter().find(|(script, ..)| base(program) == *script)?;
    let home = absolute(&shell.directory, program).parent()?.parent()?.to_path_buf();
    let below = |path: &str| absolute(&home, path).display().to_string();
    let mut rest = rest.iter().map(String::as_str).peekable();
    let mut class = (*class).to_owned();
    let mut properties = below(properties);
    // Without the variable, Kafka's start scripts name the log4j file beside the default properties file.
    let has_default_log4j = name.contains("server-start") && !shell.environment.contains_key("KAFKA_LOG4J_OPTS");
    let log4j = LOG4J.iter().filter(|_| has_default_log4j).find_map(|(option, file)| {
        let file = Path::new(&properties).with_file_name(file);
        (shell.read)(&file).map(|_| format!("{option}{}", file.display()))
    });
    if *name == "zkServer.sh" {
        let is_given = rest.next_if_eq(&"--config").is_some();
        let given =
            rest.next_if(|_| is_given).map(str::to_owned).or_else(|| shell.environment.get("ZOOCFGDIR").cloned());
        let directory =
            given.map_or_else(|| below("conf"), |given| absolute(&shell.directory, &given).display().to_string());
        for file in ZOOKEEPER_ENVIRONMENT {
            if let Some(text) = (shell.read)(&Path::new(&directory).join(file)) {
                shell.text(&text);
            }
        }
        rest.next_if(|word| word.starts_with("start") || *word == "restart");
        let file = rest.next().map(str::to_owned).or_else(|| shell.environment.get("ZOOCFG").cloned());
        let file = file.unwrap_or_else(|| "zoo.cfg".to_owned());
        properties = if file.contains('/') { file } else { format!("{directory}/{file}") };
        if let Some(megabytes) = shell.environment.get("ZK_SERVER_HEAP") {
            let flags = shell.environment.get("SERVER_JVMFLAGS").cloned().unwrap_or_default();
            shell.environment.insert("SERVER_JVMFLAGS".to_owned(), format!("-Xmx{megabytes}m {flags}"));
        }
    } else {
        skip_own_options(&mut rest);
        if class.is_empty() {
            class = rest.next()?.to_owned();
            main_role(&class)?;
        }
        properties = rest.next_if(|word| !word.starts_with('-')).map_or(properties, str::to_owned);
    }
    let environment = &shell.environment;
    let mut line = vec![environment.get("JAVA_HOME").map_or("java".to_owned(), |home| format!("{home}/bin/java"))];
    // Like the shell, split the options at whitespace and keep quotes.
    let options = OPTIONS.split(' ').filter_map(|name| environment.get(name));
    line.extend(options.flat_map(|options| options.split_whitespace()).map(str::to_owned));
    // Kafka's start scripts pass these words to `kafka-run-class.sh`, which takes its own options and leaves the others.
    let extra = environment.get("EXTRA_ARGS").filter(|_| name.contains("server-start"));
    let mut extra = extra.into_iter().flat_map(|words| words.split_whitespace()).peekable();
    skip_own_options(&mut extra);
    line.extend(extra.map(str::to_owned));
    if let Some(port) = environment.get("JMX_PORT") {
        let jmx = "-Dcom.sun.management.jmxremote";
        line.push(format!("{jmx}.port={port}"));
        line.extend((!environment.contains_key("KAFKA_JMX_OPTS")).then(|| format!("{jmx}.authenticate=false")));
    }
    // Kafka's scripts give each log4j file a directory. An option of the operator takes precedence.
    let has = |start: &str| line.iter().any(|option| option.starts_with(start));
    let has_log4j = log4j.is_some() || *name != "zkServer.sh" && has("-Dlog4j");
    let logs = environment.get("LOG_DIR").cloned().or_else(|| has_log4j.then(|| below("logs")));
    if let Some(directory) = logs
        && !has(LOGS_OPTION)
    {
        line.push(format!("{LOGS_OPTION}{directory}"));
    }
    line.extend(log4j);
    // The scripts add their jars to CLASSPATH. systemd does not expand a variable in `Environment=`.
    let added = environment.get("CLASSPATH").into_iter().flat_map(|list| list.split(':'));
    let class_path: Vec<String> =
        added.filter(|part| !part.contains('$')).map(str::to_owned).chain([below(jars)]).collect();
    line.extend(["-cp".to_owned(), class_path.join(":"), class, properties]);
    line.extend(rest.map(str::to_owned));
    Some(line)
}

/// Skips the options of `kafka-run-class.sh`.
fn skip_own_options<'a>(words: &mut Peekable<impl Iterator<Item = &'a str>>) {
    while let Some(option) = words.next_if(|word| ["-daemon", "-loggc", "-name"].contains(word)) {
        words.next_if(|_| option == "-name");
    }
}
