//! Imports the environment variables of a JVM. A variable is left out in silence only if its name is known, and nothing
//! refers to it.

use crate::config::masked_variable;

use super::{Import, NoteKind, Service, printable};

/// Variables that a shell or systemd sets. A final `*` matches any text.
const OF_STARTER: &str = "_ PATH PWD OLDPWD HOME SHELL SHLVL USER USERNAME LOGNAME TERM MAIL HOSTNAME LS_COLORS LESS* HIST* \
                          XDG_* SSH_* SUDO_* SUPERVISOR_* SYSTEMD_* MEMORY_PRESSURE_* INVOCATION_ID JOURNAL_STREAM \
                          NOTIFY_SOCKET MANAGERPID PIDFILE RUNTIME_DIRECTORY STATE_DIRECTORY CACHE_DIRECTORY \
                          LOGS_DIRECTORY CONFIGURATION_DIRECTORY CREDENTIALS_DIRECTORY";
/// The locale. kafka-node gets that of the machine from systemd.
const LOCALE: &str = "LANG LANGUAGE LC_*";
/// Variables from which Java or the stock scripts make the command line.
const OF_SCRIPTS: &str = "JAVA_HOME JAVA_OPTS JAVA_TOOL_OPTIONS JDK_JAVA_OPTIONS _JAVA_OPTIONS CLASSPATH KAFKA_HEAP_OPTS \
                          KAFKA_JVM_PERFORMANCE_OPTS KAFKA_JMX_OPTS KAFKA_LOG4J_OPTS KAFKA_GC_LOG_OPTS KAFKA_OPTS \
                          EXTRA_ARGS GC_LOG_ENABLED JMX_PORT LOG_DIR INCLUDE_TEST_JARS SCALA_VERSION SCALA_BINARY_VERSION \
                          JVMFLAGS SERVER_JVMFLAGS CLIENT_JVMFLAGS ZK_SERVER_HEAP ZK_CLIENT_HEAP ZOOCFG ZOOCFGDIR ZOOBINDIR \
                          ZOOMAIN ZOOPIDFILE ZOO_LOG_DIR ZOO_LOG_FILE ZOO_LOG4J_PROP JMXPORT JMXAUTH JMXSSL JMXLOG4J \
                          JMXDISABLE JMXLOCALONLY JMXHOSTNAME";
/// Variables that a JVM reads, even if a shell has set them.
const NEEDED: &str = "TZ LD_* MALLOC_* KRB5* GLIBC_*";

fn is_in(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|word| word.strip_suffix('*').map_or(word == name, |start| name.starts_with(start)))
}

/// Whether a variable belongs to what has started the JVM.
pub fn is_of_starter(name: &str) -> bool {
    [OF_STARTER, LOCALE, OF_SCRIPTS].iter().any(|list| is_in(list, name))
}

impl Import<'_> {
    /// The variables in a unit are meant for the JVM, but a shell exports many others.
    pub(super) fn environment(&mut self, Service { jvm, properties, log4j_text, surroundings, .. }: &Service) {
        let role = jvm.role;
        // `${env:NAME}` of a config provider or log4j 2, which may have a default; `${NAME}` of logback.
        let references = properties.values().chain(log4j_text).flat_map(|text| text.split("${").skip(1));
        let referred =
            Vec::from_iter(references.filter_map(|rest| rest.split('}').next()).flat_map(|it| it.split(':')));
        let mut left = Vec::new();
        for (name, value) in &jvm.environment {
            let is_chosen_locale = is_in(LOCALE, name) && surroundings.has_written(&format!("{name}="));
            let is_needed = referred.contains(&name.as_str()) || is_in(NEEDED, name) || is_chosen_locale;
            if is_needed || jvm.unit().is_some() && !is_of_starter(name) {
                let what = format!("{} ({role})", printable(&masked_variable(name, value)));
                self.note(NoteKind::Taken, "", what, format!("[{role}.environment]"));
                self.draft.set_nested(role.as_str(), "environment", name, value);
            } else if !is_of_starter(name) {
                left.push(printable(name));
            }
        }
        // Whether the scripts use this variable depends on their arguments. A JVM that runs shows the result.
        if jvm.pid == 0 && jvm.environment.contains_key("KAFKA_GC_LOG_OPTS") {
            let why = "left out: kafka-node writes a GC log of its own; kafka-node plan shows where";
            self.warn(format!("KAFKA_GC_LOG_OPTS ({role})"), why);
        }
        if !left.is_empty() {
            let why = format!(
                "left out, because a shell has set them; if a plugin or a dynamic setting needs one, add it to [{role}.environment]"
            );
            self.warn(format!("variables {} ({role})", left.join(", ")), why);
        }
    }
}
