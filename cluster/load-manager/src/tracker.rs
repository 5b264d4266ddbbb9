//! A broker's own load: smoothed rates for its report, and the bundles that have grown too large.

use crate::broker::PENDING_TIME;
use crate::{BundleStats, LoadReport, Settings};
use hulse_model::{Bundle, Instant, NamespaceName};
use std::collections::BTreeMap;
use std::time::Duration;

/// The size limit of the bundle statistics in a report: about 600 bundles.
const STATS_BYTES_MAX: usize = 192 * 1024;
/// The size of one bundle's statistics without its name, with numbers of the greatest length.
const STATS_BYTES: usize = 270;
/// The size limit of the bundle counts in a report: about 1,500 namespaces.
const NAMESPACES_BYTES_MAX: usize = 56 * 1024;
/// A relative change of load that is not reported before `report_interval_max`.
const NEGLIGIBLE_CHANGE: f64 = 0.01;

/// The state of a bundle at one time. Traffic is cumulative.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BundleCounters {
    /// Messages published.
    pub messages_in: u64,
    /// Bytes published.
    pub bytes_in: u64,
    /// Messages delivered.
    pub messages_out: u64,
    /// Bytes delivered.
    pub bytes_out: u64,
    /// Loaded topics.
    pub topics: u64,
    /// Connected producers.
    pub producers: u64,
    /// Connected consumers.
    pub consumers: u64,
}

/// Measures the bundles that one broker owns.
#[derive(Debug)]
pub struct LoadTracker {
    settings: Settings,
    bundles: BTreeMap<Bundle, Tracked>,
    sampled_at: Instant,
    has_new_bundles: bool,
    /// Until then, the rates of a new bundle are settling.
    settled_at: Instant,
    published: Option<Published>,
}

#[derive(Debug, Default)]
struct Tracked {
    counters: BundleCounters,
    stats: BundleStats,
    /// The seconds that the rates cover.
    measured: f64,
    /// Consecutive checks above a split limit.
    split_hits: u32,
}

#[derive(Debug)]
struct Published {
    at: Instant,
    cost: f64,
    topics: u64,
    bundles: u64,
    cpu_percent: f64,
    draining: bool,
}

impl LoadTracker {
    /// A tracker without bundles.
    pub fn new(settings: Settings) -> LoadTracker {
        LoadTracker {
            settings,
            bundles: BTreeMap::new(),
            sampled_at: Instant::default(),
            has_new_bundles: false,
            settled_at: Instant::default(),
            published: None,
        }
    }

    /// Replaces the settings.
    pub fn change_settings(&mut self, settings: Settings) {
        self.settings = settings;
    }

    /// Records the counters of all owned bundles, and forgets the others.
    pub fn sample(
        &mut self,
        now: Instant,
        bundles: impl IntoIterator<Item = (Bundle, BundleCounters)>,
    ) {
        let seconds = now.since(self.sampled_at).as_secs_f64();
        let weight = 1.0 - self.settings.history_weight.powf(seconds / 60.0);
        self.sampled_at = now;
        let mut previous = std::mem::take(&mut self.bundles);
        let update = |(bundle, counters): (Bundle, BundleCounters)| {
            let mut tracked = previous.remove(&bundle);
            match &mut tracked {
                Some(tracked) => tracked.update_rates(&counters, seconds, weight),
                None => (self.has_new_bundles, self.settled_at) = (true, now.after(PENDING_TIME)),
            }
            let mut tracked = tracked.unwrap_or_default();
            tracked.counters = counters;
            tracked.stats.topics = counters.topics;
            tracked.stats.producer_count = counters.producers;
            tracked.stats.consumer_count = counters.consumers;
            (bundle, tracked)
        };
        self.bundles = bundles.into_iter().map(update).collect();
    }

    /// The smoothed statistics of every owned bundle.
    pub fn bundles(&self) -> impl Iterator<Item = (&Bundle, &BundleStats)> {
        self.bundles.iter().map(|(name, it)| (name, &it.stats))
    }

    /// Writes the totals and the lists into a report, which stays below 256 KiB.
    pub fn fill(&self, report: &mut LoadReport) {
        let all = || self.bundles.values().map(|it| &it.stats);
        let rate = |of: fn(&BundleStats) -> f64| all().map(of).fold(0.0, |sum, it| sum + it);
        report.msg_rate_in = rate(|it| it.msg_rate_in);
        report.msg_rate_out = rate(|it| it.msg_rate_out);
        report.msg_throughput_in = rate(|it| it.msg_throughput_in);
        report.msg_throughput_out = rate(|it| it.msg_throughput_out);
        report.num_topics = all().map(|it| it.topics).sum();
        report.num_producers = all().map(|it| it.producer_count).sum();
        report.num_consumers = all().map(|it| it.consumer_count).sum();
        report.num_bundles = self.bundles.len() as u64;

        let mut busiest: Vec<_> = self.bundles().map(|it| (it.1.load().cost, it)).collect();
        busiest.sort_by(|a, b| b.0.total_cmp(&a.0));
        let named = busiest.iter().map(|(_, it)| (it.0.to_string(), *it.1));
        report.last_stats = fitting(named, STATS_BYTES_MAX, |name| 2 * name + STATS_BYTES);
        report.bundles = report.last_stats.keys().cloned().collect();

        let mut counts: BTreeMap<&NamespaceName, u32> = BTreeMap::new();
        for bundle in self.bundles.keys() {
            *counts.entry(&bundle.namespace).or_default() += 1;
        }
        let named = counts.iter().map(|(name, it)| (name.to_string(), *it));
        report.bundles_per_namespace = fitting(named, NAMESPACES_BYTES_MAX, |name| name + 14);
    }

    /// Whether a filled report differs enough from the last one for which this returned `true`.
    /// `brokers` is the size of the cluster.
    pub fn should_publish(&mut self, now: Instant, report: &LoadReport, brokers: usize) -> bool {
        let next = Published {
            at: now,
            cost: report.load().cost,
            topics: report.num_topics,
            bundles: report.num_bundles,
            cpu_percent: report.cpu.percent(),
            draining: report.draining,
        };
        let is_due = |last: &Published| self.has_new_bundles || self.differs(last, &next, brokers);
        let is_due = self.published.as_ref().is_none_or(is_due);
        if is_due {
            self.published = Some(next);
            self.has_new_bundles = false;
        }
        is_due
    }

    fn differs(&self, last: &Published, next: &Published, brokers: usize) -> bool {
        let age: Duration = next.at.since(last.at);
        let percent = self.settings.report_threshold_percent;
        // Shedding compares brokers more finely than the threshold.
        let limit = if age >= self.settings.shedding_interval {
            NEGLIGIBLE_CHANGE.min(percent / 100.0)
        } else {
            percent / 100.0
        };
        let changed = |last: f64, next: f64| (next - last).abs() > limit * last;
        let has_drifted = (next.cpu_percent - last.cpu_percent).abs() > percent
            || changed(last.cost, next.cost)
            || changed(last.topics as f64, next.topics as f64);
        age >= self.settings.report_interval_max
            || (last.draining, last.bundles) != (next.draining, next.bundles)
            || (has_drifted && age >= self.pause(last, next, brokers))
    }

    /// The least time between two reports of the same bundles. Every broker receives every report, so it
    /// grows with the cluster.
    fn pause(&self, last: &Published, next: &Published, brokers: usize) -> Duration {
        let intervals = brokers.saturating_sub(1) / self.settings.reports_per_interval;
        let pause = self.settings.report_interval * intervals as u32;
        let is_overloaded = |it: &Published| it.cpu_percent > self.settings.overloaded_percent;
        if is_overloaded(next) && !is_overloaded(last) {
            Duration::ZERO
        } else if next.at < self.settled_at {
            // The leader is about to stop estimating the new bundle's load.
            pause.min(PENDING_TIME / 3)
        } else {
            pause
        }
    }

    /// Checks the split limits, once per `split_interval`. `bundle_count` gives the number of
    /// bundles that a namespace has.
    pub fn bundles_to_split(
        &mut self,
        mut bundle_count: impl FnMut(&NamespaceName) -> usize,
    ) -> Vec<Bundle> {
        let settings = &self.settings;
        let mut chosen: Vec<Bundle> = Vec::new();
        for (bundle, tracked) in &mut self.bundles {
            if !settings.auto_split_enabled || !is_too_large(&tracked.stats, settings) {
                tracked.split_hits = 0;
                continue;
            }
            tracked.split_hits = tracked.split_hits.saturating_add(1);
            let siblings = chosen.iter().filter(|it| it.namespace == bundle.namespace);
            if tracked.split_hits > settings.split_hits
                && chosen.len() < settings.splits_max
                && bundle_count(&bundle.namespace).saturating_add(siblings.count())
                    < settings.namespace_bundles_max
            {
                tracked.split_hits = 0;
                chosen.push(bundle.clone());
            }
        }
        chosen
    }
}

impl Tracked {
    fn update_rates(&mut self, next: &BundleCounters, seconds: f64, weight: f64) {
        if seconds <= 0.0 {
            return;
        }
        // A young bundle gets the plain mean of its samples, so its rates do not climb from zero.
        self.measured += seconds;
        let weight = weight.max(seconds / self.measured);
        let (last, stats) = (&self.counters, &mut self.stats);
        let smooth = |rate: &mut f64, last: u64, next: u64| {
            // A counter falls when a topic is unloaded; that interval's traffic is unknown.
            if let Some(count) = next.checked_sub(last) {
                *rate += weight * (count as f64 / seconds - *rate);
            }
        };
        smooth(&mut stats.msg_rate_in, last.messages_in, next.messages_in);
        smooth(&mut stats.msg_throughput_in, last.bytes_in, next.bytes_in);
        smooth(
            &mut stats.msg_rate_out,
            last.messages_out,
            next.messages_out,
        );
        smooth(
            &mut stats.msg_throughput_out,
            last.bytes_out,
            next.bytes_out,
        );
    }
}

fn is_too_large(stats: &BundleStats, settings: &Settings) -> bool {
    let sessions = stats.producer_count + stats.consumer_count;
    stats.topics >= 2
        && (stats.topics > settings.bundle_topics_max
            || (settings.bundle_sessions_max > 0 && sessions > settings.bundle_sessions_max)
            || stats.message_rate() > settings.bundle_message_rate_max
            || stats.throughput() > settings.bundle_throughput_max)
}

/// The first entries that fit into `bytes_max`; `size` maps a name's length to its entry's.
fn fitting<T>(
    entries: impl Iterator<Item = (String, T)>,
    bytes_max: usize,
    size: impl Fn(usize) -> usize,
) -> BTreeMap<String, T> {
    let mut bytes = 0;
    let fits = |entry: &(String, T)| {
        bytes += size(entry.0.len());
        bytes <= bytes_max
    };
    entries.take_while(fits).collect()
}
