//! The reasons, and the sentence for each.

use hulse_model::Position;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

/// Why a message is not delivered now, or need not be. Names are those of consumers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    /// It is not there.
    NotStored { last: Option<Position> },
    /// Its ledger is gone.
    Trimmed { first: Position },
    /// Nobody wants it any more.
    Acknowledged,
    /// An entry filter did not choose it.
    Filtered,
    /// Others were let go first.
    FilterPending,
    /// Somebody has it.
    Delivered { to: String, left: u32 },
    /// What storage gave was damaged.
    Damaged,
    /// The subscription is being made, moved or deleted.
    Busy { operation: &'static str },
    /// Nobody is connected.
    NoConsumer,
    /// An open transaction is before it.
    Transaction { after: Position },
    /// It names a later time; where not `is_exact`, an even later one.
    Delayed { by: Duration, is_exact: bool },
    /// It was given back, and its subscription lets such messages rest.
    Backoff { left: Duration },
    /// It was delivered often enough and is on its way to the dead-letter topic.
    DeadLettering { to: String },
    /// It should be there, and cannot be brought there.
    DeadLetterFailed { cause: String, left: Duration },
    /// The new active consumer waits for acknowledgements of the one before.
    FailoverDelay { to: String, left: Duration },
    /// The only one who may get it cannot take it.
    ConsumerUnavailable {
        basis: &'static str,
        name: String,
        unavailability: Unavailability,
    },
    /// None of all those who may get it can take it.
    AllConsumersUnavailable { all: Vec<(String, Unavailability)> },
    /// Its key was given to another consumer, who waits for these acknowledgements.
    Draining { owner: String, messages: u64 },
    /// Nobody has its key: sticky consumers left a gap.
    UnassignedKey,
    /// The only consumer gets some keys only. Nobody remembers which messages were passed over for that.
    DeliveredOrSkipped { name: String },
    /// A rate has to be kept to.
    RateLimited { left: Duration },
    /// Too many messages of the subscription are unacknowledged.
    SubscriptionUnackedLimit { messages: u64, limit: u64 },
    /// Too many messages of the broker are unacknowledged, and this subscription has a good part of them.
    BrokerUnackedLimit { messages: u64, share: u64 },
    /// Too many entries wait for something else to read more.
    TooManyWaiting { entries: usize, what: &'static str },
    /// It is on its way from the disk.
    Reading,
    /// Reading fails, and is tried again.
    Unreadable { left: Duration },
    /// Others come first.
    Queued { first: Position, entries: u64 },
    /// None that we know: a fault of ours.
    Unknown,
}

/// Why somebody takes nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Unavailability {
    /// It did not ask for more.
    NoPermits {
        permits: i64,
        received: u64,
        /// For how long it has none.
        since: Duration,
    },
    /// It holds too many unacknowledged messages.
    Blocked { unacked: u64 },
    /// Its connection does not take what was sent.
    SlowConnection { bytes: u64 },
}

impl Reason {
    /// Whether it says nothing about the messages behind this one.
    pub fn is_entry_specific(&self) -> bool {
        matches!(
            self,
            Reason::Delivered { .. }
                | Reason::Delayed { .. }
                | Reason::Backoff { .. }
                | Reason::DeadLettering { .. }
                | Reason::DeadLetterFailed { .. }
                | Reason::Damaged
                | Reason::UnassignedKey
                | Reason::DeliveredOrSkipped { .. }
        )
    }

    /// For programs.
    pub fn code(&self) -> &'static str {
        match self {
            Reason::NotStored { .. } => "not-stored",
            Reason::Trimmed { .. } => "trimmed",
            Reason::Acknowledged => "acknowledged",
            Reason::Filtered => "filtered",
            Reason::FilterPending => "filtering",
            Reason::Delivered { .. } => "delivered",
            Reason::Damaged => "damaged",
            Reason::Busy { .. } => "subscription-busy",
            Reason::NoConsumer => "no-consumer",
            Reason::Transaction { .. } => "transaction",
            Reason::Delayed { .. } => "delayed",
            Reason::Backoff { .. } => "resting",
            Reason::DeadLettering { .. } => "dead-letter",
            Reason::DeadLetterFailed { .. } => "dead-letter-refused",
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
            Reason::Unknown => "unknown",
        }
    }
}

impl Unavailability {
    fn code(&self) -> &'static str {
        match self {
            Unavailability::NoPermits { .. } => "no-permits",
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
            Unavailability::Blocked { unacked } => write!(
                out,
                "has not acknowledged {unacked} messages (maxUnackedMessagesPerConsumer)"
            ),
            Unavailability::SlowConnection { bytes } => {
                write!(out, "has {bytes} bytes on its way that it does not read")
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
                "it is gone: every subscription had acknowledged it, or retention was over; the first one is {first}"
            ),
            Reason::Acknowledged => write!(out, "it is acknowledged"),
            Reason::Filtered => write!(
                out,
                "an entry filter did not choose it, so it counts as acknowledged"
            ),
            Reason::FilterPending => write!(out, "it is about to be held against the entry filter"),
            Reason::Delivered { to, left: 1 } => {
                write!(out, "consumer '{to}' has it and has not acknowledged it")
            }
            Reason::Delivered { to, left } => write!(
                out,
                "consumer '{to}' has it and has not acknowledged {left} messages of it"
            ),
            Reason::Damaged => write!(
                out,
                "it is damaged on disk; it is tried again when a consumer subscribes"
            ),
            Reason::Busy { operation } => write!(out, "the subscription is being {operation}"),
            Reason::NoConsumer => write!(out, "no consumer is connected"),
            Reason::Transaction { after } => {
                write!(out, "a transaction is open; delivery stops after {after}")
            }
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
                "it was given back, or one of its key before it, and is delivered again in {} \
                 (hulse.redelivery.backoff-ms)",
                HumanDuration(*left)
            ),
            Reason::DeadLettering { to } => write!(
                out,
                "it was delivered as often as its subscription allows and is being moved to {to}"
            ),
            Reason::DeadLetterFailed { cause, left } => write!(
                out,
                "it was delivered as often as its subscription allows and cannot be moved to the dead-letter topic: \
                 {cause}; it is tried again in {}",
                HumanDuration(*left)
            ),
            Reason::FailoverDelay { to, left } => write!(
                out,
                "consumer '{to}' became the active one and waits {} for acknowledgements of the one before",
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
                "its key moved to another consumer; '{owner}' has not acknowledged {messages} messages of keys like it"
            ),
            Reason::UnassignedKey => write!(out, "no consumer wants its key"),
            Reason::DeliveredOrSkipped { name } => write!(
                out,
                "consumer '{name}' has it, or did not ask for its key and no consumer wants it"
            ),
            Reason::RateLimited { left } => write!(
                out,
                "the dispatch rate is used up; it goes on in {}",
                HumanDuration(*left)
            ),
            Reason::SubscriptionUnackedLimit { messages, limit } => write!(
                out,
                "{messages} messages of the subscription are not acknowledged \
                 (maxUnackedMessagesPerSubscription={limit})"
            ),
            Reason::BrokerUnackedLimit { messages, share } => write!(
                out,
                "all consumers of the broker together have too many messages that are not acknowledged \
                 (maxUnackedMessagesPerBroker), and {messages} of them are of this subscription: it gets more when it \
                 has less than half of {share}, or they have less than half"
            ),
            Reason::TooManyWaiting { entries, what } => {
                write!(
                    out,
                    "nothing new is read while {entries} entries wait {what}"
                )
            }
            Reason::Reading => write!(out, "it is being read"),
            Reason::Unreadable { left } => write!(
                out,
                "storage could not be read; it is tried again in {}",
                HumanDuration(*left)
            ),
            Reason::Queued { first, entries } => {
                write!(out, "{entries} entries come first, from {first} on")
            }
            Reason::Unknown => write!(
                out,
                "no reason is known: please report this, with the topic's stats"
            ),
        }
    }
}

/// So many consumers are named in a sentence.
const LISTED_CONSUMERS_MAX: usize = 5;

/// For people.
pub(super) struct HumanDuration(pub Duration);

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
