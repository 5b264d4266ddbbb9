//! The keys of geo-replication and the edge link.

use super::error::{ConfigError, ConfigErrors};
use super::kind::TypedValue;
use super::setters::{Setter, boolean, limit, number, set, text};
use hulse_broker::BrokerSettings;
use hulse_model::{Domain, NamespaceName, TopicName};

#[rustfmt::skip]
pub const SETTERS: &[(&str, Setter)] = &[
    ("createTopicToRemoteClusterForReplication", |s, v| set(&mut s.replication.creates_topics, boolean(v))),
    ("dispatchThrottlingRatePerReplicatorInByte", |s, v| set(&mut s.topics.replicators.rate.bytes, limit(v))),
    ("dispatchThrottlingRatePerReplicatorInMsg", |s, v| set(&mut s.topics.replicators.rate.messages, limit(v))),
    ("replicationStartAt", |s, v| set(&mut s.topics.replicators.starts_at_earliest, is_earliest(v))),
    ("replicationTlsEnabled", |s, v| set(&mut s.replication_needs_tls, boolean(v))),
    ("hulse.replication.windowBytes", |s, v| set(&mut s.replication.window_bytes, number(v))),
    ("hulse.edge.serviceUrl", |s, v| set(&mut s.edge.service_url, string(v))),
    ("hulse.edge.name", |s, v| set(&mut s.replication.edge.name, string(v).filter(|it| it.is_empty() || hulse_model::paths::is_valid_name(it)))),
    ("hulse.edge.forwardTopics", |s, v| set(&mut s.topics.replicators.edge_topics, topics(v).map(|all| all.iter().map(TopicName::to_string).collect()))),
    ("hulse.edge.pullTopics", |s, v| set(&mut s.replication.edge.pull_topics, topics(v))),
    ("hulse.edge.remoteNamespace", |s, v| set(&mut s.replication.edge.remote_namespace, namespace(v))),
    ("hulse.edge.authPlugin", |s, v| set(&mut s.edge.auth_plugin, string(v))),
    ("hulse.edge.authParams", |s, v| set(&mut s.edge.auth_params, text(v).map(hulse_util::credentials::Secret::new))),
    ("hulse.edge.tlsTrustCertsFilePath", |s, v| set(&mut s.edge.trust_certificates, text(v).map(|path| (!path.is_empty()).then(|| path.into())))),
];

/// The edge link needs a remote, a name and topics, or none of its keys.
pub fn check(settings: &BrokerSettings) -> Result<(), ConfigErrors> {
    let (edge, forwarded) = (
        &settings.replication.edge,
        &settings.topics.replicators.edge_topics,
    );
    let has_topics = !edge.pull_topics.is_empty() || !forwarded.is_empty();
    let is_unset =
        !has_topics && *edge == Default::default() && settings.edge == Default::default();
    let missing = if is_unset {
        return Ok(());
    } else if settings.edge.service_url.is_empty() {
        "hulse.edge.serviceUrl"
    } else if edge.name.is_empty() {
        "hulse.edge.name"
    } else if !has_topics {
        "hulse.edge.forwardTopics or hulse.edge.pullTopics"
    } else if settings.edge.check_url().is_err() {
        "a hulse.edge.serviceUrl of the form pulsar://host:port or pulsar+ssl://host:port"
    } else {
        return Ok(());
    };
    let text = format!("the edge link needs {missing}");
    Err(ConfigErrors(vec![ConfigError::Conflict(text)]))
}

fn string(value: TypedValue<'_>) -> Option<String> {
    text(value).map(str::to_owned)
}

fn is_earliest(value: TypedValue<'_>) -> Option<bool> {
    match text(value)?.to_lowercase().as_str() {
        "earliest" => Some(true),
        "latest" => Some(false),
        _ => None,
    }
}

fn namespace(value: TypedValue<'_>) -> Option<Option<NamespaceName>> {
    match text(value)? {
        "" => Some(None),
        name => NamespaceName::parse(name).ok().map(Some),
    }
}

/// Names of persistent topics, whose last part may have wildcards.
fn topics(value: TypedValue<'_>) -> Option<Vec<TopicName>> {
    let names = text(value)?.split(',').map(str::trim);
    let parse = |name| {
        let topic = TopicName::parse(name).ok();
        topic.filter(|it| it.domain() == Domain::Persistent && it.partition().is_none())
    };
    names.filter(|name| !name.is_empty()).map(parse).collect()
}
