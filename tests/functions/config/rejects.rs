//! Every case in `rejects.toml` is rejected with exactly the text in `rejects.txt`.

use std::fs;

use super::cases::{directory, read, update};

const NODE: &str = "[[node]]\nname = \"kafkanode1\"\nid = 1\n";

/// The cases with their names.
fn cases() -> Vec<(String, String)> {
    let mut cases = Vec::new();
    let mut each = "";
    for line in include_str!("rejects.toml").split_inclusive('\n') {
        if let Some(name) = line.strip_prefix("#: each ") {
            each = name.trim();
        } else if let Some(name) = line.strip_prefix("#: case ") {
            each = "";
            cases.push((name.trim().to_owned(), String::new()));
        } else if each.is_empty() {
            cases.last_mut().into_iter().for_each(|(_, text)| text.push_str(line));
        } else if !line.trim().is_empty() {
            cases.push((
                each.to_owned(),
                if line.starts_with("node") { line.to_owned() } else { format!("{line}{NODE}") },
            ));
        }
    }
    cases
}

#[test]
fn every_refusal_reads_as_written_down() {
    let mut seen = String::new();
    let mut name_before = String::new();
    for (name, text) in cases() {
        let error = read(text.as_bytes()).err().unwrap_or_else(|| panic!("{name} is accepted:\n{text}")).to_string();
        assert!(!error.contains("geheim"), "{name} shows a secret:\n{error}");
        if name != name_before {
            seen.push_str(&format!("# {name}\n\n"));
        }
        seen.push_str(&format!("{error}\n"));
        name_before = name;
    }
    let path = directory("rejects.txt");
    if update() {
        fs::write(&path, &seen).expect("the expectation can be written");
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    let differs = seen.lines().zip(expected.lines()).position(|(seen, expected)| seen != expected);
    let around =
        |text: &str| text.lines().skip(differs.unwrap_or(0).saturating_sub(5)).take(12).collect::<Vec<_>>().join("\n");
    assert!(seen == expected, "UPDATE=1 writes it again; expected\n{}\nseen\n{}", around(&expected), around(&seen));
}

#[test]
fn other_encodings_are_refused_and_long_lines_are_cut() {
    let latin = b"[cluster]\nname = \"M\xfcnchen\"\n".to_vec();
    let utf_16: Vec<u8> = format!("\u{feff}{NODE}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (bytes, place) in [(latin, "kafka-node.toml:2 is not UTF-8"), (utf_16, "kafka-node.toml:1 is not UTF-8")] {
        let error = read(&bytes).expect_err("no UTF-8").to_string();
        assert!(error.contains(place), "{error}");
    }
    let dirs: String = (0..100).map(|n| format!("\"/data/disk{n:02}\", ")).collect();
    let error = read(format!("\u{feff}{NODE}kafka.log_dirs = [{dirs}\"disk\"]\r\n").as_bytes()).expect_err("no path");
    assert!(error.to_string().lines().all(|line| line.chars().count() < 200), "{error}");
    assert!(error.to_string().contains("kafka-node.toml:4:"), "{error}");
}

#[test]
fn the_edges_of_what_a_value_may_be() {
    let check = |key: &str, sound: &[&str], wrong: &[&str]| {
        for value in sound.iter().chain(wrong) {
            let text = format!("{key} = {value:?}\n{NODE}");
            assert_eq!(read(text.as_bytes()).is_ok(), sound.contains(value), "{text}");
        }
    };
    let hosts = ["kafkanode1", "a.b-c.example.org", "10.0.2.4", "::1", "[fe80::1]"];
    let none = ["", "10.0.2.400", "10.0.2", "a:9092", "a b", "a_b", "-a", "a..b", "ä", "http://a", "a,b"];
    check("kafka.advertised", &hosts, &none);
    let none = ["2", "s", "", "-2s", "99ms", "61s", "99999999999999999999s", "18446744073709551615h"];
    check("watchdog.probe_interval", &["2s", "2 s", "500ms", "100ms"], &none);
    check("kafka.heap", &["auto", "32768k", "512M", "2g", "1t"], &["2", "2gb", "31m", "2t", ""]);
    let none =
        ["", "sat 02:00-05:00", "Sat", "02:00", "2:00-5:00", "02:00-24:00", "02:00-02:00", "Sat,Sat 01:00-02:00"];
    check("reboot.window", &["any", "Sat 02:00-05:00", "Sat,Sun 02:00-05:00", "22:00-02:00"], &none);
}

#[test]
fn an_invisible_character_is_named() {
    let error = |line: &str| read(format!("[kafka]\n{line}\n{NODE}").as_bytes()).expect_err(line).to_string();
    for (line, named) in [
        ("heap\u{a0}= \"1g\"", "U+00A0 (a no-break space)"),
        ("heap = \"1g\"\u{3000}", "U+3000"),
        ("\u{200b}heap = \"1g\"", "U+200B"),
        ("\u{feff}heap = \"1g\"", "U+FEFF"),
        ("heap = \"1g\u{202f}\"", "U+202F"),
        ("\"he\u{ad}ap\" = \"1g\"", "U+00AD"),
        ("properties.\"ssl.key.password\"\u{a0}= \"geheim\"", "U+00A0"),
    ] {
        assert!(error(line).contains(named) && !error(line).contains("geheim"), "{}", error(line));
    }
    for line in ["heap = 1g # a\u{a0}comment", "home = \"/a\u{a0}b\" c"] {
        assert!(!error(line).contains("invisible"), "{}", error(line));
    }
}

#[test]
fn a_pasted_example_gets_a_remedy() {
    let file = format!("[kafka]\n[kafka.properties] # ours\n{NODE}");
    let has = |text: String, remedy: &str| {
        for text in [text.replace('\n', "\r\n"), text] {
            let error = read(text.as_bytes()).expect_err(&text).to_string();
            assert!(error.contains(remedy) && !error.contains("geheim"), "{text}\n{error}");
        }
    };
    has(format!("{file}[kafka]\nheap = '1g'\n"), "already begins in line 1: move these keys there");
    has(format!("{file} [ kafka.properties ]\n"), "already begins in line 2");
    has(format!("kafka.heap = '1g'\n{file}"), "already begins earlier in the file");
    has(format!("{file}[node]\n"), "in double brackets");
    has(format!("{file}id = 2\n"), "keep only one");
    for property in [
        "num.io.threads = 8",
        "\"num.io.threads\" = 8",
        "log.retention.hours = 72",
        "ssl.key.password = 'geheim'",
        "zookeeper.session.timeout.ms = 9000",
    ] {
        has(format!("{property}\n{file}"), "[kafka.properties]");
        for table in ["", "[security]", "[cluster]", "[controller]", "[zookeeper]"] {
            has(format!("{file}{table}\n{property}\n"), "under [kafka.properties]");
        }
    }
    has(format!("{file}controller.quorum.fetch.timeout.ms = 1\n"), "under [kafka.properties]");
    has(format!("{file}advertised.listeners = 'PLAINTEXT://a:1'\n"), "under [kafka.properties]");
    read(format!("{file}properties.num.io.threads = 8\n").as_bytes()).expect("the remedy for one node");
}
