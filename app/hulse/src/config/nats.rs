//! The keys that put the storage of `hulse standalone` into NATS JetStream.

use super::error::ConfigError;
use super::kind::TypedValue;
use super::layers::RawConfig;
use super::setters::{number, set, text};
use super::tls::file;
use hulse_broker::BrokerSettings;
use hulse_jetstream::Settings;

/// Selects the storage.
pub const STORAGE: &str = "hulse.storage";

/// The keys that only concern the data directory.
const DIRECTORY_KEYS: [&str; 4] = [
    "hulse.dataDirectory",
    "hulse.readerThreads",
    "hulse.rewritingRateMb",
    "hulse.segmentSizeMb",
];

type Setter = fn(&mut Settings, TypedValue<'_>) -> Option<()>;

#[rustfmt::skip]
pub const SETTERS: &[(&str, Setter)] = &[
    (STORAGE, |s, v| set(&mut s.url, string(v))),
    ("hulse.natsStream", |s, v| set(&mut s.stream, string(v))),
    ("hulse.natsReplicas", |s, v| set(&mut s.replicas, number(v))),
    ("hulse.natsUser", |s, v| set(&mut s.user, string(v).map(Some))),
    ("hulse.natsPassword", |s, v| set(&mut s.password, string(v).map(Some))),
    ("hulse.natsToken", |s, v| set(&mut s.token, string(v).map(Some))),
    ("hulse.natsTlsTrustCertsFilePath", |s, v| set(&mut s.trust_certificates, file(v))),
    ("hulse.natsTlsCertificateFilePath", |s, v| set(&mut s.certificate, file(v))),
    ("hulse.natsTlsKeyFilePath", |s, v| set(&mut s.key, file(v))),
];

pub fn setter(key: &str) -> Option<Setter> {
    let found = SETTERS.iter().find(|(name, _)| *name == key);
    found.map(|(_, setter)| *setter)
}

/// The settings, if JetStream is the storage. Warns of keys for the other storage.
pub fn check(
    config: &RawConfig,
    mut nats: Settings,
    broker: &BrokerSettings,
    warnings: &mut Vec<String>,
) -> Result<Option<Settings>, ConfigError> {
    let is_selected = !nats.url.is_empty();
    let (mut unused, when) = match is_selected {
        true => (DIRECTORY_KEYS.to_vec(), "with"),
        false => (SETTERS.iter().map(|(name, _)| *name).collect(), "without"),
    };
    unused.retain(|name| {
        let set = config.deployment().find(name).zip(config.get(name));
        set.is_some_and(|(key, value)| key.is_supported() && !key.is_default(&value.text))
    });
    if !unused.is_empty() {
        let names = unused.join(", ");
        warnings.push(format!(
            "settings that have no effect {when} {STORAGE}: {names}"
        ));
    }
    if !is_selected {
        return Ok(None);
    }
    let checked = nats.check();
    checked.map_err(|error| ConfigError::Conflict(error.to_string()))?;
    nats.bytes_max = broker.disk_bytes_max;
    Ok(Some(nats))
}

fn string(value: TypedValue<'_>) -> Option<String> {
    text(value).map(str::to_owned)
}

#[cfg(test)]
mod tests;
