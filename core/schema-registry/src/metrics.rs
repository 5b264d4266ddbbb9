//! Counts the registry's requests and verdicts by namespace.

use hulse_model::{Instant, NamespaceName};
use std::collections::{BTreeMap, VecDeque};

/// As in Pulsar, a namespace's metrics are dropped after five minutes without a request.
const IDLE_NANOS_MAX: u64 = 5 * 60 * 1_000_000_000;

/// The most namespaces with metrics. A client can ask about any name.
const NAMESPACES_MAX: usize = 1000;

/// How many of the latest requests the quantiles cover.
const SAMPLES_MAX: usize = 128;

/// The metrics of one namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NamespaceMetrics {
    /// Compatibility checks that passed.
    pub compatible: u64,
    /// Compatibility checks that failed.
    pub incompatible: u64,
    /// Requests that stored nothing.
    pub get: OperationMetrics,
    /// Requests that stored a version.
    pub put: OperationMetrics,
    /// Deletions.
    pub delete: OperationMetrics,
}

/// The metrics of one kind of request.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OperationMetrics {
    /// Requests that failed for another reason than their schema.
    pub failed: u64,
    /// All other requests.
    pub count: u64,
    /// Their total latency.
    pub sum_micros: u64,
    latest_micros: VecDeque<u64>,
}

impl NamespaceMetrics {
    /// Adds another shard's metrics.
    pub fn merge(&mut self, other: &NamespaceMetrics) {
        self.compatible += other.compatible;
        self.incompatible += other.incompatible;
        for (sum, part) in [
            (&mut self.get, &other.get),
            (&mut self.put, &other.put),
            (&mut self.delete, &other.delete),
        ] {
            sum.failed += part.failed;
            sum.count += part.count;
            sum.sum_micros += part.sum_micros;
            sum.latest_micros.extend(&part.latest_micros);
        }
    }
}

impl OperationMetrics {
    /// A quantile between 0 and 1 of the latest latencies. `None` if there was no request.
    #[must_use]
    pub fn quantile_micros(&self, quantile: f64) -> Option<u64> {
        let mut sorted = Vec::from(self.latest_micros.clone());
        sorted.sort_unstable();
        let rank = sorted.len() as f64 * quantile;
        let mut ranked = sorted.into_iter().zip(1_u32..);
        ranked.find_map(|(micros, at)| (f64::from(at) >= rank).then_some(micros))
    }

    pub(crate) fn record(&mut self, since: Instant, now: Instant) {
        let micros = now.0.saturating_sub(since.0) / 1000;
        self.count += 1;
        self.sum_micros += micros;
        if self.latest_micros.len() == SAMPLES_MAX {
            self.latest_micros.pop_front();
        }
        self.latest_micros.push_back(micros);
    }
}

/// The metrics of the namespaces in use, with the time of their last request.
#[derive(Debug, Default)]
pub(crate) struct Metrics(BTreeMap<NamespaceName, (Instant, NamespaceMetrics)>);

impl Metrics {
    /// The metrics to add to. A new namespace displaces the least recently used one at the limit.
    pub fn of(&mut self, namespace: &NamespaceName, now: Instant) -> &mut NamespaceMetrics {
        if self.0.len() >= NAMESPACES_MAX && !self.0.contains_key(namespace) {
            let oldest = self.0.iter().min_by_key(|(_, (used, _))| used.0);
            if let Some(oldest) = oldest.map(|(name, _)| name.clone()) {
                self.0.remove(&oldest);
            }
        }
        let entry = self.0.entry(namespace.clone());
        let (used, metrics) = entry.or_insert_with(|| (now, NamespaceMetrics::default()));
        *used = now;
        metrics
    }

    pub fn snapshot(&mut self, now: Instant) -> Vec<(NamespaceName, NamespaceMetrics)> {
        self.0
            .retain(|_, (used, _)| now.0.saturating_sub(used.0) <= IDLE_NANOS_MAX);
        let all = self.0.iter();
        all.map(|(name, (_, metrics))| (name.clone(), metrics.clone()))
            .collect()
    }
}
