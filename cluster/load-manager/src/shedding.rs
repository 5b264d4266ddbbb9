//! Moves bundles from the most loaded brokers to the least loaded.
//!
//! Each isolation policy's brokers are a pool, and the shared brokers are one more. Four rules keep
//! bundles from moving back and forth: a pool must be unbalanced for several rounds; it is then
//! balanced to half of the threshold; a move must clearly narrow the gap between its two brokers;
//! and a moved bundle stays for a grace period. A small gap is worth a move only if that also evens out the
//! numbers of bundles, as for a broker that has returned.

use crate::LoadManager;
use crate::load::Load;
use crate::placement::Candidate;
use hulse_model::{Bundle, Instant};
use std::collections::{BTreeMap, BTreeSet};

/// The largest bundle to move, relative to the load that would make two brokers equal. At 2, they
/// would only swap places.
const OVERSHOOT_MAX: f64 = 1.5;

/// A bundle to hand over.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    /// The bundle.
    pub bundle: Bundle,
    /// Its owner.
    pub from: String,
    /// Its next owner.
    pub to: String,
}

/// What earlier rounds saw and did.
#[derive(Debug, Default)]
pub(crate) struct History {
    /// By the name of their isolation policy.
    pools: BTreeMap<Option<String>, Pool>,
    moved_at: BTreeMap<Bundle, Instant>,
}

#[derive(Debug, Default)]
struct Pool {
    /// Consecutive unbalanced rounds.
    hits: u32,
    /// The last round that balanced a broker beyond the whole threshold.
    skewed_at: Option<Instant>,
}

impl LoadManager {
    /// One round, which the leader runs every `shedding_interval`. The moves count as made.
    pub fn shed(&mut self, now: Instant) -> Vec<Move> {
        let mut moves = Vec::new();
        if !self.settings.shedding_enabled {
            return moves;
        }
        self.expire(now);
        let grace = self.settings.shedding_grace_period;
        self.shedding
            .moved_at
            .retain(|_, at| now.since(*at) < grace);
        let threshold = self.settings.shedding_threshold_percent / 100.0;
        let mut previous = std::mem::take(&mut self.shedding.pools);
        let isolated = self.policies.isolation().keys().cloned().map(Some);
        for name in isolated.chain([None]).collect::<Vec<_>>() {
            let mut pool = previous.remove(&name).unwrap_or_default();
            let exceeds = |tolerance: f64| {
                let next = self.next_move(name.as_deref(), tolerance, &mut BTreeSet::new());
                next.is_some()
            };
            let is_skewed = exceeds(threshold);
            // Smoothed rates lag, so they keep drifting apart for a while after a skew.
            let is_settling = pool.skewed_at.is_some_and(|at| now.since(at) < grace);
            if is_skewed || (is_settling && exceeds(threshold / 2.0)) {
                pool.hits = pool.hits.saturating_add(1);
            } else {
                pool.hits = 0;
            }
            if pool.hits > self.settings.shedding_hits {
                self.balance(now, name.as_deref(), threshold / 2.0, &mut moves);
                if is_skewed {
                    pool.skewed_at = Some(now);
                }
            }
            self.shedding.pools.insert(name, pool);
        }
        moves
    }

    fn balance(&mut self, now: Instant, pool: Option<&str>, tolerance: f64, moves: &mut Vec<Move>) {
        let moves_max = self.settings.shedding_moves_max.unwrap_or(usize::MAX);
        let mut exhausted = BTreeSet::new();
        while moves.len() < moves_max
            && let Some((next, load)) = self.next_move(pool, tolerance, &mut exhausted)
        {
            if let Some(source) = self.brokers.get_mut(&next.from) {
                source.remove(now, &next.bundle);
            }
            self.assign(now, &next.bundle, &next.to, load);
            self.shedding.moved_at.insert(next.bundle.clone(), now);
            moves.push(next);
        }
    }

    /// The best move for a broker that is further than `tolerance` from the pool's mean.
    /// `exhausted` collects the brokers that have nothing to give.
    fn next_move(
        &self,
        pool: Option<&str>,
        tolerance: f64,
        exhausted: &mut BTreeSet<String>,
    ) -> Option<(Move, Load)> {
        let mut brokers = self.allowed(pool, None).ok()?;
        brokers.sort_by(|a, b| a.1.cost_per_core().total_cmp(&b.1.cost_per_core()));
        let cost: f64 = brokers.iter().map(|it| it.1.cost()).sum();
        let mean = cost / brokers.iter().map(|it| it.1.cores()).sum::<f64>();
        let has_room = |it: &&Candidate<'_>| {
            !self.is_overloaded(it.1) && it.1.topics() < self.settings.broker_topics_max
        };
        let to = *brokers.iter().find(has_room)?;
        let is_underloaded = to.1.cost_per_core() < mean * (1.0 - tolerance);
        let source_min = mean * if is_underloaded { 1.0 } else { 1.0 + tolerance };
        let sources = brokers.iter().rev();
        for &from in sources.take_while(|it| it.1.cost_per_core() > source_min) {
            if exhausted.contains(from.0) {
                continue;
            }
            if let Some((bundle, load)) = self.bundle_to_move(pool, mean, from, to) {
                let (from, to) = (from.0.to_owned(), to.0.to_owned());
                return Some((Move { bundle, from, to }, load));
            }
            exhausted.insert(from.0.to_owned());
        }
        None
    }

    fn bundle_to_move(
        &self,
        pool: Option<&str>,
        mean: f64,
        (from_id, from): Candidate<'_>,
        (to_id, to): Candidate<'_>,
    ) -> Option<(Bundle, Load)> {
        let settings = &self.settings;
        let gap = from.cost_per_core() - to.cost_per_core();
        let equalizing = gap / (1.0 / from.cores() + 1.0 / to.cores());
        let evens_out_bundles = from.bundles() > to.bundles() + 1;
        let is_small_gap = 2.0 * equalizing < settings.shedding_load_min;
        if is_small_gap && !evens_out_bundles {
            return None;
        }
        let is_movable = |(bundle, load): &(&Bundle, &Load)| {
            let namespace = &bundle.namespace;
            let mut excluded = settings.shedding_excluded_namespaces.iter();
            load.cost <= OVERSHOOT_MAX * equalizing
                && to.topics().saturating_add(load.topics) <= settings.broker_topics_max
                && !self.shedding.moved_at.contains_key(bundle)
                && !excluded.any(|it| it == namespace.as_str())
                && self.policies.isolation_of(namespace) == pool
        };
        let mut movable: Vec<_> = from.settled_bundles().filter(is_movable).collect();
        // Moving the idle neighbours of one hot bundle gains nothing.
        let movable_cost: f64 = movable.iter().map(|(_, load)| load.cost).sum();
        if 2.0 * movable_cost < settings.shedding_load_min && !is_small_gap {
            return None;
        }
        let excess = from.cost() - mean * from.cores();
        let deficit = mean * to.cores() - to.cost();
        let wanted = excess.max(deficit).min(equalizing);
        let distance = |load: &Load| (load.cost - wanted).abs();
        movable.sort_by(|a, b| distance(a.1).total_cmp(&distance(b.1)));
        let keeps_anti_affinity = |(bundle, _): &(&Bundle, &Load)| {
            self.keeps_anti_affinity(&bundle.namespace, from_id, to_id)
        };
        let (bundle, load) = movable.into_iter().find(keeps_anti_affinity)?;
        Some((bundle.clone(), *load))
    }
}
