//! The handlers' only access to the broker: its settings here, and `metadata`, `topics` and
//! `shards` in the submodules. Every failure is an `ApiError` with Pulsar's status.

mod metadata;
mod shards;
mod topics;

pub(crate) use metadata::PartitionedTopicMetadata;
pub(crate) use topics::Partitions;

use crate::http::error::{ApiError, ApiResult};
use hulse_broker::BrokerSettings;
use hulse_broker::handle::{BrokerContext, BrokerHandle, Counters, TopicAdminClient};
use hulse_model::Now;
use std::sync::Arc;

/// A running broker. Cheap to clone.
#[derive(Clone)]
pub struct BrokerFacade(Arc<Inner>);

struct Inner {
    context: Arc<BrokerContext>,
    topic_admin: Arc<TopicAdminClient>,
    web_urls: (String, Option<String>),
}

impl BrokerFacade {
    pub fn new(handle: BrokerHandle) -> BrokerFacade {
        BrokerFacade(Arc::new(Inner {
            topic_admin: TopicAdminClient::start(Arc::clone(&handle.context)),
            context: handle.context,
            web_urls: handle.web_urls,
        }))
    }

    pub fn settings(&self) -> &BrokerSettings {
        &self.0.context.settings
    }

    /// The value of a configuration key, or "" if it has none.
    pub fn configuration(&self, key: &str) -> &str {
        let mut all = self.settings().configuration.iter();
        all.find(|(name, _)| name == key)
            .map_or("", |(_, value)| value)
    }

    pub fn now(&self) -> Now {
        self.0.context.now()
    }

    pub fn counters(&self) -> &Counters {
        &self.0.context.counters
    }

    /// The number of binary protocol connections.
    pub fn connections(&self) -> u32 {
        self.0.context.registry.connections()
    }

    /// The advertised HTTP URL.
    pub fn web_url(&self) -> &str {
        &self.0.web_urls.0
    }

    /// The advertised HTTPS URL, if a proxy provides one.
    pub fn web_url_tls(&self) -> Option<&str> {
        self.0.web_urls.1.as_deref()
    }

    /// The broker id in Pulsar's format: the HTTP host and port.
    pub fn id(&self) -> &str {
        let url = self.web_url();
        url.strip_prefix("http://").unwrap_or(url)
    }

    /// The plain and TLS service URLs of a listener, or of the default listener for "".
    pub fn service_urls(&self, listener: &str) -> ApiResult<(Option<&str>, Option<&str>)> {
        let address = self.0.context.session_settings.listeners.address(listener);
        let address = address.map_err(|error| ApiError::new(500, error.message))?;
        Ok((address.url.as_deref(), address.url_tls.as_deref()))
    }
}
