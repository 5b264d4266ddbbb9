//! The settings in which an ephemeral broker differs.

use crate::config::{ConfigError, Origin, RawConfig};

const ORIGIN: Origin = Origin::Option("--ephemeral");

/// For the keys that are not set.
const DEFAULTS: [(&str, &str); 9] = [
    ("transactionCoordinatorEnabled", "true"),
    // A test can then list the messages of any topic, also after a crash.
    ("defaultRetentionTimeInMinutes", "-1"),
    ("defaultRetentionSizeInMB", "-1"),
    ("hulse.diskSpaceMb", "1024"),
    ("hulse.shards", "1"),
    ("journalMaxGroupWaitMSec", "0"),
    ("managedLedgerCacheSizeMB", "4"),
    ("maxMessagePublishBufferSizeInMB", "4"),
    ("webSocketPulsarClientMemoryLimitInMB", "16"),
];

/// These also override a file, which is usually that of a real broker.
const ADDRESSES: [(&str, &str); 4] = [
    ("bindAddress", "127.0.0.1"),
    ("advertisedAddress", "127.0.0.1"),
    ("brokerServicePort", "0"),
    ("webServicePort", "0"),
];

/// With these from a file, clients would be sent to another broker, or reach this one from other hosts.
const LISTENERS: [&str; 3] = [
    "advertisedListeners",
    "internalListenerName",
    "bindAddresses",
];

/// With an edge link from a file, it would consume the real service's backlog and forward test messages.
const EDGE_SERVICE: &str = "hulse.edge.serviceUrl";
const EDGE_LINK: [&str; 8] = [
    EDGE_SERVICE,
    "hulse.edge.name",
    "hulse.edge.forwardTopics",
    "hulse.edge.pullTopics",
    "hulse.edge.remoteNamespace",
    "hulse.edge.authPlugin",
    "hulse.edge.authParams",
    "hulse.edge.tlsTrustCertsFilePath",
];

/// With this from a file, it would leave objects in the real broker's bucket.
const OFFLOAD_DRIVER: &str = "managedLedgerOffloadDriver";

pub fn apply(mut config: RawConfig) -> Result<RawConfig, ConfigError> {
    let is_set = |key| config.get(key).is_some_and(|it| !it.text.is_empty());
    let is_from_file = |key| {
        config
            .get(key)
            .is_some_and(|it| matches!(it.origin, Origin::File(..)))
    };
    if is_set("hulse.storage")
        || config
            .get("hulse.diskSpaceMb")
            .is_some_and(|it| it.text == "0")
    {
        let text = "--ephemeral keeps a limited amount of data in temporary files: leave out hulse.storage, and do not set hulse.diskSpaceMb to 0";
        return Err(ConfigError::Conflict(text.to_owned()));
    }
    if is_set("hulse.dataDirectory") {
        tracing::warn!("hulse.dataDirectory has no effect with --ephemeral");
    }
    let mut values = Vec::from_iter(DEFAULTS.into_iter().filter(|(key, _)| !is_set(key)));
    values.extend(
        ADDRESSES
            .into_iter()
            .filter(|(key, _)| config.get(key).is_none() || is_from_file(key)),
    );
    let others = [("brokerServicePortTls", "0"), ("webServicePortTls", "0")]
        .into_iter()
        .chain(LISTENERS.map(|key| (key, "")));
    values.extend(others.filter(|(key, _)| is_set(key) && is_from_file(key)));
    if is_set(EDGE_SERVICE) && is_from_file(EDGE_SERVICE) {
        tracing::warn!(
            "--ephemeral ignores the edge link of a file, unless --set gives {EDGE_SERVICE}"
        );
        values.extend(EDGE_LINK.map(|key| (key, "")));
    }
    if is_set(OFFLOAD_DRIVER) && is_from_file(OFFLOAD_DRIVER) {
        tracing::warn!("--ephemeral does not offload, unless --set gives {OFFLOAD_DRIVER}");
        values.push((OFFLOAD_DRIVER, ""));
    }
    for (key, value) in values {
        config.put(key.to_owned(), value.to_owned(), ORIGIN)?;
    }
    // Nobody reads the warnings of a test that passes.
    Ok(config.strict())
}
