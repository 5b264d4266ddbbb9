//! Chains that `openssl` issues. `chains.tsv` has the options of each, whether Apache Pulsar
//! accepts it from a client, and Hulse's outcome.

use super::*;
use crate::tls::chain::Purpose;
use crate::tls::trust::Trust;
use rustls::pki_types::UnixTime;
use std::process::Command;

const CA: &str = "basicConstraints=critical,CA:TRUE";

/// An option with `=` is an extension.
fn issue(directory: &TempDir, name: &str, issuer: Option<&Issued>, options: &str) -> Issued {
    let [certificate, key] =
        ["pem", "key"].map(|it| directory.path().join(name).with_extension(it));
    let mut openssl = Command::new("openssl");
    openssl.args(format!("req -x509 -config /dev/null -nodes -subj /CN={name}").split(' '));
    openssl
        .arg("-out")
        .arg(&certificate)
        .arg("-keyout")
        .arg(&key);
    if let Some(issuer) = issuer {
        openssl.arg("-CA").arg(&issuer.certificate);
        openssl.arg("-CAkey").arg(&issuer.key);
    }
    if !options.contains("-newkey") {
        openssl.args(["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]);
    }
    for word in options.split_whitespace() {
        openssl
            .args(word.contains('=').then_some("-addext"))
            .arg(word);
    }
    let output = openssl.output().expect("OpenSSL 3 is installed");
    assert!(output.status.success(), "{output:?}");
    Issued { certificate, key }
}

#[tokio::test]
async fn chains_are_accepted_as_in_pulsar_or_refused_with_the_reason() {
    let (directory, ca) = authority();
    let root = issue(&directory, "root", None, &format!("{CA} -newkey rsa:2048"));
    for row in include_str!("chains.tsv").lines().skip(1) {
        let [case, middle, leaf, pulsar, hulse] =
            Vec::from_iter(row.split('\t')).try_into().unwrap();
        let middle = (!middle.is_empty()).then(|| issue(&directory, "middle", Some(&root), middle));
        let options = format!("{leaf} subjectAltName=DNS:localhost");
        let leaf = issue(
            &directory,
            "leaf",
            middle.as_ref().or(Some(&root)),
            &options,
        );
        let chain = [&leaf].into_iter().chain(&middle);
        let chain = Vec::from_iter(chain.flat_map(|it| fs::read(&it.certificate).unwrap()));
        fs::write(&leaf.certificate, chain).unwrap();
        for protocol in ["TLSv1.2", "TLSv1.3"] {
            let (mut server, mut client) = (ca.server_settings(), ca.client_settings(None));
            server.trust_certificates = Some(root.certificate.clone());
            client.trust_certificates = Some(root.certificate.clone());
            (server.protocols, client.protocols) = (vec![protocol.into()], vec![protocol.into()]);
            let as_client = handshake(&server, &presenting(&ca, &leaf), "localhost").await;
            let as_server = handshake(&serving(&ca, &leaf), &client, "localhost").await;
            if hulse == "accepted" {
                let expected = ("accepted", Ok(Some("leaf".to_owned())), Ok(None));
                assert_eq!((pulsar, as_client, as_server), expected, "{case}");
            } else {
                for error in [as_client.expect_err(case), as_server.expect_err(case)] {
                    assert!(error.contains(hulse), "{case}: {error}");
                }
            }
        }
    }
}

#[test]
fn a_stand_in_keeps_the_checks_of_signature_dates_and_purpose() {
    let directory = tempfile::tempdir().unwrap();
    let root = issue(&directory, "root", None, &format!("{CA} -newkey rsa:2048"));
    let trust = Trust::read(&root.certificate).unwrap();
    let der_of = |options: &str| {
        let leaf = issue(&directory, "leaf", Some(&root), options);
        files::certificates(&leaf.certificate).unwrap()[0].to_vec()
    };
    let verify = |der: &[u8], purpose, now| trust.verify(&der.into(), &[], purpose, now);
    let short = der_of("-newkey rsa:1024");
    let der = der_of(&format!(
        "{CA} inhibitAnyPolicy=critical,0 extendedKeyUsage=clientAuth \
         -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:max"
    ));
    let now = UnixTime::now();
    verify(&der, Purpose::Client, now).unwrap();
    assert_refused(verify(&der, Purpose::Server, now), "serverAuth");
    assert_refused(verify(&short, Purpose::Client, now), "a longer key");
    let later = UnixTime::since_unix_epoch(Duration::from_secs(now.as_secs() * 2));
    assert_refused(verify(&der, Purpose::Client, later), "expired");
    for index in 0..der.len() {
        let mut changed = der.clone();
        changed[index] ^= 0xff;
        assert!(verify(&changed, Purpose::Client, now).is_err(), "{index}");
    }
}

/// The outcomes are those of `openssl verify`.
#[test]
fn an_authority_keeps_its_limits_in_the_trust_file() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("trust");
    // What follows `CA:TRUE` in each certificate, from the root to the client.
    for (options, is_accepted) in [
        ("|,pathlen:0|", true),
        ("|,pathlen:0||", false),
        (",pathlen:1||", true),
        (",pathlen:1|||", false),
        (",pathlen:2|||", true),
        ("| keyUsage=digitalSignature|", false),
    ] {
        let mut chain = Vec::new();
        for (index, options) in options.split('|').enumerate() {
            let (name, options) = (index.to_string(), format!("{CA}{options}"));
            chain.push(issue(&directory, &name, chain.last(), &options));
        }
        let paths = chain.iter().map(|it| &it.certificate);
        let sent = Vec::from_iter(
            paths
                .clone()
                .rev()
                .flat_map(|it| files::certificates(it).unwrap()),
        );
        for listed in [1, 2] {
            let texts = paths.clone().take(listed).map(|it| read_pem(it).unwrap());
            fs::write(&path, String::from_iter(texts)).unwrap();
            let trust = Trust::read(&path).unwrap();
            let result = trust.verify(&sent[0], &sent[1..], Purpose::Client, UnixTime::now());
            match is_accepted {
                true => result.expect(options),
                false => assert_refused(result, "may not issue"),
            }
        }
    }
}

#[tokio::test]
async fn an_expired_authority_in_the_trust_file_vouches_as_in_java() {
    let (directory, mut expired) = (tempfile::tempdir().unwrap(), parameters("old", &[]));
    expired.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    expired.not_after = date_time_ymd(2000, 1, 1);
    let ca = TestCa::with_parameters(directory.path(), expired);
    let (server, client) = (ca.server_settings(), ca.client_settings(Some("a")));
    assert_eq!(
        handshake(&server, &client, "localhost").await,
        Ok(Some("a".to_owned()))
    );
}
