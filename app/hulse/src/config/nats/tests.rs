use crate::config::{Deployment, RawConfig, ValidConfig, check};

fn checked(deployment: Deployment, sets: &[&str]) -> Result<ValidConfig, String> {
    let mut config = RawConfig::new(deployment);
    sets.iter().for_each(|set| config.read_set(set).unwrap());
    check(&config).map_err(|errors| errors.to_string())
}

#[test]
fn every_key_reaches_the_settings() {
    let sets = [
        "hulse.storage=tls://a:1",
        "hulse.natsStream=s",
        "hulse.natsReplicas=3",
        "hulse.natsToken=t",
        "hulse.natsTlsTrustCertsFilePath=ca",
        "hulse.natsTlsCertificateFilePath=certificate",
        "hulse.natsTlsKeyFilePath=key",
        "hulse.diskSpaceMb=2",
    ];
    let expected = hulse_jetstream::Settings {
        url: "tls://a:1".into(),
        stream: "s".into(),
        replicas: 3,
        token: Some("t".into()),
        trust_certificates: Some("ca".into()),
        certificate: Some("certificate".into()),
        key: Some("key".into()),
        bytes_max: 2 << 20,
        ..Default::default()
    };
    let config = checked(Deployment::Standalone, &sets).unwrap();
    assert_eq!(config.nats, Some(expected));
}

#[test]
fn keys_of_the_other_storage_are_reported() {
    let keys = ["hulse.natsStream=s", "hulse.segmentSizeMb=32"];
    for (storage, expected) in [
        ("hulse.storage=", "without hulse.storage: hulse.natsStream"),
        (
            "hulse.storage=nats://a",
            "with hulse.storage: hulse.segmentSizeMb",
        ),
    ] {
        let config = checked(Deployment::Standalone, &[keys[0], keys[1], storage]);
        let warnings = config.unwrap().warnings;
        assert!(
            warnings.iter().any(|it| it.ends_with(expected)),
            "{storage}"
        );
    }
}

#[test]
fn a_broker_of_a_cluster_refuses_the_key_without_showing_a_password() {
    let error = checked(Deployment::Cluster, &["hulse.storage=nats://u:s3cret@a"]).unwrap_err();
    assert!(error.contains("hulse standalone"), "{error}");
    assert!(!error.contains("s3cret"), "{error}");
}
