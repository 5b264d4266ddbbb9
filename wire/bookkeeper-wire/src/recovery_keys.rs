//! The keys below `underreplication` that several kinds of process use.
//!
//! ```text
//! ledgers/xxxx/xxxx/xxxx/xxxx/urL%010d  BookKeeper's mark: replica: "<bookie>" ..., ctime: <milliseconds>
//! restore                               Hulse's: the evidence of a restore that is not accepted yet
//! placement/<cluster>                   Hulse's: the brokers' quorum and rack rule, as JSON
//! generations/<bookie>                  Hulse's: number: <generation>, acceptance: <milliseconds>
//! ```

use bytes::Bytes;

use crate::text_format::{self, string_field};

/// What is refused while [`restore_path`] exists, and how that ends.
pub const RESTORE_PENDING: &str = "the metadata store was restored from a backup, and the cluster \
    serves nothing until 'hulse cluster accept-restore' is run";

/// The key that suspends a cluster whose metadata is older than its bookies.
#[must_use]
pub fn restore_path(root: &str) -> String {
    format!("{root}/underreplication/restore")
}

/// The parent of the cookies. A bookie has one from its first start until it is decommissioned.
#[must_use]
pub fn cookies_path(root: &str) -> String {
    format!("{root}/cookies")
}

/// The key of a bookie's [`StoredGeneration`].
#[must_use]
pub fn generation_path(root: &str, bookie: &str) -> String {
    format!("{root}/underreplication/generations/{bookie}")
}

/// How far the metadata store has seen a bookie's disk advance.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StoredGeneration {
    /// 0 if the key is missing.
    pub number: u64,
    /// Identifies the run of `hulse cluster accept-restore` that has allowed the number to be behind
    /// the disk's, or 0.
    pub acceptance: u64,
}

impl StoredGeneration {
    /// Decodes the key's value.
    #[must_use]
    pub fn decode(value: &[u8]) -> StoredGeneration {
        let field = |name| text_format::value(value, name).and_then(|text| text.parse().ok());
        StoredGeneration {
            number: field("number").unwrap_or(0),
            acceptance: field("acceptance").unwrap_or(0),
        }
    }

    /// The key's value.
    #[must_use]
    pub fn encode(self) -> Bytes {
        format!("number: {}\nacceptance: {}\n", self.number, self.acceptance).into()
    }
}

/// The key that marks a ledger as under-replicated.
#[must_use]
pub fn mark_path(root: &str, ledger: i64) -> String {
    let [a, b, c, d] = [48, 32, 16, 0].map(|shift| ledger >> shift & 0xffff);
    format!("{root}/underreplication/ledgers/{a:04x}/{b:04x}/{c:04x}/{d:04x}/urL{ledger:010}")
}

/// The mark `old`, which is empty if there is none, with more bookies.
#[must_use]
pub fn extend_mark(old: &[u8], bookies: &[String], now_ms: u64) -> Bytes {
    let mut all = text_format::values(old, "replica");
    all.extend_from_slice(bookies);
    all.sort_unstable();
    all.dedup();
    let replicas: String = all.iter().map(|id| string_field("replica", id)).collect();
    let created_ms = text_format::value(old, "ctime").and_then(|text| text.parse().ok());
    format!("{replicas}ctime: {}\n", created_ms.unwrap_or(now_ms)).into()
}
