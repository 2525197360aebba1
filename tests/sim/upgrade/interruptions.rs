//! Each command has each mishap at each of its requests. The operator then runs it again, or does not. In the last tests
//! a colleague acts while the command waits for an answer.

use std::collections::BTreeSet;
use std::time::Duration;

use kafka_node_core::cluster::documents::roll::{RollDoc, RollState, StepState};
use kafka_node_core::cluster::store::readers::Readers;
use kafka_node_core::model::ObjectionCode::{
    NothingInProgress, OrderImpossible, OtherCommand, TopicReaders, UpgradeInProgress,
};
use kafka_node_core::model::StepResult;
use kafka_node_core::upgrade::stages::document::Upgrade;
use kafka_node_core::upgrade::work::command::Options;

use super::operator::{Answer, Ended, Typed, Verb, has_code};
use super::schedule::Schedule;
use super::session::{Interruption, Mishap};
use super::{AT, BRIDGE, FIRST_RELEASE, KAFKA_4, World};

fn to(kafka: &str) -> Options {
    Options { to: Some(kafka.to_owned()), ..Options::default() }
}

fn with_pause(options: Options) -> Options {
    Options { pause_after_first: true, ..options }
}

fn yes(verb: Verb) -> Typed {
    Typed { verb, answer: Answer::YesOption }
}

fn back(answer: Answer) -> Typed {
    Typed { verb: Verb::Begin(Options::default()), answer }
}

fn idle() -> World {
    World::with_nodes(3, 0)
}

/// A cluster whose upgrade with these `options` has got to a certain point.
fn during(options: Options, is_reached: fn(&Upgrade, Option<&RollDoc>) -> bool) -> World {
    let mut schedule = Schedule::new(idle());
    schedule.type_in(0, yes(Verb::Begin(options)), None);
    schedule.reach(is_reached);
    schedule.world.borrow().clone()
}

fn restarts_first_node(upgrade: &Upgrade, roll: Option<&RollDoc>) -> bool {
    upgrade.own_roll(roll).is_some_and(|roll| matches!(roll.steps[0].state, StepState::Began { .. }))
}

fn has_restarted_two_nodes(upgrade: &Upgrade, roll: Option<&RollDoc>) -> bool {
    upgrade.own_roll(roll).is_some_and(|roll| roll.done() >= 1 && roll.steps[1].state != StepState::Waiting)
}

fn is_at_planned_pause(upgrade: &Upgrade, roll: Option<&RollDoc>) -> bool {
    upgrade.own_roll(roll).and_then(RollDoc::awaited).is_some()
}

fn runs(world: &World, kafka: &str) -> bool {
    world.nodes.iter().all(|node| node.runs.kafka == kafka)
}

fn is_aborted(world: &World) -> bool {
    world.doc.upgrade.as_ref().is_some_and(|upgrade| matches!(upgrade.state, RollState::Aborted { .. }))
}

impl Schedule {
    #[track_caller]
    fn expect(&self, result: Result<(), String>) {
        if let Err(broken) = result {
            panic!("{broken}\n{}", self.world.borrow().end_of_story());
        }
    }

    #[track_caller]
    fn reach(&mut self, is_reached: fn(&Upgrade, Option<&RollDoc>) -> bool) {
        let result = self.run_until(&|schedule| {
            let world = schedule.world.borrow();
            let is_reached = world.doc.upgrade.as_ref().is_some_and(|it| is_reached(it, world.roll.as_ref()));
            is_reached && schedule.command.is_none()
        });
        self.expect(result);
    }

    fn run_to_end(&mut self, typed: &Typed) -> Result<Ended, String> {
        self.type_in(0, typed.clone(), None);
        self.await_command()?;
        self.ended.clone().ok_or("a command died without a fault".to_owned())
    }

    /// Runs the command again at once. If the nodes have not cleared up yet, the operator tries a third time.
    fn repeat(&mut self, typed: &Typed) -> Result<(), String> {
        let mut ended = self.run_to_end(typed)?;
        self.settle()?;
        if ended.is_err() {
            ended = self.run_to_end(typed)?;
        }
        // These say that the first command has had its effect.
        let is_done_already = [UpgradeInProgress, NothingInProgress, OrderImpossible].map(|it| has_code(&ended, it));
        match ended {
            Err(error) if typed.answer != Answer::Declines && !is_done_already.contains(&true) => {
                Err(format!("the repeated command failed: {error}"))
            }
            Ok(_) | Err(_) => Ok(()),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Restarts {
    Quick,
    /// The node that restarts becomes ready only when the mishap has happened.
    UntilMishap,
}

struct Case {
    world: World,
    typed: Typed,
    restarts: Restarts,
    /// What holds after the end of the upgrade, if the operator has repeated the command.
    goal: fn(&World) -> bool,
}

impl Case {
    fn new(world: World, typed: Typed, goal: fn(&World) -> bool) -> Case {
        Case { world, typed, restarts: Restarts::Quick, goal }
    }

    /// Returns the events that were reached.
    fn interrupt_everywhere(&self) -> Vec<String> {
        let mut reached = Vec::new();
        for mishap in Mishap::ALL {
            for after in 0.. {
                let Some(interrupted) = self.interrupt(Interruption { mishap, after }) else {
                    assert!(after > 0, "the command has no request for {mishap:?}");
                    break;
                };
                let mut left = Schedule::new(interrupted.clone());
                let result = left.settle().and_then(|()| left.finish());
                left.expect(result);
                reached.extend(left.world.borrow().counts.keys().cloned());

                let mut repeated = Schedule::new(interrupted);
                let result = repeated.repeat(&self.typed).and_then(|()| repeated.finish());
                repeated.expect(result);
                let has_reached_goal = (self.goal)(&repeated.world.borrow());
                repeated.expect(has_reached_goal.then_some(()).ok_or("the repeated command missed its goal".into()));
            }
        }
        reached
    }

    /// The cluster after the command; `None` if it has ended before the mishap.
    fn interrupt(&self, interruption: Interruption) -> Option<World> {
        let mut schedule = Schedule::new(self.world.clone());
        let mishap = format!("{:?}", interruption.mishap);
        let has_happened = |schedule: &Schedule| schedule.world.borrow().counts.contains_key(&mishap);
        schedule.is_restart_slow = self.restarts == Restarts::UntilMishap;
        schedule.type_in(0, self.typed.clone(), Some(interruption));
        let result = schedule.run_until(&|schedule| schedule.command.is_none() || has_happened(schedule));
        schedule.is_restart_slow = false;
        let result = result.and_then(|()| schedule.await_command());
        schedule.expect(result);
        // The colleague has only one change.
        has_happened(&schedule).then(|| World { apply_races: 0, ..schedule.world.borrow().clone() })
    }
}

#[track_caller]
fn expect_reached(reached: &[String], events: &[&str]) {
    for event in events {
        assert!(reached.iter().any(|it| it == event), "no {event}");
    }
}

#[test]
fn an_upgrade_that_needs_a_download_begins_cleanly() {
    let mut world = idle();
    world.nodes[1].lacks.insert(BRIDGE.to_owned());
    let typed = Typed { verb: Verb::Begin(to(BRIDGE)), answer: Answer::Agrees };
    let reached = Case::new(world, typed, |world| runs(world, BRIDGE)).interrupt_everywhere();
    expect_reached(&reached, &["setup", "admission by a node"]);
}

#[test]
fn a_migration_begins_cleanly() {
    Case::new(idle(), yes(Verb::Begin(to(KAFKA_4))), |world| runs(world, KAFKA_4)).interrupt_everywhere();
}

#[test]
fn an_upgrade_yields_to_a_change_that_began_first() {
    let world = World { apply_races: 100, ..idle() };
    let reached = Case::new(world, yes(Verb::Begin(to(BRIDGE))), |world| runs(world, BRIDGE)).interrupt_everywhere();
    expect_reached(&reached, &["upgrade that its command withdraws", "admission by a node"]);
}

#[test]
fn the_way_back_replaces_a_running_upgrade() {
    let world = during(to(BRIDGE), has_restarted_two_nodes);
    Case::new(world, back(Answer::Agrees), |world| runs(world, FIRST_RELEASE)).interrupt_everywhere();
}

#[test]
fn the_way_back_replaces_a_migration() {
    let options = Options { soak: Some(Duration::ZERO), ..to(KAFKA_4) };
    let world = during(options, |upgrade, _| upgrade.awaits_leaving_zookeeper());
    Case::new(world, back(Answer::YesOption), |world| runs(world, FIRST_RELEASE)).interrupt_everywhere();
}

#[test]
fn a_declined_way_back_keeps_the_pause_after_the_first_node() {
    for restarts in [Restarts::Quick, Restarts::UntilMishap] {
        let world = during(with_pause(to(BRIDGE)), restarts_first_node);
        let case = Case { restarts, ..Case::new(world, back(Answer::Declines), |world| runs(world, BRIDGE)) };
        expect_reached(&case.interrupt_everywhere(), &["way back that does not begin"]);
    }
}

#[test]
fn a_resume_ends_a_planned_wait() {
    for world in [during(with_pause(to(BRIDGE)), is_at_planned_pause), during(to(BRIDGE), Upgrade::waits_for_operator)]
    {
        let typed = Typed { verb: Verb::Resume, answer: Answer::Agrees };
        Case::new(world, typed, |world| runs(world, BRIDGE)).interrupt_everywhere();
    }
}

#[test]
fn an_abort_reaches_the_rolling_restart() {
    Case::new(during(to(BRIDGE), restarts_first_node), yes(Verb::Abort), is_aborted).interrupt_everywhere();
}

#[test]
fn a_pause_that_comes_too_late_leaves_the_upgrade_done() {
    let options = Options { soak: Some(Duration::ZERO), ..to(BRIDGE) };
    let is_in_last_stage = |it: &Upgrade, roll: Option<&RollDoc>| it.done == 1 && restarts_first_node(it, roll);
    let case = Case::new(during(options, is_in_last_stage), yes(Verb::Pause), |world| runs(world, BRIDGE));
    Case { restarts: Restarts::UntilMishap, ..case }.interrupt_everywhere();
}

fn run_to_question(world: World, typed: Typed) -> Schedule {
    let mut schedule = Schedule::new(world);
    schedule.is_restart_slow = true;
    schedule.type_in(0, typed, None);
    let result = schedule.run_until(&|schedule| schedule.world.borrow().counts.contains_key("prompt"));
    schedule.expect(result);
    schedule
}

/// Runs `typed` up to its question, then lets the `colleague` act, and then lets the operator answer.
fn with_colleague(world: World, typed: Typed, colleague: fn(&mut Schedule)) -> Schedule {
    let mut schedule = run_to_question(world, typed);
    let asking = schedule.command.take();
    assert!(asking.is_some(), "the command has not waited for its answer");
    schedule.is_restart_slow = false;
    colleague(&mut schedule);
    schedule.command = asking;
    let result = schedule.await_command().and_then(|()| schedule.settle());
    schedule.expect(result);
    schedule
}

#[test]
fn a_group_that_reads_every_topic_refuses_only_the_commands_that_lead_to_our_topics() {
    let topics = BTreeSet::from(["orders".to_owned()]);
    let readers = Readers { groups: [("sink".to_owned(), topics.clone())].into(), topics };
    let before_topics = during(Options { soak: Some(Duration::ZERO), ..to(KAFKA_4) }, Upgrade::waits_for_operator);
    for (world, verb, is_refused) in [
        (idle(), Verb::Begin(to(BRIDGE)), false),
        (idle(), Verb::Begin(to(KAFKA_4)), true),
        (during(to(KAFKA_4), Upgrade::waits_for_operator), Verb::Resume, false),
        (before_topics.clone(), Verb::Resume, true),
        (before_topics, Verb::Begin(Options::default()), false),
    ] {
        let mut schedule = Schedule::new(World { readers: readers.clone(), ..world });
        let ended = schedule.run_to_end(&yes(verb.clone())).expect("an end");
        assert!(if is_refused { has_code(&ended, TopicReaders) } else { ended.is_ok() }, "{verb:?}: {ended:?}");
    }
}

#[test]
fn consent_counts_only_for_the_step_that_was_asked_about() {
    let typed = Typed { verb: Verb::Resume, answer: Answer::Agrees };
    let schedule = with_colleague(during(to(KAFKA_4), Upgrade::waits_for_operator), typed, |schedule| {
        schedule.type_in(1, yes(Verb::Resume), None);
        schedule.reach(|upgrade, _| upgrade.awaits_leaving_zookeeper());
    });
    assert!(schedule.world.borrow().doc.upgrade.as_ref().is_some_and(Upgrade::awaits_leaving_zookeeper));
}

#[test]
fn a_way_back_is_refused_if_the_upgrade_has_continued_since_its_plan() {
    let world = during(to(BRIDGE), restarts_first_node);
    let schedule = with_colleague(world, back(Answer::Agrees), |schedule| {
        schedule.type_in(1, yes(Verb::Resume), None);
        schedule.reach(Upgrade::waits_for_operator);
        schedule.type_in(1, yes(Verb::Pause), None);
        schedule.reach(|upgrade, _| upgrade.state != RollState::Running);
    });
    assert!(schedule.ended.as_ref().is_some_and(|ended| has_code(ended, OtherCommand)), "{:?}", schedule.ended);
}

fn fail_first_step(schedule: &mut Schedule) {
    let mut world = schedule.world.borrow_mut();
    let roll = world.roll.take().expect("a rolling restart");
    let node = world.nodes.iter().find(|node| node.name.as_str() == roll.steps[0].node).expect("its first node");
    let failure = StepResult::Failed("its broker exits".to_owned());
    let stopped = roll.record(&node.name, &roll.id, &failure, "", "", AT).expect("the step has begun");
    world.roll = Some(stopped);
}

#[test]
fn a_step_that_fails_during_the_question_does_not_hinder_the_way_back() {
    let mut schedule = with_colleague(during(to(BRIDGE), restarts_first_node), back(Answer::Agrees), fail_first_step);
    let result = schedule.finish();
    schedule.expect(result);
    assert!(runs(&schedule.world.borrow(), FIRST_RELEASE), "{:?}", schedule.ended);
}

#[test]
fn a_declined_way_back_does_not_repeat_a_step_that_has_failed_meanwhile() {
    let schedule = with_colleague(during(to(BRIDGE), restarts_first_node), back(Answer::Declines), fail_first_step);
    let roll = schedule.world.borrow().roll.clone().expect("a rolling restart");
    assert!(matches!(roll.state, RollState::Stopped { .. }), "{roll:?}");
}

/// The rolling restart runs although the upgrade is paused, as if a node had begun it just after the pause.
#[test]
fn a_declined_way_back_continues_the_upgrade_after_a_late_start_of_its_restarts() {
    let mut schedule = run_to_question(during(to(BRIDGE), restarts_first_node), back(Answer::Declines));
    schedule.world.borrow_mut().roll.as_mut().expect("a rolling restart").state = RollState::Running;
    // A node would pass the pause on.
    while schedule.command.is_some() {
        let result = schedule.run_command();
        schedule.expect(result);
    }
    let upgrade = schedule.world.borrow().doc.upgrade.clone().expect("an upgrade");
    assert_eq!(upgrade.state, RollState::Running);
}

#[test]
fn a_way_back_that_was_overtaken_leaves_the_other_one_at_its_pause() {
    let world = during(to(BRIDGE), has_restarted_two_nodes);
    let schedule = with_colleague(world, back(Answer::Agrees), |schedule| {
        schedule.type_in(1, yes(Verb::Begin(with_pause(Options::default()))), None);
        schedule.reach(is_at_planned_pause);
    });
    let world = schedule.world.borrow();
    assert!(world.doc.upgrade.as_ref().is_some_and(|upgrade| is_at_planned_pause(upgrade, world.roll.as_ref())));
}
