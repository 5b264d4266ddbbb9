//! Moves a partition's consumer.

use super::{State, reader_subscription};
use crate::Error;
use crate::driver::Reply;
use crate::message_id::to_wire;
use crate::util::lock;
use hulse_model::{ConsumerId, Position};
use hulse_pulsar_wire::proto::CommandSeek;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::sync::atomic::Ordering::Relaxed;

/// Where a consumer continues.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SeekTarget {
    /// At this entry, without its first `skip` messages.
    Entry { position: Position, skip: u32 },
    /// At this publish time, in milliseconds since 1970.
    Time(u64),
}

impl SeekTarget {
    /// The entry of which some messages precede the target, and their number.
    pub fn skip(self) -> Option<(Position, u32)> {
        match self {
            SeekTarget::Entry { position, skip } => Some((position, skip)),
            SeekTarget::Time(_) => None,
        }
    }
}

impl State {
    /// Moves a consumer. Until the broker responds it grants no permits and sends no acks, so all
    /// that it has received by then is from before the seek.
    pub fn seek(&mut self, id: ConsumerId, target: SeekTarget, reply: Reply<()>) {
        self.send_acks(id, None);
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return reply.send(Err(Error::closed("consumer")));
        };
        let incarnation = slot.credit.as_ref().map(|credit| credit.incarnation());
        let (position, message_publish_time) = match target {
            // A reader needs no request: it starts a new subscription there.
            SeekTarget::Entry { .. } if slot.partition.options.is_reader => {
                self.finish_seek(id, target, incarnation);
                return reply.send(Ok(()));
            }
            SeekTarget::Entry { position, .. } => (Some(position), None),
            SeekTarget::Time(millis) => (None, Some(millis)),
        };
        slot.is_seeking = true;
        self.replenish(id);
        let request = |request_id| {
            Cmd::Seek(CommandSeek {
                consumer_id: Some(id),
                request_id,
                message_id: position.map(to_wire),
                message_publish_time,
            })
        };
        self.call(Some(id), request, move |state, response| {
            if response.is_ok() {
                state.finish_seek(id, target, incarnation);
            }
            if let Some(slot) = state.consumers.slots.get_mut(&id) {
                slot.is_seeking = false;
                for reply in std::mem::take(&mut slot.confirmations) {
                    state.confirm_acks(id, reply);
                }
                state.send_acks(id, None);
                state.replenish(id);
            }
            reply.send(response.map(drop));
        });
    }

    fn finish_seek(&mut self, id: ConsumerId, target: SeekTarget, incarnation: Option<u64>) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        slot.partition.restart();
        slot.partition.set_ended(false);
        slot.has_unconfirmed_acks = false;
        slot.partition.has_lost_acks.store(false, Relaxed);
        slot.skip = target.skip();
        *lock(&slot.partition.skip) = slot.skip;
        let is_reader = slot.partition.options.is_reader;
        // The broker normally closes the consumer before it responds.
        let is_same = slot.credit.as_ref().map(|it| it.incarnation()) == incarnation;
        if is_same {
            slot.credit = None;
        }
        (self.pool).with_consumer(self.now, id, |consumer, ctx, connection| match target {
            SeekTarget::Entry { position, .. } if is_reader => {
                consumer.restart(ctx, connection, reader_subscription(), position);
            }
            _ => {
                // The broker keeps a reader's cursor across the seek.
                consumer.set_start(Position::EARLIEST);
                if is_same {
                    consumer.reopen(ctx, connection);
                }
            }
        });
    }

    /// Fixes where a reader resumes that has received nothing since it started at the end or at a
    /// time, so that a reconnect neither skips nor repeats messages.
    pub fn resume_after(&mut self, id: ConsumerId, position: Position) {
        self.pool.with_consumer(self.now, id, |consumer, _, _| {
            if matches!(
                consumer.start(),
                Some(Position::EARLIEST | Position::LATEST)
            ) {
                consumer.set_start(position.after());
            }
        });
    }
}
