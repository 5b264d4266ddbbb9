//! The task of a consumer. It opens and closes partitions, moves dead letters, and runs the
//! operations that must finish even if their caller stops waiting. Messages do not pass through it.

use super::dead_letter::{DeadLetters, Letter};
use super::topics::Topics;
use super::writer_schemas::WriterSchemas;
use super::{Mailbox, Options, Queue, Subscription, Unpacker, coverage, timers};
use crate::channel::{self, Receiver};
use crate::client::{BACKOFF_MAX, CloseSignal, DiscoveryTimer};
use crate::closing::{Claim, Claimed};
use crate::driver::Reply;
use crate::staging::Planner;
use crate::util::{lock, random};
use crate::{Client, Error, ErrorKind, Position, Result, SubscriptionType};
use futures_util::future::join_all;
use hulse_pulsar_wire::proto;
use std::collections::BTreeSet;
use std::future::pending;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};
use tokio::sync::mpsc::UnboundedSender;
use tokio::time::{Instant, sleep, timeout};

pub(super) enum Operation {
    Seek(Position),
    Unsubscribe,
    Close,
}

/// The consumer closes when the last of these is dropped.
#[derive(Clone)]
pub(super) struct Handle {
    pub subscription: Arc<Subscription>,
    operations: UnboundedSender<(Operation, Reply<()>)>,
    _claim: Option<Arc<Claim>>,
}

impl Handle {
    pub async fn close(&self) -> Result<()> {
        self.run(Operation::Close).await?;
        lock(&self.subscription.close_failure)
            .take()
            .map_or(Ok(()), Err)
    }

    /// Waits for the result for the operation timeout.
    pub async fn run(&self, operation: Operation) -> Result<()> {
        let (what, if_closed) = match operation {
            Operation::Seek(_) => ("confirm the seek", Err(Error::closed("consumer"))),
            Operation::Unsubscribe => ("delete the subscription", Err(Error::closed("consumer"))),
            Operation::Close => ("close the consumer", Ok(())),
        };
        let (reply, result) = Reply::new();
        // If the consumer is closed, the reply is dropped.
        let _ = self.operations.send((operation, reply));
        let result = async { result.await.unwrap_or(if_closed) };
        self.subscription.client.in_time(what, result).await
    }
}

/// Starts the task, and waits until it has subscribed.
pub(super) async fn start(
    client: Client,
    options: Options,
    wire_schema: Option<proto::Schema>,
    needs_writer_schema: bool,
) -> Result<Handle> {
    let (queue, options) = (Arc::new(Queue::new(options.budget())), Arc::new(options));
    let dead_letters = DeadLetters::new(&client, &options)?;
    let retry_topic = dead_letters.as_ref().and_then(DeadLetters::retry_topic);
    let names = options.topics.iter().map(String::as_str).chain(retry_topic);
    let topics = Topics::new(names, options.pattern.as_deref())?;
    let (mailbox, letters) = Mailbox::new(queue.clone());
    let schemas = needs_writer_schema.then(|| WriterSchemas::new(client.clone(), queue.clone()));
    let unpacker = Unpacker::new(queue.clone(), options.clone(), schemas, mailbox.clone());
    let planner = |staging| Planner::new(staging, &options.subscription, options.prefetch_messages);
    let (discoveries, discovery_requests) = channel::unbounded();
    let subscription = Arc::new(Subscription {
        discoveries,
        consumer_name: (options.name.clone()).unwrap_or_else(|| format!("{:05x}", random() >> 44)),
        planner: options.staging.as_ref().map(planner).map(Mutex::new),
        client: client.clone(),
        options: options.clone(),
        wire_schema,
        queue,
        unpacker: Mutex::new(unpacker),
        partitions: Mutex::default(),
        dead_letters,
        mailbox,
        close_failure: Mutex::default(),
    });
    let name = format!(
        "{:?}",
        (&options.subscription, &options.topics, &options.pattern)
    );
    let is_exclusive =
        options.subscription_type == SubscriptionType::Exclusive && !options.is_reader;
    let (claim, claimed) = client.claim(name, is_exclusive);
    let (operations, receiver) = channel::unbounded();
    let (started, result) = Reply::new();
    let supervisor = Supervisor {
        subscription: subscription.clone(),
        topics,
        discovery: client.discovery_timer(),
        discovery_requests,
        claimed,
        _ends_queue: EndsQueue(subscription.queue.clone()),
    };
    client.spawn(supervisor.run(started, receiver, letters, client.close_signal()));
    let result = client.finish_start(result, is_exclusive.then(|| operations.clone()));
    client.in_time("accept the consumer", result).await?;
    Ok(Handle {
        subscription,
        operations,
        _claim: claim,
    })
}

struct Supervisor {
    subscription: Arc<Subscription>,
    topics: Topics,
    discovery: DiscoveryTimer,
    discovery_requests: Receiver<Reply<()>>,
    claimed: Claimed,
    _ends_queue: EndsQueue,
}

/// The task is dropped when its runtime ends. A consumer without an open partition would not notice that.
struct EndsQueue(Arc<Queue>);

impl Drop for EndsQueue {
    fn drop(&mut self) {
        self.0.end(Error::closed("client"));
    }
}

impl Supervisor {
    async fn run(
        mut self,
        started: Reply<()>,
        mut operations: Receiver<(Operation, Reply<()>)>,
        mut letters: Receiver<Letter>,
        mut client_close: CloseSignal,
    ) {
        let subscription = &*self.subscription.clone();
        let mut started = Some(started);
        let (mut error, mut closed) = (Error::closed("consumer"), None);
        let (mut moved, mut ended_at) = (Ok(()), Instant::now());
        let move_dead_letters = async move {
            match &subscription.dead_letters {
                Some(dead_letters) => dead_letters.run(&subscription.queue, &mut letters).await,
                None => drop(letters),
            }
            pending().await
        };
        let serve = async {
            tokio::select! {
                biased;
                () = client_close.wait() => error = Error::closed("client"),
                () = subscription.queue.ended() => {}
                reply = run_operations(subscription, &mut operations) => closed = reply,
                failure = self.serve(&mut started) => error = failure,
            }
            subscription.queue.end(error.clone());
            // A partition may have ended it first, with the cause.
            error = (subscription.queue.end_error()).map_or(error.clone(), Error::clone);
            // Those that are left are redelivered.
            let patience = subscription.client.operation_timeout() / 2;
            ended_at = Instant::now();
            moved = (timeout(patience, subscription.mailbox.flush()).await).map_err(|_| {
                Error::new(
                    ErrorKind::Timeout,
                    "the dead letters were not moved in time",
                )
            });
        };
        tokio::select! {
            () = serve => {}
            () = move_dead_letters => {}
        }
        drop(self.discovery_requests);
        let partitions = subscription.partitions();
        let patience = subscription.client.operation_timeout();
        let (results, _) = tokio::join!(
            join_all(partitions.iter().map(|it| subscription.close_partition(it))),
            timeout(
                patience / 2,
                join_all(subscription.dead_letters.iter().map(DeadLetters::close))
            ),
        );
        started
            .into_iter()
            .for_each(|it| it.send(Err(error.clone())));
        // The messages of an earlier failure have come again since.
        let failed_at = *lock(&subscription.queue.failed_at);
        let is_recent = failed_at.is_some_and(|at| ended_at.duration_since(at) < patience);
        let recent = is_recent.then(|| subscription.take_failure());
        if let Some(failure) = [moved]
            .into_iter()
            .chain(results)
            .chain(recent)
            .find_map(Result::err)
        {
            if closed.is_none() {
                let name = &subscription.options.subscription;
                tracing::warn!("messages of subscription {name} may be redelivered: {failure}");
            }
            *lock(&subscription.close_failure) = Some(failure);
        }
        drop(self.claimed);
        closed.into_iter().for_each(|it| it.send(Ok(())));
    }

    /// Returns only if the consumer cannot be started.
    async fn serve(&mut self, started: &mut Option<Reply<()>>) -> Error {
        let (subscription, topics) = (&*self.subscription, &mut self.topics);
        self.claimed.wait_for_earlier().await;
        let reconnects = subscription.client.driver().reconnects();
        if let Err(error) = update(subscription, topics, subscription.options.start).await {
            return error;
        }
        started.take().into_iter().for_each(|it| it.send(Ok(())));
        let watch = topics.watch(&subscription.client);
        let discover = async {
            let mut failure: Option<Error> = None;
            loop {
                let mut replies = Vec::new();
                let may_retry = failure.as_ref().is_some_and(Error::is_retryable);
                tokio::select! {
                    () = self.discovery.tick() => {}
                    () = topics.changed(watch.as_ref()) => {}
                    _ = self.discovery_requests.recv_many(&mut replies, usize::MAX) => {}
                    () = sleep(BACKOFF_MAX), if may_retry => {}
                }
                // Messages may have been published before the partition was found.
                let result = update(subscription, topics, Position::Earliest).await;
                if let (Err(error), false) = (&result, may_retry) {
                    let name = &subscription.options.subscription;
                    tracing::warn!("cannot update the partitions of subscription {name}: {error}");
                }
                for reply in replies {
                    reply.send(result.clone());
                }
                failure = result.err();
            }
        };
        let _: ((), (), ()) = tokio::join!(
            discover,
            timers::run(subscription),
            coverage::run(subscription, reconnects)
        );
        pending().await
    }
}

/// Returns when the consumer is to be closed, with the reply for that.
async fn run_operations(
    subscription: &Subscription,
    operations: &mut Receiver<(Operation, Reply<()>)>,
) -> Option<Reply<()>> {
    loop {
        match operations.recv().await? {
            (Operation::Seek(position), reply) => reply.send(subscription.seek(position).await),
            (Operation::Unsubscribe, reply) => match subscription.unsubscribe().await {
                Ok(()) => return Some(reply),
                Err(error) => reply.send(Err(error)),
            },
            (Operation::Close, reply) => return Some(reply),
        }
    }
}

/// Opens the partitions that have appeared, and closes those that are gone. One that cannot be
/// opened is tried again by the next call.
async fn update(subscription: &Subscription, topics: &mut Topics, start: Position) -> Result<()> {
    let [mut wanted, mut matching] = topics
        .list(&subscription.client, subscription.options.creates_topics)
        .await?;
    if let Some(dead_letters) = &subscription.dead_letters {
        matching.retain(|topic| !dead_letters.is_dead_letter_topic(topic.base()));
    }
    wanted.append(&mut matching);
    if wanted.len() > 1 && matches!(start, Position::At(_) | Position::After(_)) {
        let text = "to start at a message, a reader must name a single partition";
        return Err(Error::invalid(text));
    }
    let partitions = subscription.partitions();
    let deleted = partitions.iter().filter(|it| it.is_deleted.load(Relaxed));
    let deleted = BTreeSet::from_iter(deleted.map(|it| it.name.base()));
    for partition in &partitions {
        // The partitions that staging has not taken need their subscription again too.
        let is_suspect = subscription.planner.is_none() || deleted.contains(partition.name.base());
        let was_deleted = is_suspect && !partition.is_open();
        if was_deleted || !wanted.remove(&partition.name) {
            subscription.remove(partition).await;
        }
    }
    let added = wanted.into_iter().map(|name| async move {
        let partition = subscription.add_partition(name);
        let started = subscription.start(&partition, start).await;
        if started.is_err() {
            subscription.remove(&partition).await;
        }
        started
    });
    join_all(added).await.into_iter().collect()
}
