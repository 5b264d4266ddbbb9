//! Sends cluster, namespace and topic policies to the shards: all of them before the first command,
//! then each change. A change is queued for every shard before its writer gets a reply.

use crate::threads::shard_inbox::ShardInbox;
use bytes::Bytes;
use hulse_metadata_store::embedded::EmbeddedStore;
use hulse_metadata_store::{MetadataError, MetadataReply, MetadataRequest};
use hulse_model::WallTime;
use hulse_resources::enforced::{self, POLICIES_PREFIX, TOPIC_POLICIES_PREFIX};
use hulse_shard::ShardInput;
use std::sync::Arc;

/// The depth of policy nodes under each prefix: `tenant/namespace` and
/// `tenant/namespace/domain/topic`.
const DEPTHS: [(&str, usize); 2] = [(POLICIES_PREFIX, 2), (TOPIC_POLICIES_PREFIX, 4)];

/// Broadcasts policies from the metadata thread.
pub struct PolicyNotifier {
    /// The local cluster name, which selects per-cluster policies.
    pub cluster: String,
    /// `topicLevelPoliciesEnabled`.
    pub topic_policies_enabled: bool,
    /// The inboxes of all shards.
    pub inboxes: Vec<Arc<ShardInbox>>,
}

impl PolicyNotifier {
    /// Watches the policy paths and broadcasts all current policies.
    pub fn start(&self, store: &mut EmbeddedStore, now: WallTime) -> Result<(), MetadataError> {
        store.watch(&enforced::cluster_policies_path(&self.cluster))?;
        for (prefix, _) in DEPTHS {
            store.watch(prefix.trim_end_matches('/'))?;
        }
        self.broadcast_all(store, now)
    }

    fn broadcast_all(&self, store: &mut EmbeddedStore, now: WallTime) -> Result<(), MetadataError> {
        for (prefix, depth) in DEPTHS {
            let root = prefix.trim_end_matches('/');
            let mut paths = vec![root.to_owned()];
            for _ in 0..depth {
                let mut child_paths = Vec::new();
                for path in paths {
                    let names = children(store, now, &path)?;
                    child_paths.extend(names.iter().map(|name| format!("{path}/{name}")));
                }
                paths = child_paths;
            }
            self.broadcast(store, now, paths);
        }
        Ok(())
    }

    /// Broadcasts the policies affected by these change notifications.
    pub fn handle_changes(
        &self,
        store: &mut EmbeddedStore,
        now: WallTime,
        changed: &[MetadataReply],
    ) -> Result<(), MetadataError> {
        let cluster_path = enforced::cluster_policies_path(&self.cluster);
        let is_cluster_change = |reply: &MetadataReply| matches!(reply, MetadataReply::Changed { path } if *path == cluster_path);
        if changed.iter().any(is_cluster_change) {
            return self.broadcast_all(store, now);
        }
        let is_policy_path = |path: &str| DEPTHS.iter().any(|(prefix, _)| path.starts_with(prefix));
        let paths = changed.iter().filter_map(|reply| match reply {
            MetadataReply::Changed { path } if is_policy_path(path) => Some(path.clone()),
            _ => None,
        });
        self.broadcast(store, now, paths.collect());
        Ok(())
    }

    fn broadcast(&self, store: &mut EmbeddedStore, now: WallTime, paths: Vec<String>) {
        if paths.is_empty() {
            return;
        }
        let cluster_path = enforced::cluster_policies_path(&self.cluster);
        let mut cluster_policies = Bytes::new();
        let requests = std::iter::once(cluster_path.clone())
            .chain(paths)
            .map(|path| MetadataRequest::Get { op_id: 0, path });
        for reply in store.step(now, requests.collect()) {
            let MetadataReply::Got {
                path,
                result: Ok(node),
                ..
            } = reply
            else {
                continue;
            };
            let value = node.map(|(value, _)| value).unwrap_or_default();
            if path == cluster_path {
                cluster_policies = value;
                continue;
            }
            for inbox in &self.inboxes {
                inbox.push(self.to_shard_input(&path, &value, &cluster_policies));
            }
        }
    }

    /// The shard input for a path, or `None` if the path holds no policies (a tenant, for example).
    fn to_shard_input(
        &self,
        path: &str,
        value: &[u8],
        cluster_policies: &[u8],
    ) -> Option<ShardInput> {
        if let Some(namespace) = enforced::namespace_of(path) {
            let policies = Box::new(enforced::policies(value, &self.cluster, cluster_policies));
            return Some(ShardInput::PoliciesChanged {
                namespace,
                policies,
            });
        }
        let topic = enforced::topic_of(path).filter(|_| self.topic_policies_enabled)?;
        Some(ShardInput::TopicPoliciesChanged {
            topic: topic.to_string(),
            policies: Box::new(enforced::policies_of_topic(value, &self.cluster)),
        })
    }
}

fn children(
    store: &mut EmbeddedStore,
    now: WallTime,
    path: &str,
) -> Result<Vec<String>, MetadataError> {
    let request = MetadataRequest::Children {
        op_id: 0,
        path: path.to_owned(),
    };
    match store.step(now, vec![request]).pop() {
        Some(MetadataReply::Children { result, .. }) => result,
        _ => Ok(Vec::new()),
    }
}
