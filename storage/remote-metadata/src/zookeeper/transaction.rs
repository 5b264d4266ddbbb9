//! Turns a change and its conditions into one ZooKeeper multi request.
//!
//! A multi request can only check versions. Absence is checked by creating and deleting the node,
//! and a placeholder is checked for children by deleting it. The request is planned from reads and
//! fails if they are outdated; then it is planned again.

use super::batches::{Action, Step, Writes};
use super::{Connection, Node, failure, is_leaf, names, stat};
use crate::batcher::Sender;
use crate::change::{Change, Written};
use crate::connection::Failure;
use bytes::Bytes;
use hulse_metadata_store::api::check_expect;
use hulse_metadata_store::{Condition, Expect, KeyKind, MetadataError, Stat, path};
use hulse_model::WallTime;
use std::collections::BTreeSet;
use zookeeper_client::{CreateMode, Error, MultiWriteResult};

/// Just below the default `jute.maxbuffer`. The server drops the connection on a larger request.
const MAX_REQUEST_BYTES: usize = 0xf_ff00;

const ANY_VERSION: i32 = -1;

impl Connection {
    pub async fn apply(&self, change: &Change) -> Result<Written, Failure> {
        // A new value for an existing key needs no room.
        let is_new = !matches!(change.expect, Expect::Version(_));
        let _reservation = match &change.put {
            Some((_, kind)) if kind.is_ephemeral() && is_new => {
                Some(self.reserve_ephemeral(&names::encode(&change.path)).await?)
            }
            _ => None,
        };
        let mut steps = match plan_without_reads(change) {
            Some(steps) => steps,
            None => Plan::make(self, change).await?,
        };
        let last = loop {
            let (_, size) = Writes::size(&steps);
            if size > MAX_REQUEST_BYTES {
                let reason = format!(
                    "the request has {size} bytes, at most {MAX_REQUEST_BYTES} are allowed"
                );
                return Err(MetadataError::Io(change.path.clone(), reason).into());
            }
            match self.writes.run(steps).await {
                Ok(last) => break last,
                // A step found its node in another state than planned.
                Err(Error::NoNode | Error::NodeExists | Error::BadVersion | Error::NotEmpty) => {
                    steps = Plan::make(self, change).await?;
                }
                Err(error) => return Err(failure(&change.path, error)),
            }
        };
        let Some((_, kind)) = &change.put else {
            return Ok(None);
        };
        let path = match last {
            Some(MultiWriteResult::SetData { stat: node }) => {
                return Ok(Some((change.path.clone(), stat(&node))));
            }
            Some(MultiWriteResult::Create { path, stat: node }) if !node.is_invalid() => {
                return Ok(Some((names::decode(&path), stat(&node))));
            }
            Some(MultiWriteResult::Create { path, .. }) => names::decode(&path),
            _ => return Err(Failure::Unavailable("unexpected multi response".to_owned())),
        };
        // Most server versions return no stat for a creation in a multi request.
        let node = match kind {
            KeyKind::SequenceNumber => None,
            _ => self.node(&path).await.ok().flatten(),
        };
        let created_ms = node.map_or(0, |node| stat(&node.stat).created_ms);
        let created = Stat::created(WallTime(created_ms), kind.is_ephemeral());
        Ok(Some((path, created)))
    }
}

/// The steps for the common changes, assuming that they will succeed.
fn plan_without_reads(change: &Change) -> Option<Vec<Step>> {
    let version = |expect| match expect {
        Expect::Version(version) if version >= 0 => i32::try_from(version).ok(),
        _ => None,
    };
    let mut steps = Vec::new();
    for condition in &change.conditions {
        let Condition::Key(path, expect) = condition else {
            return None;
        };
        steps.push((path.clone(), Action::Check(version(*expect)?)));
    }
    let updated = match (is_leaf(&change.path), change.expect) {
        (true, Expect::Anything) if change.put.is_none() => Some(ANY_VERSION),
        (true, expect) => version(expect),
        // At version 0 the node could be a placeholder.
        (false, expect) => version(expect).filter(|version| *version > 0),
    };
    let action = match &change.put {
        Some((value, kind)) if change.expect == Expect::Absent || kind.is_sequential() => {
            Action::Create(value.clone(), create_mode(*kind))
        }
        Some((value, _)) => Action::Set(value.clone(), updated?),
        None => Action::Delete(updated?),
    };
    steps.push((change.path.clone(), action));
    Some(steps)
}

fn create_mode(kind: KeyKind) -> CreateMode {
    match kind {
        KeyKind::Persistent => CreateMode::Persistent,
        KeyKind::Ephemeral => CreateMode::Ephemeral,
        KeyKind::Sequential => CreateMode::PersistentSequential,
        KeyKind::EphemeralSequential | KeyKind::SequenceNumber => CreateMode::EphemeralSequential,
    }
}

struct Plan<'a> {
    connection: &'a Connection,
    steps: Vec<Step>,
    /// The placeholders that `steps` delete.
    deleted: BTreeSet<String>,
}

impl Plan<'_> {
    /// Fails if a condition or the change's expectation is not met.
    async fn make(connection: &Connection, change: &Change) -> Result<Vec<Step>, Failure> {
        let mut plan = Plan {
            connection,
            steps: Vec::new(),
            deleted: BTreeSet::new(),
        };
        for condition in &change.conditions {
            match condition {
                Condition::Key(path, expect) => plan.require_key(path, *expect).await?,
                // The deletion itself checks this.
                Condition::NoChildren(path) if change.put.is_none() && *path == change.path => {}
                Condition::NoChildren(path) => plan.require_no_children(path).await?,
            }
        }
        let path = &change.path;
        match &change.put {
            Some((value, kind)) if kind.is_sequential() => plan.create(path, value, *kind).await?,
            Some((value, kind)) => plan.put(path, value, change.expect, *kind).await?,
            None => plan.delete(path, change.expect).await?,
        }
        Ok(plan.steps)
    }

    fn push(&mut self, path: &str, action: Action) {
        self.steps.push((path.to_owned(), action));
    }

    /// A node as it is after the steps so far.
    async fn node(&self, path: &str) -> Result<Option<Node>, Failure> {
        match self.deleted.contains(path) {
            true => Ok(None),
            false => self.connection.node(path).await,
        }
    }

    async fn expected_node(&self, path: &str, expect: Expect) -> Result<Option<Node>, Failure> {
        let node = self.node(path).await?;
        let key = node.filter(|node| !node.is_placeholder);
        check_expect(path, expect, key.map(|key| key.stat.version.into()))?;
        Ok(node)
    }

    /// The ancestors of a path that have no node, nearest first.
    async fn missing_parents<'p>(&self, path: &'p str) -> Result<Vec<&'p str>, Failure> {
        let mut missing = Vec::new();
        let mut parent = path::parent(path);
        while parent != "/"
            && (self.deleted.contains(parent) || !self.connection.has_node(parent).await?)
        {
            missing.push(parent);
            parent = path::parent(parent);
        }
        Ok(missing)
    }

    /// Deletes the subtrees at `paths` and returns true, unless they hold a key.
    async fn delete_placeholders(&mut self, paths: Vec<String>) -> Result<bool, Failure> {
        let mut placeholders = Vec::new();
        if self.connection.find_key(paths, &mut placeholders).await? {
            return Ok(false);
        }
        for path in placeholders.into_iter().rev() {
            if self.deleted.insert(path.clone()) {
                self.push(&path, Action::Delete(0));
            }
        }
        Ok(true)
    }

    async fn require_no_node(&mut self, path: &str) -> Result<(), Failure> {
        let highest = self.missing_parents(path).await?.pop().unwrap_or(path);
        self.push(
            highest,
            Action::Create(Bytes::new(), CreateMode::Persistent),
        );
        self.push(highest, Action::Delete(0));
        Ok(())
    }

    async fn require_key(&mut self, path: &str, expect: Expect) -> Result<(), Failure> {
        if expect == Expect::Anything {
            return Ok(());
        }
        let Some(node) = self.expected_node(path, expect).await? else {
            return self.require_no_node(path).await;
        };
        if !(node.is_placeholder && self.delete_placeholders(vec![path.to_owned()]).await?) {
            self.push(path, Action::Check(node.stat.version));
        }
        Ok(())
    }

    async fn require_no_children(&mut self, path: &str) -> Result<(), Failure> {
        let Some(node) = self.node(path).await? else {
            return self.require_no_node(path).await;
        };
        if !node.is_placeholder {
            self.delete_children(path, &node).await?;
            let reason = "ZooKeeper cannot check atomically that a key has no children";
            return Err(MetadataError::Io(path.to_owned(), reason.to_owned()).into());
        }
        match self.delete_placeholders(vec![path.to_owned()]).await? {
            true => Ok(()),
            false => Err(MetadataError::NotEmpty(path.to_owned()).into()),
        }
    }

    /// Fails if there is a key below the node.
    async fn delete_children(&mut self, path: &str, node: &Node) -> Result<(), Failure> {
        if node.stat.num_children > 0 {
            let children = self.connection.child_paths(path).await?;
            if !self.delete_placeholders(children).await? {
                return Err(MetadataError::NotEmpty(path.to_owned()).into());
            }
        }
        Ok(())
    }

    async fn delete(&mut self, path: &str, expect: Expect) -> Result<(), Failure> {
        match self.expected_node(path, expect).await? {
            Some(node) => {
                self.delete_children(path, &node).await?;
                // A placeholder stays: it may hold a sequence counter or belong to a bookie.
                if !node.is_placeholder {
                    self.push(path, Action::Delete(node.stat.version));
                }
            }
            // The conditions must hold while the key is absent.
            None if !self.steps.is_empty() => self.require_no_node(path).await?,
            None => {}
        }
        Ok(())
    }

    async fn put(
        &mut self,
        path: &str,
        value: &Bytes,
        expect: Expect,
        kind: KeyKind,
    ) -> Result<(), Failure> {
        let Some(node) = self.expected_node(path, expect).await? else {
            return self.create(path, value, kind).await;
        };
        if node.is_placeholder && !node.is_own_container && value.is_empty() {
            // Another program's node may be an empty key, such as BookKeeper's `idgen`. Replacing it
            // would reset its counter.
            check_expect(path, expect, Some(0))?;
        } else if node.is_placeholder {
            // The server would delete a container node together with the value.
            if self.delete_placeholders(vec![path.to_owned()]).await? {
                return self.create(path, value, kind).await;
            }
            if kind.is_ephemeral() {
                return Err(MetadataError::NotEmpty(path.to_owned()).into());
            }
            tracing::warn!(
                path,
                "a key is written after its children; ZooKeeper may delete it with the last of them"
            );
        }
        self.push(path, Action::Set(value.clone(), node.stat.version));
        Ok(())
    }

    async fn create(&mut self, path: &str, value: &Bytes, kind: KeyKind) -> Result<(), Failure> {
        for parent in self.missing_parents(path).await?.into_iter().rev() {
            // The parent of a sequential key holds the counter, so it must outlive its children.
            let mode = match kind.is_sequential() && parent == path::parent(path) {
                true => CreateMode::Persistent,
                false => CreateMode::Container,
            };
            self.push(parent, Action::Create(Bytes::new(), mode));
        }
        self.push(path, Action::Create(value.clone(), create_mode(kind)));
        Ok(())
    }
}
