//! The options of each JVM, by Java version, each with its reason; and which Java versions can run both services.
//! `make` and `machine::java` call it.
//!
//! The options are based on `bin/kafka-run-class.sh` of Kafka 2.6.0 (G1, 20 ms, 35 %, MaxInlineLevel=15, headless, a GC
//! log). Absent on purpose, with the reasons in `docs/development/adr/0009-jvm-options.md`: `-server` (64-bit JVMs have
//! no other mode), the JMX agent without authentication, DNS cache settings (the default of 30 s is right),
//! AlwaysPreTouch and huge pages (they slow the start down), -XX:-UsePerfData (`jps` and the watchdog read hsperfdata).
//!
//! A Java version is judged by its feature number alone; `docs/development/adr/0010-which-java.md` has the reasons for
//! the choice.

use std::path::Path;

use crate::config::{Config, JvmOption, KRAFT_RELEASE, ZOOKEEPER_RELEASE};
use crate::model::{Role, Version, jvm_size};

use super::heap_dump::{DUMPS_HEAP, PATH_OPTION};
use super::memory::OperatorHeap;
use super::{Java, MemoryShare, Reasoned, tuning};

pub(super) struct JvmInputs<'a> {
    pub role: Role,
    pub java: &'a Java,
    pub heap: &'a MemoryShare,
    pub operator_heap: &'a OperatorHeap,
    /// The service's working directory.
    pub directory: &'a Path,
    pub operator: &'a [JvmOption],
}

pub(super) const EXITS_ON_FULL_HEAP: &str = "-XX:+ExitOnOutOfMemoryError";
/// Takes the place of that option in one run. The JVM ignores it.
pub(super) const SURVIVES_FULL_HEAP: &str = "-Dkafka-node.survives-full-heap=true";

/// Size and number of the GC log files: enough for a few days, and never more than 110 MB. `kafka-run-class.sh` of 2.6
/// keeps only 1 MB.
const GC_LOG_BYTES: &str = "10M";
const GC_LOG_FILES: u32 = 10;

/// All options that come before the class path. The operator's options are last, because the JVM uses the last of two
/// contradicting options.
pub(super) fn options(inputs: &JvmInputs) -> Vec<Reasoned> {
    let mut options = heap(inputs);
    options.extend(collector(inputs));
    options.extend(crash_options(inputs));
    options.extend(gc_log(inputs, inputs.directory));
    options.push(reasoned("-Djava.awt.headless=true", "as in kafka-run-class.sh: there is no display"));
    if inputs.java.major >= 24 {
        let why = "zstd, snappy and lz4 load native libraries: Java 24 and later print a warning without this option, and a future Java will refuse to load them";
        options.push(reasoned("--enable-native-access=ALL-UNNAMED", why));
    }
    let place = |option: &JvmOption| format!("[{}] jvm_options, {}", inputs.role, option.place);
    options.extend(inputs.operator.iter().map(|option| reasoned(&option.text, &place(option))));
    options
}

/// The options for the trial run of the JVM (`machine::jvm_options`): those that it can validate without side effects.
/// The GC log goes to `scratch`. Agents and system properties are left out: they may open ports, and every JVM accepts
/// them anyway.
pub(super) fn proof(inputs: &JvmInputs, scratch: &Path) -> Vec<String> {
    let ours =
        heap(inputs).into_iter().chain(collector(inputs)).chain(crash_options(inputs)).chain(gc_log(inputs, scratch));
    let operator = inputs.operator.iter().map(|option| option.text.clone());
    ours.map(|option| option.text).chain(operator.filter(|text| is_provable(text))).collect()
}

fn is_provable(option: &str) -> bool {
    let with_side_effects = [
        "-javaagent",
        "-agentlib",
        "-agentpath",
        "-Xrun",
        "-Xdebug",
        "-D",
        "-XX:+FlightRecorder",
        "-XX:StartFlightRecording",
    ];
    // These options would rotate a log file, dump an archive or touch all memory, although the JVM only validates its
    // options.
    let writes = ["-Xloggc:", "-XX:ArchiveClassesAtExit", "-XX:+AlwaysPreTouch", "-XX:AOTCacheOutput"];
    let logs = option.starts_with("-Xlog") && option.contains("file=");
    !logs && !with_side_effects.iter().chain(&writes).any(|prefix| option.starts_with(prefix))
}

fn heap(inputs: &JvmInputs) -> Vec<Reasoned> {
    let size = jvm_size(inputs.heap.bytes);
    let mut options = Vec::new();
    // -Xms and -Xmx override an option that sets the heap as a share of memory, in any order. So they must be absent if
    // the operator uses such an option.
    if inputs.operator_heap.by_share {
        return options;
    }
    if !inputs.operator_heap.min {
        let why = "same as -Xmx: the heap is not resized under load, and the JVM exits at its start if there is not enough memory";
        options.push(reasoned(&format!("-Xms{size}"), why));
    }
    if inputs.operator_heap.max.is_none() {
        options.push(reasoned(&format!("-Xmx{size}"), &inputs.heap.why));
    }
    options
}

fn collector(inputs: &JvmInputs) -> Vec<Reasoned> {
    let mut options = Vec::new();
    let major = inputs.java.major;
    if major < 14 {
        let why = "as in kafka-run-class.sh: inlines the deep calls of Scala code; the default is 9 before Java 14, and 15 since then";
        options.push(reasoned("-XX:MaxInlineLevel=15", why));
    }
    // A broker would pay for it with half as much CPU again in its first minute under load.
    if major > 8 && inputs.role != Role::Kafka {
        let why = "the JIT compiles a method only after three times as many calls as by default: the service needs a fifth less CPU time to start";
        options.push(reasoned("-XX:CompileThresholdScaling=3", why));
    }
    // The JVM refuses to start with two collectors. If the operator selects one, leave ours out.
    let chosen = inputs.operator.iter().find(|option| names_other_collector(&option.text));
    if chosen.is_some() {
        return options;
    }
    options.extend([
        reasoned(
            "-XX:+UseG1GC",
            "as in kafka-run-class.sh: G1 has short pauses, but is not the default in Java 8 or on a small machine",
        ),
        reasoned("-XX:MaxGCPauseMillis=20", "as in kafka-run-class.sh: a pause must be much shorter than the session and replica timeouts"),
        reasoned("-XX:InitiatingHeapOccupancyPercent=35", "as in kafka-run-class.sh: marking starts early, so that the heap has room for a burst of requests"),
        reasoned(
            "-XX:+ExplicitGCInvokesConcurrent",
            "as in kafka-run-class.sh: System.gc(), which direct buffers call, runs concurrently instead of in one long pause",
        ),
    ]);
    options
}

fn names_other_collector(option: &str) -> bool {
    option.strip_prefix("-XX:+Use").is_some_and(|rest| rest.ends_with("GC") && rest != "G1GC")
}

/// What the JVM does, and which files it leaves, when it runs out of memory or crashes.
fn crash_options(inputs: &JvmInputs) -> Vec<Reasoned> {
    let mut options = Vec::new();
    if exits_on_out_of_memory(inputs.java) {
        let why = "the JVM exits if its heap or metaspace is full, and kafka-node restarts it; otherwise the JVM could stay up without some of its threads";
        options.push(reasoned(EXITS_ON_FULL_HEAP, why));
    }
    let dump = inputs.directory.join("heap.hprof");
    let errors = inputs.directory.join("hs_err_pid%p.log");
    options.extend([
        reasoned(
            DUMPS_HEAP,
            "the first OutOfMemoryError writes a heap dump, which shows its cause; left out if the disk has no room for it when the JVM starts",
        ),
        reasoned(
            &format!("{PATH_OPTION}{}", dump.display()),
            "a fixed name: a JVM never overwrites a heap dump, so repeated crashes cannot fill the disk; move the file away to get a new one",
        ),
        reasoned(&format!("-XX:ErrorFile={}", errors.display()), "report of a crash of the JVM itself"),
    ]);
    options
}

/// `ExitOnOutOfMemoryError` exists since 8u92. HotSpot acts on it only for errors that HotSpot itself reports
/// (`report_java_out_of_memory`), but not for "unable to create native thread", "Direct buffer memory" and "Map
/// failed", which Java code throws.
pub(super) fn exits_on_out_of_memory(java: &Java) -> bool {
    java.major > 8 || java_8_update(&java.version).is_none_or(|update| update >= 92)
}

/// The update number of a Java 8 version: 412 for `1.8.0_412`, 92 for `1.8.0_92-b14`.
fn java_8_update(version: &str) -> Option<u32> {
    let (_, rest) = version.split_once('_')?;
    rest.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

fn gc_log(inputs: &JvmInputs, directory: &Path) -> Vec<Reasoned> {
    // If the operator configures a GC log, it replaces ours.
    if inputs.operator.iter().any(|option| option.text.starts_with("-Xloggc:") || option.text.starts_with("-Xlog:gc")) {
        return Vec::new();
    }
    let path = directory.join("gc.log");
    if inputs.java.major >= 9 {
        let text =
            format!("-Xlog:gc*:file={}:time,tags:filecount={GC_LOG_FILES},filesize={GC_LOG_BYTES}", path.display());
        let why = "GC log of the last days, 110 MB at most";
        return tuning::async_log(inputs).into_iter().chain([reasoned(&text, why)]).collect();
    }
    let rotation = "keeps 100 MB of GC log at most; a restart overwrites the GC log of the previous JVM";
    vec![
        reasoned(&format!("-Xloggc:{}", path.display()), "GC log, with the options of Java 8"),
        reasoned("-XX:+PrintGCDetails", "as in kafka-run-class.sh"),
        reasoned("-XX:+PrintGCDateStamps", "as in kafka-run-class.sh: dates that can be compared with the journal's"),
        reasoned("-XX:+UseGCLogFileRotation", rotation),
        reasoned(&format!("-XX:NumberOfGCLogFiles={GC_LOG_FILES}"), "as in kafka-run-class.sh"),
        reasoned(&format!("-XX:GCLogFileSize={GC_LOG_BYTES}"), "100 MB for all files together"),
    ]
}

pub(super) fn reasoned(text: &str, why: &str) -> Reasoned {
    Reasoned { text: text.to_string(), why: why.to_string() }
}

/// Whether a Java version can run ZooKeeper and Kafka 2.6 to 3.9.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JavaSupport {
    /// A long-term support release that is known to run both.
    Good,
    /// No problem is known, but nobody tested it. Contains the explanation for the operator.
    Untested(String),
    /// It cannot run them as configured. Contains the reason for the operator.
    Refused(String),
}

/// The oldest Java that runs Kafka 2.6 to 3.9.
pub const OLDEST: u32 = 8;

/// Long-term support releases. 11, 17 and 25 were tested with Kafka 2.6.0 and ZooKeeper 3.5.8. 8 is in Kafka's own test
/// matrix for all these releases. 21 is between two versions that work, and in Kafka's test matrix for 3.7 to 3.9.
const KNOWN_GOOD: [u32; 5] = [8, 11, 17, 21, 25];

/// Since this Java `Subject.getSubject` throws an exception. The SASL client of every Kafka before 3.9.1 calls it to
/// log in.
const NO_SUBJECT: u32 = 23;

/// Judges Java `major` without knowing the release of Kafka; `sasl_fails` is the first Java with which the node's SASL
/// does not work.
pub fn judge_java(major: u32, sasl_fails: Option<u32>) -> JavaSupport {
    if major < OLDEST {
        return JavaSupport::Refused(format!(
            "Java {major} is too old: Kafka and ZooKeeper need Java {OLDEST} or later"
        ));
    }
    if sasl_fails.is_some_and(|first| major >= first) {
        return JavaSupport::Refused(format!(
            "SASL does not work with Java {major} and this Kafka version, which calls Subject.getSubject (unsupported since Java {NO_SUBJECT}): use Java 8 to 21"
        ));
    }
    if KNOWN_GOOD.contains(&major) {
        return JavaSupport::Good;
    }
    let newest = KNOWN_GOOD.iter().max().unwrap_or(&OLDEST);
    JavaSupport::Untested(if major > *newest {
        format!("kafka-node is not tested with Java {major}: use Java {newest}, the newest tested version")
    } else {
        format!(
            "Java {major} is not a long-term support release, and kafka-node is not tested with it: use a long-term support release, such as 17 or 21"
        )
    })
}

/// The oldest Java that runs the servers of Kafka 4.0 and later.
const OLDEST_OF_4: u32 = 17;

/// Whether this Kafka's SASL client calls `Subject.getSubject`. Since 3.9.1 it does not (`CompositeStrategy` in
/// `clients`).
fn asks_for_subject(kafka: &str) -> bool {
    Version::by_fixes(kafka) < Version::new(&[3, 9, 1])
}

/// Judges Java `major` for this release of Kafka; `None` if the release is unknown.
pub fn judge_java_for(kafka: Option<&str>, major: u32, sasl_fails: Option<u32>) -> JavaSupport {
    let is_4 = kafka.and_then(|it| Version::of(it).line()) >= Some((4, 0));
    match kafka.filter(|_| is_4 && major < OLDEST_OF_4) {
        Some(kafka) => {
            JavaSupport::Refused(format!("Java {major} is too old for Kafka {kafka}: use Java {OLDEST_OF_4} or later"))
        }
        None => judge_java(major, sasl_fails.filter(|_| kafka.is_none_or(asks_for_subject))),
    }
}

/// The latest tested release that runs on Java `major`, for a new cluster whose `quorum` has ZooKeeper servers or
/// controllers. `None` if this Java is too old for all of them.
pub fn advised_release(major: u32, quorum: Role) -> Option<&'static str> {
    // The last release with ZooKeeper also has KRaft with a dynamic quorum.
    let releases: &[&str] =
        if quorum == Role::ZooKeeper { &[ZOOKEEPER_RELEASE] } else { &[KRAFT_RELEASE, ZOOKEEPER_RELEASE] };
    releases
        .iter()
        .copied()
        .find(|release| !matches!(judge_java_for(Some(release), major, None), JavaSupport::Refused(_)))
}

/// The Java that a release of Kafka was tested with most, by its own tests and by its users.
pub fn best_known(kafka: Option<&str>) -> u32 {
    match kafka.and_then(|it| Version::of(it).line()) {
        Some(line) if line < (2, 1) => 8,
        Some((3.., _)) => 17,
        Some(_) | None => 11,
    }
}

/// The first Java with which SASL does not work, because it needs `Subject.getSubject`; `None` without SASL. With
/// `-Djava.security.manager=allow` the method still works in Java 23; later versions do not start with this option.
pub fn sasl_fails(config: &Config) -> Option<u32> {
    let node = config.this_node();
    let kafka = node.properties.iter().any(|property| {
        property.key.contains("sasl.") || property.key == "zookeeper.sasl.client" || property.value.contains("SASL_")
    });
    let zookeeper = node.member_properties.iter().any(|property| {
        property.key.starts_with("quorum.auth.") || property.value.contains("SASLAuthenticationProvider")
    });
    let options = [&config.kafka.jvm_options, &config.zookeeper.jvm_options, &config.controller.jvm_options]
        .into_iter()
        .flatten();
    let has = |begin: &str| options.clone().any(|option| option.text.starts_with(begin));
    let logs_in = kafka || zookeeper || has("-Djava.security.auth.login.config=");
    logs_in.then_some(NO_SUBJECT + u32::from(has("-Djava.security.manager=allow")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exit_on_out_of_memory_is_left_to_those_that_know_it() {
        let java =
            |major, version: &str| Java { home: "/j".into(), version: version.into(), major, found: "PATH".into() };
        assert!(!exits_on_out_of_memory(&java(8, "1.8.0_91")));
        assert!(exits_on_out_of_memory(&java(8, "1.8.0_92-b14")));
        assert!(exits_on_out_of_memory(&java(11, "11.0.24")));
    }

    #[test]
    fn the_advised_release_runs_on_the_java() {
        let old = Some(ZOOKEEPER_RELEASE);
        let new = Some(KRAFT_RELEASE);
        let advised = |quorum| [7, 8, 16, 17, 26].map(|major| advised_release(major, quorum));
        assert_eq!(advised(Role::Controller), [None, old, old, new, new]);
        assert_eq!(advised(Role::ZooKeeper), [None, old, old, old, old]);
    }

    #[test]
    fn a_proof_asks_without_acting() {
        for acting in
            ["-javaagent:/jmx.jar=9404", "-agentlib:jdwp=x", "-Da=b", "-Xlog:safepoint:file=/x", "-XX:+AlwaysPreTouch"]
        {
            assert!(!is_provable(acting), "{acting}");
        }
        for asking in ["-Xlog:safepoint", "-XX:+UseZGC", "-Xss512k", "-XX:MaxDirectMemorySize=1g"] {
            assert!(is_provable(asking), "{asking}");
        }
    }

    #[test]
    fn known_ones_are_good_and_the_rest_is_refused_or_untried_in_words() {
        for major in KNOWN_GOOD {
            assert_eq!(judge_java(major, None), JavaSupport::Good, "{major}");
        }
        let text = |support| match support {
            JavaSupport::Good => "good".to_string(),
            JavaSupport::Untested(text) | JavaSupport::Refused(text) => text,
        };
        assert_eq!(text(judge_java(7, None)), "Java 7 is too old: Kafka and ZooKeeper need Java 8 or later");
        assert!(matches!(judge_java(14, None), JavaSupport::Untested(_)));
        assert!(text(judge_java(26, None)).contains("use Java 25, the newest tested version"));
        assert!(matches!(judge_java(25, Some(23)), JavaSupport::Refused(_)));
        assert_eq!(judge_java(21, Some(23)), JavaSupport::Good);
    }

    #[test]
    fn sasl_logs_in_up_to_java_22_and_on_every_java_from_kafka_3_9_1_on() {
        let refuses = |kafka, major| matches!(judge_java_for(kafka, major, Some(23)), JavaSupport::Refused(_));
        for (kafka, refused) in
            [(None, true), (Some("2.6.0"), true), (Some("3.9.0"), true), (Some("3.9.1"), false), (Some("4.0.0"), false)]
        {
            assert_eq!([22, 23, 25].map(|major| refuses(kafka, major)), [false, refused, refused], "{kafka:?}");
        }
    }
}
