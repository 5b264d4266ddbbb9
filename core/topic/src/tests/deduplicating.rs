//! What a producer sends again is stored once.

use super::world::{World, add_producer, at, chunk_entry, entry, text};
use crate::TopicSettings;
use bytes::Bytes;
use hulse_events::SubscriptionType::{Exclusive, Shared};
use hulse_events::{AccessMode, BacklogQuota, BacklogQuotaPolicy, LogRequest, Publish};
use hulse_events::{SessionLetter, TopicLetter, TopicTask};
use hulse_model::Position;
use std::sync::Arc;
use std::time::Duration;

fn deduplicating(change: impl FnOnce(&mut TopicSettings)) -> World {
    World::with(|settings| {
        settings.deduplication.is_active = true;
        change(settings);
    })
}

/// The last sequence id that a new producer by the name `p` is told of.
fn last_sequence_id(world: &mut World, session: u64) -> i64 {
    world.heard_by(session);
    world.producer(session, 1, Some("p"));
    match world.heard_by(session).as_slice() {
        [
            SessionLetter::ProducerReady {
                last_sequence_id, ..
            },
        ] => *last_sequence_id,
        others => panic!("{others:?}"),
    }
}

/// Where each publish is said to lie, by sequence id.
fn receipts(world: &mut World, session: u64) -> Vec<(u64, i64)> {
    let of = |letter| match letter {
        SessionLetter::Stored {
            sequence_id,
            position,
            ..
        } => Some((sequence_id, position.entry)),
        _ => None,
    };
    world.heard_by(session).into_iter().filter_map(of).collect()
}

fn switch(world: &mut World, is_active: bool) {
    let mut settings = TopicSettings::clone(&world.settings);
    settings.deduplication.is_active = is_active;
    world.change_settings(Arc::new(settings));
}

fn publish(world: &mut World, ids: (u64, Option<u64>), entry: Bytes) {
    let (sequence_id, highest_sequence_id) = ids;
    let publish = Publish {
        producer_id: 1,
        sequence_id,
        highest_sequence_id,
        messages: 1,
        deliver_at_ms: None,
        entry,
    };
    world.tell(1, TopicLetter::Publish(publish));
}

#[test]
fn a_repetition_has_a_receipt_and_is_not_stored() {
    let mut world = deduplicating(|_| {});
    assert_eq!(last_sequence_id(&mut world, 1), -1);
    for sequence_id in [5, 6, 5, 6, 7] {
        world.publish(1, 1, sequence_id);
    }
    assert_eq!(
        receipts(&mut world, 1),
        [(5, 0), (6, 1), (5, -1), (6, -1), (7, 2)]
    );
    assert_eq!(world.log.entries.len(), 3);
    // Another producer counts for itself.
    world.producer(2, 1, Some("q"));
    world.publish(2, 1, 5);
    assert_eq!(receipts(&mut world, 2), [(5, 3)]);
}

#[test]
fn without_deduplication_everything_is_stored() {
    let mut world = World::new();
    assert_eq!(last_sequence_id(&mut world, 1), -1);
    world.publish(1, 1, 5);
    world.publish(1, 1, 5);
    assert_eq!(receipts(&mut world, 1), [(5, 0), (5, 1)]);
    assert!(world.log.cursors.is_empty());
}

/// Clients give up a producer at a receipt that is out of turn.
#[test]
fn a_repetition_of_what_is_under_way_is_answered_after_it() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    world.prompt_log = false;
    world.publish(1, 1, 0);
    world.publish(1, 1, 0);
    world.publish(1, 1, 1);
    assert_eq!(receipts(&mut world, 1), []);
    world.answer(0);
    assert_eq!(receipts(&mut world, 1), [(0, 0), (0, -1)]);
    world.answer(0);
    assert_eq!(receipts(&mut world, 1), [(1, 1)]);
}

#[test]
fn what_was_not_stored_may_come_again() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    world.publish(1, 1, 0);
    world.log.appends_to_fail = 1;
    world.publish(1, 1, 1);
    assert_eq!(last_sequence_id(&mut world, 2), 0);
    world.publish(2, 1, 1);
    assert_eq!(receipts(&mut world, 2), [(1, 1)]);
}

#[test]
fn a_batch_counts_for_all_that_is_in_it() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    publish(&mut world, (0, Some(9)), entry(0, 10));
    publish(&mut world, (9, None), entry(9, 1));
    publish(&mut world, (10, None), entry(10, 1));
    assert_eq!(receipts(&mut world, 1), [(0, 0), (9, -1), (10, 1)]);
}

/// All chunks of a message have its sequence id.
#[test]
fn chunks_count_when_the_last_of_them_comes() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    // The connection broke before the last one, and after it.
    for chunks in [2, 3, 3] {
        for chunk in 0..chunks {
            publish(&mut world, (4, None), chunk_entry("u", chunk, 3));
        }
    }
    let found: Vec<i64> = receipts(&mut world, 1).iter().map(|(_, at)| *at).collect();
    assert_eq!(found, [0, 1, 2, 3, 4, -1, -1, -1]);
}

#[test]
fn sequence_ids_outlive_a_crash() {
    for snapshot_entries in [1, 3, 1000] {
        let mut world = deduplicating(|settings| {
            settings.deduplication.snapshot_entries = snapshot_entries;
        });
        last_sequence_id(&mut world, 1);
        (0..8).for_each(|sequence_id| world.publish(1, 1, sequence_id));
        world.crash();
        assert_eq!(last_sequence_id(&mut world, 1), 7, "{snapshot_entries}");
        world.publish(1, 1, 7);
        world.publish(1, 1, 8);
        // The log goes on in a new ledger.
        assert_eq!(receipts(&mut world, 1), [(7, -1), (8, 0)]);
    }
}

#[test]
fn nobody_publishes_before_the_sequence_ids_are_known() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    (0..5).for_each(|sequence_id| world.publish(1, 1, sequence_id));
    world.crash();
    world.prompt_log = false;
    world.producer(1, 1, Some("p"));
    world.answer(0);
    assert_eq!(world.heard(), [], "entries are still being read");
    world.answer_all();
    let heard = world.heard_by(1);
    let ready = |letter: &SessionLetter| {
        matches!(
            letter,
            SessionLetter::ProducerReady {
                last_sequence_id: 4,
                ..
            }
        )
    };
    assert!(heard.iter().any(ready), "{heard:?}");
}

#[test]
fn a_snapshot_is_written_for_its_age_and_when_the_topic_sleeps() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    world.publish(1, 1, 0);
    let saves = world.log.saves;
    world.advance(119_000);
    assert_eq!(world.log.saves, saves);
    world.advance(2_000);
    assert_eq!(world.log.saves, saves + 1);
    world.advance(300_000);
    assert_eq!(world.log.saves, saves + 1, "nothing new, nothing written");
    world.publish(1, 1, 1);
    world.tell(1, TopicLetter::SessionGone);
    world.advance(100_000);
    assert_eq!((world.log.saves, world.asleep), (saves + 2, 1));
}

/// The log keeps for a while what could go only because nobody has subscribed yet.
#[test]
fn what_nobody_has_subscribed_to_yet_is_called_so() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    world.publish(1, 1, 0);
    world.advance(130_000);
    assert_eq!(world.log.trims.last(), Some(&Position::new(1, 0)));
    assert!(world.log.trims_without_subscription);
    world.consumer(2, 1, Exclusive);
    assert!(!world.log.trims_without_subscription);
}

/// They are needed when the log is opened next.
#[test]
fn entries_that_no_snapshot_counts_are_not_trimmed() {
    let mut world = deduplicating(|settings| settings.deduplication.snapshot_entries = 4);
    last_sequence_id(&mut world, 1);
    (0..3).for_each(|sequence_id| world.publish(1, 1, sequence_id));
    let trimmed = |world: &World| world.log.trims.iter().copied().max();
    assert!(
        trimmed(&world) < Some(Position::new(1, 0)),
        "{:?}",
        world.log.trims
    );
    world.publish(1, 1, 3);
    assert_eq!(trimmed(&world), Some(Position::new(1, 3)));
}

#[test]
fn it_can_be_switched_on_and_off_while_producers_are_here() {
    let mut world = World::new();
    last_sequence_id(&mut world, 1);
    world.publish(1, 1, 0);
    switch(&mut world, true);
    // What is stored already is not looked at.
    (0..2).for_each(|_| world.publish(1, 1, 0));
    assert_eq!(receipts(&mut world, 1), [(0, 0), (0, 1), (0, -1)]);
    assert!(world.log.cursors.contains_key("pulsar.dedup"));
    switch(&mut world, false);
    world.publish(1, 1, 0);
    assert_eq!(receipts(&mut world, 1), [(0, 2)]);
    assert!(world.log.cursors.is_empty());
}

/// Until they are counted for good, entries are kept that everybody has acknowledged.
#[test]
fn what_was_kept_to_be_counted_goes_when_nothing_is_counted_any_more() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    world.consumer(2, 1, Shared);
    world.flow(2, 1, 10);
    world.publish(1, 1, 0);
    world.ack(2, 1, &[at(0)]);
    world.advance(1000);
    assert_ne!(world.log.trims.last(), Some(&at(0)));
    switch(&mut world, false);
    assert_eq!(world.log.trims.last(), Some(&at(0)));
}

#[test]
fn where_sequence_ids_cannot_be_kept_nobody_publishes_until_they_can() {
    let mut world = deduplicating(|_| {});
    world.log.saves_to_fail = 1;
    world.producer(1, 1, Some("p"));
    let heard = world.heard_by(1);
    assert!(
        text(&heard[0]).contains("sequence ids cannot be stored"),
        "{heard:?}"
    );
    assert_eq!(last_sequence_id(&mut world, 1), -1);
}

#[test]
fn a_damaged_snapshot_costs_time_and_nothing_else() {
    let mut world = deduplicating(|settings| settings.deduplication.snapshot_entries = 2);
    last_sequence_id(&mut world, 1);
    (0..5).for_each(|sequence_id| world.publish(1, 1, sequence_id));
    world.crash();
    let saved = world.log.cursors.get_mut("pulsar.dedup").unwrap();
    saved.snapshot = saved.snapshot.slice(0..20);
    assert_eq!(last_sequence_id(&mut world, 1), 4);
    assert!(
        world.reports[0].contains("cut short"),
        "{:?}",
        world.reports
    );
}

#[test]
fn who_left_long_ago_is_forgotten_and_of_too_many_the_oldest() {
    let mut world = deduplicating(|settings| {
        settings.deduplication.snapshot_entries = 1;
        settings.deduplication.patience = Duration::from_secs(10);
        settings.deduplication.producers_max = 2;
    });
    for name in ["p", "q", "r"] {
        world.producer(1, 1, Some(name));
        world.publish(1, 1, 7);
        world.tell(1, TopicLetter::SessionGone);
        world.advance(1_000);
    }
    world.producer(2, 1, Some("s"));
    world.publish(2, 1, 0);
    assert_eq!(last_sequence_id(&mut world, 1), -1, "one too many");
    world.tell(1, TopicLetter::SessionGone);
    world.advance(20_000);
    world.publish(2, 1, 1);
    world.producer(3, 1, Some("r"));
    let heard = world.heard_by(3);
    let is_new = |letter: &SessionLetter| {
        matches!(
            letter,
            SessionLetter::ProducerReady {
                last_sequence_id: -1,
                ..
            }
        )
    };
    assert!(heard.iter().any(is_new), "{heard:?}");
}

#[test]
fn who_came_back_is_here_however_long_ago_he_left() {
    let mut world = deduplicating(|settings| {
        settings.deduplication.snapshot_entries = 1;
        settings.deduplication.patience = Duration::from_secs(10);
    });
    world.producer(1, 1, Some("p"));
    world.publish(1, 1, 7);
    world.tell(1, TopicLetter::SessionGone);
    assert_eq!(last_sequence_id(&mut world, 1), 7);
    world.advance(20_000);
    // Somebody else's entries are counted, and the absent are forgotten then.
    world.producer(2, 1, Some("q"));
    world.publish(2, 1, 0);
    world.publish(2, 1, 1);
    world.heard_by(1);
    world.publish(1, 1, 7);
    assert_eq!(receipts(&mut world, 1), [(7, -1)], "a repetition");
}

/// A disk that fails once must not make the topic forget what it has not read yet.
#[test]
fn after_a_failed_read_the_rest_is_read_and_not_skipped() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    (0..8).for_each(|sequence_id| world.publish(1, 1, sequence_id));
    world.crash();
    world.log.reads_to_fail = 1;
    world.producer(1, 1, Some("p"));
    let heard = world.heard_by(1);
    assert!(text(&heard[0]).contains("cannot be read"), "{heard:?}");
    assert_eq!(last_sequence_id(&mut world, 1), 7);
    world.publish(1, 1, 7);
    assert_eq!(receipts(&mut world, 1), [(7, -1)]);
}

#[test]
fn the_log_is_closed_when_the_sequence_ids_are_on_disk() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    world.publish(1, 1, 0);
    world.tell(1, TopicLetter::SessionGone);
    world.prompt_log = false;
    world.advance(100_000);
    let asked = world.asked();
    assert!(
        matches!(asked[..], [LogRequest::SaveCursor { .. }]),
        "{asked:?}"
    );
    world.answer(0);
    assert!(world.asked().contains(&&LogRequest::Close));
}

#[test]
fn who_was_thrown_out_and_does_not_come_back_is_forgotten() {
    let mut world = deduplicating(|settings| {
        settings.deduplication.snapshot_entries = 1;
        settings.deduplication.patience = Duration::from_secs(10);
    });
    world.producer(1, 1, Some("p"));
    world.publish(1, 1, 7);
    world.log.appends_to_fail = 1;
    world.publish(1, 1, 8);
    world.advance(20_000);
    world.producer(2, 1, Some("q"));
    world.publish(2, 1, 0);
    world.publish(2, 1, 1);
    assert_eq!(last_sequence_id(&mut world, 1), -1);
}

#[test]
fn no_number_of_chunks_is_too_small() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    publish(&mut world, (4, None), chunk_entry("u", 0, i32::MIN));
    assert_eq!(receipts(&mut world, 1), [(4, 0)]);
}

fn answer_all_but_appends(world: &mut World) {
    let is_other = |request: &&LogRequest| !matches!(request, LogRequest::Append { .. });
    while let Some(other) = world.asked().iter().position(is_other) {
        world.answer(other);
    }
}

/// Its client gives up waiting, and asks again: a refusal would be the end of it.
#[test]
fn who_wants_a_topic_of_its_own_again_is_not_refused_for_what_it_sent_before() {
    let ask = |world: &mut World, session| {
        let mut add = add_producer(1);
        add.name = Some("p".to_owned());
        add.access_mode = AccessMode::Exclusive;
        world.tell(session, TopicLetter::AddProducer(Box::new(add)));
        answer_all_but_appends(world);
    };
    let mut world = deduplicating(|_| {});
    ask(&mut world, 1);
    world.prompt_log = false;
    world.publish(1, 1, 0);
    world.tell(1, TopicLetter::SessionGone);
    ask(&mut world, 2);
    let (request_id, producer_id) = (7, 1);
    world.tell(
        2,
        TopicLetter::CloseProducer {
            request_id,
            producer_id,
        },
    );
    world.heard();
    ask(&mut world, 2);
    assert_eq!(world.heard_by(2), [], "it waits");
    // Another connection of the same client, which has lost this one.
    ask(&mut world, 3);
    let asked = world.heard_by(2);
    assert!(matches!(asked[..], [SessionLetter::AreYouThere { .. }]));
    world.tell(2, TopicLetter::SessionGone);
    answer_all_but_appends(&mut world);
    world.answer_all();
    let heard = world.heard_by(3);
    let is_ready = |letter: &SessionLetter| {
        matches!(
            letter,
            SessionLetter::ProducerReady {
                last_sequence_id: 0,
                ready: true,
                ..
            }
        )
    };
    assert!(heard.iter().any(is_ready), "{heard:?}");
}

/// Clients count on from the id that they are told: told too low a one, a new message would pass for the one under way.
#[test]
fn a_successor_is_told_how_far_its_former_self_got_when_that_is_known() {
    for access_mode in [AccessMode::Shared, AccessMode::ExclusiveWithFencing] {
        for append_fails in [false, true] {
            let mut world = deduplicating(|_| {});
            last_sequence_id(&mut world, 1);
            world.publish(1, 1, 0);
            world.prompt_log = false;
            world.publish(1, 1, 1);
            world.tell(1, TopicLetter::SessionGone);
            world.log.appends_to_fail = u32::from(append_fails);
            let mut add = add_producer(1);
            add.name = Some("p".to_owned());
            add.access_mode = access_mode;
            world.tell(2, TopicLetter::AddProducer(Box::new(add)));
            answer_all_but_appends(&mut world);
            assert_eq!(world.heard_by(2), [], "{access_mode:?}: nobody knows yet");
            world.answer_all();
            let heard = world.heard_by(2);
            let told = heard.iter().find_map(|letter| match letter {
                SessionLetter::ProducerReady {
                    last_sequence_id, ..
                } => Some(*last_sequence_id),
                _ => None,
            });
            assert_eq!(told, Some(i64::from(!append_fails)), "{access_mode:?}");
        }
    }
}

/// Whoever waited for something else when the sequence ids could not be read has it tried again, too.
#[test]
fn nobody_slips_in_where_the_sequence_ids_could_not_be_read() {
    let mut world = deduplicating(|settings| {
        settings.backlog_age = BacklogQuota {
            limit: Some(1000),
            policy: BacklogQuotaPolicy::ProducerRequestHold,
        };
    });
    world.consumer(2, 1, Shared);
    last_sequence_id(&mut world, 1);
    (0..8).for_each(|sequence_id| world.publish(1, 1, sequence_id));
    world.crash();
    world.log.reads_to_fail = 1;
    world.producer(1, 1, Some("p"));
    world.publish(1, 1, 7);
    let stored = world.log.entries.len();
    assert_eq!(stored, 8, "{:?}", world.heard_by(1));
}

/// On a full disk nobody may publish, and only what is trimmed makes room.
#[test]
fn what_was_read_for_the_sequence_ids_may_go_though_nobody_publishes() {
    let trims_with = |failures: u32| {
        let mut world = deduplicating(|_| {});
        last_sequence_id(&mut world, 1);
        (0..3).for_each(|sequence_id| world.publish(1, 1, sequence_id));
        world.crash();
        world.change_disk(true);
        world.consumer(2, 1, Exclusive);
        world.flow(2, 1, 10);
        world.log.saves_to_fail = failures;
        let all: Vec<Position> = world.log.entries.keys().copied().collect();
        world.ack(2, 1, &all);
        world.advance(600_000);
        world.log.trims.last() >= all.last()
    };
    assert!(trims_with(0));
    assert!(trims_with(1), "after a snapshot that failed");
}

#[test]
fn it_can_be_switched_on_again_though_its_end_was_not_written_down() {
    let mut world = deduplicating(|_| {});
    last_sequence_id(&mut world, 1);
    world.log.deletes_to_fail = 1;
    switch(&mut world, false);
    assert!(world.log.cursors.contains_key("pulsar.dedup"));
    switch(&mut world, true);
    world.tell(1, TopicLetter::SessionGone);
    assert_eq!(last_sequence_id(&mut world, 2), -1);
}

/// The producer is here already, so nobody comes who would have it tried again.
#[test]
fn what_failed_while_producers_are_here_is_tried_again_in_time() {
    let mut world = World::new();
    last_sequence_id(&mut world, 1);
    world.log.saves_to_fail = 1;
    switch(&mut world, true);
    assert!(world.log.cursors.is_empty());
    world.publish(1, 1, 0);
    world.advance(121_000);
    assert!(world.log.cursors.contains_key("pulsar.dedup"));
    world.heard_by(1);
    world.publish(1, 1, 0);
    assert_eq!(receipts(&mut world, 1), [(0, -1)]);
}

#[test]
fn a_topic_that_is_unloaded_while_it_reads_is_no_trouble() {
    let mut world = deduplicating(|_| {});
    world.publish_many(3);
    world.crash();
    world.prompt_log = false;
    world.producer(1, 1, Some("p"));
    world.answer(0);
    let (request_id, task) = (5, Box::new(TopicTask::Unload));
    world.tell(7, TopicLetter::DoTask { request_id, task });
    assert!(
        matches!(
            world.asked()[..],
            [LogRequest::Read { .. }, .., LogRequest::Close]
        ),
        "{:?}",
        world.asked()
    );
    // The log is closed before it comes to that.
    world.log.reads_to_fail = 1;
    world.answer_all();
    assert!(world.reports.is_empty(), "{:?}", world.reports);
}
