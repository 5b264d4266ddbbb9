use super::{LatencyRecorder, PublishLatency, bucket_of, upper_bound};
use hulse_model::{Instant, Now};

#[test]
fn a_bucket_bounds_its_values_closely() {
    for micros in (0..5000).chain([1 << 20, (1 << 40) - 1, u64::MAX / 1000]) {
        let bound = upper_bound(bucket_of(micros));
        assert!(
            micros <= bound && bound <= micros + micros / 8,
            "{micros}: {bound}"
        );
    }
}

#[test]
fn quantiles_cover_the_last_complete_minute_of_all_shards() {
    let at = |millis| Now::at_millis(millis).instant;
    let (mut fast, mut slow) = (LatencyRecorder::default(), LatencyRecorder::default());
    (0..99).for_each(|_| fast.record(Instant(0), Instant(7000)));
    slow.record(at(0), at(1000));
    let merged = |now| {
        let mut all = PublishLatency::default();
        all.merge(&fast.snapshot(now));
        all.merge(&slow.snapshot(now));
        all
    };
    let quantiles = [0.0, 0.99, 1.0].map(|one| merged(at(60_000)).quantile_micros(one));
    assert_eq!(quantiles, [Some(7), Some(7), Some((1 << 20) - 1)]);
    for now in [at(59_999), at(120_000)] {
        let all = merged(now);
        assert_eq!((all.count, all.sum_micros), (100, 1_000_693));
        assert_eq!(all.quantile_micros(0.5), None);
    }
}
