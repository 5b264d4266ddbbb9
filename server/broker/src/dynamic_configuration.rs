//! Configuration keys that can change at runtime. Their stored values override the configuration of
//! every broker, and namespace and topic policies override them in turn.

use crate::BrokerSettings;
use crate::components::{cache_bytes, topic_settings};
use crate::context::BrokerContext;
use crate::metadata::change_feed::Changes;
use hulse_metadata_store::{MetadataClient, MetadataError};
use hulse_model::paths;
use hulse_resources::{ResourceOp, dynamic_configuration};
use hulse_shard::ShardInput;
use hulse_util::credentials::Credentials;
use serde_json::Value;
use std::sync::Arc;

/// The keys whose stored values a broker reads only when it starts.
pub const READ_AT_START: [&str; 4] = [
    "brokerClientAuthenticationParameters",
    "brokerClientAuthenticationPlugin",
    "brokerClientTlsEnabled",
    "loadManagerClassName",
];

/// The application's knowledge of the keys. The default has none.
#[derive(Clone, Copy, Debug)]
pub struct Parser {
    /// One name a line, sorted.
    pub keys: &'static str,
    /// Sets a key to a value, or tells why that is invalid.
    pub set: fn(&mut BrokerSettings, &str, &str) -> Result<Accepted, String>,
}

/// A valid value.
pub struct Accepted {
    /// The value, masked if it is a secret.
    pub shown: String,
    /// False if it asks for something that this broker does not have.
    pub has_effect: bool,
}

impl Parser {
    /// Whether a key is dynamic.
    pub fn contains(&self, key: &str) -> bool {
        self.keys.lines().any(|it| it == key)
    }
}

impl Default for Parser {
    fn default() -> Parser {
        Parser {
            keys: "",
            set: |_, key, _| Err(format!("{key} is unknown")),
        }
    }
}

impl PartialEq for Parser {
    fn eq(&self, other: &Parser) -> bool {
        self.keys == other.keys
    }
}

/// Sets a key, or returns the reason why it or its value is not accepted.
pub fn set(settings: &mut BrokerSettings, key: &str, value: &str) -> Result<Accepted, String> {
    if !settings.dynamic.contains(key) {
        return Err("Can't update non-dynamic configuration".to_owned());
    }
    let accepted = (settings.dynamic.set)(settings, key, value.trim());
    let accepted = accepted.map_err(|reason| format!("Invalid dynamic-config value: {reason}"))?;
    settings.configuration.retain(|(name, _)| name != key);
    (settings.configuration).push((key.to_owned(), accepted.shown.clone()));
    Ok(accepted)
}

/// The settings with the stored values applied, and the stored keys that had to be ignored.
pub fn apply<'a>(configured: &BrokerSettings, stored: &'a Value) -> (BrokerSettings, Vec<&'a str>) {
    let (mut settings, mut ignored) = (configured.clone(), Vec::new());
    for (key, value) in stored.as_object().into_iter().flatten() {
        if set(&mut settings, key, value.as_str().unwrap_or_default()).is_err() {
            ignored.push(key.as_str());
        }
    }
    (settings, ignored)
}

/// Returns the stored values, and applies those of [`READ_AT_START`]. Unusable credentials do not
/// prevent the start, since only a running broker can remove them.
pub(crate) async fn read(
    settings: &mut BrokerSettings,
    metadata: &MetadataClient,
) -> Result<Value, MetadataError> {
    let stored = metadata.get(paths::DYNAMIC_CONFIGURATION).await?;
    let stored = stored.and_then(|(value, _)| serde_json::from_slice(&value).ok());
    let stored: Value = stored.unwrap_or_default();
    if let Some(roles) = stored.get("superUserRoles") {
        tracing::warn!("the dynamic configuration overrides superUserRoles with {roles}");
    }
    let at_start = READ_AT_START
        .into_iter()
        .filter_map(|key| Some((key, stored.get(key)?.clone())));
    let (changed, _) = apply(settings, &at_start.collect());
    if changed != *settings {
        match check_credentials(&changed) {
            Ok(()) => *settings = changed,
            Err(error) => {
                tracing::warn!("ignoring the dynamic values of {READ_AT_START:?}: {error}")
            }
        }
    }
    Ok(stored)
}

fn check_credentials(settings: &BrokerSettings) -> Result<(), Box<dyn std::error::Error>> {
    let (own, mut tls) = (&settings.authentication, settings.tls.broker_client());
    let credentials = Credentials::from_plugin(
        &own.broker_client_plugin,
        own.broker_client_parameters.expose(),
    )?;
    if let Some((certificate, key)) = credentials.client_certificate() {
        (tls.certificate, tls.key) = (Some(certificate.to_owned()), Some(key.to_owned()));
    }
    Ok(hulse_util::tls::Connector::new(&tls).map(drop)?)
}

/// Applies the values that [`read`] returned, then follows their changes.
pub(crate) async fn start(broker: Arc<BrokerContext>, stored: &Value) -> Result<(), MetadataError> {
    let feed = broker.resources.watch_configuration()?;
    distribute(&broker, apply(&broker.settings, stored).0);
    let mut failed = reload(&broker).await;
    tokio::spawn(async move {
        loop {
            let (_, count) = feed.next(failed).await;
            failed = reload(&broker).await;
            feed.mark_handled(count);
        }
    });
    Ok(())
}

/// Keeps the current settings if the stored ones cannot be read, and asks for a retry.
async fn reload(broker: &BrokerContext) -> Changes {
    let stored = match broker
        .resources
        .run(ResourceOp::read(dynamic_configuration::get))
        .await
    {
        Ok(stored) => stored,
        Err(error) => {
            tracing::warn!("cannot read the dynamic configuration, retrying: {error}");
            return Changes {
                reload: true,
                ..Changes::default()
            };
        }
    };
    let (settings, ignored) = apply(&broker.settings, &stored);
    if !ignored.is_empty() {
        tracing::warn!("ignoring unsupported or invalid dynamic configuration: {ignored:?}");
    }
    distribute(broker, settings);
    Changes::default()
}

/// Tells every component that keeps a setting of its own.
fn distribute(broker: &BrokerContext, settings: BrokerSettings) {
    let (topics, cache_bytes) = (topic_settings(&settings), cache_bytes(&settings));
    (broker.resources).set_default_topics_max(topics.topics_per_namespace_max);
    let before = broker.current_settings();
    if settings == *before {
        return;
    }
    broker
        .memory
        .set_publish_buffer(settings.publish_buffer_bytes);
    (broker.authorization).set_superusers(&settings.authorization.superuser_roles);
    if let Some(cluster) = &broker.cluster {
        cluster.change_settings(&settings.cluster_settings.ownership);
    }
    if topics != topic_settings(&before)
        || settings.tail_cache_bytes != before.tail_cache_bytes
        || settings.ledgers != before.ledgers
    {
        for inbox in &broker.inboxes {
            let topics = Box::new(topics.clone());
            inbox.push([ShardInput::SettingsChanged {
                topics,
                cache_bytes,
                inactive_ledger_timeout: settings.ledgers.inactive_timeout,
            }]);
        }
    }
    broker.current_settings.send_replace(Arc::new(settings));
}
