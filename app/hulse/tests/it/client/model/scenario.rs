//! A combination of features, and the messages that it sends.

use crate::client::memory::MIB;
use crate::client::support::{SOON, number};
use fastrand::Rng;
use hulse_client::SubscriptionType::{self, *};
use hulse_client::{
    AccessMode, Compression, ConsumerBuilder, DeadLetter, Memory, MemoryUsage, Message, Staging,
};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// The memory that staging is told of.
pub const STAGING_LIMIT: u64 = 4 << 20;

pub const COOLDOWN: Duration = Duration::from_millis(400);

pub const RETRIES: u32 = 2;

const KEYS: u32 = 13;

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Sizes {
    Small,
    /// From 100 bytes to 128 KiB.
    Growing,
    /// Up to 20 kB, and a few of 400 kB.
    Mixed,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Acks {
    Individual,
    ById,
    Cumulative,
}

/// How the application fails some messages.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Failures {
    None,
    Nacks,
    AckTimeouts,
}

#[derive(Debug)]
pub struct Scenario {
    seed: u64,
    pub kind: SubscriptionType,
    pub pods: u32,
    pub partitions: u32,
    pub producers: u32,
    pub count: u32,
    /// Whether all is published before the pods start.
    pub has_backlog: bool,
    pub sizes: Sizes,
    pub batch: u32,
    pub compression: Compression,
    pub has_chunks: bool,
    prefetch_messages: u32,
    /// `None` is staging.
    prefetch_bytes: Option<usize>,
    pub has_pressure: bool,
    pub acks: Acks,
    pub receives_batches: bool,
    pub failures: Failures,
    pub has_dead_letters: bool,
    pub has_seek: bool,
    /// Whether the last pod closes its consumer half-way and starts another.
    pub has_restart: bool,
    pub has_cuts: bool,
    pub batches_by_key: bool,
    /// Whether receives are dropped at their first or second poll.
    pub drops_receives: bool,
    /// Whether producers and pods move between two clusters.
    pub has_switches: bool,
    pub access_mode: AccessMode,
}

impl Scenario {
    pub fn new(seed: u64) -> Scenario {
        let random = &mut Rng::with_seed(seed);
        let kind = [Shared, Failover, KeyShared, Exclusive][seed as usize % 4];
        let is_shared = matches!(kind, Shared | KeyShared);
        let sizes = pick(random, [Sizes::Small, Sizes::Growing, Sizes::Mixed]);
        let prefetch_bytes = pick(
            random,
            [None, None, Some(MIB / 4), Some(2 * MIB), Some(2 * MIB)],
        );
        let failures = [
            Failures::None,
            Failures::None,
            Failures::Nacks,
            Failures::AckTimeouts,
        ];
        let failures = pick(random, failures);
        // A cumulative ack would cover the messages that have failed.
        let may_be_cumulative = !is_shared && failures == Failures::None;
        let last_acks = if may_be_cumulative {
            Acks::Cumulative
        } else {
            Acks::Individual
        };
        Scenario {
            seed,
            kind,
            pods: if kind == Exclusive {
                1
            } else {
                random.u32(1..=3)
            },
            partitions: pick(random, [1, 3, 8]),
            producers: random.u32(1..=2),
            count: if sizes == Sizes::Mixed { 1200 } else { 3000 },
            has_backlog: random.bool(),
            sizes,
            batch: pick(random, [1, 5, 100]),
            compression: pick(
                random,
                [
                    Compression::None,
                    Compression::None,
                    Compression::Lz4,
                    Compression::Zstd,
                ],
            ),
            has_chunks: sizes != Sizes::Small && random.bool(),
            prefetch_messages: pick(random, [8, 1000, 1000]),
            prefetch_bytes,
            has_pressure: prefetch_bytes.is_none() && random.bool(),
            acks: pick(random, [Acks::Individual, Acks::ById, last_acks, last_acks]),
            receives_batches: random.u8(..4) == 0,
            failures,
            has_dead_letters: is_shared && failures != Failures::None && random.u8(..3) > 0,
            has_seek: random.u8(..6) == 0,
            has_restart: random.u8(..5) == 0,
            has_cuts: random.u8(..4) == 0,
            batches_by_key: random.bool(),
            drops_receives: random.bool(),
            has_switches: false,
            access_mode: AccessMode::Shared,
        }
    }

    /// The same in two clusters, with exclusive access and more often with chunks.
    pub fn with_switches(seed: u64) -> Scenario {
        let (plain, random) = (Scenario::new(seed), &mut Rng::with_seed(!seed));
        let modes = [
            AccessMode::Shared,
            AccessMode::Exclusive,
            AccessMode::WaitForExclusive,
            AccessMode::ExclusiveWithFencing,
        ];
        Scenario {
            has_switches: true,
            access_mode: match plain.producers {
                1 => pick(random, modes),
                _ => AccessMode::Shared,
            },
            has_chunks: plain.has_chunks || plain.sizes != Sizes::Small && random.bool(),
            ..plain
        }
    }

    /// The source of a producer's own decisions.
    pub fn random_of(&self, producer: u32) -> Rng {
        Rng::with_seed(!self.seed << 8 | u64::from(producer))
    }

    pub fn numbers_of(&self, producer: u32) -> impl Iterator<Item = u32> + use<> {
        (producer..self.count).step_by(self.producers as usize)
    }

    pub fn is_shared(&self) -> bool {
        matches!(self.kind, Shared | KeyShared)
    }

    pub fn faults(&self) -> &'static str {
        match self.has_cuts {
            true => {
                "cut MESSAGE bytes=30 probability=0.004 times=3\n\
                 cut ACK probability=0.05 times=2\n\
                 cut SEND_RECEIPT probability=0.003 times=2\n\
                 refuse SUBSCRIBE probability=0.2 times=3\n\
                 refuse LOOKUP probability=0.1 times=3"
            }
            false => {
                "delay MESSAGE time=30ms probability=0.005\n\
                 delay FLOW time=20ms probability=0.01\n\
                 refuse LOOKUP probability=0.1 times=3"
            }
        }
    }

    /// Whether the producers' connections are cut too. The resent end of a chunked message stays in
    /// the backlog until it expires, unless it reaches the consumer that has had the message.
    pub fn has_resends(&self) -> bool {
        let has_one_consumer = !self.is_shared() && self.pods == 1 && !self.has_restart;
        self.has_cuts && (!self.has_chunks || has_one_consumer)
    }

    /// Apache Pulsar keeps the rest of a chunked message for a Shared consumer that it has lost,
    /// until the topic is unloaded.
    pub fn strands_chunks_on_pulsar(&self) -> bool {
        let closes = self.has_pressure || self.has_restart;
        let is_lost = self.has_cuts || self.has_seek || closes && self.producers > 1;
        self.kind == Shared && self.has_chunks && is_lost
    }

    /// Apache Pulsar sometimes reorders a key that moves between consumers, with any client. Two clusters
    /// that do not replicate have no common order; `History::check_stored` checks that of each.
    pub fn keeps_key_order(&self, is_hulse: bool) -> bool {
        let keeps_keys = self.kind == KeyShared && (is_hulse || self.pods == 1);
        !self.has_switches && (!self.is_shared() || keeps_keys)
    }

    /// Why a message may be received again although it has not failed.
    pub fn cause_of_duplicates(&self, is_hulse: bool) -> Option<&'static str> {
        let fails = self.failures != Failures::None;
        let closes = self.has_pressure || self.has_restart;
        let causes = [
            (self.has_switches, "a move to another cluster"),
            (self.has_cuts, "a lost connection"),
            (self.has_seek, "a seek"),
            (
                !is_hulse && self.is_shared() && (fails || self.kind == KeyShared && self.pods > 1),
                "an entry dispatched twice",
            ),
            (
                self.kind == Shared && self.has_chunks,
                "a request for chunks",
            ),
            (
                self.kind == Failover && self.pods > 1,
                "a Failover hand-over",
            ),
            (!self.is_shared() && fails, "a rewind after a failure"),
            (
                // A batch returns whole, and only the consumer that has acknowledged a part knows.
                !is_hulse && self.batch > 1 && (closes || fails),
                "no batch index acks",
            ),
        ];
        causes
            .iter()
            .find(|(applies, _)| *applies)
            .map(|(_, it)| *it)
    }

    /// The bound for the whole process. The fixed part is for producers, sockets and the allocator.
    pub fn memory_limit(&self) -> usize {
        let budget = self.prefetch_bytes.unwrap_or(STAGING_LIMIT as usize);
        20 * MIB + self.pods as usize * (4 * MIB + budget * 5 / 4)
    }

    pub fn configure(
        &self,
        consumer: ConsumerBuilder,
        pod: u32,
        used: &Arc<AtomicU64>,
    ) -> ConsumerBuilder {
        let mut consumer = consumer.subscription_type(self.kind).name(pod.to_string());
        consumer = consumer
            .prefetch_messages(self.prefetch_messages)
            .nack_backoff(SOON, SOON);
        if self.failures == Failures::AckTimeouts {
            consumer = consumer.ack_timeout(10 * SOON);
        }
        if self.has_dead_letters {
            consumer = consumer.dead_letter(DeadLetter::after(RETRIES));
        }
        let used = used.clone();
        let staging = Staging::new(Memory::custom(move || MemoryUsage {
            used: used.load(Relaxed),
            limit: STAGING_LIMIT,
        }));
        let staging = staging.pod_index(pod).batch(2).interval(4 * SOON);
        match self.prefetch_bytes {
            Some(bytes) => consumer.prefetch_bytes(bytes),
            None => consumer.staging(staging.cooldown(COOLDOWN).max_parked(COOLDOWN)),
        }
    }

    /// Each key has one producer.
    pub fn key(&self, number: u32) -> u32 {
        number % (KEYS * self.producers)
    }

    /// How often the application fails a message; `u32::MAX` for a poison message.
    pub fn failures_of(&self, number: u32) -> u32 {
        // A timeout takes long, and holds up an ordered subscription.
        let (poison, transient) = match self.failures {
            Failures::None => return 0,
            Failures::Nacks => (self.count / 20, self.count / 30),
            Failures::AckTimeouts => (self.count / 5, self.count / 5),
        };
        match () {
            () if self.has_dead_letters && number % poison == 11 => u32::MAX,
            () => u32::from(number % transient == 7),
        }
    }

    /// The number and a space, and then bytes of which the first quarter do not compress.
    pub fn payload(&self, number: u32) -> Vec<u8> {
        let random = &mut Rng::with_seed(self.seed << 32 | u64::from(number));
        let size = match self.sizes {
            Sizes::Growing if number >= self.count - 300 => 128 * 1024,
            Sizes::Small | Sizes::Growing => 100,
            Sizes::Mixed if random.u8(..40) == 0 => 400_000,
            Sizes::Mixed => random.usize(100..20_000),
        };
        let mut payload = crate::client::support::padded(number, size);
        let pattern = random.u64(..).to_le_bytes();
        let mut noise = vec![0; size / 4];
        random.fill(&mut noise);
        payload[12..][..noise.len()].copy_from_slice(&noise);
        payload[size - pattern.len()..].copy_from_slice(&pattern);
        payload
    }

    /// Checks a message's content, and returns its number.
    pub fn verify(&self, message: &Message) -> u32 {
        let number = number(message);
        assert!(
            message.payload()[..] == self.payload(number),
            "{number} is damaged"
        );
        assert_eq!(message.key(), Some(&*self.key(number).to_string()));
        number
    }
}

fn pick<T: Copy, const N: usize>(random: &mut Rng, choices: [T; N]) -> T {
    choices[random.usize(..N)]
}
