//! Looks for mistakes in what producers send. It changes nothing that is stored.

use super::Publisher;
use super::producers::Producer;
use crate::config::metadata_of;
use crate::context::{ClientKey, Context};
use hulse_events::Publish;
use hulse_events::library::LibraryName;
use hulse_pulsar_wire::checksum::crc32c;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::proto::CompressionType;
use hulse_warnings::{Client, Code, Warning};
use std::collections::VecDeque;
use std::ops::Range;

/// A producer's first send is sampled, and then one in so many.
const SAMPLE_INTERVAL: u64 = 1024;

/// Batching by key, or goroutines that share a producer, can make a library begin with an id below this.
const REORDERED_FIRST_ID_MAX: u64 = 1024;

/// The most gaps between a producer's sequence ids that are remembered.
const GAPS_MAX: usize = 8;

/// The end of a payload that is compared, besides its length.
const FINGERPRINT_BYTES: usize = 64;

/// What a producer has shown of itself on this connection.
#[derive(Debug)]
pub(super) struct ProducerWatch {
    library: LibraryName,
    sends: u64,
    has_sent_batch: bool,
    has_sent_plain: bool,
    has_sent_in_transaction: bool,
    /// Allocated under deduplication.
    ids: Option<Box<AcceptedIds>>,
}

impl ProducerWatch {
    pub fn new(client_version: &str) -> ProducerWatch {
        ProducerWatch {
            library: LibraryName::of(client_version),
            sends: 0,
            has_sent_batch: false,
            has_sent_plain: false,
            has_sent_in_transaction: false,
            ids: None,
        }
    }

    fn can_mix_batch(&self) -> bool {
        self.library == LibraryName::Java
            && self.has_sent_batch
            && self.has_sent_plain
            && self.has_sent_in_transaction
    }
}

/// The place of a send among its producer's.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SendTurn {
    pub is_first: bool,
    /// The checks that cost too much for every send look at this one.
    pub is_sampled: bool,
}

/// The latest sequence ids that deduplication has accepted.
#[derive(Debug, Default)]
struct AcceptedIds {
    /// The id after the highest.
    end: Option<u64>,
    /// Ids that no accepted entry can have had.
    gaps: VecDeque<Range<u64>>,
    /// The id and the fingerprint of the last entry, if that is a single message.
    last: Option<(u64, Fingerprint)>,
}

type Fingerprint = (usize, u32);

impl AcceptedIds {
    fn add(&mut self, publish: &Publish, fingerprint: Option<Fingerprint>) {
        // Expectation: a batch's id is that of its first or its last message, depending on the library.
        let (id, messages) = (publish.sequence_id, u64::from(publish.messages));
        let start = id.saturating_sub(messages - 1);
        let after_highest = publish.highest_sequence_id.unwrap_or(id).saturating_add(1);
        let end = id.saturating_add(messages).max(after_highest);
        match self.end {
            Some(previous) if previous < start => {
                if self.gaps.len() == GAPS_MAX {
                    self.gaps.pop_front();
                }
                self.gaps.push_back(previous..start);
            }
            _ => self.gaps.retain(|gap| gap.end <= start || end <= gap.start),
        }
        self.end = self.end.max(Some(end));
        self.last = fingerprint.map(|fingerprint| (id, fingerprint));
    }

    /// Whether a dropped send cannot be a copy of a stored one.
    fn rules_out(&self, id: u64, fingerprint: Option<Fingerprint>) -> bool {
        let has_other_payload = match (self.last, fingerprint) {
            (Some((last_id, last)), Some(own)) => last_id == id && last != own,
            _ => false,
        };
        has_other_payload || self.gaps.iter().any(|gap| gap.contains(&id))
    }
}

/// `None` unless the same message always has the same payload.
fn fingerprint(producer: &Producer, publish: &Publish) -> Option<Fingerprint> {
    if producer.encrypted || publish.is_chunk || publish.messages > 1 {
        return None;
    }
    let payload = EntryHeaders::parse(&publish.entry).ok()?.payload;
    let (_, end) = payload.split_at(payload.len().saturating_sub(FINGERPRINT_BYTES));
    Some((payload.len(), crc32c(end)))
}

impl Producer {
    fn warning(&self, code: Code) -> Warning {
        Warning::new(code).client(&self.name, &self.client_version, &self.address)
    }

    /// Whether it is an application's, as opposed to a broker's.
    fn is_application(&self) -> bool {
        self.relay.is_none() && !self.carries_dead_letters
    }

    /// Whether its first send cannot have been numbered by its library, which counts from 0.
    fn has_own_ids(&self, first: &Publish) -> bool {
        let Some(metadata) = metadata_of(&first.entry) else {
            return false;
        };
        let has_key = metadata.partition_key.or(metadata.ordering_key).is_some();
        let may_be_reordered = match self.watch.library {
            LibraryName::Go => true,
            // It sends a batch of one as a plain message.
            LibraryName::Java => has_key,
            LibraryName::Cpp | LibraryName::Hulse => {
                has_key && metadata.num_messages_in_batch.is_some()
            }
            // They may count their reconnects otherwise.
            _ => return false,
        };
        let lowest_own = if may_be_reordered {
            REORDERED_FIRST_ID_MAX
        } else {
            u64::from(first.messages)
        };
        self.epoch == 0 && first.sequence_id >= lowest_own
    }

    fn inspect_transaction_use(&mut self, publish: &Publish, ctx: &mut Context<'_>) {
        let watch = &mut self.watch;
        let could_mix_batch = watch.can_mix_batch();
        watch.has_sent_batch |= publish.messages > 1;
        watch.has_sent_plain |= publish.transaction.is_none();
        watch.has_sent_in_transaction |= publish.transaction.is_some();
        if !could_mix_batch && watch.can_mix_batch() {
            ctx.raise(self.warning(Code::MixedTransactionProducer));
        }
        if publish.transaction.is_some()
            && self.watch.library == LibraryName::Go
            && metadata_of(&publish.entry).is_some_and(|it| it.num_messages_in_batch.is_some())
        {
            ctx.raise(self.warning(Code::GoTransactionBatch));
        }
    }

    fn inspect_sample(&self, publish: &Publish, ctx: &mut Context<'_>) {
        if self.watch.library == LibraryName::PulsarRs
            && let Some(metadata) = metadata_of(&publish.entry)
            && metadata.known_compression() == Some(CompressionType::Snappy)
        {
            ctx.raise(self.warning(Code::IncompatibleCompression));
        }
    }

    /// Call for each SEND that the topic takes.
    pub(super) fn inspect_send(
        &mut self,
        publish: &Publish,
        is_deduplicated: bool,
        ctx: &mut Context<'_>,
    ) -> SendTurn {
        let turn = SendTurn {
            is_first: self.watch.sends == 0,
            is_sampled: self.watch.sends.is_multiple_of(SAMPLE_INTERVAL),
        };
        self.watch.sends += 1;
        if !self.is_application() {
            return turn;
        }
        self.inspect_transaction_use(publish, ctx);
        if turn.is_sampled {
            self.inspect_sample(publish, ctx);
        }
        if turn.is_first && is_deduplicated && !self.user_provided_name && self.has_own_ids(publish)
        {
            ctx.raise(self.warning(Code::UnnamedProducer));
        }
        turn
    }
}

impl Publisher {
    /// Call when deduplication has accepted a send, or has found it to be a duplicate.
    pub(super) fn inspect_sequence_id(
        &mut self,
        client_key: ClientKey,
        publish: &Publish,
        is_duplicate: bool,
        ctx: &mut Context<'_>,
    ) {
        let Some(producer) = self.producers.get_mut(client_key) else {
            return;
        };
        // After a reconnect, a late id can come first, and the stored ones above it would seem to be a gap.
        if !producer.is_application() || producer.reorders_ids && producer.epoch > 0 {
            return;
        }
        let (id, fingerprint) = (publish.sequence_id, fingerprint(producer, publish));
        let ids = producer.watch.ids.get_or_insert_default();
        if !is_duplicate {
            ids.add(publish, fingerprint);
        } else if ids.rules_out(id, fingerprint) {
            let warning = producer.warning(Code::FalseDuplicate);
            ctx.raise(warning.detail(format!("sequence id {id}")));
        }
    }

    /// Adds the version and the address to a producer's name, if it is still connected.
    pub(crate) fn describe(&self, client: &mut Client) {
        let client_key = self.producers.key_by_name(&client.name);
        if let Some(producer) = client_key.and_then(|key| self.producers.get(key)) {
            client.version.clone_from(&producer.client_version);
            client.address.clone_from(&producer.address);
        }
    }
}
