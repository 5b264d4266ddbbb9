use super::Activity;

fn release_count(ticks: &[u64]) -> usize {
    let mut activity = Activity::default();
    ticks
        .iter()
        .filter(|inputs| activity.is_burst_over(**inputs))
        .count()
}

#[test]
fn memory_is_released_once_per_burst() {
    let burst = [500_000, 300_000];
    assert_eq!(release_count(&[&burst[..], &[0; 4]].concat()), 0, "not yet");
    assert_eq!(release_count(&[&burst[..], &[0; 50]].concat()), 1);
    assert_eq!(
        release_count(&[&burst[..], &[0; 9], &burst[..], &[0; 9]].concat()),
        2
    );
    assert_eq!(release_count(&[100; 50]), 0, "no burst");
}

#[test]
fn light_traffic_does_not_prevent_release() {
    let few = [&[500_000][..], &[3_000; 500]].concat();
    assert_eq!(release_count(&few), 1, "light traffic is not a burst");
    let others = [&[5_000; 200][..], &[300; 500]].concat();
    assert_eq!(release_count(&others), 1, "with steady background traffic");
    assert_eq!(release_count(&[100_000; 50]), 0, "the burst continues");
}

#[test]
fn steady_load_releases_memory_once_a_minute() {
    let mut activity = Activity::default();
    let mut released_at = Vec::new();
    for second in 1..=200 {
        if activity.should_release(5_000) {
            released_at.push(second);
        }
    }
    assert_eq!(released_at, [60, 120, 180]);
}
