//! The names that complete a word of a command line.

use super::api::{Api, segment};
use super::target::topic_path;
use super::{Result, topics};
use crate::endpoint::BrokerOptions;
use hulse_admin::catalog::Entry;
use hulse_model::{NamespaceName, TopicName};

/// What an argument names.
pub enum Kind {
    Tenant,
    Namespace,
    Topic,
    NamespaceOrTopic,
    SubscriptionOf(String),
    Policy,
}

/// The candidates for a word, of which only some begin with it. A broker that cannot tell has none.
pub fn candidates(kind: &Kind, word: &str, broker: &BrokerOptions) -> Vec<String> {
    if matches!(kind, Kind::Policy) {
        return Entry::all().map(Entry::name).collect();
    }
    let Ok(api) = &Api::new(broker, false) else {
        return Vec::new();
    };
    let (topics, namespaces) = (|| topics_like(api, word), || namespaces_like(api, word));
    let found = match kind {
        Kind::Topic => vec![topics()],
        Kind::Namespace => vec![namespaces()],
        Kind::NamespaceOrTopic => vec![namespaces(), topics()],
        Kind::SubscriptionOf(topic) => vec![subscriptions(api, topic)],
        Kind::Tenant | Kind::Policy => vec![api.names("tenants")],
    };
    found.into_iter().flatten().flatten().collect()
}

fn subscriptions(api: &Api, topic: &str) -> Result<Vec<String>> {
    api.names(&format!(
        "{}/subscriptions",
        topic_path(&TopicName::parse(topic)?)?
    ))
}

fn namespaces_like(api: &Api, word: &str) -> Result<Vec<String>> {
    let tenants = match word.split_once('/') {
        Some((tenant, _)) => vec![tenant.to_owned()],
        None => api.names("tenants")?,
    };
    let mut all = Vec::new();
    for tenant in tenants
        .iter()
        .filter(|it| it.starts_with(word) || word.contains('/'))
    {
        all.extend(api.names(&format!("namespaces/{}", segment(tenant)?))?);
    }
    Ok(all)
}

/// In the form that the word has begun: short, with the namespace, or also with the domain.
fn topics_like(api: &Api, word: &str) -> Result<Vec<String>> {
    let (domain, path) = word.split_at(word.find("://").map_or(0, |at| at + 3));
    let (namespace, omitted) = match path.rsplit_once('/') {
        None if domain.is_empty() => ("public/default", "persistent://public/default/"),
        Some((namespace, _)) if namespace.contains('/') => (
            namespace,
            if domain.is_empty() {
                "persistent://"
            } else {
                ""
            },
        ),
        _ => {
            let all = namespaces_like(api, path)?.into_iter();
            return Ok(all.map(|it| format!("{domain}{it}/")).collect());
        }
    };
    let all = topics::names(api, &NamespaceName::parse(namespace)?, false)?.into_keys();
    Ok(all
        .map(|it| it.strip_prefix(omitted).unwrap_or(&it).to_owned())
        .collect())
}
