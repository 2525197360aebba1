//! Opens all that the released programs have stored (`tests/functions/stored`) with today's readers. This is a unit
//! test, because most readers are private to the crate.
//!
//! Many readers take a default for what they cannot parse. So JSON is written again and must still have each stored
//! value, and other files must give the values that `record.py` has caused. The time is that of the recording.
//! The recorded signatures must fit the recorded key, or else the nodes of two releases would ignore each other.
//!
//! Effects: copies the recordings to temporary directories, and reads and changes them there.

#![allow(clippy::disallowed_methods, clippy::disallowed_types)] // effects, for the reason above

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio_rustls::rustls::pki_types::UnixTime;
use zookeeper_client::Stat;

use crate::apply::document::ApplyDoc;
use crate::cert::bundles::{self, Changes, Directory};
use crate::checks::start_facts::changed_voters;
use crate::client::zookeeper::config_znode::{ConfigZnode, decoded};
use crate::client::zookeeper::znode::{APPLY, LOCK, NODES, ROLL, UPGRADE, WATCHDOG, Znode};
use crate::cluster::documents::identity::TopicFields;
use crate::cluster::documents::lock::LockDoc;
use crate::cluster::documents::roll::RollDoc;
use crate::cluster::documents::signature::{Doubt, ReplayGuard};
use crate::cluster::documents::{json, presence};
use crate::cluster::store::claims::{Claims, path_and_version};
use crate::cluster::store::presences::{Presences, TIME};
use crate::cluster::store::signer::{Signer, Warrant, is_signed};
use crate::cluster::store::tail::{Entry, Fold};
use crate::cluster::store::{CLUSTER_STOP, Document, Procedure, origin, stop_order, topic, watchdog};
use crate::config::security::SecurityPhase;
use crate::config::{Config, Source};
use crate::jvm::{RunFile, former, started, temporary};
use crate::machine::host::HostRoot;
use crate::machine::{chosen_logins, last_start, mounts, node_config, node_lock, node_release, protections};
use crate::membership::had_replicas;
use crate::model::{Binds, BrokerId, NodeFacts, NodeName, PortClients, Presence, Role};
use crate::recover::offsets::Expected;
use crate::recover::tree::Tree;
use crate::recover::{backup, order};
use crate::report::{history, watchdog_files};
use crate::security::bundle;
use crate::space::quota_requests::{self, Brake, Entity, Quotas, Rate};
use crate::start_guard::metadata::read_copy;
use crate::start_guard::stamps;
use crate::upgrade::stages::document::UpgradeDoc;
use crate::write_back::last_run;

const NODE: &str = "kafkanode1";
const MACHINE: &str = "0123456789abcdef0123456789abcdef";
const CLUSTER_ID: &str = "cmVjb3JkZWQtY2x1c3Rlcg";
/// What a node has told about itself, in its presence or in its answer to `apply`, for a feature that is gone.
const RETIRED_FACTS: [&str; 4] = ["can_wait", "knows_actions", "log_dirs", "needs_no_restart"];

#[test]
fn all_that_a_release_has_stored_opens_whole() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/functions/stored");
    let mut formats = BTreeSet::new();
    let mut failed = Vec::new();
    // One run shows all files that a change has broken.
    let mut attempt = |what: String, open: &mut dyn FnMut()| {
        if catch_unwind(AssertUnwindSafe(open)).is_err() {
            println!("That was {what}.");
            failed.push(what);
        }
    };
    for folder in entries(&root).into_iter().filter(|it| it.is_dir()) {
        let recording = Recording::copy_of(&folder);
        for file in files_below(&folder) {
            let name = file.strip_prefix(&folder).unwrap().to_str().unwrap();
            attempt(format!("{}/{name}", recording.name), &mut || recording.open(name));
        }
        let mut claims = Claims::default();
        for (index, record) in recording.records.iter().enumerate() {
            let line = format!("{}/documents.jsonl:{}", recording.name, index + 1);
            attempt(line, &mut || formats.extend(recording.open_record(record, &mut claims)));
        }
        if recording.has("etc/certs") {
            attempt(format!("{}/etc/certs", recording.name), &mut || recording.open_certificates());
        }
    }
    assert!(failed.is_empty(), "these do not open whole: {failed:#?}");
    for (path, latest) in [(LOCK, 1), (ROLL, 3), (UPGRADE, 3), (APPLY, 4), (WATCHDOG, 1), (CLUSTER_STOP, 1)] {
        for version in 1..=latest {
            assert!(formats.contains(&(path.to_owned(), version)), "no recording has version {version} of {path}");
        }
    }
}

/// A copy of one recording, with the configuration that today's code loads from it.
struct Recording {
    name: String,
    release: String,
    copy: TempDir,
    config: Config,
    records: Vec<Record>,
    warrant: Warrant,
}

/// A line of `documents.jsonl` or `quotas.jsonl`.
#[derive(Deserialize)]
struct Record {
    znode: Option<String>,
    czxid: Option<i64>,
    version: Option<i32>,
    key: Option<String>,
    at: i64,
    value: String,
}

impl Record {
    fn as_znode(&self) -> Znode {
        let stat = Stat {
            czxid: self.czxid.unwrap(),
            version: self.version.unwrap(),
            mzxid: 0,
            pzxid: 0,
            ctime: 0,
            mtime: self.at,
            cversion: 0,
            aversion: 0,
            ephemeral_owner: 0,
            data_length: 0,
            num_children: 0,
        };
        Znode { data: self.value.clone().into_bytes(), stat: Some(stat) }
    }
}

impl Recording {
    fn copy_of(folder: &Path) -> Recording {
        let name = folder.file_name().unwrap().to_str().unwrap().to_owned();
        let copy = TempDir::new().unwrap();
        let top = copy.path();
        for file in files_below(folder) {
            write(&top.join(file.strip_prefix(folder).unwrap()), &fs::read(&file).unwrap());
        }
        let shown = top.display();
        let places = format!(
            "[paths]\nstate_dir = '{shown}/state'\nruntime_dir = '{shown}/run'\nallow_temporary = true\n\
             [security]\nbundle = '{shown}/etc/certs/{{node}}'\n"
        );
        write(&top.join("etc/conf.d/zz-places.toml"), places.as_bytes());
        let source = Source { path: top.join("etc/kafka-node.toml"), node: Some(NODE.to_owned()), host_names: vec![] };
        let config = node_config::load_in_phase(&source).unwrap_or_else(|error| panic!("{name}: {error}"));
        let (release, records) = (name.split('-').next().unwrap().to_owned(), records(&top.join("documents.jsonl")));
        let warrant = Signer::of(&config).read_warrant();
        Recording { name, release, copy, config, records, warrant }
    }

    fn open(&self, name: &str) {
        match name {
            "documents.jsonl" => assert!(!self.records.is_empty()), // `open_record` opens each
            "quotas.jsonl" => open_quotas(&self.path(name)),
            "backup.tar" | "backup-without-quorum.tar" => self.open_backup(name),
            "etc/kafka-node.toml" => assert_eq!(self.config.cluster, "recorded"),
            "etc/conf.d/more.toml" => {
                assert!(self.config.this_node().properties.iter().any(|it| it.key == "queued.max.requests"))
            }
            "etc/conf.d/temporary.toml" => {
                assert!(self.config.this_node().properties.iter().any(|it| it.key == "message.max.bytes"))
            }
            "etc/cluster.key" => assert_eq!(self.warrant.keys.fingerprints(), self.published_keys()),
            "etc/conf.d/security.toml" => assert!(self.config.security.enabled),
            _ => match (name.strip_prefix("state/"), name.strip_prefix("etc/certs/")) {
                (Some(file), _) => self.open_state(file),
                (_, Some(file)) => assert!(is_certificate_file(file), "no reader covers {name}"),
                (None, None) => panic!("no reader covers {name}"),
            },
        }
    }

    fn open_state(&self, file: &str) {
        let (config, state_dir) = (&self.config, &self.config.paths.state_dir);
        let path = state_dir.join(file);
        let bytes = fs::read(&path).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        let of_role = Role::ALL.into_iter().find_map(|role| Some((role, file.strip_prefix(role.as_str())?)));
        match (file, of_role) {
            ("history", _) => {
                let stored = history::read(state_dir).unwrap();
                assert_eq!((stored.problems(), stored.entries.len()), (None, text.lines().count() - 1));
                text.lines().skip(1).zip(&stored.entries).for_each(|(line, entry)| assert_whole(line, entry));
                assert!(stored.entries[0].text.contains(&format!("kafka-node {}", self.release)));
            }
            ("runs", _) => {
                let runs = RunFile::read(state_dir).unwrap();
                let lines = Vec::from_iter(text.lines().filter(|line| line.starts_with("run ")));
                assert!(runs.supervisor.is_some());
                assert_eq!(runs.runs.len(), lines.len());
                for (run, line) in runs.runs.iter().zip(lines) {
                    let pid = run.process.map(|it| format!(" pid={} start={}", it.pid, it.start_time));
                    let head = format!("run role={} run={}{} boot={}", run.role, run.run, pid.unwrap(), run.boot);
                    assert!(line.starts_with(&head), "{line}");
                    let has = ["born=", "session=", "served=1", "ended=1"].map(|field| line.contains(field));
                    assert_eq!([run.born.is_some(), !run.sessions.is_empty(), run.served, run.exited], has, "{line}");
                }
                assert!(runs.runs.iter().any(|run| run.role == Role::Kafka && run.served));
            }
            ("release", _) => {
                let release = node_release::chosen_release(config).unwrap();
                let expected = if self.is_kraft() { ("4.4.0", None) } else { ("3.9.1", Some("3.9")) };
                assert_eq!((release.kafka.as_str(), release.protocol.as_deref()), expected);
            }
            ("inter-broker-protocol", _) => {
                let run = node_release::last_run(config).unwrap();
                assert_eq!(settings_in(&run.text()), settings_in(&text));
            }
            ("brokers", _) => {
                let brokers = started::running(config).brokers;
                assert!(brokers[&1].starts_with(NODE));
                assert_whole(&text, &brokers);
            }
            ("watchdog-off", _) => {
                let switches = watchdog_files::read_switches(state_dir, "now");
                assert!(switches.all_off().iter().any(|off| off.because == "recorded switch"));
                assert_whole(&text, &switches);
            }
            ("interventions", _) => {
                let interventions = watchdog_files::read_interventions(state_dir).unwrap();
                assert_whole(&text, &interventions);
                // `ages` leaves out the actions that it does not know.
                let done = parsed(&text)["done"].as_array().unwrap().clone();
                let last = done.last().unwrap()["at"].as_str().unwrap();
                assert_eq!(interventions.ages(last).len(), done.len());
            }
            ("security", _) => assert_eq!(config.security.phase.to_string(), text.trim()),
            ("protections", _) => {
                assert_eq!((protections::unknown(config), config.security.phase), (vec![], SecurityPhase::Closed));
            }
            ("kafka.login", _) => {
                // A node takes its stored logins only while its bundle has later ones.
                let mut later = chosen_logins::of_bundle(config).unwrap();
                later.user = "a later user".to_owned();
                assert_eq!(chosen_logins::earlier(config, &later).unwrap().to_string(), text);
            }
            ("orders-seen", _) => {
                assert_whole(&text, &self.warrant.replay_guard);
                assert!(self.warrant.replay_guard.is_outdated(ROLL, 0));
            }
            ("temporary-settings", _) => {
                let record = temporary::of_any_run(state_dir).unwrap();
                assert_whole(&text, &record);
                assert_eq!(temporary::note(state_dir), [("message.max.bytes".to_owned(), 2_000_000)].into());
            }
            ("disk-stamps", _) => assert_whole(&text, &stamps::recorded(state_dir)),
            ("last-run", _) => assert_whole(&text, &last_run::read(state_dir)),
            ("had-replicas", _) => assert!(had_replicas::is_marked(state_dir)),
            ("stop-intended", _) => assert!(node_lock::stop_was_intended(state_dir)),
            ("supervisor.lock", _) => assert!(node_lock::was_locked(state_dir)),
            ("ran-kafka-4", _) => assert_eq!(node_release::offsets_file(config), path),
            ("recovery/order.json", _) => assert_whole(&text, &order::read(config).unwrap()),
            // The readers of these are private, and only parse the file as this type or ask whether it exists.
            ("synced-runs", _) => assert_whole_as::<BTreeMap<PathBuf, u64>>(&text),
            ("old-port-clients", _) => assert_whole_as::<PortClients>(&text),
            ("recovery/expected", _) => assert_whole_as::<(u64, Vec<Expected>)>(&text),
            ("recovery/restored", _) => assert_whole_as::<(backup::Manifest, i32)>(&text),
            ("change-complete", _) => assert_eq!(text, ""),
            (_, None) if file.starts_with("recovery/files/") => {
                let copy = read_copy(path.parent().unwrap()).unwrap().unwrap();
                assert_eq!(copy.end(), order::read(config).unwrap().after.offset);
                assert!(copy.image.topic_ids().contains_key("__kafka_node"));
            }
            (_, Some((role, ".ready"))) => {
                let record = former::Record::read(state_dir, role).unwrap();
                assert_whole(&text, &record);
                assert_eq!(record.config(config).unwrap().cluster, "recorded");
            }
            (_, Some((role, ".started"))) => {
                let started = last_start::read(state_dir, role).unwrap();
                assert_whole(&text, &started);
                assert!(last_start::directories(&started.1)[0].starts_with("/srv"));
            }
            (_, Some((role, "/voters"))) => {
                assert_eq!(
                    (changed_voters(config, role), text.as_ref()),
                    (None, &*crate::checks::voters(config, role))
                );
            }
            (_, Some((_, "/mounts"))) => {
                let without_mounts = HostRoot { root: self.path("nothing"), environment: vec![] };
                let missing = mounts::missing(&without_mounts, Path::new("/srv/kafka"), &path, true);
                assert_eq!(missing.as_deref(), Some("/srv"));
            }
            (_, Some((Role::Controller, "/meta.properties"))) => {
                assert!(settings_in(&text).contains(&("cluster.id".to_owned(), CLUSTER_ID.to_owned())));
            }
            _ => panic!("no reader covers {file} in state_dir"),
        }
    }

    /// Returns the path of the document and its format version, if the record has one.
    fn open_record(&self, record: &Record, claims: &mut Claims) -> Option<(String, u64)> {
        let (path, stored) = match &record.key {
            None => (record.znode.clone().unwrap(), Document::from(record.as_znode())),
            Some(key) => {
                let entry = Entry { key: key.clone(), value: record.value.clone(), at: record.at };
                let (entry, other_cluster) = origin::admit(entry, Some(CLUSTER_ID));
                assert_eq!(other_cluster, None);
                match path_and_version(key) {
                    Some((path, _)) => {
                        claims.add(entry);
                        assert!(claims.is_current(key));
                        (path.to_owned(), topic::document(claims, path, Some(CLUSTER_ID)))
                    }
                    None if key == TIME => return None,
                    None => {
                        let presences = Presences::of_all(&[entry]);
                        let mut presence = Document::default();
                        presence.text = presences.of(&NodeName::new(key)).unwrap().value.clone().into_bytes();
                        (format!("{NODES}/{key}"), presence)
                    }
                }
            }
        };
        if stored.text.is_empty() {
            return None;
        }
        let document = if is_signed(&path) { self.examined(record, &path, stored) } else { stored };
        self.open_document(&path, &document);
        let version = serde_json::from_slice::<Value>(&document.text).unwrap()["v"].as_u64().unwrap();
        Some((path, version))
    }

    /// The document without its signature, which must fit if the recording has a key.
    fn examined(&self, record: &Record, path: &str, stored: Document) -> Document {
        // The recorded serial numbers are those of the last versions, and would make the others replays.
        let warrant = Warrant { keys: self.warrant.keys.clone(), replay_guard: ReplayGuard::default() };
        let document = warrant.examine(path, stored.clone());
        // The signature covers the transaction that creates a znode, so only the second write can have a valid one.
        if self.has_key() && record.version != Some(0) {
            assert_eq!(document.serial.err(), None);
            let mut altered = stored;
            altered.text.insert(1, b' ');
            assert_eq!(warrant.examine(path, altered).serial, Err(Doubt::WrongSignature));
        }
        document
    }

    /// The fingerprints in the last presence of the recorded node.
    fn published_keys(&self) -> Vec<String> {
        let is_own = |record: &&Record| record.key.as_ref().or(record.znode.as_ref()).unwrap().ends_with(NODE);
        let keys_in = |record: &Record| {
            let value = parsed(&record.value);
            serde_json::from_value(value.get("facts").unwrap_or(&value)["keys"].clone()).ok()
        };
        self.records.iter().rev().filter(is_own).find_map(keys_in).unwrap()
    }

    fn open_document(&self, path: &str, document: &Document) {
        let bytes = document.text.as_slice();
        let text = str::from_utf8(bytes).unwrap();
        let mut stored = parsed(text);
        match path {
            LOCK => assert_whole(text, &parsed(&LockDoc::parse(bytes).unwrap().render())),
            ROLL => assert_whole(text, &parsed(&RollDoc::parse(bytes).unwrap().render())),
            UPGRADE => assert_whole(text, &parsed(&UpgradeDoc::parse(bytes).unwrap().render())),
            APPLY => {
                let reports = stored.pointer_mut("/survey/reports").and_then(Value::as_array_mut);
                reports.into_iter().flatten().for_each(remove_retired);
                assert_whole(&stored.to_string(), &parsed(&ApplyDoc::parse(bytes).unwrap().render()));
            }
            WATCHDOG => {
                let (off, actions) = (watchdog::switch(bytes), watchdog::actions_off(bytes));
                assert_whole(text, &json!({ "off": off, "actions": actions }));
                assert_eq!(off.unwrap().because, "recorded switch");
            }
            CLUSTER_STOP => {
                let since = stored["since"].as_str().unwrap();
                let expected = format!("requested by root on {NODE}, since {since}: recorded stop");
                let stop = stop_order::cluster_stop(document).unwrap().unwrap();
                assert_eq!(stop.text, expected);
                assert_eq!(stop.binds, if document.serial.is_ok() { Binds::All } else { Binds::Nobody });
            }
            _ => match path.strip_prefix(NODES).and_then(|rest| rest.strip_prefix('/')) {
                Some(name) if name.starts_with(".facts-") => {
                    remove_retired(&mut stored);
                    assert_whole(&stored.to_string(), &json::parse::<NodeFacts>(bytes, name).unwrap());
                }
                Some(name) => {
                    let online = presence::parse(NodeName::new(name), bytes, Duration::ZERO).unwrap();
                    assert_eq!((online.machine.as_str(), &online.seen.version), (MACHINE, &self.release));
                    // Three readers share a presence.
                    let mut read = json!(json::parse::<Presence>(bytes, name).unwrap());
                    read["since"] = json!(json::parse::<TopicFields>(bytes, name).unwrap().since);
                    let (seen, identity) = (online.seen, ["machine", "boot", "life", "version", "config"]);
                    let values = [online.machine, online.boot, online.life, seen.version, seen.config];
                    identity.into_iter().zip(values).for_each(|(field, value)| read[field] = json!(value));
                    stored.get_mut("facts").into_iter().for_each(remove_retired);
                    assert_whole(&stored.to_string(), &read);
                }
                None => panic!("no reader covers the document {path}"),
            },
        }
    }

    fn open_backup(&self, name: &str) {
        let path = self.path(name);
        let manifest = backup::manifest_of(&path).unwrap();
        assert!(manifest.is_of(&self.config));
        assert_eq!((manifest.node.as_str(), manifest.had_quorum), (NODE, name == "backup.tar"));
        let (files, end) = (backup::metadata_of(&path).unwrap(), manifest.metadata.end.unwrap());
        if self.is_kraft() {
            let log = TempDir::new().unwrap();
            files.iter().for_each(|(name, bytes)| write(&log.path().join(name), bytes));
            let copy = read_copy(log.path()).unwrap().unwrap();
            assert_eq!(copy.end(), end.offset);
            assert!(!manifest.had_quorum || copy.image.is_unfenced(BrokerId(1)));
        } else {
            let (tree, zxid) = Tree::read(&files).unwrap();
            assert_eq!(i64::try_from(zxid), Ok(end.offset));
            assert!(tree.data("/cluster/id").is_some());
        }
        let mut members = BTreeMap::new();
        for entry in tar::Archive::new(fs::File::open(&path).unwrap()).entries().unwrap() {
            let mut entry = entry.unwrap();
            let name = entry.path().unwrap().display().to_string();
            members.insert(name, std::io::read_to_string(&mut entry).unwrap_or_default());
        }
        assert_whole(&members["backup.json"], &manifest);
        assert_eq!(members["files/etc/kafka-node/kafka-node.toml"], self.text("etc/kafka-node.toml"));
        if !manifest.had_quorum {
            assert_whole(&members["disks.json"], &Ok::<_, String>(backup::disks_of(&path).unwrap()));
        }
    }

    /// `cert create` reads all files, and writes those that it finds incomplete. `cert renew` needs the CA's key too.
    fn open_certificates(&self) {
        let (path, node) = (self.path("etc/certs"), self.config.this_node());
        let now = UnixTime::since_unix_epoch(Duration::from_millis(self.records.last().unwrap().at.unsigned_abs()));
        let summaries = bundles::summaries(&path.join(NODE), node, now).unwrap();
        assert_eq!(Vec::from_iter(summaries.iter().map(|it| it.problem.clone())), [None, None]);
        assert_eq!(summaries[0].names, ["127.0.0.11", NODE]);

        let admin = self.text("etc/certs/admin.properties").replace("/etc/kafka-node/certs", path.to_str().unwrap());
        write(&path.join("admin.properties"), admin.as_bytes());
        let (nodes, changes) = (std::slice::from_ref(node), Changes::default());
        let mut directory =
            Directory { path: &path, nodes, installed: &[], served: vec![], sharing: None, now, changes };
        directory.create(None, &[]).unwrap();
        assert_eq!((&directory.changes.written, &directory.changes.notes), (&vec![], &vec![]));
        if self.has("etc/certs/_clients") {
            let password = directory.client_password("app").unwrap().unwrap();
            for file in files_below(&path.join(bundle::CLIENTS)) {
                assert!(fs::read_to_string(file).unwrap().contains(&password));
            }
        }
        directory.renew(&[node], None, &[]).unwrap();
        assert_eq!(directory.changes.written, [(path.join(NODE).join("keystore.p12"), true)]);
    }

    fn is_kraft(&self) -> bool {
        self.name.ends_with("-kraft")
    }

    fn has_key(&self) -> bool {
        self.has("etc/cluster.key")
    }

    fn path(&self, name: &str) -> PathBuf {
        self.copy.path().join(name)
    }

    fn has(&self, name: &str) -> bool {
        self.path(name).exists()
    }

    fn text(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }
}

/// Whether `open_certificates` covers this file. Those at the top are for clients, and `stores` has only empty marks.
fn is_certificate_file(file: &str) -> bool {
    match file.split_once('/') {
        None => ["admin.properties", "ca.pem", "truststore.p12"].contains(&file),
        Some(("authority", name)) => {
            ["ca.key", "ca.pem", "secrets.json"].contains(&name) || name.starts_with("stores/")
        }
        Some((NODE, name)) => bundle::FILES.contains(&name),
        Some((folder, name)) => folder == bundle::CLIENTS && name.starts_with("app."),
    }
}

/// Lifting the recorded brake must leave exactly the operator's quota.
fn open_quotas(file: &Path) {
    let mut all = Quotas::new();
    for Record { znode, value, .. } in records(file) {
        let path = znode.unwrap();
        let name = path.strip_prefix("/config/clients/").unwrap();
        let entity = if name == "<default>" { Entity::ANY_CLIENT } else { Entity::client(&decoded(name)) };
        all.insert(
            entity,
            ConfigZnode::parse(&path, value.as_bytes()).unwrap().config[quota_requests::KEY].parse().unwrap(),
        );
    }
    assert_eq!(Brake::of(&all), Brake::On(Rate::CRAWL));
    for target in [Brake::Lifted, Brake::Off] {
        for (entity, value) in quota_requests::steps(&all, target, 0).into_iter().flatten() {
            match value {
                Some(value) => all.insert(entity, value),
                None => all.remove(&entity),
            };
        }
    }
    assert_eq!(all, Quotas::from([(Entity::client("app"), 500_000_000.0)]));
}

fn remove_retired(facts: &mut Value) {
    facts.as_object_mut().unwrap().retain(|name, _| !RETIRED_FACTS.contains(&name.as_str()));
}

/// `read` must have each value of the JSON text `stored`, apart from its format version.
#[track_caller]
fn assert_whole(stored: &str, read: &impl Serialize) {
    let mut stored = parsed(stored);
    if let Some(fields) = stored.as_object_mut() {
        fields.remove("v");
    }
    let lost = lost("", &stored, &json!(read));
    assert!(lost.is_empty(), "lost or changed: {lost:#?}");
}

#[track_caller]
fn assert_whole_as<T: Serialize + for<'a> Deserialize<'a>>(stored: &str) {
    assert_whole(stored, &serde_json::from_str::<T>(stored).unwrap());
}

/// The values of `stored` that `read` lacks. It may have more fields, and may leave out empty ones.
fn lost(path: &str, stored: &Value, read: &Value) -> Vec<String> {
    match (stored, read) {
        (Value::Object(fields), Value::Object(_)) => {
            fields.iter().flat_map(|(name, value)| lost(&format!("{path}.{name}"), value, &read[name])).collect()
        }
        (Value::Array(items), Value::Array(others)) if items.len() == others.len() => {
            items.iter().zip(others).flat_map(|(item, other)| lost(&format!("{path}[]"), item, other)).collect()
        }
        (_, Value::Null) if [json!(false), json!(0), json!(""), json!([]), json!({})].contains(stored) => vec![],
        _ if stored == read => vec![],
        _ => vec![format!("{path}: {stored} is read as {read}")],
    }
}

#[test]
fn a_value_that_a_reader_drops_or_changes_is_noticed() {
    let stored = json!({ "empty": [], "inner": { "list": [1, 2], "text": "a" } });
    assert_eq!(lost("", &stored, &json!({ "inner": { "list": [1, 2], "text": "a", "new": 1 } })), [""; 0]);
    assert_eq!(lost("", &stored, &json!({ "inner": { "list": [1, 2] } })), [r#".inner.text: "a" is read as null"#]);
    assert_eq!(lost("", &stored, &json!({ "inner": { "list": [1], "text": "b" } })).len(), 2);
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).unwrap()
}

fn settings_in(properties: &str) -> Vec<(String, String)> {
    crate::plan::properties::parse(properties.as_bytes())
}

fn records(file: &Path) -> Vec<Record> {
    fs::read_to_string(file).unwrap().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn entries(folder: &Path) -> BTreeSet<PathBuf> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect()
}

fn files_below(folder: &Path) -> Vec<PathBuf> {
    entries(folder).into_iter().flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

fn write(path: &Path, bytes: &[u8]) {
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    fs::write(path, bytes).unwrap();
}
