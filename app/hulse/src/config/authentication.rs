//! The keys of authentication, and the names that `tokenSettingPrefix` gives some of them.

use super::error::ConfigError;
use super::kind::TypedValue;
use super::layers::RawConfig;
use super::setters::{Setter, boolean, millis, seconds, set, text};
use hulse_auth::KubernetesDiscovery;
use hulse_broker::BrokerSettings;
use hulse_util::credentials::Secret;

#[rustfmt::skip]
pub const SETTERS: &[(&str, Setter)] = &[
    ("authenticationEnabled", |s, v| set(&mut s.authentication.enabled, boolean(v))),
    ("authenticationProviders", |s, v| set(&mut s.authentication.providers, list(v))),
    ("anonymousUserRole", |s, v| set(&mut s.authentication.anonymous_role, string(v))),
    ("strictAuthMethod", |s, v| set(&mut s.authentication.is_method_required, boolean(v))),
    ("authenticationRefreshCheckSeconds", |s, v| set(&mut s.authentication.refresh_check_interval, seconds(v))),
    ("authenticateOriginalAuthData", |s, v| set(&mut s.authentication.authenticate_original, boolean(v))),
    ("authenticateMetricsEndpoint", |s, v| set(&mut s.authentication.authenticate_metrics, boolean(v))),
    ("basicAuthConf", |s, v| set(&mut s.authentication.password_file, secret(v))),
    ("brokerClientAuthenticationPlugin", |s, v| set(&mut s.authentication.broker_client_plugin, string(v))),
    ("brokerClientAuthenticationParameters", |s, v| set(&mut s.authentication.broker_client_parameters, secret(v))),
    ("tokenSettingPrefix", |s, v| set(&mut s.authentication.token.setting_prefix, string(v))),
    ("tokenSecretKey", |s, v| set(&mut s.authentication.token.secret_key, secret(v))),
    ("tokenPublicKey", |s, v| set(&mut s.authentication.token.public_key, string(v))),
    ("tokenPublicAlg", |s, v| set(&mut s.authentication.token.public_algorithm, string(v))),
    ("tokenAuthClaim", |s, v| set(&mut s.authentication.token.role_claim, string(v))),
    ("tokenAudienceClaim", |s, v| set(&mut s.authentication.token.audience_claim, string(v))),
    ("tokenAudience", |s, v| set(&mut s.authentication.token.audience, string(v))),
    ("tokenAllowedClockSkewSeconds", |s, v| set(&mut s.authentication.token.clock_skew, seconds(v))),
    ("openIDAllowedTokenIssuers", |s, v| set(&mut s.authentication.openid.issuers, list(v))),
    ("openIDAllowedAudiences", |s, v| set(&mut s.authentication.openid.audiences, list(v))),
    ("openIDRoleClaim", |s, v| set(&mut s.authentication.openid.role_claim, string(v))),
    ("openIDAcceptedTimeLeewaySeconds", |s, v| set(&mut s.authentication.openid.leeway, seconds(v))),
    ("openIDRequireIssuersUseHttps", |s, v| set(&mut s.authentication.openid.require_https, boolean(v))),
    ("openIDTokenIssuerTrustCertsFilePath", |s, v| set(&mut s.authentication.openid.trust_certificates, string(v))),
    ("openIDCacheRefreshAfterWriteSeconds", |s, v| set(&mut s.authentication.openid.refresh_after, seconds(v))),
    ("openIDCacheExpirationSeconds", |s, v| set(&mut s.authentication.openid.expire_after, seconds(v))),
    ("openIDKeyIdCacheMissRefreshSeconds", |s, v| set(&mut s.authentication.openid.miss_refresh_after, seconds(v))),
    ("openIDHttpConnectionTimeoutMillis", |s, v| set(&mut s.authentication.openid.connect_timeout, millis(v))),
    ("openIDHttpReadTimeoutMillis", |s, v| set(&mut s.authentication.openid.read_timeout, millis(v))),
    ("openIDFallbackDiscoveryMode", |s, v| set(&mut s.authentication.openid.kubernetes_discovery, discovery(v))),
    ("hulse.kubernetesApiUrl", |s, v| set(&mut s.authentication.openid.kubernetes_url, string(v))),
    ("hulse.kubernetesServiceAccountDirectory", |s, v| set(&mut s.authentication.openid.service_account_directory, string(v))),
];

/// The keys that `tokenSettingPrefix` renames.
const TOKEN_KEYS: [&str; 7] = [
    "tokenSecretKey",
    "tokenPublicKey",
    "tokenPublicAlg",
    "tokenAuthClaim",
    "tokenAudienceClaim",
    "tokenAudience",
    "tokenAllowedClockSkewSeconds",
];

/// The name in the key table of a configured key. `None` for a token key that lacks the prefix,
/// which Pulsar ignores.
pub fn table_name<'a>(config: &RawConfig, name: &'a str) -> Option<&'a str> {
    let prefix = config.get("tokenSettingPrefix").map_or("", |it| &it.text);
    match name.strip_prefix(prefix) {
        Some(rest) if TOKEN_KEYS.contains(&rest) => Some(rest),
        _ if TOKEN_KEYS.contains(&name) => None,
        _ => Some(name),
    }
}

/// Checks the constraints between the keys, and returns warnings.
pub fn check(config: &RawConfig, settings: &BrokerSettings) -> Result<Vec<String>, ConfigError> {
    let validated = settings.authentication.validate();
    let mut warnings = validated.map_err(|error| ConfigError::Conflict(error.to_string()))?;
    for (name, value) in config.iter() {
        if table_name(config, name).is_none() && !value.text.is_empty() {
            let origin = &value.origin;
            warnings.push(format!(
                "{name} ({origin}) is ignored because it lacks tokenSettingPrefix"
            ));
        }
    }
    Ok(warnings)
}

fn string(value: TypedValue<'_>) -> Option<String> {
    text(value).map(str::to_owned)
}

fn discovery(value: TypedValue<'_>) -> Option<Option<KubernetesDiscovery>> {
    match text(value)?.to_uppercase().as_str() {
        "DISABLED" => Some(None),
        "KUBERNETES_DISCOVER_TRUSTED_ISSUER" => Some(Some(KubernetesDiscovery::TrustedIssuer)),
        "KUBERNETES_DISCOVER_PUBLIC_KEYS" => Some(Some(KubernetesDiscovery::PublicKeys)),
        _ => None,
    }
}

fn secret(value: TypedValue<'_>) -> Option<Secret> {
    text(value).map(Secret::new)
}

fn list(value: TypedValue<'_>) -> Option<Vec<String>> {
    let items = text(value)?.split(',').map(str::trim);
    Some(
        items
            .filter(|it| !it.is_empty())
            .map(str::to_owned)
            .collect(),
    )
}
