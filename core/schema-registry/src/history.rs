//! The schema versions of one topic, loaded while requests for it are pending.
//!
//! A history is a procedure: it reads the locator and the versions, answers requests from them (`answers.rs`), and
//! makes the changes that requests need (`changes.rs`), until its queue is empty.

mod answers;
mod changes;
mod dropped;

use crate::evolution::Progress;
use crate::formats::{Locator, StoredSchema};
use crate::stores::{Mailbox, Stores};
use answers::Need;
use hulse_events::{BrokerError, ErrorCode, SchemaRequest};
use hulse_model::ledger::LedgerError;
use hulse_model::{Instant, NamespaceName, RequestId, SessionId, paths};
use hulse_procedure::Shared;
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

struct SchemaHistory {
    id: String,
    stores: Stores,
    has_shared_stores: bool,
    /// Use `queue`, which adds the new requests.
    waiting: VecDeque<PendingRequest>,
    tries: u32,
    locator: Locator,
    /// The version of the locator's node, or `None` if there is no node.
    node_version: Option<i64>,
    /// The versions read so far, in locator order.
    stored: Vec<StoredSchema>,
    /// The ledgers that a locator update of unknown outcome adds. Such an update may still take
    /// effect for as long as the node stays at `node_version`.
    unconfirmed_ledgers: Vec<i64>,
}

/// Why the work on one read of the locator has ended early.
enum Interruption {
    /// The locator may have changed: read it, and decide again.
    ReadAgain,
    /// All pending requests fail.
    Failed(BrokerError),
}

/// Serves the requests for one schema id until none is left.
pub(crate) async fn serve(id: String, mailbox: Shared<Mailbox>) {
    let stores = Stores::new(id.clone(), mailbox);
    let mut history = SchemaHistory {
        id,
        has_shared_stores: stores.with(|ctx| ctx.has_shared_stores),
        stores,
        waiting: VecDeque::new(),
        tries: 0,
        locator: Locator::default(),
        node_version: None,
        stored: Vec::new(),
        unconfirmed_ledgers: Vec::new(),
    };
    let error = loop {
        match history.serve_from_one_read().await {
            Ok(()) => return,
            Err(Interruption::ReadAgain) => {}
            Err(Interruption::Failed(error)) => break error,
        }
    };
    for &ledger in &history.unconfirmed_ledgers {
        (history.stores).with(|ctx| ctx.add_leftover(&history.id, ledger));
    }
    for pending in std::mem::take(history.queue()) {
        history
            .stores
            .with(|ctx| ctx.respond(&pending, Err(error.clone())));
    }
}

impl SchemaHistory {
    async fn serve_from_one_read(&mut self) -> Result<(), Interruption> {
        self.read_locator().await?;
        if self.put_removal_first() {
            self.change().await?;
        }
        loop {
            self.read_versions().await?;
            match self.answer_queue() {
                Some(Need::Change) => self.change().await?,
                Some(Need::NewRead) => return Err(Interruption::ReadAgain),
                None => return Ok(()),
            }
        }
    }

    /// The pending requests, in the order in which they are served.
    fn queue(&mut self) -> &mut VecDeque<PendingRequest> {
        self.waiting.extend(self.stores.take_new_requests());
        &mut self.waiting
    }

    fn path(&self) -> String {
        paths::schema(&self.id)
    }

    async fn read_locator(&mut self) -> Result<(), Interruption> {
        for pending in self.queue() {
            pending.needs_new_read = false;
        }
        let (locator, node_version) = match self.stores.get(self.path()).await {
            Ok(None) => (Locator::default(), None),
            Ok(Some((value, stat))) => match Locator::decode(&value) {
                Ok(locator) => (locator, Some(stat.version)),
                Err(error) => {
                    let text = format!("{}: {error}", self.path());
                    return Err(failure(ErrorCode::MetadataError, text));
                }
            },
            Err(error) => return Err(self.read_again_after(ErrorCode::MetadataError, &error)),
        };

        // A version's ledger never changes, so what was read from the same ledgers is still right.
        let (old, new) = (&self.locator.locations, &locator.locations);
        let pairs = old.iter().zip(new);
        let unchanged = pairs
            .take_while(|(old, new)| old.ledger == new.ledger)
            .count();
        let has_changed = unchanged != old.len().max(new.len());
        self.stored.truncate(unchanged);
        if has_changed {
            self.restart_first_request();
        }
        self.locator = locator;
        if self.node_version != node_version {
            self.node_version = node_version;
            self.delete_unlisted_ledgers();
        }
        Ok(())
    }

    /// Reads the versions that the locator lists and that are not in memory.
    async fn read_versions(&mut self) -> Result<(), Interruption> {
        let code = ErrorCode::PersistenceError;
        while let Some(location) = self.locator.locations.get(self.stored.len()) {
            let body = self.stores.read(location.ledger, location.entry).await;
            match body.map(|body| StoredSchema::decode(&body)) {
                Ok(Ok(stored)) => {
                    self.tries = 0;
                    self.stored.push(stored);
                }
                _ if self.put_removal_first() => self.change().await?,
                Ok(Err(error)) => {
                    let text = format!("a schema of {} is damaged: {error}", self.id);
                    return Err(failure(code, text));
                }
                // Another broker may have deleted the schemas since the locator was read.
                Err(error @ LedgerError::NoSuchLedger(_)) => {
                    return Err(self.read_again_after(code, &error));
                }
                Err(error) => self.count_failure(code, &error)?,
            }
        }
        Ok(())
    }

    /// Call after this history has changed the locator, so that no earlier update can take effect any more.
    fn delete_leftovers(&mut self) {
        let leftovers = self.stores.with(|ctx| ctx.take_leftovers(&self.id));
        self.unconfirmed_ledgers.extend(leftovers);
        self.delete_unlisted_ledgers();
    }

    /// Deletes the unconfirmed ledgers that the locator does not list. Call after the node's version changed.
    fn delete_unlisted_ledgers(&mut self) {
        let locations = &self.locator.locations;
        for ours in self.unconfirmed_ledgers.drain(..) {
            if !locations.iter().any(|location| location.ledger == ours) {
                self.stores
                    .with(|ctx| ctx.delete_in_background(&self.id, ours));
            }
        }
    }

    /// Moves a purge or a forced deletion to the front of the queue, and returns whether there is one. It needs
    /// none of the stored versions, which may be unreadable.
    fn put_removal_first(&mut self) -> bool {
        let is_removal = |pending: &PendingRequest| {
            use SchemaRequest::{Delete, Purge};
            matches!(pending.request, Delete { force: true } | Purge { .. })
        };
        if self.node_version.is_none() {
            return false;
        }
        let found = self.queue().iter().position(is_removal);
        let Some(removal) = found.and_then(|at| self.queue().remove(at)) else {
            return false;
        };
        self.restart_first_request();
        self.queue().push_front(removal);
        true
    }

    /// Forgets with which versions the first request's schema has been compared, because they change.
    fn restart_first_request(&mut self) {
        if let Some(pending) = self.queue().front_mut() {
            pending.progress = Progress::default();
        }
    }

    /// Counts a failed call, and gives up after `TRIES_MAX` in a row.
    fn count_failure(
        &mut self,
        code: ErrorCode,
        error: &impl std::error::Error,
    ) -> Result<(), Interruption> {
        self.tries += 1;
        if self.tries < TRIES_MAX {
            return Ok(());
        }
        let text = format!(
            "the schemas of {} cannot be read or stored: {error}",
            self.id
        );
        Err(failure(code, text))
    }

    /// Counts a failed call after which the locator may have changed.
    fn read_again_after(
        &mut self,
        code: ErrorCode,
        error: &impl std::error::Error,
    ) -> Interruption {
        match self.count_failure(code, error) {
            Ok(()) => Interruption::ReadAgain,
            Err(failure) => failure,
        }
    }
}

fn failure(code: ErrorCode, text: String) -> Interruption {
    Interruption::Failed(BrokerError::new(code, text))
}
