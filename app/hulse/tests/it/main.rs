//! Tests of the `hulse` binary.

mod client;
mod hostile;
mod peer;
mod process;
mod servers;
mod support;
