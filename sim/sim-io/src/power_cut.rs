//! Computes the disk state after a power cut.
//!
//! Each unsynced block keeps its current contents or reverts to any earlier version. A block with
//! no earlier version may hold zeros or data from a deleted file. Each unsynced length or name
//! change is kept or lost. A random bias ensures that "all kept", "all lost", "a prefix kept" and
//! "some blocks kept" all occur.

use std::collections::BTreeSet;

use hulse_io::Rng;

use crate::dir_tree::{DirTree, Node};
use crate::inode::{BLOCK, Inode, Version};
use crate::state::State;

/// Which unsynced changes survive, for one file or the directory tree.
#[derive(Clone, Copy)]
enum Bias {
    KeepAll,
    LoseAll,
    KeepFirst(u64),
    /// Each change is kept independently, with probability n/8.
    Each(u64),
}

impl Bias {
    fn random(rng: &mut dyn Rng, changes: usize) -> Bias {
        match rng.below(6) {
            0 => Bias::KeepAll,
            1 => Bias::LoseAll,
            2 => Bias::KeepFirst(rng.below(changes as u64 + 1)),
            3 => Bias::Each(1),
            4 => Bias::Each(7),
            _ => Bias::Each(4),
        }
    }

    fn keeps(self, position: usize, rng: &mut dyn Rng) -> bool {
        match self {
            Bias::KeepAll => true,
            Bias::LoseAll => false,
            Bias::KeepFirst(count) => (position as u64) < count,
            Bias::Each(times) => rng.chance(times, 8),
        }
    }
}

/// Keeps or discards every unsynced change.
pub(crate) fn resolve_unsynced(state: &mut State, rng: &mut dyn Rng) {
    resolve_names(&mut state.names, rng);
    let alive: BTreeSet<usize> = state
        .names
        .visible
        .values()
        .filter_map(|node| match node {
            Node::File(inode) => Some(*inode),
            Node::Dir => None,
        })
        .collect();
    for (index, inode) in &mut state.inodes {
        if alive.contains(index) {
            resolve_file(inode, &state.freed_contents, rng);
        }
    }
    for (path, node) in &state.names.visible {
        if let Node::File(inode) = node
            && let Some(inode) = state.inodes.get_mut(inode)
        {
            inode.path = path.as_str().into();
        }
    }
    let gone: Vec<usize> = state
        .inodes
        .keys()
        .filter(|index| !alive.contains(index))
        .copied()
        .collect();
    for index in gone {
        state.free_inode(index);
    }
}

fn resolve_names(names: &mut DirTree, rng: &mut dyn Rng) {
    let pending = std::mem::take(&mut names.pending);
    let bias = Bias::random(rng, pending.len());
    let mut tree = std::mem::take(&mut names.durable);
    for (position, change) in pending.iter().enumerate() {
        if bias.keeps(position, rng) {
            change.apply(&mut tree);
        }
    }
    names.visible = tree;
    names.drop_orphans();
    names.durable = names.visible.clone();
}

fn resolve_file(inode: &mut Inode, freed_contents: &[Vec<u8>], rng: &mut dyn Rng) {
    let dirty = std::mem::take(&mut inode.dirty);
    let bias = Bias::random(rng, dirty.len());
    let stale = match rng.below(freed_contents.len() as u64 + 1) as usize {
        0 => None,
        choice => freed_contents.get(choice - 1),
    };
    let lengths = std::mem::take(&mut inode.earlier_lengths);
    let length = match lengths.len() {
        0 => inode.data.len(),
        _ if bias.keeps(0, rng) => inode.data.len(),
        count => lengths[rng.below(count as u64) as usize],
    };
    let longest = lengths.iter().copied().fold(inode.data.len(), usize::max);
    inode.data.resize(longest.next_multiple_of(BLOCK), 0);
    for (position, (block, dirty)) in dirty.into_iter().enumerate() {
        if bias.keeps(position, rng) {
            continue;
        }
        let pick = rng.below(dirty.earlier.len() as u64) as usize;
        restore_block(inode, block, &dirty.earlier[pick], stale);
    }
    inode.data.truncate(length);
}

fn restore_block(inode: &mut Inode, block: usize, version: &Version, stale: Option<&Vec<u8>>) {
    let start = block * BLOCK;
    let Some(into) = inode.data.get_mut(start..start + BLOCK) else {
        return;
    };
    into.fill(0);
    let old: &[u8] = match version.bytes() {
        Some(bytes) => bytes,
        None => {
            let stale = stale.map_or(&[][..], |file| file.as_slice());
            let from = start.min(stale.len());
            &stale[from..(start + BLOCK).min(stale.len())]
        }
    };
    into[..old.len()].copy_from_slice(old);
}
