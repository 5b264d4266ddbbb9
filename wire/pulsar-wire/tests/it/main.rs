//! The integration tests of this crate.

mod client;
mod golden_frames;
mod mutations;
mod required_fields;
mod streams;
