//! Protocol versions and cipher suites under their Java names.

use crate::Error;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::{Arc, LazyLock};

pub(crate) fn provider() -> &'static CryptoProvider {
    static PROVIDER: LazyLock<CryptoProvider> = LazyLock::new(aws_lc_rs::default_provider);
    &PROVIDER
}

pub(crate) fn signatures() -> &'static WebPkiSupportedAlgorithms {
    &provider().signature_verification_algorithms
}

fn java_name(suite: &SupportedCipherSuite) -> String {
    format!("{:?}", suite.suite()).replace("TLS13_", "TLS_")
}

/// The same for a suite's Java and OpenSSL names.
fn normalized(name: &str) -> String {
    let words = name.split(['_', '-']);
    let name: String = words
        .filter(|word| !["TLS", "WITH"].contains(word))
        .collect();
    name.replace("POLY1305SHA256", "POLY1305")
}

/// The supported part of the named protocols and ciphers. An empty list allows all.
pub(crate) fn select(
    protocols: &[String],
    ciphers: &[String],
) -> Result<(Arc<CryptoProvider>, Vec<&'static SupportedProtocolVersion>), Error> {
    let mut versions = match protocols.is_empty() {
        true => vec![&TLS13, &TLS12],
        false => Vec::new(),
    };
    for name in protocols {
        match name.as_str() {
            "TLSv1.3" => versions.push(&TLS13),
            "TLSv1.2" => versions.push(&TLS12),
            _ => tracing::warn!("the TLS protocol {name} is not supported and stays disabled"),
        }
    }
    if versions.is_empty() {
        let names = protocols.join(", ");
        return Err(Error::Settings(format!(
            "none of the TLS protocols {names} is supported: use TLSv1.3 or TLSv1.2"
        )));
    }
    let mut selected = provider().clone();
    let all = &provider().cipher_suites;
    if !ciphers.is_empty() {
        let find = |name: &String| {
            let mut suites = all.iter().copied();
            let found = suites.find(|suite| normalized(&java_name(suite)) == normalized(name));
            if found.is_none() {
                tracing::warn!("the TLS cipher {name} is not supported and stays disabled");
            }
            found
        };
        selected.cipher_suites = ciphers.iter().filter_map(find).collect();
    }
    // A version without a cipher would be negotiated, and the handshake would then fail.
    let suites = &selected.cipher_suites;
    versions.retain(|version| suites.iter().any(|suite| suite.version() == *version));
    if versions.is_empty() {
        let names = ciphers.join(", ");
        let supported: Vec<String> = all.iter().map(java_name).collect();
        return Err(Error::Settings(format!(
            "none of the TLS ciphers {names} is supported with the enabled protocols: choose from {}",
            supported.join(", ")
        )));
    }
    Ok((Arc::new(selected), versions))
}
