//! Requests to the Kubernetes API server, as the broker's service account.
//!
//! The account's token goes only to two fixed paths of the configured URL, over TLS that is verified
//! against the account's `ca.crt`. No URL from a response or from a client's token gets it.

use crate::{OpenIdSettings, SetupError};
use hulse_util::credentials::Credentials;
use hulse_util::credentials::issuer::{IssuerClient, is_https};
use serde_json::Value;
use std::path::Path;

const POD_DIRECTORY: &str = "/var/run/secrets/kubernetes.io/serviceaccount";

pub(super) struct ApiServer {
    url: String,
    client: IssuerClient,
    /// Read for each request, because Kubernetes replaces it.
    token: Credentials,
}

impl ApiServer {
    pub fn new(settings: &OpenIdSettings) -> Result<ApiServer, SetupError> {
        let url = match settings.kubernetes_url.as_str() {
            "" => url_in_pod().ok_or_else(|| {
                SetupError::new(
                    "openIDFallbackDiscoveryMode needs hulse.kubernetesApiUrl, or a pod's \
                     KUBERNETES_SERVICE_HOST and KUBERNETES_SERVICE_PORT",
                )
            })?,
            url => url.trim_end_matches('/').to_owned(),
        };
        if is_https(&url) != Ok(true) {
            return Err(SetupError::new("expected an https:// URL").of("hulse.kubernetesApiUrl"));
        }
        let directory = Path::new(match settings.service_account_directory.as_str() {
            "" => POD_DIRECTORY,
            directory => directory,
        });
        let unusable = |text| SetupError(text).of("hulse.kubernetesServiceAccountDirectory");
        let (token, trusted) = (directory.join("token"), directory.join("ca.crt"));
        hulse_util::text_file::read(&token)
            .map_err(|error| unusable(format!("{}: {error}", token.display())))?;
        let client = IssuerClient::new(
            Some(&trusted),
            settings.connect_timeout,
            settings.read_timeout,
        );
        Ok(ApiServer {
            url,
            client: client.map_err(unusable)?,
            token: Credentials::token_file(token),
        })
    }

    /// The issuer of the cluster's service account tokens.
    pub async fn issuer(&self) -> Result<String, String> {
        let document = self.get("/.well-known/openid-configuration").await?;
        let issuer = document["issuer"].as_str().map(str::to_owned);
        issuer.ok_or_else(|| "its discovery document names no issuer".to_owned())
    }

    pub async fn key_set(&self) -> Result<Value, String> {
        self.get("/openid/v1/jwks").await
    }

    async fn get(&self, path: &'static str) -> Result<Value, String> {
        let url = format!("{}{path}", self.url);
        let document = self.client.get_as(&url, &self.token).await;
        document.map_err(|cause| format!("the API server's {path}: {cause}"))
    }
}

fn url_in_pod() -> Option<String> {
    let host = std::env::var("KUBERNETES_SERVICE_HOST").ok()?;
    let port = std::env::var("KUBERNETES_SERVICE_PORT").ok()?;
    Some(match host.contains(':') {
        true => format!("https://[{host}]:{port}"),
        false => format!("https://{host}:{port}"),
    })
}
