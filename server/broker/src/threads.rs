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
pub mod desk;
pub mod desk_inbox;
pub mod journal;
pub mod metadata;
pub mod queue;
mod reader;
mod reports;
mod rewriter;
mod segments;

#[cfg(test)]
mod desk_inbox_tests;
#[cfg(test)]
mod journal_tests;
#[cfg(test)]
mod queue_tests;
#[cfg(test)]
mod reader_tests;
#[cfg(test)]
mod reports_tests;
