//! A connection to one etcd server.
//!
//! As in Pulsar, a key is its full path, parents are not stored, a version is etcd's minus one, an
//! ephemeral key is attached to the session's lease, and keys have no timestamps.

mod batches;
mod channel;
mod lease;
mod revisions;
mod transaction;
mod version;

mod proto {
    include!("generated/etcd.rs");
}

pub use channel::FULL;
pub(crate) use lease::Lease;

use crate::batcher::Batcher;
use crate::connection::{Changes, Failure, KeyState, Server};
use batches::Transactions;
use bytes::Bytes;
use channel::{Channel, failure, next};
use futures_util::{StreamExt, TryStreamExt, stream};
use hulse_metadata_store::{Stat, path};
use proto::request_op::Request;
use proto::{
    KeyValue, RangeRequest, RangeResponse, RequestOp, TxnRequest, WatchCreateRequest, WatchRequest,
    WatchResponse,
};
use revisions::Revisions;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;
use tonic::{Status, Streaming};

/// Keys per page of a listing.
const PAGE_KEYS: i64 = 2000;

pub(crate) struct Connection {
    channel: Rc<Channel>,
    lease: Rc<Lease>,
    revisions: Rc<Revisions>,
    /// Apart from the others, because reads need no consensus.
    reads: Batcher<Transactions>,
    writes: Batcher<Transactions>,
    /// Apart from the writes, because a full store accepts deletions.
    deletions: Batcher<Transactions>,
}

impl Connection {
    fn new(channel: Channel, lease: Rc<Lease>, operations_max: usize) -> Connection {
        let channel = Rc::new(channel);
        let batcher = || Batcher::new(Transactions(Rc::clone(&channel)), operations_max);
        Connection {
            reads: batcher(),
            writes: batcher(),
            deletions: batcher(),
            revisions: Rc::new(Revisions::new()),
            channel,
            lease,
        }
    }

    pub async fn open(server: Server<'_>, timeout: Duration) -> Result<Connection, Failure> {
        let channel = Channel::connect(server).await?;
        version::check(&channel).await?;
        let lease = Rc::new(Lease::open(&channel, timeout).await?);
        Ok(Connection::new(channel, lease, server.batch_operations_max))
    }

    pub async fn resume(server: Server<'_>, lease: Rc<Lease>) -> Result<Connection, Failure> {
        let channel = Channel::connect(server).await?;
        lease.renew(&channel).await?;
        Ok(Connection::new(channel, lease, server.batch_operations_max))
    }

    pub fn lease(&self) -> Rc<Lease> {
        Rc::clone(&self.lease)
    }

    pub fn session_timeout(&self) -> Duration {
        self.lease.time_to_live()
    }

    pub async fn heartbeat(&self) -> Result<(), Failure> {
        self.lease.renew(&self.channel).await
    }

    pub async fn watch(&self, prefix: &str) -> Result<Changes, Failure> {
        let create = async |token| {
            let request = WatchRequest {
                create_request: Some(WatchCreateRequest {
                    key: key(prefix),
                    range_end: path::subtree_end(prefix).into(),
                }),
            };
            let requests = stream::iter([request]).chain(stream::pending());
            let mut responses = self.channel.stream("Watch/Watch", requests, token).await?;
            // The first response confirms the watch.
            next_changes(&mut responses).await?;
            Ok(responses)
        };
        let responses = self.channel.with_token(prefix, create).await?;
        let batches = stream::unfold(responses, async |mut responses| {
            let changes = match next_changes(&mut responses).await {
                Ok(events) => events.into_iter().map(Ok).collect(),
                Err(status) => vec![Err(failure("/", &status))],
            };
            Some((stream::iter(changes), responses))
        });
        let revisions = Rc::clone(&self.revisions);
        let with_state = move |(path, kv): (String, KeyValue)| {
            let state = match revisions.advance(&path, kv.mod_revision) {
                true => KeyState::Known((kv.version > 0).then(|| (kv.value.clone(), stat(&kv)))),
                false => KeyState::Unknown,
            };
            (path, state)
        };
        Ok(batches.flatten().map_ok(with_state).boxed_local())
    }

    pub async fn get(&self, path: &str) -> Result<Option<(Bytes, Stat)>, Failure> {
        let request = RangeRequest {
            key: key(path),
            ..RangeRequest::default()
        };
        let mut response = self.read(path, request).await?;
        let found = response.kvs.pop();
        // The header's revision also counts other keys' changes, so it would make the event of the
        // value that was read look overtaken. Only an absent key has no revision of its own.
        let revision = match &found {
            Some(kv) => kv.mod_revision,
            None => response.header.map_or(i64::MAX, |header| header.revision),
        };
        self.revisions.advance(path, revision);
        Ok(found.map(|kv| (kv.value.clone(), stat(&kv))))
    }

    /// All pages are read at the revision of the first.
    pub async fn children(&self, path: &str) -> Result<Vec<String>, Failure> {
        let prefix = path::subtree_prefix(path);
        let mut request = RangeRequest {
            limit: PAGE_KEYS,
            ..first_key_below(path)
        };
        let mut names = BTreeSet::new();
        loop {
            let page = match request.revision {
                0 => self.read(path, request.clone()).await?,
                // A compacted revision would fail a whole batch.
                _ => self.channel.call("KV/Range", path, request.clone()).await?,
            };
            for kv in &page.kvs {
                let relative = kv.key.get(prefix.len()..).unwrap_or_default();
                let name = relative.split(|byte| *byte == b'/').next();
                let name = name.unwrap_or_default();
                // The next page starts after this key, or after the child's whole subtree.
                let successor: &[u8] = match name.len() == relative.len() {
                    true => b"\0",
                    false => b"0",
                };
                request.key = [prefix.as_bytes(), name, successor].concat().into();
                if !name.is_empty() {
                    names.insert(String::from_utf8_lossy(name).into_owned());
                }
            }
            if !page.more {
                return Ok(names.into_iter().collect());
            }
            if request.revision == 0 {
                request.revision = page.header.map_or(0, |header| header.revision);
            }
        }
    }

    async fn read(&self, path: &str, range: RangeRequest) -> Result<RangeResponse, Failure> {
        let transaction = TxnRequest {
            success: vec![operation(Request::Range(range.clone()))],
            ..TxnRequest::default()
        };
        let mut response = match self.reads.run((transaction, path.to_owned())).await {
            // Some versions refuse every transaction when they are full.
            Err(Failure::Rejected(hulse_metadata_store::MetadataError::Io(_, reason)))
                if reason == channel::FULL =>
            {
                return self.channel.call("KV/Range", path, range).await;
            }
            response => response?,
        };
        let range = response.responses.pop().and_then(|it| it.range);
        range.ok_or_else(|| Failure::Unavailable("the response lacks the range".to_owned()))
    }
}

fn operation(request: Request) -> RequestOp {
    RequestOp {
        request: Some(request),
    }
}

async fn next_changes(
    responses: &mut Streaming<WatchResponse>,
) -> Result<Vec<(String, KeyValue)>, Status> {
    let response = next(responses).await?;
    if response.canceled {
        let reason = response.cancel_reason;
        return Err(Status::aborted(format!("a watch was cancelled: {reason}")));
    }
    let keys = response.events.into_iter().filter_map(|event| event.kv);
    let with_path = |kv: KeyValue| Some((String::from_utf8(kv.key.to_vec()).ok()?, kv));
    Ok(keys.filter_map(with_path).collect())
}

fn key(path: &str) -> Bytes {
    Bytes::copy_from_slice(path.as_bytes())
}

fn first_key_below(path: &str) -> RangeRequest {
    RangeRequest {
        key: path::subtree_prefix(path).into(),
        range_end: path::subtree_end(path).into(),
        limit: 1,
        revision: 0,
        keys_only: true,
    }
}

fn stat(kv: &KeyValue) -> Stat {
    Stat {
        version: kv.version - 1,
        incarnation: kv.create_revision.unsigned_abs(),
        created_ms: 0,
        modified_ms: 0,
        ephemeral: kv.lease != 0,
    }
}
