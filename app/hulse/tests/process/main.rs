//! End-to-end tests of the `hulse` binary.

mod admin;
mod admin_requests;
mod admin_with_clients;
mod authentication;
mod authorization;
mod bench;
mod command_line;
mod configuration;
mod consume;
mod disk;
mod edge;
mod escaping;
mod fault_proxy;
mod filters;
mod formats;
mod http_endpoints;
mod interrupts;
mod lag;
mod lens_recordings;
mod lens_sql;
mod listeners;
mod log;
mod lookup_redirect;
mod migration;
mod offload;
#[path = "../hostile/peer.rs"]
#[allow(dead_code, reason = "shared with another test suite")]
mod peer;
mod policies;
mod produce;
mod pulsar_flags;
mod recording;
mod regions;
mod replication;
mod replicators;
mod round_trips;
mod schemas;
mod stale_metadata;
mod start_and_stop;
mod support;
mod suspend;
mod tls;
mod transcripts;
