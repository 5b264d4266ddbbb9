//! The threads around an entry log, shared by `hulse standalone` and `hulse bookie`.
//!
//! ```text
//!   caller ──▶ journal ──▶ preallocator, compactor
//!      └─────▶ reader
//! ```
//!
//! Start with [`Journal`], then [`Store`].

mod batch;
mod compactor;
mod group_wait;
pub mod inline_poll;
mod journal;
mod preallocator;
pub mod queue;
mod reader;
mod store;
pub mod supervisor;

pub use journal::{Caller, Journal, JournalHandle, JournalSettings};
pub use store::{Route, Store};
