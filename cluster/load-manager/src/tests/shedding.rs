use super::*;
use crate::Move;

fn bundles(namespace: &str, rates: &[u64]) -> Vec<(Bundle, u64)> {
    let numbered = rates.iter().zip(0..);
    numbered
        .map(|it| (bundle(namespace, it.1), *it.0))
        .collect()
}

/// Broker `a:1` has bundles with these rates and `b:1` is idle.
fn skewed(settings: Settings, rates: &[u64]) -> LoadManager {
    let mut manager = manager(settings, &["b:1"]);
    manager.update_broker(at(0), "a:1", &report(&bundles("n", rates)));
    manager
}

/// The moves of four rounds that start at a minute.
fn shed(manager: &mut LoadManager, first: u64) -> Vec<Move> {
    let minutes = first..first + 4;
    minutes.flat_map(|it| manager.shed(at(60 * it))).collect()
}

#[test]
fn only_a_lasting_imbalance_moves_bundles() {
    let mut manager = skewed(Settings::default(), &[20; 4]);
    for minute in 0..3 {
        assert_eq!(manager.shed(at(60 * minute)), []);
    }
    manager.update_broker(at(180), "b:1", &report(&bundles("m", &[80])));
    assert_eq!(manager.shed(at(180)), []);
    manager.update_broker(at(240), "b:1", &report(&[]));
    for minute in 4..7 {
        assert_eq!(manager.shed(at(60 * minute)), []);
    }
    let moves = manager.shed(at(420));
    assert_eq!(moves.len(), 2);
    for moved in moves {
        assert_eq!([moved.from.as_str(), moved.to.as_str()], ["a:1", "b:1"]);
        assert_eq!(manager.place(at(421), &moved.bundle, None), Ok(moved.to));
    }
}

#[test]
fn shedding_starts_at_the_threshold_and_stops_at_half_of_it() {
    for (other, moves) in [(830, 0), (800, 6)] {
        let mut manager = skewed(Settings::default(), &[10; 100]);
        manager.update_broker(at(0), "b:1", &report(&bundles("m", &[other])));
        assert_eq!(shed(&mut manager, 0).len(), moves);
    }
}

#[test]
fn moves_that_gain_little_are_not_made() {
    for rates in [&[500][..], &[500, 0, 0, 1]] {
        assert_eq!(shed(&mut skewed(Settings::default(), rates), 0), []);
    }
    let mut manager = skewed(Settings::default(), &[2, 2, 2, 2]);
    manager.update_broker(at(0), "b:1", &report(&bundles("m", &[0, 0, 0])));
    assert_eq!(shed(&mut manager, 0), []);
}

#[test]
fn a_returning_broker_gets_its_share_without_traffic() {
    let mut manager = skewed(Settings::default(), &[0; 24]);
    manager.update_broker(at(0), "c:1", &report(&bundles("m", &[0; 24])));
    let moves = shed(&mut manager, 0);
    assert_eq!(moves.len(), 16);
    assert!(moves.iter().all(|moved| moved.to == "b:1"));
}

#[test]
fn a_moved_bundle_stays_for_the_grace_period() {
    let mut manager = skewed(Settings::default(), &[20, 20]);
    let moved = shed(&mut manager, 0).remove(0).bundle;
    manager.update_broker(at(300), "a:1", &report(&[]));
    let now_skewed = [(moved.clone(), 20), (bundle("hot", 0), 200)];
    manager.update_broker(at(300), "b:1", &report(&now_skewed));
    assert_eq!(shed(&mut manager, 29), []);
    assert_eq!(shed(&mut manager, 33)[0].bundle, moved);
}

#[test]
fn settings_limit_shedding() {
    let moves = |change: fn(&mut Settings)| {
        let mut settings = Settings::default();
        change(&mut settings);
        shed(&mut skewed(settings, &[20; 8]), 0).len()
    };
    assert_eq!(moves(|_| ()), 4);
    assert_eq!(moves(|it| it.shedding_enabled = false), 0);
    assert_eq!(moves(|it| it.shedding_moves_max = Some(1)), 1);
    assert_eq!(moves(|it| it.broker_topics_max = 2), 2);
    assert_eq!(
        moves(|it| it.shedding_excluded_namespaces.push("t/n".into())),
        0
    );
}

#[test]
fn bundles_stay_within_their_isolation_policy() {
    let mut manager = manager(Settings::default(), &["a:1", "p2:1", "s1:1"]);
    isolate(&mut manager, "1");
    let mut owned = bundles("iso", &[20; 4]);
    owned.extend(bundles("aaa", &[20; 2]));
    manager.update_broker(at(0), "p1:1", &report(&owned));
    let moves = shed(&mut manager, 0);
    assert_eq!(moves.len(), 3);
    let is_isolated = |it: &Move| it.to == "p2:1" && it.bundle.namespace.local() == "iso";
    assert!(moves.iter().all(is_isolated), "{moves:?}");
}

#[test]
fn a_move_does_not_join_the_namespaces_of_an_anti_affinity_group() {
    let mut manager = skewed(Settings::default(), &[20; 4]);
    manager.update_broker(at(0), "b:1", &report(&bundles("m", &[0])));
    join_group(&mut manager, "n");
    join_group(&mut manager, "m");
    assert_eq!(shed(&mut manager, 0), []);
    let policies = paths::local_policies(&bundle("m", 0).namespace);
    manager.metadata_changed("c", &policies, None);
    assert_eq!(shed(&mut manager, 4).len(), 2);
}
