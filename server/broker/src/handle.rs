//! Access to a running broker for the admin API.

pub use crate::addresses::Urls;
pub use crate::admission::{Admission, Ticket};
pub use crate::components::topic_settings;
pub use crate::connection::BrokerStage;
pub use crate::context::BrokerContext;
pub use crate::counters::{Counters, get};
pub use crate::keyed_limiter::KeyedLimiter;
pub use crate::listener::{
    HTTP_RESERVED_FILES, check_descriptor, configure as configure_socket, connect_in_process,
    http_files_max, serve_upgraded,
};
pub use crate::log_limiter::LogLimiter;
pub use crate::membership::{ClusterHandle, ClusterSnapshot, ClusterStatus};
pub use crate::metadata::change_feed::{ChangeFeed, Changes};
pub use crate::pipe::Pipe;
pub use crate::remote_calls::{RemoteCall, RemoteCalls};
pub use crate::sockets::Port;
pub use crate::topic_admin_client::{LastMessage, NewMessage, TopicAdminClient};
pub use crate::warnings::Warnings;
pub use hulse_connection::split_hosts;
pub use hulse_ledger_store::ReplicationStats;
pub use hulse_managed_ledger::offload::OffloadSettings;
pub use hulse_offload::Counters as OffloadCounters;
pub use hulse_ownership::{
    Assign, BrokerAddress, ClusterCounters, ClusterError, ListenerUrls, Route, Target,
};
use std::sync::Arc;
use tokio::sync::watch;

/// A running broker as the admin API sees it.
pub struct BrokerHandle {
    /// Settings, sessions and shards.
    pub context: Arc<BrokerContext>,
    /// The advertised HTTP and HTTPS URLs.
    pub web_urls: Urls,
    /// `None` outside a cluster.
    pub bookies: Option<crate::BookieList>,
    /// `None` for a standalone broker.
    pub storage_health: Option<Arc<dyn crate::StorageHealth>>,
    /// Changes when the broker stops.
    pub stage: watch::Receiver<BrokerStage>,
    /// The calls of transactions that the admin API must take to other brokers.
    pub remote_calls: RemoteCalls,
}

impl BrokerHandle {
    pub(crate) fn new(
        context: Arc<BrokerContext>,
        web_urls: Urls,
        stage: watch::Receiver<BrokerStage>,
        remote_calls: RemoteCalls,
    ) -> BrokerHandle {
        BrokerHandle {
            context,
            web_urls,
            bookies: None,
            storage_health: None,
            stage,
            remote_calls,
        }
    }
}
