//! Topic and subscription metrics. Stats are fetched in small batches so that a shard with 100,000
//! unloaded topics stays responsive.

use super::lag;
use super::rates::{Rates, Scrape};
use super::samples::{MetricType, Samples};
use crate::facade::BrokerFacade;
use hulse_model::{Instant, NamespaceName, TopicName, WallTime};
use hulse_shard::TopicStatsEntry;
use hulse_topic::{SubscriptionStats, TopicStats};
use hulse_topic_log::Stats as LogStats;
use std::collections::BTreeMap;

/// One shard's totals from the previous scrape.
#[derive(Default)]
pub struct ShardRates {
    /// Messages and bytes, in and out, and entries stored.
    topics: Rates<TopicName, 5>,
    /// Messages published, messages acknowledged, messages out and bytes out. Loaded topics only.
    subscriptions: Rates<(TopicName, String), 4>,
}

/// A scrape of one shard's topics.
pub(super) struct ShardScrape<'a> {
    topics: Scrape<'a, TopicName, 5>,
    subscriptions: Scrape<'a, (TopicName, String), 4>,
}

/// Adds metrics for loaded topics and for unloaded topics with retained stats. Unresponsive shards
/// are skipped; the health check reports them.
pub(super) async fn add_topic_metrics(
    broker: &BrokerFacade,
    shard_rates: &mut Vec<ShardRates>,
    samples: &mut Samples,
) {
    shard_rates.resize_with(broker.shard_count(), ShardRates::default);
    let now = broker.now();
    let mut totals = Totals::default();
    for (number, shard_rates) in shard_rates.iter_mut().enumerate() {
        let mut scrape = shard_rates.begin_scrape(now.instant);
        let mut last = None;
        while let Ok((topics, logs)) = broker.stats_page(number, last).await {
            for snapshot in &topics {
                totals.add(snapshot);
                scrape.write(snapshot, now.wall, samples);
            }
            if let Some(logs) = logs {
                scrape.finish();
                samples.begin_shard(number);
                add_log_samples(&logs, samples);
                break;
            }
            last = topics.into_iter().last().map(|snapshot| snapshot.topic);
        }
    }
    totals.write(samples);
}

impl ShardRates {
    pub(crate) fn begin_scrape(&mut self, now: Instant) -> ShardScrape<'_> {
        ShardScrape {
            topics: self.topics.begin_scrape(now),
            subscriptions: self.subscriptions.begin_scrape(now),
        }
    }
}

impl ShardScrape<'_> {
    pub(crate) fn write(
        &mut self,
        snapshot: &TopicStatsEntry,
        now: WallTime,
        samples: &mut Samples,
    ) {
        let TopicStatsEntry {
            topic,
            is_loaded,
            stats,
        } = snapshot;
        samples.begin_topic(topic, *is_loaded);
        add_topic_samples(stats, samples);
        let totals = [
            stats.messages_in,
            stats.bytes_in,
            stats.messages_out,
            stats.bytes_out,
            stats.entries_in,
        ];
        let names = [
            "pulsar_rate_in",
            "pulsar_throughput_in",
            "pulsar_rate_out",
            "pulsar_throughput_out",
            "pulsar_storage_write_rate",
        ];
        // Track unloaded topics too, because an unknown key is assumed to start at 0.
        let rates = self.topics.rates_of(topic, totals, [0; 5]);
        for (name, rate) in names.into_iter().zip(rates) {
            samples.add(name, MetricType::Gauge, rate);
        }
        for subscription in &stats.subscriptions {
            samples.begin_subscription(&subscription.name);
            add_subscription_samples(subscription, samples);
            let [published, acked, messages, bytes] = match is_loaded {
                true => {
                    let key = (topic.clone(), subscription.name.clone());
                    let [published, acked] = lag::totals(stats, &subscription.lag);
                    let totals = [
                        published,
                        acked,
                        subscription.messages_out,
                        subscription.bytes_out,
                    ];
                    self.subscriptions.rates_of(&key, totals, totals)
                }
                false => [0.0; 4],
            };
            let names = [
                "pulsar_subscription_msg_rate_out",
                "pulsar_subscription_msg_throughput_out",
            ];
            for (name, rate) in names.into_iter().zip([messages, bytes]) {
                samples.add(name, MetricType::Gauge, rate);
            }
            lag::add_samples(&subscription.lag, [published, acked], now, samples);
        }
    }

    pub(crate) fn finish(self) {
        self.topics.finish();
        self.subscriptions.finish();
    }
}

/// Sums over all topics.
#[derive(Default)]
struct Totals {
    topics: u64,
    topics_by_namespace: BTreeMap<NamespaceName, u64>,
    producers: u64,
    consumers: u64,
    subscriptions: u64,
    backlog: u64,
}

impl Totals {
    fn add(&mut self, topic: &TopicStatsEntry) {
        self.topics += 1;
        match self.topics_by_namespace.get_mut(topic.topic.namespace()) {
            Some(count) => *count += 1,
            None => {
                let namespace = topic.topic.namespace().clone();
                self.topics_by_namespace.insert(namespace, 1);
            }
        }
        self.producers += topic.stats.producers.len() as u64;
        self.subscriptions += topic.stats.subscriptions.len() as u64;
        for subscription in &topic.stats.subscriptions {
            self.consumers += subscription.consumers.len() as u64;
            self.backlog += subscription.backlog_entries;
        }
    }

    fn write(&self, samples: &mut Samples) {
        for (namespace, topics) in &self.topics_by_namespace {
            samples.begin_namespace(namespace.as_str());
            samples.add("pulsar_topics_count", MetricType::Gauge, *topics);
        }
        samples.begin_broker();
        for (name, value) in [
            ("pulsar_broker_topics_count", self.topics),
            ("pulsar_broker_producers_count", self.producers),
            ("pulsar_broker_consumers_count", self.consumers),
            ("pulsar_broker_subscriptions_count", self.subscriptions),
            ("pulsar_broker_msg_backlog", self.backlog),
        ] {
            samples.add(name, MetricType::Gauge, value);
        }
    }
}

fn add_log_samples(logs: &LogStats, samples: &mut Samples) {
    for (name, kind, value) in [
        (
            "pulsar_ml_cache_used_size",
            MetricType::Gauge,
            logs.cache_bytes,
        ),
        ("pulsar_ml_count", MetricType::Gauge, logs.logs),
        (
            "hulse_cache_hits_total",
            MetricType::Counter,
            logs.cache_hits,
        ),
        (
            "hulse_cache_misses_total",
            MetricType::Counter,
            logs.cache_misses,
        ),
        (
            "hulse_ledger_rolls_total",
            MetricType::Counter,
            logs.rollovers,
        ),
        ("hulse_ledger_trims_total", MetricType::Counter, logs.trims),
    ] {
        samples.add(name, kind, value);
    }
}

/// Unset quotas produce no samples.
fn add_quota_samples(backlog: &hulse_topic::BacklogStats, samples: &mut Samples) {
    for (name, value) in [
        ("pulsar_storage_backlog_quota_limit", backlog.bytes_limit),
        ("pulsar_storage_backlog_quota_limit_time", backlog.age_limit),
    ] {
        if let Some(value) = value {
            samples.add(name, MetricType::Gauge, value);
        }
    }
    for (kind, value) in [
        ("size", backlog.evictions_by_size),
        ("time", backlog.evictions_by_age),
    ] {
        if value > 0 {
            let name = "pulsar_storage_backlog_quota_exceeded_evictions_total";
            let label = Some(("quota_type", kind));
            samples.add_labeled(name, label, MetricType::Counter, value);
        }
    }
}

fn add_topic_samples(stats: &TopicStats, samples: &mut Samples) {
    let sum =
        |select: fn(&SubscriptionStats) -> u64| stats.subscriptions.iter().map(select).sum::<u64>();
    for (name, kind, value) in [
        (
            "pulsar_producers_count",
            MetricType::Gauge,
            stats.producers.len() as u64,
        ),
        (
            "pulsar_subscriptions_count",
            MetricType::Gauge,
            stats.subscriptions.len() as u64,
        ),
        (
            "pulsar_consumers_count",
            MetricType::Gauge,
            sum(|s| s.consumers.len() as u64),
        ),
        (
            "pulsar_in_messages_total",
            MetricType::Counter,
            stats.messages_in,
        ),
        ("pulsar_in_bytes_total", MetricType::Counter, stats.bytes_in),
        (
            "pulsar_out_messages_total",
            MetricType::Counter,
            stats.messages_out,
        ),
        (
            "pulsar_out_bytes_total",
            MetricType::Counter,
            stats.bytes_out,
        ),
        (
            "pulsar_msg_backlog",
            MetricType::Gauge,
            sum(|s| s.backlog_entries),
        ),
        (
            "pulsar_publish_rate_limit_times",
            MetricType::Counter,
            stats.publishes_throttled,
        ),
        (
            "pulsar_delayed_message_index_size_bytes",
            MetricType::Gauge,
            stats.delayed_index_bytes + sum(|s| s.delayed_index_bytes),
        ),
        ("pulsar_storage_size", MetricType::Gauge, stats.bytes_stored),
        (
            "pulsar_storage_backlog_size",
            MetricType::Gauge,
            stats.backlog.bytes,
        ),
        (
            "hulse_publish_failures_total",
            MetricType::Counter,
            stats.publish_failures,
        ),
    ] {
        samples.add(name, kind, value);
    }
    add_quota_samples(&stats.backlog, samples);
}

fn add_subscription_samples(subscription: &SubscriptionStats, samples: &mut Samples) {
    for (name, kind, value) in [
        (
            "pulsar_subscription_back_log",
            MetricType::Gauge,
            subscription.backlog_entries,
        ),
        (
            "pulsar_subscription_back_log_no_delayed",
            MetricType::Gauge,
            (subscription.backlog_entries).saturating_sub(subscription.delayed_entries),
        ),
        (
            "pulsar_subscription_delayed",
            MetricType::Gauge,
            subscription.delayed_entries,
        ),
        (
            "pulsar_subscription_delayed_message_index_size_bytes",
            MetricType::Gauge,
            subscription.delayed_index_bytes,
        ),
        (
            "pulsar_subscription_unacked_messages",
            MetricType::Gauge,
            subscription.unacked_messages,
        ),
        (
            "pulsar_subscription_blocked_on_unacked_messages",
            MetricType::Gauge,
            u64::from(subscription.blocked_on_unacked),
        ),
        (
            "pulsar_subscription_consumers_count",
            MetricType::Gauge,
            subscription.consumers.len() as u64,
        ),
        (
            "hulse_subscription_out_messages_total",
            MetricType::Counter,
            subscription.messages_out,
        ),
        (
            "hulse_subscription_out_bytes_total",
            MetricType::Counter,
            subscription.bytes_out,
        ),
        (
            "hulse_subscription_acks_ignored_total",
            MetricType::Counter,
            subscription.acks_ignored,
        ),
        (
            "hulse_subscription_damaged_entries_total",
            MetricType::Counter,
            subscription.damaged_entries_seen,
        ),
        (
            "pulsar_subscription_filter_processed_msg_count",
            MetricType::Counter,
            subscription.filtered.evaluated,
        ),
        (
            "pulsar_subscription_filter_accepted_msg_count",
            MetricType::Counter,
            subscription.filtered.evaluated - subscription.filtered.rejected,
        ),
        (
            "pulsar_subscription_filter_rejected_msg_count",
            MetricType::Counter,
            subscription.filtered.rejected,
        ),
        // Filter expressions only accept or reject, whereas Pulsar's filter classes can also
        // reschedule.
        (
            "pulsar_subscription_filter_rescheduled_msg_count",
            MetricType::Counter,
            0,
        ),
        (
            "hulse_subscription_filter_failed_msg_count",
            MetricType::Counter,
            subscription.filtered.failed,
        ),
        (
            "hulse_cursor_saves_total",
            MetricType::Counter,
            subscription.cursor_saves,
        ),
        (
            "hulse_cursor_save_failures_total",
            MetricType::Counter,
            subscription.cursor_save_failures,
        ),
    ] {
        samples.add(name, kind, value);
    }
}
