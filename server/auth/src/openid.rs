//! `AuthenticationProviderOpenID`: tokens signed with the keys that allowed issuers publish.
//!
//! A token only selects among the configured issuers and that of the Kubernetes cluster. Nothing in
//! it is ever fetched.

pub(crate) mod key_set;

mod key_cache;
mod kubernetes;
mod source;

use crate::jwt::{self, PREMATURE, Unverified, WRONG_ALGORITHM, WRONG_AUDIENCE, invalid_claim};
use crate::{Identity, OpenIdSettings, Rejection, SetupError};
use hulse_util::credentials::issuer::IssuerClient;
use key_cache::{KeyCache, UNKNOWN_ISSUER, UNKNOWN_KEY};
use kubernetes::ApiServer;
use source::Source;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

pub(crate) struct OpenIdProvider {
    settings: Arc<OpenIdSettings>,
    issuers: BTreeMap<String, Arc<KeyCache>>,
    /// For tokens whose issuer is not listed.
    kubernetes: Option<Arc<KeyCache>>,
}

impl OpenIdProvider {
    pub fn new(settings: &OpenIdSettings) -> Result<OpenIdProvider, SetupError> {
        let trusted = Some(Path::new(&settings.trust_certificates));
        let trusted = trusted.filter(|path| !path.as_os_str().is_empty());
        let client = IssuerClient::new(trusted, settings.connect_timeout, settings.read_timeout)
            .map_err(|error| SetupError(error).of("openIDTokenIssuerTrustCertsFilePath"))?;
        let settings = Arc::new(settings.clone());
        let cache = |source| Arc::new(KeyCache::new(source, Arc::clone(&settings), client.clone()));
        let listed = |issuer: &String| (issuer.clone(), cache(Source::Listed(issuer.clone())));
        let issuers = settings.issuers.iter().map(listed).collect();
        let kubernetes = match settings.kubernetes_discovery {
            Some(mode) => Some(cache(Source::Kubernetes(ApiServer::new(&settings)?, mode))),
            None => None,
        };
        Ok(OpenIdProvider {
            settings,
            issuers,
            kubernetes,
        })
    }

    pub async fn authenticate(
        &self,
        token: &str,
        now_ms: impl Fn() -> u64,
    ) -> Result<Identity, Rejection> {
        // The decoded token is not kept while waiting, because it can be many times larger.
        let (cache, issuer, key_id) = self.select_key(&Unverified::decode(token)?)?;
        let key = cache.key(&issuer, &key_id).await?;
        let (token, settings, now_ms) = (Unverified::decode(token)?, &self.settings, now_ms());
        if key.algorithm.is_some() && key.algorithm.as_deref() != token.header("alg") {
            return Err(WRONG_ALGORITHM);
        }
        let token = token.verify(&key.key, now_ms, settings.leeway)?;
        let time = |claim| jwt::time_ms(token.claims(), claim);
        let (Some(issued_at), Some(_), Some(_)) =
            (time("iat")?, time("exp")?, token.strings("sub").next())
        else {
            return Err(invalid_claim("the token lacks iat, exp or sub"));
        };
        if issued_at > jwt::add(now_ms, settings.leeway) {
            return Err(PREMATURE);
        }
        let is_allowed = |audience: &str| settings.audiences.iter().any(|it| it == audience);
        if !token.strings("aud").any(is_allowed) {
            return Err(WRONG_AUDIENCE);
        }
        token.identity(&settings.role_claim)
    }

    /// The cache, the issuer and the key id.
    fn select_key(
        &self,
        token: &Unverified<'_>,
    ) -> Result<(&Arc<KeyCache>, String, String), Rejection> {
        let issuer = token.issuer().ok_or(UNKNOWN_ISSUER)?;
        let cache = self.issuers.get(issuer).or(self.kubernetes.as_ref());
        let cache = cache.ok_or(UNKNOWN_ISSUER)?;
        let key_id = token.header("kid").ok_or(UNKNOWN_KEY)?;
        Ok((cache, issuer.to_owned(), key_id.to_owned()))
    }
}
