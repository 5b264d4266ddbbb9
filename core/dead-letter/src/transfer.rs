//! One errand: an entry, and how far it is.

use hulse_events::DeadLetterRequest;
use hulse_model::TopicName;

/// An entry on its way.
#[derive(Debug)]
pub(crate) struct Transfer {
    /// The topic that gives it up.
    pub source: TopicName,
    pub request: DeadLetterRequest,
    /// Where it goes: the dead-letter topic, or one of its partitions.
    pub target: TopicName,
    /// Name of the producer. No errand since the start has had the same: a message that is given up again, because somebody
    /// went back, has to arrive again, also at a topic that deduplicates.
    pub name: String,
    /// By which it counts its messages. More than 0 if an earlier process had an errand of the same name, as it may when the
    /// clock was put back.
    pub first_sequence_id: u64,
    pub stage: Stage,
    /// Memory that it takes, bytes, at most.
    pub bytes: usize,
}

/// What is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stage {
    /// Whether the target is there, and has partitions.
    Lookup,
    /// To be let in as a producer.
    AddingProducer,
    /// The schema of the message, as its topic has it.
    ReadingSchema,
    /// The version that the target gives it.
    RegisteringSchema,
    /// So many receipts.
    Publishing { left: usize },
}

impl Stage {
    /// Whether the target has let it in, or is about to.
    pub fn has_producer(self) -> bool {
        self != Stage::Lookup
    }

    /// Whether the message may be stored there already.
    pub fn is_sent(self) -> bool {
        matches!(self, Stage::Publishing { .. })
    }
}
