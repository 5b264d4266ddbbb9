//! The snapshots that a replicated subscription reads in the log.

use super::Dispatcher;
use crate::context::Context;
use crate::replicated_subscriptions::markers::Marker;
use crate::subscription::admin::is_replicated;
use hulse_events::StoredEntry;

impl Dispatcher {
    /// Keeps a marker that the dispatcher has reached, if it is a snapshot of this cluster.
    pub(super) fn cache_snapshot(&mut self, entry: &StoredEntry, ctx: &Context<'_>) {
        let settings = &ctx.config.settings.replicated_subscriptions;
        if settings.is_enabled
            && is_replicated(&self.cursor)
            && let Some(Marker::Snapshot { local, remote, .. }) = Marker::decode(&entry.body)
            && !remote.contains_key(&settings.cluster)
        {
            let cache = self.snapshots.get_or_insert_default();
            cache.insert(local, remote, settings.cached_snapshots_max);
        }
    }

    /// Queues an update for the other clusters if the mark-delete position has passed a snapshot.
    pub(crate) fn report_passed_snapshot(&mut self, ctx: &mut Context<'_>) {
        if let Some(cache) = &mut self.snapshots
            && let Some(positions) = cache.take_passed(self.cursor.mark_delete())
        {
            ctx.snapshots().on_snapshot_passed(&self.name, positions);
        }
    }
}
