//! The directory tree: visible names, durable names and the unsynced changes between them.

use std::collections::BTreeMap;

/// The target of a directory entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Node {
    Dir,
    /// Index of an inode.
    File(usize),
}

/// An atomic directory change.
#[derive(Clone, Debug)]
pub(crate) enum NameChange {
    Set {
        path: String,
        node: Node,
    },
    Remove {
        path: String,
    },
    Rename {
        from: String,
        to: String,
        node: Node,
    },
}

impl NameChange {
    fn dir(&self) -> &str {
        match self {
            NameChange::Set { path, .. } | NameChange::Remove { path } => parent(path),
            NameChange::Rename { to, .. } => parent(to),
        }
    }

    pub(crate) fn apply(&self, tree: &mut BTreeMap<String, Node>) {
        match self {
            NameChange::Set { path, node } => {
                tree.insert(path.clone(), *node);
            }
            NameChange::Remove { path } => {
                tree.remove(path);
            }
            NameChange::Rename { from, to, node } => {
                if tree.get(from) == Some(node) {
                    tree.remove(from);
                }
                tree.insert(to.clone(), *node);
            }
        }
    }
}

/// All names. The root is always there and has no entry.
#[derive(Clone, Debug, Default)]
pub(crate) struct DirTree {
    pub(crate) visible: BTreeMap<String, Node>,
    pub(crate) durable: BTreeMap<String, Node>,
    pub(crate) pending: Vec<NameChange>,
}

impl DirTree {
    pub(crate) fn change(&mut self, change: NameChange) {
        change.apply(&mut self.visible);
        self.pending.push(change);
    }

    /// Makes the changes in one directory durable.
    pub(crate) fn sync(&mut self, dir: &str) {
        let durable = &mut self.durable;
        self.pending.retain(|change| {
            if change.dir() != dir {
                return true;
            }
            change.apply(durable);
            false
        });
    }

    /// The latest unsynced change in this directory.
    pub(crate) fn last_change(&self, dir: &str) -> Option<String> {
        let mut waiting = self.pending.iter().rev();
        waiting
            .find(|change| change.dir() == dir)
            .map(|change| match change {
                NameChange::Set { path, .. } => format!("create {path}"),
                NameChange::Remove { path } => format!("remove {path}"),
                NameChange::Rename { from, to, .. } => format!("rename {from} to {to}"),
            })
    }

    pub(crate) fn is_dir(&self, path: &str) -> bool {
        path.is_empty() || self.visible.get(path) == Some(&Node::Dir)
    }

    pub(crate) fn list(&self, dir: &str) -> Vec<String> {
        let under = self.visible.keys().filter(|path| parent(path) == dir);
        under
            .filter_map(|path| path.rsplit('/').next())
            .map(str::to_owned)
            .collect()
    }

    /// Drops every name whose directory is not there.
    pub(crate) fn drop_orphans(&mut self) {
        let dirs: Vec<String> = self
            .visible
            .iter()
            .filter(|(_, node)| **node == Node::Dir)
            .map(|(path, _)| path.clone())
            .collect();
        self.visible.retain(|path, _| {
            let mut ancestor = parent(path);
            while !ancestor.is_empty() {
                if dirs
                    .binary_search_by(|dir| dir.as_str().cmp(ancestor))
                    .is_err()
                {
                    return false;
                }
                ancestor = parent(ancestor);
            }
            true
        });
    }
}

/// The directory part of a path; `""` is the root.
pub(crate) fn parent(path: &str) -> &str {
    path.rsplit_once('/').map_or("", |(dir, _)| dir)
}
