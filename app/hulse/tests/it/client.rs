//! The features of `hulse-client` against a real broker.
//!
//! Each test starts `hulse standalone`. With `HULSE_TEST_SERVICE_URL` and `HULSE_TEST_ADMIN_URL`
//! they use that broker instead, such as Apache Pulsar, each in a namespace of its own. Those in
//! `security` always start their own. For those in `transactions`, Apache Pulsar needs transactions and
//! batch index acks, and for the migration in `clusters` a `clusterMigrationCheckDurationSeconds`.

mod access_modes;
mod acks;
mod chunks;
mod closing;
mod cluster_checks;
mod clusters;
mod commands;
mod connections;
mod consumers;
mod ended_runtime;
mod failover;
mod failures;
mod fault_proxy;
mod interleaved;
#[cfg(target_os = "linux")]
mod memory;
mod messages;
#[cfg(target_os = "linux")]
mod model;
mod new_partitions;
mod observing;
mod producers;
mod readers;
mod recreated_topics;
mod relay;
mod rest_produce;
mod routers;
mod schemas;
mod security;
mod slow_link;
mod staging;
pub mod support;
mod switching_consumers;
mod switching_producers;
mod timeouts;
mod transactions;
mod unreadable;
mod urls;
mod websocket;
