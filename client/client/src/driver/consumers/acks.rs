//! Sends a partition's acks and redelivery requests.

use super::State;
use crate::consumer::Nack;
use crate::driver::Reply;
use crate::{Error, SubscriptionType};
use hulse_model::{ConsumerId, Instant, Position};
use hulse_pulsar_wire::client::{Ack, ClientRequest};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Message ids in one ACK or redelivery request.
const IDS_PER_COMMAND_MAX: usize = 1000;

/// The most permits beyond the window; see `Intake::needs_redelivery_permits`.
const REDELIVERY_PERMITS_MAX: u32 = 64;

/// Redelivery times are rounded up to a multiple of this, so that nacks share a request.
const NACK_RESOLUTION: Duration = Duration::from_millis(10);

/// The nack of a batched message waits for the answers to the others for its delay once more, or
/// at least this long.
const BATCH_PATIENCE_MIN: Duration = Duration::from_secs(1);

/// The ack delay of a Failover consumer that may have been replaced. It is told only when the next
/// one starts, which then receives whatever is unacknowledged.
const HANDOVER_ACK_DELAY: Duration = Duration::from_millis(1);

#[derive(Default)]
pub(super) struct Outbox {
    ack_deadlines: BTreeSet<(Instant, ConsumerId)>,
    /// By deadline, each with the time until which it waits for its batch.
    nacks: BTreeMap<(Instant, ConsumerId), Vec<(Nack, Instant)>>,
    /// The ack receipts that are awaited, by token.
    receipts: BTreeMap<u64, (ConsumerId, Option<Reply<()>>)>,
}

impl Outbox {
    pub fn next_deadline(&self) -> Option<Instant> {
        let acks = self.ack_deadlines.first().map(|(at, _)| *at);
        let nacks = self.nacks.first_key_value().map(|((at, _), _)| *at);
        Instant::earliest(&[acks, nacks])
    }

    fn add_nack(&mut self, id: ConsumerId, due: Instant, nack: (Nack, Instant)) {
        let nacks = self.nacks.entry((round_up(due, NACK_RESOLUTION), id));
        nacks.or_default().push(nack);
    }
}

impl State {
    /// Sends a partition's acks at the next multiple of its delay, when those of others are due too.
    pub fn schedule_acks(&mut self, id: ConsumerId) {
        let Some(slot) = self.consumers.slots.get(&id) else {
            return;
        };
        let (options, now) = (&slot.partition.options, self.now.instant);
        let is_failover = options.subscription_type == SubscriptionType::Failover;
        let delay = match is_failover && slot.intake.is_quiet(now) {
            true => options.ack_delay.min(HANDOVER_ACK_DELAY),
            false => options.ack_delay,
        };
        (self.consumers.outbox.ack_deadlines).insert((round_up(now, delay), id));
    }

    /// Sends the queued acks. They stay queued while the consumer is not open.
    pub fn send_acks(&mut self, id: ConsumerId, receipt: Option<u64>) {
        let is_open = self.is_open(id);
        let slot = self.consumers.slots.get_mut(&id);
        let Some(slot) = slot.filter(|slot| is_open && !slot.is_seeking) else {
            return;
        };
        let (individual, cumulative) = slot.partition.take_acks();
        let individual = individual.chunks(IDS_PER_COMMAND_MAX);
        let mut acks: Vec<_> = individual.map(|it| Ack::Individual(it.to_vec())).collect();
        acks.extend(cumulative.map(Ack::Cumulative));
        if acks.is_empty() && receipt.is_some() {
            // Its receipt follows those of all earlier acks.
            acks.push(Ack::Individual(Vec::new()));
        }
        let count = acks.len();
        for (number, ack) in (1..).zip(acks) {
            slot.has_unconfirmed_acks = receipt.is_none();
            let request = ClientRequest::Ack {
                consumer_id: id,
                ack,
                receipt: receipt.filter(|_| number == count),
            };
            self.pool.request(self.now, request);
        }
    }

    /// Replies once the broker has confirmed the acks so far, except those of `has_lost_acks`.
    pub fn confirm_acks(&mut self, id: ConsumerId, reply: Reply<()>) {
        let (is_open, token) = (self.is_open(id), self.next_token());
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return reply.send(Ok(()));
        };
        if !is_open {
            slot.lose_unconfirmed_acks();
        }
        let receipts = &mut self.consumers.outbox.receipts;
        let is_waiting = receipts.values().any(|(consumer, _)| *consumer == id);
        if !slot.has_unconfirmed_acks && !slot.partition.has_acks() && !is_waiting {
            return reply.send(Ok(()));
        }
        if !is_open || slot.is_seeking {
            return slot.confirmations.push(reply);
        }
        receipts.insert(token, (id, Some(reply)));
        self.send_acks(id, Some(token));
    }

    /// Sends the queued acks, so that they and all before them count as lost only if they are.
    pub(super) fn request_ack_receipt(&mut self, id: ConsumerId) {
        let token = self.next_token();
        if self.is_open(id) {
            self.consumers.outbox.receipts.insert(token, (id, None));
            self.send_acks(id, Some(token));
        }
    }

    pub(in crate::driver) fn handle_ack_receipt(&mut self, token: u64, error: Option<Error>) {
        let Some((id, reply)) = self.consumers.outbox.receipts.remove(&token) else {
            return;
        };
        // Its caller may be staging, which leaves the report to the next flush.
        if let Some(slot) = self.consumers.slots.get(&id)
            && error.is_some()
            && (slot.is_draining || reply.as_ref().is_none_or(Reply::is_unwanted))
        {
            slot.partition.lose_acks();
        }
        if let Some(reply) = reply {
            reply.send(error.map_or(Ok(()), Err));
        }
    }

    /// Requests a redelivery after its delay, unless its generation ends first.
    pub fn nack(&mut self, id: ConsumerId, nack: Nack) {
        let due = self.now.instant.after(nack.delay);
        let latest = due.after(nack.delay.max(BATCH_PATIENCE_MIN));
        self.consumers.outbox.add_nack(id, due, (nack, latest));
    }

    pub(super) fn send_due_acks(&mut self) {
        let now = self.now.instant;
        while let Some(&(deadline, id)) = self.consumers.outbox.ack_deadlines.first()
            && deadline <= now
        {
            self.consumers.outbox.ack_deadlines.pop_first();
            self.send_acks(id, None);
        }
        while let Some(nacks) = self.consumers.outbox.nacks.first_entry()
            && nacks.key().0 <= now
        {
            let ((_, id), nacks) = nacks.remove_entry();
            self.send_nacks(id, nacks);
        }
    }

    fn send_nacks(&mut self, id: ConsumerId, nacks: Vec<(Nack, Instant)>) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        let (now, mut positions) = (self.now.instant, Vec::new());
        for (nack, mut latest) in nacks {
            if nack.generation != slot.partition.generation() {
                continue;
            }
            // The broker redelivers all messages of the batch that it has no ack for.
            let batch = nack.batch.upgrade();
            if batch.as_ref().is_some_and(|it| it.is_unpacking()) {
                // The last message needs time too. On Apache Pulsar, its ack would reset the count.
                latest = latest.max(now.after(BATCH_PATIENCE_MIN));
            }
            if batch.is_some_and(|it| it.is_unpacking() || !it.is_settled() && now < latest) {
                let due = now.after(NACK_RESOLUTION);
                self.consumers.outbox.add_nack(id, due, (nack, latest));
            } else {
                positions.extend(nack.positions);
            }
        }
        if slot.partition.options.is_shared() {
            positions.sort_unstable();
            self.redeliver(id, &positions);
        } else if !positions.is_empty() {
            // An ordered subscription can only go back to its first unacknowledged message.
            slot.partition.discard_entries();
            slot.intake.rewind(now);
            self.rewind(id);
            self.replenish(id);
        }
    }

    pub(super) fn redeliver(&mut self, id: ConsumerId, positions: &[Position]) {
        let slot = self.consumers.slots.get(&id);
        if slot.is_some_and(|it| it.intake.needs_redelivery_permits()) {
            let count = positions.len().try_into().unwrap_or(u32::MAX);
            self.pool.with_consumer(self.now, id, |consumer, ctx, _| {
                consumer.grant_extra_permits(ctx, count, REDELIVERY_PERMITS_MAX);
            });
        }
        for positions in positions.chunks(IDS_PER_COMMAND_MAX) {
            self.request_redelivery(id, positions.to_vec());
        }
    }

    pub(super) fn rewind(&mut self, id: ConsumerId) {
        self.request_redelivery(id, Vec::new());
    }

    fn request_redelivery(&mut self, consumer_id: ConsumerId, positions: Vec<Position>) {
        self.send_acks(consumer_id, None);
        let request = ClientRequest::Redeliver {
            consumer_id,
            positions,
        };
        self.pool.request(self.now, request);
    }
}

fn round_up(instant: Instant, step: Duration) -> Instant {
    let step = Instant(0).after(step).0.max(1);
    Instant(instant.0.div_ceil(step).saturating_mul(step))
}
