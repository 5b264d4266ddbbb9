//! Metadata servers and bookies that require TLS with a client certificate.

use crate::metadata::{Metadata, MetadataKind};
use crate::network::{exchange, free_port, http_get};
use crate::script;
use crate::server::{Server, all_ready};
use anyhow::Result;
use hulse_util::tls::test_certificates::{Issued, TestCa};
use std::path::PathBuf;

/// Writes a certificate and its key to one PEM file, the form of ZooKeeper's key store.
pub fn pem_key_store(files: &Issued) -> Result<PathBuf> {
    let path = files.key.with_extension("store.pem");
    let parts = [
        std::fs::read(&files.key)?,
        std::fs::read(&files.certificate)?,
    ];
    std::fs::write(&path, parts.concat())?;
    Ok(path)
}

impl Metadata {
    /// Starts a single server with a TLS port beside its plain one, which [`Metadata::url`] names.
    /// Also returns the URL of the TLS port.
    pub fn start_with_tls(kind: MetadataKind, ca: &TestCa) -> Result<(Metadata, String)> {
        let [port, tls_port, peer_port] = [free_port()?, free_port()?, free_port()?];
        let (files, trusted) = (ca.issue("metadata", &["127.0.0.1"]), ca.certificate_path());
        let (address, directory) = (format!("127.0.0.1:{port}"), script::directory("metadata")?);
        let (task, url, tls_url, arguments) = match kind {
            MetadataKind::ZooKeeper => (
                "zookeeper",
                format!("zk:{address}"),
                format!("zk:127.0.0.1:{tls_port}"),
                vec![
                    format!("secureClientPort={tls_port}"),
                    "secureClientPortAddress=127.0.0.1".to_owned(),
                    "serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory"
                        .to_owned(),
                    format!("ssl.keyStore.location={}", pem_key_store(&files)?.display()),
                    format!("ssl.trustStore.location={}", trusted.display()),
                    // It would compare the client's certificate with the client's address.
                    "ssl.hostnameVerification=false".to_owned(),
                ],
            ),
            MetadataKind::Etcd => (
                "etcd",
                format!("etcd:http://{address}"),
                format!("etcd:https://127.0.0.1:{tls_port}"),
                vec![
                    format!("--listen-client-urls=http://{address},https://127.0.0.1:{tls_port}"),
                    format!("--listen-peer-urls=http://127.0.0.1:{peer_port}"),
                    format!("--cert-file={}", files.certificate.display()),
                    format!("--key-file={}", files.key.display()),
                    format!("--trusted-ca-file={}", trusted.display()),
                    "--client-cert-auth".to_owned(),
                ],
            ),
        };
        let mut command = script::command(task, directory.path(), true);
        command.arg(port.to_string()).args(arguments);
        let probed = address.clone();
        let is_ready = move |_: &str| match kind {
            MetadataKind::ZooKeeper => {
                exchange(&probed, "srvr").is_ok_and(|s| s.contains("Mode: "))
            }
            MetadataKind::Etcd => http_get(&probed, "/health").is_some(),
        };
        let server = Server::spawn(command, directory, address, Vec::new(), Box::new(is_ready))?;
        Ok((
            Metadata::of_servers(kind, url, all_ready(vec![server])?),
            tls_url,
        ))
    }

    /// Like [`Metadata::start_bookies`], for bookies that offer TLS and then require a client certificate.
    pub fn start_tls_bookies(&self, count: usize, ca: &TestCa) -> Result<Vec<Server>> {
        let files = ca.issue("bookie", &["127.0.0.1"]);
        let settings = [
            "tlsProviderFactoryClass=org.apache.bookkeeper.tls.TLSContextFactory",
            "tlsProvider=JDK",
            "tlsClientAuthentication=true",
            "tlsKeyStoreType=PEM",
            "tlsTrustStoreType=PEM",
            &format!("tlsKeyStore={}", files.key.display()),
            &format!("tlsCertificatePath={}", files.certificate.display()),
            &format!("tlsTrustStore={}", ca.certificate_path().display()),
        ];
        self.start_bookies(count, &settings)
    }
}
