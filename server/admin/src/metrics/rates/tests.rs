use super::Rates;
use hulse_model::{Instant, Now};

fn second(second: u64) -> Instant {
    Now::at_millis(second * 1000).instant
}

#[test]
fn rates_cover_the_interval_between_scrapes() {
    let mut rates = Rates::default();
    let mut scrape = |seconds, totals| {
        let mut scrape = rates.begin_scrape(second(seconds));
        let found = scrape.rates_of(&"t", totals, [0; 4]);
        scrape.finish();
        found
    };
    assert_eq!(scrape(0, [100, 1000, 0, 0]), [0.0; 4]);
    assert_eq!(scrape(5, [200, 1000, 0, 0]), [0.0; 4], "too close");
    assert_eq!(scrape(20, [300, 3000, 20, 0]), [10.0, 100.0, 1.0, 0.0]);
    let too_close = scrape(25, [900, 9000, 90, 0]);
    assert_eq!(too_close, [10.0, 100.0, 1.0, 0.0], "too close");
    assert_eq!(scrape(30, [10, 0, 0, 0]), [0.0; 4], "counters were reset");
}

#[test]
fn rates_stay_per_key_when_keys_change() {
    let mut rates = Rates::default();
    let mut scrape = |seconds, all: &[(&'static str, u64)]| {
        let mut scrape = rates.begin_scrape(second(seconds));
        let found = all.iter().map(|(key, total)| {
            let baseline = if *key == "level" { *total } else { 0 };
            scrape.rates_of(key, [*total], [baseline])[0]
        });
        let found: Vec<f64> = found.collect();
        scrape.finish();
        found
    };
    scrape(0, &[("a", 1000), ("c", 500), ("e", 70_000), ("f", 1)]);
    let found = scrape(10, &[("b", 20), ("c", 600), ("f", 1), ("level", 9)]);
    assert_eq!(found, [2.0, 10.0, 0.0, 0.0]);
    let found = scrape(20, &[("c", 600), ("e", 10), ("level", 19)]);
    assert_eq!(found, [0.0, 1.0, 1.0]);
}

#[test]
fn unfinished_scrape_is_ignored() {
    let mut rates = Rates::default();
    for (seconds, all, ends) in [(0, [1, 100], true), (10, [1, 0], false)] {
        let mut scrape = rates.begin_scrape(second(seconds));
        for (key, total) in all.into_iter().enumerate().take(if ends { 2 } else { 1 }) {
            scrape.rates_of(&key, [total], [0]);
        }
        if ends {
            scrape.finish();
        }
    }
    let mut scrape = rates.begin_scrape(second(20));
    assert_eq!(
        scrape.rates_of(&1, [120], [0]),
        [1.0],
        "the key must not be treated as new"
    );
}
