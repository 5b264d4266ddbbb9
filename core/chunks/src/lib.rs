//! Which entries of a topic form one chunked message.
//!
//! A [`ChunkedMessage`] has its positions, and is open, complete or abandoned. The topic's
//! [`ChunkIndex`] learns them from the chunks that are published, and keeps them across loads. So
//! publishing can tell a resent chunk, and a cursor can move by whole messages without reading.
//!
//! The index may lack old messages: those from before it existed, and those beyond its limit.
//! Dispatch adds them when it reads them, and a cursor that moves among them has the index read the
//! entries around its target first. A cumulative ack also has it read those that the ack would take.
//!
//! The topic's tests cover this crate, except for [`InheritedChunks`].

mod chunk;
mod forgotten;
mod format;
mod index;
mod inherited;
mod message;
mod messages;
mod waits;

pub use chunk::{Chunk, Sender, stamp_of};
pub use forgotten::Wanted;
pub use index::{ChunkIndex, Host, Verdict};
pub use inherited::InheritedChunks;
pub use message::{ChunkedMessage, State};

/// The cursor that keeps the index.
pub const CURSOR_NAME: &str = hulse_events::cursor_role::CHUNKS_CURSOR;
