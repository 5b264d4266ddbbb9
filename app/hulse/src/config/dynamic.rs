//! Parses the dynamic configuration like any other. `dynamic-keys.txt` is Pulsar's list of its keys.

use super::cluster::{self, StoreSettings};
use super::secrets::redact;
use super::setters;
use super::table::{Class, Deployment};
use hulse_broker::BrokerSettings;
use hulse_broker::dynamic_configuration::{Accepted, Parser};

const KEYS: &str = include_str!("dynamic-keys.txt");

pub fn parser(deployment: Deployment) -> Parser {
    let set = match deployment {
        Deployment::Standalone => {
            |s: &mut _, key: &_, text: &_| set(Deployment::Standalone, s, key, text)
        }
        Deployment::Cluster => {
            |s: &mut _, key: &_, text: &_| set(Deployment::Cluster, s, key, text)
        }
    };
    Parser { keys: KEYS, set }
}

/// An error does not quote the value, which may be a secret.
fn set(
    deployment: Deployment,
    settings: &mut BrokerSettings,
    name: &str,
    text: &str,
) -> Result<Accepted, String> {
    let key = deployment.find(name).ok_or("the key is unknown")?;
    let invalid = || format!("{name} must be {}", setters::expected(key, text));
    let value = key.parse(text).ok_or_else(invalid)?;
    if key.class == Class::Guards && !key.is_satisfied(text) {
        return Err(format!("{name} is not supported: {}", key.note));
    }
    if key.is_supported() {
        let applied = match cluster::setter(name) {
            Some(set) => set(
                &mut settings.cluster_settings,
                &mut StoreSettings::default(),
                value,
            ),
            None => setters::apply(name, value, settings),
        };
        applied.ok_or_else(invalid)?;
    }
    Ok(Accepted {
        shown: redact(name, text),
        has_effect: key.is_supported() || key.is_satisfied(text),
    })
}
