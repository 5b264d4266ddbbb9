//! The TLS keys. Those that only a cluster has are set in `cluster.rs`.

use super::error::ConfigError;
use super::kind::TypedValue;
use super::layers::RawConfig;
use super::secrets::printable;
use super::setters::{Setter, boolean, number, seconds, set, text};
use super::table::Deployment;
use hulse_broker::BrokerSettings;
use hulse_util::tls::ClientSettings;
use std::path::PathBuf;

/// The TLS settings for bookies.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct BookieTls {
    pub(super) is_enabled: bool,
    pub(super) verify_hostname: bool,
    pub(super) client: ClientSettings,
}

impl BookieTls {
    /// `None` if TLS is off.
    pub fn settings(&self) -> Option<ClientSettings> {
        self.is_enabled.then(|| ClientSettings {
            // Anyone can get a certificate from a public authority, for a name of their own.
            verify_hostname: self.verify_hostname || self.client.trust_certificates.is_none(),
            ..self.client.clone()
        })
    }
}

#[rustfmt::skip]
pub const SETTERS: &[(&str, Setter)] = &[
    ("brokerServicePortTls", |s, v| set(&mut s.tls.binary_port, number(v).map(Some))),
    ("webServicePortTls", |s, v| set(&mut s.tls.web_port, number(v).map(Some))),
    ("tlsCertificateFilePath", |s, v| set(&mut s.tls.server.certificate, text(v).map(PathBuf::from))),
    ("tlsKeyFilePath", |s, v| set(&mut s.tls.server.key, text(v).map(PathBuf::from))),
    ("tlsTrustCertsFilePath", |s, v| set(&mut s.tls.server.trust_certificates, file(v))),
    ("tlsCertRefreshCheckDurationSec", |s, v| set(&mut s.tls.server.refresh_interval, seconds(v))),
    ("tlsRequireTrustedClientCertOnConnect", |s, v| set(&mut s.tls.server.require_client_certificate, boolean(v))),
    ("tlsAllowInsecureConnection", |s, v| set(&mut s.tls.server.allow_insecure, boolean(v))),
    ("tlsProtocols", |s, v| set(&mut s.tls.server.protocols, text(v).map(names))),
    ("tlsCiphers", |s, v| set(&mut s.tls.server.ciphers, text(v).map(names))),
    ("webServiceTlsProtocols", |s, v| set(&mut s.tls.web_protocols, text(v).map(names))),
    ("webServiceTlsCiphers", |s, v| set(&mut s.tls.web_ciphers, text(v).map(names))),
    ("tlsEnabled", enable_client),
    ("brokerClientTlsEnabled", enable_client),
    ("tlsHostnameVerificationEnabled", |s, v| set(&mut s.tls.client.verify_hostname, boolean(v))),
    ("brokerClientTrustCertsFilePath", |s, v| set(&mut s.tls.client.trust_certificates, file(v))),
    ("brokerClientCertificateFilePath", |s, v| set(&mut s.tls.client.certificate, file(v))),
    ("brokerClientKeyFilePath", |s, v| set(&mut s.tls.client.key, file(v))),
    ("brokerClientTlsProtocols", |s, v| set(&mut s.tls.client.protocols, text(v).map(names))),
    ("brokerClientTlsCiphers", |s, v| set(&mut s.tls.client.ciphers, text(v).map(names))),
];

fn enable_client(settings: &mut BrokerSettings, value: TypedValue<'_>) -> Option<()> {
    settings.tls.client_enabled |= boolean(value)?;
    Some(())
}

/// `Some(None)` means no file.
pub(super) fn file(value: TypedValue<'_>) -> Option<Option<PathBuf>> {
    text(value).map(|path| (!path.is_empty()).then(|| path.into()))
}

fn names(list: &str) -> Vec<String> {
    let names = list.split(',').map(str::trim);
    names
        .filter(|name| !name.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Whether the broker itself serves TLS.
pub fn has_tls_port(settings: &BrokerSettings) -> bool {
    let tls = &settings.tls;
    tls.binary_port.or(tls.web_port).is_some()
        || settings.bind_addresses.iter().any(|address| address.is_tls)
}

/// Checks the constraints between keys. The files are read when the broker starts.
pub fn check(config: &RawConfig, settings: &BrokerSettings) -> Result<(), ConfigError> {
    let tls = &settings.tls;
    let value = |key: &str| config.get(key).map_or("", |value| value.text.as_str());
    let is_on = |key: &str| value(key).eq_ignore_ascii_case("true");
    let key_store = |switch: &str, store: &str, keys: &str| {
        let store = Some(printable(value(store))).filter(|store| !store.is_empty());
        let commands = hulse_util::tls::key_store_conversion(store.as_deref().unwrap_or("STORE"));
        format!(
            "{switch}=true: Java key stores are not supported. Convert each to PEM with \
             {commands}, name the files in {keys}, and set {switch}=false"
        )
    };
    let (has_port, is_cluster) = (
        has_tls_port(settings),
        config.deployment() == Deployment::Cluster,
    );
    let advertised = || settings.advertised_listeners.iter();
    let offers_tls = (tls.binary_port.is_some()
        || advertised().any(|one| one.binary_tls.is_some()))
        && (tls.web_port.is_some() || advertised().any(|one| one.web_tls.is_some()));
    let is_tls_client =
        tls.client_enabled || !settings.binary_port_enabled || !settings.web_port_enabled;
    let mut needing_port = ["tlsEnabled", "tlsRequireTrustedClientCertOnConnect"].into_iter();
    let conflict = if !settings.binary_port_enabled && tls.binary_port.is_none() {
        "brokerServicePort= disables the port: set it, or set brokerServicePortTls".to_owned()
    } else if !settings.web_port_enabled && tls.web_port.is_none() {
        "webServicePort= disables the port: set it, or set webServicePortTls".to_owned()
    } else if let Some(key) = needing_port.find(|key| is_on(key) && !has_port) {
        format!(
            "{key}=true has no effect without a TLS port: set brokerServicePortTls and webServicePortTls"
        )
    } else if has_port && is_on("tlsEnabledWithKeyStore") {
        let keys = "tlsCertificateFilePath, tlsKeyFilePath and tlsTrustCertsFilePath";
        key_store("tlsEnabledWithKeyStore", "tlsKeyStore", keys)
    } else if has_port && [&tls.server.certificate, &tls.server.key].contains(&&PathBuf::new()) {
        "a TLS port needs tlsCertificateFilePath and tlsKeyFilePath".to_owned()
    } else if is_cluster && is_tls_client && is_on("brokerClientTlsEnabledWithKeyStore") {
        let keys = "brokerClientTrustCertsFilePath, brokerClientCertificateFilePath and \
                    brokerClientKeyFilePath";
        key_store(
            "brokerClientTlsEnabledWithKeyStore",
            "brokerClientTlsTrustStore",
            keys,
        )
    } else if is_cluster && tls.client_enabled && !offers_tls {
        "with brokerClientTlsEnabled or tlsEnabled, brokers reach each other only over TLS: set \
         brokerServicePortTls and webServicePortTls"
            .to_owned()
    } else {
        return Ok(());
    };
    Err(ConfigError::Conflict(conflict))
}

#[cfg(test)]
mod tests;
