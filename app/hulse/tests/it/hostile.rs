//! Tests of misbehaving clients against a real broker process. They get an error or are
//! disconnected, as in Apache Pulsar. Broker memory stays within a stated bound, well-behaved
//! clients are unaffected, and all state is released on disconnect.
// The program's memory is read from /proc.
#![cfg(target_os = "linux")]

#[path = "../../../../wire/pulsar-wire/tests/it/required_fields/reflected.rs"]
#[allow(dead_code, reason = "shared with another test suite")]
mod reflected;

mod canary;
mod entries;
mod floods;
mod frames;
mod idle_connections;
mod limits;
mod resources;
mod sharing;
mod stalled_consumers;
mod states;
mod unacked_limit;
