//! Shard and storage threads and the queues between them. Work crosses threads in batches.
//!
//! ```text
//!   connections ─commands (credit)─▶ shard ──▶ journal ──┐
//!        ▲                           ▲ │ ├───▶ readers ──┤
//!        └────events────── registry ◀┼─┘ └───▶ metadata ─┤
//!                                    └──────replies──────┘
//!   journal helpers: one thread preallocates segments, one compacts them
//! ```
//!
//! `shard_inbox` explains why the queues cannot deadlock or grow without bound.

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
