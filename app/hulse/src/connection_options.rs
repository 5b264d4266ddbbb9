//! The credentials and TLS options of every command that connects to a broker.

use clap::Args;
use hulse_connection::ConnectionSettings;
use hulse_credentials::Credentials;
use hulse_tls::{ClientSettings, Connector};
use std::path::PathBuf;

/// How to authenticate to a broker and verify it.
#[derive(Args, Default)]
#[command(next_help_heading = "Security")]
pub struct ConnectionOptions {
    /// Authenticate with this token. Other users of the machine can see arguments, so prefer the
    /// variable or --token-file [env: HULSE_TOKEN]
    #[arg(long, value_name = "TOKEN", group = "credentials")]
    token: Option<String>,
    /// Authenticate with the token in this file, read again for each refresh [env:
    /// HULSE_TOKEN_FILE]
    #[arg(long, value_name = "FILE", group = "credentials")]
    token_file: Option<PathBuf>,
    /// Authenticate with token, basic, tls, oauth2, or the same by Pulsar's class name [env:
    /// HULSE_AUTH_PLUGIN]
    #[arg(long, value_name = "NAME", group = "credentials")]
    auth_plugin: Option<String>,
    /// The plugin's parameters, as in Pulsar [env: HULSE_AUTH_PARAMS]
    #[arg(long, value_name = "TEXT", requires = "auth_plugin")]
    auth_params: Option<String>,
    /// The PEM certificates to verify the broker against, instead of the system's [env:
    /// HULSE_TLS_TRUST_CERTS]
    #[arg(long, value_name = "FILE")]
    tls_trust_certs: Option<PathBuf>,
    /// A PEM client certificate. Without other credentials it also authenticates [env:
    /// HULSE_TLS_CERT]
    #[arg(long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// The certificate's PEM key [env: HULSE_TLS_KEY]
    #[arg(long, value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// Accept any certificate of the broker
    #[arg(long)]
    tls_allow_insecure: bool,
    /// Accept a trusted certificate that names another host
    #[arg(long)]
    tls_no_hostname_verification: bool,
}

/// The way to authenticate that the options select.
pub enum AuthMethod {
    None,
    Token(String),
    TokenFile(PathBuf),
    /// A certificate and its key.
    Tls(PathBuf, PathBuf),
    /// A plugin's name and parameters.
    Plugin(String, String),
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn file(option: &Option<PathBuf>, name: &str) -> Option<PathBuf> {
    option.clone().or_else(|| variable(name).map(PathBuf::from))
}

impl ConnectionOptions {
    /// The credentials of `auth_method`.
    pub fn credentials(&self) -> Result<Credentials, String> {
        Ok(match self.auth_method()? {
            AuthMethod::None => Credentials::none(),
            AuthMethod::Token(token) => Credentials::token(token),
            AuthMethod::TokenFile(path) => Credentials::token_file(path),
            AuthMethod::Tls(certificate, key) => Credentials::tls(certificate, key),
            AuthMethod::Plugin(name, parameters) => {
                Credentials::from_plugin(&name, &parameters).map_err(|error| error.to_string())?
            }
        })
    }

    /// How to authenticate. Any option takes precedence over all variables.
    pub fn auth_method(&self) -> Result<AuthMethod, String> {
        let parameters = || {
            let parameters = self.auth_params.clone();
            parameters.or_else(|| variable("HULSE_AUTH_PARAMS"))
        };
        let options = (
            self.token.clone(),
            self.token_file.clone(),
            self.auth_plugin.clone(),
        );
        let chosen = match options {
            (None, None, None) => (
                variable("HULSE_TOKEN"),
                file(&None, "HULSE_TOKEN_FILE"),
                variable("HULSE_AUTH_PLUGIN"),
            ),
            options => options,
        };
        match chosen {
            (Some(token), None, None) => Ok(AuthMethod::Token(token)),
            (None, Some(path), None) => Ok(AuthMethod::TokenFile(path)),
            (None, None, Some(name)) => {
                Ok(AuthMethod::Plugin(name, parameters().unwrap_or_default()))
            }
            (None, None, None) => Ok(match self.certificate() {
                (Some(certificate), Some(key)) => AuthMethod::Tls(certificate, key),
                _ => AuthMethod::None,
            }),
            _ => Err(
                "set only one of HULSE_TOKEN, HULSE_TOKEN_FILE and HULSE_AUTH_PLUGIN".to_owned(),
            ),
        }
    }

    fn certificate(&self) -> (Option<PathBuf>, Option<PathBuf>) {
        (
            file(&self.tls_cert, "HULSE_TLS_CERT"),
            file(&self.tls_key, "HULSE_TLS_KEY"),
        )
    }

    /// The TLS settings for `url`. A TLS option with a plain URL is an error, because the
    /// credentials would be sent in the clear against the user's intent.
    pub fn tls_settings(&self, url: &str) -> Result<ClientSettings, String> {
        if !url.starts_with("pulsar+ssl://") && !url.starts_with("https://") {
            let files = [&self.tls_trust_certs, &self.tls_cert, &self.tls_key];
            let has_option = files.iter().any(|file| file.is_some())
                || self.tls_allow_insecure
                || self.tls_no_hostname_verification;
            return match has_option {
                true => Err(format!(
                    "the --tls options need a pulsar+ssl:// or https:// URL, not {url}"
                )),
                false => Ok(ClientSettings::default()),
            };
        }
        let (certificate, key) = match self.credentials()?.client_certificate() {
            Some((certificate, key)) => (Some(certificate.into()), Some(key.into())),
            None => self.certificate(),
        };
        Ok(ClientSettings {
            trust_certificates: file(&self.tls_trust_certs, "HULSE_TLS_TRUST_CERTS"),
            certificate,
            key,
            allow_insecure: self.tls_allow_insecure,
            verify_hostname: !self.tls_no_hostname_verification,
            ..ClientSettings::default()
        })
    }

    /// The credentials, and a connector with the files read.
    pub fn settings(&self, url: &str) -> Result<ConnectionSettings, String> {
        Ok(ConnectionSettings {
            credentials: self.credentials()?,
            tls: Connector::new(&self.tls_settings(url)?).map_err(|error| error.to_string())?,
            ..ConnectionSettings::default()
        })
    }
}
