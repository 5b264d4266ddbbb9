//! What happened in a run. Its file has the application in the first line and an event in each
//! further line, all as JSON.
//!
//! A request is recorded before it is made, and a result after it has arrived. Messages are
//! numbered from 0, in the order of their `send` events.

mod validation;

use super::application::{Application, FaultKind};
use anyhow::{Context, Result};
use hulse_reference_model::{MessageId, Position};
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};
use validation::Validation;

/// A coordinator and a sequence number.
pub type TransactionId = (u64, u64);
/// Numbers the consumers of a run. One that restarts gets a new number.
pub type ConsumerId = usize;

/// Where an entry is stored. A topic without partitions has only partition 0.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Location {
    pub partition: u32,
    pub position: Position,
}

/// A stored copy of a message. A chunked message is at its last chunk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Stored {
    pub message: MessageId,
    pub at: Location,
}

/// What an entry on the wire contains.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Entry {
    pub messages: Vec<MessageId>,
    pub sequence_id: u64,
    pub chunk: usize,
    pub chunks: usize,
    pub schema_version: Option<u64>,
    /// The subscription to which a redrive has returned it.
    pub returned_to: Option<String>,
}

impl Entry {
    pub fn is_last_chunk(&self) -> bool {
        self.chunk + 1 >= self.chunks
    }
}

/// An ack on the wire, for one entry.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct WireAck {
    pub consumer: ConsumerId,
    pub at: Location,
    /// The bits of the batch's messages that it leaves unacknowledged.
    pub ack_set: Vec<i64>,
    pub is_cumulative: bool,
    pub transaction: Option<TransactionId>,
}

/// Whether an ack set has the bit of a batch index.
pub fn has_bit(ack_set: &[i64], index: usize) -> bool {
    ack_set
        .get(index / 64)
        .is_some_and(|word| (word >> (index % 64)) & 1 == 1)
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Event {
    // What the application does and sees.
    Send {
        message: MessageId,
        producer: usize,
        content: Digest,
        transaction: Option<TransactionId>,
    },
    SendResult {
        message: MessageId,
        error: Option<String>,
    },
    /// `slot` is the index of its options.
    StartConsumer {
        consumer: ConsumerId,
        subscription: usize,
        slot: usize,
    },
    CloseConsumer {
        consumer: ConsumerId,
    },
    Received {
        consumer: ConsumerId,
        copy: Stored,
        content: Digest,
    },
    /// It lists the messages that the application has processed, also if the ack is cumulative.
    Ack {
        consumer: ConsumerId,
        copies: Vec<Stored>,
        transaction: Option<TransactionId>,
    },
    /// Processing has failed. A nack or the ack timeout follows.
    Reject {
        consumer: ConsumerId,
        copy: Stored,
    },
    Begun {
        transaction: TransactionId,
    },
    End {
        transaction: TransactionId,
        commits: bool,
    },
    /// The outcome is `None` if the coordinator does not know the transaction any more.
    Ended {
        transaction: TransactionId,
        is_committed: Option<bool>,
    },
    /// A call has failed, and the application has coped.
    CallFailed {
        error: String,
    },
    /// A part of the application cannot go on.
    Stopped {
        error: String,
    },

    // What the operator does and sees.
    Fault {
        kind: FaultKind,
    },
    /// The broker has started again, or the unload has ended.
    FaultEnded {
        kind: FaultKind,
    },
    DeadLetter {
        subscription: usize,
        message: MessageId,
        content: Digest,
    },
    Redrive {
        subscription: usize,
    },
    Redriven {
        subscription: usize,
    },
    /// The application is told to end.
    Over,
    /// A copy is in the backlog after the application has ended.
    Leftover {
        subscription: usize,
        copy: Stored,
    },
    /// All leftovers are listed.
    Finished,

    // What passes the link between the libraries and the broker.
    WireSend {
        connection: usize,
        partition: u32,
        entry: Entry,
    },
    /// A duplicate has no position.
    WireReceipt {
        position: Option<Position>,
        entry: Entry,
    },
    WireSubscribed {
        consumer: ConsumerId,
        partition: u32,
    },
    WireDetached {
        consumer: ConsumerId,
        partition: u32,
    },
    WireFlow {
        consumer: ConsumerId,
        partition: u32,
        permits: u32,
    },
    WireMessage {
        consumer: ConsumerId,
        at: Location,
        entry: Entry,
        ack_set: Vec<i64>,
        redeliveries: u32,
        /// A library discards such an entry.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        has_old_epoch: bool,
    },
    WireAck(WireAck),
    /// The broker has answered the ack, or else the close of its consumer, which stores nothing.
    WireAckTaken {
        ack: WireAck,
        has_receipt: bool,
    },
    /// Without positions, it asks for everything.
    WireRedeliver {
        consumer: ConsumerId,
        partition: u32,
        positions: Vec<Position>,
    },
}

/// Enough of a message's content to see that it has changed.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Digest {
    pub key: Option<u8>,
    pub bytes: usize,
    pub checksum: u32,
}

impl Digest {
    pub fn new(key: &str, payload: &[u8]) -> Digest {
        Digest {
            key: key.parse().ok(),
            bytes: payload.len(),
            checksum: hulse_pulsar_wire::checksum::crc32c(payload),
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Line {
    /// Since the start of the run.
    pub ms: u64,
    #[serde(flatten)]
    pub event: Event,
}

pub struct History {
    pub application: Application,
    pub lines: Vec<Line>,
}

impl History {
    pub fn events(&self) -> impl Iterator<Item = &Event> {
        self.lines.iter().map(|line| &line.event)
    }

    pub fn save(&self, file: &Path) -> Result<()> {
        let mut text = serde_json::to_string(&self.application)? + "\n";
        for line in &self.lines {
            text += &serde_json::to_string(line)?;
            text.push('\n');
        }
        std::fs::write(file, text).with_context(|| format!("{} cannot be written", file.display()))
    }

    pub fn load(file: &Path) -> Result<History> {
        let read = || {
            let text = std::fs::read_to_string(file)?;
            let mut texts = text.trim_end().lines();
            let application = serde_json::from_str(texts.next().unwrap_or_default())?;
            let mut validation = Validation::new(&application);
            let mut lines = Vec::new();
            for (number, text) in (2..).zip(texts) {
                let place = || format!("in line {number} of the file");
                let line: Line = serde_json::from_str(text).with_context(place)?;
                validation.check(&line.event).with_context(place)?;
                lines.push(line);
            }
            validation.check_end()?;
            anyhow::Ok(History { application, lines })
        };
        read().with_context(|| format!("{} cannot be read as a record", file.display()))
    }
}

/// Collects the events of all threads in one order.
pub struct Recorder {
    started: Instant,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    lines: Vec<Line>,
    messages: usize,
}

impl Recorder {
    pub fn start() -> Recorder {
        Recorder {
            started: Instant::now(),
            state: Mutex::default(),
        }
    }

    pub fn add(&self, event: Event) {
        self.push(&mut self.lock(), event);
    }

    /// Numbers a new message, and records its send.
    pub fn add_send(
        &self,
        producer: usize,
        content: Digest,
        transaction: Option<TransactionId>,
    ) -> MessageId {
        let mut state = self.lock();
        let message = state.messages;
        state.messages += 1;
        self.push(
            &mut state,
            Event::Send {
                message,
                producer,
                content,
                transaction,
            },
        );
        message
    }

    pub fn message_count(&self) -> usize {
        self.lock().messages
    }

    /// The time since the last event, apart from entries that circle between a library and the broker.
    pub fn silence(&self) -> Duration {
        let is_progress = |line: &&Line| {
            !matches!(
                line.event,
                Event::WireMessage { .. } | Event::WireFlow { .. } | Event::WireRedeliver { .. }
            )
        };
        let last_ms = self
            .lock()
            .lines
            .iter()
            .rfind(is_progress)
            .map_or(0, |line| line.ms);
        self.started.elapsed() - Duration::from_millis(last_ms)
    }

    pub fn lines(&self) -> Vec<Line> {
        self.lock().lines.clone()
    }

    fn push(&self, state: &mut State, event: Event) {
        let ms = self.started.elapsed().as_millis() as u64;
        state.lines.push(Line { ms, event });
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("not poisoned")
    }
}
