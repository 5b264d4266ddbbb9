//! Owns: one connection, broker side: handshake, keepalive, the ids of its producers and consumers, what is pending.
//! Never: touches a topic's state, reads a clock, opens a socket; it writes letters to topics and is told theirs.
//! Told: [`SessionInput`], frames and letters and time. Says: [`SessionEffect`], frames and letters and when to wake it.
//! Read first: [`interface`], then [`session`]; a command's rules are in `commands/`, in the file named after it.
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, clippy::unwrap_used, clippy::expect_used)
)]

pub mod authorization;
pub mod interface;
pub mod listeners;
pub mod session;
pub mod settings;

mod backpressure;
mod commands;
mod error_responses;
mod event_dispatch;
mod handles;
mod keepalive;
mod peer;
mod pending;
mod probes;
mod shutdown;

pub use authorization::{Action, AllowAll, AuthorizationProvider, Principal, Resource};
pub use commands::message::entry_for_delivery;
pub use error_responses::handshake_error;
pub use interface::{
    CloseReason, OutFrame, SessionEffect, SessionInput, WriteToken, WrittenFrames,
};
pub use listeners::{Listeners, ServiceAddress};
pub use session::{Session, SessionCounters};
pub use settings::SessionSettings;
