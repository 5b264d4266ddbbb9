//! Entry filters: rejected messages are not delivered, cost no permits and do not block the
//! subscription.

use super::fixture::*;
use crate::{FilterTotals, TopicSettings};
use bytes::Bytes;
use hulse_entry_filter::{Filter, PROPERTY};
use hulse_events::*;
use hulse_model::Position;
use hulse_pulsar_wire::batch::BatchBuilder;
use hulse_pulsar_wire::entry::encode_entry;
use hulse_pulsar_wire::proto::{KeyValue, MessageMetadata, SingleMessageMetadata};
use proptest::prelude::*;
use proptest::test_runner::{Config, RngSeed};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

const EU: &str = "properties.region == 'eu'";

/// An entry with one message per region; a batch if there are several.
pub(super) fn entry_for_regions(regions: &[&str]) -> Bytes {
    let region = |region: &&str| KeyValue {
        key: Some("region".to_owned()),
        value: Some((*region).to_owned()),
    };
    let mut metadata = MessageMetadata {
        producer_name: Some("p".to_owned()),
        sequence_id: Some(1),
        publish_time: Some(1),
        ..MessageMetadata::default()
    };
    if let [one] = regions {
        metadata.properties = vec![region(one)];
        return encode_entry(&metadata, b"one");
    }
    let mut batch = BatchBuilder::new();
    for one in regions {
        let single = SingleMessageMetadata {
            properties: vec![region(one)],
            ..SingleMessageMetadata::default()
        };
        batch.push(single, b"one of several");
    }
    metadata.num_messages_in_batch = Some(regions.len() as i32);
    encode_entry(&metadata, &batch.finish())
}

/// A topic with one entry per list of regions.
fn fixture(entries: &[&[&str]]) -> Fixture {
    let mut fixture = Fixture::new();
    publish(&mut fixture, entries);
    fixture
}

fn publish(fixture: &mut Fixture, entries: &[&[&str]]) {
    fixture.producer(900, 1, None);
    for (sequence_id, regions) in (0..).zip(entries) {
        fixture.publish_entry(900, 1, sequence_id, entry_for_regions(regions));
    }
    fixture.events.clear();
}

fn filter(text: &str) -> Option<Filter> {
    Some(Filter::parse(text).unwrap())
}

fn with_consumer_filter(consumer_id: u64, kind: SubscriptionType, text: &str) -> AddConsumer {
    AddConsumer {
        filter: filter(text),
        ..subscribe(consumer_id, kind)
    }
}

fn with_subscription_filter(consumer_id: u64, text: &str) -> AddConsumer {
    AddConsumer {
        properties: vec![(PROPERTY.to_owned(), text.to_owned())],
        ..subscribe(consumer_id, SubscriptionType::Shared)
    }
}

fn backlog(fixture: &Fixture) -> u64 {
    fixture.topic.stats().subscriptions[0].backlog_entries
}

#[test]
fn rejected_messages_are_acked_and_cost_no_permit() {
    for kind in SubscriptionType::ALL {
        let mut fixture = fixture(&[&["eu"], &["us"], &["us"], &["eu"], &["us"], &["eu"]]);
        fixture.subscribe(1, with_consumer_filter(1, kind, EU));
        fixture.advance(1000);
        fixture.flow(1, 1, 2);
        assert_eq!(fixture.take_entry_ids(1), [0, 3], "{kind:?}");
        fixture.ack(1, 1, &[at(0), at(3)]);
        // Filtering continues only when a consumer has permits.
        assert_eq!(backlog(&fixture), 2);
        fixture.flow(1, 1, 10);
        assert_eq!(fixture.take_entry_ids(1), [5]);
        let why = fixture
            .topic
            .why("sub", Some(at(1)), fixture.now())
            .unwrap();
        assert_eq!(why.reason, "filtered");
        let stats = &fixture.topic.stats().subscriptions[0];
        assert_eq!(stats.consumers[0].permits, 9);
        let expected = FilterTotals {
            evaluated: 6,
            rejected: 3,
            failed: 0,
        };
        assert_eq!(stats.filtered, expected);
    }
}

#[test]
fn filtered_batch_costs_only_accepted_messages() {
    let mut fixture = fixture(&[&["eu", "us", "eu", "us"], &["us", "us"], &["eu", "eu"]]);
    fixture.subscribe(1, with_consumer_filter(1, SubscriptionType::Shared, EU));
    fixture.flow(1, 1, 10);
    let got = fixture.take_deliveries(1);
    let seen: Vec<_> = got
        .iter()
        .map(|one| (one.position, one.permits, one.ack_set.clone()))
        .collect();
    assert_eq!(seen, [(at(0), 2, Some(bits(&[0, 2]))), (at(2), 2, None)]);
    let stats = &fixture.topic.stats().subscriptions[0];
    assert_eq!((stats.unacked_messages, stats.consumers[0].permits), (4, 6));
    // Ack one message at a time, like a client with batch index acks that is unaware of the
    // filtered messages.
    for left in [&[1, 2, 3][..], &[1, 3]] {
        fixture.ack_with(1, 1, None, AckKind::Individual, at(0), Some(bits(left)));
    }
    assert_eq!(backlog(&fixture), 1);
}

#[test]
fn redeliveries_are_filtered() {
    let mut fixture = fixture(&[&["us"], &["eu", "us"]]);
    fixture.subscribe(1, with_consumer_filter(1, SubscriptionType::Shared, EU));
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_deliveries(1)[0].permits, 1);
    fixture.redeliver(1, 1, &[at(1)], None);
    assert_eq!(fixture.take_deliveries(1)[0].permits, 1);
    fixture.seek(1, SeekTarget::Id(at(0), None));
    fixture.advance(10);
    fixture.take_events();
    fixture.subscribe(2, with_consumer_filter(1, SubscriptionType::Shared, EU));
    fixture.flow(2, 1, 10);
    let got = fixture.take_deliveries(2);
    assert_eq!((got.len(), got[0].position, got[0].permits), (1, at(1), 1));
}

#[test]
fn a_subscription_keeps_its_own_filter() {
    let mut fixture = fixture(&[&["eu"], &["us"], &["eu"]]);
    fixture.subscribe(1, with_subscription_filter(1, EU));
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [0, 2]);
    fixture.advance(1000);
    fixture.crash();
    // The stored filter applies whether or not a consumer repeats it.
    fixture.subscribe(2, subscribe(1, SubscriptionType::Shared));
    fixture.flow(2, 1, 10);
    assert_eq!(fixture.take_entry_ids(2), [0, 2]);
    fixture.subscribe(3, with_subscription_filter(1, EU));
    assert!(matches!(
        fixture.take_events_for(3)[..],
        [SessionEvent::Subscribed { .. }]
    ));
    // A different filter is rejected.
    fixture.subscribe(4, with_subscription_filter(1, "key == 'a'"));
    let rejected = &fixture.take_events_for(4)[0];
    assert_eq!(code(rejected), Some(ErrorCode::NotAllowedError));
    assert!(text(rejected).contains(EU), "{}", text(rejected));
}

#[test]
fn filter_is_updated_with_subscription_properties() {
    let mut fixture = fixture(&[&["eu"], &["us"]]);
    fixture.subscribe(1, with_subscription_filter(1, EU));
    let op = AdminOp::SetProperties {
        subscription: "sub".to_owned(),
        properties: vec![(PROPERTY.to_owned(), "properties.region == 'us'".to_owned())],
    };
    let op = Box::new(op);
    fixture.send(5, TopicCommand::Admin { request_id: 1, op });
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [1]);
}

#[test]
fn consumers_must_use_the_same_filter() {
    let mut fixture = fixture(&[]);
    let kind = SubscriptionType::Shared;
    fixture.subscribe(1, with_consumer_filter(1, kind, EU));
    fixture.subscribe(2, with_consumer_filter(1, kind, EU));
    assert_eq!(code(&fixture.take_events_for(2)[0]), None);
    for other in [
        with_consumer_filter(1, kind, "key == 'a'"),
        subscribe(1, kind),
    ] {
        fixture.subscribe(3, other);
        let rejected = &fixture.take_events_for(3)[0];
        assert_eq!(code(rejected), Some(ErrorCode::ConsumerBusy));
        assert!(text(rejected).contains(EU), "{}", text(rejected));
    }
    // Once all consumers have left, the next one sets the filter.
    fixture.close_consumer(1, 1);
    fixture.close_consumer(2, 1);
    fixture.subscribe(4, subscribe(1, kind));
    fixture.flow(4, 1, 10);
    publish(&mut fixture, &[&["us"]]);
    assert_eq!(fixture.topic.stats().subscriptions[0].messages_out, 1);
}

#[test]
fn topic_filter_applies_to_all_subscriptions() {
    let mut fixture = Fixture::with(|settings| settings.entry_filter = filter(EU));
    publish(&mut fixture, &[&["eu"], &["us"], &["eu"]]);
    fixture.subscribe(
        1,
        with_consumer_filter(1, SubscriptionType::Shared, "key == ''"),
    );
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [0, 2]);
    let mut settings = TopicSettings::clone(&fixture.settings);
    settings.entry_filter = None;
    fixture.change_settings(Arc::new(settings));
    publish(&mut fixture, &[&["us"]]);
    assert_eq!(fixture.topic.stats().subscriptions[0].messages_out, 3);
}

#[test]
fn why_distinguishes_acked_and_filtered_batch_messages() {
    let mut fixture = fixture(&[&["eu", "us", "eu", "eu"]]);
    let why = |fixture: &Fixture, index| {
        let found = fixture
            .topic
            .why_batch_index("sub", at(0), index, fixture.now());
        found.unwrap().reason
    };
    fixture.subscribe(1, with_consumer_filter(1, SubscriptionType::Shared, EU));
    fixture.flow(1, 1, 10);
    fixture.ack_with(1, 1, None, AckKind::Individual, at(0), Some(bits(&[2, 3])));
    let reasons = [0, 1, 2].map(|index| why(&fixture, index));
    assert_eq!(reasons, ["acknowledged", "filtered", "delivered"]);
    fixture.ack(1, 1, &[at(0)]);
    let reasons = [0, 1, 2].map(|index| why(&fixture, index));
    assert_eq!(reasons, ["acknowledged", "filtered", "acknowledged"]);
}

#[test]
fn failed_evaluation_delivers_and_is_counted() {
    let mut fixture = fixture(&[&["eu"], &["7"]]);
    let number = "int(properties.region) > 7";
    fixture.subscribe(1, with_consumer_filter(1, SubscriptionType::Shared, number));
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [0]);
    let expected = FilterTotals {
        evaluated: 2,
        rejected: 1,
        failed: 1,
    };
    assert_eq!(fixture.topic.stats().subscriptions[0].filtered, expected);
}

#[test]
fn entry_acked_after_seek_is_not_reported_as_filtered() {
    let mut fixture = fixture(&[&["us"], &["eu"]]);
    let why = |fixture: &Fixture| {
        let found = fixture
            .topic
            .why("sub", Some(at(0)), fixture.now())
            .unwrap();
        found.reason
    };
    fixture.subscribe(1, with_consumer_filter(1, SubscriptionType::Shared, EU));
    fixture.flow(1, 1, 10);
    assert_eq!(
        (fixture.take_entry_ids(1), why(&fixture)),
        (vec![1], "filtered".into())
    );
    fixture.close_consumer(1, 1);
    fixture.subscribe(2, subscribe(1, SubscriptionType::Shared));
    fixture.seek(2, SeekTarget::Id(Position::EARLIEST, None));
    fixture.subscribe(3, subscribe(1, SubscriptionType::Shared));
    fixture.flow(3, 1, 10);
    assert_eq!(fixture.take_entry_ids(3), [0, 1]);
    fixture.ack(3, 1, &[at(0)]);
    assert_eq!(why(&fixture), "acknowledged");
}

#[test]
fn expensive_filtering_yields() {
    let regions: Vec<&str> = vec!["us"; 5000];
    let mut fixture = fixture(&[&regions, &regions, &["eu"]]);
    fixture.subscribe(1, with_consumer_filter(1, SubscriptionType::Shared, EU));
    fixture.flow(1, 1, 10);
    assert!(fixture.take_deliveries(1).is_empty());
    let why = fixture.topic.why("sub", None, fixture.now()).unwrap();
    assert_eq!(why.reason, "filtering");
    assert_eq!(fixture.find_unexplained(), None);
    fixture.advance(0);
    assert_eq!(fixture.take_entry_ids(1), [2]);
}

#[test]
fn non_persistent_topics_filter_too() {
    let mut fixture = Fixture::named("non-persistent://public/default/t", |_| {});
    fixture.subscribe(1, with_consumer_filter(1, SubscriptionType::Shared, EU));
    fixture.flow(1, 1, 10);
    fixture.take_events();
    fixture.producer(900, 1, None);
    for regions in [&["us"][..], &["eu"], &["us", "eu"], &["us", "us"]] {
        fixture.publish_entry(900, 1, 0, entry_for_regions(regions));
    }
    let got = fixture.take_deliveries(1);
    let sets: Vec<_> = got.iter().map(|one| one.ack_set.clone()).collect();
    assert_eq!(sets, [None, Some(bits(&[1]))]);
    let stats = fixture.topic.stats();
    assert_eq!(stats.subscriptions[0].consumers[0].permits, 8);
    assert_eq!(stats.messages_dropped, 0);
}

/// Random operations on batches. Exactly the matching messages must be delivered, and the backlog
/// must end up empty.
struct Scenario {
    fixture: Fixture,
    kind: SubscriptionType,
    /// Which messages of each entry match the filter.
    entries: BTreeMap<Position, Vec<bool>>,
    received: BTreeSet<(Position, usize)>,
    held: Vec<Position>,
}

impl Scenario {
    fn new(kind: SubscriptionType) -> Scenario {
        let mut scenario = Scenario {
            fixture: Fixture::new(),
            kind,
            entries: BTreeMap::new(),
            received: BTreeSet::new(),
            held: Vec::new(),
        };
        scenario.connect();
        scenario
    }

    fn connect(&mut self) {
        self.held.clear();
        self.fixture
            .subscribe(1, with_consumer_filter(1, self.kind, EU));
        self.fixture.producer(900, 1, None);
    }

    fn step(&mut self, action: u8, n: u8) {
        let some = (!self.held.is_empty()).then(|| n as usize % self.held.len().max(1));
        match (action % 8, some) {
            (0..=2, _) => {
                let wanted: Vec<bool> = (0..=n % 5).map(|bit| n >> bit & 1 == 1).collect();
                let region = |wanted: &bool| if *wanted { "eu" } else { "us" };
                let regions: Vec<&str> = wanted.iter().map(region).collect();
                let sequence_id = self.entries.len() as u64;
                self.fixture
                    .publish_entry(900, 1, sequence_id, entry_for_regions(&regions));
                let events = self.fixture.take_events_for(900);
                let Some(SessionEvent::Stored { position, .. }) = events.last() else {
                    panic!("{events:?}");
                };
                self.entries.insert(*position, wanted);
            }
            (3, _) => self.fixture.flow(1, 1, u32::from(n % 8) + 1),
            (4, Some(at)) => {
                let position = self.held.remove(at);
                self.fixture.ack(1, 1, &[position]);
            }
            (5, Some(at)) if self.kind == SubscriptionType::Shared => {
                let position = self.held.remove(at);
                self.fixture.redeliver(1, 1, &[position], None);
            }
            (6, _) if n.is_multiple_of(3) => {
                self.fixture.crash();
                self.connect();
            }
            _ => self.fixture.advance(u64::from(n) * 10),
        }
        self.check_deliveries();
    }

    fn check_deliveries(&mut self) {
        for delivery in self.fixture.take_deliveries(1) {
            let position = delivery.position;
            let wanted = &self.entries[&position];
            let is_sent = |index: &usize| {
                let set = delivery.ack_set.as_ref();
                set.is_none_or(|set| set.contains(*index as u32))
            };
            let sent: Vec<usize> = (0..wanted.len()).filter(is_sent).collect();
            assert_eq!(sent.len(), delivery.permits as usize);
            assert!(
                sent.iter().all(|index| wanted[*index]),
                "a filtered message was delivered"
            );
            self.received
                .extend(sent.iter().map(|index| (position, *index)));
            self.held.push(position);
        }
    }

    fn finish(&mut self) {
        self.fixture.flow(1, 1, 10_000);
        self.check_deliveries();
        let held = std::mem::take(&mut self.held);
        self.fixture.ack(1, 1, &held);
        assert_eq!(backlog(&self.fixture), 0);
        let all = self.entries.iter().flat_map(|(position, wanted)| {
            let messages = wanted.iter().enumerate().filter(|(_, wanted)| **wanted);
            messages.map(|(index, _)| (*position, index))
        });
        assert_eq!(self.received, all.collect());
    }
}

proptest! {
    #![proptest_config(Config {
        cases: 300,
        failure_persistence: None,
        rng_seed: RngSeed::Fixed(9),
        ..Config::default()
    })]

    #[test]
    fn exactly_the_matching_messages_are_delivered(is_shared: bool, steps in proptest::collection::vec(any::<(u8, u8)>(), 1..150)) {
        let mut scenario = Scenario::new(match is_shared {
            true => SubscriptionType::Shared,
            false => SubscriptionType::Exclusive,
        });
        for (action, n) in steps {
            scenario.step(action, n);
        }
        scenario.finish();
    }
}

fn change(fixture: &mut Fixture, act: impl FnOnce(&mut TopicSettings)) {
    let mut settings = TopicSettings::clone(&fixture.settings);
    act(&mut settings);
    fixture.change_settings(Arc::new(settings));
}

#[test]
fn new_filter_applies_to_last_evaluated_entry() {
    let mut fixture = Fixture::with(|settings| settings.entry_filter = filter("key == ''"));
    publish(&mut fixture, &[&["us"]]);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [0]);
    change(&mut fixture, |settings| {
        settings.entry_filter = filter(EU);
    });
    fixture.redeliver(1, 1, &[at(0)], None);
    assert_eq!(fixture.take_deliveries(1), []);
    assert_eq!(fixture.topic.stats().subscriptions[0].backlog_entries, 0);
}

/// Partly matching entries, with a rate limit of one entry's size per second.
#[test]
fn partly_filtered_batch_counts_once_against_byte_rate() {
    let bytes = entry_for_regions(&["eu", "us"]).len() as u64;
    let mut fixture = Fixture::with(|settings| {
        settings.throttle_filtered_entries = true;
        settings.entry_filter = filter(EU);
        settings.subscription_dispatch_rate = Rate {
            messages: 0,
            bytes,
            period: std::time::Duration::from_secs(1),
        };
    });
    publish(&mut fixture, &[&["eu", "us"][..]; 20]);
    fixture.advance(5000);
    fixture.consumer(1, 1, SubscriptionType::Shared);
    fixture.flow(1, 1, 100);
    fixture.advance(9_900);
    let got = fixture.take_deliveries(1).len();
    assert!((10..=12).contains(&got), "{got}");
}
