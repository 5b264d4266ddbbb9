//! The bookie's entry log: checksummed append-only segments with group commit, on the `Disk` trait.
//!
//! This crate is responsible for the durability of entries. It reports each entry's location and
//! the results of recovery; the caller decides which ledgers and segments are live. Read this page,
//! then [`record`], [`log`] and [`recover`].
//!
//! # Files
//! ```text
//! MANIFEST                      format version, features, store id, segment number ceiling
//! INVENTORY                     a bookie's log only: the segments that must exist
//! segments/%016x.seg            a segment: header block, records, index footer
//! segments/%016x.spare          a spare: a preallocated file for a future segment
//! segments/%016x.prep           a spare being created; removed at startup
//! segments/%016x.survivors      a compacted segment being written; removed at startup
//! segments/%016x.unread         empty marker: the segment's tail was unreadable
//! segments/%016x.poisoned-%08x  empty marker: a write failed; confirmed records end at this offset
//! ```
//! A segment's number is also its generation. The counter's ceiling is made durable before any
//! number below it is used, so numbers are never reused, even after a crash.
//!
//! # Why recovery is correct
//! **A group** is the part of one commit that falls into one segment: one vectored write and one
//! sync. A commit is confirmed only after that sync returns, and only then is the next group
//! written. A segment is started only after the previous one has a synced footer or a poison
//! marker.
//!
//! **Proof of sync.** Every record stores the offset at which its group starts. A valid record
//! therefore proves that everything before that offset, and every earlier segment, was synced. A
//! valid footer proves this for all records of its segment, and a valid header for the segment it
//! names as predecessor.
//!
//! **Damage at offset `x`** therefore has two cases. If `x` is proven synced, the disk lost durable
//! data: that entry returns an error and all others stay readable. Otherwise `x` is in the last
//! group of the last segment, which is treated as unconfirmed, and the log is truncated at `x`. (If
//! nothing was written after a confirmed group, bit rot in it cannot be distinguished from a torn
//! write. An idle log therefore gets a sync marker, [`DiskLog::mark_synced`].) Records of that group
//! after `x` are dropped too, so that no ledger has a gap.
//!
//! **The unproven tail.** The retained part of the last group may exist only in the page cache: the
//! process crashed, or its sync failed, which a later sync does not repair. Recovery rewrites these
//! bytes in place and syncs them before exposing them.
//!
//! **An unreadable tail.** Groups are contiguous. If the data at `x` is readable and is not a
//! record, nothing confirmed follows it, even if later data is unreadable. If the data at `x` is
//! unreadable, confirmed entries may follow. The segment is then left unsealed with a marker file,
//! and the log continues in a new segment. Every startup recovers it as if it were the last
//! segment, until its tail is readable (`unreadable_tails`).
//!
//! **A failed write or sync** leaves the file's contents unknown, and a later sync does not repair
//! that. The group is still in memory, so a marker records where the file's confirmed records end,
//! and the group is written to a new file (`poisoned`). If that also fails, the disk is considered
//! faulty and the log rejects further writes.
//!
//! **Compaction** copies the live entries of mostly dead segments into a separate segment. It gets
//! its final name only when complete and synced, so it needs no proof of sync. It is numbered like
//! other segments but proves nothing about them ([`compaction`]). Until the sources are removed,
//! either copy of an entry is valid.
//!
//! **Stale records.** A recovered segment is sealed and never appended to; new records go to a
//! segment with a new number. Checksums are seeded with the store id, segment number and offset, so
//! records left after `x`, left in a recycled file or copied elsewhere are never accepted. A client
//! cannot forge a record inside a message body without guessing the random store id.

mod active;
pub mod compaction;
pub mod error;
mod file_cache;
pub mod file_names;
pub mod footer;
mod group;
pub mod header;
mod inventory;
pub mod log;
pub mod manifest;
mod poisoned;
pub mod record;
pub mod recover;
mod scan;
pub mod segment;
pub mod settings;
pub mod spare_pool;
mod unreadable_tails;

pub use compaction::CompactionWriter;
pub use error::{LogError, ReadError};
pub use footer::Run;
pub use log::{CommitResult, DiskLog, SealedSegment};
pub use record::{Location, Record, StoredEntry};
pub use recover::{RecoveredSegment, Recovery};
pub use segment::Segment;
pub use settings::{LogKind, LogSettings};
pub use spare_pool::SparePool;
