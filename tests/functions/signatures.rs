//! The table of known problems, tested with the output of JVMs: `tests/functions/signatures/CODE.txt`, or
//! `CODE--WHERE.txt` for another sample.
//!
//! The first line of a sample names the service, and says whether the output comes from a real JVM or was written after
//! its source code. `clean--*.txt` are complete runs that ended without a problem.

use std::fs;
use std::path::Path;

use kafka_node::logs::{
    EvidenceWatch, Framer, LAST_LINE_CAP, LAST_LINES, Lines, LogRecord, NEAR, RecordHandler, session_of, signatures,
};
use kafka_node::model::{ExitCause, ExitStatus, Role, SessionId};

/// A file of `tests/functions/signatures`.
struct Sample {
    file: String,
    /// The code of the problem, or `clean`.
    code: String,
    role: Role,
    /// Where the sample comes from.
    origin: String,
    text: String,
}

fn samples() -> Vec<Sample> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/functions/signatures");
    let mut samples = Vec::new();
    for entry in fs::read_dir(folder).expect("a readable folder") {
        let path = entry.expect("a readable entry").path();
        let file = path.file_name().expect("a name").to_string_lossy().into_owned();
        let stem = file.strip_suffix(".txt").unwrap_or_else(|| panic!("{file}: not .txt"));
        let whole = fs::read_to_string(&path).expect("text");
        let (head, text) = whole.split_once('\n').expect("a first line");
        let (role, origin) = head.strip_prefix("# ").and_then(|head| head.split_once("; ")).expect("# ROLE; ORIGIN");
        samples.push(Sample {
            code: stem.split("--").next().expect("a code").to_owned(),
            role: *Role::ALL.iter().find(|known| known.as_str() == role).unwrap_or_else(|| panic!("{file}: {role}")),
            origin: origin.to_owned(),
            text: text.to_owned(),
            file,
        });
    }
    samples.sort_by(|a, b| a.file.cmp(&b.file));
    samples
}

fn watch(role: Role, text: &str) -> EvidenceWatch {
    let mut watch = EvidenceWatch::new(role);
    text.lines().for_each(|line| watch.line(line.as_bytes()));
    watch
}

fn code_of(role: Role, text: &str) -> &'static str {
    watch(role, text).evidence().signature.map_or("none", |signature| signature.code)
}

/// The problems that a running JVM reports, with the number of records.
fn reported(role: Role, text: &str) -> Vec<(&'static str, u64)> {
    watch(role, text).reported().iter().map(|trouble| (trouble.signature.code, trouble.records)).collect()
}

#[test]
fn every_sample_yields_its_own_trouble_and_a_clean_run_none() {
    let mut wrong = Vec::new();
    for sample in samples() {
        let expected = if sample.code == "clean" { "none" } else { &sample.code };
        // A running JVM must report a problem that does not end it.
        let reported = reported(sample.role, &sample.text);
        let found = match code_of(sample.role, &sample.text) {
            "none" => reported.first().map_or("none", |(code, _)| code),
            code => code,
        };
        if found != expected {
            wrong.push(format!("{}: {found}", sample.file));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

/// The watches of a run, which receive its lines from the framer.
struct Watching {
    evidence: EvidenceWatch,
    session: Option<SessionId>,
    records: usize,
}

impl RecordHandler for Watching {
    fn record(&mut self, _: &LogRecord<'_>) {
        self.records += 1;
    }

    fn line(&mut self, line: &[u8]) {
        self.evidence.line(line);
        self.session = session_of(line).or(self.session);
    }
}

fn framed(role: Role, stream: &str) -> Watching {
    let mut watching = Watching { evidence: EvidenceWatch::new(role), session: None, records: 0 };
    let (mut lines, mut framer) = (Lines::default(), Framer::stdout());
    lines.push(stream.as_bytes(), |line| framer.line(line, &mut watching));
    framer.flush(&mut watching);
    watching
}

#[test]
fn a_framed_stream_gives_the_same_evidence_as_the_stock_layout() {
    let (mut marked, mut wrong) = (0, Vec::new());
    for sample in samples() {
        let stream = crate::framed_stream::framed(&sample.text);
        marked += usize::from(stream.contains('\u{1f}'));
        let session = sample.text.lines().rev().find_map(|line| session_of(line.as_bytes()));
        // Once with kafka-node's layout, once with an operator's own log4j file in the stock layout.
        for text in [&stream, &sample.text] {
            let heard = framed(sample.role, text);
            let expected = watch(sample.role, &sample.text).evidence();
            if heard.evidence.evidence() != expected || heard.session != session {
                wrong.push(format!("{}: {:#?}\nand not {expected:#?}", sample.file, heard.evidence.evidence()));
            }
            assert!(heard.records > 0, "{}", sample.file);
        }
    }
    assert!(marked > 60, "{marked} of the samples hold records of log4j");
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn a_clean_run_is_clean_at_each_of_its_lines_too() {
    for sample in samples().into_iter().filter(|sample| sample.code == "clean") {
        let mut watch = EvidenceWatch::new(sample.role);
        for (n, line) in sample.text.lines().enumerate() {
            watch.line(line.as_bytes());
            let found = watch.evidence().signature.map(|signature| signature.code);
            // Between SIGTERM and the exit of a broker, the result of its stop is not known yet.
            assert!(matches!(found, None | Some("sigterm")), "{} line {}: {found:?}: {line}", sample.file, n + 2);
            assert!(watch.reported().is_empty(), "{} line {}: {line}", sample.file, n + 2);
        }
        let stopped = watch.evidence().said_stopped;
        assert_eq!(stopped, sample.role == Role::Kafka, "{}: a broker says that its stop is complete", sample.file);
    }
}

#[test]
fn a_trouble_of_the_startup_explains_no_exit_of_a_kraft_broker_that_has_started() {
    let failed = samples().into_iter().find(|sample| sample.file == "keytab.txt").expect("the sample").text;
    let started =
        "[2026-12-28 18:11:44,679] INFO [KafkaRaftServer nodeId=1] Kafka Server started (k.s.KafkaRaftServer)";
    assert_ne!(code_of(Role::Kafka, &format!("{started}\n{failed}")), "keytab");
}

#[test]
fn every_row_has_a_sample_and_every_sample_says_where_it_comes_from() {
    let samples = samples();
    for signature in signatures() {
        let file = format!("{}.txt", signature.code);
        let sample = samples.iter().find(|sample| sample.file == file).unwrap_or_else(|| panic!("no {file}"));
        assert!(signature.role.is_none_or(|role| role == sample.role), "{file}: {}", sample.role);
    }
    for sample in &samples {
        let known = sample.code == "clean" || signatures().any(|signature| signature.code == sample.code);
        assert!(known, "{}: no such row", sample.file);
        let told = sample.origin.starts_with("seen on ") || sample.origin.starts_with("written from the source: ");
        assert!(told, "{}: {}", sample.file, sample.origin);
    }
    assert!(signatures().count() >= 30);
}

#[test]
fn every_code_is_unique_and_every_cause_and_remedy_one_sentence() {
    let mut codes = Vec::new();
    for signature in signatures() {
        let code = signature.code;
        assert!(!code.is_empty() && code.bytes().all(|b| b.is_ascii_lowercase() || b == b'-'), "{code}");
        assert!(!codes.contains(&code), "{code} twice");
        codes.push(code);
        for text in [signature.cause, signature.remedy] {
            assert!(!text.trim().is_empty() && text.trim() == text, "{code}: {text:?}");
            assert!(!text.ends_with('.') && !text.contains(". ") && !text.contains('\n'), "{code}: {text}");
            assert!(!text.contains("  "), "{code}: {text}");
        }
        let capital = signature.cause.split(' ').next().is_some_and(|word| word.starts_with(char::is_uppercase));
        let name = ["ZooKeeper", "Java", "SIGTERM"].iter().any(|name| signature.cause.starts_with(name));
        assert!(!capital || name, "{code}: {}", signature.cause);
        let other = ["stopped", "unclean-stop", "killed", "oom-killed", "crashed", "stopped-in-recovery", "exit-code"];
        assert!(
            !other.contains(&code) && !["signal", "unseen", "not-spawned", "clean", "none"].contains(&code),
            "{code}"
        );
    }
}

#[test]
fn a_running_jvm_reports_a_trouble_in_errors_and_warnings_and_once_a_record() {
    let record = |level: &str| {
        format!(
            "[2026-11-22 16:30:00,000] {level} [KafkaServer id=1] Error connecting to node 1 (o.a.k.c.NetworkClient)\n\
             java.net.SocketException: Too many open files\n\tat sun.nio.ch.Net.socket0(Native Method)\n\
             Caused by: java.io.IOException: Too many open files\n"
        )
    };
    assert_eq!(reported(Role::Kafka, &record("WARN")), [("too-many-open-files", 1)]);
    assert_eq!(reported(Role::Kafka, &record("ERROR").repeat(304)), [("too-many-open-files", 304)]);
    assert!(reported(Role::Kafka, &record("INFO")).is_empty());
    // The start is complete, but earlier problems of this run still count.
    let started = "[2026-11-22 16:30:00,000] INFO [KafkaServer id=1] started (kafka.server.KafkaServer)\n";
    assert_eq!(reported(Role::Kafka, &(record("ERROR") + started)), [("too-many-open-files", 1)]);
    // The error of a JVM that cannot start is not a problem of a running one.
    let taken = "[2026-11-22 16:30:00,000] ERROR x (y)\njava.net.BindException: Address already in use\n";
    assert!(reported(Role::Kafka, taken).is_empty());
}

#[test]
fn a_broker_that_keeps_trying_to_register_reports_the_rejection() {
    let rejected = include_str!("signatures/registration-invalid.txt");
    assert_eq!(reported(Role::Kafka, rejected), [("registration-invalid", 1)]);
}

const DISK_FULL: &str = "[2026-11-22 16:30:00,000] ERROR Error while appending records to t-0 in dir /data/k (k.s.L)\n\
                         java.io.IOException: No space left on device\n";

fn calm(lines: u64) -> String {
    "[2026-11-22 16:30:00,000] INFO [Log partition=t-0, dir=/data/k] Rolled new log segment (kafka.log.Log)\n"
        .repeat(usize::try_from(lines).expect("few"))
}

#[test]
fn a_trouble_that_the_run_survived_does_not_explain_its_exit() {
    assert_eq!(code_of(Role::Kafka, DISK_FULL), "no-space");
    assert_eq!(code_of(Role::Kafka, &format!("{DISK_FULL}{}", calm(NEAR - 1))), "no-space");
    assert_eq!(code_of(Role::Kafka, &format!("{DISK_FULL}{}", calm(NEAR))), "none");
    let again = format!("{DISK_FULL}{}{DISK_FULL}", calm(NEAR));
    assert_eq!(code_of(Role::Kafka, &again), "no-space");
    let started = "[2026-11-22 16:30:00,000] INFO [KafkaServer id=1] started (kafka.server.KafkaServer)\n";
    assert_eq!(code_of(Role::Kafka, &format!("{DISK_FULL}{started}")), "none");
}

#[test]
fn the_errors_that_a_trouble_causes_do_not_hide_it() {
    // ReplicaManager logs this for each request to a partition in a failed directory.
    let offline = "[2026-11-22 16:30:00,000] ERROR [ReplicaManager broker=1] Error processing append operation on partition t-0 (k.s.R)\n\
                   org.apache.kafka.common.errors.KafkaStorageException: The log dir /data/k is already offline due to a previous IO exception.\n";
    let failed =
        "[2026-11-22 16:30:00,000] ERROR Shutdown broker because all log dirs in /data/k have failed (k.l.L)\n";
    let text = format!("{DISK_FULL}{}{failed}", offline.repeat(1_000));
    assert_eq!(code_of(Role::Kafka, &text), "no-space");
}

#[test]
fn a_warning_names_the_cause_of_the_error_that_follows_it() {
    let unreadable = "[2026-11-22 16:30:00,000] WARN problem reading snap file /data/z/snapshot.0 (o.a.z.s.p.FileSnap)\n\
                      java.io.FileNotFoundException: /data/z/snapshot.0 (Permission denied)\n";
    let gave_up = "[2026-11-22 16:30:00,000] ERROR Unable to load database on disk (o.a.z.s.q.QuorumPeer)\n";
    assert_eq!(code_of(Role::ZooKeeper, unreadable), "none");
    assert_eq!(code_of(Role::ZooKeeper, &format!("{unreadable}{gave_up}")), "no-permission");
}

#[test]
fn a_long_stack_trace_does_not_hide_its_own_beginning() {
    let frames = "\tat kafka.log.Log.recover(Log.scala:1)\n".repeat(1024);
    let text = format!("Exception in thread \"main\" java.lang.StackOverflowError\n{frames}");
    assert_eq!(code_of(Role::Kafka, &text), "stack-overflow");
}

#[test]
fn a_fatal_trouble_explains_the_exit_despite_later_output() {
    let failed =
        "[2026-11-22 16:30:00,000] ERROR Shutdown broker because all log dirs in /data/k have failed (k.l.L)\n";
    assert_eq!(code_of(Role::Kafka, &format!("{failed}{}", calm(10 * NEAR))), "log-directories-failed");
}

#[test]
fn the_sentence_about_a_missing_class_names_it() {
    for sample in samples().into_iter().filter(|sample| sample.code == "plugin-class-missing") {
        let evidence = watch(sample.role, &sample.text).evidence();
        let cause = ExitCause::classify(sample.role, ExitStatus::Code(1), false, None, false, &evidence).to_string();
        let class = cause.rsplit(": com.example.").next().unwrap_or_default();
        assert!(["Reporter", "Builder", "Authorizer"].contains(&class), "{}: {cause}", sample.file);
    }
}

#[test]
fn a_corrupt_record_of_a_partition_is_no_damage_of_the_metadata_log() {
    let text = "[2026-11-22 16:30:00,000] ERROR There was an error in one of the threads during logs loading: x (y)\n\
                org.apache.kafka.common.errors.CorruptRecordException: Record is corrupt\n";
    assert_eq!(code_of(Role::Kafka, text), "log-loading");
    assert!(reported(Role::Kafka, text).is_empty());
}

#[test]
fn a_warning_does_not_explain_an_exit() {
    let warned = DISK_FULL.replace("ERROR", "WARN");
    assert_eq!(code_of(Role::Kafka, &warned), "none");
    assert_eq!(code_of(Role::Kafka, &DISK_FULL.replace("ERROR", "INFO")), "none");
    // A line of the JVM itself in the middle of a stack trace is one record, and the trace continues.
    let torn = warned.replace('\n', "\nOpenJDK 64-Bit Server VM warning: Option UseConcMarkSweepGC was deprecated\n");
    assert_eq!(code_of(Role::Kafka, &torn), "none");
    // An unambiguous problem also counts at WARN.
    let full = "[2026-11-22 16:30:00,000] WARN x (y)\njava.lang.OutOfMemoryError: Java heap space\n";
    assert_eq!(code_of(Role::Kafka, full), "heap-exhausted");
}

#[test]
fn other_layouts_are_parsed() {
    let other = DISK_FULL.replace("[2026-11-22 16:30:00,000] ERROR", "2026-11-22 16:30:00,000 [main] ERROR");
    assert_eq!(code_of(Role::Kafka, &other), "no-space");
    assert_eq!(code_of(Role::Kafka, &other.replace("ERROR", "WARN")), "none");
}

#[test]
fn troubles_of_the_startup_are_ignored_after_it() {
    let unresolved = "[2026-11-22 16:30:00,000] ERROR Unable to resolve address: kafkanode2:2181 (o.a.z.c.S)\n";
    let started = "[2026-11-22 16:30:00,000] INFO [KafkaServer id=12] started (kafka.server.KafkaServer)\n";
    assert_eq!(code_of(Role::Kafka, unresolved), "zookeeper-unknown-host");
    assert_eq!(code_of(Role::Kafka, &format!("{started}{unresolved}")), "none");
}

#[test]
fn an_adopted_broker_counts_as_started() {
    let code = |text: &str| {
        let mut watch = EvidenceWatch::adopted(Role::Kafka);
        text.lines().for_each(|line| watch.line(line.as_bytes()));
        watch.evidence().signature.map_or("none", |signature| signature.code)
    };
    assert_eq!(code("[2026-11-22 16:30:00,000] ERROR Unable to resolve address: kafkanode2:2181 (o.a.z.c.S)"), "none");
    assert_eq!(code("java.io.IOException: No space left on device"), "none");
    assert_eq!(code(DISK_FULL), "no-space");
}

#[test]
fn the_trouble_with_the_highest_weight_counts() {
    let halted =
        "[2026-11-22 16:30:00,000] ERROR Shutdown broker because all log dirs in /data/k have failed (k.l.L)\n";
    assert_eq!(code_of(Role::Kafka, &format!("{DISK_FULL}{halted}")), "no-space");
    assert_eq!(code_of(Role::Kafka, &format!("{halted}{DISK_FULL}")), "no-space");
    let broken = DISK_FULL.replace("No space left on device", "Input/output error");
    assert_eq!(code_of(Role::Kafka, &format!("{broken}{DISK_FULL}")), "disk-error");
    assert_eq!(code_of(Role::Kafka, &format!("{DISK_FULL}{broken}")), "no-space");
}

#[test]
fn troubles_of_the_other_service_are_ignored() {
    let text = "[2026-11-22 16:30:00,000] ERROR x (y)\njava.lang.IllegalArgumentException: myid file is missing\n";
    assert_eq!(code_of(Role::ZooKeeper, text), "myid-missing");
    assert_eq!(code_of(Role::Kafka, text), "none");
}

#[test]
fn the_last_lines_are_few_short_and_in_order() {
    let mut watch = EvidenceWatch::new(Role::Kafka);
    for n in 0..3 {
        watch.line(format!("line {n}\n").as_bytes());
    }
    watch.line(b"");
    assert_eq!(watch.evidence().last_lines, ["line 0", "line 1", "line 2"]);
    for n in 3..50 {
        watch.line(format!("line {n}").as_bytes());
    }
    watch.line("ä".repeat(LAST_LINE_CAP).as_bytes());
    watch.line(format!("x{}", "ä".repeat(LAST_LINE_CAP)).as_bytes());
    watch.line(&[0xff; 2 * LAST_LINE_CAP]);
    let lines = watch.evidence().last_lines;
    assert_eq!(lines.len(), LAST_LINES);
    assert_eq!(lines[0], "line 33");
    assert!(lines.iter().all(|line| line.len() <= LAST_LINE_CAP), "{lines:?}");
    assert_eq!(lines[17], "ä".repeat(LAST_LINE_CAP / 2));
    assert_eq!(lines[18], format!("x{}", "ä".repeat(LAST_LINE_CAP / 2 - 1)));
    assert!(lines[19].chars().all(|c| c == '\u{fffd}') && lines[19].len() > LAST_LINE_CAP - 3, "{}", lines[19]);
}

#[test]
fn a_real_broker_names_its_session() {
    let sample = samples().into_iter().find(|sample| sample.file == "clean--broker.txt").expect("that sample");
    let named: Vec<SessionId> = sample.text.lines().filter_map(|line| session_of(line.as_bytes())).collect();
    assert!(!named.is_empty());
    let said = sample.text.split("sessionid = ").nth(1).and_then(|rest| rest.split(',').next()).expect("a session");
    assert_eq!(named[0].to_string(), said);
}

#[test]
fn no_bytes_make_it_panic() {
    let mut watch = EvidenceWatch::new(Role::ZooKeeper);
    let mut state = 7_u32;
    for length in 0..2_000 {
        let line: Vec<u8> = (0..length)
            .map(|_| {
                state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
                state.to_be_bytes()[0]
            })
            .collect();
        watch.line(&line);
    }
    assert_eq!(watch.evidence().last_lines.len(), LAST_LINES);
}

#[test]
fn no_advice_about_the_metadata_log_costs_the_cluster_or_a_vote() {
    let table = include_str!("../../src/logs/signatures.toml");
    let remedy = |code: &str| {
        let mut lines = table.lines().skip_while(|line| *line != format!("code = \"{code}\""));
        lines.find_map(|line| line.strip_prefix("remedy = \"")).expect("a remedy")
    };
    assert!(remedy("metadata-log-damaged").starts_with("on the only controller, keep all files"));
    assert!(remedy("metadata-log-misplaced").contains("meta.properties"));
}

#[test]
fn damaged_partitions_are_named_and_unknown_errors_are_counted_by_kind() {
    let error = |text: &str| format!("[2026-11-22 16:30:00,000] ERROR {text} (kafka.server.ReplicaManager)\n");
    let fetch = |of: &str| {
        error(&format!("Error processing fetch from consumer on partition {of}: x")) + "a.CorruptRecordException: y\n"
    };
    let unknown = |number: u32| error(&format!("Cannot polish segment {number} of t-{number}"));
    let restart = error("Error for partition t-0 at offset 5") + "a.NotLeaderOrFollowerException: z\n";
    let text = [fetch("a.b-0"), unknown(1), fetch("Zq-_1:c-2"), restart, unknown(22), fetch("a.b-0"), calm(1)].concat();
    let reported = watch(Role::Kafka, &text).reported();
    assert_eq!(
        Vec::from_iter(reported.iter().map(|it| (it.signature.code, it.records, it.detail.as_str()))),
        [
            ("records-damaged", 3, "a.b-0, c-2"),
            ("repeated-error", 2, "Cannot polish segment 1 of t-1 (kafka.server.ReplicaManager)")
        ]
    );
}
