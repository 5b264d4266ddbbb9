//! Validates the raw configuration and produces broker settings and warnings.

use super::addresses;
use super::authentication;
use super::authorization;
use super::cluster::{self, StoreSettings};
use super::error::{ConfigError, ConfigErrors};
use super::layers::{Origin, RawConfig, Value};
use super::nats;
use super::secrets::{printable, redact};
use super::setters;
use super::spelling::nearest;
use super::table::{self, Class, Deployment, Key};
use super::tls;
use hulse_broker::{BrokerSettings, DISK_BYTES_MIN};
use hulse_model::name::{ENCODED_NAME_BYTES_MAX, is_dots};
use std::time::Duration;

/// Prefix of Hulse-specific keys.
const HULSE_PREFIX: &str = "hulse.";

/// The minimum disk limit in segments: the reserved ones, the active one and some preallocated
/// ones.
const DISK_SEGMENTS_MIN: u64 = 10;

/// Maximum bytes that an entry adds to its message, on the wire and on disk.
const ENTRY_OVERHEAD_BYTES: u32 = 16 * 1024;

/// Keys that turn a protection on. A broker must not start without it because a variable lacks the
/// prefix.
const SECURITY_SWITCHES: [&str; 7] = [
    "authenticationEnabled",
    "authenticateMetricsEndpoint",
    "authorizationEnabled",
    "brokerServicePortTls",
    "tlsEnabled",
    "tlsRequireTrustedClientCertOnConnect",
    "webServicePortTls",
];

/// Such keys that have an effect only with authentication.
const AUTHENTICATION_SWITCHES: [&str; 4] = [
    "authenticateOriginalAuthData",
    "strictAuthMethod",
    "tokenAudience",
    "tokenAudienceClaim",
];

/// Such keys that have an effect only in a cluster.
const CLUSTER_SWITCHES: [&str; 4] = [
    "bookkeeperTLSClientAuthentication",
    "bookkeeper_tlsHostnameVerificationEnabled",
    "brokerClientTlsEnabled",
    "tlsHostnameVerificationEnabled",
];

/// A validated configuration.
#[derive(Debug)]
pub struct ValidConfig {
    /// The broker settings.
    pub settings: BrokerSettings,
    /// The stores of `hulse broker`.
    pub stores: StoreSettings,
    /// Where `hulse standalone` keeps its data, if that is NATS JetStream.
    pub nats: Option<hulse_jetstream::Settings>,
    /// Warnings for the operator, one line each.
    pub warnings: Vec<String>,
    /// The unknown keys, each with its origin and any suggestion.
    pub unknown: Vec<String>,
}

/// Converts the raw configuration to settings, or returns all errors in it.
pub fn check(config: &RawConfig) -> Result<ValidConfig, ConfigErrors> {
    let mut validator = Validator {
        repeated: config.repeated().cloned().collect(),
        ..Validator::default()
    };
    let deployment = config.deployment();
    if deployment == Deployment::Cluster {
        cluster::apply_defaults(&mut validator.settings);
    }
    for (name, value) in config.iter() {
        let Some(name) = authentication::table_name(config, name) else {
            continue;
        };
        match deployment.find(name) {
            Some(key) => validator.known(key, value),
            None => validator.unknown(name, value, config.is_strict()),
        }
    }
    for (name, value) in config.unprefixed() {
        validator.unprefixed(name, value, config);
    }
    if validator.errors.is_empty() {
        check_consistency(&validator.settings)?;
        super::offload::check(&validator.settings)?;
        authorization::check(&validator.settings)?;
        super::replication::check(&validator.settings)?;
        let mut warnings = authentication::check(config, &validator.settings)?;
        warnings.extend(validator.warnings());
        warnings.extend(super::entry_metadata::warnings(config));
        tls::check(config, &validator.settings)?;
        let nats = nats::check(config, validator.nats, &validator.settings, &mut warnings)?;
        match deployment {
            Deployment::Standalone if nats.is_some() => {}
            Deployment::Standalone => check_disk(&validator.settings)?,
            Deployment::Cluster => cluster::check(&validator.settings, &validator.stores)?,
        }
        Ok(ValidConfig {
            warnings,
            settings: validator.settings,
            stores: validator.stores,
            nats,
            unknown: validator.unknown,
        })
    } else {
        Err(ConfigErrors(validator.errors))
    }
}

/// Accumulates settings, errors and warnings.
#[derive(Default)]
struct Validator {
    settings: BrokerSettings,
    stores: StoreSettings,
    nats: hulse_jetstream::Settings,
    errors: Vec<ConfigError>,
    /// Warnings about values that would weaken durability.
    weakening: Vec<String>,
    /// The warning about requested replication.
    replication: Option<String>,
    unsupported: Vec<String>,
    not_applicable: Vec<String>,
    unknown: Vec<String>,
    unprefixed: Vec<String>,
    repeated: Vec<String>,
}

impl Validator {
    fn known(&mut self, key: &'static Key, value: &Value) {
        if key.is_unset(&value.text) {
            // An empty port disables the listener in Pulsar; it does not fall back to the default.
            match key.name {
                "brokerServicePort" => self.settings.binary_port_enabled = false,
                "webServicePort" => self.settings.web_port_enabled = false,
                _ => {}
            }
            return;
        }
        let Some(typed) = key.parse(&value.text) else {
            self.reject_value(key, value);
            return;
        };
        let is_satisfied = key.is_satisfied(&value.text);
        match key.class {
            Class::Works | Class::Partly => {
                let applied = match cluster::setter(key.name) {
                    Some(set) => set(&mut self.settings.cluster_settings, &mut self.stores, typed),
                    None if let Some(set) = nats::setter(key.name) => set(&mut self.nats, typed),
                    None => setters::apply(key.name, typed, &mut self.settings),
                };
                if applied.is_none() {
                    self.reject_value(key, value);
                }
            }
            Class::Guards if !is_satisfied => self.errors.push(unsupported_error(key, value)),
            Class::Guards => self.warn_about_replication(key, value),
            Class::Durable if !is_satisfied => self.weakening.push(format!(
                "{}={} ({}) is ignored because it would weaken durability",
                key.name, value.text, value.origin
            )),
            Class::NotYet if !is_satisfied => self.unsupported.push(with_origin(key.name, value)),
            Class::Inert if !is_satisfied => self.not_applicable.push(with_origin(key.name, value)),
            Class::Durable | Class::NotYet | Class::Inert => {}
        }
    }

    fn reject_value(&mut self, key: &'static Key, value: &Value) {
        self.errors.push(ConfigError::BadValue {
            key: key.name,
            value: redact(key.name, &value.text),
            origin: value.origin.clone(),
            allowed: setters::expected(key, &value.text),
        });
    }

    /// Pulsar's shipped files request two copies and must load, so this only warns that one is
    /// stored.
    fn warn_about_replication(&mut self, key: &Key, value: &Value) {
        if key.name == "managedLedgerDefaultWriteQuorum" && value.text != "1" {
            self.replication = Some(format!(
                "{}={} ({}) requests copies on several bookies: Hulse keeps one copy, synced to this disk",
                key.name, value.text, value.origin
            ));
        }
    }

    fn unknown(&mut self, name: &str, value: &Value, is_strict: bool) {
        let names = || table::keys().iter().map(|key| key.name);
        if table::passthrough_reason(name).is_some() {
            self.not_applicable.push(with_origin(name, value));
        } else if name.starts_with(HULSE_PREFIX) {
            let hulse_keys = || names().filter(|name| name.starts_with(HULSE_PREFIX));
            let advice = match nearest(name, hulse_keys()) {
                Some(near) => format!("did you mean {near}?"),
                None => format!(
                    "Hulse's keys are {}",
                    hulse_keys().collect::<Vec<_>>().join(", ")
                ),
            };
            self.errors.push(ConfigError::NoSuchKey {
                key: printable(name),
                origin: value.origin.clone(),
                advice,
            });
        } else if is_strict && matches!(value.origin, Origin::Option(_)) {
            let near = nearest(name, names()).map(|near| format!("did you mean {near}?"));
            self.errors.push(ConfigError::NoSuchKey {
                key: printable(name),
                origin: value.origin.clone(),
                advice: near.unwrap_or_else(|| "'hulse config --all' lists the keys".to_owned()),
            });
        } else {
            let hint = nearest(name, names()).map(|near| format!("; did you mean {near}?"));
            self.unknown.push(format!(
                "{}{}",
                with_origin(name, value),
                hint.unwrap_or_default()
            ));
        }
    }

    /// Checks an environment variable without the prefix, which Pulsar's container scripts would
    /// have applied.
    fn unprefixed(&mut self, name: &str, value: &Value, config: &RawConfig) {
        let Some(key) = config.deployment().find(name) else {
            return;
        };
        let is_allowed = key.parse(&value.text).is_some();
        if key.class == Class::Guards && !(is_allowed && key.is_satisfied(&value.text)) {
            self.errors.push(unsupported_error(key, value));
            return;
        }
        let effective = config
            .get(name)
            .map_or(key.default, |config| config.text.as_str());
        if !key.is_unset(&value.text) && !key.kind.is_equivalent(&value.text, effective) {
            let protects = SECURITY_SWITCHES.contains(&name)
                || self.settings.authentication.enabled && AUTHENTICATION_SWITCHES.contains(&name)
                || config.deployment() == Deployment::Cluster && CLUSTER_SWITCHES.contains(&name);
            if protects && !key.is_default(&value.text) {
                self.errors.push(ConfigError::Conflict(format!(
                    "{name}={} ({}) must not be ignored: name the variable PULSAR_PREFIX_{name}",
                    printable(&value.text),
                    value.origin
                )));
            }
            self.unprefixed.push(name.to_owned());
        }
    }

    fn warnings(&self) -> Vec<String> {
        let mut warnings = self.weakening.clone();
        warnings.extend(self.replication.clone());
        warnings.extend(authorization::warning(&self.settings));
        warnings.extend(addresses::warnings(&self.settings));
        warnings.extend(incomplete_retention(&self.settings));
        warnings.extend(super::offload::warnings(&self.settings));
        let lists = [
            (
                "Pulsar settings not supported in this version",
                &self.unsupported,
            ),
            (
                "Pulsar settings that do not apply to Hulse",
                &self.not_applicable,
            ),
            ("repeated keys, the last value is used", &self.repeated),
            ("unknown settings, ignored", &self.unknown),
            (
                "environment variables ignored because they lack the prefix PULSAR_PREFIX_",
                &self.unprefixed,
            ),
        ];
        for (what, names) in lists {
            if !names.is_empty() {
                warnings.push(format!("{what}: {}", names.join(", ")));
            }
        }
        warnings
    }
}

/// Warns if exactly one retention limit is 0. Nothing is retained then, as in Pulsar, which rejects
/// this only in a policy.
fn incomplete_retention(settings: &BrokerSettings) -> Option<String> {
    let (time_key, size_key) = ("defaultRetentionTimeInMinutes", "defaultRetentionSizeInMB");
    let is_zero = (
        settings.ledgers.retention_age == Some(Duration::ZERO),
        settings.ledgers.retention_bytes == Some(0),
    );
    let (set_key, missing) = match is_zero {
        (false, true) => (time_key, size_key),
        (true, false) => (size_key, time_key),
        _ => return None,
    };
    Some(format!(
        "{set_key} has no effect while {missing} is 0: set both (-1 means no limit)"
    ))
}

fn unsupported_error(key: &'static Key, value: &Value) -> ConfigError {
    ConfigError::Unsupported {
        key: key.name,
        value: redact(key.name, &value.text),
        origin: value.origin.clone(),
        note: key.note,
    }
}

/// Omits the value, which may be sensitive.
fn with_origin(name: &str, value: &Value) -> String {
    format!("{} ({})", printable(name), value.origin)
}

/// Checks constraints between settings.
fn check_consistency(settings: &BrokerSettings) -> Result<(), ConfigError> {
    if is_dots(&settings.cluster) || settings.cluster.len() > ENCODED_NAME_BYTES_MAX {
        return Err(ConfigError::Conflict(format!(
            "clusterName is part of metadata paths, so it cannot be '.', '..' or longer than \
             {ENCODED_NAME_BYTES_MAX} bytes"
        )));
    }
    if settings.ledgers.rollover_age_min > settings.ledgers.rollover_age_max {
        return Err(ConfigError::Conflict(format!(
            "managedLedgerMinLedgerRolloverTimeMinutes={} exceeds managedLedgerMaxLedgerRolloverTimeMinutes={}: \
             lower the one or raise the other",
            settings.ledgers.rollover_age_min.as_secs() / 60,
            settings.ledgers.rollover_age_max.as_secs() / 60,
        )));
    }
    if let Some(name) = addresses::missing_listener(settings) {
        return Err(ConfigError::Conflict(format!(
            "internalListenerName={name} is not in advertisedListeners: add it there, or leave \
             internalListenerName empty"
        )));
    }
    Ok(())
}

/// Checks constraints between the settings of the embedded storage.
fn check_disk(settings: &BrokerSettings) -> Result<(), ConfigError> {
    let segments = settings.disk_bytes_max / settings.segment_bytes.max(1);
    let is_limited = settings.disk_bytes_max > 0;
    // The broker scales the default segment size to the disk.
    let is_scaled = settings.segment_bytes == BrokerSettings::default().segment_bytes;
    if is_limited && settings.disk_bytes_max < DISK_BYTES_MIN && is_scaled {
        return Err(ConfigError::Conflict(format!(
            "hulse.diskSpaceMb={} is less than the {} MB that Hulse needs to accept messages: raise \
             it, or lower hulse.segmentSizeMb and maxMessageSize",
            settings.disk_bytes_max >> 20,
            DISK_BYTES_MIN >> 20,
        )));
    }
    if is_limited && segments < DISK_SEGMENTS_MIN && !is_scaled {
        return Err(ConfigError::Conflict(format!(
            "hulse.diskSpaceMb={} is less than {DISK_SEGMENTS_MIN} log segments \
             (hulse.segmentSizeMb={}), which would block all publishing: raise the former or \
             lower the latter",
            settings.disk_bytes_max / (1024 * 1024),
            settings.segment_bytes / (1024 * 1024),
        )));
    }
    let entry_bytes_max = u64::from(settings.message_size_max) + u64::from(ENTRY_OVERHEAD_BYTES);
    if entry_bytes_max * 4 > settings.segment_bytes {
        return Err(ConfigError::Conflict(format!(
            "maxMessageSize={} needs more than a quarter of a segment of the log (hulse.segmentSizeMb={}): \
             lower the one or raise the other",
            settings.message_size_max,
            settings.segment_bytes / (1024 * 1024),
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
