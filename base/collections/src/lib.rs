//! Generic collections that cause fewer cache misses than the standard ones, for state that is
//! evicted between accesses, as with 10,000 busy topics.
//!
//! A cache miss costs hundreds of instructions, and chained pointers miss one after another.
//!
//! | Number of elements | Use | Pointers to follow |
//! | --- | --- | --- |
//! | usually one, sometimes thousands (subscriptions, pending appends) | [`SmallMap`], [`SmallQueue`] | none for the first |
//! | very many, unordered (topics, ledgers) | [`SegmentedMap`] | two, against five for a tree |
//!
//! When upcoming accesses are known, [`prefetch()`] overlaps their misses.

mod prefetch;
mod segmented_map;
mod small_map;
mod small_queue;

pub use prefetch::prefetch;
pub use segmented_map::SegmentedMap;
pub use small_map::SmallMap;
pub use small_queue::SmallQueue;

#[cfg(test)]
mod tests;
