//! What the handles and the task of a consumer share, and the operations on its partitions.

use super::acks::whole_entry;
use super::dead_letter::DeadLetters;
use super::{AckKind, Mailbox, Options, Partition, Queue, SubscriptionType, Unpacker};
use crate::client::parse_topic;
use crate::driver::{Reply, SeekTarget, Skip};
use crate::reader::Ends;
use crate::staging::Planner;
use crate::util::{lock, unix_millis};
use crate::{Client, Error, ErrorKind, MessageId, Position, Result};
use futures_util::future::join_all;
use hulse_model::{Position as EntryPosition, TopicName};
use hulse_pulsar_wire::client::{
    InitialPosition, IntRange, KeySharedMeta, KeySharedMode, MessageId as AckId, SubType, Subscribe,
};
use hulse_pulsar_wire::proto;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, sleep};

/// The largest batch whose messages can be acknowledged by id.
const BATCH_SIZE_MAX: u32 = 16 * 1024 * 1024;

/// How long a partition that closes waits for the end of a chunked message, and how often it looks.
const LAST_CHUNK_TIMEOUT: Duration = Duration::from_secs(5);
const LAST_CHUNK_TICK: Duration = Duration::from_millis(20);

const BEFORE_ALL_LEDGERS: EntryPosition = EntryPosition::new(0, -1);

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
    pub(super) mailbox: Mailbox,
    /// Asks its task to look for new partitions now.
    pub(super) discoveries: UnboundedSender<Reply<()>>,
    /// Why its close has failed, until a caller is told.
    pub(super) close_failure: Mutex<Option<Error>>,
}

impl Subscription {
    pub fn partitions(&self) -> Vec<Arc<Partition>> {
        lock(&self.partitions).values().cloned().collect()
    }

    /// The memory of the messages that have arrived and were not yet received.
    pub fn held_bytes(&self) -> u64 {
        self.queue.budget.held(super::Use::Queued) + self.queue.budget.unpacked()
    }

    pub(super) fn add_partition(&self, name: TopicName) -> Arc<Partition> {
        if self.options.pattern.is_some() {
            self.client.note_topic(&name);
        }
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
        let first = match seek_target(start) {
            SeekTarget::Entry(skip) => skip.first,
            SeekTarget::Time(_) => EntryPosition::LATEST,
        };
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
                Position::Earliest if options.is_durable() => InitialPosition::Earliest,
                _ => InitialPosition::Latest,
            },
            name: self.consumer_name.clone(),
            priority_level: options.priority_level.try_into().unwrap_or(i32::MAX),
            properties: options.properties.clone(),
            subscription_properties: options.subscription_properties.clone(),
            key_shared_meta: options.key_ranges.as_deref().map(sticky),
            needs_redelivery_count: options.dead_letter.is_some(),
            read_compacted: options.read_compacted,
            is_replicated: options.is_replicated,
            schema: self.wire_schema.clone(),
            start: options.is_reader.then_some(first),
            non_durable_start: options.gateway.is_non_durable.then_some(first),
            must_exist: !is_named || !options.creates_topics,
            whole_entries: true,
            ..Subscribe::default()
        }
    }

    pub(super) async fn open(&self, partition: &Arc<Partition>, command: Subscribe) -> Result<()> {
        let (partition, driver) = (partition.clone(), self.client.driver());
        (driver.ask(move |state, reply| state.open_consumer(partition, command, reply))).await
    }

    /// Subscribes with the whole window. With staging it only makes sure that the subscription
    /// exists, and leaves the partition to the planner.
    pub(super) async fn start(&self, partition: &Arc<Partition>, start: Position) -> Result<()> {
        let Some(planner) = &self.planner else {
            (partition.window_limit).store(self.options.prefetch_messages, Relaxed);
            let cluster = self.client.driver().cluster();
            let here = self.client.driver().origin(cluster);
            let start = match start {
                Position::At(id) | Position::After(id) if id.is_foreign(here) => Position::Earliest,
                _ => start,
            };
            *lock(&partition.skip) = seek_target(start).skip();
            (self.open(partition, self.subscribe_command(partition, start))).await?;
            return match start {
                Position::Time(_) => self.seek_partition(partition, start).await,
                // The topic has migrated, so it starts at the oldest message.
                Position::At(_) | Position::After(_) if partition.cluster() != cluster => Ok(()),
                _ => self.fix_reader_start(partition, start).await.map(drop),
            };
        };
        self.create_subscription(partition, start).await?;
        let index = partition.name.partition().unwrap_or(0);
        lock(planner).add(partition.id, partition.name.base(), index);
        Ok(())
    }

    /// With staging, makes sure that the broker has the subscription on a partition.
    pub(super) async fn create_subscription(
        &self,
        partition: &Arc<Partition>,
        start: Position,
    ) -> Result<()> {
        let id = partition.id;
        // A partition that staging has taken may still be reconnecting.
        let is_subscribed = async {
            let driver = self.client.driver();
            match driver
                .ask(move |state, reply| reply.send(Ok(state.is_open(id))))
                .await?
            {
                true => Ok(()),
                false => Err(Error::new(
                    ErrorKind::Unavailable,
                    "the consumer is not connected",
                )),
            }
        };
        let was_open = partition.is_open();
        let is_exclusive = self.options.subscription_type == SubscriptionType::Exclusive;
        let check = async {
            if was_open {
                is_subscribed.await
            } else {
                Ok(())
            }
        };
        match self.while_open(partition, start, check).await {
            Err(error) if is_exclusive && error.kind() == ErrorKind::Busy => Ok(()),
            created => created,
        }
    }

    /// Waits until the consumer has the partitions that its topics have now.
    async fn discover(&self) -> Result<()> {
        let (reply, result) = Reply::new();
        // If the consumer is closed, the reply is dropped.
        let _ = self.discoveries.send(reply);
        let closed = || {
            self.queue
                .end_error()
                .cloned()
                .unwrap_or_else(|| Error::closed("consumer"))
        };
        let result = async { result.await.unwrap_or_else(|| Err(closed())) };
        self.client.in_time("list the partitions", result).await
    }

    /// Runs an operation that needs the partition's consumer. If staging has not taken the
    /// partition, it subscribes without permits for that time.
    async fn while_open(
        &self,
        partition: &Arc<Partition>,
        start: Position,
        operation: impl Future<Output = Result<()>>,
    ) -> Result<()> {
        let _transition = partition.transition.lock().await;
        if self.planner.is_none() || partition.is_open() {
            return operation.await;
        }
        let mut command = self.subscribe_command(partition, start);
        // The lowest priority keeps it from replacing an active Failover consumer.
        command.priority_level = i32::MAX;
        let (visited, driver) = (partition.clone(), self.client.driver());
        let opened = driver.ask(move |state, reply| {
            let id = visited.id;
            state.open_consumer(visited, command, reply);
            state.drain(id);
        });
        let result = async {
            self.client.in_time("accept the consumer", opened).await?;
            operation.await
        };
        result.await.and(self.close_partition(partition).await)
    }

    pub(super) fn ack_id(&self, topic: &str, id: MessageId) -> Result<()> {
        let name = parse_topic(topic)?;
        let is_its = |it: &&Arc<Partition>| {
            it.name.partition() == id.partition && it.name.base() == name.base()
        };
        let partition = lock(&self.partitions).values().find(is_its).cloned();
        let unknown = || Error::invalid(format!("the consumer does not receive {id} from {name}"));
        let partition = partition.ok_or_else(unknown)?;
        let generation = partition.generation();
        if partition.is_foreign(id) {
            return Err(partition.revoked());
        }
        let batch = id.batch_index.map(|index| (index, id.context.batch_size));
        if batch.is_some_and(|(index, size)| index >= size || size > BATCH_SIZE_MAX) {
            let text = format!("the id {id} does not tell the size of its batch");
            return Err(Error::invalid(text));
        }
        let ack = AckId {
            batch,
            ..whole_entry(id.position)
        };
        let delivery = lock(&partition.unacked).remove(ack);
        match delivery {
            Some(delivery) => delivery.ack(batch).map(|()| delivery.settle(1)),
            None if id.first_chunk.is_some() || !partition.is_open() => Err(partition.revoked()),
            None => partition.ack(generation, [ack].into_iter()),
        }
        .inspect(|()| partition.report(|| id, AckKind::Individual))
    }

    pub(super) async fn flush(&self) -> Result<()> {
        self.mailbox.flush().await;
        let partitions = self.partitions();
        let confirmed = join_all(partitions.iter().map(|it| self.confirm_acks(it.id))).await;
        self.take_failure()?;
        confirmed.into_iter().collect::<Result<()>>()?;
        self.queue.end_error().cloned().map_or(Ok(()), Err)
    }

    /// Fails if an ack was lost or a dead letter not moved since the last call.
    pub(super) fn take_failure(&self) -> Result<()> {
        let is_lost = |it: &&Arc<Partition>| it.has_lost_acks.swap(false, Relaxed);
        if self.partitions().iter().filter(is_lost).count() > 0 {
            let text = "The connection was lost before the ack was confirmed";
            return Err(Error::new(ErrorKind::Unavailable, text));
        }
        self.dead_letters.iter().try_for_each(DeadLetters::check)
    }

    /// Waits until the broker has confirmed the acks so far.
    async fn confirm_acks(&self, id: u64) -> Result<()> {
        let driver = self.client.driver();
        (driver.ask(move |state, reply| state.confirm_acks(id, reply))).await
    }

    /// Closes the partition's consumer, also if its acks cannot be confirmed. It returns within the
    /// operation timeout, when the broker may not have closed it yet.
    pub(super) async fn close_partition(&self, partition: &Partition) -> Result<()> {
        let (id, driver, started) = (partition.id, self.client.driver(), Instant::now());
        let timeout = self.client.operation_timeout();
        driver.run(move |state| state.drain(id));
        let expects_chunk = async || match started.elapsed() < LAST_CHUNK_TIMEOUT.min(timeout / 2) {
            true => (driver.ask(move |state, reply| reply.send(Ok(state.finish_chunks(id))))).await,
            false => Ok(false),
        };
        let confirmed = async {
            loop {
                while expects_chunk().await? {
                    sleep(LAST_CHUNK_TICK).await;
                }
                if !self.options.is_reader {
                    self.confirm_acks(id).await?;
                }
                // A message may have begun while the acks were being confirmed.
                if !expects_chunk().await? {
                    return Ok(());
                }
            }
        };
        let confirmed = self.client.in_time("confirm the ack", confirmed).await;
        let closed = driver.ask(move |state, reply| state.close_consumer(id, reply));
        let closed = tokio::time::timeout(timeout.saturating_sub(started.elapsed()), closed).await;
        // The connection gives an unanswered close up just after this timer, and reports it as done.
        let closed = closed.ok().filter(|_| started.elapsed() < timeout);
        confirmed.and(closed.unwrap_or_else(|| Err(self.client.timed_out("close the consumer"))))
    }

    pub(super) async fn seek(&self, position: Position) -> Result<()> {
        match position {
            // A reader starts there on each partition that it finds later.
            Position::Earliest if self.options.is_reader => {}
            Position::At(_) | Position::After(_) => {}
            _ => self.discover().await?,
        }
        let mut partitions = self.partitions();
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
        let seek = |it| self.while_open(it, Position::Earliest, self.seek_partition(it, position));
        join_all(partitions.iter().map(seek))
            .await
            .into_iter()
            .collect()
    }

    async fn seek_partition(&self, partition: &Partition, position: Position) -> Result<()> {
        let (id, target, driver) = (partition.id, seek_target(position), self.client.driver());
        let seek = || async {
            if let Position::At(id) | Position::After(id) = position
                && partition.is_foreign(id)
            {
                return Err(Error::invalid(format!(
                    "the id {id} is from another cluster"
                )));
            }
            (driver.ask(move |state, reply| state.seek(id, target, reply))).await?;
            let passed = self.fix_reader_start(partition, position).await?;
            if let SeekTarget::Time(_) = target {
                driver
                    .ask(move |state, reply| reply.send(state.check_time_seek(id)))
                    .await?;
            }
            Ok(passed)
        };
        let passed = self.client.retry(seek).await?;
        // An unload or a restart can drop a reader's cursor unnoticed, between the seek and the next
        // subscribe. The reader is then at the earliest entry, so that result needs a second seek.
        let may_be_earliest = passed.is_some_and(|it| it.entry < 0);
        if may_be_earliest && matches!(target, SeekTarget::Time(_)) {
            self.client.retry(seek).await?;
        }
        Ok(())
    }

    /// Records and returns the entry that precedes a reader's first.
    async fn fix_reader_start(
        &self,
        partition: &Partition,
        start: Position,
    ) -> Result<Option<EntryPosition>> {
        if self.options.is_durable() || !partition.is_persistent {
            return Ok(None);
        }
        let (id, generation) = (partition.id, partition.generation());
        let passed = match seek_target(start) {
            SeekTarget::Entry(skip) if start != Position::Latest => skip.first.before(),
            _ => {
                let positions = self.client.last_positions(id).await?;
                let passed = match positions.mark_delete {
                    Some(mark_delete) => mark_delete,
                    // A topic that has never had an entry has no position to report.
                    None if positions.last.entry < 0 => BEFORE_ALL_LEDGERS,
                    None => return Ok(None),
                };
                (self.client.driver()).run(move |state| state.resume_after(id, generation, passed));
                passed
            }
        };
        partition.pass(partition.generation(), passed);
        Ok(Some(passed))
    }

    /// The last entry of each partition that has any.
    pub async fn ends(&self) -> Result<Ends> {
        self.discover().await?;
        let partitions = self.partitions().into_iter();
        let ends = partitions.filter(|it| it.is_persistent).map(|it| async {
            let cluster = it.cluster();
            let last = self.client.last_positions(it.id).await?.last;
            Ok((last.entry >= 0).then_some((it, cluster, last)))
        });
        let ends = join_all(ends).await.into_iter();
        ends.filter_map(Result::transpose).collect()
    }

    pub(super) async fn unsubscribe(&self) -> Result<()> {
        self.discover().await?;
        let partitions = self.partitions();
        let results = partitions.iter().map(|partition| {
            self.while_open(partition, Position::Earliest, async {
                self.client.unsubscribe(partition.id).await?;
                self.remove(partition).await;
                Ok(())
            })
        });
        join_all(results).await.into_iter().collect()
    }

    /// Forgets a partition that is gone, and whose acks therefore need no confirmation.
    pub(super) async fn remove(&self, partition: &Partition) {
        let (id, driver) = (partition.id, self.client.driver());
        if let Some(planner) = &self.planner {
            lock(planner).remove(id);
        }
        lock(&self.partitions).remove(&id);
        let _ = (driver.ask(move |state, reply| state.close_consumer(id, reply))).await;
    }
}

fn sticky(ranges: &[RangeInclusive<u16>]) -> KeySharedMeta {
    let range = |range: &RangeInclusive<u16>| IntRange {
        start: Some((*range.start()).into()),
        end: Some((*range.end()).into()),
    };
    KeySharedMeta {
        key_shared_mode: Some(KeySharedMode::Sticky as i32),
        hash_ranges: ranges.iter().map(range).collect(),
        ..KeySharedMeta::default()
    }
}

pub(super) fn seek_target(position: Position) -> SeekTarget {
    let (id, messages) = match position {
        Position::Earliest => return SeekTarget::at(EntryPosition::EARLIEST),
        Position::Latest => return SeekTarget::at(EntryPosition::LATEST),
        Position::At(id) => (id, id.batch_index.unwrap_or(0)),
        Position::After(id) => (id, id.batch_index.map_or(u32::MAX, |it| it + 1)),
        Position::Time(time) => return SeekTarget::Time(unix_millis(time)),
    };
    let own_start = id.first_chunk.filter(|_| messages == 0);
    let starts = [own_start, id.context.resume_at].into_iter().flatten();
    SeekTarget::Entry(Skip {
        first: starts.fold(id.position, Ord::min),
        last: id.position,
        messages,
    })
}
