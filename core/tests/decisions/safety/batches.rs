//! The batches of `--together`: their plan, their place in the document, and the safety check of a member.

use kafka_node_core::cluster::documents::json;
use kafka_node_core::cluster::documents::lock::{Holder, LockDoc};
use kafka_node_core::cluster::documents::presence::PresenceSeen;
use kafka_node_core::cluster::documents::roll::{RollDoc, RollState, StepState};
use kafka_node_core::cluster::safety::batches::{Batches, Together, deciding, judge, plan};
use kafka_node_core::cluster::safety::roll_order::order;
use kafka_node_core::cluster::safety::verdict::{ClusterSnapshot, MemberState, SafetyPolicy, TopicSeen};
use kafka_node_core::config::read;
use kafka_node_core::model::{
    Batch, BrokerId, Caution, Denial, PartitionSeen, QuorumRole, Role, RollTask, RollVerb, StepNote, StepResult,
    WorkCommand,
};
use kafka_node_core::report::progress::WorkProgress;

use super::written::{healthy, name};

/// Any two brokers of different racks share a partition.
const BY_RACKS: [&[i32]; 4] = [&[1, 2, 3], &[5, 6, 1], &[6, 4, 2], &[4, 3, 5]];

fn topic(name: &str, replicas: &[&[i32]]) -> TopicSeen {
    let partition = |(ids, index): (&&[i32], i32)| {
        let replicas = Vec::from_iter(ids.iter().copied().map(BrokerId));
        PartitionSeen { index, leader: Some(replicas[0]), in_sync: replicas.clone(), replicas, reassigning: false }
    };
    TopicSeen { name: name.to_owned(), min_insync: 2, partitions: replicas.iter().zip(0..).map(partition).collect() }
}

/// Six brokers. The last of the `voters` leads the quorum.
fn view(voters: &[usize], topics: &[TopicSeen]) -> ClusterSnapshot {
    let mut view = ClusterSnapshot { controller: None, topics: topics.to_vec(), ..healthy(6).view };
    view.members.retain(|member| voters.iter().any(|number| name(*number) == member.node));
    for member in &mut view.members {
        let is_last = voters.last().is_some_and(|number| name(*number) == member.node);
        let role = if is_last { QuorumRole::Leader } else { QuorumRole::Follower };
        member.state = MemberState::Serving { role, zxid: None };
    }
    view
}

/// `racks` has a letter for each node, or none.
fn planned(view: &ClusterSnapshot, racks: &str, most: usize) -> Batches {
    planned_with("cluster.id = 'MkU3OEVBNTcwNTJENDM2Qg'\n", view, racks, most)
}

fn planned_with(settings: &str, view: &ClusterSnapshot, racks: &str, most: usize) -> Batches {
    let node = |id: usize| {
        let rack = racks.chars().nth(id - 1).map(|rack| format!("properties.'broker.rack' = '{rack}'\n"));
        let roles = if id > 3 { "roles = ['kafka']\n" } else { "" };
        format!("[[node]]\nname = 'n{id}'\nid = {id}\n{roles}{}", rack.unwrap_or_default())
    };
    let text = format!("{settings}{}", String::from_iter((1..=6).map(node)));
    let config = read(&[("a".to_owned(), text)], Some("n1"), &[]).expect("valid");
    let nodes = Vec::from_iter(order(view, &Vec::from_iter((1..=6).map(name))).into_iter().map(|(node, _)| node));
    plan(&config, view, &nodes, &Together { most, brokers: nodes.clone() })
}

#[test]
fn three_racks_take_four_turns_with_or_without_their_names() {
    let view = view(&[1, 2, 3], &[topic("t", &BY_RACKS)]);
    for (racks, most) in [("abcabc", 2), ("", 2), ("aabbcc", 2), ("abcabc", usize::MAX)] {
        assert_eq!(planned(&view, racks, most).text(), "n1; n2 + n5; n4; n6 + n3", "{racks}");
    }
    assert_eq!(planned(&view, "abcabc", 3).notes, [""; 0]);
    assert_eq!(planned(&view, "abcabc", 1).text(), "n1; n2; n4; n5; n6; n3");
}

#[test]
fn racks_are_preferred_where_other_brokers_would_fit_too() {
    let view = view(&[3], &[]);
    assert_eq!(planned(&view, "abcabb", 3).text(), "n1; n2 + n5 + n6; n4; n3");
}

#[test]
fn a_broker_that_fits_into_no_batch_is_the_first() {
    let view = view(&[1, 2, 3], &[topic("t", &BY_RACKS), topic("__kafka_node", &[&[1, 2, 5]])]);
    assert_eq!(planned(&view, "abcabc", 2).text(), "n2; n1 + n4; n5; n6 + n3");
}

#[test]
fn an_unhealthy_broker_stays_the_first() {
    let mut view = view(&[1, 2, 3], &[topic("t", &BY_RACKS)]);
    view.brokers[4].registered = false;
    assert_eq!(planned(&view, "abcabc", 2).text(), "n5; n1 + n4; n2; n6 + n3");
}

#[test]
fn with_zookeeper_the_controller_and_the_leader_go_alone_and_the_plan_warns_of_new_topics() {
    let view = ClusterSnapshot { controller: Some(BrokerId(2)), ..view(&[1, 2, 3], &[topic("t", &BY_RACKS)]) };
    let found = planned_with("", &view, "abcabc", 2);
    assert_eq!(found.text(), "n5; n1 + n4; n6; n3; n2");
    assert!(found.notes.len() == 1 && found.notes[0].starts_with("create no topics"), "{:?}", found.notes);
}

#[test]
fn what_prevents_a_batch_is_named() {
    let careless = view(&[1, 2, 3], &[topic("t", &BY_RACKS), topic("old", &[&[2, 5], &[3, 6]])]);
    let Batches { batches, notes } = planned(&careless, "abcabc", 2);
    assert_eq!(batches.len(), 5);
    assert!(notes.len() == 1 && notes[0].ends_with("these topics prevent it: old (on n6 and n3)"), "{notes:?}");

    let Batches { batches, notes } = planned(&view(&[2, 3, 6], &[topic("t", &BY_RACKS)]), "abcabc", 2);
    assert_eq!((batches.len(), notes.len()), (4, 0), "the first one is one of the two voters");
    let Batches { batches, notes } = planned(&view(&[3], &[topic("t", &BY_RACKS)]), "abcabc", 2);
    assert_eq!((batches.last(), notes.len()), (Some(&vec![name(3)]), 0), "the only voter goes alone");
    let Batches { batches, notes } = planned(&view(&[2, 5], &[topic("t", &BY_RACKS)]), "abcabc", 2);
    assert_eq!(batches[0], [name(2)], "{notes:?}");
    let Batches { notes, .. } = planned(&view(&[2, 3], &[topic("t", &BY_RACKS)]), "abcabc", 2);
    assert!(notes.len() == 1 && notes[0].starts_with("the quorum must keep its majority"), "{notes:?}");

    let unread = ClusterSnapshot { unread: vec!["no response".to_owned()], ..view(&[1, 2, 3], &[]) };
    let Batches { batches, notes } = planned(&unread, "abcabc", 2);
    assert!(batches.len() == 6 && notes[0].starts_with("--together has no effect"), "{notes:?}");
}

fn restart_of_broker() -> StepNote {
    StepNote { roles: vec![Role::Kafka], is_unchanged: true, ..StepNote::default() }
}

/// A roll in which `n2` and `n5` have the turn. `n1` is done, and has had this note.
fn turn_of_pair(first: &StepNote) -> RollDoc {
    let batches = [vec![name(1)], vec![name(2), name(5)]];
    let roll = RollDoc::plan("r", RollVerb::Restart, "root", "", "", batches.concat()).in_batches(&batches);
    record(&begin(&roll, 1, first), &[(1, StepResult::Done)])
}

fn begin(roll: &RollDoc, number: usize, note: &StepNote) -> RollDoc {
    record(roll, &[(number, StepResult::Began)]).with_note(&name(number), note)
}

fn policy() -> SafetyPolicy {
    SafetyPolicy { node: name(2), broker: Some(BrokerId(2)), is_step: true, ..healthy(6).policy }
}

fn pair() -> Batch {
    Batch { id: "r/2".to_owned(), nodes: vec![name(2), name(5)], earlier: None, note: restart_of_broker() }
}

fn held_by(holders: &[usize]) -> LockDoc {
    let holder = |number: &usize| Holder { node: name(*number).to_string(), batch: pair().id, ..Holder::default() };
    LockDoc { slots: 1, holders: holders.iter().map(holder).collect() }
}

/// The codes of the denials for `n2`.
fn denials_in(view: &ClusterSnapshot, batch: &Batch, holders: &[usize], roll: &RollDoc) -> Vec<&'static str> {
    judge(view, &policy(), batch, &held_by(holders), Some(roll)).denials.iter().map(Denial::code).collect()
}

/// The same in a batch with `n5`, which has begun if it holds the lock.
fn denials(view: &ClusterSnapshot, holders: &[usize], earlier: Option<usize>) -> Vec<&'static str> {
    let turn = turn_of_pair(&restart_of_broker());
    let roll = if holders.contains(&5) { begin(&turn, 5, &restart_of_broker()) } else { turn };
    denials_in(view, &Batch { earlier: earlier.map(name), ..pair() }, holders, &roll)
}

fn without(number: usize, mut view: ClusterSnapshot) -> ClusterSnapshot {
    let broker = view.brokers[number - 1].broker;
    view.brokers[number - 1].registered = false;
    view.nodes[number - 1].presence = None;
    view.members.iter_mut().filter(|it| it.node == name(number)).for_each(|it| it.state = MemberState::Silent);
    view.topics.iter_mut().flat_map(|it| &mut it.partitions).for_each(|it| it.in_sync.retain(|it| *it != broker));
    view
}

#[test]
fn a_member_excuses_only_the_members_that_have_begun() {
    let healthy = view(&[1, 2, 3], &[topic("t", &BY_RACKS)]);
    assert_eq!(denials(&healthy, &[], Some(5)), [""; 0]);
    assert_eq!(denials(&without(5, healthy.clone()), &[5], None), [""; 0]);
    assert_eq!(
        denials(&without(5, healthy.clone()), &[], None),
        ["brokers-missing", "under-replicated", "nodes-absent"]
    );
    assert!(denials(&without(4, healthy), &[5, 4], None).contains(&"under-min-isr"));
}

#[test]
fn after_a_fault_of_a_member_only_an_unhealthy_one_begins() {
    let healthy = view(&[1, 2, 3], &[topic("t", &BY_RACKS)]);
    let down = without(5, healthy.clone());
    let turn = turn_of_pair(&restart_of_broker());
    assert_eq!(denials_in(&healthy, &pair(), &[2, 5], &turn), [""; 0], "both check at the same moment");

    let begun = begin(&turn, 5, &restart_of_broker());
    let was_unhealthy = begin(&turn, 5, &StepNote { is_unhealthy: true, ..restart_of_broker() });
    let resumed = record(&begun, &[(5, StepResult::Failed("down".to_owned()))]).resume().expect("resumed");
    for roll in [&turn, &was_unhealthy, &resumed] {
        assert!(denials_in(&down, &pair(), &[5], roll).contains(&"brokers-missing"), "{roll:?}");
        assert_eq!(denials_in(&without(2, down.clone()), &pair(), &[2, 5], roll), [""; 0], "{roll:?}");
    }

    let mut crashing = down.clone();
    let presence = healthy.nodes[4].presence.clone().expect("a presence");
    crashing.nodes[4].presence = Some(PresenceSeen { healthy: false, is_relapsing: true, ..presence });
    assert!(denials_in(&crashing, &pair(), &[5], &begun).contains(&"node-unwell"));
    assert!(!judge(&down, &policy(), &pair(), &held_by(&[5]), None).allows());
}

#[test]
fn a_member_goes_alone_with_a_change_that_no_node_has_tried() {
    let healthy = view(&[1, 2, 3], &[topic("t", &BY_RACKS)]);
    let of_broker = StepNote { is_unchanged: false, ..restart_of_broker() };
    let of_both = StepNote { roles: vec![Role::Controller, Role::Kafka], ..of_broker.clone() };
    let with = |note: &StepNote| Batch { note: note.clone(), ..pair() };
    let unchanged = turn_of_pair(&restart_of_broker());
    assert_eq!(denials_in(&healthy, &with(&of_broker), &[2], &unchanged), [""; 0]);
    assert_eq!(denials_in(&healthy, &with(&of_broker), &[2, 5], &unchanged), ["batch-split"]);
    let tried = turn_of_pair(&of_broker);
    assert_eq!(denials_in(&healthy, &with(&of_broker), &[2, 5], &tried), [""; 0]);
    assert_eq!(denials_in(&healthy, &with(&of_both), &[2, 5], &tried), ["batch-split"]);
    let other_tries = begin(&tried, 5, &of_both);
    assert!(denials_in(&without(5, healthy), &with(&of_broker), &[5], &other_tries).contains(&"brokers-missing"));
}

#[test]
fn the_failed_members_of_a_batch_do_not_block_each_other_in_the_next_roll() {
    let other_down = without(5, view(&[1, 2, 3], &[topic("t", &BY_RACKS)]));
    let both_down = without(2, other_down.clone());
    let lock = held_by(&[2, 5]);
    let batch = deciding(&both_down, &policy(), None, &lock).expect("the earlier batch");
    assert!(judge(&both_down, &policy(), &batch, &lock, None).allows());
    assert_eq!(lock.admits(None, "n2", &batch.id), Ok(()));
    assert!(!judge(&without(4, both_down.clone()), &policy(), &batch, &lock, None).allows());
    assert_eq!(deciding(&other_down, &policy(), None, &lock), None, "a healthy node waits");
    assert_eq!(deciding(&both_down, &SafetyPolicy { is_step: false, ..policy() }, None, &lock), None);

    let for_reboot = Holder { node: "n2".to_owned(), ..Holder::default() };
    let for_step = Holder { roll: "next".to_owned(), ..for_reboot.clone() };
    assert_eq!(lock.take(&for_step), Ok(None));
    assert!(lock.take(&for_reboot).is_err() && lock.take(&Holder { node: "n1".to_owned(), ..for_step }).is_err());
}

#[test]
fn a_batch_with_an_unhealthy_member_comes_before_the_healthy_ones() {
    let view = without(6, without(5, view(&[1, 2, 3], &[topic("t", &BY_RACKS)])));
    assert_eq!(planned(&view, "abcabc", 2).text(), "n5; n6 + n3; n1 + n4; n2");
}

#[test]
fn a_member_counts_the_votes_of_its_whole_batch_as_gone() {
    let five = view(&[1, 2, 4, 5, 3], &[]);
    assert_eq!(denials(&five, &[5], None), [""; 0]);
    assert!(denials(&without(4, five), &[], None).contains(&"no-majority"));
    assert_eq!(denials(&view(&[2, 5, 3], &[]), &[5], None), ["batch-split"]);
}

#[test]
fn members_that_share_a_new_partition_go_one_at_a_time() {
    let mut shared = view(&[1, 2, 3], &[topic("late", &[&[2, 5, 1]])]);
    assert_eq!(denials(&shared, &[2], None), [""; 0]);
    assert_eq!(denials(&shared, &[2, 5], None), ["batch-split"]);
    assert_eq!(denials(&shared, &[], Some(5)), ["batch-split"]);
    shared.brokers[1].registered = false;
    assert_eq!(denials(&shared, &[], Some(5)), [""; 0], "an unhealthy member goes first");
}

fn roll() -> RollDoc {
    let batches = [vec![name(1)], vec![name(2), name(3)], vec![name(4)]];
    RollDoc::plan("r", RollVerb::Restart, "root", "", "", batches.concat()).in_batches(&batches)
}

fn record(roll: &RollDoc, results: &[(usize, StepResult)]) -> RollDoc {
    results.iter().fold(roll.clone(), |roll, (number, result)| {
        let roll = roll.record(&name(*number), "r", result, "boot", "life", "").expect("its turn");
        RollDoc::parse(roll.render().as_bytes()).expect("a roll")
    })
}

fn may_begin(roll: &RollDoc) -> Vec<usize> {
    (1..=4).filter(|number| matches!(roll.task_of(&name(*number), "boot", "life"), RollTask::Begin { .. })).collect()
}

#[test]
fn the_turn_of_a_batch_comes_and_ends_for_all_its_members() {
    use StepResult::{Began, Done, Failed};
    assert_eq!(may_begin(&roll()), [1]);
    let second = record(&roll(), &[(1, Began), (1, Done)]);
    assert_eq!(may_begin(&second), [2, 3]);
    assert_eq!(second.lines("")[4], "n3 (together with n2): next, not started yet");
    assert_eq!(may_begin(&record(&second, &[(3, Began), (3, Done)])), [2]);
    assert_eq!(may_begin(&record(&second, &[(3, Began), (2, Began), (2, Done), (3, Done)])), [4]);
    assert_eq!(may_begin(&record(&second, &[(3, Began), (3, Failed("down".to_owned()))])), [0; 0]);
    let pausing = RollDoc { pause_after_first: Some(WorkCommand::Roll), ..roll() };
    let paused = record(&pausing, &[(1, Began), (1, Done)]);
    assert_eq!((may_begin(&paused), may_begin(&paused.resume().expect("resumed"))), (vec![], vec![2, 3]));
}

#[test]
fn each_member_is_watched_in_full_for_a_change_that_no_earlier_batch_had() {
    let note = StepNote { roles: vec![Role::Kafka], ..StepNote::default() };
    let begun = record(&roll(), &[(1, StepResult::Began), (1, StepResult::Done), (2, StepResult::Began)]);
    let begun = record(&begun, &[(3, StepResult::Began)]).with_note(&name(2), &note).with_note(&name(3), &note);
    assert!(matches!(begun.task_of(&name(3), "boot", "next"), RollTask::Finish { caution: Caution::Full, .. }));
}

#[test]
fn the_last_release_refuses_a_roll_with_batches_until_that_is_over() {
    let version =
        |roll: &RollDoc| serde_json::from_str::<serde_json::Value>(&roll.render()).expect("JSON")["v"].clone();
    assert_eq!(version(&roll()), 3);
    assert!(json::parse::<RollDoc>(roll().abort("root").expect("aborted").render().as_bytes(), "it").is_ok());
}

#[test]
fn a_roll_ends_with_its_latest_step() {
    let time = |second: u32| format!("2026-01-01T00:00:{second:02}Z");
    let mut roll = RollDoc { state: RollState::Done, since: time(0), ..roll() };
    for (step, second) in roll.steps.iter_mut().zip([10, 20, 50, 40]) {
        step.state = StepState::Done { at: time(second), began: String::new() };
    }
    assert_eq!(WorkProgress::of_roll(&roll, None, &time(59)).seconds, Some(50));
}
