//! Why a topic, or a subscription of it, is not there yet: whoever asks is answered, whether or not it opens.

use super::world::{World, at, subscribe};
use hulse_events::SubscriptionType::{Exclusive, Failover, KeyShared, Shared};
use hulse_events::{
    LogError, LogReply, Refusal, RefusalCode, SessionLetter, TaskResult, TopicLetter, TopicTask,
    Why,
};
use hulse_model::Position;

fn ask(world: &mut World, subscription: Option<&str>) {
    ask_of(world, subscription, None);
}

fn ask_of(world: &mut World, subscription: Option<&str>, message: Option<Position>) {
    let task = Box::new(TopicTask::Explain {
        subscription: subscription.map(str::to_owned),
        message: message.map(|position| (position, None)),
    });
    let request_id = 5;
    world.tell(7, TopicLetter::DoTask { request_id, task });
}

/// What who asked has heard; `None`: nothing yet.
fn heard(world: &mut World) -> Option<Result<Vec<Why>, Refusal>> {
    let mut letters = world.heard_by(7);
    assert!(letters.len() < 2, "{letters:?}");
    match letters.pop()? {
        SessionLetter::TaskDone { result, .. } => Some(result.map(|result| match result {
            TaskResult::Why(all) => all,
            other => panic!("{other:?}"),
        })),
        other => panic!("{other:?}"),
    }
}

/// The only reason, and its sentence.
fn reason(world: &mut World) -> (String, String) {
    let mut all = heard(world).expect("an answer").expect("a reason");
    assert_eq!(all.len(), 1, "{all:?}");
    let Why { reason, text, .. } = all.remove(0);
    (reason, text)
}

/// Somebody has a subscription, and everybody is asleep.
fn asleep() -> World {
    let mut world = World::new();
    world.consumer(1, 1, Shared);
    world.publish_many(3);
    world.tell(1, TopicLetter::SessionGone);
    world.tell(900, TopicLetter::SessionGone);
    world.advance(120_000);
    assert_eq!(world.asleep, 1);
    world
}

#[test]
fn storage_that_does_not_answer_is_named_after_a_second() {
    for subscription in [None, Some("sub")] {
        let mut world = asleep();
        world.prompt_log = false;
        // Somebody else waits for longer.
        world.consumer(2, 1, Shared);
        world.advance(9_000);
        ask(&mut world, subscription);
        world.advance(999);
        assert_eq!(heard(&mut world), None);
        world.advance(1);
        let (reason, text) = reason(&mut world);
        assert_eq!(reason, "opening");
        assert!(text.contains("storage has not answered for 10 s"), "{text}");
        world.answer_all();
        assert_eq!(heard(&mut world), None, "once is enough");
        assert!(world.topic.stats().is_open);
    }
}

#[test]
fn a_topic_that_opens_in_time_says_more() {
    let mut world = asleep();
    world.prompt_log = false;
    ask(&mut world, Some("sub"));
    world.advance(500);
    world.answer_all();
    assert_eq!(reason(&mut world).0, "no-consumer");
    world.advance(5_000);
    assert_eq!(heard(&mut world), None);
}

#[test]
fn a_topic_that_is_being_unloaded_says_so() {
    let mut world = World::new();
    world.consumer(1, 1, Shared);
    world.prompt_log = false;
    let (request_id, task) = (6, Box::new(TopicTask::Unload));
    world.tell(8, TopicLetter::DoTask { request_id, task });
    ask(&mut world, Some("sub"));
    world.advance(1_000);
    assert_eq!(reason(&mut world).0, "closing");
}

#[test]
fn a_topic_that_closes_may_wait_for_a_dead_letter_topic() {
    let mut world = super::last_receipts::with_two_under_way();
    let (request_id, task) = (6, Box::new(TopicTask::Unload));
    world.tell(8, TopicLetter::DoTask { request_id, task });
    ask(&mut world, Some("sub"));
    world.advance(1_000);
    let (reason, text) = reason(&mut world);
    assert_eq!(reason, "closing");
    assert!(
        text.contains("2 of its messages are on their way"),
        "{text}"
    );
}

#[test]
fn what_keeps_a_topic_from_opening_is_the_reason() {
    let refused = |error| {
        let mut world = asleep();
        world.prompt_log = false;
        ask(&mut world, Some("sub"));
        world.reply(LogReply::OpenFailed { error });
        world
    };
    let mut world = refused(LogError::Damaged("the list of ledgers".to_owned()));
    let (reason, text) = reason(&mut world);
    assert_eq!(reason, "cannot-open");
    assert!(text.contains("it cannot be opened: "), "{text}");
    assert!(text.contains("the list of ledgers"), "{text}");
    // Of what does not exist there is nothing to say.
    let mut world = refused(LogError::NoSuchTopic("t".to_owned()));
    let refusal = heard(&mut world).expect("an answer").expect_err("no topic");
    assert_eq!(refusal.code, RefusalCode::TopicNotFound);
}

#[test]
fn of_a_non_persistent_topic_it_is_said_who_would_get_a_message_now() {
    for kind in [Exclusive, Failover, KeyShared, Shared] {
        let mut world = World::named("non-persistent://public/default/t", |_| {});
        world.publish_many_more(1);
        let why = |world: &mut World, message| {
            ask_of(world, Some("sub"), message);
            reason(world)
        };
        assert_eq!(why(&mut world, None).0, "no-consumer");
        world.consumer(1, 1, kind);
        let (code, text) = why(&mut world, None);
        assert_eq!(code, "no-permits", "{kind:?}");
        assert!(text.contains("is dropped: "), "{text}");
        world.publish(900, 1, 1);
        world.flow(1, 1, 10);
        let (code, text) = why(&mut world, None);
        assert_eq!(code, "caught-up");
        assert!(text.contains("1 were dropped"), "{text}");
        assert_eq!(why(&mut world, Some(at(0))).0, "not-kept");
        ask(&mut world, None);
        assert_eq!(reason(&mut world).0, "caught-up");
    }
}

#[test]
fn consumers_that_name_their_slots_may_leave_some_out() {
    let mut world = World::named("non-persistent://public/default/t", |_| {});
    let mut reason_of = |number, slots: (i32, i32)| {
        let mut add = subscribe(1, KeyShared);
        add.keys.is_sticky = true;
        add.keys.slots = vec![slots];
        world.subscribe(number, add);
        world.flow(number, 1, 10);
        ask(&mut world, Some("sub"));
        reason(&mut world).0
    };
    assert_eq!(reason_of(1, (0, 100)), "nobodys-key");
    assert_eq!(reason_of(2, (101, 65_535)), "caught-up");
}
