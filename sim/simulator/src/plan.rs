//! What a seed decides before the run starts.

use crate::exceptions::NOT_WITH_APACHE_BOOKIES;
use crate::switches::{Kind, Switch, Switches};
use hulse_io::Rng;
use hulse_reference_model::Topology;
use hulse_sim_io::SimRng;
use serde::{Deserialize, Serialize};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

/// How far a host's clock may be off under [`Switch::ClockJumps`].
pub const CLOCK_OFFSET_MAX: Duration = Duration::from_secs(2);

/// After these, a subscription is not owed every message.
const DISCARDING: [Switch; 8] = [
    Switch::Ttl,
    Switch::Seek,
    Switch::SeekByTime,
    Switch::Skip,
    Switch::SubscriptionDeletion,
    Switch::TopicDeletion,
    Switch::NamespaceDeletion,
    Switch::Termination,
];

/// Everything that determines a run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    pub seed: u64,
    pub switches: Switches,
    /// Power cuts follow each other closely, and these syncs are listed or skipped.
    pub cuts: Option<crate::power_cuts::Syncs>,
}

impl Plan {
    /// Each switch is thrown independently. Seeds differ in how many are on.
    pub fn random(seed: u64) -> Plan {
        let mut rng = SimRng::new(seed);
        let [features, faults] = [(); 2].map(|()| [10, 20, 35, 50][rng.below(4) as usize]);
        let is_calm = Plan::with(seed, Switches::new()).is_calm();
        let percent = |switch: Switch| match (switch, switch.kind()) {
            (Switch::Cluster, _) => 50,
            (Switch::Regions | Switch::EdgeLink | Switch::ApacheBookies, _) => 15,
            (Switch::Restore, _) => 25,
            // Few seeds have what these need.
            (
                Switch::ReplicatedSubscriptions
                | Switch::PartitionGrowth
                | Switch::EdgeRestore
                | Switch::LostBookies
                | Switch::SeekByTime
                | Switch::TableViews
                | Switch::SchemaEvolution
                | Switch::Force
                | Switch::Redrive,
                _,
            ) => 50,
            (_, Kind::Feature | Kind::Habit) => features,
            (_, Kind::Fault) if !is_calm => faults,
            (_, Kind::Fault | Kind::Operation) => faults * 2 / 3,
        };
        let all = Switch::ALL.iter().copied();
        let mut plan = Plan::with(
            seed,
            all.filter(|it| rng.chance(percent(*it), 100)).collect(),
        );
        if !plan.draws_discards() {
            plan.switches.retain(|switch| !DISCARDING.contains(switch));
        }
        plan
    }

    /// Seven in eight seeds discard no message, so that runs with many features are judged in full too.
    fn draws_discards(&self) -> bool {
        self.choose("discards", &[0, 1, 2, 3, 4, 5, 6, 7]) == 0
    }

    /// Whether a quota may evict.
    pub fn may_discard(&self) -> bool {
        self.draws_discards() || self.has_any(&DISCARDING)
    }

    /// Leaves out the switches that cannot run with the others.
    pub fn with(seed: u64, mut switches: Switches) -> Plan {
        let asked = switches.clone();
        switches.retain(|it| it.with_needed().all(|needed| asked.contains(&needed)));
        if switches.contains(&Switch::ApacheBookies) {
            switches.retain(|it| !NOT_WITH_APACHE_BOOKIES.contains(it));
        }
        Plan {
            seed,
            switches,
            cuts: None,
        }
    }

    pub fn has(&self, switch: Switch) -> bool {
        self.switches.contains(&switch)
    }

    pub fn has_any(&self, switches: &[Switch]) -> bool {
        switches.iter().any(|it| self.has(*it))
    }

    /// The seed's choice for a setting. It does not depend on the switches.
    pub fn choose<T: Copy>(&self, setting: &str, values: &[T]) -> T {
        let mut hasher = DefaultHasher::new();
        (self.seed, setting).hash(&mut hasher);
        values[(hasher.finish() % values.len() as u64) as usize]
    }

    /// Under [`Switch::SmallLimits`], a limit is `small` in half of the seeds.
    pub fn limit<T: Copy>(&self, setting: &str, small: T, usual: T) -> T {
        match self.has(Switch::SmallLimits) {
            true => self.choose(setting, &[small, usual]),
            false => usual,
        }
    }

    /// The number of racks, to which the bookies belong in turn.
    pub fn racks(&self) -> usize {
        self.choose("racks", &[2, 3])
    }

    /// How long clients work under faults. A restore and a takeover need time before and after them.
    pub fn fault_millis(&self) -> usize {
        match self.has(Switch::Restore) {
            true => 16_000,
            false if self.has(Switch::Takeover) => 10_000,
            false => self.choose("faults", &[3000, 4000, 6000, 10_000]),
        }
    }

    /// A calm seed has fewer kinds of fault, and no brief faults.
    fn is_calm(&self) -> bool {
        self.brief_fault_pause_millis().is_none()
    }

    /// The longest pause between two long faults of a kind. With more kinds, each is rarer.
    pub fn long_fault_pause_millis(&self, fault: Switch) -> usize {
        let divisors = if self.is_calm() {
            [1, 1, 2, 3]
        } else {
            [1, 1, 1, 2]
        };
        self.fault_millis() / self.choose(&fault.to_string(), &divisors)
    }

    /// The longest pause between two brief faults of the mildest kinds, if there are any.
    pub fn brief_fault_pause_millis(&self) -> Option<usize> {
        self.choose("brief faults", &[None, Some(200), Some(100), Some(60)])
    }

    /// Whether standalone brokers start as with `--ephemeral`.
    pub fn is_ephemeral(&self) -> bool {
        self.choose("ephemeral", &[false, false, false, true])
    }

    pub fn ttl(&self) -> Option<Duration> {
        let ttl = || Duration::from_secs(self.choose("ttl", &[1, 3, 10, 30]));
        self.has(Switch::Ttl).then(ttl)
    }

    /// How long acknowledged messages are kept; `None` is for ever.
    pub fn retention(&self) -> Option<Duration> {
        let seconds = match self.has(Switch::Retention) {
            true => self.choose("retention", &[None, Some(4), Some(20)]),
            false => Some(0),
        };
        seconds.map(Duration::from_secs)
    }

    pub fn quota_policy(&self) -> Option<&'static str> {
        let mut policies = vec!["producer_request_hold", "producer_exception"];
        if self.may_discard() {
            policies.extend(["consumer_backlog_eviction"; 2]);
        }
        (self.has(Switch::Quotas)).then(|| self.choose("quota", &policies))
    }

    pub fn session_timeout(&self) -> Duration {
        Duration::from_secs(self.choose("session", &[2, 3, 8]))
    }

    /// How far the clocks of two hosts can differ.
    pub fn clock_skew(&self) -> Duration {
        CLOCK_OFFSET_MAX * 2 * u32::from(self.has(Switch::ClockJumps))
    }

    /// The number of sites that replicate to each other. The edge broker is one more.
    pub fn regions(&self) -> usize {
        match self.has(Switch::Regions) {
            true => self.choose("regions", &[2, 2, 3]),
            false => 1,
        }
    }

    pub fn edge(&self) -> Option<usize> {
        self.topology().edge()
    }

    pub fn sites(&self) -> usize {
        self.topology().sites()
    }

    pub fn topology(&self) -> Topology {
        Topology {
            regions: self.regions(),
            has_edge: self.has(Switch::EdgeLink),
        }
    }
}

#[cfg(test)]
mod tests;
