use super::*;

#[test]
fn quantiles_cover_the_last_period() {
    let metrics = Metrics::default();
    let record = |milliseconds, count| {
        let done = std::iter::repeat_n((1, true), count);
        metrics
            .adds
            .record(Duration::from_millis(milliseconds), done);
    };
    let quantile = |quantile| metrics.adds.lock()[1].quantile(quantile);
    record(2, 99);
    record(100, 1);
    assert!(quantile(0.5).is_nan());
    metrics.end_period();
    assert!((2.0..2.2).contains(&quantile(0.99)));
    assert!((100.0..110.0).contains(&quantile(1.0)));
    metrics.end_period();
    assert!(quantile(0.5).is_nan());
}
