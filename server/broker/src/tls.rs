//! The broker's TLS settings, for its listeners and for connections to other brokers.

use hulse_util::tls::{CertificateFiles, ClientSettings, ServerSettings};

/// The TLS ports and certificates.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsSettings {
    /// `brokerServicePortTls`; 0 picks a free one.
    pub binary_port: Option<u16>,
    /// `webServicePortTls`; 0 picks a free one.
    pub web_port: Option<u16>,
    /// The `tls...` keys. Their protocols and ciphers apply to the binary protocol only.
    pub server: ServerSettings,
    /// `webServiceTlsProtocols`.
    pub web_protocols: Vec<String>,
    /// `webServiceTlsCiphers`.
    pub web_ciphers: Vec<String>,
    /// Whether other brokers are reached only over TLS (`brokerClientTlsEnabled`, `tlsEnabled`).
    pub client_enabled: bool,
    /// The `brokerClient...` keys and `tlsHostnameVerificationEnabled`.
    pub client: ClientSettings,
    /// The certificates for the bookies and the metadata store, whose expiry the broker reports too.
    pub storage_certificates: CertificateFiles,
}

impl Default for TlsSettings {
    fn default() -> TlsSettings {
        TlsSettings {
            binary_port: None,
            web_port: None,
            server: ServerSettings::default(),
            web_protocols: Vec::new(),
            web_ciphers: Vec::new(),
            client_enabled: false,
            storage_certificates: CertificateFiles::default(),
            client: ClientSettings {
                verify_hostname: false,
                ..ClientSettings::default()
            },
        }
    }
}

impl TlsSettings {
    /// All certificates that are in use.
    pub fn certificate_files(&self) -> CertificateFiles {
        let mut files = self.storage_certificates.clone();
        if self.binary_port.is_some() || self.web_port.is_some() {
            files.add_server(&self.server);
        }
        if self.client_enabled {
            files.add_client(&self.client);
        }
        files
    }

    pub(crate) fn web_server(&self) -> ServerSettings {
        ServerSettings {
            protocols: self.web_protocols.clone(),
            ciphers: self.web_ciphers.clone(),
            ..self.server.clone()
        }
    }

    /// The settings for connections to other brokers.
    pub(crate) fn broker_client(&self) -> ClientSettings {
        ClientSettings {
            allow_insecure: self.server.allow_insecure,
            // Anyone can get a certificate from a public authority, for a name of their own.
            verify_hostname: self.client.verify_hostname
                || self.client.trust_certificates.is_none(),
            refresh_interval: self.server.refresh_interval,
            ..self.client.clone()
        }
    }
}
