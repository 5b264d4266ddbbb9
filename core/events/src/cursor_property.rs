//! The properties of a subscription's cursor that mean something to the broker.

use crate::dead_letter::DEAD_LETTER_ROLE;

/// Declares the enum together with its keys and the list of its variants, so that neither can miss one.
macro_rules! cursor_properties {
    ($($(#[$doc:meta])* $variant:ident = $key:expr,)*) => {
        /// A reserved cursor property, or a family of them.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum CursorProperty {
            $($(#[$doc])* $variant,)*
        }

        impl CursorProperty {
            /// Every reserved property.
            pub const ALL: &[CursorProperty] = &[$(Self::$variant),*];

            /// The stored key. For a family it is the prefix of the keys, and ends with a dot.
            #[must_use]
            pub const fn key(self) -> &'static str {
                match self {
                    $(Self::$variant => $key,)*
                }
            }
        }
    };
}

cursor_properties! {
    /// An operator has paused the subscription.
    Paused = "hulse.paused",
    /// The delayed messages that an operator has released early.
    Released = "hulse.released.",
    /// The subscription's filter.
    Filter = hulse_entry_filter::PROPERTY,
    /// The broker-side dead-letter policy.
    DeadLetterPolicy = "hulse.dead-letter.",
    /// The role on whose behalf dead letters are published.
    DeadLetterRole = DEAD_LETTER_ROLE,
    /// The backoff before redeliveries.
    Backoff = "hulse.redelivery.",
    /// How often and when the deliveries of a message have failed, under such a policy.
    Failed = "hulse.failed.",
    /// Where a redrive sends dead letters, and where it ends.
    Redrive = "hulse.redrive.",
    /// What has been read of the compacted view, where the topic's own entries are trimmed.
    CompactedProgress = "hulse.compacted.",
    /// The id of the compacted ledger whose horizon `__compaction` has followed.
    CompactedLedger = "hulse.compacted-ledger",
    /// The consumer acknowledges messages in the order in which it received them.
    AcksInOrder = "hulse.acks-in-order",
    /// Which consumer acknowledges cumulatively in transactions, and what aborts have given back to it.
    Rollback = "hulse.rollback.",
    /// The messages that a consumer has dropped unseen, and that its cumulative acks must leave.
    Damaged = "hulse.damaged.",
    /// Since when there is no consumer, in Unix milliseconds.
    UnusedSince = "hulse.unused-since",
    /// When the edge link's cursor was created, which tells it from earlier ones.
    EdgeCursorId = "hulse.edge.cursor-id",
    /// How often the cursor of a replicator or an edge link has been reset.
    LinkRewinds = "hulse.link.rewinds",
    /// Other clusters follow the subscription. Pulsar uses the same key.
    Replicated = "pulsar.replicated.subscription",
}

impl CursorProperty {
    /// Whether a stored key is this property, or belongs to this family.
    #[must_use]
    pub fn matches(self, key: &str) -> bool {
        if self.key().ends_with('.') {
            key.starts_with(self.key())
        } else {
            key == self.key()
        }
    }

    /// The reserved property that a stored key is, or belongs to.
    #[must_use]
    pub fn of(key: &str) -> Option<CursorProperty> {
        let mut all = Self::ALL.iter().copied();
        all.find(|property| property.matches(key))
    }

    /// Whether a user has chosen it, so that it is the same on every partition. The others record progress.
    #[must_use]
    pub fn is_setting(self) -> bool {
        match self {
            Self::Paused
            | Self::Filter
            | Self::DeadLetterPolicy
            | Self::DeadLetterRole
            | Self::Backoff
            | Self::Replicated => true,
            Self::Released
            | Self::Failed
            | Self::Redrive
            | Self::CompactedProgress
            | Self::CompactedLedger
            | Self::AcksInOrder
            | Self::Rollback
            | Self::Damaged
            | Self::UnusedSince
            | Self::EdgeCursorId
            | Self::LinkRewinds => false,
        }
    }

    /// What this property means for a subscription that is handed back to Apache Pulsar.
    #[must_use]
    pub fn on_hand_back(self) -> OnHandBack {
        use OnHandBack::{Ignore, Refuse, Warn};
        match self {
            Self::Paused => Warn("it is paused, and Pulsar will deliver to it"),
            Self::Released => Warn("Pulsar will delay the messages again that were released early"),
            Self::Filter => Warn("Pulsar will ignore its filter, and deliver all messages"),
            Self::DeadLetterPolicy => Warn(
                "Pulsar will not move its dead letters, and delivers redriven ones to all subscriptions",
            ),
            Self::Backoff => Warn("Pulsar will ignore its backoff"),
            Self::Damaged => Refuse(
                "a consumer has dropped messages unseen, and Pulsar would let its next cumulative ack take them: \
                 let a broker run until they are acknowledged, or skip them",
            ),
            // The policy or the cursor that these belong to is reported.
            Self::DeadLetterRole | Self::Failed | Self::Redrive | Self::EdgeCursorId => Ignore,
            // Pulsar has equivalents of these.
            Self::CompactedProgress | Self::CompactedLedger | Self::Replicated => Ignore,
            // Only some of these keys mean returned messages, for which the hand-back looks by itself.
            Self::Rollback => Ignore,
            // These change no delivery.
            Self::AcksInOrder | Self::LinkRewinds | Self::UnusedSince => Ignore,
        }
    }
}

/// What a hand-back does about a cursor property.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OnHandBack {
    /// Nothing needs to be said.
    Ignore,
    /// It goes on, with this warning.
    Warn(&'static str),
    /// It would lose messages, for this reason.
    Refuse(&'static str),
}
