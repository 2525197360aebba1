//! The times of a broker's file, and what a rollback may bring back.

use kafka_node_core::model::Role;
use kafka_node_core::model::settings::{Levels, Settings};
use kafka_node_core::plan::diff::{Started, differences};
use kafka_node_core::plan::log_times::forgettable;
use kafka_node_core::plan::rollback::{harms, with_options, with_variables};
use kafka_node_core::plan::{ServiceSpec, make, properties};
use kafka_node_core::takeover::irreversible::{forgotten, of_takeover, of_way_back};

use crate::builder::{THREE_NODES, facts, read};

/// From lines that `|` separates.
pub fn settings(text: &str) -> Settings {
    text.split('|').filter_map(|it| it.split_once('=')).map(|(key, value)| (key.into(), value.into())).collect()
}

pub fn config(written: &str) -> kafka_node_core::config::Config {
    let lines: String = settings(written).iter().map(|(key, value)| format!("'{key}' = '{value}'\n")).collect();
    read("kafkanode1", &format!("[kafka.properties]\n{lines}{THREE_NODES}"))
}

fn broker(written: &str) -> ServiceSpec {
    make(config(written), facts("11.0.24")).service(Role::Kafka).expect("a broker").clone()
}

pub fn rendered(written: &str) -> Settings {
    properties::parse(broker(written).files[0].text.as_bytes()).into_iter().collect()
}

#[test]
fn each_time_is_rendered_in_milliseconds_too() {
    for (written, key, millis) in [
        ("log.retention.hours=720", "log.retention.ms", Some("2592000000")),
        ("log.retention.hours=720|log.retention.minutes= 5", "log.retention.ms", Some("300000")),
        ("log.retention.hours=720|log.retention.ms=7", "log.retention.ms", Some("7")),
        ("log.retention.hours=-1", "log.retention.ms", Some("-1")),
        ("log.retention.minutes=-5", "log.retention.ms", Some("-1")),
        ("log.retention.ms=-5", "log.retention.ms", Some("-1")),
        ("log.retention.hours=2147483647", "log.retention.ms", Some("7730941129200000")),
        ("log.roll.hours=1", "log.roll.ms", Some("3600000")),
        ("log.roll.jitter.hours=1", "log.roll.jitter.ms", Some("3600000")),
        ("log.flush.scheduler.interval.ms=900", "log.flush.interval.ms", Some("900")),
        // Kafka refuses the first two, and only Kafka can read the third.
        ("log.retention.hours=a week", "log.retention.ms", None),
        ("log.retention.hours=2147483648", "log.retention.ms", None),
        ("log.retention.hours=720|log.retention.minutes=${env:MINUTES}", "log.retention.ms", None),
        ("", "log.retention.ms", None),
    ] {
        let file = rendered(written);
        assert_eq!(file.get(key).map(String::as_str), millis, "{written}");
        assert_eq!(forgettable(&file).is_empty(), millis.is_some() || written.is_empty(), "{written}");
    }
    assert_eq!(forgettable(&settings("log.retention.hours=168|log.roll.hours=168")), [], "Kafka's defaults");
}

#[test]
fn only_another_time_needs_a_restart() {
    let found = |running: &Settings, written: &str| {
        let spec = broker(written);
        let argv = [spec.program.display().to_string()].into_iter().chain(spec.args.iter().map(|it| it.text.clone()));
        let mut files = Vec::from_iter(spec.files.iter().map(|file| Some(file.text.clone().into_bytes())));
        let escaped = running.iter().map(|(key, value)| format!("{key}={}\n", properties::escape_value(value)));
        files[0] = Some(escaped.collect::<String>().into_bytes());
        let found = differences(&spec, &Started { argv: argv.collect(), cut: false, files });
        Vec::from_iter(found.iter().map(ToString::to_string)).join("; ")
    };
    let hours = "log.retention.hours=720|log.roll.hours=2|log.flush.scheduler.interval.ms=900";
    let mut without_millis = rendered("");
    without_millis.extend(settings(hours));
    for running in [&without_millis, &rendered(hours)] {
        assert_eq!(found(running, hours), "");
        assert_eq!(found(running, &hours.replace("retention.hours=720", "retention.ms=2592000000")), "");
        assert_eq!(found(running, &hours.replace("720", "24")), "log.retention.hours: 720 -> 24");
        assert_eq!(found(running, &format!("{hours}|log.retention.ms=5")), "log.retention.ms: not set -> 5");
        let other_timer = hours.replace("900", "50|log.flush.interval.ms=900");
        assert_eq!(found(running, &other_timer), "log.flush.scheduler.interval.ms: 900 -> 50");
        let refused = hours.replace("720", "x|log.retention.ms=2592000000");
        assert!(found(running, &refused).contains("log.retention.hours: 720 -> x"));
    }
}

const SASL: &str = "listeners=SASL_SSL://:9094";

fn may_go_back(former: &str, present: &str) -> bool {
    let [former, present] = [former, present].map(|text| {
        let (options, lines): (Vec<&str>, Vec<&str>) = text.split('|').partition(|it| it.starts_with('-'));
        with_options(settings(&lines.join("|").replace("SASL!", SASL)), options)
    });
    harms(&former, &present).is_empty()
}

#[test]
fn a_rollback_brings_back_no_shorter_retention_login_super_user_or_open_port() {
    for (former, present) in [
        ("log.retention.ms=60000", "log.retention.ms=2592000000"),
        ("", "log.retention.hours=720"),
        ("log.retention.hours=1", ""),
        ("log.retention.bytes=1000", ""),
        ("", "log.cleanup.policy=compact"),
        ("", "log.cleaner.min.compaction.lag.ms=60000"),
        ("", "offsets.retention.minutes=43200"),
        ("log.retention.ms=${env:OLD}", "log.retention.ms=${env:NEW}"),
        ("log.retention.hours=240", "log.retention.hours=2160h"),
        ("", "log.retention.ms=30d"),
        ("", "delete.topic.enable=false"),
        (
            "super.users=User:CN=a,OU=ops;User:CN=a,OU=dev;User:CN=b,OU=ops",
            "super.users=User:CN=a,OU=dev;User:CN=b,OU=ops",
        ),
        ("dataDir=/z|-Dzookeeper.ssl.clientAuth=want", "dataDir=/z|-Dzookeeper.ssl.clientAuth=need"),
        ("-javaagent:/a.jar=port=8778", "-javaagent:/a.jar=port=8778,user=a,password=b"),
        ("", "min.insync.replicas=2"),
        ("unclean.leader.election.enable=true", ""),
        ("super.users=User:a;User:b", "super.users=User:a"),
        ("super.users=User:a", ""),
        ("", "authorizer.class.name=x"),
        ("allow.everyone.if.no.acl.found=true", "allow.everyone.if.no.acl.found=false"),
        ("listeners=PLAINTEXT://:9092,SSL://:9093", "listeners=SSL://:9093"),
        ("listeners=PLAINTEXT://0.0.0.0:9092", "listeners=PLAINTEXT://10.0.0.1:9092"),
        (
            "listeners=A://:1|listener.security.protocol.map=A:PLAINTEXT",
            "listeners=A://:1|listener.security.protocol.map=A:SSL",
        ),
        ("SASL!", "SASL!|ssl.client.auth=required"),
        ("SASL!|ssl.truststore.location=/old", "SASL!|ssl.truststore.location=/new"),
        ("SASL!|sasl.enabled.mechanisms=PLAIN,GSSAPI", "SASL!|sasl.enabled.mechanisms=GSSAPI"),
        (
            "SASL!|listener.name.sasl_ssl.plain.sasl.jaas.config=M required user_a=\"1\" user_b=\"2\";",
            "SASL!|listener.name.sasl_ssl.plain.sasl.jaas.config=M required user_a=\"1\" user_b=\"3\";",
        ),
        ("SASL!|-Djava.security.auth.login.config=/old", "SASL!|-Djava.security.auth.login.config=/new"),
        ("-Dcom.sun.management.jmxremote.port=9999", ""),
        ("-agentlib:jdwp=transport=dt_socket,address=5005", ""),
        ("dataDir=/z|clientPort=2181", "dataDir=/z|secureClientPort=2281"),
        ("dataDir=/z", "dataDir=/z|clientPortAddress=127.0.0.1"),
        ("dataDir=/z|skipACL=yes", "dataDir=/z"),
    ] {
        assert!(!may_go_back(former, present), "from [{present}] back to [{former}]");
    }
}

#[test]
fn an_edit_that_takes_nothing_away_is_rolled_back() {
    for (former, present) in [
        ("num.io.threads=8", "num.io.threads=eight|metric.reporters=x|-Dotel.exporter=y"),
        ("log.retention.hours=720", "log.retention.hours=720|log.retention.ms=2592000000"),
        ("log.retention.hours=720", "log.retention.hours=24"),
        ("min.insync.replicas=2", "min.insync.replicas=1"),
        ("listeners=PLAINTEXT://:9092", "listeners=PLAINTEXT://0.0.0.0:9192"),
        (
            "",
            "listeners=PLAINTEXT://:9092,SSL://:9093|ssl.truststore.location=/a|listener.name.ssl.ssl.client.auth=required",
        ),
        ("SASL!|ssl.keystore.location=/old", "SASL!|ssl.keystore.location=/new"),
        ("super.users=User:a", "super.users=User:b; User:a"),
        (
            "SASL!|listener.name.sasl_ssl.plain.sasl.jaas.config=M required username=\"a\" user_a=\"1\";",
            "SASL!|listener.name.sasl_ssl.plain.sasl.jaas.config=M required username=\"b\" user_a=\"1\" user_b=2",
        ),
        (
            "",
            "-Dcom.sun.management.jmxremote.port=9999|-Dcom.sun.management.jmxremote.ssl=false|-javaagent:/a.jar=7071",
        ),
        ("-javaagent:/a-1.jar=7071:/a.yml", "-javaagent:/a-2.jar=7071:/a.yml"),
        ("dataDir=/z|clientPort=2181", "dataDir=/z|clientPort=2182|secureClientPort=2281"),
    ] {
        assert!(may_go_back(former, present), "from [{present}] back to [{former}]");
    }
}

#[test]
fn a_takeover_and_its_way_back_name_what_an_edit_since_the_import_would_lose() {
    let old = settings("log.retention.hours=720|listeners=PLAINTEXT://10.0.0.1:9092|super.users=User:a;User:b");
    let found = |written: &str| {
        let back = of_way_back(Role::Kafka, &old, &config(written), Some(&rendered(written)));
        [of_takeover(&old, None, &config(written)), back]
            .map(|all| Vec::from_iter(all.iter().map(ToString::to_string)).join("; "))
    };
    assert_eq!(found("log.retention.hours=720|super.users=User:a;User:b"), ["", ""]);
    let [forward, back] = found("log.retention.hours=24|super.users=User:a");
    assert!(forward.starts_with("the retention time falls from 30d 0h to 1d 0h"), "{forward}");
    assert!(back.starts_with("super.users changes"), "{back}");
    let [forward, back] = found("log.retention.hours=-1|super.users=User:a;User:b");
    assert!(forward.is_empty() && back.starts_with("the retention time falls from unlimited to 30d 0h"), "{back}");
}

#[test]
fn a_changed_variable_counts_like_the_property_that_refers_to_it() {
    let with = |keep: &str| with_variables(settings("log.retention.ms=${env:KEEP}"), &[("KEEP".into(), keep.into())]);
    assert_eq!([harms(&with("5"), &with("5")).len(), harms(&with("5"), &with("9")).len()], [0, 1]);
}

#[test]
fn a_takeover_goes_by_what_the_broker_runs_and_its_way_back_by_what_is_stored() {
    let (old, file) = (settings("log.retention.hours=24"), config("log.retention.hours=24"));
    let running =
        |cluster| Levels { file: settings("log.retention.hours=720"), cluster: settings(cluster), ..Levels::default() };
    assert_eq!(of_takeover(&old, Some(&running("")), &file).len(), 1, "the old file was edited after the start");
    assert_eq!(of_takeover(&old, Some(&running("log.retention.ms=5")), &file), []);

    let kraft = read("kafkanode1", &format!("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n{THREE_NODES}"));
    let forgets = |cluster, release, config| !forgotten(&old, Some(&running(cluster)), release, config).is_empty();
    assert!(forgets("message.max.bytes=9", "3.8.0", &kraft));
    assert!(!forgets("", "3.8.0", &kraft) && !forgets("message.max.bytes=9", "3.9.1", &kraft));
    assert!(!forgets("message.max.bytes=9", "3.8.0", &file), "with ZooKeeper a start is no change");
}
