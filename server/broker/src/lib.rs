//! The broker's I/O layer: listeners, connection read and write loops, and shard threads.
//!
//! This crate moves data between sockets, shards and the two stores, handles startup and shutdown,
//! and reports fatal errors. Messaging logic belongs in the core crates. It reaches storage only
//! through `LedgerStore` and `MetadataStore`; `embedded` implements both for `hulse standalone`.
//!
//! Start with `server`, then read `connection` and `threads`, which has a diagram.

pub mod authorization;
mod budget;
mod dry_run;
mod server;
mod settings;
mod sockets;
mod start_error;
mod tls;

mod addresses;
mod authentication;
mod components;
mod context;
mod registry;

mod admission;
mod connection;
mod listener;
mod pipe;

mod embedded;
mod external;
mod membership;
mod metadata;
mod threads;

mod consumer_groups;
pub mod dynamic_configuration;
pub mod handle;
mod idle_memory;
mod inactive_topics;
mod memory_manager;
mod remote_calls;
mod replication;
mod resources_client;
mod shard_client;
mod topic_admin_client;
mod unacked_monitor;
mod warnings;

mod counters;
mod histogram;
mod keyed_limiter;
mod log_limiter;

use hulse_journal::{inline_poll, supervisor};

pub use addresses::{AdvertisedListener, BindAddress};
pub use budget::{Budget, budgets, open_segments_max, per_entity_budgets};
pub use dry_run::check_start;
pub use embedded::{DISK_BYTES_MIN, check_data_directory, discard_orphan_ledgers};
pub use external::ExternalStores;
pub use hulse_managed_ledger::EntryMetadata;
pub use hulse_replicator::{EdgeSettings, ReplicationSettings};
pub use membership::{BookieList, ClusterSettings, ClusterStores, StorageHealth};
pub use metadata::cluster_init::{
    NewCluster, has_had_broker, initialize_bookkeeper, initialize_cluster,
};
pub use metadata::compatibility::{IncompatibleCluster, check_cluster};
pub use replication::EdgeEndpoint;
pub use server::{Broker, ShutdownOutcome, url};
pub use settings::{
    BacklogQuotaSettings, BrokerSettings, HttpSettings, MetricsSettings, WebSocketSettings,
};
pub use sockets::{BoundPort, bind};
pub use start_error::StartError;
pub use threads::sizing::socket_threads;
pub use tls::TlsSettings;
