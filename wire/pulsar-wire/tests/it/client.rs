//! The integration tests of this crate.

mod arbitrary_frames;
mod scripted_broker;
mod with_session;
