//! How a decision reads the store: as if everything were there already.
//!
//! What was not read yet pauses the decision; it is asked for, and the decision is made again from its beginning. So a
//! decision is straight code over a consistent set of reads, and a lost compare-and-set is decided again in the same
//! way, with fresh reads.

use bytes::Bytes;
use hulse_metadata_store::{Condition, Expect, KeyKind, MetadataRequest};
use serde_json::Value;
use std::collections::BTreeMap;

/// A value and its version; `None`: the key is not there.
pub(crate) type Node = Option<(Bytes, i64)>;

/// Why not.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResourceErrorKind {
    /// It is not for whoever asks, or not for what he asks for.
    Forbidden,
    /// What is asked for is not there.
    NotFound,
    /// It is there already, or something that depends on it is.
    Conflict,
    /// The name or the value cannot be.
    Precondition,
    /// A number that is too small or too large.
    NotAcceptable,
    /// A change that cannot be made to what is there.
    Unprocessable,
    /// What is stored cannot be read, or the store failed.
    Storage,
}

/// A no.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ResourceError {
    /// What kind.
    pub kind: ResourceErrorKind,
    /// For people; Pulsar's words where clients and scripts look at them.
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

/// Why a decision ended early.
pub(crate) enum Halt {
    /// Something was not read yet.
    NeedsRead,
    /// The decision is no.
    Error(ResourceError),
}

impl From<ResourceError> for Halt {
    fn from(error: ResourceError) -> Halt {
        Halt::Error(error)
    }
}

/// What a decision came to: changes to be made in order, all or the decision is made again; then the answer.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    pub writes: Vec<Write>,
    pub response: Value,
}

/// A change.
#[derive(Debug)]
pub(crate) struct Write {
    pub path: String,
    /// `None`: the key goes.
    pub value: Option<Bytes>,
    pub expect: Expect,
    /// What else must be so at that moment.
    pub only_if: Vec<Condition>,
    /// Somebody having been faster is fine.
    pub may_exist: bool,
}

impl Write {
    pub fn new(path: String, value: Bytes) -> Write {
        Write {
            path,
            value: Some(value),
            expect: Expect::Absent,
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
                ticket: op_id,
                path: self.path.clone(),
                value: value.clone(),
                expect: self.expect,
                kind: KeyKind::Persistent,
            },
            None => MetadataRequest::Delete {
                ticket: op_id,
                path: self.path.clone(),
                expect: self.expect,
            },
        }
    }
}

/// A verdict without changes.
pub(crate) fn respond(value: impl Into<Value>) -> Result<Outcome, Halt> {
    Ok(Outcome {
        writes: Vec::new(),
        response: value.into(),
    })
}

/// A verdict that changes something and has nothing to say.
pub(crate) fn change(writes: Vec<Write>) -> Result<Outcome, Halt> {
    Ok(Outcome {
        writes,
        response: Value::Null,
    })
}

pub(crate) fn reject<T>(kind: ResourceErrorKind, text: impl Into<String>) -> Result<T, Halt> {
    Err(Halt::Error(ResourceError::new(kind, text)))
}

/// What was read so far, and what is wanted next.
#[derive(Debug, Default)]
pub(crate) struct View {
    nodes: BTreeMap<String, Node>,
    children: BTreeMap<String, Vec<String>>,
    pub pending_reads: Vec<MetadataRequest>,
}

impl View {
    /// A key's value.
    pub fn node(&mut self, path: &str) -> Result<Node, Halt> {
        match self.nodes.get(path) {
            Some(node) => Ok(node.clone()),
            None => {
                self.pending_reads.push(MetadataRequest::Get {
                    ticket: 0,
                    path: path.to_owned(),
                });
                Err(Halt::NeedsRead)
            }
        }
    }

    /// That a key is still as it was read.
    pub fn unchanged(&mut self, path: String) -> Result<Condition, Halt> {
        let expect = match self.node(&path)? {
            Some((_, version)) => Expect::Version(version),
            None => Expect::Absent,
        };
        Ok(Condition::Key(path, expect))
    }

    /// A key's value as JSON, and its version.
    pub fn json(&mut self, path: &str) -> Result<Option<(Value, i64)>, Halt> {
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
    pub fn children(&mut self, path: &str) -> Result<Vec<String>, Halt> {
        match self.children.get(path) {
            Some(names) => Ok(names.clone()),
            None => {
                self.pending_reads.push(MetadataRequest::Children {
                    ticket: 0,
                    path: path.to_owned(),
                });
                Err(Halt::NeedsRead)
            }
        }
    }

    pub fn insert_node(&mut self, path: String, node: Node) {
        self.nodes.insert(path, node);
    }

    pub fn insert_children(&mut self, path: String, mut names: Vec<String>) {
        names.sort();
        self.children.insert(path, names);
    }

    /// Everything is read again.
    pub fn clear(&mut self) {
        self.nodes.clear();
        self.children.clear();
    }
}
