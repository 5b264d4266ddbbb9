//! Default `AddProducer` and `AddConsumer` commands, for use with struct update syntax.

use crate::to_topic::{
    AccessMode, AddConsumer, AddProducer, ChunkHabits, InitialPosition, KeySharedPolicy,
    SubscriptionType,
};
use hulse_model::{ConsumerId, ProducerId};

impl AddProducer {
    /// A Shared producer with a generated name. The request id equals the producer id.
    #[must_use]
    pub fn with_defaults(producer_id: ProducerId) -> AddProducer {
        AddProducer {
            request_id: producer_id,
            producer_id,
            name: None,
            user_provided_name: false,
            epoch: 0,
            access_mode: AccessMode::Shared,
            topic_epoch: None,
            encrypted: false,
            is_schema_checked: true,
            prepared_at: None,
            metadata: Vec::new(),
            initial_subscription: None,
            carries_dead_letters: false,
            is_redrive: false,
            uses_source_positions: false,
            may_double_a_send: false,
            reorders_ids: false,
            is_aggregated_by_name: false,
            client_version: String::new(),
            address: String::new(),
        }
    }
}

impl AddConsumer {
    /// An unnamed consumer of a durable subscription that starts at the earliest position. The
    /// request id equals the consumer id.
    #[must_use]
    pub fn with_defaults(
        consumer_id: ConsumerId,
        subscription: &str,
        kind: SubscriptionType,
    ) -> AddConsumer {
        AddConsumer {
            request_id: consumer_id,
            consumer_id,
            subscription: subscription.to_owned(),
            subscription_type: kind,
            keys: KeySharedPolicy::default(),
            name: String::new(),
            priority_level: 0,
            durable: true,
            initial_position: InitialPosition::Earliest,
            start: None,
            start_rollback_seconds: None,
            force_topic_creation: true,
            prepared_at: None,
            epoch: None,
            metadata: Vec::new(),
            properties: Vec::new(),
            filter: None,
            read_compacted: false,
            is_replicated: false,
            uses_auto_consume: false,
            drops_early_commands: false,
            returns_permits_for_acked: false,
            chunk_habits: ChunkHabits::default(),
            client_version: String::new(),
            address: String::new(),
        }
    }
}
