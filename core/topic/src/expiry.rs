//! Expiry (`ttlDurationDefaultInSeconds`, message TTL): what nobody has acknowledged in time is taken as acknowledged.
//!
//! As in Pulsar it is looked for every few minutes, so a message may live longer by that. A topic that is opened is looked
//! through at once, and one with something left to expire stays open for it, unless it is one of very many.

use crate::Topic;
use crate::old::TooOld;
use crate::turn::Turn;
use hulse_model::{Moment, Position};
use std::sync::Arc;

/// When messages are looked for that are too old.
#[derive(Debug, Default)]
pub(crate) struct Expiry {
    /// The next time; `None`: nothing can be too old.
    pub due: Option<Moment>,
}

impl Topic {
    fn expires(&self) -> bool {
        !self.lifetime().is_zero() && !self.only_passes()
    }

    /// Something waits, or the settings say something else.
    pub(crate) fn note_expiry(&mut self, turn: &Turn<'_>) {
        self.expiry.due = match (self.expires(), self.expiry.due) {
            (false, _) => None,
            (true, Some(due)) => Some(due),
            (true, None) => Some(turn.now.moment.after(self.settings.expiry_check_interval)),
        };
    }

    /// The topic was opened: what became too old meanwhile need not wait.
    pub(crate) fn expire_first(&mut self, turn: &mut Turn<'_>) {
        self.expiry.due = self.expires().then_some(turn.now.moment);
        self.expire_when_due(turn);
    }

    pub(crate) fn expire_when_due(&mut self, turn: &mut Turn<'_>) {
        if !self.is_open() || self.expiry.due.is_none_or(|at| at > turn.now.moment) {
            return;
        }
        self.expiry.due = None;
        let is_behind = self
            .wanted_after()
            .is_some_and(|mark| mark < self.extent.end());
        if self.expires() && is_behind {
            let ttl_ms = u64::try_from(self.lifetime().as_millis()).unwrap_or(u64::MAX);
            let time_ms = turn.now.wall.0.saturating_sub(ttl_ms);
            self.find_old(time_ms, TooOld::Expired, turn);
            self.note_expiry(turn);
        }
    }

    /// Takes them as acknowledged by these subscriptions.
    pub(crate) fn expire_to(
        &mut self,
        behind: Vec<Arc<str>>,
        up_to: Position,
        turn: &mut Turn<'_>,
    ) {
        self.give_up_unclaimed(up_to, turn);
        for name in behind {
            self.with(&name, turn, |found, view, turn| {
                let before = found.cursor.backlog(view.extent);
                match found.ack_to(up_to, view) {
                    Ok(()) => {
                        let after = found.cursor.backlog(view.extent);
                        found.totals.expired += before.saturating_sub(after);
                        found.totals.expired_at = turn.now.wall;
                    }
                    Err(error) => turn.report(format!(
                        "{}: subscription '{}': old messages cannot expire: {error}",
                        view.topic, found.name
                    )),
                }
            });
        }
    }
}
