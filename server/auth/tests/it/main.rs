//! The providers and their selection.

mod mutations;
mod openid;
mod selection;
mod tokens;

use hulse_auth::{AuthenticationSettings, Authenticator};

/// The time of every test, in Unix seconds.
const NOW: u64 = 1_700_000_000;

fn settings(classes: &[&str]) -> AuthenticationSettings {
    let full_name = |class| format!("org.apache.pulsar.broker.authentication.{class}");
    AuthenticationSettings {
        enabled: true,
        providers: classes.iter().map(full_name).collect(),
        ..AuthenticationSettings::default()
    }
}

fn authenticator(settings: &AuthenticationSettings) -> Authenticator {
    Authenticator::new(settings, || NOW * 1000)
        .unwrap()
        .unwrap()
}
