//! When `kafka-node recover` begins a new quorum, and that its installation survives a crash at any point.

use kafka_node_core::model::{NodeName, Role, Voter};
use kafka_node_core::recover::freshness::Freshness;
use kafka_node_core::recover::installation::{Effect, Found, ORDER_VERSION, RecoveryOrder, VALIDITY, Void, effects};
use kafka_node_core::recover::new_epoch;
use kafka_node_core::recover::quorum::{Beginning, Metadata, NodeFacts, Refusal, Request, Verdict, decide, returned};
use kafka_node_core::start_guard::copies::LogEnd;

const STATIC: Request =
    Request { quorum: Role::Controller, is_dynamic: false, has_earlier: false, freshness: Freshness::Unrefuted };

fn name(id: i32) -> NodeName {
    NodeName::new(format!("n{id}"))
}

fn end(epoch: i32, offset: i64) -> LogEnd {
    LogEnd { epoch, offset }
}

/// A combined node that does not respond.
fn silent(id: i32) -> NodeFacts {
    NodeFacts {
        name: name(id),
        voter: Some(id),
        member: Voter::Silent,
        seems_empty: false,
        has_broker_copy: false,
        has_unread_disks: true,
        runs_broker: false,
        runs_supervisor: false,
        is_up: false,
        is_lost: false,
        metadata: None,
    }
}

fn lost(id: i32) -> NodeFacts {
    NodeFacts { is_lost: true, ..silent(id) }
}

fn broker(id: i32) -> NodeFacts {
    NodeFacts { voter: None, has_broker_copy: true, ..silent(id) }
}

/// `node` with a copy that has these `voters`. The directory of each is named like it.
fn with_copy(node: NodeFacts, end: LogEnd, voters: &[i32]) -> NodeFacts {
    let metadata = Metadata {
        end: Some(end),
        member_end: node.voter.map(|_| end),
        directory: node.voter.map(|id| id.to_string()),
        voters: voters.iter().map(|id| (*id, id.to_string())).collect(),
    };
    NodeFacts { metadata: Some(metadata), ..node }
}

fn survivor() -> NodeFacts {
    with_copy(silent(1), end(3, 40), &[1, 2, 3])
}

fn on_first(nodes: &[NodeFacts]) -> Result<Verdict, Refusal> {
    decide(STATIC, &nodes[0], nodes)
}

fn from(id: i32, end: LogEnd, is_dynamic: bool) -> Result<Verdict, Refusal> {
    Ok(Verdict::Begin(Beginning { seed: Some((name(id), end)), is_dynamic, awaits: Vec::new() }))
}

#[test]
fn a_new_quorum_begins_only_if_the_old_one_cannot_return() {
    let with = |third: NodeFacts| on_first(&[survivor(), lost(2), third]);
    assert_eq!(with(lost(3)), from(1, end(3, 40), true));
    assert_eq!(with(NodeFacts { member: Voter::Emptied, ..silent(3) }), from(1, end(3, 40), true));
    assert_eq!(with(NodeFacts { member: Voter::New, runs_supervisor: true, ..lost(3) }), from(1, end(3, 40), true));
    assert_eq!(with(silent(3)), Err(Refusal::MajorityLeft(vec![name(1), name(3)])));
    assert_eq!(with(NodeFacts { member: Voter::InQuorum, ..lost(3) }), Ok(Verdict::Works));
    assert_eq!(
        with(NodeFacts { member: Voter::Running, ..lost(3) }),
        Err(Refusal::Responds(name(3), Role::Controller))
    );
    assert_eq!(with(NodeFacts { runs_broker: true, ..lost(3) }), Err(Refusal::Responds(name(3), Role::Kafka)));
    assert_eq!(with(NodeFacts { runs_supervisor: true, ..lost(3) }), Err(Refusal::Supervised(name(3))));
    assert_eq!(on_first(&[lost(1), lost(2), silent(3)]), Err(Refusal::ThisNode));
    assert!(matches!(on_first(&[broker(4), lost(1), lost(2), silent(3)]), Err(Refusal::NoVote(_))));
}

fn unproven(id: i32) -> NodeFacts {
    NodeFacts { seems_empty: true, ..silent(id) }
}

fn read_as_empty(node: NodeFacts) -> NodeFacts {
    NodeFacts { metadata: Some(Metadata::default()), ..node }
}

#[test]
fn a_backup_replaces_the_proof_that_a_member_is_empty() {
    assert_eq!(on_first(&[survivor(), unproven(2), unproven(3)]), Err(Refusal::Unproven(vec![name(2), name(3)])));
    assert_eq!(on_first(&[survivor(), read_as_empty(unproven(2)), unproven(3)]), Err(Refusal::Unproven(vec![name(3)])));
    assert_eq!(on_first(&[survivor(), silent(2), unproven(3)]), Err(Refusal::MajorityLeft(vec![name(1), name(2)])));
    let read = [survivor(), read_as_empty(unproven(2)), read_as_empty(unproven(3))];
    assert_eq!(on_first(&read), from(1, end(3, 40), true));
}

#[test]
fn a_static_quorum_does_not_await_a_machine_that_replies_without_a_proof() {
    let with = |third| on_first(&[with_copy(silent(1), end(3, 40), &[]), read_as_empty(unproven(2)), third]);
    assert_eq!(with(lost(3)), Err(Refusal::NeedsMachines(vec![name(3)])));
    assert_eq!(with(read_as_empty(unproven(3))), from(1, end(3, 40), false));
}

#[test]
fn any_sign_of_life_shows_that_a_given_up_node_has_returned() {
    let members = [Voter::InQuorum, Voter::Running, Voter::New, Voter::Emptied];
    let others = [NodeFacts { runs_broker: true, ..lost(3) }, NodeFacts { runs_supervisor: true, ..lost(3) }];
    for third in members.map(|member| NodeFacts { member, ..lost(3) }).into_iter().chain(others) {
        assert_eq!(returned(&name(1), &[survivor(), lost(2), third], &[]), [name(3)]);
    }
    assert_eq!(returned(&name(1), &[survivor(), lost(2), lost(3)], &[name(2)]), [name(2)]);
    assert_eq!(returned(&name(1), &[lost(1), lost(2), silent(3)], &[]), [name(1)]);
    // The kernel of a machine with a dead disk responds too.
    assert_eq!(returned(&name(1), &[survivor(), NodeFacts { is_up: true, ..lost(2) }], &[]), []);
}

#[test]
fn the_votes_are_those_of_the_newest_log() {
    assert_eq!(on_first(&[with_copy(silent(1), end(9, 50), &[1]), lost(2), lost(3)]), Ok(Verdict::Start));
    let restored = [with_copy(silent(1), end(9, 50), &[1]), with_copy(broker(4), end(9, 80), &[1])];
    assert_eq!(on_first(&restored), from(4, end(9, 80), true));
    // The disk of node 3 was replaced, and it has copied the log without getting its vote back.
    let mut observer = with_copy(silent(3), end(3, 40), &[1, 2, 3]);
    observer.metadata.as_mut().expect("read").directory = Some("new".to_owned());
    assert_eq!(on_first(&[survivor(), lost(2), observer]), from(1, end(3, 40), true));
}

#[test]
fn each_copy_that_is_left_is_read_and_the_newest_wins() {
    let with = |fourth: NodeFacts| on_first(&[survivor(), lost(2), lost(3), fourth]);
    assert_eq!(with(broker(4)), Err(Refusal::Unread(vec![name(4)])));
    assert_eq!(with(NodeFacts { is_lost: true, ..broker(4) }), from(1, end(3, 40), true));
    for (copy, winner) in [(end(3, 41), 4), (end(4, 39), 4), (end(3, 40), 1), (end(2, 99), 1)] {
        assert_eq!(with(with_copy(broker(4), copy, &[1, 2, 3])), from(winner, copy.max(end(3, 40)), true));
    }
    let new_machine = NodeFacts { metadata: Some(Metadata::default()), ..silent(1) };
    assert_eq!(on_first(&[new_machine, with_copy(broker(4), end(1, 7), &[1])]), from(4, end(1, 7), true));
}

#[test]
fn a_static_quorum_needs_its_machines_and_zookeeper_its_newest_server() {
    let own = with_copy(silent(1), end(3, 40), &[]);
    assert_eq!(on_first(&[own.clone(), lost(2), lost(3)]), Err(Refusal::NeedsMachines(vec![name(2), name(3)])));
    let new = |id| NodeFacts { member: Voter::New, ..silent(id) };
    let newer = with_copy(broker(4), end(3, 45), &[]);
    let before_them = on_first(&[own.clone(), lost(2), lost(3), newer.clone()]);
    let awaits = vec![name(2), name(3)];
    let seed = Some((name(4), end(3, 45)));
    assert_eq!(before_them, Ok(Verdict::Begin(Beginning { seed, is_dynamic: false, awaits })));
    let alone = [own.clone(), lost(2), lost(3)];
    assert_eq!(decide(Request { is_dynamic: true, ..STATIC }, &alone[0], &alone), from(1, end(3, 40), true));
    assert_eq!(on_first(&[own.clone(), new(2), new(3), newer]), from(4, end(3, 45), false));

    let of_five = |other| {
        let nodes = [own.clone(), with_copy(silent(2), other, &[]), lost(3), lost(4), lost(5)];
        decide(Request { quorum: Role::ZooKeeper, ..STATIC }, &nodes[0], &nodes)
    };
    assert_eq!(of_five(end(3, 40)), from(1, end(3, 40), false));
    assert_eq!(of_five(end(3, 41)), Err(Refusal::NewerServer(name(2))));
}

#[test]
fn metadata_is_rebuilt_only_if_no_node_has_any_and_all_disks_are_read_and_still() {
    let emptied = |id| NodeFacts { metadata: Some(Metadata::default()), has_unread_disks: false, ..silent(id) };
    let request = Request { is_dynamic: true, has_earlier: true, ..STATIC };
    let with = |first: NodeFacts, third| decide(request, &first.clone(), &[first, emptied(2), third]);
    let rebuilt = Ok(Verdict::Begin(Beginning { seed: None, is_dynamic: true, awaits: Vec::new() }));
    assert_eq!(with(emptied(1), emptied(3)), rebuilt);
    assert_eq!(with(emptied(1), lost(3)), rebuilt);
    assert_eq!(with(emptied(1), silent(3)), Err(Refusal::Unread(vec![name(3)])));
    assert_eq!(
        with(emptied(1), NodeFacts { member: Voter::New, ..silent(3) }),
        Err(Refusal::UnreadDisks(vec![name(3)]))
    );
    assert_eq!(
        with(emptied(1), NodeFacts { runs_broker: true, ..emptied(3) }),
        Err(Refusal::BrokersRun(vec![name(3)]))
    );
    let stale = with_copy(silent(3), end(1, 5), &[1, 2, 3]);
    assert_eq!(with(emptied(1), stale), Err(Refusal::HasCopy(name(3), end(1, 5))));
    assert_eq!(with(survivor(), emptied(3)), Err(Refusal::HasCopy(name(1), end(3, 40))));
}

const OLD: LogEnd = LogEnd { epoch: 3, offset: 40 };
const NEW: LogEnd = LogEnd { epoch: 1_000_003, offset: 42 };

fn order(member: Role, before: Option<LogEnd>) -> RecoveryOrder {
    RecoveryOrder { version: ORDER_VERSION, made_at: 0, member, lost: Vec::new(), before, after: NEW, directory: None }
}

/// The files of a node, as far as the effects touch them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Disk {
    has_order: bool,
    log: Option<LogEnd>,
    kept: Option<LogEnd>,
    beside: Option<LogEnd>,
    has_draft: bool,
    is_formatted: bool,
    has_epoch: bool,
    is_alone: bool,
}

impl Disk {
    /// Runs a supervisor's start, which crashes after so many effects. Returns whether the member may start.
    fn start(&mut self, order: &RecoveryOrder, steps: usize, is_late: bool) -> bool {
        let now = if is_late { VALIDITY + 1 } else { 0 };
        let found = Found { now, end: self.log, is_kept: self.kept.is_some(), has_rival: is_late };
        let Ok(all) = effects(order, &found) else {
            self.has_order = false;
            return true;
        };
        for effect in all.iter().take(steps) {
            match effect {
                Effect::Keep => self.kept = self.kept.or(self.log),
                Effect::Format => self.is_formatted = true,
                Effect::Draft => self.has_draft = true,
                Effect::MoveAside => self.beside = self.log.take(),
                Effect::Install => {
                    assert!(self.has_draft && self.log.is_none(), "{self:?}");
                    (self.log, self.has_draft) = (Some(NEW), false);
                }
                Effect::AddLog => self.log = Some(NEW),
                Effect::StoreEpoch => self.has_epoch = true,
                Effect::ChooseAlone => self.is_alone = true,
                Effect::Finish => (self.beside, self.has_order) = (None, false),
            }
            let has_former = order.before.is_none() || [self.log, self.kept].contains(&order.before);
            assert!(has_former || order.member == Role::ZooKeeper, "{effect:?} has lost the former log");
        }
        !self.has_order
    }
}

#[test]
fn after_crashes_at_any_effects_the_member_starts_with_all_of_the_change_or_none() {
    for order in [order(Role::Controller, Some(OLD)), order(Role::Controller, None), order(Role::ZooKeeper, Some(OLD))]
    {
        for (first, second, is_late) in (0..7 * 7 * 2).map(|it| (it % 7, it / 7 % 7, it >= 49)) {
            let mut disk = Disk { has_order: true, log: order.before, ..Disk::default() };
            let starts = [(first, false), (second, false), (usize::MAX, is_late)];
            assert!(starts.into_iter().any(|(steps, is_late)| disk.start(&order, steps, is_late)));
            let is_done = match order.member {
                Role::ZooKeeper => disk.log == Some(NEW) && disk.has_epoch && disk.is_alone,
                _ => disk.log == Some(NEW) && disk.is_formatted && disk.kept == order.before,
            };
            let is_untouched = disk.log == order.before && !disk.has_epoch && !disk.is_alone;
            assert!(is_done || (is_late && is_untouched), "{first}, {second}: {disk:?}");
        }
    }
}

#[test]
fn an_order_is_dropped_if_the_situation_has_changed() {
    let (order, found) =
        (order(Role::Controller, Some(OLD)), Found { now: 9, end: Some(OLD), is_kept: false, has_rival: false });
    assert!(effects(&order, &found).is_ok());
    assert_eq!(effects(&order, &Found { end: Some(end(4, 41)), ..found }), Err(Void::Changed));
    assert_eq!(effects(&order, &Found { end: None, ..found }), Err(Void::Changed));
    assert_eq!(effects(&order, &Found { has_rival: true, ..found }), Err(Void::Rival));
    assert_eq!(effects(&order, &Found { now: VALIDITY + 1, ..found }), Err(Void::Expired));
}

#[test]
fn a_server_is_left_out_only_by_the_jump_of_a_recovery() {
    let after = u64::try_from(new_epoch::new_epoch(7).expect("an epoch")).expect("positive");
    assert!(new_epoch::is_left_out(7, after) && new_epoch::is_left_out(2000, after));
    assert!(
        !new_epoch::is_left_out(7, 2000)
            && !new_epoch::is_left_out(after, after + 3)
            && !new_epoch::is_left_out(0, after)
    );
    assert!(new_epoch::new_epoch(i32::MAX - 5).is_err());
}

#[test]
fn an_outdated_zookeeper_server_is_corrected_by_the_disks() {
    let seed = |freshness, fourth: &NodeFacts| {
        let server = NodeFacts { has_unread_disks: false, ..with_copy(silent(1), end(3, 40), &[]) };
        let nodes = [server, lost(2), lost(3), fourth.clone()];
        match decide(Request { quorum: Role::ZooKeeper, freshness, ..STATIC }, &nodes[0], &nodes)? {
            Verdict::Begin(beginning) => Ok(beginning.seed.map(|(node, _)| node)),
            other => panic!("{other:?}"),
        }
    };
    let stopped = NodeFacts { has_broker_copy: false, ..broker(4) };
    let running = NodeFacts { runs_broker: true, ..stopped.clone() };
    let read = NodeFacts { has_unread_disks: false, metadata: Some(Metadata::default()), ..stopped.clone() };
    assert_eq!(seed(Freshness::Unrefuted, &running), Ok(Some(name(1))));
    assert_eq!(seed(Freshness::NeedsDisks, &stopped), Err(Refusal::Unread(vec![name(4)])));
    let unreadable = NodeFacts { has_unread_disks: true, ..read.clone() };
    assert_eq!(seed(Freshness::NeedsDisks, &unreadable), Err(Refusal::Unread(vec![name(4)])));
    assert_eq!(seed(Freshness::NeedsDisks, &read), Ok(Some(name(1))));
    assert_eq!(seed(Freshness::Outdated, &running), Err(Refusal::BrokersRun(vec![name(4)])));
    assert_eq!(seed(Freshness::Outdated, &read), Ok(None));
}
