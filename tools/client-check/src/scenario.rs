//! The scenarios, and the steps that they consist of.

use std::fmt;

/// The receiver queue size that the contract prescribes.
pub const WINDOW: u32 = 10;

/// How often a scenario repeats a delivery. An error of one permit each then amounts to twice the
/// window, which no delay of a FLOW can hide or imitate.
const REPEATS: u32 = 2 * WINDOW;

/// The largest batch.
pub const BATCH_MAX: u32 = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    /// Changes the broker's behaviour for the rest of the session.
    Set(Setting),
    /// Delivers `count` entries of `size` messages, and then a plain message.
    Deliver { shape: Shape, size: u32, count: u32 },
    /// Disrupts an idle client, and then delivers a plain message.
    Disrupt(Disruption),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Setting {
    SplitFrames,
    UnknownFields,
    OldProtocol,
    Redirects,
    Proxy,
    StopInBatch,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    Plain,
    PartlyAcked,
    Chunked,
    Large,
    LargeIds,
    Redelivered,
    NoChecksum,
    BrokerMetadata,
    BadChecksum,
    BadChecksumWithPermits,
    BadCompression,
    Truncated,
}

impl Shape {
    pub fn is_corrupt(self) -> bool {
        matches!(
            self,
            Shape::BadChecksum
                | Shape::BadChecksumWithPermits
                | Shape::BadCompression
                | Shape::Truncated
        )
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Disruption {
    Ping,
    Cut,
    CutInFrame,
    CutInHandshake,
    LoseSend,
    LoseReceipt,
    RefuseSend,
    CloseConsumer,
    CloseProducer,
    Move,
    MoveWithUrl,
    ThrottleLookup,
    RefuseLookup,
    RefuseSubscribe,
    RefuseProducer,
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let has_kind = |scenario: &&Scenario| match (scenario.step, *self) {
            (
                Step::Deliver { shape, size, .. },
                Step::Deliver {
                    shape: own,
                    size: own_size,
                    ..
                },
            ) => shape == own && (size == 1) == (own_size == 1),
            (step, own) => step == own,
        };
        f.write_str(SCENARIOS.iter().find(has_kind).map_or("", |it| it.name))?;
        match self {
            Step::Deliver { size, count, .. } => write!(f, " size={size} count={count}"),
            _ => Ok(()),
        }
    }
}

/// One test of a client.
#[derive(Clone, Copy, Debug)]
pub struct Scenario {
    /// The name in reports and on the command line.
    pub name: &'static str,
    /// What the broker does.
    pub description: &'static str,
    pub(crate) step: Step,
}

const fn deliver(
    name: &'static str,
    shape: Shape,
    size: u32,
    description: &'static str,
) -> Scenario {
    let count = if size > WINDOW || matches!(shape, Shape::Large) {
        2
    } else {
        REPEATS
    };
    Scenario {
        name,
        description,
        step: Step::Deliver { shape, size, count },
    }
}

const fn set(name: &'static str, setting: Setting, description: &'static str) -> Scenario {
    Scenario {
        name,
        description,
        step: Step::Set(setting),
    }
}

const fn disrupt(
    name: &'static str,
    disruption: Disruption,
    description: &'static str,
) -> Scenario {
    Scenario {
        name,
        description,
        step: Step::Disrupt(disruption),
    }
}

/// All scenarios, in the order in which they run.
#[rustfmt::skip]
pub const SCENARIOS: &[Scenario] = &[
    deliver("messages", Shape::Plain, 1, "Delivers more messages than the receiver queue holds"),
    deliver("batches", Shape::Plain, 3, "Delivers batches"),
    deliver("oversized-batch", Shape::Plain, BATCH_MAX, "Delivers batches larger than the receiver queue"),
    deliver("partly-acked-batch", Shape::PartlyAcked, 4, "Delivers batches whose `ack_set` excludes every other message"),
    set("half-read-batch", Setting::StopInBatch, "Stops the program within a batch, whose rest must stay unacknowledged"),
    deliver("chunks", Shape::Chunked, 1, "Delivers messages in three chunks"),
    deliver("large-message", Shape::Large, 1, "Delivers messages of 200 kB"),
    deliver("large-ids", Shape::LargeIds, 1, "Uses ledger ids that a 64-bit float cannot hold"),
    deliver("redeliveries", Shape::Redelivered, 1, "Delivers descending ids with a redelivery count"),
    deliver("no-checksum", Shape::NoChecksum, 1, "Delivers entries without the optional checksum"),
    deliver("broker-metadata", Shape::BrokerMetadata, 1, "Adds broker entry metadata, if the client announces support"),
    set("split-frames", Setting::SplitFrames, "Writes each frame in three parts"),
    set("unknown-fields", Setting::UnknownFields, "Adds fields of a future protocol version to each command"),
    set("old-protocol", Setting::OldProtocol, "Answers with protocol version 13 and no maximum message size"),
    disrupt("ping", Disruption::Ping, "Sends PING and expects PONG"),
    set("redirects", Setting::Redirects, "Redirects each lookup twice"),
    set("proxy", Setting::Proxy, "Answers lookups with `proxy_through_service_url`"),
    disrupt("move", Disruption::Move, "Moves the topics to another broker"),
    disrupt("move-with-url", Disruption::MoveWithUrl, "Moves the topics and names the new broker in the CLOSE commands"),
    disrupt("close-consumer", Disruption::CloseConsumer, "Closes the consumer"),
    disrupt("close-producer", Disruption::CloseProducer, "Closes the producer"),
    disrupt("cut", Disruption::Cut, "Closes all connections"),
    disrupt("cut-in-frame", Disruption::CutInFrame, "Closes all connections in the middle of a MESSAGE"),
    disrupt("cut-in-handshake", Disruption::CutInHandshake, "Closes all connections, and the next one before CONNECTED"),
    disrupt("lost-send", Disruption::LoseSend, "Closes all connections instead of storing a SEND"),
    disrupt("lost-receipt", Disruption::LoseReceipt, "Closes all connections instead of a receipt, then answers the resend as a duplicate"),
    disrupt("refused-send", Disruption::RefuseSend, "Answers a SEND with `PersistenceError`"),
    disrupt("throttled-lookup", Disruption::ThrottleLookup, "Unloads the topics and answers a lookup with `TooManyRequests`"),
    disrupt("refused-lookup", Disruption::RefuseLookup, "Unloads the topics and answers a lookup with `ServiceNotReady`"),
    disrupt("refused-subscribe", Disruption::RefuseSubscribe, "Closes the consumer and answers a SUBSCRIBE with `ServiceNotReady`"),
    disrupt("refused-producer", Disruption::RefuseProducer, "Closes the producer and answers a PRODUCER with `ServiceNotReady`"),
    deliver("corrupt-message", Shape::BadChecksum, 1, "Delivers messages with a bad checksum"),
    deliver("corrupt-batch", Shape::BadChecksum, 4, "Delivers batches with a bad checksum"),
    deliver("corrupt-batch-with-permits", Shape::BadChecksumWithPermits, 4, "The same, with the cost in `message_permits` (PIP-491)"),
    deliver("corrupt-compression", Shape::BadCompression, 4, "Delivers batches that cannot be decompressed"),
    deliver("truncated-batch", Shape::Truncated, 4, "Delivers batches with half of the messages that they declare"),
];
