//! Moves producers and consumers to another cluster: one when its topic has migrated, or all when the
//! caller switches over.

use super::{ConnectionId, Member, Pool};
use crate::client::context::Context;
use crate::client::interface::ClientEffect;
use crate::client::lifecycle::{LifecycleInput, Stage};
use crate::client::requests::Handle;
use hulse_model::Now;
use std::collections::BTreeSet;

/// The caller's number for a service URL. A pool starts in cluster 0.
pub type ClusterId = u32;

impl Member {
    fn retire(&mut self, now: Now) {
        (self.has_ended, self.is_retired) = (true, true);
        self.arrivals.clear();
        (self.client).handle_disconnect(&mut Context::new(now, &mut self.effects));
        (self.effects).retain(|it| !matches!(it, ClientEffect::Reconnect { .. }));
        let reason = "its cluster is no longer used".to_owned();
        self.effects.push(ClientEffect::Close { reason });
    }
}

impl Pool {
    /// The cluster of calls, and of new producers and consumers.
    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The cluster that a connection goes to.
    pub fn cluster_of_connection(&self, id: ConnectionId) -> ClusterId {
        self.members.get(&id).map_or(self.cluster, |it| it.cluster)
    }

    /// The cluster that a producer or consumer is in.
    pub fn cluster_of(&self, handle: Handle) -> ClusterId {
        self.cluster_of_connection(self.home(handle))
    }

    /// Whether a connection is the one to its cluster's service URL.
    pub fn is_service(&self, id: ConnectionId) -> bool {
        self.members.get(&id).is_some_and(|it| it.route.is_none())
    }

    /// Whether a connection is closed because nothing needs it.
    pub fn is_retired(&self, id: ConnectionId) -> bool {
        self.members.get(&id).is_some_and(|it| it.is_retired)
    }

    /// Moves a producer or consumer once its broker has let it go. Until then receipts may arrive.
    pub fn migrate(&mut self, handle: Handle, to: ClusterId) {
        if self.cluster_of(handle) != to {
            self.migrations.insert(handle, to);
            self.is_unsettled = true;
        }
    }

    /// Makes a cluster the current one, closes the connections to all others, and moves everything.
    pub fn switch_to(&mut self, now: Now, cluster: ClusterId) {
        if cluster == self.cluster {
            return;
        }
        self.migrations.clear();
        for (id, member) in (self.members.iter_mut()).filter(|(_, it)| it.cluster != cluster) {
            if !member.has_ended {
                member.retire(now);
            }
            for (handle, _) in Vec::from_iter(member.client.stages()) {
                // A migration keeps its backoff, since two clusters can name each other.
                member.advance(now, handle, LifecycleInput::ResetBackoff);
                self.homes.insert(handle, *id);
                self.migrations.insert(handle, cluster);
            }
        }
        let service = self.service_of(cluster);
        (self.cluster, self.service, self.is_unsettled) = (cluster, service, true);
    }

    pub(super) fn move_between_clusters(&mut self, now: Now) {
        for (handle, cluster) in std::mem::take(&mut self.migrations) {
            let from = self.home(handle);
            match self
                .members
                .get(&from)
                .and_then(|it| it.client.stage(handle))
            {
                None => {}
                // Apache Pulsar never answers an open that it has turned away.
                Some(Stage::Scheduled(_) | Stage::LookingUp | Stage::Opening(_)) => {
                    let moved = LifecycleInput::Moved {
                        from: self.cluster_of_connection(from),
                        to: cluster,
                    };
                    let to = self.service_of(cluster);
                    self.relocate(handle, from, to);
                    if let Some(member) = self.members.get_mut(&to) {
                        member.advance(now, handle, moved);
                    }
                }
                Some(_) => drop(self.migrations.insert(handle, cluster)),
            }
        }
        let is_used = |it: &&Member| it.client.stages().next().is_some();
        let used = self.members.values().filter(is_used).map(|it| it.cluster);
        let used = BTreeSet::from_iter(used.chain([self.cluster]));
        let unused = (self.members.values_mut()).filter(|it| !used.contains(&it.cluster));
        unused
            .filter(|it| !it.has_ended)
            .for_each(|it| it.retire(now));
    }
}
