//! Random schedules of commands, delays, failures and crashes, checked against the model.

use super::model::Model;
use hulse_events::SubscriptionType;
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};

fn run(kind: SubscriptionType, steps: Vec<(u8, u8, u8)>) {
    play(Model::new(kind), steps);
}

fn play(mut model: Model, steps: Vec<(u8, u8, u8)>) {
    for step in steps {
        model.step(step);
    }
    model.finish();
}

fn config() -> Config {
    Config {
        cases: 400,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(3),
        ..Config::default()
    }
}

proptest! {
    #![proptest_config(config())]

    #[test]
    fn shared_matches_model(steps in proptest::collection::vec(any::<(u8, u8, u8)>(), 1..250)) {
        run(SubscriptionType::Shared, steps);
    }

    #[test]
    fn key_shared_matches_model(steps in proptest::collection::vec(any::<(u8, u8, u8)>(), 1..250)) {
        run(SubscriptionType::KeyShared, steps);
    }

    #[test]
    fn dead_lettering_loses_no_message(steps in proptest::collection::vec(any::<(u8, u8, u8)>(), 1..250)) {
        play(Model::with_retries(SubscriptionType::Shared), steps.clone());
        play(Model::with_retries(SubscriptionType::KeyShared), steps);
    }

    #[test]
    fn exclusive_matches_model(steps in proptest::collection::vec(any::<(u8, u8, u8)>(), 1..250)) {
        run(SubscriptionType::Exclusive, steps);
    }

    #[test]
    fn failover_matches_model(steps in proptest::collection::vec(any::<(u8, u8, u8)>(), 1..250)) {
        run(SubscriptionType::Failover, steps);
    }
}
