//! The file that `metadataStoreConfigPath` names: Java properties for ZooKeeper, and YAML with one
//! `key: value` per line for etcd.

use super::properties::{self, Property};
use super::secrets::printable;
use hulse_remote_metadata::TlsOptions;
use std::path::{Path, PathBuf};

/// The TLS options for the store at `url`, or `None` if the file leaves TLS off.
pub fn read(path: &Path, url: &str) -> Result<Option<TlsOptions>, String> {
    let text = std::fs::read_to_string(path).map_err(|error| error.to_string());
    let options = text.and_then(|text| parse(&text, url));
    options.map_err(|reason| format!("{}: {reason}", path.display()))
}

fn parse(text: &str, url: &str) -> Result<Option<TlsOptions>, String> {
    let properties = properties::parse(text)
        .map_err(|error| format!("line {}: invalid \\u escape", error.line))?;
    let apply = match url.trim().starts_with("etcd:") {
        true => etcd,
        false => zookeeper,
    };
    let (mut is_enabled, mut options) = (url.contains("https://"), TlsOptions::default());
    for Property { key, value, line } in properties {
        // Values may be passwords.
        let failed = |reason| format!("line {line}: {} {reason}", printable(&key));
        apply(&key, &value, &mut is_enabled, &mut options).map_err(failed)?;
    }
    Ok(is_enabled.then_some(options))
}

fn switch(value: &str) -> Result<bool, &'static str> {
    let value = value.to_ascii_lowercase().parse();
    value.map_err(|_| "must be true or false")
}

fn file(value: &str) -> Option<PathBuf> {
    (!value.is_empty()).then(|| value.into())
}

fn zookeeper(
    key: &str,
    value: &str,
    is_enabled: &mut bool,
    options: &mut TlsOptions,
) -> Result<(), &'static str> {
    let settings = &mut options.settings;
    match key.strip_prefix("zookeeper.").unwrap_or_default() {
        "client.secure" => *is_enabled = switch(value)?,
        "ssl.keyStore.location" => {
            (settings.certificate, settings.key) = (file(value), file(value))
        }
        "ssl.trustStore.location" => settings.trust_certificates = file(value),
        "ssl.hostnameVerification" => settings.verify_hostname = switch(value)?,
        // A file's contents show its type, and only PEM files without a password are accepted.
        "clientCnxnSocket"
        | "ssl.keyStore.type"
        | "ssl.keyStore.password"
        | "ssl.trustStore.type"
        | "ssl.trustStore.password" => {}
        "sasl.client" | "ssl.crl" | "ssl.ocsp" => {
            if switch(value)? {
                return Err("is not supported, and must not be ignored: set it to false");
            }
        }
        _ => tracing::warn!("the ZooKeeper client setting {} is ignored", printable(key)),
    }
    Ok(())
}

fn etcd(
    key: &str,
    value: &str,
    is_enabled: &mut bool,
    options: &mut TlsOptions,
) -> Result<(), &'static str> {
    let value = match value.strip_prefix(['"', '\'']) {
        Some(rest) => rest.split(&value[..1]).next().unwrap_or_default(),
        None if value.starts_with('#') || ["null", "~"].contains(&value) => "",
        None => value.split(" #").next().unwrap_or_default().trim(),
    };
    let settings = &mut options.settings;
    match key {
        "useTls" => *is_enabled |= switch(value)?,
        "tlsTrustCertsFilePath" => settings.trust_certificates = file(value),
        "tlsCertificateFilePath" => settings.certificate = file(value),
        "tlsKeyFilePath" => settings.key = file(value),
        "authority" => {
            let host = value.split(':').next().filter(|host| !host.is_empty());
            options.authority = host.map(str::to_owned);
        }
        "tlsProvider" | "---" => {}
        _ => {
            return Err(
                "is not one of useTls, tlsProvider, tlsTrustCertsFilePath, tlsCertificateFilePath, tlsKeyFilePath and authority",
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::parse;

    #[test]
    fn zookeepers_properties_are_read() {
        let files =
            "zookeeper.ssl.keyStore.location=/k.pem\nzookeeper.ssl.trustStore.location=/t.pem\n";
        assert_eq!(parse(files, "zk:a:1"), Ok(None));
        let text = format!("{files}zookeeper.client.secure=true");
        let settings = parse(&text, "zk:a:1").unwrap().unwrap().settings;
        assert_eq!(settings.key, Some("/k.pem".into()));
        assert_eq!(settings.certificate, settings.key);
        assert_eq!(settings.trust_certificates, Some("/t.pem".into()));
        assert!(settings.verify_hostname);
    }

    #[test]
    fn etcds_yaml_is_read() {
        let text = "---\nuseTls: true # on\ntlsProvider: JDK\ntlsTrustCertsFilePath: \"/a #b\"\n\
                    tlsKeyFilePath: '/k'\ntlsCertificateFilePath:\nauthority: etcd-ssl:2379";
        let options = parse(text, "etcd:http://a:1").unwrap().unwrap();
        assert_eq!(options.settings.trust_certificates, Some("/a #b".into()));
        assert_eq!(options.settings.key, Some("/k".into()));
        assert_eq!(options.settings.certificate, None);
        assert_eq!(options.authority.as_deref(), Some("etcd-ssl"));
        assert_eq!(parse("useTls: false", "etcd:http://a:1"), Ok(None));
        assert!(
            parse("useTls: false", "etcd:https://a:1")
                .unwrap()
                .is_some()
        );
    }

    #[test]
    fn a_request_for_security_is_never_ignored() {
        for (text, url, cause) in [
            ("{useTls: true}", "etcd:a", "line 1: {useTls is not one of"),
            ("useTls: yes", "etcd:a", "must be true or false"),
            ("zookeeper.sasl.client=true", "zk:a", "must not be ignored"),
        ] {
            let error = parse(text, url).unwrap_err();
            assert!(error.contains(cause), "{error}");
        }
    }
}
