//! The only writer of the stream: pipelined, in order, and exactly once.
//!
//! Each message gets its sequence number when it is queued, and is published with
//! `Nats-Expected-Last-Sequence`. JetStream therefore stores it under that number or not at all, so
//! sending it again is always safe, and nothing is stored behind a message that was lost.
//!
//! A write never fails. After a timeout, a reconnect or a refusal, the writer reads which of its
//! messages the stream has and sends the others again. It stops for good if the stream has another
//! process's message (see `claim`) or has lost a confirmed one.

use crate::Error;
use crate::record::{self, Span};
use crate::space::{Space, Usage};
use crate::stream::{STREAM_NOT_FOUND, Stream, TIMEOUT, WRONG_LAST_SEQUENCE};
use crate::stream::{connection_lost, number, parse_reply, timed_out, unavailable};
use async_nats::header::NATS_EXPECTED_LAST_SEQUENCE;
use async_nats::{HeaderMap, Subject};
use bytes::Bytes;
use futures_util::StreamExt;
use serde_json::json;
use std::collections::VecDeque;
use std::convert::Infallible;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// The most messages in flight. A claim relies on it, so no later version may raise it.
pub(crate) const WINDOW: usize = 256;

/// How often the writer reads the stream's state, to notice a takeover while idle and to watch the
/// free space.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

const RETRY_DELAY: Duration = Duration::from_millis(200);

/// A request gets no answer while a replicated stream elects its leader, so it is repeated early.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// How long the stream must lack confirmed messages before they count as lost. The new leader of a
/// replicated stream may still be applying them.
const LOSS_TIMEOUT: Duration = Duration::from_secs(3);

type OnStored = Box<dyn FnOnce(Span) + Send>;

struct Write {
    messages: Vec<Message>,
    on_stored: OnStored,
}

struct Message {
    subject: Subject,
    header: String,
    body: Bytes,
}

/// A handle to the writer. Callbacks run on its task, in the order of the calls.
///
/// The queue is bounded by its users: the ledger store reports saturation, and the metadata store
/// has one commit in flight.
#[derive(Clone)]
pub(crate) struct Log {
    stream: Stream,
    queue: UnboundedSender<Write>,
}

impl Log {
    /// Writes a record, and calls `on_stored` once JetStream has acknowledged it and all earlier ones.
    pub fn write(
        &self,
        subject: &Subject,
        label: &[i64],
        body: Bytes,
        on_stored: impl FnOnce(Span) + Send + 'static,
    ) {
        let parts = record::split(label, body, self.stream.body_bytes_max());
        let messages = parts.map(|(header, body)| Message {
            subject: subject.clone(),
            header,
            body,
        });
        self.push(messages.collect(), Box::new(on_stored));
    }

    /// Calls `then` once all earlier records are stored.
    pub fn after_writes(&self, then: impl FnOnce() + Send + 'static) {
        self.push(Vec::new(), Box::new(|_| then()));
    }

    /// Waits until all earlier records are stored.
    pub async fn flush(&self) {
        let (sender, receiver) = oneshot::channel();
        self.after_writes(move || _ = sender.send(()));
        confirmation(receiver).await;
    }

    fn push(&self, messages: Vec<Message>, on_stored: OnStored) {
        // If the writer has stopped, the process is exiting.
        let _ = self.queue.send(Write {
            messages,
            on_stored,
        });
    }
}

/// Waits for the value that a callback sends; for ever, if the writer has stopped.
pub(crate) async fn confirmation<T>(receiver: oneshot::Receiver<T>) -> T {
    match receiver.await {
        Ok(value) => value,
        Err(_) => std::future::pending().await,
    }
}

/// Starts writing after the message `last`. The task ends with the reason why it cannot go on.
pub(crate) async fn start(
    stream: Stream,
    last: u64,
    mut space: Space,
) -> Result<(Log, JoinHandle<String>), Error> {
    space.update(&Usage::read(&stream).await?);
    let (queue, receiver) = unbounded_channel();
    let writer = Writer {
        stream: stream.clone(),
        queue: receiver,
        confirmed: last,
        messages: VecDeque::new(),
        callbacks: VecDeque::new(),
        space,
        problem: None,
    };
    Ok((Log { stream, queue }, tokio::spawn(writer.run())))
}

struct Writer {
    stream: Stream,
    queue: UnboundedReceiver<Write>,
    /// The sequence number of the last message that is known to be stored.
    confirmed: u64,
    /// The messages after `confirmed`.
    messages: VecDeque<Message>,
    callbacks: VecDeque<(Span, OnStored)>,
    space: Space,
    /// Why writing is interrupted, as last logged.
    problem: Option<Error>,
}

impl Writer {
    async fn run(mut self) -> String {
        loop {
            let Err(error) = self.publish().await;
            self.report(error);
            if let Err(reason) = self.reconcile().await {
                let name = &self.stream.name;
                return format!("cannot write to the stream {name} any more: {reason}");
            }
        }
    }

    /// Publishes the unconfirmed messages and all that follow, until something goes wrong.
    async fn publish(&mut self) -> Result<Infallible, Error> {
        let stream = self.stream.clone();
        let mut connection = stream.connection.clone();
        connection.mark_unchanged();
        // A new inbox, so that answers to earlier attempts are dropped.
        let (inbox, mut acks) = stream.inbox().await?;
        let mut check = pin!(check_later(&stream, self.confirmed));
        let mut deadline = pin!(sleep(TIMEOUT));
        let (mut sent, mut writes) = (0, Vec::new());
        loop {
            while sent < self.messages.len().min(WINDOW) {
                self.send(sent, inbox.clone()).await?;
                sent += 1;
            }
            tokio::select! {
                ack = acks.next() => {
                    let sequence = number(&parse_reply(&ack.ok_or_else(connection_lost)?)?["seq"])?;
                    if sent == 0 || sequence != self.confirmed + 1 {
                        return Err(unavailable("an acknowledgement is missing"));
                    }
                    sent -= 1;
                    self.confirm_next();
                    deadline.as_mut().reset(Instant::now() + TIMEOUT);
                }
                1.. = self.queue.recv_many(&mut writes, WINDOW) => {
                    if sent == 0 {
                        deadline.as_mut().reset(Instant::now() + TIMEOUT);
                    }
                    writes.drain(..).for_each(|write| self.accept(write));
                }
                checked = &mut check => {
                    let (confirmed_before, usage) = checked?;
                    let possible = confirmed_before..=self.confirmed + sent as u64;
                    if !possible.contains(&usage.last_sequence) {
                        return Err(unavailable("the stream has changed"));
                    }
                    self.space.update(&usage);
                    if sent == 0 {
                        self.report_recovery();
                    }
                    check.set(check_later(&stream, self.confirmed));
                }
                () = &mut deadline, if sent > 0 => return Err(timed_out()),
                _ = connection.changed() => return Err(connection_lost()),
            }
        }
    }

    fn accept(&mut self, write: Write) {
        let first = self.confirmed + self.messages.len() as u64 + 1;
        let last = first + write.messages.len() as u64 - 1;
        let bytes = write.messages.iter().map(|message| message.body.len());
        self.space.take(bytes.sum());
        self.messages.extend(write.messages);
        (self.callbacks).push_back((Span { first, last }, write.on_stored));
        self.run_callbacks();
    }

    async fn send(&mut self, index: usize, inbox: Subject) -> Result<(), Error> {
        let message = &self.messages[index];
        let mut headers = HeaderMap::new();
        headers.insert(record::HEADER, message.header.as_str());
        let previous = self.confirmed + index as u64;
        headers.insert(NATS_EXPECTED_LAST_SEQUENCE, previous.to_string());
        let (subject, body) = (message.subject.clone(), message.body.clone());
        let client = &self.stream.client;
        let sent = client.publish_with_reply_and_headers(subject, inbox, headers, body);
        sent.await.map_err(unavailable)
    }

    fn confirm_next(&mut self) {
        self.messages.pop_front();
        self.confirmed += 1;
        self.report_recovery();
        self.run_callbacks();
    }

    fn run_callbacks(&mut self) {
        let confirmed = self.confirmed;
        let is_stored = |(span, _): &mut (Span, OnStored)| span.last <= confirmed;
        while let Some((span, on_stored)) = self.callbacks.pop_front_if(is_stored) {
            on_stored(span);
        }
    }

    /// Confirms the messages that the stream has, waiting for JetStream as long as necessary. An
    /// error is final.
    async fn reconcile(&mut self) -> Result<(), String> {
        let mut behind_since = None;
        loop {
            sleep(RETRY_DELAY).await;
            let loss = match self.confirm_stored().await {
                Ok(last) if last >= self.confirmed => return Ok(()),
                Ok(last) => format!(
                    "it ends at message {last}, but JetStream had acknowledged message {}. The \
                     NATS server has lost data, as after a power failure. Start Hulse again to \
                     continue with what is left",
                    self.confirmed
                ),
                Err(Error::Refused(STREAM_NOT_FOUND, _)) => "it no longer exists".to_owned(),
                Err(Error::Damaged(reason)) => return Err(reason),
                Err(error) => {
                    behind_since = None;
                    self.report(error);
                    continue;
                }
            };
            if behind_since.get_or_insert_with(Instant::now).elapsed() >= LOSS_TIMEOUT {
                return Err(loss);
            }
        }
    }

    /// Returns the stream's last sequence number.
    async fn confirm_stored(&mut self) -> Result<u64, Error> {
        let info = timeout(PROBE_TIMEOUT, self.stream.info()).await;
        let info = info.map_err(|_| timed_out())??;
        let last = number(&info["state"]["last_seq"])?;
        while self.confirmed < last {
            let sequence = self.confirmed + 1;
            let stored = self.stream.get(json!({ "seq": sequence })).await?;
            match (stored, self.messages.front()) {
                (Some(stored), Some(own))
                    if stored.subject == own.subject.as_str() && stored.body == own.body => {}
                (None, Some(_)) if self.space.is_refused() => {
                    let text = "JetStream discarded a message for lack of space; raise its limit";
                    return Err(Error::Damaged(text.to_owned()));
                }
                _ => {
                    return Err(Error::Damaged(format!(
                        "another process has taken it over (message {sequence} is not this \
                         process's). Confirmed data is safe"
                    )));
                }
            }
            self.confirm_next();
        }
        Ok(last)
    }

    fn report(&mut self, error: Error) {
        if let Error::Refused(code, _) = error {
            self.space.on_refusal(code);
        }
        // A wrong sequence number only follows from another problem.
        let is_consequence = matches!(error, Error::Refused(WRONG_LAST_SEQUENCE, _));
        if !is_consequence && self.problem.as_ref() != Some(&error) {
            tracing::warn!("writes wait for JetStream: {error}");
            self.problem = Some(error);
        }
    }

    fn report_recovery(&mut self) {
        if self.problem.take().is_some() {
            self.space.on_success();
            tracing::info!("writes to JetStream have resumed");
        }
    }
}

/// Reads the stream's state after a while. It is passed `confirmed` and returns it, as a lower bound
/// of the last sequence number.
async fn check_later(stream: &Stream, confirmed: u64) -> Result<(u64, Usage), Error> {
    sleep(CHECK_INTERVAL).await;
    Ok((confirmed, Usage::read(stream).await?))
}
