//! What the broker tells a topic. It does not change while an input is handled.

use crate::context::broker_error;
use crate::publish::inbound::is_replicator;
use crate::{ProducerNameGenerator, TopicSettings};
use hulse_events::{AddProducer, BrokerError, DelayedDelivery, ErrorCode};
use hulse_model::{Domain, TopicName};
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::frame::max_entry_size;
use hulse_pulsar_wire::peek::{MetadataPeek, peek};
use std::sync::Arc;
use std::time::Duration;

/// What a broker may add to an entry that a connection has accepted: a checksum, a transaction id, a source.
const ADDED_BYTES_MAX: usize = 512;

/// The name and settings of a topic, and the broker-wide conditions that affect it.
#[derive(Debug)]
pub(crate) struct TopicConfig {
    pub name: TopicName,
    pub settings: Arc<TopicSettings>,
    pub names: Arc<ProducerNameGenerator>,
    /// The unacked limit per subscription while the broker-wide limit is exceeded.
    pub unacked_share: Option<u64>,
    /// The disk is nearly full, so producers are rejected.
    pub disk_is_full: bool,
    /// The rest of the disk is kept for other tenants, so producers are rejected too.
    pub is_over_disk_share: bool,
    /// The broker is shutting down, so no client is admitted.
    pub is_shutting_down: bool,
}

impl TopicConfig {
    pub(crate) fn is_non_persistent(&self) -> bool {
        self.name.domain() == Domain::NonPersistent
    }

    /// Whether the topic is compacted automatically.
    pub(crate) fn has_compaction_threshold(&self) -> bool {
        let settings = &self.settings.compaction;
        settings.threshold_bytes > 0
            && !settings.check_interval.is_zero()
            && !self.is_non_persistent()
    }

    /// Whether a missing topic is created on use. A migrated topic is not.
    pub(crate) fn allows_auto_creation(&self) -> bool {
        self.settings.auto_create_topics && self.settings.migrated_to.is_none()
    }

    /// The error if this topic's domain is disabled. Pulsar uses the same text for both domains.
    pub(crate) fn domain_disabled_error(&self) -> Option<BrokerError> {
        let served = match self.name.domain() {
            Domain::Persistent => self.settings.persistent_enabled,
            Domain::NonPersistent => self.settings.non_persistent_enabled,
        };
        let text = "Broker is unable to load persistent topic";
        (!served).then(|| broker_error(ErrorCode::NotAllowedError, text))
    }

    /// The error for new producers while the disk is nearly full. Of Pulsar's two quota errors,
    /// this is the one that clients retry.
    pub(crate) fn disk_full_error(&self) -> Option<BrokerError> {
        let text = if self.disk_is_full {
            "the broker's disk is nearly full: publishing resumes when space is available"
        } else if self.is_over_disk_share {
            "the broker's disk is nearly full, and its rest is kept for other tenants: publishing resumes when space is available"
        } else {
            return None;
        };
        (!self.is_non_persistent())
            .then(|| broker_error(ErrorCode::ProducerBlockedQuotaExceededError, text))
    }

    /// The error for a producer that must encrypt and does not. Dead-letter producers and
    /// replicators forward entries as they are, so only their entries are checked.
    pub(crate) fn encryption_error(&self, add: &AddProducer) -> Option<BrokerError> {
        let settings = &self.settings;
        let is_required = settings.encryption_required || settings.producer_encryption_required;
        (is_required && !add.encrypted && !add.carries_dead_letters && !is_replicator(add)).then(
            || {
                let text = format!("Encryption is required in {}", self.name);
                broker_error(ErrorCode::MetadataError, text)
            },
        )
    }

    /// The error for an entry that is unencrypted or too large for this topic. Chunks are exempt
    /// from the topic's own size limit, as in Pulsar.
    pub(crate) fn entry_error(&self, entry: &[u8]) -> Option<BrokerError> {
        if self.settings.encryption_required
            && !metadata_of(entry).is_some_and(|metadata| metadata.encrypted)
        {
            return Some(broker_error(
                ErrorCode::MetadataError,
                "Messages must be encrypted",
            ));
        }
        let limit = max_entry_size(self.settings.broker_message_size_max, 1) + ADDED_BYTES_MAX;
        if entry.len() > limit {
            let text = format!(
                "Message of {} bytes, headers included, exceeds the limit of {limit} bytes",
                entry.len()
            );
            return Some(broker_error(ErrorCode::NotAllowedError, text));
        }
        let max = self.settings.message_size_max;
        let is_chunk =
            || metadata_of(entry).is_some_and(|metadata| metadata.num_chunks_from_msg > Some(1));
        (max > 0 && entry.len() > max && !is_chunk())
            .then(|| broker_error(ErrorCode::NotAllowedError, "Exceed maximum message size"))
    }

    /// The error for an entry that exceeds the maximum delay, measured by the producer's clock as
    /// in Pulsar.
    pub(crate) fn max_delay_error(&self, entry: &[u8]) -> Option<BrokerError> {
        let DelayedDelivery {
            is_active,
            delay_max,
            ..
        } = self.settings.delayed_delivery;
        if !is_active || delay_max.is_zero() {
            return None;
        }
        let metadata = metadata_of(entry)?;
        let due_ms = u64::try_from(metadata.deliver_at_time_ms?).ok()?;
        let delay = due_ms.saturating_sub(metadata.publish_time_ms);
        let text = format!(
            "Exceeds max allowed delivery delay of {} milliseconds",
            delay_max.as_millis()
        );
        (Duration::from_millis(delay) > delay_max)
            .then(|| broker_error(ErrorCode::NotAllowedError, text))
    }
}

pub(crate) fn metadata_of(entry: &[u8]) -> Option<MetadataPeek<'_>> {
    peek(EntryHeaders::parse(entry).ok()?.metadata).ok()
}

/// A non-persistent topic has no acks to wait for, so it needs no failover delay.
pub(crate) fn settings_for(name: &TopicName, settings: Arc<TopicSettings>) -> Arc<TopicSettings> {
    match name.domain() {
        Domain::Persistent => settings,
        Domain::NonPersistent => Arc::new(TopicSettings {
            failover_delay: Duration::ZERO,
            ..TopicSettings::clone(&settings)
        }),
    }
}
