//! The reads in progress, and the ledger metadata that they use.
//!
//! The metadata of closed ledgers is cached. Auto-recovery may move their entries, so a read that
//! no replica answers reloads the metadata once before it fails.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use hulse_model::ledger::{LedgerError, LedgerReply};
use hulse_model::{Instant, OpId};

use crate::connections::{Completion, Connections, Outcome};
use crate::context::{Caller, Context};
use crate::ledger::{self, Ledger, Loaded};
use crate::read::{END_UNKNOWN, Read, Source, Status};
use crate::writer::Progress;

const CACHED_LEDGERS_MAX: usize = 16_384;

/// Nothing tells this client that another one has deleted a ledger, so cached metadata expires.
const CACHE_AGE_MAX: Duration = Duration::from_secs(600);

/// The entry size assumed for a ledger of unknown length.
const ENTRY_BYTES_GUESS: usize = 64 * 1024;

#[derive(Debug)]
struct Operation {
    read: Read,
    /// The metadata version with which the read got stuck, and the error.
    stuck: Option<(Option<i64>, LedgerError)>,
}

#[derive(Debug, Default)]
pub(crate) struct Reads {
    operations: BTreeMap<OpId, Operation>,
    /// The reads that wait for each ledger's metadata.
    loading: BTreeMap<i64, Vec<OpId>>,
    cache: BTreeMap<i64, Arc<Ledger>>,
    /// The cached ledgers, each with the time at which it was cached, oldest first.
    cache_order: VecDeque<(i64, Instant)>,
}

impl Reads {
    /// `progress` is that of this client's writer of the ledger.
    pub(crate) fn start(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        op_id: OpId,
        read: Read,
        progress: Option<Progress>,
    ) {
        let (ledger, first, last) = (read.ledger, read.first, read.last);
        self.operations
            .insert(op_id, Operation { read, stuck: None });
        if first < 0 || last < first {
            let text = format!("entries {first} to {last} are not a range");
            return self.finish(ctx, op_id, Some(LedgerError::NotAllowed(ledger, text)));
        }
        // Beyond its confirmed entries the writer knows nothing: the ledger may have been recovered.
        let progress = progress.filter(|progress| last <= progress.confirmed);
        let known = progress.as_ref().map(|progress| &progress.ledger);
        match known.or(self.cache.get(&ledger)).cloned() {
            Some(known) => self.resume(ctx, connections, op_id, known, progress.as_ref()),
            None => self.load(ctx, ledger, Some(op_id)),
        }
    }

    /// Reads a ledger's metadata, and then resumes the read `op_id`.
    pub(crate) fn load(&mut self, ctx: &mut Context, ledger: i64, op_id: Option<OpId>) {
        let waiting = self.loading.entry(ledger).or_insert_with(|| {
            ledger::load(ctx, Caller::Load(ledger), ledger);
            Vec::new()
        });
        waiting.extend(op_id);
    }

    pub(crate) fn on_loaded(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        ledger: i64,
        loaded: &Loaded,
        progress: Option<Progress>,
    ) {
        match loaded {
            Ok(loaded) => self.remember(loaded, ctx.now.instant),
            Err(LedgerError::NoSuchLedger(_)) => self.forget(ledger),
            Err(_) => {}
        }
        for op_id in self.loading.remove(&ledger).unwrap_or_default() {
            let stuck = self
                .operations
                .get(&op_id)
                .and_then(|found| found.stuck.as_ref());
            match (loaded, stuck) {
                (Err(error), _) => self.finish(ctx, op_id, Some(error.clone())),
                (Ok(loaded), Some((version, error))) if *version == Some(loaded.version) => {
                    self.finish(ctx, op_id, Some(error.clone()));
                }
                (Ok(loaded), _) => {
                    self.resume(
                        ctx,
                        connections,
                        op_id,
                        Arc::clone(loaded),
                        progress.as_ref(),
                    );
                }
            }
        }
    }

    /// Caches a ledger's metadata if it is closed. Only a new entry evicts old ones, so nothing
    /// expires while the metadata store is unreachable.
    pub(crate) fn remember(&mut self, ledger: &Arc<Ledger>, now: Instant) {
        if ledger.end().is_none() {
            return;
        }
        if let Some(cached) = self.cache.get_mut(&ledger.id) {
            *cached = Arc::clone(ledger);
            return;
        }
        while let Some(&(oldest, cached_at)) = self.cache_order.front() {
            let is_full = self.cache_order.len() >= CACHED_LEDGERS_MAX;
            if !is_full && now.since(cached_at) < CACHE_AGE_MAX {
                break;
            }
            self.cache_order.pop_front();
            self.cache.remove(&oldest);
        }
        self.cache.insert(ledger.id, Arc::clone(ledger));
        self.cache_order.push_back((ledger.id, now));
    }

    pub(crate) fn forget(&mut self, ledger: i64) {
        self.cache.remove(&ledger);
    }

    pub(crate) fn forget_all(&mut self) {
        self.cache.clear();
        self.cache_order.clear();
    }

    pub(crate) fn on_completion(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        completion: Completion,
    ) {
        let Completion {
            bookie,
            entry,
            outcome: Outcome::Read(readers, result),
            ..
        } = completion
        else {
            return;
        };
        for op_id in readers {
            // The caller may have reused the id of a finished read.
            if let Some(Operation { read, .. }) = self.operations.get_mut(&op_id)
                && read.ledger == completion.ledger
            {
                let status = read.on_response(ctx, connections, bookie, entry, result.clone());
                self.on_status(ctx, op_id, status);
            }
        }
    }

    pub(crate) fn speculate(&mut self, ctx: &mut Context, connections: &mut Connections) {
        for operation in self.operations.values_mut() {
            operation.read.speculate(ctx, connections);
        }
    }

    fn resume(
        &mut self,
        ctx: &mut Context,
        connections: &mut Connections,
        op_id: OpId,
        ledger: Arc<Ledger>,
        progress: Option<&Progress>,
    ) {
        let Some(Operation { read, .. }) = self.operations.get_mut(&op_id) else {
            return;
        };
        let (id, first) = (ledger.id, read.first);
        let (end, is_complete) = match (ledger.end(), progress) {
            (None, Some(own)) => (Some((own.confirmed, own.length)), own.is_complete),
            (end, _) => (end, true),
        };
        let (last, entry_bytes) = end.map_or((END_UNKNOWN, ENTRY_BYTES_GUESS), |(last, length)| {
            (last, (length / (last.unsigned_abs() + 1)) as usize)
        });
        if first > last {
            let error = match is_complete {
                true => LedgerError::NoSuchEntry(id, first),
                false => LedgerError::Io(format!("entry {id}:{first} is not confirmed")),
            };
            return self.finish(ctx, op_id, Some(error));
        }
        let status = read.start(
            ctx,
            connections,
            Source {
                ledger,
                last,
                entry_bytes,
            },
        );
        self.on_status(ctx, op_id, status);
    }

    fn on_status(&mut self, ctx: &mut Context, op_id: OpId, status: Status) {
        match status {
            Status::Reading => {}
            Status::Complete => self.finish(ctx, op_id, None),
            Status::Stuck(error) => match self.operations.get_mut(&op_id) {
                Some(Operation {
                    read,
                    stuck: stuck @ None,
                }) => {
                    *stuck = Some((read.pause(), error));
                    let ledger = read.ledger;
                    self.load(ctx, ledger, Some(op_id));
                }
                _ => self.finish(ctx, op_id, Some(error)),
            },
        }
    }

    /// Replies with the entries read so far, or with `error` if there are none.
    fn finish(&mut self, ctx: &mut Context, op_id: OpId, error: Option<LedgerError>) {
        let Some(Operation { read, .. }) = self.operations.remove(&op_id) else {
            return;
        };
        let (ledger, first, entries) = (read.ledger, read.first, read.into_entries());
        let result = match error {
            Some(error) if entries.is_empty() => Err(error),
            _ => Ok(entries),
        };
        ctx.reply(LedgerReply::Read {
            op_id,
            ledger,
            first,
            result,
        });
    }
}
