//! A fake JVM for tests, installed as `<fake home>/bin/java`. A script tells it which faults to simulate.
//!
//! The main class in its arguments (QuorumPeerMain or kafka.Kafka) decides its role. It reads `script-zookeeper` or
//! `script-kafka` next to the rendered properties, else in `<fake home>`. Without a script it behaves like a healthy
//! JVM: it listens, answers, and exits with code 143 on SIGTERM. Tests can wait for the files `mark-<role>-<event>`
//! next to the properties: `started` (contains the pid), `listening`, `term` (SIGTERM received), `forked` (contains the
//! pid of the grandchild), `flooded` (all lines written).
//!
//! A script has one behaviour per line; times are in milliseconds:
//! - `serve leader|follower|standalone AFTER`: listens at once. Answers `srvr` with "not currently serving" until
//!   AFTER, then with the mode.
//! - `serve-then-not MODE MS`: answers with the mode at once, and with "not currently serving" after MS.
//! - `garbage`: answers everything with bytes of no known protocol.
//! - `hang`: accepts connections but never answers. `refuse`: never listens.
//! - `ignore-term`: ignores SIGTERM. `term-after MS`: exits with 143 that long after SIGTERM.
//! - `work-on-term MS`: the same, and uses a core meanwhile. `drop-term`: uses a core until a second SIGTERM.
//! - `hook`: starts the thread of Kafka's shutdown hook at SIGTERM. `close-logs`: marks its logs as closed at SIGTERM.
//! - `exit CODE AFTER`: exits without a signal.
//! - `fork`: leaves a grandchild in its process group that holds its pipes. `fork-away`: leaves one in another group.
//! - `flood LINES [LEVEL]`: first writes that many numbered records to stdout, at INFO or at this level.
//! - `say TEXT`, `say-stderr TEXT`: writes one line.
//! - `if TEXT then BEHAVIOUR`: only if an argument or the properties contain TEXT.

use std::fs;
use std::io::{BufWriter, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::time::{Duration, Instant};

/// The exit code of a JVM after SIGTERM.
const TERMINATED: i32 = 143;
/// With this argument, the program is a grandchild that only sleeps.
const GRANDCHILD: &str = "--fake-jvm-grandchild";
/// The maximum lifetime of a fake, in case a crashed test left it running.
const LIFE: Duration = Duration::from_secs(180);

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().collect();
    if args.iter().any(|arg| arg == GRANDCHILD) {
        std::thread::sleep(LIFE);
        return ExitCode::SUCCESS;
    }
    if args.iter().any(|arg| arg == "-version" || arg.contains("FakeRefuses")) {
        count(&args, "questions");
        return version(&args);
    }
    if args.last().is_some_and(|arg| arg == "/dev/stdin") {
        count(&args, "questions");
        return rehearsal(&args);
    }
    if args.last().is_some_and(|arg| arg == "kafka.server.KafkaConfig") {
        count(&args, "questions");
        println!("<a id=\"brokerconfigs_num.io.threads\">");
        return ExitCode::SUCCESS;
    }
    match Fake::from_args(&args) {
        Some(fake) => fake.live(),
        None => {
            eprintln!("Error: Could not find or load main class");
            ExitCode::FAILURE
        }
    }
}

/// `java [-XX:+PrintFlagsFinal] -version`: the output that the plan's proof and the search for a Java read.
fn version(args: &[String]) -> ExitCode {
    if let Some(bad) = args.iter().find(|arg| arg.contains("FakeRefuses")) {
        println!("Unrecognized VM option '{bad}'\nError: Could not create the Java Virtual Machine.");
        return ExitCode::FAILURE;
    }
    if args.iter().any(|arg| arg == "-XX:+PrintFlagsFinal") {
        let heap = args.iter().rev().find_map(|arg| arg.strip_prefix("-Xmx")).and_then(bytes).unwrap_or(256 << 20);
        println!("[Global flags]");
        println!(
            "   size_t MaxHeapSize                              = {heap}                               {{product}} {{command line}}"
        );
        println!(
            "     bool UseG1GC                                  = true                                    {{product}} {{command line}}"
        );
    }
    eprintln!("openjdk version \"11.0.99\" 2026-01-20\nOpenJDK Runtime Environment (build 11.0.99+1)");
    eprintln!("OpenJDK 64-Bit Server VM (build 11.0.99+1, mixed mode, sharing)");
    ExitCode::SUCCESS
}

/// The check of the properties on stdin. The value `FakeRefuses` is refused, `FakeCrashes` gets no verdict, and with
/// `FakeWaits` the verdict comes when `<fake home>/go` exists. Each run adds a line to `<fake home>/rehearsals`.
fn rehearsal(args: &[String]) -> ExitCode {
    let (properties, begun) = (std::io::read_to_string(std::io::stdin()).unwrap_or_default(), Instant::now());
    count(args, "rehearsals");
    while properties.contains("FakeWaits") && !home(args).join("go").exists() && begun.elapsed() < LIFE {
        std::thread::sleep(Duration::from_millis(10));
    }
    match properties.lines().find_map(|line| line.strip_suffix("=FakeRefuses")) {
        Some(key) => println!("ConfigException: Invalid value FakeRefuses for configuration {key}"),
        None if properties.contains("FakeCrashes") => println!("Segmentation fault"),
        None => println!("myid file is missing"),
    }
    ExitCode::FAILURE
}

fn home(args: &[String]) -> &Path {
    Path::new(&args[0]).ancestors().nth(2).unwrap_or(Path::new("/dev/null"))
}

/// Adds a line to the file `name` in the fake home.
fn count(args: &[String], name: &str) {
    let _ = fs::File::options().create(true).append(true).open(home(args).join(name)).map(|mut it| writeln!(it));
}

fn bytes(text: &str) -> Option<u64> {
    let (number, unit) = match text.to_ascii_lowercase().chars().last()? {
        'k' => (text.get(..text.len() - 1)?, 10),
        'm' => (text.get(..text.len() - 1)?, 20),
        'g' => (text.get(..text.len() - 1)?, 30),
        _ => (text, 0),
    };
    Some(number.parse::<u64>().ok()? << unit)
}

struct Fake {
    role: &'static str,
    /// The directory of the properties, the script and the marks.
    place: PathBuf,
    properties: String,
    script: Script,
}

#[derive(Clone)]
enum Answer {
    /// "Not serving" until `after`, then `mode` until `until`.
    Serve {
        mode: String,
        after: Duration,
        until: Option<Duration>,
    },
    Garbage,
    Nothing,
}

struct Script {
    answer: Option<Answer>,
    term: Term,
    hook: bool,
    close_logs: bool,
    exit: Option<(i32, Duration)>,
    fork: bool,
    fork_away: bool,
    flood: u64,
    flood_level: String,
    say: Vec<String>,
    say_stderr: Vec<String>,
}

#[derive(Clone, Copy)]
enum Term {
    Ignored,
    After(Duration),
    Works(Duration),
    DropsFirst,
}

impl Fake {
    fn from_args(args: &[String]) -> Option<Fake> {
        let (at, role) = args.iter().enumerate().find_map(|(at, arg)| match arg.as_str() {
            "org.apache.zookeeper.server.quorum.QuorumPeerMain" => Some((at, "zookeeper")),
            "kafka.Kafka" => Some((at, "kafka")),
            _ => None,
        })?;
        let path = PathBuf::from(args.get(at + 1)?);
        let properties = fs::read_to_string(&path).unwrap_or_default();
        let place = path.parent()?.to_owned();
        // The path by which it was started, because the test's `bin/java` is a link.
        let home = Path::new(args.first()?).parent().and_then(Path::parent).map(Path::to_owned).unwrap_or_default();
        let name = format!("script-{role}");
        let text = fs::read_to_string(place.join(&name)).or_else(|_| fs::read_to_string(home.join(&name)));
        let (text, settings) = (text.unwrap_or_default(), args.join(" ") + &properties);
        let lines =
            text.lines().filter_map(|line| match line.strip_prefix("if ").and_then(|it| it.split_once(" then ")) {
                Some((wanted, behaviour)) => settings.contains(wanted).then_some(behaviour),
                None => Some(line),
            });
        Some(Fake { role, place, properties, script: Script::parse(&lines.collect::<Vec<_>>().join("\n")) })
    }

    fn live(self) -> ExitCode {
        let begun = Instant::now();
        let Ok(mut signals) = signal_hook::iterator::Signals::new([signal_hook::consts::SIGTERM]) else {
            return ExitCode::FAILURE;
        };
        self.mark("started", &std::process::id().to_string());
        for line in &self.script.say {
            println!("{line}");
        }
        for line in &self.script.say_stderr {
            eprintln!("{line}");
        }
        self.fork();
        if self.script.flood > 0 {
            self.flood();
        }
        if let (Some(answer), Some(address)) = (self.script.answer.clone(), self.address())
            && let Ok(listener) = TcpListener::bind(&address)
        {
            self.mark("listening", &address);
            std::thread::spawn(move || answer_all(&listener, &answer, begun));
        }
        let mut end = self.script.exit.map(|(code, after)| (code, begun + after));
        loop {
            if signals.pending().count() > 0 {
                self.mark("term", "");
                self.shut_down();
                if let Term::DropsFirst = self.script.term {
                    while signals.pending().count() == 0 && begun.elapsed() < LIFE {}
                    end = Some((TERMINATED, Instant::now()));
                }
                if let Term::After(after) | Term::Works(after) = self.script.term {
                    let at = Instant::now() + after;
                    while matches!(self.script.term, Term::Works(_)) && Instant::now() < at {}
                    end = Some((TERMINATED, at));
                }
            }
            if let Some((code, at)) = end
                && Instant::now() >= at
            {
                std::process::exit(code);
            }
            if begun.elapsed() > LIFE {
                return ExitCode::FAILURE;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    }

    fn shut_down(&self) {
        if self.script.hook {
            let _ = std::thread::Builder::new().name("kafka-shutdown-hook".into()).spawn(|| std::thread::sleep(LIFE));
        }
        if self.script.close_logs {
            let directories = self.properties.lines().find_map(|line| line.strip_prefix("log.dirs="));
            for directory in directories.unwrap_or_default().split_terminator(',') {
                let _ = fs::write(Path::new(directory).join(".kafka_cleanshutdown"), "");
            }
        }
    }

    fn fork(&self) {
        if !self.script.fork && !self.script.fork_away {
            return;
        }
        let Ok(program) = std::env::current_exe() else { return };
        let mut command = Command::new(program);
        command.arg(GRANDCHILD).stdin(Stdio::null());
        if self.script.fork_away {
            command.process_group(0);
        }
        if let Ok(child) = command.spawn() {
            self.mark("forked", &child.id().to_string());
        }
    }

    fn flood(&self) {
        let mut out = BufWriter::new(std::io::stdout().lock());
        let level = &self.script.flood_level;
        for n in 0..self.script.flood {
            let line = writeln!(
                out,
                "[2020-08-06 10:11:12,345] {level} Loading producer state of partition topic-{n} (kafka.log.Log)"
            );
            if line.is_err() {
                return;
            }
        }
        let _ = out.flush();
        self.mark("flooded", "");
    }

    /// The listen address: the client port of ZooKeeper, or the first listener of Kafka.
    fn address(&self) -> Option<String> {
        let value = |key: &str| {
            self.properties.lines().find_map(|line| {
                let (name, value) = line.split_once('=')?;
                (name.trim() == key).then(|| value.trim().to_owned())
            })
        };
        if self.role == "kafka" {
            let listener = value("listeners")?;
            return Some(listener.split(',').next()?.split_once("://")?.1.to_owned());
        }
        Some(format!(
            "{}:{}",
            value("clientPortAddress").unwrap_or_else(|| "127.0.0.1".to_owned()),
            value("clientPort")?
        ))
    }

    /// Create the file atomically: a test may read it as soon as it exists.
    fn mark(&self, what: &str, text: &str) {
        let path = self.place.join(format!("mark-{}-{what}", self.role));
        let half = path.with_extension("half");
        let _ = fs::write(&half, text).and_then(|()| fs::rename(&half, &path));
    }
}

impl Script {
    fn parse(text: &str) -> Script {
        let serve = |mode: &str, after, until| Some(Answer::Serve { mode: mode.to_owned(), after, until });
        let mut script = Script {
            answer: serve("standalone", Duration::ZERO, None),
            term: Term::After(Duration::ZERO),
            hook: false,
            close_logs: false,
            exit: None,
            fork: false,
            fork_away: false,
            flood: 0,
            flood_level: "INFO".to_owned(),
            say: Vec::new(),
            say_stderr: Vec::new(),
        };
        for line in text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (verb, rest) = line.split_once(' ').unwrap_or((line, ""));
            let word = |n: usize| rest.split_whitespace().nth(n).unwrap_or_default();
            let millis = |n: usize| Duration::from_millis(word(n).parse().unwrap_or_default());
            match verb {
                "serve" => script.answer = serve(word(0), millis(1), None),
                "serve-then-not" => script.answer = serve(word(0), Duration::ZERO, Some(millis(1))),
                "garbage" => script.answer = Some(Answer::Garbage),
                "hang" => script.answer = Some(Answer::Nothing),
                "refuse" => script.answer = None,
                "ignore-term" => script.term = Term::Ignored,
                "drop-term" => script.term = Term::DropsFirst,
                "term-after" => script.term = Term::After(millis(0)),
                "work-on-term" => script.term = Term::Works(millis(0)),
                "exit" => script.exit = Some((word(0).parse().unwrap_or(1), millis(1))),
                "hook" => script.hook = true,
                "close-logs" => script.close_logs = true,
                "fork" => script.fork = true,
                "fork-away" => script.fork_away = true,
                "flood" => {
                    script.flood = word(0).parse().unwrap_or_default();
                    if !word(1).is_empty() {
                        script.flood_level = word(1).to_owned();
                    }
                }
                "say" => script.say.push(rest.to_owned()),
                "say-stderr" => script.say_stderr.push(rest.to_owned()),
                // An unknown word in a script must not pass for a healthy JVM.
                _ => {
                    eprintln!("fake JVM: no behaviour is called {verb:?}");
                    std::process::exit(99);
                }
            }
        }
        script
    }
}

fn answer_all(listener: &TcpListener, answer: &Answer, begun: Instant) {
    // Connections that should hang must stay open.
    let mut kept = Vec::new();
    for stream in listener.incoming().flatten() {
        match answer {
            Answer::Nothing => kept.push(stream),
            Answer::Garbage => reply(stream, "\u{1}\u{2}SSH-2.0-OpenSSH_9.2\r\n\0\0\0"),
            Answer::Serve { mode, after, until } => {
                let age = begun.elapsed();
                let serves = age >= *after && until.is_none_or(|until| age < until);
                let text = if serves {
                    format!(
                        "Zookeeper version: 3.5.8-f439ca583e70862c3068a1f2a7d4d068eec33315, built on 05/04/2020 15:53 GMT\n\
                         Latency min/avg/max: 0/0/0\nReceived: 1\nSent: 0\nConnections: 1\nOutstanding: 0\n\
                         Zxid: 0x100000000\nMode: {mode}\nNode count: 5\n"
                    )
                } else {
                    "This ZooKeeper instance is not currently serving requests\n".to_owned()
                };
                reply(stream, &text);
            }
        }
    }
}

fn reply(mut stream: TcpStream, text: &str) {
    let _ = stream.set_read_timeout(Some(Duration::from_secs(2)));
    let mut word = [0; 4];
    if stream.read_exact(&mut word).is_ok() {
        let _ = stream.write_all(text.as_bytes());
    }
}
