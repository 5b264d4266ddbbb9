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
mod tests {
    use crate::config::{Deployment, RawConfig, ValidConfig, check};

    fn checked(deployment: Deployment, sets: &[&str]) -> Result<ValidConfig, String> {
        let mut config = RawConfig::new(deployment);
        sets.iter().for_each(|set| config.read_set(set).unwrap());
        check(&config).map_err(|errors| errors.to_string())
    }

    #[test]
    fn every_key_reaches_the_settings() {
        let sets = [
            "hulse.storage=tls://a:1",
            "hulse.natsStream=s",
            "hulse.natsReplicas=3",
            "hulse.natsToken=t",
            "hulse.natsTlsTrustCertsFilePath=ca",
            "hulse.natsTlsCertificateFilePath=certificate",
            "hulse.natsTlsKeyFilePath=key",
            "hulse.diskSpaceMb=2",
        ];
        let expected = hulse_jetstream::Settings {
            url: "tls://a:1".into(),
            stream: "s".into(),
            replicas: 3,
            token: Some("t".into()),
            trust_certificates: Some("ca".into()),
            certificate: Some("certificate".into()),
            key: Some("key".into()),
            bytes_max: 2 << 20,
            ..Default::default()
        };
        let config = checked(Deployment::Standalone, &sets).unwrap();
        assert_eq!(config.nats, Some(expected));
    }

    #[test]
    fn keys_of_the_other_storage_are_reported() {
        let keys = ["hulse.natsStream=s", "hulse.segmentSizeMb=32"];
        for (storage, expected) in [
            ("hulse.storage=", "without hulse.storage: hulse.natsStream"),
            (
                "hulse.storage=nats://a",
                "with hulse.storage: hulse.segmentSizeMb",
            ),
        ] {
            let config = checked(Deployment::Standalone, &[keys[0], keys[1], storage]);
            let warnings = config.unwrap().warnings;
            assert!(
                warnings.iter().any(|it| it.ends_with(expected)),
                "{storage}"
            );
        }
    }

    #[test]
    fn a_broker_of_a_cluster_refuses_the_key_without_showing_a_password() {
        let error = checked(Deployment::Cluster, &["hulse.storage=nats://u:s3cret@a"]).unwrap_err();
        assert!(error.contains("hulse standalone"), "{error}");
        assert!(!error.contains("s3cret"), "{error}");
    }
}
