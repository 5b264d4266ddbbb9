//! Finds the reason for one entry. Asks the same questions as delivery does, in the same order.

use super::reason::{Cannot, Reason};
use crate::consumer::Consumer;
use crate::delays::Due;
use crate::subscription::{Subscription, View};
use hulse_events::SubscriptionType;
use hulse_model::{Now, Position};
use std::time::Duration;

impl Subscription {
    /// Why this entry is not delivered now.
    pub(crate) fn why(&self, position: Position, view: &View<'_>, now: Now) -> Reason {
        self.why_not_wanted(position, view)
            .or_else(|| self.who_has(position))
            .or_else(|| self.why_held_back(position, view, now))
            .or_else(|| self.why_nobody(position, view, now))
            .or_else(|| self.why_set_aside(position, view, now))
            .or_else(|| self.why_nothing(position, view, now))
            .or_else(|| self.why_not_yet(position, view, now))
            .unwrap_or(Reason::Unknown)
    }

    fn why_not_wanted(&self, position: Position, view: &View<'_>) -> Option<Reason> {
        let last = view.extent.last();
        if last.is_none_or(|last| position > last) {
            return Some(Reason::NotStored { last });
        }
        if self.cursor.is_acked(position) {
            if self.has_rejected(position) {
                return Some(Reason::Filtered);
            }
            let first = view.extent.first().filter(|first| position < *first);
            return Some(first.map_or(Reason::Acknowledged, |first| Reason::Trimmed { first }));
        }
        if !view.extent.contains(position) {
            // Between the last of one ledger and the first of the next.
            return Some(Reason::NotStored { last });
        }
        let with = if !self.is_ready() {
            "made"
        } else if self.is_being_reset() {
            "moved"
        } else if self.deletion.is_some() {
            "deleted"
        } else {
            return None;
        };
        Some(Reason::Busy { with })
    }

    fn who_has(&self, position: Position) -> Option<Reason> {
        if self.is_individual() {
            let mut consumers = self.consumers.iter();
            return consumers.find_map(|consumer| {
                let pending = consumer.pending.get(&position)?;
                Some(Reason::Delivered {
                    to: consumer.name.clone(),
                    left: pending.left,
                })
            });
        }
        let is_held = self
            .reader
            .held
            .front()
            .is_some_and(|first| first.position <= position);
        if position > self.reader.read_to || is_held {
            return None;
        }
        if self.reader.has_reported(position) {
            return Some(Reason::Damaged);
        }
        let active = self.takes_now()?;
        let to = active.name.clone();
        // Of messages that were acknowledged one by one only what is left counts.
        let left = self.cursor.remaining(position).map_or(1, |left| {
            left.count_within(u32::try_from(left.length()).unwrap_or(u32::MAX))
        });
        Some(match active.slots.is_empty() {
            true => Reason::Delivered { to, left },
            false => Reason::HasOrPassedOver { name: to },
        })
    }

    /// It was given back, and its turn has not come again.
    fn why_held_back(&self, position: Position, view: &View<'_>, now: Now) -> Option<Reason> {
        if self.is_being_moved(position) {
            let to = self.dead_letter_topic(view.topic);
            let to = to.map_or_else(|error| error, |to| to.to_string());
            return Some(Reason::Moving { to });
        }
        let (until, refused) = self.rests_until(position)?;
        let left = until.since(now.moment);
        Some(match refused.map(str::to_owned) {
            Some(why) => Reason::Unmovable { why, left },
            None => Reason::Rests { left },
        })
    }

    fn why_nobody(&self, position: Position, view: &View<'_>, now: Now) -> Option<Reason> {
        if self.consumers.is_empty() {
            return Some(Reason::NoConsumer);
        }
        if position > view.max_read_position {
            let after = view.max_read_position;
            return Some(Reason::Transaction { after });
        }
        if let Some(due) = self.delayed.due(position, view.delays) {
            let (Due::At(due_ms) | Due::NotBefore(due_ms)) = due;
            if due_ms > view.settings.due_until(now.wall) {
                let by = Duration::from_millis(due_ms.saturating_sub(now.wall.0));
                let is_exact = matches!(due, Due::At(_));
                return Some(Reason::Delayed { by, is_exact });
            }
        }
        let allowed_at = self.active.allowed_at.filter(|at| *at > now.moment)?;
        let to = self.active.seat.and_then(|seat| self.index_of(seat));
        Some(Reason::Handover {
            to: self.consumers.get(to?)?.name.clone(),
            left: allowed_at.since(now.moment),
        })
    }

    /// Its time has come by the wall clock, and it is about to be noticed: clocks do not tick together.
    fn why_not_yet(&self, position: Position, view: &View<'_>, now: Now) -> Option<Reason> {
        let due = self.delayed.due(position, view.delays)?;
        let (Due::At(due_ms) | Due::NotBefore(due_ms)) = due;
        Some(Reason::Delayed {
            by: Duration::from_millis(due_ms.saturating_sub(now.wall.0)),
            is_exact: matches!(due, Due::At(_)),
        })
    }

    /// It was read, and waits for somebody in particular.
    fn why_set_aside(&self, position: Position, view: &View<'_>, now: Now) -> Option<Reason> {
        if let Some(owner) = self.chunks.waits_for(position) {
            let owner = self.consumers.get(self.index_of(owner)?)?;
            return Some(self.why_chunk_waits(position, owner, view, now));
        }
        let keys = self.keys.as_ref()?;
        let slot = keys.waiting.find(position)?;
        if let Some(rests) = self.why_rests(now) {
            return Some(rests);
        }
        let Some(taker) = keys.taker(slot, &self.consumers) else {
            let Some(held) = keys.holders.get(slot) else {
                return Some(Reason::NobodysKey);
            };
            let holder = self.consumers.get(self.index_of(held.seat)?)?;
            let of_slot = holder.pending.values().filter(|one| one.slot == slot);
            return Some(Reason::Draining {
                holder: holder.name.clone(),
                messages: of_slot.map(|one| u64::from(one.left)).sum(),
            });
        };
        let (of, consumer) = ("by its key", self.consumers.get(taker)?);
        let reason = self.why_not_to(consumer, of, now);
        if let Some(reason) = reason.or_else(|| self.why_reader_waits(now)) {
            return Some(reason);
        }
        let (first, bytes) = keys.waiting.first_for(taker)?;
        if first < position {
            let entries = view.extent.count(first, position);
            return Some(Reason::Behind { first, entries });
        }
        // It is next, and too large for what its connection may still be sent.
        let is_too_large = !consumer.has_room_for(bytes as usize);
        is_too_large.then(|| Reason::Taker {
            of,
            name: consumer.name.clone(),
            cannot: Cannot::Slow {
                bytes: consumer.unwritten_bytes,
            },
        })
    }

    fn why_chunk_waits(
        &self,
        position: Position,
        owner: &Consumer,
        view: &View<'_>,
        now: Now,
    ) -> Reason {
        let of = "it has the other chunks";
        let reason = self.why_not_to(owner, of, now);
        if let Some(reason) = reason.or_else(|| self.why_reader_waits(now)) {
            return reason;
        }
        match self.chunks.first_before(owner.seat, position) {
            Some(first) => Reason::Behind {
                first,
                entries: view.extent.count(first, position),
            },
            None => Reason::Taker {
                of,
                name: owner.name.clone(),
                cannot: Cannot::Slow {
                    bytes: owner.unwritten_bytes,
                },
            },
        }
    }

    /// It is next, or others are.
    fn why_nothing(&self, position: Position, view: &View<'_>, now: Now) -> Option<Reason> {
        if !self.has_taker() {
            return self.why_no_taker(now);
        }
        let waits_again = self.replay.contains(position);
        let waits = self.why_rests(now).or_else(|| self.why_reader_waits(now));
        if waits == Some(Reason::Reading) && !waits_again {
            return self.why_others_first(position, view).or(waits);
        }
        if waits.is_some() {
            return waits;
        }
        if !waits_again && let Some(reason) = self.why_reads_nothing_new(view) {
            return Some(reason);
        }
        if self.is_individual()
            && position <= self.reader.read_to
            && self.reader.has_reported(position)
        {
            return Some(Reason::Damaged);
        }
        let heads = [self.replay.held.front(), self.reader.held.front()];
        let head = heads.into_iter().flatten().next()?;
        if let Some(reason) = self.why_too_large(head.body.len()) {
            return Some(reason);
        }
        let first = head.position;
        let entries = view.extent.count(first, position);
        (first < position).then_some(Reason::Behind { first, entries })
    }

    fn why_rests(&self, now: Now) -> Option<Reason> {
        let until = self.rests_until.filter(|until| *until > now.moment)?;
        let left = until.since(now.moment);
        Some(Reason::Rate { left })
    }

    fn why_reader_waits(&self, now: Now) -> Option<Reason> {
        if let Some(at) = self.reader.retry_at {
            let left = at.since(now.moment);
            return Some(Reason::Unreadable { left });
        }
        if self.sifts_later() {
            return Some(Reason::Sifting);
        }
        let reads = self.reader.under_way.is_some() || self.delayed.is_reading();
        reads.then_some(Reason::Reading)
    }

    /// The log is read in order, and others that nobody has acknowledged were not read yet.
    fn why_others_first(&self, position: Position, view: &View<'_>) -> Option<Reason> {
        let (first, _) = self.next_to_read(view)?;
        let entries = view.extent.count(first, position);
        (first < position).then_some(Reason::Behind { first, entries })
    }

    fn why_reads_nothing_new(&self, view: &View<'_>) -> Option<Reason> {
        let settings = view.settings;
        let own = settings.unacked_per_subscription_max;
        // It goes on below half of both, so the smaller one holds it.
        let by_all = self.unacked_share.filter(|share| own == 0 || *share < own);
        if let Some(share) = by_all.filter(|_| self.unacked_limit_reached) {
            let messages = self.unacked;
            return Some(Reason::UnackedByAll { messages, share });
        }
        if self.unacked_limit_reached {
            return Some(Reason::Unacked {
                messages: self.unacked,
                limit: settings.unacked_per_subscription_max,
            });
        }
        let (parked, retried) = (self.chunks.parked_count(), self.retried_entries());
        let (entries, what) = if self.has_too_many_aside(settings) && parked > retried {
            (parked, "for the consumer that has other chunks of theirs")
        } else if self.has_too_many_aside(settings) {
            (retried, "after they were given back")
        } else if self.delayed.is_full(settings) {
            (settings.delayed_max, "for the time that they name")
        } else if self.ahead_left(settings) == 0 {
            (self.replay_entries(), "for the consumers of their keys")
        } else {
            return None;
        };
        Some(Reason::TooManyWait { entries, what })
    }

    pub(super) fn why_no_taker(&self, now: Now) -> Option<Reason> {
        if self.is_single_active() {
            return self.why_not_to(self.takes_now()?, "it is the active one", now);
        }
        let all = self.consumers.iter();
        let all = all.filter_map(|consumer| Some((consumer.name.clone(), cannot(consumer, now)?)));
        Some(Reason::Takers { all: all.collect() })
    }

    fn why_not_to(&self, consumer: &Consumer, of: &'static str, now: Now) -> Option<Reason> {
        let name = consumer.name.clone();
        let cannot = cannot(consumer, now)?;
        Some(Reason::Taker { of, name, cannot })
    }

    /// A large entry waits until a connection has taken what is on its way.
    fn why_too_large(&self, bytes: usize) -> Option<Reason> {
        let candidates: Vec<&Consumer> = match self.kind {
            Some(SubscriptionType::Shared | SubscriptionType::KeyShared) => {
                let all = self.consumers.iter();
                all.filter(|consumer| consumer.is_available()).collect()
            }
            _ => self.takes_now().into_iter().collect(),
        };
        if candidates
            .iter()
            .any(|consumer| consumer.has_room_for(bytes))
        {
            return None;
        }
        let slow = |consumer: &&Consumer| {
            let bytes = consumer.unwritten_bytes;
            (consumer.name.clone(), Cannot::Slow { bytes })
        };
        let all = candidates.iter().map(slow).collect();
        Some(Reason::Takers { all })
    }
}

/// Why a consumer gets nothing at all.
pub(super) fn cannot(consumer: &Consumer, now: Now) -> Option<Cannot> {
    if consumer.is_available() {
        return None;
    }
    Some(if consumer.blocked {
        Cannot::Blocked {
            unacked: consumer.unacked,
        }
    } else if consumer.permits <= 0 {
        Cannot::NoPermits {
            permits: consumer.permits,
            got: consumer.totals.spent,
            since: now.moment.since(consumer.dry_since),
        }
    } else {
        Cannot::Slow {
            bytes: consumer.unwritten_bytes,
        }
    })
}
