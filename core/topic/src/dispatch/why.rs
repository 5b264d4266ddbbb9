//! Explains why one entry is not delivered, using the same checks as dispatch in the same order.

use super::consumer::Consumer;
use super::{Dispatcher, TopicView};
use crate::stats::why::reason::{Reason, Unavailability};
use crate::subscription::delayed_index::DueTime;
use hulse_events::SubscriptionType;
use hulse_model::{Now, Position};
use std::time::Duration;

/// The highest sticky key hash. The lowest is 1.
const HASH_MAX: i32 = 65_535;

impl Dispatcher {
    /// Why this entry is not delivered now. `busy` names the operation that suspends
    /// delivery, if any.
    pub(crate) fn why(
        &self,
        position: Position,
        busy: Option<&'static str>,
        view: &TopicView<'_>,
        now: Now,
    ) -> Reason {
        self.why_not_deliverable(position, view)
            .or(busy.map(|operation| Reason::Busy { operation }))
            .or_else(|| self.why_held(position))
            .or_else(|| self.why_already_delivered(position))
            .or_else(|| self.why_in_retry(position, view, now))
            .or_else(|| self.why_not_eligible(position, view, now))
            .or_else(|| self.why_deferred(position, view, now))
            .or_else(|| self.why_queued(position, view, now))
            .or_else(|| self.why_timer_pending(position, view, now))
            .unwrap_or(Reason::Unknown)
    }

    fn why_not_deliverable(&self, position: Position, view: &TopicView<'_>) -> Option<Reason> {
        let last = view.entry_ranges.last();
        if last.is_none_or(|last| position > last) {
            return Some(Reason::NotStored { last });
        }
        if self.cursor.is_acked(position) {
            if view
                .buffer
                .is_some_and(|buffer| buffer.aborted().contains(position))
            {
                return Some(Reason::Aborted);
            }
            if self.has_rejected(position) {
                return Some(Reason::Filtered);
            }
            let first = view.entry_ranges.first().filter(|first| position < *first);
            return Some(first.map_or(Reason::Acknowledged, |first| Reason::Trimmed { first }));
        }
        if !view.entry_ranges.contains(position) {
            // The position is in the gap between two ledgers.
            return Some(Reason::NotStored { last });
        }
        self.is_compacted_out(position, view)
            .then_some(Reason::Compacted)
    }

    fn why_already_delivered(&self, position: Position) -> Option<Reason> {
        if self.is_individual_ack_mode() {
            let mut consumers = self.consumers.iter();
            return consumers.find_map(|consumer| {
                let pending = consumer.pending_acks.get(&position)?;
                Some(Reason::Delivered {
                    to: consumer.name.clone(),
                    left: pending.remaining,
                })
            });
        }
        let is_buffered = self
            .reader
            .buffer
            .front()
            .is_some_and(|first| first.position <= position);
        if position > self.reader.read_to || is_buffered {
            return None;
        }
        if self.reader.has_reported(position) {
            return Some(Reason::Damaged);
        }
        let active = self.active_consumer()?;
        let to = active.name.clone();
        // Of a partly acknowledged batch, count only the remaining messages.
        let left = self.cursor.remaining(position).map_or(1, |left| {
            left.count_within(u32::try_from(left.length()).unwrap_or(u32::MAX))
        });
        Some(match active.hash_ranges.is_empty() {
            true => Reason::Delivered { to, left },
            false => Reason::DeliveredOrSkipped { name: to },
        })
    }

    /// The entry is in redelivery backoff or being dead-lettered.
    fn why_in_retry(&self, position: Position, view: &TopicView<'_>, now: Now) -> Option<Reason> {
        if self.is_being_dead_lettered(position) {
            let to = self.dead_letter_topic(view.topic);
            let to = to.map_or_else(|error| error, |to| to.to_string());
            return Some(Reason::DeadLettering { to });
        }
        let (until, last_error) = self.backoff_status(position)?;
        let left = until.since(now.instant);
        Some(match last_error.map(str::to_owned) {
            Some(cause) => Reason::DeadLetterFailed { cause, left },
            None if self.is_queued_for_dead_letter(position) => Reason::DeadLetterQueued,
            None => Reason::Backoff { left },
        })
    }

    fn why_not_eligible(
        &self,
        position: Position,
        view: &TopicView<'_>,
        now: Now,
    ) -> Option<Reason> {
        if let Some(buffer) = view.buffer.filter(|_| position > view.max_read_position) {
            return Some(buffer.open().next().map_or(Reason::Reading, |open| {
                Reason::Transaction {
                    id: open.id,
                    first: open.first,
                    info: open.info.cloned(),
                    now: now.wall,
                }
            }));
        }
        if self.consumers.is_empty() {
            return Some(Reason::NoConsumer);
        }
        if let Some(due) = self.delayed.due(position, view.delayed_index) {
            let (DueTime::At(due_ms) | DueTime::NotBefore(due_ms)) = due;
            if due_ms > view.settings.delivery_cutoff(now.wall) {
                let by = Duration::from_millis(due_ms.saturating_sub(now.wall.0));
                let is_exact = matches!(due, DueTime::At(_));
                return Some(Reason::Delayed { by, is_exact });
            }
        }
        let allowed_at = self.active.starts_at.filter(|at| *at > now.instant)?;
        let to = self
            .active
            .client_key
            .and_then(|client_key| self.index_of(client_key));
        Some(Reason::FailoverDelay {
            to: self.consumers.get(to?)?.name.clone(),
            left: allowed_at.since(now.instant),
        })
    }

    /// The entry is due by the wall clock, but the monotonic timer has not fired yet.
    fn why_timer_pending(
        &self,
        position: Position,
        view: &TopicView<'_>,
        now: Now,
    ) -> Option<Reason> {
        let due = self.delayed.due(position, view.delayed_index)?;
        let (DueTime::At(due_ms) | DueTime::NotBefore(due_ms)) = due;
        Some(Reason::Delayed {
            by: Duration::from_millis(due_ms.saturating_sub(now.wall.0)),
            is_exact: matches!(due, DueTime::At(_)),
        })
    }

    /// The entry has been read and is waiting for a specific consumer.
    fn why_deferred(&self, position: Position, view: &TopicView<'_>, now: Now) -> Option<Reason> {
        if let Some(owner) = self.chunks.parked_owner(position) {
            let owner = self.consumers.get(self.index_of(owner)?)?;
            return Some(self.why_chunk_waits(position, owner, view, now));
        }
        let keys = self.key_shared.as_ref()?;
        let hash = keys.waiting.find(position)?;
        if let Some(rate_limited) = self.why_rate_limited(now) {
            return Some(rate_limited);
        }
        let Some(recipient) = keys.recipient(hash, &self.consumers) else {
            let Some(held) = keys.pending_hashes.get(hash) else {
                return Some(Reason::UnassignedKey);
            };
            let owner = self.consumers.get(self.index_of(held.client_key)?)?;
            let same_hash = owner
                .pending_acks
                .values()
                .filter(|pending| pending.hash == hash);
            return Some(Reason::Draining {
                owner: owner.name.clone(),
                messages: same_hash.map(|pending| u64::from(pending.remaining)).sum(),
            });
        };
        let (basis, consumer) = ("by its key", self.consumers.get(recipient)?);
        let reason = self.why_unavailable(consumer, basis, now);
        if let Some(reason) = reason.or_else(|| self.why_reader_waits(now)) {
            return Some(reason);
        }
        let (first, bytes) = keys.waiting.first_for(recipient)?;
        if first < position {
            let entries = view.entry_ranges.count(first, position);
            return Some(Reason::Queued { first, entries });
        }
        // The entry is next but exceeds the consumer's byte credit.
        let is_too_large = !consumer.has_capacity_for(bytes as usize);
        is_too_large.then(|| Reason::ConsumerUnavailable {
            basis,
            name: consumer.name.clone(),
            unavailability: Unavailability::SlowConnection {
                bytes: consumer.unwritten_bytes,
            },
        })
    }

    fn why_chunk_waits(
        &self,
        position: Position,
        owner: &Consumer,
        view: &TopicView<'_>,
        now: Now,
    ) -> Reason {
        let basis = "it has the other chunks";
        let reason = self.why_unavailable(owner, basis, now);
        if let Some(reason) = reason.or_else(|| self.why_reader_waits(now)) {
            return reason;
        }
        match self.chunks.first_before(owner.client_key, position) {
            Some(first) => Reason::Queued {
                first,
                entries: view.entry_ranges.count(first, position),
            },
            None => Reason::ConsumerUnavailable {
                basis,
                name: owner.name.clone(),
                unavailability: Unavailability::SlowConnection {
                    bytes: owner.unwritten_bytes,
                },
            },
        }
    }

    /// The entry is at the head of the queue or waiting for earlier entries.
    fn why_queued(&self, position: Position, view: &TopicView<'_>, now: Now) -> Option<Reason> {
        if !self.has_available_consumer() {
            return self.why_no_available_consumer(now);
        }
        let is_replay = self.replay.contains(position);
        let waits = self
            .why_rate_limited(now)
            .or_else(|| self.why_reader_waits(now));
        if waits == Some(Reason::Reading) && !is_replay {
            return self.why_others_first(position, view).or(waits);
        }
        if waits.is_some() {
            return waits;
        }
        if !is_replay && let Some(reason) = self.why_reading_paused(view) {
            return Some(reason);
        }
        if self.is_individual_ack_mode()
            && position <= self.reader.read_to
            && self.reader.has_reported(position)
        {
            return Some(Reason::Damaged);
        }
        let heads = [self.replay.buffer.front(), self.reader.buffer.front()];
        let head = heads.into_iter().flatten().next()?;
        if let Some(reason) = self.why_too_large(head.body.len()) {
            return Some(reason);
        }
        let first = head.position;
        let entries = view.entry_ranges.count(first, position);
        (first < position).then_some(Reason::Queued { first, entries })
    }

    fn why_rate_limited(&self, now: Now) -> Option<Reason> {
        let until = self.throttled_until.filter(|until| *until > now.instant)?;
        let left = until.since(now.instant);
        Some(Reason::RateLimited { left })
    }

    fn why_reader_waits(&self, now: Now) -> Option<Reason> {
        let retry = self.reader.in_flight.as_ref().map(|_| now.instant);
        if let (Some(at), Some(error)) = (self.reader.retry_at.or(retry), &self.reader.error) {
            let (cause, left) = (error.to_string(), at.since(now.instant));
            return Some(Reason::Unreadable { cause, left });
        }
        if self.is_filter_deferred() {
            return Some(Reason::FilterPending);
        }
        let reads = self.reader.in_flight.is_some() || self.delayed.is_reading();
        reads.then_some(Reason::Reading)
    }

    /// The log is read in order, and earlier unacknowledged entries are still unread.
    fn why_others_first(&self, position: Position, view: &TopicView<'_>) -> Option<Reason> {
        let (first, _) = self.next_to_read(view)?;
        let entries = view.entry_ranges.count(first, position);
        (first < position).then_some(Reason::Queued { first, entries })
    }

    fn why_reading_paused(&self, view: &TopicView<'_>) -> Option<Reason> {
        let settings = view.settings;
        let per_subscription = settings.unacked_per_subscription_max;
        // Dispatch resumes below half of both limits, so the smaller one is the cause.
        let broker_share = self
            .unacked_share
            .filter(|share| per_subscription == 0 || *share < per_subscription);
        if let Some(share) = broker_share.filter(|_| self.unacked_limit_reached) {
            let messages = self.unacked;
            return Some(Reason::BrokerUnackedLimit { messages, share });
        }
        if self.unacked_limit_reached {
            return Some(Reason::SubscriptionUnackedLimit {
                messages: self.unacked,
                limit: settings.unacked_per_subscription_max,
            });
        }
        let (parked, retried) = (self.chunks.parked_count(), self.retried_entries());
        let (entries, what) = if self.has_too_many_deferred(settings) && parked > retried {
            (parked, "for the consumer that has their other chunks")
        } else if self.has_too_many_deferred(settings) {
            (retried, "for redelivery or dead-lettering")
        } else if self.delayed.is_full(settings) {
            (settings.delayed_max, "for their delivery time")
        } else if self.look_ahead_remaining(settings) == 0 {
            (self.replay_entries(), "for the consumers of their keys")
        } else {
            return None;
        };
        Some(Reason::TooManyWaiting { entries, what })
    }

    fn why_no_available_consumer(&self, now: Now) -> Option<Reason> {
        if self.is_single_active() {
            return self.why_unavailable(self.active_consumer()?, "it is the active consumer", now);
        }
        let all = self.consumers.iter();
        let all = all
            .filter_map(|consumer| Some((consumer.name.clone(), unavailability(consumer, now)?)));
        Some(Reason::AllConsumersUnavailable { all: all.collect() })
    }

    fn why_unavailable(
        &self,
        consumer: &Consumer,
        basis: &'static str,
        now: Now,
    ) -> Option<Reason> {
        let name = consumer.name.clone();
        let unavailability = unavailability(consumer, now)?;
        Some(Reason::ConsumerUnavailable {
            basis,
            name,
            unavailability,
        })
    }

    /// A large entry waits until a connection has written its outstanding bytes.
    fn why_too_large(&self, bytes: usize) -> Option<Reason> {
        let candidates: Vec<&Consumer> = match self.kind {
            Some(SubscriptionType::Shared | SubscriptionType::KeyShared) => {
                let all = self.consumers.iter();
                all.filter(|consumer| consumer.is_available()).collect()
            }
            _ => self.active_consumer().into_iter().collect(),
        };
        if candidates
            .iter()
            .any(|consumer| consumer.has_capacity_for(bytes))
        {
            return None;
        }
        let slow = |consumer: &&Consumer| {
            let bytes = consumer.unwritten_bytes;
            (
                consumer.name.clone(),
                Unavailability::SlowConnection { bytes },
            )
        };
        let all = candidates.iter().map(slow).collect();
        Some(Reason::AllConsumersUnavailable { all })
    }

    /// Why a message published now on a non-persistent topic would be dropped.
    pub fn why_drops(&self, now: Now) -> Option<Reason> {
        if self.consumers.is_empty() {
            return Some(Reason::NoConsumer);
        }
        let Some(keys) = &self.key_shared else {
            let is_dropped = !self.has_available_consumer();
            return is_dropped
                .then(|| self.why_no_available_consumer(now))
                .flatten();
        };
        // Each consumer gets the messages of its keys, regardless of the others' capacity.
        let mut all = self.consumers.iter();
        let unavailable = all.find_map(|consumer| {
            Some(Reason::ConsumerUnavailable {
                basis: "by its key",
                name: consumer.name.clone(),
                unavailability: unavailability(consumer, now)?,
            })
        });
        // Sticky consumers may leave hashes unassigned.
        let widths = keys
            .owners()
            .map(|(first, last, _)| last.min(HASH_MAX) - first.max(1) + 1);
        unavailable.or((widths.sum::<i32>() < HASH_MAX).then_some(Reason::UnassignedKey))
    }
}

/// Why a consumer cannot receive anything.
fn unavailability(consumer: &Consumer, now: Now) -> Option<Unavailability> {
    if consumer.is_available() {
        return None;
    }
    Some(if consumer.blocked {
        Unavailability::Blocked {
            unacked: consumer.unacked,
        }
    } else if consumer.permits <= 0 {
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
