//! The messages of one session: what was delivered, echoed and acknowledged, and whether that was
//! right.

use crate::entries;
use crate::failure::{Failure, FailureKind};
use crate::scenario::Shape;
use bytes::Bytes;
use hulse_pulsar_wire::proto::{CommandMessage, MessageIdData};
use std::ops::Range;

/// The payload that ends a session.
const STOP: &[u8] = b"stop";

const LARGE_BYTES: usize = 200_000;

/// What the application does with a message.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Expected {
    Echo,
    /// It is intact, but part of a damaged batch.
    Either,
    /// It must not reach the application, for this reason.
    Nothing(&'static str),
    /// It follows `stop`, so it must stay unacknowledged.
    Unread,
}

struct Message {
    payload: Bytes,
    expected: Expected,
    /// The broker's `epoch` at the last echo.
    echoed_in: Option<u64>,
    is_stored: bool,
}

struct Entry {
    command: CommandMessage,
    bytes: Bytes,
    messages: Range<usize>,
    is_corrupt: bool,
    /// One bit for each message that is not acknowledged.
    unacked: u64,
    deliveries: u32,
    /// The incarnation of the consumer that received it last.
    delivered_to: u64,
}

#[derive(Default)]
pub struct Topic {
    messages: Vec<Message>,
    entries: Vec<Entry>,
}

impl Topic {
    /// Appends `size` messages in one entry, or one message in chunks.
    pub fn append(&mut self, shape: Shape, size: u32) {
        let expected = (0..size).map(|index| match shape {
            Shape::PartlyAcked if index % 2 == 0 => Expected::Nothing("its ack_set excludes it"),
            Shape::Truncated => Expected::Either,
            _ if shape.is_corrupt() => Expected::Nothing("its entry is corrupt"),
            _ => Expected::Echo,
        });
        self.append_entry(shape, expected.map(|expected| (None, expected)).collect());
    }

    /// Appends `stop`, alone or within a batch.
    pub fn append_stop(&mut self, is_in_batch: bool) {
        let (echo, stop) = ((None, Expected::Echo), (Some(STOP), Expected::Either));
        let messages = match is_in_batch {
            true => vec![echo, echo, echo, stop, (None, Expected::Unread)],
            false => vec![stop],
        };
        self.append_entry(Shape::Plain, messages);
    }

    fn append_entry(&mut self, shape: Shape, messages: Vec<(Option<&'static [u8]>, Expected)>) {
        let (first, size) = (self.messages.len(), messages.len());
        let mut payloads = Vec::new();
        let mut unacked = 0;
        for (index, (payload, expected)) in messages.into_iter().enumerate() {
            let padding = if shape == Shape::Large {
                LARGE_BYTES
            } else {
                1
            };
            let numbered = || format!("message {}{}", first + index, ".".repeat(padding)).into();
            let payload = payload.map_or_else(numbered, Bytes::from_static);
            if shape != Shape::PartlyAcked || expected == Expected::Echo {
                unacked |= 1 << index;
            }
            payloads.push(payload.clone());
            self.messages.push(Message {
                payload,
                expected,
                echoed_in: None,
                is_stored: false,
            });
        }
        for bytes in entries::encode(shape, first as u64, &payloads) {
            let number = self.entries.len() as u64;
            let (ledger_id, entry_id) = match shape {
                Shape::LargeIds => ((1 << 53) + 1, number),
                Shape::Redelivered => (1, 1_000_000 - number),
                _ => (2, number),
            };
            let command = CommandMessage {
                message_id: Some(MessageIdData {
                    ledger_id: Some(ledger_id),
                    entry_id: Some(entry_id),
                    partition: Some(-1),
                    ..MessageIdData::default()
                }),
                redelivery_count: (shape == Shape::Redelivered).then_some(3),
                ack_set: Vec::from_iter((shape == Shape::PartlyAcked).then_some(unacked as i64)),
                message_permits: (shape == Shape::BadChecksumWithPermits).then_some(size as u32),
                ..CommandMessage::default()
            };
            self.entries.push(Entry {
                command,
                bytes,
                messages: first..first + size,
                is_corrupt: shape.is_corrupt(),
                unacked,
                deliveries: 0,
                delivered_to: 0,
            });
        }
    }

    fn messages_of(&self, entry: &Entry) -> &[Message] {
        self.messages
            .get(entry.messages.clone())
            .unwrap_or_default()
    }

    /// The first entry that this consumer has yet to receive. What an earlier consumer has echoed,
    /// or could not read, is not delivered again, as if another consumer had taken it.
    fn next_index(&self, incarnation: u64) -> Option<usize> {
        self.entries.iter().position(|entry| {
            let is_open = |it: &Message| it.expected == Expected::Echo && it.echoed_in.is_none();
            entry.deliveries == 0
                || (entry.delivered_to != incarnation
                    && self.messages_of(entry).iter().any(is_open))
        })
    }

    pub fn has_next(&self, incarnation: u64) -> bool {
        self.next_index(incarnation).is_some()
    }

    /// Takes the next entry for delivery.
    pub fn take_next(&mut self, incarnation: u64) -> Option<(CommandMessage, Bytes)> {
        let index = self.next_index(incarnation)?;
        let entry = self.entries.get_mut(index)?;
        entry.deliveries += 1;
        entry.delivered_to = incarnation;
        Some((entry.command.clone(), entry.bytes.clone()))
    }

    /// The first message whose echo has not been stored.
    pub fn missing_echo(&self) -> Option<usize> {
        let is_missing = |it: &Message| it.expected == Expected::Echo && !it.is_stored;
        self.messages.iter().position(is_missing)
    }

    /// The first intact entry that this consumer has received and not acknowledged.
    pub fn missing_ack(&self, incarnation: u64) -> Option<&MessageIdData> {
        let mut entries = self.entries.iter();
        let entry =
            entries.find(|it| it.delivered_to == incarnation && !it.is_corrupt && it.unacked != 0);
        entry?.command.message_id.as_ref()
    }

    /// Whether the message was delivered exactly once, to this consumer.
    fn is_delivered_once(&self, number: usize, incarnation: u64) -> bool {
        let mut entries = self
            .entries
            .iter()
            .filter(|it| it.messages.contains(&number));
        entries.all(|it| it.deliveries == 1 && it.delivered_to == incarnation)
    }

    /// Records a published payload. `epoch` changes whenever the client has a reason to resend.
    pub fn echo(
        &mut self,
        payload: &[u8],
        is_stored: bool,
        incarnation: u64,
        epoch: u64,
    ) -> Result<(), Failure> {
        let Some(number) = self.messages.iter().position(|it| it.payload == payload) else {
            let start = payload.get(..40).unwrap_or(payload).escape_ascii();
            let text = format!("the application received \"{start}\", which is no intact message");
            return Err(FailureKind::WrongMessage.because(text));
        };
        if let Some(missing) = self.missing_echo().filter(|missing| *missing < number) {
            if self
                .messages
                .get(missing)
                .is_some_and(|it| it.echoed_in.is_some())
            {
                let text =
                    format!("the send of message {missing} ended without a receipt or a retry");
                return Err(FailureKind::LostMessage.because(text));
            }
            if self.is_delivered_once(missing, incarnation) {
                let text =
                    format!("the application received message {number} but not message {missing}");
                return Err(FailureKind::LostMessage.because(text));
            }
        }
        let is_delivered_once = self.is_delivered_once(number, incarnation);
        let Some(message) = self.messages.get_mut(number) else {
            return Ok(());
        };
        let wrong = |text: String| Err(FailureKind::WrongMessage.because(text));
        match message.expected {
            Expected::Nothing(reason) => wrong(format!(
                "the application received message {number}, although {reason}"
            )),
            _ if is_delivered_once && message.echoed_in == Some(epoch) => wrong(format!(
                "message {number} was delivered once and echoed twice"
            )),
            _ => {
                message.echoed_in = Some(epoch);
                message.is_stored |= is_stored;
                Ok(())
            }
        }
    }

    /// Records an individual acknowledgement. As in Pulsar, only `ack_set` limits it to a part of
    /// a batch.
    pub fn ack(&mut self, id: &MessageIdData) -> Result<(), Failure> {
        let is_same =
            |own: &MessageIdData| (own.ledger_id, own.entry_id) == (id.ledger_id, id.entry_id);
        let mut entries = self.entries.iter_mut();
        let Some(entry) = entries.find(|it| it.command.message_id.as_ref().is_some_and(is_same))
        else {
            let (ledger, entry) = (id.ledger_id(), id.entry_id());
            let text = format!("the client acknowledged {ledger}:{entry}, which it never received");
            return Err(FailureKind::WrongAck.because(text));
        };
        entry.unacked &= id.ack_set.first().map_or(0, |remaining| *remaining as u64);
        Ok(())
    }

    /// Checks, after the consumer has closed, that nothing unread was acknowledged.
    pub fn check_unread(&self) -> Result<(), Failure> {
        for entry in &self.entries {
            for (index, message) in self.messages_of(entry).iter().enumerate() {
                if message.expected == Expected::Unread && entry.unacked & (1 << index) == 0 {
                    let number = entry.messages.start + index;
                    return Err(FailureKind::WrongAck.because(format!(
                        "the client acknowledged message {number} with its batch, although the \
                         application had not"
                    )));
                }
            }
        }
        Ok(())
    }
}
