//! The part of the metrics page that tells of topics. They are asked for a few at a time: a desk has others to serve, and a
//! hundred thousand topics may sleep.

use super::lines::{Kind, Lines};
use super::rates::{Look, Rates};
use crate::http::Pages;
use crate::http::stats::lag;
use hulse_model::{Moment, NamespaceName, TopicName, WallTime};
use hulse_shard::{ShardAnswer, ShardAsk, TopicFigures};
use hulse_topic::{SubscriptionStats, TopicStats};
use hulse_topic_log::Stats as LogStats;
use std::collections::BTreeMap;

/// What was seen of the topics of a desk at the look before.
#[derive(Default)]
pub struct Seen {
    /// Messages and bytes, in and out, and entries stored.
    topics: Rates<TopicName, 5>,
    /// Of subscriptions: messages that came, and that were acknowledged; messages and bytes out. Only of topics that were
    /// awake.
    subscriptions: Rates<(TopicName, String), 4>,
}

/// A look at the topics of a desk.
pub(super) struct Looks<'a> {
    topics: Look<'a, TopicName, 5>,
    subscriptions: Look<'a, (TopicName, String), 4>,
}

impl Pages {
    /// Figures of all topics that are awake, or sleep and have something to say. A desk that does not answer is left out; the
    /// health page tells of it.
    pub(crate) async fn topics(&self, lines: &mut Lines) {
        // One at a time: desks would have to describe everything to each.
        let mut seen = self.metrics.seen.lock().await;
        seen.resize_with(self.house.desks.len(), Seen::default);
        let now = self.house.now();
        let mut totals = Totals::default();
        for ((number, desk), seen) in self.house.desks.iter().enumerate().zip(seen.iter_mut()) {
            let mut looks = seen.look(now.moment);
            let mut last = None;
            loop {
                let ask = |id| ShardAsk::Figures { id, last };
                let answer = self.asks.ask(desk, ask).await;
                let Some(ShardAnswer::Figures { topics, logs, .. }) = answer else {
                    break;
                };
                for figures in &topics {
                    totals.add(figures);
                    looks.write(figures, now.wall, lines);
                }
                if let Some(logs) = logs {
                    looks.end();
                    lines.about_shard(number);
                    log_lines(&logs, lines);
                    break;
                }
                last = topics.into_iter().last().map(|figures| figures.topic);
            }
        }
        totals.write(lines);
    }
}

impl Seen {
    pub(crate) fn look(&mut self, now: Moment) -> Looks<'_> {
        Looks {
            topics: self.topics.look(now),
            subscriptions: self.subscriptions.look(now),
        }
    }
}

impl Looks<'_> {
    pub(crate) fn write(&mut self, figures: &TopicFigures, now: WallTime, lines: &mut Lines) {
        let TopicFigures {
            topic,
            is_awake,
            stats,
        } = figures;
        lines.about_topic(topic, *is_awake);
        topic_lines(stats, lines);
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
        // Those that sleep too: who is new to the rates began at 0.
        let rates = self.topics.rates_of(topic, totals, [0; 5]);
        for (name, rate) in names.into_iter().zip(rates) {
            lines.add(name, Kind::Gauge, rate);
        }
        for found in &stats.subscriptions {
            lines.about_subscription(&found.name);
            subscription_lines(found, lines);
            let [came, went, messages, bytes] = match is_awake {
                true => {
                    let whose = (topic.clone(), found.name.clone());
                    let [came, went] = lag::totals(stats, &found.lag);
                    let totals = [came, went, found.messages_out, found.bytes_out];
                    self.subscriptions.rates_of(&whose, totals, totals)
                }
                false => [0.0; 4],
            };
            let names = [
                "pulsar_subscription_msg_rate_out",
                "pulsar_subscription_msg_throughput_out",
            ];
            for (name, rate) in names.into_iter().zip([messages, bytes]) {
                lines.add(name, Kind::Gauge, rate);
            }
            lag::lines_of(&found.lag, [came, went], now, lines);
        }
    }

    pub(crate) fn end(self) {
        self.topics.end();
        self.subscriptions.end();
    }
}

/// Sums over all topics.
#[derive(Default)]
struct Totals {
    topics: u64,
    /// By namespace.
    topics_of: BTreeMap<NamespaceName, u64>,
    producers: u64,
    consumers: u64,
    subscriptions: u64,
    backlog: u64,
}

impl Totals {
    fn add(&mut self, topic: &TopicFigures) {
        self.topics += 1;
        match self.topics_of.get_mut(topic.topic.namespace()) {
            Some(count) => *count += 1,
            None => {
                let namespace = topic.topic.namespace().clone();
                self.topics_of.insert(namespace, 1);
            }
        }
        self.producers += topic.stats.producers.len() as u64;
        self.subscriptions += topic.stats.subscriptions.len() as u64;
        for subscription in &topic.stats.subscriptions {
            self.consumers += subscription.consumers.len() as u64;
            self.backlog += subscription.backlog_entries;
        }
    }

    fn write(&self, lines: &mut Lines) {
        for (namespace, topics) in &self.topics_of {
            lines.about_namespace(namespace.as_str());
            lines.add("pulsar_topics_count", Kind::Gauge, *topics);
        }
        lines.about_broker();
        for (name, value) in [
            ("pulsar_broker_topics_count", self.topics),
            ("pulsar_broker_producers_count", self.producers),
            ("pulsar_broker_consumers_count", self.consumers),
            ("pulsar_broker_subscriptions_count", self.subscriptions),
            ("pulsar_broker_msg_backlog", self.backlog),
        ] {
            lines.add(name, Kind::Gauge, value);
        }
    }
}

fn log_lines(logs: &LogStats, lines: &mut Lines) {
    for (name, kind, value) in [
        ("pulsar_ml_cache_used_size", Kind::Gauge, logs.cache_bytes),
        ("pulsar_ml_count", Kind::Gauge, logs.logs),
        ("hulse_cache_hits_total", Kind::Counter, logs.cache_hits),
        ("hulse_cache_misses_total", Kind::Counter, logs.cache_misses),
        ("hulse_ledger_rolls_total", Kind::Counter, logs.rolls),
        ("hulse_ledger_trims_total", Kind::Counter, logs.trims),
    ] {
        lines.add(name, kind, value);
    }
}

/// Where there is no quota, there is no line about it.
fn quota_lines(backlog: &hulse_topic::BacklogStats, lines: &mut Lines) {
    for (name, value) in [
        ("pulsar_storage_backlog_quota_limit", backlog.bytes_limit),
        ("pulsar_storage_backlog_quota_limit_time", backlog.age_limit),
    ] {
        if let Some(value) = value {
            lines.add(name, Kind::Gauge, value);
        }
    }
    for (kind, value) in [
        ("size", backlog.evictions_by_size),
        ("time", backlog.evictions_by_age),
    ] {
        if value > 0 {
            let name = "pulsar_storage_backlog_quota_exceeded_evictions_total";
            let part = Some(("quota_type", kind));
            lines.add_part(name, part, Kind::Counter, value);
        }
    }
}

fn topic_lines(stats: &TopicStats, lines: &mut Lines) {
    let of_all =
        |figure: fn(&SubscriptionStats) -> u64| stats.subscriptions.iter().map(figure).sum::<u64>();
    for (name, kind, value) in [
        (
            "pulsar_producers_count",
            Kind::Gauge,
            stats.producers.len() as u64,
        ),
        (
            "pulsar_subscriptions_count",
            Kind::Gauge,
            stats.subscriptions.len() as u64,
        ),
        (
            "pulsar_consumers_count",
            Kind::Gauge,
            of_all(|s| s.consumers.len() as u64),
        ),
        ("pulsar_in_messages_total", Kind::Counter, stats.messages_in),
        ("pulsar_in_bytes_total", Kind::Counter, stats.bytes_in),
        (
            "pulsar_out_messages_total",
            Kind::Counter,
            stats.messages_out,
        ),
        ("pulsar_out_bytes_total", Kind::Counter, stats.bytes_out),
        (
            "pulsar_msg_backlog",
            Kind::Gauge,
            of_all(|s| s.backlog_entries),
        ),
        (
            "pulsar_publish_rate_limit_times",
            Kind::Counter,
            stats.publishes_held_back,
        ),
        (
            "pulsar_delayed_message_index_size_bytes",
            Kind::Gauge,
            stats.delayed_index_bytes + of_all(|s| s.delayed_index_bytes),
        ),
        ("pulsar_storage_size", Kind::Gauge, stats.bytes_stored),
        (
            "pulsar_storage_backlog_size",
            Kind::Gauge,
            stats.backlog.bytes,
        ),
        (
            "hulse_publish_failures_total",
            Kind::Counter,
            stats.publish_failures,
        ),
    ] {
        lines.add(name, kind, value);
    }
    quota_lines(&stats.backlog, lines);
}

fn subscription_lines(subscription: &SubscriptionStats, lines: &mut Lines) {
    for (name, kind, value) in [
        (
            "pulsar_subscription_back_log",
            Kind::Gauge,
            subscription.backlog_entries,
        ),
        (
            "pulsar_subscription_back_log_no_delayed",
            Kind::Gauge,
            (subscription.backlog_entries).saturating_sub(subscription.delayed_entries),
        ),
        (
            "pulsar_subscription_delayed",
            Kind::Gauge,
            subscription.delayed_entries,
        ),
        (
            "pulsar_subscription_delayed_message_index_size_bytes",
            Kind::Gauge,
            subscription.delayed_index_bytes,
        ),
        (
            "pulsar_subscription_unacked_messages",
            Kind::Gauge,
            subscription.unacked_messages,
        ),
        (
            "pulsar_subscription_blocked_on_unacked_messages",
            Kind::Gauge,
            u64::from(subscription.blocked_on_unacked),
        ),
        (
            "pulsar_subscription_consumers_count",
            Kind::Gauge,
            subscription.consumers.len() as u64,
        ),
        (
            "hulse_subscription_out_messages_total",
            Kind::Counter,
            subscription.messages_out,
        ),
        (
            "hulse_subscription_out_bytes_total",
            Kind::Counter,
            subscription.bytes_out,
        ),
        (
            "hulse_subscription_acks_ignored_total",
            Kind::Counter,
            subscription.acks_ignored,
        ),
        (
            "hulse_subscription_damaged_entries_total",
            Kind::Counter,
            subscription.damaged_entries_met,
        ),
        (
            "pulsar_subscription_filter_processed_msg_count",
            Kind::Counter,
            subscription.filtered.judged,
        ),
        (
            "pulsar_subscription_filter_accepted_msg_count",
            Kind::Counter,
            subscription.filtered.judged - subscription.filtered.rejected,
        ),
        (
            "pulsar_subscription_filter_rejected_msg_count",
            Kind::Counter,
            subscription.filtered.rejected,
        ),
        // An expression says yes or no; Pulsar's classes can also say "not to this consumer".
        (
            "pulsar_subscription_filter_rescheduled_msg_count",
            Kind::Counter,
            0,
        ),
        (
            "hulse_subscription_filter_failed_msg_count",
            Kind::Counter,
            subscription.filtered.failed,
        ),
        (
            "hulse_cursor_saves_total",
            Kind::Counter,
            subscription.cursor_saves,
        ),
        (
            "hulse_cursor_save_failures_total",
            Kind::Counter,
            subscription.cursor_save_failures,
        ),
    ] {
        lines.add(name, kind, value);
    }
}
