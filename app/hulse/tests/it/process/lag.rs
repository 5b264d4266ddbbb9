//! Subscription lag: per-partition backlogs and rates.

use crate::support::{Broker, hulse, run, text};
use serde_json::Value;
use std::time::Instant;

#[test]
fn lag_is_reported_per_partition() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let put = |path: &str, body: &str| {
        let path = format!("/admin/v2/persistent/public/default/p/{path}");
        hulse_admin_compare::http::call(&broker.web, "PUT", &path, body)
            .unwrap()
            .status
    };
    assert_eq!(
        (put("partitions", "3"), put("subscription/s", "")),
        (204, 204)
    );
    let begin = Instant::now();
    broker.produce("p-partition-0", &["a"; 5]);
    broker.produce("p-partition-2", &["b"; 2]);
    assert_eq!(broker.consume("p-partition-0", 4, &["-s", "s"]).len(), 4);

    let (status, body) = broker.get("/hulse/lag/persistent/public/default/p?subscription=s");
    let all: Vec<Value> = serde_json::from_str(&body).unwrap();
    let names = all.iter().map(|one| one["topic"].as_str().unwrap());
    let expected = [0, 1, 2].map(|at| format!("persistent://public/default/p-partition-{at}"));
    assert_eq!(
        (status, names.collect::<Vec<_>>()),
        (200, expected.iter().map(String::as_str).collect())
    );
    let numbers = |field: &str| {
        let numbers = all.iter().map(|one| one[field].as_f64());
        numbers.collect::<Vec<Option<f64>>>()
    };
    let backlog = [Some(1.0), Some(0.0), Some(2.0)];
    assert_eq!(
        (&*numbers("messages"), &*numbers("deliverable")),
        (&backlog[..], &backlog[..])
    );
    assert_eq!(numbers("guessed"), [Some(0.0); 3]);
    // There is no traffic during the measurement.
    assert_eq!(numbers("drainRate"), [Some(0.0); 3]);
    assert_eq!(numbers("secondsToDrain"), [None, Some(0.0), None]);
    let age_max = begin.elapsed().as_secs_f64() * 1000.0 + 1000.0;
    let ages = numbers("oldestAgeMillis");
    assert!(
        ages[1].is_none() && [0, 2].iter().all(|at| ages[*at].unwrap() <= age_max),
        "{ages:?}"
    );

    let url = format!("http://{}", broker.web);
    let output = text(run(&mut hulse(&["lag", "p", "s", "--url", &url])));
    let output: Vec<&str> = output.lines().collect();
    assert_eq!(output.len(), 3, "{output:?}");
    let done =
        "persistent://public/default/p-partition-1, subscription 's': everything is acknowledged";
    assert_eq!(output[1], done);
}

/// Five messages are acknowledged per message published, so the ratio is independent of machine
/// speed.
#[test]
fn publish_and_drain_rates_match_the_traffic() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let fill = [
        "produce",
        "t",
        "-m",
        "m",
        "-n",
        "20000",
        "--url",
        &broker.url,
    ];
    text(run(&mut hulse(&fill)));
    let take_five = || broker.consume("t", 5, &["-s", "s"]);
    take_five();
    let measure = || {
        std::thread::scope(|scope| {
            let request = scope.spawn(|| broker.get("/hulse/lag/persistent/public/default/t"));
            let mut rounds = 0.0;
            while !request.is_finished() {
                broker.produce("t", &["m"]);
                take_five();
                rounds += 1.0;
            }
            let all: Value = serde_json::from_str(&request.join().unwrap().1).unwrap();
            (all[0].clone(), rounds)
        })
    };
    // Retry, because the machine may stall during the one-second measurement.
    let mut tries = std::iter::repeat_with(measure).take(30);
    let found = tries.find(|(lag, _)| lag["publishRate"].as_f64() > Some(2.0));
    let (lag, rounds) = found.expect("a measurement with traffic");
    let [publish_rate, drain_rate, backlog, seconds] =
        ["publishRate", "drainRate", "messages", "secondsToDrain"]
            .map(|name| lag[name].as_f64().unwrap());
    assert!(publish_rate <= rounds, "{rounds} rounds: {lag}");
    assert!(
        (drain_rate - 5.0 * publish_rate).abs() <= 5.0,
        "a round may be cut: {lag}"
    );
    assert!(
        (seconds * (drain_rate - publish_rate) - backlog).abs() < 1.0,
        "{lag}"
    );
}
