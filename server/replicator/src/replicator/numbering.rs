//! Apache Pulsar's deduplication drops every entry of a link whose position does not rise. A restored broker
//! uses positions again, and so does a rewound cursor. So each run of rising positions is sent under a producer
//! name of its own.

use hulse_events::source_stamp::SourceEpoch;
use hulse_model::TopicName;
use hulse_model::hash::murmur3_32;

/// A run of rising positions. The default is for a Hulse receiver, which goes by stamps, and for the
/// entries of releases that did not record their opening.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Numbering {
    opening: u64,
    rewinds: u64,
}

impl Numbering {
    /// A topic that is created again has new openings too.
    pub fn of(epoch: SourceEpoch) -> Numbering {
        Numbering {
            opening: epoch.opening,
            rewinds: epoch.rewinds,
        }
    }

    /// The last part of a replicator's name. Pulsar reads the name only up to the source cluster.
    pub fn suffix(self, topic: &TopicName) -> String {
        if self == Numbering::default() {
            return String::new();
        }
        format!("@{:08x}", self.hash(topic))
    }

    /// The last part of the name of the edge link's producer.
    pub fn hash(self, topic: &TopicName) -> u32 {
        if self == Numbering::default() {
            return murmur3_32(topic.as_str().as_bytes());
        }
        murmur3_32(format!("{topic}/{}/{}", self.opening, self.rewinds).as_bytes())
    }
}
