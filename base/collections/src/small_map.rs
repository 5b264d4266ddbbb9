//! An ordered map optimized for a single entry.

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::collections::{BTreeMap, btree_map};
use std::ops::RangeBounds;
use std::{iter, mem, option};

/// A [`BTreeMap`] that stores its first entry inline. Methods have the same semantics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SmallMap<K, V> {
    /// Lower than all in `rest`; `None` only if that is empty.
    first: Option<(K, V)>,
    rest: BTreeMap<K, V>,
}

impl<K, V> Default for SmallMap<K, V> {
    fn default() -> Self {
        SmallMap {
            first: None,
            rest: BTreeMap::new(),
        }
    }
}

#[expect(missing_docs, reason = "named after the methods of `BTreeMap`")]
impl<K: Ord, V> SmallMap<K, V> {
    pub fn len(&self) -> usize {
        usize::from(self.first.is_some()) + self.rest.len()
    }

    pub fn is_empty(&self) -> bool {
        self.first.is_none()
    }

    pub fn clear(&mut self) {
        *self = SmallMap::default();
    }

    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.first.as_ref().map(|(key, value)| (key, value))
    }

    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.rest.last_key_value().or(self.first_key_value())
    }

    /// The value with the highest key.
    pub fn last_mut(&mut self) -> Option<&mut V> {
        match self.rest.last_entry() {
            Some(last) => Some(last.into_mut()),
            None => self.first.as_mut().map(|(_, value)| value),
        }
    }

    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.get(key).is_some()
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.get_key_value(key).map(|(_, value)| value)
    }

    pub fn get_key_value<Q: Ord + ?Sized>(&self, key: &Q) -> Option<(&K, &V)>
    where
        K: Borrow<Q>,
    {
        let (first, value) = self.first.as_ref()?;
        match first.borrow() == key {
            true => Some((first, value)),
            false => self.rest.get_key_value(key),
        }
    }

    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (first, value) = self.first.as_mut()?;
        match (*first).borrow() == key {
            true => Some(value),
            false => self.rest.get_mut(key),
        }
    }

    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let Some(first) = &mut self.first else {
            self.first = Some((key, value));
            return None;
        };
        match key.cmp(&first.0) {
            Ordering::Equal => Some(mem::replace(&mut first.1, value)),
            Ordering::Greater => self.rest.insert(key, value),
            Ordering::Less => {
                let (key, value) = mem::replace(first, (key, value));
                self.rest.insert(key, value)
            }
        }
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let removed = match self.first.as_ref()?.0.borrow() == key {
            true => mem::replace(&mut self.first, self.rest.pop_first()).map(|(_, value)| value),
            false => self.rest.remove(key),
        };
        if self.rest.is_empty() {
            // An emptied `BTreeMap` keeps its root node, which lookups would still access.
            self.rest = BTreeMap::new();
        }
        removed
    }

    pub fn retain(&mut self, mut keep: impl FnMut(&K, &mut V) -> bool) {
        let first = self.first.take_if(|(key, value)| keep(key, value));
        self.rest.retain(keep);
        self.first = first.or_else(|| self.rest.pop_first());
    }

    pub fn iter(&self) -> impl DoubleEndedIterator<Item = (&K, &V)> + Clone {
        self.first_key_value().into_iter().chain(&self.rest)
    }

    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + Clone {
        self.iter().map(|(key, _)| key)
    }

    pub fn into_keys(self) -> impl Iterator<Item = K> {
        self.into_iter().map(|(key, _)| key)
    }

    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + Clone {
        self.iter().map(|(_, value)| value)
    }

    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut V> {
        let first = self.first.iter_mut().map(|(_, value)| value);
        first.chain(self.rest.values_mut())
    }

    pub fn range<Q: Ord + ?Sized, R: RangeBounds<Q>>(
        &self,
        range: R,
    ) -> impl DoubleEndedIterator<Item = (&K, &V)>
    where
        K: Borrow<Q>,
    {
        let first = self.first_key_value();
        let first = first.filter(|(key, _)| range.contains::<Q>((*key).borrow()));
        first.into_iter().chain(self.rest.range(range))
    }

    pub fn range_mut<Q: Ord + ?Sized, R: RangeBounds<Q>>(
        &mut self,
        range: R,
    ) -> impl Iterator<Item = (&K, &mut V)>
    where
        K: Borrow<Q>,
    {
        let first = self.first.as_mut().map(|(key, value)| (&*key, value));
        let first = first.filter(|(key, _)| range.contains::<Q>((*key).borrow()));
        first.into_iter().chain(self.rest.range_mut(range))
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for SmallMap<K, V> {
    fn from_iter<I: IntoIterator<Item = (K, V)>>(all: I) -> Self {
        let mut map = SmallMap::default();
        for (key, value) in all {
            map.insert(key, value);
        }
        map
    }
}

impl<K, V> IntoIterator for SmallMap<K, V> {
    type Item = (K, V);
    type IntoIter = iter::Chain<option::IntoIter<(K, V)>, btree_map::IntoIter<K, V>>;

    fn into_iter(self) -> Self::IntoIter {
        self.first.into_iter().chain(self.rest)
    }
}
