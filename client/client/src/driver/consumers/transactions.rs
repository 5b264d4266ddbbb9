//! Sends the acks of transactions, and gets their messages back.

use super::State;
use crate::consumer::{Partition, TransactionalAck};
use crate::driver::Reply;
use crate::transaction::check;
use crate::{Error, ErrorKind, Result};
use hulse_model::ConsumerId;
use hulse_pulsar_wire::IN_ORDER_ACK_PROPERTY;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_ack::AckType;
use hulse_pulsar_wire::proto::{CommandAck, KeyLongValue};

impl State {
    /// The outer error means that nothing was sent.
    pub fn ack_in_transaction(
        &mut self,
        partition: &Partition,
        ack: TransactionalAck,
        reply: Reply<Result<()>>,
    ) {
        if partition.is_revoked(ack.generation) {
            return reply.send(Err(partition.revoked()));
        }
        if partition.cluster() != ack.cluster {
            let text = format!(
                "{} is in another cluster than the transaction",
                partition.name
            );
            return reply.send(Err(Error::new(ErrorKind::NotAllowed, text)));
        }
        let (id, is_open) = (partition.id, self.is_open(partition.id));
        let slot = self.consumers.slots.get_mut(&id);
        let Some(slot) = slot.filter(|slot| is_open && !slot.is_seeking) else {
            let text = format!("the consumer of {} is not connected", partition.name);
            return reply.send(Err(Error::new(ErrorKind::Unavailable, text)));
        };
        if let (AckType::Individual, Some(last)) = (ack.kind, ack.entries.last()) {
            slot.intake.expect_again(last.position);
        }
        let ids =
            (self.pool).with_consumer(self.now, id, |it, _, _| it.pending_ack_ids(&ack.entries));
        self.send_acks(id, None);
        let in_order = ack.is_in_order.then(|| KeyLongValue {
            key: Some(IN_ORDER_ACK_PROPERTY.to_owned()),
            value: Some(1),
        });
        let command = |request_id| {
            Cmd::Ack(CommandAck {
                consumer_id: Some(id),
                ack_type: Some(ack.kind as i32),
                message_id: ids.unwrap_or_default(),
                txnid_most_bits: Some(ack.transaction.coordinator()),
                txnid_least_bits: Some(ack.transaction.sequence()),
                properties: Vec::from_iter(in_order),
                request_id,
                ..Default::default()
            })
        };
        self.call(Some(id), command, |_, response| {
            reply.send(Ok(response.and_then(check).map(drop)));
        });
    }

    /// See [`Partition::take_back`].
    pub fn take_back(&mut self, id: ConsumerId, kind: AckType) {
        let slot = self.consumers.slots.get_mut(&id);
        let Some(slot) = slot.filter(|it| it.partition.is_redelivered()) else {
            return;
        };
        match kind {
            // The ack of a later message would cover those that return.
            AckType::Cumulative => slot.partition.revoke(),
            AckType::Individual => slot.partition.discard_entries(),
        }
        slot.intake.rewind(self.now.instant);
        self.rewind(id);
        self.replenish(id);
    }
}
