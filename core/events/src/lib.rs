//! The commands and events exchanged by sessions, topics and topic logs. Data types only.
//!
//! A session belongs to its connection and a topic to its shard. They communicate only through
//! these values, even on the same thread, so the number of shards is just a setting. Delivery
//! between one session and one topic is ordered.
//!
//! Start with [`to_topic`] and [`to_session`]. [`log`] is the storage interface, and [`policies`]
//! has the namespace and topic policies.

pub mod admin;
pub mod compaction;
pub mod cursor_property;
pub mod cursor_role;
pub mod dead_letter;
mod defaults;
pub mod error;
pub mod library;
pub mod log;
pub mod offload;
pub mod owner;
pub mod policies;
pub mod replication;
pub mod schema;
pub mod source_stamp;
pub mod to_session;
pub mod to_topic;
pub mod topic_list;
pub mod topic_state;
pub mod transaction_reports;
pub mod transactions;

pub use admin::{
    AdminOp, AdminResult, BacklogAnalysis, Control, EntrySelector, Expiry, Explanation,
};
pub use cursor_property::{CursorProperty, OnHandBack};
pub use cursor_role::CursorRole;
pub use dead_letter::{
    DEAD_LETTER_TOPIC, DeadLetterChunk, DeadLetterError, DeadLetterRequest, DeadLetterResponse,
};
pub use error::{BrokerError, ErrorCode, TOO_MANY_TOPICS};
pub use log::{LogContents, LogError, LogReply, LogRequest, SavedCursor, StoredEntry};
pub use owner::{OwnerRequest, TopicOwner};
pub use policies::{
    AutoTopics, BacklogQuota, BacklogQuotaPolicy, ClusterUrl, DelayedDelivery, InactiveTopicMode,
    InactiveTopicPolicy, Policies, Rate, Retention,
};
pub use schema::{
    CompatibilityStrategy, SchemaData, SchemaPurpose, SchemaRequest, VersionedSchema, schema_owner,
};
pub use to_session::{ConsumerReport, Delivery, MigratedClient, SessionEvent, ToSession};
pub use to_topic::{
    AccessMode, AckId, AckKind, AddConsumer, AddProducer, ChunkHabits, InitialPosition,
    KeySharedPolicy, Publish, SeekTarget, SubscriptionType, ToTopic, TopicCommand,
};
pub use topic_list::TopicListRequest;
