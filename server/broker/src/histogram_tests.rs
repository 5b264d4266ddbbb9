use crate::histogram::Histogram;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

#[test]
fn buckets_of_a_histogram_add_up() {
    let histogram = Histogram::default();
    for micros in [5, 10, 11, 20_000_000] {
        histogram.record(Duration::from_micros(micros));
    }
    let mut page = String::new();
    histogram.render("turn_seconds", "cluster=\"c\"", &mut page);
    assert!(
        page.contains("turn_seconds_bucket{cluster=\"c\",le=\"0.00001\"} 2\n"),
        "{page}"
    );
    assert!(page.contains("le=\"0.000025\"} 3\n"), "{page}");
    assert!(page.contains("le=\"10\"} 3\n"), "{page}");
    assert!(page.contains("le=\"+Inf\"} 4\n"), "{page}");
    assert!(
        page.contains("turn_seconds_count{cluster=\"c\"} 4\n"),
        "{page}"
    );
}

/// It is read while desks take turns: one of them looked as if it had taken more than ten seconds.
#[test]
fn what_is_recorded_meanwhile_took_no_longer_than_it_did() {
    let histogram = Histogram::default();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Relaxed) {
                histogram.record(Duration::from_micros(5));
            }
        });
        for _ in 0..1000 {
            let mut page = String::new();
            histogram.render("t", "", &mut page);
            let value = |bound: &str| {
                let (_, rest) = page.split_once(bound)?;
                rest.lines().next()?.parse::<u64>().ok()
            };
            let all = value("le=\"+Inf\"} ");
            if all.is_none() || all != value("le=\"0.00001\"} ") {
                done.store(true, Relaxed);
                panic!("{page}");
            }
        }
        done.store(true, Relaxed);
    });
}
