//! The schema versions of one topic, loaded while requests for it are pending.
//!
//! A new version is written in this order: create a ledger, append, seal, then add it to the
//! locator by compare-and-set. A crash in between leaves an unreferenced ledger.
//!
//! A version number is never used twice while its topic lives, because messages and clients keep it. A forced
//! deletion therefore replaces all versions by a tombstone with the next number. Only the *purge* of a deleted
//! topic removes the locator.
//!
//! A locator that is deleted and created again repeats its node's versions, so compare-and-set alone
//! would let a paused broker overwrite it. On shared stores, a writer therefore creates a *guard* key,
//! reads the locator once more, and writes only while its guard exists. A purge deletes all guards.

use crate::evolution::{Decision, Evaluation, Progress, TURN_WORK_MAX, Version};
use crate::formats::{Locator, StoredSchema, VersionLocation};
use crate::registry::Context;
use crate::validation::validate_new_version;
use bytes::Bytes;
use hulse_events::{BrokerError, ErrorCode, SchemaData, SchemaRequest, VersionedSchema};
use hulse_model::ledger::{Entry, LedgerError, LedgerReply, LedgerRequest};
use hulse_model::metadata::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, Stat,
};
use hulse_model::{Instant, NamespaceName, RequestId, SessionId, paths};
use std::collections::VecDeque;

/// Consecutive storage failures before the pending requests fail.
const TRIES_MAX: u32 = 3;

/// The most versions of one topic, including deleted ones. Each takes about 60 bytes of the
/// locator, which must fit a ZooKeeper node.
pub(crate) const VERSIONS_MAX: usize = 10_000;

/// The most bytes of one topic's schemas, including deleted ones. A request holds them in memory.
pub(crate) const BYTES_MAX: u64 = 64 * 1024 * 1024;

/// A request and its caller.
#[derive(Debug)]
pub(crate) struct PendingRequest {
    pub session: SessionId,
    pub request_id: RequestId,
    pub request: SchemaRequest,
    /// It arrived after the last read of the locator began, so that read may be out of date.
    pub needs_new_read: bool,
    pub namespace: NamespaceName,
    pub arrived: Instant,
    /// The request has led to a write.
    pub is_write: bool,
    pub progress: Progress,
}

#[derive(Debug)]
pub(crate) struct SchemaHistory {
    id: String,
    waiting: VecDeque<PendingRequest>,
    step: Step,
    tries: u32,
    locator: Locator,
    /// The version of the locator's node, or `None` if there is no node.
    node_version: Option<i64>,
    /// The versions read so far, in locator order.
    stored: Vec<StoredSchema>,
    /// The ledgers that a locator update of unknown outcome adds or removes. Such an update may still take
    /// effect for as long as the node stays at `node_version`.
    unconfirmed_ledgers: Vec<i64>,
}

#[derive(Debug)]
enum Step {
    ReadingLocator,
    /// Reading the next version.
    Reading,
    /// Creating the ledger for a new version.
    Creating,
    Appending(i64),
    Sealing(i64),
    /// Creating the guard of the version in this ledger.
    Guarding(i64),
    /// Confirming that the locator has not changed before the guard was created.
    Confirming(i64),
    /// Adding the new version to the locator.
    WritingLocator(VersionLocation, StoredSchema),
    /// Listing the guards before a purge, and deleting them one by one.
    RemovingGuards(Vec<String>),
    /// Deleting the locator and all versions.
    Purging,
    Done,
}

impl SchemaHistory {
    pub fn open(id: String, pending: PendingRequest, ctx: &mut Context<'_>) -> SchemaHistory {
        let mut history = SchemaHistory {
            id,
            waiting: VecDeque::from([pending]),
            step: Step::ReadingLocator,
            tries: 0,
            locator: Locator::default(),
            node_version: None,
            stored: Vec::new(),
            unconfirmed_ledgers: Vec::new(),
        };
        history.read_locator(ctx);
        history
    }

    pub fn enqueue(&mut self, pending: PendingRequest) {
        self.waiting.push_back(pending);
    }

    pub fn is_done(&self) -> bool {
        matches!(self.step, Step::Done)
    }

    fn path(&self) -> String {
        paths::schema(&self.id)
    }

    pub fn handle_ledger_reply(&mut self, reply: LedgerReply, ctx: &mut Context<'_>) {
        match (std::mem::replace(&mut self.step, Step::Done), reply) {
            (Step::Reading, LedgerReply::Read { result, .. }) => self.on_version_read(result, ctx),
            (Step::Creating, LedgerReply::Created { result, .. }) => match result {
                Ok(ledger) => self.append(ledger, ctx),
                Err(error) => self.on_write_failed(None, &error, ctx),
            },
            (Step::Appending(ledger), LedgerReply::Appended { result, .. }) => match result {
                Ok(()) => self.seal(ledger, ctx),
                Err(error) => self.on_write_failed(Some(ledger), &error, ctx),
            },
            (Step::Sealing(ledger), LedgerReply::Sealed { result, .. }) => match result {
                Ok(()) if self.needs_guard(ctx) => self.guard(ledger, ctx),
                Ok(()) => self.write_locator(ledger, ctx),
                Err(error) => self.on_write_failed(Some(ledger), &error, ctx),
            },
            (step, _) => self.step = step,
        }
    }

    pub fn handle_metadata_reply(&mut self, reply: MetadataReply, ctx: &mut Context<'_>) {
        match (std::mem::replace(&mut self.step, Step::Done), reply) {
            (Step::ReadingLocator, MetadataReply::Got { result, .. }) => {
                self.on_locator_read(result, ctx)
            }
            (Step::Guarding(ledger), MetadataReply::Put { result: Ok(_), .. }) => {
                self.step = Step::Confirming(ledger);
                let path = self.path();
                ctx.call_metadata(&self.id, |op_id| MetadataRequest::Get { op_id, path });
            }
            (
                Step::Guarding(ledger),
                MetadataReply::Put {
                    result: Err(error), ..
                },
            ) => self.start_again(ledger, &error, ctx),
            (Step::Confirming(ledger), MetadataReply::Got { result, .. }) => match result {
                Ok(Some((value, _))) if Locator::decode(&value).as_ref() == Ok(&self.locator) => {
                    self.write_locator(ledger, ctx)
                }
                Ok(_) => self.start_again(
                    ledger,
                    &MetadataError::BadVersion(self.path(), "it has changed".to_owned()),
                    ctx,
                ),
                Err(error) => self.start_again(ledger, &error, ctx),
            },
            (Step::RemovingGuards(_), MetadataReply::Children { result, .. }) => {
                self.remove_guards(result, ctx)
            }
            (Step::RemovingGuards(rest), MetadataReply::Deleted { result, .. }) => {
                self.remove_guards(result.map(|()| rest), ctx)
            }
            (Step::WritingLocator(location, stored), MetadataReply::Put { result, .. }) => {
                if self.needs_guard(ctx) {
                    ctx.delete_key_in_background(self.guard_path(location.ledger));
                }
                match result {
                    Ok((_, stat)) => {
                        self.tries = 0;
                        self.node_version = Some(stat.version);
                        let version = location.version;
                        if self.is_deleting_by_force() {
                            self.locator.locations.clear();
                            self.stored.clear();
                        }
                        self.locator.locations.push(location);
                        self.stored.push(stored);
                        self.delete_unlisted_ledgers(ctx);
                        self.confirm_write(version, ctx);
                        self.process_queue(ctx);
                    }
                    // A concurrent write, or an unknown outcome: read the locator and decide again.
                    Err(error) => {
                        self.unconfirmed_ledgers.push(location.ledger);
                        self.retry_or_fail(
                            ErrorCode::MetadataError,
                            &error,
                            ctx,
                            SchemaHistory::read_locator,
                        );
                    }
                }
            }
            (Step::Purging, MetadataReply::Deleted { result, .. }) => match result {
                Ok(()) => self.on_purged(ctx),
                // A condition of the request is not met.
                Err(MetadataError::BadVersion(path, _)) if path != self.path() => {
                    if let Some(pending) = self.waiting.pop_front() {
                        ctx.respond(&pending, Ok(None));
                    }
                    self.read_next(ctx);
                }
                Err(error) => {
                    self.retry_or_fail(
                        ErrorCode::MetadataError,
                        &error,
                        ctx,
                        SchemaHistory::read_locator,
                    );
                }
            },
            (step, _) => self.step = step,
        }
    }

    fn read_locator(&mut self, ctx: &mut Context<'_>) {
        self.step = Step::ReadingLocator;
        for pending in &mut self.waiting {
            pending.needs_new_read = false;
        }
        let path = self.path();
        ctx.call_metadata(&self.id, |op_id| MetadataRequest::Get { op_id, path });
    }

    fn on_locator_read(
        &mut self,
        result: Result<Option<(Bytes, Stat)>, MetadataError>,
        ctx: &mut Context<'_>,
    ) {
        let read_before: Vec<i64> = self.locator.locations.iter().map(|at| at.ledger).collect();
        let version_before = self.node_version;
        match result {
            Err(error) => {
                return self.retry_or_fail(
                    ErrorCode::MetadataError,
                    &error,
                    ctx,
                    SchemaHistory::read_locator,
                );
            }
            Ok(None) => {
                self.locator = Locator::default();
                self.node_version = None;
            }
            Ok(Some((value, Stat { version, .. }))) => match Locator::decode(&value) {
                Ok(locator) => {
                    self.locator = locator;
                    self.node_version = Some(version);
                }
                Err(error) => {
                    let text = format!("{}: {error}", self.path());
                    return self.fail(ErrorCode::MetadataError, &text, ctx);
                }
            },
        }
        let locations = &self.locator.locations;
        let has_changed = !locations.iter().map(|at| &at.ledger).eq(&read_before);
        // A version's ledger never changes.
        let unchanged = locations.iter().zip(read_before);
        let unchanged = unchanged.take_while(|(location, ledger)| location.ledger == *ledger);
        self.stored.truncate(unchanged.count());
        if has_changed && let Some(pending) = self.waiting.front_mut() {
            pending.progress = Progress::default();
        }
        if self.node_version != version_before {
            self.delete_unlisted_ledgers(ctx);
        }
        if !self.start_queued_removal(ctx) {
            self.read_next(ctx);
        }
    }

    /// Deletes the unconfirmed ledgers that the locator does not list. Call after the node's version changed.
    fn delete_unlisted_ledgers(&mut self, ctx: &mut Context<'_>) {
        let locations = &self.locator.locations;
        for ours in self.unconfirmed_ledgers.drain(..) {
            if !locations.iter().any(|location| location.ledger == ours) {
                ctx.delete_in_background(ours);
            }
        }
    }

    /// Moves a purge or a forced deletion to the front of the queue and starts it. It needs none of the
    /// stored versions, which may be unreadable.
    fn start_queued_removal(&mut self, ctx: &mut Context<'_>) -> bool {
        let is_removal = |pending: &PendingRequest| {
            use SchemaRequest::{Delete, Purge};
            matches!(pending.request, Delete { force: true } | Purge { .. })
        };
        if self.node_version.is_none() {
            return false;
        }
        let found = self.waiting.iter().position(is_removal);
        let Some(pending) = found.and_then(|at| self.waiting.remove(at)) else {
            return false;
        };
        if let Some(overtaken) = self.waiting.front_mut() {
            overtaken.progress = Progress::default();
        }
        self.waiting.push_front(pending);
        self.start_removal(ctx);
        true
    }

    fn read_next(&mut self, ctx: &mut Context<'_>) {
        let Some(location) = self.locator.locations.get(self.stored.len()) else {
            return self.process_queue(ctx);
        };
        self.step = Step::Reading;
        let (ledger, entry) = (location.ledger, location.entry);
        ctx.call_ledger(&self.id, |op_id| LedgerRequest::Read {
            op_id,
            ledger,
            first: entry,
            last: entry,
            bytes_max: usize::MAX,
        });
    }

    fn on_version_read(&mut self, result: Result<Vec<Entry>, LedgerError>, ctx: &mut Context<'_>) {
        let code = ErrorCode::PersistenceError;
        let body = match result {
            Ok(entries) => entries
                .into_iter()
                .next()
                .map(|entry| entry.body)
                .unwrap_or_default(),
            Err(_) if self.start_queued_removal(ctx) => return,
            // Another broker may have deleted the schemas since the locator was read.
            Err(error @ LedgerError::NoSuchLedger(_)) => {
                return self.retry_or_fail(code, &error, ctx, SchemaHistory::read_locator);
            }
            Err(error) => return self.retry_or_fail(code, &error, ctx, SchemaHistory::read_next),
        };
        match StoredSchema::decode(&body) {
            Ok(stored) => {
                self.tries = 0;
                self.stored.push(stored);
                self.read_next(ctx);
            }
            Err(_) if self.start_queued_removal(ctx) => {}
            Err(error) => {
                let text = format!("a schema of {} is damaged: {error}", self.id);
                self.fail(code, &text, ctx);
            }
        }
    }

    /// Serves queued requests in order until one needs a write. After a turn's worth of work it reads
    /// the locator again, which lets the shard do other work.
    fn process_queue(&mut self, ctx: &mut Context<'_>) {
        let is_full = self.locator.locations.len() >= VERSIONS_MAX;
        let mut work = 0;
        while let Some(mut pending) = self.waiting.pop_front() {
            if pending.needs_new_read || work > TURN_WORK_MAX {
                self.waiting.push_front(pending);
                return self.read_locator(ctx);
            }
            let result = match &pending.request {
                SchemaRequest::Get { version } => Ok(self.get(*version)),
                SchemaRequest::All => {
                    let all = self
                        .live()
                        .filter_map(|(version, stored)| stored.to_versioned(version));
                    let all = all.collect();
                    ctx.respond_all(&pending, all);
                    continue;
                }
                SchemaRequest::Delete { force: false } if is_full => Err(self.too_many_versions()),
                SchemaRequest::Delete { force: false } => {
                    self.waiting.push_front(pending);
                    return self.create(ctx);
                }
                SchemaRequest::Delete { force: true } | SchemaRequest::Purge { .. } => {
                    match self.node_version {
                        None => Ok(None),
                        Some(_) => {
                            self.waiting.push_front(pending);
                            return self.start_removal(ctx);
                        }
                    }
                }
                SchemaRequest::Check {
                    schema,
                    purpose,
                    strategy,
                } => {
                    let live = self
                        .live()
                        .filter_map(|(version, stored)| Some((version, stored.schema.as_ref()?)));
                    let versions: Vec<Version<'_>> = live.collect();
                    let mut evaluation = Evaluation {
                        schema_id: &self.id,
                        versions: &versions,
                        schema,
                        strategy: strategy.unwrap_or_default(),
                        progress: &mut pending.progress,
                        work: &mut work,
                        is_compatible: None,
                    };
                    let decision = evaluation.decide(*purpose);
                    if decision != Decision::Unfinished
                        && let Some(is_compatible) = evaluation.is_compatible
                    {
                        ctx.count_verdict(&pending.namespace, is_compatible);
                    }
                    // For the search for identical bytes.
                    work += versions.len() * (1 + schema.data.len() / 1024);
                    match decision {
                        Decision::Found(version) => Ok(self.get(Some(version))),
                        Decision::Accept => Ok(None),
                        Decision::Reject(text) => {
                            Err(BrokerError::new(ErrorCode::IncompatibleSchema, text))
                        }
                        Decision::Unfinished => {
                            self.waiting.push_front(pending);
                            return self.read_locator(ctx);
                        }
                        Decision::Register => match self.check_new_version(schema) {
                            Ok(()) => {
                                pending.is_write = true;
                                self.waiting.push_front(pending);
                                return self.create(ctx);
                            }
                            Err(error) => {
                                work += schema.data.len();
                                Err(error)
                            }
                        },
                    }
                }
            };
            ctx.respond(&pending, result);
        }
        self.step = Step::Done;
    }

    fn too_many_versions(&self) -> BrokerError {
        let text = format!(
            "{} has {VERSIONS_MAX} schema versions, including deleted ones; delete its schemas with force",
            self.id
        );
        BrokerError::new(ErrorCode::NotAllowedError, text)
    }

    /// The versions after the last deletion, oldest first.
    fn live(&self) -> impl DoubleEndedIterator<Item = (i64, &StoredSchema)> {
        let deleted = self
            .stored
            .iter()
            .rposition(|stored| stored.schema.is_none());
        let versions = self
            .locator
            .locations
            .iter()
            .map(|location| location.version);
        versions
            .zip(&self.stored)
            .skip(deleted.map_or(0, |at| at + 1))
    }

    fn get(&self, version: Option<i64>) -> Option<VersionedSchema> {
        let mut live = self.live();
        let (version, stored) = match version {
            None => live.next_back()?,
            Some(version) => live.find(|(of, _)| *of == version)?,
        };
        stored.to_versioned(version)
    }

    fn check_new_version(&self, schema: &SchemaData) -> Result<(), BrokerError> {
        if self.locator.locations.len() >= VERSIONS_MAX {
            return Err(self.too_many_versions());
        }
        let stored = self
            .stored
            .iter()
            .filter_map(|stored| stored.schema.as_ref());
        if stored.chain([schema]).map(SchemaData::bytes).sum::<u64>() > BYTES_MAX {
            let text = format!(
                "the schema versions of {} would have more than {BYTES_MAX} bytes, including deleted \
                 ones; delete its schemas with force",
                self.id
            );
            return Err(BrokerError::new(ErrorCode::NotAllowedError, text));
        }
        validate_new_version(schema)
            .map_err(|error| BrokerError::new(ErrorCode::IncompatibleSchema, error.to_string()))
    }

    fn create(&mut self, ctx: &mut Context<'_>) {
        self.step = Step::Creating;
        let custom = vec![
            ("application".to_owned(), b"pulsar".to_vec()),
            ("component".to_owned(), b"schema".to_vec()),
            ("pulsar/schemaId".to_owned(), self.id.clone().into_bytes()),
        ];
        ctx.call_ledger(&self.id, |op_id| LedgerRequest::Create {
            op_id,
            quorum: None,
            custom,
        });
    }

    /// Responds to the first queued request, whose version or tombstone was just stored.
    fn confirm_write(&mut self, version: i64, ctx: &mut Context<'_>) {
        let found = VersionedSchema {
            version,
            schema: self
                .schema_to_store()
                .flatten()
                .cloned()
                .unwrap_or_default(),
            stored_ms: i64::try_from(ctx.now.wall.0).unwrap_or(i64::MAX),
        };
        let response = if self.is_deleting_by_force() {
            None
        } else {
            Some(found)
        };
        if let Some(pending) = self.waiting.pop_front() {
            ctx.respond(&pending, Ok(response));
        }
    }

    fn needs_guard(&self, ctx: &Context<'_>) -> bool {
        ctx.has_shared_stores && self.node_version.is_some()
    }

    fn guard_path(&self, ledger: i64) -> String {
        format!("{}/{ledger}", paths::schema_guards(&self.id))
    }

    fn guard(&mut self, ledger: i64, ctx: &mut Context<'_>) {
        self.step = Step::Guarding(ledger);
        let (path, value, kind) = (self.guard_path(ledger), Bytes::new(), KeyKind::Ephemeral);
        ctx.call_metadata(&self.id, |op_id| MetadataRequest::Put {
            op_id,
            path,
            value,
            expect: Expect::Absent,
            kind,
        });
    }

    /// Gives up a version that no locator lists, and decides again.
    fn start_again(&mut self, ledger: i64, error: &MetadataError, ctx: &mut Context<'_>) {
        ctx.delete_key_in_background(self.guard_path(ledger));
        ctx.delete_in_background(ledger);
        self.retry_or_fail(
            ErrorCode::MetadataError,
            error,
            ctx,
            SchemaHistory::read_locator,
        );
    }

    fn is_deleting_by_force(&self) -> bool {
        let request = self.waiting.front().map(|pending| &pending.request);
        request == Some(&SchemaRequest::Delete { force: true })
    }

    /// Starts the first queued request, which is a purge or a forced deletion.
    fn start_removal(&mut self, ctx: &mut Context<'_>) {
        if self.is_deleting_by_force() {
            return self.create(ctx);
        }
        if !ctx.has_shared_stores {
            return self.purge(ctx);
        }
        self.step = Step::RemovingGuards(Vec::new());
        let path = paths::schema_guards(&self.id);
        ctx.call_metadata(&self.id, |op_id| MetadataRequest::Children { op_id, path });
    }

    fn remove_guards(&mut self, rest: Result<Vec<String>, MetadataError>, ctx: &mut Context<'_>) {
        let mut rest = match rest {
            Ok(rest) => rest,
            Err(error) => {
                return self.retry_or_fail(
                    ErrorCode::MetadataError,
                    &error,
                    ctx,
                    SchemaHistory::read_locator,
                );
            }
        };
        let Some(name) = rest.pop() else {
            return self.purge(ctx);
        };
        self.step = Step::RemovingGuards(rest);
        let (path, expect) = (
            format!("{}/{name}", paths::schema_guards(&self.id)),
            Expect::Anything,
        );
        ctx.call_metadata(&self.id, |op_id| MetadataRequest::Delete {
            op_id,
            path,
            expect,
        });
    }

    fn purge(&mut self, ctx: &mut Context<'_>) {
        self.step = Step::Purging;
        let (path, expect) = (self.path(), self.expected());
        let mut conditions = Vec::new();
        if let Some(SchemaRequest::Purge { lease, absent }) =
            self.waiting.front().map(|it| &it.request)
        {
            let absent = absent.iter().map(|path| (path, Expect::Absent));
            let keys = absent.chain([(lease, Expect::Version(0))]);
            conditions.extend(keys.map(|(path, expect)| Condition::Key(path.clone(), expect)));
        }
        conditions.extend(
            ctx.has_shared_stores
                .then(|| Condition::NoChildren(paths::schema_guards(&self.id))),
        );
        ctx.call_metadata(&self.id, |op_id| {
            only_if(
                conditions,
                MetadataRequest::Delete {
                    op_id,
                    path,
                    expect,
                },
            )
        });
    }

    fn expected(&self) -> Expect {
        self.node_version.map_or(Expect::Absent, Expect::Version)
    }

    /// Deletes the ledgers, which are unreferenced now that the locator is gone.
    fn on_purged(&mut self, ctx: &mut Context<'_>) {
        self.tries = 0;
        self.node_version = None;
        self.stored.clear();
        for location in std::mem::take(&mut self.locator.locations) {
            ctx.delete_in_background(location.ledger);
        }
        if let Some(pending) = self.waiting.pop_front() {
            ctx.respond(&pending, Ok(None));
        }
        self.process_queue(ctx);
    }

    /// What the first queued request stores: a schema, or a tombstone (`Some(None)`).
    fn schema_to_store(&self) -> Option<Option<&SchemaData>> {
        match &self.waiting.front()?.request {
            SchemaRequest::Check { schema, .. } => Some(Some(schema)),
            SchemaRequest::Delete { .. } => Some(None),
            SchemaRequest::Get { .. } | SchemaRequest::All | SchemaRequest::Purge { .. } => None,
        }
    }

    fn body(&self, ctx: &Context<'_>) -> Option<Bytes> {
        if self.is_deleting_by_force() {
            let version = self.locator.next_version();
            return Some(StoredSchema::encode_first_tombstone(
                &self.id,
                version,
                ctx.now.wall.0,
            ));
        }
        let schema = self.schema_to_store()?;
        Some(StoredSchema::encode(
            &self.id,
            schema,
            ctx.now.wall.0,
            &self.locator,
        ))
    }

    fn append(&mut self, ledger: i64, ctx: &mut Context<'_>) {
        let Some(body) = self.body(ctx) else {
            return self.process_queue(ctx);
        };
        self.step = Step::Appending(ledger);
        ctx.append(&self.id, ledger, body);
    }

    fn seal(&mut self, ledger: i64, ctx: &mut Context<'_>) {
        let length = self.body(ctx).map_or(0, |body| body.len() as u64);
        self.step = Step::Sealing(ledger);
        ctx.call_ledger(&self.id, |op_id| LedgerRequest::Seal {
            op_id,
            ledger,
            last_entry: 0,
            length,
        });
    }

    fn write_locator(&mut self, ledger: i64, ctx: &mut Context<'_>) {
        let Some(schema) = self.schema_to_store().map(Option::<&SchemaData>::cloned) else {
            return self.process_queue(ctx);
        };
        let hashed = schema.clone().unwrap_or_default();
        let location = VersionLocation::new(self.locator.next_version(), ledger, &hashed);
        let mut locator = self.locator.clone();
        if self.is_deleting_by_force() {
            let removed = locator.locations.drain(..);
            self.unconfirmed_ledgers
                .extend(removed.map(|location| location.ledger));
        }
        locator.locations.push(location.clone());
        let stored_ms = i64::try_from(ctx.now.wall.0).unwrap_or(i64::MAX);
        self.step = Step::WritingLocator(location, StoredSchema { schema, stored_ms });
        let (path, value, expect, kind) = (
            self.path(),
            locator.encode(),
            self.expected(),
            KeyKind::Persistent,
        );
        let guard = self
            .needs_guard(ctx)
            .then(|| Condition::Key(self.guard_path(ledger), Expect::Version(0)));
        ctx.call_metadata(&self.id, |op_id| {
            only_if(
                Vec::from_iter(guard),
                MetadataRequest::Put {
                    op_id,
                    path,
                    value,
                    expect,
                    kind,
                },
            )
        });
    }

    fn on_write_failed(&mut self, ledger: Option<i64>, error: &LedgerError, ctx: &mut Context<'_>) {
        if let Some(ledger) = ledger {
            ctx.delete_in_background(ledger);
        }
        self.retry_or_fail(
            ErrorCode::PersistenceError,
            error,
            ctx,
            SchemaHistory::create,
        );
    }

    fn retry_or_fail(
        &mut self,
        code: ErrorCode,
        error: &impl std::error::Error,
        ctx: &mut Context<'_>,
        retry: impl FnOnce(&mut SchemaHistory, &mut Context<'_>),
    ) {
        self.tries += 1;
        if self.tries < TRIES_MAX {
            return retry(self, ctx);
        }
        let text = format!(
            "the schemas of {} cannot be read or stored: {error}",
            self.id
        );
        self.fail(code, &text, ctx);
    }

    fn fail(&mut self, code: ErrorCode, text: &str, ctx: &mut Context<'_>) {
        for pending in std::mem::take(&mut self.waiting) {
            ctx.respond(&pending, Err(BrokerError::new(code, text)));
        }
        self.step = Step::Done;
    }
}

fn only_if(conditions: Vec<Condition>, change: MetadataRequest) -> MetadataRequest {
    match conditions.is_empty() {
        true => change,
        false => MetadataRequest::OnlyIf {
            conditions,
            change: Box::new(change),
        },
    }
}
