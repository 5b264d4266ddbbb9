//! Seek and unsubscribe in the model.

use super::Model;
use hulse_events::{SeekTarget, TopicCommand};
use hulse_model::{AckSet, Position};

impl Model {
    /// Runs a seek to completion. Scripted tests cover crashes during a seek.
    pub(super) fn seek(&mut self, session: u64, pick: u8) {
        if !self.consumers.contains_key(&session) || self.stored.is_empty() {
            return;
        }
        let at = usize::from(pick) % (self.stored.len() + 2);
        let target = match at.checked_sub(2) {
            Some(at) => self.stored.keys().nth(at).copied(),
            None => [Position::EARLIEST, Position::LATEST].get(at).copied(),
        };
        // Complete pending log requests first, so that the end of the topic does not move during
        // the seek.
        self.run_until_idle();
        self.seeking = target;
        if let (Some(target), true) = (target, self.consumers.contains_key(&session)) {
            // A failed seek also resets the redelivery state.
            self.reset_retries();
            self.fixture.send(
                session,
                TopicCommand::Seek {
                    request_id: 7,
                    consumer_id: 1,
                    target: SeekTarget::Id(target, None),
                },
            );
            self.run_until_idle();
            // It may wait for the rest of a chunked message, or for those at its target, after a failed read.
            for _ in 0..2 {
                if self.seeking.is_some() {
                    self.fixture.advance(5000);
                    self.run_until_idle();
                }
            }
        }
        self.seeking = None;
    }

    /// Entries before the target become acknowledged, all others unacknowledged.
    pub(super) fn on_seek_done(&mut self) {
        let target = self.seeking.take().expect("a pending seek");
        self.reset_to(target);
    }

    pub(super) fn reset_to(&mut self, target: Position) {
        self.reset_retries();
        for (position, size) in &self.stored {
            if self.end_of(*position) < target {
                self.unacked.insert(*position, AckSet::default());
                self.confirmed.insert(*position, AckSet::default());
            } else if *size > 0 {
                self.unacked.remove(position);
                self.confirmed.remove(position);
            }
        }
    }

    /// Unsubscribes if this is the only consumer. The next subscription starts at the first entry.
    pub(super) fn unsubscribe(&mut self, session: u64) {
        if self.consumers.len() == 1 && self.consumers.contains_key(&session) {
            let command = TopicCommand::Unsubscribe {
                request_id: 8,
                consumer_id: 1,
                force: false,
            };
            self.fixture.send(session, command);
            self.run_until_idle();
        }
    }
}
