//! The last hour of rates and lag, for the console's charts. Each broker keeps that of its own topics in
//! memory, and one of them adds up all.

mod recorder;

pub use recorder::record_continuously;

use super::foreign_topics::ForeignTopics;
use hulse_model::TopicName;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::mem::discriminant;
use std::sync::{Mutex, OnceLock, PoisonError};

/// The time between points. Their times are multiples of it, so that those of all brokers add up.
pub const INTERVAL_MILLIS: u64 = 10_000;

const RETENTION_MILLIS: u64 = 3_600_000;

/// A sample keeps this many namespaces, as many topics and as many subscriptions: those with the
/// highest rates, and then those with the largest lag.
const BUSIEST: usize = 50;

/// Beyond this many series, those go that have not been among the busiest for the longest time.
const SERIES_MAX: usize = 400;

/// What a series is about. A partitioned topic is one topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Scope {
    Total,
    Namespace(String),
    Topic(String),
    Subscription { topic: String, name: String },
}

/// The mean rates per second in the interval that ends at `time`, and the lag at its end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Point {
    time: u64,
    rate_in: f32,
    rate_out: f32,
    throughput_in: f32,
    throughput_out: f32,
    ack_rate: f32,
    lag: u64,
}

/// The points of a scope, oldest first.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Series {
    /// The time of the last sample.
    until: Option<u64>,
    /// The time of the first sample of the broker that started last. Earlier sums lack what it had served.
    since: Option<u64>,
    points: Vec<Point>,
    /// Only of a topic.
    subscriptions: BTreeMap<String, Vec<Point>>,
}

/// One broker's points.
#[derive(Default)]
pub struct History {
    series: Mutex<BTreeMap<Scope, VecDeque<Point>>>,
    since: OnceLock<u64>,
    /// As of the last sample, which has read all topics anyway.
    foreign_topics: Mutex<ForeignTopics>,
}

impl Point {
    fn add(&mut self, other: &Point) {
        self.rate_in += other.rate_in;
        self.rate_out += other.rate_out;
        self.throughput_in += other.throughput_in;
        self.throughput_out += other.throughput_out;
        self.ack_rate += other.ack_rate;
        self.lag += other.lag;
    }
}

impl Series {
    /// Adds up the parts of all brokers, up to the last time that all of them have sampled.
    pub fn sum(parts: Vec<Series>) -> Series {
        let until = parts.iter().filter_map(|it| it.until).min();
        let mut sum = Series {
            until,
            since: parts.iter().filter_map(|it| it.since).max(),
            ..Series::default()
        };
        for part in parts {
            sum.points.extend(part.points);
            for (name, points) in part.subscriptions {
                sum.subscriptions.entry(name).or_default().extend(points);
            }
        }
        for points in sum.subscriptions.values_mut().chain([&mut sum.points]) {
            points.retain(|it| Some(it.time) <= until);
            points.sort_by_key(|it| it.time);
            points.dedup_by(|part, point| {
                let is_same = part.time == point.time;
                if is_same {
                    point.add(part);
                }
                is_same
            });
        }
        sum
    }
}

impl History {
    pub fn read(&self, scope: &Scope) -> Series {
        let all = self.series.lock().unwrap_or_else(PoisonError::into_inner);
        let subscriptions = all.iter().filter_map(|(key, points)| match (key, scope) {
            (Scope::Subscription { topic, name }, Scope::Topic(wanted)) if topic == wanted => {
                Some((name.clone(), points.clone().into()))
            }
            _ => None,
        });
        Series {
            until: all.get(&Scope::Total).and_then(last_time),
            since: self.since.get().copied(),
            points: all.get(scope).cloned().unwrap_or_default().into(),
            subscriptions: subscriptions.collect(),
        }
    }

    /// This broker's topics in other namespaces that have dead letters from this one.
    pub fn foreign_dead_letter_topics(&self, namespace: &str) -> BTreeSet<TopicName> {
        let all = self.foreign_topics.lock();
        all.unwrap_or_else(PoisonError::into_inner).of(namespace)
    }

    fn set_foreign_topics(&self, topics: ForeignTopics) {
        let all = self.foreign_topics.lock();
        *all.unwrap_or_else(PoisonError::into_inner) = topics;
    }

    /// Adds a point for each interval since the previous sample.
    fn record(&self, time: u64, mut sample: BTreeMap<Scope, Point>) {
        self.since.get_or_init(|| time);
        keep_busiest(&mut sample, BUSIEST);
        sample.entry(Scope::Total).or_default();
        let mut all = self.series.lock().unwrap_or_else(PoisonError::into_inner);
        // The clock may have been set, in either direction.
        let kept = (time + INTERVAL_MILLIS).saturating_sub(RETENTION_MILLIS)..time;
        all.retain(|_, points| {
            points.retain(|it| kept.contains(&it.time));
            !points.is_empty()
        });
        let previous = all.get(&Scope::Total).and_then(last_time);
        let first = previous.map_or(time, |it| it + INTERVAL_MILLIS);
        for (scope, point) in sample {
            let times = (first..=time).step_by(INTERVAL_MILLIS as usize);
            all.entry(scope)
                .or_default()
                .extend(times.map(|time| Point { time, ..point }));
        }
        if let Some(surplus @ 1..) = all.len().checked_sub(SERIES_MAX) {
            let mut ends = Vec::from_iter(all.values().map(last_time));
            let (_, limit, _) = ends.select_nth_unstable(surplus - 1);
            all.retain(|_, points| last_time(points) > *limit);
        }
    }
}

fn last_time(points: &VecDeque<Point>) -> Option<u64> {
    points.back().map(|it| it.time)
}

/// Keeps `limit` scopes of each kind.
fn keep_busiest(sample: &mut BTreeMap<Scope, Point>, limit: usize) {
    let mut all = Vec::from_iter(std::mem::take(sample));
    let rate = |it: &Point| it.rate_in + it.rate_out;
    for kind in all.chunk_by_mut(|a, b| discriminant(&a.0) == discriminant(&b.0)) {
        kind.sort_by(|(_, a), (_, b)| rate(b).total_cmp(&rate(a)).then(b.lag.cmp(&a.lag)));
        sample.extend(kind.iter().take(limit).cloned());
    }
}

#[cfg(test)]
mod tests;
