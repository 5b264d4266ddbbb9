//! BookKeeper's wire protocol, entry format and ledger metadata.
