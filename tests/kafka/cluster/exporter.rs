//! Prometheus's JMX exporter in a broker, configured with the lines of `docs/guides/monitoring.md`.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;

use super::bed::Bed;
use super::claims::say;
use super::{JAVA_17, START, assert_nothing_left, stop_all_cleanly};
use crate::server_jvm::provided;

const MANUAL: &str = include_str!("../../../docs/guides/monitoring.md");
const METRICS: &str = include_str!("../../../docs/reference/metrics.md");
const BOARD: &str = include_str!("../../../config/monitoring/kafka-node.dashboard.json");
const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/config/monitoring/jmx-exporter.yml");
const NET: &str = "127.0.239";

#[test]
fn the_lines_of_the_manual_give_every_series_of_the_board() {
    let mut bed = Bed::new(NET, 1, JAVA_17, "");
    let drop_ins = bed.config().with_file_name("conf.d");
    fs::create_dir(&drop_ins).expect("a directory");
    let add = |name: &str, text: &str| fs::write(drop_ins.join(name), text).expect("a drop-in");
    let kraft = "cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\ncontroller.combined = true\nkafka.heap = '384m'";
    add("kraft.toml", &format!("{kraft}\nkafka.home = '{}'", provided("KAFKA_NODE_TEST_KAFKA_4_HOME")));
    let mut blocks = MANUAL.split("```").filter_map(|block| block.strip_prefix("toml\n"));
    let lines = blocks.find(|block| block.contains("-javaagent")).expect("the lines of the manual");
    let lines = format!("[kafka]\n{lines}").replace("/opt/jmx/jmx-exporter.yml", RULES);
    add("metrics.toml", &lines.replace("/opt/jmx", &provided("KAFKA_NODE_TEST_JMX_EXPORTER")));
    bed.start_all();
    bed.until_printed(1, "verify", "checks passed");

    let metrics = scrape();
    let value = |series: &str| {
        let has_series = |line: &&str| line.strip_prefix(series).is_some_and(|rest| rest.starts_with([' ', '{']));
        metrics.lines().find(has_series)?.rsplit(' ').next()?.parse::<f64>().ok()
    };
    for text in [BOARD, METRICS] {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names: Vec<&str> = words.filter(|word| word.starts_with("kafka_server_")).collect();
        assert!(!names.is_empty() && names.iter().all(|name| value(name).is_some()), "{names:?}\n{metrics}");
    }
    for series in [
        "bytes_in_total",
        "bytes_out_total",
        "results_total{error=\"NONE\",request=\"Produce\"}",
        "request_p99_seconds{request=\"Produce\"}",
    ] {
        assert!(value(&format!("kafka_server_{series}")) > Some(0.0), "{series}\n{metrics}");
    }

    // Java judges the options and Kafka the properties while the broker has the port. A second agent would exit.
    add("next.toml", "kafka.heap = '400m'");
    let (is_planned, said) = say(&bed, 1, &["apply", "--dry-run"]);
    assert!(is_planned && said.contains("restart"), "{said}");
    let said = say(&bed, 1, &["plan", "--diff"]).1;
    assert!(said.contains("kafka-node can-reboot && systemctl restart kafka-node"), "{said}");
    add("next.toml", "kafka.properties.'log.retention.hours' = '7d'");
    let (is_valid, said) = say(&bed, 1, &["check"]);
    assert!(!is_valid && said.contains("Not a number of type INT"), "{said}");
    stop_all_cleanly(&mut bed, &[1]);
    assert_nothing_left(&bed);
}

fn scrape() -> String {
    let (mut stream, mut text) = (TcpStream::connect(format!("{NET}.1:9404")).expect("the agent"), String::new());
    stream.set_read_timeout(Some(START)).expect("a time limit");
    stream
        .write_all(b"GET /metrics HTTP/1.0\r\n\r\n")
        .and_then(|()| stream.read_to_string(&mut text))
        .expect("metrics");
    text
}
