//! A topic closes while messages are on their way to its dead-letter topic.

use super::world::{World, at, subscribe};
use hulse_events::SubscriptionType::Shared;
use hulse_events::{AddConsumer, SessionLetter, TopicLetter, TopicTask};

/// Two messages are given up, and the courier has both.
pub(super) fn with_two_under_way() -> World {
    let mut world = World::new();
    let policy = ("hulse.dead-letter.max-deliveries", "1");
    world.subscribe(
        1,
        AddConsumer {
            properties: vec![(policy.0.to_owned(), policy.1.to_owned())],
            ..subscribe(1, Shared)
        },
    );
    world.flow(1, 1, 10);
    world.publish_many(2);
    world.redeliver(1, 1, &[at(0), at(1)], None);
    assert_eq!(world.forwards.len(), 2);
    world
}

fn unload(world: &mut World) {
    let task = Box::new(TopicTask::Unload);
    let request_id = 5;
    world.tell(8, TopicLetter::DoTask { request_id, task });
}

/// It was delivered again, and came to the dead-letter topic twice.
#[test]
fn what_arrives_while_the_topic_closes_is_acknowledged() {
    for close in [unload, World::shut_down] {
        let mut world = with_two_under_way();
        close(&mut world);
        assert_eq!((world.recalls, world.asleep), (1, 0));
        world.arrived(Ok(()));
        assert_eq!(world.asleep, 0);
        world.courier_is_busy();
        assert_eq!(world.asleep, 1, "nothing is under way any more");
        assert!(world.reports.is_empty(), "{:?}", world.reports);
        world.crash();
        world.subscribe(2, subscribe(1, Shared));
        world.flow(2, 1, 10);
        assert_eq!(world.got_entries(2), [1], "this one was not sent");
    }
}

#[test]
fn a_topic_does_not_wait_for_ever_for_a_receipt() {
    let mut world = with_two_under_way();
    world.arrived(Ok(()));
    unload(&mut world);
    world.advance(4_999);
    assert_eq!(world.asleep, 0);
    world.advance(1);
    assert_eq!(world.asleep, 1);
    assert!(world.reports[0].contains("on their way to a dead-letter topic"));
    let heard = world.heard_by(8);
    assert!(
        matches!(heard[..], [SessionLetter::TaskDone { .. }]),
        "{heard:?}"
    );
}
