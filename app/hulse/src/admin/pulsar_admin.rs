//! `hulse pulsar-admin`: the commands of Apache Pulsar's `pulsar-admin` that set-up scripts use, with
//! its arguments, output and exit status. As there, nothing asks before it deletes.

mod policies;
mod resources;
mod topics;

use super::api::Api;
use super::report::{cell, items, members};
use super::{AdminError, Result};
use crate::exit;
use crate::output::Output;
use crate::pulsar_arguments::{Tool, Words};
use serde_json::Value;
use std::process::ExitCode;

const HELP: &str = "\
Usage: pulsar-admin [--admin-url URL] [--auth-plugin NAME] [--auth-params TEXT] [--tls-allow-insecure]
                    [--tls-trust-cert-path FILE] [--tls-enable-hostname-verification] GROUP COMMAND ...

brokers        healthcheck, list, version
clusters       create, delete, get, list, update
tenants        create, delete, get, list, update
namespaces     clear-backlog, create, delete, list, policies, topics, unload,
               grant-permission, permissions, revoke-permission, and the policies below
topics         create, create-partitioned-topic, delete, delete-partitioned-topic, list,
               list-partitioned-topics, get-partitioned-topic-metadata, update-partitioned-topic,
               stats, stats-internal, partitioned-stats, compact, terminate, truncate, unload,
               create-subscription, subscriptions, unsubscribe, clear-backlog, reset-cursor, skip,
               enable-deduplication, disable-deduplication,
               grant-permission, permissions, revoke-permission, and the policies below
topicPolicies  The policies below
schemas        delete, get, upload

Policies take set-, get- or remove- before their names, at the levels that have them:
  auto-subscription-creation, auto-topic-creation, backlog-quota, clusters, compaction-threshold,
  deduplication, deduplication-snapshot-interval, delayed-delivery, dispatch-rate,
  encryption-required, entry-filters, inactive-topic-policies, is-allow-auto-update-schema,
  max-consumers, max-consumers-per-subscription, max-consumers-per-topic, max-message-size,
  max-producers, max-producers-per-topic, max-subscriptions, max-subscriptions-per-topic,
  max-topics-per-namespace, max-unacked-messages-per-consumer,
  max-unacked-messages-per-subscription, message-ttl, offload-policies (set only in topics),
  persistence, publish-rate, replication-clusters, replicator-dispatch-rate, retention,
  schema-compatibility-strategy, schema-validation-enforce, subscribe-rate, subscription-auth-mode,
  subscription-dispatch-rate, subscription-expiration-time, subscription-types-enabled

The options are those of Apache Pulsar. `hulse --help` lists Hulse's own commands, which do more.";

/// The lines to print.
type Lines = Vec<String>;

pub fn run(words: Words) -> ExitCode {
    if words.wants_help() {
        return exit::print_text(HELP);
    }
    match execute(words) {
        Ok(lines) => {
            let mut output = Output::new();
            lines.iter().for_each(|line| output.line(line));
            output.finish(ExitCode::SUCCESS)
        }
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

fn execute(mut words: Words) -> Result<Lines> {
    let api = &Api::new(&words.broker(Tool::Admin)?, false)?;
    let (group, command) = (words.command(), words.command());
    let lines = match &*group {
        "namespaces" | "topics" | "topicPolicies" if policies::has(&command) => {
            policies::run(api, &group, &command, words)
        }
        "brokers" => resources::brokers(api, &command, words),
        "clusters" => resources::clusters(api, &command, words),
        "tenants" => resources::tenants(api, &command, words),
        "namespaces" => resources::namespaces(api, &command, words),
        "schemas" => topics::schemas(api, &command, words),
        "topics" => topics::topics(api, &command, words),
        _ => Ok(None),
    };
    lines?.ok_or_else(|| {
        AdminError::usage(format!(
            "'{group} {command}' is not supported: --help lists what is. For the rest, use Hulse's \
             own commands, or Apache Pulsar's pulsar-admin with --admin-url"
        ))
    })
}

/// The result of a command that is supported. `None` is that of another.
type Outcome = Result<Option<Lines>>;

fn silent(result: Result<Value>) -> Outcome {
    result.map(|_| Some(Vec::new()))
}

fn names(result: Result<Value>) -> Outcome {
    result.map(|all| Some(items(&all).iter().map(cell).collect()))
}

/// As Java prints a map of lists.
fn map_of_lists(result: Result<Value>) -> Outcome {
    let line = |(name, all): (&String, &Value)| {
        let all = Vec::from_iter(items(all).iter().map(cell));
        format!("{name}    [{}]", all.join(", "))
    };
    result.map(|all| Some(members(&all).map(line).collect()))
}

/// In Jackson's layout, which scripts search with `grep`.
fn pretty(result: Result<Value>) -> Outcome {
    fn layout(value: &Value, indent: &str) -> String {
        match value {
            Value::Object(fields) if fields.is_empty() => "{ }".to_owned(),
            Value::Array(all) if all.is_empty() => "[ ]".to_owned(),
            Value::Object(fields) => {
                let inner = format!("{indent}  ");
                let field = |(name, it): (&String, &Value)| {
                    format!("{inner}{} : {}", Value::from(&**name), layout(it, &inner))
                };
                let fields = Vec::from_iter(fields.iter().map(field));
                format!("{{\n{}\n{indent}}}", fields.join(",\n"))
            }
            Value::Array(all) => {
                let all = Vec::from_iter(all.iter().map(|it| layout(it, indent)));
                format!("[ {} ]", all.join(", "))
            }
            other => crate::escape::escape_json(&other.to_string()),
        }
    }
    result.map(|value| Some(layout(&value, "").lines().map(Into::into).collect()))
}

impl From<String> for AdminError {
    fn from(text: String) -> AdminError {
        AdminError::usage(text)
    }
}
