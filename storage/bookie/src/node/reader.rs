//! Answers reads. Clients ask for one entry at a time, so sequential reads fetch the next entries
//! with the same disk access.

use std::collections::VecDeque;

use hulse_bookkeeper_wire::extensions::{INVENTORY_LEDGER, encode_inventory};
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::server::{
    BATCH_ENTRY_BYTES, BATCH_HEAD_BYTES, Read, Reply, Tag, encode_entry_list,
};
use hulse_bookkeeper_wire::{EncodedEntry, EntryHeader, Status};
use hulse_disk_log::StoredEntry;

use super::Lookup;

/// [`NodeReader::read`] stops once its replies have this size.
const RESULT_BYTES_MAX: usize = 1024 * 1024;
/// The number of sequential readers that are followed at a time.
const WINDOWS_MAX: usize = 16;
/// Limits of one read-ahead.
const WINDOW_BYTES_MAX: usize = 256 * 1024;
const WINDOW_IDS_MAX: u32 = 1024;
/// A read that skips at most this many ids is sequential: the others go to other bookies.
const STRIDE_MAX: i64 = 16;

/// A read of one connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReadCall {
    /// Its ledger, its entry and its response header.
    pub tag: Tag,
    /// What it reads.
    pub read: Read,
}

/// The outcome of a series of reads.
#[derive(Debug, Default)]
pub struct ReadResults {
    /// In the order of the requests.
    pub answered: Vec<(Tag, Result<Reply, Status>)>,
    /// Long polls whose LAC has not advanced. Repeat them without a timeout to end the wait.
    pub waiting: Vec<ReadCall>,
    /// The last requests, which did not fit.
    pub unserved: Vec<ReadCall>,
    /// The size of the replies.
    pub bytes: usize,
}

/// Answers reads on one thread.
pub struct NodeReader {
    lookup: Lookup,
    /// The most recently used is last.
    windows: VecDeque<Window>,
}

/// The position of a sequential reader, and the entries after it.
struct Window {
    ledger: i64,
    position: i64,
    /// How many ids the last disk access covered.
    ids: u32,
    entries: VecDeque<StoredEntry>,
}

impl NodeReader {
    /// A reader with an empty cache.
    pub fn new(lookup: Lookup) -> NodeReader {
        NodeReader {
            lookup,
            windows: VecDeque::new(),
        }
    }

    /// Answers reads in order, until the replies exceed a megabyte.
    pub fn read(&mut self, calls: Vec<ReadCall>) -> ReadResults {
        let mut results = ReadResults::default();
        for call in calls {
            if results.bytes >= RESULT_BYTES_MAX {
                results.unserved.push(call);
                continue;
            }
            match self.answer_safely(call).transpose() {
                None => results.waiting.push(call),
                Some(result) => {
                    results.bytes += result.as_ref().map_or(0, Reply::bytes);
                    results.answered.push((call.tag, result));
                }
            }
        }
        results
    }

    /// Clients close a ledger before an entry that enough bookies deny having, so only a complete
    /// index may deny one.
    fn answer_safely(&mut self, call: ReadCall) -> Result<Option<Reply>, Status> {
        // Checked first: a limbo may end, with its entries restored, during the read.
        let is_complete = self.lookup.is_complete(call.tag.ledger);
        match self.answer(call) {
            Err(Status::NO_ENTRY | Status::NO_LEDGER) | Ok(Some(Reply::List(_)))
                if !is_complete =>
            {
                Err(Status::UNKNOWN_LEDGER_STATE)
            }
            answer => answer,
        }
    }

    /// `None` if the call has to wait.
    fn answer(&mut self, call: ReadCall) -> Result<Option<Reply>, Status> {
        let (ledger, entry) = (call.tag.ledger, call.tag.entry);
        Ok(Some(match call.read {
            Read::Entry { .. } if ledger == INVENTORY_LEDGER => {
                let ledgers = self.lookup.inventory(entry);
                Reply::Entry(encode_inventory(entry, &ledgers), None)
            }
            Read::Entry { wants_lac } => {
                let entry = self.entry(ledger, entry)?;
                let lac = wants_lac.then(|| self.lookup.lac(ledger));
                Reply::Entry(entry, lac.transpose()?)
            }
            Read::Batch {
                count_max,
                bytes_max,
            } => Reply::Batch(self.batch(ledger, entry, count_max, bytes_max)?),
            Read::LongPoll {
                previous_lac,
                timeout,
                is_piggyback,
            } => match self.lookup.lac(ledger)? {
                lac if lac <= previous_lac && !timeout.is_zero() => return Ok(None),
                lac if !is_piggyback => Reply::Entry(self.entry(ledger, entry)?, Some(lac)),
                lac if lac <= previous_lac => Reply::Piggyback(lac, None),
                lac => Reply::Piggyback(lac, optional(self.entry(ledger, previous_lac + 1))?),
            },
            Read::Lac => {
                let last = optional(self.entry(ledger, LAST_ENTRY))?;
                match (self.lookup.explicit_lac(ledger), last) {
                    (None, None) => return Err(Status::NO_ENTRY),
                    (explicit, last) => Reply::Lac(explicit.map(|(_, body)| body), last),
                }
            }
            Read::List => Reply::List(encode_entry_list(&self.lookup.entry_ids(ledger)?)),
        }))
    }

    /// An error after the first entry only ends the batch.
    fn batch(
        &mut self,
        ledger: i64,
        first: i64,
        count_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<EncodedEntry>, Status> {
        let first = self.entry(ledger, first)?;
        let mut next = first.header().entry + 1;
        let mut bytes = BATCH_HEAD_BYTES + BATCH_ENTRY_BYTES + first.size();
        let mut entries = vec![first];
        while entries.len() < count_max
            && let Ok(entry) = self.entry(ledger, next)
        {
            bytes += BATCH_ENTRY_BYTES + entry.size();
            if bytes > bytes_max {
                break;
            }
            entries.push(entry);
            next += 1;
        }
        Ok(entries)
    }

    fn entry(&mut self, ledger: i64, entry: i64) -> Result<EncodedEntry, Status> {
        let stored = match entry {
            LAST_ENTRY => {
                let last = self.lookup.last_id(ledger)?;
                self.lookup.records(ledger, last, 1, 0)?.pop()
            }
            // Negative ids hold the ledger's key and state.
            ..0 => return Err(Status::BAD_REQUEST),
            _ => self.through_window(ledger, entry)?,
        };
        let stored = stored.ok_or(Status::IO)?;
        let header = EntryHeader {
            ledger,
            entry: stored.entry,
            last_confirmed: stored.last_confirmed,
            length: stored.length,
        };
        Ok(EncodedEntry::from_parts(header, stored.body))
    }

    fn through_window(&mut self, ledger: i64, entry: i64) -> Result<Option<StoredEntry>, Status> {
        let follows = |window: &Window| {
            window.ledger == ledger && (1..=STRIDE_MAX).contains(&(entry - window.position))
        };
        let found = self.windows.iter().rposition(follows);
        let found = found.and_then(|at| self.windows.remove(at));
        let mut window = found.unwrap_or(Window {
            ledger,
            position: entry,
            ids: 0,
            entries: VecDeque::new(),
        });
        window.position = entry;
        let skipped = window.entries.partition_point(|it| it.entry < entry);
        window.entries.drain(..skipped);
        if window.entries.front().is_some_and(|it| it.entry == entry) {
            // The ledger may have been deleted since.
            self.lookup.with(ledger, |_| ())?;
        } else {
            window.ids = (window.ids * 4).clamp(1, WINDOW_IDS_MAX);
            let found = self
                .lookup
                .records(ledger, entry, window.ids, WINDOW_BYTES_MAX)?;
            window.entries = found.into();
        }
        let stored = window.entries.pop_front();
        if self.windows.len() == WINDOWS_MAX {
            self.windows.pop_front();
        }
        self.windows.push_back(window);
        Ok(stored)
    }
}

/// A striped ledger's entry may be on other bookies.
fn optional(read: Result<EncodedEntry, Status>) -> Result<Option<EncodedEntry>, Status> {
    match read {
        Err(Status::NO_ENTRY) => Ok(None),
        read => read.map(Some),
    }
}
