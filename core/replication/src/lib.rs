//! Geo-replication: replicators and snapshots of replicated subscriptions.
