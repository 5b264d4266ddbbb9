use super::{parse, parse_jvm_options};

#[test]
fn zookeepers_properties_are_read() {
    let files =
        "zookeeper.ssl.keyStore.location=/k.pem\nzookeeper.ssl.trustStore.location=/t.pem\n";
    assert_eq!(parse(files, "zk:a:1"), Ok((None, None)));
    let text = format!("{files}zookeeper.client.secure=true");
    let settings = parse(&text, "zk:a:1").unwrap().0.unwrap().settings;
    assert_eq!(settings.key, Some("/k.pem".into()));
    assert_eq!(settings.certificate, settings.key);
    assert_eq!(settings.trust_certificates, Some("/t.pem".into()));
    assert!(settings.verify_hostname);
}

#[test]
fn zookeepers_jvm_options_are_read() {
    let words =
        "-Xmx1g -Da=b -Dzookeeper.client.secure=true\n-Dzookeeper.ssl.trustStore.location=/t";
    let settings = parse_jvm_options(words, "a:1").unwrap().unwrap().settings;
    assert_eq!(settings.trust_certificates, Some("/t".into()));
    assert!(settings.verify_hostname);
    assert_eq!(parse_jvm_options(words, "etcd:http://a:1"), Ok(None));
    assert_eq!(parse_jvm_options("-Xmx1g", "a:1"), Ok(None));
    let error = parse_jvm_options("-Dzookeeper.ssl.crl=true", "a:1").unwrap_err();
    assert!(error.contains("must not be ignored"), "{error}");
}

#[test]
fn etcds_yaml_is_read() {
    let text = "---\nuseTls: true # on\ntlsProvider: JDK\ntlsTrustCertsFilePath: \"/a #b\"\n\
                tlsKeyFilePath: '/k'\ntlsCertificateFilePath:\nauthority: etcd-ssl:2379";
    let options = parse(text, "etcd:http://a:1").unwrap().0.unwrap();
    assert_eq!(options.settings.trust_certificates, Some("/a #b".into()));
    assert_eq!(options.settings.key, Some("/k".into()));
    assert_eq!(options.settings.certificate, None);
    assert_eq!(options.authority.as_deref(), Some("etcd-ssl"));
    assert_eq!(parse("useTls: false", "etcd:http://a:1"), Ok((None, None)));
    assert!(
        parse("useTls: false", "etcd:https://a:1")
            .unwrap()
            .0
            .is_some()
    );
}

#[test]
fn a_password_keeps_every_character_and_stays_out_of_errors() {
    for (text, password) in [
        (r"a\u:b#c # comment", r"a\u:b#c"),
        (r#""a\"b\\ #" # comment"#, r#"a"b\ #"#),
        (r"'a''b\' # comment", r"a'b\"),
    ] {
        let (_, credentials) = parse(&format!("user: u\npassword: {text}"), "etcd:a").unwrap();
        assert_eq!(credentials.unwrap().password, password);
    }
    for (text, cause) in [
        ("password: hunter2", "set together"),
        ("user: u\npassword:\n  hunter2", "line 3"),
        ("user: u\npassword: 'hunter2", "line 2"),
    ] {
        let error = parse(text, "etcd:a").unwrap_err();
        assert!(
            error.contains(cause) && !error.contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn a_request_for_security_is_never_ignored() {
    for (text, url, cause) in [
        ("{useTls: true}", "etcd:a", "line 1: the key is not one of"),
        ("useTls: yes", "etcd:a", "must be true or false"),
        ("zookeeper.sasl.client=true", "zk:a", "must not be ignored"),
    ] {
        let error = parse(text, url).unwrap_err();
        assert!(error.contains(cause), "{error}");
    }
}
