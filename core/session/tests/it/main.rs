//! The integration tests of this crate.

mod any_order;
mod authentication;
mod conversations;
mod frames_and_waking;
