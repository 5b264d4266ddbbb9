//! The operator's own client. It does not use the link, and acknowledges nothing.

use super::application::Application;
use super::library::{CALL_TIMEOUT, NUMBER_PROPERTY};
use super::record::{Digest, Event, Location, Recorder, Stored, TransactionId};
use super::server::OBSERVER;
use crate::support::eventually;
use anyhow::{Context, Result};
use hulse_client::{Client, Consumer, ErrorKind, Message};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Handle;
use tokio::time::timeout;

const POLL: Duration = Duration::from_millis(100);
/// The payload of the message that marks the end of a partition.
const END: &str = "end";

pub struct Observer {
    client: Client,
    runtime: Handle,
    recorder: Arc<Recorder>,
}

impl Observer {
    pub fn connect(url: &str, runtime: Handle, recorder: Arc<Recorder>) -> Result<Observer> {
        let client = runtime.block_on(Client::connect(url))?;
        Ok(Observer {
            client,
            runtime,
            recorder,
        })
    }

    /// Returns whether the transaction is committed, unless the coordinator has forgotten it.
    pub fn end_transaction(
        &self,
        (coordinator, sequence): TransactionId,
        commits: bool,
    ) -> Result<Option<bool>> {
        let id = hulse_client::TransactionId::new(coordinator, sequence);
        let end = async || {
            let transaction = self.client.resume_transaction(id);
            if commits {
                transaction.commit().await
            } else {
                transaction.abort().await
            }
        };
        eventually(|| match self.runtime.block_on(end()) {
            Ok(()) => Ok(Some(commits)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(anyhow::Error::from(error)),
        })
    }

    /// Records each stored dead letter once.
    pub fn watch_dead_letters(
        &self,
        topic: &str,
        subscription: usize,
        is_over: impl Fn() -> bool,
    ) -> Result<()> {
        let consumer = self.subscribe(topic, OBSERVER)?;
        let mut seen = BTreeSet::new();
        while !is_over() {
            if let Some(message) = self.receive(&consumer, POLL)?
                && seen.insert(message.id())
            {
                self.recorder.add(Event::DeadLetter {
                    subscription,
                    message: copy_of(&message)?.message,
                    content: Digest::new(message.key().unwrap_or_default(), message.payload()),
                });
            }
        }
        Ok(())
    }

    /// Records what each subscription still has. That tells a stall from a loss.
    pub fn list_leftovers(&self, topic: &str, application: &Application) -> Result<()> {
        let partitions = application.partitions.max(1);
        self.runtime.block_on(async {
            let producer = self.client.producer(topic).create().await?;
            for partition in 0..partitions {
                producer.message(END).partition(partition).send().await?;
            }
            producer.close().await
        })?;
        for (subscription, options) in application.subscriptions.iter().enumerate() {
            let consumer = self.subscribe(topic, &options.name)?;
            let mut ended = BTreeSet::new();
            while ended.len() < partitions as usize {
                let message = self.receive(&consumer, CALL_TIMEOUT)?;
                let message =
                    message.with_context(|| format!("{} does not reach its end", options.name))?;
                if message.payload() == END {
                    ended.insert(message.id().partition());
                } else {
                    self.recorder.add(Event::Leftover {
                        subscription,
                        copy: copy_of(&message)?,
                    });
                }
            }
        }
        Ok(())
    }

    fn subscribe(&self, topic: &str, subscription: &str) -> Result<Consumer> {
        eventually(|| {
            let builder = self.client.consumer(subscription).topic(topic);
            anyhow::Ok(self.runtime.block_on(builder.subscribe())?)
        })
    }

    fn receive(&self, consumer: &Consumer, wait: Duration) -> Result<Option<Message>> {
        let result = self
            .runtime
            .block_on(async { timeout(wait, consumer.receive()).await });
        Ok(result.ok().transpose()?)
    }
}

fn copy_of(message: &Message) -> Result<Stored> {
    let id = message.id();
    let number = message
        .property(NUMBER_PROPERTY)
        .context("a message has no number")?;
    Ok(Stored {
        message: number.parse()?,
        at: Location {
            partition: id.partition().unwrap_or(0),
            position: (id.ledger().try_into()?, id.entry().try_into()?),
        },
    })
}
