//! An ack in a transaction. It is sent at once and never repeated, which would be a conflict.

use super::Envelope;
use super::acks::whole_entry;
use crate::transaction::Operation;
use crate::util::lock;
use crate::{Client, Error, ErrorKind, Result, Transaction, TransactionId};
use hulse_client_core::MessageId as AckId;
use hulse_pulsar_wire::proto::command_ack::AckType;
use std::time::Duration;

#[derive(Clone)]
pub(crate) struct TransactionalAck {
    pub transaction: TransactionId,
    pub generation: u64,
    pub kind: AckType,
    pub ids: Vec<AckId>,
}

/// Settles a message when it is dropped, so that staging keeps the partition until then.
struct Answer<'a> {
    message: &'a Envelope,
    kind: AckType,
    is_first: bool,
    /// Whether it must be asked for, because the end of the transaction may not bring it back.
    must_return: bool,
}

impl Drop for Answer<'_> {
    fn drop(&mut self) {
        let delivery = &self.message.delivery;
        if self.must_return && delivery.partition.options.is_shared() {
            delivery.redeliver(Duration::ZERO);
        } else if self.must_return && !delivery.is_stale() {
            drop(delivery.partition.take_back(self.kind));
        }
        let is_last = (self.message.batch).is_none_or(|(index, size)| index + 1 == size);
        delivery.settle(match self.kind {
            AckType::Cumulative if is_last => u32::MAX,
            _ => self.is_first.into(),
        });
    }
}

pub(super) async fn run(
    message: &Envelope,
    kind: AckType,
    transaction: &Transaction,
    client: &Client,
) -> Result<()> {
    let mut answer = Answer {
        message,
        kind,
        is_first: message.answer(),
        must_return: true,
    };
    let operation = transaction.start()?;
    let partition = &message.delivery.partition;
    if !partition.options.is_shared() && !partition.is_revoked(message.delivery.generation) {
        transaction.add_ordered(partition, kind);
        answer.must_return = false;
    }
    let sent = send(message, kind, transaction, &operation, client);
    let result = client.in_time("confirm the ack", sent).await;
    answer.must_return &= result.is_err();
    operation.finish(&result);
    result
}

async fn send(
    message: &Envelope,
    kind: AckType,
    transaction: &Transaction,
    operation: &Operation,
    client: &Client,
) -> Result<()> {
    let (delivery, partition) = (&message.delivery, &message.delivery.partition);
    let chunks = match (kind, delivery.gap) {
        (AckType::Individual, _) => delivery.chunks.as_slice(),
        _ if partition.options.is_shared() => {
            let text = "a cumulative ack needs an Exclusive or Failover subscription";
            return Err(Error::invalid(text));
        }
        (_, Some(gap)) => {
            let text = format!("a cumulative ack would cover the undelivered entry {gap}");
            return Err(Error::new(ErrorKind::NotAllowed, text));
        }
        (_, None) => {
            lock(&partition.unacked).remove_up_to(message.ack_id());
            &[]
        }
    };
    let ack = TransactionalAck {
        transaction: transaction.id(),
        generation: delivery.generation,
        kind,
        ids: (chunks.iter().copied().map(whole_entry))
            .chain([message.ack_id()])
            .collect(),
    };
    let subscription = Some(partition.options.subscription.clone());
    transaction
        .add(partition.name.clone(), subscription)
        .await?;
    let attempt = || async {
        operation.check()?;
        let (driver, partition, ack) = (partition.driver(), partition.clone(), ack.clone());
        (driver.ask(move |state, reply| state.ack_in_transaction(&partition, ack, reply))).await
    };
    client.retry(attempt).await?
}
