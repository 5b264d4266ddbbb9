//! Servers that require TLS with a client certificate.

use crate::servers::support::{Client, block_on, put};
use hulse_remote_metadata::{Options, TlsOptions, connect};
use hulse_test_servers::{Metadata, MetadataKind};
use hulse_util::tls::ClientSettings;
use hulse_util::tls::test_certificates::TestCa;
use std::time::Duration;

pub fn both_sides_verify_each_other(kind: MetadataKind) {
    let directory = tempfile::tempdir().unwrap();
    let [ca, other] = ["ca", "other"].map(|name| TestCa::new(&directory.path().join(name)));
    let (plain, url) = Metadata::start_with_tls(kind, &ca).unwrap();
    let options = |settings| Options {
        tls: Some(TlsOptions {
            settings,
            authority: None,
        }),
        ..Options::default()
    };
    let valid = ca.client_settings(Some("broker"));
    let client = Client::connect(&url, "", &options(valid.clone()));
    client.change(put("/key", "value")).unwrap();
    let stored = Client::connect(plain.url(), "", &Options::default()).get("/key");
    assert_eq!(stored.unwrap().0, "value");

    let by_name = url.replace("127.0.0.1", "localhost");
    let trusting_other = ClientSettings {
        trust_certificates: Some(other.certificate_path()),
        ..valid.clone()
    };
    for (url, settings) in [
        (&url, ca.client_settings(None)),
        (&url, trusting_other),
        (&by_name, valid.clone()),
    ] {
        let mut options = options(settings);
        options.operation_timeout = Duration::from_millis(1);
        assert!(
            block_on(connect(url, &options)).is_err(),
            "{url} {options:?}"
        );
    }
    let any_name = ClientSettings {
        verify_hostname: false,
        ..valid
    };
    assert!(
        Client::connect(&by_name, "", &options(any_name))
            .get("/key")
            .is_some()
    );
}
