//! Applies a batch of requests to the redb tables.
//!
//! An invalid request or a damaged row fails only that request. Any other storage error aborts the
//! transaction and fails the whole batch.

use super::record::counter;
use super::record::key::KeyRecord;
use super::{COUNTERS, EPHEMERAL, KEYS};
use crate::api::{Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, Stat};
use crate::path;
use bytes::Bytes;
use hulse_model::WallTime;
use hulse_model::metadata::check_expect;
use redb::{ReadableTable, Table, WriteTransaction};
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Bound;

/// Formats a redb error.
pub(super) type Describe<'a> = &'a dyn Fn(&dyn fmt::Display) -> String;

/// Why a change was not made.
enum Failure {
    /// Only this request fails.
    Request(MetadataError),
    /// The batch fails.
    Batch(redb::StorageError),
}

impl From<MetadataError> for Failure {
    fn from(error: MetadataError) -> Failure {
        Failure::Request(error)
    }
}

impl From<redb::StorageError> for Failure {
    fn from(error: redb::StorageError) -> Failure {
        Failure::Batch(error)
    }
}

type Keys<'txn> = Table<'txn, &'static str, &'static [u8]>;

/// Handles a read-only request. Storage errors are returned in the reply.
pub(super) fn read(
    keys: &impl ReadableTable<&'static str, &'static [u8]>,
    request: &MetadataRequest,
    describe: Describe<'_>,
) -> MetadataReply {
    match request {
        MetadataRequest::Get { op_id, path } => {
            let result = path::check_key(path).and_then(|()| get(keys, path, describe));
            MetadataReply::Got {
                op_id: *op_id,
                path: path.clone(),
                result,
            }
        }
        MetadataRequest::Children { op_id, path } => {
            let result = path::check_parent(path).and_then(|()| children(keys, path, describe));
            MetadataReply::Children {
                op_id: *op_id,
                path: path.clone(),
                result,
            }
        }
        MetadataRequest::Put { .. }
        | MetadataRequest::Delete { .. }
        | MetadataRequest::OnlyIf { .. } => request.failed(MetadataError::Io(
            request.path().to_owned(),
            "cannot write in a read-only transaction".to_owned(),
        )),
    }
}

fn get(
    keys: &impl ReadableTable<&'static str, &'static [u8]>,
    path: &str,
    describe: Describe<'_>,
) -> Result<Option<(Bytes, Stat)>, MetadataError> {
    let Some(row) = keys.get(path).map_err(|e| failed(path, &e, describe))? else {
        return Ok(None);
    };
    let record = KeyRecord::decode(path, row.value()).map_err(|e| failed(path, &e, describe))?;
    Ok(Some((Bytes::copy_from_slice(record.value), record.stat)))
}

/// Number of one child's descendants to iterate over before seeking to the next child.
const STEPS_BEFORE_SEEK: usize = 8;

/// Lists the children of a path, seeking past large subtrees.
fn children(
    keys: &impl ReadableTable<&'static str, &'static [u8]>,
    parent: &str,
    describe: Describe<'_>,
) -> Result<Vec<String>, MetadataError> {
    let (prefix, end) = (path::subtree_prefix(parent), path::subtree_end(parent));
    let mut names = BTreeSet::new();
    let mut from = prefix.clone();
    while let Some(jump) = collect_names(keys, &prefix, &from, &end, &mut names)
        .map_err(|e| failed(parent, &e, describe))?
    {
        from = jump;
    }
    Ok(names.into_iter().collect())
}

/// Collects child names until the range ends or a large subtree is reached. Returns the key to
/// resume from, if any.
fn collect_names(
    keys: &impl ReadableTable<&'static str, &'static [u8]>,
    prefix: &str,
    from: &str,
    end: &str,
    names: &mut BTreeSet<String>,
) -> Result<Option<String>, redb::StorageError> {
    let mut steps = 0;
    for row in keys.range(from..end)? {
        let (key, _) = row?;
        let rest = key.value().strip_prefix(prefix).unwrap_or_default();
        let name = rest.split('/').next().unwrap_or_default();
        if names.insert(name.to_owned()) {
            steps = 0;
            continue;
        }
        // A repeated name means that this key is a descendant of the child, so the subtree can be
        // skipped. Skipping from the child's own key would be wrong: `child-x` sorts between
        // `child` and `child/x`.
        steps += 1;
        if steps >= STEPS_BEFORE_SEEK {
            return Ok(Some(path::subtree_end(&format!("{prefix}{name}"))));
        }
    }
    Ok(None)
}

fn first_key(
    keys: &impl ReadableTable<&'static str, &'static [u8]>,
    from: Bound<&str>,
    before: &str,
) -> Result<Option<String>, redb::StorageError> {
    let mut range = keys.range((from, Bound::Excluded(before)))?;
    let first = range.next().transpose()?;
    Ok(first.map(|(key, _)| key.value().to_owned()))
}

fn failed(path: &str, error: &dyn fmt::Display, describe: Describe<'_>) -> MetadataError {
    MetadataError::Io(path.to_owned(), describe(error))
}

/// The open tables of a batch that changes something.
pub(super) struct WriteBatch<'txn> {
    keys: Keys<'txn>,
    ephemeral: Table<'txn, &'static str, ()>,
    counters: Table<'txn, &'static str, &'static [u8]>,
    owner: u64,
    now: WallTime,
    describe: Describe<'txn>,
    changed: BTreeSet<String>,
}

impl<'txn> WriteBatch<'txn> {
    pub(super) fn new(
        transaction: &'txn WriteTransaction,
        owner: u64,
        now: WallTime,
        describe: Describe<'txn>,
    ) -> Result<WriteBatch<'txn>, String> {
        Ok(WriteBatch {
            keys: transaction.open_table(KEYS).map_err(|e| describe(&e))?,
            ephemeral: transaction
                .open_table(EPHEMERAL)
                .map_err(|e| describe(&e))?,
            counters: transaction.open_table(COUNTERS).map_err(|e| describe(&e))?,
            owner,
            now,
            describe,
            changed: BTreeSet::new(),
        })
    }

    /// The paths of all keys that changed.
    pub(super) fn into_changed(self) -> BTreeSet<String> {
        self.changed
    }

    /// Applies one request. An `Err` fails the whole batch.
    pub(super) fn apply(&mut self, request: &MetadataRequest) -> Result<MetadataReply, String> {
        match request {
            MetadataRequest::Get { .. } | MetadataRequest::Children { .. } => {
                Ok(read(&self.keys, request, self.describe))
            }
            MetadataRequest::Put {
                op_id,
                path,
                value,
                expect,
                kind,
            } => {
                let outcome = self.put(path, value, *expect, *kind);
                let result = self.split_failure(outcome)?;
                Ok(MetadataReply::Put {
                    op_id: *op_id,
                    result,
                })
            }
            MetadataRequest::Delete {
                op_id,
                path,
                expect,
            } => {
                let outcome = self.delete(path, *expect);
                let result = self.split_failure(outcome)?;
                Ok(MetadataReply::Deleted {
                    op_id: *op_id,
                    path: path.clone(),
                    result,
                })
            }
            MetadataRequest::OnlyIf { conditions, change } => {
                let met = conditions
                    .iter()
                    .try_for_each(|condition| self.check(condition));
                match self.split_failure(met)? {
                    Ok(()) => self.apply(change),
                    Err(error) => Ok(change.failed(error)),
                }
            }
        }
    }

    fn check(&self, condition: &Condition) -> Result<(), Failure> {
        match condition {
            Condition::Key(path, expect) => {
                path::check_key(path)?;
                let found = self.find(path)?;
                check_expect(path, *expect, found.map(|(stat, _)| stat.version))?;
            }
            Condition::NoChildren(path) => {
                path::check_parent(path)?;
                self.check_no_children(path)?;
            }
        }
        Ok(())
    }

    fn check_no_children(&self, path: &str) -> Result<(), Failure> {
        let (prefix, end) = (path::subtree_prefix(path), path::subtree_end(path));
        let deeper = first_key(&self.keys, Bound::Excluded(prefix.as_str()), &end);
        match deeper? {
            None => Ok(()),
            Some(_) => Err(MetadataError::NotEmpty(path.to_owned()).into()),
        }
    }

    fn put(
        &mut self,
        path: &str,
        value: &[u8],
        expect: Expect,
        kind: KeyKind,
    ) -> Result<(String, Stat), Failure> {
        path::check_key(path)?;
        // A sequential key is always new.
        let found = if kind.is_sequential() {
            None
        } else {
            self.find(path)?
        };
        check_expect(path, expect, found.map(|(stat, _)| stat.version))?;
        let path = if kind.is_sequential() {
            self.next_sequential_path(path)?
        } else {
            path.to_owned()
        };
        let (stat, owner) = match found {
            Some((stat, owner)) => (stat.updated(self.now), owner),
            None => {
                let stat = Stat::created(self.now, kind.is_ephemeral());
                (stat, if stat.ephemeral { self.owner } else { 0 })
            }
        };
        let record = KeyRecord { stat, owner, value }.encode(&path);
        self.keys.insert(path.as_str(), record.as_slice())?;
        if stat.ephemeral {
            self.ephemeral.insert(path.as_str(), ())?;
        }
        self.changed.insert(path.clone());
        Ok((path, stat))
    }

    fn delete(&mut self, path: &str, expect: Expect) -> Result<(), Failure> {
        path::check_key(path)?;
        let found = self.find(path)?;
        check_expect(path, expect, found.map(|(stat, _)| stat.version))?;
        self.check_no_children(path)?;
        let Some((stat, _)) = found else {
            return Ok(());
        };
        self.keys.remove(path)?;
        if stat.ephemeral {
            self.ephemeral.remove(path)?;
        }
        self.changed.insert(path.to_owned());
        Ok(())
    }

    /// State and owner of a key.
    fn find(&self, path: &str) -> Result<Option<(Stat, u64)>, Failure> {
        let row = self.keys.get(path)?;
        let Some(row) = row else { return Ok(None) };
        let record =
            KeyRecord::decode(path, row.value()).map_err(|e| failed(path, &e, self.describe))?;
        Ok(Some((record.stat, record.owner)))
    }

    fn next_sequential_path(&mut self, path: &str) -> Result<String, Failure> {
        let parent = path::parent(path);
        let mut next = match self.counters.get(parent)? {
            Some(row) => {
                counter::decode(parent, row.value()).map_err(|e| failed(path, &e, self.describe))?
            }
            None => 0,
        };
        loop {
            let candidate = path::sequential(path, next);
            let exhausted = || {
                failed(
                    path,
                    &"the sequence numbers of its parent are exhausted",
                    self.describe,
                )
            };
            next = next.checked_add(1).ok_or_else(exhausted)?;
            // A non-sequential put may already have created this name.
            if self.keys.get(candidate.as_str())?.is_none() {
                let record = counter::encode(parent, next);
                self.counters.insert(parent, record.as_slice())?;
                return Ok(candidate);
            }
        }
    }

    /// Separates request errors (inner result) from batch errors (outer result).
    fn split_failure<T>(
        &self,
        outcome: Result<T, Failure>,
    ) -> Result<Result<T, MetadataError>, String> {
        match outcome {
            Ok(done) => Ok(Ok(done)),
            Err(Failure::Request(error)) => Ok(Err(error)),
            Err(Failure::Batch(error)) => Err((self.describe)(&error)),
        }
    }
}
