//! Reads the messages of one subject in order, through a short-lived pull consumer.

use crate::Error;
use crate::record::{Assembler, Header, Record, Span};
use crate::stream::{Stream, number, unavailable};
use async_nats::{Message, Subject, Subscriber};
use serde_json::{Value, json};

const NANOS_PER_SECOND: u64 = 1_000_000_000;

/// The server deletes a consumer after this time if this process could not.
const INACTIVE_NANOS: u64 = 60 * NANOS_PER_SECOND;

/// How long a pull waits. It expires only if messages are missing or the server is slow.
const PULL_NANOS: u64 = NANOS_PER_SECOND;

/// Consecutive pulls that may expire although the consumer has messages.
const EXPIRED_PULLS_MAX: usize = 10;

/// What a scan returns of each message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Content {
    Headers,
    Whole,
}

impl Content {
    /// The messages of one pull. A server disconnects a client that is 64 MB behind.
    fn batch_max(self) -> u64 {
        match self {
            Content::Headers => 1024,
            Content::Whole => 64,
        }
    }
}

pub(crate) struct Scan {
    stream: Stream,
    /// `<stream>.<consumer>`
    consumer: String,
    content: Content,
    inbox: (Subject, Subscriber),
    /// The sequence numbers of the last message that was read, and that is wanted.
    position: u64,
    end: u64,
    /// The number of messages that the server had for the consumer at the start.
    available: u64,
    /// The number of messages that were read, that were asked for, and that are expected.
    received: u64,
    requested: u64,
    expected: u64,
    assembler: Assembler,
}

impl Scan {
    /// Reads a span that is expected to have `count` messages of the subject.
    pub async fn span(
        stream: &Stream,
        subject: &Subject,
        span: Span,
        count: u64,
        content: Content,
    ) -> Result<Scan, Error> {
        let configuration = json!({
            "stream_name": &*stream.name,
            "config": {
                "filter_subject": subject.as_str(),
                "deliver_policy": "by_start_sequence",
                "opt_start_seq": span.first,
                "ack_policy": "none",
                "headers_only": content == Content::Headers,
                "inactive_threshold": INACTIVE_NANOS,
                "mem_storage": true,
                "num_replicas": 1,
            },
        });
        let inbox = stream.inbox().await?;
        let info = stream.request("CONSUMER.CREATE", configuration).await?;
        let name = info["name"].as_str().unwrap_or_default();
        Ok(Scan {
            stream: stream.clone(),
            consumer: format!("{}.{name}", stream.name),
            content,
            inbox,
            position: span.first - 1,
            end: span.last,
            available: number(&info["num_pending"])?,
            received: 0,
            requested: 0,
            expected: count,
            assembler: Assembler::default(),
        })
    }

    /// Reads from `first` to the subject's present end.
    pub async fn to_end(
        stream: &Stream,
        subject: &Subject,
        first: u64,
        content: Content,
    ) -> Result<Scan, Error> {
        let last = last_sequence(stream, subject).await?.unwrap_or(0);
        let scan = Scan::span(stream, subject, Span { first, last }, u64::MAX, content).await?;
        // The server also answers "not found" if it cannot read the last message.
        if last == 0 && scan.available > 0 {
            let problem = format!("the last message on {subject} cannot be read");
            return Err(unavailable(problem));
        }
        Ok(scan)
    }

    /// Fails if the scan ended before the last message of its span.
    pub fn check_complete(&self) -> Result<(), Error> {
        match self.position >= self.end {
            true => Ok(()),
            false => Err(unavailable(format!("message {} did not arrive", self.end))),
        }
    }

    pub async fn next_record(&mut self) -> Result<Option<Record>, Error> {
        while let Some((sequence, message)) = self.next_message().await? {
            if let Some(header) = Header::of(message.headers.as_ref())?
                && let Some(record) = self.assembler.push(sequence, header, message.payload)
            {
                return Ok(Some(record));
            }
        }
        Ok(None)
    }

    /// The next message and its sequence number.
    pub async fn next_message(&mut self) -> Result<Option<(u64, Message)>, Error> {
        if self.position >= self.end {
            return Ok(None);
        }
        for _ in 0..EXPIRED_PULLS_MAX {
            if self.requested == self.received {
                self.pull().await?;
            }
            let message = self.stream.receive(&mut self.inbox.1).await?;
            if message.status.is_some() {
                self.requested = self.received;
                match self.has_more().await? {
                    true => continue,
                    false => return Ok(None),
                }
            }
            self.received += 1;
            // A gap in the consumer's own numbers means that a message was dropped on its way.
            let numbers = message.reply.as_deref().and_then(sequence_numbers);
            let (sequence, _) = (numbers.filter(|(_, delivered)| *delivered == self.received))
                .ok_or_else(|| unavailable("a message did not arrive"))?;
            self.position = sequence;
            return Ok((sequence <= self.end).then_some((sequence, message)));
        }
        Err(unavailable("a consumer delivers nothing"))
    }

    async fn pull(&mut self) -> Result<(), Error> {
        let missing = self.expected.saturating_sub(self.received);
        let batch = missing.clamp(1, self.content.batch_max());
        self.requested += batch;
        let subject = format!("$JS.API.CONSUMER.MSG.NEXT.{}", self.consumer);
        let request = json!({ "batch": batch, "expires": PULL_NANOS }).to_string();
        let client = &self.stream.client;
        let sent = client.publish_with_reply(subject, self.inbox.0.clone(), request.into());
        sent.await.map_err(unavailable)
    }

    async fn has_more(&mut self) -> Result<bool, Error> {
        let path = format!("CONSUMER.INFO.{}", self.consumer);
        let info = self.stream.call(&path, Value::Null).await?;
        let delivered = number(&info["delivered"]["consumer_seq"])?;
        Ok(number(&info["num_pending"])? > 0 || delivered > self.received)
    }
}

impl Drop for Scan {
    fn drop(&mut self) {
        let (stream, path) = (
            self.stream.clone(),
            format!("CONSUMER.DELETE.{}", self.consumer),
        );
        if let Ok(runtime) = tokio::runtime::Handle::try_current() {
            runtime.spawn(async move { stream.call(&path, Value::Null).await });
        }
    }
}

pub(crate) async fn last_sequence(
    stream: &Stream,
    subject: &Subject,
) -> Result<Option<u64>, Error> {
    let last = stream.get(json!({ "last_by_subj": subject.as_str() }));
    Ok(last.await?.map(|message| message.sequence))
}

/// The stream's and the consumer's sequence number in a delivery's reply subject, which is
/// `$JS.ACK.[<domain>.<account>.]<stream>.<consumer>.<deliveries>.<these two>.<time>.<pending>...`.
fn sequence_numbers(reply: &str) -> Option<(u64, u64)> {
    let before = if reply.split('.').count() == 9 { 5 } else { 7 };
    let mut numbers = reply.split('.').skip(before).map(|it| it.parse().ok());
    Some((numbers.next()??, numbers.next()??))
}
