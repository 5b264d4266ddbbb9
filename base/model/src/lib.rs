//! Common value types: names, positions, ack sets, time, store requests and metadata paths.
//! Independent of protocols, files and clocks.
//!
//! Start with [`name`], then [`position`], [`ack_set`] and [`time`].

pub mod ack_set;
pub mod backoff;
pub mod bundle;
pub mod deleted_topics;
pub mod hash;
pub mod ids;
pub mod ledger;
pub mod message_id;
pub mod metadata;
pub mod name;
pub mod number;
pub mod paths;
pub mod position;
pub mod time;
#[cfg(feature = "topic-pattern")]
pub mod topic_pattern;
pub mod varint;

pub use ack_set::AckSet;
pub use backoff::Backoff;
pub use bundle::{Bundle, BundleRange, Bundles};
pub use ids::{ConsumerId, OpId, ProducerId, RequestId, SessionId, ShardId};
pub use message_id::MessageId;
pub use name::{Domain, NameError, NamespaceName, TopicName};
pub use position::Position;
pub use time::{Instant, Now, WallTime};
