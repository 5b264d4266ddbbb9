//! This broker's part of an overview. It reads the loaded topics twice for their rates, and the
//! others in between. No topic is loaded for it.

use super::{DeadLetterPart, Figures, Key, Overview, Problem, Resources, Selection};
use crate::facade::BrokerFacade;
use crate::http::error::ApiResult;
use crate::metrics::{lag, process};
use hulse_broker::handle::get;
use hulse_events::CursorRole;
use hulse_model::{SessionId, TopicName, WallTime};
use hulse_resources::{is_coordinator, is_system_topic};
use hulse_shard::TopicStatsEntry;
use hulse_topic::{SubscriptionStats, TopicStats};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::hash::{BuildHasher, Hash};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// The default of [`is_stalled`], in seconds.
pub const STALLED_AFTER: u64 = 60;

/// The time over which rates are measured.
const INTERVAL: Duration = Duration::from_secs(1);

const TOPICS_PER_REQUEST: usize = 200;

/// The rows that a table keeps whenever it has grown to four times as many.
const ROWS_KEPT: usize = 1000;

/// The topics that are named for their backlog quota.
const QUOTA_PROBLEMS_MAX: usize = 10;

/// Whether messages have waited for `seconds`, in which the subscription has acknowledged nothing.
pub fn is_stalled(subscription: &SubscriptionStats, now: WallTime, seconds: u64) -> bool {
    let is_old = |millis: u64| now.0.saturating_sub(millis) / 1000 >= seconds;
    let lag = &subscription.lag;
    is_users(subscription)
        && lag.deliverable + lag.in_flight > 0
        && is_old(lag::oldest_millis(lag).unwrap_or(lag.oldest_sealed_ms))
        && is_old(subscription.mark_delete_advanced_at.0)
        && (subscription.consumers.iter()).all(|it| is_old(it.acked_at.0))
}

/// Whether an application is expected to acknowledge its messages.
pub fn is_users(subscription: &SubscriptionStats) -> bool {
    subscription.is_durable && subscription.role() == CursorRole::User
}

pub(super) fn is_users_topic(topic: &TopicName) -> bool {
    !is_system_topic(topic.local()) && !is_coordinator(topic.as_str())
}

pub async fn sample(broker: &BrokerFacade, selection: &Selection) -> ApiResult<Overview> {
    let foreign_topics = match &selection.namespace {
        Some(namespace) => broker.history().foreign_dead_letter_topics(namespace),
        None => BTreeSet::new(),
    };
    let is_selected = |topic: &TopicName| {
        (selection.covers(topic) || foreign_topics.contains(topic)) && is_users_topic(topic)
    };
    let mut loaded = broker.loaded_topics().await?;
    loaded.retain(is_selected);
    loaded.sort_unstable();
    let mut sampler = Sampler {
        broker,
        selection,
        counters: HashMap::new(),
        counted: HashSet::new(),
        pass: Pass::First,
        overview: Overview::default(),
    };
    let (started, process_before) = (Instant::now(), process::read_fields().await);
    sampler.read(&loaded).await?;
    (sampler.overview, sampler.counted) = Default::default();

    sampler.pass = Pass::Unloaded;
    for mut topics in broker.known_topics().await?.into_values() {
        topics.retain(|it| is_selected(it) && loaded.binary_search(it).is_err());
        sampler.read(&topics).await?;
    }

    sleep_until(started + INTERVAL).await;
    let (seconds, process) = (
        started.elapsed().as_secs_f64(),
        process::read_fields().await,
    );
    sampler.pass = Pass::Second { seconds };
    sampler.read(&loaded).await?;
    let mut overview = sampler.overview;
    if selection.namespace.is_none() {
        let cpu = process.cpu_seconds.zip(process_before.cpu_seconds);
        let now = broker.now().wall.0 as f64 / 1000.0;
        let disk = broker.disk_space();
        let resources = Resources {
            id: broker.id().to_owned(),
            version: broker.settings().version.to_owned(),
            uptime_seconds: process.start_seconds.map(|it| (now - it).max(0.0)),
            cpu_percent: cpu.map(|(after, before)| (after - before) / seconds * 100.0),
            memory_bytes: process.resident_bytes.map(|it| it as u64),
            memory_limit_bytes: process.memory_limit_bytes,
            disk_free_bytes: disk.map(|(free, _)| free),
            disk_total_bytes: disk.map(|(_, total)| total),
            connections: broker.connections(),
            loaded_topics: loaded.len(),
            rate_in: overview.total.rate_in,
            rate_out: overview.total.rate_out,
        };
        overview
            .problems
            .extend(shortages(&resources, full_disk(broker)));
        overview.problems.extend(unloadable(broker).await?);
        overview.brokers.push(resources);
    }
    overview.keep_first(selection, ROWS_KEPT);
    Ok(overview)
}

/// The topics that this broker cannot load. Without a coordinator, transactions fail.
pub async fn unloadable(broker: &BrokerFacade) -> ApiResult<Vec<Problem>> {
    let problem = |(topic, reason): (TopicName, String)| {
        let text = format!("{topic} cannot be loaded: {reason}");
        match is_coordinator(topic.as_str()) {
            true => Problem::new("coordinatorUnavailable", true, text),
            false => Problem::new("topicUnavailable", false, text),
        }
    };
    Ok(broker
        .unloadable_topics()
        .await?
        .into_iter()
        .map(problem)
        .collect())
}

/// The problem that a standalone broker's disk takes no messages.
pub fn full_disk(broker: &BrokerFacade) -> Option<Problem> {
    (get(&broker.counters().is_disk_full) > 0).then(|| {
        let text = format!(
            "the disk of {} is full; consume or delete messages, or enlarge it",
            broker.id()
        );
        Problem::new("diskFull", true, text)
    })
}

fn shortages(resources: &Resources, full_disk: Option<Problem>) -> Vec<Problem> {
    let percent = |part: Option<u64>, whole: Option<u64>| (part? * 100).checked_div(whole?);
    let (id, mut found) = (&resources.id, Vec::new());
    if let Some(problem) = full_disk {
        found.push(problem);
    } else if let Some(free @ ..10) = percent(resources.disk_free_bytes, resources.disk_total_bytes)
    {
        let text = format!("only {free}% of the disk of {id} is free");
        found.push(Problem::new("diskLow", false, text));
    }
    if let Some(used @ 90..) = percent(resources.memory_bytes, resources.memory_limit_bytes) {
        let text = format!("{id} uses {used}% of its memory limit");
        found.push(Problem::new("memoryLow", false, text));
    }
    found
}

#[derive(Clone, Copy)]
enum Pass {
    First,
    Unloaded,
    Second { seconds: f64 },
}

struct Sampler<'a> {
    broker: &'a BrokerFacade,
    selection: &'a Selection,
    /// Of the first pass, by a hash of what they belong to.
    counters: HashMap<u64, [u64; 4]>,
    /// The hashes of the clients that have been counted.
    counted: HashSet<u64>,
    pass: Pass,
    overview: Overview,
}

impl Sampler<'_> {
    async fn read(&mut self, topics: &[TopicName]) -> ApiResult<()> {
        for chunk in topics.chunks(TOPICS_PER_REQUEST) {
            let mut remaining = chunk.to_vec();
            while !remaining.is_empty() {
                let page = self.broker.take_stats(&mut remaining).await?;
                let now = self.broker.now().wall;
                for entry in &page {
                    self.add_dead_letters(entry, now);
                    if self.selection.covers(&entry.topic) {
                        self.add_topic(entry, now);
                    }
                }
                for (table, sort) in self.overview.tables(self.selection) {
                    if table.rows.len() >= 4 * ROWS_KEPT {
                        table.keep_first(sort, ROWS_KEPT);
                    }
                }
            }
        }
        Ok(())
    }

    /// The increase of counters per second. It is 0 for an owner that the first pass has not seen.
    fn rates(&mut self, owner: impl Hash, counters: [u64; 4]) -> [f64; 4] {
        let owner = self.counters.hasher().hash_one(owner);
        match (self.pass, self.counters.get(&owner)) {
            (Pass::First, _) => drop(self.counters.insert(owner, counters)),
            (Pass::Second { seconds }, Some(before)) => {
                let increase = |at: usize| counters[at].saturating_sub(before[at]);
                return std::array::from_fn(|at| increase(at) as f64 / seconds);
            }
            _ => {}
        }
        [0.0; 4]
    }

    /// For the clients of one partition, given by their connections: 1 for each that no other partition
    /// in the same `scope` has had, else 0. So a client counts once, however many partitions it uses.
    fn count(&mut self, scope: impl Hash, sessions: impl Iterator<Item = SessionId>) -> Vec<u64> {
        let mut on_session = HashMap::<SessionId, u64>::new();
        let count = |session| {
            let ordinal = on_session.entry(session).or_default();
            *ordinal += 1;
            let client = self.counted.hasher().hash_one((&scope, session, *ordinal));
            u64::from(self.counted.insert(client))
        };
        sessions.map(count).collect()
    }

    /// `counters` are messages and bytes in, and messages and bytes out.
    fn traffic(&mut self, owner: impl Hash, counters: [u64; 4]) -> Figures {
        let [rate_in, throughput_in, rate_out, throughput_out] = self.rates(owner, counters);
        Figures {
            rate_in,
            throughput_in,
            rate_out,
            throughput_out,
            ..Figures::default()
        }
    }

    fn add_dead_letters(&mut self, entry: &TopicStatsEntry, now: WallTime) {
        for found in &entry.stats.dead_letters {
            if !self.selection.covers(&found.topic) {
                continue;
            }
            let owner = (
                &entry.topic,
                "dead letters",
                &found.topic,
                &found.subscription,
            );
            let [rate, ..] = self.rates(owner, [found.received, 0, 0, 0]);
            if found.messages == 0 && rate == 0.0 {
                continue;
            }
            let subscription = found.subscription.as_deref().unwrap_or_default();
            self.overview.push_dead_letters(DeadLetterPart {
                dead_letter_topic: entry.topic.clone(),
                source: key(&found.topic, subscription),
                waiting: found.messages,
                rate,
                oldest_age_millis: found.oldest_ms.map(|it| now.0.saturating_sub(it)),
            });
        }
    }

    fn add_topic(&mut self, TopicStatsEntry { topic, stats, .. }: &TopicStatsEntry, now: WallTime) {
        let counters = [
            stats.messages_in,
            stats.bytes_in,
            stats.messages_out,
            stats.bytes_out,
        ];
        let mut figures = Figures {
            storage_bytes: stats.bytes_stored,
            producers: (self
                .count(
                    (topic.base(), "topic"),
                    stats.client_producers().map(|it| it.session),
                )
                .iter())
            .sum(),
            ..self.traffic(topic, counters)
        };
        for subscription in stats.client_subscriptions() {
            let found = self.add_subscription((topic, stats), subscription, now);
            if is_users(subscription) {
                figures.add(&Figures {
                    rate_in: 0.0,
                    rate_out: 0.0,
                    throughput_out: 0.0,
                    ..found
                });
            } else {
                figures.consumers += found.consumers;
            }
        }
        self.overview.total.add(&figures);
        let (key, selection) = (key(topic, ""), self.selection);
        if selection.topics.is_some() && key.matches(&selection.filter) {
            self.overview.topics.push(key, figures);
        }
        if selection.connections.or(selection.producers).is_some() {
            self.add_clients(topic, stats);
        }
        let (backlog, problems) = (&stats.backlog, &mut self.overview.problems);
        if backlog
            .bytes_limit
            .is_some_and(|it| backlog.bytes >= it.max(1))
            && problems.len() < QUOTA_PROBLEMS_MAX
        {
            let text = format!("{topic} has reached its backlog quota");
            problems.push(Problem::new("backlogQuota", false, text));
        }
    }

    fn add_subscription(
        &mut self,
        (topic, stats): (&TopicName, &TopicStats),
        subscription: &SubscriptionStats,
        now: WallTime,
    ) -> Figures {
        let [published, acked] = lag::totals(stats, &subscription.lag);
        let counters = [
            published,
            acked,
            subscription.messages_out,
            subscription.bytes_out,
        ];
        let [rate_in, ack_rate, rate_out, throughput_out] =
            self.rates((topic, &subscription.name), counters);
        let selection = self.selection;
        let oldest = lag::oldest_millis(&subscription.lag);
        let (scope, sessions) = (
            (topic.base(), "subscription", &subscription.name),
            subscription.consumers.iter().map(|it| it.session),
        );
        let figures = Figures {
            rate_in,
            rate_out,
            throughput_out,
            ack_rate,
            lag: subscription.lag.messages(),
            oldest_age_millis: oldest.map(|it| now.0.saturating_sub(it)),
            consumers: self.count(scope, sessions).iter().sum(),
            stalled: is_stalled(subscription, now, selection.stalled_after_seconds),
            ..Figures::default()
        };
        let key = key(topic, &subscription.name);
        if subscription.role().is_controllable() && key.matches(&selection.filter) {
            if figures.stalled {
                // `figures` omits a consumer that was counted in a partition that is not stalled.
                let scope = (topic.base(), "stalled", &subscription.name);
                let sessions = subscription.consumers.iter().map(|it| it.session);
                let consumers = self.count(scope, sessions).iter().sum();
                let row = Figures {
                    consumers,
                    ..figures
                };
                self.overview.stalled.push(key.clone(), row);
            }
            if selection.subscriptions.is_some() {
                let mut users = stats.subscriptions.iter().filter(|it| is_users(it));
                let shares_topic =
                    !is_users(subscription) || users.any(|it| it.name != subscription.name);
                let row = Figures {
                    shares_topic,
                    ..figures
                };
                self.overview.subscriptions.push(key, row);
            }
        }
        figures
    }

    fn add_clients(&mut self, topic: &TopicName, stats: &TopicStats) {
        let counts = self.count(
            (topic.base(), "connection"),
            stats.producers.iter().map(|it| it.session),
        );
        for (it, producers) in stats.producers.iter().zip(counts) {
            let counters = [it.messages_in, it.bytes_in, 0, 0];
            let figures = Figures {
                producers: 1,
                ..self.traffic((topic, "producer", it.session, it.producer_id), counters)
            };
            self.add_connection(
                &it.address,
                &it.client_version,
                Figures {
                    producers,
                    ..figures
                },
            );
            let key = Key {
                address: it.address.clone(),
                client: it.client_version.clone(),
                ..key(topic, &it.name)
            };
            if self.selection.producers.is_some() && key.matches(&self.selection.filter) {
                self.overview.producers.push(key, figures);
            }
        }
        for subscription in stats.client_subscriptions() {
            let (scope, all) = (
                (topic.base(), "connection", &subscription.name),
                &subscription.consumers,
            );
            for (it, consumers) in all
                .iter()
                .zip(self.count(scope, all.iter().map(|it| it.session)))
            {
                let counters = [0, 0, it.messages_out, it.bytes_out];
                let figures = Figures {
                    consumers,
                    ..self.traffic((topic, "consumer", it.session, it.consumer_id), counters)
                };
                self.add_connection(&it.address, &it.client_version, figures);
            }
        }
    }

    fn add_connection(&mut self, address: &str, client: &str, figures: Figures) {
        let key = Key {
            address: address.to_owned(),
            client: client.to_owned(),
            broker: self.broker.id().to_owned(),
            ..Key::default()
        };
        if self.selection.connections.is_some() && key.matches(&self.selection.filter) {
            self.overview.connections.push(key, figures);
        }
    }
}

fn key(topic: &TopicName, name: &str) -> Key {
    Key {
        topic: topic.base().to_owned(),
        name: name.to_owned(),
        ..Key::default()
    }
}
