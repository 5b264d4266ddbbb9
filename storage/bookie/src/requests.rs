//! Bookie requests and replies, and batch processing.
//!
//! In production one thread owns the [`Bookie`]. It passes all queued requests to [`Bookie::step`],
//! so that they share one sync. `Read`s go to other threads, each with a [`BookieReader`].

use bytes::Bytes;
use hulse_ledger_store::{Entry, LedgerError, OpId};

use crate::bookie::Bookie;
use crate::read::BookieReader;

/// A request to a bookie.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum BookieRequest {
    /// Appends the next entry; fields as in `LedgerRequest::Append`.
    Append {
        ledger: i64,
        entry: i64,
        last_confirmed: i64,
        length: u64,
        body: Bytes,
    },
    /// See [`BookieReader::read`]. Can be handled on any thread.
    Read {
        op_id: OpId,
        ledger: i64,
        first: i64,
        last: i64,
        bytes_max: usize,
    },
    /// See [`BookieReader::last_entry`]. Observes all earlier appends. `is_new`: the ledger was
    /// created by this process.
    LastEntry {
        op_id: OpId,
        ledger: i64,
        is_new: bool,
    },
    /// See [`Bookie::delete_ledger`].
    DeleteLedger { op_id: OpId, ledger: i64 },
    /// Lists the ledgers that have entries on this bookie.
    Ledgers { op_id: OpId },
}

/// A reply from a bookie.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum BookieReply {
    /// Reply to `Append`. Replies for one ledger are in entry order.
    Appended {
        ledger: i64,
        entry: i64,
        result: Result<(), LedgerError>,
    },
    /// Reply to `Read`.
    Read {
        op_id: OpId,
        ledger: i64,
        first: i64,
        result: Result<Vec<Entry>, LedgerError>,
    },
    /// Reply to `LastEntry`: the last entry id (-1 if none) and the ledger length.
    LastEntry {
        op_id: OpId,
        ledger: i64,
        result: Result<(i64, u64), LedgerError>,
    },
    /// Reply to `DeleteLedger`.
    LedgerDeleted { op_id: OpId, ledger: i64 },
    /// Reply to `Ledgers`, sorted.
    Ledgers { op_id: OpId, ledgers: Vec<i64> },
}

impl BookieRequest {
    /// Whether a [`BookieReader`] can handle this request.
    pub fn is_read(&self) -> bool {
        matches!(self, BookieRequest::Read { .. })
    }
}

impl BookieReply {
    /// Total body size of the entries in this reply.
    pub fn entry_bytes(&self) -> usize {
        match self {
            BookieReply::Read {
                result: Ok(entries),
                ..
            } => entries.iter().map(|entry| entry.body.len()).sum(),
            _ => 0,
        }
    }
}

impl BookieReader {
    /// Handles a `Read`. Returns `None` for other requests.
    pub fn handle_read(&self, request: &BookieRequest) -> Option<BookieReply> {
        let BookieRequest::Read {
            op_id,
            ledger,
            first,
            last,
            bytes_max,
        } = *request
        else {
            return None;
        };
        Some(BookieReply::Read {
            op_id,
            ledger,
            first,
            result: self.read(ledger, first, last, bytes_max),
        })
    }
}

impl Bookie {
    /// Handles a batch: first all appends with one sync, then the other requests in order, so that
    /// each observes all earlier appends.
    pub fn step(&mut self, requests: Vec<BookieRequest>) -> Vec<BookieReply> {
        self.prefetch(&requests);
        let mut others = Vec::new();
        for request in requests {
            match request {
                BookieRequest::Append {
                    ledger,
                    entry,
                    last_confirmed,
                    length,
                    body,
                } => self.append(ledger, entry, last_confirmed, length, body),
                other => others.push(other),
            }
        }
        let appended = self.commit().into_iter().map(|done| BookieReply::Appended {
            ledger: done.ledger,
            entry: done.entry,
            result: done.result,
        });
        let mut replies: Vec<BookieReply> = appended.collect();
        replies.extend(
            others
                .into_iter()
                .filter_map(|request| self.handle_non_append(request)),
        );
        replies
    }

    /// With thousands of ledgers in a group, their index entries are no longer in the CPU cache.
    fn prefetch(&self, requests: &[BookieRequest]) {
        let ledgers = self.index.read();
        for request in requests {
            if let BookieRequest::Append { ledger, .. } = request
                && let Some(ledger) = ledgers.get(ledger)
            {
                ledger.prefetch();
            }
        }
    }

    fn handle_non_append(&mut self, request: BookieRequest) -> Option<BookieReply> {
        match request {
            BookieRequest::Append { .. } => None,
            BookieRequest::Read { .. } => self.reader().handle_read(&request),
            BookieRequest::LastEntry {
                op_id,
                ledger,
                is_new,
            } => Some(BookieReply::LastEntry {
                op_id,
                ledger,
                result: match is_new {
                    true => self.reader().last_indexed_entry(ledger),
                    false => self.last_entry(ledger),
                },
            }),
            BookieRequest::DeleteLedger { op_id, ledger } => {
                self.delete_ledger(ledger);
                Some(BookieReply::LedgerDeleted { op_id, ledger })
            }
            BookieRequest::Ledgers { op_id } => Some(BookieReply::Ledgers {
                op_id,
                ledgers: self.ledgers(),
            }),
        }
    }
}
