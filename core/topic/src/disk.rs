//! The disk under all topics: while it is nearly full nobody publishes, so that what is left serves those who read,
//! acknowledge and delete. Clients keep what they want to send and come back by themselves.

use crate::Topic;
use crate::turn::{Turn, refusal};
use hulse_events::{LogRequest, Refusal, RefusalCode};

impl Topic {
    /// The disk is nearly full now, or has room again.
    pub fn disk_changed(
        &mut self,
        now: hulse_model::Now,
        is_full: bool,
        effects: &mut Vec<crate::TopicEffect>,
    ) {
        let was_full = std::mem::replace(&mut self.producers.disk_is_full, is_full);
        if is_full == was_full || !self.is_open() || self.only_passes() {
            return;
        }
        self.in_turn(now, effects, |topic, turn| match is_full {
            true => {
                topic.dismiss_producers(turn);
                topic.make_room(turn);
            }
            false => {
                topic.admit_candidate(turn);
                topic.promote_next(turn);
            }
        });
    }

    /// The disk will be short soon. What nobody subscribes to is kept for a while for those who may still come; it goes first, so
    /// that nobody has to stop.
    pub fn make_room_ahead(
        &mut self,
        now: hulse_model::Now,
        effects: &mut Vec<crate::TopicEffect>,
    ) {
        let (_, no_subscription) = self.trimmed_to;
        if !self.is_open() || !no_subscription || !self.subscriptions.is_empty() {
            return;
        }
        self.in_turn(now, effects, |topic, turn| {
            // Not what comes later: somebody may have subscribed by then.
            let up_to = topic.needed_by_nobody().min(topic.extent.end());
            let ticket = turn.ticket();
            turn.ask(LogRequest::TrimNow {
                ticket,
                up_to,
                regardless: false,
                open_too: false,
            });
        });
    }

    /// Lets go of what nobody needs, where that takes more than waiting: an open ledger that is consumed, which would stay
    /// until it is full or old, and what nobody subscribes to, which is kept for a while for those who may still come.
    /// While anything is being stored nothing can go; the last answer to that asks again.
    pub(crate) fn make_room(&mut self, turn: &mut Turn<'_>) {
        let is_settled = self.producers.appending.is_empty() && !self.extent.is_empty();
        if !self.producers.disk_is_full || !is_settled {
            return;
        }
        let up_to = self.needed_by_nobody();
        if up_to >= self.extent.end() {
            let ticket = turn.ticket();
            turn.ask(LogRequest::TrimNow {
                ticket,
                up_to,
                regardless: false,
                open_too: true,
            });
        }
    }

    /// Why nobody may come to publish now. Of Pulsar's two errors for a topic that is too full this is the one after
    /// which clients try again.
    pub(crate) fn refuses_for_disk(&self) -> Option<Refusal> {
        (self.producers.disk_is_full && !self.only_passes()).then(|| {
            let text =
                "the broker's disk is nearly full: it takes messages again when there is room";
            refusal(RefusalCode::ProducerBlockedQuotaExceededError, text)
        })
    }
}
