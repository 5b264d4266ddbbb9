//! A WebSocket consumer or reader.

pub(crate) mod delivery;
mod options;

pub use options::Source;

use crate::connections::CallerClient;
use crate::json::{Scalar, decode_id, number};
use crate::memory::Account;
use crate::socket::{Close, Endpoint, Session};
use crate::{Caller, Gateway, Parameters, Refusal};
use futures_util::future::BoxFuture;
use futures_util::{FutureExt, StreamExt};
use hulse_client::gateway::{Demand, hand_back, held_bytes, shrink};
use hulse_client::{Consumer, ErrorKind, Message, MessageId};
use hulse_warnings::{Code, Warning};
use serde::Deserialize;
use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep};
use tokio_websockets::CloseCode;

/// The memory of an unanswered message besides its contents.
const MESSAGE_OVERHEAD: usize = 600;

/// The time between searches for messages whose ack has timed out.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(100);

impl Gateway {
    /// Creates the consumer or reader of a WebSocket.
    pub async fn open_consumer(
        self: &Arc<Self>,
        caller: Caller,
        source: Source,
        query: &Parameters,
    ) -> Result<Session, Refusal> {
        let client = CallerClient::connect(self, caller).await?;
        let demand = Arc::<Demand>::default();
        let endpoint = ConsumerEndpoint {
            account: Arc::clone(client.account()),
            is_shared: query.text("subscriptionType") == Some("Shared") && !source.is_reader(),
            surplus: None,
            gateway: Arc::clone(self),
            flow: match query.is_true("pullMode") && !source.is_reader() {
                true => Flow::Permits(0),
                false => Flow::Window(options::queue_size(query)? as usize),
            },
            consumer: source
                .builder(&client, query, Arc::clone(&demand))?
                .subscribe()
                .await?,
            demand,
            source,
            unanswered: BTreeMap::new(),
            unanswered_bytes: 0,
            ack_timeout: options::ack_timeout(query)?,
            expiry: Box::pin(sleep(EXPIRY_INTERVAL)),
            untracked: 0,
            unsubscribing: None,
        };
        Ok(Session::new(client, endpoint))
    }
}

struct ConsumerEndpoint {
    gateway: Arc<Gateway>,
    source: Source,
    consumer: Consumer,
    flow: Flow,
    demand: Arc<Demand>,
    account: Arc<Account>,
    is_shared: bool,
    /// What has arrived without demand, and cannot be handed back.
    surplus: Option<Option<hulse_client::Result<Message>>>,
    /// No two topics share a ledger, so the id suffices.
    unanswered: BTreeMap<MessageId, Unanswered>,
    unanswered_bytes: usize,
    ack_timeout: Option<Duration>,
    expiry: Pin<Box<Sleep>>,
    /// The unanswered messages that take no ack: a reader's, and non-persistent ones.
    untracked: usize,
    unsubscribing: Option<BoxFuture<'static, hulse_client::Result<()>>>,
}

struct Unanswered {
    message: Message,
    bytes: usize,
    deadline: Option<Instant>,
}

/// What limits deliveries.
enum Flow {
    /// The most unanswered ones.
    Window(usize),
    /// How many more the client has asked for.
    Permits(u64),
}

/// Pulsar's `ConsumerCommand`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", expecting = "a command object")]
struct Command<'a> {
    #[serde(borrow)]
    r#type: Option<Scalar<'a>>,
    message_id: Option<Scalar<'a>>,
    permit_messages: Option<Scalar<'a>>,
}

impl ConsumerEndpoint {
    /// How many more messages the client takes.
    fn wanted(&self) -> u32 {
        let wanted = match self.flow {
            Flow::Window(size) => {
                size.saturating_sub(self.unanswered.len() + self.untracked) as u64
            }
            Flow::Permits(count) => count,
        };
        wanted.try_into().unwrap_or(u32::MAX)
    }

    /// Receives a message, so that no permit replaces it unless the client wants another.
    fn poll_message(
        &mut self,
        cx: &mut Context<'_>,
    ) -> Poll<Option<hulse_client::Result<Message>>> {
        let wanted = self.wanted();
        self.demand.set(wanted - 1, &self.consumer);
        let next =
            (self.surplus.take()).map_or_else(|| self.consumer.poll_next_unpin(cx), Poll::Ready);
        if !matches!(next, Poll::Ready(Some(Ok(_)))) {
            self.demand.set(wanted, &self.consumer);
        }
        next
    }

    /// Each partition gets the permits, so more can arrive than the client has asked for. Another
    /// consumer may be free for those. That counts as a redelivery, so it is done only once.
    fn hand_back_surplus(&mut self, cx: &mut Context<'_>) {
        while self.is_shared
            && self.surplus.is_none()
            && let Poll::Ready(next) = self.consumer.poll_next_unpin(cx)
        {
            match next {
                Some(Ok(it))
                    if it.redelivery_count() == 0
                        && it.id().batch_index().is_none()
                        && is_persistent(&it) =>
                {
                    hand_back(&it)
                }
                other => self.surplus = Some(other),
            }
        }
    }

    fn track(&mut self, mut message: Message) {
        if let Flow::Permits(count) = &mut self.flow {
            *count -= 1;
        }
        if self.source.is_reader() || !is_persistent(&message) {
            self.untracked += 1;
            return;
        }
        let bytes = shrink(&mut message) + MESSAGE_OVERHEAD;
        let deadline = self.ack_timeout.map(|timeout| Instant::now() + timeout);
        let earlier = self.unanswered.insert(
            message.id(),
            Unanswered {
                message,
                bytes,
                deadline,
            },
        );
        self.unanswered_bytes = self.unanswered_bytes + bytes - earlier.map_or(0, |it| it.bytes);
    }

    /// Frees the places of messages that have timed out. The client has them redelivered, perhaps to
    /// another consumer, so no answer may ever come.
    fn poll_expiry(&mut self, cx: &mut Context<'_>) {
        while self.ack_timeout.is_some()
            && !self.unanswered.is_empty()
            && self.expiry.poll_unpin(cx).is_ready()
        {
            let now = Instant::now();
            let expired = self
                .unanswered
                .extract_if(.., |_, it| it.deadline <= Some(now));
            self.unanswered_bytes -= expired.map(|(_, it)| it.bytes).sum::<usize>();
            self.expiry.as_mut().reset(now + EXPIRY_INTERVAL);
        }
    }

    /// The error does not say from which of several topics the message is.
    fn warn_of_oversized(&self, id: MessageId) {
        let warning = Warning::new(Code::OversizedMessage).detail(format!("message {id}"));
        let (topic, warning) = match &self.source {
            Source::Topic(topic, subscription) => (topic, warning.subscription(subscription)),
            Source::Reader(topic) => (topic, warning),
            Source::Topics(_) => return,
        };
        let broker = &self.gateway.broker;
        broker.warnings.raise(topic, warning, broker.now());
    }

    /// An ack can only fail if its message is delivered again, and the protocol has no answer for it.
    fn answer(&mut self, id: MessageId, is_ack: bool) {
        match (self.unanswered.remove(&id), &self.source) {
            (Some(Unanswered { message, bytes, .. }), _) => {
                self.unanswered_bytes -= bytes;
                match is_ack {
                    true => drop(self.consumer.ack(&message)),
                    false => self.consumer.nack(&message),
                }
            }
            _ if self.untracked > 0 => self.untracked -= 1,
            // It may have timed out, or come through an earlier socket.
            (None, Source::Topic(topic, _)) if is_ack => {
                drop(self.consumer.ack_id(topic.as_str(), id))
            }
            (None, _) => {}
        }
    }
}

fn is_persistent(message: &Message) -> bool {
    message.topic().starts_with("persistent:")
}

impl Endpoint for ConsumerEndpoint {
    fn accepts_text(&self) -> bool {
        self.unsubscribing.is_none()
    }

    fn handle_text(&mut self, text: &str) -> Result<Option<String>, Close> {
        let command: Command<'_> = serde_json::from_str(text)
            .map_err(|error| Close::invalid(format!("invalid JSON: {error}")))?;
        match command.r#type.as_deref() {
            Some("isEndOfTopic") => {
                let has_ended = self.consumer.has_reached_end_of_topic();
                return Ok(Some(format!(r#"{{"endOfTopic":{has_ended}}}"#)));
            }
            _ if self.source.is_reader() => self.untracked = self.untracked.saturating_sub(1),
            Some("permit") => {
                let added =
                    number("permitMessages", &command.permit_messages).map_err(Close::invalid)?;
                let added = added.ok_or_else(|| Close::invalid("a permit needs permitMessages"))?;
                if let Flow::Permits(count) = &mut self.flow {
                    *count = count.saturating_add(added);
                }
            }
            Some("unsubscribe") => {
                let consumer = self.consumer.clone();
                self.unsubscribing = Some(Box::pin(async move { consumer.unsubscribe().await }));
            }
            kind => {
                let is_ack = match kind.unwrap_or_default() {
                    "negativeAcknowledge" => false,
                    // Pulsar acknowledges on any other type, even a misspelled nack.
                    name if name.is_empty() || name.to_lowercase().starts_with("ack") => true,
                    name => return Err(Close::invalid(format!("unknown type '{name:.40}'"))),
                };
                let id = command.message_id.as_deref().and_then(decode_id);
                let id = id.ok_or_else(|| Close::invalid("messageId is missing or invalid"))?;
                self.answer(id, is_ack);
            }
        }
        Ok(None)
    }

    fn poll_text(&mut self, cx: &mut Context<'_>) -> Poll<Result<String, Close>> {
        if let Some(unsubscribing) = &mut self.unsubscribing {
            ready!(unsubscribing.poll_unpin(cx)).map_err(|error| Close::from(&error))?;
            // The socket stays open, or a client that reconnects would subscribe again.
            (self.unsubscribing, self.flow) = (None, Flow::Window(0));
        }
        self.poll_expiry(cx);
        while self.wanted() > 0 {
            let error = match ready!(self.poll_message(cx)) {
                Some(Ok(message)) => {
                    let text = delivery::to_json(&message);
                    self.track(message);
                    return Poll::Ready(Ok(text));
                }
                Some(Err(error)) => error,
                None => {
                    return Poll::Ready(Err(Close::new(
                        CloseCode::GOING_AWAY,
                        "the consumer is closed",
                    )));
                }
            };
            let id = error.message_id().ok_or_else(|| Close::from(&error))?;
            let reason = format!("message {id} cannot be delivered: {error}");
            if error.kind() == ErrorKind::MessageTooLarge {
                let code = match self.account.has_lacked_turn() {
                    true => CloseCode::SERVICE_OVERLOAD,
                    false => {
                        self.warn_of_oversized(id);
                        CloseCode::MESSAGE_TOO_BIG
                    }
                };
                return Poll::Ready(Err(Close::new(code, reason)));
            }
            self.gateway
                .warn(format!("WebSocket on {}: {reason}", self.source));
        }
        self.demand.set(0, &self.consumer);
        self.hand_back_surplus(cx);
        Poll::Pending
    }

    fn held_bytes(&self) -> usize {
        let surplus = self
            .surplus
            .iter()
            .flatten()
            .flatten()
            .map(|it| it.payload().len());
        held_bytes(&self.consumer) + self.unanswered_bytes + surplus.sum::<usize>()
    }
}
