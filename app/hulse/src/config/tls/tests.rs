use crate::config::{Deployment, RawConfig, check};
use std::ffi::OsString;

const FILES: &str = "tlsCertificateFilePath=c tlsKeyFilePath=k";
const PORTS: &str = "brokerServicePortTls=6651 webServicePortTls=8443";

fn error(sets: &str) -> Option<String> {
    let mut config = RawConfig::new(Deployment::Cluster);
    for set in format!("clusterName=c metadataStoreUrl=zk:a:1 {sets}").split(' ') {
        config.read_set(set).unwrap();
    }
    check(&config).err().map(|errors| errors.to_string())
}

#[test]
fn plain_ports_may_be_disabled_beside_tls_ports() {
    let sets =
        format!("{FILES} {PORTS} brokerServicePort= webServicePort= brokerClientTlsEnabled=true");
    assert_eq!(error(&sets), None);
}

#[test]
fn incomplete_settings_are_refused_with_the_fix() {
    for (sets, expected) in [
        ("brokerServicePort=".to_owned(), "set brokerServicePortTls"),
        ("tlsEnabled=true".to_owned(), "without a TLS port"),
        (
            "tlsRequireTrustedClientCertOnConnect=true".to_owned(),
            "without a TLS port",
        ),
        (PORTS.to_owned(), "needs tlsCertificateFilePath"),
        (
            "bindAddresses=a:pulsar+ssl://b:1".to_owned(),
            "needs tlsCertificateFilePath",
        ),
        (
            format!("{FILES} brokerServicePortTls=1 brokerClientTlsEnabled=true"),
            "only over TLS",
        ),
        (
            format!("{PORTS} tlsEnabledWithKeyStore=true tlsKeyStore=/a.jks"),
            "keytool -importkeystore -srckeystore /a.jks",
        ),
        (
            format!("{FILES} {PORTS} tlsEnabled=true brokerClientTlsEnabledWithKeyStore=true"),
            "keytool -importkeystore",
        ),
    ] {
        let error = error(&sets).unwrap_or_default();
        assert!(error.contains(expected), "{sets}: {error}");
    }
}

#[test]
fn a_protection_is_not_lost_for_lack_of_the_prefix() {
    for (name, value) in [
        ("brokerServicePortTls", "6651"),
        ("authorizationEnabled", "true"),
    ] {
        let mut config = RawConfig::default();
        let variable = (OsString::from(name), OsString::from(value));
        config.read_environment([variable].into_iter()).unwrap();
        let error = check(&config).unwrap_err().to_string();
        assert!(error.contains("must not be ignored"), "{error}");
    }
}
