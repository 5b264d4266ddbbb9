//! A random application against a broker that does what a [`Rollback`] says. The application knows
//! what it has really processed.

use super::*;
use hulse_model::Position;
use proptest::prelude::*;
use std::collections::BTreeSet;

const MESSAGES: i64 = 30;
const PREFETCH: usize = 8;

fn at(message: i64) -> Position {
    Position::new(1, message)
}

struct Trial {
    rollback: Rollback,
    /// The messages before these are acknowledged, and have been sent since the last rewind.
    acked: i64,
    sent: i64,
    has_rewound: bool,
    queue: VecDeque<i64>,
    committed: Vec<i64>,
    conflicts: usize,
}

impl Trial {
    fn new() -> Trial {
        Trial {
            rollback: Rollback::new(),
            acked: 0,
            sent: 0,
            has_rewound: true,
            queue: VecDeque::new(),
            committed: Vec::new(),
            conflicts: 0,
        }
    }

    fn dispatch(&mut self) {
        let missing = self.rollback.missing();
        let mut next = Vec::from_iter(
            (self.acked..self.sent).filter(|message| missing.has_any_of(at(*message))),
        );
        self.sent = self.sent.max(self.acked);
        while self.queue.len() + next.len() < PREFETCH && self.sent < MESSAGES {
            next.push(self.sent);
            self.sent += 1;
        }
        for message in next {
            let mut run = entry(at(message));
            if std::mem::take(&mut self.has_rewound) {
                run.start = Place::FIRST;
            }
            self.rollback.on_sent(run);
            self.queue.push_back(message);
        }
    }

    /// The library drops its queue, but the application has the first messages in hand.
    fn rewind(&mut self, in_hand: usize) {
        self.queue.truncate(in_hand);
        self.sent = self.acked;
        self.has_rewound = true;
    }

    /// Aborts the individual acks of some prefetched messages. The application still has the others.
    fn abort_individual_acks(&mut self, is_aborted: &[bool]) {
        self.dispatch();
        let mut aborted = Places::default();
        for (message, is_aborted) in self.queue.iter().zip(is_aborted) {
            if *is_aborted {
                aborted.insert(entry(at(*message)));
            }
        }
        self.queue
            .retain(|message| !aborted.has_any_of(at(*message)));
        self.rollback.give_back(&aborted);
        self.rollback.drop_copies(&aborted);
    }

    /// The broker sends more after the cursor is stored, and crashes.
    fn load(&mut self, in_hand: usize) {
        let json = serde_json::to_string(&self.rollback.to_stored()).unwrap();
        let sent_to = Place::before(at(self.sent));
        self.dispatch();
        self.rollback = Rollback::from_stored(serde_json::from_str(&json).unwrap()).unwrap();
        self.rollback.on_load(sent_to, Place::before(at(MESSAGES)));
        self.rewind(in_hand);
    }

    /// Processes a group in a transaction, and acknowledges its last message.
    fn process(&mut self, count: usize, commits: bool) {
        self.dispatch();
        let group = Vec::from_iter(self.queue.drain(..count.min(self.queue.len())));
        let Some(&last) = group.last() else { return };
        self.rollback
            .on_ack(Named::in_transaction(Place::after(at(last))));
        let given_back = self.rollback.given_back();
        if last < self.acked
            || (self.acked..=last).any(|message| given_back.has_any_of(at(message)))
        {
            self.conflicts += 1;
            return self.rollback.on_refused();
        }
        self.rollback.on_held();
        self.rollback.on_ended(commits);
        if commits {
            self.committed.extend(group);
            self.acked = last + 1;
            for message in 0..self.acked {
                assert!(self.committed.contains(&message), "{message} is lost");
            }
        }
    }

    fn finish(&mut self) {
        for _ in 0..2000 {
            self.process(1, true);
        }
        assert_eq!(BTreeSet::from_iter(&self.committed).len() as i64, MESSAGES);
    }
}

proptest! {
    #[test]
    fn every_message_is_committed_once_whatever_aborts(
        groups in prop::collection::vec((1..7usize, any::<bool>()), 0..30),
    ) {
        let mut trial = Trial::new();
        for (count, commits) in groups {
            trial.process(count, commits);
        }
        trial.finish();
        prop_assert_eq!(trial.committed.len() as i64, MESSAGES);
    }

    #[test]
    fn no_message_is_lost_whatever_the_application_keeps_over_a_rewind(
        steps in prop::collection::vec((1..7usize, any::<bool>(), 0..20usize), 0..30),
    ) {
        let mut trial = Trial::new();
        for (count, commits, in_hand) in steps {
            trial.process(count, commits);
            if in_hand < PREFETCH {
                trial.dispatch();
                trial.rewind(in_hand);
            }
        }
        trial.finish();
    }

    #[test]
    fn no_message_is_lost_whatever_the_application_keeps_over_a_load(
        steps in prop::collection::vec((1..7usize, any::<bool>(), 0..30usize), 0..30),
    ) {
        let mut trial = Trial::new();
        for (count, commits, in_hand) in steps {
            trial.process(count, commits);
            if in_hand < 2 * PREFETCH {
                trial.load(in_hand);
            }
        }
        trial.finish();
    }

    #[test]
    fn no_message_is_lost_whichever_individual_acks_abort_before_a_load(
        is_aborted in prop::collection::vec(any::<bool>(), PREFETCH),
        groups in prop::collection::vec((1..7usize, any::<bool>()), 0..10),
    ) {
        let mut trial = Trial::new();
        trial.abort_individual_acks(&is_aborted);
        trial.load(PREFETCH);
        for (count, commits) in groups {
            trial.process(count, commits);
        }
        trial.finish();
    }
}

#[test]
fn an_application_that_drops_its_queue_can_abort_for_ever_without_a_conflict() {
    for is_loaded_again in [false, true] {
        let mut trial = Trial::new();
        for _ in 0..100 {
            trial.process(2, false);
            trial.dispatch();
            trial.rewind(0);
            if is_loaded_again {
                trial.dispatch();
                trial.load(0);
            }
        }
        assert_eq!(trial.conflicts, 0, "{is_loaded_again}");
    }
}

/// A consumer with a queue of one gets three batches after their individual acks have aborted. Its library
/// cannot name the part of the second that it gets, so it names the first again.
#[test]
fn repeats_end_the_doubt_about_plain_acks() {
    let mut rollback = Rollback::unknown(Place::after(at(2)));
    let mut unacked = BTreeSet::from([0, 1, 2]);
    let mut to_send = VecDeque::from([0, 1, 2]);
    for _ in 0..20 {
        let Some(message) = to_send.pop_front() else {
            break;
        };
        rollback.on_sent(entry(at(message)));
        let named = if message == 1 { 0 } else { message };
        let end = Place::after(at(named));
        rollback.on_ack(Named {
            end,
            is_plain: true,
            may_precede_batch: true,
        });
        let left_out = rollback.given_back().before(end);
        rollback.repeat(&left_out);
        unacked.retain(|other| *other > named || left_out.has_any_of(at(*other)));
        for &other in &unacked {
            if rollback.missing().has_any_of(at(other)) && !to_send.contains(&other) {
                to_send.push_back(other);
            }
        }
    }
    assert_eq!(unacked, BTreeSet::new());
}

#[test]
fn sending_a_message_again_does_not_mark_it_as_unprocessed() {
    let after = |message| Place::after(at(message));
    let mut rollback = Rollback::new();
    rollback.on_sent(Place::FIRST..after(1));
    rollback.on_ack(Named::in_transaction(after(0)));
    rollback.on_held();
    rollback.on_ended(false);
    rollback.on_sent(Place::FIRST..after(1));
    // If this names the second copy of 1, the application has processed 0 again.
    rollback.on_ack(Named {
        end: after(1),
        is_plain: true,
        may_precede_batch: false,
    });
    rollback.repeat(&rollback.given_back());
    assert!(rollback.missing().has_any_of(at(0)));
    assert!(rollback.possibly_given_back().any(Places::is_empty));
}

#[test]
fn a_plain_ack_that_a_held_one_has_overtaken_rules_out_no_copy() {
    let after = |message| Place::after(at(message));
    let plain = |message| Named {
        end: after(message),
        is_plain: true,
        may_precede_batch: false,
    };
    let mut rollback = Rollback::new();
    for _ in 0..2 {
        rollback.on_sent(Place::FIRST..after(3));
    }
    // The application is in the second copies. It has acknowledged 1 first, and its library sends that late.
    rollback.on_ack(Named::in_transaction(after(2)));
    rollback.on_held();
    rollback.on_ack(plain(1));
    rollback.on_ended(false);
    assert!(rollback.missing().has_any_of(at(2)));
    rollback.on_ack(plain(3));
    assert!(rollback.given_back().has_any_of(at(2)));
}

#[test]
fn an_old_copy_of_what_another_consumer_has_given_back_can_be_named_but_does_not_count() {
    let after = |message| Place::after(at(message));
    let mut rollback = Rollback::new();
    // The library has dropped the first run for the second, in which 1 was held.
    rollback.on_sent(Place::FIRST..after(2));
    rollback.on_sent(Place::FIRST..after(0));
    rollback.on_sent(entry(at(2)));
    let returned = Places::of(entry(at(1)));
    rollback.give_back(&returned);
    rollback.doubt_copies(&returned);
    for named in [1, 2] {
        rollback.on_ack(Named::in_transaction(after(named)));
        assert_eq!(rollback.missing(), returned);
    }
    rollback.on_sent(entry(at(1)));
    rollback.on_ack(Named::in_transaction(after(1)));
    assert!(
        !rollback
            .possibly_given_back()
            .all(|messages| *messages == returned)
    );
}

#[test]
fn an_ack_of_a_copy_that_was_taken_for_dropped_keeps_the_old_pass_in_play() {
    let after = |message| Place::after(at(message));
    let mut rollback = Rollback::new();
    rollback.assume_dropped(after(2)..after(9));
    rollback.on_sent(Place::FIRST..after(2));
    rollback.on_ack(Named::in_transaction(after(4)));
    rollback.on_refused();
    // After a rewind, message 6 has a new copy and an old one.
    rollback.on_sent(Place::FIRST..after(6));
    rollback.on_ack(Named::in_transaction(after(6)));
    assert!(rollback.given_back().has_any_of(at(4)));
}
