//! Retained data expires even if its topic is unloaded.

use super::Fixture;
use crate::ShardInput;
use hulse_bookie::{BookieReply, BookieRequest};
use hulse_events::TopicCommand;
use hulse_model::Instant;

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

impl Fixture {
    /// Advances time, firing the shard's timers.
    pub(super) fn advance(&mut self, millis: u64) {
        let end = self.millis + millis;
        loop {
            self.run_until_idle();
            let due = self.node.deadlines[0].map_or(u64::MAX, |Instant(at)| at.div_ceil(1_000_000));
            if due > end {
                break;
            }
            self.millis = self.millis.max(due);
            self.node.inputs[0].push(ShardInput::Timeout);
        }
        self.millis = self.millis.max(end);
    }

    pub(super) fn ledgers(&mut self) -> usize {
        let bookie = self.stores.bookie.as_mut().unwrap();
        let replies = bookie.step(vec![BookieRequest::Ledgers { op_id: 0 }]);
        let ledgers = replies.into_iter().find_map(|reply| match reply {
            BookieReply::Ledgers { ledgers, .. } => Some(ledgers.len()),
            _ => None,
        });
        ledgers.expect("a reply")
    }

    /// Publishes to a topic without subscriptions, disconnects and waits for the unload.
    fn with_unloaded_topic() -> Fixture {
        let mut fixture = Fixture::new();
        fixture.producer();
        fixture.publish(0);
        fixture.send(TopicCommand::SessionClosed);
        fixture.advance(2 * MINUTE);
        assert!(fixture.node.is_idle(), "the topic is unloaded");
        assert_eq!(fixture.ledgers(), 1, "retained for a later subscriber");
        fixture
    }
}

#[test]
fn unloaded_topic_trims_expired_data() {
    let mut fixture = Fixture::with_unloaded_topic();
    fixture.advance(3 * HOUR);
    assert_eq!(fixture.ledgers(), 1);
    fixture.advance(HOUR);
    assert_eq!(fixture.ledgers(), 0);
    assert!(fixture.node.is_idle(), "the topic is unloaded again");
}

#[test]
fn unloaded_topic_is_trimmed_after_restart() {
    let mut fixture = Fixture::with_unloaded_topic();
    fixture.restart();
    fixture.advance(3 * HOUR);
    assert_eq!(fixture.ledgers(), 1);
    fixture.advance(HOUR);
    assert_eq!(fixture.ledgers(), 0);
}

#[test]
fn full_disk_trims_unloaded_topics() {
    let mut fixture = Fixture::with_unloaded_topic();
    fixture.node.inputs[0].push(ShardInput::DiskChanged { is_full: true });
    fixture.advance(MINUTE);
    assert_eq!(fixture.ledgers(), 0);
}

/// A lookup does not open the topic's log.
#[test]
fn lookup_does_not_cancel_scheduled_trim() {
    let lookup = || TopicCommand::FindTopic {
        request_id: 1,
        may_create: false,
    };
    let mut fixture = Fixture::with_unloaded_topic();
    fixture.send(lookup());
    assert!(fixture.node.is_idle());
    fixture.advance(4 * HOUR);
    assert_eq!(fixture.ledgers(), 0);

    // The same during the startup scan.
    let mut fixture = Fixture::with_unloaded_topic();
    fixture.restart();
    fixture.send(lookup());
    fixture.advance(4 * HOUR);
    assert_eq!(fixture.ledgers(), 0);
}
