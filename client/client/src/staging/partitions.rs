//! The partitions of a consumer, and the order in which it takes and gives up each.
//!
//! The partitions of each topic are spaced evenly on a circle. Every pod has a starting point on it
//! and prefers the partitions that follow that point. Pods thus cover different partitions, and
//! every topic in proportion, without talking to each other.

use super::prefetch::Prefetch;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

/// A backlog figure older than this is ignored.
const LAG_LIFETIME: Duration = Duration::from_secs(60);

/// Positions and fractions are in units of 2^-32 of the circle.
const CIRCLE: u64 = 1 << 32;

/// How far lag may lower a topic's covered fraction below that of the best covered topic.
const LAG_SKEW: u64 = CIRCLE / 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Parked,
    /// Parked, and to be subscribed as soon as the partition that it replaces is closed.
    Next,
    /// Parked after the broker refused the subscription.
    Refused,
    Active,
    Draining,
}

#[derive(Debug)]
pub(super) struct Partition {
    /// The hash of the topic's name.
    topic: u64,
    index: u32,
    pub status: Status,
    /// When the status was entered.
    pub since: Duration,
    pub prefetch: Prefetch,
    /// The backlog, and when it was reported.
    pub lag: Option<(u64, Duration)>,
}

/// The part of the circle that a pod prefers.
#[derive(Clone, Copy, Debug)]
pub(super) struct Share {
    pod_index: u32,
    start: u64,
    length: u64,
}

impl Share {
    pub fn new(pod_index: u32, pod_count: Option<u32>) -> Share {
        let (start, end) = match pod_count.filter(|count| *count > pod_index) {
            Some(count) => {
                let point = |index: u32| u64::from(index) * CIRCLE / u64::from(count);
                (point(pod_index), point(pod_index + 1))
            }
            // 0, 1/2, 1/4, 3/4, 1/8, ...: however many pods there are, they are spread out.
            None => {
                let start = u64::from(pod_index.reverse_bits());
                (start, start + CIRCLE)
            }
        };
        Share {
            pod_index,
            start,
            length: end - start,
        }
    }

    /// A number in `0..1` that differs between pods.
    pub fn phase(&self) -> f64 {
        self.start as f64 / CIRCLE as f64
    }
}

/// What the choice of a partition depends on.
#[derive(Clone, Copy)]
struct Ranked {
    id: u64,
    topic: u64,
    status: Status,
    since: Duration,
    /// From the pod's starting point.
    distance: u64,
    is_own: bool,
    /// The backlog's order of magnitude, so that small changes do not reorder partitions.
    lag: u32,
    topic_active: u64,
    topic_size: u64,
}

#[derive(Debug, Default)]
pub(super) struct Partitions(BTreeMap<u64, Partition>);

impl Partitions {
    pub fn add(&mut self, now: Duration, id: u64, topic: &str, index: u32) {
        self.0.entry(id).or_insert_with(|| Partition {
            topic: topic.bytes().fold(0, |hash, byte| mix(hash, byte.into())),
            index,
            status: Status::Parked,
            since: now,
            prefetch: Prefetch::default(),
            lag: None,
        });
    }

    pub fn remove(&mut self, id: u64) {
        self.0.remove(&id);
    }

    pub fn get_mut(&mut self, id: u64) -> Option<&mut Partition> {
        self.0.get_mut(&id)
    }

    pub fn set_status(&mut self, now: Duration, id: u64, status: Status) {
        if let Some(partition) = self.0.get_mut(&id) {
            (partition.status, partition.since) = (status, now);
        }
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = &Partition> {
        self.0.values()
    }

    pub fn iter_mut(&mut self) -> impl Iterator<Item = (u64, &mut Partition)> {
        self.0.iter_mut().map(|(id, partition)| (*id, partition))
    }

    pub fn with_status(&self, status: Status) -> impl Iterator<Item = &Partition> {
        self.iter().filter(move |each| each.status == status)
    }

    pub fn count(&self, status: Status) -> usize {
        self.with_status(status).count()
    }

    /// The number of partitions in the pod's share.
    pub fn share_size(&self, now: Duration, share: Share) -> usize {
        let ranked = self.ranked(now, share);
        ranked.iter().filter(|each| each.is_own).count()
    }

    /// The fewest pods, with the ordinals from 0, that serve all partitions if each has `slots`, of which `rotating`
    /// go to others in turns. It is a power of two, because only then are their starting points evenly spaced.
    pub fn pods_needed(&self, slots: usize, rotating: usize) -> u32 {
        let mut sizes = BTreeMap::<u64, u64>::new();
        for partition in self.iter() {
            let size = sizes.entry(partition.topic).or_default();
            *size = (*size).max(u64::from(partition.index) + 1);
        }
        let slots_needed = |pods: u64| {
            let own = |size: &u64| size.div_ceil(pods);
            // Shedding takes from the best covered topic, so it spares a share only while
            // another topic is covered better.
            let sheddable = sizes.values().filter(|size| own(size) > 1);
            let covered = sheddable.map(|size| (own(size) * CIRCLE).div_ceil(*size));
            let covered = covered.max().unwrap_or(0);
            let balanced = (sizes.values()).map(|size| own(size).max(size * covered / CIRCLE));
            let with_turns = sizes.values().map(own).sum::<u64>() + rotating as u64;
            with_turns.max(balanced.sum())
        };
        let largest = sizes.values().copied().max().unwrap_or(0);
        let mut pods = 1;
        while pods < largest && slots_needed(pods) > slots as u64 {
            pods *= 2;
        }
        pods as u32
    }

    /// The partition to subscribe next, and whether its topic has no active partition.
    pub fn next_to_take(&self, now: Duration, share: Share) -> Option<(u64, bool)> {
        let waiting = self.ranked(now, share).into_iter();
        waiting
            .filter(|each| matches!(each.status, Status::Parked | Status::Next))
            .min_by_key(|each| {
                let is_next = each.status == Status::Next;
                (!is_next, each.topic_active > 0, each.distance, each.topic)
            })
            .map(|each| (each.id, each.topic_active == 0))
    }

    /// The partition to shed next, which is never the last of its topic. It is the turn of the topic
    /// with the largest fraction covered, so topics of equal size take turns one by one.
    pub fn next_to_shed(&self, now: Duration, share: Share) -> Option<u64> {
        let mut candidates = self.ranked(now, share);
        candidates.retain(|each| each.status == Status::Active && each.topic_active > 1);
        let covered = |each: &Ranked| each.topic_active * CIRCLE / each.topic_size;
        let best_covered = candidates.iter().map(covered).max()?;
        candidates
            .iter()
            .filter(|each| covered(each) + LAG_SKEW >= best_covered)
            .min_by_key(|each| {
                let topic_order = mix(each.topic, share.pod_index.into());
                let farthest = Reverse(each.distance);
                let turn = (Reverse(covered(each)), topic_order);
                (each.lag, each.is_own, turn, farthest)
            })
            .map(|each| each.id)
    }

    /// A parked partition whose turn has come, and the active one that makes room for it.
    pub fn next_to_swap(
        &self,
        now: Duration,
        share: Share,
        max_parked: Duration,
        turn: Duration,
    ) -> Option<(u64, u64)> {
        let ranked = self.ranked(now, share);
        let has_foreign = ranked
            .iter()
            .any(|each| !each.is_own && matches!(each.status, Status::Active | Status::Next));
        let replaced_by = |parked: &Ranked| {
            let active = ranked.iter().filter(|each| each.status == Status::Active);
            let leaving = active
                .filter(|each| each.since + turn <= now)
                // Another pod's partition displaces at most one of this pod's at a time.
                .filter(|each| !(has_foreign && each.is_own && !parked.is_own))
                .filter(|each| {
                    each.topic == parked.topic || each.topic_active > 1 || parked.topic_active == 0
                })
                .min_by_key(|each| {
                    let empties_topic = each.topic != parked.topic && each.topic_active == 1;
                    (empties_topic, each.lag, Reverse(each.distance), each.topic)
                })?;
            let is_due = parked.since + max_parked <= now;
            let returns = parked.is_own && !leaving.is_own && leaving.lag <= parked.lag;
            (is_due || returns).then_some((parked.id, leaving.id))
        };
        let parked = ranked.iter().filter(|each| each.status == Status::Parked);
        let mut waiting: Vec<&Ranked> = parked
            .filter(|each| each.since + max_parked <= now || (has_foreign && each.is_own))
            .collect();
        waiting.sort_by_key(|each| {
            let returns = has_foreign && each.is_own;
            (!returns, each.since, each.distance, each.topic)
        });
        waiting.into_iter().find_map(replaced_by)
    }

    fn ranked(&self, now: Duration, share: Share) -> Vec<Ranked> {
        let mut topics = BTreeMap::<u64, (u64, u64)>::new();
        for partition in self.iter() {
            let (active, size) = topics.entry(partition.topic).or_default();
            *active += u64::from(partition.status == Status::Active);
            *size = (*size).max(u64::from(partition.index) + 1);
        }
        let lag = |partition: &Partition| {
            let (backlog, _) = partition.lag.filter(|(_, at)| now < *at + LAG_LIFETIME)?;
            Some(backlog.saturating_add(1).ilog(4))
        };
        // An unknown backlog counts as the median, so that it is neither favoured nor punished.
        let mut known: Vec<u32> = self.iter().filter_map(lag).collect();
        known.sort_unstable();
        let median = known.get(known.len() / 2).copied().unwrap_or(0);
        let rank = |(id, partition): (&u64, &Partition)| {
            let (topic_active, topic_size) = topics[&partition.topic];
            let offset = u64::from(partition.index) * CIRCLE / topic_size;
            let position = partition.topic.wrapping_add(offset);
            let distance = position.wrapping_sub(share.start) % CIRCLE;
            Ranked {
                id: *id,
                topic: partition.topic,
                status: partition.status,
                since: partition.since,
                distance,
                is_own: distance < share.length,
                lag: lag(partition).unwrap_or(median),
                topic_active,
                topic_size,
            }
        };
        self.0.iter().map(rank).collect()
    }
}

/// SplitMix64's output function. Pods of different versions must agree on it, which rules out the
/// standard library's hashers.
pub(super) fn mix(state: u64, value: u64) -> u64 {
    let mut bits = (state ^ value).wrapping_add(0x9e37_79b9_7f4a_7c15);
    bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
