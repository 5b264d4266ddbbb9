//! Transactions. `progress` tracks the sends and acks of one, `ending` commits or aborts it, and
//! `coordinators` takes its `requests` to the right broker.

mod coordinators;
mod ending;
mod id;
mod progress;
mod requests;

pub use id::TransactionId;

pub(crate) use coordinators::Coordinators;
pub(crate) use ending::Transactions;
pub(crate) use progress::{Operation, Progress};
pub(crate) use requests::check;

use crate::consumer::Partition;
use crate::util::{lock, random};
use crate::{Client, Error, ErrorKind, Result};
use ending::Ending;
use hulse_model::{Domain, TopicName};
use hulse_pulsar_wire::client::ClusterId;
use hulse_pulsar_wire::proto::TxnAction;
use hulse_pulsar_wire::proto::command_ack::AckType;
use requests::{Participant, Request};
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio::time::Instant;

const TIMEOUT_MAX: Duration = Duration::from_secs(365 * 24 * 3600);

/// Sends and acknowledgements that take effect together or not at all; see [`Client::transaction`].
///
/// The broker needs `transactionCoordinatorEnabled=true`. For acks of batched messages, Apache Pulsar
/// also needs `acknowledgmentAtBatchIndexLevelEnabled=true`.
///
/// Clones share it. While it is open, its partitions deliver nothing after its first message. Each
/// method returns within the [operation timeout](crate::ClientBuilder::operation_timeout).
///
/// Dropping the last clone or closing the client aborts it, unless it may be ended elsewhere: the
/// application has taken its [`id`](Transaction::id) or has [resumed](Client::resume_transaction) it, and no
/// send or ack has failed.
///
/// A batch has the messages of one transaction, or plain ones, and a plain message waits for the
/// receipts of transactional ones. A message that had to be sent again fails its transaction, unless
/// the topic reports it as a duplicate. So does an ack whose response was lost.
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
    ending: Ending,
    turn: usize,
    /// Each is set once the coordinator knows it.
    participants: Mutex<BTreeMap<Participant, Arc<OnceCell<()>>>>,
}

impl Drop for Shared {
    fn drop(&mut self) {
        if self.ending.progress.note_dropped() {
            self.ending.start(TxnAction::Abort, true);
        }
    }
}

impl Transaction {
    pub(crate) async fn open(client: Client, timeout: Duration) -> Result<Transaction> {
        if !(Duration::from_millis(1)..=TIMEOUT_MAX).contains(&timeout) {
            return Err(Error::invalid(
                "a transaction's timeout must be from 1 ms to 365 days",
            ));
        }
        let deadline = Instant::now() + timeout;
        let (cluster, id) = client.open_transaction(timeout.as_millis() as u64).await?;
        Ok(Transaction::new(client, cluster, id, Some(deadline)))
    }

    pub(crate) fn new(
        client: Client,
        cluster: ClusterId,
        id: TransactionId,
        deadline: Option<Instant>,
    ) -> Transaction {
        let progress = Progress::new(id, cluster, deadline);
        client.transactions().add(&progress);
        Transaction(Arc::new(Shared {
            ending: Ending { client, progress },
            turn: random() as usize,
            participants: Mutex::default(),
        }))
    }

    /// The id, for [`Client::resume_transaction`]. A drop no longer aborts it then, so log it with `Debug`.
    pub fn id(&self) -> TransactionId {
        self.0.ending.progress.note_id_known();
        self.0.ending.progress.id()
    }

    /// Sends its open batches, and waits until all its sends and acks are stored. It fails with
    /// [`Aborted`](ErrorKind::Aborted) if one has failed or was cancelled; abort it then.
    pub async fn flush(&self) -> Result<()> {
        let Ending { client, progress } = &self.0.ending;
        (client.in_time("confirm the sends and acks", progress.settle())).await
    }

    /// Flushes and commits, or aborts if a send or an ack has failed or was cancelled. No further
    /// one can start. If the call times out or is dropped, it goes on in the background.
    ///
    /// | Error | Outcome |
    /// | --- | --- |
    /// | [`Aborted`](ErrorKind::Aborted) | Nothing takes effect |
    /// | [Retryable](Error::is_retryable) | Unknown so far; call it again to wait for it |
    /// | [`Closed`](ErrorKind::Closed) | Unknown. The client has closed before it learnt it. |
    /// | [`NotFound`](ErrorKind::NotFound) | Unknown. It timed out, was aborted, is another role's, is in a cluster that the client has left, or is forgotten. Apache Pulsar forgets a commit at once, even if its response was lost. |
    pub async fn commit(&self) -> Result<()> {
        let progress = &self.0.ending.progress;
        match (self.end(TxnAction::Commit).await, progress.certain_abort()) {
            (Ok(TxnAction::Commit), _) => Ok(()),
            (_, Some(error)) | (Err(error), None) => Err(error),
            (Ok(TxnAction::Abort), None) => Err(progress.aborted("it was aborted")),
        }
    }

    /// Discards its messages, and has those that it acknowledged delivered again. An Exclusive or
    /// Failover consumer goes back to the first unacknowledged message of their partitions. If the call
    /// times out or is dropped, it goes on in the background.
    pub async fn abort(&self) -> Result<()> {
        match self.end(TxnAction::Abort).await? {
            TxnAction::Abort => Ok(()),
            TxnAction::Commit => {
                let text = format!("transaction {} is committed", self.0.ending.progress.id());
                Err(Error::new(ErrorKind::NotAllowed, text))
            }
        }
    }

    async fn end(&self, action: TxnAction) -> Result<TxnAction> {
        let Ending { client, progress } = &self.0.ending;
        self.0.ending.start(action, true);
        let ended = async {
            tokio::select! {
                biased;
                outcome = progress.ended() => outcome,
                // The task has ended with its runtime.
                () = client.driver().stopped() => Err(Error::closed("client")),
            }
        };
        let result = client.in_time("end the transaction", ended).await;
        result.map_err(|error| match progress.operations() {
            _ if error.kind() != ErrorKind::Timeout => error,
            count @ 1.. => {
                let text = format!("the transaction waits for {count} of its sends and acks");
                Error::new(ErrorKind::Timeout, text)
            }
            _ if action == TxnAction::Commit && !progress.earlier_endings().is_empty() => {
                let text = "the transaction waits for the end of one with earlier messages";
                Error::new(ErrorKind::Timeout, text)
            }
            _ => error,
        })
    }

    /// Selects the partition of its messages without a key, so that few partitions take part.
    pub(crate) fn turn(&self) -> usize {
        self.0.turn
    }

    pub(crate) fn start(&self) -> Result<Operation> {
        self.0.ending.progress.start()
    }

    /// Tells the coordinator of a partition or a subscription, unless it knows.
    pub(crate) async fn add(&self, topic: TopicName, subscription: Option<String>) -> Result<()> {
        if topic.domain() != Domain::Persistent {
            return Err(Error::invalid("a transaction needs persistent topics"));
        }
        let (Ending { client, progress }, participant) = (&self.0.ending, (topic, subscription));
        let cell = lock(&self.0.participants)
            .entry(participant.clone())
            .or_default()
            .clone();
        let request = Request::Add(participant);
        let attempt = || client.ask_once(progress.cluster(), progress.id(), request.clone());
        let add = || Box::pin(async { client.retry(attempt).await.map(drop) });
        client
            .in_time("respond", cell.get_or_try_init(add))
            .await
            .copied()
    }

    /// Has a partition of an ordered subscription go back unless the transaction commits.
    pub(crate) fn add_ordered(&self, partition: &Arc<Partition>, kind: AckType) {
        if self.0.ending.progress.add_ordered(partition, kind) && kind == AckType::Cumulative {
            self.0.ending.watch_deadline();
        }
    }
}

impl fmt::Debug for Transaction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Transaction{}", self.0.ending.progress.id())
    }
}
