//! The subscription goes elsewhere, or ends and begins anew.

use super::Model;
use hulse_events::{SeekTarget, TopicCommand};
use hulse_model::{AckSet, Position};

impl Model {
    /// Until it is answered: what a crash in between leaves is for the transcripts.
    pub(super) fn seek(&mut self, session: u64, pick: u8) {
        if !self.consumers.contains_key(&session) || self.stored.is_empty() {
            return;
        }
        let at = usize::from(pick) % (self.stored.len() + 2);
        let target = match at.checked_sub(2) {
            Some(at) => self.stored.keys().nth(at).copied(),
            None => [Position::EARLIEST, Position::LATEST].get(at).copied(),
        };
        // Whatever waits for the log is answered first, so that nothing is stored while the end is meant.
        self.run_until_idle();
        self.seeking = target;
        if let (Some(target), true) = (target, self.consumers.contains_key(&session)) {
            // A seek that fails forgets them, too.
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
        }
        self.seeking = None;
    }

    /// The seek is done: what is before its target is acknowledged, everything from there on is wanted again.
    pub(super) fn on_seek_done(&mut self) {
        let target = self.seeking.expect("a seek that was asked for");
        self.reset_to(target);
    }

    pub(super) fn reset_to(&mut self, target: Position) {
        self.reset_retries();
        for (position, size) in &self.stored {
            if *position < target {
                self.unacked.insert(*position, AckSet::default());
                self.confirmed.insert(*position, AckSet::default());
            } else if *size > 0 {
                self.unacked.remove(position);
                self.confirmed.remove(position);
            }
        }
    }

    /// Who is alone ends the subscription; the next one begins at the first entry.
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
