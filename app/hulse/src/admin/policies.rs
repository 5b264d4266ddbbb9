//! `hulse policies`: every row of the broker's policy table, with the level that a value comes from.

mod values;

use super::api::{Api, segment};
use super::error::unless;
use super::permissions::Subject;
use super::report::Report;
use super::target::{Target, namespace_path, topic_path};
use super::{AdminError, Result};
use crate::exit;
use clap::Subcommand;
use hulse_admin::catalog::{Encoding, Entry, short_name};
use hulse_model::NamespaceName;
use reqwest::Method;
use serde_json::{Value, json};

#[derive(Subcommand)]
pub enum Command {
    /// List the policies that exist, with their levels and the form of their values
    #[command(alias = "ls")]
    List,
    /// Show the values in effect, and whether each comes from the topic, the namespace or the broker
    Get {
        #[command(flatten)]
        subject: Subject,
        /// One policy [default: all]
        #[arg(value_parser = parse_name)]
        policy: Option<Entry>,
    },
    /// Set a policy. Fields that are left out keep the value in effect
    #[command(after_help = "Examples:
  hulse policies set public/default retention time=7d size=10GiB
  hulse policies set orders message-ttl 2h")]
    Set {
        #[command(flatten)]
        subject: Subject,
        /// The policy, as `list` names it
        #[arg(value_parser = parse_name)]
        policy: Entry,
        /// The value, FIELD=VALUE for each field, or Pulsar's JSON
        #[arg(required = true, allow_negative_numbers = true)]
        value: Vec<String>,
    },
    /// Remove a policy, so that the next level applies
    Remove {
        #[command(flatten)]
        subject: Subject,
        /// The policy
        #[arg(value_parser = parse_name)]
        policy: Entry,
    },
}

fn parse_name(text: &str) -> std::result::Result<Entry, String> {
    Entry::find(text).ok_or_else(|| {
        let names = Entry::all().map(Entry::name);
        let distance = |name: &String| (!name.contains(text), strsim::levenshtein(name, text));
        let nearest = names.min_by_key(distance).unwrap_or_default();
        format!("no such policy; the nearest is {nearest}, and `hulse policies list` has all")
    })
}

/// A policy's value in effect.
pub struct Applied {
    entry: Entry,
    /// Null if the broker does not tell.
    value: Value,
    level: &'static str,
}

impl Applied {
    pub fn to_json(&self) -> Value {
        json!({"policy": self.entry.name(), "value": self.value, "level": self.level})
    }
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    match command {
        Command::List => Ok(list()),
        Command::Get { subject, policy } => {
            let target = subject.target;
            target.find(api)?;
            let is_topic = matches!(target, Target::Topic(_));
            let all = Entry::all().filter(|it| is_topic || it.is_on_namespaces());
            let wanted = policy.map_or_else(|| all.collect(), |one| vec![one]);
            let applied = resolve(api, &target, &wanted)?;
            let json = match &applied[..] {
                [one] => one.to_json(),
                all => all.iter().map(Applied::to_json).collect(),
            };
            Ok(add_table(Report::new(json), &applied))
        }
        Command::Set {
            subject: Subject { target },
            policy,
            value,
        } => {
            let value = values::parse(policy, &value).map_err(AdminError::usage)?;
            let path = target.find(api)?;
            let value = complete(api, &target, policy, value)?;
            set(
                api,
                &path,
                matches!(target, Target::Topic(_)),
                policy,
                &value,
            )?;
            let (name, value) = (policy.name(), values::format(policy, &value));
            Ok(Report::done(format!("set {name} of {target} to {value}")))
        }
        Command::Remove { subject, policy } => {
            let target = subject.target;
            let (path, is_topic) = (target.find(api)?, matches!(target, Target::Topic(_)));
            remove(api, &path, is_topic, policy)?;
            Ok(Report::done(format!(
                "removed {} of {target}",
                policy.name()
            )))
        }
    }
}

/// The policies that a namespace sets.
pub fn set_on(api: &Api, namespace: &NamespaceName) -> Result<Vec<Applied>> {
    let all = Vec::from_iter(Entry::all().filter(|it| it.is_on_namespaces()));
    let mut applied = resolve(api, &Target::Namespace(namespace.clone()), &all)?;
    applied.retain(|it| it.level == "namespace");
    Ok(applied)
}

pub fn add_table(report: Report, all: &[Applied]) -> Report {
    let row = |it: &Applied| {
        [
            it.entry.name(),
            it.level.to_owned(),
            values::format(it.entry, &it.value),
        ]
    };
    report.table(["POLICY", "FROM", "VALUE"], all.iter().map(row))
}

fn list() -> Report {
    let rows = Vec::from_iter(Entry::all().map(|it| {
        let levels = [
            (it.is_on_namespaces(), "namespace"),
            (it.is_on_topics(), "topic"),
        ];
        let levels = levels
            .into_iter()
            .filter_map(|(has, name)| has.then_some(name));
        (it, Vec::from_iter(levels), values::syntax(it))
    }));
    let json = rows.iter().map(|(it, levels, syntax)| {
        json!({"policy": it.name(), "levels": levels, "syntax": syntax,
            "group": it.group(), "description": it.description()})
    });
    let report = Report::new(json.collect());
    let rows = rows
        .into_iter()
        .map(|(it, levels, syntax)| [it.name(), levels.join(","), syntax]);
    report.table(["POLICY", "LEVELS", "VALUE"], rows)
}

/// Asks each level in turn for the policies that are still without a value.
fn resolve(api: &Api, target: &Target, entries: &[Entry]) -> Result<Vec<Applied>> {
    let unknown = |entry: &Entry| Applied {
        entry: *entry,
        value: Value::Null,
        level: "broker",
    };
    let mut all = Vec::from_iter(entries.iter().map(unknown));
    let mut ask = |level, is_topic, path: &str, query: &str| -> Result<()> {
        let is_open =
            |it: &&mut Applied| it.value.is_null() && it.entry.read_route(is_topic).is_some();
        let open = Vec::from_iter(all.iter_mut().filter(is_open));
        let routes = open.iter().filter_map(|it| it.entry.read_route(is_topic));
        let responses = api.get_all(routes.map(|route| format!("{path}/{route}{query}")))?;
        for (applied, response) in open.into_iter().zip(responses) {
            let value = match response {
                Err(error) if is_topic && lacks_topic_level(&error.to_string()) => continue,
                response => applied.entry.extract(response?),
            };
            if level == "broker" || !applied.entry.is_unset(&value, is_topic) {
                (applied.value, applied.level) = (value, level);
            }
        }
        Ok(())
    };
    match target {
        Target::Namespace(name) => ask("namespace", false, &namespace_path(name)?, "")?,
        Target::Topic(name) => {
            let path = topic_path(&hulse_model::TopicName::parse(name.base())?)?;
            ask("topic", true, &path, "")?;
            ask("topic (global)", true, &path, "?isGlobal=true")?;
            ask("namespace", false, &namespace_path(name.namespace())?, "")?;
            ask("broker", true, &path, "?applied=true")?;
        }
    }
    // Only a superuser may read the broker's settings.
    if all.iter().any(|it| it.value.is_null())
        && let Some(settings) = unless(exit::DENIED, api.get("brokers/configuration/runtime"))?
    {
        for applied in all.iter_mut().filter(|it| it.value.is_null()) {
            applied.value = applied.entry.broker_default(&settings);
        }
    }
    Ok(all)
}

/// Whether the broker has topic policies off, or is too old to have this one's route.
fn lacks_topic_level(error: &str) -> bool {
    error.starts_with("Topic level policies")
        || error.contains("Error 404 Not Found")
        || error.contains("is not served by this broker")
}

/// Adds the fields that were left out. The broker would take them for 0, which can delete data.
fn complete(api: &Api, target: &Target, entry: Entry, mut value: Value) -> Result<Value> {
    let (Some(given), Value::Object(template)) = (value.as_object_mut(), entry.template()) else {
        return Ok(value);
    };
    if template.keys().all(|field| given.contains_key(field)) {
        return Ok(value);
    }
    let current = resolve(api, target, &[entry])?.remove(0).value;
    for field in template.keys() {
        let kept = current.get(field).filter(|it| !it.is_null()).cloned();
        match kept.or_else(|| entry.field_default(field)) {
            _ if given.contains_key(field) => {}
            Some(kept) => drop(given.insert(field.clone(), kept)),
            None => {
                let field = short_name(field);
                let text = format!("{field} is missing; expected {}", values::syntax(entry));
                return Err(AdminError::usage(text));
            }
        }
    }
    given.retain(|_, value| !value.is_null());
    // The broker refuses a number for topics that are not partitioned.
    if given.get("topicType").is_some_and(|it| it != "partitioned") {
        given.remove("defaultNumPartitions");
    }
    Ok(value)
}

/// Stores a value on the namespace or topic with this path.
pub fn set(api: &Api, path: &str, is_topic: bool, entry: Entry, value: &Value) -> Result<()> {
    let route = entry.write_route(is_topic).map_err(AdminError::usage)?;
    let (path, method) = (format!("{path}{route}"), entry.method(is_topic));
    match (entry.encoding(is_topic), value) {
        (Encoding::Query, _) => {
            let name = route.trim_start_matches('/');
            api.call(method, &format!("{path}?{name}={value}"))
        }
        (Encoding::Flag, Value::Bool(false)) => api.call(Method::DELETE, &path),
        (Encoding::Path, Value::String(name)) => {
            api.call(method, &format!("{path}/{}", segment(name)?))
        }
        (Encoding::Text, Value::String(name)) => api.send_text(method, &path, Some(name.clone())),
        _ => api.send(method, &path, value),
    }
    .map(drop)
}

pub fn remove(api: &Api, path: &str, is_topic: bool, entry: Entry) -> Result<()> {
    let (route, default) = entry.removal(is_topic).map_err(AdminError::usage)?;
    match default {
        Some(default) => api.send(entry.method(is_topic), &format!("{path}{route}"), &default),
        None => api.call(Method::DELETE, &format!("{path}{route}")),
    }
    .map(drop)
}
