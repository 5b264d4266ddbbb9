//! TLS settings from PEM files, for listeners ([`Acceptor`]) and outbound connections
//! ([`Connector`]). Both reread their files when they change.
//!
//! `trust.rs` states which certificates are accepted.

mod algorithms;
mod certificate;
mod chain;
mod client;
mod error;
mod expiry;
mod files;
#[cfg(feature = "aws-lc-rs")]
mod pss;
mod refusal;
mod reload;
mod server;
mod socket;
mod stand_in;
mod stream;
#[cfg(any(test, feature = "test-certificates"))]
pub mod test_certificates;
#[cfg(test)]
mod tests;
mod trust;

pub use certificate::PeerCertificate;
pub use client::{ClientSettings, Connector};
pub use error::Error;
pub use expiry::CertificateFiles;
pub use files::{key_store_conversion, read_pem, require_plain_pem};
pub use rustls;
pub use server::{Acceptor, ServerSettings};
pub use socket::Socket;
pub use stream::Stream;

/// Pulsar's default for `tlsCertRefreshCheckDurationSec`.
const REFRESH_INTERVAL: std::time::Duration = std::time::Duration::from_secs(300);
