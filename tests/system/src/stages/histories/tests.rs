use super::*;
use std::collections::BTreeSet;

#[test]
fn the_short_tier_has_what_its_seeds_were_chosen_for() {
    let applications = SHORT_SEEDS.map(|seed| Application::draw(seed, Library::value_variants()));
    let libraries: BTreeSet<_> = applications
        .iter()
        .flat_map(Application::libraries)
        .collect();
    assert_eq!(libraries.len(), Library::value_variants().len());
    for kind in FaultKind::value_variants() {
        let mut faults = applications
            .iter()
            .flat_map(|application| &application.faults);
        assert!(faults.any(|fault| fault.kind == *kind), "{kind:?}");
    }
    let mut producers = applications
        .iter()
        .flat_map(|application| &application.producers);
    assert!(producers.any(|options| options.has_chunking));
    let subscriptions = applications
        .iter()
        .flat_map(|application| &application.subscriptions);
    assert!(
        subscriptions
            .clone()
            .any(|options| options.has_transactions)
    );
    let movers: BTreeSet<_> = subscriptions
        .filter_map(|options| Some(options.dead_letters?.is_by_broker))
        .collect();
    assert_eq!(movers.len(), 2);
}
