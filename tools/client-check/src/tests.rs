//! The checker against a small client with injected bugs. `cargo xtask test check-client` runs it
//! against real clients.

mod client;

use crate::checker::Runner;
use crate::scenario::{SCENARIOS, Scenario};
use crate::{CheckError, Checker, Outcome, fuzz, junit};
use client::{Bug, TestProgram};
use hulse_transcript::Line;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(60);

fn scenario(name: &str) -> Scenario {
    *SCENARIOS.iter().find(|it| it.name == name).unwrap()
}

async fn check(bug: Bug, name: &str) -> Outcome {
    let mut runner = Runner::new(TestProgram::new(bug), TIMEOUT);
    runner.run(&scenario(name)).await.unwrap()
}

fn assert_passed(outcome: &Outcome) {
    assert!(!outcome.has_failed(), "{}", outcome.lines().join("\n"));
}

#[tokio::test]
async fn correct_client_passes_every_scenario_and_fuzz_case() {
    let mut runner = Runner::new(TestProgram::new(Bug::None), TIMEOUT);
    for scenario in SCENARIOS {
        assert_passed(&runner.run(scenario).await.unwrap());
    }
    for seed in 0..10 {
        assert_passed(&runner.fuzz(seed, SCENARIOS).await.unwrap());
    }
}

#[tokio::test]
async fn each_bug_is_found_and_named() {
    for (bug, name, expected) in [
        (
            Bug::OnePermitForCorruptBatch,
            "corrupt-batch",
            "leaked-permits",
        ),
        (
            Bug::PermitsForAckedMessages,
            "partly-acked-batch",
            "excess-permits",
        ),
        (Bug::IgnoresAckSet, "partly-acked-batch", "wrong-message"),
        (Bug::IgnoresChecksum, "corrupt-message", "wrong-message"),
        (Bug::DeliversTwice, "messages", "wrong-message"),
        (Bug::RequiresChecksum, "no-checksum", "lost-message"),
        (Bug::NoResend, "lost-send", "lost-message"),
        (Bug::NoResend, "refused-send", "lost-message"),
        (Bug::AcksWholeBatch, "half-read-batch", "wrong-ack"),
        (Bug::FloatIds, "large-ids", "wrong-ack"),
        (Bug::BadChecksum, "messages", "invalid-frame"),
        (Bug::LargeQueue, "messages", "contract"),
    ] {
        let lines = check(bug, name).await.lines();
        let expected = format!("FAILED {name}: {expected}: ");
        assert!(
            lines[0].starts_with(&expected),
            "{bug:?}: {}",
            lines.join("\n")
        );
    }
}

#[tokio::test]
async fn late_permits_are_no_leak() {
    for name in ["messages", "oversized-batch"] {
        assert_passed(&check(Bug::LatePermits, name).await);
    }
}

#[tokio::test]
async fn timeout_names_what_is_missing() {
    let lines = check(Bug::NoPong, "ping").await.lines();
    assert_eq!(lines[0], "FAILED ping: stalled: waited 60s for a PONG");
}

#[tokio::test]
async fn fuzz_failure_shrinks_to_one_batch_and_is_reported() {
    let scenarios = ["batches", "cut", "redirects", "corrupt-batch"].map(scenario);
    let is_useful = |seed: &u64| {
        let steps = fuzz::generate(*seed, &scenarios);
        steps.len() > 4 && steps.iter().any(|it| it.to_string().starts_with("corrupt"))
    };
    let seed = (0..100).find(is_useful).unwrap();
    assert_eq!(
        fuzz::generate(seed, &scenarios),
        fuzz::generate(seed, &scenarios)
    );
    let mut runner = Runner::new(TestProgram::new(Bug::OnePermitForCorruptBatch), TIMEOUT);
    let failed = runner.fuzz(seed, &scenarios).await.unwrap();
    let lines = failed.lines();
    let (size, count) = lines[1]
        .strip_prefix("  steps: corrupt-batch size=")
        .unwrap()
        .split_once(' ')
        .unwrap();
    assert!(
        size.parse::<u32>().unwrap() >= 10 && count == "count=1",
        "{lines:?}"
    );
    assert!(lines[2].starts_with("  explain: "), "{lines:?}");

    let transcript = failed.transcript().unwrap();
    let frames = transcript.lines().filter(|line| !line.starts_with('#'));
    let frames: Vec<Line> = frames.map(|line| line.parse().unwrap()).collect();
    assert!(frames.len() < 70, "{transcript}");

    let xml = junit(&[check(Bug::None, "ping").await, failed]);
    for expected in [
        r#"tests="2" failures="1""#,
        r#"<failure type="leaked-permits" message="the consumer has handled"#,
        r"&lt;log&gt; &amp; &quot;\u{1b}",
    ] {
        assert!(xml.contains(expected), "{xml}");
    }
}

#[tokio::test]
async fn program_that_does_not_connect_is_an_error() {
    let script = "read url; exit 3";
    let mut checker = Checker::new("sh".into(), vec!["-c".into(), script.into()], TIMEOUT);
    let Err(CheckError::NoConnection { reason, .. }) = checker.run(&scenario("ping")).await else {
        panic!("expected NoConnection");
    };
    assert_eq!(reason, "the program ended with exit status: 3");
    let mut checker = Checker::new("/nonexistent".into(), Vec::new(), TIMEOUT);
    assert!(matches!(
        checker.run(&scenario("ping")).await,
        Err(CheckError::Start(_))
    ));
}
