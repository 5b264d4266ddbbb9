//! Owns: the addressed values that rooms of the core exchange: session to topic, topic to session, topic to its log and back.
//! Never: decides anything.
//! Told: nothing. Says: nothing; it is what the others tell and say.
//! Read first: [`to_topic`], [`to_session`], then [`log`], the seam behind which entries are kept; [`policies`] is what a
//! namespace decides for its topics.
//!
//! A session belongs to its connection, a topic to its shard. Neither calls the other: they exchange
//! these letters, also where both live in one thread, so that a second shard is a setting. Letters
//! between one session and one topic arrive in the order in which they were written.

pub mod admin;
pub mod dead_letter;
mod defaults;
pub mod error;
pub mod log;
pub mod policies;
pub mod schema;
pub mod to_session;
pub mod to_topic;
pub mod topic_list;

pub use admin::{AdminOp, AdminResult, EntrySelector, Expiry, Explanation};
pub use dead_letter::{DEAD_LETTER_TOPIC, DeadLetterError, DeadLetterRequest, DeadLetterResponse};
pub use error::{BrokerError, ErrorCode};
pub use log::{LogError, LogReply, LogRequest, SavedCursor, StoredEntry};
pub use policies::{
    AutoTopics, BacklogQuota, BacklogQuotaPolicy, ClusterUrl, DelayedDelivery, Policies, Rate,
    Retention,
};
pub use schema::{SchemaData, SchemaRequest, VersionedSchema, schema_owner};
pub use to_session::{ConsumerReport, Delivery, MigratedClient, SessionEvent, ToSession};
pub use to_topic::{
    AccessMode, AckId, AckKind, AddConsumer, AddProducer, InitialPosition, KeySharedPolicy,
    Publish, SeekTarget, SubscriptionType, ToTopic, TopicCommand,
};
pub use topic_list::TopicListRequest;
