//! Appends. The entries of a ledger that arrive together, or while earlier ones are in flight, form
//! one batch.

use super::batch::{self, ENTRY_PREFIX_BYTES, Label};
use super::index::{ENTRY_BYTES, Index};
use super::{Caller, Ledgers};
use crate::lock;
use crate::record::Span;
use async_nats::Subject;
use hulse_ledger_store::{LedgerError, LedgerReply};
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// With this many batches of a ledger in flight, the next is written only once it is full.
const BATCHES_IN_FLIGHT: usize = 4;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum WriterState {
    Open,
    Sealing,
    Fenced,
}

pub(super) struct Writer {
    ledger: i64,
    subject: Subject,
    caller: Arc<Caller>,
    state: WriterState,
    /// The confirmed entries.
    index: Index,
    next_entry: i64,
    /// The bytes of the entries before `next_entry`.
    length: u64,
    /// The body of the next batch, and its number of entries.
    batch: (Vec<u8>, i64),
    batches_in_flight: usize,
}

/// The writer, if the ledger is open and the caller has created it.
pub(super) fn writable<'a>(
    writer: Option<&'a mut Writer>,
    ledger: i64,
    caller: &Arc<Caller>,
) -> Result<&'a mut Writer, LedgerError> {
    match writer.filter(|writer| Arc::ptr_eq(&writer.caller, caller)) {
        Some(writer) if writer.state == WriterState::Open => Ok(writer),
        Some(writer) if writer.state == WriterState::Fenced => Err(LedgerError::Fenced(ledger)),
        _ => {
            let reason = "it is not open for writing here".to_owned();
            Err(LedgerError::NotAllowed(ledger, reason))
        }
    }
}

impl Ledgers {
    pub(super) fn append(
        self: &Arc<Self>,
        caller: &Arc<Caller>,
        writer: Option<&mut Writer>,
        ledger: i64,
        entry: i64,
        body: &[u8],
    ) {
        let added = writable(writer, ledger, caller).and_then(|it| it.add(entry, body, self));
        if added.is_err() {
            let caller = Arc::clone(caller);
            let reply = LedgerReply::Appended {
                ledger,
                entry,
                result: added,
            };
            // After the replies to earlier appends.
            self.log.after_writes(move || caller.reply(vec![reply]));
        }
    }

    fn on_stored(self: &Arc<Self>, ledger: i64, label: Label, span: Span) {
        if let Some(writer) = lock(&self.writers).get_mut(&ledger) {
            writer.index.add(label, span);
            writer.batches_in_flight -= 1;
            writer.flush_if_due(self);
        }
    }
}

impl Writer {
    pub fn new(ledger: i64, subject: Subject, caller: Arc<Caller>) -> Writer {
        Writer {
            ledger,
            subject,
            caller,
            state: WriterState::Open,
            index: Index::default(),
            next_entry: 0,
            length: 0,
            batch: (Vec::new(), 0),
            batches_in_flight: 0,
        }
    }

    pub fn index(&self) -> &Index {
        &self.index
    }

    fn add(&mut self, entry: i64, body: &[u8], ledgers: &Arc<Ledgers>) -> Result<(), LedgerError> {
        if entry != self.next_entry {
            self.flush(ledgers);
            let reason = format!("the next entry is {}, not {entry}", self.next_entry);
            return Err(LedgerError::NotAllowed(self.ledger, reason));
        }
        let bytes = ENTRY_PREFIX_BYTES + body.len();
        if self.batch.0.len() + bytes > ledgers.stream.body_bytes_max() {
            self.flush(ledgers);
        }
        batch::push(&mut self.batch.0, body);
        self.batch.1 += 1;
        self.next_entry += 1;
        self.length += body.len() as u64;
        (self.caller.unconfirmed_bytes).fetch_add(bytes + ENTRY_BYTES, Ordering::Relaxed);
        Ok(())
    }

    pub fn flush_if_due(&mut self, ledgers: &Arc<Ledgers>) {
        if self.batches_in_flight < BATCHES_IN_FLIGHT {
            self.flush(ledgers);
        }
    }

    fn flush(&mut self, ledgers: &Arc<Ledgers>) {
        let (body, count) = std::mem::take(&mut self.batch);
        if count == 0 {
            return;
        }
        self.batches_in_flight += 1;
        let label = Label {
            first: self.next_entry - count,
            count,
            length: self.length,
            confirmed: self.index.entries(),
        };
        let cost = body.len() + count as usize * ENTRY_BYTES;
        let (ledger, caller, store) = (self.ledger, Arc::clone(&self.caller), Arc::clone(ledgers));
        let on_stored = move |span| {
            store.on_stored(ledger, label, span);
            caller.unconfirmed_bytes.fetch_sub(cost, Ordering::Relaxed);
            let confirm = |entry| LedgerReply::Appended {
                ledger,
                entry,
                result: Ok(()),
            };
            caller.reply((label.first..label.end()).map(confirm).collect());
        };
        (ledgers.log).write(&self.subject, &label.numbers(), body.into(), on_stored);
    }

    /// Writes the accepted entries and accepts no more.
    pub fn close(&mut self, state: WriterState, ledgers: &Arc<Ledgers>) {
        self.state = state;
        self.flush(ledgers);
    }

    /// Closes the ledger and returns its index.
    pub fn seal(&mut self, last_entry: i64, ledgers: &Arc<Ledgers>) -> Result<Index, LedgerError> {
        let (confirmed, appended) = (self.index.entries(), self.next_entry);
        if last_entry != confirmed - 1 || appended != confirmed {
            let reason = format!(
                "it cannot be sealed after entry {last_entry}: {confirmed} of {appended} entries \
                 are confirmed"
            );
            return Err(LedgerError::NotAllowed(self.ledger, reason));
        }
        self.close(WriterState::Sealing, ledgers);
        Ok(self.index.clone())
    }
}
