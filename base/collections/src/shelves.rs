//! A hash map that has to grow moves all that is in it at once: with a hundred thousand topics that takes milliseconds, in
//! which a desk answers nobody. This is many small ones, each of which grows by itself.

use foldhash::fast::FixedState;
use std::collections::HashMap;
use std::hash::{BuildHasher, Hash};

/// With a hundred thousand things, one of them has four hundred. A power of two.
const SHELVES: usize = 256;

/// Up to so many things lie on one shelf.
const FEW: usize = 512;

/// Not the shelves' own: all keys of one would have much of their hash in common.
const CHOOSER: FixedState = FixedState::with_seed(1);

/// A map without order that never pauses for long. Its hashes are the same in every run, so it is not for numbers that
/// peers choose.
#[derive(Debug)]
pub struct Shelves<K, V> {
    /// One, or [`SHELVES`].
    shelves: Vec<HashMap<K, V, FixedState>>,
    len: usize,
}

impl<K, V> Default for Shelves<K, V> {
    fn default() -> Self {
        Shelves {
            shelves: vec![HashMap::default()],
            len: 0,
        }
    }
}

impl<K: Hash + Eq, V> Shelves<K, V> {
    /// How many things there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// Whether something lies under this key.
    pub fn contains_key(&self, key: &K) -> bool {
        self.get(key).is_some()
    }

    /// What lies under this key.
    #[inline]
    pub fn get(&self, key: &K) -> Option<&V> {
        self.shelves[self.place(key)].get(key)
    }

    /// The same, to be changed.
    #[inline]
    pub fn get_mut(&mut self, key: &K) -> Option<&mut V> {
        let place = self.place(key);
        self.shelves[place].get_mut(key)
    }

    /// The same, put there first if there is nothing.
    pub fn get_or_default(&mut self, key: K) -> &mut V
    where
        V: Default,
    {
        self.spread_if_many();
        let place = self.place(&key);
        self.shelves[place].entry(key).or_insert_with(|| {
            self.len += 1;
            V::default()
        })
    }

    /// Answers what was there before.
    pub fn insert(&mut self, key: K, thing: V) -> Option<V> {
        self.spread_if_many();
        let place = self.place(&key);
        let before = self.shelves[place].insert(key, thing);
        self.len += usize::from(before.is_none());
        before
    }

    /// Answers what was there.
    pub fn remove(&mut self, key: &K) -> Option<V> {
        let place = self.place(key);
        let gone = self.shelves[place].remove(key);
        self.len -= usize::from(gone.is_some());
        gone
    }

    /// All, in no order: whoever acts on them one by one sorts them first.
    pub fn iter(&self) -> impl Iterator<Item = (&K, &V)> {
        self.shelves.iter().flatten()
    }

    /// The same without their keys.
    pub fn values(&self) -> impl Iterator<Item = &V> {
        self.iter().map(|(_, thing)| thing)
    }

    #[inline]
    fn place(&self, key: &K) -> usize {
        CHOOSER.hash_one(key) as usize & (self.shelves.len() - 1)
    }

    fn spread_if_many(&mut self) {
        if self.len < FEW || self.shelves.len() == SHELVES {
            return;
        }
        let many = (0..SHELVES).map(|_| HashMap::default()).collect();
        for (key, thing) in std::mem::replace(&mut self.shelves, many)
            .into_iter()
            .flatten()
        {
            let place = self.place(&key);
            self.shelves[place].insert(key, thing);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{SHELVES, Shelves};

    #[test]
    fn all_is_found_again_and_no_shelf_holds_much_more_than_the_others() {
        let mut all = Shelves::default();
        for number in 0..100 * SHELVES {
            match number % 2 {
                0 => *all.get_or_default(number) += number,
                _ => assert_eq!(all.insert(number, number), None),
            }
        }
        assert!((0..100 * SHELVES).all(|number| all.get(&number) == Some(&number)));
        assert_eq!(all.insert(7, 8), Some(7));
        assert_eq!(*all.get_or_default(7), 8);
        assert_eq!(all.remove(&7), Some(8));
        assert_eq!(all.remove(&7), None);
        assert_eq!((all.len(), all.iter().count()), (25599, 25599));
        let fullest = all.shelves.iter().map(|shelf| shelf.len()).max();
        assert!(fullest < Some(200), "{fullest:?}");
    }
}
