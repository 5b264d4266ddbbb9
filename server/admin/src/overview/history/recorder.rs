//! Samples the statistics of this broker's topics for its history. No topic is loaded for it.

use super::{INTERVAL_MILLIS, Point, Scope, keep_busiest};
use crate::facade::BrokerFacade;
use crate::http::error::ApiResult;
use crate::metrics::lag;
use crate::overview::foreign_topics::ForeignTopics;
use crate::overview::sample::{is_users, is_users_topic};
use hulse_shard::TopicStatsEntry;
use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hash, RandomState};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// For each of this many topics and subscriptions, a sample waits one more interval. That bounds the
/// CPU time of an idle broker.
const ROWS_PER_INTERVAL: usize = 10_000;

/// The rows of each kind that a sample keeps whenever it has grown to eight times as many.
const ROWS_KEPT: usize = 1000;

/// By a hash of what they belong to, and sorted by it. A map would take twice the memory.
type Counters = Vec<(u64, [u64; 4])>;

pub async fn record_continuously(broker: BrokerFacade) {
    let (hasher, mut before, mut since) = (RandomState::new(), Counters::new(), Instant::now());
    loop {
        let intervals = 1 + (before.len() / ROWS_PER_INTERVAL) as u64;
        // The nearest multiple, because the timer and the wall clock differ a little.
        let slot = |millis: u64| (millis + INTERVAL_MILLIS / 2) / INTERVAL_MILLIS;
        let now = broker.now().wall.0;
        sleep(Duration::from_millis(
            (slot(now) + intervals) * INTERVAL_MILLIS - now,
        ))
        .await;
        let (time, started) = (slot(broker.now().wall.0) * INTERVAL_MILLIS, Instant::now());
        let mut sample = Sample {
            hasher: &hasher,
            before: &before,
            seconds: (started - since).as_secs_f32(),
            counters: Counters::with_capacity(before.len()),
            rows: BTreeMap::new(),
            foreign_topics: ForeignTopics::default(),
        };
        // After a failure, the next sample covers this one's time too.
        if sample.read(&broker).await.is_ok() {
            broker.history().record(time, sample.rows);
            broker.history().set_foreign_topics(sample.foreign_topics);
            (before, since) = (sample.counters, started);
            before.sort_unstable_by_key(|it| it.0);
        }
    }
}

struct Sample<'a> {
    hasher: &'a RandomState,
    before: &'a Counters,
    /// The time since `before`.
    seconds: f32,
    counters: Counters,
    rows: BTreeMap<Scope, Point>,
    foreign_topics: ForeignTopics,
}

impl Sample<'_> {
    async fn read(&mut self, broker: &BrokerFacade) -> ApiResult<()> {
        for shard in 0..broker.shard_count() {
            let mut last = None;
            loop {
                let (page, end) = broker.stats_page(shard, last).await?;
                for entry in page.iter().filter(|it| is_users_topic(&it.topic)) {
                    self.add_topic(entry);
                    self.foreign_topics.add(&entry.topic, &entry.stats);
                }
                if self.rows.len() >= 8 * ROWS_KEPT {
                    keep_busiest(&mut self.rows, ROWS_KEPT);
                }
                if end.is_some() {
                    break;
                }
                last = page.last().map(|it| it.topic.clone());
            }
        }
        Ok(())
    }

    /// The increase of counters per second. Those of a new owner have started from `initial`.
    fn rates(&mut self, owner: impl Hash, counters: [u64; 4], initial: [u64; 4]) -> [f32; 4] {
        let owner = self.hasher.hash_one(owner);
        self.counters.push((owner, counters));
        let found = self.before.binary_search_by_key(&owner, |it| it.0);
        let before = found.map_or(initial, |at| self.before[at].1);
        std::array::from_fn(|at| counters[at].saturating_sub(before[at]) as f32 / self.seconds)
    }

    fn add_topic(&mut self, TopicStatsEntry { topic, stats, .. }: &TopicStatsEntry) {
        let counters = [
            stats.messages_in,
            stats.bytes_in,
            stats.messages_out,
            stats.bytes_out,
        ];
        let [rate_in, throughput_in, rate_out, throughput_out] =
            self.rates(topic, counters, [0; 4]);
        let mut sum = Point {
            rate_in,
            rate_out,
            throughput_in,
            throughput_out,
            ..Point::default()
        };
        for it in stats.client_subscriptions().filter(|it| is_users(it)) {
            let [_, acked] = lag::totals(stats, &it.lag);
            let counters = [acked, it.messages_out, it.bytes_out, 0];
            // Without an earlier lag, what was delivered and is no longer in flight counts as acknowledged.
            let initial = acked.saturating_sub(it.messages_out.saturating_sub(it.lag.in_flight));
            let [ack_rate, rate_out, throughput_out, _] =
                self.rates((topic, &it.name), counters, [initial, 0, 0, 0]);
            let lag = it.lag.messages();
            let (topic, name) = (topic.base().to_owned(), it.name.clone());
            let row = self
                .rows
                .entry(Scope::Subscription { topic, name })
                .or_default();
            row.add(&Point {
                rate_out,
                throughput_out,
                ack_rate,
                lag,
                ..sum
            });
            sum.ack_rate += ack_rate;
            sum.lag += lag;
        }
        for scope in [
            Scope::Total,
            Scope::Namespace(topic.namespace().to_string()),
            Scope::Topic(topic.base().to_owned()),
        ] {
            self.rows.entry(scope).or_default().add(&sum);
        }
    }
}
