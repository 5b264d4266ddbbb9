//! Starts ZooKeeper, etcd, bookies, brokers, MinIO and NATS on loopback for tests.
//!
//! Apache's servers run through the script `oracle/cluster`. Every process is killed when its
//! [`Process`] or [`Server`] is dropped or the test process ends, even by a signal.
//!
//! [`Metadata::shared`] and [`Storage::shared`] use running servers if these variables name them:
//!
//! | Variable | Value |
//! | --- | --- |
//! | `HULSE_TEST_ZOOKEEPER`, `HULSE_TEST_ETCD` | a metadata store URL |
//! | `HULSE_TEST_ZOOKEEPER_BOOKIES`, `HULSE_TEST_ETCD_BOOKIES` | `HOST:PORT,...` of at least four bookies of cluster `c` in that store |

mod backup;
mod bookies;
mod brokers;
mod etcd;
mod metadata;
mod minio;
mod nats;
mod network;
mod process;
mod proxy;
mod script;
mod server;
mod tls;
mod wait;

pub use backup::Backup;
pub use bookies::Storage;
pub use brokers::Broker;
pub use metadata::{Metadata, MetadataKind, Options};
pub use minio::Minio;
pub use nats::Nats;
pub use network::free_port;
pub use process::{Process, first_line, signal};
pub use proxy::Proxy;
pub use script::run_java_program;
pub use server::Server;
pub use tls::pem_key_store;
pub use wait::{Attempt, wait_until, wait_until_every};

/// The name of the cluster that [`Metadata::initialize`] creates.
pub const CLUSTER_NAME: &str = "c";
