//! Loads the authentication providers, and the credentials for calls to other brokers.

use crate::{BrokerSettings, StartError};
use hulse_auth::Authenticator;
use hulse_io::Clock;
use hulse_os_io::OsClock;
use hulse_util::credentials::Credentials;

/// `None` if authentication is disabled.
pub(crate) fn authenticator(
    settings: &BrokerSettings,
    clock: &OsClock,
) -> Result<Option<Authenticator>, StartError> {
    let clock = clock.clone();
    Ok(Authenticator::new(&settings.authentication, move || {
        clock.wall_ms()
    })?)
}

/// The credentials of a cluster's broker. It presents them even if it does not authenticate its own
/// clients, so that authentication can be enabled one broker at a time. The certificate of
/// `AuthenticationTls` goes into the TLS settings.
pub(crate) fn broker_credentials(settings: &mut BrokerSettings) -> Result<Credentials, StartError> {
    let own = &settings.authentication;
    let parsed = Credentials::from_plugin(
        &own.broker_client_plugin,
        own.broker_client_parameters.expose(),
    );
    let credentials = match parsed.map_err(StartError::BrokerCredentials) {
        Ok(credentials) => credentials,
        Err(error) if own.enabled => return Err(error),
        Err(error) => {
            tracing::warn!("{error}; calling other brokers without credentials");
            Credentials::none()
        }
    };
    if own.enabled && credentials.is_none() {
        tracing::warn!(
            "brokerClientAuthenticationPlugin is not set: other brokers may refuse this broker's \
             admin calls and dead letters"
        );
    }
    if let Some((certificate, key)) = credentials.client_certificate() {
        settings.tls.client.certificate = Some(certificate.to_owned());
        settings.tls.client.key = Some(key.to_owned());
    }
    Ok(credentials)
}
