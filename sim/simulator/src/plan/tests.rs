use super::*;

#[test]
fn every_switch_is_on_in_some_seeds_and_off_in_others() {
    let plans = Vec::from_iter((1..=300).map(Plan::random));
    for switch in Switch::ALL {
        let count = plans.iter().filter(|it| it.has(*switch)).count();
        assert!((3..200).contains(&count), "{switch}: {count}");
    }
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
