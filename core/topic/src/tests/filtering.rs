//! Entry filters: what a subscription does not want never comes, costs nothing, and holds nothing up.

use super::world::*;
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

/// A message of each region; several make a batch.
fn from(regions: &[&str]) -> Bytes {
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

/// A topic with such entries.
fn world(entries: &[&[&str]]) -> World {
    let mut world = World::new();
    publish(&mut world, entries);
    world
}

fn publish(world: &mut World, entries: &[&[&str]]) {
    world.producer(900, 1, None);
    for (sequence_id, regions) in (0..).zip(entries) {
        world.publish_entry(900, 1, sequence_id, from(regions));
    }
    world.said.clear();
}

fn filter(text: &str) -> Option<Filter> {
    Some(Filter::parse(text).unwrap())
}

/// A consumer that names the filter itself.
fn wanting(consumer_id: u64, kind: SubscriptionType, text: &str) -> AddConsumer {
    AddConsumer {
        filter: filter(text),
        ..subscribe(consumer_id, kind)
    }
}

/// A consumer that wants a subscription with the filter.
fn of_filtered(consumer_id: u64, text: &str) -> AddConsumer {
    AddConsumer {
        properties: vec![(PROPERTY.to_owned(), text.to_owned())],
        ..subscribe(consumer_id, SubscriptionType::Shared)
    }
}

fn backlog(world: &World) -> u64 {
    world.topic.stats().subscriptions[0].backlog_entries
}

#[test]
fn what_is_not_wanted_is_acknowledged_and_costs_no_permit() {
    for kind in SubscriptionType::ALL {
        let mut world = world(&[&["eu"], &["us"], &["us"], &["eu"], &["us"], &["eu"]]);
        world.subscribe(1, wanting(1, kind, EU));
        world.flow(1, 1, 2);
        assert_eq!(world.got_entries(1), [0, 3], "{kind:?}");
        world.ack(1, 1, &[at(0), at(3)]);
        // The next one is looked for when somebody has permits.
        assert_eq!(backlog(&world), 2);
        world.flow(1, 1, 10);
        assert_eq!(world.got_entries(1), [5]);
        let why = world.topic.why("sub", Some(at(1)), world.now()).unwrap();
        assert_eq!(why.reason, "filtered");
        let stats = &world.topic.stats().subscriptions[0];
        assert_eq!(stats.consumers[0].permits, 9);
        let expected = FilterTotals {
            judged: 6,
            rejected: 3,
            failed: 0,
        };
        assert_eq!(stats.filtered, expected);
    }
}

#[test]
fn of_a_batch_the_rest_comes_at_the_price_of_the_rest() {
    let mut world = world(&[&["eu", "us", "eu", "us"], &["us", "us"], &["eu", "eu"]]);
    world.subscribe(1, wanting(1, SubscriptionType::Shared, EU));
    world.flow(1, 1, 10);
    let got = world.got(1);
    let seen: Vec<_> = got
        .iter()
        .map(|one| (one.position, one.permits, one.ack_set.clone()))
        .collect();
    assert_eq!(seen, [(at(0), 2, Some(bits(&[0, 2]))), (at(2), 2, None)]);
    let stats = &world.topic.stats().subscriptions[0];
    assert_eq!((stats.unacked_messages, stats.consumers[0].permits), (4, 6));
    // Acked one by one, as clients with batch index acknowledgement do: they know nothing of the others.
    for left in [&[1, 2, 3][..], &[1, 3]] {
        world.ack_with(1, 1, None, AckKind::Individual, at(0), Some(bits(left)));
    }
    assert_eq!(backlog(&world), 1);
}

#[test]
fn what_comes_again_is_not_less_filtered() {
    let mut world = world(&[&["us"], &["eu", "us"]]);
    world.subscribe(1, wanting(1, SubscriptionType::Shared, EU));
    world.flow(1, 1, 10);
    assert_eq!(world.got(1)[0].permits, 1);
    world.redeliver(1, 1, &[at(1)], None);
    assert_eq!(world.got(1)[0].permits, 1);
    world.seek(1, SeekTarget::Id(at(0), None));
    world.advance(10);
    world.heard();
    world.subscribe(2, wanting(1, SubscriptionType::Shared, EU));
    world.flow(2, 1, 10);
    let got = world.got(2);
    assert_eq!((got.len(), got[0].position, got[0].permits), (1, at(1), 1));
}

#[test]
fn a_subscription_keeps_its_own_filter() {
    let mut world = world(&[&["eu"], &["us"], &["eu"]]);
    world.subscribe(1, of_filtered(1, EU));
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [0, 2]);
    world.advance(1000);
    world.crash();
    // Whoever comes, whatever he says of it.
    world.subscribe(2, subscribe(1, SubscriptionType::Shared));
    world.flow(2, 1, 10);
    assert_eq!(world.got_entries(2), [0, 2]);
    world.subscribe(3, of_filtered(1, EU));
    assert!(matches!(
        world.heard_by(3)[..],
        [SessionLetter::Subscribed { .. }]
    ));
    // Another one is not put in its place, nor ignored.
    world.subscribe(4, of_filtered(1, "key == 'a'"));
    let refused = &world.heard_by(4)[0];
    assert_eq!(code(refused), Some(RefusalCode::NotAllowedError));
    assert!(text(refused).contains(EU), "{}", text(refused));
}

#[test]
fn its_filter_is_changed_as_its_other_properties() {
    let mut world = world(&[&["eu"], &["us"]]);
    world.subscribe(1, of_filtered(1, EU));
    let task = TopicTask::SetProperties {
        subscription: "sub".to_owned(),
        properties: vec![(PROPERTY.to_owned(), "properties.region == 'us'".to_owned())],
    };
    let task = Box::new(task);
    world.tell(
        5,
        TopicLetter::DoTask {
            request_id: 1,
            task,
        },
    );
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [1]);
}

#[test]
fn consumers_of_a_subscription_agree() {
    let mut world = world(&[]);
    let kind = SubscriptionType::Shared;
    world.subscribe(1, wanting(1, kind, EU));
    world.subscribe(2, wanting(1, kind, EU));
    assert_eq!(code(&world.heard_by(2)[0]), None);
    for other in [wanting(1, kind, "key == 'a'"), subscribe(1, kind)] {
        world.subscribe(3, other);
        let refused = &world.heard_by(3)[0];
        assert_eq!(code(refused), Some(RefusalCode::ConsumerBusy));
        assert!(text(refused).contains(EU), "{}", text(refused));
    }
    // The first one after none decides anew.
    world.leave(1, 1);
    world.leave(2, 1);
    world.subscribe(4, subscribe(1, kind));
    world.flow(4, 1, 10);
    publish(&mut world, &[&["us"]]);
    assert_eq!(world.topic.stats().subscriptions[0].messages_out, 1);
}

#[test]
fn the_topics_filter_holds_for_all_its_subscriptions() {
    let mut world = World::with(|settings| settings.entry_filter = filter(EU));
    publish(&mut world, &[&["eu"], &["us"], &["eu"]]);
    world.subscribe(1, wanting(1, SubscriptionType::Shared, "key == ''"));
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [0, 2]);
    let mut settings = TopicSettings::clone(&world.settings);
    settings.entry_filter = None;
    world.change_settings(Arc::new(settings));
    publish(&mut world, &[&["us"]]);
    assert_eq!(world.topic.stats().subscriptions[0].messages_out, 3);
}

#[test]
fn of_a_batch_it_is_said_which_messages_were_acknowledged_and_which_not_chosen() {
    let mut world = world(&[&["eu", "us", "eu", "eu"]]);
    let why = |world: &World, index| {
        let found = world.topic.why_of_batch("sub", at(0), index, world.now());
        found.unwrap().reason
    };
    world.subscribe(1, wanting(1, SubscriptionType::Shared, EU));
    world.flow(1, 1, 10);
    world.ack_with(1, 1, None, AckKind::Individual, at(0), Some(bits(&[2, 3])));
    let reasons = [0, 1, 2].map(|index| why(&world, index));
    assert_eq!(reasons, ["acknowledged", "filtered", "delivered"]);
    world.ack(1, 1, &[at(0)]);
    let reasons = [0, 1, 2].map(|index| why(&world, index));
    assert_eq!(reasons, ["acknowledged", "filtered", "acknowledged"]);
}

#[test]
fn what_cannot_be_judged_comes_and_is_counted() {
    let mut world = world(&[&["eu"], &["7"]]);
    let number = "int(properties.region) > 7";
    world.subscribe(1, wanting(1, SubscriptionType::Shared, number));
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [0]);
    let expected = FilterTotals {
        judged: 2,
        rejected: 1,
        failed: 1,
    };
    assert_eq!(world.topic.stats().subscriptions[0].filtered, expected);
}

#[test]
fn what_was_wanted_after_a_seek_is_acknowledged_and_not_left_out() {
    let mut world = world(&[&["us"], &["eu"]]);
    let why = |world: &World| {
        let found = world.topic.why("sub", Some(at(0)), world.now()).unwrap();
        found.reason
    };
    world.subscribe(1, wanting(1, SubscriptionType::Shared, EU));
    world.flow(1, 1, 10);
    assert_eq!(
        (world.got_entries(1), why(&world)),
        (vec![1], "filtered".into())
    );
    world.leave(1, 1);
    world.subscribe(2, subscribe(1, SubscriptionType::Shared));
    world.seek(2, SeekTarget::Id(Position::EARLIEST, None));
    world.subscribe(3, subscribe(1, SubscriptionType::Shared));
    world.flow(3, 1, 10);
    assert_eq!(world.got_entries(3), [0, 1]);
    world.ack(3, 1, &[at(0)]);
    assert_eq!(why(&world), "acknowledged");
}

#[test]
fn others_go_first_while_much_is_judged() {
    let regions: Vec<&str> = vec!["us"; 5000];
    let mut world = world(&[&regions, &regions, &["eu"]]);
    world.subscribe(1, wanting(1, SubscriptionType::Shared, EU));
    world.flow(1, 1, 10);
    assert!(world.got(1).is_empty());
    let why = world.topic.why("sub", None, world.now()).unwrap();
    assert_eq!(why.reason, "filtering");
    assert_eq!(world.topic.find_stalled(), None);
    world.advance(0);
    assert_eq!(world.got_entries(1), [2]);
}

#[test]
fn non_persistent_topics_filter_too() {
    let mut world = World::named("non-persistent://public/default/t", |_| {});
    world.subscribe(1, wanting(1, SubscriptionType::Shared, EU));
    world.flow(1, 1, 10);
    world.heard();
    world.producer(900, 1, None);
    for regions in [&["us"][..], &["eu"], &["us", "eu"], &["us", "us"]] {
        world.publish_entry(900, 1, 0, from(regions));
    }
    let got = world.got(1);
    let sets: Vec<_> = got.iter().map(|one| one.ack_set.clone()).collect();
    assert_eq!(sets, [None, Some(bits(&[1]))]);
    let stats = world.topic.stats();
    assert_eq!(stats.subscriptions[0].consumers[0].permits, 8);
    assert_eq!(stats.messages_dropped, 0);
}

/// Batches under a random life: everything that is wanted comes, nothing else ever does, and in the end nothing is left.
struct Life {
    world: World,
    kind: SubscriptionType,
    /// Which messages of each entry are wanted.
    entries: BTreeMap<Position, Vec<bool>>,
    came: BTreeSet<(Position, usize)>,
    held: Vec<Position>,
}

impl Life {
    fn new(kind: SubscriptionType) -> Life {
        let mut life = Life {
            world: World::new(),
            kind,
            entries: BTreeMap::new(),
            came: BTreeSet::new(),
            held: Vec::new(),
        };
        life.begin();
        life
    }

    fn begin(&mut self) {
        self.held.clear();
        self.world.subscribe(1, wanting(1, self.kind, EU));
        self.world.producer(900, 1, None);
    }

    fn step(&mut self, what: u8, n: u8) {
        let some = (!self.held.is_empty()).then(|| n as usize % self.held.len().max(1));
        match (what % 8, some) {
            (0..=2, _) => {
                let wanted: Vec<bool> = (0..=n % 5).map(|bit| n >> bit & 1 == 1).collect();
                let region = |wanted: &bool| if *wanted { "eu" } else { "us" };
                let regions: Vec<&str> = wanted.iter().map(region).collect();
                let sequence_id = self.entries.len() as u64;
                self.world
                    .publish_entry(900, 1, sequence_id, from(&regions));
                let heard = self.world.heard_by(900);
                let Some(SessionLetter::Stored { position, .. }) = heard.last() else {
                    panic!("{heard:?}");
                };
                self.entries.insert(*position, wanted);
            }
            (3, _) => self.world.flow(1, 1, u32::from(n % 8) + 1),
            (4, Some(at)) => {
                let position = self.held.remove(at);
                self.world.ack(1, 1, &[position]);
            }
            (5, Some(at)) if self.kind == SubscriptionType::Shared => {
                let position = self.held.remove(at);
                self.world.redeliver(1, 1, &[position], None);
            }
            (6, _) if n.is_multiple_of(3) => {
                self.world.crash();
                self.begin();
            }
            _ => self.world.advance(u64::from(n) * 10),
        }
        self.look();
    }

    fn look(&mut self) {
        for delivery in self.world.got(1) {
            let position = delivery.position;
            let wanted = &self.entries[&position];
            let is_sent = |index: &usize| {
                let set = delivery.ack_set.as_ref();
                set.is_none_or(|set| set.contains(*index as u32))
            };
            let sent: Vec<usize> = (0..wanted.len()).filter(is_sent).collect();
            assert_eq!(sent.len(), delivery.permits as usize);
            assert!(sent.iter().all(|index| wanted[*index]), "nobody wants it");
            self.came
                .extend(sent.iter().map(|index| (position, *index)));
            self.held.push(position);
        }
    }

    fn finish(&mut self) {
        self.world.flow(1, 1, 10_000);
        self.look();
        let held = std::mem::take(&mut self.held);
        self.world.ack(1, 1, &held);
        assert_eq!(backlog(&self.world), 0);
        let all = self.entries.iter().flat_map(|(position, wanted)| {
            let messages = wanted.iter().enumerate().filter(|(_, wanted)| **wanted);
            messages.map(|(index, _)| (*position, index))
        });
        assert_eq!(self.came, all.collect());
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
    fn what_is_wanted_comes_and_nothing_else(is_shared: bool, steps in proptest::collection::vec(any::<(u8, u8)>(), 1..150)) {
        let mut life = Life::new(match is_shared {
            true => SubscriptionType::Shared,
            false => SubscriptionType::Exclusive,
        });
        for (what, n) in steps {
            life.step(what, n);
        }
        life.finish();
    }
}

fn change(world: &mut World, act: impl FnOnce(&mut TopicSettings)) {
    let mut settings = TopicSettings::clone(&world.settings);
    act(&mut settings);
    world.change_settings(Arc::new(settings));
}

#[test]
fn another_filter_holds_for_the_message_judged_last_too() {
    let mut world = World::with(|settings| settings.entry_filter = filter("key == ''"));
    publish(&mut world, &[&["us"]]);
    world.consumer(1, 1, SubscriptionType::Shared);
    world.flow(1, 1, 10);
    assert_eq!(world.got_entries(1), [0]);
    change(&mut world, |settings| {
        settings.entry_filter = filter(EU);
    });
    world.redeliver(1, 1, &[at(0)], None);
    assert_eq!(world.got(1), []);
    assert_eq!(world.topic.stats().subscriptions[0].backlog_entries, 0);
}

/// Ten entries, each wanted in part, at a rate of one entry's bytes a second.
#[test]
fn a_batch_that_is_wanted_in_part_pays_its_bytes_once() {
    let bytes = from(&["eu", "us"]).len() as u64;
    let mut world = World::with(|settings| {
        settings.dispatch_rate_of_filtered = true;
        settings.entry_filter = filter(EU);
        settings.subscription_dispatch_rate = Rate {
            messages: 0,
            bytes,
            period: std::time::Duration::from_secs(1),
        };
    });
    publish(&mut world, &[&["eu", "us"][..]; 20]);
    world.advance(5000);
    world.consumer(1, 1, SubscriptionType::Shared);
    world.flow(1, 1, 100);
    world.advance(9_900);
    let got = world.got(1).len();
    assert!((10..=12).contains(&got), "{got}");
}
