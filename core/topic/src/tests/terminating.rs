//! The end of a topic's growth, and trims that somebody waits for.

use super::world::{World, at, subscribe};
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{AccessMode, RefusalCode, SessionLetter, TaskResult, TopicLetter, TopicTask};
use hulse_model::Position;

const CLERK: u64 = 8;

fn give(world: &mut World, task: TopicTask) {
    let (request_id, task) = (5, Box::new(task));
    world.tell(CLERK, TopicLetter::DoTask { request_id, task });
}

fn outcome(world: &mut World) -> Result<TaskResult, RefusalCode> {
    world.answer_all();
    match world.heard_by(CLERK).as_slice() {
        [SessionLetter::TaskDone { result, .. }] => result.clone().map_err(|refusal| refusal.code),
        [SessionLetter::RequestRefused { refusal, .. }] => Err(refusal.code),
        other => panic!("{other:?}"),
    }
}

fn terminated(world: &mut World, last: Position) {
    give(world, TopicTask::Terminate);
    assert_eq!(outcome(world), Ok(TaskResult::Position(last)));
}

/// How often a session was told that nothing more will come.
fn ends(world: &mut World, session: u64) -> usize {
    let heard = world.heard_by(session);
    let is_end = |letter: &&SessionLetter| matches!(letter, SessionLetter::EndReached { .. });
    heard.iter().filter(is_end).count()
}

fn refusals(world: &mut World, session: u64) -> Vec<RefusalCode> {
    let code = |letter| match letter {
        SessionLetter::ProducerRefused { refusal, .. } => Some(refusal.code),
        _ => None,
    };
    world
        .heard_by(session)
        .into_iter()
        .filter_map(code)
        .collect()
}

#[test]
fn producers_go_and_none_comes_also_after_a_restart() {
    let mut world = World::new();
    world.publish_many(2);
    let mut waiting = super::world::add_producer(1);
    waiting.access_mode = AccessMode::WaitForExclusive;
    world.tell(901, TopicLetter::AddProducer(Box::new(waiting)));
    terminated(&mut world, at(1));
    let heard = world.heard_by(900);
    assert_eq!(heard, [SessionLetter::CloseProducer { producer_id: 1 }]);
    assert_eq!(
        refusals(&mut world, 901),
        [RefusalCode::TopicTerminatedError]
    );
    for _ in 0..2 {
        world.producer(902, 1, None);
        world.answer_all();
        assert_eq!(
            refusals(&mut world, 902),
            [RefusalCode::TopicTerminatedError]
        );
        terminated(&mut world, at(1));
        world.crash();
    }
}

#[test]
fn who_publishes_while_it_ends_is_sent_away_and_told_when_coming_back() {
    let mut world = World::new();
    world.publish_many(1);
    world.prompt_log = false;
    world.publish(900, 1, 1);
    give(&mut world, TopicTask::Terminate);
    world.publish(900, 1, 2);
    world.producer(902, 1, None);
    assert_eq!(
        refusals(&mut world, 902),
        [RefusalCode::TopicTerminatedError]
    );
    // The log answers appends first, whether it takes them or not.
    world.answer(0);
    world.log.terminated = Some(at(1));
    world.answer(1);
    assert_eq!(outcome(&mut world), Ok(TaskResult::Position(at(1))));
    let heard = world.heard_by(900);
    let [
        SessionLetter::Stored { sequence_id: 1, .. },
        SessionLetter::Dropped { producer_id: 1 },
        SessionLetter::CloseProducer { producer_id: 1 },
    ] = heard.as_slice()
    else {
        panic!("{heard:?}")
    };
    world.producer(900, 1, None);
    assert_eq!(
        refusals(&mut world, 900),
        [RefusalCode::TopicTerminatedError]
    );
}

#[test]
fn a_consumer_hears_of_the_end_once_it_has_nothing_left() {
    let mut world = World::new();
    world.publish_many(2);
    let mut add = subscribe(1, Shared);
    add.initial_position = hulse_events::InitialPosition::Earliest;
    world.subscribe(1, add);
    world.flow(1, 1, 10);
    terminated(&mut world, at(1));
    assert_eq!(ends(&mut world, 1), 0, "two are not acknowledged");
    world.ack(1, 1, &[at(0)]);
    assert_eq!(ends(&mut world, 1), 0, "one is not acknowledged");
    world.ack(1, 1, &[at(1)]);
    assert_eq!(ends(&mut world, 1), 1);
    world.flow(1, 1, 10);
    assert_eq!(ends(&mut world, 1), 0, "once is enough");
    // Who comes later hears it when it asks for messages.
    let mut late = subscribe(1, Exclusive);
    late.subscription = "late".to_owned();
    late.initial_position = hulse_events::InitialPosition::Latest;
    world.subscribe(2, late);
    assert_eq!(ends(&mut world, 2), 0);
    world.flow(2, 1, 1);
    assert_eq!(ends(&mut world, 2), 1);
}

#[test]
fn an_end_that_is_not_stored_is_refused_and_can_be_asked_for_again() {
    let mut world = World::new();
    world.publish_many(1);
    world.log.saves_to_fail = 1;
    give(&mut world, TopicTask::Terminate);
    assert_eq!(outcome(&mut world), Err(RefusalCode::PersistenceError));
    terminated(&mut world, at(0));
}

#[test]
fn a_trim_goes_as_far_as_nobody_needs_anything() {
    let mut world = World::new();
    world.publish_many(3);
    let trim = || TopicTask::Trim { regardless: true };
    give(&mut world, trim());
    assert_eq!(outcome(&mut world), Ok(TaskResult::Done));
    assert_eq!(world.log.trims.pop(), Some(Position::LATEST));
    let mut add = subscribe(1, Exclusive);
    add.initial_position = hulse_events::InitialPosition::Earliest;
    world.subscribe(1, add);
    give(&mut world, trim());
    assert_eq!(outcome(&mut world), Ok(TaskResult::Done));
    assert_eq!(world.log.trims.pop(), Some(at(-1)));
    world.log.saves_to_fail = 1;
    give(&mut world, trim());
    assert_eq!(outcome(&mut world), Err(RefusalCode::PersistenceError));
}
