//! Publishes that come faster than a topic's rate wait here. What waits counts as under way at its connection, which in
//! the end is read no further; other topics of that connection go on until then.

use crate::Topic;
use crate::turn::{Seat, Turn};
use hulse_events::{Publish, SessionLetter};
use hulse_model::Moment;

/// A publish that waits for the rate.
#[derive(Debug)]
pub(crate) struct HeldBack {
    pub seat: Seat,
    pub publish: Publish,
}

impl Topic {
    /// Whether a publish has to wait, for the rate or behind others that do.
    pub(crate) fn is_too_fast(&self, now: Moment) -> bool {
        !self.producers.held_back.is_empty() || self.producers.throttle.waits_until(now).is_some()
    }

    pub(crate) fn hold_back(&mut self, seat: Seat, publish: Publish) {
        if let Some(producer) = self.producers.get_mut(seat) {
            producer.pending += 1;
        }
        self.totals.publishes_held_back += 1;
        self.producers
            .held_back
            .push_back(HeldBack { seat, publish });
    }

    /// When the next of them may go on.
    pub(crate) fn held_back_until(&self, now: Moment) -> Option<Moment> {
        self.producers.held_back.front()?;
        Some(self.producers.throttle.waits_until(now).unwrap_or(now))
    }

    /// As many as the rate allows now.
    pub(crate) fn release_held_back(&mut self, turn: &mut Turn<'_>) {
        while self
            .producers
            .throttle
            .waits_until(turn.now.moment)
            .is_none()
            && let Some(HeldBack { seat, publish }) = self.producers.held_back.pop_front()
        {
            if let Some(producer) = self.producers.get_mut(seat) {
                producer.pending -= 1;
            }
            self.take_publish(seat, publish, turn);
            self.let_go_where_done(seat, turn);
        }
    }

    /// None of them will be stored: their producers have to go.
    pub(crate) fn drop_held_back(&mut self, turn: &mut Turn<'_>) {
        for HeldBack { seat, .. } in std::mem::take(&mut self.producers.held_back) {
            let (session, producer_id) = seat;
            turn.tell(session, SessionLetter::Dropped { producer_id });
            if let Some(producer) = self.producers.get_mut(seat) {
                producer.pending -= 1;
            }
        }
    }
}
