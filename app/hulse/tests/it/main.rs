//! Tests of the `hulse` binary.

mod client;
mod hostile;
mod peer;
mod process;
mod servers;
mod support;
#[path = "../../../../server/admin/src/tests/websocket_client.rs"]
mod websocket_client;
