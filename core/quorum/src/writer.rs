//! A ledger that this client created: its appends, ensemble changes and sealing.

use std::sync::Arc;

use bytes::Bytes;
use hulse_bookkeeper_wire::frame::ADD_OVERHEAD_BYTES;
use hulse_bookkeeper_wire::{EntryHeader, metadata};
use hulse_model::ledger::{LedgerError, LedgerReply, ReplicationStats};
use hulse_model::metadata::{Expect, MetadataReply};
use hulse_model::{Instant, OpId};

use crate::append_cost;
use crate::bookies::BookieIndex;
use crate::connections::{Channel, Connections, Failure};
use crate::context::{Caller, Context};
use crate::ledger::{Ledger, Update};
use crate::replication::Replication;

/// A ledger takes no more ensemble changes once its metadata is this large. ZooKeeper allows 1 MB.
const METADATA_BYTES_MAX: usize = 256 * 1024;

#[derive(Debug)]
enum State {
    Open,
    /// Appends fail with this error. The ledger can still be sealed.
    Failed(LedgerError),
    /// The request, and the last entry and length to store.
    Sealing(OpId, (i64, u64)),
    Sealed,
    /// The ledger was recovered or deleted.
    Fenced,
}

/// What a reader needs to know about a ledger that this client writes.
pub(crate) struct Progress {
    pub(crate) ledger: Arc<Ledger>,
    pub(crate) confirmed: i64,
    /// The bytes up to `confirmed`.
    pub(crate) length: u64,
    /// Whether no later entry has been sent.
    pub(crate) is_complete: bool,
}

#[derive(Debug)]
pub(crate) struct Writer {
    /// The metadata as last read or written.
    stored: Arc<Ledger>,
    replication: Replication,
    state: State,
    update: Option<Box<Update>>,
    /// After a metadata error, the next attempt waits for the timer.
    is_update_delayed: bool,
    /// The update changes nothing. It shows that the metadata store takes writes, before a move to a
    /// better rack makes appends wait for one.
    is_probing: bool,
    length: u64,
    used_at: Instant,
}

impl Writer {
    pub(crate) fn new(stored: Arc<Ledger>, ctx: &Context) -> Writer {
        let mut replication = Replication::new(&stored, Channel::Write, -1);
        replication.skip_absent(&ctx.bookies);
        Writer {
            replication,
            stored,
            state: State::Open,
            update: None,
            is_update_delayed: false,
            is_probing: false,
            length: 0,
            used_at: ctx.now.instant,
        }
    }

    pub(crate) fn progress(&self) -> Progress {
        Progress {
            ledger: Arc::clone(&self.stored),
            confirmed: self.replication.confirmed(),
            length: self.length,
            is_complete: matches!(self.state, State::Open) && self.replication.is_idle(),
        }
    }

    pub(crate) fn used_at(&self) -> Instant {
        self.used_at
    }

    pub(crate) fn is_sealed(&self) -> bool {
        matches!(self.state, State::Sealed)
    }

    pub(crate) fn is_fenced(&self) -> bool {
        matches!(self.state, State::Fenced)
    }

    /// Whether a metadata write of this writer may be what closed the ledger.
    pub(crate) fn is_sealing(&self) -> bool {
        matches!(self.state, State::Sealing(..))
    }

    pub(crate) fn needs_timer(&self) -> bool {
        matches!(self.state, State::Open) && self.replication.uncommitted_fragment().is_some()
    }

    pub(crate) fn append(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        header: EntryHeader,
        body: Bytes,
    ) {
        let EntryHeader { ledger, entry, .. } = header;
        let next = self.replication.next_entry();
        let header = EntryHeader {
            last_confirmed: self.replication.confirmed(),
            ..header
        };
        let encoded = self.stored.digester.encode(header, body);
        let (size, limit) = (
            encoded.size() + ADD_OVERHEAD_BYTES,
            ctx.settings.frame_bytes_max,
        );
        let not_allowed = |text| LedgerError::NotAllowed(ledger, text);
        let error = match &self.state {
            State::Open if entry != next => not_allowed(format!("entry {entry} instead of {next}")),
            // The bookies would close their connections, failing the appends of all ledgers.
            State::Open if size > limit => not_allowed(format!(
                "entry {entry} needs a frame of {size} bytes, but bookies accept {limit}"
            )),
            State::Open => {
                self.used_at = ctx.now.instant;
                ctx.unconfirmed_bytes += append_cost(encoded.tail().len());
                if self.update.is_none() && self.replication.check_spread(ctx) {
                    self.is_probing = true;
                    self.start_update(ctx, self.stored.metadata());
                }
                self.replication.push(ctx, connections, encoded);
                return self.advance(ctx, connections);
            }
            State::Failed(error) => error.clone(),
            _ => not_allowed("it is sealed".to_owned()),
        };
        // Replies keep their order, so the earlier appends fail too.
        if !self.replication.is_idle() {
            self.fail(ctx, error.clone());
        }
        let result = Err(error);
        ctx.reply(LedgerReply::Appended {
            ledger,
            entry,
            result,
        });
    }

    pub(crate) fn on_added(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        bookie: BookieIndex,
        entry: i64,
        result: Result<(), Failure>,
    ) {
        match result {
            // The metadata decides the outcome of a seal.
            Err(Failure::Fenced) if !self.is_sealing() => self.fence(ctx),
            _ => {
                self.replication.on_added(bookie, entry, result.is_ok());
                self.replication
                    .resend_early(ctx, connections, entry..=entry);
                self.advance(ctx, connections);
            }
        }
    }

    pub(crate) fn on_timer(&mut self, ctx: &mut Context, connections: &mut Connections) {
        self.is_update_delayed = false;
        self.advance(ctx, connections);
    }

    pub(crate) fn seal(&mut self, ctx: &mut Context, op_id: OpId, end: (i64, u64)) {
        let (ledger, confirmed) = (self.stored.id, self.replication.confirmed());
        let text = if self.is_sealing() {
            "it is being sealed".to_owned()
        } else if !self.replication.is_idle() {
            "it has unconfirmed appends".to_owned()
        } else if end.0 != confirmed {
            format!("its last entry is {confirmed}, not {}", end.0)
        } else {
            self.state = State::Sealing(op_id, end);
            self.is_update_delayed = false;
            return self.update_metadata(ctx);
        };
        let result = Err(LedgerError::NotAllowed(ledger, text));
        ctx.reply(LedgerReply::Sealed {
            op_id,
            ledger,
            result,
        });
    }

    pub(crate) fn fence(&mut self, ctx: &mut Context) {
        self.fail(ctx, LedgerError::Fenced(self.stored.id));
        self.state = State::Fenced;
    }

    /// Fails the unconfirmed appends, a pending seal and all later appends.
    fn fail(&mut self, ctx: &mut Context, error: LedgerError) {
        let ledger = self.stored.id;
        for pending in self.replication.abort() {
            ctx.unconfirmed_bytes -= append_cost(pending.entry.tail().len());
            let (entry, result) = (pending.entry.header().entry, Err(error.clone()));
            ctx.reply(LedgerReply::Appended {
                ledger,
                entry,
                result,
            });
        }
        if let State::Sealing(op_id, _) = self.state {
            let result = Err(error.clone());
            ctx.reply(LedgerReply::Sealed {
                op_id,
                ledger,
                result,
            });
        }
        self.state = State::Failed(error);
    }

    /// Confirms what it can, and replaces the bookies that it should.
    pub(crate) fn advance(&mut self, ctx: &mut Context, connections: &mut Connections) {
        while let Some(pending) = self.replication.pop_confirmed() {
            let EntryHeader {
                ledger,
                entry,
                length,
                ..
            } = pending.entry.header();
            self.length = length;
            ctx.unconfirmed_bytes -= append_cost(pending.entry.tail().len());
            let micros = ctx.now.instant.since(pending.queued_at).as_micros() as u64;
            let bounds = ReplicationStats::ADD_LATENCY_BOUNDS_MICROS;
            ctx.stats.add_latency_buckets[bounds.partition_point(|bound| *bound < micros)] += 1;
            ctx.stats.add_latency_sum_micros += micros;
            ctx.reply(LedgerReply::Appended {
                ledger,
                entry,
                result: Ok(()),
            });
        }
        match self.replication.repair(ctx, connections) {
            Ok(()) => self.update_metadata(ctx),
            Err(error) => self.fail(ctx, error),
        }
    }

    /// Writes the uncommitted fragment and the seal, if any, on top of the stored metadata. That
    /// keeps the changes that auto-recovery has made to earlier fragments.
    fn update_metadata(&mut self, ctx: &mut Context) {
        let is_needed = self.is_sealing() || self.needs_timer();
        if !is_needed || self.update.is_some() || self.is_update_delayed {
            return;
        }
        let (ledger, mut wanted) = (self.stored.id, self.stored.metadata());
        if let Some(fragment) = self.replication.uncommitted_fragment() {
            fragment.apply(&ctx.bookies, &mut wanted);
        }
        if let State::Sealing(_, (last_entry, length)) = self.state {
            wanted = metadata::closed(wanted, last_entry, length);
        } else if metadata::encode(&wanted).len() > METADATA_BYTES_MAX {
            let text = format!("ledger {ledger} has had too many ensemble changes");
            return self.fail(ctx, LedgerError::Io(text));
        }
        self.start_update(ctx, wanted);
    }

    fn start_update(&mut self, ctx: &mut Context, wanted: metadata::LedgerMetadataFormat) {
        let (ledger, expect) = (self.stored.id, Expect::Version(self.stored.version));
        self.update = Some(Box::new(Update::start(
            ctx,
            Caller::Writer(ledger),
            ledger,
            expect,
            wanted,
        )));
    }

    pub(crate) fn on_metadata(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        reply: MetadataReply,
    ) {
        let Some(result) = self
            .update
            .as_ref()
            .and_then(|update| update.on_reply(ctx, reply))
        else {
            return;
        };
        self.update = None;
        let was_probing = std::mem::take(&mut self.is_probing);
        match result {
            Ok(stored) => self.stored = stored,
            Err(LedgerError::NoSuchLedger(_)) => return self.fence(ctx),
            Err(error) if self.is_sealing() => return self.fail(ctx, error),
            Err(_) => {
                self.is_update_delayed = self.needs_timer();
                return;
            }
        }
        let ledger = self.stored.id;
        if let State::Sealing(op_id, end) = self.state
            && self.stored.end() == Some(end)
        {
            self.state = State::Sealed;
            return ctx.reply(LedgerReply::Sealed {
                op_id,
                ledger,
                result: Ok(()),
            });
        }
        if !self.stored.is_open() {
            return self.fence(ctx);
        }
        let fragment = self.stored.last_fragment();
        if self.replication.uncommitted_fragment() == Some(fragment) {
            let (first, ids) = (fragment.first, ctx.bookies.ids(&fragment.ensemble));
            tracing::info!("ledger {ledger} continues on {ids:?} from entry {first}");
            ctx.stats.ensemble_changes += 1;
            self.replication.commit_fragment();
            self.replication
                .resend_early(ctx, connections, first..=i64::MAX);
        }
        if was_probing && matches!(self.state, State::Open) {
            self.replication.spread(ctx, connections);
        }
        self.advance(ctx, connections);
    }
}
