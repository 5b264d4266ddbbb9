//! An in-memory bookie for tests and simulations. Everything that it confirms counts as durable, so
//! a crash is modelled by dropping its connections.

use std::collections::BTreeMap;

use bytes::Bytes;
use hulse_bookkeeper_wire::extensions::{IDENTITY_LEDGER, encode_identity};
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::{EncodedEntry, EntryHeader, MasterKey, Request, Response, Status};

#[derive(Clone, Debug)]
struct StoredLedger {
    master_key: MasterKey,
    is_fenced: bool,
    entries: BTreeMap<i64, Bytes>,
}

/// An in-memory bookie.
#[derive(Clone, Debug, Default)]
pub struct ModelBookie {
    ledgers: BTreeMap<i64, StoredLedger>,
    is_read_only: bool,
    identity: Option<String>,
}

impl ModelBookie {
    /// Serves a request.
    pub fn handle(&mut self, request: Request) -> Response {
        match request {
            Request::Add {
                master_key,
                entry: encoded,
                recovery,
                high_priority,
            } => {
                let EntryHeader { ledger, entry, .. } = encoded.header();
                let result = match self.is_read_only && !high_priority {
                    true => Err(Status::READ_ONLY),
                    false => self.add(master_key, &encoded, recovery),
                };
                Response::Add {
                    ledger,
                    entry,
                    result,
                }
            }
            Request::Read {
                ledger,
                entry,
                fence,
                ..
            } => {
                let result = self.read(ledger, entry, fence);
                Response::Read {
                    ledger,
                    entry,
                    result,
                }
            }
        }
    }

    /// Sets whether ordinary adds are refused, as on a full disk.
    pub fn set_read_only(&mut self, is_read_only: bool) {
        self.is_read_only = is_read_only;
    }

    /// Makes it answer identity requests, as Hulse's bookies do.
    pub fn set_identity(&mut self, identity: &str) {
        self.identity = Some(identity.to_owned());
    }

    /// The stored entries of a ledger.
    #[must_use]
    pub fn entries(&self, ledger: i64) -> Option<&BTreeMap<i64, Bytes>> {
        Some(&self.ledgers.get(&ledger)?.entries)
    }

    /// The stored entries of a ledger, for injecting loss or damage.
    pub fn entries_mut(&mut self, ledger: i64) -> Option<&mut BTreeMap<i64, Bytes>> {
        Some(&mut self.ledgers.get_mut(&ledger)?.entries)
    }

    /// Drops the other ledgers, as garbage collection does.
    pub fn retain_ledgers(&mut self, mut is_kept: impl FnMut(i64) -> bool) {
        self.ledgers.retain(|ledger, _| is_kept(*ledger));
    }

    fn add(&mut self, key: MasterKey, entry: &EncodedEntry, recovery: bool) -> Result<(), Status> {
        let stored = self.open(entry.header().ledger, key)?;
        if stored.is_fenced && !recovery {
            return Err(Status::FENCED);
        }
        stored
            .entries
            .insert(entry.header().entry, entry.to_bytes());
        Ok(())
    }

    fn read(&mut self, ledger: i64, entry: i64, fence: Option<MasterKey>) -> Result<Bytes, Status> {
        if let (IDENTITY_LEDGER, Some(identity)) = (ledger, &self.identity) {
            return Ok(encode_identity(identity).to_bytes());
        }
        if let Some(master_key) = fence {
            self.open(ledger, master_key)?.is_fenced = true;
        }
        let entries = self.entries(ledger).ok_or(Status::NO_LEDGER)?;
        let found = match entry {
            LAST_ENTRY => entries.values().next_back(),
            _ => entries.get(&entry),
        };
        found.cloned().ok_or(Status::NO_ENTRY)
    }

    fn open(&mut self, ledger: i64, master_key: MasterKey) -> Result<&mut StoredLedger, Status> {
        let stored = self.ledgers.entry(ledger).or_insert_with(|| StoredLedger {
            master_key,
            is_fenced: false,
            entries: BTreeMap::new(),
        });
        match stored.master_key == master_key {
            true => Ok(stored),
            false => Err(Status::UNAUTHORIZED),
        }
    }
}
