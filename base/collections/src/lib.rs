//! Owns: how things lie in memory that has gone cold between two visits, as each of ten thousand busy topics has.
//! Never: knows what it holds.
//! Told: keys and things. Says: the same, after fewer waits for memory than the standard collections need.
//! Read first: below; then [`SmallMap`], [`SegmentedMap`].
//!
//! A cold pointer costs as much to follow as some hundred instructions, and each has to arrive before the next is known. So:
//!
//! | where there are | take | pointers to follow |
//! | --- | --- | --- |
//! | mostly one, sometimes thousands (subscriptions of a topic, appends under way) | [`SmallMap`], [`SmallQueue`] | none for the first |
//! | very many, in no order (topics, ledgers) | [`SegmentedMap`] | two, where a tree has five |
//!
//! Whoever knows what the next inputs will need says so with [`prefetch()`], and waits for all of it at once.

mod prefetch;
mod segmented_map;
mod small_map;
mod small_queue;

pub use prefetch::prefetch;
pub use segmented_map::SegmentedMap;
pub use small_map::SmallMap;
pub use small_queue::SmallQueue;

#[cfg(test)]
mod model_tests;
