//! Common value types: names, positions, ack sets and time. Independent of protocols, files and
//! clocks.
//!
//! Start with [`name`], then [`position`], [`ack_set`] and [`time`].

pub mod ack_set;
pub mod hash;
pub mod ids;
pub mod name;
pub mod position;
pub mod time;
pub mod varint;

pub use ack_set::AckSet;
pub use ids::{ConsumerId, ProducerId, RequestId, SessionId, ShardId};
pub use name::{Domain, NameError, NamespaceName, TopicName};
pub use position::Position;
pub use time::{Instant, Now, WallTime};

#[cfg(test)]
mod ack_set_tests;
#[cfg(test)]
mod name_tests;
#[cfg(test)]
mod varint_tests;
