//! The reasons for non-delivery, with their codes and texts.

use hulse_events::transactions::{TxnId, TxnInfo};
use hulse_model::Position;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

/// Why a message is not being delivered, or does not need to be.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The entry does not exist.
    NotStored {
        last: Option<Position>,
    },
    /// Its ledger was deleted.
    Trimmed {
        first: Position,
    },
    Acknowledged,
    /// Compaction removed it, and the consumer has `readCompacted`.
    Compacted,
    /// An entry filter rejected it.
    Filtered,
    /// Filtering has yielded to other work.
    FilterPending,
    /// A consumer has received it but not acknowledged it.
    Delivered {
        to: String,
        left: u32,
        /// The subscription takes no cumulative ack from that consumer.
        is_refused: bool,
    },
    /// The subscription is being created, reset or deleted.
    Busy {
        operation: &'static str,
    },
    NoConsumer,
    /// An operator has paused the subscription.
    Paused,
    /// Its message lacks chunks that may still come.
    Incomplete,
    /// Its message will never be complete.
    Abandoned,
    /// A consumer gets the rest of a chunked message before it is interrupted.
    Finishing,
    /// The consumer first gets what an abort has given back.
    AfterAbort {
        left: Duration,
    },
    /// A chunked message waits for the acks that its consumer has kept over a reconnect.
    AfterConnect,
    /// It is a dead letter that arrived after the last redrive.
    AfterRedrive,
    /// An open transaction is before it.
    Transaction {
        id: TxnId,
        first: Position,
        info: Option<TxnInfo>,
        now: hulse_model::WallTime,
    },
    /// An open transaction has acknowledged it.
    PendingAck {
        id: TxnId,
    },
    /// Its transaction was aborted.
    Aborted,
    /// Its delivery time is in the future. Unless `is_exact`, `by` is a lower bound.
    Delayed {
        by: Duration,
        is_exact: bool,
    },
    /// It is in redelivery backoff.
    Backoff {
        left: Duration,
    },
    /// It reached the delivery limit and is being sent to the dead-letter topic.
    DeadLettering {
        to: String,
    },
    /// It is a dead letter on its way back, with the cause if that has failed.
    Returning {
        error: Option<String>,
    },
    /// It waits to be sent to the dead-letter topic.
    DeadLetterQueued,
    /// Sending it to the dead-letter topic failed.
    DeadLetterFailed {
        cause: String,
        left: Duration,
    },
    /// The new active consumer is waiting for acks from the previous one.
    FailoverDelay {
        to: String,
        left: Duration,
    },
    /// The only eligible consumer is unavailable.
    ConsumerUnavailable {
        basis: &'static str,
        name: String,
        unavailability: Unavailability,
    },
    /// All eligible consumers are unavailable.
    AllConsumersUnavailable {
        all: Vec<(String, Unavailability)>,
    },
    /// Its hash was reassigned and is draining from the previous consumer.
    Draining {
        owner: String,
        messages: u64,
    },
    /// No sticky consumer's ranges cover its hash.
    UnassignedKey,
    /// The only consumer filters by hash range, and skipped entries are not tracked.
    DeliveredOrSkipped {
        name: String,
    },
    /// A dispatch rate limit is reached.
    RateLimited {
        left: Duration,
    },
    /// Too many messages of the subscription are unacknowledged.
    SubscriptionUnackedLimit {
        messages: u64,
        limit: u64,
    },
    /// The broker-wide unacked limit is reached, and this subscription exceeds its share.
    BrokerUnackedLimit {
        messages: u64,
        share: u64,
    },
    /// Reading is paused because too many entries are deferred.
    TooManyWaiting {
        entries: usize,
        what: &'static str,
    },
    /// It is being read from storage.
    Reading,
    /// A read failed and will be retried.
    Unreadable {
        cause: String,
        left: Duration,
    },
    /// Earlier entries go first.
    Queued {
        first: Position,
        entries: u64,
    },
    /// The settings no longer run the replicator, and keep its cursor.
    ReplicatorStopped,
    /// The replicator is not connected. `cause` is `None` during its first attempt.
    RemoteUnavailable {
        cause: Option<String>,
    },
    /// The replicator has it, and the remote has not confirmed it.
    AwaitingReceipt,
    /// The replicator waits for receipts of earlier entries.
    WindowFull,
    /// No known reason, which indicates a bug.
    Unknown,
}

/// Why a consumer cannot receive messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Unavailability {
    NoPermits {
        permits: i64,
        received: u64,
        /// How long it has had no permits.
        since: Duration,
    },
    /// It has a message that may have crashed an earlier consumer.
    HasSuspect,
    /// It holds too many unacknowledged messages.
    Blocked { unacked: u64 },
    /// Its connection has too many unwritten bytes.
    SlowConnection { bytes: u64 },
}

impl Reason {
    /// Whether the reason implies nothing about later entries.
    pub fn is_entry_specific(&self) -> bool {
        matches!(
            self,
            Reason::Delivered { .. }
                | Reason::AwaitingReceipt
                | Reason::Compacted
                | Reason::Incomplete
                | Reason::PendingAck { .. }
                | Reason::Delayed { .. }
                | Reason::Backoff { .. }
                | Reason::DeadLettering { .. }
                | Reason::Returning { .. }
                | Reason::DeadLetterQueued
                | Reason::DeadLetterFailed { .. }
                | Reason::UnassignedKey
                | Reason::DeliveredOrSkipped { .. }
        )
    }

    /// The machine-readable code.
    pub fn code(&self) -> &'static str {
        match self {
            Reason::NotStored { .. } => "not-stored",
            Reason::Trimmed { .. } => "trimmed",
            Reason::Acknowledged => "acknowledged",
            Reason::Compacted => "compacted",
            Reason::Filtered => "filtered",
            Reason::FilterPending => "filtering",
            Reason::Delivered { .. } => "delivered",
            Reason::Busy { .. } => "subscription-busy",
            Reason::NoConsumer => "no-consumer",
            Reason::Paused => "paused",
            Reason::Incomplete => "incomplete",
            Reason::Abandoned => "abandoned",
            Reason::AfterAbort { .. } => "after-abort",
            Reason::AfterConnect => "after-connect",
            Reason::Finishing => "finishing",
            Reason::AfterRedrive => "after-redrive",
            Reason::Transaction { .. } => "transaction",
            Reason::PendingAck { .. } => "pending-ack",
            Reason::Aborted => "aborted",
            Reason::Delayed { .. } => "delayed",
            Reason::Backoff { .. } | Reason::DeadLetterQueued => "resting",
            Reason::DeadLettering { .. } | Reason::Returning { error: None } => "dead-letter",
            Reason::DeadLetterFailed { .. } | Reason::Returning { .. } => "dead-letter-refused",
            Reason::FailoverDelay { .. } => "handover",
            Reason::ConsumerUnavailable { unavailability, .. } => unavailability.code(),
            Reason::AllConsumersUnavailable { all } => all
                .first()
                .map_or("no-permits", |(_, unavailability)| unavailability.code()),
            Reason::Draining { .. } => "key-draining",
            Reason::UnassignedKey | Reason::DeliveredOrSkipped { .. } => "nobodys-key",
            Reason::RateLimited { .. } => "rate-limited",
            Reason::SubscriptionUnackedLimit { .. } => "too-many-unacked",
            Reason::BrokerUnackedLimit { .. } => "too-many-unacked-by-all",
            Reason::TooManyWaiting { .. } => "too-many-wait",
            Reason::Reading => "reading",
            Reason::Unreadable { .. } => "unreadable",
            Reason::Queued { .. } => "behind",
            Reason::ReplicatorStopped => "replicator-stopped",
            Reason::RemoteUnavailable { .. } => "remote-unavailable",
            Reason::AwaitingReceipt => "awaiting-receipt",
            Reason::WindowFull => "window-full",
            Reason::Unknown => "unknown",
        }
    }
}

impl Unavailability {
    fn code(&self) -> &'static str {
        match self {
            Unavailability::NoPermits { .. } => "no-permits",
            Unavailability::HasSuspect => "last-attempt",
            Unavailability::Blocked { .. } => "consumer-blocked",
            Unavailability::SlowConnection { .. } => "slow-connection",
        }
    }
}

impl Display for Unavailability {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Unavailability::NoPermits {
                permits,
                received,
                since,
            } => write!(
                out,
                "has {permits} permits after {received} messages, for {} now",
                HumanDuration(*since)
            ),
            Unavailability::HasSuspect => out.write_str(
                "gets no more until it has answered a message whose earlier consumers lost their connections (count-lost-connections)",
            ),
            Unavailability::Blocked { unacked } => write!(
                out,
                "has not acknowledged {unacked} messages (maxUnackedMessagesPerConsumer)"
            ),
            Unavailability::SlowConnection { bytes } => {
                write!(out, "is not reading its connection ({bytes} bytes pending)")
            }
        }
    }
}

impl Display for Reason {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Reason::NotStored { last: None } => write!(out, "the topic is empty"),
            Reason::NotStored { last: Some(last) } => {
                write!(out, "there is no such message; the last one is {last}")
            }
            Reason::Trimmed { first } => write!(
                out,
                "it was deleted: every subscription had acknowledged it, or retention expired; \
                 the first one is {first}"
            ),
            Reason::Acknowledged => write!(out, "it is acknowledged"),
            Reason::Compacted => write!(
                out,
                "compaction removed it, and the consumer reads the compacted topic"
            ),
            Reason::Filtered => write!(
                out,
                "an entry filter rejected it, so it counts as acknowledged"
            ),
            Reason::FilterPending => {
                write!(out, "it is waiting to be evaluated by the entry filter")
            }
            Reason::Delivered {
                to,
                is_refused: true,
                ..
            } => write!(
                out,
                "consumer '{to}' has it, and its cumulative acks are refused after too many damaged deliveries or \
                 aborts; close that consumer and subscribe again"
            ),
            Reason::Delivered { to, left: 1, .. } => {
                write!(out, "consumer '{to}' has it and has not acknowledged it")
            }
            Reason::Delivered { to, left, .. } => write!(
                out,
                "consumer '{to}' has it and has not acknowledged {left} messages of it"
            ),
            Reason::Busy { operation } => write!(out, "the subscription is being {operation}"),
            Reason::NoConsumer => write!(out, "no consumer is connected"),
            Reason::Paused => write!(
                out,
                "the subscription is paused; 'hulse subscriptions resume' continues it"
            ),
            Reason::Incomplete => write!(
                out,
                "it is part of a chunked message whose producer has not sent the rest; the message is \
                 abandoned if that does not come (hulse.chunkedMessageTimeoutSeconds)"
            ),
            Reason::Abandoned => write!(
                out,
                "it is part of a chunked message whose producer never sent the rest, so it counts as acknowledged"
            ),
            Reason::AfterAbort { left } => write!(
                out,
                "it waits up to {} ms for the consumer to acknowledge or ask for the messages that an abort has given back",
                left.as_millis()
            ),
            Reason::AfterConnect => write!(
                out,
                "its consumer has just connected, and may still acknowledge chunks of its previous connection"
            ),
            Reason::Finishing => write!(
                out,
                "a consumer gets the rest of a chunked message before a seek or an unload"
            ),
            Reason::AfterRedrive => write!(
                out,
                "it arrived after the last redrive, and waits for the next"
            ),
            Reason::Transaction {
                id,
                first,
                info,
                now,
            } => {
                write!(
                    out,
                    "transaction {id} holds back all messages from {first} on; "
                )?;
                let Some(info) = info else {
                    return write!(out, "its coordinator has not answered");
                };
                let age_ms = now.0.saturating_sub(info.opened_at.0);
                let [age, left] = [age_ms, info.timeout_ms.saturating_sub(age_ms)]
                    .map(|ms| HumanDuration(Duration::from_millis(ms)));
                let owner = info
                    .owner
                    .as_ref()
                    .map_or("a client".to_owned(), |role| format!("role {role:?}"));
                write!(
                    out,
                    "{owner} opened it {age} ago, and it times out in {left}"
                )
            }
            Reason::PendingAck { id } => write!(
                out,
                "it is acknowledged in transaction {id}, which is still open"
            ),
            Reason::Aborted => write!(out, "its transaction was aborted"),
            Reason::Delayed { by, is_exact } => {
                let or_later = if *is_exact { "" } else { " or later" };
                write!(
                    out,
                    "it is to be delivered in {}{or_later}",
                    HumanDuration(*by)
                )
            }
            Reason::Backoff { left } => write!(
                out,
                "it, or an earlier message with its key, is in redelivery backoff; it is \
                 redelivered in {} (hulse.redelivery.backoff-ms)",
                HumanDuration(*left)
            ),
            Reason::DeadLettering { to } => write!(
                out,
                "it reached the subscription's delivery limit and is being moved to {to}"
            ),
            Reason::Returning { error: None } => {
                write!(out, "it is being returned to its subscription")
            }
            Reason::Returning { error: Some(cause) } => write!(
                out,
                "it cannot be returned to its subscription yet: {cause}"
            ),
            Reason::DeadLetterQueued => write!(
                out,
                "it reached the subscription's delivery limit and is queued for the dead-letter topic"
            ),
            Reason::DeadLetterFailed { cause, left } => write!(
                out,
                "it reached the subscription's delivery limit but cannot be moved to the \
                 dead-letter topic: {cause}; retrying in {}",
                HumanDuration(*left)
            ),
            Reason::FailoverDelay { to, left } => write!(
                out,
                "consumer '{to}' became active and waits {} for acknowledgements from the previous consumer, or for others to join",
                HumanDuration(*left)
            ),
            Reason::ConsumerUnavailable {
                basis,
                name,
                unavailability,
            } => {
                write!(
                    out,
                    "only consumer '{name}' may get it ({basis}), which {unavailability}"
                )
            }
            Reason::AllConsumersUnavailable { all } => {
                write!(out, "no consumer can take it:")?;
                let more = all.len().saturating_sub(LISTED_CONSUMERS_MAX);
                for (at, (name, unavailability)) in
                    all.iter().take(LISTED_CONSUMERS_MAX).enumerate()
                {
                    let comma = if at > 0 { "," } else { "" };
                    write!(out, "{comma} '{name}' {unavailability}")?;
                }
                match more {
                    0 => Ok(()),
                    more => write!(out, ", and {more} more"),
                }
            }
            Reason::Draining { owner, messages } => write!(
                out,
                "its key moved to another consumer; '{owner}' has not acknowledged {messages} \
                 messages with the same key hash"
            ),
            Reason::UnassignedKey => write!(out, "no consumer's hash ranges cover its key"),
            Reason::DeliveredOrSkipped { name } => write!(
                out,
                "consumer '{name}' has it, or its key is outside that consumer's hash ranges"
            ),
            Reason::RateLimited { left } => write!(
                out,
                "the dispatch rate limit is reached; delivery resumes in {}",
                HumanDuration(*left)
            ),
            Reason::SubscriptionUnackedLimit { messages, limit } => write!(
                out,
                "{messages} messages of the subscription are not acknowledged \
                 (maxUnackedMessagesPerSubscription={limit})"
            ),
            Reason::BrokerUnackedLimit { messages, share } => write!(
                out,
                "the broker has too many unacknowledged messages (maxUnackedMessagesPerBroker), \
                 {messages} of them on this subscription; delivery resumes when it has less than \
                 half of {share}, or the broker is below half of its limit"
            ),
            Reason::TooManyWaiting { entries, what } => {
                write!(
                    out,
                    "nothing new is read while {entries} entries wait {what}"
                )
            }
            Reason::Reading => write!(out, "it is being read"),
            Reason::Unreadable { cause, left } => write!(
                out,
                "storage could not be read; it is tried again in {}: {cause}",
                HumanDuration(*left)
            ),
            Reason::Queued { first, entries: 1 } => write!(out, "entry {first} comes first"),
            Reason::Queued { first, entries } => {
                write!(out, "{entries} entries come first, from {first} on")
            }
            Reason::ReplicatorStopped => write!(
                out,
                "hulse.edge.forwardTopics does not match the topic; its backlog is kept until \
                 it does, or until this subscription is deleted"
            ),
            Reason::RemoteUnavailable { cause: None } => {
                write!(out, "the replicator is connecting to the remote")
            }
            Reason::RemoteUnavailable { cause: Some(cause) } => {
                write!(out, "the replicator is not connected: {cause}")
            }
            Reason::AwaitingReceipt => write!(out, "the remote has not confirmed it yet"),
            Reason::WindowFull => write!(
                out,
                "the replicator waits for receipts (hulse.replication.windowBytes)"
            ),
            Reason::Unknown => write!(
                out,
                "no reason is known: please report this, with the topic's stats"
            ),
        }
    }
}

/// Maximum number of consumers named in one explanation.
const LISTED_CONSUMERS_MAX: usize = 5;

/// Formats a duration in a single readable unit.
pub(crate) struct HumanDuration(pub Duration);

impl Display for HumanDuration {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let seconds = self.0.as_secs();
        match seconds {
            0 => write!(out, "{} ms", self.0.as_millis()),
            1..120 => write!(out, "{seconds} s"),
            120..7200 => write!(out, "{} min", seconds / 60),
            _ => write!(out, "{} h", seconds / 3600),
        }
    }
}
