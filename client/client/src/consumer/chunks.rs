//! The chunked messages that a consumer is assembling, over all its partitions.
//!
//! | Problem | Response |
//! | --- | --- |
//! | Many partitions start a message at once | They wait unless the whole message fits |
//! | Interleaved messages exceed the budget | One loses its payload, and is redelivered |
//! | The broker sends no further chunk | A shared subscription asks for the chunks again |
//! | A chunk was never stored, or is gone | The others are acknowledged when they expire |

use super::acks::whole_entry;
use super::assembly::{Assembled, Assembly, MESSAGE_BYTES_MAX, Original, declared_size};
use super::{Nack, Partition, Queue};
use crate::{Error, ErrorKind, Result, SubscriptionType};
use bytes::Bytes;
use hulse_model::{ConsumerId, Position};
use hulse_pulsar_wire::proto::MessageMetadata;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;

/// A consumer with more incomplete messages fails, since it could neither deliver nor forget them.
const INCOMPLETE_MAX: usize = 10_000;

/// No further partition starts a message while this many make progress.
const PROGRESSING_MAX: usize = 1000;

/// Assemblies may use this much of a small budget.
const ASSEMBLY_BYTES_MIN: u64 = 4 * 1024 * 1024;

/// The completed and the redelivered messages that are remembered.
const REMEMBERED_MAX: usize = 1000;

/// Nothing is evicted below this total, however small the budget.
const EVICTION_BYTES_MIN: u64 = 16 * 1024 * 1024;

/// A message has stalled if the broker could have sent a chunk for this long. It cannot while other
/// partitions fill the connection.
const STALL_TIME: Duration = Duration::from_secs(1);

/// The bounds of that time for a Shared subscription on Apache Pulsar. It stalls often when windows
/// are small, but asking a broker that is only slow can make it skip chunks. The time therefore falls
/// only while the requests prove necessary.
const PULSAR_STALL_TIME: (Duration, Duration) =
    (Duration::from_millis(200), Duration::from_secs(3));

/// The wait before a stalled message is asked for again doubles up to this.
const RETRY_DELAY_MAX: Duration = Duration::from_secs(600);

pub(super) struct Chunks {
    queue: Arc<Queue>,
    /// The one that has waited longest for a chunk is first.
    incomplete: Vec<Incomplete>,
    /// The partition, uuid, publish time and last position of recent messages.
    completed: VecDeque<(ConsumerId, String, u64, Position)>,
    /// Messages that were asked for again, by their first entry.
    requested: BTreeMap<(ConsumerId, Position), Requested>,
    pulsar_stall_time: Duration,
    /// Notified when there is an incomplete message.
    started: Arc<Notify>,
}

struct Incomplete {
    partition: Arc<Partition>,
    generation: u64,
    assembly: Assembly,
    /// Since its last chunk: the time in which the broker could have sent one, and the entries that
    /// it sent instead.
    idle: Duration,
    other_entries: u64,
    /// The publish time from which a message of its partition shows it to be abandoned. A
    /// replicated message has none, because replication may lag by any time.
    expires_at: Option<u64>,
    is_overtaken: bool,
}

#[derive(Clone, Copy, Default)]
struct Requested {
    /// How long it has stalled in earlier deliveries.
    idle: Duration,
    /// It is not evicted again while it makes progress.
    was_evicted: bool,
}

/// An entry of a chunked message.
pub(super) struct Chunk<'a> {
    pub partition: &'a Arc<Partition>,
    pub generation: u64,
    pub position: Position,
    pub metadata: &'a MessageMetadata,
    pub redelivery_count: u32,
    /// Whether it precedes the position that was asked for.
    pub is_skipped: bool,
}

impl Incomplete {
    fn is_stale(&self) -> bool {
        self.generation != self.partition.generation()
    }

    fn is_progressing(&self) -> bool {
        self.idle < STALL_TIME && !self.is_stale()
    }

    fn key(&self) -> (ConsumerId, Position) {
        (self.partition.id, self.assembly.first())
    }
}

impl Chunks {
    pub fn new(queue: Arc<Queue>) -> Chunks {
        Chunks {
            queue,
            incomplete: Vec::new(),
            completed: VecDeque::new(),
            requested: BTreeMap::new(),
            pulsar_stall_time: PULSAR_STALL_TIME.1,
            started: Arc::default(),
        }
    }

    /// Notified when `maintain` must be called again.
    pub fn started(&self) -> Arc<Notify> {
        self.started.clone()
    }

    /// Whether to open this entry of a partition now. A partition that is within a message never
    /// waits.
    pub fn admits(&self, id: ConsumerId, metadata: &MessageMetadata) -> bool {
        if metadata.num_chunks_from_msg() <= 1 || metadata.chunk_id() > 0 {
            return true;
        }
        let progressing = || self.incomplete.iter().filter(|it| it.is_progressing());
        let (count, budget) = (progressing().count(), &self.queue.budget);
        // Chunks are copied on another thread than they arrived on, and the allocator keeps the
        // queue's memory. Assemblies therefore add to a full queue, and get a quarter of the budget.
        let assembling = progressing().map(|it| it.assembly.bytes()).sum();
        let room = (budget.limit() / 4)
            .max(ASSEMBLY_BYTES_MIN)
            .saturating_sub(assembling);
        count == 0
            || count < PROGRESSING_MAX && declared_size(metadata) <= room.min(budget.free())
            || progressing().any(|it| it.partition.id == id)
    }

    /// Notes an entry that a partition delivers. Returns the first entry of the incomplete messages
    /// that it overtakes, and of those among them that may still be completed.
    pub fn overtake(&mut self, id: ConsumerId, publish_time: u64) -> [Option<Position>; 2] {
        let mut firsts = [None; 2];
        for it in &mut self.incomplete {
            if it.partition.id == id && !it.is_stale() {
                it.other_entries += 1;
                it.is_overtaken |= it.expires_at.is_some_and(|at| at <= publish_time);
                let is_alive = it.assembly.has_first_chunk() && !it.is_overtaken;
                for first in &mut firsts[..1 + usize::from(is_alive)] {
                    *first = first.iter().copied().chain([it.assembly.first()]).min();
                }
            }
        }
        firsts
    }

    /// Returns the message that a chunk completes.
    pub fn add(
        &mut self,
        chunk: &Chunk<'_>,
        payload: Result<Bytes>,
        original: Option<Original>,
    ) -> Option<Assembled> {
        let Chunk {
            partition,
            position,
            metadata,
            ..
        } = *chunk;
        let index = metadata.chunk_id();
        if !(0..metadata.num_chunks_from_msg()).contains(&index) {
            let error = Error::new(ErrorKind::Corrupt, format!("invalid chunk index {index}"));
            return Some(Assembled {
                payload: Some(Err(error)),
                originals: original.into_iter().collect(),
                positions: vec![position],
                redelivery_count: chunk.redelivery_count,
            });
        }
        // This fails only if the entry has just become stale.
        let ack = |at| drop(partition.ack(chunk.generation, [whole_entry(at)].into_iter()));
        let mut message = match self.take(chunk) {
            Some(message) => message,
            None if index > 0 && self.is_resent(chunk) => {
                ack(position);
                return None;
            }
            None => self.start(chunk),
        };
        let assembly = &mut message.assembly;
        // An ordered subscription has passed the first chunk.
        if index > 0 && assembly.first() == Position::LATEST && !partition.options.is_shared() {
            assembly.evict();
        }
        if let Some(original) = original {
            assembly.keep_original(index, original);
        }
        (assembly.add((index, position), chunk.redelivery_count, payload)).map(ack);
        (message.idle, message.other_entries) = (Duration::ZERO, 0);
        let is_last = index + 1 == metadata.num_chunks_from_msg();
        let lacks_start = !message.assembly.has_first_chunk() && !partition.options.is_shared();
        if is_last && lacks_start && !chunk.is_skipped {
            let (uuid, topic) = (metadata.uuid(), &partition.name);
            tracing::warn!("the start of the chunked message {uuid:?} of {topic} was passed");
        }
        let assembled = match message.assembly.is_complete() {
            _ if chunk.is_skipped && is_last => {
                message.assembly.positions().into_iter().for_each(ack);
                self.queue.resume_deferred();
                None
            }
            true => Some(self.complete(message)),
            false => {
                self.incomplete.push(message);
                self.evict();
                None
            }
        };
        self.update_flag(partition);
        assembled
    }

    fn take(&mut self, chunk: &Chunk<'_>) -> Option<Incomplete> {
        self.incomplete.retain(|it| !it.is_stale());
        let find = |is_found: fn(&Assembly, &MessageMetadata) -> bool| {
            self.incomplete.iter().rposition(|it| {
                it.partition.id == chunk.partition.id && is_found(&it.assembly, chunk.metadata)
            })
        };
        let at = find(Assembly::matches).or_else(|| find(Assembly::is_continued_by))?;
        Some(self.incomplete.remove(at))
    }

    /// Whether the producer sent a chunk again after its message was complete.
    fn is_resent(&self, chunk: &Chunk<'_>) -> bool {
        self.completed.iter().any(|(id, uuid, publish_time, last)| {
            (*id, *publish_time) == (chunk.partition.id, chunk.metadata.publish_time())
                && uuid == chunk.metadata.uuid()
                && *last < chunk.position
        })
    }

    fn start(&mut self, chunk: &Chunk<'_>) -> Incomplete {
        let (partition, metadata) = (chunk.partition, chunk.metadata);
        if self.incomplete.len() >= INCOMPLETE_MAX {
            let text = format!("over {INCOMPLETE_MAX} chunked messages are incomplete");
            self.queue.end(Error::new(ErrorKind::Corrupt, text));
        }
        self.started.notify_one();
        if metadata.chunk_id() > 0 {
            // It was on its way when the earlier chunks were asked for again.
            self.pulsar_stall_time = (self.pulsar_stall_time * 4).min(PULSAR_STALL_TIME.1);
        } else if self.requested.contains_key(&(partition.id, chunk.position)) {
            self.pulsar_stall_time = (self.pulsar_stall_time / 2).max(PULSAR_STALL_TIME.0);
        }
        let expiry = partition.options.chunk_expiry;
        let expiry = expiry.filter(|_| metadata.replicated_from.is_none());
        let millis = expiry.and_then(|it| u64::try_from(it.as_millis()).ok());
        Incomplete {
            partition: partition.clone(),
            generation: chunk.generation,
            assembly: Assembly::new(metadata, &self.queue.budget),
            idle: Duration::ZERO,
            other_entries: 0,
            expires_at: millis.and_then(|it| it.checked_add(metadata.publish_time())),
            is_overtaken: false,
        }
    }

    fn complete(&mut self, message: Incomplete) -> Assembled {
        let (key, id, assembly) = (message.key(), message.partition.id, message.assembly);
        let (uuid, publish_time) = (assembly.uuid().to_owned(), assembly.publish_time());
        let assembled = assembly.finish();
        if self.completed.len() == REMEMBERED_MAX {
            self.completed.pop_front();
        }
        let last = assembled.positions.iter().max();
        (self.completed).extend(last.map(|last| (id, uuid, publish_time, *last)));
        match assembled.payload {
            Some(_) => drop(self.requested.remove(&key)),
            None => self.request(key).was_evicted = true,
        }
        self.queue.resume_deferred();
        assembled
    }

    fn request(&mut self, key: (ConsumerId, Position)) -> &mut Requested {
        if self.requested.len() >= REMEMBERED_MAX && !self.requested.contains_key(&key) {
            self.requested.pop_first();
        }
        self.requested.entry(key).or_default()
    }

    /// Drops payloads until the rest fit. The last one stays while it makes progress, and so does
    /// one that was evicted before: on a shared subscription only the first of those, while the
    /// others wait for their next redelivery. A reader goes back for one message at a time, and keeps
    /// that one in any case.
    fn evict(&mut self) {
        let sizes = self.incomplete.iter().map(|it| it.assembly.bytes());
        let mut total: u64 = sizes.sum();
        if total <= EVICTION_BYTES_MIN {
            return;
        }
        let was_evicted = |it: &Incomplete| {
            self.requested
                .get(&it.key())
                .is_some_and(|it| it.was_evicted)
        };
        let kept = self.incomplete.iter().filter(|it| it.assembly.bytes() > 0);
        let first_returned = kept.filter(|it| was_evicted(it)).map(Incomplete::key).min();
        for message in &mut self.incomplete {
            let (partition, bytes) = (&message.partition, message.assembly.bytes());
            let limit = match partition.is_redelivered() {
                true => self.queue.budget.limit().max(EVICTION_BYTES_MIN),
                false => self.queue.budget.limit().max(MESSAGE_BYTES_MAX),
            };
            let has_returned = match partition.options.is_shared() {
                true => first_returned == Some(message.key()),
                false => was_evicted(message),
            };
            let is_spared = match message.is_progressing() {
                true => has_returned || bytes == total,
                false => has_returned && (bytes == total || partition.options.is_reader),
            };
            if total > limit && bytes > 0 && !is_spared {
                total -= bytes;
                message.assembly.evict();
            }
        }
    }

    fn update_flag(&self, partition: &Partition) {
        let mut incomplete = self.incomplete.iter();
        let is_assembling =
            incomplete.any(|it| it.partition.id == partition.id && it.is_progressing());
        partition.is_assembling.store(is_assembling, Relaxed);
    }

    /// The partitions that have an incomplete message.
    pub fn partitions(&self) -> BTreeSet<ConsumerId> {
        self.incomplete.iter().map(|it| it.partition.id).collect()
    }

    /// Handles the messages that have stalled, `elapsed` after the last call. The next chunks of the `congested`
    /// partitions may be waiting for the link. Returns whether any message is still incomplete.
    pub fn maintain(&mut self, elapsed: Duration, congested: &BTreeSet<ConsumerId>) -> bool {
        let mut stalled = Vec::new();
        for mut message in std::mem::take(&mut self.incomplete) {
            let (partition, was_progressing) =
                (message.partition.clone(), message.is_progressing());
            let is_drained = partition.queued_bytes() == 0
                && !partition.is_waiting.load(Relaxed)
                && !partition.is_paused()
                && !congested.contains(&partition.id);
            let prefetch = u64::from(partition.options.prefetch_messages);
            if is_drained || message.other_entries > 2 * prefetch {
                message.idle += elapsed;
            }
            let is_kept = !message.is_stale() && !self.give_up(&message);
            if was_progressing && !(is_kept && message.is_progressing()) {
                message.assembly.release_reservation();
                stalled.push(partition);
            }
            self.incomplete.extend(is_kept.then_some(message));
        }
        self.evict();
        for partition in stalled {
            self.update_flag(&partition);
            partition.replenish();
        }
        self.queue.resume_deferred();
        !self.incomplete.is_empty()
    }

    /// Acknowledges a message that has expired, or asks again for one that has stalled. Apache
    /// Pulsar can lose track of a Shared message's consumer and then holds back its other chunks, and
    /// a Key_Shared key does not move to another consumer while this one has a chunk.
    fn give_up(&mut self, message: &Incomplete) -> bool {
        let (partition, generation) = (&message.partition, message.generation);
        let earlier = self.requested.get(&message.key()).map(|it| it.idle);
        let (earlier, is_shared) = (earlier.unwrap_or_default(), partition.options.is_shared());
        let first_delay = match partition.options.subscription_type {
            SubscriptionType::Shared if !partition.is_on_hulse.load(Relaxed) => {
                self.pulsar_stall_time
            }
            _ => STALL_TIME,
        };
        if message.idle < earlier.clamp(first_delay, RETRY_DELAY_MAX) {
            return false;
        }
        let expiry = partition.options.chunk_expiry;
        if message.is_overtaken && expiry.is_some_and(|it| it <= earlier + message.idle) {
            let (uuid, topic) = (message.assembly.uuid(), &partition.name);
            tracing::warn!("acknowledged the incomplete chunked message {uuid:?} of {topic}");
            let positions = message.assembly.positions().into_iter();
            // If they are revoked, they expire again after their redelivery.
            let _ = partition.ack(generation, positions.map(whole_entry));
            return true;
        }
        if is_shared {
            let (uuid, topic) = (message.assembly.uuid(), &partition.name);
            tracing::debug!("asking again for the chunks of message {uuid:?} of {topic}");
            self.request(message.key()).idle += message.idle;
            partition.nack(Nack {
                generation,
                positions: message.assembly.positions(),
                delay: Duration::ZERO,
                batch: Weak::new(),
            });
        }
        is_shared
    }
}

#[cfg(test)]
mod tests;
