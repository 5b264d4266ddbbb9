//! Pulsar's authentication plugin names and their parameters.

use crate::credentials::{Credentials, CredentialsError, url};
use serde_json::Value;
use std::collections::BTreeMap;

const PACKAGE: &str = "org.apache.pulsar.client.impl.auth.";

pub(crate) fn parse(plugin: &str, text: &str) -> Result<Credentials, CredentialsError> {
    match plugin.strip_prefix(PACKAGE).unwrap_or(plugin) {
        "" | "AuthenticationDisabled" => Ok(Credentials::none()),
        "AuthenticationToken" | "token" => token(text),
        "AuthenticationBasic" | "basic" => {
            let mut parameters = Parameters::parse(text)?;
            let user = parameters.require("userId")?;
            Ok(Credentials::basic(&user, &parameters.require("password")?))
        }
        "AuthenticationTls" | "tls" => {
            let mut parameters = Parameters::parse(text)?;
            let certificate = parameters.require("tlsCertFile")?;
            let key = parameters.require("tlsKeyFile")?;
            Ok(Credentials::tls(certificate, key))
        }
        #[cfg(not(feature = "oauth2"))]
        "oauth2.AuthenticationOAuth2" | "oauth2" => Err(invalid(
            "OAuth 2.0 needs the Cargo feature `oauth2`".to_owned(),
        )),
        #[cfg(feature = "oauth2")]
        "oauth2.AuthenticationOAuth2" | "oauth2" => oauth2(Parameters::parse(text)?),
        "AuthenticationKeyStoreTls" => Err(invalid(format!(
            "Java key stores are not supported; convert the store with `openssl pkcs12 -nodes` \
             and use {PACKAGE}AuthenticationTls"
        ))),
        _ => Err(invalid(format!(
            "the plugin {plugin} is not supported; use AuthenticationToken, AuthenticationBasic, \
             AuthenticationTls or oauth2.AuthenticationOAuth2 of {}",
            PACKAGE.trim_end_matches('.')
        ))),
    }
}

/// `token:TOKEN`, a `file:` URL, `{"token": …}`, `{"file": …}` or the token itself.
fn token(text: &str) -> Result<Credentials, CredentialsError> {
    if let Some(path) = url::file_path(text) {
        return Ok(Credentials::token_file(path));
    }
    if text.starts_with('{') {
        let mut parameters = Parameters::parse(text)?;
        return Ok(match parameters.take("file") {
            Some(path) => Credentials::token_file(path),
            None => Credentials::token(parameters.require("token")?),
        });
    }
    match text.strip_prefix("token:").unwrap_or(text) {
        "" => Err(invalid("the token is missing".to_owned())),
        token => Ok(Credentials::token(token)),
    }
}

#[cfg(feature = "oauth2")]
fn oauth2(mut parameters: Parameters) -> Result<Credentials, CredentialsError> {
    for (name, supported) in [
        ("type", "client_credentials"),
        ("tokenEndpointAuthMethod", "client_secret_post"),
    ] {
        if parameters.take(name).is_some_and(|it| it != supported) {
            return Err(invalid(format!("{name} must be {supported}")));
        }
    }
    let issuer = parameters.require("issuerUrl")?;
    let defaults =
        crate::credentials::OAuth2Settings::new(issuer, parameters.require("privateKey")?);
    let connect_timeout = parameters.duration("connectTimeout")?;
    let read_timeout = parameters.duration("readTimeout")?;
    let settings = crate::credentials::OAuth2Settings {
        audience: parameters.take("audience"),
        scope: parameters.take("scope"),
        trust_certificates: parameters.take("trustCertsFilePath").map(Into::into),
        connect_timeout: connect_timeout.unwrap_or(defaults.connect_timeout),
        read_timeout: read_timeout.unwrap_or(defaults.read_timeout),
        ..defaults
    };
    for name in [
        "tlsCertFile",
        "tlsKeyFile",
        "wellKnownMetadataPath",
        "earlyTokenRefreshPercent",
    ] {
        if parameters.take(name).is_some() {
            return Err(invalid(format!("the parameter {name} is not supported")));
        }
    }
    Credentials::oauth2(settings)
}

struct Parameters(BTreeMap<String, String>);

impl Parameters {
    /// A JSON object, or `name:value,name:value`.
    fn parse(text: &str) -> Result<Parameters, CredentialsError> {
        if !text.starts_with('{') {
            let pairs = text.split(',').filter_map(|pair| pair.split_once(':'));
            let pairs = pairs.map(|(name, value)| (name.trim().to_owned(), value.to_owned()));
            return Ok(Parameters(pairs.collect()));
        }
        let object: BTreeMap<String, Value> = serde_json::from_str(text).map_err(|error| {
            let column = error.column();
            invalid(format!(
                "the parameters are not valid JSON (column {column})"
            ))
        })?;
        let pairs = object.into_iter().filter_map(|(name, value)| match value {
            Value::Null => None,
            Value::String(text) => Some((name, text)),
            other => Some((name, other.to_string())),
        });
        Ok(Parameters(pairs.collect()))
    }

    fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name).filter(|value| !value.is_empty())
    }

    fn require(&mut self, name: &str) -> Result<String, CredentialsError> {
        self.take(name)
            .ok_or_else(|| invalid(format!("the parameter {name} is missing")))
    }

    #[cfg(feature = "oauth2")]
    fn duration(&mut self, name: &str) -> Result<Option<std::time::Duration>, CredentialsError> {
        let parse = |text: String| {
            let duration = text.parse::<jiff::SignedDuration>().ok();
            duration
                .and_then(|it| it.try_into().ok())
                .ok_or_else(|| invalid(format!("{name} must be a duration such as PT10S")))
        };
        self.take(name).map(parse).transpose()
    }
}

fn invalid(text: String) -> CredentialsError {
    CredentialsError::Invalid(text)
}
