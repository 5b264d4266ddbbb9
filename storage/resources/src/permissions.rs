//! Namespace and topic permissions, stored in the namespace's policies.

use crate::policies;
use crate::view::{Halt, Outcome, ResourceErrorKind, View, reject, respond};
use hulse_model::NamespaceName;
use serde_json::{Map, Value};

/// Pulsar's actions.
const ACTIONS: [&str; 6] = [
    "consume",
    "functions",
    "packages",
    "produce",
    "sinks",
    "sources",
];

/// A topic's permissions include those of its namespace.
pub(crate) fn list(
    view: &mut View,
    namespace: &NamespaceName,
    topic: Option<&str>,
) -> Result<Outcome, Halt> {
    let (stored, _) = policies::stored(view, namespace)?;
    let all = stored.get("auth_policies");
    let of_namespace = all.and_then(|all| all.get("namespace_auth"));
    let mut roles = object(of_namespace);
    if let Some(topic) = topic {
        let topics = all.and_then(|all| all.get("destination_auth"));
        for (role, actions) in object(topics.and_then(|topics| topics.get(topic))) {
            let before = roles.remove(&role);
            let both = [before, Some(actions)].into_iter().flatten();
            let both = both.flat_map(|actions| strings(&actions));
            roles.insert(role, sorted(both.collect()));
        }
    }
    respond(Value::Object(roles))
}

pub(crate) fn set(
    view: &mut View,
    namespace: &NamespaceName,
    topic: Option<&str>,
    role: &str,
    actions: &Value,
) -> Result<Outcome, Halt> {
    let (mut stored, version) = policies::stored(view, namespace)?;
    let wanted = strings(actions);
    if let Some(unknown) = wanted
        .iter()
        .find(|action| !ACTIONS.contains(&action.as_str()))
    {
        return reject(
            ResourceErrorKind::Precondition,
            format!(
                "There is no action {unknown}: choose among {}",
                ACTIONS.join(", ")
            ),
        );
    }
    let mut all = object(stored.get("auth_policies"));
    let part = match topic {
        None => "namespace_auth",
        Some(_) => "destination_auth",
    };
    let mut roles = object(all.get(part));
    match topic {
        None => put(&mut roles, role, wanted),
        Some(topic) => {
            let mut of_topic = object(roles.get(topic));
            put(&mut of_topic, role, wanted);
            roles.insert(topic.to_owned(), Value::Object(of_topic));
        }
    }
    all.insert(part.to_owned(), Value::Object(roles));
    for part in [
        "namespace_auth",
        "destination_auth",
        "subscription_auth_roles",
    ] {
        all.entry(part).or_insert_with(|| Value::Object(Map::new()));
    }
    policies::put_field(&mut stored, "auth_policies", Value::Object(all));
    policies::write(namespace, &stored, version)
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
