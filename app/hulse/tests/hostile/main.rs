//! Peers that mean no good, at the real program's door. Whatever they do: they are told no or their connection is closed,
//! as Apache Pulsar does it; the program's memory keeps a bound that is stated; somebody who behaves notices nothing; and
//! when they are gone, nothing of them is left.
// The program's memory is read from /proc.
#![cfg(target_os = "linux")]

#[path = "../process/support.rs"]
#[allow(dead_code, reason = "the other suite needs more of it")]
mod support;

#[path = "../../../../wire/pulsar-wire/tests/reflected/mod.rs"]
#[allow(dead_code, reason = "the other suite needs more of it")]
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
