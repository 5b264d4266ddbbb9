//! Property test over interleavings of client commands and topic events: no panics, one response
//! per request, ordered receipts, and session and topics end up with the same producers and
//! consumers.

mod fixture;

use fixture::{Fixture, Step};
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

fn step() -> impl Strategy<Value = Step> {
    let id = 0u64..3;
    let topic = 0usize..2;
    prop_oneof![
        4 => (id.clone(), topic.clone()).prop_map(|(id, topic)| Step::Producer { id, topic }),
        8 => (id.clone(), any::<bool>()).prop_map(|(id, damaged)| Step::Send { id, corrupt: damaged }),
        2 => id.clone().prop_map(Step::CloseProducer),
        4 => (id.clone(), topic.clone()).prop_map(|(id, topic)| Step::Subscribe { id, topic }),
        2 => id.clone().prop_map(Step::Flow),
        4 => (id.clone(), any::<bool>()).prop_map(|(id, receipt)| Step::Ack { id, receipt }),
        1 => id.clone().prop_map(Step::Redeliver),
        2 => id.clone().prop_map(Step::CloseConsumer),
        2 => id.clone().prop_map(Step::Unsubscribe),
        1 => id.clone().prop_map(Step::Seek),
        1 => id.clone().prop_map(Step::LastMessageId),
        1 => id.clone().prop_map(Step::ConsumerStats),
        2 => topic.clone().prop_map(Step::Lookup),
        2 => topic.clone().prop_map(Step::Partitions),
        1 => Just(Step::ListTopics),
        1 => Just(Step::Ping),
        20 => (topic.clone(), proptest::bool::weighted(0.8)).prop_map(|(topic, succeed)| Step::TopicResponds { topic, succeed }),
        1 => (topic.clone(), id.clone(), any::<bool>()).prop_map(|(topic, id, drops_first)| Step::TopicClosesProducer { topic, id, drops_first }),
        1 => (topic.clone(), id.clone()).prop_map(|(topic, id)| Step::TopicClosesConsumer { topic, id }),
        2 => (topic.clone(), id).prop_map(|(topic, id)| Step::TopicDelivers { topic, id }),
        1 => topic.prop_map(Step::TopicProbes),
        2 => Just(Step::Written),
        1 => (1u64..4000).prop_map(Step::Wait),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 1000,
        rng_seed: RngSeed::Fixed(6650),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_request_gets_one_response(steps in proptest::collection::vec(step(), 1..200), shutdown in any::<bool>()) {
        let mut fixture = Fixture::new();
        for step in steps {
            fixture.apply(step);
        }
        fixture.run_until_idle();
        prop_assert_eq!(fixture.wrong_response_counts(), Vec::<u64>::new());
        if !fixture.closed() {
            prop_assert_eq!(fixture.session_handle_counts(), fixture.topic_handle_counts());
            prop_assert!(!fixture.paused);
        }
        if shutdown {
            fixture.shut_down();
            fixture.run_until_idle();
            prop_assert!(fixture.closed());
            prop_assert_eq!(fixture.topic_handle_counts(), (0, 0));
        }
    }
}
