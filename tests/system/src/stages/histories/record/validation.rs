//! Refuses a saved record that no run can have written, such as one that is cut off or lacks lines.

use super::{ConsumerId, Event, Stored, TransactionId};
use crate::stages::histories::application::Application;
use anyhow::{Result, ensure};
use hulse_reference_model::MessageId;
use std::collections::BTreeSet;

pub(super) struct Validation<'a> {
    application: &'a Application,
    messages: usize,
    consumers: BTreeSet<ConsumerId>,
    transactions: BTreeSet<TransactionId>,
    received: BTreeSet<(ConsumerId, Stored)>,
    has_ended: bool,
}

impl Validation<'_> {
    pub fn new(application: &Application) -> Validation<'_> {
        Validation {
            application,
            messages: 0,
            consumers: BTreeSet::new(),
            transactions: BTreeSet::new(),
            received: BTreeSet::new(),
            has_ended: false,
        }
    }

    /// Checks that an event refers only to what earlier ones have introduced.
    pub fn check(&mut self, event: &Event) -> Result<()> {
        match *event {
            Event::Send {
                message,
                producer,
                transaction,
                ..
            } => {
                ensure!(
                    message == self.messages,
                    "message {} should be sent next",
                    self.messages
                );
                ensure!(
                    producer < self.application.producers.len(),
                    "there is no producer {producer}"
                );
                self.check_transaction(transaction)?;
                self.messages += 1;
            }
            Event::StartConsumer {
                consumer,
                subscription,
                slot,
            } => {
                let options = self.application.subscriptions.get(subscription);
                ensure!(
                    options.is_some_and(|options| slot < options.consumers.len()),
                    "the application has no such consumer"
                );
                self.consumers.insert(consumer);
            }
            Event::Received { consumer, copy, .. } => {
                self.check_consumer(consumer)?;
                self.check_messages(&[copy.message])?;
                self.received.insert((consumer, copy));
            }
            Event::Ack {
                consumer,
                ref copies,
                transaction,
            } => {
                self.check_transaction(transaction)?;
                for copy in copies {
                    ensure!(
                        self.received.contains(&(consumer, *copy)),
                        "consumer {consumer} has not received message {}",
                        copy.message
                    );
                }
            }
            Event::WireMessage {
                consumer,
                ref entry,
                ..
            } => {
                self.check_consumer(consumer)?;
                self.check_messages(&entry.messages)?;
            }
            Event::WireSend { ref entry, .. } | Event::WireReceipt { ref entry, .. } => {
                self.check_messages(&entry.messages)?
            }
            Event::SendResult { message, .. } | Event::DeadLetter { message, .. } => {
                self.check_messages(&[message])?
            }
            Event::Leftover { copy, .. } => self.check_messages(&[copy.message])?,
            Event::Reject { consumer, .. } | Event::WireRedeliver { consumer, .. } => {
                self.check_consumer(consumer)?
            }
            Event::WireAck(ref ack) => self.check_consumer(ack.consumer)?,
            Event::Begun { transaction } => _ = self.transactions.insert(transaction),
            Event::End { transaction, .. } | Event::Ended { transaction, .. } => {
                self.check_transaction(Some(transaction))?
            }
            Event::Finished | Event::Stopped { .. } => self.has_ended = true,
            _ => {}
        }
        Ok(())
    }

    pub fn check_end(&self) -> Result<()> {
        ensure!(
            self.has_ended,
            "it is cut off: the event `finished` is missing"
        );
        Ok(())
    }

    fn check_messages(&self, ids: &[MessageId]) -> Result<()> {
        ensure!(
            ids.iter().all(|id| *id < self.messages),
            "one of the messages {ids:?} has not been sent"
        );
        Ok(())
    }

    fn check_consumer(&self, consumer: ConsumerId) -> Result<()> {
        ensure!(
            self.consumers.contains(&consumer),
            "consumer {consumer} has not started"
        );
        Ok(())
    }

    fn check_transaction(&self, transaction: Option<TransactionId>) -> Result<()> {
        ensure!(
            transaction.is_none_or(|id| self.transactions.contains(&id)),
            "its transaction has not begun"
        );
        Ok(())
    }
}
