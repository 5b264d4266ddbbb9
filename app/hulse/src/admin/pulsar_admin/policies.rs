//! `set-`, `get-` and `remove-` of policies. An option that is left out has Pulsar's default, not the
//! value in effect.

use super::resources::namespace;
use super::topics::topic;
use super::{Outcome, names, pretty};
use crate::admin::api::Api;
use crate::admin::policies::{remove, set};
use crate::admin::report::members;
use crate::admin::{AdminError, Result};
use crate::pulsar_arguments::{Seconds, Size, Words};
use hulse_admin::catalog::Entry;
use serde_json::{Value, json};

/// The names that are not the policy table's.
const ALIASES: [(&str, &str); 6] = [
    ("backlog-quotas", "backlog-quota"),
    ("clusters", "replication"),
    ("entry-filters-per-topic", "entry-filters"),
    ("max-subscriptions", "max-subscriptions-per-topic"),
    ("replication-clusters", "replication"),
    ("schema-validation-enforce", "schema-validation-enforced"),
];

/// The policies that are one number, with its option at any level.
#[rustfmt::skip]
const COUNTS: [(&str, &str); 10] = [
    ("deduplication-snapshot-interval", "-i|--interval"),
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
    let is_known = match verb {
        "enable" | "disable" => name == "deduplication",
        _ => ["set", "get", "remove"].contains(&verb),
    };
    is_known.then_some((verb, entry))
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
                // Java prints a list as lines, but a set as JSON.
                Value::Array(_) if command != "get-replication-clusters" => names(Ok(value)),
                Value::String(text) => Ok(Some(vec![text])),
                _ => pretty(Ok(value)),
            };
        }
        "remove" => remove(api, &path(words)?, is_topic, entry)?,
        "enable" | "disable" if group != "topics" => return Ok(None),
        "enable" | "disable" => set(
            api,
            &path(words)?,
            is_topic,
            entry,
            &json!(verb == "enable"),
        )?,
        _ => match value(group, &entry.name(), &mut words)? {
            Some(value) => set(api, &path(words)?, is_topic, entry, &value)?,
            None => return Ok(None),
        },
    }
    Ok(Some(Vec::new()))
}

fn value(group: &str, policy: &str, words: &mut Words) -> Result<Option<Value>> {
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
        // A topic's command has no --disable: it is what happens without --enable.
        "schema-validation-enforced" if group == "topics" => {
            let is_off = words.flag("-d|--disable");
            json!(!is_off && words.flag("-e|--enable"))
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
        "dispatch-rate" | "replicator-dispatch-rate" | "subscription-dispatch-rate" => json!({
            "dispatchThrottlingRateInMsg": number(words, "-md|--msg-dispatch-rate", -1)?,
            "dispatchThrottlingRateInByte": number(words, "-bd|--byte-dispatch-rate", -1)?,
            "ratePeriodInSecond": number(words, "-dt|--dispatch-rate-period", 1)?,
            "relativeToPublishRate": words.flag("-rp|--relative-to-publish-rate"),
        }),
        "publish-rate" => json!({
            "publishThrottlingRateInMsg": number(words, "-m|--msg-publish-rate", -1)?,
            "publishThrottlingRateInByte": number(words, "-b|--byte-publish-rate", -1)?,
        }),
        "subscribe-rate" => json!({
            "subscribeThrottlingRatePerConsumer": number(words, "-sr|--subscribe-rate", -1)?,
            "ratePeriodInSecond": number(words, "-st|--subscribe-rate-period", 30)?,
        }),
        "entry-filters" => {
            json!({"entryFilterNames": words.required::<String>("-efn|--entry-filters-name")?})
        }
        // The other groups have other options and units.
        "offload-policies" if group == "topics" => offload_policies(words)?,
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

fn offload_policies(words: &mut Words) -> Result<Value> {
    let driver: String = words.required("-d|--driver")?;
    let mut text = |names| words.optional::<String>(names).map(|it| json!(it));
    let location = [
        ("Region", text("-r|--region")?),
        ("Bucket", text("-b|--bucket")?),
        ("ServiceEndpoint", text("-e|--endpoint")?),
    ];
    let access = [
        ("CredentialId", text("-i|--aws-id")?),
        ("CredentialSecret", text("-s|--aws-secret")?),
        ("Role", text("--s3-role|--ro")?),
        ("RoleSessionName", text("-rsn|--s3-role-session-name")?),
    ];
    let priority = match words
        .optional::<String>("-orp|--offloadedReadPriority")?
        .as_deref()
    {
        None => None,
        Some("bookkeeper-first") => Some("BOOKKEEPER_FIRST"),
        Some("tiered-storage-first") => Some("TIERED_STORAGE_FIRST"),
        Some(other) => return Err(format!("invalid read priority '{other}'").into()),
    };
    let mut size = |names| words.optional(names).map(|it| it.map(|Size(bytes)| bytes));
    let block = size("-m|-mbs|--maxBlockSize|--maxBlockSizeInBytes")?.unwrap_or(64 << 20);
    let buffer = size("-rb|-rbs|--readBufferSize|--readBufferSizeInBytes")?.unwrap_or(1 << 20);
    let bytes = size("-t|-oat|--offloadAfterThreshold|--offloadThresholdInBytes")?;
    let mut time = |names| words.optional(names).map(|it| it.map(|Seconds(all)| all));
    let age = time("-ts|-oats|--offloadAfterThresholdInSeconds|--offloadThresholdInSeconds")?;
    let lag = time("-dl|-oae|--offloadAfterElapsed|--offloadDeletionLagInMillis")?;

    let kind = driver.to_lowercase();
    let own_prefix = match &*kind {
        "s3" | "aws-s3" if location[0].1.is_null() && location[2].1.is_null() => {
            return Err(AdminError::usage("S3 needs --region or --endpoint"));
        }
        "s3" | "aws-s3" | "aliyun-oss" => Some("s3Managed"),
        "google-cloud-storage" => Some("gcsManaged"),
        "filesystem" | "azureblob" => None,
        _ => return Err(format!("the driver {driver} is not supported").into()),
    };
    let mut policy = json!({
        "managedLedgerOffloadDriver": driver,
        "managedLedgerOffloadThresholdInBytes": bytes,
        "managedLedgerOffloadThresholdInSeconds": age,
        "managedLedgerOffloadDeletionLagInMillis": lag.map(|it| it.saturating_mul(1000)),
        "managedLedgerOffloadedReadPriority": priority,
    });
    let sizes = [
        ("MaxBlockSizeInBytes", json!(block)),
        ("ReadBufferSizeInBytes", json!(buffer)),
    ];
    // Pulsar stores these under both the general name and the driver's.
    for prefix in own_prefix.into_iter().chain(["managed"]) {
        let mut fields = Vec::from_iter(location.iter().chain(&sizes));
        if prefix == "s3Managed" {
            fields.extend(&access);
        }
        for (name, value) in fields {
            policy[format!("{prefix}LedgerOffload{name}")] = value.clone();
        }
    }
    let given = members(&policy).filter(|(_, value)| !value.is_null());
    Ok(given.map(|(name, value)| (name, value.clone())).collect())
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
