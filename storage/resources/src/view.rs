//! A read cache that lets request handlers be written as synchronous code.
//!
//! A cache miss aborts the handler. The value is fetched and the handler runs again from the start,
//! so it always sees one consistent set of reads. A failed compare-and-set reruns the handler in
//! the same way, with fresh reads.

use bytes::Bytes;
use hulse_metadata_store::{Condition, Expect, KeyKind, MetadataRequest, Stat};
use hulse_model::TopicName;
use serde_json::Value;
use std::collections::BTreeMap;

/// The largest value that the ZooKeeper and etcd stores accept.
const VALUE_BYTES_MAX: usize = 1_000_000;

/// A value and its version, or `None` if the key does not exist.
pub(crate) type Node = Option<(Bytes, i64)>;

/// The category of a failed request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceErrorKind {
    /// The operation is not permitted for this caller or resource.
    Forbidden,
    /// The resource does not exist.
    NotFound,
    /// The resource already exists, or another one depends on it.
    Conflict,
    /// The name or value is invalid.
    Precondition,
    /// A number is out of range.
    NotAcceptable,
    /// The change cannot be applied to the current state.
    Unprocessable,
    /// The request may succeed if it is repeated.
    Unavailable,
    /// The stored data is unreadable, or the store failed.
    Storage,
}

/// The error of a resource request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ResourceError {
    /// The category.
    pub kind: ResourceErrorKind,
    /// The message, in Pulsar's wording where clients and scripts match on it.
    pub message: String,
}

impl ResourceError {
    pub(crate) fn new(kind: ResourceErrorKind, text: impl Into<String>) -> ResourceError {
        ResourceError {
            kind,
            message: text.into(),
        }
    }
}

/// Why a handler returned early.
#[derive(Debug)]
pub enum Halt {
    /// A value has to be fetched first.
    NeedsRead,
    /// The request failed.
    Error(ResourceError),
}

impl From<ResourceError> for Halt {
    fn from(error: ResourceError) -> Halt {
        Halt::Error(error)
    }
}

/// A function that reads or changes resources, such as `|view| tenants::get(view, name)`. It may run many times.
pub trait Handler<T>: Fn(&mut View) -> Result<T, Halt> + Send + Sync {}

impl<T, F: Fn(&mut View) -> Result<T, Halt> + Send + Sync> Handler<T> for F {}

/// What a handler can return to its caller.
pub trait Response: Clone + Send + Sync + 'static {}

impl<T: Clone + Send + Sync + 'static> Response for T {}

/// A change: the writes to apply in order, and the response. A conflict on any write reruns the handler.
#[derive(Debug, Default)]
#[must_use]
pub struct Outcome<T = ()> {
    pub(crate) writes: Vec<Write>,
    /// Sent only after all `writes` have succeeded, because a batch is not atomic. Their results
    /// are ignored.
    pub(crate) cleanup: Vec<Write>,
    /// The partitioned topic that the writes create. Partitions that they miss are created afterwards.
    pub(crate) new_topic: Option<TopicName>,
    pub(crate) response: T,
}

impl<T> Outcome<T> {
    /// The same change, with another response.
    pub fn with_response<U>(self, response: U) -> Outcome<U> {
        Outcome {
            writes: self.writes,
            cleanup: self.cleanup,
            new_topic: self.new_topic,
            response,
        }
    }
}

/// A conditional put or delete.
#[derive(Debug)]
pub(crate) struct Write {
    pub path: String,
    /// `None` deletes the key.
    pub value: Option<Bytes>,
    pub expect: Expect,
    pub kind: KeyKind,
    /// Further conditions, checked atomically with the write.
    pub only_if: Vec<Condition>,
    /// An existing key is not a conflict.
    pub may_exist: bool,
}

impl Write {
    pub fn new(path: String, value: Bytes) -> Write {
        Write {
            path,
            value: Some(value),
            expect: Expect::Absent,
            kind: KeyKind::Persistent,
            only_if: Vec::new(),
            may_exist: false,
        }
    }

    pub fn update(path: String, version: i64, value: Bytes) -> Write {
        Write {
            expect: Expect::Version(version),
            ..Write::new(path, value)
        }
    }

    pub fn delete(path: String, version: i64) -> Write {
        Write {
            path,
            value: None,
            expect: Expect::Version(version),
            kind: KeyKind::Persistent,
            only_if: Vec::new(),
            may_exist: false,
        }
    }

    pub fn request(&self, op_id: u64) -> MetadataRequest {
        let change = self.change(op_id);
        match self.only_if.is_empty() {
            true => change,
            false => MetadataRequest::OnlyIf {
                conditions: self.only_if.clone(),
                change: Box::new(change),
            },
        }
    }

    fn change(&self, op_id: u64) -> MetadataRequest {
        match &self.value {
            Some(value) => MetadataRequest::Put {
                op_id,
                path: self.path.clone(),
                value: value.clone(),
                expect: self.expect,
                kind: self.kind,
            },
            None => MetadataRequest::Delete {
                op_id,
                path: self.path.clone(),
                expect: self.expect,
            },
        }
    }
}

/// An outcome without writes.
pub fn respond<T>(response: T) -> Result<Outcome<T>, Halt> {
    Ok(change(Vec::new())?.with_response(response))
}

/// An outcome with writes and no response.
pub(crate) fn change(writes: Vec<Write>) -> Result<Outcome, Halt> {
    Ok(Outcome {
        writes,
        ..Outcome::default()
    })
}

pub(crate) fn reject<T>(kind: ResourceErrorKind, text: impl Into<String>) -> Result<T, Halt> {
    Err(Halt::Error(ResourceError::new(kind, text)))
}

/// The values read so far and the reads needed next.
#[derive(Debug, Default)]
pub struct View {
    nodes: BTreeMap<String, Option<(Bytes, Stat)>>,
    children: BTreeMap<String, Vec<String>>,
    pub(crate) pending_reads: Vec<MetadataRequest>,
    /// The broker's `maxTopicsPerNamespace`.
    pub(crate) default_topics_max: u64,
}

impl View {
    /// A key's value.
    pub(crate) fn node(&mut self, path: &str) -> Result<Node, Halt> {
        Ok(self
            .with_stat(path)?
            .map(|(value, stat)| (value, stat.version)))
    }

    pub(crate) fn with_stat(&mut self, path: &str) -> Result<Option<(Bytes, Stat)>, Halt> {
        match self.nodes.get(path) {
            Some(node) => Ok(node.clone()),
            None => {
                self.pending_reads.push(MetadataRequest::Get {
                    op_id: 0,
                    path: path.to_owned(),
                });
                Err(Halt::NeedsRead)
            }
        }
    }

    /// Rejects all writes if a value would grow beyond the limit. A larger value, which only
    /// the embedded store can hold, may still be reduced.
    pub(crate) fn check_sizes(&self, writes: &[Write]) -> Result<(), Halt> {
        for Write { path, value, .. } in writes {
            let stored = self.nodes.get(path).and_then(Option::as_ref);
            let stored = stored.map_or(0, |(stored, _)| stored.len());
            let size = value.as_ref().map_or(0, Bytes::len);
            if size > VALUE_BYTES_MAX.max(stored) {
                let text =
                    format!("{path} would have {size} bytes; the limit is {VALUE_BYTES_MAX}");
                return reject(ResourceErrorKind::Precondition, text);
            }
        }
        Ok(())
    }

    /// The condition that a key has not changed since it was read.
    pub(crate) fn unchanged(&mut self, path: String) -> Result<Condition, Halt> {
        let expect = match self.node(&path)? {
            Some((_, version)) => Expect::Version(version),
            None => Expect::Absent,
        };
        Ok(Condition::Key(path, expect))
    }

    /// A key's value as JSON, and its version.
    pub(crate) fn json(&mut self, path: &str) -> Result<Option<(Value, i64)>, Halt> {
        let Some((value, version)) = self.node(path)? else {
            return Ok(None);
        };
        match serde_json::from_slice(&value) {
            Ok(json) => Ok(Some((json, version))),
            Err(error) => reject(
                ResourceErrorKind::Storage,
                format!("{path} is not JSON: {error}"),
            ),
        }
    }

    /// The names of the keys below a key, sorted.
    pub(crate) fn children(&mut self, path: &str) -> Result<Vec<String>, Halt> {
        match self.children.get(path) {
            Some(names) => Ok(names.clone()),
            None => {
                self.pending_reads.push(MetadataRequest::Children {
                    op_id: 0,
                    path: path.to_owned(),
                });
                Err(Halt::NeedsRead)
            }
        }
    }

    pub(crate) fn insert_node(&mut self, path: String, node: Option<(Bytes, Stat)>) {
        self.nodes.insert(path, node);
    }

    pub(crate) fn insert_children(&mut self, path: String, mut names: Vec<String>) {
        names.sort();
        self.children.insert(path, names);
    }

    /// Drops all cached reads.
    pub(crate) fn clear(&mut self) {
        self.nodes.clear();
        self.children.clear();
    }
}
