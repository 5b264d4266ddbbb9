//! What a topic keeps for a while goes when the while is over, whoever is awake then.

use super::House;
use crate::{ShardInput, ShardOutputs};
use hulse_bookie::{BookieReply, BookieRequest};
use hulse_events::TopicLetter;
use hulse_model::{Moment, Now};

const MINUTE: u64 = 60_000;
const HOUR: u64 = 60 * MINUTE;

impl House {
    /// Time passes; the shard is woken when it wants to be.
    pub(super) fn pass(&mut self, millis: u64) {
        let end = self.millis + millis;
        loop {
            self.settle();
            // A turn without inputs only says when the next one is due.
            let mut outputs = ShardOutputs::default();
            let now = Now::at_millis(self.millis);
            self.shard.turn(now, &mut self.inputs, &mut outputs);
            let due = outputs
                .wake_at
                .map_or(u64::MAX, |Moment(at)| at.div_ceil(1_000_000));
            if due > end {
                break;
            }
            self.millis = self.millis.max(due);
            self.inputs.push(ShardInput::TimeCame);
        }
        self.millis = self.millis.max(end);
    }

    fn ledgers(&mut self) -> usize {
        let replies = self.bookie.turn(vec![BookieRequest::Ledgers { ticket: 0 }]);
        let ledgers = replies.into_iter().find_map(|reply| match reply {
            BookieReply::Ledgers { ledgers, .. } => Some(ledgers.len()),
            _ => None,
        });
        ledgers.expect("an answer")
    }

    /// Somebody publishes to a topic that nobody subscribes to, and leaves.
    fn visited() -> House {
        let mut house = House::new();
        house.producer();
        house.publish(0);
        house.tell(TopicLetter::SessionGone);
        house.pass(2 * MINUTE);
        assert!(house.shard.is_idle(), "the topic sleeps");
        assert_eq!(house.ledgers(), 1, "for those who subscribe later");
        house
    }
}

#[test]
fn a_sleeping_topic_lets_go_of_what_it_kept() {
    let mut house = House::visited();
    house.pass(3 * HOUR);
    assert_eq!(house.ledgers(), 1);
    house.pass(HOUR);
    assert_eq!(house.ledgers(), 0);
    assert!(house.shard.is_idle(), "it sleeps again");
}

#[test]
fn a_restart_forgets_nobody_who_sleeps() {
    let mut house = House::visited();
    house.restart();
    house.pass(3 * HOUR);
    assert_eq!(house.ledgers(), 1);
    house.pass(HOUR);
    assert_eq!(house.ledgers(), 0);
}

#[test]
fn on_a_full_disk_sleepers_make_room_too() {
    let mut house = House::visited();
    house.inputs.push(ShardInput::DiskChanged { is_full: true });
    house.pass(MINUTE);
    assert_eq!(house.ledgers(), 0);
}

/// Somebody who only asks where the topic is does not open its log.
#[test]
fn a_sleeper_that_was_looked_up_still_lets_go_of_what_it_kept() {
    let lookup = || TopicLetter::FindTopic {
        request_id: 1,
        may_create: false,
    };
    let mut house = House::visited();
    house.tell(lookup());
    assert!(house.shard.is_idle());
    house.pass(4 * HOUR);
    assert_eq!(house.ledgers(), 0);

    // The same while a start looks which topics have anything.
    let mut house = House::visited();
    house.restart();
    house.tell(lookup());
    house.pass(4 * HOUR);
    assert_eq!(house.ledgers(), 0);
}
