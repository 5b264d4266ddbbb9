//! BookKeeper's formats: the frames of its protocol, entries, ledger metadata and bookie
//! registrations. Does no I/O.
//!
//! Start with [`entry`], then [`frame`] for the client's side and [`server`] for the bookie's.

pub mod entry;
pub mod extensions;
pub mod frame;
pub mod metadata;
pub mod recovery_keys;
pub mod registration;
pub mod server;
pub mod start_tls;
pub mod text_format;

#[expect(missing_docs, reason = "generated; the names are BookKeeper's")]
mod proto {
    include!(concat!(env!("OUT_DIR"), "/bookkeeper.rs"));
}

pub use entry::{DigestType, Digester, EncodedEntry, EntryHeader, MasterKey};
pub use frame::{FrameError, Request, Response, Status};

#[cfg(test)]
mod tests;
