//! Finds and fetches an issuer's keys.

use super::key_set::{self, KeySet};
use super::kubernetes::ApiServer;
use crate::KubernetesDiscovery;
use hulse_util::credentials::issuer::{IssuerClient, is_https};
use serde_json::Value;

/// Pulsar's reason label, and the cause.
type Failure = (&'static str, String);

pub(super) enum Source {
    /// One of `openIDAllowedTokenIssuers`.
    Listed(String),
    Kubernetes(ApiServer, KubernetesDiscovery),
}

/// Keys, and the only issuer whose tokens they verify.
pub(super) struct Published {
    pub issuer: String,
    pub keys: KeySet,
}

impl Source {
    /// For the log.
    pub fn name(&self) -> &str {
        match self {
            Source::Listed(issuer) => issuer,
            Source::Kubernetes(..) => "of the Kubernetes cluster",
        }
    }

    pub async fn fetch(
        &self,
        client: &IssuerClient,
        require_https: bool,
    ) -> Result<Published, Failure> {
        let issuer = match self {
            Source::Listed(issuer) => issuer.clone(),
            Source::Kubernetes(server, _) => server.issuer().await.map_err(no_metadata)?,
        };
        let document = match self {
            Source::Kubernetes(server, KubernetesDiscovery::PublicKeys) => {
                server.key_set().await.map_err(no_keys)?
            }
            _ => discover_key_set(&issuer, client, require_https).await?,
        };
        let keys = key_set::parse(&document);
        let keys = keys.ok_or_else(|| no_keys("the response is not a key set".to_owned()))?;
        Ok(Published { issuer, keys })
    }
}

async fn discover_key_set(
    issuer: &str,
    client: &IssuerClient,
    require_https: bool,
) -> Result<Value, Failure> {
    let check = |field: &str, url: &str| match is_https(url) {
        Ok(false) if require_https => Err(no_metadata(format!("{field} does not use https"))),
        Ok(_) => Ok(()),
        Err(cause) => Err(no_metadata(format!("{field}: {cause}"))),
    };
    check("issuer", issuer)?;
    let metadata = client.discover(issuer).await.map_err(no_metadata)?;
    if metadata["issuer"] != issuer {
        let cause = "its discovery document names another issuer";
        return Err(("ISSUER_MISMATCH", cause.to_owned()));
    }
    let url = metadata["jwks_uri"].as_str().unwrap_or_default();
    check("jwks_uri", url)?;
    client.get(url).await.map_err(no_keys)
}

fn no_metadata(cause: String) -> Failure {
    ("ERROR_RETRIEVING_PROVIDER_METADATA", cause)
}

fn no_keys(cause: String) -> Failure {
    ("ERROR_RETRIEVING_PUBLIC_KEY", cause)
}
