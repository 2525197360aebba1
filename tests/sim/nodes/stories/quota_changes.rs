//! Changes of the brake by two nodes whose single writes mix.

use kafka_node_core::space::look::QuotasSeen;
use kafka_node_core::space::quotas::{Brake, Changes, Entity, Quotas, Rate, steps};
use kafka_node_core::space::watch::Change;

#[test]
fn a_clean_up_spares_what_the_next_braking_has_just_saved() {
    let write = |quotas: &mut Quotas, steps: &[Changes]| {
        for (entity, value) in steps.iter().flatten() {
            quotas.remove(entity);
            quotas.extend(value.map(|value| (entity.clone(), value)));
        }
    };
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
