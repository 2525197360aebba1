//! Whatever a writer without the key does to a document, no node gets a task from it.

use kafka_node_core::apply::document::ApplyDoc;
use kafka_node_core::upgrade::stages::document::{Upgrade, UpgradeDoc};
use kafka_node_core::upgrade::stages::release_check::ReleaseCheck;
use proptest::prelude::*;
use proptest::sample::Index;
use serde_json::json;

use crate::cluster::documents::roll::RollState;
use crate::cluster::documents::signature::{Place, Signature};
use crate::model::{ALL_POWER_OFF, Release, RollVerb, StepResult, WorkKind};
use crate::security::cluster_key::ClusterKeys;

use super::*;

fn me() -> NodeIdentity {
    let [machine, boot, life, version, config] = ["m", "b", "1", "0.8.0", "c"].map(str::to_owned);
    NodeIdentity { node: NodeName::new("n1"), machine, boot, life, version, config }
}

fn warrant(secrets: &[&str]) -> Warrant {
    Warrant { keys: ClusterKeys::of(secrets), replay_guard: ReplayGuard::default() }
}

fn roll(id: &str, verb: RollVerb) -> RollDoc {
    RollDoc::plan(id, verb, "root on n1", "", "", vec![me().node])
}

fn upgrade() -> UpgradeDoc {
    let release = |kafka: &str| Release { kafka: kafka.to_owned(), ..Release::default() };
    let mut upgrade = Upgrade::plan(release("4.4.0"), vec![("n1".to_owned(), release("4.0.0"))], true, 0);
    upgrade.nodes[0].prepared = true;
    UpgradeDoc { check: None, upgrade: Some(upgrade.started("u", "root on n1", "")) }
}

fn change(state: &str, stage: &serde_json::Value, batch: &serde_json::Value) -> String {
    let change = json!({
        "id": "a", "by": "root on n1", "since": "", "state": {"is": state, "by": ""}, "stages": [stage], "done": 0, "at": "",
        "fingerprint": "c", "throttle": 1, "workers": ["n1"], "beat": 0, "moving": {"batch": batch}, "rests": false,
        "parts": {"done": [], "ready": [], "repeated": 0},
    });
    json!({"v": 1, "change": change}).to_string()
}

/// Each gives this node a task if it has a signature.
fn orders() -> Vec<(&'static str, String)> {
    let question = |sets_up| {
        let check = ReleaseCheck { id: "q".to_owned(), kafka: "4.9.9".to_owned(), sets_up, ..ReleaseCheck::default() };
        UpgradeDoc { check: Some(check), upgrade: None }.render()
    };
    let begun =
        roll("r", RollVerb::Reboot).record(&me().node, "r", &StepResult::Began, "b", "0", "").expect("its turn");
    let removal = json!({"is": "remove", "node": "n1", "broker": 1, "controller": 1});
    vec![
        (ROLL, roll("r", RollVerb::Reboot).render()),
        (ROLL, roll("r", RollVerb::Restart).render()),
        (ROLL, begun.abort("root").expect("it runs").render()),
        (UPGRADE, upgrade().render()),
        (UPGRADE, question(true)),
        (UPGRADE, question(false)),
        (APPLY, change("running", &removal, &json!([]))),
        (APPLY, change("aborted", &removal, &json!([{"of": ["t", 0], "from": [1], "to": [2]}]))),
        (APPLY, json!({"v": 1, "survey": {"id": "s", "sets_up": "c", "reports": []}}).to_string()),
        (CLUSTER_STOP, json!({"v": 1, "by": "root on n1"}).to_string()),
        (CLUSTER_STOP, json!({"v": 1, "by": "kafka-node of n2", "because": ALL_POWER_OFF}).to_string()),
    ]
}

/// The eighth version of a document.
fn stored(text: impl Into<Vec<u8>>) -> Document {
    let place = Place { origin: "cluster".to_owned(), version: 8 };
    Document { text: text.into(), number: Some(8), place, ..Document::default() }
}

fn signed(writer: &Warrant, path: &str, text: &str) -> Document {
    let before = Document { place: Place { version: 7, ..stored("").place }, ..Document::default() };
    stored(writer.sign(path, &before, text))
}

/// What the node makes of these documents, and its replay guard afterwards.
fn read(reader: &Warrant, documents: &[(&str, Document)]) -> (SharedState, ReplayGuard) {
    let [roll, upgrade, apply, cluster_stop] = [ROLL, UPGRADE, APPLY, CLUSTER_STOP]
        .map(|path| documents.iter().find(|it| it.0 == path).map(|it| it.1.clone()).unwrap_or_default());
    let documents = FollowedDocuments { roll, upgrade, apply, cluster_stop, ..Default::default() }.examined(reader);
    let replay_guard = documents.noted_in(reader.replay_guard.clone());
    (shared_state::<UpgradeDoc, ApplyDoc>(&me(), documents, &replay_guard), replay_guard)
}

fn has_task(state: &SharedState) -> bool {
    state.roll != RollTask::Rest
        || state.upgrade.as_ref().is_some_and(|it| it.task.is_some())
        || state.change.as_ref().is_some_and(|it| it.task.is_some())
        || state.cluster_stop.as_ref().is_some_and(|it| it.binds != Binds::Nobody)
}

#[derive(Clone, Debug)]
enum Forgery {
    Unsigned,
    OtherKey,
    ForOtherPath,
    ChangedByte(Index, u8),
    Cut(Index),
    OwnTags(Vec<u8>),
    SignatureOfAnother(Index),
    WrittenAgain(u64),
    FromOtherCluster,
    /// The later version was erased.
    Restored,
}

fn forgery() -> impl Strategy<Value = Forgery> {
    prop_oneof![
        Just(Forgery::Unsigned),
        Just(Forgery::OtherKey),
        Just(Forgery::ForOtherPath),
        (any::<Index>(), 1..=u8::MAX).prop_map(|(at, bits)| Forgery::ChangedByte(at, bits)),
        any::<Index>().prop_map(Forgery::Cut),
        proptest::collection::vec(any::<u8>(), 0..70).prop_map(Forgery::OwnTags),
        any::<Index>().prop_map(Forgery::SignatureOfAnother),
        (9..u64::MAX).prop_map(Forgery::WrittenAgain),
        Just(Forgery::FromOtherCluster),
        Just(Forgery::Restored),
    ]
}

proptest! {
    #[test]
    fn a_document_gives_a_task_with_its_signature_and_none_after_any_forgery(order: Index, forgery in forgery()) {
        let (mut node, (path, text)) = (warrant(&["key"]), order.get(&orders()).clone());
        let mut document = signed(&node, path, &text);
        prop_assert!(has_task(&read(&node, &[(path, document.clone())]).0), "{}", text);

        let signature = Signature::detach(&document.text).expect("a signature").1;
        match forgery {
            Forgery::Unsigned => document = stored(text),
            Forgery::OtherKey => document = signed(&warrant(&["other"]), path, &text),
            Forgery::ForOtherPath => document = signed(&node, LOCK, &text),
            Forgery::ChangedByte(at, bits) => *at.get_mut(&mut document.text) ^= bits,
            Forgery::Cut(at) => document.text.truncate(at.index(document.text.len())),
            Forgery::OwnTags(tags) => document = stored(Signature { tags, ..signature }.attach_to(&text)),
            Forgery::SignatureOfAnother(other) => {
                let other = signed(&node, path, &other.get(&orders()).1.replace("\"v\"", " \"v\""));
                document = stored(Signature::detach(&other.text).expect("a signature").1.attach_to(&text));
            }
            Forgery::WrittenAgain(version) => document.place.version = version,
            Forgery::FromOtherCluster => document.place.origin = "other".to_owned(),
            Forgery::Restored => {
                let current = node.examine(path, document.clone());
                let text = node.sign(path, &current, &text).into_bytes();
                node.replay_guard = read(&node, &[(path, Document { text, place: current.place.next(), ..current })]).1;
            }
        }
        let state = read(&node, &[(path, document)]).0;
        prop_assert!(!has_task(&state), "{:?}", state);
    }
}

#[test]
fn one_key_in_common_is_enough_and_a_node_without_any_follows_nothing() {
    let (path, text) = &orders()[0];
    let follows = |writer, reader| has_task(&read(&warrant(reader), &[(path, signed(&warrant(writer), path, text))]).0);
    assert!(follows(&["old", "new"], &["new"]) && follows(&["old"], &["old", "new"]));
    assert!(!follows(&["old"], &["new"]) && !follows(&["old"], &[]) && !follows(&[], &[]));
}

#[test]
fn a_withdrawn_order_to_stop_cannot_return_to_its_place() {
    let mut node = warrant(&["key"]);
    let order = [(CLUSTER_STOP, signed(&node, CLUSTER_STOP, r#"{"v":1}"#))];
    node.replay_guard = read(&node, &order).1;
    assert!(has_task(&read(&node, &order).0), "it counts as long as it stays");
    node.replay_guard = read(&node, &[]).1;
    let state = read(&node, &order).0;
    assert!(!has_task(&state) && state.unsigned[0].contains("has seen a later one"), "{state:?}");
}

#[test]
fn a_true_upgrade_neither_completes_nor_repeats_a_stage_by_a_forged_or_erased_roll() {
    let mut node = warrant(&["key"]);
    let work = (UPGRADE, signed(&node, UPGRADE, &upgrade().render()));
    let task = |node: &Warrant, roll| Some(read(node, &[work.clone(), (ROLL, roll)]).0.upgrade?.task?.work);
    let done = |id| RollDoc { state: RollState::Done, ..roll(id, RollVerb::Restart) }.render();
    let own = upgrade().next_roll().expect("it runs");

    assert_eq!(task(&node, stored(done("from before the key"))), Some(WorkKind::Begin));
    assert_eq!(task(&node, signed(&node, ROLL, &done(&own))), Some(WorkKind::Complete));
    assert_eq!(task(&node, stored(done(&own))), None);

    let aborted = roll(&own, RollVerb::Restart).abort("ada").expect("it runs").render();
    node.replay_guard = read(&node, &[(ROLL, signed(&node, ROLL, &aborted))]).1;
    assert_eq!([task(&node, Document::default()), task(&node, stored(done("other")))], [None, None]);
}

#[test]
fn finished_work_without_a_signature_raises_no_alarm_and_stays_readable_for_commands() {
    let mut finished = upgrade();
    finished.upgrade.iter_mut().for_each(|it| it.state = RollState::Done);
    let document = stored(finished.render());
    let state = read(&warrant(&["key"]), &[(UPGRADE, document.clone())]).0;
    assert_eq!((state.unsigned, state.damaged), (vec![], vec![]));
    assert_eq!(Trust::SignedOrFinished.work(&document), Ok(finished));
    assert_eq!(Trust::Signed.work(&document), Ok(UpgradeDoc::default()));
}

#[test]
fn an_aborted_change_without_a_signature_leaves_no_broker_to_fill_and_no_throttle() {
    let fill = json!({"is": "move", "goal": {"fill": [2], "drain": [], "directories": []}});
    let doc: ApplyDoc = Trust::SignedOrFinished.work(&stored(change("aborted", &fill, &json!([])))).expect("finished");
    let text = doc.render();
    assert!(text.contains(r#""fill":[]"#) && text.contains("aborted") && !text.contains(r#""throttle":1,"#), "{text}");
}
