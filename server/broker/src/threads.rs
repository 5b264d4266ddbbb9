//! Shard threads and their queues. Work crosses threads in batches.
//!
//! ```text
//!   connections ──commands (credit)──▶ shard ──▶ ledger store ────┐
//!        ▲                            ▲ │ └────▶ metadata store ──┤
//!        └───events─── registry ◀─────┼─┘                         │
//!                                     └──────────replies──────────┘
//! ```
//!
//! `shard_inbox` explains why the queues cannot deadlock or grow without bound.

pub mod shard_inbox;
pub mod shard_share;
pub mod shard_thread;
pub mod sizing;
