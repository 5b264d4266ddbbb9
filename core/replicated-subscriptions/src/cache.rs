//! The snapshots that a subscription has read and whose messages it has not acknowledged yet.

use super::markers::ClusterPositions;
use hulse_model::Position;

/// Snapshots in the order of their local position.
#[derive(Debug, Default)]
pub struct SnapshotCache {
    snapshots: Vec<CachedSnapshot>,
}

#[derive(Debug)]
struct CachedSnapshot {
    local: Position,
    remote: ClusterPositions,
    /// This snapshot and the dropped ones just before it.
    span: u64,
}

impl SnapshotCache {
    /// Adds a snapshot. Beyond `max`, drops the one closest to its neighbours, so that the others
    /// stay spread over a consumer's unacknowledged messages.
    pub fn insert(&mut self, local: Position, remote: ClusterPositions, max: usize) {
        let all = &mut self.snapshots;
        let Err(at) = all.binary_search_by_key(&local, |cached| cached.local) else {
            return;
        };
        let span = 1;
        all.insert(
            at,
            CachedSnapshot {
                local,
                remote,
                span,
            },
        );
        if all.len() > max.max(1) {
            let closest = (0..all.len() - 1).min_by_key(|at| all[*at].span + all[at + 1].span);
            let at = closest.unwrap_or_default();
            let dropped = all.remove(at);
            all[at].span += dropped.span;
        }
    }

    /// Removes the snapshots up to `mark_delete`, and returns the remote positions of the last.
    pub fn take_passed(&mut self, mark_delete: Position) -> Option<ClusterPositions> {
        let passed = (self.snapshots).partition_point(|cached| cached.local <= mark_delete);
        Some(self.snapshots.drain(..passed).next_back()?.remote)
    }
}

#[cfg(test)]
mod tests;
