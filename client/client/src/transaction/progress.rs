//! The sends and acks of a transaction, which its end must wait for or undo. It does not hold the
//! client, because the driver holds its operations.

use super::TransactionId;
use crate::consumer::Partition;
use crate::producer::SharedProducer;
use crate::util::lock;
use crate::{Error, ErrorKind, Result};
use hulse_pulsar_wire::proto::TxnAction;
use hulse_pulsar_wire::proto::command_ack::AckType;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use tokio::sync::Notify;
use tokio::time::Instant;

pub(super) struct Progress {
    id: TransactionId,
    /// Not after the coordinator's. A resumed transaction has none.
    deadline: Option<Instant>,
    state: Mutex<State>,
    outcome: OnceLock<TxnAction>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    operations: usize,
    failure: Option<Error>,
    /// The end that was last asked for.
    ending: Option<TxnAction>,
    producers: Vec<Weak<SharedProducer>>,
    /// The partitions of Exclusive and Failover subscriptions that have acks.
    ordered: Vec<(Arc<Partition>, AckType)>,
}

impl Progress {
    pub fn new(id: TransactionId, deadline: Option<Instant>) -> Arc<Progress> {
        Arc::new(Progress {
            id,
            deadline,
            state: Mutex::default(),
            outcome: OnceLock::new(),
            changed: Notify::new(),
        })
    }

    pub fn id(&self) -> TransactionId {
        self.id
    }

    pub fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    pub fn start(self: &Arc<Progress>) -> Result<Operation> {
        let mut state = lock(&self.state);
        if state.ending.is_some() {
            return Err(Error::closed("transaction"));
        }
        state.operations += 1;
        Ok(Operation(self.clone(), false))
    }

    /// Refuses further operations.
    pub fn close(&self, action: TxnAction) {
        lock(&self.state).ending = Some(action);
    }

    /// Sends the open batches and waits for all operations. Returns the first failure.
    pub async fn settle(&self) -> Result<()> {
        loop {
            let changed = self.changed.notified();
            let producers = match &*lock(&self.state) {
                State {
                    operations: 0,
                    failure,
                    ..
                } => return failure.clone().map_or(Ok(()), Err),
                state => state.producers.clone(),
            };
            for producer in producers.iter().filter_map(Weak::upgrade) {
                producer.flush_transaction(self.id);
            }
            changed.await;
        }
    }

    /// Returns whether the partition is new.
    pub fn add_ordered(&self, partition: &Arc<Partition>, kind: AckType) -> bool {
        let ordered = &mut lock(&self.state).ordered;
        let is_new = !ordered
            .iter()
            .any(|it| Arc::ptr_eq(&it.0, partition) && it.1 == kind);
        ordered.extend(is_new.then(|| (partition.clone(), kind)));
        is_new
    }

    /// Takes the ordered partitions back at once. The future waits until that is done.
    pub fn rewind(&self) -> impl Future + use<> {
        let ordered = std::mem::take(&mut lock(&self.state).ordered);
        futures_util::future::join_all(ordered.iter().map(|(it, kind)| it.take_back(*kind)))
    }

    pub fn outcome(&self) -> Option<TxnAction> {
        self.outcome.get().copied()
    }

    pub fn set_outcome(&self, outcome: TxnAction) {
        if outcome == TxnAction::Commit {
            lock(&self.state).ordered.clear();
        }
        let _ = self.outcome.set(outcome);
        self.changed.notify_waiters();
    }

    pub async fn ended(&self) {
        loop {
            let changed = self.changed.notified();
            if self.outcome().is_some() {
                return;
            }
            changed.await;
        }
    }

    pub fn aborted(&self, cause: impl std::fmt::Display) -> Error {
        let text = format!("transaction {} cannot be committed: {cause}", self.id);
        Error::new(ErrorKind::Aborted, text)
    }
}

/// A send or an ack, and whether it has finished. Dropping it before that fails its transaction.
pub(crate) struct Operation(Arc<Progress>, bool);

impl Operation {
    pub fn id(&self) -> TransactionId {
        self.0.id
    }

    /// Fails if it is too late to go on. Apache Pulsar stores a message that follows the end of its
    /// transaction, and then stops delivering.
    pub fn check(&self) -> Result<()> {
        if self.0.deadline.is_some_and(|it| it <= Instant::now()) {
            return Err(self.0.aborted("it has timed out"));
        }
        match lock(&self.0.state).ending {
            Some(TxnAction::Abort) => Err(self.0.aborted("it was aborted")),
            _ => Ok(()),
        }
    }

    /// Has the end of the transaction send this producer's open batches.
    pub fn add_producer(&self, producer: &Arc<SharedProducer>) {
        let (producers, producer) = (&mut lock(&self.0.state).producers, Arc::downgrade(producer));
        if !producers.iter().any(|it| it.ptr_eq(&producer)) {
            producers.push(producer);
        }
    }

    /// Another operation, which continues this one.
    pub fn fork(&self) -> Operation {
        lock(&self.0.state).operations += 1;
        Operation(self.0.clone(), false)
    }

    pub fn finish<T>(mut self, result: &Result<T>) {
        self.1 = true;
        if let Err(error) = result {
            self.fail(error);
        }
    }

    fn fail(&self, cause: &Error) {
        lock(&self.0.state)
            .failure
            .get_or_insert_with(|| match cause.kind() {
                ErrorKind::Aborted => cause.clone(),
                _ => self.0.aborted(cause),
            });
    }
}

impl Drop for Operation {
    fn drop(&mut self) {
        if !self.1 {
            self.fail(&self.0.aborted("a send or an ack was cancelled"));
        }
        lock(&self.0.state).operations -= 1;
        self.0.changed.notify_waiters();
    }
}
