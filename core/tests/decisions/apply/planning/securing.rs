//! The stages that secure a running cluster, with an operator who interrupts them at every point.

use kafka_node_core::apply::document::Change;
use kafka_node_core::apply::report::LoginsReport;
use kafka_node_core::apply::succession::{Succession, succession};
use kafka_node_core::cluster::documents::roll::RollState;
use kafka_node_core::config::node_logins::LoginStep;
use kafka_node_core::config::security::SecurityPhase::{self, Closed, Open, Used};

use super::*;

fn case(enabled: bool) -> Case {
    Case::new(&format!("security.enabled = {enabled}\n"), &[BOTH, BROKER], 1)
}

#[derive(Clone, Debug, Default)]
struct Cluster {
    /// Of each node: the chosen phase, and that of its JVMs.
    nodes: [[SecurityPhase; 2]; 2],
    doc: ApplyDoc,
    /// The node whose part of the stage is next.
    next: usize,
    is_proven: bool,
    is_agreed: bool,
    has_protected_znodes: bool,
}

impl Cluster {
    fn change(&mut self) -> &mut Change {
        self.doc.change.as_mut().expect("a change")
    }

    fn apply(mut self, case: &Case) -> Cluster {
        let mut known = Known { doc: self.doc.clone(), ..case.known.clone() };
        for (report, [chosen, runs]) in known.reports.iter_mut().zip(self.nodes) {
            report.security = [chosen.min(runs), chosen.max(runs)];
            report.restarts.extend((chosen != runs).then(|| Restart {
                role: Role::Kafka,
                reasons: Vec::new(),
                keys: Some(Vec::new()),
            }));
        }
        match plan(&case.config, &case.request, &known) {
            Ok(it) => {
                (self.doc.change, self.next) = (Some(change(&Vec::from_iter(it.stages.into_iter().map(|it| it.0)))), 0)
            }
            Err(reasons) => assert!(self.is_agreed && !case.config.security.enabled, "{reasons:?} {self:?}"),
        }
        self
    }

    fn order(mut self, order: OperatorOrder) -> Cluster {
        (self.doc, self.next) = (self.doc.ordered(order, None, None, "root", "").expect("an order"), 0);
        self
    }

    /// One node does its part. `None` at the end.
    fn step(&self) -> Option<Cluster> {
        let mut it = self.clone();
        if it.change().awaits_clients() {
            assert!(it.doc.ordered(OperatorOrder::Resume { agrees: false }, None, None, "root", "").is_err());
            return Some(Cluster { is_agreed: true, ..it.order(OperatorOrder::Resume { agrees: true }) });
        }
        let flow = it.change().flow.clone();
        match flow.stage().filter(|_| flow.state == RollState::Running)? {
            Stage::Secure { phase, .. } => it.nodes[it.next][0] = *phase,
            Stage::Restart { .. } => it.nodes[it.next][1] = it.nodes[it.next][0],
            Stage::ProveLogins { .. } => it.is_proven = true,
            Stage::Znodes { protects } => it.has_protected_znodes = *protects,
            _ => {}
        }
        it.next = 1 - it.next;
        (it.next == 0).then(|| it.change().complete(""));
        // After a power cut each JVM starts in the chosen phase.
        let phases = || it.nodes.into_iter().flatten();
        let (low, high) = (phases().min()?, phases().max()?);
        it.is_proven &= low > Open;
        assert!(
            high as u8 <= low as u8 + 1 && (high < Used || it.is_proven) && (high < Closed || it.is_agreed),
            "{it:?}"
        );
        Some(it)
    }

    fn states(self) -> Vec<Cluster> {
        std::iter::successors(Some(self), Cluster::step).collect()
    }

    fn end(self) -> Cluster {
        self.states().pop().expect("a state")
    }
}

#[test]
fn neighbouring_phases_meet_and_the_key_is_reached_after_any_two_interruptions() {
    let (on, off) = (case(true), case(false));
    let interrupted = |it: Cluster| {
        let aborted = it.step().map(|_| it.clone().order(OperatorOrder::Abort));
        [it.clone().apply(&on), it.apply(&off)].into_iter().chain(aborted).flat_map(Cluster::states)
    };
    let states = Vec::from_iter(Cluster::default().apply(&on).states().into_iter().flat_map(interrupted));
    assert!(states.len() > 300, "{}", states.len());
    for state in states {
        let secured = interrupted(state.clone()).last().expect("a state").apply(&on).end();
        assert!(secured.nodes == [[Closed; 2]; 2] && secured.has_protected_znodes, "{secured:?}");
        assert!(state.is_agreed || state.clone().apply(&off).end().nodes == [[Open; 2]; 2], "{state:?}");
    }
}

#[test]
fn an_abort_before_the_operator_agrees_goes_back_and_automation_does_not_begin_again() {
    for state in Cluster::default().apply(&case(true)).states().into_iter().take_while(|it| !it.is_agreed) {
        let end = state.order(OperatorOrder::Abort).order(OperatorOrder::Abort).end();
        assert_eq!(end.nodes, [[Open; 2]; 2]);
        assert!(matches!(succession(&end.doc, None, "f1", None, false), Succession::IfEmpty(_)), "{end:?}");
    }
}

#[test]
fn another_edit_can_be_applied_while_the_clients_move() {
    let waiting =
        Cluster::default().apply(&case(true)).states().into_iter().rfind(|it| !it.is_agreed).expect("a state");
    let follows = |fingerprint| succession(&waiting.doc, None, fingerprint, None, false);
    assert_eq!(["f1", "f2"].map(follows), [Succession::Joins, Succession::Plans]);
}

#[test]
fn a_node_that_has_closed_its_old_port_without_the_operator_is_named() {
    let case = case(true).all(|it| it.security = [Used; 2]).on("n2", |it| it.security = [Closed; 2]);
    let reasons = plan(&case.config, &case.request, &case.known).expect_err("a refusal");
    assert!(
        reasons[0].to_string().starts_with("phases-differ: n2 is in the phase \"closed\" of securing, but n1"),
        "{reasons:?}"
    );
}

fn secured() -> Case {
    case(true).all(|it| it.security = [Closed; 2])
}

fn logins(user: &str, stored: LoginStep, lowest: LoginStep) -> impl Fn(&mut NodeReport) {
    move |report| report.logins = Some(LoginsReport { user: user.to_owned(), stored, lowest })
}

#[test]
fn new_passwords_go_on_after_the_last_step_that_all_jvms_have_reached() {
    use LoginStep::{Accepted, Former, Only};
    let steps = |case: Case| {
        let stages = Vec::from_iter(case.planned().stages.into_iter().map(|it| it.0));
        let step = |pair: &[Stage]| match pair {
            [Stage::Logins { step, .. }, Stage::Restart { .. }] => *step,
            other => panic!("{other:?}"),
        };
        Vec::from_iter(stages.chunks(2).map(step))
    };
    let all = [Accepted, LoginStep::Used, Only];
    assert_eq!(steps(secured().all(logins("b", Former, Former))), all);
    assert_eq!(steps(secured().all(logins("b", Accepted, Accepted)).on("n2", logins("b", Accepted, Former))), all);
    assert_eq!(steps(secured().all(logins("b", Accepted, Accepted))), all[1..]);
    assert_eq!(steps(secured().all(logins("b", Only, Only))), []);
}

#[test]
fn new_passwords_wait_for_the_bundle_of_every_node() {
    let copied = || secured().on("n1", logins("b", LoginStep::Former, LoginStep::Former));
    copied().on("n2", logins("a", LoginStep::Only, LoginStep::Only)).is_refused("bundles-differ");
    // An earlier release reports no logins.
    copied().is_refused("bundles-differ");
}

#[test]
fn an_open_znode_of_a_secured_cluster_is_protected_again() {
    assert_eq!(secured().stages(), NOTHING);
    let open = secured().with(|known| known.seen.open_znode = Some("/config/users".to_owned()));
    assert_eq!(open.stages(), ["protect the znodes"]);
}
