//! The file that `metadataStoreConfigPath` names: Java properties for ZooKeeper, and YAML with one
//! `key: value` per line for etcd. Without a file, the properties may be JVM options.

use super::properties::{self, Property};
use super::secrets::printable;
use hulse_remote_metadata::{Credentials, TlsOptions};
use std::path::{Path, PathBuf};

/// What a file sets. `None` where it leaves TLS or authentication off.
pub type Security = (Option<TlsOptions>, Option<Credentials>);

/// Reads the file of the store at `url`.
pub fn read(path: &Path, url: &str) -> Result<Security, String> {
    let text = hulse_util::text_file::read(path).map_err(|error| error.to_string());
    let options = text.and_then(|text| parse(&text, url));
    options.map_err(|reason| format!("{}: {reason}", path.display()))
}

/// Reads the `-Dzookeeper.` options in `PULSAR_EXTRA_OPTS`, if the store at `url` is ZooKeeper.
pub fn parse_jvm_options(words: &str, url: &str) -> Result<Option<TlsOptions>, String> {
    if url.trim().starts_with("etcd:") {
        return Ok(None);
    }
    let (mut is_enabled, mut options) = (false, TlsOptions::default());
    let properties = words
        .split_whitespace()
        .filter_map(|word| word.strip_prefix("-D")?.split_once('='));
    for (key, value) in properties.filter(|(key, _)| key.starts_with("zookeeper.")) {
        zookeeper(key, value, &mut is_enabled, &mut options)
            .map_err(|reason| format!("PULSAR_EXTRA_OPTS: {} {reason}", printable(key)))?;
    }
    Ok(is_enabled.then_some(options))
}

/// Errors show no values, which may be passwords.
fn parse(text: &str, url: &str) -> Result<Security, String> {
    let (mut is_enabled, mut options) = (url.contains("https://"), TlsOptions::default());
    let mut credentials = Credentials::default();
    if url.trim().starts_with("etcd:") {
        for (line, text) in (1..).zip(text.lines().map(str::trim)) {
            etcd(text, &mut is_enabled, &mut options, &mut credentials)
                .map_err(|reason| format!("line {line}: {reason}"))?;
        }
    } else {
        let properties = properties::parse(text)
            .map_err(|error| format!("line {}: invalid \\u escape", error.line))?;
        for Property { key, value, line } in properties {
            zookeeper(&key, &value, &mut is_enabled, &mut options)
                .map_err(|reason| format!("line {line}: {} {reason}", printable(&key)))?;
        }
    }
    let credentials = match (credentials.user.is_empty(), credentials.password.is_empty()) {
        (true, true) => None,
        (false, false) => Some(credentials),
        _ => return Err("user and password must be set together".to_owned()),
    };
    Ok((is_enabled.then_some(options), credentials))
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
        // The files are always read again for a new connection.
        "client.certReload" => {}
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
    line: &str,
    is_enabled: &mut bool,
    options: &mut TlsOptions,
    credentials: &mut Credentials,
) -> Result<(), &'static str> {
    if line.is_empty() || line.starts_with('#') {
        return Ok(());
    }
    let (key, value) = line.split_once(':').unwrap_or((line, ""));
    let value = &yaml_scalar(value.trim()).ok_or("the quoted value is invalid")?;
    let settings = &mut options.settings;
    match key.trim_end() {
        "user" => credentials.user.clone_from(value),
        "password" => credentials.password.clone_from(value),
        "useTls" => *is_enabled |= switch(value).map_err(|_| "useTls must be true or false")?,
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
                "the key is not one of user, password, useTls, tlsProvider, tlsTrustCertsFilePath, tlsCertificateFilePath, tlsKeyFilePath and authority",
            );
        }
    }
    Ok(())
}

/// A plain or quoted value that a comment may follow. Escapes in double quotes are JSON's.
fn yaml_scalar(text: &str) -> Option<String> {
    if text.starts_with('"') {
        let mut values = serde_json::Deserializer::from_str(text).into_iter();
        return values.next()?.ok();
    }
    if let Some(rest) = text.strip_prefix('\'') {
        let rest = rest.replace("''", "\n");
        return Some(rest.split_once('\'')?.0.replace('\n', "'"));
    }
    let plain = text.split(" #").next()?.trim_end();
    let is_null = plain.starts_with('#') || ["null", "~"].contains(&plain);
    Some(if is_null { "" } else { plain }.to_owned())
}

#[cfg(test)]
mod tests;
