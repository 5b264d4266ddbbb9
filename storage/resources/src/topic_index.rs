//! The topics of a watched namespace, and which of them each pattern matches.
//!
//! A new topic is matched once against each pattern, and no other topic is matched again, however
//! many topics and watchers there are. Names are stored once, sorted, in blocks. For each block a
//! pattern has one bit per name and the hash of the matching names: 24 bytes for about fifty names.
//! The hash of a pattern's whole list is combined from the block hashes.

use crate::pattern::TopicPattern;
use hulse_model::TopicName;
use hulse_pulsar_wire::topics_hash::PartialTopicsHash;
use std::collections::{BTreeMap, BTreeSet};

/// Maximum names per block: the width of the match bitmap.
const BLOCK_NAMES_MAX: usize = 64;

/// Initial names per block, leaving space for inserts.
const BLOCK_NAMES: usize = 48;

#[derive(Debug)]
pub(crate) struct TopicIndex {
    /// Sorted. There is at least one block, and only a sole block can be empty.
    blocks: Vec<Vec<Name>>,
    /// Keyed by pattern text.
    patterns: BTreeMap<String, PatternState>,
}

#[derive(Debug)]
struct Name {
    text: String,
    joined: PartialTopicsHash,
}

/// The matches of one pattern.
#[derive(Debug)]
struct PatternState {
    pattern: TopicPattern,
    /// The number of watchers with this pattern.
    watchers: usize,
    /// One for each block.
    parts: Vec<BlockMatches>,
    /// Matching topics created and deleted since the last update.
    created: Vec<String>,
    deleted: Vec<String>,
}

/// A pattern's matches within one block.
#[derive(Debug, Default)]
struct BlockMatches {
    /// One bit per name, starting at the least significant.
    bits: u64,
    /// The hash state of the matching names, or `None` if not yet computed.
    joined: Option<PartialTopicsHash>,
}

/// The changes to one pattern's topic list.
#[derive(Debug)]
pub(crate) struct TopicListUpdate {
    pub created: Vec<String>,
    pub deleted: Vec<String>,
    /// The hash of all names that match now.
    pub hash: String,
}

impl TopicIndex {
    pub fn new(names: BTreeSet<String>) -> TopicIndex {
        let mut names = names.into_iter().map(Name::new).peekable();
        let mut blocks = vec![names.by_ref().take(BLOCK_NAMES).collect()];
        while names.peek().is_some() {
            blocks.push(names.by_ref().take(BLOCK_NAMES).collect());
        }
        TopicIndex {
            blocks,
            patterns: BTreeMap::new(),
        }
    }

    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.blocks.iter().flatten().map(|name| name.text.as_str())
    }

    pub fn contains(&self, name: &str) -> bool {
        self.locate(name).1.is_ok()
    }

    /// Returns a pattern's matches and tracks changes to them until `unwatch`.
    pub fn watch(&mut self, pattern: &TopicPattern) -> Vec<String> {
        let state = self.patterns.entry(pattern.text().to_owned());
        let state = state.or_insert_with(|| PatternState::new(pattern, &self.blocks));
        state.watchers += 1;
        let parts = state.parts.iter().zip(&self.blocks);
        let names = parts.flat_map(|(part, names)| matching(part.bits, names));
        names.map(|name| name.text.clone()).collect()
    }

    /// Removes one watcher of a pattern.
    pub fn unwatch(&mut self, pattern: &TopicPattern) {
        if let Some(state) = self.patterns.get_mut(pattern.text()) {
            state.watchers -= 1;
            if state.watchers == 0 {
                self.patterns.remove(pattern.text());
            }
        }
    }

    /// Applies creations (`true`) and deletions. Returns the update for each affected pattern, by
    /// pattern text.
    pub fn apply(&mut self, changes: BTreeMap<String, bool>) -> BTreeMap<&str, TopicListUpdate> {
        for (name, exists) in changes {
            match exists {
                true => self.insert(name),
                false => self.remove(&name),
            }
        }
        let blocks = &self.blocks;
        let updates = self
            .patterns
            .iter_mut()
            .filter_map(|(text, state)| Some((text.as_str(), state.take_update(blocks)?)));
        updates.collect()
    }

    /// The block of a name, and where in it the name is or would be.
    fn locate(&self, name: &str) -> (usize, Result<usize, usize>) {
        let ends_before = |block: &Vec<Name>| block.last().is_some_and(|last| *last.text < *name);
        let block = self.blocks.partition_point(ends_before);
        let block = block.min(self.blocks.len().saturating_sub(1));
        let names = self.blocks.get(block).map_or(&[][..], Vec::as_slice);
        let index = names.binary_search_by(|own| own.text.as_str().cmp(name));
        (block, index)
    }

    fn insert(&mut self, name: String) {
        let Ok(topic) = TopicName::parse(&name) else {
            return;
        };
        let (block, _) = self.locate(&name);
        let names = self.blocks.get(block);
        if names.is_some_and(|names| names.len() >= BLOCK_NAMES_MAX) {
            self.split(block);
        }
        let (block, Err(index)) = self.locate(&name) else {
            return;
        };
        for state in self.patterns.values_mut() {
            let is_match = state.pattern.matches(&topic);
            if let Some(part) = state.parts.get_mut(block) {
                part.insert(index, is_match);
            }
            if is_match {
                state.created.push(name.clone());
            }
        }
        if let Some(names) = self.blocks.get_mut(block) {
            names.insert(index, Name::new(name));
        }
    }

    fn remove(&mut self, name: &str) {
        let (block, Ok(index)) = self.locate(name) else {
            return;
        };
        let Some(names) = self.blocks.get_mut(block) else {
            return;
        };
        names.remove(index);
        let remove_block = names.is_empty() && self.blocks.len() > 1;
        if remove_block {
            self.blocks.remove(block);
        }
        for state in self.patterns.values_mut() {
            let part = state.parts.get_mut(block);
            if part.is_some_and(|part| part.remove(index)) {
                state.deleted.push(name.to_owned());
            }
            if remove_block {
                state.parts.remove(block);
            }
        }
    }

    fn split(&mut self, block: usize) {
        const HALF: usize = BLOCK_NAMES_MAX / 2;
        let Some(names) = self.blocks.get_mut(block) else {
            return;
        };
        let upper = names.split_off(HALF);
        self.blocks.insert(block + 1, upper);
        for state in self.patterns.values_mut() {
            if let Some(part) = state.parts.get_mut(block) {
                let upper = part.split_off(HALF);
                state.parts.insert(block + 1, upper);
            }
        }
    }
}

impl Name {
    fn new(text: String) -> Name {
        let joined = PartialTopicsHash::from_name(&text);
        Name { text, joined }
    }
}

impl PatternState {
    fn new(pattern: &TopicPattern, blocks: &[Vec<Name>]) -> PatternState {
        let part = |names: &Vec<Name>| {
            let mut part = BlockMatches::default();
            for (index, name) in names.iter().enumerate() {
                let is_match =
                    TopicName::parse(&name.text).is_ok_and(|name| pattern.matches(&name));
                part.insert(index, is_match);
            }
            part
        };
        PatternState {
            pattern: pattern.clone(),
            watchers: 0,
            parts: blocks.iter().map(part).collect(),
            created: Vec::new(),
            deleted: Vec::new(),
        }
    }

    fn take_update(&mut self, blocks: &[Vec<Name>]) -> Option<TopicListUpdate> {
        if self.created.is_empty() && self.deleted.is_empty() {
            return None;
        }
        let parts = self.parts.iter_mut().zip(blocks);
        let all = parts.map(|(part, names)| part.joined(names));
        Some(TopicListUpdate {
            hash: all
                .fold(PartialTopicsHash::EMPTY, PartialTopicsHash::concat)
                .hash(),
            created: std::mem::take(&mut self.created),
            deleted: std::mem::take(&mut self.deleted),
        })
    }
}

impl BlockMatches {
    fn insert(&mut self, index: usize, is_match: bool) {
        let above = self.bits & !mask_below(index);
        self.bits = self.bits & mask_below(index) | above << 1 | u64::from(is_match) << index;
        if is_match {
            self.joined = None;
        }
    }

    /// Returns whether the removed name matched.
    fn remove(&mut self, index: usize) -> bool {
        let is_match = self.bits >> index & 1 == 1;
        self.bits = self.bits & mask_below(index) | self.bits >> 1 & !mask_below(index);
        if is_match {
            self.joined = None;
        }
        is_match
    }

    /// Keeps the bits below `index` and returns the rest.
    fn split_off(&mut self, index: usize) -> BlockMatches {
        let upper = self.bits >> index;
        self.bits &= mask_below(index);
        self.joined = None;
        BlockMatches {
            bits: upper,
            joined: None,
        }
    }

    fn joined(&mut self, names: &[Name]) -> PartialTopicsHash {
        let own = matching(self.bits, names).map(|name| name.joined);
        *self
            .joined
            .get_or_insert_with(|| own.fold(PartialTopicsHash::EMPTY, PartialTopicsHash::concat))
    }
}

fn mask_below(index: usize) -> u64 {
    (1 << index) - 1
}

fn matching(bits: u64, names: &[Name]) -> impl Iterator<Item = &Name> {
    let names = names.iter().enumerate();
    names.filter_map(move |(index, name)| (bits >> index & 1 == 1).then_some(name))
}

#[cfg(test)]
mod tests;
