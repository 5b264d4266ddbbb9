//! `hulse subscriptions`.

mod control;
mod dead_letters;
mod properties;
mod redrive_progress;
mod update;

use super::api::{Api, Consent, segment};
use super::error::unless;
use super::report::{Report, cell, items, members, rate};
use super::target::{Target, Topic, topic_path};
use super::topics::{self, Name};
use super::{AdminError, Result, peek};
use crate::units::{Start, exact_duration, parse_duration, parse_start};
use crate::{Position, exit};
use clap::{Args, Subcommand, value_parser};
use control::Control;
use hulse_events::replication::REPLICATOR_PREFIX;
use hulse_model::name::url_encode;
use hulse_model::{MessageId, NamespaceName, TopicName};
use reqwest::Method;
use serde_json::{Value, json};
use std::time::{Duration, SystemTime};

#[derive(Subcommand)]
pub enum Command {
    /// List the subscriptions of a topic or of a whole namespace, with their backlogs
    #[command(alias = "ls")]
    List {
        /// A topic, or a namespace as TENANT/NAMESPACE, whose topics are then loaded
        #[arg(default_value = "public/default", value_parser = Target::parse)]
        target: Target,
    },
    /// Show the next unacknowledged messages, without consuming them
    Peek {
        #[command(flatten)]
        names: Names,
        #[command(flatten)]
        count: peek::Count,
    },
    /// Create a subscription, which keeps messages until they are acknowledged
    Create {
        #[command(flatten)]
        names: Names,
        /// Where it starts
        #[arg(short, long, value_enum, ignore_case = true, default_value_t = Position::Latest)]
        position: Position,
        #[command(flatten)]
        properties: properties::NewProperties,
    },
    /// Change a subscription's properties, its dead-letter policy, or whether it is replicated
    Update {
        #[command(flatten)]
        names: Names,
        #[command(flatten)]
        changes: update::Changes,
    },
    /// Show a subscription's backlog, properties and consumers
    Describe(Names),
    /// Delete a subscription and its backlog
    Delete {
        #[command(flatten)]
        change: Change,
        /// Disconnect its consumers instead of failing
        #[arg(short, long)]
        force: bool,
    },
    /// Move a subscription back or forward
    Reset {
        #[command(flatten)]
        change: Change,
        /// earliest, latest, a message id, a time such as 2026-01-31T12:00:00Z, or a time ago such
        /// as 10m
        #[arg(long, value_name = "POSITION", value_parser = parse_start)]
        to: Start,
    },
    /// Acknowledge one message, the first entries of the backlog, or all
    Skip {
        #[command(flatten)]
        change: Change,
        /// How many entries; a batch is one. Of a partitioned topic, name one partition
        #[arg(short = 'n', long, value_name = "N", required_unless_present_any = ["all", "message_id"], value_parser = value_parser!(i32).range(1..))]
        count: Option<i32>,
        /// The whole backlog
        #[arg(long, conflicts_with = "count")]
        all: bool,
        /// One message, also a delayed one: `LEDGER:ENTRY[:PARTITION[:INDEX]]`
        #[arg(long, value_name = "ID", conflicts_with_all = ["count", "all"])]
        message_id: Option<String>,
    },
    /// Stop delivery; consumers stay connected and may acknowledge
    Pause(Names),
    /// Continue delivery after a pause
    Resume(Names),
    /// Make the delayed and backed-off messages due now
    Release {
        #[command(flatten)]
        change: Change,
        /// Only this message: `LEDGER:ENTRY[:PARTITION]`
        #[arg(long, value_name = "ID")]
        message_id: Option<String>,
    },
    /// List the dead letters that wait to be returned or discarded
    DeadLetters {
        #[command(flatten)]
        names: Names,
        #[command(flatten)]
        listing: dead_letters::Listing,
    },
    /// Return the dead letters to this subscription, and to no other
    Redrive {
        #[command(flatten)]
        change: Change,
        #[command(flatten)]
        selection: dead_letters::Selection,
        /// At most so many messages a second, over all partitions
        #[arg(long, value_name = "N", conflicts_with = "message_id", value_parser = value_parser!(u32).range(1..))]
        rate: Option<u32>,
    },
    /// Give up dead letters, so that no redrive returns them
    DiscardDeadLetters {
        #[command(flatten)]
        change: Change,
        #[command(flatten)]
        selection: dead_letters::Selection,
    },
    /// Acknowledge the messages that are older than a duration
    Expire {
        #[command(flatten)]
        change: Change,
        /// Such as 2h or 7d
        #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
        older_than: Duration,
    },
}

#[derive(Args)]
pub struct Names {
    #[command(flatten)]
    topic: Name,
    /// The subscription
    subscription: String,
}

#[derive(Args)]
pub struct Change {
    #[command(flatten)]
    names: Names,
    #[command(flatten)]
    consent: Consent,
}

/// How a change treats a partitioned topic.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Scope {
    /// It is sent for the topic, which the broker refuses.
    Topic,
    /// It applies to the partitions that have the subscription.
    Partitions,
    /// The same, and the broker's refusal of a partition without a backlog is no failure.
    Backlogs,
}

impl Change {
    /// Asks before it posts to a route of the subscription, or deletes it. The two phrases precede
    /// the subscription's name in the question and in the result.
    fn apply(
        self,
        api: &Api,
        [action, result]: [&str; 2],
        (method, route, scope): (Method, &str, Scope),
        body: &Value,
    ) -> Result<Report> {
        let (topic, name) = (self.names.topic.find(api)?, self.names.subscription);
        let route = format!("/subscription/{}{route}", encoded(&name)?);
        // For a whole topic, the broker would change some partitions and then report the others.
        let mut parts = parts_with(api, &topic, &name)?;
        if scope == Scope::Topic {
            parts = vec![topic.name.clone()];
        }
        let subject = format!("subscription '{name}' of {}", topic.name);
        api.confirm(&self.consent, &format!("{action} {subject}"))?;
        let mut failures = Vec::new();
        for part in &parts {
            let path = topic_path(part)?;
            let Err(error) = api.send(method.clone(), &format!("{path}{route}"), body) else {
                continue;
            };
            let stats = || api.get(&format!("{path}/stats?getPreciseBacklog=true"));
            let is_empty = || stats().is_ok_and(|it| it["subscriptions"][&name]["msgBacklog"] == 0);
            if !(scope == Scope::Backlogs && error.exit_code() == exit::CONFLICT && is_empty()) {
                failures.push((part, error));
            }
        }
        if failures.is_empty() && method == Method::DELETE && topic.partitions > 0 {
            delete_copies(api, &topic, &name)?;
        }
        let changed = parts.len() - failures.len();
        match failures.into_iter().next() {
            None => Ok(Report::done(format!("{result} {subject}"))),
            Some((_, error)) if changed == 0 => Err(error),
            Some((part, error)) => Err(AdminError::new(
                error.exit_code(),
                format!(
                    "done for {changed} of {} partitions, but not for {part}: {error}",
                    parts.len()
                ),
            )),
        }
    }
}

/// Deletes a subscription that an addition of partitions has copied while it was being deleted. The
/// broker orders this request for the whole topic after that addition.
fn delete_copies(api: &Api, topic: &Topic, name: &str) -> Result<()> {
    match api.call(Method::DELETE, &path(topic, name)?) {
        // Some partitions lack it, or a consumer has subscribed again.
        Err(error) if [exit::NOT_FOUND, exit::CONFLICT].contains(&error.exit_code()) => Ok(()),
        result => result.map(drop),
    }
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    match command {
        Command::List {
            target: Target::Namespace(name),
        } => list_namespace(api, &name),
        Command::Peek { names, count } => {
            let (topic, name) = (names.topic.find(api)?, names.subscription);
            peek::subscription(
                api,
                &parts_with(api, &topic, &name)?,
                &encoded(&name)?,
                count,
            )
        }
        Command::List {
            target: Target::Topic(name),
        } => {
            let all = Target::find_topic(api, &name)?.stats(api)?["subscriptions"].take();
            Ok(add_table(Report::new(all.clone()), &all))
        }
        Command::Create {
            names,
            position,
            properties,
        } => {
            let properties = properties.into_pairs()?;
            let (topic, name) = (names.topic.find(api)?, names.subscription);
            let end = if position == Position::Earliest {
                -1
            } else {
                i64::MAX
            };
            let mut body = message_id(end, end);
            if !properties.is_empty() {
                body["properties"] = Value::from_iter(properties);
            }
            api.send(Method::PUT, &path(&topic, &name)?, &body)?;
            let topic = topic.name;
            Ok(Report::done(format!(
                "created subscription '{name}' of {topic}"
            )))
        }
        Command::Update { names, changes } => changes.run(api, names),
        Command::Describe(names) => describe(api, &names.topic.find(api)?, &names.subscription),
        Command::Delete { change, force } => {
            let (phrases, route) = (["delete", "deleted"], format!("?force={force}"));
            change.apply(
                api,
                phrases,
                (Method::DELETE, &route, Scope::Partitions),
                &Value::Null,
            )
        }
        Command::Reset { change, to } => reset(api, change, to),
        Command::Pause(names) => Control::find(api, names)?.pause(true),
        Command::Resume(names) => Control::find(api, names)?.pause(false),
        Command::Release { change, message_id } => {
            Control::find(api, change.names)?.release(message_id, &change.consent)
        }
        Command::DeadLetters { names, listing } => {
            dead_letters::list(&Control::of_any(api, names), listing)
        }
        Command::Redrive {
            change,
            selection,
            rate,
        } => {
            let control = Control::find(api, change.names)?;
            dead_letters::redrive(&control, &selection, rate, &change.consent)
        }
        Command::DiscardDeadLetters { change, selection } => {
            let control = Control::of_any(api, change.names);
            dead_letters::discard(&control, &selection, &change.consent)
        }
        Command::Skip {
            change,
            message_id: Some(id),
            ..
        } => Control::find(api, change.names)?.skip(&id, &change.consent),
        Command::Skip { change, count, .. } => {
            let (what, route, scope) = match count {
                Some(count) => {
                    let entries = if count == 1 { "entry" } else { "entries" };
                    (
                        format!("up to {count} {entries}"),
                        format!("/skip/{count}"),
                        Scope::Topic,
                    )
                }
                None => (
                    "the whole backlog".to_owned(),
                    "/skip_all".to_owned(),
                    Scope::Partitions,
                ),
            };
            let phrases = [&*format!("skip {what} of"), &format!("skipped {what} of")];
            change.apply(api, phrases, (Method::POST, &route, scope), &Value::Null)
        }
        Command::Expire { older_than, .. } if older_than.is_zero() => Err(AdminError::usage(
            "--older-than must be above 0; `skip --all` acknowledges the whole backlog",
        )),
        Command::Expire { change, older_than } => {
            // Rounding down would expire more.
            let seconds = i32::try_from(older_than.as_millis().div_ceil(1000));
            let seconds = seconds.map_err(|_| AdminError::usage("--older-than is too long"))?;
            let age = exact_duration(u64::from(seconds.unsigned_abs()) * 1000);
            let what = format!("the messages older than {age} of");
            let route = format!("/expireMessages/{seconds}");
            let phrases = [&*format!("expire {what}"), &format!("expired {what}")];
            change.apply(
                api,
                phrases,
                (Method::POST, &route, Scope::Backlogs),
                &Value::Null,
            )
        }
    }
}

fn reset(api: &Api, mut change: Change, to: Start) -> Result<Report> {
    if let Start::Message(id) = to {
        let topic = change.names.topic.find(api)?;
        change.names.topic = id.partition_of(&topic.name, topic.partitions)?.into();
    }
    let (route, body) = match to {
        // Unlike a message id, a time also applies to a partitioned topic.
        Start::Earliest => ("/resetcursor/1".to_owned(), Value::Null),
        Start::Latest => ("/skip_all".to_owned(), Value::Null),
        Start::Message(id) => ("/resetcursor".to_owned(), id_json(id)),
        Start::Time(time) => {
            let since = time.duration_since(SystemTime::UNIX_EPOCH);
            let millis = since.unwrap_or_default().as_millis().max(1);
            (format!("/resetcursor/{millis}"), Value::Null)
        }
    };
    let scope = match to {
        Start::Message(_) => Scope::Topic,
        _ => Scope::Partitions,
    };
    change.apply(
        api,
        ["reset", "reset"],
        (Method::POST, &route, scope),
        &body,
    )
}

fn describe(api: &Api, topic: &Topic, name: &str) -> Result<Report> {
    let stats = topic.stats(api)?;
    if let Some(found) = name
        .strip_prefix(REPLICATOR_PREFIX)
        .and_then(|it| stats["replication"].get(it))
    {
        return Ok(
            Report::object(found.clone()).table(POSITION_COLUMNS, positions(api, topic, name)?)
        );
    }
    let found = stats["subscriptions"].get(name);
    let found = found.ok_or_else(|| missing(topic, name))?;
    let consumers = items(&found["consumers"]).iter().map(|it| {
        let fields = [
            "consumerName",
            "address",
            "availablePermits",
            "unackedMessages",
        ];
        let [name, address, permits, unacked] = fields.map(|field| cell(&it[field]));
        [name, address, permits, unacked, rate(&it["msgRateOut"])]
    });
    let report = add_table(Report::new(found.clone()), &json!({name: found}));
    let is_replicated = found["isReplicated"] == true || found["replicated"] == true;
    let report = (report.rows(is_replicated.then(|| ["Replicated".to_owned()])))
        .table(["PROPERTY", "VALUE"], properties(&stats, name));
    let report = report.table(POSITION_COLUMNS, positions(api, topic, name)?);
    Ok(report.table(
        ["CONSUMER", "ADDRESS", "PERMITS", "UNACKED", "MSG/S"],
        consumers,
    ))
}

/// Each partition has its own properties, so a value says if it is not that of all.
fn properties(stats: &Value, name: &str) -> Vec<[String; 2]> {
    let mut parts = Vec::from_iter(
        members(&stats["partitions"]).filter_map(|it| it.1["subscriptions"].get(name)),
    );
    if parts.is_empty() {
        parts.push(&stats["subscriptions"][name]);
    }
    let mut counts = std::collections::BTreeMap::<_, usize>::new();
    for (key, value) in parts
        .iter()
        .flat_map(|it| members(&it["subscriptionProperties"]))
    {
        *counts.entry((key.clone(), cell(value))).or_default() += 1;
    }
    let row = |((key, value), count)| match parts.len() {
        all if all == count => [key, value],
        all => [key, format!("{value} (on {count} of {all} partitions)")],
    };
    counts.into_iter().map(row).collect()
}

const POSITION_COLUMNS: [&str; 2] = ["TOPIC", "ACKNOWLEDGED UP TO"];

/// The mark-delete position on each partition that tells it.
fn positions(api: &Api, topic: &Topic, name: &str) -> Result<Vec<[String; 2]>> {
    let parts = if api.is_json() {
        Vec::new()
    } else {
        topic.parts()
    };
    let paths: Vec<String> = parts.iter().map(topic_path).collect::<Result<_>>()?;
    let all = api.get_all(paths.iter().map(|path| format!("{path}/internalStats")))?;
    let row = |(part, stats): (&TopicName, Result<Value>)| {
        Some([
            part.to_string(),
            cell(cursor(&stats.ok()?, name)?.get("markDeletePosition")?),
        ])
    };
    Ok(parts.iter().zip(all).filter_map(row).collect())
}

fn list_namespace(api: &Api, namespace: &NamespaceName) -> Result<Report> {
    let topics = topics::names(api, namespace, false)?;
    let paths = topics.iter().map(|(name, is_partitioned)| {
        let route = if *is_partitioned {
            "partitioned-stats"
        } else {
            "stats"
        };
        let path = topic_path(&TopicName::parse(name)?)?;
        Ok(format!(
            "{path}/{route}?getPreciseBacklog=true&perPartition=false"
        ))
    });
    let responses = api.get_all(paths.collect::<Result<Vec<_>>>()?.into_iter())?;
    let (mut json, mut rows) = (json!({}), Vec::new());
    for (topic, stats) in topics.into_keys().zip(responses) {
        // It may have been deleted meanwhile.
        let all = unless(exit::NOT_FOUND, stats)?.unwrap_or_default()["subscriptions"].take();
        for [name, kind, backlog, unacked, consumers, rate] in members(&all).map(row) {
            json[&topic][&name] = all[&name].clone();
            rows.push([topic.clone(), name, kind, backlog, unacked, consumers, rate]);
        }
    }
    let [name, kind, backlog, unacked, consumers, rate] = HEADER;
    Ok(Report::new(json).table(
        ["TOPIC", name, kind, backlog, unacked, consumers, rate],
        rows,
    ))
}

const HEADER: [&str; 6] = [
    "SUBSCRIPTION",
    "TYPE",
    "BACKLOG",
    "UNACKED",
    "CONSUMERS",
    "MSG/S",
];

/// Adds the `subscriptions` of a topic's statistics.
pub fn add_table(report: Report, subscriptions: &Value) -> Report {
    report.table(HEADER, members(subscriptions).map(row))
}

fn row((name, it): (&String, &Value)) -> [String; 6] {
    let fields = ["type", "msgBacklog", "unackedMessages"];
    let [kind, backlog, unacked] = fields.map(|field| cell(&it[field]));
    let paused = if it["paused"] == true {
        " (paused)"
    } else {
        ""
    };
    let consumers = items(&it["consumers"]).len().to_string();
    let kind = kind.replace("None", "-") + paused;
    [
        name.clone(),
        kind,
        backlog,
        unacked,
        consumers,
        rate(&it["msgRateOut"]),
    ]
}

/// The partitions that have the subscription, or the topic itself. Fails if there is none.
fn parts_with(api: &Api, topic: &Topic, name: &str) -> Result<Vec<TopicName>> {
    let (all, mut found) = (topic.parts(), Vec::new());
    let paths: Vec<String> = all.iter().map(topic_path).collect::<Result<_>>()?;
    // The list of subscriptions leaves out the cursors of replicators.
    let route = if name.starts_with(REPLICATOR_PREFIX) {
        "internalStats"
    } else {
        "subscriptions"
    };
    let lists = api.get_all(paths.iter().map(|path| format!("{path}/{route}")))?;
    for (part, list) in all.into_iter().zip(lists) {
        // A partition may not have been created yet.
        let list = unless(exit::NOT_FOUND, list)?.unwrap_or_default();
        let is_listed = items(&list).iter().any(|it| it == name);
        found.extend((is_listed || cursor(&list, name).is_some()).then_some(part));
    }
    match found.is_empty() {
        true => Err(missing(topic, name)),
        false => Ok(found),
    }
}

/// A subscription's part of a topic's internal statistics.
fn cursor<'a>(stats: &'a Value, name: &str) -> Option<&'a Value> {
    let all = &stats["cursors"];
    all.get(url_encode(name)).or(all.get(name))
}

fn path(topic: &Topic, name: &str) -> Result<String> {
    Ok(format!("{}/subscription/{}", topic.path, encoded(name)?))
}

/// The broker decodes a subscription's name twice.
pub fn encoded(name: &str) -> Result<String> {
    Ok(segment(name)?.replace('%', "%25"))
}

fn missing(topic: &Topic, name: &str) -> AdminError {
    let text = format!("{} has no subscription '{name}'", topic.name);
    AdminError::new(exit::NOT_FOUND, text)
}

pub fn message_id(ledger: i64, entry: i64) -> Value {
    json!({"ledgerId": ledger, "entryId": entry, "partitionIndex": -1})
}

pub fn id_json(id: MessageId) -> Value {
    let mut json = message_id(id.position.ledger, id.position.entry);
    if let Some(index) = id.index {
        json["batchIndex"] = index.into();
    }
    json
}
