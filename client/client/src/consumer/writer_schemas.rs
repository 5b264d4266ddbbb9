//! The schemas that received messages were written with, fetched once per partition and version.

use super::{Partition, Queue};
use crate::schema::SchemaInfo;
use crate::{Client, Result};
use bytes::Bytes;
use hulse_pulsar_wire::client::ClusterId;
use std::collections::HashMap;
use std::sync::{Arc, OnceLock};
use std::task::Poll;

/// The cache is emptied at this size, because producers choose the versions.
const SCHEMAS_MAX: usize = 10_000;

type Fetched = Result<Arc<SchemaInfo>>;

pub(crate) struct WriterSchemas {
    client: Client,
    queue: Arc<Queue>,
    schemas: HashMap<(u64, ClusterId, Bytes), Arc<OnceLock<Fetched>>>,
}

impl WriterSchemas {
    pub(super) fn new(client: Client, queue: Arc<Queue>) -> WriterSchemas {
        WriterSchemas {
            client,
            queue,
            schemas: HashMap::new(),
        }
    }

    /// After `Pending`, the queue's receivers are woken when it is worth asking again.
    pub(super) fn get(&mut self, partition: &Partition, version: &Bytes) -> Poll<Fetched> {
        let key = (partition.id, partition.cluster(), version.clone());
        match self.schemas.get(&key).map(|slot| slot.get()) {
            Some(None) => return Poll::Pending,
            Some(Some(Err(error))) if error.is_retryable() => {}
            Some(Some(fetched)) => return Poll::Ready(fetched.clone()),
            None if self.schemas.len() >= SCHEMAS_MAX => self.schemas.clear(),
            None => {}
        }
        let slot = Arc::new(OnceLock::new());
        self.schemas.insert(key, slot.clone());
        let (client, queue) = (self.client.clone(), self.queue.clone());
        let (id, topic, version) = (partition.id, partition.name.clone(), version.clone());
        self.client.spawn(async move {
            let schema = client
                .schema_at(Some(id), topic.as_str(), Some(&version))
                .await;
            if let Err(error) = &schema {
                tracing::warn!("cannot get a schema of {topic}: {error}");
            }
            let _ = slot.set(schema.map(|it| Arc::new(SchemaInfo::from_wire(it))));
            queue.changed.notify_waiters();
        });
        Poll::Pending
    }
}
