//! The cluster with a past, and its census. Each command that writes meets it (`tests/support/subcommands.rs`), because a
//! write can wake a fault of Kafka that shows only with old records, stored settings or users, and after a restart.
//!
//! The census asks as a client would. It reads no setting: a broker that has forgotten its retention still reports it.

mod batches;
mod disks;
mod leave;
mod pastes;
#[path = "../../../support/subcommands.rs"]
#[allow(dead_code)] // `tests/functions` needs the other lists
mod subcommands;
mod temporary;
pub mod tour;
mod upgrades;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Instant;

pub use self::subcommands::Meeting;
use super::java_clients::JavaClients;
use super::plugins::drop_in;
use super::securing::clients::{certs, java, servers};
use crate::cluster::bed::Bed;
use crate::cluster::claims::say;
use crate::cluster::{JAVA_17, STOP, archives};
use crate::pause::pause_between_commands;

/// The brokers' settings. Before Kafka 3.8, the first check of the retention is always 30 s after the start.
pub const PROPERTIES: [(&str, u32); 7] = [
    ("log.retention.hours", 720),
    ("log.retention.check.interval.ms", 1000),
    ("log.initial.task.delay.ms", 1000),
    ("log.cleaner.backoff.ms", 1000),
    ("offsets.topic.num.partitions", 3),
    ("transaction.state.log.num.partitions", 2),
    ("transaction.max.timeout.ms", 7_200_000),
];
const THREE_WEEKS: &str = "log.retention.ms=1814400000";
const ALL: &str = "40 records";
/// The user with ACLs for the topic `weeks`, and one without.
const USERS: [&str; 2] = ["app", "stranger"];

/// Call it before the first start.
pub fn configure(bed: &Bed) {
    let lines = String::from_iter(PROPERTIES.map(|(key, value)| format!("'{key}' = {value}\n")));
    drop_in(bed, "past", &format!("[kafka.properties]\n{lines}"));
}

/// The past of a cluster. Its records are on the first two brokers.
pub struct Past {
    clients: JavaClients,
    stored: Stored,
    is_secured: bool,
    /// The topic `later` has records, which a stored retention of three weeks would delete.
    has_later: Cell<bool>,
    /// Subcommands that have run, each with the pids of the brokers at its end.
    given: RefCell<Vec<(String, Vec<u32>)>>,
    /// Subcommands after which all brokers have restarted, and the census has passed.
    met: RefCell<BTreeSet<String>>,
}

impl Past {
    /// The brokers must run with [`PROPERTIES`].
    pub fn create(bed: &Bed) -> Past {
        let config = bed.load(1).expect("valid");
        let (port, administrator) = match config.security.enabled {
            true => (9094, certs(bed).join("admin.properties")),
            false => (9092, PathBuf::from("/dev/null")),
        };
        let mut program = java();
        program.args(archives::option_if_made(JAVA_17, "KAFKA_NODE_TEST_KAFKA_3_HOME")).arg("-XX:+UseSerialGC");
        program.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/kafka/cluster/long/past/Past.java"));
        program.arg(servers(bed, port).join(",")).arg(administrator);
        let address = config.this_node().address.to_string();
        let (net, _) = address.rsplit_once('.').expect("an IPv4 address");
        let past = Past {
            clients: JavaClients::spawn(program, bed.config().with_file_name("past.log")),
            stored: if config.uses_zookeeper() { Stored::Sizes } else { Stored::Addresses { net: net.to_owned() } },
            is_secured: config.security.enabled,
            has_later: Cell::new(false),
            given: RefCell::default(),
            met: RefCell::default(),
        };
        for request in ["topics", &past.stored.request()] {
            past.expect(bed, "the start", request, "done");
        }
        assert_eq!(past.clients.ask("fill"), "done");
        if past.is_secured {
            past.create_users(bed);
        }
        past
    }

    fn create_users(&self, bed: &Bed) {
        let [app, stranger] = USERS;
        self.run(bed, 1, &format!("cert client {app} --topic weeks --group billing"), "created the user app");
        // The printed command is pasted for a topic that the census does not read.
        let said = self.run(bed, 1, &format!("cert client {stranger}"), "created the user stranger");
        let [allow] = &pastes::in_output(&said)[..] else { panic!("not one command: {said}") };
        pastes::run(bed, &allow.replace("TOPIC", "unused").replace("GROUP", "unused"));
        self.change_password(bed, app);
        self.write_mistyped(bed);
    }

    /// The users' files contain the CA, so the operator writes them again after it has changed.
    fn renew_files_of_users(&self, bed: &Bed) {
        for user in USERS {
            self.run(bed, 1, &format!("cert client {user}"), "keeps its password");
        }
        self.write_mistyped(bed);
    }

    fn write_mistyped(&self, bed: &Bed) {
        let login = fs::read_to_string(properties_of(bed, USERS[0])).expect("the user's properties");
        fs::write(properties_of(bed, "mistyped"), login.replace("password=\"", "password=\"x")).expect("written");
    }

    /// Only `--new-password` changes a password.
    fn change_password(&self, bed: &Bed, user: &str) {
        let (file, first, command) =
            (properties_of(bed, user), properties_of(bed, "first"), format!("cert client {user}"));
        let reads =
            |file: &Path, wanted| self.expect(bed, &command, &format!("records weeks {}", file.display()), wanted);
        let is_refused = |why: &str| {
            let (is_ok, said) = say(bed, 1, &Vec::from_iter(command.split(' ')));
            assert!(!is_ok && said.contains(why) && said.contains("add --new-password"), "{said}");
        };
        self.run(bed, 1, &command, "keeps its password");
        fs::remove_file(&file).expect("removed");
        self.run(bed, 1, &command, "keeps its password");
        fs::rename(&file, &first).expect("renamed");
        ["json", "kcat"].into_iter().for_each(|kind| fs::remove_file(file.with_extension(kind)).expect("removed"));
        is_refused("the user app exists");
        reads(&first, ALL);

        self.run(bed, 1, &format!("{command} --new-password"), "replaced the password");
        reads(&file, ALL);
        reads(&first, "login refused");
        let current = fs::read(&file).expect("the user's properties");
        fs::copy(&first, &file).expect("copied");
        is_refused("has another password");
        fs::write(&file, current).expect("written");
    }

    /// Call it when each broker has the retention of its file.
    fn add_records_of_25_days(&self, bed: &Bed) {
        self.expect(bed, "the longer retention", "later", "done");
        self.has_later.set(true);
    }

    /// Runs a command on node `n`, which must succeed and print `wanted`.
    #[track_caller]
    pub fn run(&self, bed: &Bed, n: usize, command: &str, wanted: &str) -> String {
        let (is_ok, said) = say(bed, n, &Vec::from_iter(command.split(' ')));
        assert!(is_ok && said.contains(wanted), "{command}: {said}\n{}", bed.story(n));
        self.note(bed, command);
        said
    }

    /// Notes a command that the caller has run with success.
    pub fn note(&self, bed: &Bed, command: &str) {
        let (program, mut names) = (kafka_node::cli::command(), Vec::new());
        let mut parent = &program;
        for word in command.split(' ') {
            let Some(subcommand) = parent.find_subcommand(word) else { break };
            names.push(word);
            parent = subcommand;
        }
        if !command.contains("--dry-run") {
            self.given.borrow_mut().push((names.join(" "), brokers(bed)));
        }
    }

    /// Asserts that clients find the whole past, `after` something. All brokers must run.
    #[track_caller]
    pub fn census(&self, bed: &Bed, after: &str) {
        let (begun, running) = (Instant::now(), brokers(bed));
        let expect = |question: &str, wanted: &str| self.expect(bed, after, question, wanted);
        // Records of 40 days ago go twice, so each broker has checked the retention of all its logs in between.
        for _ in 0..2 {
            expect("expire", "done");
            expect("bytes expiring", "0");
        }
        for topic in ["weeks", "months", "forever", "compacted", "single"] {
            expect(&format!("records {topic}"), ALL);
        }
        if self.has_later.get() {
            expect("records later", ALL);
            expect("replicas later", "equal");
        }
        for topic in ["weeks", "months", "forever"] {
            expect(&format!("replicas {topic}"), "equal");
        }
        expect("orders read_committed", "{committed=10}");
        expect("orders read_uncommitted", "{aborted=10, committed=10, later=10, open=10}");
        expect("offsets", "[7, 13]");
        expect("large", "too large");
        expect("quota slow", "throttled");
        for n in bed.nodes() {
            let (question, wanted) = self.stored.proof(n, n == *bed.nodes().end());
            expect(&question, wanted);
        }
        if self.is_secured {
            let [app, stranger] = USERS;
            for (user, topic, wanted) in [
                (app, "weeks", ALL),
                (app, "forever", "denied"),
                (stranger, "weeks", "denied"),
                ("mistyped", "weeks", "login refused"),
            ] {
                expect(&format!("records {topic} {}", properties_of(bed, user).display()), wanted);
            }
        }
        println!("census after {after} ({:.1} s): all is there", begun.elapsed().as_secs_f32());
        let given = self.given.borrow();
        let restarted = given.iter().filter(|(_, then)| !then.iter().any(|pid| running.contains(pid)));
        self.met.borrow_mut().extend(restarted.map(|(name, _)| name.clone()));
    }

    /// Ends the open transaction, and asserts that all subcommands of these `meetings` have met the past.
    #[track_caller]
    pub fn finish(self, bed: &Bed, meetings: &[Meeting]) {
        self.expect(bed, "the last census", "abort", "done");
        self.expect(bed, "the abort", "orders read_committed", "{committed=10, later=10}");
        let listed = subcommands::WRITING.iter().filter(|(it, _)| meetings.contains(it)).flat_map(|(_, names)| *names);
        let missing = Vec::from_iter(listed.filter(|name| !self.met.borrow().contains(**name)));
        assert!(missing.is_empty(), "not run, or not followed by a restart of all brokers and a census: {missing:?}");
    }

    /// Asks again for a while, because a broker that has just started may not serve everything yet. What is lost stays lost.
    #[track_caller]
    fn expect(&self, bed: &Bed, after: &str, question: &str, wanted: &str) {
        let begun = Instant::now();
        loop {
            let is_last_try = begun.elapsed() > STOP;
            let answer = self.clients.ask(question);
            if answer == wanted {
                return;
            }
            if is_last_try {
                bed.nodes().for_each(|n| println!("{}", bed.story(n)));
                panic!("census after {after}: `{question}` gives `{answer}`, not `{wanted}`");
            }
            pause_between_commands();
        }
    }
}

/// A cluster default, and another value for the last broker. A client notices both.
enum Stored {
    /// Addresses that may not connect. With KRaft the past has no stored log default: some releases would then forget their
    /// retention in hours (KAFKA-17584) before any command has run, or a stored retention would hide that fault.
    Addresses { net: String },
    /// Sizes of records, beside a retention of three weeks. With ZooKeeper, a broker that has restarted ignores those addresses.
    Sizes,
}

impl Stored {
    fn request(&self) -> String {
        const ADDRESSES: &str = "max.connections.per.ip.overrides";
        match self {
            Stored::Addresses { net } => format!("settings {ADDRESSES}={net}.8:0 {ADDRESSES}={net}.9:0"),
            Stored::Sizes => format!("settings {THREE_WEEKS},message.max.bytes=500000 message.max.bytes=300000"),
        }
    }

    /// A question about broker `n`, and its answer while the setting is in effect.
    fn proof(&self, n: usize, is_last: bool) -> (String, &'static str) {
        match self {
            Stored::Addresses { net } => (format!("connect {n} {net}.{}", if is_last { 9 } else { 8 }), "closed"),
            Stored::Sizes => (format!("large-for {n} {}", if is_last { 400_000 } else { 600_000 }), "too large"),
        }
    }
}

fn properties_of(bed: &Bed, user: &str) -> PathBuf {
    certs(bed).join(format!("_clients/{user}.properties"))
}

fn brokers(bed: &Bed) -> Vec<u32> {
    bed.processes().into_iter().filter(|(_, line)| line.contains(" kafka.Kafka ")).map(|(pid, _)| pid).collect()
}
