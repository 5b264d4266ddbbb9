//! Checks a topic's existence from a few metadata nodes, without opening its log.

use bytes::Bytes;
use hulse_events::log::{OpId, TopicExistence};
use hulse_events::topic_state::TopicState;
use hulse_events::{LogError, LogReply};
use hulse_managed_ledger::{Partitioned, StoreError};
use hulse_metadata_store::{MetadataError, Stat};
use hulse_model::{Domain, TopicName, paths};

/// The nodes to read, in request order.
pub(crate) fn paths(topic: &TopicName) -> Vec<String> {
    let parent = topic
        .partition()
        .and_then(|_| TopicName::parse(topic.base()).ok());
    let mut all = vec![
        paths::log(topic),
        paths::partitioned(parent.as_ref().unwrap_or(topic)),
        paths::policies(topic.namespace()),
    ];
    if topic.domain() == Domain::NonPersistent {
        all.push(paths::topic_state(topic));
    }
    all
}

/// A `Find` in progress.
#[derive(Debug)]
pub(crate) struct Find {
    pub(crate) topic: TopicName,
    op_id: OpId,
    pending: usize,
    /// The logs of the namespace are still to be counted if this one is missing.
    counts: bool,
    existence: TopicExistence,
    error: Option<LogError>,
}

impl Find {
    pub(crate) fn new(topic: TopicName, op_id: OpId, counts: bool) -> Find {
        Find {
            pending: paths(&topic).len(),
            topic,
            op_id,
            counts,
            existence: TopicExistence::default(),
            error: None,
        }
    }

    /// Handles the read of the node at `index` in [`paths()`]. Returns the reply once all are read.
    pub(crate) fn handle_reply(
        &mut self,
        index: u32,
        path: &str,
        result: Result<Option<(Bytes, Stat)>, MetadataError>,
    ) -> Option<LogReply> {
        self.pending = self.pending.saturating_sub(1);
        match result {
            Err(error) => self.error = Some(error.to_log_error(self.topic.as_str())),
            Ok(None) => {}
            Ok(Some((value, stat))) => match index {
                0 => (self.existence.exists, self.existence.incarnation) = (true, stat.incarnation),
                1 => self.partitions(path, &value, stat),
                2 => self.existence.namespace_exists = true,
                _ => {
                    let state = serde_json::from_slice::<TopicState>(&value);
                    self.existence.is_being_deleted = state.is_ok_and(|it| it.deletion.is_some());
                }
            },
        }
        self.reply()
    }

    /// Called after the reads. Returns whether the namespace's logs must be listed now.
    pub(crate) fn start_listing(&mut self) -> bool {
        std::mem::take(&mut self.counts) && !self.existence.exists && self.error.is_none()
    }

    pub(crate) fn handle_listing(
        &mut self,
        result: Result<Vec<String>, MetadataError>,
    ) -> Option<LogReply> {
        match result {
            Ok(logs) => self.existence.namespace_topics = logs.len(),
            Err(error) => self.error = Some(error.to_log_error(self.topic.as_str())),
        }
        self.reply()
    }

    fn reply(&self) -> Option<LogReply> {
        let result = self.error.clone().map_or(Ok(self.existence), Err);
        (self.pending == 0).then_some(LogReply::Found {
            op_id: self.op_id,
            result,
        })
    }

    /// The reply if the nodes are not going to be read.
    pub(crate) fn failed(&self, error: LogError) -> LogReply {
        let (op_id, result) = (self.op_id, Err(error));
        LogReply::Found { op_id, result }
    }

    fn partitions(&mut self, path: &str, value: &[u8], stat: Stat) {
        match Partitioned::decode(path, value) {
            Ok(found) if found.deleted => {}
            Ok(found) => {
                self.existence.partitions = Some(found.partitions);
                if self.topic.partition().is_none() {
                    self.existence.incarnation = stat.incarnation;
                }
            }
            Err(error) => self.error = Some(error),
        }
    }
}
