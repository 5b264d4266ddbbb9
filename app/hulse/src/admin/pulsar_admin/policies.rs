//! `set-`, `get-` and `remove-` of policies. An option that is left out has Pulsar's default, not the
//! value in effect.

use super::resources::namespace;
use super::topics::topic;
use super::{Outcome, names, pretty};
use crate::admin::api::Api;
use crate::admin::policies::{remove, set};
use crate::admin::{AdminError, Result};
use crate::pulsar_arguments::{Seconds, Size, Words};
use hulse_admin::catalog::Entry;
use serde_json::{Value, json};

/// The names that are not the policy table's.
const ALIASES: [(&str, &str); 3] = [
    ("backlog-quotas", "backlog-quota"),
    ("clusters", "replication"),
    ("schema-validation-enforce", "schema-validation-enforced"),
];

/// The policies that are one number, with its option at any level.
#[rustfmt::skip]
const COUNTS: [(&str, &str); 9] = [
    ("max-consumers-per-subscription", "-c|--max-consumers-per-subscription"),
    ("max-consumers-per-topic", "-c|--max-consumers-per-topic|--max-consumers"),
    ("max-message-size", "-m|--max-message-size"),
    ("max-producers-per-topic", "-p|--max-producers-per-topic|--max-producers"),
    ("max-subscriptions-per-topic", "-m|-s|--max-subscriptions-per-topic"),
    ("max-topics-per-namespace", "-t|--max-topics-per-namespace"),
    ("max-unacked-messages-per-consumer", "-c|-m|--max-unacked-messages-per-topic|--maxNum"),
    ("max-unacked-messages-per-subscription", "-c|-m|--max-unacked-messages-per-subscription|--maxNum"),
    ("subscription-expiration-time", "-t|--time"),
];

fn parse(command: &str) -> Option<(&str, Entry)> {
    let (verb, name) = command.split_once('-')?;
    let alias = ALIASES.iter().find(|(alias, _)| *alias == name);
    let entry = Entry::find(alias.map_or(name, |(_, name)| name))?;
    ["set", "get", "remove"]
        .contains(&verb)
        .then_some((verb, entry))
}

pub fn has(command: &str) -> bool {
    parse(command).is_some()
}

pub fn run(api: &Api, group: &str, command: &str, mut words: Words) -> Outcome {
    let is_topic = group != "namespaces";
    let Some((verb, mut entry)) = parse(command) else {
        return Ok(None);
    };
    let Some(route) = entry.read_route(is_topic) else {
        return Ok(None);
    };
    if route == "backlogQuotaMap" && verb != "get" {
        entry = match words.optional::<String>("-t|--type")?.as_deref() {
            None | Some("destination_storage") => entry,
            Some("message_age") => Entry::find("backlog-quota-age").unwrap_or(entry),
            Some(other) => return Err(format!("invalid quota type '{other}'").into()),
        };
    }
    let path = if is_topic { topic } else { namespace };
    match verb {
        "get" => {
            let is_applied = is_topic && words.flag("-ap|--applied");
            let value = api.get(&format!("{}/{route}?applied={is_applied}", path(words)?))?;
            return match value {
                Value::Array(_) => names(Ok(value)),
                Value::String(text) => Ok(Some(vec![text])),
                _ => pretty(Ok(value)),
            };
        }
        "remove" => remove(api, &path(words)?, is_topic, entry)?,
        _ => match value(&entry.name(), &mut words)? {
            Some(value) => set(api, &path(words)?, is_topic, entry, &value)?,
            None => return Ok(None),
        },
    }
    Ok(Some(Vec::new()))
}

fn value(policy: &str, words: &mut Words) -> Result<Option<Value>> {
    let switch = |words: &mut Words| words.switch("-e|--enable", "-d|--disable");
    let number = |words: &mut Words, names, default: i64| {
        words.optional(names).map(|it| it.unwrap_or(default))
    };
    Ok(Some(match policy {
        "retention" => json!({
            "retentionTimeInMinutes": whole(words.required::<Seconds>("-t|--time")?.0, 60)?,
            "retentionSizeInMB": whole(words.required::<Size>("-s|--size")?.0, 1 << 20)?,
        }),
        "message-ttl" => json!(words.required::<Seconds>("-ttl|-t|--messageTTL|--ttl")?.0),
        "compaction-threshold" => json!(words.required::<Size>("-t|--threshold")?.0),
        "backlog-quota" | "backlog-quota-age" => {
            let size = words.optional::<Size>("-l|--limit")?.map(|it| it.0);
            let age = words.optional::<Seconds>("-lt|--limitTime")?.map(|it| it.0);
            let (size, age) = match policy {
                "backlog-quota" => (size.ok_or("--limit is missing".to_owned())?, -1),
                _ => (-1, age.ok_or("--limitTime is missing".to_owned())?),
            };
            let action = words.required::<String>("-p|--policy")?;
            json!({"limitSize": size, "limitTime": age, "policy": action})
        }
        "deduplication"
        | "encryption-required"
        | "is-allow-auto-update-schema"
        | "schema-validation-enforced" => json!(switch(words)?),
        "auto-subscription-creation" => {
            json!({"allowAutoSubscriptionCreation": words.flag("-e|--enable")})
        }
        "auto-topic-creation" => {
            let kind = words.optional::<String>("-t|--type")?;
            json!({
                "allowAutoTopicCreation": switch(words)?,
                "topicType": kind.map_or("non-partitioned".to_owned(), |it| it.to_lowercase()),
                "defaultNumPartitions": words.optional::<u32>("-n|--num-partitions")?,
            })
        }
        "delayed-delivery" => {
            let mut millis = |names, default| {
                let seconds = words.optional::<Seconds>(names);
                seconds.map(|it| it.map_or(default, |it| it.0.saturating_mul(1000)))
            };
            json!({
                "tickTime": millis("-t|--time", 1000)?,
                "maxDeliveryDelayInMillis": millis("-md|--maxDelay", 0)?,
                "active": switch(words)?,
            })
        }
        "inactive-topic-policies" => {
            let (on, off) = (
                "-e|--enable-delete-while-inactive",
                "-d|--disable-delete-while-inactive",
            );
            let Seconds(after) = words.required("-t|--max-inactive-duration")?;
            json!({
                "deleteWhileInactive": words.switch(on, off)?,
                "maxInactiveDurationSeconds": after,
                "inactiveTopicDeleteMode": words.required::<String>("-m|--delete-mode")?,
            })
        }
        "persistence" => {
            let rate = words.optional::<f64>("-r|--ml-mark-delete-max-rate")?;
            json!({
                "bookkeeperEnsemble": number(words, "-e|--bookkeeper-ensemble", 2)?,
                "bookkeeperWriteQuorum": number(words, "-w|--bookkeeper-write-quorum", 2)?,
                "bookkeeperAckQuorum": number(words, "-a|--bookkeeper-ack-quorum", 2)?,
                "managedLedgerMaxMarkDeleteRate": rate.unwrap_or(0.0),
            })
        }
        "dispatch-rate" | "subscription-dispatch-rate" => json!({
            "dispatchThrottlingRateInMsg": number(words, "-md|--msg-dispatch-rate", -1)?,
            "dispatchThrottlingRateInByte": number(words, "-bd|--byte-dispatch-rate", -1)?,
            "ratePeriodInSecond": number(words, "-dt|--dispatch-rate-period", 1)?,
            "relativeToPublishRate": words.flag("-rp|--relative-to-publish-rate"),
        }),
        "publish-rate" => json!({
            "publishThrottlingRateInMsg": number(words, "-m|--msg-publish-rate", -1)?,
            "publishThrottlingRateInByte": number(words, "-b|--byte-publish-rate", -1)?,
        }),
        "schema-compatibility-strategy" => {
            let names = "-c|-s|--compatibility|--strategy";
            json!(words.required::<String>(names)?.to_uppercase())
        }
        "subscription-auth-mode" => json!(words.required::<String>("-m|--subscription-auth-mode")?),
        "subscription-types-enabled" => list(words, "-t|--types")?,
        "replication" => list(words, "-c|--clusters")?,
        _ => match COUNTS.iter().find(|(name, _)| *name == policy) {
            Some((_, names)) => json!(words.required::<i64>(names)?),
            None => return Ok(None),
        },
    }))
}

fn list(words: &mut Words, names: &str) -> Result<Value> {
    let all: String = words.required(names)?;
    Ok(all.split(',').collect())
}

/// Rounds down as Pulsar does, but not to 0, which would keep nothing.
fn whole(value: i64, step: i64) -> Result<i64> {
    match value {
        -1 => Ok(-1),
        _ if value != 0 && value < step => Err(AdminError::usage(
            "retention takes -1, 0, or at least 1m and 1M",
        )),
        _ => Ok(value / step),
    }
}
