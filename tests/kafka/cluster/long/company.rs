//! Tiered storage, OAuth and Kerberos, configured with the examples of `docs/guides/plugins.md`.

mod servers;

mod variants {
    use std::fs;
    use std::path::{Path, PathBuf};
    use std::time::Duration;

    use nix::sys::signal::Signal;
    use serde_json::Value;

    use super::servers::Server;
    use crate::budget;
    use crate::cluster::bed::{Bed, pid_of, signal};
    use crate::cluster::long::last_copy::records::Topic;
    use crate::cluster::long::plugins::{COMBINED, KAFKA_3, KAFKA_4, drop_in, install};
    use crate::cluster::long::securing::clients::{Load, allow, certs, create_topic, java};
    use crate::cluster::long::securing::{create_bundles, run, set_key};
    use crate::cluster::{JAVA_17, START, ready};

    const MANUAL: &str = include_str!("../../../../docs/guides/plugins.md");
    /// That of the listener `APPS` in the examples.
    const PORT: u16 = 9096;
    /// Three times what the watchdog allows a silent JVM.
    const OUTAGE: Duration = Duration::from_secs(30);
    /// Segments go to the bucket soon, and leave the disks then.
    const HURRY: &str = "'remote.log.manager.task.interval.ms' = 2000\n'log.retention.check.interval.ms' = 2000\n\
                         'log.initial.task.delay.ms' = 0\n'rlmm.config.remote.log.metadata.topic.num.partitions' = 1";

    /// The first block in this `language` below the heading.
    fn example(heading: &str, language: &str) -> String {
        let (_, section) = MANUAL.split_once(&format!("# {heading}\n")).expect("the heading");
        let block = section.split(&format!("```{language}\n")).nth(1).and_then(|rest| rest.split("```").next());
        // The nodes share one machine, and have no names.
        block.expect("a block").replace("0.0.0.0", "{address}").replace("{name}", "{address}")
    }

    /// The file of a client with the trust store of the cluster, and this `login`.
    fn client(bed: &Bed, login: &str) -> PathBuf {
        let admin = fs::read_to_string(certs(bed).join("admin.properties")).expect("read");
        let trust = String::from_iter(admin.split_inclusive('\n').filter(|line| line.starts_with("ssl.")));
        let file = bed.config().with_file_name("client.properties");
        fs::write(&file, trust + login).expect("written");
        file
    }

    fn broker(status: &Value) -> Option<u64> {
        pid_of(status, "kafka")
    }

    fn an_outage_restarts_nothing(bed: &Bed, server: &Server) {
        let brokers = || Vec::from_iter(bed.nodes().map(|n| broker(&bed.status(n))));
        let before = brokers();
        server.hang();
        bed.throughout(1, "ready with the same brokers", OUTAGE, |status| ready(status) && brokers() == before);
        run(bed, "why", true, "nothing to wait for");
    }

    fn refuses_a_forged_token(bed: &Bed, net: &str, login: &str) {
        let file = client(bed, &login.replace("/token", "/forged"));
        let words = format!("kafka.admin.AclCommand --list --bootstrap-server {net}.1:{PORT} --command-config");
        let output = java().args(words.split(' ')).arg(file).output().expect("Java");
        let said = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        assert!(!output.status.success() && said.contains("invalid_token"), "{said}");
    }

    /// Whether the broker of node `n` has a replica of `t` whose first records are only in the bucket.
    fn has_tiered_replica(bed: &Bed, n: usize) -> bool {
        let replicas = (0..3).flat_map(|index| ["a", "b"].map(|disk| format!("kafka-{disk}/t-{index}")));
        let mut replicas = replicas.map(|name| bed.node_dir(n).join(name));
        replicas.any(|replica| replica.exists() && !replica.join(format!("{:020}.log", 0)).exists())
    }

    #[test]
    fn tiered_storage_and_oauth_go_through_securing_a_new_broker_and_an_upgrade() {
        budget::take(6, 600);
        let net = "127.0.121";
        let mut bed = Bed::in_memory(net, 4, JAVA_17, "[reboot]\nsettle = '1s'");
        let entry = format!("[[node]]\nname = \"kafkanode4\"\naddress = \"{net}.4\"\nid = 4\n");
        let four = fs::read_to_string(bed.config()).expect("the configuration");
        fs::write(bed.config(), four.replace(&entry, "")).expect("written");
        install(&bed, [KAFKA_3, KAFKA_4]);
        drop_in(&bed, "kind", &format!("{COMBINED}\ncontroller.quorum = 'dynamic'"));
        let beside = |name: &str| bed.config().with_file_name(name).display().to_string();
        let tiered = example("Tiered storage", "toml")
            .replace("/opt/plugins/bucket.jar", &beside("site.jar"))
            .replace("com.example.Bucket", "Site$Bucket")
            .replace("kafka-archive", &beside("bucket"));
        drop_in(&bed, "tiered", &(tiered + HURRY));
        (1..=3).for_each(|n| bed.start(n));
        (1..=3).for_each(|n| drop(bed.until(n, "ready", START, ready)));
        let settings = [("remote.storage.enable", "true"), ("local.retention.ms", "1"), ("segment.ms", "20000")];
        Topic::create(net, "t", 3, 3, &[&settings[..], &[("min.insync.replicas", "2")]].concat());
        let anonymous = Load::start(&bed, 9092, Path::new("/dev/null"));

        let host = format!("{net}.100");
        let server = Server::for_tokens(&host);
        let local = |text: String| text.replace("https://login.example.com", &format!("http://{host}:8080"));
        let refresh = "'sasl.oauthbearer.jwks.endpoint.refresh.ms' = 5000";
        drop_in(&bed, "oauth", &(local(example("OAuth", "toml")) + refresh));
        set_key(&bed);
        create_bundles(&bed);
        run(&bed, "apply --yes", true, "kafka-node apply resume");
        allow(&bed, "app");
        let load = Load::start(&bed, PORT, &client(&bed, &local(example("OAuth", "properties"))));
        anonymous.has_lost_nothing();
        run(&bed, "apply resume --force", true, "running");
        run(&bed, "apply status --watch", true, "the change is done");

        fs::write(bed.config(), four.replace(&entry, &format!("{entry}roles = ['kafka']\n"))).expect("written");
        create_bundles(&bed);
        bed.start(4);
        bed.until(4, "ready", START, ready);
        run(&bed, "apply --yes", true, "the change is done");
        assert!(has_tiered_replica(&bed, 4), "{}", bed.story(4));

        run(&bed, "upgrade --to 4.4.0 --yes --soak 0", true, "all nodes run Kafka 4.4.0");
        refuses_a_forged_token(&bed, net, &local(example("OAuth", "properties")));
        let segments = || fs::read_dir(bed.config().with_file_name("bucket")).expect("the bucket").count();
        let before = segments();
        an_outage_restarts_nothing(&bed, &server);
        server.resume();
        bed.until(1, "still copying segments", START, |_| segments() > before);
        load.has_lost_nothing();
        run(&bed, "verify", true, "");
    }

    #[test]
    fn clients_log_in_with_kerberos_and_a_broker_starts_without_the_kdc() {
        budget::take(2, 100);
        let net = "127.0.119";
        let mut bed = Bed::new(net, 1, JAVA_17, "");
        install(&bed, [KAFKA_4, KAFKA_3]);
        drop_in(&bed, "kind", COMBINED);
        let server = Server::for_kerberos(&bed, &format!("{net}.100"), &[&format!("kafka/{net}.1"), "app"]);
        let directory = bed.config().with_file_name("").display().to_string();
        let local = |text: String| text.replace("/etc/keytabs/", &directory);
        let realm = format!("-Djava.security.krb5.conf={directory}krb5.conf");
        drop_in(&bed, "kerberos", &local(example("Kerberos", "toml")));
        drop_in(&bed, "realm", &format!("kafka.jvm_options = ['-XX:TieredStopAtLevel=1', '{realm}']"));
        set_key(&bed);
        create_bundles(&bed);
        bed.start_all();
        create_topic(&bed);
        allow(&bed, "sso-app");
        let load = Load::with(&[&realm], &bed, PORT, &client(&bed, &local(example("Kerberos", "properties"))));

        an_outage_restarts_nothing(&bed, &server);
        let killed = broker(&bed.status(1));
        signal(killed.expect("a broker") as u32, Signal::SIGKILL);
        bed.until(1, "ready again", START, |status| ready(status) && broker(status) != killed);
        server.resume();
        load.has_lost_nothing();
        run(&bed, "verify", true, "");
    }
}
