use super::*;

fn topic(index: usize) -> Scope {
    Scope::Topic(index.to_string())
}

fn point(rate_in: f32, lag: u64) -> Point {
    Point {
        rate_in,
        lag,
        ..Point::default()
    }
}

fn record(history: &History, seconds: u64, lag: u64) {
    history.record(seconds * 1000, [(Scope::Total, point(0.0, lag))].into());
}

fn lags(series: &Series) -> Vec<(u64, u64)> {
    series
        .points
        .iter()
        .map(|it| (it.time / 1000, it.lag))
        .collect()
}

#[test]
fn an_hour_is_kept_whatever_the_clock_does() {
    let history = History::default();
    let read = || lags(&history.read(&Scope::Total));
    (1..=400).for_each(|it| record(&history, it * 10, it));
    assert_eq!(read(), Vec::from_iter((41..=400).map(|it| (it * 10, it))));
    record(&history, 420, 1);
    record(&history, 440, 2);
    assert_eq!(read(), [(410, 41), (420, 1), (430, 2), (440, 2)]);
    record(&history, 1_000_000_000, 3);
    assert_eq!(read(), [(1_000_000_000, 3)]);
}

#[test]
fn the_busiest_of_each_kind_are_kept_while_others_come_and_go() {
    let (history, idle) = (History::default(), Scope::Namespace("a/b".into()));
    for round in 1..=20 {
        let others = (0..200).map(|it| (topic(round * 1000 + it), point(0.0, it as u64)));
        let steady = [(topic(9), point(0.1, 0)), (idle.clone(), Point::default())];
        history.record(round as u64 * 10_000, others.chain(steady).collect());
        assert!(history.series.lock().unwrap().len() <= SERIES_MAX);
    }
    let scopes = [
        idle,
        topic(9),
        topic(20_151),
        topic(20_150),
        topic(19_199),
        topic(1199),
    ];
    assert_eq!(
        scopes.map(|it| history.read(&it).points.len()),
        [20, 20, 1, 0, 1, 0]
    );
}

#[test]
fn a_sum_ends_where_a_broker_has_not_sampled_yet() {
    let brokers: [History; 3] = Default::default();
    [10, 20, 30]
        .into_iter()
        .for_each(|it| record(&brokers[0], it, 1));
    record(&brokers[1], 20, 5);
    let sum = Series::sum(brokers.map(|it| it.read(&Scope::Total)).into());
    assert_eq!(lags(&sum), [(10, 1), (20, 6)]);
    assert_eq!(sum.since, Some(20_000));
}
