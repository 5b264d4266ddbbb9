//! Recovers a ledger that its writer left open.
//!
//! 1. Marks the metadata as in recovery, which stops the writer's ensemble changes.
//! 2. Fences enough bookies of the last ensemble that no write set can reach its ack quorum.
//! 3. Reads on from the highest entry known to be confirmed, and writes each entry that it finds to
//!    an ack quorum. The ledger ends before the first entry that so many fenced bookies deny having
//!    that it cannot have been confirmed. An error or a timeout never counts as a denial.
//! 4. Closes the metadata. If another recovery has closed it first, that result is adopted.
//!
//! An entry that no bookie can read fails step 3, and step 2 if it is the last. With
//! [`keeps_unreadable_entries`](crate::Settings::keeps_unreadable_entries), it stays in the ledger, where reading
//! it fails. An I/O error proves no fence, but the denials that end step 3 do: the writer can confirm neither that
//! entry nor, as it confirms in order, a later one.

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use hulse_bookkeeper_wire::EncodedEntry;
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::metadata::{self, State};
use hulse_model::ledger::{LedgerError, Quorum};
use hulse_model::metadata::{Expect, MetadataReply};

use crate::bookies::BookieIndex;
use crate::connections::{Channel, Completion, Connections, Failure, Outcome};
use crate::context::{Caller, Context};
use crate::ledger::{self, Fragment, Ledger, Update};
use crate::replication::Replication;
use crate::schedule::{Positions, prevents_ack, write_set, write_sets};

/// The reads in flight start at the minimum, because most ledgers end at once, and grow with each
/// entry found.
const WINDOW_MIN: usize = 2;
const WINDOW_MAX: usize = 64;

/// The most unreadable entries in a row that are kept. A bookie that fails every request would seem to have no end
/// of them.
const UNREADABLE_RUN_MAX: usize = 1000;

/// The last entry and the length.
type End = (i64, u64);

/// `Ok(None)` while the operation continues.
type Step<T> = Result<Option<T>, LedgerError>;

#[derive(Debug)]
enum Phase {
    Loading,
    Marking(Update),
    /// Reading the last entry of each bookie, and the highest confirmed entry seen.
    Fencing(Arc<Ledger>, Probe, i64),
    Copying(Box<Tail>),
    /// Nothing follows the last confirmed entry, so the length must be read from it.
    Measuring(Box<Tail>, Probe),
    Closing(Box<Tail>, Update),
}

#[derive(Debug)]
pub(crate) struct Recovery {
    ledger: i64,
    phase: Phase,
}

impl Recovery {
    pub(crate) fn start(ctx: &mut Context, ledger: i64) -> Recovery {
        ledger::load(ctx, Caller::Recovery(ledger), ledger);
        let phase = Phase::Loading;
        Recovery { ledger, phase }
    }

    /// Returns the closed ledger at the end.
    pub(crate) fn on_metadata(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        reply: MetadataReply,
    ) -> Step<Arc<Ledger>> {
        let loaded = match &self.phase {
            Phase::Marking(update) | Phase::Closing(_, update) => update.on_reply(ctx, reply),
            _ => Some(ledger::on_loaded(ctx, self.ledger, reply)),
        };
        let Some(ledger) = loaded.transpose()? else {
            return Ok(None);
        };
        if ledger.end().is_some() {
            return Ok(Some(ledger));
        }
        self.phase = match std::mem::replace(&mut self.phase, Phase::Loading) {
            _ if ledger.is_open() => {
                let mut marked = ledger.metadata();
                marked.set_state(State::InRecovery);
                let (caller, expect) =
                    (Caller::Recovery(ledger.id), Expect::Version(ledger.version));
                Phase::Marking(Update::start(ctx, caller, ledger.id, expect, marked))
            }
            // Auto-recovery has changed an earlier fragment.
            Phase::Closing(mut tail, _)
                if tail.ledger.last_fragment() == ledger.last_fragment() =>
            {
                tail.ledger = ledger;
                tail.close(ctx)
            }
            _ => {
                let probe = Probe::send(ctx, connections, &ledger, LAST_ENTRY);
                // The entries of earlier fragments were confirmed before the last one began.
                let confirmed = ledger.last_fragment().first - 1;
                Phase::Fencing(ledger, probe, confirmed)
            }
        };
        Ok(None)
    }

    /// Call when a bookie has become unresponsive.
    pub(crate) fn avoid_unresponsive(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
    ) -> Result<(), LedgerError> {
        self.phase = match std::mem::replace(&mut self.phase, Phase::Loading) {
            Phase::Copying(tail) => tail.advance(ctx, connections)?,
            phase => phase,
        };
        Ok(())
    }

    pub(crate) fn on_completion(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        completion: Completion,
    ) -> Result<(), LedgerError> {
        let Completion {
            bookie,
            entry,
            outcome,
            ..
        } = completion;
        self.phase = match (std::mem::replace(&mut self.phase, Phase::Loading), outcome) {
            (Phase::Fencing(ledger, mut probe, confirmed), Outcome::Read(_, result)) => {
                let copy = probe.record(ctx, &ledger, bookie, entry, result);
                let seen = copy.map_or(-1, |copy| copy.header().last_confirmed);
                let (confirmed, quorum) = (confirmed.max(seen), ledger.quorum);
                let mut unfenced = probe.failed;
                if ctx.settings.keeps_unreadable_entries && probe.is_exhausted() {
                    unfenced = unfenced.without(probe.unreadable);
                }
                let fenced = probe.answered.without(unfenced);
                if write_sets(quorum).all(|set| prevents_ack(quorum, set, fenced)) {
                    Tail::new(ledger, confirmed).advance(ctx, connections)?
                } else if probe.is_exhausted() {
                    return Err(probe.error(ctx, &ledger, "too few bookies confirmed the fence"));
                } else {
                    Phase::Fencing(ledger, probe, confirmed)
                }
            }
            (Phase::Copying(mut tail), outcome) => {
                tail.record(ctx, bookie, entry, outcome);
                tail.advance(ctx, connections)?
            }
            (Phase::Measuring(mut tail, mut probe), Outcome::Read(_, result)) => {
                if let Some(copy) = probe.record(ctx, &tail.ledger, bookie, entry, result) {
                    tail.length = Some(copy.header().length);
                    tail.close(ctx)
                } else if !probe.is_exhausted() {
                    Phase::Measuring(tail, probe)
                } else if probe.failed.is_empty() || probe.is_kept_unreadable(ctx) {
                    // The entry is lost. It stays in the ledger, so that reading it fails.
                    tail.close(ctx)
                } else {
                    return Err(probe.error(ctx, &tail.ledger, "its last entry cannot be read"));
                }
            }
            (phase, _) => phase,
        };
        Ok(())
    }
}

/// A fencing read of one entry from all its bookies.
#[derive(Debug)]
struct Probe {
    entry: i64,
    asked: Positions,
    answered: Positions,
    absent: Positions,
    /// Only if the operator accepts a restore. Otherwise these have failed.
    forgotten: Positions,
    failed: Positions,
    /// They have answered with an I/O error or a damaged copy.
    unreadable: Positions,
    /// They have failed in a way that says nothing about their copy.
    unknown: Positions,
    copy: Option<EncodedEntry>,
}

impl Probe {
    fn send(
        ctx: &mut Context,
        connections: &mut Connections,
        ledger: &Ledger,
        entry: i64,
    ) -> Probe {
        let mut asked = Positions::default();
        for (position, bookie) in fragment_of(ledger, entry).ensemble.iter().enumerate() {
            if entry == LAST_ENTRY || write_set(ledger.quorum, entry).contains(position) {
                asked.insert(position);
                connections.fence_and_read(ctx, *bookie, (ledger.id, entry), ledger.master_key);
            }
        }
        Probe {
            entry,
            asked,
            answered: Positions::default(),
            absent: Positions::default(),
            forgotten: Positions::default(),
            failed: Positions::default(),
            unreadable: Positions::default(),
            unknown: Positions::default(),
            copy: None,
        }
    }

    /// Records an answer, and returns its entry if that is intact.
    fn record(
        &mut self,
        ctx: &mut Context,
        ledger: &Ledger,
        bookie: BookieIndex,
        entry: i64,
        result: Result<Bytes, Failure>,
    ) -> Option<&EncodedEntry> {
        let position = fragment_of(ledger, self.entry).position(bookie)?;
        if entry != self.entry || !self.asked.without(self.answered).contains(position) {
            return None;
        }
        self.answered.insert(position);
        let wanted = (entry != LAST_ENTRY).then_some(entry);
        match result {
            Ok(stored) if ledger.verify(wanted, stored.clone()).is_some() => {
                self.copy = EncodedEntry::parse(stored);
                return self.copy.as_ref();
            }
            Ok(_) => {
                ctx.bookies[bookie].set_last_error("digest mismatch".to_owned());
                ctx.damaged.push((ledger.id, bookie));
                self.unreadable.insert(position);
            }
            Err(Failure::Forgotten) if ctx.settings.accepts_restore => {
                self.forgotten.insert(position);
            }
            Err(Failure::Absent) => self.absent.insert(position),
            Err(Failure::Forgotten) => self.failed.insert(position),
            Err(Failure::Unreadable) => {
                self.failed.insert(position);
                self.unreadable.insert(position);
            }
            Err(Failure::Fenced | Failure::Unknown) => {
                self.failed.insert(position);
                self.unknown.insert(position);
            }
        }
        None
    }

    fn is_exhausted(&self) -> bool {
        self.answered == self.asked
    }

    /// Whether every bookie has answered for the entry, and one of them has a bad copy. Call if none has a good one.
    fn is_unreadable(&self) -> bool {
        self.is_exhausted() && self.unknown.is_empty() && !self.unreadable.is_empty()
    }

    fn is_kept_unreadable(&self, ctx: &Context) -> bool {
        ctx.settings.keeps_unreadable_entries && self.is_unreadable()
    }

    /// Whether the entry cannot have been confirmed, or its loss is accepted. A bookie that was restored
    /// together with the metadata store does not know that it has forgotten, so all are heard then.
    fn is_past_end(&self, ctx: &Context, quorum: Quorum) -> bool {
        let may_have_it = self.asked.without(self.absent).without(self.forgotten);
        let waits = ctx.settings.accepts_restore && !self.is_exhausted();
        !waits && prevents_ack(quorum, self.asked, self.absent) || may_have_it.is_empty()
    }

    fn error(&self, ctx: &Context, ledger: &Ledger, text: &str) -> LedgerError {
        let ensemble = &fragment_of(ledger, self.entry).ensemble;
        let named = match self.entry {
            LAST_ENTRY => self.failed,
            _ => self.asked,
        };
        let errors = ctx
            .bookies
            .describe_errors(named.iter().map(|at| ensemble[at]));
        let advice = if self.is_unreadable() && !ctx.settings.keeps_unreadable_entries {
            ". If this lasts, run 'hulse cluster check --repair'"
        } else {
            ""
        };
        LedgerError::Io(format!(
            "ledger {} cannot be recovered: {text} ({errors}){advice}",
            ledger.id
        ))
    }
}

fn fragment_of(ledger: &Ledger, entry: i64) -> &Fragment {
    match entry {
        LAST_ENTRY => ledger.last_fragment(),
        _ => ledger.fragment_of(entry),
    }
}

/// The entries after the last one known to be confirmed.
#[derive(Debug)]
struct Tail {
    /// Entries are read from the ensembles in here, not from their replacements.
    ledger: Arc<Ledger>,
    /// The reads of the entries after those in `replication`.
    probes: VecDeque<Probe>,
    window: usize,
    has_ended: bool,
    /// The unreadable entries that have been kept since the last readable one.
    unreadable_run: usize,
    replication: Replication,
    /// Replacements are stored only on closing. Stored earlier, they would make another recovery
    /// read from bookies that do not have the entries yet.
    fragments: Vec<Fragment>,
    length: Option<u64>,
}

impl Tail {
    fn new(ledger: Arc<Ledger>, confirmed: i64) -> Box<Tail> {
        Box::new(Tail {
            replication: Replication::new(&ledger, Channel::Recovery, confirmed),
            ledger,
            probes: VecDeque::new(),
            window: WINDOW_MIN,
            has_ended: false,
            unreadable_run: 0,
            fragments: Vec::new(),
            length: (confirmed < 0).then_some(0),
        })
    }

    fn record(&mut self, ctx: &mut Context, bookie: BookieIndex, entry: i64, outcome: Outcome) {
        match outcome {
            Outcome::Added(result) => self.replication.on_added(bookie, entry, result.is_ok()),
            Outcome::Read(_, result) => {
                if let Some(probe) = self.probes.iter_mut().find(|probe| probe.entry == entry) {
                    probe.record(ctx, &self.ledger, bookie, entry, result);
                }
            }
        }
    }

    fn advance(
        mut self: Box<Self>,
        ctx: &mut Context,
        connections: &mut Connections,
    ) -> Result<Phase, LedgerError> {
        while let Some(probe) = self.probes.front_mut() {
            if let Some(copy) = probe.copy.take() {
                self.probes.pop_front();
                self.window = WINDOW_MAX.min(self.window + 1);
                self.length = Some(copy.header().length);
                self.unreadable_run = 0;
                self.replication.push(ctx, connections, copy);
            } else if probe.is_past_end(ctx, self.ledger.quorum) {
                self.has_ended = true;
                self.probes.clear();
            } else if probe.is_kept_unreadable(ctx) && self.unreadable_run < UNREADABLE_RUN_MAX {
                if !self.replication.skip_next() {
                    break;
                }
                self.probes.pop_front();
                self.unreadable_run += 1;
            } else if probe.is_exhausted() {
                let text = format!("entry {} may have been confirmed", probe.entry);
                return Err(probe.error(ctx, &self.ledger, &text));
            } else {
                break;
            }
        }
        while !self.has_ended && self.probes.len() < self.window {
            let entry = self.replication.next_entry() + self.probes.len() as i64;
            self.probes
                .push_back(Probe::send(ctx, connections, &self.ledger, entry));
        }
        loop {
            while self.replication.pop_confirmed().is_some() {}
            self.replication.repair(ctx, connections)?;
            let Some(fragment) = self.replication.uncommitted_fragment() else {
                break;
            };
            self.fragments.push(fragment.clone());
            self.replication.commit_fragment();
        }
        Ok(if !self.has_ended || !self.replication.is_idle() {
            Phase::Copying(self)
        } else if self.length.is_some() {
            self.close(ctx)
        } else {
            let last_readable = self.end().0 - self.unreadable_run as i64;
            let probe = Probe::send(ctx, connections, &self.ledger, last_readable);
            Phase::Measuring(self, probe)
        })
    }

    fn end(&self) -> End {
        (self.replication.confirmed(), self.length.unwrap_or(0))
    }

    fn close(self: Box<Self>, ctx: &mut Context) -> Phase {
        let (id, (last_entry, length)) = (self.ledger.id, self.end());
        let mut closed = metadata::closed(self.ledger.metadata(), last_entry, length);
        for fragment in &self.fragments {
            fragment.apply(&ctx.bookies, &mut closed);
        }
        let expect = Expect::Version(self.ledger.version);
        Phase::Closing(
            self,
            Update::start(ctx, Caller::Recovery(id), id, expect, closed),
        )
    }
}
