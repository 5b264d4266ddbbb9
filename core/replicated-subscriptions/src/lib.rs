//! Replicated subscriptions (PIP-33): other clusters follow a subscription's mark-delete position.
//!
//! Positions differ between clusters, so a *snapshot* relates them. This cluster writes a request
//! marker, and each remote answers with its last position. A response is replicated in order, so
//! when it is stored here, so is every message that the remote published up to that position. With
//! several remotes a second round waits for the messages that they received from each other.
//!
//! The snapshot is stored in the log, where a subscription reads it. Once the subscription has
//! acknowledged everything up to the last response, an update marker tells the remotes their
//! positions. A lost marker only leaves them behind, until the next message or until they ask for a
//! snapshot because their quota is full.

mod cache;
mod markers;

pub use cache::SnapshotCache;
pub use markers::{ClusterPositions, Marker};

use hulse_model::{Instant, Position};

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// No further snapshot starts while this many wait for responses.
const PENDING_MAX: usize = 100;

/// Ends the id of a request whose recipients are to take a snapshot too. Apache Pulsar ignores it.
const ASKING_SUFFIX: &str = "-quota";

/// Whether the sender of a request waits for this cluster's positions.
pub fn asks_for_snapshot(request_id: &str) -> bool {
    request_id.ends_with(ASKING_SUFFIX)
}

/// Settings for replicated subscriptions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicatedSubscriptionSettings {
    /// `enableReplicatedSubscriptions`.
    pub is_enabled: bool,
    /// `clusterName`.
    pub cluster: String,
    /// `replicatedSubscriptionsSnapshotFrequencyMillis`.
    pub snapshot_interval: Duration,
    /// `replicatedSubscriptionsSnapshotTimeoutSeconds`.
    pub snapshot_timeout: Duration,
    /// `replicatedSubscriptionsSnapshotMaxCachedPerSubscription`.
    pub cached_snapshots_max: usize,
}

impl Default for ReplicatedSubscriptionSettings {
    fn default() -> ReplicatedSubscriptionSettings {
        ReplicatedSubscriptionSettings {
            is_enabled: true,
            cluster: "standalone".to_owned(),
            snapshot_interval: Duration::from_secs(1),
            snapshot_timeout: Duration::from_secs(30),
            cached_snapshots_max: 30,
        }
    }
}

/// The snapshots of a topic's replicated subscriptions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotStats {
    /// Snapshots that wait for responses.
    pub pending: u64,
    /// Snapshots that were completed.
    pub completed: u64,
    /// The time that those took.
    pub completed_millis: u64,
    /// Snapshots that were abandoned.
    pub timed_out: u64,
}

/// Takes the snapshots of one topic, and holds the updates that are not written yet.
#[derive(Debug, Default)]
pub struct SnapshotController {
    /// The clusters that the pending snapshots and the announcements were made for.
    remotes: BTreeSet<String>,
    /// By the id of their current request.
    pending: BTreeMap<String, PendingSnapshot>,
    /// Whether a message was stored, or a consumer connected, since the last snapshot began.
    is_snapshot_wanted: bool,
    /// The remotes have answered, and no snapshot has timed out since.
    is_responsive: bool,
    last_started: Option<Instant>,
    /// The next request asks the remotes for snapshots of their own.
    is_asking: bool,
    /// When they were last asked, and the pause after that. `None` after a new message.
    asked: Option<(Instant, Duration)>,
    due: Option<Instant>,
    /// The subscriptions in use here, and whether the remotes were told to create them.
    announced: BTreeMap<Arc<str>, bool>,
    updates: BTreeMap<Arc<str>, ClusterPositions>,
    has_reported_unusable: bool,
    stats: SnapshotStats,
}

#[derive(Debug)]
struct PendingSnapshot {
    started: Instant,
    /// The positions of the first round.
    positions: ClusterPositions,
    /// The clusters that have not answered the current request.
    missing: BTreeSet<String>,
    is_last_round: bool,
}

impl SnapshotController {
    /// Continues the counters from before the topic was unloaded.
    pub fn restored(stats: SnapshotStats) -> SnapshotController {
        SnapshotController {
            stats,
            ..SnapshotController::default()
        }
    }

    /// The counters of this topic.
    pub fn stats(&self) -> SnapshotStats {
        SnapshotStats {
            pending: self.pending.len() as u64,
            ..self.stats
        }
    }

    /// When a snapshot is due or times out.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.due
    }

    /// Call when a message is stored, or the clusters may have changed.
    pub fn want_snapshot(&mut self, now: Instant, interval: Duration) {
        self.asked = None;
        self.schedule_snapshot(now, interval);
    }

    /// Has the remotes take snapshots, and so send their positions again. The pauses double up to the
    /// snapshot timeout, because each time adds markers to a full topic.
    pub fn ask_remotes(&mut self, now: Instant, settings: &ReplicatedSubscriptionSettings) {
        let pause = match self.asked {
            Some((at, pause)) if now < at.after(pause) => return,
            Some((_, pause)) => pause,
            None => settings.snapshot_interval,
        };
        self.asked = Some((now, pause.saturating_mul(2).min(settings.snapshot_timeout)));
        self.is_asking = true;
        self.schedule_snapshot(now, settings.snapshot_interval);
    }

    /// Starts a snapshot as soon as the interval allows.
    pub fn schedule_snapshot(&mut self, now: Instant, interval: Duration) {
        self.is_snapshot_wanted = true;
        let allowed = self.last_started.map(|at| at.after(interval));
        self.due.get_or_insert(allowed.unwrap_or(now));
    }

    /// Has the remotes create a subscription now, so that they retain its messages and a consumer
    /// that moves there before the first update skips none.
    pub fn announce(&mut self, subscription: &Arc<str>, now: Instant) {
        self.announced.entry(Arc::clone(subscription)).or_default();
        (self.is_snapshot_wanted, self.due) = (true, Some(now));
    }

    /// Stops until a snapshot is wanted again. This counts as a start, so that a topic without
    /// other clusters does not wake up for every message.
    pub fn suspend(&mut self, now: Instant) {
        self.pending.clear();
        self.last_started = Some(now);
        (self.is_snapshot_wanted, self.due) = (false, None);
    }

    /// Tries again later, because no marker can be written now.
    pub fn postpone(&mut self, until: Instant) {
        self.due = Some(until);
    }

    /// Queues the announcements that are due, and forgets subscriptions that are not replicated any
    /// more. Pending snapshots are void if the clusters have changed.
    pub fn review(&mut self, remotes: BTreeSet<String>, is_replicated: impl Fn(&str) -> bool) {
        self.announced.retain(|name, _| is_replicated(name));
        let has_changed = self.remotes != remotes;
        if has_changed {
            self.is_snapshot_wanted |= !self.pending.is_empty();
            self.pending.clear();
            self.remotes = remotes;
        }
        for (name, is_announced) in &mut self.announced {
            if !std::mem::replace(is_announced, true) || has_changed {
                let start = |remote: &String| (remote.clone(), Position::EARLIEST);
                let positions = self.remotes.iter().map(start).collect();
                self.updates.entry(Arc::clone(name)).or_insert(positions);
            }
        }
    }

    /// Abandons old snapshots. They are repeated only for a consumer, or the markers would keep an
    /// idle topic loaded forever. Returns the clusters that have not answered.
    pub fn expire(
        &mut self,
        now: Instant,
        timeout: Duration,
        has_consumers: bool,
    ) -> BTreeSet<String> {
        let mut silent = BTreeSet::new();
        let is_old =
            |_: &String, pending: &mut PendingSnapshot| pending.started.after(timeout) <= now;
        for (_, pending) in self.pending.extract_if(.., is_old) {
            self.stats.timed_out += 1;
            self.is_responsive = false;
            self.is_snapshot_wanted |= has_consumers;
            silent.extend(pending.missing);
        }
        silent
    }

    /// Starts a snapshot if one is wanted and allowed, and sets the next deadline. `id` must be
    /// unique, even across restarts.
    pub fn start_if_due(
        &mut self,
        mut id: String,
        are_connected: bool,
        now: Instant,
        settings: &ReplicatedSubscriptionSettings,
    ) -> Option<Marker> {
        let interval = settings.snapshot_interval;
        let pending_max = if self.is_responsive { PENDING_MAX } else { 1 };
        let starts = self.is_snapshot_wanted
            && are_connected
            && self.pending.len() < pending_max
            && self.last_started.is_none_or(|at| at.after(interval) <= now);
        let is_active = self.is_snapshot_wanted || !self.pending.is_empty();
        self.due = is_active.then(|| now.after(interval));
        starts.then(|| {
            if std::mem::take(&mut self.is_asking) {
                id.push_str(ASKING_SUFFIX);
            }
            (self.is_snapshot_wanted, self.last_started) = (false, Some(now));
            let pending = PendingSnapshot {
                started: now,
                positions: ClusterPositions::new(),
                missing: self.remotes.clone(),
                is_last_round: self.remotes.len() == 1,
            };
            self.pending.insert(id.clone(), pending);
            let source = settings.cluster.clone();
            Marker::Request { id, source }
        })
    }

    /// Handles a response that was stored at `stored_at`. Returns the request of the second round,
    /// or the snapshot.
    pub fn on_response(
        &mut self,
        id: &str,
        (cluster, position): (String, Position),
        stored_at: Position,
        local_cluster: &str,
        now: Instant,
    ) -> Option<Marker> {
        let pending = self.pending.get_mut(id)?;
        if pending.missing.remove(&cluster) {
            pending.positions.entry(cluster).or_insert(position);
        }
        if !pending.missing.is_empty() {
            return None;
        }
        let (id, mut pending) = self.pending.remove_entry(id)?;
        if !pending.is_last_round {
            // Unlike Pulsar, use another id, so that a resent response of the first round cannot
            // complete the second.
            let (id, source) = (format!("{id}-2"), local_cluster.to_owned());
            (pending.missing, pending.is_last_round) = (self.remotes.clone(), true);
            self.pending.insert(id.clone(), pending);
            return Some(Marker::Request { id, source });
        }
        self.is_responsive = true;
        self.stats.completed += 1;
        self.stats.completed_millis += now.since(pending.started).as_millis() as u64;
        let (local, remote) = (stored_at, pending.positions);
        Some(Marker::Snapshot { id, local, remote })
    }

    /// Queues the update for a subscription that has passed a snapshot.
    pub fn on_snapshot_passed(&mut self, subscription: &Arc<str>, positions: ClusterPositions) {
        self.updates.insert(Arc::clone(subscription), positions);
    }

    /// Whether a subscription has passed a snapshot.
    pub fn has_updates(&self) -> bool {
        !self.updates.is_empty()
    }

    /// Takes the remote positions that each subscription has passed.
    pub fn take_updates(&mut self) -> BTreeMap<Arc<str>, ClusterPositions> {
        std::mem::take(&mut self.updates)
    }

    /// Whether an unusable marker is the first, and so should be reported.
    pub fn is_first_unusable(&mut self) -> bool {
        !std::mem::replace(&mut self.has_reported_unusable, true)
    }
}
