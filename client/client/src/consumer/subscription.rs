//! What the handles and the task of a consumer share, and the operations on its partitions.

use super::dead_letter::DeadLetters;
use super::{Options, Partition, Queue, SubscriptionType, Unpacker};
use crate::driver::SeekTarget;
use crate::staging::Planner;
use crate::util::{lock, unix_millis};
use crate::{Client, Error, ErrorKind, Position, Result};
use futures_util::future::join_all;
use hulse_client_core::{InitialPosition, SubType, Subscribe};
use hulse_model::{Position as EntryPosition, TopicName};
use hulse_pulsar_wire::proto;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use tokio::time::timeout;

pub(crate) struct Subscription {
    pub client: Client,
    pub options: Arc<Options>,
    pub(super) consumer_name: String,
    pub(super) wire_schema: Option<proto::Schema>,
    pub(super) queue: Arc<Queue>,
    pub unpacker: Mutex<Unpacker>,
    pub(super) partitions: Mutex<BTreeMap<u64, Arc<Partition>>>,
    pub(super) planner: Option<Mutex<Planner>>,
    pub(super) dead_letters: Option<DeadLetters>,
}

impl Subscription {
    pub(super) fn partitions(&self) -> Vec<Arc<Partition>> {
        lock(&self.partitions).values().cloned().collect()
    }

    pub(super) fn add_partition(&self, name: TopicName) -> Arc<Partition> {
        let (id, driver) = (self.client.next_id(), self.client.driver().clone());
        let partition = Partition::new(id, name, self.options.clone(), self.queue.clone(), driver);
        lock(&self.partitions).insert(id, partition.clone());
        partition
    }

    pub(super) fn subscribe_command(&self, partition: &Partition, start: Position) -> Subscribe {
        let options = &self.options;
        let topic = partition.name.as_str();
        let is_named = |name: &String| {
            TopicName::parse(name).is_ok_and(|name| name.base() == partition.name.base())
        };
        let retry_topic = self.dead_letters.as_ref().and_then(|it| it.retry_topic());
        let is_named =
            options.topics.iter().any(is_named) || retry_topic == Some(partition.name.base());
        Subscribe {
            consumer_id: partition.id,
            topic: topic.to_owned(),
            subscription: options.subscription.clone(),
            subscription_type: match options.subscription_type {
                SubscriptionType::Exclusive => SubType::Exclusive,
                SubscriptionType::Shared => SubType::Shared,
                SubscriptionType::Failover => SubType::Failover,
                SubscriptionType::KeyShared => SubType::KeyShared,
            },
            initial_position: match start {
                // For a reader, the broker applies this when its start is beyond the last entry.
                Position::Earliest if !options.is_reader => InitialPosition::Earliest,
                _ => InitialPosition::Latest,
            },
            name: self.consumer_name.clone(),
            priority_level: options.priority_level.try_into().unwrap_or(i32::MAX),
            properties: options.properties.clone(),
            read_compacted: options.read_compacted,
            is_replicated: options.is_replicated,
            schema: self.wire_schema.clone(),
            start: options.is_reader.then(|| match seek_target(start) {
                SeekTarget::Entry { position, .. } => position,
                SeekTarget::Time(_) => EntryPosition::LATEST,
            }),
            must_exist: !is_named,
            whole_entries: true,
            ..Subscribe::default()
        }
    }

    /// Starts to subscribe at once. `limit` is the largest window.
    pub(super) fn open(
        &self,
        partition: &Arc<Partition>,
        command: Subscribe,
        limit: u32,
        skip: u32,
    ) -> impl Future<Output = Result<()>> + use<> {
        let partition = partition.clone();
        (self.client.driver())
            .ask(move |state, reply| state.open_consumer(partition, command, (limit, skip), reply))
    }

    /// Subscribes with the whole window. With staging it only makes sure that the subscription
    /// exists, and leaves the partition to the planner.
    pub(super) async fn start(&self, partition: &Arc<Partition>, start: Position) -> Result<()> {
        let mut command = self.subscribe_command(partition, start);
        let Some(planner) = &self.planner else {
            let skip = match seek_target(start) {
                SeekTarget::Entry { skip, .. } => skip,
                SeekTarget::Time(_) => 0,
            };
            let limit = self.options.prefetch_messages;
            self.open(partition, command, limit, skip).await?;
            return match start {
                Position::Time(_) => self.seek_partition(partition, start).await,
                _ => self.fix_reader_start(partition, start).await,
            };
        };
        // The lowest priority keeps it from replacing an active Failover consumer.
        command.priority_level = i32::MAX;
        let is_exclusive = self.options.subscription_type == SubscriptionType::Exclusive;
        match self.open(partition, command, 0, 0).await {
            Err(error) if is_exclusive && error.kind() == ErrorKind::Busy => {}
            opened => opened?,
        }
        self.close_partition(partition).await?;
        let index = partition.name.partition().unwrap_or(0);
        lock(planner).add(partition.id, partition.name.base(), index);
        Ok(())
    }

    /// Waits until the broker has confirmed the acks so far.
    pub(super) async fn confirm_acks(&self, id: u64, report_lost: bool) -> Result<()> {
        let driver = self.client.driver();
        let confirmed = driver.ask(move |state, reply| state.confirm_acks(id, report_lost, reply));
        let confirmed = timeout(self.client.operation_timeout(), confirmed).await;
        let text = "The broker did not confirm the ack in time";
        confirmed.unwrap_or_else(|_| Err(Error::new(ErrorKind::Timeout, text)))
    }

    /// Closes the partition's consumer, also if its acks cannot be confirmed.
    pub(super) async fn close_partition(&self, partition: &Partition) -> Result<()> {
        let (id, driver) = (partition.id, self.client.driver());
        driver.run(move |state| state.drain(id));
        let confirmed = match self.options.is_reader {
            true => Ok(()),
            false => self.confirm_acks(id, false).await,
        };
        let closed = driver.ask(move |state, reply| state.close_consumer(id, reply));
        closed.await.and(confirmed)
    }

    pub(super) async fn seek(&self, position: Position) -> Result<()> {
        let mut partitions = self.all_partitions("seek")?;
        if let Position::At(id) | Position::After(id) = position
            && let [first, _, ..] = partitions.as_slice()
        {
            let topic = first.name.base().to_owned();
            let is_one_topic = partitions.iter().all(|it| it.name.base() == topic);
            partitions.retain(|it| is_one_topic && it.name.partition() == id.partition);
            if partitions.is_empty() {
                let text = "a seek to a message needs a single topic that has its partition";
                return Err(Error::invalid(text));
            }
        }
        let seeks = partitions
            .iter()
            .map(|it| self.seek_partition(it, position));
        join_all(seeks).await.into_iter().collect()
    }

    async fn seek_partition(&self, partition: &Partition, position: Position) -> Result<()> {
        let (id, target, driver) = (partition.id, seek_target(position), self.client.driver());
        let seek = || driver.ask(move |state, reply| state.seek(id, target, reply));
        self.client.retry(seek).await?;
        self.fix_reader_start(partition, position).await
    }

    /// Records the entry that precedes a reader's first.
    async fn fix_reader_start(&self, partition: &Partition, start: Position) -> Result<()> {
        if !self.options.is_reader || !partition.is_persistent {
            return Ok(());
        }
        let id = partition.id;
        let passed = match seek_target(start) {
            SeekTarget::Entry { position, .. } if start != Position::Latest => position.before(),
            _ => {
                let Some(passed) = self.client.last_positions(id).await?.mark_delete else {
                    return Ok(());
                };
                (self.client.driver()).run(move |state| state.resume_after(id, passed));
                passed
            }
        };
        partition.pass(partition.generation(), passed);
        Ok(())
    }

    /// The last entry of each partition that has any.
    pub async fn ends(&self) -> Result<Vec<(Arc<Partition>, EntryPosition)>> {
        let partitions = self.partitions().into_iter();
        let ends = partitions.filter(|it| it.is_persistent).map(|it| async {
            let last = self.client.last_positions(it.id).await?.last;
            Ok((last.entry >= 0).then_some((it, last)))
        });
        let ends = join_all(ends).await.into_iter();
        ends.filter_map(Result::transpose).collect()
    }

    pub(super) async fn unsubscribe(&self) -> Result<()> {
        let partitions = self.all_partitions("unsubscribe")?;
        let results = partitions.iter().map(|partition| async {
            let id = partition.id;
            self.client.unsubscribe(id).await?;
            lock(&self.partitions).remove(&id);
            (self.client.driver())
                .ask(move |state, reply| state.close_consumer(id, reply))
                .await
        });
        join_all(results).await.into_iter().collect()
    }

    fn all_partitions(&self, operation: &str) -> Result<Vec<Arc<Partition>>> {
        let partitions = self.partitions();
        if self.planner.is_some() && !partitions.iter().all(|it| it.is_open()) {
            let text = format!("cannot {operation} while staging leaves a partition inactive");
            return Err(Error::new(ErrorKind::Unavailable, text));
        }
        Ok(partitions)
    }
}

fn seek_target(position: Position) -> SeekTarget {
    let (position, skip) = match position {
        Position::Earliest => (EntryPosition::EARLIEST, 0),
        Position::Latest => (EntryPosition::LATEST, 0),
        Position::At(id) => (
            id.first_chunk.unwrap_or(id.position),
            id.batch_index.unwrap_or(0),
        ),
        Position::After(id) => (id.position, id.batch_index.map_or(u32::MAX, |it| it + 1)),
        Position::Time(time) => return SeekTarget::Time(unix_millis(time)),
    };
    SeekTarget::Entry { position, skip }
}
