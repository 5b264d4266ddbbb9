use super::*;

fn published(messages_in: u64) -> [(Bundle, BundleCounters); 1] {
    let counters = BundleCounters {
        messages_in,
        ..BundleCounters::default()
    };
    [(bundle("n", 0), counters)]
}

#[test]
fn a_rate_starts_at_its_first_sample_and_is_then_smoothed() {
    let mut tracker = LoadTracker::new(Settings::default());
    for minute in 0..=20 {
        tracker.sample(at(60 * minute), published(6000 * minute));
        let expected = if minute == 0 { 0.0 } else { 100.0 };
        assert_eq!(filled(&tracker).msg_rate_in, expected);
    }
    // The sampling interval does not change the weight of a minute.
    for second in (1205..=1260).step_by(5) {
        tracker.sample(at(second), published(120_000));
    }
    assert!((filled(&tracker).msg_rate_in - 90.0).abs() < 1e-6);
    tracker.sample(at(1320), published(0));
    assert!((filled(&tracker).msg_rate_in - 90.0).abs() < 1e-6);
}

#[test]
fn a_report_of_ten_thousand_bundles_is_bounded_and_lists_the_busiest() {
    for name_length in [1, 200] {
        let name = |index: u32| bundle(&format!("{index:0name_length$}"), 0);
        let bundles: Vec<_> = (0..10_000).map(|it| (name(it), it.into())).collect();
        let report = report(&bundles);
        let json = report.to_json();
        assert!(json.len() < 256 * 1024, "{} bytes", json.len());
        assert_eq!((report.num_bundles, report.num_topics), (10_000, 10_000));
        assert!(report.last_stats.contains_key(&name(9_999).to_string()));
        assert_eq!(LoadReport::from_json(&json).unwrap(), report);
    }
}

#[test]
fn a_report_has_the_field_names_of_pulsar() {
    let json = report(&[(bundle("n", 0), 2)]).to_json();
    let json: Value = serde_json::from_slice(&json).unwrap();
    assert_eq!(json["loadReportType"], "LocalBrokerData");
    assert_eq!(json["implementation"], "hulse");
    assert_eq!(json["pulsarServiceUrl"], "pulsar://a:2");
    assert_eq!(json["bundles"], json!(["t/n/0x00000000_0x00000001"]));
    let stats = &json["lastStats"]["t/n/0x00000000_0x00000001"];
    assert_eq!(stats["msgThroughputIn"], 2e6);
}

#[test]
fn a_report_is_published_when_it_changes_or_is_old() {
    let mut tracker = LoadTracker::new(Settings::default());
    let mut is_due = |second: u64, rate: u64, draining: bool| {
        let mut report = report(&[(bundle("n", 0), rate)]);
        report.draining = draining;
        tracker.should_publish(at(second), &report, 5)
    };
    assert!(is_due(0, 100, false));
    assert!(!is_due(5, 109, false));
    assert!(is_due(10, 111, false));
    assert!(!is_due(65, 115, false));
    assert!(is_due(70, 115, false));
    assert!(!is_due(965, 115, false));
    assert!(is_due(970, 115, false));
    assert!(is_due(975, 115, true));
}

#[test]
fn a_cluster_of_any_size_reports_a_changing_load_about_once_a_second() {
    for brokers in [5, 50, 200] {
        let mut tracker = LoadTracker::new(Settings::default());
        let reports = (0..200).filter(|step| {
            let report = report(&[(bundle("n", 0), 100 + step % 2 * 100)]);
            tracker.should_publish(at(5 * step), &report, brokers)
        });
        let total = brokers * reports.count();
        assert!((1000..=1200).contains(&total), "{total} of {brokers}");
    }
}

#[test]
fn a_large_cluster_hears_early_of_a_new_bundle_and_of_overload() {
    let mut tracker = LoadTracker::new(Settings::default());
    let mut is_due = |second: u64, usage: f64| {
        tracker.sample(at(second), published(1000 * second * second));
        let mut report = filled(&tracker);
        (report.cpu.usage, report.cpu.limit) = (usage, 100.0);
        tracker.should_publish(at(second), &report, 200)
    };
    let due = (0..100).step_by(5).filter(|second| is_due(*second, 0.0));
    assert_eq!(Vec::from_iter(due), [0, 20, 40]);
    assert!(is_due(100, 90.0));
}

/// The bundles chosen in each of four checks, of `count` bundles that add `per_minute`.
fn splits(count: u32, existing: usize, per_minute: BundleCounters) -> Vec<usize> {
    let mut tracker = LoadTracker::new(Settings::default());
    let mut chosen = Vec::new();
    for minute in 0..=4 {
        let counters = BundleCounters {
            messages_out: minute * per_minute.messages_out,
            bytes_out: minute * per_minute.bytes_out,
            ..per_minute
        };
        let bundles = (0..count).map(|index| (bundle("n", index), counters));
        tracker.sample(at(60 * minute), bundles);
        if minute > 0 {
            chosen.push(tracker.bundles_to_split(|_| existing).len());
        }
    }
    chosen
}

#[test]
fn a_bundle_is_split_after_exceeding_a_limit_four_times() {
    let counters = |topics: u64, consumers: u64, rate: u64, throughput: u64| BundleCounters {
        topics,
        consumers,
        messages_out: 60 * rate,
        bytes_out: 60 * throughput,
        ..BundleCounters::default()
    };
    let large = [
        counters(1001, 0, 0, 0),
        counters(2, 1001, 0, 0),
        counters(2, 0, 30_001, 0),
        counters(2, 0, 0, 105 * MB),
    ];
    for counters in large {
        assert_eq!(splits(1, 4, counters), [0, 0, 0, 1]);
    }
    assert_eq!(splits(1, 4, counters(1000, 1000, 30_000, 104 * MB)), [0; 4]);
    assert_eq!(splits(1, 4, counters(1, 1001, 0, 0)), [0; 4]);
    assert_eq!(splits(20, 20, large[0]), [0, 0, 0, 10]);
    assert_eq!(splits(20, 126, large[0]), [0, 0, 0, 2]);
}
