//! The sends and acks of a transaction, which its end must wait for or undo. It does not hold the
//! client, because the driver holds its operations.

use super::TransactionId;
use crate::consumer::Partition;
use crate::producer::SharedProducer;
use crate::util::lock;
use crate::{Error, ErrorKind, Result};
use futures_util::future::join_all;
use hulse_pulsar_wire::client::ClusterId;
use hulse_pulsar_wire::proto::TxnAction;
use hulse_pulsar_wire::proto::command_ack::AckType;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use tokio::sync::Notify;
use tokio::time::Instant;

pub(crate) struct Progress {
    id: TransactionId,
    cluster: ClusterId,
    /// Not after the coordinator's. A resumed transaction has none.
    deadline: Option<Instant>,
    state: Mutex<State>,
    /// Set once the consumers have gone back, if they must.
    outcome: OnceLock<Result<TxnAction>>,
    changed: Notify,
}

#[derive(Default)]
struct State {
    operations: usize,
    failure: Option<Error>,
    /// The end that is being asked for. An abort is final.
    ending: Option<TxnAction>,
    has_sent_commit: bool,
    has_timed_out: bool,
    /// Whether an ack has returned an error, from which the application knows that it cannot commit.
    has_ack_error: bool,
    /// Whether the application has its id.
    is_id_known: bool,
    is_dropped: bool,
    producers: Vec<Weak<SharedProducer>>,
    /// The partitions of Exclusive and Failover subscriptions that have acks.
    ordered: Vec<(Arc<Partition>, AckType)>,
    /// Those with cumulative acks, once it is being aborted.
    suspended: Vec<Arc<Partition>>,
    /// Set when the messages of its cumulative acks are to come again.
    goes_back: Arc<AtomicBool>,
    /// The transactions whose messages come before those of its cumulative acks, each with that flag.
    earlier: Vec<(Weak<Progress>, Arc<AtomicBool>)>,
}

impl State {
    fn abort(&mut self, is_expected: bool) {
        self.ending = Some(TxnAction::Abort);
        for (partition, _) in self
            .ordered
            .extract_if(.., |it| it.1 == AckType::Cumulative)
        {
            self.goes_back.store(true, SeqCst);
            partition.suspend();
            if is_expected {
                partition.forget_repeats();
            }
            self.suspended.push(partition);
        }
    }
}

impl Progress {
    pub(super) fn new(
        id: TransactionId,
        cluster: ClusterId,
        deadline: Option<Instant>,
    ) -> Arc<Progress> {
        Arc::new(Progress {
            id,
            cluster,
            deadline,
            state: Mutex::default(),
            outcome: OnceLock::new(),
            changed: Notify::new(),
        })
    }

    pub fn id(&self) -> TransactionId {
        self.id
    }

    pub fn cluster(&self) -> ClusterId {
        self.cluster
    }

    pub(super) fn deadline(&self) -> Option<Instant> {
        self.deadline
    }

    pub(super) fn start(self: &Arc<Progress>) -> Result<Operation> {
        let mut state = lock(&self.state);
        if state.ending.is_some() {
            return Err(state
                .failure
                .clone()
                .unwrap_or_else(|| Error::closed("transaction")));
        }
        state.operations += 1;
        Ok(Operation(self.clone(), false))
    }

    pub(super) fn note_id_known(&self) {
        lock(&self.state).is_id_known = true;
    }

    pub fn note_ack_error(&self) {
        lock(&self.state).has_ack_error = true;
    }

    /// Whether all its sends and acks have succeeded.
    pub fn is_confirmed(&self) -> bool {
        let state = lock(&self.state);
        state.operations == 0 && state.failure.is_none()
    }

    /// Notes that the last handle is gone, and returns whether nobody else is to end it.
    pub(super) fn note_dropped(&self) -> bool {
        let mut state = lock(&self.state);
        state.is_dropped = true;
        if state.ending.is_none() && self.is_handed_over(&state) {
            let _ = self.outcome.set(Err(Error::closed("transaction")));
            self.changed.notify_waiters();
            return false;
        }
        state.ending.is_none()
    }

    fn is_handed_over(&self, state: &State) -> bool {
        let is_resumed = self.deadline.is_none();
        state.failure.is_none() && (is_resumed || state.is_id_known)
    }

    /// Whether it is open, and nobody but this client is to end it.
    pub(super) fn needs_end(&self) -> bool {
        let state = lock(&self.state);
        state.ending.is_none() && !self.is_handed_over(&state)
    }

    /// Whether it is known to be open or to commit, so that its messages have not been given back.
    pub fn keeps_acks(&self) -> bool {
        let state = lock(&self.state);
        let is_in_time = self.deadline.is_some_and(|it| Instant::now() < it);
        let is_doomed = state.ending == Some(TxnAction::Abort) || state.failure.is_some();
        is_in_time && !is_doomed && !self.is_handed_over(&state) && !self.has_ended()
    }

    /// Whether an abort has followed a commit that may have arrived.
    pub(super) fn is_abort_late(&self) -> bool {
        let state = lock(&self.state);
        state.has_sent_commit && state.ending == Some(TxnAction::Abort)
    }

    pub(super) fn operations(&self) -> usize {
        lock(&self.state).operations
    }

    pub(super) fn is_dropped(&self) -> bool {
        lock(&self.state).is_dropped
    }

    /// Refuses further operations, and returns whether this is the first call.
    pub(super) fn ask_for(&self, action: TxnAction, is_expected: bool) -> bool {
        let mut state = lock(&self.state);
        let is_first = state.ending.is_none();
        state.ending.get_or_insert(action);
        if action == TxnAction::Abort || state.failure.is_some() {
            // A commit may run in the background, while the application works on later messages.
            let is_known = action == TxnAction::Abort || state.has_ack_error;
            state.abort(is_expected && is_known);
        }
        self.changed.notify_waiters();
        is_first
    }

    pub(super) fn time_out(&self) {
        let mut state = lock(&self.state);
        if state.failure.is_none() {
            (state.failure, state.has_timed_out) = (Some(self.aborted("it has timed out")), true);
        }
    }

    /// Fails its commit if the cumulative acks of `earlier` are undone before that.
    pub fn follow(&self, earlier: &Arc<Progress>) {
        let flag = lock(&earlier.state).goes_back.clone();
        let all = &mut lock(&self.state).earlier;
        if !all.iter().any(|it| Arc::ptr_eq(&it.1, &flag)) {
            all.push((Arc::downgrade(earlier), flag));
        }
    }

    /// The transactions that it follows and that are ending.
    pub(super) fn earlier_endings(&self) -> Vec<Arc<Progress>> {
        let earlier = lock(&self.state).earlier.clone();
        let earlier = earlier.iter().filter_map(|it| it.0.upgrade());
        earlier
            .filter(|it| it.is_ending() && !it.has_ended())
            .collect()
    }

    /// What to ask the coordinator for now.
    pub(super) fn next_attempt(&self) -> TxnAction {
        let mut state = lock(&self.state);
        if !state.has_sent_commit && state.earlier.iter().any(|it| it.1.load(SeqCst)) {
            let cause = "a transaction with earlier messages was aborted";
            state.failure.get_or_insert_with(|| self.aborted(cause));
        }
        if state.failure.is_some() {
            state.abort(false);
        }
        state.has_sent_commit |= state.ending == Some(TxnAction::Commit);
        state.ending.unwrap_or(TxnAction::Abort)
    }

    /// The error for a commit that is known not to happen.
    pub(super) fn certain_abort(&self) -> Option<Error> {
        let state = lock(&self.state);
        let has_other_handles = state.is_id_known || self.deadline.is_none();
        let has_failed = state.failure.is_some() && !state.has_timed_out;
        let may_be_committed = state.has_sent_commit || has_other_handles && !has_failed;
        let is_certain = matches!(self.outcome.get(), Some(Ok(TxnAction::Abort)))
            || state.ending == Some(TxnAction::Abort) && !may_be_committed;
        let error = || {
            state
                .failure
                .clone()
                .unwrap_or_else(|| self.aborted("it was aborted"))
        };
        is_certain.then(error)
    }

    pub fn is_ending(&self) -> bool {
        lock(&self.state).ending.is_some()
    }

    pub(super) async fn asked_to_abort(&self) {
        self.wait_for(|| (lock(&self.state).ending == Some(TxnAction::Abort)).then_some(()))
            .await;
    }

    /// Sends the open batches and waits for all operations. Returns the first failure.
    pub(super) async fn settle(&self) -> Result<()> {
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
    pub(super) fn add_ordered(&self, partition: &Arc<Partition>, kind: AckType) -> bool {
        let ordered = &mut lock(&self.state).ordered;
        let is_new = !ordered
            .iter()
            .any(|it| Arc::ptr_eq(&it.0, partition) && it.1 == kind);
        ordered.extend(is_new.then(|| (partition.clone(), kind)));
        is_new
    }

    /// Takes the ordered partitions back unless it has committed, and then publishes the outcome.
    pub(super) async fn conclude(&self, outcome: Result<TxnAction>) {
        let is_undone = !matches!(outcome, Ok(TxnAction::Commit));
        let (ordered, suspended) = {
            let state = &mut *lock(&self.state);
            if is_undone && state.ordered.iter().any(|it| it.1 == AckType::Cumulative) {
                state.goes_back.store(true, SeqCst);
            }
            (
                std::mem::take(&mut state.ordered),
                std::mem::take(&mut state.suspended),
            )
        };
        let undone = ordered.iter().filter(|_| is_undone);
        join_all(undone.map(|(it, kind)| it.take_back(*kind))).await;
        join_all(suspended.iter().map(Partition::end_suspension)).await;
        let _ = self.outcome.set(outcome);
        self.changed.notify_waiters();
    }

    pub fn has_ended(&self) -> bool {
        self.outcome.get().is_some()
    }

    pub async fn ended(&self) -> Result<TxnAction> {
        self.wait_for(|| self.outcome.get().cloned()).await
    }

    async fn wait_for<T>(&self, value: impl Fn() -> Option<T>) -> T {
        loop {
            let changed = self.changed.notified();
            if let Some(value) = value() {
                return value;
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
    pub fn progress(&self) -> &Arc<Progress> {
        &self.0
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
