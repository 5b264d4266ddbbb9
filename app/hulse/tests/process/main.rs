//! The real program: what it says, serves, keeps and survives.

mod admin;
mod admin_with_clients;
mod bench;
mod command_line;
mod configuration;
mod consume;
mod disk;
mod filters;
mod formats;
mod http_endpoints;
mod interrupts;
mod lag;
mod listeners;
mod log;
mod lookup_redirect;
mod migration;
#[path = "../hostile/peer.rs"]
#[allow(dead_code, reason = "the other suite needs more of it")]
mod peer;
mod policies;
mod produce;
mod recording;
mod round_trips;
mod start_and_stop;
mod support;
mod suspend;
mod transcripts;
