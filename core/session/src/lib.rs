//! The broker-side state machine of one connection: handshake, keepalive, producer and consumer
//! ids, and pending requests.
//!
//! It takes a [`SessionInput`] (frames, topic events, timeouts) and produces [`SessionEffect`]s
//! (frames, topic commands, deadlines). It does no I/O, reads no clock and never accesses topic
//! state.
//!
//! Start with [`interface`], then [`session`]. Each protocol command has a file in `commands/`.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

pub mod authorization;
pub mod interface;
pub mod listeners;
pub mod session;
pub mod settings;

mod authentication;
mod backpressure;
mod commands;
mod delivered_entry;
mod error_responses;
mod event_dispatch;
mod handles;
mod keepalive;
mod peer;
mod pending;
mod probes;
mod revocation;
mod shutdown;

pub use authentication::{Authenticated, AuthenticationPolicy, AuthenticationRequest};
pub use authorization::{Action, AllowAll, AuthorizationProvider, Principal, Resource};
pub use commands::producer::DEAD_LETTER_PRODUCER_PROPERTY;
pub use delivered_entry::ChunkedDeliveryId;
pub use error_responses::handshake_error;
pub use interface::{
    CloseReason, OutFrame, SessionEffect, SessionInput, WriteToken, WrittenFrames,
};
pub use listeners::{Listeners, ServiceAddress};
pub use session::{Session, SessionCounters};
pub use settings::SessionSettings;
