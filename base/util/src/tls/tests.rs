//! Handshakes over loopback.

mod chains;
mod pem_files;

use crate::tls::test_certificates::{Issued, TestCa, parameters};
use crate::tls::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::BytesMut;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, SigningKey, date_time_ymd};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use std::fs;
use std::io::{self, ErrorKind, IoSlice};
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use x509_parser::asn1_rs::{Any, FromDer};

fn authority() -> (TempDir, TestCa) {
    let directory = tempfile::tempdir().unwrap();
    let ca = TestCa::new(directory.path());
    (directory, ca)
}

async fn sockets() -> (TcpStream, TcpStream) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await;
    (listener.accept().await.unwrap().0, client.unwrap())
}

async fn connect(
    acceptor: &Acceptor,
    connector: &Connector,
    host: &str,
) -> Result<(Stream, Stream), String> {
    let (server, client) = sockets().await;
    match tokio::join!(acceptor.accept(server), connector.connect(host, client)) {
        (Ok(server), Ok(client)) => Ok((server, client)),
        (server, client) => Err(format!("{:?} {:?}", server.err(), client.err())),
    }
}

/// The client's name as the server sees it, or both sides' errors.
async fn handshake(
    server: &ServerSettings,
    client: &ClientSettings,
    host: &str,
) -> Result<Option<String>, String> {
    let (acceptor, connector) = (Acceptor::new(server), Connector::new(client));
    let (stream, _) = connect(&acceptor.unwrap(), &connector.unwrap(), host).await?;
    let name = stream
        .peer_certificate()
        .and_then(|peer| peer.common_name());
    Ok(name.map(str::to_owned))
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: Result<T, impl ToString>, cause: &str) {
    let error = result.map_err(|error| error.to_string()).unwrap_err();
    assert!(error.contains(cause), "{error}");
}

fn serving(ca: &TestCa, files: &Issued) -> ServerSettings {
    let Issued { certificate, key } = files.clone();
    ServerSettings {
        certificate,
        key,
        ..ca.server_settings()
    }
}

fn presenting(ca: &TestCa, files: &Issued) -> ClientSettings {
    ClientSettings {
        certificate: Some(files.certificate.clone()),
        key: Some(files.key.clone()),
        ..ca.client_settings(None)
    }
}

fn pem(label: &str, der: &[u8]) -> String {
    let text = STANDARD.encode(der);
    format!("-----BEGIN {label}-----\n{text}\n-----END {label}-----\n")
}

/// The encoded elements of a DER sequence.
fn elements(der: &[u8]) -> Vec<&[u8]> {
    let (mut remaining, mut all) = (Any::from_der(der).unwrap().1.data, Vec::new());
    while let Ok((rest, _)) = Any::from_der(remaining) {
        all.push(&remaining[..remaining.len() - rest.len()]);
        remaining = rest;
    }
    all
}

fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    let header = match u16::try_from(content.len()).unwrap().to_be_bytes() {
        [0, low @ ..128] => vec![tag, low],
        [0, low] => vec![tag, 0x81, low],
        [high, low] => vec![tag, 0x82, high, low],
    };
    [&header, content].concat()
}

/// Issues a certificate without the version and the extensions.
fn issue_v1(ca: &TestCa, parameters: &CertificateParams) -> Issued {
    let files = ca.sign(parameters, &KeyPair::generate().unwrap());
    let v3 = files::certificates(&files.certificate).unwrap().remove(0);
    let parts = elements(&v3);
    let body = encode(0x30, &elements(parts[0])[1..7].concat());
    let signature = [vec![0], ca.issuer.key().sign(&body).unwrap()].concat();
    let v1 = encode(0x30, &[&body, parts[1], &encode(3, &signature)].concat());
    fs::write(&files.certificate, pem("CERTIFICATE", &v1)).unwrap();
    files
}

fn expired(name: &str) -> CertificateParams {
    let mut parameters = parameters(name, &[]);
    parameters.not_after = date_time_ymd(2001, 1, 1);
    parameters
}

#[tokio::test]
async fn the_client_verifies_issuer_and_host() {
    let ((_a, ca), (_b, other)) = (authority(), authority());
    let (server, mut client) = (ca.server_settings(), ca.client_settings(None));
    assert_eq!(handshake(&server, &client, "localhost").await, Ok(None));
    assert_eq!(handshake(&server, &client, "127.0.0.1").await, Ok(None));
    // The CN does not count beside alternative names.
    assert_refused(
        handshake(&server, &client, "server").await,
        "not valid for name",
    );
    client.verify_hostname = false;
    assert_eq!(handshake(&server, &client, "server").await, Ok(None));
    client.trust_certificates = Some(other.certificate_path());
    assert_refused(
        handshake(&server, &client, "localhost").await,
        "invalid peer certificate",
    );
    client.trust_certificates = None;
    assert_refused(
        handshake(&server, &client, "localhost").await,
        "UnknownIssuer",
    );
    client.allow_insecure = true;
    assert_eq!(handshake(&server, &client, "localhost").await, Ok(None));
}

#[tokio::test]
async fn the_common_name_stands_in_for_missing_alternative_names() {
    let (_directory, ca) = authority();
    let client = ca.client_settings(None);
    for (name, host, is_valid) in [
        ("Broker.test", "broker.test", true),
        ("broker.test", "other.test", false),
        ("*.pulsar.test", "a.pulsar.test", true),
        ("*.pulsar.test", "a.b.pulsar.test", false),
        ("*.test", "a.test", false),
        ("*.0.0.1", "127.0.0.1", false),
    ] {
        for files in [ca.issue(name, &[]), issue_v1(&ca, &parameters(name, &[]))] {
            let result = handshake(&serving(&ca, &files), &client, host).await;
            assert_eq!(result.is_ok(), is_valid, "{name} {host}: {result:?}");
        }
    }
}

#[tokio::test]
async fn only_a_trusted_certificate_gives_a_name() {
    let ((_a, ca), (_b, other)) = (authority(), authority());
    let mut server = ca.server_settings();
    let (trusted, anonymous) = (ca.client_settings(Some("app")), ca.client_settings(None));
    let app = Ok(Some("app".to_owned()));
    let untrusted = [
        other.issue("admin", &[]),
        issue_v1(&other, &parameters("admin", &[])),
        ca.sign(&expired("admin"), &KeyPair::generate().unwrap()),
        issue_v1(&ca, &expired("admin")),
    ]
    .map(|files| presenting(&ca, &files));
    assert_eq!(handshake(&server, &trusted, "localhost").await, app);
    for client in &untrusted {
        assert!(handshake(&server, client, "localhost").await.is_err());
    }
    server.require_client_certificate = true;
    let result = handshake(&server, &anonymous, "localhost").await;
    assert_refused(result, "NoCertificatesPresented");
    server.allow_insecure = true;
    assert_eq!(handshake(&server, &trusted, "localhost").await, app);
    for client in &untrusted {
        assert_eq!(handshake(&server, client, "localhost").await, Ok(None));
    }
    (server.allow_insecure, server.trust_certificates) = (false, None);
    assert_refused(Acceptor::new(&server), "no trusted certificates");
}

#[tokio::test]
async fn a_v1_certificate_works_only_with_its_key() {
    let (_directory, ca) = authority();
    let v1 = issue_v1(&ca, &parameters("app", &[]));
    for protocol in ["TLSv1.2", "TLSv1.3"] {
        let mut server = ca.server_settings();
        server.protocols = vec![protocol.to_owned()];
        let client = presenting(&ca, &v1);
        let name = handshake(&server, &client, "localhost").await;
        assert_eq!(name, Ok(Some("app".to_owned())));

        let other_key = KeyPair::generate().unwrap().serialize_der();
        let keys = algorithms::provider().key_provider;
        let other_key = keys.load_private_key(other_key.try_into().unwrap());
        let chain = files::certificates(&v1.certificate).unwrap();
        let mismatched = CertifiedKey::new(chain, other_key.unwrap());
        let mut config = Arc::unwrap_or_clone(client.config().unwrap());
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(mismatched));
        let (accepted, socket) = sockets().await;
        let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
        let connecting = connector.connect("localhost".try_into().unwrap(), socket);
        let acceptor = Acceptor::new(&server).unwrap();
        let (accepted, _) = tokio::join!(acceptor.accept(accepted), connecting);
        assert_refused(accepted, "BadSignature");
    }
}

#[tokio::test]
async fn a_v1_certificate_cannot_evade_name_constraints() {
    let directory = tempfile::tempdir().unwrap();
    let mut constrained = parameters("CA", &[]);
    constrained.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    constrained.name_constraints = Some(rcgen::NameConstraints {
        permitted_subtrees: vec![rcgen::GeneralSubtree::DnsName("a.test".to_owned())],
        excluded_subtrees: Vec::new(),
    });
    let ca = TestCa::with_parameters(directory.path(), constrained);
    let server = serving(&ca, &issue_v1(&ca, &parameters("b.test", &[])));
    let result = handshake(&server, &ca.client_settings(None), "b.test").await;
    assert_refused(result, "reissue it as X.509 v3");
}

#[tokio::test]
async fn a_listed_certificate_is_trusted_as_itself() {
    for is_ca in [
        IsCa::Ca(BasicConstraints::Unconstrained),
        IsCa::ExplicitNoCa,
        // No basic constraints, as from `keytool -genkeypair`.
        IsCa::NoCa,
    ] {
        let directory = tempfile::tempdir().unwrap();
        let mut own = parameters("node", &["localhost"]);
        own.is_ca = is_ca;
        let may_issue = matches!(own.is_ca, IsCa::Ca(_));
        let ca = TestCa::with_parameters(directory.path(), own);
        let files = Issued {
            certificate: ca.certificate_path(),
            key: directory.path().join("key.pem"),
        };
        fs::write(&files.key, ca.issuer.key().serialize_pem()).unwrap();
        let server = serving(&ca, &files);
        let name = handshake(&server, &presenting(&ca, &files), "localhost").await;
        assert_eq!(name, Ok(Some("node".to_owned())));
        for issued in [
            ca.issue("admin", &[]),
            issue_v1(&ca, &parameters("admin", &[])),
        ] {
            let result = handshake(&server, &presenting(&ca, &issued), "localhost").await;
            assert_eq!(result.is_ok(), may_issue, "{result:?}");
        }
    }
}

#[tokio::test]
async fn pkcs1_and_sec1_keys_are_read() {
    let (_directory, ca) = authority();
    for (label, files) in [
        ("RSA PRIVATE KEY", ca.issue_rsa("localhost", &[])),
        ("EC PRIVATE KEY", ca.issue("localhost", &[])),
    ] {
        let pkcs8 = KeyPair::from_pem(&fs::read_to_string(&files.key).unwrap()).unwrap();
        let pkcs8 = pkcs8.serialize_der();
        let inner = Any::from_der(elements(&pkcs8)[2]).unwrap().1.data;
        fs::write(&files.key, pem(label, inner)).unwrap();
        let result = handshake(
            &serving(&ca, &files),
            &ca.client_settings(None),
            "localhost",
        )
        .await;
        assert_eq!(result, Ok(None), "{label}");
    }
}

#[test]
fn unusable_files_are_refused_with_the_fix() {
    let (_directory, ca) = authority();
    let other_key = fs::read(ca.issue("other", &[]).key).unwrap();
    let encrypted = pem("ENCRYPTED PRIVATE KEY", b"secret");
    let cases: [(&[u8], &str); 5] = [
        (b"\xfe\xed\xfe\xed\0\0\0\x02", "keytool -importkeystore"),
        (b"\x30\x82\x0a\x00\x02\x01\x03", "openssl pkcs12"),
        (encrypted.as_bytes(), "openssl pkcs8 -topk8 -nocrypt"),
        (b"", "no PEM private key"),
        (&other_key, "does not belong to the first certificate"),
    ];
    let server = ca.server_settings();
    for (key, cause) in cases {
        fs::write(&server.key, key).unwrap();
        assert_refused(Acceptor::new(&server), cause);
    }
    fs::remove_file(&server.certificate).unwrap();
    assert_refused(Acceptor::new(&server), "cert.pem: No such file");
}

#[tokio::test]
async fn protocols_and_ciphers_restrict_the_handshake() {
    let (_directory, ca) = authority();
    let list = |names: &str| names.split(',').map(str::to_owned).collect::<Vec<_>>();
    let (mut server, mut client) = (ca.server_settings(), ca.client_settings(None));
    server.ciphers =
        list("TLS_DH_RSA_WITH_AES_256_CBC_SHA,TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256");
    assert_eq!(handshake(&server, &client, "localhost").await, Ok(None));
    client.ciphers = list("ECDHE-ECDSA-AES256-GCM-SHA384");
    let result = handshake(&server, &client, "localhost").await;
    assert_refused(result, "NoCipherSuitesInCommon");
    server.protocols = list("TLSv1.3,TLSv1.1");
    assert_refused(Acceptor::new(&server), "choose from TLS_AES_256_GCM_SHA384");
    server.ciphers = list("TLS_AES_128_GCM_SHA256");
    assert_refused(
        handshake(&server, &client, "localhost").await,
        "PeerIncompatible",
    );
    server.protocols = list("TLSv1.1");
    assert_refused(Acceptor::new(&server), "use TLSv1.3 or TLSv1.2");
}

#[tokio::test]
async fn changed_files_are_reloaded_and_bad_ones_ignored() {
    let (_directory, ca) = authority();
    let mut server = ca.server_settings();
    let slow = Acceptor::new(&server).unwrap();
    server.refresh_interval = Duration::ZERO;
    let acceptor = Acceptor::new(&server).unwrap();
    let connector = Connector::new(&ca.client_settings(None)).unwrap();
    let renewed = ca.issue("server", &["renewed.test"]);
    // The old key does not match the new certificate.
    fs::copy(&renewed.certificate, &server.certificate).unwrap();
    connect(&acceptor, &connector, "localhost").await.unwrap();
    fs::copy(&renewed.key, &server.key).unwrap();
    connect(&acceptor, &connector, "renewed.test")
        .await
        .unwrap();
    connect(&slow, &connector, "localhost").await.unwrap();
    fs::remove_file(&server.key).unwrap();
    connect(&acceptor, &connector, "renewed.test")
        .await
        .unwrap();
}

async fn socket_and_stream() -> (Socket, Stream) {
    let (_directory, ca) = authority();
    let acceptor = Acceptor::new(&ca.server_settings()).unwrap();
    let connector = Connector::new(&ca.client_settings(None)).unwrap();
    let (server, client) = connect(&acceptor, &connector, "localhost").await.unwrap();
    (Socket::from(server), client)
}

fn pattern(bytes: u32) -> Vec<u8> {
    (0..bytes).map(|index| (index % 251) as u8).collect()
}

#[tokio::test]
async fn a_socket_reads_everything_without_growing_the_buffer() {
    let (mut socket, mut client) = socket_and_stream().await;
    let sent = pattern(300_000);
    let writing = async {
        client.write_all(&sent).await.unwrap();
        client.shutdown().await.unwrap();
    };
    let reading = async {
        let mut received = Vec::new();
        for capacity in [1, 5000, 70_000, 300].into_iter().cycle() {
            let mut buffer = BytesMut::with_capacity(capacity);
            socket.readable().await.unwrap();
            match socket.try_read_buf(&mut buffer) {
                Ok(0) => break,
                Ok(count) => assert_eq!((buffer.len(), buffer.capacity()), (count, capacity)),
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
            received.extend_from_slice(&buffer);
        }
        received
    };
    assert!(tokio::join!(writing, reading).1 == sent);
}

#[tokio::test]
async fn a_socket_sends_each_byte_once_when_a_retry_offers_less() {
    let (mut socket, mut client) = socket_and_stream().await;
    let block = pattern(251 * 400);
    let write = |socket: &mut Socket, offset: usize, count: usize| -> io::Result<usize> {
        socket.try_write_vectored(&[IoSlice::new(&block[offset % 251..][..count])])
    };
    let mut offset = 0;
    socket.writable().await.unwrap();
    while let Ok(count) = write(&mut socket, offset, 100_000) {
        offset += count;
    }
    let total = offset + 200_000;
    let writing = async {
        while offset < total {
            socket.writable().await.unwrap();
            match write(&mut socket, offset, (total - offset).min(777)) {
                Ok(count) => offset += count,
                Err(error) => assert_eq!(error.kind(), ErrorKind::WouldBlock),
            }
        }
        drop(socket.into_tcp());
    };
    let mut received = Vec::new();
    let (_, read) = tokio::join!(writing, client.read_to_end(&mut received));
    assert_eq!(read.unwrap(), total);
    assert!(
        received
            .chunks(block.len())
            .all(|chunk| block.starts_with(chunk))
    );
}
