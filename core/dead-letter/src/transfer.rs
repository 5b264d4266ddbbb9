//! The state of one dead-letter transfer.

use hulse_events::DeadLetterRequest;
use hulse_model::TopicName;

/// An entry being published to a dead-letter topic.
#[derive(Debug)]
pub(crate) struct Transfer {
    pub source: TopicName,
    pub request: DeadLetterRequest,
    /// The dead-letter topic, or one of its partitions.
    pub target: TopicName,
    /// The producer name, unique within this process. A message dead-lettered again after a seek
    /// must be stored again, even if the target deduplicates.
    pub name: String,
    /// Greater than 0 if an earlier process used the same producer name, which can happen when the
    /// clock is set back.
    pub first_sequence_id: u64,
    pub stage: Stage,
    /// Upper bound of the memory used.
    pub bytes: usize,
}

/// What a transfer is waiting for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Earlier chunks for the same dead-letter topic.
    Queued,
    /// The target's existence and partition count.
    Lookup,
    /// The target to accept the producer.
    AddingProducer,
    /// The message's schema in the source topic.
    ReadingSchema,
    /// The schema's version in the target topic.
    RegisteringSchema,
    /// The remaining receipts.
    Publishing { left: usize },
}

impl Stage {
    /// Whether a producer was added to the target, or is being added.
    pub fn has_producer(self) -> bool {
        !matches!(self, Stage::Queued | Stage::Lookup)
    }

    /// Whether the target may already have stored the message.
    pub fn is_sent(self) -> bool {
        matches!(self, Stage::Publishing { .. })
    }
}
