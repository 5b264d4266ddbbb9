//! The integration tests of this crate.

mod any_order;
mod authentication;
mod conversations;
mod delivered_entries;
mod frames_and_waking;
