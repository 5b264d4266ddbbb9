//! The task of a producer. It opens and closes the partitions, and sends the batches whose delay
//! has passed.

use super::batcher::Batcher;
use super::options::Options;
use super::receipt::Pending;
use crate::client::{CloseSignal, DiscoveryTimer, parse_topic};
use crate::driver::Reply;
use crate::util::lock;
use crate::{AccessMode, Client, Error, ErrorKind, Result, TransactionId};
use futures_util::future::join_all;
use hulse_client_core::CreateProducer;
use hulse_model::{Domain, ProducerId, TopicName};
use hulse_pulsar_wire::proto::ProducerAccessMode;
use std::future::pending;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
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
    pub closes: UnboundedSender<Reply<()>>,
}

pub(crate) struct Shared {
    pub(super) topic: TopicName,
    pub(super) options: Options,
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
        let receipts = lock(&self.batcher).last_receipts();
        for receipt in receipts {
            // `failure` has the first error.
            let _ = receipt.await;
        }
        lock(&self.pending.failure).take().map_or(Ok(()), Err)
    }
}

/// Starts the task, and waits until it has opened all partitions.
pub(super) async fn start(client: Client, mut options: Options) -> Result<Handle> {
    let topic = parse_topic(&options.topic)?;
    if options.chunking && topic.domain() != Domain::Persistent {
        return Err(Error::invalid("chunking needs a persistent topic"));
    }
    options.max_pending_bytes = options.max_pending_bytes.min(PENDING_BYTES_MAX);
    let pending = Arc::new(Pending {
        memory: Semaphore::new(options.max_pending_bytes),
        failure: Mutex::default(),
    });
    let batcher = Batcher::new(&options, client.driver().clone(), pending.clone())?;
    let shared = Arc::new(Shared {
        topic,
        options,
        batcher: Mutex::new(batcher),
        pending,
        batch_opened: Notify::new(),
    });
    let (closes, close_requests) = unbounded_channel();
    let (started, result) = Reply::new();
    let supervisor = Supervisor {
        discovery: client.discovery_timer(),
        client: client.clone(),
        shared: shared.clone(),
        ids: Mutex::default(),
    };
    client.spawn(supervisor.run(started, close_requests, client.close_signal()));
    result
        .await
        .unwrap_or_else(|| Err(Error::closed("client")))?;
    Ok(Handle { shared, closes })
}

struct Supervisor {
    client: Client,
    shared: Arc<Shared>,
    discovery: DiscoveryTimer,
    /// The producers that must be closed, in the order of their partitions.
    ids: Mutex<Vec<ProducerId>>,
}

impl Supervisor {
    async fn run(
        mut self,
        started: Reply<()>,
        mut close_requests: UnboundedReceiver<Reply<()>>,
        mut client_close: CloseSignal,
    ) {
        let shared = self.shared.clone();
        let mut started = Some(started);
        let (mut error, mut closed) = (Error::closed("client"), None);
        tokio::select! {
            biased;
            () = client_close.wait() => {}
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
        let flushed = shared.flush().await;
        self.close_from(0).await;
        started
            .into_iter()
            .for_each(|it| it.send(Err(error.clone())));
        match (closed, flushed) {
            (Some(closed), flushed) => closed.send(flushed),
            (None, Err(error)) => tracing::warn!("a message to {} failed: {error}", shared.topic),
            (None, Ok(())) => {}
        }
    }

    /// Returns only if the producer cannot be started.
    async fn serve(&mut self, started: &mut Option<Reply<()>>) -> Error {
        let opened = tokio::select! {
            biased;
            opened = self.open_partitions() => opened,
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
            let count = lock(&self.ids).len();
            if let Err(error) = self.open_partitions().await {
                let topic = &self.shared.topic;
                tracing::warn!("cannot update the partitions of {topic}: {error}");
                self.close_from(count).await;
            }
        }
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

    async fn close_from(&self, first: usize) {
        let driver = self.client.driver();
        let close = |id| driver.ask(move |state, reply| state.close_producer(id, reply));
        // A close fails only if the connections are gone.
        let closing: Vec<_> = lock(&self.ids).drain(first..).map(close).collect();
        join_all(closing).await;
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
    }
}
