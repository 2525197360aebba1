//! An operator gives each command that writes to two brokers with a past, and pastes what our messages and guides print.
//! Several commands share a restart and a census.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::{Duration, Instant};

use kafka_node::client::connection::connector::Connector;
use kafka_node::client::kafka::broker::KafkaErrorKind;
use kafka_node::cluster::documents::identity::NodeIdentity;
use kafka_node::cluster::store::Store;
use kafka_node::model::documents::{APPLY, LOCK, ROLL, UPGRADE};
use kafka_node::model::{NodeName, TokenOutcome};
use zookeeper_client::{Acls, Client, CreateMode};

use super::{Meeting, Past, THREE_WEEKS, drop_in, pastes};
use crate::budget;
use crate::cluster::bed::Bed;
use crate::cluster::claims::say;
use crate::cluster::long::securing::clients::{certs, servers};
use crate::cluster::long::securing::{self, later};
use crate::cluster::{JAVA_17, START, STOP, assert_nothing_left, ready, stop_all_cleanly};
use crate::pause::pause_between_commands;
use crate::quorum::until;
use crate::server_jvm::provided;

const LIMIT: Duration = Duration::from_secs(20);
const DELETION: &str = "--delete-config log.retention.ms";

/// A release of Kafka, and the part of its variable's name that differs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Release(pub &'static str, &'static str);

pub const KAFKA_2_6: Release = Release("2.6.0", "");
pub const KAFKA_3_6: Release = Release("3.6.2", "_3_6");
pub const KAFKA_3_8: Release = Release("3.8.0", "_3_8");
pub const KAFKA_3_9: Release = Release("3.9.1", "_3");
pub const KAFKA_4_4: Release = Release("4.4.0", "_4");

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Access {
    Open,
    Secured,
}

/// The fields are dropped in this order: clients, nodes.
pub struct Tour {
    pub past: Past,
    pub bed: Bed,
}

/// Puts a release beside `[kafka] home`, as `kafka-node setup` does.
pub fn unpack(bed: &Bed, Release(version, variable): Release) {
    let home = provided(&format!("KAFKA_NODE_TEST_KAFKA{variable}_HOME"));
    symlink(home, bed.config().with_file_name(format!("kafka-{version}"))).expect("a release");
}

impl Tour {
    /// Two brokers, of which the first has the quorum too: ZooKeeper with Kafka 2.6, else a controller in its JVM.
    pub fn begin(net: &str, release: Release, access: Access) -> Tour {
        Tour::on(Bed::in_memory(net, 2, JAVA_17, "[reboot]\nsettle = '0s'\n").with_one_member(), release, access)
    }

    /// The same on the nodes of `bed`, which have not started yet.
    pub fn on(mut bed: Bed, release: Release, access: Access) -> Tour {
        let home = bed.config().with_file_name("kafka");
        unpack(&bed, release);
        symlink(format!("kafka-{}", release.0), &home).expect("a link");
        drop_in(&bed, "home", &format!("kafka = {{ home = {home:?}, heap = '384m' }}"));
        if release != KAFKA_2_6 {
            let quorum = if [KAFKA_3_9, KAFKA_4_4].contains(&release) { "dynamic" } else { "static" };
            let controller = format!("controller = {{ combined = true, quorum = '{quorum}' }}");
            drop_in(&bed, "kraft", &format!("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n{controller}"));
        }
        super::configure(&bed);
        if access == Access::Secured {
            securing::set_key(&bed);
            securing::create_bundles(&bed);
        }
        bed.start_all();
        is_healthy(&bed);
        // As in the guide to the installation, before the first user.
        securing::run(&bed, "verify", true, "checks passed");
        Tour { past: Past::create(&bed), bed }
    }

    /// All commands of [`Meeting::Tour`], and in a secured cluster those of [`Meeting::SecuredTour`].
    pub fn meet_commands(&mut self) {
        self.switch_and_repair();
        self.run("roll restart --yes --because test", "the rolling restart is done");
        self.census("verify, the first users, the switches and the repairs");

        self.run_jobs();
        self.begin_and_abort_restarts();
        self.paste_from_guides();
        self.paste_from_messages();
        self.follow_advice_about_own_retention();
        if self.past.is_secured {
            self.delete_user_with_super_name();
        }
        self.census("the jobs and the pasted commands");
        self.recover_without_second_node();
        if self.past.is_secured {
            self.cert("passwords --admin");
            self.cert("new-authority");
        }
        self.run("apply --yes --retry", "the change is done");
        if self.past.is_secured {
            self.replace_certificates();
        }
        self.stop_cluster_and_start();
        self.census("recover, apply and a stop of the cluster");
    }

    pub fn end(self, more: &[Meeting]) {
        let Tour { past, mut bed } = self;
        past.finish(&bed, more);
        bed.nodes().rev().for_each(|n| stop_all_cleanly(&mut bed, &[n]));
        assert_nothing_left(&bed);
    }

    #[track_caller]
    pub fn run(&self, command: &str, wanted: &str) -> String {
        self.past.run(&self.bed, 1, command, wanted)
    }

    #[track_caller]
    pub fn census(&self, after: &str) {
        is_healthy(&self.bed);
        self.past.census(&self.bed, after);
    }

    fn cert(&self, words: &str) {
        self.run(&format!("cert {words}"), "");
    }

    fn switch_and_repair(&self) {
        self.run("verify", "checks passed");
        self.run(&format!("backup {}", self.bed.config().with_file_name("backup.tar").display()), "");
        self.warm();
        for command in [
            "key create --replace",
            "key adopt --yes",
            "watchdog off --cluster --because test",
            "watchdog on --cluster",
            "actions report all --cluster --because test",
            "actions act all --cluster",
            "roll reload --yes",
        ] {
            self.run(command, "");
        }
        for (path, command) in [(LOCK, "lock"), (ROLL, "roll"), (UPGRADE, "upgrade"), (APPLY, "apply")] {
            damage(&self.bed, path);
            self.run(&format!("{command} reset --because test"), "was reset");
        }
    }

    /// A release without a shared archive gets one from its supervisor, which beside other tests takes minutes.
    fn warm(&self) {
        let (is_ok, said) = say(&self.bed, 1, &["warm"]);
        assert!(is_ok || said.contains("another kafka-node process is creating the archive"), "{said}");
        self.past.note(&self.bed, "warm");
    }

    pub fn stop_cluster_and_start(&mut self) {
        is_healthy(&self.bed);
        self.run("stop --cluster --yes --because test", "");
        for n in self.bed.nodes() {
            if self.bed.is_started(n) {
                self.bed.ended(n, STOP);
            }
            self.past.run(&self.bed, n, "sweep --now", "");
        }
        self.bed.start_all();
    }

    /// Runs `commands` while a dead machine has the maintenance lock, so that no node begins a restart.
    pub fn while_locked(&self, commands: impl FnOnce()) {
        is_healthy(&self.bed);
        take_lock(&self.bed);
        commands();
        self.run("lock release --holder dead --because test", "was released");
    }

    fn begin_and_abort_restarts(&self) {
        self.while_locked(|| {
            for command in ["roll reboot --yes --detach", "roll pause", "roll resume", "roll abort"] {
                self.run(command, "");
            }
            drop_in(&self.bed, "threads", "kafka.properties.'num.recovery.threads.per.data.dir' = 3");
            for command in ["apply --yes --detach", "apply pause", "apply resume", "apply abort"] {
                self.run(command, "");
            }
            self.bed.until_printed(1, "apply status", "aborted");
        });
    }

    fn run_jobs(&self) {
        // Kafka places its own topics at random, which can leave nothing to balance.
        let crowd = "--create --topic crowded --replica-assignment 1,1,1,1,1,1,1,1";
        pastes::run(&self.bed, &format!("kafka-topics.sh {} {crowd}", pastes::connection(&self.bed)));
        self.run("apply balance --yes", "the job is done");
        self.run("apply replication-factor 2 --all --yes", "the job is done");
        self.past.expect(&self.bed, "the jobs", "replicas single", "equal");
    }

    fn paste_from_guides(&self) {
        let (bed, config) = (&self.bed, self.bed.load(1).expect("valid"));
        let plan = r#"{"version": 1, "partitions": [{"topic": "orders", "partition": 0, "replicas": [2, 1]}]}"#;
        fs::create_dir_all(certs(bed)).and_then(|()| fs::write(certs(bed).join("plan.json"), plan)).expect("a plan");
        let commands = pastes::in_guides(bed);
        assert!(commands.len() >= 6, "the guides have another form: {commands:#?}");
        for command in commands {
            let has_authorizer = self.past.is_secured || !command.contains("kafka-acls.sh");
            match command.contains("zookeeper-shell.sh") {
                // The page is about a topic that was deleted.
                true if config.uses_zookeeper() => _ = pastes::run(bed, &command.replace("orders", "gone")),
                false if has_authorizer => _ = pastes::run(bed, &command.replace("-factor 3", "-factor 2")),
                true | false => {}
            }
        }
        is_healthy(bed);
    }

    /// A tool has stored a retention of three weeks. The operator follows the advice about that and about an edit.
    fn paste_from_messages(&self) {
        let (bed, connection) = (&self.bed, pastes::connection(&self.bed));
        let for_all = "--alter --entity-type brokers --entity-default --add-config";
        pastes::run(bed, &format!("kafka-configs.sh {connection} {for_all} {THREE_WEEKS}"));
        // The next tool reads all defaults, and writes them back.
        bed.until_printed(1, "check", DELETION);

        drop_in(bed, "segments", "kafka.properties.'log.segment.bytes' = 500000000");
        let (_, said) = say(bed, 1, &["plan", "--diff"]);
        let [without_restart] = &pastes::in_output(&said)[..] else { panic!("not one command: {said}") };
        pastes::run(
            bed,
            &format!("{} {connection}", without_restart.replace("KEY=VALUE", "log.segment.bytes=500000000")),
        );

        let said = bed.until_printed(1, "check", DELETION);
        let commands = Vec::from_iter(pastes::in_output(&said).into_iter().filter(|it| it.contains(" --alter ")));
        let planned = self.run("apply --dry-run", "");
        assert!(!commands.is_empty(), "{said}");
        for command in commands {
            let (_, options) = command.split_once(" --alter ").expect("options");
            assert!(planned.contains(options), "apply does not print {options}: {planned}");
            pastes::run(bed, &command);
        }

        let advice = KafkaErrorKind::Throttled.to_string();
        let quota = pastes::in_output(advice.split(", where USER").next().expect("a text")).remove(0);
        let user = if self.past.is_secured { "kafka-node" } else { "ANONYMOUS" };
        pastes::run(bed, &format!("{} {connection}", quota.replace("USER", user)));
    }

    /// Some releases bring a broker's deleted setting back at its next start. Records of 25 days ago would then go.
    fn follow_advice_about_own_retention(&self) {
        const FOR_FIRST: &str = "--alter --entity-type brokers --entity-name 1";
        let (bed, connection) = (&self.bed, pastes::connection(&self.bed));
        pastes::run(bed, &format!("kafka-configs.sh {connection} {FOR_FIRST} --add-config {THREE_WEEKS}"));
        let said = bed.until_printed(1, "check", FOR_FIRST);
        let [advice] = &pastes::in_output(&said)[..] else { panic!("not one command: {said}") };
        pastes::run(bed, advice);
        let begun = Instant::now();
        while say(bed, 1, &["check"]).1.contains(THREE_WEEKS) {
            assert!(begun.elapsed() < STOP, "the advice has no effect: {advice}");
            pause_between_commands();
        }
        self.past.add_records_of_25_days(bed);
    }

    /// With KRaft, the deletion of a user can take the others with it at the next start.
    fn delete_user_with_super_name(&self) {
        let (bed, connection) = (&self.bed, pastes::connection(&self.bed));
        let for_admin = "--alter --entity-type users --entity-name admin";
        pastes::run(
            bed,
            &format!("kafka-configs.sh {connection} {for_admin} --add-config 'SCRAM-SHA-512=[password=a]'"),
        );
        let said = bed.until_printed(1, "verify", "has the name of a super user");
        let deletion = pastes::deletion_after("delete its passwords with ", &said).expect("the advice");
        pastes::run(bed, &format!("{} {connection}", deletion.replace("NAME", "admin")));
    }

    /// `forever` needs both brokers, so its minimum is lowered until the second one returns.
    fn recover_without_second_node(&mut self) {
        self.past.run(&self.bed, 2, "stop --yes", "");
        self.bed.ended(2, STOP);
        self.run("recover --lost kafkanode2 --lower-min-insync --yes", "min.insync.replicas is lowered");
        self.bed.start(2);
        self.bed.until(2, "ready", START, ready);
        is_healthy(&self.bed);
    }

    /// The nodes trust both authorities already.
    fn replace_certificates(&self) {
        let bed = &self.bed;
        self.past.renew_files_of_users(bed);
        later::renew(bed, 900);
        self.past.note(bed, "cert renew");
        self.cert("withdraw");
        self.cert(&format!("trust {}", certs(bed).join("ca.pem").display()));
        later::import_certificates(bed, 1000 * 24 * 3600);
        self.past.note(bed, "cert import");
        self.cert("create");
    }
}

pub fn is_healthy(bed: &Bed) {
    securing::run(bed, "status --cluster --wait 3m", true, "");
}

#[tokio::main(flavor = "current_thread")]
pub async fn take_lock(bed: &Bed) {
    let store = Store::of(&bed.load(1).expect("valid"));
    let [machine, boot, life, version, config] = ["machine", "boot", "life", "version", "config"].map(str::to_owned);
    let dead = NodeIdentity { node: NodeName::new("dead"), machine, boot, life, version, config };
    until("the lock", async || (store.take_lock(&dead, "test", "", LIMIT).await == TokenOutcome::Held).then_some(()))
        .await;
    store.close().await;
}

/// Replaces a shared document by a text that is no JSON.
#[tokio::main(flavor = "current_thread")]
async fn damage(bed: &Bed, path: &str) {
    let config = bed.load(1).expect("valid");
    if config.uses_zookeeper() {
        let client = Client::connect(&servers(bed, 2181)[0]).await.expect("a session");
        // The znode may exist.
        let _ = client.create(path, b"?", &CreateMode::Persistent.with_acls(Acls::anyone_all())).await;
        client.set_data(path, b"?", None).await.expect("damaged");
        return;
    }
    let claim = [(format!("{path}/1000000/damage").into_bytes(), b"?".to_vec())];
    let brokers = servers(bed, if config.security.enabled { 9094 } else { 9092 });
    until("a damaged document", async || {
        for broker in &brokers {
            if Connector::of(&config).client(broker.clone()).produce("__kafka_node", 0, &claim, LIMIT).await.is_ok() {
                return Some(());
            }
        }
        None
    })
    .await;
}

#[test]
fn kafka_4_4_secured_keeps_its_past_through_every_command() {
    budget::take(3, 300);
    let mut tour = Tour::begin("127.0.131", KAFKA_4_4, Access::Secured);
    tour.meet_commands();
    tour.end(&[Meeting::Tour, Meeting::SecuredTour]);
}

#[test]
fn kafka_2_6_keeps_its_past_through_every_command_and_an_upgrade() {
    budget::take(3, 400);
    let mut tour = Tour::begin("127.0.132", KAFKA_2_6, Access::Open);
    tour.meet_commands();
    tour.upgrade_with_every_command(KAFKA_3_9);
    tour.end(&[Meeting::Tour, Meeting::Upgrade]);
}

mod variants {
    use super::*;

    #[test]
    fn kafka_3_6_keeps_its_past_through_every_command_and_an_upgrade_to_3_9() {
        budget::take(3, 400);
        let mut tour = Tour::begin("127.0.133", KAFKA_3_6, Access::Open);
        tour.meet_commands();
        tour.upgrade_with_every_command(KAFKA_3_9);
        tour.end(&[Meeting::Tour, Meeting::Upgrade]);
    }

    #[test]
    fn kafka_3_8_0_keeps_its_past_through_every_command() {
        budget::take(3, 300);
        let mut tour = Tour::begin("127.0.134", KAFKA_3_8, Access::Open);
        tour.meet_commands();
        tour.end(&[Meeting::Tour]);
    }

    #[test]
    fn kafka_3_9_secured_keeps_its_past_through_every_command_and_an_upgrade_to_4() {
        budget::take(3, 400);
        let mut tour = Tour::begin("127.0.135", KAFKA_3_9, Access::Secured);
        tour.meet_commands();
        tour.upgrade_with_every_command(KAFKA_4_4);
        tour.end(&[Meeting::Tour, Meeting::SecuredTour, Meeting::Upgrade]);
    }
}
