//! Reads policies from the metadata store in a cluster.
//!
//! Another broker may have changed a policy a moment ago, and opening a topic applies retention, TTL
//! and deduplication irreversibly. So a topic's policies are read before each open, and it does not
//! open without them. A change notification only causes another read: reads of one path complete in
//! order, so an older value never replaces a newer one.

use bytes::Bytes;
use hulse_events::{LogError, LogRequest, Policies};
use hulse_managed_ledger::StoreError;
use hulse_model::metadata::{MetadataReply, MetadataRequest};
use hulse_model::{Instant, NamespaceName, Now, TopicName, paths};
use hulse_resources::enforced;
use hulse_resources::takeover::Phase;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The upper 32 bits of the loader's op ids, above any real log's number
/// ([`hulse_topic_log::LOG_NUMBER_MAX`]). The lower half numbers the loads from 1.
const LOADER_LOG_NUMBER: u64 = 0x7FFF_FFFD;
const _: () = assert!(LOADER_LOG_NUMBER > hulse_topic_log::LOG_NUMBER_MAX as u64);

/// The op id of a read that no request waits for.
const REFRESH: u64 = LOADER_LOG_NUMBER << 32;

/// Delay before a failed refresh is repeated. Loaded topics keep their policies meanwhile.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Policies that differ from those read before.
#[derive(Debug)]
pub(crate) enum PolicyChange {
    Namespace(NamespaceName, Box<Policies>),
    /// By full name without partition suffix.
    Topic(String, Box<Policies>),
}

/// A request that waits for its topic's policies.
#[derive(Debug)]
pub(crate) struct Load {
    pub(crate) topic: TopicName,
    pub(crate) request: LogRequest,
    /// Why the policies are unknown.
    pub(crate) error: Option<LogError>,
    pending_reads: usize,
}

#[derive(Debug)]
pub(crate) struct PolicyLoader {
    cluster: String,
    topic_policies_enabled: bool,
    /// The non-empty values in effect, by path.
    values: BTreeMap<String, Bytes>,
    loads: BTreeMap<u64, Load>,
    last_load: u32,
    /// Refreshes to repeat at `retry_at`.
    failed: BTreeSet<String>,
    retry_at: Option<Instant>,
}

impl PolicyLoader {
    pub(crate) fn new(cluster: String, topic_policies_enabled: bool) -> PolicyLoader {
        PolicyLoader {
            cluster,
            topic_policies_enabled,
            values: BTreeMap::new(),
            loads: BTreeMap::new(),
            last_load: 0,
            failed: BTreeSet::new(),
            retry_at: None,
        }
    }

    /// The nodes that affect all namespaces.
    fn shared_paths(&self) -> [String; 1] {
        [paths::cluster_policies(&self.cluster)]
    }

    /// Reads a topic's policies. [`PolicyLoader::finish_read`] returns the request afterwards.
    pub(crate) fn load(
        &mut self,
        topic: TopicName,
        request: LogRequest,
        requests: &mut Vec<MetadataRequest>,
    ) {
        self.last_load = self.last_load.checked_add(1).unwrap_or(1);
        let op_id = REFRESH | u64::from(self.last_load);
        let mut nodes = Vec::from(self.shared_paths());
        nodes.push(paths::policies(topic.namespace()));
        let base = TopicName::parse(topic.base());
        nodes.push(paths::topic_policies(base.as_ref().unwrap_or(&topic)));
        // A broker that was cut off must not come back into the middle of a hand-back.
        nodes.push(paths::TAKEOVER.to_owned());
        let load = Load {
            topic,
            request,
            error: None,
            pending_reads: nodes.len(),
        };
        self.loads.insert(op_id, load);
        let reads = nodes.into_iter();
        requests.extend(reads.map(|path| MetadataRequest::Get { op_id, path }));
    }

    /// Reads a namespace's policies again, because they may have changed.
    pub(crate) fn refresh_namespace(
        &self,
        namespace: &NamespaceName,
        requests: &mut Vec<MetadataRequest>,
    ) {
        requests.extend(self.shared_paths().map(refresh));
        requests.push(refresh(paths::policies(namespace)));
    }

    /// Makes the next read of a node count as a change, because other policies took effect.
    pub(crate) fn forget(&mut self, path: &str) {
        self.values
            .insert(path.to_owned(), Bytes::from_static(b"?"));
    }

    /// Removes and returns the waiting requests of the matching topics.
    pub(crate) fn cancel(
        &mut self,
        predicate: impl Fn(&TopicName) -> bool,
    ) -> Vec<(TopicName, LogRequest)> {
        let cancelled = self.loads.extract_if(.., |_, load| predicate(&load.topic));
        cancelled
            .map(|(_, load)| (load.topic, load.request))
            .collect()
    }

    /// Whether a reply is for one of the loader's own reads.
    pub(crate) fn owns(reply: &MetadataReply) -> bool {
        let op_id = reply.op_id();
        op_id.is_some_and(|op_id| op_id >> 32 == LOADER_LOG_NUMBER)
    }

    /// Returns the changes that a reply shows. It may be another component's: a lookup reads the
    /// namespace's node too.
    pub(crate) fn observe(&mut self, now: Now, reply: &MetadataReply) -> Vec<PolicyChange> {
        let MetadataReply::Got {
            op_id,
            path,
            result,
        } = reply
        else {
            return Vec::new();
        };
        let changes = match result {
            Ok(Some((value, _))) if path == paths::TAKEOVER => {
                let checked = Phase::decode(value).and_then(Phase::check_serving);
                checked.map(|()| Vec::new()).map_err(LogError::Io)
            }
            Ok(node) => {
                let value = node.as_ref().map(|(value, _)| value.clone());
                let changes = self.update(path, value.unwrap_or_default());
                changes.map_err(|text| LogError::Damaged(format!("the policies at {path}: {text}")))
            }
            Err(error) => {
                if *op_id == REFRESH {
                    self.failed.insert(path.clone());
                    self.retry_at.get_or_insert(now.instant.after(RETRY_DELAY));
                }
                Err(error.to_log_error(path))
            }
        };
        changes.unwrap_or_else(|error| {
            if let Some(load) = self.loads.get_mut(op_id) {
                load.error = Some(error);
            }
            Vec::new()
        })
    }

    /// Returns the load that an observed reply completes.
    pub(crate) fn finish_read(&mut self, reply: &MetadataReply) -> Option<Load> {
        let op_id = reply.op_id()?;
        let load = self.loads.get_mut(&op_id)?;
        load.pending_reads -= 1;
        match load.pending_reads {
            0 => self.loads.remove(&op_id),
            _ => None,
        }
    }

    /// When `poll` is next due.
    pub(crate) fn due(&self) -> Option<Instant> {
        self.retry_at
    }

    /// Repeats the failed refreshes if that is due.
    pub(crate) fn poll(&mut self, now: Now, requests: &mut Vec<MetadataRequest>) {
        if self.retry_at.take_if(|at| *at <= now.instant).is_some() {
            requests.extend(std::mem::take(&mut self.failed).into_iter().map(refresh));
        }
    }

    fn value(&self, path: &str) -> &[u8] {
        self.values.get(path).map_or(&[], |value| value)
    }

    fn update(&mut self, path: &str, value: Bytes) -> Result<Vec<PolicyChange>, String> {
        if self.value(path) == value {
            return Ok(Vec::new());
        }
        let is_shared = self.shared_paths().iter().any(|shared| shared == path);
        let change = self.parse(path, &value)?;
        if change.is_none() && !is_shared {
            return Ok(Vec::new());
        }
        match value.is_empty() {
            true => self.values.remove(path),
            // A copy, because the value may be a slice of a much larger buffer.
            false => (self.values).insert(path.to_owned(), Bytes::copy_from_slice(&value)),
        };
        if !is_shared {
            return Ok(change.into_iter().collect());
        }
        let namespaces = self.values.iter();
        let namespaces = namespaces.filter(|(path, _)| path.starts_with(paths::POLICIES));
        let changes = namespaces.filter_map(|(path, value)| self.parse(path, value).ok()?);
        Ok(changes.collect())
    }

    /// `None` if the node holds no namespace or topic policies.
    fn parse(&self, path: &str, value: &[u8]) -> Result<Option<PolicyChange>, String> {
        if let Some(namespace) = paths::namespace_of_policies(path) {
            let [cluster_path] = self.shared_paths();
            let policies = enforced::policies(value, &self.cluster, self.value(&cluster_path))?;
            return Ok(Some(PolicyChange::Namespace(namespace, Box::new(policies))));
        }
        let Some(topic) = paths::topic_of_policies(path) else {
            return Ok(None);
        };
        let policies = Box::new(enforced::policies_of_topic(
            value,
            &self.cluster,
            self.topic_policies_enabled,
        )?);
        Ok(Some(PolicyChange::Topic(topic.to_string(), policies)))
    }
}

/// A read of a node that may have changed.
pub(crate) fn refresh(path: String) -> MetadataRequest {
    let op_id = REFRESH;
    MetadataRequest::Get { op_id, path }
}
