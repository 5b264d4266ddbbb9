//! A certificate authority for tests. Its functions panic on failure.

use crate::tls::{ClientSettings, ServerSettings};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, KeyUsagePurpose,
};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};

/// Issues certificates as PEM files in a directory.
pub struct TestCa {
    directory: PathBuf,
    pub(crate) issuer: CertifiedIssuer<'static, KeyPair>,
    issued: AtomicU32,
}

/// The files of an issued certificate.
#[derive(Clone, Debug)]
pub struct Issued {
    /// The certificate.
    pub certificate: PathBuf,
    /// Its PKCS#8 key.
    pub key: PathBuf,
}

pub(crate) fn parameters(common_name: &str, hosts: &[&str]) -> CertificateParams {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    let mut parameters = CertificateParams::new(hosts).expect("valid host names");
    (parameters.distinguished_name).push(DnType::CommonName, common_name);
    parameters.use_authority_key_identifier_extension = true;
    parameters
}

impl TestCa {
    /// Creates `directory` if needed, and writes the authority's certificate to `ca.pem` in it.
    pub fn new(directory: &Path) -> TestCa {
        let mut parameters = parameters("Test CA", &[]);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        TestCa::with_parameters(directory, parameters)
    }

    pub(crate) fn with_parameters(directory: &Path, parameters: CertificateParams) -> TestCa {
        let key = KeyPair::generate().expect("a new key");
        let ca = TestCa {
            directory: directory.to_owned(),
            issuer: CertifiedIssuer::self_signed(parameters, key).expect("a certificate"),
            issued: AtomicU32::new(0),
        };
        std::fs::create_dir_all(directory).expect("a directory for certificates");
        std::fs::write(ca.certificate_path(), ca.issuer.pem()).expect("a writable directory");
        ca
    }

    /// The authority's certificate.
    pub fn certificate_path(&self) -> PathBuf {
        self.directory.join("ca.pem")
    }

    /// Issues an ECDSA certificate for a server or a client. `hosts` are names or IP addresses.
    pub fn issue(&self, common_name: &str, hosts: &[&str]) -> Issued {
        let key = KeyPair::generate().expect("a new key");
        self.sign(&parameters(common_name, hosts), &key)
    }

    /// Like [`TestCa::issue`] with an RSA key, for peers that read no other kind. It is slower.
    pub fn issue_rsa(&self, common_name: &str, hosts: &[&str]) -> Issued {
        let key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).expect("a new key");
        self.sign(&parameters(common_name, hosts), &key)
    }

    pub(crate) fn sign(&self, parameters: &CertificateParams, key: &KeyPair) -> Issued {
        let certificate = parameters.signed_by(key, &self.issuer);
        let number = self.issued.fetch_add(1, Ordering::Relaxed);
        let write = |kind: &str, pem: String| {
            let path = self.directory.join(format!("{number}.{kind}.pem"));
            std::fs::write(&path, pem).expect("a writable directory");
            path
        };
        Issued {
            certificate: write("cert", certificate.expect("a certificate").pem()),
            key: write("key", key.serialize_pem()),
        }
    }

    /// A server on `localhost` and `127.0.0.1` that trusts this authority's clients.
    pub fn server_settings(&self) -> ServerSettings {
        let Issued { certificate, key } = self.issue("server", &["localhost", "127.0.0.1"]);
        ServerSettings {
            certificate,
            key,
            trust_certificates: Some(self.certificate_path()),
            ..ServerSettings::default()
        }
    }

    /// A client that trusts this authority, with a certificate if `common_name` is given.
    pub fn client_settings(&self, common_name: Option<&str>) -> ClientSettings {
        let issued = common_name.map(|name| self.issue(name, &[]));
        let (certificate, key) = issued.map(|files| (files.certificate, files.key)).unzip();
        ClientSettings {
            trust_certificates: Some(self.certificate_path()),
            certificate,
            key,
            ..ClientSettings::default()
        }
    }
}
