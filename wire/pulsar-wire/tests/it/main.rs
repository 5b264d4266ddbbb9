//! The integration tests of this crate.

mod golden_frames;
mod mutations;
mod required_fields;
mod streams;
