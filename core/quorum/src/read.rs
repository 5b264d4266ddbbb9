//! Reads a range of entries, many at a time. Each entry is asked of one replica, and of the next
//! after an error, a damaged copy, the speculative read timeout, or once that replica is unresponsive.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use hulse_model::ledger::{Entry, LedgerError};
use hulse_model::{Instant, OpId};

use crate::bookies::BookieIndex;
use crate::connections::{Connections, Failure};
use crate::context::Context;
use crate::ledger::Ledger;
use crate::schedule::{Positions, write_set};

/// The entries in flight start at the minimum and grow with each one received. They are also
/// limited by the bytes that the read may still return.
const WINDOW_MIN: usize = 64;
const WINDOW_MAX: usize = 512;

/// The [`Source::last`] of another client's open ledger, which is read for as far as the bookies have entries.
pub(crate) const END_UNKNOWN: i64 = i64::MAX;

/// Where a read's entries are.
#[derive(Debug)]
pub(crate) struct Source {
    pub(crate) ledger: Arc<Ledger>,
    /// The last entry that may be read.
    pub(crate) last: i64,
    /// The expected size of an entry.
    pub(crate) entry_bytes: usize,
}

#[derive(Debug, Default)]
struct Slot {
    asked: Positions,
    answered: Positions,
    absent: Positions,
    damaged: Positions,
    /// The bookies that have answered without an intact copy, for any of these reasons or an I/O error.
    without_copy: Positions,
    asked_at: Instant,
    body: Option<Bytes>,
}

pub(crate) enum Status {
    Reading,
    Complete,
    /// No replica has supplied the next entry.
    Stuck(LedgerError),
}

#[derive(Debug)]
pub(crate) struct Read {
    op_id: OpId,
    pub(crate) ledger: i64,
    pub(crate) first: i64,
    pub(crate) last: i64,
    bytes_max: usize,
    /// `None` while the ledger's metadata is being read.
    source: Option<Source>,
    entries: Vec<Entry>,
    bytes: usize,
    /// The entries after `entries` that have been asked for.
    slots: VecDeque<Slot>,
}

impl Read {
    pub(crate) fn new(op_id: OpId, ledger: i64, first: i64, last: i64, bytes_max: usize) -> Read {
        Read {
            op_id,
            ledger,
            first,
            last,
            bytes_max,
            source: None,
            entries: Vec::new(),
            bytes: 0,
            slots: VecDeque::new(),
        }
    }

    pub(crate) fn into_entries(self) -> Vec<Entry> {
        self.entries
    }

    fn next_entry(&self) -> i64 {
        self.first.saturating_add(self.entries.len() as i64)
    }

    /// Starts or resumes reading.
    pub(crate) fn start(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        source: Source,
    ) -> Status {
        self.source = Some(source);
        self.advance(ctx, connections)
    }

    /// Stops reading, and returns the version of the metadata that was used.
    pub(crate) fn pause(&mut self) -> Option<i64> {
        self.slots.clear();
        self.source.take().map(|source| source.ledger.version)
    }

    pub(crate) fn on_response(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        bookie: BookieIndex,
        entry: i64,
        result: Result<Bytes, Failure>,
    ) -> Status {
        if let Some(Source { ledger, .. }) = &self.source
            && let Some(position) = ledger.fragment_of(entry).position(bookie)
            && let Ok(offset) = usize::try_from(entry - self.next_entry())
            && let Some(slot) = self.slots.get_mut(offset)
            && slot.body.is_none()
            && slot.asked.without(slot.answered).contains(position)
        {
            slot.answered.insert(position);
            let (id, ensemble) = (ledger.id, &ledger.fragment_of(entry).ensemble);
            let verified = result.map(|stored| ledger.verify(Some(entry), stored));
            if matches!(
                verified,
                Ok(None) | Err(Failure::Unreadable | Failure::Absent | Failure::Forgotten)
            ) {
                slot.without_copy.insert(position);
            }
            match verified {
                Ok(Some((_, body))) => {
                    slot.body = Some(body);
                    // In an open ledger, a copy may still be on its way.
                    let lacking = slot.absent.iter().filter(|_| ledger.end().is_some());
                    ctx.damaged.extend(lacking.map(|at| (id, ensemble[at])));
                }
                Ok(None) => {
                    ctx.bookies[bookie].set_last_error("digest mismatch".to_owned());
                    ctx.damaged.push((id, bookie));
                    slot.damaged.insert(position);
                }
                Err(Failure::Unreadable) => ctx.damaged.push((id, bookie)),
                Err(Failure::Absent) => slot.absent.insert(position),
                Err(_) => {}
            }
            if slot.body.is_none() {
                slot.ask_next(ctx, connections, ledger, entry, self.op_id);
            }
            return self.advance(ctx, connections);
        }
        Status::Reading
    }

    /// Asks another replica for each entry that has waited for the speculative read timeout, or waits
    /// only for unresponsive bookies.
    pub(crate) fn speculate(&mut self, ctx: &mut Context, connections: &mut Connections) {
        let Some(Source { ledger, .. }) = &self.source else {
            return;
        };
        let (now, timeout) = (ctx.now.instant, ctx.settings.speculative_read_timeout);
        for (entry, slot) in (self.next_entry()..=i64::MAX).zip(&mut self.slots) {
            let ensemble = &ledger.fragment_of(entry).ensemble;
            let awaited = slot.asked.without(slot.answered);
            let is_late = !timeout.is_zero() && now.since(slot.asked_at) >= timeout;
            let is_hopeless =
                (awaited.iter()).all(|at| ctx.bookies[ensemble[at]].is_unresponsive());
            if slot.body.is_some() || !(is_late || is_hopeless) {
                continue;
            }
            for position in awaited.iter() {
                ctx.bookies[ensemble[position]].mark_slow(now);
            }
            if slot.ask_next(ctx, connections, ledger, entry, self.op_id) {
                ctx.stats.speculative_reads += 1;
            }
        }
    }

    fn advance(&mut self, ctx: &mut Context, connections: &mut Connections) -> Status {
        let Some(source) = &self.source else {
            return Status::Reading;
        };
        let last = self.last.min(source.last);
        while let Some(body) = self.slots.front_mut().and_then(|slot| slot.body.take()) {
            self.slots.pop_front();
            self.bytes += body.len();
            if self.bytes > self.bytes_max && !self.entries.is_empty() {
                return Status::Complete;
            }
            let entry = self.next_entry();
            self.entries.push(Entry { entry, body });
            if self.bytes >= self.bytes_max || entry == last {
                return Status::Complete;
            }
        }
        let (ledger, next) = (&source.ledger, self.next_entry());
        if let Some(slot) = self.slots.front()
            && slot.answered == write_set(ledger.quorum, next)
        {
            let is_confirmed = source.last != END_UNKNOWN;
            return Status::Stuck(slot.error(ctx, ledger, next, is_confirmed));
        }
        let entry_bytes = self.bytes.checked_div(self.entries.len());
        let entry_bytes = entry_bytes.unwrap_or(source.entry_bytes).max(1);
        let fitting = ((self.bytes_max - self.bytes) / entry_bytes).saturating_add(1);
        let window = (WINDOW_MIN + self.entries.len())
            .min(WINDOW_MAX)
            .min(fitting);
        for entry in (next..=last).take(window).skip(self.slots.len()) {
            let mut slot = Slot::default();
            slot.ask_next(ctx, connections, ledger, entry, self.op_id);
            self.slots.push_back(slot);
        }
        match self.slots.is_empty() {
            true => Status::Complete,
            false => Status::Reading,
        }
    }
}

impl Slot {
    /// Asks the best remaining replica, if there is one. A ledger keeps to one bookie while that
    /// works, so that the bookie's read-ahead is used.
    fn ask_next(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        ledger: &Ledger,
        entry: i64,
        op_id: OpId,
    ) -> bool {
        let (ensemble, now) = (&ledger.fragment_of(entry).ensemble, ctx.now.instant);
        let rank = |position: &usize| {
            let turn = (ledger.id as usize).wrapping_add(*position) % ensemble.len();
            (ctx.bookies[ensemble[*position]].is_slow(now), turn)
        };
        let remaining = write_set(ledger.quorum, entry).without(self.asked);
        let Some(position) = remaining.iter().min_by_key(rank) else {
            return false;
        };
        self.asked.insert(position);
        self.asked_at = now;
        connections.read(ctx, ensemble[position], (ledger.id, entry), op_id);
        true
    }

    /// Missing copies may come back, so only damage to every copy is final.
    fn error(&self, ctx: &Context, ledger: &Ledger, entry: i64, is_confirmed: bool) -> LedgerError {
        let (id, ensemble) = (ledger.id, &ledger.fragment_of(entry).ensemble);
        let errors = ctx
            .bookies
            .describe_errors(self.asked.iter().map(|at| ensemble[at]));
        if self.damaged == self.asked {
            LedgerError::Corrupt(id, entry, errors)
        } else if is_confirmed && self.without_copy == self.asked {
            LedgerError::NoIntactCopy(id, entry, errors)
        } else {
            LedgerError::Io(format!("no bookie supplied entry {id}:{entry} ({errors})"))
        }
    }
}
