//! Transactions. `progress` tracks the sends and acks of one, and `coordinators` takes its
//! `requests` to the right broker.

mod coordinators;
mod id;
mod progress;
mod requests;

pub use id::TransactionId;

pub(crate) use coordinators::Coordinators;
pub(crate) use progress::Operation;
pub(crate) use requests::check;

use crate::consumer::Partition;
use crate::util::{lock, random};
use crate::{Client, Error, Result};
use hulse_model::{Domain, TopicName};
use hulse_pulsar_wire::proto::TxnAction;
use hulse_pulsar_wire::proto::command_ack::AckType;
use progress::Progress;
use requests::{Participant, Request};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep_until, timeout};

const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// Sends and acknowledgements that take effect together or not at all; see [`Client::transaction`].
///
/// Clones share it. Dropping it does not end it, and while it is open, its partitions deliver nothing
/// after its first message. Each method returns within the
/// [operation timeout](crate::ClientBuilder::operation_timeout), and can be repeated if it timed
/// out or was dropped.
///
/// ```no_run
/// # use hulse_client::{Client, Consumer, Producer, Result};
/// # async fn example(client: Client, orders: Consumer, invoices: Producer) -> Result<()> {
/// let order = orders.receive().await?;
/// let transaction = client.transaction(std::time::Duration::from_secs(60)).await?;
/// // The commit reports a failure of either, and aborts.
/// let _ = invoices.message("one coffee").transaction(&transaction).enqueue().await;
/// let _ = orders.ack_in(&order, &transaction).await;
/// transaction.commit().await?;
/// # Ok(()) }
/// ```
#[derive(Clone)]
#[must_use]
pub struct Transaction(Arc<Shared>);

struct Shared {
    client: Client,
    progress: Arc<Progress>,
    turn: usize,
    /// Each is set once the coordinator knows it.
    participants: Mutex<BTreeMap<Participant, Arc<OnceCell<()>>>>,
}

impl Transaction {
    pub(crate) async fn open(client: Client, timeout: Duration) -> Result<Transaction> {
        if !(Duration::from_millis(1)..=TIMEOUT_MAX).contains(&timeout) {
            return Err(Error::invalid(
                "a transaction's timeout must be from 1 ms to 365 days",
            ));
        }
        let deadline = Instant::now() + timeout;
        let id = client.open_transaction(timeout.as_millis() as u64).await?;
        Ok(Transaction::new(client, id, Some(deadline)))
    }

    pub(crate) fn new(client: Client, id: TransactionId, deadline: Option<Instant>) -> Transaction {
        Transaction(Arc::new(Shared {
            client,
            progress: Progress::new(id, deadline),
            turn: random() as usize,
            participants: Mutex::default(),
        }))
    }

    /// The id, for [`Client::resume_transaction`].
    pub fn id(&self) -> TransactionId {
        self.0.progress.id()
    }

    /// Sends its open batches, and waits until all its sends and acks are stored. It fails with
    /// [`Aborted`](crate::ErrorKind::Aborted) if one has failed or was cancelled; abort it then.
    pub async fn flush(&self) -> Result<()> {
        let settled = self.0.progress.settle();
        (self.0.client.in_time("confirm the sends and acks", settled)).await
    }

    /// Flushes and commits, or aborts if a send or an ack has failed or was cancelled. No further
    /// one can start.
    ///
    /// | Error | Outcome |
    /// | --- | --- |
    /// | [`Aborted`](crate::ErrorKind::Aborted) | Nothing takes effect |
    /// | [Retryable](Error::is_retryable) | Unknown; commit again |
    /// | [`NotFound`](crate::ErrorKind::NotFound) | It timed out, was aborted, is another role's or is forgotten. Apache Pulsar forgets a commit at once, even if its response was lost. |
    pub async fn commit(&self) -> Result<()> {
        let progress = &self.0.progress;
        self.end(TxnAction::Commit, async {
            if progress.outcome() == Some(TxnAction::Abort) {
                return Err(progress.aborted("it was aborted"));
            }
            if let Err(failure) = progress.settle().await {
                // If this fails, the timeout aborts it.
                let _ = self.decide(TxnAction::Abort).await;
                return Err(failure);
            }
            self.decide(TxnAction::Commit).await
        })
        .await
    }

    /// Discards its messages, and has those that it acknowledged delivered again. An Exclusive or
    /// Failover consumer goes back to the first unacknowledged message of their partitions.
    pub async fn abort(&self) -> Result<()> {
        self.end(TxnAction::Abort, async {
            // See `Operation::check`.
            let patience = self.0.client.operation_timeout() / 2;
            let _ = timeout(patience, self.0.progress.settle()).await;
            self.decide(TxnAction::Abort).await
        })
        .await
    }

    async fn end(&self, action: TxnAction, ending: impl Future<Output = Result<()>>) -> Result<()> {
        /// The transaction may be aborted although the call is dropped.
        struct Rewind<'a>(&'a Progress);
        impl Drop for Rewind<'_> {
            fn drop(&mut self) {
                drop(self.0.rewind());
            }
        }
        self.0.progress.close(action);
        let _rewind = Rewind(&self.0.progress);
        let result = self.0.client.in_time("end the transaction", ending).await;
        self.0.progress.rewind().await;
        result
    }

    async fn decide(&self, action: TxnAction) -> Result<()> {
        if self.0.progress.outcome() != Some(action) {
            self.0
                .client
                .ask_coordinator(self.id(), Request::End(action))
                .await?;
            self.0.progress.set_outcome(action);
        }
        Ok(())
    }

    /// Selects the partition of its messages without a key, so that few partitions take part.
    pub(crate) fn turn(&self) -> usize {
        self.0.turn
    }

    pub(crate) fn start(&self) -> Result<Operation> {
        self.0.progress.start()
    }

    /// Tells the coordinator of a partition or a subscription, unless it knows.
    pub(crate) async fn add(&self, topic: TopicName, subscription: Option<String>) -> Result<()> {
        if topic.domain() != Domain::Persistent {
            return Err(Error::invalid("a transaction needs persistent topics"));
        }
        let (client, participant) = (&self.0.client, (topic, subscription));
        let cell = lock(&self.0.participants)
            .entry(participant.clone())
            .or_default()
            .clone();
        let add = || Box::pin(client.ask_coordinator(self.id(), Request::Add(participant)));
        client
            .in_time("respond", cell.get_or_try_init(add))
            .await
            .copied()
    }

    /// Has a partition of an ordered subscription go back unless the transaction commits. No broker
    /// does that by itself after a cumulative ack.
    pub(crate) fn add_ordered(&self, partition: &Arc<Partition>, kind: AckType) {
        if self.0.progress.add_ordered(partition, kind)
            && kind == AckType::Cumulative
            && let Some(deadline) = self.0.progress.deadline()
        {
            let (progress, driver) = (self.0.progress.clone(), self.0.client.driver().clone());
            self.0.client.spawn(async move {
                tokio::select! {
                    () = sleep_until(deadline) => drop(progress.rewind()),
                    () = progress.ended() => {}
                    () = driver.stopped() => {}
                }
            });
        }
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transaction{}", self.id())
    }
}
