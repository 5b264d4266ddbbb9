//! Explains why one entry is not delivered: by its message's state, or else by what dispatch waits for.

use super::consumer::Consumer;
use super::mode::Mode;
use super::outstanding::{Row, State, Wait};
use super::reader::Source;
use super::{Dispatcher, TopicView};
use crate::stats::leak_check::Leak;
use crate::stats::why::reason::{Reason, Unavailability};
use crate::subscription::delayed_index::DueTime;
use hulse_chunks::State as Chunks;
use hulse_model::{Now, Position};
use std::time::Duration;

impl Dispatcher {
    /// Why this entry is not delivered now. `busy` names the operation that suspends delivery, if any.
    pub(crate) fn why(
        &self,
        position: Position,
        busy: Option<&'static str>,
        view: &TopicView<'_>,
        now: Now,
    ) -> Reason {
        let message = view.message_position(position);
        let row = self.outstanding.get(message);
        self.why_done(position, view)
            .or(busy.map(|operation| Reason::Busy { operation }))
            .or_else(|| self.why_held(message, row))
            .or_else(|| self.why_chunk_waits(position, view, now))
            .or_else(|| self.why_in_state(message, row, view, now))
            .or_else(|| self.why_not_eligible(message, view, now))
            .or_else(|| self.why_early(message, view, now))
            .or_else(|| self.why_key_waits(message, row, view, now))
            .or_else(|| self.why_queued(message, row, view, now))
            .or_else(|| self.why_awaits_timer(message, view, now))
            // It is acknowledged when it is read.
            .or_else(|| self.why_queued(position, None, view, now))
            .unwrap_or(Reason::Unknown)
    }

    fn why_done(&self, position: Position, view: &TopicView<'_>) -> Option<Reason> {
        let last = view.entry_ranges.last();
        if last.is_none_or(|last| position > last) {
            return Some(Reason::NotStored { last });
        }
        if self.cursor().is_acked(position) {
            return Some(self.why_acked(position, view));
        }
        if !view.entry_ranges.contains(position) {
            // The position is in the gap between two ledgers.
            return Some(Reason::NotStored { last });
        }
        self.cursor
            .is_compacted_out(position, self.reader.read_to(), view)
            .then_some(Reason::Compacted)
    }

    fn why_acked(&self, position: Position, view: &TopicView<'_>) -> Reason {
        if view
            .buffer
            .is_some_and(|buffer| buffer.aborted().contains(position))
        {
            return Reason::Aborted;
        }
        if view
            .chunks
            .is_some_and(|index| index.is_abandoned(position))
        {
            return Reason::Abandoned;
        }
        if self
            .filters
            .has_rejected(view.message_position(position), None)
        {
            return Reason::Filtered;
        }
        match view.entry_ranges.first() {
            Some(first) if position < first => Reason::Trimmed { first },
            _ => Reason::Acknowledged,
        }
    }

    fn why_held(&self, position: Position, row: Option<Row>) -> Option<Reason> {
        let id = self.cursor().pending_acks()?.holder(position)?;
        let left = self.cursor.free_messages(position);
        let is_whole = left.is_some_and(|left| left.is_empty())
            || row.is_some_and(|row| {
                matches!(
                    row.state,
                    State::Waiting(Wait::Transaction | Wait::DeadLetter)
                )
            });
        (is_whole || self.cursor.is_held_cumulatively(position))
            .then_some(Reason::PendingAck { id })
    }

    /// Its message is incomplete, or on its way to a consumer.
    fn why_chunk_waits(
        &self,
        position: Position,
        view: &TopicView<'_>,
        now: Now,
    ) -> Option<Reason> {
        let message = view.message(position)?;
        match message.state() {
            Chunks::Open | Chunks::Abandoning => return Some(Reason::Incomplete),
            Chunks::PartlyRead | Chunks::Fragment if message.last() <= self.reader.offered_to() => {
                return Some(Reason::Incomplete);
            }
            _ => {}
        }
        let consumer = self.consumers.find(self.receiver_of(message.last())?)?;
        self.why_unavailable(consumer, "it has the other chunks", now)
    }

    fn why_unavailable(
        &self,
        consumer: &Consumer,
        basis: &'static str,
        now: Now,
    ) -> Option<Reason> {
        if awaits_chunk(consumer) {
            return self.why_reader_waits(now);
        }
        Some(Reason::ConsumerUnavailable {
            basis,
            name: consumer.name.clone(),
            unavailability: unavailability(consumer, now)?,
        })
    }

    fn why_in_state(
        &self,
        position: Position,
        row: Option<Row>,
        view: &TopicView<'_>,
        now: Now,
    ) -> Option<Reason> {
        let delivered = |consumer: &Consumer, left| Reason::Delivered {
            to: consumer.name.clone(),
            left,
            is_refused: self.forgotten.contains(consumer.identity),
        };
        let has_passed = self.is_single_active() && position <= self.reader.offered_to();
        Some(match row.map_or(State::Unread, |row| row.state) {
            State::Delivered(client_key) => {
                delivered(self.consumers.find(client_key)?, row?.messages)
            }
            State::Unread if has_passed => {
                let active = self.mode.eligible(&self.consumers).first()?;
                let unacked = self.cursor.unacked_messages(position);
                let left =
                    unacked.and_then(|unacked| self.cursor.without_held(position, Some(unacked)));
                match active.hash_ranges.is_empty() {
                    true => delivered(
                        active,
                        left.map_or(1, |left| {
                            left.count_within(u32::try_from(left.length()).unwrap_or(u32::MAX))
                        }),
                    ),
                    false => Reason::DeliveredOrSkipped {
                        name: active.name.clone(),
                    },
                }
            }
            State::Waiting(Wait::Backoff(until)) => Reason::Backoff {
                left: until.since(now.instant),
            },
            State::Waiting(Wait::DeadLetter) if self.is_paused && self.is_redrive() => {
                Reason::Paused
            }
            State::Waiting(Wait::Copy | Wait::DeadLetter | Wait::NextCopy) if self.is_redrive() => {
                Reason::Returning {
                    error: self.copy_error().map(str::to_owned),
                }
            }
            State::Waiting(Wait::Copy) => Reason::DeadLettering {
                to: self
                    .dead_letter_topic(view.topic)
                    .map_or_else(|error| error, |to| to.to_string()),
            },
            State::Waiting(wait @ (Wait::DeadLetter | Wait::NextCopy)) => match self
                .copy_error()
                .zip(self.dead_letters.as_ref()?.next_attempt(wait))
            {
                Some((cause, at)) => Reason::DeadLetterFailed {
                    cause: cause.to_owned(),
                    left: at.since(now.instant),
                },
                None => Reason::DeadLetterQueued,
            },
            State::Waiting(Wait::Transaction) => Reason::PendingAck {
                id: self.cursor().pending_acks()?.holder(position)?,
            },
            State::Ready | State::Unread => return None,
        })
    }

    fn why_not_eligible(
        &self,
        position: Position,
        view: &TopicView<'_>,
        now: Now,
    ) -> Option<Reason> {
        if position > view.max_read_position {
            let open = view
                .buffer
                .and_then(|buffer| buffer.open().next())
                .filter(|open| open.first <= position);
            return Some(match open {
                Some(open) => Reason::Transaction {
                    id: open.id,
                    first: open.first,
                    info: open.info.cloned(),
                    now: now.wall,
                },
                None => Reason::Reading,
            });
        }
        match &self.mode {
            _ if self.is_paused => Some(Reason::Paused),
            Mode::Redrive(redrive) => (!redrive.covers(position)).then_some(Reason::AfterRedrive),
            _ if self.consumers.is_empty() => Some(Reason::NoConsumer),
            _ if self.is_closing() => Some(Reason::Finishing),
            Mode::SingleActive(active) => Some(Reason::FailoverDelay {
                left: active
                    .starts_at()
                    .filter(|at| *at > now.instant)?
                    .since(now.instant),
                to: self.consumers.find(active.client_key()?)?.name.clone(),
            }),
            _ => None,
        }
    }

    /// The message's delivery time has not come.
    fn why_early(&self, position: Position, view: &TopicView<'_>, now: Now) -> Option<Reason> {
        let due = self.delayed.due(position, view.delayed_index)?;
        let (DueTime::At(due_ms) | DueTime::NotBefore(due_ms)) = due;
        (due_ms > view.settings.delivery_cutoff(now.wall)).then(|| delayed(due, now))
    }

    /// The message is due by the wall clock, but its timer has not fired yet.
    fn why_awaits_timer(
        &self,
        position: Position,
        view: &TopicView<'_>,
        now: Now,
    ) -> Option<Reason> {
        self.delayed.next_deadline()?;
        let due = self.delayed.due(position, view.delayed_index)?;
        Some(delayed(due, now))
    }

    /// The message is in the queue of its key.
    fn why_key_waits(
        &self,
        position: Position,
        row: Option<Row>,
        view: &TopicView<'_>,
        now: Now,
    ) -> Option<Reason> {
        let keys = self.mode.keys()?;
        let hash = row
            .filter(Row::is_in_key_queue)
            .map(|row| row.hash)
            .or_else(|| keys.queues().find_packed(position))?;
        if let Some(first) = keys
            .queues()
            .first_in_backoff(hash)
            .filter(|first| *first < position)
        {
            return self.why_in_state(first, self.outstanding.get(first), view, now);
        }
        if let Some(rate_limited) = self.why_rate_limited(now) {
            return Some(rate_limited);
        }
        let Some(recipient) = keys.recipient(hash) else {
            return Some(keys.why_no_recipient(hash, &self.outstanding, &self.consumers));
        };
        let (basis, consumer) = ("by its key", self.consumers.get(recipient)?);
        if let Some(reason) = self
            .why_unavailable(consumer, basis, now)
            .or_else(|| self.why_reader_waits(now))
        {
            return Some(reason);
        }
        let (first, size) = keys.queues().deliverable(recipient).next()?;
        let (name, unavailability) = slow_connection(consumer);
        let is_too_large = !consumer.has_capacity_for(size.bytes as usize);
        queued(first, position, view).or(is_too_large.then_some(Reason::ConsumerUnavailable {
            basis,
            name,
            unavailability,
        }))
    }

    /// The entry is next, or waits for earlier ones.
    fn why_queued(
        &self,
        position: Position,
        row: Option<Row>,
        view: &TopicView<'_>,
        now: Now,
    ) -> Option<Reason> {
        if !self.may_start() {
            return self.why_no_available_consumer(now);
        }
        let is_new = row.is_none_or(|row| row.state != State::Ready);
        match self
            .why_rate_limited(now)
            .or_else(|| self.why_reader_waits(now))
        {
            Some(Reason::Reading) if is_new => {
                return self
                    .next_to_read(view)
                    .and_then(|(first, _)| queued(first, position, view))
                    .or(Some(Reason::Reading));
            }
            None => {}
            waits => return waits,
        }
        if is_new && let Some(reason) = self.why_reading_paused(view) {
            return Some(reason);
        }
        let head = self
            .reader
            .head(Source::Replayed)
            .or(self.reader.head(Source::New))?;
        if let Some(until) = self
            .active_rollback()
            .and_then(|own| own.holds_back(head.position))
            .or(self.pause_after_abort())
        {
            return Some(Reason::AfterAbort {
                left: until.since(now.instant),
            });
        }
        // A large entry waits until a connection has written its outstanding bytes.
        let available = || {
            self.mode
                .eligible(&self.consumers)
                .iter()
                .filter(|consumer| consumer.is_available())
        };
        if !available().any(|consumer| consumer.has_capacity_for(head.body.len())) {
            return Some(Reason::AllConsumersUnavailable {
                all: available().map(slow_connection).collect(),
            });
        }
        queued(head.position, position, view).or_else(|| self.why_held(head.position, None))
    }

    fn why_rate_limited(&self, now: Now) -> Option<Reason> {
        let until = self.throttled_until.filter(|until| *until > now.instant)?;
        Some(Reason::RateLimited {
            left: until.since(now.instant),
        })
    }

    fn why_reader_waits(&self, now: Now) -> Option<Reason> {
        let reads = self.reader.is_reading() || self.delayed.is_reading();
        let filters = self.filters.resumes_at().map(|_| Reason::FilterPending);
        let awaits_acks = self
            .chunks
            .as_ref()
            .is_some_and(|chunks| chunks.waits_until().is_some());
        self.reader
            .why_failed(now.instant)
            .or(filters)
            .or(reads.then_some(Reason::Reading))
            .or(awaits_acks.then_some(Reason::AfterConnect))
    }

    fn why_reading_paused(&self, view: &TopicView<'_>) -> Option<Reason> {
        let settings = view.settings;
        let (entries, what) = if self.consumers.is_limit_reached() {
            return self.consumers.why_limited(settings);
        } else if self.has_too_many_retried(settings) {
            (
                self.outstanding.retried_count(),
                "for redelivery or dead-lettering",
            )
        } else if self.delayed.is_full(settings) {
            (settings.delayed_max, "for their delivery time")
        } else if self.look_ahead(settings) == 0 {
            (self.replay_entries(), "for the consumers of their keys")
        } else {
            return None;
        };
        Some(Reason::TooManyWaiting { entries, what })
    }

    fn why_no_available_consumer(&self, now: Now) -> Option<Reason> {
        let eligible = self.mode.eligible(&self.consumers);
        if self.is_single_active() {
            return self.why_unavailable(eligible.first()?, "it is the active consumer", now);
        }
        if eligible.iter().any(awaits_chunk) {
            return self.why_reader_waits(now);
        }
        let all = eligible
            .iter()
            .filter_map(|consumer| Some((consumer.name.clone(), unavailability(consumer, now)?)));
        Some(Reason::AllConsumersUnavailable { all: all.collect() })
    }

    /// Why a message published now on a non-persistent topic would be dropped.
    pub fn why_drops(&self, now: Now) -> Option<Reason> {
        match self.mode.keys() {
            _ if self.consumers.is_empty() => Some(Reason::NoConsumer),
            // Each consumer gets the messages of its keys, regardless of the others' capacity.
            Some(keys) => {
                let unavailable = self
                    .consumers
                    .iter()
                    .find_map(|consumer| self.why_unavailable(consumer, "by its key", now));
                unavailable.or(keys.has_unassigned().then_some(Reason::UnassignedKey))
            }
            None if self
                .mode
                .eligible(&self.consumers)
                .iter()
                .any(Consumer::is_available) =>
            {
                None
            }
            None => self.why_no_available_consumer(now),
        }
    }

    /// Whether delivery has stopped at this entry until its transaction ends.
    pub fn has_stopped_at(&self, position: Position) -> bool {
        let head = self.reader.head(Source::New);
        head.is_some_and(|head| head.position == position)
            && self.cursor.is_held_cumulatively(position)
    }

    /// The next entry in log order that dispatch has not dealt with.
    pub fn next_undecided(&self, view: &TopicView<'_>) -> Option<Position> {
        if let Some(head) = self.reader.head(Source::New) {
            return Some(head.position);
        }
        let (first, _) = self.next_to_read(view)?;
        Some(first)
    }

    /// What is left although everything is acknowledged.
    pub fn find_leak(&self) -> Option<Leak> {
        // A backlog that nobody consumes keeps its redelivery counts.
        let (rows, cursor) = (self.outstanding.iter(), self.cursor());
        let acked = rows.filter(|(position, _)| cursor.is_acked(*position));
        let by_key = self.replay_entries() - self.outstanding.ready_count();
        // A reader may be within a message that the subscriptions have skipped.
        let begun = match &self.chunks {
            Some(chunks) if cursor.is_durable() => chunks.begun_count(),
            _ => 0,
        };
        let all = [
            ("outstanding messages", acked.count() + by_key),
            ("begun messages", begun),
            ("entries read and not delivered", self.reader.buffered()),
            (
                "delayed entries tracked as taken",
                self.delayed.taken_count() as usize,
            ),
        ];
        all.into_iter().find(|(_, count)| *count > 0)
    }
}

fn delayed(due: DueTime, now: Now) -> Reason {
    let (DueTime::At(due_ms) | DueTime::NotBefore(due_ms)) = due;
    Reason::Delayed {
        by: Duration::from_millis(due_ms.saturating_sub(now.wall.0)),
        is_exact: matches!(due, DueTime::At(_)),
    }
}

fn queued(first: Position, position: Position, view: &TopicView<'_>) -> Option<Reason> {
    (first < position).then(|| Reason::Queued {
        first,
        entries: view.entry_ranges.count(first, position),
    })
}

fn slow_connection(consumer: &Consumer) -> (String, Unavailability) {
    (
        consumer.name.clone(),
        Unavailability::SlowConnection {
            bytes: consumer.unwritten_bytes,
        },
    )
}

/// Whether a consumer waits for the read of its next chunk.
fn awaits_chunk(consumer: &Consumer) -> bool {
    consumer.is_within_message && consumer.credit_bytes() > 0
}

/// Why a consumer cannot receive anything.
fn unavailability(consumer: &Consumer, now: Now) -> Option<Unavailability> {
    if consumer.is_available() {
        return None;
    }
    // Neither permits nor limits hold up the rest of a message.
    let is_limited = !consumer.is_within_message;
    Some(if is_limited && consumer.blocked {
        Unavailability::Blocked {
            unacked: consumer.unacked,
        }
    } else if is_limited && consumer.has_suspect {
        Unavailability::HasSuspect
    } else if is_limited && consumer.permits <= 0 {
        Unavailability::NoPermits {
            permits: consumer.permits,
            received: consumer.totals.spent,
            since: now.instant.since(consumer.out_of_permits_since),
        }
    } else {
        Unavailability::SlowConnection {
            bytes: consumer.unwritten_bytes,
        }
    })
}
