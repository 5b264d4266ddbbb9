//! Sends namespace and topic policies to the shards: all of them before the first command, then
//! each change. It also tells the log of warnings what they silence.
//!
//! Policies that cannot be read or parsed are not treated as unset, because the default retention
//! deletes acknowledged data. Their topics keep all data until a later read succeeds.

use super::change_feed::{ChangeFeed, Changes};
use crate::BrokerSettings;
use crate::threads::shard_inbox::ShardInbox;
use crate::warnings::Warnings;
use bytes::Bytes;
use hulse_events::Policies;
use hulse_metadata_store::{MetadataClient, MetadataError};
use hulse_model::paths;
use hulse_resources::enforced;
use hulse_shard::ShardInput;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The roots of policy nodes and their depth: `tenant/namespace` and
/// `tenant/namespace/domain/topic`.
const ROOTS: [(&str, usize); 2] = [(paths::POLICIES, 2), (paths::TOPIC_POLICIES, 4)];

/// The task that broadcasts policies.
pub struct PolicyNotifier {
    metadata: MetadataClient,
    /// The local cluster name, which selects per-cluster policies.
    cluster: String,
    topic_policies_enabled: bool,
    inboxes: Vec<Arc<ShardInbox>>,
    warnings: Arc<Warnings>,
    /// The last value read of the cluster's policies.
    cluster_policies: Bytes,
    /// The nodes whose policies the shards have, so that a reload notices deletions.
    sent: BTreeSet<String>,
}

impl PolicyNotifier {
    /// Queues all current policies for the shards and starts following changes. The returned feed
    /// is settled once the shards have the changes queued.
    pub async fn start(
        metadata: &MetadataClient,
        settings: &BrokerSettings,
        inboxes: Vec<Arc<ShardInbox>>,
        warnings: Arc<Warnings>,
    ) -> Result<Arc<ChangeFeed>, MetadataError> {
        let feed = Arc::new(ChangeFeed::default());
        let cluster_path = paths::cluster_policies(&settings.cluster);
        for prefix in [paths::POLICIES, paths::TOPIC_POLICIES, &cluster_path] {
            metadata.watch(prefix, feed.clone())?;
        }
        let mut notifier = PolicyNotifier {
            metadata: metadata.clone(),
            cluster: settings.cluster.clone(),
            topic_policies_enabled: settings.topic_policies_enabled,
            inboxes,
            warnings,
            cluster_policies: Bytes::new(),
            sent: BTreeSet::new(),
        };
        let mut paths = notifier.list_all().await?;
        paths.insert(cluster_path);
        let failed = notifier.broadcast(paths).await;
        tokio::spawn(notifier.run(Arc::clone(&feed), failed));
        Ok(feed)
    }

    async fn run(mut self, feed: Arc<ChangeFeed>, mut failed: Changes) {
        let cluster_path = paths::cluster_policies(&self.cluster);
        loop {
            let (Changes { mut paths, reload }, count) = feed.next(failed).await;
            let mut needs_listing = false;
            if reload {
                match self.list_all().await {
                    Ok(listed) => paths.extend(listed),
                    Err(error) => {
                        tracing::warn!("cannot list the policies, retrying: {error}");
                        needs_listing = true;
                    }
                }
                paths.insert(cluster_path.clone());
            }
            if paths.contains(&cluster_path) {
                paths.extend(self.sent.iter().cloned());
            }
            failed = self.broadcast(paths).await;
            failed.reload = needs_listing;
            feed.mark_handled(count);
        }
    }

    async fn list_all(&self) -> Result<BTreeSet<String>, MetadataError> {
        let mut paths = BTreeSet::new();
        for (root, depth) in ROOTS {
            paths.extend(self.metadata.descendants(root, depth).await?);
        }
        Ok(paths)
    }

    /// Reads these nodes and sends their policies. Returns the nodes that could not be read.
    async fn broadcast(&mut self, mut paths: BTreeSet<String>) -> Changes {
        let mut failed = Changes::default();
        let cluster_path = paths::cluster_policies(&self.cluster);
        if let Some(path) = paths.take(&cluster_path) {
            for (path, result) in self.metadata.get_with_retries(vec![path]).await {
                match result {
                    Ok(value) => self.cluster_policies = value.unwrap_or_default(),
                    Err(_) => _ = failed.paths.insert(path),
                }
            }
        }
        for (path, result) in self
            .metadata
            .get_with_retries(paths.into_iter().collect())
            .await
        {
            if result.is_err() {
                failed.paths.insert(path.clone());
            }
            match result {
                Ok(None) => self.sent.remove(&path),
                _ => self.sent.insert(path.clone()),
            };
            self.send(&path, result.map_err(|error| error.to_string()));
        }
        failed
    }

    /// Does nothing if the path holds no policies, such as a tenant's.
    fn send(&self, path: &str, stored: Result<Option<Bytes>, String>) {
        let is_deleted = matches!(stored, Ok(None));
        let stored = stored.map(Option::unwrap_or_default);
        let or_keep_all = |parsed: Result<_, String>| {
            Box::new(parsed.unwrap_or_else(|error| {
                tracing::error!(
                    "cannot read the policies at {path}: {error}. Their topics keep all data, \
                     and the policies are not enforced, until they are readable or replaced"
                );
                enforced::keep_all_data()
            }))
        };
        if let Some(namespace) = paths::namespace_of_policies(path) {
            let parse =
                |value: Bytes| enforced::policies(&value, &self.cluster, &self.cluster_policies);
            let policies = or_keep_all(stored.and_then(parse));
            self.silence(namespace.as_str(), &policies);
            if is_deleted {
                self.warnings.lock().forget_namespace(&namespace);
            }
            self.push(|| ShardInput::PoliciesChanged {
                namespace: namespace.clone(),
                policies: policies.clone(),
            });
        } else if let Some(topic) = paths::topic_of_policies(path) {
            let parse = |value: Bytes| {
                enforced::policies_of_topic(&value, &self.cluster, self.topic_policies_enabled)
            };
            let policies = or_keep_all(stored.and_then(parse));
            self.silence(topic.as_str(), &policies);
            self.push(|| ShardInput::TopicPoliciesChanged {
                topic: topic.to_string(),
                policies: policies.clone(),
            });
        }
    }

    fn silence(&self, namespace_or_topic: &str, policies: &Policies) {
        let names = policies.silenced_warnings.as_deref();
        self.warnings.lock().set_silenced(namespace_or_topic, names);
    }

    fn push(&self, input: impl Fn() -> ShardInput) {
        for inbox in &self.inboxes {
            inbox.push([input()]);
        }
    }
}

#[cfg(test)]
mod tests;
