//! The old and new values of all nodes that a conversion changes, and the ledgers that it leaves over.
//!
//! It is a ledger, so any machine can resume, and the metadata store does not grow. Each entry is the byte 1
//! and a [`Plan`] in protobuf.

use crate::context::Takeover;
use crate::ledgers::Writer;
use crate::report::FindingKind;
use crate::state::StateNode;
use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use hulse_metadata_store::Expect;
use prost::Message;

const VERSION: u8 = 1;

/// An entry ends after this many bytes. All its changes are in memory at once.
const ENTRY_BYTES: usize = 128 * 1024;

const READS_AT_ONCE: usize = 256;
const WRITES_AT_ONCE: usize = 256;

/// When a change is made. All of one step come before any of the next, and an undo goes backwards.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Ledger lists that are new, or that lock Apache Pulsar out.
    First = 0,
    /// Cursors, policies and schemas.
    Middle = 1,
    /// Ledger lists that are removed, or that let Apache Pulsar in.
    Last = 2,
}

/// The change of one node. `None`: it does not exist.
#[derive(Clone, PartialEq, Message)]
struct Change {
    #[prost(string, tag = "1")]
    path: String,
    #[prost(bytes = "bytes", optional, tag = "2")]
    old: Option<Bytes>,
    #[prost(bytes = "bytes", optional, tag = "3")]
    new: Option<Bytes>,
    #[prost(uint32, tag = "4")]
    step: u32,
}

/// A part of a conversion.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Plan {
    #[prost(message, repeated, tag = "1")]
    changes: Vec<Change>,
    /// The ledgers that only the old values refer to.
    #[prost(int64, repeated, tag = "2")]
    leftovers: Vec<i64>,
}

impl Plan {
    pub fn change(&mut self, step: Step, path: String, old: Option<Bytes>, new: Option<Bytes>) {
        if old != new {
            self.changes.push(Change {
                path,
                old,
                new,
                step: step as u32,
            });
        }
    }

    pub fn leave(&mut self, ledgers: impl IntoIterator<Item = i64>) {
        self.leftovers.extend(ledgers);
    }

    pub fn change_count(&self) -> u64 {
        self.changes.len() as u64
    }
}

/// A change log that is being written.
pub(crate) struct ChangeLogWriter {
    writer: Writer,
    next: Plan,
    next_bytes: usize,
}

impl ChangeLogWriter {
    pub fn new(writer: Writer) -> ChangeLogWriter {
        ChangeLogWriter {
            writer,
            next: Plan::default(),
            next_bytes: 0,
        }
    }

    pub async fn add(&mut self, plan: Plan) -> Result<()> {
        for change in plan.changes {
            self.next_bytes += change.encoded_len();
            self.next.changes.push(change);
            self.flush_above(ENTRY_BYTES).await?;
        }
        self.next_bytes += 8 * plan.leftovers.len();
        self.next.leftovers.extend(plan.leftovers);
        self.flush_above(ENTRY_BYTES).await
    }

    async fn flush_above(&mut self, bytes: usize) -> Result<()> {
        if self.next_bytes > bytes {
            let mut entry = vec![VERSION];
            std::mem::take(&mut self.next).encode(&mut entry)?;
            self.next_bytes = 0;
            self.writer.append(entry.into()).await?;
        }
        Ok(())
    }

    /// Returns the ledger.
    pub async fn close(mut self) -> Result<i64> {
        self.flush_above(0).await?;
        Ok(self.writer.close().await?.ledger)
    }
}

/// A complete change log.
pub(crate) struct ChangeLog<'a> {
    cluster: &'a Takeover,
    ledger: i64,
    entries: i64,
}

impl ChangeLog<'_> {
    /// `None` if the ledger has been deleted.
    pub async fn open(cluster: &Takeover, ledger: i64) -> Result<Option<ChangeLog<'_>>> {
        let Some(stored) = cluster.ledgers.describe(&[ledger]).await?.remove(0) else {
            return Ok(None);
        };
        let (entries, _) = stored
            .size()
            .with_context(|| format!("the change log, ledger {ledger}, is damaged"))?;
        Ok(Some(ChangeLog {
            cluster,
            ledger,
            entries,
        }))
    }

    async fn plan(&self, entry: i64) -> Result<Plan> {
        let body = self
            .cluster
            .ledgers
            .entry(self.ledger, entry)
            .await
            .context("the change log")?;
        ensure!(
            body.starts_with(&[VERSION]),
            "a later version of Hulse wrote the change log, ledger {}",
            self.ledger
        );
        Plan::decode(body.slice(1..))
            .with_context(|| format!("the change log, ledger {}, is damaged", self.ledger))
    }

    /// Gives each node its new value, or with `is_undo` its old one, and reads it back.
    pub async fn replay(&self, state: &StateNode<'_>, is_undo: bool) -> Result<()> {
        let (mut steps, mut done) = ([Step::First, Step::Middle, Step::Last], 0);
        if is_undo {
            steps.reverse();
        }
        for step in steps {
            for entry in 0..self.entries {
                let mut changes = self.plan(entry).await?.changes;
                changes.retain(|it| it.step == step as u32);
                for batch in changes.chunks(READS_AT_ONCE) {
                    self.write(batch, state, is_undo).await?;
                    done += batch.len() as u64;
                    self.cluster.progress("nodes written", done);
                }
            }
        }
        Ok(())
    }

    async fn write(&self, changes: &[Change], state: &StateNode<'_>, is_undo: bool) -> Result<()> {
        let store = &self.cluster.metadata;
        let (mut writes, found) = (
            Vec::new(),
            store
                .get_all(changes.iter().map(|it| it.path.clone()).collect())
                .await?,
        );
        for (Change { path, old, new, .. }, found) in changes.iter().zip(found) {
            let (from, to) = if is_undo { (new, old) } else { (old, new) };
            let (value, stat) = found.unzip();
            if value == *from {
                writes.push((
                    path,
                    to,
                    stat.map_or(Expect::Absent, |it| Expect::Version(it.version)),
                ));
            } else if value != *to && is_undo {
                self.cluster.report(
                    FindingKind::Warning,
                    path,
                    "another program has changed it, so it stays as it is",
                );
            } else if value != *to {
                bail!(
                    "{path} has changed since it was read, perhaps by a broker: run 'hulse takeover undo', and begin again"
                );
            }
        }
        let write = async |&(path, value, expect): &(&String, &Option<Bytes>, Expect)| {
            let written = store
                .change_if(path, value.clone(), expect, vec![state.is_unchanged()])
                .await?;
            written.map(drop).with_context(|| {
                format!("another 'hulse takeover' or a broker has got ahead of this one at {path}")
            })
        };
        stream::iter(&writes)
            .map(write)
            .buffer_unordered(WRITES_AT_ONCE)
            .try_collect::<()>()
            .await?;
        let found = store
            .get_all(writes.iter().map(|it| it.0.clone()).collect())
            .await?;
        for ((path, value, _), found) in writes.into_iter().zip(found) {
            ensure!(
                found.unzip().0 == *value,
                "{path} reads back with another value than was written"
            );
        }
        Ok(())
    }

    /// Deletes the leftovers, and then the change log. Adds their number to `done`.
    pub async fn delete(self, done: &mut u64) -> Result<()> {
        for entry in 0..self.entries {
            let leftovers = self.plan(entry).await?.leftovers;
            self.cluster.ledgers.delete(&leftovers).await?;
            *done += leftovers.len() as u64;
            self.cluster.progress("ledgers deleted", *done);
        }
        self.cluster.ledgers.delete(&[self.ledger]).await
    }
}
