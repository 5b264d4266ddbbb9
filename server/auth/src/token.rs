//! `AuthenticationProviderToken`: tokens signed with one configured key.

use crate::jwt::{Unverified, WRONG_AUDIENCE};
use crate::keys::{self, Algorithm, VerifyingKey};
use crate::{Identity, Rejection, SetupError, TokenSettings};

pub(crate) struct TokenProvider {
    key: VerifyingKey,
    settings: TokenSettings,
}

impl TokenProvider {
    pub fn new(settings: &TokenSettings) -> Result<TokenProvider, SetupError> {
        let name = |key| format!("{}{key}", settings.setting_prefix);
        let secret = settings.secret_key.expose();
        let key = if secret.is_empty() {
            let algorithm = settings.public_algorithm.to_ascii_uppercase();
            let algorithm = Algorithm::parse(&algorithm).ok_or_else(|| {
                SetupError::new("not a signature algorithm").of(&name("tokenPublicAlg"))
            })?;
            keys::read(&settings.public_key)
                .and_then(|der| VerifyingKey::public(&der, algorithm))
                .map_err(|error| error.of(&name("tokenPublicKey")))?
        } else {
            keys::read(secret)
                .and_then(VerifyingKey::secret)
                .map_err(|error| error.of(&name("tokenSecretKey")))?
        };
        let settings = settings.clone();
        Ok(TokenProvider { key, settings })
    }

    pub fn authenticate(&self, token: &str, now_ms: u64) -> Result<Identity, Rejection> {
        let settings = &self.settings;
        let invalid = |rejection: Rejection| rejection.with_code("INVALID_TOKEN");
        let token = Unverified::decode(token)
            .and_then(|token| token.verify(&self.key, now_ms, settings.clock_skew))
            .map_err(invalid)?;
        let mut audiences = token.strings(&settings.audience_claim);
        if !settings.audience_claim.is_empty() && !audiences.any(|it| it == settings.audience) {
            return Err(WRONG_AUDIENCE.with_code("INVALID_AUDIENCES"));
        }
        token.identity(&settings.role_claim).map_err(invalid)
    }
}
