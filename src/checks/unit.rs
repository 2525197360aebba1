//! Findings about the systemd unit with its drop-ins: each setting that breaks a guarantee of kafka-node, and which
//! guarantee. `judge_survey` calls it; `sandbox` uses its parser.

use std::time::Duration;

use crate::machine::Fact;
use crate::model::{parse_size, size, systemd_span};
use crate::plan::Plan;
use crate::plan::memory::jvm_memory;
use crate::plan::unit_file::unit_lines;

use super::Weight::{Note, Refuse, Warn};
use super::{Finding, Findings, Survey};

/// Settings that may break a guarantee: their names, the code of the finding, and what systemd's default breaks.
const SETTINGS: [(&[&str], &str, Option<&str>); 14] = [
    (&["KillMode"], "unit-kill-mode", Some("a stop sends SIGTERM to both JVMs at the same time")),
    (&["Restart"], "unit-restart", Some("systemd does not restart kafka-node after a crash")),
    (&["TimeoutStopSec", "TimeoutSec"], "unit-stop-timeout", None),
    (&["TimeoutStartSec", "TimeoutSec"], "unit-start-timeout", None),
    (&["WatchdogSec"], "unit-watchdog", None),
    (&["User"], "unit-user", Some("both JVMs run as root")),
    (&["Type"], "unit-type", Some("systemd reports the service as started before the node is ready")),
    (&["NotifyAccess"], "unit-notify-access", None),
    (&["PrivateTmp"], "unit-private-tmp", None),
    (&["MemoryMax", "MemoryLimit", "MemoryHigh"], "unit-memory", None),
    (&["OOMPolicy"], "unit-oom-policy", None),
    (&["MemoryDenyWriteExecute"], "unit-write-execute", None),
    (&["TasksMax"], "unit-tasks", None),
    (&["PrivateNetwork"], "unit-private-network", None),
];

/// All findings about the unit.
pub(super) fn judge(plan: &Plan, survey: &Survey, unit: Option<&UnitSettings>, found: &mut Findings) {
    if plan.config.is_trial() {
        return;
    }
    for (_, text) in &survey.unit {
        found.known("the content of a drop-in of the unit", text);
    }
    found.0.extend(survey.untrusted_environment.iter().map(untrusted_environment));
    let Some(unit) = unit else {
        let text = "kafka-node.service is not installed: the node does not start when the machine boots";
        return found.add(
            Note,
            "unit-absent",
            text,
            "install the kafka-node package; ignore this if you are only trying out kafka-node",
        );
    };
    for (names, code, unset) in SETTINGS {
        if let Some(Setting { key, value, place }) = unit.last(names) {
            let remedy = "remove this line from the drop-in to use the package's setting, or correct the value; then systemctl daemon-reload (systemctl cat kafka-node shows the whole unit)";
            if let Some(effect) = broken(plan, code, value) {
                let weight = if prevents_start(plan, survey, code, value) { Refuse } else { Warn };
                found.add(weight, code, format!("{place}: {key}={value}: {effect}"), remedy);
            }
        } else if let Some(effect) = unset {
            let text = format!("kafka-node.service: {}= is not set: {effect}", names.concat());
            found.add(
                Warn,
                code,
                text,
                "use the unit of the package: remove your own kafka-node.service from /etc/systemd/system, then systemctl daemon-reload",
            );
        }
    }
}

/// systemd loads the file into the root unit before that unit can check it.
pub(crate) fn untrusted_environment((file, reason): &(&str, String)) -> Finding {
    let text = format!("{reason}: another user can become root through {file}, which sets the root unit's environment");
    let remedy = "check the file, then run chown root and chmod go-w on that path; until then commands ignore the file";
    Finding::new(Warn, "unit-environment", text, remedy)
}

/// Whether a setting that breaks a guarantee also keeps the node from ever becoming ready.
fn prevents_start(plan: &Plan, survey: &Survey, code: &str, value: &str) -> bool {
    match code {
        "unit-write-execute" => true,
        "unit-private-network" => plan.config.nodes.len() > 1,
        "unit-start-timeout" => {
            systemd_span(value) == Some(Duration::MAX)
                && survey.unit_facts.systemd.is_some_and(|version| version <= 219)
        }
        _ => false,
    }
}

/// What the value of a setting breaks; `None` if it breaks nothing.
fn broken(plan: &Plan, code: &str, value: &str) -> Option<String> {
    let span = systemd_span(value);
    let effect = match code {
        "unit-kill-mode" => match value {
            "process" => return None,
            "mixed" => "when kafka-node exits, systemd kills both JVMs: an unclean shutdown",
            "none" => "systemd never kills JVMs that are still running after a stop",
            // control-group, and every value that systemd treats as control-group
            _ => "a stop sends SIGTERM to both JVMs at the same time, and ZooKeeper stops before the broker",
        },
        "unit-restart" if !["always", "on-failure"].contains(&value) => {
            "systemd does not restart kafka-node after a crash, and the JVMs run unsupervised"
        }
        "unit-stop-timeout" if span == Some(Duration::MAX) => {
            "systemd 219 misreads \"infinity\" and kills both JVMs as soon as a stop begins (the value for no limit is 0)"
        }
        "unit-stop-timeout" if span != Some(Duration::ZERO) => {
            "a clean stop of a large broker may take longer, but systemd aborts the stop when this timeout expires (the value for no limit is 0)"
        }
        "unit-start-timeout" if span == Some(Duration::MAX) => {
            "systemd 219 misreads \"infinity\" and aborts the start immediately (the value for no limit is 0)"
        }
        "unit-start-timeout" if span != Some(Duration::ZERO) => {
            "a node may wait hours for a quorum, but systemd aborts the start when this timeout expires (the value for no limit is 0)"
        }
        "unit-watchdog" if value.is_empty() || span == Some(Duration::ZERO) => {
            "systemd does not restart kafka-node if it hangs"
        }
        "unit-user" if ["", "root", "0"].contains(&value) => {
            "both JVMs run as root, and their files belong to root: a later start as the user kafka fails"
        }
        "unit-type" if value != "notify" && value != "notify-reload" => {
            "systemd reports the service as started before the node is ready, and the watchdog has no effect"
        }
        "unit-notify-access" if value == "none" => {
            "systemd is not notified that the node is ready and that kafka-node is alive"
        }
        "unit-private-tmp" if is_yes(value) || value == "disconnected" => {
            "jps and jstat do not see the JVMs, and a restarted kafka-node cannot read the performance counters of running JVMs"
        }
        "unit-memory" => {
            let (limit, needs) = (memory(value, plan.facts.memory)?, jvm_memory(&plan.memory));
            let too_low = format!("this limit is too low: the JVMs need {}", size(needs));
            return (limit < needs).then(|| too_low + ", and the page cache counts towards the limit too");
        }
        "unit-oom-policy" if value != "continue" => {
            "if the kernel kills one JVM because memory is low, systemd stops the whole unit"
        }
        "unit-write-execute" if is_yes(value) => {
            "Java cannot start, because its JIT compiler needs memory that is both writable and executable"
        }
        "unit-tasks" if value.parse::<u64>().is_ok_and(|tasks| tasks < 4096) => {
            "this is too few, because each thread of both JVMs is a task"
        }
        "unit-private-network" if is_yes(value) => "other nodes and clients cannot connect",
        _ => return None, // the value is good
    };
    Some(effect.to_owned())
}

/// One assignment in a unit file.
pub(super) struct Setting {
    pub key: String,
    pub value: String,
    /// File and line of the assignment.
    pub place: String,
}

/// The settings in the `[Service]` sections of a unit and its drop-ins, in the order in which systemd reads them.
pub(super) struct UnitSettings(Vec<Setting>);

impl UnitSettings {
    /// Reads the files in their order; `None` if no file could be read.
    pub fn read(files: &[(String, Fact<String>)]) -> Option<UnitSettings> {
        let mut settings = None;
        for (path, text) in files.iter().filter_map(|(path, text)| Some((path, text.as_ref().ok()?))) {
            let (settings, mut in_service) = (settings.get_or_insert_with(Vec::new), false);
            for (number, line) in unit_lines(text) {
                if line.starts_with('[') {
                    in_service = line == "[Service]";
                } else if let Some((key, value)) = line.split_once('=').filter(|_| in_service) {
                    let (key, value) = (key.trim(), value.trim());
                    if is_accepted(key, value) {
                        settings.push(Setting {
                            key: key.into(),
                            value: value.into(),
                            place: format!("{path}:{number}"),
                        });
                    }
                }
            }
        }
        settings.map(UnitSettings)
    }

    /// The last setting with one of these names: the one that is in effect.
    pub fn last(&self, keys: &[&str]) -> Option<&Setting> {
        self.0.iter().rev().find(|setting| keys.contains(&setting.key.as_str()))
    }

    /// The settings that make up a list. An empty assignment clears the list.
    pub fn since_emptied(&self, keys: &[&str]) -> Vec<&Setting> {
        let all: Vec<&Setting> = self.0.iter().filter(|setting| keys.contains(&setting.key.as_str())).collect();
        all.rsplit(|setting| setting.value.is_empty()).next().unwrap_or_default().to_vec()
    }

    /// Every word of a list, with the setting that contains it.
    pub fn list(&self, keys: &[&str]) -> Vec<(&Setting, String)> {
        self.since_emptied(keys)
            .into_iter()
            .flat_map(|setting| words(&setting.value).into_iter().map(move |word| (setting, word)))
            .collect()
    }

    /// The hard limit in `4096`, `1024:4096` or `infinity`.
    pub fn limit(&self, key: &str) -> Option<u64> {
        let value = &self.last(&[key])?.value;
        let hard = value.rsplit(':').next().unwrap_or(value);
        if hard == "infinity" { Some(u64::MAX) } else { hard.parse().ok() }
    }
}

/// The user that the service runs as, if the unit names one.
pub fn service_user(unit: &[(String, Fact<String>)]) -> Option<String> {
    name_in(unit, "User")
}

/// The group of the service, unless it is the primary one of its user.
pub(crate) fn service_group(unit: &[(String, Fact<String>)]) -> Option<String> {
    name_in(unit, "Group")
}

/// All groups that the unit gives to the service.
pub(crate) fn service_groups(unit: &[(String, Fact<String>)]) -> Vec<String> {
    let settings = UnitSettings::read(unit).map(|it| it.0).unwrap_or_default();
    let lists = settings.iter().filter(|setting| setting.key == "SupplementaryGroups");
    lists.flat_map(|list| list.value.split_whitespace().map(str::to_owned)).chain(service_group(unit)).collect()
}

fn name_in(unit: &[(String, Fact<String>)], key: &str) -> Option<String> {
    UnitSettings::read(unit)?.last(&[key]).map(|setting| setting.value.clone()).filter(|name| !name.is_empty())
}

/// Whether systemd reads the value as true: `yes`, `true`, `on`, `1`.
pub(super) fn is_yes(value: &str) -> bool {
    ["yes", "true", "on", "1", "y", "t"].contains(&value.to_ascii_lowercase().as_str())
}

fn is_no(value: &str) -> bool {
    ["no", "false", "off", "0", "n", "f"].contains(&value.to_ascii_lowercase().as_str())
}

/// Whether systemd accepts the value. It ignores any other one ("Failed to parse .., ignoring"), and an earlier setting
/// stays in force: an empty `ProtectHome=` switches nothing off.
fn is_accepted(key: &str, value: &str) -> bool {
    let special_values: &[&str] = match key {
        "ProtectHome" => &["read-only", "tmpfs"],
        "ProtectSystem" => &["full", "strict"],
        "PrivateTmp" => &["disconnected"],
        "PrivateNetwork" | "MemoryDenyWriteExecute" => &[],
        "Restart" | "Type" | "NotifyAccess" | "OOMPolicy" | "WatchdogSec" | "TimeoutSec" | "TimeoutStartSec"
        | "TimeoutStopSec" | "LimitNOFILE" | "LimitNPROC" => return !value.is_empty(),
        _ => return true, // an empty value restores the default
    };
    is_yes(value) || is_no(value) || special_values.contains(&value)
}

/// The words of a list without their quotes, and with the directories that specifiers stand for.
fn words(list: &str) -> Vec<String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    let mut letters = list.chars();
    while let Some(letter) = letters.next() {
        match letter {
            _ if quote == Some(letter) => quote = None,
            '"' | '\'' if quote.is_none() => {
                quote = Some(letter);
                word.get_or_insert_default();
            }
            '\\' => word.get_or_insert_default().extend(letters.next()),
            _ if quote.is_none() && letter.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(letter),
        }
    }
    words.extend(word);
    words.iter().map(|word| without_specifiers(word)).collect()
}

/// Expands those systemd specifiers that are the same on every machine.
fn without_specifiers(word: &str) -> String {
    let (mut text, mut letters) = (String::new(), word.chars());
    while let Some(letter) = letters.next() {
        let specifier = if letter == '%' { letters.next() } else { None };
        match specifier {
            None => text.push(letter),
            Some('%') => text.push('%'),
            Some('S') => text.push_str("/var/lib"),
            Some('C') => text.push_str("/var/cache"),
            Some('L') => text.push_str("/var/log"),
            Some('t') => text.push_str("/run"),
            Some('h') => text.push_str("/root"),
            Some('p' | 'N') => text.push_str("kafka-node"),
            Some(other) => text.extend(['%', other]),
        }
    }
    text
}

/// The bytes in `4G`, or in `50%` of `total`; `None` for `infinity` and for an invalid size.
fn memory(value: &str, total: u64) -> Option<u64> {
    match value.strip_suffix('%') {
        Some(percent) => Some(total / 100 * percent.trim().parse::<u64>().ok()?.min(100)),
        None => parse_size(value.trim()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn file(path: &str, text: &str) -> (String, Fact<String>) {
        (path.into(), Ok(text.into()))
    }

    #[test]
    fn the_last_word_wins_and_only_that_of_the_service() {
        let unit = file(
            "u",
            "[Unit]\nUser=nobody\n[Service]\n# User=x\nUser=kafka\nExecStart=/a \\\n# no end\n  b\nLimitNOFILE=1024:4096\n",
        );
        let drop_in =
            file("d", "[Service]\nUser = root\nReadWritePaths=/a /b\nReadWritePaths=\nReadWritePaths=/c\n[X]\nUser=me");
        let files = [unit, drop_in];
        let settings = UnitSettings::read(&files).expect("there are two");
        assert_eq!(service_user(&files).as_deref(), Some("root"));
        assert_eq!(settings.last(&["User"]).map(|setting| setting.place.as_str()), Some("d:2"));
        let start = settings.last(&["ExecStart"]).expect("it is there");
        assert_eq!((start.value.as_str(), start.place.as_str()), ("/a  b", "u:6"));
        assert_eq!((settings.limit("LimitNOFILE"), settings.limit("LimitNPROC")), (Some(4096), None));
        let paths = settings.list(&["ReadWritePaths"]);
        assert_eq!(
            paths.iter().map(|(setting, path)| (setting.place.as_str(), path.as_str())).collect::<Vec<_>>(),
            [("d:5", "/c")]
        );
    }

    #[test]
    fn words_are_read_as_systemd_reads_them() {
        let list = r#"/a "-/b c" '/d' -"/e" /f\ g  %S/kafka %%x %H"#;
        assert_eq!(words(list), ["/a", "-/b c", "/d", "-/e", "/f g", "/var/lib/kafka", "%x", "%H"]);
        assert_eq!(words(" "), [""; 0]);
    }

    #[test]
    fn sizes_are_read_as_systemd_reads_them() {
        let sizes = ["4G", "50%", "infinity", "1024", "x%"].map(|text| memory(text, 1000));
        assert_eq!(sizes, [Some(4 << 30), Some(500), None, Some(1024), None]);
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "\\PC{0,80}", lines in "[\\[\\]A-Za-z=#;\\\\ \n]{0,120}") {
            memory(&text, u64::MAX);
            UnitSettings::read(&[file("u", &text), file("d", &lines)]);
        }
    }
}
