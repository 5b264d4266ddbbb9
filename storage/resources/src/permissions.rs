//! Namespace, topic and subscription permissions, stored in the namespace's policies.

use crate::view::{Halt, Outcome, ResourceErrorKind, View, change, reject};
use crate::{paths, policies};
use bytes::Bytes;
use hulse_model::{NamespaceName, TopicName};
use serde_json::{Map, Value};

const FIELD: &str = "auth_policies";
const NAMESPACE: &str = "namespace_auth";
const TOPICS: &str = "destination_auth";
const SUBSCRIPTIONS: &str = "subscription_auth_roles";

/// The actions of a role on a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TopicGrant {
    /// The topic.
    pub topic: TopicName,
    /// The role.
    pub role: String,
    /// Pulsar's `AuthAction` names.
    pub actions: Vec<String>,
}

/// Pulsar's actions.
const ACTIONS: [&str; 6] = [
    "consume",
    "functions",
    "packages",
    "produce",
    "sinks",
    "sources",
];

/// The permitted actions by role, for a namespace or one of its topics.
/// A topic's permissions include those of its namespace.
pub fn list(
    view: &mut View,
    namespace: &NamespaceName,
    topic: Option<&str>,
) -> Result<Value, Halt> {
    let (stored, _) = policies::stored(view, namespace)?;
    let all = stored.get(FIELD);
    let of_namespace = all.and_then(|all| all.get(NAMESPACE));
    let mut roles = object(of_namespace);
    if let Some(topic) = topic {
        let topics = all.and_then(|all| all.get(TOPICS));
        for (role, actions) in object(topics.and_then(|topics| topics.get(topic))) {
            let before = roles.remove(&role);
            let both = [before, Some(actions)].into_iter().flatten();
            let both = both.flat_map(|actions| strings(&actions));
            roles.insert(role, sorted(both.collect()));
        }
    }
    Ok(Value::Object(roles))
}

/// Sets a role's actions on a namespace or one of its topics; null revokes them.
pub fn set(
    view: &mut View,
    namespace: &NamespaceName,
    topic: Option<&str>,
    role: &str,
    actions: &Value,
) -> Result<Outcome, Halt> {
    let actions = strings(actions);
    match topic {
        None => update(view, namespace, NAMESPACE, |roles| {
            put(roles, role, checked(actions)?);
            Ok(())
        }),
        Some(topic) => {
            let granted = TopicName::parse(topic).ok().filter(|_| !actions.is_empty());
            let outcome = update(view, namespace, TOPICS, |topics| {
                put_on_topic(topics, topic, role, actions)
            })?;
            while_open(view, granted.iter(), outcome)
        }
    }
}

/// A grant that came after a deletion's cleanup would pass to the next topic of that name.
fn while_open<'a>(
    view: &mut View,
    topics: impl Iterator<Item = &'a TopicName>,
    mut outcome: Outcome,
) -> Result<Outcome, Halt> {
    for topic in topics {
        let condition = crate::topic_state::check_open(view, topic)?;
        outcome
            .writes
            .iter_mut()
            .for_each(|write| write.only_if.push(condition.clone()));
    }
    Ok(outcome)
}

/// Sets the actions of roles on topics of one namespace, all or none. No actions revoke.
pub fn set_on_topics(
    view: &mut View,
    namespace: &NamespaceName,
    grants: &[TopicGrant],
) -> Result<Outcome, Halt> {
    let outcome = update(view, namespace, TOPICS, |topics| {
        grants.iter().try_for_each(|grant| {
            put_on_topic(
                topics,
                grant.topic.as_str(),
                &grant.role,
                grant.actions.clone(),
            )
        })
    })?;
    let granted = grants.iter().filter(|it| !it.actions.is_empty());
    while_open(view, granted.map(|it| &it.topic), outcome)
}

/// Revokes all permissions on a topic and its partitions.
/// Writes nothing if there is no such grant, or the namespace is missing or unreadable.
pub fn delete_topic(view: &mut View, topic: &TopicName) -> Result<Outcome, Halt> {
    let node = view.node(&paths::policies(topic.namespace()))?;
    let stored: Option<Value> = node.and_then(|(value, _)| serde_json::from_slice(&value).ok());
    let all = stored.as_ref().and_then(|stored| stored.get(FIELD));
    let is_deleted = |name: &String| is_or_is_partition_of(name, topic.as_str());
    if !object(all.and_then(|all| all.get(TOPICS)))
        .keys()
        .any(is_deleted)
    {
        return change(Vec::new());
    }
    update(view, topic.namespace(), TOPICS, |topics| {
        topics.retain(|name, _| !is_deleted(name));
        Ok(())
    })
}

/// A namespace's stored policies without the permissions on a topic and its partitions. `None` if they have no
/// such grant, or are unreadable.
#[must_use]
pub fn without_topic(stored: &[u8], topic: &TopicName) -> Option<Bytes> {
    let mut policies: Value = serde_json::from_slice(stored).ok()?;
    let topics = policies.get_mut(FIELD)?.get_mut(TOPICS)?.as_object_mut()?;
    let count = topics.len();
    topics.retain(|name, _| !is_or_is_partition_of(name, topic.as_str()));
    (topics.len() < count).then(|| policies.to_string().into())
}

/// Replaces the roles that may use the subscriptions of this name in a namespace.
pub fn set_subscription_roles(
    view: &mut View,
    namespace: &NamespaceName,
    subscription: &str,
    roles: &[String],
) -> Result<Outcome, Halt> {
    update(view, namespace, SUBSCRIPTIONS, |all| {
        all.insert(subscription.to_owned(), sorted(roles.to_vec()));
        Ok(())
    })
}

/// Removes one of those roles.
pub fn remove_subscription_role(
    view: &mut View,
    namespace: &NamespaceName,
    subscription: &str,
    role: &str,
) -> Result<Outcome, Halt> {
    update(view, namespace, SUBSCRIPTIONS, |all| {
        let Some(mut roles) = all.get(subscription).map(strings) else {
            let text = format!("Subscription {subscription} has no permissions");
            return reject(ResourceErrorKind::Precondition, text);
        };
        roles.retain(|other| other != role);
        put(all, subscription, roles);
        Ok(())
    })
}

/// Changes one of the three parts of `auth_policies`.
fn update(
    view: &mut View,
    namespace: &NamespaceName,
    part: &str,
    change: impl FnOnce(&mut Map<String, Value>) -> Result<(), Halt>,
) -> Result<Outcome, Halt> {
    let (mut stored, version) = policies::stored(view, namespace)?;
    let mut all = object(stored.get(FIELD));
    let mut entries = object(all.get(part));
    change(&mut entries)?;
    all.insert(part.to_owned(), Value::Object(entries));
    for part in [NAMESPACE, TOPICS, SUBSCRIPTIONS] {
        all.entry(part).or_insert_with(|| Value::Object(Map::new()));
    }
    policies::put_field(&mut stored, FIELD, Value::Object(all));
    policies::write(namespace, &stored, version)
}

/// Revoking also removes the role from the topic's partitions.
fn put_on_topic(
    topics: &mut Map<String, Value>,
    topic: &str,
    role: &str,
    actions: Vec<String>,
) -> Result<(), Halt> {
    if actions.is_empty() {
        topics.retain(|name, roles| match roles {
            Value::Object(roles) if is_or_is_partition_of(name, topic) => {
                roles.remove(role);
                !roles.is_empty()
            }
            _ => true,
        });
        return Ok(());
    }
    let mut roles = object(topics.get(topic));
    put(&mut roles, role, checked(actions)?);
    topics.insert(topic.to_owned(), Value::Object(roles));
    Ok(())
}

fn is_or_is_partition_of(name: &str, topic: &str) -> bool {
    let is_partition = || TopicName::parse(name).is_ok_and(|name| name.base() == topic);
    name == topic || name.starts_with(topic) && is_partition()
}

fn checked(actions: Vec<String>) -> Result<Vec<String>, Halt> {
    let is_unknown = |action: &&String| !ACTIONS.contains(&action.as_str());
    let Some(unknown) = actions.iter().find(is_unknown) else {
        return Ok(actions);
    };
    let known = ACTIONS.join(", ");
    let text = format!("There is no action {unknown}: choose among {known}");
    reject(ResourceErrorKind::Precondition, text)
}

fn put(roles: &mut Map<String, Value>, role: &str, actions: Vec<String>) {
    match actions.is_empty() {
        true => drop(roles.remove(role)),
        false => drop(roles.insert(role.to_owned(), sorted(actions))),
    }
}

fn object(value: Option<&Value>) -> Map<String, Value> {
    match value {
        Some(Value::Object(fields)) => fields.clone(),
        _ => Map::new(),
    }
}

fn strings(value: &Value) -> Vec<String> {
    let all = value.as_array().into_iter().flatten();
    all.filter_map(Value::as_str).map(str::to_owned).collect()
}

fn sorted(mut actions: Vec<String>) -> Value {
    actions.sort();
    actions.dedup();
    Value::from(actions)
}
