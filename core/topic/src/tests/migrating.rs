//! The topic is in another cluster: who hears so, and when. The whole story is in `conversations/broker/migrated.txt`.

use super::world::{World, add_producer, at, subscribe};
use crate::TopicSettings;
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{
    AccessMode, ClusterUrl, InitialPosition, Migrant, RefusalCode, SessionLetter, TopicLetter,
};
use hulse_model::Position;
use std::sync::Arc;

fn migrate(world: &mut World, is_migrated: bool) {
    let to = ClusterUrl {
        broker: Some("pulsar://there:6650".to_owned()),
        broker_tls: None,
    };
    let settings = TopicSettings {
        migrated_to: is_migrated.then_some(to),
        ..TopicSettings::clone(&world.settings)
    };
    world.change_settings(Arc::new(settings));
}

/// What a session heard of going elsewhere.
fn story(world: &mut World, session: u64) -> Vec<String> {
    let heard = world.heard_by(session);
    let told = heard.into_iter().filter_map(|letter| match letter {
        SessionLetter::Migrated { whom, .. } => Some(match whom {
            Migrant::Newcomer(_) => "newcomer migrates".to_owned(),
            whom => format!("{whom:?} migrates"),
        }),
        SessionLetter::CloseProducer { .. } | SessionLetter::CloseConsumer { .. } => {
            Some("closed".to_owned())
        }
        SessionLetter::ProducerRefused { refusal, .. }
        | SessionLetter::SubscribeRefused { refusal, .. } => Some(format!("{:?}", refusal.code)),
        SessionLetter::ProducerReady { ready: true, .. } | SessionLetter::Subscribed { .. } => {
            Some("in".to_owned())
        }
        _ => None,
    });
    told.collect()
}

const SENT_ON: [&str; 2] = ["newcomer migrates", "ServiceNotReady"];

#[test]
fn who_waits_to_publish_is_sent_on_too() {
    let mut world = World::new();
    world.publish_many(1);
    let mut waiting = add_producer(1);
    waiting.access_mode = AccessMode::WaitForExclusive;
    world.tell(901, TopicLetter::AddProducer(Box::new(waiting)));
    world.heard();
    migrate(&mut world, true);
    assert_eq!(story(&mut world, 900), ["Producer(1) migrates", "closed"]);
    assert_eq!(story(&mut world, 901), SENT_ON);
}

#[test]
fn who_was_promised_the_topic_is_sent_on_too() {
    let mut world = World::new();
    world.consumer(1, 1, Shared);
    world.prompt_log = false;
    let mut first = add_producer(1);
    first.access_mode = AccessMode::Exclusive;
    world.tell(2, TopicLetter::AddProducer(Box::new(first)));
    assert_eq!(story(&mut world, 2), [""; 0]);
    migrate(&mut world, true);
    assert_eq!(story(&mut world, 2), SENT_ON);
    world.answer_all();
    assert_eq!(story(&mut world, 2), [""; 0]);
}

#[test]
fn a_consumer_goes_when_its_acks_are_on_disk() {
    let mut world = World::new();
    world.consumer(1, 1, Exclusive);
    world.flow(1, 1, 10);
    world.publish_many(2);
    migrate(&mut world, true);
    world.ack(1, 1, &[at(0)]);
    world.advance(10_000);
    world.heard();
    world.ack(1, 1, &[at(1)]);
    assert_eq!(story(&mut world, 1), [""; 0]);
    world.advance(10_000);
    assert_eq!(story(&mut world, 1), ["Consumer(1) migrates", "closed"]);
    world.consumer(2, 1, Exclusive);
    assert_eq!(story(&mut world, 2), SENT_ON);
    migrate(&mut world, false);
    world.consumer(3, 1, Exclusive);
    assert_eq!(story(&mut world, 3), ["in"]);
}

#[test]
fn a_reader_gets_what_is_here() {
    let mut world = World::new();
    world.publish_many(1);
    migrate(&mut world, true);
    let mut reader = subscribe(1, Exclusive);
    reader.durable = false;
    reader.initial_position = InitialPosition::Latest;
    reader.start = Some((Position::LATEST, None));
    world.subscribe(1, reader.clone());
    assert_eq!(story(&mut world, 1), SENT_ON);
    reader.start = Some((Position::EARLIEST, None));
    world.subscribe(2, reader);
    assert_eq!(story(&mut world, 2), ["in"]);
    world.flow(2, 1, 10);
    assert_eq!(world.got_entries(2), [0]);
}

#[test]
fn everybody_leaves_a_topic_that_keeps_nothing() {
    let mut world = World::named("non-persistent://public/default/t", |_| {});
    world.consumer(1, 1, Shared);
    world.producer(2, 1, None);
    world.heard();
    migrate(&mut world, true);
    assert_eq!(story(&mut world, 1), ["Consumer(1) migrates", "closed"]);
    assert_eq!(story(&mut world, 2), ["Producer(1) migrates", "closed"]);
    world.consumer(1, 1, Shared);
    world.producer(2, 1, None);
    assert_eq!(story(&mut world, 1), SENT_ON);
    assert_eq!(story(&mut world, 2), SENT_ON);
}

#[test]
fn a_missing_topic_is_not_made() {
    let mut world = World::new();
    migrate(&mut world, true);
    world.producer(1, 1, None);
    let prepare = TopicLetter::Prepare {
        request_id: 7,
        may_create: true,
    };
    world.tell(2, prepare);
    assert_eq!(story(&mut world, 1), SENT_ON);
    let heard = world.heard_by(2);
    let [
        SessionLetter::Migrated { .. },
        SessionLetter::Prepared { is_blank, .. },
    ] = &heard[..]
    else {
        panic!("{heard:?}");
    };
    let refusal = is_blank.as_ref().expect_err("no topic");
    assert_eq!(refusal.code, RefusalCode::ServiceNotReady);
    migrate(&mut world, false);
    world.producer(1, 1, None);
    assert_eq!(story(&mut world, 1), ["in"]);
}
