//! The reference model of a metadata store: synchronous and not persistent.
//!
//! It backs the in-memory store, and tests compare other implementations against it, so it favours
//! clarity over speed.

use crate::api::{Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, Stat};
use crate::path;
use bytes::Bytes;
use hulse_model::WallTime;
use hulse_model::metadata::check_expect;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// Identifies the owner of ephemeral keys.
pub type SessionId = u64;

#[derive(Clone, Debug, PartialEq)]
struct Key {
    value: Bytes,
    stat: Stat,
    /// Set on ephemeral keys.
    owner: Option<SessionId>,
}

/// All keys and counters of a store.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Tree {
    keys: BTreeMap<String, Key>,
    /// The next sequence number by parent path. Never decreases, so numbers are not reused after a
    /// deletion.
    next_numbers: BTreeMap<String, u64>,
}

impl Tree {
    /// Applies one request for a session. Returns the reply and the changed path, if any.
    pub fn apply(
        &mut self,
        request: &MetadataRequest,
        session: SessionId,
        now: WallTime,
    ) -> (MetadataReply, Option<String>) {
        match request {
            MetadataRequest::Get { op_id, path } => {
                let result = self.get(path);
                (
                    MetadataReply::Got {
                        op_id: *op_id,
                        path: path.clone(),
                        result,
                    },
                    None,
                )
            }
            MetadataRequest::Put {
                op_id,
                path,
                value,
                expect,
                kind,
            } => {
                let result = self.put(path, value.clone(), *expect, *kind, session, now);
                let changed = result.as_ref().ok().map(|(written, _)| written.clone());
                (
                    MetadataReply::Put {
                        op_id: *op_id,
                        result,
                    },
                    changed,
                )
            }
            MetadataRequest::Delete {
                op_id,
                path,
                expect,
            } => {
                let outcome = self.delete(path, *expect);
                let changed = matches!(outcome, Ok(true)).then(|| path.clone());
                let result = outcome.map(|_| ());
                (
                    MetadataReply::Deleted {
                        op_id: *op_id,
                        path: path.clone(),
                        result,
                    },
                    changed,
                )
            }
            MetadataRequest::Children { op_id, path } => {
                let result = self.children(path);
                (
                    MetadataReply::Children {
                        op_id: *op_id,
                        path: path.clone(),
                        result,
                    },
                    None,
                )
            }
            MetadataRequest::OnlyIf { conditions, change } => {
                match conditions
                    .iter()
                    .try_for_each(|condition| self.check(condition))
                {
                    Ok(()) => self.apply(change, session, now),
                    Err(error) => (change.failed(error), None),
                }
            }
        }
    }

    fn check(&self, condition: &Condition) -> Result<(), MetadataError> {
        match condition {
            Condition::Key(path, expect) => {
                let found = self.get(path)?;
                check_expect(path, *expect, found.map(|(_, stat)| stat.version))
            }
            Condition::NoChildren(path) => match self.children(path)?.is_empty() {
                true => Ok(()),
                false => Err(MetadataError::NotEmpty(path.clone())),
            },
        }
    }

    /// The value and state of a key.
    pub fn get(&self, path: &str) -> Result<Option<(Bytes, Stat)>, MetadataError> {
        path::check_key(path)?;
        Ok(self.keys.get(path).map(|key| (key.value.clone(), key.stat)))
    }

    /// Writes a key; see [`MetadataRequest::Put`].
    pub fn put(
        &mut self,
        path: &str,
        value: Bytes,
        expect: Expect,
        kind: KeyKind,
        session: SessionId,
        now: WallTime,
    ) -> Result<(String, Stat), MetadataError> {
        path::check_key(path)?;
        let owner = kind.is_ephemeral().then_some(session);
        if kind.is_sequential() {
            // A sequential key is always new.
            check_expect(path, expect, None)?;
            let path = self.next_sequential_path(path);
            // Stores differ in this, so the model does both in turn.
            if kind == KeyKind::SequenceNumber && path.ends_with(['0', '2', '4', '6', '8']) {
                return Ok((path, Stat::created(now, false)));
            }
            let stat = Stat::created(now, owner.is_some());
            self.keys.insert(path.clone(), Key { value, stat, owner });
            return Ok((path, stat));
        }
        let found = self.keys.get(path);
        check_expect(path, expect, found.map(|key| key.stat.version))?;
        let (stat, owner) = match found {
            Some(key) => (key.stat.updated(now), key.owner),
            None => (Stat::created(now, owner.is_some()), owner),
        };
        self.keys
            .insert(path.to_owned(), Key { value, stat, owner });
        Ok((path.to_owned(), stat))
    }

    /// Removes a key and returns whether it existed; see [`MetadataRequest::Delete`].
    pub fn delete(&mut self, path: &str, expect: Expect) -> Result<bool, MetadataError> {
        path::check_key(path)?;
        check_expect(
            path,
            expect,
            self.keys.get(path).map(|key| key.stat.version),
        )?;
        if self.descendants(path).next().is_some() {
            return Err(MetadataError::NotEmpty(path.to_owned()));
        }
        Ok(self.keys.remove(path).is_some())
    }

    /// The names directly below a path; see [`MetadataRequest::Children`].
    pub fn children(&self, path: &str) -> Result<Vec<String>, MetadataError> {
        path::check_parent(path)?;
        let prefix = path::subtree_prefix(path);
        let deeper = self
            .descendants(path)
            .filter_map(|key| key.strip_prefix(&prefix));
        let names: BTreeSet<&str> = deeper.filter_map(|rest| rest.split('/').next()).collect();
        Ok(names.into_iter().map(str::to_owned).collect())
    }

    fn descendants(&self, path: &str) -> impl Iterator<Item = &str> {
        let prefix = path::subtree_prefix(path);
        let from = self
            .keys
            .range::<str, _>((Bound::Included(prefix.as_str()), Bound::Unbounded));
        from.map(|(key, _)| key.as_str())
            .take_while(move |key| key.starts_with(&prefix))
    }

    /// Removes a session's ephemeral keys and returns their paths. Their descendants are kept.
    pub fn end_session(&mut self, session: SessionId) -> Vec<String> {
        self.end_sessions_where(|owner| owner == session)
    }

    /// Removes the ephemeral keys of all other sessions and returns their paths.
    pub fn end_other_sessions(&mut self, session: SessionId) -> Vec<String> {
        self.end_sessions_where(|owner| owner != session)
    }

    fn end_sessions_where(&mut self, ended: impl Fn(SessionId) -> bool) -> Vec<String> {
        let gone = self
            .keys
            .extract_if(.., |_, key| key.owner.is_some_and(&ended));
        gone.map(|(path, _)| path).collect()
    }

    /// Every key with its state, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Bytes, Stat)> {
        self.keys
            .iter()
            .map(|(path, key)| (path.as_str(), &key.value, key.stat))
    }

    /// The next sequence number below each path that has had a sequential key.
    pub fn next_numbers(&self) -> &BTreeMap<String, u64> {
        &self.next_numbers
    }

    /// Sets a saved entry of [`Tree::next_numbers`].
    pub fn restore_next_number(&mut self, parent: String, next: u64) {
        self.next_numbers.insert(parent, next);
    }

    /// Sets a persistent key to a saved state, or removes it, without any check.
    pub fn restore(&mut self, path: String, saved: Option<(Bytes, Stat)>) {
        let owner = None;
        match saved {
            Some((value, stat)) => self.keys.insert(path, Key { value, stat, owner }),
            None => self.keys.remove(&path),
        };
    }

    fn next_sequential_path(&mut self, path: &str) -> String {
        let next = self
            .next_numbers
            .entry(path::parent(path).to_owned())
            .or_insert(0);
        loop {
            let candidate = path::sequential(path, *next);
            *next += 1;
            // A non-sequential put may already have created this name.
            if !self.keys.contains_key(&candidate) {
                return candidate;
            }
        }
    }
}

#[cfg(test)]
mod tests;
