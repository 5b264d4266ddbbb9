//! Writes a metadata node by compare-and-set, retrying until the outcome is known.
//!
//! A call that timed out may have been applied, so the node is read again. Our value at a newer
//! version means success, the old version means the write can be retried, and anything else is
//! another writer's.

use crate::context::{Caller, Context, TRIES_MAX};
use crate::store::CallId;
use crate::store::StoreReply::{self, Metadata};
use bytes::Bytes;
use hulse_model::metadata::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, Stat,
};

/// One compare-and-set write.
#[derive(Debug)]
pub(crate) struct NodeWrite {
    caller: Caller,
    path: String,
    value: Bytes,
    /// The version the node must be at; `None`: it must be absent.
    expect: Option<i64>,
    /// Conditions on other nodes.
    only_if: Vec<Condition>,
    /// Values of our own writes whose outcome is unknown; `None` stands for a delete.
    unconfirmed_writes: Vec<Option<Bytes>>,
    pending_call: CallId,
    tries: u32,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Progress {
    Pending,
    /// The write succeeded with this new version.
    Done(i64),
    /// Another writer changed the node.
    Conflict(String),
    /// Storage failed too often in a row; [`NodeWrite::retry`] resumes.
    Stalled(MetadataError),
}

impl NodeWrite {
    /// Prepares a write without starting it.
    pub(crate) fn new(
        caller: Caller,
        path: String,
        value: Bytes,
        expect: Option<i64>,
    ) -> NodeWrite {
        NodeWrite {
            caller,
            path,
            value,
            expect,
            only_if: Vec::new(),
            unconfirmed_writes: Vec::new(),
            pending_call: 0,
            tries: 0,
        }
    }

    /// Adds the values of earlier writes to this node whose outcome is unknown.
    pub(crate) fn with_unconfirmed(self, unconfirmed_writes: Vec<Option<Bytes>>) -> NodeWrite {
        NodeWrite {
            unconfirmed_writes,
            ..self
        }
    }

    /// Makes the write conditional on these other nodes being unchanged.
    pub(crate) fn only_if(self, only_if: Vec<Condition>) -> NodeWrite {
        NodeWrite { only_if, ..self }
    }

    /// Boxed, because logs and cursors are rarely writing.
    pub(crate) fn begin(mut self, ctx: &mut Context) -> Box<NodeWrite> {
        self.put(ctx);
        Box::new(self)
    }

    /// Resumes after [`Progress::Stalled`].
    pub(crate) fn retry(&mut self, ctx: &mut Context) {
        self.tries = 0;
        self.read(ctx);
    }

    /// Gives up after [`Progress::Stalled`]. Returns the last known version and the other values
    /// that the node may hold.
    pub(crate) fn into_known(self) -> (Option<i64>, Vec<Option<Bytes>>) {
        (self.expect, self.unconfirmed_writes)
    }

    /// Handles the reply to the pending call and ignores all others.
    pub(crate) fn handle_reply(&mut self, ctx: &mut Context, reply: StoreReply) -> Progress {
        if reply.op_id() != Some(self.pending_call) {
            return Progress::Pending;
        }
        match reply {
            Metadata(MetadataReply::Put { result, .. }) => self.on_put(ctx, result),
            Metadata(MetadataReply::Got { result, .. }) => self.on_read(ctx, result),
            _ => Progress::Pending,
        }
    }

    fn on_put(
        &mut self,
        ctx: &mut Context,
        result: Result<(String, Stat), MetadataError>,
    ) -> Progress {
        match result {
            Ok((_, stat)) => Progress::Done(stat.version),
            Err(error @ MetadataError::BadVersion(..)) if self.unconfirmed_writes.is_empty() => {
                Progress::Conflict(error.to_string())
            }
            Err(MetadataError::BadVersion(..)) => {
                self.read(ctx);
                Progress::Pending
            }
            Err(error) => {
                self.unconfirmed_writes.push(Some(self.value.clone()));
                self.reread_or_stall(ctx, error)
            }
        }
    }

    fn on_read(
        &mut self,
        ctx: &mut Context,
        result: Result<Option<(Bytes, Stat)>, MetadataError>,
    ) -> Progress {
        match result.map(|found| found.map(|(value, stat)| (value, stat.version))) {
            Ok(found) if found.as_ref().map(|(_, version)| *version) == self.expect => {
                self.unconfirmed_writes.clear();
                self.put(ctx);
                Progress::Pending
            }
            Ok(found)
                if self
                    .unconfirmed_writes
                    .contains(&found.as_ref().map(|(value, _)| value.clone())) =>
            {
                match found {
                    Some((value, version)) if value == self.value => Progress::Done(version),
                    found => {
                        self.expect = found.map(|(_, version)| version);
                        self.unconfirmed_writes.clear();
                        self.put(ctx);
                        Progress::Pending
                    }
                }
            }
            Ok(Some((_, version))) => {
                Progress::Conflict(format!("{} is at version {version}", self.path))
            }
            Ok(None) => Progress::Conflict(format!("{} no longer exists", self.path)),
            Err(error) => self.reread_or_stall(ctx, error),
        }
    }

    fn reread_or_stall(&mut self, ctx: &mut Context, error: MetadataError) -> Progress {
        self.tries += 1;
        if self.tries >= TRIES_MAX {
            return Progress::Stalled(error);
        }
        self.read(ctx);
        Progress::Pending
    }

    fn put(&mut self, ctx: &mut Context) {
        self.pending_call = ctx.call(&self.caller, |op_id| {
            let put = MetadataRequest::Put {
                op_id,
                path: self.path.clone(),
                value: self.value.clone(),
                expect: self.expect.map_or(Expect::Absent, Expect::Version),
                kind: KeyKind::Persistent,
            };
            match self.only_if.is_empty() {
                true => put,
                false => MetadataRequest::OnlyIf {
                    conditions: self.only_if.clone(),
                    change: Box::new(put),
                },
            }
        });
    }

    fn read(&mut self, ctx: &mut Context) {
        let path = self.path.clone();
        self.pending_call = ctx.call(&self.caller, |op_id| MetadataRequest::Get { op_id, path });
    }
}
