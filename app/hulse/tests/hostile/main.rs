//! Tests of misbehaving clients against a real broker process. They get an error or are
//! disconnected, as in Apache Pulsar. Broker memory stays within a stated bound, well-behaved
//! clients are unaffected, and all state is released on disconnect.
// The program's memory is read from /proc.
#![cfg(target_os = "linux")]

#[path = "../process/support.rs"]
#[allow(dead_code, reason = "shared with another test suite")]
mod support;

#[path = "../../../../wire/pulsar-wire/tests/reflected/mod.rs"]
#[allow(dead_code, reason = "shared with another test suite")]
mod reflected;

mod canary;
mod entries;
mod floods;
mod frames;
mod idle_connections;
mod peer;
mod resources;
mod stalled_consumers;
mod states;
mod unacked_limit;
