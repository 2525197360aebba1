//! Changes of the brake by two nodes whose single writes mix.

use kafka_node_core::space::look::QuotasSeen;
use kafka_node_core::space::quota_requests::{Brake, Changes, Entity, Name, Quotas, Rate, ends_batch, steps, unheld};
use kafka_node_core::space::watch::Change;

fn write(quotas: &mut Quotas, steps: &[Changes]) {
    for (entity, value) in steps.iter().flatten() {
        quotas.remove(entity);
        quotas.extend(value.map(|value| (entity.clone(), value)));
    }
}

#[test]
fn many_users_do_not_delay_the_default_quota_and_none_is_saved_twice() {
    let user = |n| (Entity { user: Some(Name::Named(format!("app-{n}"))), client: None }, 1e7);
    let before = Quotas::from_iter((0..200).map(user));
    let mut quotas = before.clone();
    // Each attempt gets only as far as its second batch, and the quota falls meanwhile.
    for attempt in 0..30 {
        let rate = Rate::up_to((1 << 22) >> attempt).max(Rate::CRAWL);
        let all = steps(&quotas, Brake::On(rate), attempt);
        let second_end = all.iter().enumerate().filter(|(_, step)| ends_batch(step)).nth(1);
        write(&mut quotas, &all[..second_end.map_or(all.len(), |(index, _)| index + 1)]);
        assert_eq!(quotas[&Entity::ANY_CLIENT] as u64 / 1024, rate.bytes() / 1024);
    }
    assert!(!QuotasSeen::of(&quotas).is_incomplete && unheld(&quotas, Rate::CRAWL).is_empty());
    // A quota and an exemption for each user and the default, their saved values, and the marker.
    assert_eq!(quotas.len(), 4 * 201 + 1);
    for target in [Brake::Lifted, Brake::Off] {
        let all = steps(&quotas, target, 0);
        write(&mut quotas, &all);
    }
    assert_eq!(quotas, before);
}

#[test]
fn a_raise_never_pauses_half_way() {
    let [low, high] = [Rate::CRAWL, Rate::up_to(1 << 20)].map(Brake::On);
    let changes = [(Brake::Off, high), (high, low), (low, low), (low, high), (low, Brake::Lifted)];
    assert_eq!(changes.map(|(from, to)| Change { from, braking: 0, to }.may_pause()), [true, true, true, false, false]);
}

#[test]
fn a_clean_up_spares_what_the_next_braking_has_just_saved() {
    let go = |quotas: &mut Quotas, target| write(quotas, &steps(quotas, target, 0));
    let before = Quotas::from([(Entity::client("p0"), 1e8)]);
    let mut quotas = before.clone();
    go(&mut quotas, Brake::On(Rate::CRAWL));
    go(&mut quotas, Brake::Lifted);
    let clean_up = Change { from: Brake::Lifted, braking: QuotasSeen::of(&quotas).braking, to: Brake::Off };
    let again = steps(&quotas, Brake::On(Rate::CRAWL), 0);
    write(&mut quotas, &again[..1]);
    let deletions = clean_up.steps(&quotas, 0);
    write(&mut quotas, &deletions);
    write(&mut quotas, &again[1..]);
    go(&mut quotas, Brake::Lifted);
    go(&mut quotas, Brake::Off);
    assert_eq!(quotas, before);
}
