//! Keeps work that shares a path in the order of submission.

use std::collections::{BTreeSet, HashMap};
use std::rc::Rc;

/// How an item uses a path. Items with shared access do not wait for each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    Shared,
    Exclusive,
}

/// The latest unfinished users of a path.
#[derive(Default)]
struct Users {
    exclusive: Option<u64>,
    /// Those that came after `exclusive`.
    shared: BTreeSet<u64>,
}

struct Item {
    paths: Vec<Rc<str>>,
    predecessors: usize,
    successors: Vec<u64>,
}

/// The dependencies among unfinished items.
#[derive(Default)]
pub(crate) struct Order {
    paths: HashMap<Rc<str>, Users>,
    items: HashMap<u64, Item>,
}

impl Order {
    /// Adds an item after all earlier ones.
    pub fn push<'a>(&mut self, id: u64, uses: impl IntoIterator<Item = (&'a str, Access)>) {
        let (mut paths, mut predecessors) = (Vec::new(), Vec::new());
        for (path, access) in uses {
            let entry = self.paths.entry(path.into());
            paths.push(Rc::clone(entry.key()));
            let users = entry.or_default();
            predecessors.extend(users.exclusive);
            match access {
                Access::Shared => {
                    users.shared.insert(id);
                }
                Access::Exclusive => {
                    predecessors.extend(std::mem::take(&mut users.shared));
                    users.exclusive = Some(id);
                }
            }
        }
        // An item may use a path more than once.
        predecessors.retain(|it| *it != id);
        predecessors.sort_unstable();
        predecessors.dedup();
        for predecessor in &predecessors {
            if let Some(item) = self.items.get_mut(predecessor) {
                item.successors.push(id);
            }
        }
        let item = Item {
            paths,
            predecessors: predecessors.len(),
            successors: Vec::new(),
        };
        self.items.insert(id, item);
    }

    /// Whether the item waits for no other.
    pub fn is_ready(&self, id: u64) -> bool {
        self.items
            .get(&id)
            .is_some_and(|item| item.predecessors == 0)
    }

    /// The latest unfinished item with exclusive access to a path.
    pub fn last_exclusive(&self, path: &str) -> Option<u64> {
        self.paths.get(path)?.exclusive
    }

    /// Removes a ready item and returns those that became ready.
    pub fn finish(&mut self, id: u64) -> Vec<u64> {
        let Some(mut item) = self.items.remove(&id) else {
            return Vec::new();
        };
        for path in &item.paths {
            let Some(users) = self.paths.get_mut(path) else {
                continue;
            };
            users.exclusive.take_if(|user| *user == id);
            users.shared.remove(&id);
            if users.exclusive.is_none() && users.shared.is_empty() {
                self.paths.remove(path);
            }
        }
        item.successors.retain(|successor| {
            self.items.get_mut(successor).is_some_and(|successor| {
                successor.predecessors -= 1;
                successor.predecessors == 0
            })
        });
        item.successors
    }
}

#[cfg(test)]
mod tests;
