//! Authentication settings. Fields name their Pulsar keys; an empty string means unset.

use crate::SetupError;
use hulse_util::credentials::Secret;
use hulse_util::credentials::issuer::is_https;
use std::time::Duration;

const PACKAGE: &str = "org.apache.pulsar.broker.authentication.";

/// How clients are authenticated, and how this broker authenticates to others.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthenticationSettings {
    /// `authenticationEnabled`.
    pub enabled: bool,
    /// Class names, in the order in which they are tried: `authenticationProviders`.
    pub providers: Vec<String>,
    /// The role of clients without credentials: `anonymousUserRole`.
    pub anonymous_role: String,
    /// Whether HTTP requests must name their method: `strictAuthMethod`.
    pub is_method_required: bool,
    /// `authenticationRefreshCheckSeconds`.
    pub refresh_check_interval: Duration,
    /// Whether a proxy must forward its client's credentials: `authenticateOriginalAuthData`.
    pub authenticate_original: bool,
    /// `authenticateMetricsEndpoint`.
    pub authenticate_metrics: bool,
    /// The settings of `AuthenticationProviderToken`.
    pub token: TokenSettings,
    /// The settings of `AuthenticationProviderOpenID`.
    pub openid: OpenIdSettings,
    /// The location of an htpasswd file: `basicAuthConf`.
    pub password_file: Secret,
    /// `brokerClientAuthenticationPlugin`.
    pub broker_client_plugin: String,
    /// `brokerClientAuthenticationParameters`.
    pub broker_client_parameters: Secret,
}

/// The settings of tokens signed with a fixed key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenSettings {
    /// What precedes the other keys in the configuration: `tokenSettingPrefix`.
    pub setting_prefix: String,
    /// `tokenSecretKey`. It takes precedence over the public key.
    pub secret_key: Secret,
    /// `tokenPublicKey`.
    pub public_key: String,
    /// Selects RSA or ECDSA: `tokenPublicAlg`.
    pub public_algorithm: String,
    /// The claim with the role: `tokenAuthClaim`.
    pub role_claim: String,
    /// `tokenAudienceClaim`.
    pub audience_claim: String,
    /// `tokenAudience`.
    pub audience: String,
    /// `tokenAllowedClockSkewSeconds`.
    pub clock_skew: Duration,
}

/// The settings of tokens from OpenID Connect issuers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenIdSettings {
    /// `openIDAllowedTokenIssuers`.
    pub issuers: Vec<String>,
    /// `openIDAllowedAudiences`.
    pub audiences: Vec<String>,
    /// `openIDRoleClaim`.
    pub role_claim: String,
    /// `openIDAcceptedTimeLeewaySeconds`.
    pub leeway: Duration,
    /// `openIDRequireIssuersUseHttps`.
    pub require_https: bool,
    /// `openIDTokenIssuerTrustCertsFilePath`.
    pub trust_certificates: String,
    /// The age at which keys are fetched again in the background:
    /// `openIDCacheRefreshAfterWriteSeconds`.
    pub refresh_after: Duration,
    /// The age at which keys are no longer used: `openIDCacheExpirationSeconds`.
    pub expire_after: Duration,
    /// The age from which an unknown key id causes a fetch: `openIDKeyIdCacheMissRefreshSeconds`.
    pub miss_refresh_after: Duration,
    /// `openIDHttpConnectionTimeoutMillis`.
    pub connect_timeout: Duration,
    /// `openIDHttpReadTimeoutMillis`.
    pub read_timeout: Duration,
    /// How tokens of other issuers are verified, if at all: `openIDFallbackDiscoveryMode`.
    pub kubernetes_discovery: Option<KubernetesDiscovery>,
    /// `hulse.kubernetesApiUrl`; unset, it comes from a pod's environment.
    pub kubernetes_url: String,
    /// Holds `token` and `ca.crt`: `hulse.kubernetesServiceAccountDirectory`; unset, it is a pod's.
    pub service_account_directory: String,
}

/// Where the keys of the issuer that the Kubernetes API server names come from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KubernetesDiscovery {
    /// From that issuer, like those of a listed one.
    TrustedIssuer,
    /// From the API server.
    PublicKeys,
}

/// A built-in provider.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProviderClass {
    Token,
    OpenId,
    Tls,
    Basic,
}

impl ProviderClass {
    fn parse(name: &str) -> Result<ProviderClass, SetupError> {
        Ok(match name.strip_prefix(PACKAGE) {
            Some("AuthenticationProviderToken") => ProviderClass::Token,
            Some("oidc.AuthenticationProviderOpenID") => ProviderClass::OpenId,
            Some("AuthenticationProviderTls") => ProviderClass::Tls,
            Some("AuthenticationProviderBasic") => ProviderClass::Basic,
            _ => {
                return Err(SetupError(format!(
                    "authenticationProviders: {name:?} is not supported; the providers are {PACKAGE} \
                     followed by AuthenticationProviderToken, AuthenticationProviderTls, \
                     AuthenticationProviderBasic or oidc.AuthenticationProviderOpenID"
                )));
            }
        })
    }

    /// The class name without its package.
    pub fn name(self) -> &'static str {
        match self {
            ProviderClass::Token => "AuthenticationProviderToken",
            ProviderClass::OpenId => "AuthenticationProviderOpenID",
            ProviderClass::Tls => "AuthenticationProviderTls",
            ProviderClass::Basic => "AuthenticationProviderBasic",
        }
    }

    pub fn method(self) -> &'static str {
        match self {
            ProviderClass::Token | ProviderClass::OpenId => "token",
            ProviderClass::Tls => "tls",
            ProviderClass::Basic => "basic",
        }
    }
}

impl AuthenticationSettings {
    /// Checks everything that needs no file, and returns warnings.
    pub fn validate(&self) -> Result<Vec<String>, SetupError> {
        if !self.enabled {
            let has_providers = !self.providers.is_empty();
            let unused = [
                ("authenticationProviders", has_providers),
                ("authenticateMetricsEndpoint", self.authenticate_metrics),
            ];
            let warning =
                |(key, _)| format!("{key} has no effect without authenticationEnabled=true");
            return Ok(unused.into_iter().filter(|it| it.1).map(warning).collect());
        }
        let classes = self.provider_classes()?;
        if classes.is_empty() {
            return Err(SetupError::new(
                "authenticationEnabled=true needs at least one class in authenticationProviders",
            ));
        }
        if self.refresh_check_interval.is_zero() {
            return Err(SetupError::new(
                "authenticationEnabled=true needs authenticationRefreshCheckSeconds of at least 1",
            ));
        }
        let mut warnings = Vec::new();
        for class in classes {
            match class {
                ProviderClass::Token => warnings.extend(self.token.validate()?),
                ProviderClass::OpenId => self.openid.validate()?,
                ProviderClass::Basic if self.password_file.expose().is_empty() => {
                    return Err(SetupError::new(
                        "AuthenticationProviderBasic needs basicAuthConf",
                    ));
                }
                ProviderClass::Basic | ProviderClass::Tls => {}
            }
        }
        Ok(warnings)
    }

    /// The providers in order, each once.
    pub(crate) fn provider_classes(&self) -> Result<Vec<ProviderClass>, SetupError> {
        let mut classes = Vec::new();
        for name in &self.providers {
            let class = ProviderClass::parse(name)?;
            if !classes.contains(&class) {
                classes.push(class);
            }
        }
        Ok(classes)
    }
}

impl TokenSettings {
    fn validate(&self) -> Result<Option<String>, SetupError> {
        let prefix = &self.setting_prefix;
        if self.secret_key.expose().is_empty() && self.public_key.is_empty() {
            return Err(SetupError(format!(
                "AuthenticationProviderToken needs {prefix}tokenSecretKey or {prefix}tokenPublicKey"
            )));
        }
        match (self.audience_claim.is_empty(), self.audience.is_empty()) {
            (false, true) => Err(SetupError(format!(
                "{prefix}tokenAudienceClaim needs {prefix}tokenAudience"
            ))),
            (true, false) => Ok(Some(format!(
                "{prefix}tokenAudience has no effect without {prefix}tokenAudienceClaim: tokens for any \
                 audience are accepted"
            ))),
            _ => Ok(None),
        }
    }
}

impl OpenIdSettings {
    fn validate(&self) -> Result<(), SetupError> {
        let has_issuer = !self.issuers.is_empty() || self.kubernetes_discovery.is_some();
        if !has_issuer || self.audiences.is_empty() {
            return Err(SetupError::new(
                "AuthenticationProviderOpenID needs openIDAllowedAudiences, and \
                 openIDAllowedTokenIssuers or openIDFallbackDiscoveryMode",
            ));
        }
        for issuer in &self.issuers {
            let invalid =
                |text| SetupError(format!("openIDAllowedTokenIssuers: {issuer:?}: {text}"));
            if !is_https(issuer).map_err(invalid)? && self.require_https {
                let text = "expected https, unless openIDRequireIssuersUseHttps=false";
                return Err(invalid(text.to_owned()));
            }
        }
        Ok(())
    }
}

impl Default for AuthenticationSettings {
    fn default() -> AuthenticationSettings {
        AuthenticationSettings {
            enabled: false,
            providers: Vec::new(),
            anonymous_role: String::new(),
            is_method_required: false,
            refresh_check_interval: Duration::from_secs(60),
            authenticate_original: false,
            authenticate_metrics: false,
            token: TokenSettings::default(),
            openid: OpenIdSettings::default(),
            password_file: Secret::default(),
            broker_client_plugin: "org.apache.pulsar.client.impl.auth.AuthenticationDisabled"
                .to_owned(),
            broker_client_parameters: Secret::default(),
        }
    }
}

impl Default for TokenSettings {
    fn default() -> TokenSettings {
        TokenSettings {
            setting_prefix: String::new(),
            secret_key: Secret::default(),
            public_key: String::new(),
            public_algorithm: "RS256".to_owned(),
            role_claim: "sub".to_owned(),
            audience_claim: String::new(),
            audience: String::new(),
            clock_skew: Duration::ZERO,
        }
    }
}

impl Default for OpenIdSettings {
    fn default() -> OpenIdSettings {
        OpenIdSettings {
            issuers: Vec::new(),
            audiences: Vec::new(),
            role_claim: "sub".to_owned(),
            leeway: Duration::ZERO,
            require_https: true,
            trust_certificates: String::new(),
            refresh_after: Duration::from_secs(18 * 3600),
            expire_after: Duration::from_secs(24 * 3600),
            miss_refresh_after: Duration::from_secs(300),
            connect_timeout: Duration::from_secs(10),
            read_timeout: Duration::from_secs(10),
            kubernetes_discovery: None,
            kubernetes_url: String::new(),
            service_account_directory: String::new(),
        }
    }
}
