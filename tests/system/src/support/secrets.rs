//! The certificates, keys and tokens of a secured broker and its clients, as files in one directory.

use anyhow::{Context, Result, ensure};
use hulse_util::tls::test_certificates::TestCa;
use jsonwebtoken::{EncodingKey, Header};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};
use xtask::run::run_checked;

/// The package of the broker's authentication providers.
pub const PROVIDERS: &str = "org.apache.pulsar.broker.authentication";

/// The package of the client's authentication plugins.
pub const PLUGINS: &str = "org.apache.pulsar.client.impl.auth";

/// `myName` with `myPassword`, the example in the Apache HTTP Server's manual.
const HTPASSWD: &str = "myName:rqXexS6ZhobKA\n";

const TIMEOUT: Duration = Duration::from_secs(180);
const SHORT_TOKEN_SECONDS: u64 = 6;

/// The superuser is `admin`. `app` and `myName` get permissions, `stranger` does not.
pub struct Secrets {
    directory: PathBuf,
    /// Issues the certificates.
    pub ca: TestCa,
    token_key: EncodingKey,
}

/// A response that is not an error.
pub struct Response {
    /// The target of a redirect, or empty.
    pub location: String,
    /// The body.
    pub body: String,
}

/// The time as in a token.
pub fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

impl Secrets {
    /// Writes the files.
    pub fn new(directory: &Path) -> Result<Secrets> {
        let mut key = [0; 32];
        getrandom::fill(&mut key)?;
        let secrets = Secrets {
            directory: directory.to_owned(),
            ca: TestCa::new(directory),
            token_key: EncodingKey::from_secret(&key)?,
        };
        secrets.write("token.key", key)?;
        for (name, hosts) in [("broker", &["localhost", "127.0.0.1"][..]), ("app", &[])] {
            let files = secrets.ca.issue_rsa(name, hosts);
            std::fs::rename(files.certificate, secrets.path(&format!("{name}.cert.pem")))?;
            std::fs::rename(files.key, secrets.path(&format!("{name}.key.pem")))?;
        }
        for role in ["admin", "app", "stranger"] {
            secrets.write(&format!("{role}.token"), secrets.token(role, 86_400)?)?;
        }
        secrets.write("htpasswd", HTPASSWD)?;
        secrets.write(
            "basic.json",
            r#"{"userId":"myName","password":"myPassword"}"#,
        )?;
        Ok(secrets)
    }

    /// The path of one of the files.
    pub fn path(&self, name: &str) -> String {
        self.directory.join(name).display().to_string()
    }

    /// The text of one of the files.
    pub fn read(&self, name: &str) -> Result<String> {
        std::fs::read_to_string(self.path(name)).with_context(|| self.path(name))
    }

    /// Replaces a file atomically.
    pub fn write(&self, name: &str, contents: impl AsRef<[u8]>) -> Result<()> {
        std::fs::write(self.path("new"), contents)?;
        std::fs::rename(self.path("new"), self.path(name)).with_context(|| self.path(name))
    }

    fn token(&self, role: &str, seconds: u64) -> Result<String> {
        let claims = json!({"sub": role, "exp": now() + seconds});
        Ok(jsonwebtoken::encode(
            &Header::default(),
            &claims,
            &self.token_key,
        )?)
    }

    /// Writes a new `short.token`.
    pub fn renew_short_token(&self) -> Result<()> {
        self.write("short.token", self.token("app", SHORT_TOKEN_SECONDS)?)
    }

    /// TLS, tokens and authorization, for Hulse or Apache Pulsar.
    pub fn broker_settings(&self, [binary_port, web_port]: [u16; 2]) -> Vec<String> {
        vec![
            "advertisedAddress=localhost".to_owned(),
            format!("brokerServicePortTls={binary_port}"),
            format!("webServicePortTls={web_port}"),
            format!("tlsCertificateFilePath={}", self.path("broker.cert.pem")),
            format!("tlsKeyFilePath={}", self.path("broker.key.pem")),
            format!("tlsTrustCertsFilePath={}", self.path("ca.pem")),
            "authenticationEnabled=true".to_owned(),
            format!("authenticationProviders={PROVIDERS}.AuthenticationProviderToken"),
            format!("tokenSecretKey=file://{}", self.path("token.key")),
            "authorizationEnabled=true".to_owned(),
            "superUserRoles=admin".to_owned(),
            format!("brokerClientAuthenticationPlugin={PLUGINS}.AuthenticationToken"),
            format!(
                "brokerClientAuthenticationParameters=file://{}",
                self.path("admin.token")
            ),
        ]
    }

    /// The options of `pulsar-perf` for the role `app`.
    pub fn perf_options(&self) -> Vec<String> {
        vec![
            format!("--trust-cert-file={}", self.path("ca.pem")),
            format!("--auth-plugin={PLUGINS}.AuthenticationToken"),
            format!("--auth-params=file://{}", self.path("app.token")),
        ]
    }

    /// The options of Hulse's commands for the role `app`.
    pub fn hulse_options(&self) -> Vec<String> {
        vec![
            format!("--tls-trust-certs={}", self.path("ca.pem")),
            format!("--token-file={}", self.path("app.token")),
        ]
    }

    /// Lets `app` and `myName` produce and consume in `public/default`.
    pub fn grant(&self, web: &str) -> Result<()> {
        for role in ["app", "myName"] {
            let url = format!("{web}/admin/v2/namespaces/public/default/permissions/{role}");
            self.request("POST", &url, r#"["produce","consume"]"#)?;
        }
        Ok(())
    }

    /// Sends a request as the superuser, with curl. A redirect is not followed.
    pub fn request(&self, method: &str, url: &str, body: &str) -> Result<Response> {
        let mut curl = Command::new("curl");
        curl.args([
            "-sS",
            "--noproxy",
            "*",
            "--cacert",
            &self.path("ca.pem"),
            "-X",
            method,
            url,
        ])
        .args([
            "-H",
            &format!("Authorization: Bearer {}", self.read("admin.token")?),
        ])
        .args(["-H", "Content-Type: application/json"])
        .args(["-w", "\n%{http_code} %{redirect_url}"]);
        if !body.is_empty() {
            curl.args(["-d", body]);
        }
        let output = run_checked(&mut curl, TIMEOUT)?;
        let (body, end) = output.rsplit_once('\n').context("curl printed no status")?;
        let (status, location) = end.split_once(' ').unwrap_or((end, ""));
        ensure!(
            status.parse::<u16>()? < 400,
            "{method} {url}: {status} {body}"
        );
        Ok(Response {
            location: location.to_owned(),
            body: body.to_owned(),
        })
    }
}
