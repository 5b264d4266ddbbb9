use crate::histogram::Histogram;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

#[test]
fn buckets_of_a_histogram_add_up() {
    let histogram = Histogram::default();
    for micros in [5, 10, 11, 20_000_000] {
        histogram.record(Duration::from_micros(micros));
    }
    let mut output = String::new();
    histogram.render("turn_seconds", "cluster=\"c\"", &mut output);
    assert!(
        output.contains("turn_seconds_bucket{cluster=\"c\",le=\"0.00001\"} 2\n"),
        "{output}"
    );
    assert!(output.contains("le=\"0.000025\"} 3\n"), "{output}");
    assert!(output.contains("le=\"10\"} 3\n"), "{output}");
    assert!(output.contains("le=\"+Inf\"} 4\n"), "{output}");
    assert!(
        output.contains("turn_seconds_count{cluster=\"c\"} 4\n"),
        "{output}"
    );
}

/// A sample recorded during rendering must not appear to have taken more than ten seconds.
#[test]
fn concurrent_samples_do_not_appear_as_overflow() {
    let histogram = Histogram::default();
    let done = AtomicBool::new(false);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !done.load(Relaxed) {
                histogram.record(Duration::from_micros(5));
            }
        });
        for _ in 0..1000 {
            let mut output = String::new();
            histogram.render("t", "", &mut output);
            let value = |bound: &str| {
                let (_, rest) = output.split_once(bound)?;
                rest.lines().next()?.parse::<u64>().ok()
            };
            let all = value("le=\"+Inf\"} ");
            if all.is_none() || all != value("le=\"0.00001\"} ") {
                done.store(true, Relaxed);
                panic!("{output}");
            }
        }
        done.store(true, Relaxed);
    });
}
