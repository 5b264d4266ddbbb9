//! TLS options.

use super::Credentials;
use crate::{Error, Result};
use hulse_util::tls::Connector;
use std::path::PathBuf;

impl Credentials {
    /// A TLS client certificate and its key, as PEM files. The certificate's common name is the
    /// role.
    pub fn tls(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Credentials {
        Credentials(hulse_util::credentials::Credentials::tls(certificate, key))
    }
}

/// The options of `pulsar+ssl://` and `https://` URLs (feature `tls`). By default the broker's
/// certificate must chain to one of the system's and name the host.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use]
pub struct Tls(hulse_util::tls::ClientSettings);

impl Tls {
    /// The default options.
    pub fn new() -> Tls {
        Tls::default()
    }

    /// A PEM file with the certificates to trust, instead of the system's.
    pub fn trust_certificates(mut self, path: impl Into<PathBuf>) -> Tls {
        self.0.trust_certificates = Some(path.into());
        self
    }

    /// A certificate and key, as PEM files, for a broker that requires one. To authenticate with
    /// it, use [`Credentials::tls`] instead.
    pub fn client_certificate(
        mut self,
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
    ) -> Tls {
        (self.0.certificate, self.0.key) = (Some(certificate.into()), Some(key.into()));
        self
    }

    /// Whether to accept any certificate. Default: false.
    pub fn allow_insecure(mut self, allow: bool) -> Tls {
        self.0.allow_insecure = allow;
        self
    }

    /// Whether the certificate must name the broker's host. Default: true.
    pub fn verify_hostname(mut self, verify: bool) -> Tls {
        self.0.verify_hostname = verify;
        self
    }

    pub(crate) fn connector(mut self, credentials: &Credentials) -> Result<Connector> {
        if let Some((certificate, key)) = credentials.0.client_certificate() {
            self = self.client_certificate(certificate, key);
        }
        Connector::new(&self.0).map_err(Error::invalid)
    }
}
