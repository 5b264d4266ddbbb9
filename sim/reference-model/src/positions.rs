//! Positions that a broker works out: the latest one, the last message id, and the target of a time.

use crate::{Log, MessageId, Model, Place, Position, Session};
use std::time::Duration;

impl Model {
    /// A subscription that starts at the latest position gets nothing that was confirmed before it.
    pub(crate) fn check_start(&mut self, session: &Session, id: MessageId) {
        let (subscription, message) = (session.subscription, &self.messages[id]);
        let Some(start) = self.subscriptions[subscription].settings.latest_from else {
            return;
        };
        let is_earlier =
            message.log == session.log && message.confirmed_at.is_some_and(|at| at < start);
        // A transaction's message is published by its commit. A topic that was unavailable learns of
        // that later than the client.
        let was_open = message
            .content
            .transaction
            .is_some_and(|number| !self.has_ended(number, start) || self.is_disturbed());
        let may_go_back = self
            .changes_of_subscription(subscription)
            .any(|change| change.is_seek() || change.is_restore());
        if is_earlier && !was_open && !may_go_back && !self.may_be_copy(session, start) {
            self.find_for("delivered before the start", subscription, id, "", None);
        }
    }

    /// Partitions are being added to a topic. Returns the time, which identifies this growth.
    pub fn begin_growth(&mut self, topic: usize) -> Duration {
        for subscription in &mut self.subscriptions {
            if subscription.settings.topic == topic {
                subscription.growths.insert(self.now, Duration::MAX);
            }
        }
        self.now
    }

    /// A site has the added partitions.
    pub fn end_growth(&mut self, site: usize, began_at: Duration) {
        for subscription in &mut self.subscriptions {
            if subscription.settings.site == site
                && let Some(ended_at) = subscription.growths.get_mut(&began_at)
            {
                *ended_at = self.now;
            }
        }
    }

    /// Whether a growth can have created a subscription on this log before its consumer did. As in Pulsar, that
    /// copies the first partition's subscriptions to every other, at the earliest position.
    fn may_be_copy(&self, session: &Session, start: Duration) -> bool {
        let existed = self.exists_on_since(session.subscription, Some(session.log));
        let mut growths = self.subscriptions[session.subscription].growths.iter();
        session.log.partition.is_some_and(|index| index > 0)
            && growths.any(|(&began_at, &ended_at)| {
                start <= ended_at && existed.is_none_or(|since| began_at <= since)
            })
    }

    /// A consumer that asked for the last message id at `asked_at` has got `last`.
    pub fn see_last_message_id(
        &mut self,
        session: &Session,
        last: Option<Place>,
        asked_at: Duration,
    ) {
        let Some(stored) = self.logs.get(&session.log) else {
            return;
        };
        let is_uncommitted = |id: &&MessageId| {
            self.messages[**id]
                .content
                .transaction
                .is_some_and(|number| !self.may_commit(number))
        };
        let uncommitted = last
            .and_then(|last| stored.copies.get(&last))
            .filter(is_uncommitted);
        let has_filter = self.subscriptions[session.subscription].settings.has_filter;
        let rejected = last
            .and_then(|last| stored.copies.get(&last))
            .filter(|id| has_filter && !self.messages[**id].content.passes_filter);
        let earlier_chunk = stored
            .chunks
            .iter()
            .find_map(|((id, _), position)| (last == Some((*position, 0))).then_some(id));
        // Nobody sees when a transaction stops holding back later messages, except by their delivery.
        let has_transactions = self
            .messages
            .iter()
            .any(|message| message.log == session.log && message.content.transaction.is_some());
        let was_readable = |id: MessageId| {
            let message = &self.messages[id];
            message.log == session.log
                && message.confirmed_at.is_some_and(|at| at < asked_at)
                && (!has_transactions || session.has_seen(id))
                && self.is_stored_once(id, session.log)
        };
        let mut later = stored
            .copies
            .iter()
            .rev()
            .take_while(|(place, _)| Some(**place) > last)
            .map(|(_, id)| id);
        let missed =
            later.find(|id| was_readable(**id) && self.is_in_backlog(session.subscription, **id));
        if let Some(&id) = uncommitted.or(rejected).or(earlier_chunk).or(missed) {
            let known = self
                .former_owner(session.log, session.started)
                .or(self.during_restore(session.log));
            self.find_for(
                "wrong last message id",
                session.subscription,
                id,
                &format!(": {last:?}"),
                known,
            );
        }
    }

    /// A seek to `time` passes no message that was first sent after the returned time.
    ///
    /// Publish times need not rise along a log, and the seek may end after any entry that is older.
    pub(crate) fn reach_of_seek(&self, log: Log, time: Duration) -> Duration {
        // Clients do not see when an older entry arrives from another site, or from a redrive.
        if self.settings.topology.has_inflow(log.site, log.topic) || !self.redrives.is_empty() {
            return Duration::MAX;
        }
        let time = time + self.time_error();
        let older = self
            .messages
            .iter()
            .filter(|message| message.log == log && message.sent_at < time);
        older
            .map(|message| message.confirmed_at.unwrap_or(Duration::MAX))
            .fold(time, Duration::max)
    }

    /// The first known entry that a seek to `time` does not pass.
    pub(crate) fn first_after_seek(&self, log: Log, time: Duration) -> Option<Position> {
        let reach = self.reach_of_seek(log, time);
        let mut copies = self.logs.get(&log)?.copies.iter();
        copies
            .find(|(_, id)| self.messages[**id].sent_at > reach)
            .map(|((position, _), _)| *position)
    }

    /// Whether a message, and so every entry before it, was stored in a log before `time`.
    pub(crate) fn is_stored_before(&self, id: MessageId, log: Log, time: Duration) -> bool {
        let message = &self.messages[id];
        message.log == log
            && message
                .confirmed_at
                .is_some_and(|at| at + self.time_error() < time)
    }

    /// How far a timestamp, which has whole milliseconds, can be from the model's time.
    fn time_error(&self) -> Duration {
        self.settings.clock_skew + Duration::from_millis(2)
    }
}
