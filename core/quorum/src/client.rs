//! Routes inputs to the operations that they concern.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use hulse_bookkeeper_wire::EntryHeader;
use hulse_io::Rng;
use hulse_model::ledger::{LedgerError, LedgerReply, LedgerRequest, ReplicationStats};
use hulse_model::metadata::MetadataReply;
use hulse_model::{Instant, Now, OpId};

use crate::bookies::{Bookie, Mode};
use crate::connections::{Channel, Completion, Connections, Outcome};
use crate::context::{Caller, Context, ledger_error};
use crate::create::Create;
use crate::discovery::Discovery;
use crate::ledger::{self, Loaded};
use crate::read::Read;
use crate::reads::Reads;
use crate::recovery::Recovery;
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
    /// The id generator that is known to exist.
    generator: Option<i64>,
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
            generator: None,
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
            Input::Response(id, response) => self.connections.on_response(ctx, id, response),
            Input::Disconnected(id, reason) => self.connections.on_disconnected(ctx, id, reason),
            Input::Metadata(reply) => self.on_metadata(reply),
            Input::Timeout => self.on_timer(),
        }
        while let Some(completion) = self.connections.next_completion() {
            self.on_completion(completion);
        }
        if self.deadline.is_none() && self.needs_timer() {
            self.deadline = Some(now.instant.after(self.timer_period()));
        }
        std::mem::swap(&mut self.ctx.effects, effects);
    }

    fn needs_timer(&self) -> bool {
        !self.connections.is_idle() || self.writers.need_timer() || self.discovery.needs_refresh()
    }

    fn timer_period(&self) -> Duration {
        let settings = &self.ctx.settings;
        let timeouts = [settings.request_timeout, settings.speculative_read_timeout];
        let periods = timeouts.into_iter().filter(|timeout| !timeout.is_zero());
        periods.fold(TIMER_PERIOD_MAX, |period, timeout| period.min(timeout / 4))
    }

    fn on_timer(&mut self) {
        let (ctx, connections) = (&mut self.ctx, &mut self.connections);
        self.deadline = None;
        self.discovery.refresh(ctx);
        connections.expire(ctx);
        self.writers
            .for_each_timed(|writer| writer.on_timer(ctx, connections));
        self.reads.speculate(ctx, connections);
    }

    fn on_request(&mut self, request: LedgerRequest) {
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
            LedgerRequest::Create {
                op_id,
                quorum,
                custom,
            } => {
                match Create::start(ctx, op_id, quorum, custom) {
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
                self.discovery.on_reply(ctx, reply);
                if self.discovery.has_run() {
                    for request in std::mem::take(&mut self.early_requests) {
                        self.on_request(request);
                    }
                }
            }
            Some(Caller::Create(op_id)) => {
                if let Some(create) = self.creates.get_mut(&op_id)
                    && let Some(created) = create.on_reply(ctx, &mut self.generator, reply)
                {
                    self.creates.remove(&op_id);
                    let result = created.map(|ledger| {
                        self.writers.insert(Arc::clone(&ledger), ctx.now.instant);
                        ledger.id
                    });
                    ctx.reply(LedgerReply::Created { op_id, result });
                }
            }
            Some(Caller::Writer(ledger)) => {
                self.writers.with(ledger, |writer| {
                    writer.on_metadata(ctx, connections, reply);
                    self.reads.remember(&writer.progress().ledger);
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
            self.reads.remember(&closed);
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
