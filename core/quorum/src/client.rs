//! Routes inputs to the operations that they concern.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hulse_bookkeeper_wire::EntryHeader;
use hulse_bookkeeper_wire::frame::LAST_ENTRY;
use hulse_bookkeeper_wire::recovery_keys::RESTORE_PENDING;
use hulse_io::Rng;
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest, ReplicationStats};
use hulse_model::metadata::MetadataReply;
use hulse_model::{Instant, Now, OpId};

use crate::bookies::{Bookie, Mode};
use crate::connections::{Channel, Completion, Connections, Outcome};
use crate::context::{Caller, Context, ledger_error};
use crate::create::{Create, Created, Ids};
use crate::damage::DamageReports;
use crate::discovery::Discovery;
use crate::ledger::{self, Loaded};
use crate::read::Read;
use crate::reads::Reads;
use crate::recovery::Recovery;
use crate::restore::RestoreReport;
use crate::writer::Writer;
use crate::writers::Writers;
use crate::{Effect, Input, Settings};

/// The longest time between checks for timeouts and retries.
const TIMER_PERIOD_MAX: Duration = Duration::from_millis(250);

/// A BookKeeper client for one caller. It keeps the contract of [`hulse_model::ledger`].
pub struct Client {
    ctx: Context,
    connections: Connections,
    discovery: Discovery,
    /// Requests that arrived before the bookies were first listed.
    early_requests: Vec<LedgerRequest>,
    creates: BTreeMap<OpId, Create>,
    ids: Ids,
    restore: RestoreReport,
    damage: DamageReports,
    writers: Writers,
    /// Each ledger's recovery and the requests that wait for it.
    recoveries: BTreeMap<i64, (Recovery, Vec<OpId>)>,
    reads: Reads,
    deadline: Option<Instant>,
}

impl Client {
    /// Creates a client, whose deadline is due at once. `settings` must pass [`Settings::check`].
    #[must_use]
    pub fn new(settings: Settings, rng: Box<dyn Rng>) -> Client {
        Client {
            ctx: Context::new(settings, rng),
            connections: Connections::default(),
            discovery: Discovery::default(),
            early_requests: Vec::new(),
            creates: BTreeMap::new(),
            ids: Ids::default(),
            restore: RestoreReport::default(),
            damage: DamageReports::default(),
            writers: Writers::default(),
            recoveries: BTreeMap::new(),
            reads: Reads::default(),
            deadline: Some(Instant::default()),
        }
    }

    /// When [`Input::Timeout`] is due.
    #[must_use]
    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    /// The sum of [`append_cost`](crate::append_cost) over the appends that have no reply yet.
    #[must_use]
    pub fn unconfirmed_bytes(&self) -> usize {
        self.ctx.unconfirmed_bytes
    }

    /// The counters, and the numbers of bookies at `now`.
    #[must_use]
    pub fn stats(&self, now: Instant) -> ReplicationStats {
        let count = |is_counted: &dyn Fn(&Bookie) -> bool| {
            let bookies = self.ctx.bookies.iter();
            bookies.filter(|(_, bookie)| is_counted(bookie)).count() as u64
        };
        ReplicationStats {
            writable_bookies: count(&|bookie| bookie.mode() == Mode::Writable),
            read_only_bookies: count(&|bookie| bookie.mode() == Mode::ReadOnly),
            quarantined_bookies: count(&|bookie| bookie.is_quarantined(now)),
            ..self.ctx.stats.clone()
        }
    }

    /// Handles one input and appends its effects.
    pub fn handle(&mut self, now: Now, input: Input, effects: &mut Vec<Effect>) {
        self.ctx.now = now;
        std::mem::swap(&mut self.ctx.effects, effects);
        let ctx = &mut self.ctx;
        match input {
            Input::Request(request) => self.on_request(request),
            Input::Response(id, response) => {
                (self.connections).on_response(ctx, &mut self.discovery, id, response);
            }
            Input::Disconnected(id, reason) => self.connections.on_disconnected(ctx, id, reason),
            Input::Metadata(reply) => self.on_metadata(reply),
            Input::Unresponsive(id) => {
                let bookie = ctx.bookies.intern(&id);
                if ctx.bookies[bookie].on_silence() {
                    self.avoid_unresponsive();
                }
            }
            Input::Timeout => self.on_timer(),
        }
        while let Some(completion) = self.connections.next_completion() {
            self.on_completion(completion);
        }
        while let Some((ledger, bookie)) = self.ctx.damaged.pop() {
            self.damage.report(&mut self.ctx, ledger, bookie);
        }
        if self.deadline.is_none() && self.needs_timer() {
            self.deadline = Some(now.instant.after(self.timer_period()));
        }
        std::mem::swap(&mut self.ctx.effects, effects);
    }

    fn needs_timer(&self) -> bool {
        !self.connections.is_idle()
            || self.writers.need_timer()
            || self.discovery.needs_refresh()
            || self.restore.is_pending()
            || self.ctx.bookies.need_probes()
    }

    /// Whether the metadata is known to be older than the ledgers.
    fn is_suspended(&self) -> bool {
        let is_restored = self.discovery.is_restore_pending() || self.restore.is_pending();
        is_restored && !self.ctx.settings.accepts_restore
    }

    fn timer_period(&self) -> Duration {
        let settings = &self.ctx.settings;
        let timeouts = [settings.request_timeout, settings.speculative_read_timeout];
        let periods = timeouts.into_iter().filter(|timeout| !timeout.is_zero());
        periods.fold(TIMER_PERIOD_MAX, |period, timeout| period.min(timeout / 4))
    }

    /// Moves the appends and recoveries that wait for an unresponsive bookie to another.
    fn avoid_unresponsive(&mut self) {
        let (ctx, connections) = (&mut self.ctx, &mut self.connections);
        self.writers
            .for_each(|writer| writer.advance(ctx, connections));
        let mut failed = Vec::new();
        for (ledger, (recovery, _)) in &mut self.recoveries {
            if let Err(error) = recovery.avoid_unresponsive(ctx, connections) {
                failed.push((*ledger, error));
            }
        }
        for (ledger, error) in failed {
            self.finish_recovery(ledger, Err(error));
        }
    }

    fn on_timer(&mut self) {
        if self.connections.watch_silences(&mut self.ctx) {
            self.avoid_unresponsive();
        }
        let (ctx, connections) = (&mut self.ctx, &mut self.connections);
        self.deadline = None;
        self.discovery.refresh(ctx);
        connections.expire(ctx);
        self.writers
            .for_each_timed(|writer| writer.on_timer(ctx, connections));
        self.reads.speculate(ctx, connections);
        self.restore.write(ctx);
        for op_id in Vec::from_iter(self.creates.keys().copied()) {
            self.with_create(op_id, |create, ctx, connections, _| {
                create.on_timer(ctx, connections)
            });
        }
    }

    fn on_request(&mut self, request: LedgerRequest) {
        let is_suspended = self.is_suspended();
        let (ctx, connections) = (&mut self.ctx, &mut self.connections);
        match request {
            LedgerRequest::Append {
                ledger,
                entry,
                last_confirmed,
                length,
                body,
            } => {
                let header = EntryHeader {
                    ledger,
                    entry,
                    last_confirmed,
                    length,
                };
                if !self.writers.with(ledger, |writer| {
                    writer.append(ctx, connections, header, body)
                }) {
                    let result = Err(self.writers.not_writable(ledger));
                    ctx.reply(LedgerReply::Appended {
                        ledger,
                        entry,
                        result,
                    });
                }
            }
            LedgerRequest::Seal {
                op_id,
                ledger,
                last_entry,
                length,
            } => {
                if !self.writers.with(ledger, |writer| {
                    writer.seal(ctx, op_id, (last_entry, length))
                }) {
                    let result = Err(self.writers.not_writable(ledger));
                    ctx.reply(LedgerReply::Sealed {
                        op_id,
                        ledger,
                        result,
                    });
                }
            }
            request if !self.discovery.has_run() => self.early_requests.push(request),
            request if is_suspended => ctx.reply(refusal(request)),
            LedgerRequest::Create {
                op_id,
                quorum,
                custom,
            } => {
                match Create::start(ctx, &self.ids, op_id, quorum, custom) {
                    Ok(create) => _ = self.creates.insert(op_id, create),
                    Err(text) => {
                        let result = Err(LedgerError::Io(match self.discovery.error() {
                            Some(error) => format!("{text} (bookies cannot be listed: {error})"),
                            None => text,
                        }));
                        ctx.reply(LedgerReply::Created { op_id, result });
                    }
                }
                // A caller that loses a topic does not seal its ledgers. Checking one writer for
                // each new one drops those that have been recovered since.
                if let Some(ledger) = self.writers.next_idle(ctx.now.instant) {
                    self.reads.load(ctx, ledger, None);
                }
            }
            LedgerRequest::Recover { op_id, ledger } => {
                self.writers.with(ledger, |writer| writer.fence(ctx));
                let start = || (Recovery::start(ctx, ledger), Vec::new());
                self.recoveries
                    .entry(ledger)
                    .or_insert_with(start)
                    .1
                    .push(op_id);
            }
            LedgerRequest::Read {
                op_id,
                ledger,
                first,
                last,
                bytes_max,
            } => {
                let read = Read::new(op_id, ledger, first, last, bytes_max);
                let progress = self.writers.get(ledger).map(Writer::progress);
                self.reads.start(ctx, connections, op_id, read, progress);
            }
            LedgerRequest::Delete { op_id, ledger } => {
                self.writers.with(ledger, |writer| writer.fence(ctx));
                ctx.delete(Caller::Delete(op_id, ledger), ctx.ledger_path(ledger));
            }
        }
    }

    fn on_completion(&mut self, completion: Completion) {
        let (ctx, connections) = (&mut self.ctx, &mut self.connections);
        let Completion {
            bookie,
            ledger,
            entry,
            ..
        } = completion;
        match (completion.channel, &completion.outcome) {
            (Channel::Write, &Outcome::Added(result)) => {
                let added =
                    |writer: &mut Writer| writer.on_added(ctx, connections, bookie, entry, result);
                self.writers.with(ledger, added);
            }
            (Channel::Recovery, _) => {
                if let Some((recovery, _)) = self.recoveries.get_mut(&ledger)
                    && let Err(error) = recovery.on_completion(ctx, connections, completion)
                {
                    self.finish_recovery(ledger, Err(error));
                }
            }
            (_, Outcome::Read(readers, result)) if entry == LAST_ENTRY => {
                for op_id in readers {
                    self.with_create(*op_id, |create, ctx, connections, _| {
                        create.on_answer(ctx, connections, (bookie, ledger), result)
                    });
                }
            }
            _ => self.reads.on_completion(ctx, connections, completion),
        }
    }

    fn on_metadata(&mut self, reply: MetadataReply) {
        let (ctx, connections) = (&mut self.ctx, &mut self.connections);
        let caller = match &reply {
            MetadataReply::Changed { path } => return self.discovery.on_changed(ctx, Some(path)),
            MetadataReply::SessionEstablished => return self.discovery.on_changed(ctx, None),
            reply => reply.op_id().and_then(|op_id| ctx.take_caller(op_id)),
        };
        match caller {
            None | Some(Caller::Ignored) => {}
            Some(Caller::Discovery) => {
                let refreshes = self.discovery.succeeded();
                self.discovery.on_reply(ctx, reply);
                if self.discovery.succeeded() > refreshes {
                    connections.on_refreshed(ctx, self.discovery.succeeded());
                }
                self.stop_writing_if_suspended();
                if self.discovery.has_run() {
                    for request in std::mem::take(&mut self.early_requests) {
                        self.on_request(request);
                    }
                }
            }
            Some(Caller::Create(op_id)) => {
                self.with_create(op_id, |create, ctx, connections, ids| {
                    create.on_reply(ctx, connections, ids, reply)
                });
            }
            Some(Caller::Damage(ledger, bookie)) => {
                self.damage.on_mark(ctx, (ledger, bookie), reply);
            }
            Some(Caller::Restore) => self.restore.on_reply(&reply),
            Some(Caller::Writer(ledger)) => {
                self.writers.with(ledger, |writer| {
                    writer.on_metadata(ctx, connections, reply);
                    self.reads
                        .remember(&writer.progress().ledger, ctx.now.instant);
                });
            }
            Some(Caller::Recovery(ledger)) => {
                if let Some((recovery, _)) = self.recoveries.get_mut(&ledger)
                    && let Some(closed) = recovery.on_metadata(ctx, connections, reply).transpose()
                {
                    self.finish_recovery(ledger, closed);
                }
            }
            Some(Caller::Load(ledger)) => self.on_loaded(ledger, reply),
            Some(Caller::Delete(op_id, ledger)) => {
                self.reads.forget(ledger);
                if let MetadataReply::Deleted { result, .. } = reply {
                    let result = result.map_err(|error| ledger_error(&error));
                    ctx.reply(LedgerReply::Deleted {
                        op_id,
                        ledger,
                        result,
                    });
                }
            }
        }
    }

    /// Runs `step` on a creation, and replies if that ends it.
    fn with_create(
        &mut self,
        op_id: OpId,
        step: impl FnOnce(&mut Create, &mut Context, &mut Connections, &mut Ids) -> Option<Created>,
    ) {
        let (ctx, create) = (&mut self.ctx, self.creates.get_mut(&op_id));
        let result = match create.and_then(|it| step(it, ctx, &mut self.connections, &mut self.ids))
        {
            None => return,
            Some(Created::Ledger(ledger)) => {
                self.writers.insert(Arc::clone(&ledger), ctx);
                Ok(ledger.id)
            }
            Some(Created::Failed(error)) => Err(error),
            Some(Created::IdReused(evidence)) => {
                self.restore.start(ctx, evidence);
                Err(LedgerError::Io(RESTORE_PENDING.to_owned()))
            }
        };
        self.creates.remove(&op_id);
        ctx.reply(LedgerReply::Created { op_id, result });
        self.stop_writing_if_suspended();
    }

    /// The restored metadata may not list the writers' ledgers, so what they confirmed would be lost. And a topic that
    /// listed a new ledger would seem to have passed the lower ids that the backup lacks. A recovery would miss the
    /// entries on bookies that joined the ensemble after the backup.
    fn stop_writing_if_suspended(&mut self) {
        if self.is_suspended() {
            for op_id in std::mem::take(&mut self.creates).into_keys() {
                let result = Err(LedgerError::Io(RESTORE_PENDING.to_owned()));
                self.ctx.reply(LedgerReply::Created { op_id, result });
            }
            for ledger in Vec::from_iter(self.recoveries.keys().copied()) {
                self.finish_recovery(ledger, Err(LedgerError::Io(RESTORE_PENDING.to_owned())));
            }
            self.writers.for_each(|writer| writer.fence(&mut self.ctx));
            self.reads.forget_all();
        }
    }

    fn on_loaded(&mut self, ledger: i64, reply: MetadataReply) {
        let ctx = &mut self.ctx;
        let loaded = ledger::on_loaded(ctx, ledger, reply);
        let has_ended = match &loaded {
            Ok(loaded) => !loaded.is_open(),
            Err(error) => matches!(error, LedgerError::NoSuchLedger(_)),
        };
        self.writers.with(ledger, |writer| {
            if has_ended && !writer.is_sealing() {
                writer.fence(ctx);
            }
        });
        let progress = self.writers.get(ledger).map(Writer::progress);
        self.reads
            .on_loaded(ctx, &mut self.connections, ledger, &loaded, progress);
    }

    fn finish_recovery(&mut self, ledger: i64, closed: Loaded) {
        let result = closed.map(|closed| {
            self.reads.remember(&closed, self.ctx.now.instant);
            closed
                .end()
                .expect("Invariant: a recovery ends with a closed ledger")
        });
        for op_id in self
            .recoveries
            .remove(&ledger)
            .into_iter()
            .flat_map(|(_, op_ids)| op_ids)
        {
            let result = result.clone();
            self.ctx.reply(LedgerReply::Recovered {
                op_id,
                ledger,
                result,
            });
        }
    }
}

/// The reply of a suspended client.
fn refusal(request: LedgerRequest) -> LedgerReply {
    let error = LedgerError::Io(RESTORE_PENDING.to_owned());
    match request {
        LedgerRequest::Create { op_id, .. } => LedgerReply::Created {
            op_id,
            result: Err(error),
        },
        LedgerRequest::Recover { op_id, ledger } => LedgerReply::Recovered {
            op_id,
            ledger,
            result: Err(error),
        },
        LedgerRequest::Read {
            op_id,
            ledger,
            first,
            ..
        } => LedgerReply::Read {
            op_id,
            ledger,
            first,
            result: Err(error),
        },
        LedgerRequest::Delete { op_id, ledger } => LedgerReply::Deleted {
            op_id,
            ledger,
            result: Err(error),
        },
        LedgerRequest::Append { .. } | LedgerRequest::Seal { .. } => {
            unreachable!("Invariant: a suspended client has no writers")
        }
    }
}
