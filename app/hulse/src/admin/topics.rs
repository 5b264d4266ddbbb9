//! `hulse topics`.

use super::api::{Api, Consent};
use super::error::unless;
use super::report::{Report, cell, items, members, rate};
use super::target::{Topic, encoded, partition_count, topic_path};
use super::{AdminError, Result, peek, subscriptions};
use crate::exit;
use crate::output::counted;
use crate::units::{parse_property, rounded_size};
use clap::{Args, Subcommand, value_parser};
use hulse_model::{NamespaceName, TopicName};
use reqwest::Method;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The topics in a table, unless `--limit` says otherwise.
const LISTED_MAX: usize = 1000;

const STATUS_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Subcommand)]
pub enum Command {
    /// List a namespace's topics, without loading any
    #[command(alias = "ls")]
    List(Listing),
    /// Create a topic
    Create {
        #[command(flatten)]
        topic: Name,
        /// The number of partitions [default: not partitioned]
        #[arg(short, long, value_name = "N", value_parser = value_parser!(u32).range(1..))]
        partitions: Option<u32>,
        /// A property of the topic; may be repeated
        #[arg(long = "property", value_name = "KEY=VALUE", value_parser = parse_property)]
        properties: Vec<(String, String)>,
    },
    /// Show a topic's rates, storage, subscriptions and producers
    Describe(Name),
    /// Delete a topic with its messages, subscriptions and schemas
    Delete {
        #[command(flatten)]
        topic: Name,
        /// Disconnect its producers and consumers instead of failing
        #[arg(short, long)]
        force: bool,
        #[command(flatten)]
        consent: Consent,
    },
    /// Show the latest messages, without a subscription
    Peek {
        #[command(flatten)]
        topic: Name,
        #[command(flatten)]
        count: peek::Count,
    },
    /// Delete all messages, and keep the topic with its subscriptions, schemas and policies
    #[command(alias = "purge")]
    Truncate {
        #[command(flatten)]
        topic: Name,
        #[command(flatten)]
        consent: Consent,
    },
    /// Raise the number of partitions. Keys then go to other partitions
    Partitions {
        #[command(flatten)]
        topic: Name,
        /// The new number
        count: u32,
    },
    /// Close a topic, so that its clients reconnect
    Unload(Name),
    /// Keep the latest message of each key for readers of the compacted topic, and wait for it
    Compact(Name),
    /// Move the closed ledgers to tiered storage, and wait for it
    Offload(Name),
}

#[derive(Args)]
pub struct Name {
    /// The topic: a short name, or persistent://tenant/namespace/topic
    #[arg(value_parser = TopicName::parse)]
    topic: TopicName,
}

impl From<TopicName> for Name {
    fn from(topic: TopicName) -> Name {
        Name { topic }
    }
}

impl Name {
    pub fn get(self) -> TopicName {
        self.topic
    }

    pub fn find(self, api: &Api) -> Result<Topic> {
        Topic::find(api, self.topic)
    }
}

#[derive(Args)]
pub struct Listing {
    /// The namespace
    #[arg(default_value = "public/default", value_parser = NamespaceName::parse)]
    namespace: NamespaceName,
    /// Only topics whose own name contains this text
    #[arg(long, value_name = "TEXT")]
    filter: Option<String>,
    /// The most topics to show; 0 is all [default: 1000, or all with --json]
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// Only topics that sort after this one, for the next page
    #[arg(long, value_name = "TOPIC", value_parser = TopicName::parse)]
    after: Option<TopicName>,
    /// Include system topics
    #[arg(long)]
    all: bool,
}

pub fn run(api: &Api, command: Command) -> Result<Report> {
    match command {
        Command::List(listing) => list(api, &listing),
        Command::Create {
            topic,
            partitions,
            properties,
        } => create(api, &topic.get(), partitions, properties),
        Command::Describe(topic) => describe(api, &topic.find(api)?),
        Command::Delete {
            topic,
            force,
            consent,
        } => {
            let topic = topic.find(api)?;
            let Topic { name, path, .. } = &topic;
            refuse_partition(api, name)?;
            api.confirm(&consent, &format!("delete {name} and all its messages"))?;
            let route = if topic.partitions > 0 {
                "/partitions"
            } else {
                ""
            };
            api.call(Method::DELETE, &format!("{path}{route}?force={force}"))?;
            Ok(Report::done(format!("deleted {name}")))
        }
        Command::Peek { topic, count } => peek::topic(api, &topic.find(api)?, count),
        Command::Truncate { topic, consent } => {
            let Topic { name, path, .. } = topic.find(api)?;
            if name.domain() == hulse_model::Domain::NonPersistent {
                return Err(AdminError::new(
                    exit::USAGE,
                    format!("{name} stores no messages"),
                ));
            }
            api.confirm(&consent, &format!("delete all messages of {name}"))?;
            // The route keeps the open ledger, and unloading closes that.
            api.call(Method::PUT, &format!("{path}/unload"))?;
            api.call(Method::DELETE, &format!("{path}/truncate"))?;
            Ok(Report::done(format!("truncated {name}")))
        }
        Command::Partitions { topic, count } => {
            let Topic { name, path, .. } = topic.find(api)?;
            api.send(Method::POST, &format!("{path}/partitions"), &json!(count))?;
            Ok(Report::done(format!("{name} has {count} partitions")))
        }
        Command::Unload(topic) => {
            let Topic { name, path, .. } = topic.find(api)?;
            api.call(Method::PUT, &format!("{path}/unload"))?;
            Ok(Report::done(format!("unloaded {name}")))
        }
        Command::Compact(topic) => {
            let topic = topic.find(api)?;
            run_task(api, &topic, "compaction", &Value::Null)?;
            Ok(Report::done(format!("compacted {}", topic.name)))
        }
        Command::Offload(topic) => offload(api, &topic.find(api)?),
    }
}

/// The broker would delete it, and leave its topic with a gap.
fn refuse_partition(api: &Api, name: &TopicName) -> Result<()> {
    let base = TopicName::parse(name.base())?;
    let Some(index) = name.partition() else {
        return Ok(());
    };
    match unless(exit::NOT_FOUND, Topic::find(api, base))? {
        Some(topic) if index < topic.partitions => Err(AdminError::usage(format!(
            "{name} is a partition of {}, which can only be deleted as a whole",
            topic.name
        ))),
        _ => Ok(()),
    }
}

/// Whether each topic of a namespace is partitioned, by its name. `all` includes the system topics.
pub fn names(api: &Api, namespace: &NamespaceName, all: bool) -> Result<BTreeMap<String, bool>> {
    Ok(fetch_names(api, namespace, all)?.topics)
}

struct Names {
    /// Whether each is partitioned.
    topics: BTreeMap<String, bool>,
    /// The indexes of the partitions that exist, by their partitioned topic.
    indexes: BTreeMap<String, Vec<u32>>,
}

fn fetch_names(api: &Api, namespace: &NamespaceName, all: bool) -> Result<Names> {
    let namespace = encoded(namespace)?;
    let mut topics = BTreeMap::new();
    let mut indexes = BTreeMap::<String, Vec<u32>>::new();
    for domain in ["persistent", "non-persistent"] {
        let path = format!("{domain}/{namespace}/partitioned?includeSystemTopic={all}");
        topics.extend(api.names(&path)?.into_iter().map(|name| (name, true)));
    }
    let path = format!("namespaces/{namespace}/topics?mode=ALL&includeSystemTopic={all}");
    for name in api.names(&path)? {
        if let Some((base, index)) = name.rsplit_once("-partition-")
            && let Ok(index) = index.parse()
            && topics.get(base) == Some(&true)
        {
            indexes.entry(base.to_owned()).or_default().push(index);
        } else {
            topics.entry(name).or_insert(false);
        }
    }
    Ok(Names { topics, indexes })
}

fn list(api: &Api, listing: &Listing) -> Result<Report> {
    let Names {
        mut topics,
        indexes,
    } = fetch_names(api, &listing.namespace, listing.all)?;
    let filter = listing.filter.as_deref().unwrap_or_default();
    let after = listing.after.as_ref().map_or("", TopicName::as_str);
    let is_wanted = |name: &str| {
        name.splitn(5, '/')
            .last()
            .is_some_and(|it| it.contains(filter))
    };
    topics.retain(|name, _| name.as_str() > after && is_wanted(name));
    let limit = match listing.limit {
        None if !api.is_json() => LISTED_MAX,
        None | Some(0) => usize::MAX,
        Some(limit) => limit,
    };
    if topics.len() > limit {
        let count = topics.len();
        tracing::warn!("showing {limit} of {count} topics; use --after, --filter or --limit 0");
    }
    let topics = Vec::from_iter(topics.into_iter().take(limit));
    let partitioned = topics.iter().filter(|(_, is_partitioned)| *is_partitioned);
    let paths = partitioned.map(|(name, _)| topic_path(&TopicName::parse(name)?));
    let paths = paths.collect::<Result<Vec<_>>>()?.into_iter();
    let mut counts = (api.get_all(paths.map(|path| path + "/partitions"))?).into_iter();
    let mut rows = Vec::new();
    for (name, is_partitioned) in topics {
        let metadata = is_partitioned.then(|| counts.next()).flatten();
        // It may have been deleted meanwhile.
        if let Some(metadata) = unless(exit::NOT_FOUND, metadata.unwrap_or(Ok(Value::Null)))? {
            let count = partition_count(&metadata);
            let existing = indexes.get(&name).into_iter().flatten();
            for index in existing.filter(|index| count > 0 && **index >= count) {
                let partition = format!("{name}-partition-{index}");
                tracing::warn!(
                    "{partition:?} exists too, but its topic's consumers read only {count} partitions"
                );
            }
            rows.push((name, count));
        }
    }
    let json = rows
        .iter()
        .map(|(name, count)| json!({"name": name, "partitions": count}));
    let report = Report::new(json.collect());
    let rows = rows
        .into_iter()
        .map(|(name, count)| [name, partitions(count)]);
    Ok(report.table(["TOPIC", "PARTITIONS"], rows))
}

fn partitions(count: u32) -> String {
    cell(&json!((count > 0).then_some(count)))
}

fn create(
    api: &Api,
    name: &TopicName,
    partitions: Option<u32>,
    properties: Vec<(String, String)>,
) -> Result<Report> {
    let path = topic_path(name)?;
    let properties = (!properties.is_empty()).then(|| Value::from_iter(properties));
    let Some(count) = partitions else {
        api.send(Method::PUT, &path, &properties.unwrap_or_default())?;
        return Ok(Report::done(format!("created {name}")));
    };
    api.send(Method::PUT, &format!("{path}/partitions"), &json!(count))?;
    if let Some(properties) = properties {
        api.send(Method::PUT, &format!("{path}/properties"), &properties)?;
    }
    let count = counted(count.into(), "partition");
    Ok(Report::done(format!("created {name} with {count}")))
}

fn describe(api: &Api, topic: &Topic) -> Result<Report> {
    let stats = topic.stats(api)?;
    let size = |field: &str| rounded_size(stats[field].as_f64().unwrap_or(0.0) as u64);
    let flow =
        |messages: &str, bytes| format!("{} msg/s, {}/s", rate(&stats[messages]), size(bytes));
    let summary = [
        ("Topic", topic.name.to_string()),
        ("Partitions", partitions(topic.partitions)),
        ("Storage", size("storageSize")),
        ("Backlog", size("backlogSize")),
        ("In", flow("msgRateIn", "msgThroughputIn")),
        ("Out", flow("msgRateOut", "msgThroughputOut")),
    ];
    let producers = items(&stats["publishers"]).iter().map(|it| {
        let [name, address] = ["producerName", "address"].map(|field| cell(&it[field]));
        [name, address, rate(&it["msgRateIn"])]
    });
    let json = json!({"name": topic.name, "partitions": topic.partitions, "stats": stats});
    let report = Report::new(json).rows(summary.map(|(name, value)| [name.to_owned(), value]));
    let report = subscriptions::add_table(report, &stats["subscriptions"]);
    let replicators = members(&stats["replication"]).map(|(remote, it)| {
        let [connected, backlog] =
            ["connected", "replicationBacklog"].map(|field| cell(&it[field]));
        [remote.clone(), connected, backlog, rate(&it["msgRateOut"])]
    });
    let report = report.table(
        ["REPLICATED TO", "CONNECTED", "BACKLOG", "MSG/S"],
        replicators,
    );
    Ok(report.table(["PRODUCER", "ADDRESS", "MSG/S"], producers))
}

fn offload(api: &Api, topic: &Topic) -> Result<Report> {
    for name in topic.parts() {
        let part = Topic::find(api, name)?;
        // The ledgers before this position are offloaded.
        let last = api.get(&format!("{}/internalStats", part.path))?;
        let last = items(&last["ledgers"]).last().unwrap_or(&Value::Null);
        // An open ledger is listed without entries.
        let is_closed = last["entries"].as_i64() > Some(0);
        let ledger = last["ledgerId"].as_i64().unwrap_or(0) + i64::from(is_closed);
        run_task(
            api,
            &part,
            "offload",
            &json!({"ledgerId": ledger, "entryId": 0}),
        )?;
    }
    Ok(Report::done(format!("offloaded {}", topic.name)))
}

/// Starts a task on one partition after the other, and waits for its end.
fn run_task(api: &Api, topic: &Topic, route: &str, body: &Value) -> Result<()> {
    for name in topic.parts() {
        let path = format!("{}/{route}", topic_path(&name)?);
        // One that is under way may not cover the latest messages, so this is a conflict.
        api.send(Method::PUT, &path, body)?;
        let mut status = api.get(&path)?;
        while status["status"] == "RUNNING" {
            std::thread::sleep(STATUS_INTERVAL);
            status = api.get(&path)?;
        }
        if status["status"] != "SUCCESS" {
            let cause = status["lastError"].as_str().filter(|it| !it.is_empty());
            let cause = cause.unwrap_or("the topic was unloaded");
            let text = format!("the {route} of {name} failed: {cause}");
            return Err(AdminError::new(exit::FAILED, text));
        }
    }
    Ok(())
}
