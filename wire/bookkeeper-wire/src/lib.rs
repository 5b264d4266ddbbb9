//! BookKeeper's wire protocol, entry format and ledger metadata.

pub mod entry;

pub use entry::DigestType;
