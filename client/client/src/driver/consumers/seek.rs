//! Moves a partition's consumer.

use super::{State, reader_subscription};
use crate::driver::Reply;
use crate::message_id::to_wire;
use crate::util::lock;
use crate::{Error, ErrorKind, Result};
use hulse_model::{ConsumerId, Position};
use hulse_pulsar_wire::proto::CommandSeek;
use hulse_pulsar_wire::proto::base_command::Cmd;
use std::sync::atomic::Ordering::Relaxed;

/// Where a consumer continues.
#[derive(Clone, Copy, Debug)]
pub(crate) enum SeekTarget {
    Entry(Skip),
    /// At this publish time, in milliseconds since 1970.
    Time(u64),
}

/// Reading starts at entry `first`, and leaves out the messages that end before entry `last` and
/// the first `messages` of that.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Skip {
    pub first: Position,
    pub last: Position,
    pub messages: u32,
}

impl Skip {
    /// Call with each entry of a reader. The broker may begin before `first`, with the chunks of messages that end later.
    pub(super) fn extend_back_to(&mut self, position: Position) {
        if self.first != Position::LATEST {
            self.first = self.first.min(position);
        }
    }

    /// How many messages of an entry to leave out.
    pub(super) fn count(self, position: Position) -> u32 {
        match () {
            () if position == self.last => self.messages,
            () if (self.first..self.last).contains(&position) => u32::MAX,
            () => 0,
        }
    }
}

impl SeekTarget {
    pub fn at(position: Position) -> SeekTarget {
        SeekTarget::Entry(Skip {
            first: position,
            last: position,
            messages: 0,
        })
    }

    pub fn skip(self) -> Option<Skip> {
        match self {
            SeekTarget::Entry(skip) => Some(skip),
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
            SeekTarget::Entry(_) if slot.partition.options.is_reader => {
                self.finish_seek(id, target, incarnation);
                return reply.send(Ok(()));
            }
            SeekTarget::Entry(skip) => (Some(skip.first), None),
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

    /// Moves a reader, if its partition is still in this generation.
    pub fn read_again(&mut self, id: ConsumerId, generation: u64, target: SeekTarget) {
        if let Some(slot) = self.consumers.slots.get(&id)
            && slot.partition.generation() == generation
        {
            let incarnation = slot.credit.as_ref().map(|credit| credit.incarnation());
            self.finish_seek(id, target, incarnation);
        }
    }

    fn finish_seek(&mut self, id: ConsumerId, target: SeekTarget, incarnation: Option<u64>) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        slot.partition.restart();
        slot.partition.forget_repeats();
        slot.partition.set_ended(false);
        slot.has_unconfirmed_acks = false;
        slot.partition.has_lost_acks.store(false, Relaxed);
        slot.starts_at_earliest = 0;
        slot.skip = target.skip();
        *lock(&slot.partition.skip) = slot.skip;
        let is_reader = slot.partition.options.is_reader;
        // The broker normally closes the consumer before it responds.
        let is_same = slot.credit.as_ref().map(|it| it.incarnation()) == incarnation;
        if is_same {
            slot.credit = None;
        }
        (self.pool).with_consumer(self.now, id, |consumer, ctx, connection| match target {
            SeekTarget::Entry(skip) if is_reader => {
                consumer.restart(ctx, connection, reader_subscription(), skip.first);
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

    /// Fixes where a reader resumes that has started at the end or at a time, so that a reconnect
    /// neither skips nor repeats messages. Its first message ends after `passed`.
    pub fn resume_after(&mut self, id: ConsumerId, generation: u64, passed: Position) {
        let Some(slot) = self.consumers.slots.get_mut(&id) else {
            return;
        };
        if !slot.partition.options.is_reader || slot.partition.generation() != generation {
            return;
        }
        // Hulse begins earlier, with the chunks of incomplete messages. A reconnect among those would
        // also bring the messages that have overtaken them.
        let may_begin_earlier = slot.partition.is_on_hulse.load(Relaxed);
        if may_begin_earlier {
            slot.skip = Some(Skip {
                first: Position::EARLIEST,
                last: passed.after(),
                messages: 0,
            });
        }
        self.pool.with_consumer(self.now, id, |consumer, _, _| {
            let has_no_entry = matches!(
                consumer.start(),
                Some(Position::EARLIEST | Position::LATEST)
            );
            if has_no_entry && may_begin_earlier {
                consumer.choose_start(passed.after());
            } else if has_no_entry {
                consumer.set_start(passed.after());
            }
        });
    }

    /// Fails if a reconnect has undone a reader's seek by time. The broker keeps that cursor only for the
    /// first subscribe after the seek, and a second one starts at the earliest entry.
    pub fn check_time_seek(&self, id: ConsumerId) -> Result<()> {
        let slot = self.consumers.slots.get(&id);
        if slot.is_some_and(|slot| slot.starts_at_earliest > 1) {
            return Err(Error::new(
                ErrorKind::Unavailable,
                "the connection was lost during the seek",
            ));
        }
        Ok(())
    }
}
