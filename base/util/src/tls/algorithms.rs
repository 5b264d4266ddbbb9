//! Protocol versions and cipher suites under their Java names.

use crate::tls::Error;
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::SignatureVerificationAlgorithm;
use rustls::version::{TLS12, TLS13};
use rustls::{SupportedCipherSuite, SupportedProtocolVersion};
use std::sync::{Arc, OnceLock};

/// The process's default provider, or else that of the enabled feature. The first one found stays.
fn find_provider() -> Option<&'static CryptoProvider> {
    static PROVIDER: OnceLock<CryptoProvider> = OnceLock::new();
    #[cfg_attr(
        feature = "ring",
        allow(deprecated, reason = "applications ask for ring")
    )]
    const BUILT_IN: &[fn() -> CryptoProvider] = &[
        #[cfg(feature = "aws-lc-rs")]
        rustls::crypto::aws_lc_rs::default_provider,
        #[cfg(feature = "ring")]
        rustls::crypto::ring::default_provider,
    ];
    match CryptoProvider::get_default() {
        Some(installed) => Some(PROVIDER.get_or_init(|| CryptoProvider::clone(installed))),
        None => Some(PROVIDER.get_or_init(BUILT_IN.first()?)),
    }
}

pub(crate) fn provider() -> &'static CryptoProvider {
    find_provider().expect("Invariant: every configuration starts with `select`")
}

pub(crate) fn signatures() -> &'static WebPkiSupportedAlgorithms {
    &provider().signature_verification_algorithms
}

/// The algorithms with which the authorities of a trust file may sign certificates.
pub(crate) fn certificate_signatures() -> Vec<&'static dyn SignatureVerificationAlgorithm> {
    let all = signatures().all.iter().copied();
    #[cfg(feature = "aws-lc-rs")]
    let all = all.chain(crate::tls::pss::all().filter(|_| !provider().fips()));
    all.collect()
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
    if find_provider().is_none() {
        let text = "TLS has no cryptography provider: enable the Cargo feature `tls-aws-lc-rs` or \
                    `tls-ring`, or call rustls's CryptoProvider::install_default first";
        return Err(Error::Settings(text.to_owned()));
    }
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
