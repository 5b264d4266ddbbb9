use super::*;

#[test]
fn append_latency_buckets_are_cumulative() {
    let stats = ReplicationStats {
        add_latency_buckets: [1, 2, 0, 0, 0, 0, 0, 0, 0, 4],
        add_latency_sum_micros: 8_500_000,
        ..ReplicationStats::default()
    };
    let (samples, mut histograms) = (Samples::new("c"), String::new());
    write_add_latency(&stats, &samples.common_labels(), &mut histograms);
    let text = String::from_utf8(samples.finish(histograms).flatten().collect()).unwrap();
    for end in [
        r#"_add_seconds_bucket{cluster="c",le="0.001"} 3"#,
        r#"_add_seconds_bucket{cluster="c",le="+Inf"} 7"#,
        r#"_add_seconds_sum{cluster="c"} 8.5"#,
        r#"_add_seconds_count{cluster="c"} 7"#,
    ] {
        assert!(text.lines().any(|line| line.ends_with(end)), "{text}");
    }
}
