//! The task of a producer. It opens and closes the partitions, and sends the batches whose delay
//! has passed.

use super::batcher::Batcher;
use super::options::Options;
use super::receipt::Pending;
use crate::channel::{self, Receiver};
use crate::client::{CloseSignal, DiscoveryTimer, parse_topic};
use crate::closing::{Claim, Claimed};
use crate::driver::Reply;
use crate::util::lock;
use crate::{AccessMode, Client, Error, ErrorKind, Result, TransactionId};
use futures_util::future::join_all;
use hulse_model::{Domain, ProducerId, TopicName};
use hulse_pulsar_wire::client::CreateProducer;
use hulse_pulsar_wire::proto::ProducerAccessMode;
use std::future::pending;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::{Notify, Semaphore};
use tokio::time::sleep;

/// The largest `max_pending_bytes` that has an effect.
const PENDING_BYTES_MAX: usize = if Semaphore::MAX_PERMITS < u32::MAX as usize {
    Semaphore::MAX_PERMITS
} else {
    u32::MAX as usize
};

/// The producer closes when the last of these is dropped.
#[derive(Clone)]
pub(super) struct Handle {
    pub shared: Arc<Shared>,
    client: Client,
    closes: UnboundedSender<Reply<()>>,
    _claim: Option<Arc<Claim>>,
}

impl Handle {
    pub async fn close(&self) -> Result<()> {
        let (reply, closed) = Reply::new();
        // If it is already closed, the reply is dropped.
        let _ = self.closes.send(reply);
        let closed = async {
            closed.await;
            self.shared.take_failure()
        };
        match self.shared.options.send_timeout {
            Some(_) => closed.await,
            None => self.client.in_time("confirm the messages", closed).await,
        }
    }
}

pub(crate) struct Shared {
    pub(super) topic: TopicName,
    pub(super) options: Options,
    /// Whether its messages have spans or hooks.
    pub(super) is_observed: bool,
    pub(super) batcher: Mutex<Batcher>,
    pub(super) pending: Arc<Pending>,
    /// Starts the delay of the open batches.
    pub(super) batch_opened: Notify,
}

impl Shared {
    pub fn flush_transaction(&self, id: TransactionId) {
        lock(&self.batcher).flush_transaction(id);
    }

    pub async fn flush(&self) -> Result<()> {
        self.settle().await;
        self.take_failure()
    }

    async fn settle(&self) {
        let receipts = lock(&self.batcher).last_receipts();
        for receipt in receipts {
            // `failure` has the first error.
            let _ = receipt.await;
        }
    }

    fn take_failure(&self) -> Result<()> {
        lock(&self.pending.failure).take().map_or(Ok(()), Err)
    }
}

/// Starts the task, and waits until it has opened all partitions.
pub(super) async fn start(client: Client, mut options: Options) -> Result<Handle> {
    let topic = parse_topic(&options.topic)?;
    client.note_topic(&topic);
    if options.chunking && topic.domain() != Domain::Persistent {
        return Err(Error::invalid("chunking needs a persistent topic"));
    }
    options.max_pending_bytes = options.max_pending_bytes.min(PENDING_BYTES_MAX);
    let pending = Arc::new(Pending::new(options.max_pending_bytes));
    let is_exclusive = options.access_mode != AccessMode::Shared || options.name.is_some();
    let (claim, claimed) = client.claim(topic.base().to_owned(), is_exclusive);
    let client_close = (!options.is_internal).then(|| client.close_signal());
    let batcher = Batcher::new(&options, client.driver().clone(), pending.clone())?;
    let shared = Arc::new(Shared {
        topic,
        is_observed: options.has_spans
            || !options.before_send.is_empty()
            || !options.after_send.is_empty(),
        options,
        batcher: Mutex::new(batcher),
        pending,
        batch_opened: Notify::new(),
    });
    let (closes, close_requests) = channel::unbounded();
    let (started, result) = Reply::new();
    let supervisor = Supervisor {
        discovery: client.discovery_timer(),
        client: client.clone(),
        shared: shared.clone(),
        ids: Mutex::default(),
        _fails_sends: FailsSends(shared.clone()),
        claimed,
    };
    client.spawn(supervisor.run(started, close_requests, client_close));
    // An abandoned one must not go on to wait for access, or to fence others.
    let may_finish = is_exclusive
        && matches!(
            shared.options.access_mode,
            AccessMode::Shared | AccessMode::Exclusive
        );
    client
        .finish_start(result, may_finish.then(|| closes.clone()))
        .await?;
    Ok(Handle {
        shared,
        client,
        closes,
        _claim: claim,
    })
}

struct Supervisor {
    client: Client,
    shared: Arc<Shared>,
    discovery: DiscoveryTimer,
    /// The producers that must be closed, in the order of their partitions.
    ids: Mutex<Vec<ProducerId>>,
    claimed: Claimed,
    _fails_sends: FailsSends,
}

/// The task is dropped when its runtime ends. Nothing would then send a batch, or fail it.
struct FailsSends(Arc<Shared>);

impl Drop for FailsSends {
    fn drop(&mut self) {
        self.0.pending.memory.close();
        let mut batcher = lock(&self.0.batcher);
        batcher.close();
        batcher.flush();
    }
}

impl Supervisor {
    async fn run(
        mut self,
        started: Reply<()>,
        mut close_requests: Receiver<Reply<()>>,
        mut client_close: Option<CloseSignal>,
    ) {
        let shared = self.shared.clone();
        let mut started = Some(started);
        let mut client_closes = async || match &mut client_close {
            Some(signal) => signal.wait().await,
            None => pending().await,
        };
        let (mut error, mut closed) = (Error::closed("client"), None);
        tokio::select! {
            biased;
            () = client_closes() => {}
            reply = close_requests.recv() => closed = reply,
            () = send_due_batches(&shared) => {}
            failure = self.serve(&mut started) => error = failure,
        }
        // The broker would not answer the closes in time either.
        if let Some(started) = started.take_if(|_| error.kind() == ErrorKind::Timeout) {
            started.send(Err(error.clone()));
        }
        lock(&shared.batcher).close();
        shared.pending.memory.close();
        let ids = std::mem::take(&mut *lock(&self.ids));
        let settled = async {
            shared.settle().await;
            self.close(&ids).await;
        };
        let given_up = async {
            client_closes().await;
            sleep(
                self.client
                    .operation_timeout()
                    .max(shared.options.send_timeout.unwrap_or_default()),
            )
            .await;
        };
        tokio::select! {
            () = settled => {}
            () = given_up => {
                let (ids, error) = (ids.clone(), self.client.timed_out("confirm the messages"));
                let failed = self.client.driver().ask(move |state, reply| {
                    ids.into_iter().for_each(|id| state.fail_producer(id, error.clone()));
                    reply.send(Ok(()));
                });
                let _ = failed.await;
            }
        }
        drop(self.claimed);
        started
            .into_iter()
            .for_each(|it| it.send(Err(error.clone())));
        match (
            closed.filter(|it| !it.is_unwanted()),
            &*lock(&shared.pending.failure),
        ) {
            (Some(closed), _) => closed.send(Ok(())),
            (None, Some(error)) => tracing::warn!("a message to {} failed: {error}", shared.topic),
            (None, None) => {}
        }
    }

    /// Returns only if the producer cannot be started.
    async fn serve(&mut self, started: &mut Option<Reply<()>>) -> Error {
        let opening = async {
            self.claimed.wait_for_earlier().await;
            self.open_partitions().await
        };
        let opened = tokio::select! {
            biased;
            opened = opening => opened,
            error = self.time_out() => Err(error),
        };
        let is_partitioned = match opened {
            Ok(count) => count > 0,
            Err(error) => return error,
        };
        started.take().into_iter().for_each(|it| it.send(Ok(())));
        if !is_partitioned {
            return pending().await;
        }
        loop {
            self.discovery.tick().await;
            if !self.may_add_partitions().await {
                continue;
            }
            let count = lock(&self.ids).len();
            if let Err(error) = self.open_partitions().await {
                let topic = &self.shared.topic;
                tracing::warn!("cannot update the partitions of {topic}: {error}");
                let added = lock(&self.ids).split_off(count);
                self.close(&added).await;
            }
        }
    }

    /// A producer that has lost its exclusive access must not take a new partition from its successor. So it
    /// waits, for up to the operation timeout, until it has the first partition again.
    async fn may_add_partitions(&self) -> bool {
        let first = lock(&self.ids).first().copied();
        let Some(id) = first.filter(|_| self.shared.options.access_mode != AccessMode::Shared)
        else {
            return true;
        };
        let has_first = self.client.retry(|| {
            self.client.driver().ask(move |state, reply| {
                reply.send(match state.is_producer_open(id) {
                    true => Ok(()),
                    false => Err(Error::new(
                        ErrorKind::Unavailable,
                        "the producer is not connected",
                    )),
                });
            })
        });
        has_first.await.is_ok()
    }

    /// Returns after an operation timeout in which the broker has not told a producer to wait.
    async fn time_out(&self) -> Error {
        let mut was_waiting = false;
        loop {
            sleep(self.client.operation_timeout()).await;
            let (ids, driver) = (lock(&self.ids).clone(), self.client.driver());
            let is_waiting = driver.ask(move |state, reply| {
                reply.send(Ok(ids.into_iter().any(|id| state.is_producer_waiting(id))));
            });
            let is_waiting = is_waiting.await.unwrap_or(false);
            if !std::mem::replace(&mut was_waiting, is_waiting) && !is_waiting {
                return self.client.timed_out("accept the producer");
            }
        }
    }

    /// Opens the partitions that have no producer yet, and returns the topic's partition count.
    /// Routing changes only once all are open.
    async fn open_partitions(&self) -> Result<u32> {
        let shared = self.shared.clone();
        let count = self.client.partition_count(&shared.topic).await?;
        let names: Vec<_> = match count {
            0 => vec![shared.topic.clone()],
            _ => shared.topic.partitions(count).collect(),
        };
        let names = names.get(lock(&self.ids).len()..).unwrap_or_default();
        // Rivals for exclusive access are decided on the first partition, or each could get some.
        let is_exclusive = shared.options.access_mode != AccessMode::Shared;
        let (first, rest) = names.split_at(usize::from(is_exclusive).min(names.len()));
        let mut producers = Vec::new();
        for names in [first, rest] {
            let mut opening = Vec::new();
            for name in names {
                let id = self.client.next_id();
                lock(&self.ids).push(id);
                let command = create_command(&shared.options, id, name);
                let timeout = shared.options.send_timeout;
                let waits = !shared.options.gateway.fails_when_blocked;
                let driver = self.client.driver();
                opening.push(
                    driver.ask(move |it, reply| it.open_producer(command, timeout, waits, reply)),
                );
            }
            for opened in join_all(opening).await {
                producers.push(opened?);
            }
        }
        let mut batcher = lock(&shared.batcher);
        for (producer, name) in producers.into_iter().zip(names) {
            batcher.add_partition(producer, name.clone());
        }
        Ok(count)
    }

    async fn close(&self, ids: &[ProducerId]) {
        let driver = self.client.driver();
        let close = |&id| driver.ask(move |state, reply| state.close_producer(id, reply));
        // A close fails only if the connections are gone.
        join_all(ids.iter().map(close)).await;
    }
}

async fn send_due_batches(shared: &Shared) {
    let delay = shared.options.batching.unwrap_or_default().max_delay;
    loop {
        shared.batch_opened.notified().await;
        if !delay.is_zero() {
            sleep(delay).await;
        }
        lock(&shared.batcher).flush();
    }
}

fn create_command(options: &Options, producer_id: ProducerId, topic: &TopicName) -> CreateProducer {
    CreateProducer {
        producer_id,
        topic: topic.to_string(),
        name: options.name.clone(),
        properties: options.properties.clone(),
        initial_subscription: options.initial_subscription.clone(),
        schema: options.wire_schema.clone(),
        access_mode: match options.access_mode {
            AccessMode::Shared => ProducerAccessMode::Shared,
            AccessMode::Exclusive => ProducerAccessMode::Exclusive,
            AccessMode::WaitForExclusive => ProducerAccessMode::WaitForExclusive,
            AccessMode::ExclusiveWithFencing => ProducerAccessMode::ExclusiveWithFencing,
        },
        is_encrypted: options.encryption.is_some() || options.gateway.is_encrypted,
        may_use_transactions: true,
    }
}
