//! Staged subscription: which partitions a consumer takes, and how much each may prefetch.
//!
//! [`Planner`] decides; it does no I/O and is told the time. `partitions` orders the partitions,
//! `prefetch` turns bytes into permits, and `coverage` reports the result.

mod coverage;
mod partitions;
mod planner;
mod prefetch;
#[cfg(test)]
mod simulation;

pub use coverage::{Coverage, CoverageState};
pub(crate) use planner::{Action, Planner};
pub(crate) use prefetch::Observation;

use crate::memory::Memory;
use crate::util::random;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// How often a consumer runs its planner.
pub(crate) const TICK: Duration = Duration::from_millis(100);

/// How often a lag-aware consumer asks for the backlog of its partitions.
pub(crate) const LAG_PERIOD: Duration = Duration::from_secs(5);

/// The longest interval, cooldown or parking time, which keeps the planner's sums from overflowing.
const DURATION_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// Keeps a consumer within a memory limit.
///
/// The consumer starts without partitions and adds them in batches. Their prefetch is budgeted in
/// bytes. At the high-water mark it stops adding and shrinks the prefetch; if that does not help, it
/// sheds partitions. It grows again below the low-water mark. Partitions that do not fit take turns.
/// The [reference](crate::reference::staging) has the rules.
///
/// ```
/// use hulse_client::{Memory, Staging};
///
/// let staging = Staging::new(Memory::auto()).water_marks(0.5, 0.7).pod_index(2).lag_aware(true);
/// ```
#[derive(Clone, Debug)]
#[must_use]
pub struct Staging {
    memory: Memory,
    low: f64,
    high: f64,
    batch: usize,
    interval: Duration,
    cooldown: Duration,
    floor: usize,
    pod_index: u32,
    pod_count: Option<PodCount>,
    lag_aware: bool,
    max_parked: Duration,
}

#[derive(Clone)]
struct PodCount(Arc<dyn Fn() -> u32 + Send + Sync>);

impl fmt::Debug for PodCount {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PodCount(..)")
    }
}

impl Staging {
    /// The default settings for the given source of the limit.
    pub fn new(memory: Memory) -> Staging {
        Staging {
            memory,
            low: 0.60,
            high: 0.75,
            batch: 4,
            interval: Duration::from_secs(2),
            cooldown: Duration::from_secs(30),
            floor: 1,
            pod_index: default_pod_index(|name| std::env::var(name).ok()),
            pod_count: None,
            lag_aware: false,
            max_parked: Duration::from_secs(300),
        }
    }

    /// The water marks as fractions of the limit, with `0 < low < high < 1`. Default: 0.60 and 0.75.
    pub fn water_marks(self, low: f64, high: f64) -> Staging {
        Staging { low, high, ..self }
    }

    /// How many partitions are added at a time. Default: 4.
    pub fn batch(self, batch: usize) -> Staging {
        Staging { batch, ..self }
    }

    /// The time between two batches, in which the memory that a batch needs should become visible.
    /// Default: 2 s.
    pub fn interval(self, interval: Duration) -> Staging {
        Staging { interval, ..self }
    }

    /// The time after shedding in which no partition is shed or added, and the shortest turn of a
    /// partition. Default: 30 s.
    pub fn cooldown(self, cooldown: Duration) -> Staging {
        Staging { cooldown, ..self }
    }

    /// The number of partitions that shedding leaves. It always leaves one of each topic.
    pub fn floor(self, floor: usize) -> Staging {
        Staging { floor, ..self }
    }

    /// This process's number among those that share the subscription, such as its StatefulSet
    /// ordinal. Different numbers prefer different partitions and shed at different times.
    /// Default: the ordinal in the host name of a StatefulSet's pod, or else a random number, with
    /// which the partitions of several processes overlap more.
    pub fn pod_index(self, pod_index: u32) -> Staging {
        Staging { pod_index, ..self }
    }

    /// Tells how many processes share the subscription now. Each then prefers an equal part of the
    /// partitions and reports pressure only for that part. The function is called ten times a second
    /// and must not block; a count that does not exceed the pod index means unknown.
    pub fn pod_count(self, count: impl Fn() -> u32 + Send + Sync + 'static) -> Staging {
        let pod_count = Some(PodCount(Arc::new(count)));
        Staging { pod_count, ..self }
    }

    /// Whether to ask the broker for each partition's backlog and keep the partitions with the
    /// largest. Default: false.
    pub fn lag_aware(self, lag_aware: bool) -> Staging {
        Staging { lag_aware, ..self }
    }

    /// How long a partition that does not fit waits before it is queued for a turn. Default: 5 min.
    pub fn max_parked(self, max_parked: Duration) -> Staging {
        Staging { max_parked, ..self }
    }

    /// Checks the settings, and that the memory can be measured.
    pub(crate) fn validate(&self) -> Result<(), String> {
        let Staging { low, high, .. } = *self;
        if !(0.0 < low && low < high && high < 1.0) {
            return Err(format!(
                "the water marks must satisfy 0 < low < high < 1, but are {low} and {high}"
            ));
        }
        if self.batch == 0 {
            return Err("the staging batch must be at least 1".to_owned());
        }
        if self.interval.max(self.cooldown).max(self.max_parked) > DURATION_MAX {
            return Err("interval, cooldown and max_parked may be at most 365 days".to_owned());
        }
        let sample = self.memory.sample().map(drop);
        sample.map_err(|error| format!("the memory usage cannot be measured: {error}"))
    }

    pub(crate) fn memory(&self) -> &Memory {
        &self.memory
    }

    pub(crate) fn wants_lag(&self) -> bool {
        self.lag_aware
    }

    /// Above this fraction shedding does not wait: 0.90 with the default marks.
    fn critical(&self) -> f64 {
        self.high + 0.6 * (1.0 - self.high)
    }
}

fn default_pod_index(variable: impl Fn(&str) -> Option<String>) -> u32 {
    let host = variable("KUBERNETES_SERVICE_HOST").and_then(|_| variable("HOSTNAME"));
    // The names of other pods end in five random characters.
    let ordinal = host.as_deref().and_then(|host| host.rsplit_once('-'));
    let ordinal = ordinal.filter(|(_, digits)| digits.len() < 5);
    // A number above any pod count keeps two processes from claiming the same equal part.
    let random = || random() as u32 | 1 << 31;
    ordinal
        .and_then(|(_, it)| it.parse().ok())
        .unwrap_or_else(random)
}
