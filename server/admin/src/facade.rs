//! The handlers' only access to the broker: its settings here, and `metadata`, `topics`, `shards`
//! and `cluster` in the submodules. Every failure is an `ApiError` with Pulsar's status.
//!
//! The methods in `topics` work on any broker of a cluster: `forwarding` takes them to the owner.

mod broker_client;
mod cluster;
mod forwarding;
mod metadata;
mod replication;
mod shards;
mod subscription_change;
mod topic_requests;
mod topics;
mod transaction_calls;
mod transactions;

pub(crate) use forwarding::{Answer, FORWARDED_PATH, Forwarded};
pub(crate) use metadata::{PartitionedTopicMetadata, decode_stored};
pub(crate) use topic_requests::PostedMessage;
pub(crate) use topics::Partitions;

use crate::http::error::{ApiError, ApiResult};
use crate::overview::history::History;
use crate::self_check::SelfCheck;
use broker_client::BrokerClient;
use hulse_broker::BrokerSettings;
use hulse_broker::authorization::AuthorizationService;
use hulse_broker::handle::KeyedLimiter;
use hulse_broker::handle::{BrokerContext, BrokerHandle, Counters, TopicAdminClient, Urls, get};
use hulse_model::Now;
use std::sync::Arc;

/// A running broker. Cheap to clone.
#[derive(Clone)]
pub struct BrokerFacade(Arc<Inner>);

struct Inner {
    context: Arc<BrokerContext>,
    topic_admin: Arc<TopicAdminClient>,
    stage: tokio::sync::watch::Receiver<hulse_broker::handle::BrokerStage>,
    web_urls: Urls,
    bookies: Option<hulse_broker::BookieList>,
    storage_health: Option<Arc<dyn hulse_broker::StorageHealth>>,
    brokers: BrokerClient,
    /// Runs the steps of workflows one at a time per topic.
    leased_calls: KeyedLimiter,
    history: History,
    self_check: Arc<SelfCheck>,
}

impl BrokerFacade {
    pub fn new(handle: BrokerHandle) -> BrokerFacade {
        let broker = BrokerFacade(Arc::new(Inner {
            topic_admin: TopicAdminClient::start(Arc::clone(&handle.context)),
            brokers: BrokerClient::new(
                handle.context.tls_connector.clone(),
                handle.context.broker_credentials.clone(),
            ),
            self_check: SelfCheck::start(&handle.context),
            context: handle.context,
            stage: handle.stage,
            web_urls: handle.web_urls,
            bookies: handle.bookies,
            storage_health: handle.storage_health,
            leased_calls: KeyedLimiter::new(1),
            history: History::default(),
        }));
        tokio::spawn(broker.clone().forward_calls(handle.remote_calls));
        broker
    }

    /// The history of this broker's own topics.
    pub fn history(&self) -> &History {
        &self.0.history
    }

    /// The state of this broker's credentials and clock.
    pub(crate) fn self_check(&self) -> &SelfCheck {
        &self.0.self_check
    }

    /// The headers of a response to `OPTIONS`.
    pub fn description(&self) -> [(&'static str, String); 2] {
        self.0.context.description.clone()
    }

    /// Serves the binary protocol on a connection that has left HTTP.
    pub fn serve_upgraded(&self, peer: std::net::SocketAddr, stream: hulse_util::tls::Stream) {
        hulse_broker::handle::serve_upgraded(&self.0.context, self.0.stage.clone(), peer, stream);
    }

    /// Lets the binary protocol's topic lists include the non-persistent topics of other brokers.
    pub fn share_non_persistent_topics(&self) {
        let broker = self.clone();
        self.0
            .context
            .resources
            .set_non_persistent_source(Box::new(move |namespace| {
                let broker = broker.clone();
                Box::pin(async move {
                    let names = broker.non_persistent_topics(&namespace).await;
                    names.map_err(|error| error.to_string())
                })
            }));
    }

    /// `None` if authentication is disabled.
    pub fn authenticator(&self) -> Option<&hulse_auth::Authenticator> {
        self.0.context.authenticator.as_ref()
    }

    /// The settings with the dynamic configuration that this broker has seen.
    pub fn current_settings(&self) -> Arc<BrokerSettings> {
        self.0.context.current_settings()
    }

    pub fn watch_settings(&self) -> tokio::sync::watch::Receiver<Arc<BrokerSettings>> {
        self.0.context.watch_settings()
    }

    /// The settings at the start, for the keys that are not dynamic.
    pub fn settings(&self) -> &BrokerSettings {
        &self.0.context.settings
    }

    pub fn authorization(&self) -> &AuthorizationService {
        &self.0.context.authorization
    }

    /// The value of a configuration key, or "" if it has none.
    pub fn configuration(&self, key: &str) -> &str {
        let mut all = self.settings().configuration.iter();
        all.find(|(name, _)| name == key)
            .map_or("", |(_, value)| value)
    }

    /// The process may exit within a millisecond, so the response gets a head start.
    pub fn request_shutdown(&self) {
        let context = Arc::clone(&self.0.context);
        tokio::spawn(async move {
            tokio::time::sleep(std::time::Duration::from_millis(200)).await;
            context.shutdown_request.notify_one();
        });
    }

    pub fn now(&self) -> Now {
        self.0.context.now()
    }

    pub fn counters(&self) -> &Counters {
        &self.0.context.counters
    }

    /// The free and the total bytes of a standalone broker's disk, or of its quota.
    pub fn disk_space(&self) -> Option<(u64, u64)> {
        let counters = self.counters();
        let (free, total) = (&counters.disk_free_bytes, &counters.disk_total_bytes);
        Some((get(free), get(total))).filter(|(_, total)| *total > 0)
    }

    /// The number of binary protocol connections.
    pub fn connections(&self) -> u32 {
        self.0.context.registry.connections()
    }

    /// The advertised HTTP URL, or else the HTTPS URL.
    pub fn web_url(&self) -> &str {
        self.0.web_urls.select(false).unwrap_or_default()
    }

    /// The advertised HTTP and HTTPS URLs.
    pub fn web_urls(&self) -> &Urls {
        &self.0.web_urls
    }

    /// The broker id in Pulsar's format: the HTTP host and port.
    pub fn id(&self) -> &str {
        if let Some(cluster) = self.cluster() {
            return cluster.broker_id();
        }
        let url = self.web_url();
        url.split_once("://").map_or(url, |(_, address)| address)
    }

    /// The plain and TLS service URLs of a listener, or of the default listener for "".
    pub fn service_urls(&self, listener: &str) -> ApiResult<(Option<&str>, Option<&str>)> {
        let address = self.0.context.session_settings.listeners.address(listener);
        let address = address.map_err(|error| ApiError::new(500, error.message))?;
        Ok((address.url.as_deref(), address.url_tls.as_deref()))
    }
}
