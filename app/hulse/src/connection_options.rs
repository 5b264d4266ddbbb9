//! The credentials and TLS options of every command that connects to a broker.

use crate::context::{Context, Contexts};
use crate::endpoint::is_tls;
use clap::Args;
use hulse_connection::ConnectionSettings;
use hulse_util::credentials::Credentials;
use hulse_util::tls::{ClientSettings, Connector};
use std::path::PathBuf;

/// How to authenticate to a broker and verify it.
#[derive(Args, Clone, Default)]
#[command(next_help_heading = "Security")]
pub struct ConnectionOptions {
    /// Take the URL, credentials and TLS settings from this saved context [env: HULSE_CONTEXT]
    #[arg(global = true, long, value_name = "NAME")]
    context: Option<String>,
    /// Take them from Pulsar's client.conf [env: PULSAR_CLIENT_CONF]
    #[arg(global = true, long, value_name = "FILE", conflicts_with = "context")]
    client_conf: Option<PathBuf>,
    /// Authenticate with this token. Other users of the machine can see arguments, so prefer the
    /// variable or --token-file [env: HULSE_TOKEN]
    #[arg(global = true, long, value_name = "TOKEN", group = "credentials")]
    token: Option<String>,
    /// Authenticate with the token in this file, read again for each refresh [env:
    /// HULSE_TOKEN_FILE]
    #[arg(global = true, long, value_name = "FILE", group = "credentials")]
    token_file: Option<PathBuf>,
    /// Authenticate with token, basic, tls, oauth2, or the same by Pulsar's class name [env:
    /// HULSE_AUTH_PLUGIN]
    #[arg(global = true, long, value_name = "NAME", group = "credentials")]
    auth_plugin: Option<String>,
    /// The plugin's parameters, as in Pulsar [env: HULSE_AUTH_PARAMS]
    #[arg(global = true, long, value_name = "TEXT", requires = "auth_plugin")]
    auth_params: Option<String>,
    /// The PEM certificates to verify the broker against, instead of the system's [env:
    /// HULSE_TLS_TRUST_CERTS]
    #[arg(global = true, long, value_name = "FILE")]
    tls_trust_certs: Option<PathBuf>,
    /// A PEM client certificate. Without other credentials it also authenticates [env:
    /// HULSE_TLS_CERT]
    #[arg(global = true, long, value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// The certificate's PEM key [env: HULSE_TLS_KEY]
    #[arg(global = true, long, value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// Accept any certificate of the broker
    #[arg(global = true, long)]
    tls_allow_insecure: bool,
    /// Accept a trusted certificate that names another host
    #[arg(global = true, long)]
    tls_no_hostname_verification: bool,
    /// Whether to verify it whatever the context says.
    #[arg(skip)]
    pub requires_hostname_verification: bool,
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

/// An environment variable that is not empty.
pub fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn file(option: &Option<PathBuf>, name: &str) -> Option<PathBuf> {
    option.clone().or_else(|| variable(name).map(PathBuf::from))
}

impl ConnectionOptions {
    /// Whether an option, as opposed to a variable or a default, selects a context.
    pub fn names_context(&self) -> bool {
        self.context.is_some() || self.client_conf.is_some()
    }

    /// The context that an option selects, else a variable, else `hulse contexts use`.
    pub fn context(&self) -> Result<Context, String> {
        let contexts = Contexts::of_user();
        let chosen = match self.names_context() {
            true => (self.context.clone(), self.client_conf.clone()),
            false => (variable("HULSE_CONTEXT"), file(&None, "PULSAR_CLIENT_CONF")),
        };
        match chosen {
            (Some(name), _) => contexts.read(&name),
            (None, Some(path)) => Context::read(&path),
            (None, None) => {
                (contexts.current()?).map_or(Ok(Context::default()), |it| contexts.read(&it))
            }
        }
    }

    /// These options, with the context's settings where neither an option nor a variable has any.
    pub fn with_defaults(&self, context: &Context, url: &str) -> ConnectionOptions {
        let mut options = self.clone();
        if matches!(self.auth_method(), Ok(AuthMethod::None)) {
            options.auth_plugin = context.get("authPlugin").map(str::to_owned);
            options.auth_params = context.get("authParams").map(str::to_owned);
        }
        if is_tls(url) {
            let saved = |key| context.get(key).map(PathBuf::from);
            options.tls_trust_certs = self.trust_certs().or(saved("tlsTrustCertsFilePath"));
            if self.certificate() == (None, None) {
                options.tls_cert = saved("tlsCertificateFilePath");
                options.tls_key = saved("tlsKeyFilePath");
            }
            options.tls_allow_insecure |= context.flag("tlsAllowInsecureConnection") == Some(true);
            options.tls_no_hostname_verification |= !self.requires_hostname_verification
                && context.flag("tlsEnableHostnameVerification") == Some(false);
        }
        options
    }

    /// The options as a context, on top of the one that they name.
    pub fn to_context(&self) -> Result<Context, String> {
        const TOKEN: &str = "org.apache.pulsar.client.impl.auth.AuthenticationToken";
        let absolute = |path: &PathBuf| match std::path::absolute(path) {
            Ok(path) => Ok(path.display().to_string()),
            Err(error) => Err(format!("invalid path '{}': {error}", path.display())),
        };
        let mut context = match self.names_context() {
            true => self.context()?,
            false => Context::default(),
        };
        self.credentials()?;
        let plugin = match self.auth_method()? {
            AuthMethod::None | AuthMethod::Tls(..) => None,
            AuthMethod::Token(token) => Some((TOKEN.to_owned(), format!("token:{token}"))),
            AuthMethod::TokenFile(path) => {
                Some((TOKEN.to_owned(), format!("file://{}", absolute(&path)?)))
            }
            AuthMethod::Plugin(name, parameters) => Some((name, parameters)),
        };
        if let Some((name, parameters)) = plugin {
            context.set("authPlugin", name);
            context.set("authParams", parameters);
        }
        let (certificate, key) = self.certificate();
        for (key, path) in [
            ("tlsTrustCertsFilePath", self.trust_certs()),
            ("tlsCertificateFilePath", certificate),
            ("tlsKeyFilePath", key),
        ] {
            if let Some(path) = path {
                context.set(key, absolute(&path)?);
            }
        }
        if self.tls_allow_insecure {
            context.set("tlsAllowInsecureConnection", "true");
        }
        if self.tls_no_hostname_verification {
            context.set("tlsEnableHostnameVerification", "false");
        }
        Ok(context)
    }

    fn trust_certs(&self) -> Option<PathBuf> {
        file(&self.tls_trust_certs, "HULSE_TLS_TRUST_CERTS")
    }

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
            // Every JSON Web Token begins so, and the error of a missing file would show it.
            (None, Some(path), None)
                if path.to_string_lossy().starts_with("eyJ") && !path.exists() =>
            {
                Err("--token-file and HULSE_TOKEN_FILE take a path, but this is a token".to_owned())
            }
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
        if !is_tls(url) {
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
            trust_certificates: self.trust_certs(),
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
