//! Why the broker failed to start.

use std::io;
use thiserror::Error;

/// Why the broker failed to start. Nothing was changed, except that a new data directory may have
/// been created.
#[derive(Debug, Error)]
pub enum StartError {
    /// The edge link's credentials or certificates cannot be loaded.
    #[error("cannot set up the edge link: {0}")]
    EdgeLink(String),
    /// The data directory is unusable or locked by another process.
    #[error("{0}")]
    Directory(io::Error),
    /// A port could not be bound.
    #[error("cannot listen on {address} ({key}): {reason}; {}", hint(reason, key))]
    Listen {
        /// Host and port.
        address: String,
        /// The key that sets the port.
        key: &'static str,
        /// The operating system error.
        reason: io::Error,
    },
    /// A certificate, a key or another TLS setting is unusable.
    #[error("cannot set up TLS for {0}: {1}")]
    Tls(&'static str, hulse_util::tls::Error),
    /// Neither the plain nor the TLS port of a protocol is set.
    #[error("{0} and {0}Tls are both empty: set one of them")]
    NoPort(&'static str),
    /// Two listeners have one port.
    #[error("{0} and {1} both use port {2}: change one of them")]
    SamePort(&'static str, &'static str, u16),
    /// An authentication provider cannot be loaded.
    #[error("{0}")]
    Authentication(#[from] hulse_auth::SetupError),
    /// The credentials for other brokers cannot be loaded.
    #[error("brokerClientAuthenticationPlugin or brokerClientAuthenticationParameters: {0}")]
    BrokerCredentials(hulse_util::credentials::CredentialsError),
    /// The directory contains unrelated files and no broker data.
    #[error(
        "{directory} contains {holds} but no broker data; choose an empty or new directory with --data-dir"
    )]
    ForeignDirectory {
        /// The directory.
        directory: String,
        /// The name of one file in it.
        holds: String,
    },
    /// The directory holds a cluster's bookie.
    #[error("{0} belongs to `hulse bookie`; choose an empty or new directory with --data-dir")]
    BookieDirectory(String),
    /// A new data directory has too little space to accept messages.
    #[error(
        "{directory} has {available_mb} MB of disk space, but Hulse needs a disk of {needed_mb} MB \
         to accept messages; free some space or choose another directory with --data-dir"
    )]
    DiskTooSmall {
        /// The directory.
        directory: String,
        /// The free space.
        available_mb: u64,
        /// The smallest disk that works.
        needed_mb: u64,
    },
    /// The metadata store cannot be opened.
    #[error("{0}")]
    MetadataStore(#[from] hulse_metadata_store::embedded::OpenError),
    /// The metadata lists topics, but the entry log is missing.
    #[error(
        "the metadata lists topics, but there is no entry log in {0}; restore it from a backup \
         or choose another data directory"
    )]
    LogMissing(String),
    /// The metadata store cannot be read or written.
    #[error("cannot initialize the metadata store: {0}")]
    Metadata(#[from] hulse_metadata_store::MetadataError),
    /// The metadata store has no record of the cluster.
    #[error(
        "the metadata store has no cluster named {0:?}; check clusterName and metadataStoreUrl, or \
         run `hulse initialize-cluster-metadata` first"
    )]
    UnknownCluster(String),
    /// The broker could not read the cluster's state or register.
    #[error("cannot join the cluster: the metadata store did not respond within {0:?}")]
    JoinTimeout(std::time::Duration),
    /// The external stores stopped.
    #[error("{0}")]
    Storage(String),
    /// The entry log cannot be opened.
    #[error("cannot open the entry log: {0}")]
    Log(#[from] hulse_disk_log::LogError),
    /// The system's random number source is unavailable.
    #[error("cannot read the system's random number source: {0}")]
    Rng(io::Error),
    /// A thread could not be spawned.
    #[error("cannot start a thread: {0}")]
    Thread(io::Error),
}

/// Advice for a bind error.
fn hint(reason: &io::Error, key: &str) -> String {
    match reason.kind() {
        io::ErrorKind::AddrInUse => {
            format!("is another broker running there? Choose another port with --set {key}=PORT")
        }
        io::ErrorKind::PermissionDenied => {
            format!("ports below 1024 are privileged; choose another with --set {key}=PORT")
        }
        // The address is invalid or not local.
        _ => "choose a local address with --set bindAddress=ADDRESS (0.0.0.0 for all)".to_owned(),
    }
}
