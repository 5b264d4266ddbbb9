//! The topics of a watched namespace, and which of them each pattern means.
//!
//! A new topic costs little, however many there are and however many watch them: it is held against each pattern once, and
//! no other topic is. For that the names are kept once, in order, in blocks, and a pattern has for each block a bit for each
//! name and the hash of those it means: 24 bytes for some fifty names. The hash of its whole list is put together from those.

use crate::pattern::TopicPattern;
use hulse_model::TopicName;
use hulse_pulsar_wire::topics_hash::JoinedNames;
use std::collections::{BTreeMap, BTreeSet};

/// Names of a block: as many as a pattern has bits for it.
const BLOCK_NAMES_MAX: usize = 64;

/// Names of a block at first, so that some more find room.
const BLOCK_NAMES: usize = 48;

/// See above.
#[derive(Debug)]
pub(crate) struct KnownTopics {
    /// Sorted. There is always one, and none is empty beside others.
    blocks: Vec<Vec<Name>>,
    /// By the texts of their patterns.
    meanings: BTreeMap<String, Meaning>,
}

#[derive(Debug)]
struct Name {
    text: String,
    joined: JoinedNames,
}

/// What one pattern means.
#[derive(Debug)]
struct Meaning {
    pattern: TopicPattern,
    /// How many want to know it.
    users: usize,
    /// One for each block.
    parts: Vec<Part>,
    /// What came and went since somebody asked.
    created: Vec<String>,
    deleted: Vec<String>,
}

/// What a pattern means of one block.
#[derive(Debug, Default)]
struct Part {
    /// A bit for each name, from the lowest on.
    meant: u64,
    /// Of those that are meant; `None`: not counted yet.
    joined: Option<JoinedNames>,
}

/// What has changed for those who know what a pattern means.
#[derive(Debug)]
pub(crate) struct News {
    pub created: Vec<String>,
    pub deleted: Vec<String>,
    /// Of all names that are meant now.
    pub hash: String,
}

impl KnownTopics {
    pub fn new(names: BTreeSet<String>) -> KnownTopics {
        let mut names = names.into_iter().map(Name::new).peekable();
        let mut blocks = vec![names.by_ref().take(BLOCK_NAMES).collect()];
        while names.peek().is_some() {
            blocks.push(names.by_ref().take(BLOCK_NAMES).collect());
        }
        KnownTopics {
            blocks,
            meanings: BTreeMap::new(),
        }
    }

    pub fn contains(&self, name: &str) -> bool {
        self.place(name).1.is_ok()
    }

    /// What a pattern means, for somebody who wants to hear what changes of it until he leaves.
    pub fn join(&mut self, pattern: &TopicPattern) -> Vec<String> {
        let meaning = self.meanings.entry(pattern.text().to_owned());
        let meaning = meaning.or_insert_with(|| Meaning::new(pattern, &self.blocks));
        meaning.users += 1;
        let parts = meaning.parts.iter().zip(&self.blocks);
        let names = parts.flat_map(|(part, names)| meant(part.meant, names));
        names.map(|name| name.text.clone()).collect()
    }

    /// One of those who joined leaves.
    pub fn leave(&mut self, pattern: &TopicPattern) {
        if let Some(meaning) = self.meanings.get_mut(pattern.text()) {
            meaning.users -= 1;
            if meaning.users == 0 {
                self.meanings.remove(pattern.text());
            }
        }
    }

    /// Topics came (true) or went: what is new to each pattern that means any of them, by its text.
    pub fn change(&mut self, changes: BTreeMap<String, bool>) -> BTreeMap<&str, News> {
        for (name, is_there) in changes {
            match is_there {
                true => self.insert(name),
                false => self.remove(&name),
            }
        }
        let blocks = &self.blocks;
        let news = self
            .meanings
            .iter_mut()
            .filter_map(|(text, meaning)| Some((text.as_str(), meaning.news(blocks)?)));
        news.collect()
    }

    /// The block of a name, and where in it the name is or would be.
    fn place(&self, name: &str) -> (usize, Result<usize, usize>) {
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
        let (block, _) = self.place(&name);
        let names = self.blocks.get(block);
        if names.is_some_and(|names| names.len() >= BLOCK_NAMES_MAX) {
            self.split(block);
        }
        let (block, Err(index)) = self.place(&name) else {
            return;
        };
        for meaning in self.meanings.values_mut() {
            let is_meant = meaning.pattern.matches(&topic);
            if let Some(part) = meaning.parts.get_mut(block) {
                part.insert(index, is_meant);
            }
            if is_meant {
                meaning.created.push(name.clone());
            }
        }
        if let Some(names) = self.blocks.get_mut(block) {
            names.insert(index, Name::new(name));
        }
    }

    fn remove(&mut self, name: &str) {
        let (block, Ok(index)) = self.place(name) else {
            return;
        };
        let Some(names) = self.blocks.get_mut(block) else {
            return;
        };
        names.remove(index);
        let is_over = names.is_empty() && self.blocks.len() > 1;
        if is_over {
            self.blocks.remove(block);
        }
        for meaning in self.meanings.values_mut() {
            let part = meaning.parts.get_mut(block);
            if part.is_some_and(|part| part.remove(index)) {
                meaning.deleted.push(name.to_owned());
            }
            if is_over {
                meaning.parts.remove(block);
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
        for meaning in self.meanings.values_mut() {
            if let Some(part) = meaning.parts.get_mut(block) {
                let upper = part.split_off(HALF);
                meaning.parts.insert(block + 1, upper);
            }
        }
    }
}

impl Name {
    fn new(text: String) -> Name {
        let joined = JoinedNames::of(&text);
        Name { text, joined }
    }
}

impl Meaning {
    fn new(pattern: &TopicPattern, blocks: &[Vec<Name>]) -> Meaning {
        let part = |names: &Vec<Name>| {
            let mut part = Part::default();
            for (index, name) in names.iter().enumerate() {
                let is_meant =
                    TopicName::parse(&name.text).is_ok_and(|name| pattern.matches(&name));
                part.insert(index, is_meant);
            }
            part
        };
        Meaning {
            pattern: pattern.clone(),
            users: 0,
            parts: blocks.iter().map(part).collect(),
            created: Vec::new(),
            deleted: Vec::new(),
        }
    }

    fn news(&mut self, blocks: &[Vec<Name>]) -> Option<News> {
        if self.created.is_empty() && self.deleted.is_empty() {
            return None;
        }
        let parts = self.parts.iter_mut().zip(blocks);
        let all = parts.map(|(part, names)| part.joined(names));
        Some(News {
            hash: all.fold(JoinedNames::NONE, JoinedNames::and).hash(),
            created: std::mem::take(&mut self.created),
            deleted: std::mem::take(&mut self.deleted),
        })
    }
}

impl Part {
    fn insert(&mut self, index: usize, is_meant: bool) {
        let above = self.meant & !below(index);
        self.meant = self.meant & below(index) | above << 1 | u64::from(is_meant) << index;
        if is_meant {
            self.joined = None;
        }
    }

    /// Whether it was meant.
    fn remove(&mut self, index: usize) -> bool {
        let is_meant = self.meant >> index & 1 == 1;
        self.meant = self.meant & below(index) | self.meant >> 1 & !below(index);
        if is_meant {
            self.joined = None;
        }
        is_meant
    }

    /// Leaves the names below.
    fn split_off(&mut self, index: usize) -> Part {
        let upper = self.meant >> index;
        self.meant &= below(index);
        self.joined = None;
        Part {
            meant: upper,
            joined: None,
        }
    }

    fn joined(&mut self, names: &[Name]) -> JoinedNames {
        let own = meant(self.meant, names).map(|name| name.joined);
        *self
            .joined
            .get_or_insert_with(|| own.fold(JoinedNames::NONE, JoinedNames::and))
    }
}

/// The bits below this one.
fn below(index: usize) -> u64 {
    (1 << index) - 1
}

fn meant(bits: u64, names: &[Name]) -> impl Iterator<Item = &Name> {
    let names = names.iter().enumerate();
    names.filter_map(move |(index, name)| (bits >> index & 1 == 1).then_some(name))
}
