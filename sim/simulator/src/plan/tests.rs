use super::*;

#[test]
fn every_switch_is_on_in_some_seeds_and_off_in_others() {
    let plans = Vec::from_iter((1..=3000).map(Plan::random));
    for switch in Switch::ALL {
        let count = plans.iter().filter(|it| it.has(*switch)).count();
        assert!((20..2000).contains(&count), "{switch}: {count}");
    }
}

#[test]
fn most_seeds_with_many_switches_discard_nothing() {
    let mut plans = Vec::from_iter((1..=2000).map(Plan::random));
    let discarding = Switches::from(DISCARDING);
    plans.retain(|plan| plan.switches.difference(&discarding).count() >= 30);
    let discards = |plan: &&Plan| {
        plan.has_any(&DISCARDING) || plan.quota_policy() == Some("consumer_backlog_eviction")
    };
    let percent = 100 * plans.iter().filter(discards).count() / plans.len();
    assert!((8..20).contains(&percent), "{percent}");
}

#[test]
fn switches_that_cannot_run_are_left_out() {
    use Switch::*;
    let left = |switches: &[Switch]| {
        Vec::from_iter(Plan::with(1, switches.iter().copied().collect()).switches)
    };
    assert_eq!(left(&[Chunks, Restore, ApacheBookies]), [Chunks]);
    assert_eq!(left(&[Cluster, BitFlips]), [Cluster, BitFlips]);
    assert_eq!(
        left(&[Cluster, ApacheBookies, BitFlips]),
        [Cluster, ApacheBookies]
    );
}
