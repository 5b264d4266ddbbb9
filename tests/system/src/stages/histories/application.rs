//! Draws an application from a seed: one topic, its producers and subscriptions, and the faults.
//!
//! It leaves out only what a library lacks, and the uses that docs/internals/histories.md lists.

use super::library::Library;
use fastrand::Rng;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// The broker's limit. It is small, so that chunked messages are cheap.
pub const MAX_MESSAGE_SIZE: usize = 5120;

/// The versions of the topic's schema. Under `BACKWARD`, the first cannot follow the second.
pub const SCHEMAS: [&str; 2] = [
    r#"{"type":"record","name":"Order","fields":[{"name":"shop","type":"int"},{"name":"text","type":"string"}]}"#,
    r#"{"type":"record","name":"Order","fields":[{"name":"text","type":"string"}]}"#,
];

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Application {
    pub seed: u64,
    pub is_on_pulsar: bool,
    /// 0 for a topic without partitions.
    pub partitions: u32,
    pub deduplicates: bool,
    pub broker_has_index_acks: bool,
    /// How long an entry takes from a producer to the broker.
    pub send_delay_ms: u64,
    pub producers: Vec<ProducerOptions>,
    pub subscriptions: Vec<SubscriptionOptions>,
    /// In the order of their `percent`.
    pub faults: Vec<Fault>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ProducerOptions {
    pub library: Library,
    /// The broker generates one if there is none.
    pub name: Option<String>,
    pub batch_size: Option<u32>,
    pub has_chunking: bool,
    pub compression: Compression,
    /// An index of [`SCHEMAS`].
    pub schema: Option<usize>,
    pub has_transactions: bool,
    pub has_one_key: bool,
    pub restarts: bool,
    /// The numbers of messages that it sends before it waits for their receipts.
    pub bursts: Vec<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Compression {
    None,
    Lz4,
    Zlib,
    Zstd,
    Snappy,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct SubscriptionOptions {
    pub name: String,
    pub kind: Kind,
    pub is_cumulative: bool,
    pub has_transactions: bool,
    /// The share of the messages whose processing fails.
    pub failure_percent: u32,
    pub dead_letters: Option<DeadLetterOptions>,
    pub consumers: Vec<ConsumerOptions>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Kind {
    Exclusive,
    Failover,
    Shared,
    KeyShared,
}

impl Kind {
    pub fn is_ordered(self) -> bool {
        matches!(self, Kind::Exclusive | Kind::Failover)
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct DeadLetterOptions {
    /// Otherwise the library moves the messages.
    pub is_by_broker: bool,
    pub max_deliveries: u32,
    pub has_default_name: bool,
    pub redrives: bool,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ConsumerOptions {
    pub library: Library,
    pub receiver_queue: u32,
    /// With one, the application leaves a failed message unanswered. Otherwise it sends a nack.
    pub ack_timeout_ms: Option<u64>,
    pub nack_delay_ms: u64,
    pub ack_group_ms: u64,
    pub has_ack_receipts: bool,
    pub has_index_acks: bool,
    /// The most messages that it receives before it answers them.
    pub group_size: usize,
    pub redelivers_after_abort: bool,
    pub restarts: u32,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Fault {
    pub kind: FaultKind,
    /// It strikes when more than this share of the messages has been given to the libraries.
    pub percent: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, clap::ValueEnum)]
#[serde(rename_all = "snake_case")]
pub enum FaultKind {
    Cut,
    Unload,
    Kill,
}

impl Application {
    pub fn draw(seed: u64, libraries: &[Library]) -> Application {
        let mut draw = Draw {
            rng: Rng::with_seed(seed),
            libraries: libraries.to_vec(),
        };
        // Java has the most options, so it is drawn twice as often.
        if libraries.contains(&Library::Java) {
            draw.libraries.push(Library::Java);
        }
        let single = draw.library();
        if draw.chance(50) {
            draw.libraries = vec![single];
        }
        let has_chunks = draw.chance(35);
        let has_transactions = draw.chance(50);
        let has_schemas = draw.chance(35);
        let subscriptions: Vec<_> = (0..draw.pick(&[1, 2, 2, 3]))
            .map(|number| draw.subscription(number, has_chunks, has_transactions))
            .collect();
        let count = draw.pick(&[1, 1, 2, 2, 3, 4, 16, 20]);
        let topic = Topic {
            has_chunks,
            has_transactions,
            has_schemas,
            has_key_shared: subscriptions
                .iter()
                .any(|options| options.kind == Kind::KeyShared),
            messages_per_producer: (if has_chunks { 60 } else { 100 }) / count,
        };
        let mut faults: Vec<_> = (0..draw.pick(&[0, 1, 2, 3, 4]))
            .map(|_| draw.fault())
            .collect();
        faults.sort_by_key(|fault| fault.percent);
        Application {
            seed,
            is_on_pulsar: false,
            partitions: draw.pick(&[0, 0, 0, 0, 1, 2, 3]),
            deduplicates: draw.chance(50),
            broker_has_index_acks: draw.chance(80),
            // The producers share the bandwidth.
            send_delay_ms: draw.pick(&[0, 5, 12]) * count as u64,
            producers: (0..count)
                .map(|number| draw.producer(number, &topic))
                .collect(),
            subscriptions,
            faults,
        }
    }

    /// Apache Pulsar has no dead-letter policies and no redrive.
    pub fn move_to_pulsar(&mut self) {
        self.is_on_pulsar = true;
        for subscription in &mut self.subscriptions {
            subscription
                .dead_letters
                .take_if(|policy| policy.is_by_broker);
            if let Some(policy) = &mut subscription.dead_letters {
                policy.redrives = false;
            }
        }
    }

    pub fn consumers(&self) -> impl Iterator<Item = &ConsumerOptions> {
        self.subscriptions
            .iter()
            .flat_map(|options| &options.consumers)
    }

    pub fn libraries(&self) -> BTreeSet<Library> {
        let of_producers = self.producers.iter().map(|options| options.library);
        of_producers
            .chain(self.consumers().map(|options| options.library))
            .collect()
    }

    pub fn has_schemas(&self) -> bool {
        self.producers
            .iter()
            .any(|options| options.schema.is_some())
    }

    pub fn message_count(&self) -> usize {
        self.producers
            .iter()
            .flat_map(|options| &options.bursts)
            .sum()
    }
}

/// What all producers of an application have in common.
struct Topic {
    has_chunks: bool,
    has_transactions: bool,
    has_schemas: bool,
    has_key_shared: bool,
    messages_per_producer: usize,
}

struct Draw {
    rng: Rng,
    libraries: Vec<Library>,
}

impl Draw {
    fn chance(&mut self, percent: u32) -> bool {
        self.rng.u32(..100) < percent
    }

    fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[self.rng.usize(..values.len())]
    }

    fn library(&mut self) -> Library {
        self.libraries[self.rng.usize(..self.libraries.len())]
    }

    fn fault(&mut self) -> Fault {
        Fault {
            kind: self.pick(&[FaultKind::Cut, FaultKind::Unload, FaultKind::Kill]),
            percent: self.pick(&[0, 15, 30, 50, 70, 85, 99]),
        }
    }

    fn producer(&mut self, number: usize, topic: &Topic) -> ProducerOptions {
        let library = self.library();
        let has_chunking = self.chance(95) && topic.has_chunks;
        let has_transactions =
            self.chance(40) && topic.has_transactions && library != Library::Python;
        let mut batch_size = self.pick(&[None, Some(4), Some(1000), Some(1000)]);
        // Go's batches keep the id of an earlier transaction.
        if has_chunking || has_transactions && library == Library::Go {
            batch_size = None;
        }
        let mut bursts = Vec::new();
        let mut remaining = topic.messages_per_producer;
        while remaining > 0 {
            let burst = self.rng.usize(1..=remaining.min(12));
            bursts.push(burst);
            remaining -= burst;
        }
        ProducerOptions {
            library,
            name: self.chance(50).then(|| format!("producer-{number}")),
            batch_size,
            has_chunking,
            compression: self.pick(&[
                Compression::None,
                Compression::None,
                Compression::Lz4,
                Compression::Zlib,
                Compression::Zstd,
                Compression::Snappy,
            ]),
            schema: topic.has_schemas.then_some(self.rng.usize(..SCHEMAS.len())),
            has_transactions,
            // A batch goes to one consumer, so it must not mix keys.
            has_one_key: topic.has_key_shared && batch_size.is_some(),
            restarts: self.chance(25),
            bursts,
        }
    }

    fn subscription(
        &mut self,
        number: usize,
        has_chunks: bool,
        has_transactions: bool,
    ) -> SubscriptionOptions {
        let kind = self.pick(&[
            Kind::Exclusive,
            Kind::Failover,
            Kind::Shared,
            Kind::Shared,
            Kind::KeyShared,
        ]);
        let count = if kind == Kind::Exclusive {
            1
        } else {
            self.pick(&[1, 1, 2, 3])
        };
        // Usually, the consumers are replicas of one program.
        let programs = if self.chance(60) { 1 } else { count };
        let libraries: Vec<_> = (0..programs).map(|_| self.library()).collect();
        let has_python = libraries.contains(&Library::Python);
        let has_transactions = self.chance(75) && has_transactions && !has_python;
        // Go has no cumulative ack in a transaction.
        let can_accumulate =
            kind.is_ordered() && !(has_transactions && libraries.contains(&Library::Go));
        let is_cumulative = self.chance(75) && can_accumulate;
        // One failure aborts a whole group, so a small share suffices with transactions.
        let shares = if has_transactions {
            [5, 10, 15, 20]
        } else {
            [0, 15, 60, 100]
        };
        let mut failure_percent = self.pick(&shares);
        // The next plain cumulative ack would cover a message that has failed.
        if is_cumulative && !has_transactions {
            failure_percent = 0;
        }
        // Python's own policy crashes on a chunked message.
        let is_by_broker = self.chance(50) || has_python && has_chunks;
        let policy = DeadLetterOptions {
            is_by_broker,
            max_deliveries: self.pick(&[2, 3]),
            has_default_name: self.chance(60),
            redrives: self.chance(70),
        };
        let has_dead_letters = self.chance(70) && !kind.is_ordered() && failure_percent > 0;
        let programs: Vec<_> = libraries
            .into_iter()
            .map(|library| self.consumer(library, has_transactions))
            .collect();
        SubscriptionOptions {
            name: format!("s{number}"),
            kind,
            is_cumulative,
            has_transactions,
            failure_percent,
            dead_letters: has_dead_letters.then_some(policy),
            consumers: programs.into_iter().cycle().take(count).collect(),
        }
    }

    fn consumer(&mut self, library: Library, has_transactions: bool) -> ConsumerOptions {
        // Go has no ack timeout. Those of Java and Python are the shortest that they accept.
        let (timeout_percent, timeout_ms) = match library {
            Library::Java => (65, 1000),
            Library::Python => (5, 10_000),
            Library::Go => (0, 0),
            Library::HulseClient => (40, 500),
        };
        // Python always groups its acks for 100 ms, and asks for no receipts.
        let is_python = library == Library::Python;
        let has_ack_receipts = self.chance(30) && !is_python;
        // The application waits for each receipt, so a group would only delay it.
        let groups_acks = self.chance(60) && !has_ack_receipts || is_python;
        let needs_index_acks =
            library == Library::HulseClient || library == Library::Go && has_transactions;
        ConsumerOptions {
            library,
            receiver_queue: self.pick(&[1, 5, 100, 1000, 1000]),
            ack_timeout_ms: self.chance(timeout_percent).then_some(timeout_ms),
            nack_delay_ms: self.pick(&[100, 300]),
            ack_group_ms: if groups_acks { 100 } else { 0 },
            has_ack_receipts,
            has_index_acks: self.chance(50) || needs_index_acks,
            group_size: self.pick(&[1, 3, 10]),
            redelivers_after_abort: self.chance(20) && library == Library::Java,
            restarts: self.pick(&[0, 0, 1, 3]),
        }
    }
}
