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
    for (key, value) in values {
        config.put(key.to_owned(), value.to_owned(), ORIGIN)?;
    }
    // Nobody reads the warnings of a test that passes.
    Ok(config.strict())
}
