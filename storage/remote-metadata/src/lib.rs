//! Metadata stores on ZooKeeper and etcd, with the key layout of Apache Pulsar's stores.
//!
//! [`connect`] starts a thread that owns the store. On it, `driver` orders the requests, `routing`
//! picks the local or the configuration store, `client` sends a request over the current
//! `connection`, and `session` keeps the session alive and replaces a broken connection. A
//! connection joins concurrent requests with `batcher`.
//!
//! A session uses only servers that have its store's `identity`.
//!
//! Reads are linearizable. A watch is active before any request that is submitted after it. A
//! change whose connection breaks fails with `Timeout`; a read is retried. When the session is
//! lost, all pending requests fail with `Timeout`, so none of them runs in the next session.

mod address;
mod batcher;
mod change;
mod client;
mod connection;
mod driver;
mod etcd;
mod identity;
mod order;
mod routing;
mod servers;
mod session;
mod store;
mod tls;
mod zookeeper;

pub use change::MAX_VALUE_BYTES;
pub use driver::{MAX_PENDING_BYTES, MAX_PENDING_REQUESTS};
pub use etcd::FULL;
pub use servers::ServerState;
pub use store::{
    ConnectError, Credentials, Options, RemoteStore, check, connect,
    connect_with_configuration_store, server_states,
};
pub use tls::TlsOptions;
