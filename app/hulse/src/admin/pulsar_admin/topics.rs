//! Topics, their subscriptions and their schemas.

use super::resources::permissions;
use super::{Outcome, names, pretty, silent};
use crate::admin::api::Api;
use crate::admin::report::{cell, items};
use crate::admin::target::{encoded, topic_path};
use crate::admin::{AdminError, Result, schemas, subscriptions};
use crate::pulsar_arguments::{Seconds, Words};
use crate::units::{Start, parse_property, parse_start};
use hulse_model::{NamespaceName, TopicName};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::{Duration, SystemTime};

pub fn topics(api: &Api, command: &str, mut words: Words) -> Outcome {
    let route = |words, route: &str| topic(words).map(|path| path + route);
    match command {
        "list" => list(api, "", words),
        "list-partitioned-topics" => list(api, "/partitioned", words),
        "create" => {
            let properties = properties(&mut words, "-m|--metadata")?;
            silent(api.send(Method::PUT, &topic(words)?, &properties))
        }
        "create-partitioned-topic" => {
            let count = json!(words.required::<u32>("-p|--partitions")?);
            let (properties, path) = (properties(&mut words, "-m|--metadata")?, topic(words)?);
            let created = api.send(Method::PUT, &format!("{path}/partitions"), &count);
            match properties.is_null() {
                true => silent(created),
                false => silent(created.and_then(|_| {
                    api.send(Method::PUT, &format!("{path}/properties"), &properties)
                })),
            }
        }
        "update-partitioned-topic" => {
            let count = json!(words.required::<u32>("-p|--partitions")?);
            let query = format!("/partitions?force={}", words.flag("-f|--force"));
            silent(api.send(Method::POST, &route(words, &query)?, &count))
        }
        "delete" | "delete-partitioned-topic" => {
            // Pulsar always deletes the schema.
            words.flag("-d|--deleteSchema");
            let partitions = if command == "delete" {
                ""
            } else {
                "/partitions"
            };
            let query = format!("{partitions}?force={}", words.flag("-f|--force"));
            silent(api.call(Method::DELETE, &route(words, &query)?))
        }
        "get-partitioned-topic-metadata" => pretty(api.get(&route(words, "/partitions")?)),
        "stats" | "partitioned-stats" => {
            let is_precise = words.flag("-gpb|--get-precise-backlog");
            let has_parts = command != "stats" && words.flag("--per-partition");
            let query = format!("getPreciseBacklog={is_precise}&perPartition={has_parts}");
            pretty(api.get(&route(words, &format!("/{command}?{query}"))?))
        }
        "stats-internal" => pretty(api.get(&route(words, "/internalStats")?)),
        "truncate" => silent(api.call(Method::DELETE, &route(words, "/truncate")?)),
        "unload" => silent(api.call(Method::PUT, &route(words, "/unload")?)),
        "compact" => {
            let name = TopicName::parse(&words.name("topic")?)?;
            api.call(Method::PUT, &(topic_path(&name)? + "/compaction"))?;
            Ok(Some(vec![format!("Topic compaction requested for {name}")]))
        }
        "terminate" => {
            let last = api.call(Method::POST, &route(words, "/terminate")?)?;
            let id = ["ledgerId", "entryId", "partitionIndex"].map(|it| cell(&last[it]));
            let line = format!("Topic successfully terminated at {}", id.join(":"));
            Ok(Some(vec![line]))
        }
        "subscriptions" => names(api.get(&route(words, "/subscriptions")?)),
        "create-subscription" | "unsubscribe" | "clear-backlog" | "skip" | "reset-cursor" => {
            subscription(api, command, words)
        }
        _ => permissions(api, command, words, topic),
    }
}

fn list(api: &Api, route: &str, mut words: Words) -> Outcome {
    let has_system = words.flag("-ist|--include-system-topic");
    let namespace = encoded(&NamespaceName::parse(&words.name("namespace")?)?)?;
    let mut all = Vec::new();
    for domain in ["persistent", "non-persistent"] {
        let path = format!("{domain}/{namespace}{route}?includeSystemTopic={has_system}");
        all.extend(items(&api.get(&path)?).iter().map(cell));
    }
    Ok(Some(all))
}

fn subscription(api: &Api, command: &str, mut words: Words) -> Outcome {
    let name = subscriptions::encoded(&words.required::<String>("-s|--subscription")?)?;
    let (method, route, body) = match command {
        "create-subscription" => {
            let mut start = message_id(words.optional("-m|--messageId")?.as_ref())?;
            start["properties"] = properties(&mut words, "-p|--property")?;
            let query = format!("?replicated={}", words.flag("-r|--replicated"));
            (Method::PUT, query, start)
        }
        "unsubscribe" => {
            let query = format!("?force={}", words.flag("-f|--force"));
            (Method::DELETE, query, Value::Null)
        }
        "clear-backlog" => (Method::POST, "/skip_all".to_owned(), Value::Null),
        "skip" => {
            let count = words.required::<u32>("-n|--count")?;
            (Method::POST, format!("/skip/{count}"), Value::Null)
        }
        _ => match (
            words.optional("-m|--messageId")?,
            words.optional("-t|--time")?,
        ) {
            (Some(id), None) => (
                Method::POST,
                "/resetcursor".to_owned(),
                message_id(Some(&id))?,
            ),
            (None, Some(Seconds(ago @ 0..))) => {
                let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
                let ago = Duration::from_secs(ago.unsigned_abs());
                let millis = now.unwrap_or_default().saturating_sub(ago).as_millis();
                (Method::POST, format!("/resetcursor/{millis}"), Value::Null)
            }
            _ => {
                return Err(AdminError::usage(
                    "expected either --messageId or a --time ago",
                ));
            }
        },
    };
    let path = format!("{}/subscription/{name}{route}", topic(words)?);
    silent(api.send(method, &path, &body))
}

pub fn schemas(api: &Api, command: &str, mut words: Words) -> Outcome {
    let path = |words: Words| schemas::path(&TopicName::parse(&words.name("topic")?)?);
    match command {
        "upload" => {
            let file = words.required::<String>("-f|--filename")?;
            let text = hulse_util::text_file::read(file.as_ref());
            let text = text.map_err(|error| format!("cannot read {file}: {error}"))?;
            if let Err(error) = text.parse::<Value>() {
                let form = r#"{"type": "AVRO", "schema": "DEFINITION"}, not a .proto or other source file"#;
                return Err(format!("{file} must be JSON such as {form}: {error}").into());
            }
            silent(api.send_text(Method::POST, &path(words)?, Some(text)))
        }
        "get" => {
            let version = words.optional::<u64>("-v|--version")?;
            let version = version.map(|it| format!("/{it}")).unwrap_or_default();
            let name = TopicName::parse(&words.name("topic")?)?;
            let found = api.get(&(schemas::path(&name)? + &version))?;
            let text = found["data"].as_str().unwrap_or_default();
            let info = json!({
                "name": name.local(),
                "schema": serde_json::from_str(text).unwrap_or_else(|_| json!(text)),
                "type": found["type"],
                "timestamp": found["timestamp"],
                "properties": found["properties"],
            });
            let all = match version.is_empty() {
                true => json!({"version": found["version"], "schemaInfo": info}),
                false => info,
            };
            Ok(Some(format!("{all:#}").lines().map(Into::into).collect()))
        }
        "delete" => {
            let force = words.flag("-f|--force");
            silent(api.call(Method::DELETE, &format!("{}?force={force}", path(words)?)))
        }
        _ => Ok(None),
    }
}

pub fn topic(words: Words) -> Result<String> {
    topic_path(&TopicName::parse(&words.name("topic")?)?)
}

/// Null without any.
fn properties(words: &mut Words, names: &str) -> Result<Value> {
    let pairs = words.values(names)?;
    let pairs = pairs.iter().map(|it| parse_property(it));
    let pairs = pairs.collect::<std::result::Result<Vec<_>, _>>()?;
    Ok(json!((!pairs.is_empty()).then(|| Value::from_iter(pairs))))
}

fn message_id(text: Option<&String>) -> Result<Value> {
    let (ledger, entry) = match text.map_or(Ok(Start::Latest), |it| parse_start(it)) {
        Ok(Start::Earliest) => (-1, -1),
        Ok(Start::Latest) => (i64::MAX, i64::MAX),
        Ok(Start::Message(id)) => return Ok(subscriptions::id_json(id)),
        _ => {
            return Err(AdminError::usage(
                "--messageId takes earliest, latest or LEDGER:ENTRY",
            ));
        }
    };
    Ok(subscriptions::message_id(ledger, entry))
}
