//! Batches a session's topic commands per shard and submits them when the shard has credit.

use crate::context::BrokerContext;
use crate::threads::shard_inbox::{ShardClosed, ShardInbox};
use crate::threads::shard_share::{Credit, Share};
use hulse_events::{AckId, ToTopic, TopicCommand};
use hulse_shard::ShardInput;
use std::collections::VecDeque;
use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

/// A queued request for credit.
type CreditFuture = Pin<Box<dyn Future<Output = Result<Credit, ShardClosed>> + Send>>;

/// Outgoing commands in order, batched by shard.
#[derive(Default)]
pub struct CommandQueue {
    open: Vec<CommandBatch>,
    waiting: VecDeque<CommandBatch>,
    credit: Option<CreditFuture>,
    /// By shard. They never change, or later commands could overtake earlier ones.
    shares: Vec<Arc<Share>>,
    /// Of the first command's topic.
    tenant: Option<String>,
}

/// Commands for one shard.
struct CommandBatch {
    shard: usize,
    commands: Vec<ShardInput>,
    /// See [`heap_bytes`].
    bytes: usize,
}

/// Heap memory held by a command: an entry, or a list that a peer can grow up to the command size
/// limit.
pub fn heap_bytes(command: &TopicCommand) -> usize {
    let id_bytes = |id: &AckId| {
        let words = id
            .remaining
            .as_ref()
            .map_or(0, |set| size_of_val(set.words()));
        size_of::<AckId>() + words
    };
    match command {
        TopicCommand::Publish(publish) => publish.entry.len(),
        TopicCommand::Ack { ids, .. } => ids.iter().map(id_bytes).sum(),
        TopicCommand::TransactionalAck(ack) => ack.ids.iter().map(|(id, _)| id_bytes(id)).sum(),
        TopicCommand::Redeliver { positions, .. }
        | TopicCommand::ChecksumMismatch { positions, .. } => size_of_val(positions.as_slice()),
        TopicCommand::AddProducer(add) => {
            let names = [&add.name, &add.initial_subscription];
            let names = names.into_iter().flatten().map(String::len);
            names.sum::<usize>() + bytes_of_pairs(&add.metadata)
        }
        TopicCommand::AddConsumer(add) => {
            add.subscription.len() + add.name.len() + bytes_of_pairs(&add.metadata)
        }
        _ => 0,
    }
}

fn bytes_of_pairs(pairs: &[(String, String)]) -> usize {
    let texts = pairs.iter().map(|(key, value)| key.len() + value.len());
    size_of_val(pairs) + texts.sum::<usize>()
}

impl CommandQueue {
    /// Adds a command. Order is preserved only per shard, which is all that callers rely on.
    ///
    /// Without authentication, the tenant of the first command stands in for the role.
    pub fn add(&mut self, broker: &BrokerContext, role: Option<&str>, command: ToTopic) {
        if self.shares.is_empty() {
            let tenant = command.topic.namespace().tenant();
            self.tenant = Some(tenant.to_owned());
            let caller = role.unwrap_or(tenant);
            let inboxes = broker.inboxes.iter();
            self.shares = inboxes.map(|inbox| inbox.shares().of(caller)).collect();
        }
        let shard = broker.shard_of(&command.topic);
        let bytes = heap_bytes(&command.command);
        let batch = match self.open.iter_mut().find(|batch| batch.shard == shard) {
            Some(batch) => batch,
            None => {
                self.open.push(CommandBatch {
                    shard,
                    commands: Vec::new(),
                    bytes: 0,
                });
                let Some(batch) = self.open.last_mut() else {
                    return;
                };
                batch
            }
        };
        batch.bytes += bytes;
        batch.commands.push(ShardInput::Command(command));
    }

    /// Whose shares a connection uses. Those with neither a role nor a topic have one name.
    pub fn caller<'a>(&'a self, role: Option<&'a str>) -> &'a str {
        role.or(self.tenant.as_deref()).unwrap_or_default()
    }

    /// Whether all commands have been submitted.
    pub fn is_empty(&self) -> bool {
        self.open.is_empty() && self.waiting.is_empty()
    }

    /// Whether a batch is waiting for credit.
    pub fn is_waiting(&self) -> bool {
        self.credit.is_some()
    }

    /// Submits batches for as long as credit is immediately available.
    pub fn submit_ready(&mut self, broker: &BrokerContext) -> Result<(), ShardClosed> {
        self.waiting.extend(self.open.drain(..));
        while self.credit.is_none() {
            let Some(batch) = self.waiting.pop_front() else {
                break;
            };
            let inbox = broker.inboxes.get(batch.shard).ok_or(ShardClosed)?;
            let share = self.shares.get(batch.shard).ok_or(ShardClosed)?;
            match share.try_credit(batch.cost()) {
                Some(credit) => inbox.submit(batch.commands, credit)?,
                None => {
                    self.credit = Some(Box::pin(Arc::clone(share).credit(batch.cost())));
                    self.waiting.push_front(batch);
                }
            }
        }
        Ok(())
    }

    /// Waits for credit and submits the first batch. Never completes if no batch is waiting. Cancel
    /// safe: the position in the credit queue is kept.
    pub async fn submit_next(&mut self, broker: &BrokerContext) -> Result<(), ShardClosed> {
        let Some(waiting) = self.credit.as_mut() else {
            return std::future::pending().await;
        };
        let credit = waiting.await;
        self.credit = None;
        let Some(batch) = self.waiting.pop_front() else {
            return Ok(());
        };
        let inbox = broker.inboxes.get(batch.shard).ok_or(ShardClosed)?;
        inbox.submit(batch.commands, credit?)
    }
}

impl CommandBatch {
    fn cost(&self) -> u32 {
        ShardInbox::cost(self.commands.len(), self.bytes)
    }
}

#[cfg(test)]
mod tests;
