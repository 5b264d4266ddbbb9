//! One broker as the load manager sees it: its last report, corrected by the placements and moves
//! that the report may not show yet.

use crate::LoadReport;
use crate::load::Load;
use hulse_model::{Bundle, Instant, NamespaceName};
use std::collections::BTreeMap;
use std::time::Duration;

/// How long a decision corrects the reports. Clients reconnect and rates settle within it.
pub(crate) const PENDING_TIME: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(crate) struct Broker {
    takes_bundles: bool,
    cpu_percent: f64,
    cores: f64,
    /// The bundles that the report lists.
    listed: BTreeMap<Bundle, Load>,
    pending: BTreeMap<Bundle, Pending>,
    /// This and the next two fields include `pending`.
    cost: f64,
    topics: i64,
    namespaces: BTreeMap<NamespaceName, i64>,
}

#[derive(Clone, Copy, Debug)]
struct Pending {
    since: Instant,
    /// The expected load of a bundle that arrives; `None` for one that leaves.
    arrival: Option<Load>,
}

impl Broker {
    /// Returns the bundles that the previous report listed and this one does not.
    pub(crate) fn update(&mut self, report: &LoadReport) -> BTreeMap<Bundle, Load> {
        let stats = report.last_stats.iter();
        let counts = report.bundles_per_namespace.iter();
        let next = Broker {
            takes_bundles: report.is_hulse() && !report.draining,
            cpu_percent: report.cpu.percent(),
            cores: if report.cpu.limit >= 1.0 {
                report.cpu.limit / 100.0
            } else {
                1.0
            },
            listed: stats
                .filter_map(|(name, it)| Some((Bundle::parse(name)?, it.load())))
                .collect(),
            pending: BTreeMap::new(),
            cost: report.load().cost,
            topics: topic_count(report.load()),
            namespaces: counts
                .filter_map(|(name, &it)| Some((NamespaceName::parse(name).ok()?, it.into())))
                .collect(),
        };
        let mut previous = std::mem::replace(self, next);
        for (bundle, pending) in previous.pending {
            self.set_pending(&bundle, Some(pending));
        }
        previous
            .listed
            .retain(|it, _| !self.listed.contains_key(it));
        previous.listed
    }

    pub(crate) fn into_bundles(self) -> BTreeMap<Bundle, Load> {
        self.listed
    }

    /// Stops correcting the report for old decisions.
    pub(crate) fn expire(&mut self, now: Instant) {
        let old = self.pending.iter().filter(|it| it.1.is_old(now));
        for bundle in old.map(|it| it.0.clone()).collect::<Vec<_>>() {
            self.set_pending(&bundle, None);
        }
    }

    pub(crate) fn add(&mut self, since: Instant, bundle: &Bundle, load: Load) {
        let arrival = Some(load);
        self.set_pending(bundle, Some(Pending { since, arrival }));
    }

    /// Returns the bundle's load if the broker had it.
    pub(crate) fn remove(&mut self, since: Instant, bundle: &Bundle) -> Option<Load> {
        let arriving = self.pending.get(bundle).and_then(|it| it.arrival);
        let load = self.listed.get(bundle).copied().or(arriving)?;
        let arrival = None;
        self.set_pending(bundle, Some(Pending { since, arrival }));
        Some(load)
    }

    /// Whether the bundle was recently assigned to this broker.
    pub(crate) fn expects(&self, now: Instant, bundle: &Bundle) -> bool {
        let pending = self.pending.get(bundle);
        pending.is_some_and(|it| it.arrival.is_some() && !it.is_old(now))
    }

    /// The listed bundles that are neither arriving nor leaving.
    pub(crate) fn settled_bundles(&self) -> impl Iterator<Item = (&Bundle, &Load)> {
        let listed = self.listed.iter();
        listed.filter(|it| !self.pending.contains_key(it.0))
    }

    pub(crate) fn takes_bundles(&self) -> bool {
        self.takes_bundles
    }

    pub(crate) fn cpu_percent(&self) -> f64 {
        self.cpu_percent
    }

    pub(crate) fn cores(&self) -> f64 {
        self.cores
    }

    pub(crate) fn cost(&self) -> f64 {
        self.cost
    }

    pub(crate) fn cost_per_core(&self) -> f64 {
        self.cost / self.cores
    }

    pub(crate) fn topics(&self) -> u64 {
        self.topics.try_into().unwrap_or(0)
    }

    pub(crate) fn bundles(&self) -> i64 {
        self.namespaces.values().sum()
    }

    pub(crate) fn bundles_of(&self, namespace: &NamespaceName) -> i64 {
        self.namespaces.get(namespace).copied().unwrap_or(0)
    }

    fn set_pending(&mut self, bundle: &Bundle, pending: Option<Pending>) {
        let previous = match pending {
            Some(pending) => self.pending.insert(bundle.clone(), pending),
            None => self.pending.remove(bundle),
        };
        for (pending, sign) in [(previous, -1), (pending, 1)] {
            if let Some(pending) = pending {
                self.correct(bundle, pending, sign);
            }
        }
    }

    /// Adds or subtracts what the report misses of a pending decision.
    fn correct(&mut self, bundle: &Bundle, pending: Pending, sign: i64) {
        let (cost, topics, bundles) = match (pending.arrival, self.listed.get(bundle)) {
            (Some(load), None) => (load.cost, topic_count(load), 1),
            // The first reports of a new owner show too little traffic.
            (Some(load), Some(listed)) => ((load.cost - listed.cost).max(0.0), 0, 0),
            (None, Some(&listed)) => (-listed.cost, -topic_count(listed), -1),
            (None, None) => return,
        };
        self.cost += sign as f64 * cost;
        self.topics += sign * topics;
        *self.namespaces.entry(bundle.namespace.clone()).or_default() += sign * bundles;
    }
}

impl Pending {
    fn is_old(&self, now: Instant) -> bool {
        now.since(self.since) > PENDING_TIME
    }
}

fn topic_count(load: Load) -> i64 {
    u32::try_from(load.topics).unwrap_or(u32::MAX).into()
}
