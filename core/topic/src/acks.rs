//! Acks: what is acknowledged leaves the consumer that holds it, whoever sent the ack.

use crate::TopicSettings;
use crate::seek::refuse_ack;
use crate::subscription::{Subscription, View};
use crate::turn::{Seat, Turn, refusal};
use hulse_cursor::{AckRefusal, Acked, Extent};
use hulse_events::{AckId, AckKind, Refusal, RefusalCode};
use hulse_model::{Position, WallTime};
use std::borrow::Cow;

/// Who holds what an ACK speaks of.
struct Owners {
    /// The index of the consumer that sent it.
    speaker: Option<usize>,
    /// How many others were asked for entries that it does not hold.
    asked: u64,
    /// Once that has cost more than looking through everything, what that found.
    all: Option<Vec<(Position, usize)>>,
}

impl Subscription {
    /// ACK came from one of the subscription's consumers. Acks of what is acknowledged already, or was never there,
    /// change nothing and succeed.
    pub fn ack(
        &mut self,
        by: Seat,
        kind: AckKind,
        ids: &[AckId],
        view: &View<'_>,
        now: WallTime,
    ) -> Result<(), Refusal> {
        if kind == AckKind::Cumulative
            && self.is_individual()
            && let Some(shared) = self.kind
        {
            let text = format!(
                "Cumulative acks are not possible on the {} subscription '{}'",
                shared.name(),
                self.name
            );
            return Err(refusal(RefusalCode::NotAllowedError, text));
        }
        if self.is_being_reset()
            && let Some(first) = ids.first()
        {
            self.totals.acks_ignored += 1;
            return Err(refuse_ack(first.position));
        }
        let mut refused = None;
        let mark = self.cursor.mark();
        let mut owners = Owners {
            speaker: self.index_of(by),
            asked: 0,
            all: None,
        };
        for id in ids {
            let Some(id) = as_far_as_allowed(kind, id, view.settings) else {
                continue;
            };
            let id = &*id;
            let acked = match kind {
                AckKind::Individual => self.ack_one(&mut owners, id, view),
                AckKind::Cumulative => {
                    let remaining = id.remaining.as_ref();
                    self.cursor
                        .ack_cumulative(view.extent, id.position, remaining, None)
                }
            };
            let acked = acked.map(|acked| acked.entries.max(u64::from(acked.messages)));
            if let Some(consumer) = owners.speaker.and_then(|at| self.consumers.get_mut(at)) {
                consumer.totals.acked += acked.as_ref().map_or(0, |count| *count);
                consumer.last.acked = now;
            }
            if let Err(error) = acked {
                self.totals.acks_ignored += 1;
                let was_there = !matches!(error, AckRefusal::BeyondLast { .. });
                refused = refused.or(was_there.then_some(error));
            }
        }
        self.saving.acked_just_now = true;
        if self.cursor.mark() > mark {
            self.totals.marked_at = now;
            if kind == AckKind::Cumulative {
                self.forget_to(self.cursor.mark());
            }
        }
        match refused {
            Some(error) => Err(refusal(RefusalCode::NotAllowedError, error.to_string())),
            None => Ok(()),
        }
    }

    fn ack_one(
        &mut self,
        owners: &mut Owners,
        id: &AckId,
        view: &View<'_>,
    ) -> Result<Acked, AckRefusal> {
        let position = id.position;
        let owner = self.owner_of(position, owners, view.extent);
        let held = owner.and_then(|at| self.consumers.get(at)?.pending.get(&position).copied());
        let batch_size = held.map(|pending| pending.batch_size);
        let acked = self
            .cursor
            .ack(view.extent, position, id.remaining.as_ref(), batch_size)?;
        if self.cursor.is_acked(position) {
            self.forget(position);
        }
        let (Some(at), Some(pending)) = (owner, held) else {
            if let Some(retries) = &mut self.retries {
                retries.maybe_acked();
            }
            if acked.entries > 0 {
                self.delayed.maybe_acked(&self.cursor);
                if let Some(keys) = &mut self.keys {
                    keys.maybe_acked(&self.cursor, &self.consumers);
                }
            }
            return Ok(acked);
        };
        let left = match self.cursor.is_acked(position) {
            true => 0,
            false => self
                .cursor
                .remaining(position)
                .map_or(pending.left, |set| set.count_within(pending.batch_size)),
        };
        if left == 0 {
            self.let_go(at, position);
        } else if let Some(consumer) = self.consumers.get_mut(at) {
            let gone = consumer.release_part(position, left);
            self.unacked -= u64::from(gone);
        }
        self.unblock_where_due(at, view.settings);
        Ok(acked)
    }

    /// The index of the consumer that holds an entry; mostly the one that speaks of it.
    fn owner_of(&self, position: Position, owners: &mut Owners, extent: &Extent) -> Option<usize> {
        let holds = |at: &usize| {
            self.consumers
                .get(*at)
                .is_some_and(|consumer| consumer.pending.contains_key(&position))
        };
        if self.unacked == 0 {
            return None;
        }
        if let Some(speaker) = owners.speaker.filter(holds) {
            return Some(speaker);
        }
        if self.cursor.is_acked(position) || !extent.contains(position) {
            return None;
        }
        owners.asked += self.consumers.len() as u64;
        if owners.asked <= self.unacked {
            return (0..self.consumers.len()).find(holds);
        }
        let all = owners.all.get_or_insert_with(|| self.all_held());
        let found = all.binary_search_by_key(&position, |(held, _)| *held);
        found.ok().and_then(|at| Some(all.get(at)?.1)).filter(holds)
    }

    /// Each entry that a consumer holds, and the consumer's index; in order.
    fn all_held(&self) -> Vec<(Position, usize)> {
        let consumers = self.consumers.iter().enumerate();
        let held = consumers.flat_map(|(at, consumer)| {
            consumer.pending.keys().map(move |position| (*position, at))
        });
        let mut held = Vec::from_iter(held);
        held.sort_unstable();
        held
    }

    /// An entry that no consumer has to see.
    pub(crate) fn ack_by_us(&mut self, position: Position, view: &View<'_>, turn: &mut Turn<'_>) {
        match self.cursor.ack(view.extent, position, None, None) {
            Ok(_) => self.totals.acked_by_us += 1,
            Err(error) => turn.report(format!(
                "{}: subscription '{}': {error}",
                view.topic, self.name
            )),
        }
        self.forget(position);
    }

    /// An entry was acknowledged, and matters to nobody any more.
    fn forget(&mut self, position: Position) {
        self.replay.acked(position);
        self.chunks.acked(position);
        let half_seen = self.parts.acked(position);
        if let Some(keys) = &mut self.keys {
            keys.acked(position, &self.consumers);
            if let Some(message) = half_seen {
                keys.chunks_gone(message, &self.consumers);
            }
        }
        let retries = self.retries.as_mut();
        let freed = retries.map_or_else(Vec::new, |retries| retries.acked(position));
        self.put_all_back(freed);
    }

    /// Nobody holds what lies up to the mark, and it matters to nobody.
    pub(crate) fn let_go_to_mark(&mut self, settings: &TopicSettings) {
        let mark = self.cursor.mark();
        for at in 0..self.consumers.len() {
            let Some(consumer) = self.consumers.get(at) else {
                break;
            };
            let held = consumer.pending.range(..=mark);
            let held: Vec<Position> = held.map(|(position, _)| *position).collect();
            for position in held {
                self.let_go(at, position);
            }
            self.unblock_where_due(at, settings);
        }
        self.forget_to(mark);
        self.delayed.forget_acked(&self.cursor);
        if let Some(keys) = &mut self.keys {
            keys.forget_acked(&self.cursor, &self.consumers);
        }
    }

    /// The same of everything up to here.
    pub(crate) fn forget_to(&mut self, mark: Position) {
        self.replay.acked_to(mark);
        self.chunks.acked_to(mark);
        for message in self.parts.acked_to(mark) {
            if let Some(keys) = &mut self.keys {
                keys.chunks_gone(message, &self.consumers);
            }
        }
        let retries = self.retries.as_mut();
        let freed = retries.map_or_else(Vec::new, |retries| retries.acked_to(mark));
        self.put_all_back(freed);
    }
}

/// What an ack comes to: where `acknowledgmentAtBatchIndexLevelEnabled` is off, an individual ack of part of a batch
/// is nothing (the client acks the whole entry in the end), a cumulative one reaches up to the entry before.
fn as_far_as_allowed<'a>(
    kind: AckKind,
    id: &'a AckId,
    settings: &TopicSettings,
) -> Option<Cow<'a, AckId>> {
    let is_partial = id.remaining.as_ref().is_some_and(|set| !set.is_empty());
    if settings.batch_index_acks || !is_partial {
        return Some(Cow::Borrowed(id));
    }
    (kind == AckKind::Cumulative).then(|| {
        Cow::Owned(AckId {
            position: id.position.before(),
            remaining: None,
        })
    })
}
