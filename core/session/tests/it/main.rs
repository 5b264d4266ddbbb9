//! The integration tests of this crate.

mod any_order;
mod authentication;
mod closed_consumers;
mod conversations;
mod delivered_entries;
mod frames_and_waking;
mod producer_habits;
