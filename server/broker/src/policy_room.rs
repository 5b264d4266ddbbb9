//! Tells the desks what namespaces, single topics and this cluster as a whole decide: everything before the first letter,
//! then whatever changes.
//! What was changed is in front of every desk before whoever changed it hears that it is done.

use crate::threads::desk_inbox::DeskInbox;
use bytes::Bytes;
use hulse_metadata_store::embedded::EmbeddedStore;
use hulse_metadata_store::{MetadataError, MetadataReply, MetadataRequest};
use hulse_model::WallTime;
use hulse_resources::acting::{self, POLICIES_PREFIX, TOPIC_POLICIES_PREFIX};
use hulse_shard::ShardInput;
use std::sync::Arc;

/// How deep policies lie below their prefixes: `tenant/namespace`, `tenant/namespace/domain/topic`.
const DEPTHS: [(&str, usize); 2] = [(POLICIES_PREFIX, 2), (TOPIC_POLICIES_PREFIX, 4)];

/// What the thread of the metadata store needs for that.
pub struct PolicyRoom {
    /// Policies are kept by cluster; this is ours.
    pub cluster: String,
    /// Whether single topics have a say (`topicLevelPoliciesEnabled`).
    pub topics_decide: bool,
    /// All desks.
    pub desks: Vec<Arc<DeskInbox>>,
}

impl PolicyRoom {
    /// Tells all policies, and asks the store to say what changes from now on.
    pub fn begin(&self, store: &mut EmbeddedStore, now: WallTime) -> Result<(), MetadataError> {
        store.watch(&acting::of_cluster(&self.cluster))?;
        for (prefix, _) in DEPTHS {
            store.watch(prefix.trim_end_matches('/'))?;
        }
        self.tell_all(store, now)
    }

    fn tell_all(&self, store: &mut EmbeddedStore, now: WallTime) -> Result<(), MetadataError> {
        for (prefix, depth) in DEPTHS {
            let root = prefix.trim_end_matches('/');
            let mut paths = vec![root.to_owned()];
            for _ in 0..depth {
                let mut below = Vec::new();
                for path in paths {
                    let names = children(store, now, &path)?;
                    below.extend(names.iter().map(|name| format!("{path}/{name}")));
                }
                paths = below;
            }
            self.tell(store, now, paths);
        }
        Ok(())
    }

    /// Something changed at these paths.
    pub fn hear(
        &self,
        store: &mut EmbeddedStore,
        now: WallTime,
        changed: &[MetadataReply],
    ) -> Result<(), MetadataError> {
        let of_cluster = acting::of_cluster(&self.cluster);
        let is_of_cluster = |reply: &MetadataReply| matches!(reply, MetadataReply::Changed { path } if *path == of_cluster);
        if changed.iter().any(is_of_cluster) {
            return self.tell_all(store, now);
        }
        let is_ours = |path: &str| DEPTHS.iter().any(|(prefix, _)| path.starts_with(prefix));
        let paths = changed.iter().filter_map(|reply| match reply {
            MetadataReply::Changed { path } if is_ours(path) => Some(path.clone()),
            _ => None,
        });
        self.tell(store, now, paths.collect());
        Ok(())
    }

    fn tell(&self, store: &mut EmbeddedStore, now: WallTime, paths: Vec<String>) {
        if paths.is_empty() {
            return;
        }
        let of_cluster = acting::of_cluster(&self.cluster);
        let mut whole_cluster = Bytes::new();
        let requests = std::iter::once(of_cluster.clone())
            .chain(paths)
            .map(|path| MetadataRequest::Get { ticket: 0, path });
        for reply in store.turn(now, requests.collect()) {
            let MetadataReply::Got {
                path,
                result: Ok(node),
                ..
            } = reply
            else {
                continue;
            };
            let value = node.map(|(value, _)| value).unwrap_or_default();
            if path == of_cluster {
                whole_cluster = value;
                continue;
            }
            for desk in &self.desks {
                desk.reply(self.news(&path, &value, &whole_cluster));
            }
        }
    }

    /// What a desk is told of a path; nothing of those that are no policies, such as a tenant's.
    fn news(&self, path: &str, value: &[u8], whole_cluster: &[u8]) -> Option<ShardInput> {
        if let Some(namespace) = acting::namespace_of(path) {
            let policies = Box::new(acting::policies(value, &self.cluster, whole_cluster));
            return Some(ShardInput::PoliciesChanged {
                namespace,
                policies,
            });
        }
        let topic = acting::topic_of(path).filter(|_| self.topics_decide)?;
        Some(ShardInput::TopicPoliciesChanged {
            topic: topic.to_string(),
            policies: Box::new(acting::policies_of_topic(value, &self.cluster)),
        })
    }
}

fn children(
    store: &mut EmbeddedStore,
    now: WallTime,
    path: &str,
) -> Result<Vec<String>, MetadataError> {
    let request = MetadataRequest::Children {
        ticket: 0,
        path: path.to_owned(),
    };
    match store.turn(now, vec![request]).pop() {
        Some(MetadataReply::Children { result, .. }) => result,
        _ => Ok(Vec::new()),
    }
}
