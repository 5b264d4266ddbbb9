//! Reports about chunked messages with missing chunks.

use super::super::fixture::{Fixture, at, chunk_entry};
use super::backlog;
use hulse_events::AckKind::Individual;
use hulse_events::SubscriptionType::{KeyShared, Shared};
use hulse_events::TopicCommand;

/// Publishes the given chunks of a three-chunk message, then an ordinary message.
fn fixture_with(chunks: &[i32]) -> Fixture {
    let mut fixture = Fixture::new();
    fixture.publish_many(0);
    for chunk in chunks {
        fixture.publish_entry(900, 1, 0, chunk_entry("m", *chunk, 3));
    }
    fixture.publish(900, 1, 1);
    fixture
}

/// apache/pulsar#26395: a subscription stalled permanently at the last chunk of a message whose
/// earlier chunks were acknowledged before a restart.
#[test]
fn a_message_is_delivered_whole_after_a_restart_when_only_earlier_chunks_were_acked() {
    for kind in [Shared, KeyShared] {
        for crashes in [false, true] {
            let mut fixture = fixture_with(&[0, 1, 2]);
            fixture.consumer(1, 1, kind);
            fixture.flow(1, 1, 2);
            assert_eq!(fixture.take_entry_ids(1), [0, 1, 2]);
            for entry in [0, 1] {
                fixture.ack_with(1, 1, Some(1), Individual, at(entry), None);
            }
            match crashes {
                true => fixture.crash(),
                false => fixture.send(1, TopicCommand::SessionClosed),
            }
            fixture.consumer(2, 1, kind);
            fixture.flow(2, 1, 10);
            assert_eq!(fixture.take_entry_ids(2), [0, 1, 2, 3], "{kind:?}");
        }
    }
}

/// apache/pulsar#25120: chunks without a first chunk were reread forever and blocked all later
/// messages.
#[test]
fn orphan_chunks_do_not_block_delivery() {
    for is_damaged in [false, true] {
        let mut fixture = match is_damaged {
            true => fixture_with(&[0, 1, 2]),
            false => fixture_with(&[1, 2]),
        };
        if is_damaged {
            fixture.log.damaged = [at(0)].into();
        }
        for session in [1, 2] {
            fixture.consumer(session, 1, Shared);
        }
        fixture.flow(2, 1, 10);
        assert_eq!(fixture.take_entry_ids(2), [if is_damaged { 3 } else { 0 }]);
        assert_eq!(fixture.find_unexplained(), None);
    }
}

/// apache/pulsar#14319: chunks of incomplete messages could be acknowledged silently.
#[test]
fn an_incomplete_message_is_abandoned_visibly() {
    let mut fixture = fixture_with(&[0, 1]);
    fixture.consumer(1, 1, Shared);
    fixture.flow(1, 1, 10);
    assert_eq!(fixture.take_entry_ids(1), [2]);
    fixture.ack(1, 1, &[at(2)]);
    let why = |fixture: &Fixture| {
        fixture
            .topic
            .why("sub", Some(at(1)), fixture.now())
            .unwrap()
            .reason
    };
    fixture.advance(299_000);
    assert_eq!(
        (backlog(&fixture), why(&fixture).as_str()),
        (2, "incomplete")
    );
    fixture.advance(1000);
    assert_eq!(
        (backlog(&fixture), why(&fixture).as_str()),
        (0, "abandoned")
    );
    assert_eq!(fixture.topic.stats().messages_abandoned, 1);
    assert!(fixture.reports[0].contains("the chunked message at 1:0 is abandoned after 2 chunks"));
}
