//! `AuthenticationProviderOpenID`: tokens signed with the keys that allowed issuers publish.
//!
//! A token only selects among the configured issuers. Nothing in it is ever fetched.

pub(crate) mod key_set;

mod key_cache;

use crate::jwt::{self, PREMATURE, Unverified, WRONG_ALGORITHM, WRONG_AUDIENCE, invalid_claim};
use crate::{Identity, OpenIdSettings, Rejection, SetupError};
use hulse_credentials::issuer::IssuerClient;
use key_cache::KeyCache;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

pub(crate) struct OpenIdProvider {
    settings: Arc<OpenIdSettings>,
    issuers: BTreeMap<String, Arc<KeyCache>>,
}

impl OpenIdProvider {
    pub fn new(settings: &OpenIdSettings) -> Result<OpenIdProvider, SetupError> {
        let trusted = Some(Path::new(&settings.trust_certificates));
        let trusted = trusted.filter(|path| !path.as_os_str().is_empty());
        let client = IssuerClient::new(trusted, settings.connect_timeout, settings.read_timeout)
            .map_err(|error| SetupError(error).of("openIDTokenIssuerTrustCertsFilePath"))?;
        let settings = Arc::new(settings.clone());
        let cache = |issuer: &String| {
            let cache = KeyCache::new(issuer.clone(), Arc::clone(&settings), client.clone());
            (issuer.clone(), Arc::new(cache))
        };
        let issuers = settings.issuers.iter().map(cache).collect();
        Ok(OpenIdProvider { settings, issuers })
    }

    pub async fn authenticate(
        &self,
        token: &str,
        now_ms: impl Fn() -> u64,
    ) -> Result<Identity, Rejection> {
        // The decoded token is not kept while waiting, because it can be many times larger.
        let (cache, key_id) = self.select_key(&Unverified::decode(token)?)?;
        let key = cache.key(&key_id).await?;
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

    fn select_key(&self, token: &Unverified<'_>) -> Result<(&Arc<KeyCache>, String), Rejection> {
        let cache = token.issuer().and_then(|issuer| self.issuers.get(issuer));
        let text = "the token's issuer is not allowed";
        let cache = cache.ok_or(Rejection::new("UNSUPPORTED_ISSUER", text))?;
        let key_id = token.header("kid").ok_or(key_cache::UNKNOWN_KEY)?;
        Ok((cache, key_id.to_owned()))
    }
}
