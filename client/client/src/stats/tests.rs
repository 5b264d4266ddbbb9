use super::*;

#[test]
fn a_quantile_is_at_most_a_quarter_too_high() {
    let recorder = LatencyRecorder::default();
    assert_eq!(recorder.snapshot().quantile(0.5), None);
    for micros in [1, 7, 999, 1024, 30_000_000] {
        let (before, latency) = (recorder.snapshot(), Duration::from_micros(micros));
        recorder.record(latency, 99);
        recorder.record(Duration::MAX, 1);
        let recent = recorder.snapshot().since(&before);
        let p99 = recent.quantile(0.99).unwrap();
        assert!(latency <= p99 && p99 <= latency * 5 / 4, "{p99:?}");
        assert!(recent.quantile(1.0).unwrap() > Duration::from_secs(3600));
    }
}
