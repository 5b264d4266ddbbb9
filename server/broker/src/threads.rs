//! The threads that desks and disks sit on, and the queues between them. A batch, not a message, crosses.
//!
//! ```text
//!   connections ──letters (credit)──▶ desk ──▶ journal ──┐
//!        ▲                           ▲ │ ├───▶ readers ──┤
//!        └────letters───── registry ◀┼─┘ └───▶ metadata ─┤
//!                                    └──────replies──────┘
//!   beside the journal: one that prepares segments, one that writes again what is left of dead ones
//! ```
//!
//! `desk_inbox` says why this cannot stop and cannot grow without bound.

mod batch;
mod compactor;
pub mod journal;
mod log_limiter;
pub mod metadata;
mod preallocator;
pub mod queue;
mod reader;
pub mod shard_inbox;
pub mod shard_thread;

#[cfg(test)]
mod journal_tests;
#[cfg(test)]
mod log_limiter_tests;
#[cfg(test)]
mod queue_tests;
#[cfg(test)]
mod reader_tests;
#[cfg(test)]
mod shard_inbox_tests;
