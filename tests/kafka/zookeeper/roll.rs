//! The roll document: a node writes only if the version is unchanged, so two nodes never start their steps at the same
//! time.

use kafka_node::cluster::documents::identity::NodeIdentity;
use kafka_node::cluster::documents::roll::{RollDoc, RollState, StepState};
use kafka_node::cluster::store::{Store, StoreError};
use kafka_node::model::{MarkOutcome, NodeName, RollVerb, StepNote, StepResult};

use super::ensemble::{LIMIT, Room, store};
use super::lock::identity;
use super::proxy::{Proxy, SET_DATA};

const ROLL: &str = "/kafka-node/roll";

fn plan(id: &str) -> RollDoc {
    let order = [1, 2, 3].map(|n| NodeName::new(format!("kafkanode{n}"))).to_vec();
    RollDoc::plan(id, RollVerb::Restart, "ops", "new heap", "2026-01-01T00:00:00Z", order)
}

async fn mark(session: &Store, n: u32, mark: StepResult) -> MarkOutcome {
    session.mark_roll(&identity(n), "r1", &mark, &StepNote::default(), LIMIT).await
}

async fn roll(session: &Store) -> RollDoc {
    session.read_roll(LIMIT).await.expect("an answer").expect("a roll")
}

fn under_way(roll: &RollDoc) -> usize {
    roll.steps.iter().filter(|step| matches!(step.state, StepState::Began { .. })).count()
}

#[tokio::test]
async fn nodes_that_mark_at_once_never_both_begin_and_each_is_touched_once() {
    let room = Room::new("roll-at-once").await;
    let sessions = [room.store(), room.store(), room.store()];
    assert_eq!(sessions[0].read_roll(LIMIT).await, Ok(None));
    assert!(matches!(mark(&sessions[0], 1, StepResult::Began).await, MarkOutcome::Refused(_)), "there is no roll");
    sessions[0].begin_roll(plan("r1"), LIMIT).await.expect("a roll");
    let mut order = Vec::new();
    for _ in 0..3 {
        let outcomes: [MarkOutcome; 3] = tokio::join!(
            mark(&sessions[0], 1, StepResult::Began),
            mark(&sessions[1], 2, StepResult::Began),
            mark(&sessions[2], 3, StepResult::Began)
        )
        .into();
        let began: Vec<usize> = (0..3).filter(|n| outcomes[*n] == MarkOutcome::Marked).collect();
        let [one] = began[..] else { panic!("{outcomes:?}") };
        assert_eq!(under_way(&roll(&sessions[0]).await), 1);
        assert_eq!(mark(&sessions[one], one as u32 + 1, StepResult::Began).await, MarkOutcome::Marked, "again");
        assert_eq!(mark(&sessions[one], one as u32 + 1, StepResult::Done).await, MarkOutcome::Marked);
        order.push(one);
    }
    assert_eq!(order, [0, 1, 2]);
    assert_eq!(roll(&sessions[0]).await.state, RollState::Done);
}

#[tokio::test]
async fn a_mark_on_a_roll_that_was_paused_meanwhile_is_not_made() {
    let room = Room::new("roll-paused").await;
    let proxy = Proxy::new(room.server).await;
    let slow = store(format!("{}{}", proxy.address, room.chroot));
    let quick = room.store();
    quick.begin_roll(plan("r1"), LIMIT).await.expect("a roll");
    let mut held = proxy.hold(SET_DATA);
    let meanwhile = async {
        held.arrived().await;
        quick.change_roll(LIMIT, |roll| roll.pause("ops")).await.expect("paused");
        held.pass();
    };
    let (outcome, ()) = tokio::join!(mark(&slow, 1, StepResult::Began), meanwhile);
    assert!(matches!(&outcome, MarkOutcome::Refused(words) if words.contains("paused")), "{outcome:?}");
    assert_eq!(under_way(&roll(&quick).await), 0);
    quick.change_roll(LIMIT, |roll| roll.resume()).await.expect("resumed");
    assert_eq!(mark(&slow, 1, StepResult::Began).await, MarkOutcome::Marked);
}

#[tokio::test]
async fn one_roll_at_a_time_and_one_that_failed_stops() {
    let room = Room::new("roll-one").await;
    let session = room.store();
    let refused = session.change_roll(LIMIT, |roll| roll.pause("ops")).await;
    assert_eq!(refused, Err(StoreError::Refused("there is no rolling restart".to_owned())));
    session.begin_roll(plan("r1"), LIMIT).await.expect("a roll");
    assert_eq!(session.begin_roll(plan("r1"), LIMIT).await, Ok(()), "the answer to the first was lost");
    let refused = session.begin_roll(plan("r2"), LIMIT).await;
    assert!(refused.is_err_and(|error| error.to_string().contains("in progress") && error.to_string().contains("ops")));
    assert_eq!(mark(&session, 1, StepResult::Began).await, MarkOutcome::Marked);
    assert_eq!(mark(&session, 1, StepResult::Failed("no quorum".into())).await, MarkOutcome::Marked);
    let stopped =
        RollState::Stopped { node: "kafkanode1".into(), reason: "no quorum".into(), code: Some("step-failed".into()) };
    assert_eq!(roll(&session).await.state, stopped);
    assert!(matches!(mark(&session, 2, StepResult::Began).await, MarkOutcome::Refused(_)));
    session.change_roll(LIMIT, |roll| roll.abort("ops")).await.expect("aborted");
    session.begin_roll(plan("r2"), LIMIT).await.expect("another");
    let outcome = mark(&session, 1, StepResult::Began).await;
    assert!(
        matches!(&outcome, MarkOutcome::Refused(words) if words.contains("another rolling restart")),
        "{outcome:?}"
    );
    room.hand.set_data(ROLL, b"invalid", None).await.expect("a meddler");
    assert!(session.begin_roll(plan("r3"), LIMIT).await.is_err());
    assert!(matches!(mark(&session, 1, StepResult::Began).await, MarkOutcome::Unread(_)));
    assert_eq!(room.hand.get_data(ROLL).await.expect("the roll").0, b"invalid");
}

#[tokio::test]
async fn a_step_that_another_life_began_and_did_not_do_is_begun_again_and_counted() {
    let room = Room::new("roll-lives").await;
    let session = room.store();
    session.begin_roll(plan("r1"), LIMIT).await.expect("a roll");
    assert_eq!(mark(&session, 1, StepResult::Began).await, MarkOutcome::Marked);
    let next = NodeIdentity { life: "life-2".to_owned(), ..identity(1) };
    assert_eq!(
        session.mark_roll(&next, "r1", &StepResult::Began, &StepNote::default(), LIMIT).await,
        MarkOutcome::Marked
    );
    let step = roll(&session).await.steps.remove(0);
    assert!(matches!(&step.state, StepState::Began { life, tries: 2, .. } if life == "life-2"), "{step:?}");
    assert_eq!(
        session.mark_roll(&next, "r1", &StepResult::Done, &StepNote::default(), LIMIT).await,
        MarkOutcome::Marked
    );
}
