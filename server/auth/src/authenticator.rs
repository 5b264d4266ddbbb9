//! Chooses the providers for a connection or an HTTP request, by Pulsar's rules.

use crate::basic::BasicProvider;
use crate::metrics::Metrics;
use crate::openid::OpenIdProvider;
use crate::settings::ProviderClass;
use crate::token::TokenProvider;
use crate::{AuthenticationSettings, HttpCredentials, Identity, Rejection, SetupError, jwt, keys};
use std::sync::{Mutex, MutexGuard, PoisonError};

const NO_CREDENTIALS: Rejection = Rejection::new("", "no credentials were presented");
const UNKNOWN_METHOD: Rejection = Rejection::new("", "no provider handles the client's method");
const NO_METHOD: Rejection = Rejection::new("", "the header X-Pulsar-Auth-Method-Name is missing");
const NO_CERTIFICATE: Rejection = Rejection::new(
    "INVALID_CERTS",
    "the client has no trusted certificate with a common name",
);

/// The configured providers.
pub struct Authenticator {
    providers: Vec<(ProviderClass, Provider)>,
    anonymous: Option<Identity>,
    is_method_required: bool,
    now_ms: Box<dyn Fn() -> u64 + Send + Sync>,
    metrics: Mutex<Metrics>,
}

enum Provider {
    Token(Box<TokenProvider>),
    OpenId(OpenIdProvider),
    Basic(BasicProvider),
    Tls,
}

impl Authenticator {
    /// Reads the keys and passwords. `None` if authentication is disabled. `now_ms` returns the
    /// Unix time in milliseconds.
    pub fn new(
        settings: &AuthenticationSettings,
        now_ms: impl Fn() -> u64 + Send + Sync + 'static,
    ) -> Result<Option<Authenticator>, SetupError> {
        if !settings.enabled {
            return Ok(None);
        }
        settings.validate()?;
        let mut providers = Vec::new();
        for class in settings.provider_classes()? {
            let provider = match class {
                ProviderClass::Token => {
                    Provider::Token(Box::new(TokenProvider::new(&settings.token)?))
                }
                ProviderClass::OpenId => Provider::OpenId(OpenIdProvider::new(&settings.openid)?),
                ProviderClass::Tls => Provider::Tls,
                ProviderClass::Basic => keys::read(settings.password_file.expose())
                    .and_then(|file| BasicProvider::parse(&file))
                    .map(Provider::Basic)
                    .map_err(|error| error.of("basicAuthConf"))?,
            };
            providers.push((class, provider));
        }
        let anonymous = Some(settings.anonymous_role.as_str()).filter(|role| !role.is_empty());
        Ok(Some(Authenticator {
            providers,
            anonymous: anonymous.map(Identity::permanent),
            is_method_required: settings.is_method_required,
            now_ms: Box::new(now_ms),
            metrics: Mutex::default(),
        }))
    }

    /// Authenticates CONNECT or AUTH_RESPONSE. A method without a provider, such as `none`, gets
    /// the anonymous role; invalid credentials never do. `certificate_name` is the common name of
    /// the verified client certificate.
    pub async fn authenticate(
        &self,
        method: &str,
        data: &[u8],
        certificate_name: Option<&str>,
    ) -> Result<Identity, Rejection> {
        let mut rejection = None;
        for (class, provider) in &self.providers {
            if class.method() == method {
                match self.ask(*class, provider, data, certificate_name).await {
                    Ok(identity) => return Ok(identity),
                    Err(next) => rejection = Some(more_specific(rejection, next)),
                }
            }
        }
        match (rejection, &self.anonymous) {
            (Some(rejection), _) => Err(rejection),
            (None, Some(anonymous)) => Ok(anonymous.clone()),
            (None, None) if method == "none" => Err(NO_CREDENTIALS),
            (None, None) => Err(UNKNOWN_METHOD),
        }
    }

    /// Authenticates an HTTP request with the method that it names. Otherwise every provider is
    /// tried, and a request that none accepts gets the anonymous role.
    pub async fn authenticate_http(
        &self,
        request: HttpCredentials<'_>,
    ) -> Result<Identity, Rejection> {
        if request.method.is_none() && self.is_method_required {
            return Err(NO_METHOD);
        }
        let (mut rejection, mut has_provider) = (None, false);
        for (class, provider) in &self.providers {
            if request
                .method
                .is_some_and(|it| it != class.method().as_bytes())
            {
                continue;
            }
            has_provider = true;
            let Some(data) = request.data_for(class.method()) else {
                continue;
            };
            match self
                .ask(*class, provider, &data, request.certificate_name)
                .await
            {
                Ok(identity) => return Ok(identity),
                Err(next) => rejection = Some(more_specific(rejection, next)),
            }
        }
        match &self.anonymous {
            Some(anonymous) if request.method.is_none() => Ok(anonymous.clone()),
            _ if !has_provider => Err(UNKNOWN_METHOD),
            _ => Err(rejection.unwrap_or(NO_CREDENTIALS)),
        }
    }

    /// Appends the metrics in Prometheus's text format. Each sample starts with `labels`.
    pub fn write_metrics(&self, labels: &str, into: &mut String) {
        // Writing to a string cannot fail.
        let _ = self.metrics().write(labels, into);
    }

    async fn ask(
        &self,
        class: ProviderClass,
        provider: &Provider,
        data: &[u8],
        certificate_name: Option<&str>,
    ) -> Result<Identity, Rejection> {
        let text = str::from_utf8(data).unwrap_or_default();
        let result = match provider {
            Provider::Token(provider) => provider.authenticate(text, (self.now_ms)()),
            Provider::OpenId(provider) => provider.authenticate(text, &self.now_ms).await,
            Provider::Basic(provider) => provider.authenticate(text),
            Provider::Tls => {
                let name = certificate_name.filter(|name| !name.is_empty());
                name.map(Identity::permanent).ok_or(NO_CERTIFICATE)
            }
        };
        self.metrics().record(class, &result, (self.now_ms)());
        result
    }

    fn metrics(&self) -> MutexGuard<'_, Metrics> {
        self.metrics.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Prefers the reason of the provider that a token was meant for.
fn more_specific(earlier: Option<Rejection>, later: Rejection) -> Rejection {
    let is_foreign = later.code == "UNSUPPORTED_ISSUER"
        || [jwt::WRONG_ALGORITHM.text, jwt::BAD_SIGNATURE.text].contains(&later.text);
    earlier.filter(|_| is_foreign).unwrap_or(later)
}
