//! Consumers.
//!
//! ```text
//! driver ─entries─▶ queue ─▶ unpack ─▶ application
//!    ▲                         │           │
//!    └───────permits───────────┴───acks────┘
//! ```
//!
//! The driver queues whole entries, and the receiving task unpacks them. `permits` and `window`
//! keep the prefetch within the `budget`, and `supervisor` opens and closes the partitions.

mod acks;
mod assembly;
mod budget;
mod chunks;
mod coverage;
mod dead_letter;
mod envelope;
mod events;
mod hooks;
mod options;
mod partition;
mod permits;
mod queue;
mod subscription;
mod supervisor;
mod timers;
mod topics;
mod transactional_ack;
mod unacked;
mod unanswered;
mod unpack;
mod window;
mod writer_schemas;

pub use dead_letter::DeadLetter;
pub use events::ConsumerEvent;
pub use hooks::AckKind;
pub use options::{ConsumerBuilder, InitialPosition, OnUnreadable, SubscriptionType};

pub(crate) use budget::{Budget, Charge, RESERVE_BYTES, Use};
pub(crate) use coverage::DRAIN_TIMEOUT;
pub(crate) use dead_letter::Mailbox;
pub(crate) use envelope::{Delivery, Envelope};
pub(crate) use options::Options;
pub(crate) use partition::{Nack, Partition};
pub(crate) use permits::{Credit, Lease};
pub(crate) use queue::{Entry, Queue};
pub(crate) use subscription::Subscription;
pub(crate) use transactional_ack::TransactionalAck;
pub(crate) use unpack::Unpacker;
pub(crate) use window::Window;

use crate::schema::Raw;
use crate::util::lock;
use crate::{
    ConsumerStats, Coverage, Error, ErrorKind, Message, MessageId, Position, Result, Transaction,
};
use futures_util::Stream;
use hulse_pulsar_wire::proto::command_ack::AckType;
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use supervisor::{Handle, Operation};
use tokio::sync::futures::OwnedNotified;
use tokio::task::coop;
use tokio::time::timeout;

/// Receives the messages of a subscription; see [`Client::consumer`](crate::Client::consumer).
///
/// Clones share one queue, and each message goes to one of them. The consumer closes in the
/// background when the last is dropped. As a `Stream` it ends when it is closed.
///
/// ```no_run
/// # async fn example(client: hulse_client::Client) -> hulse_client::Result<()> {
/// use hulse_client::{DeadLetter, SubscriptionType};
///
/// let consumer = client
///     .consumer("billing")
///     .topics(["orders", "refunds"])
///     .subscription_type(SubscriptionType::Shared)
///     .dead_letter(DeadLetter::after(5))
///     .subscribe()
///     .await?;
/// loop {
///     let message = consumer.receive().await?;
///     match std::str::from_utf8(message.payload()) {
///         Ok(_) => consumer.ack(&message)?,
///         Err(_) => consumer.nack(&message),
///     }
/// }
/// # }
/// ```
pub struct Consumer<S = Raw> {
    handle: Handle,
    schema: Arc<S>,
    /// What the stream waits for.
    changed: Option<Pin<Box<OwnedNotified>>>,
    has_stream_ended: bool,
}

impl<S> Consumer<S> {
    fn new(handle: Handle, schema: S) -> Consumer<S> {
        Consumer {
            handle,
            schema: Arc::new(schema),
            changed: None,
            has_stream_ended: false,
        }
    }

    /// Waits for the next message. Cancel safe: a dropped call loses nothing.
    ///
    /// An error with [`Error::message_id`] concerns one message. After any other the consumer is
    /// closed.
    pub async fn receive(&self) -> Result<Message<S>> {
        let envelope = self.wait_for(Unpacker::take).await;
        envelope.map(|envelope| self.message(envelope))
    }

    /// Waits until there are `max_messages` messages or `max_wait` has passed, and returns those
    /// that there are, possibly none. It returns earlier if they fill half of the
    /// [budget](ConsumerBuilder::prefetch_bytes). Cancel safe: a dropped call leaves them for the next.
    pub async fn receive_batch(
        &self,
        max_messages: usize,
        max_wait: Duration,
    ) -> Result<Vec<Message<S>>> {
        if max_messages == 0 {
            return Err(Error::invalid("max_messages must be at least 1"));
        }
        let full = self.wait_for(|unpacker| unpacker.take_batch(max_messages, false));
        let batch = timeout(max_wait, full).await.unwrap_or_else(|_| {
            let batch = lock(&self.subscription().unpacker).take_batch(max_messages, true);
            batch.unwrap_or(Ok(Vec::new()))
        });
        Ok(batch?.into_iter().map(|it| self.message(it)).collect())
    }

    /// Acknowledges a message. The acknowledgement is queued and sent with others, after a
    /// reconnect if necessary; [`Consumer::flush`] confirms it.
    ///
    /// It fails with [`ErrorKind::Revoked`] if the partition was shed or a seek has happened since
    /// the message arrived. The consumer is still usable then.
    pub fn ack(&self, message: &Message<S>) -> Result<()> {
        message.envelope.ack()?;
        message.record_answer("acknowledge");
        Ok(())
    }

    /// Acknowledges a message that is no longer at hand, by its [`topic`](Message::topic) and
    /// [`id`](Message::id); otherwise like [`Consumer::ack`], except that it cannot tell a message
    /// from before a seek. The id of a batched message must come from a consumer, and that of a chunked
    /// one from this consumer; it is revoked by a nack or an ack timeout.
    pub fn ack_id(&self, topic: &str, id: MessageId) -> Result<()> {
        self.subscription().ack_id(topic, id)
    }

    /// Acknowledges a message and all that were delivered before it from its partition. That leaves
    /// out an unreadable message and the chunks of an incomplete one. Only for Exclusive and Failover
    /// subscriptions.
    pub fn ack_cumulative(&self, message: &Message<S>) -> Result<()> {
        if message.envelope.delivery.partition.options.is_shared() {
            let text = "a cumulative ack needs an Exclusive or Failover subscription";
            return Err(Error::invalid(text));
        }
        message.envelope.ack_cumulative()?;
        message.record_answer("cumulative_acknowledge");
        Ok(())
    }

    /// Acknowledges a message when the transaction commits, and waits until the broker holds it for
    /// that. Its ack timeout ends here. Calls for several messages may run concurrently.
    ///
    /// If the call fails or its future is dropped, even before the first poll, the transaction cannot be
    /// committed. The message is redelivered then, as after an abort, unless the error is
    /// [`ErrorKind::Conflict`]: it came twice.
    ///
    /// An abort raises the redelivery count, but only a nack or an ack timeout makes a dead letter. An
    /// ack can be committed after staging has shed its partition.
    pub fn ack_in(
        &self,
        message: &Message<S>,
        transaction: &Transaction,
    ) -> impl Future<Output = Result<()>> {
        let client = &self.subscription().client;
        transactional_ack::run(&message.envelope, AckType::Individual, transaction, client)
    }

    /// Like [`Consumer::ack_in`], with all messages that were received before it from its partition and
    /// have no answer. Only for Exclusive and Failover subscriptions. It waits for the outcome of an
    /// earlier transaction that is ending. A message that is given up needs a nack, or a later call
    /// stands for it too. So call it in the order of the messages.
    ///
    /// To keep the order of the outputs, nack nothing and commit in that order too. A commit waits for
    /// the earlier ones whose futures have been polled, and fails if one of them does. You can receive
    /// more while a commit runs, but not after this call has failed or you have decided to abort: end
    /// the transaction first, and discard the [revoked](Message::is_revoked) messages.
    ///
    /// | Event | Result |
    /// | --- | --- |
    /// | The transaction is aborted or times out | The partition goes back, and the messages in hand are [revoked](ErrorKind::Revoked). An open transaction with a later call cannot be committed. |
    /// | The partition has gone back unexpectedly, as after a reconnect, a timeout or a failed send | [`ErrorKind::Revoked`] for a message from before. If any had no ack, [`ErrorKind::Conflict`] once for a later one, since the application may have processed both copies. |
    /// | A consumer connects or goes back while the transaction is open | It receives no later message until that ends. On Apache Pulsar it does, so an abort changes their order. |
    /// | It stands for over 8,192 separate ranges of entries | [`ErrorKind::NotAllowed`] if it would leave out an earlier message, or on Apache Pulsar the rest of a batch |
    pub fn ack_cumulative_in(
        &self,
        message: &Message<S>,
        transaction: &Transaction,
    ) -> impl Future<Output = Result<()>> {
        let client = &self.subscription().client;
        transactional_ack::run(&message.envelope, AckType::Cumulative, transaction, client)
    }

    /// Has a message redelivered after the [backoff](ConsumerBuilder::nack_backoff), or makes it a
    /// [dead letter](DeadLetter). On an Exclusive or Failover subscription, all unacknowledged
    /// messages of its partition are redelivered.
    pub fn nack(&self, message: &Message<S>) {
        message.record_answer("negative_acknowledge");
        let message = &message.envelope;
        message.report(AckKind::Negative);
        match message.delivery.is_last_attempt() {
            // It is on its way back already.
            true if message.is_stale() || message.is_exhausted() => {}
            true => self.subscription().mailbox.send(message),
            false => message.nack(),
        }
    }

    /// Publishes a copy of a message to the [retry topic](DeadLetter::with_retry_topic), to be
    /// received after `delay`, and then acknowledges it. Unlike a nack, this survives a restart. If
    /// the call is dropped, both may be received.
    pub async fn retry_later(&self, message: &Message<S>, delay: Duration) -> Result<()> {
        let dead_letters = self.subscription().dead_letters.as_ref();
        let dead_letters = dead_letters.ok_or_else(dead_letter::no_retry_topic)?;
        dead_letters
            .retry_later(&self.subscription().queue, &message.envelope, delay)
            .await
    }

    /// Moves the waiting dead letters, sends the queued acknowledgements and waits until the broker has
    /// confirmed all so far. After an error, some of their messages may be redelivered.
    pub async fn flush(&self) -> Result<()> {
        let subscription = self.subscription();
        (subscription
            .client
            .in_time("confirm the ack", subscription.flush()))
        .await
    }

    /// The activations of a Failover consumer and the ends of terminated topics, from their present
    /// state on. Changes that undo each other before they are read may be left out. The stream ends
    /// when the consumer is closed.
    pub fn events(&self) -> impl Stream<Item = ConsumerEvent> + Send + Unpin + use<S> {
        events::stream(self.handle.subscription.clone())
    }

    /// Whether all its topics are terminated and the subscription has acknowledged all their
    /// messages. With staging, each partition must have had its turn.
    pub fn has_reached_end_of_topic(&self) -> bool {
        let partitions = self.subscription().partitions();
        !partitions.is_empty()
            && partitions.iter().all(|it| it.status().has_ended)
            && lock(&self.subscription().unpacker).is_between_entries()
    }

    /// Stops asking the broker for messages, and for partitions with staging. Those already asked
    /// for still arrive.
    pub fn pause(&self) {
        self.set_paused(true);
    }

    /// Ends a [`pause`](Consumer::pause).
    pub fn resume(&self) {
        self.set_paused(false);
    }

    fn set_paused(&self, is_paused: bool) {
        let subscription = self.subscription();
        let mut planner = subscription.planner.as_ref().map(lock);
        subscription.queue.is_paused.store(is_paused, SeqCst);
        planner
            .iter_mut()
            .for_each(|it| it.set_saturated(is_paused));
        drop(planner);
        (subscription.partitions().iter()).for_each(|partition| partition.replenish());
    }

    /// Its statistics, for all clones together.
    pub fn stats(&self) -> ConsumerStats {
        let subscription = self.subscription();
        let (messages_received, bytes_received) = lock(&subscription.unpacker).received();
        let counters = &subscription.queue.counters;
        ConsumerStats {
            messages_received,
            bytes_received,
            acks: counters.acks.get(),
            nacks: counters.nacks.get(),
            ack_timeouts: counters.ack_timeouts.get(),
            dead_letters: counters.dead_letters.get(),
            prefetched_bytes: subscription.held_bytes(),
        }
    }

    /// The partitions and the memory pressure of a consumer with
    /// [staging](ConsumerBuilder::staging).
    pub fn coverage(&self) -> Option<Coverage> {
        Some(lock(self.subscription().planner.as_ref()?).coverage())
    }

    /// Moves the subscription, for all its consumers. A message id moves only its own partition.
    /// No message from before the seek is received after it. If the call is dropped or times out,
    /// the seek may still happen.
    pub async fn seek(&self, position: Position) -> Result<()> {
        self.handle.run(Operation::Seek(position)).await
    }

    /// Deletes the subscription and closes the consumer. It fails while the subscription has other
    /// consumers. If the call is dropped, it goes on in the background.
    pub async fn unsubscribe(&self) -> Result<()> {
        self.handle.run(Operation::Unsubscribe).await
    }

    /// Flushes, and closes the consumer with all its clones. It fails if a dead letter could not be
    /// moved or an ack may be lost, now or within the last operation timeout. Unlike a flush, it leaves out
    /// the acks from before a reconnect that has succeeded. If the call is dropped or times out, it goes on
    /// in the background.
    pub async fn close(&self) -> Result<()> {
        self.handle.close().await
    }

    pub(crate) fn subscription(&self) -> &Subscription {
        &self.handle.subscription
    }

    pub(crate) fn message(&self, envelope: Envelope) -> Message<S> {
        envelope.track();
        let options = &self.subscription().options;
        match options.has_spans || !options.hooks.after_receive.is_empty() {
            true => self.observed_message(envelope),
            false => Message::new(envelope, self.schema.clone()),
        }
    }

    #[cold]
    fn observed_message(&self, envelope: Envelope) -> Message<S> {
        let options = &self.subscription().options;
        let span = options.has_spans.then(|| crate::spans::process(&envelope));
        let entered = span.as_ref().map(tracing::Span::enter);
        let envelope = options.hooks.received(envelope);
        drop(entered);
        Message {
            span: span.map(Box::new),
            ..Message::new(envelope, self.schema.clone())
        }
    }

    /// Calls `take` whenever the queue may have changed, until it returns a value.
    pub(crate) async fn wait_for<T>(&self, mut take: impl FnMut(&mut Unpacker) -> Option<T>) -> T {
        let subscription = self.subscription();
        // A loop that never waits must still let the driver run.
        coop::consume_budget().await;
        let mut changed = None;
        loop {
            if let Some(value) = take(&mut lock(&subscription.unpacker)) {
                return value;
            }
            match changed.take() {
                None => changed = Some(subscription.queue.changed.notified()),
                Some(changed) => changed.await,
            }
        }
    }
}

impl<S> Stream for Consumer<S> {
    type Item = Result<Message<S>>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        let subscription = &*this.handle.subscription;
        if this.has_stream_ended {
            return Poll::Ready(None);
        }
        let budget = ready!(coop::poll_proceed(cx));
        let item = loop {
            if let Some(item) = lock(&subscription.unpacker).take() {
                break item;
            }
            if let Some(changed) = &mut this.changed {
                ready!(changed.as_mut().poll(cx));
            }
            let changed = subscription.queue.changed.clone();
            this.changed = Some(Box::pin(changed.notified_owned()));
        };
        budget.made_progress();
        this.changed = None;
        this.has_stream_ended = item.as_ref().is_err_and(|it| it.message_id().is_none());
        Poll::Ready(match item {
            Err(error) if error.kind() == ErrorKind::Closed => None,
            item => Some(item.map(|envelope| this.message(envelope))),
        })
    }
}

impl<S> Clone for Consumer<S> {
    fn clone(&self) -> Consumer<S> {
        Consumer {
            handle: self.handle.clone(),
            schema: self.schema.clone(),
            changed: None,
            has_stream_ended: false,
        }
    }
}

impl<S> fmt::Debug for Consumer<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer")
            .field("subscription", &self.subscription().options.subscription)
            .finish_non_exhaustive()
    }
}
