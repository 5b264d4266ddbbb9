//! Starts the broker from the disk's contents: empty, cleanly closed or left by a crash.

use super::{Sessions, SimBroker, SimShard};
use crate::bootstrap;
use crate::plan::Plan;
use hulse_bookie::{Bookie, LocalLedgerStore};
use hulse_disk_log::LogSettings;
use hulse_disk_log::manifest::Manifest;
use hulse_events::DelayedDelivery;
use hulse_metadata_store::EmbeddedStore;
use hulse_model::{Now, ShardId};
use hulse_session::SessionSettings;
use hulse_shard::{Shard, ShardInput, ShardOutputs, ShardSettings};
use hulse_sim_io::SimDisk;
use hulse_topic::{
    CompactionSettings, DeduplicationSettings, KeySharedSettings, ProducerNameGenerator,
    TopicSettings, TransactionSettings,
};
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

/// Page cache size of the metadata store.
const METADATA_CACHE_BYTES: usize = 64 * 1024;

/// Delayed-delivery tick; a delayed message may arrive this much early.
pub const DELAY_TICK: Duration = Duration::from_millis(20);

/// How long a new active consumer waits for the previous one's acks.
pub const FAILOVER_DELAY: Duration = Duration::from_millis(20);

const LOG_DIRECTORY: &str = "log";

const BOOKIE_ID: &str = "standalone";

impl SimBroker {
    /// Opens the metadata store, then the entry log, then the shards.
    ///
    /// # Errors
    /// A disk operation or recovery failed.
    pub fn open(
        disk: &SimDisk,
        plan: &Plan,
        generation: u32,
        now: Now,
    ) -> Result<SimBroker, String> {
        SimBroker::open_with(disk, plan, generation, now, Shard::new)
    }

    /// Like [`Self::open`], with a function that may change the plan's shard settings.
    ///
    /// # Errors
    /// A disk operation or recovery failed.
    pub fn open_with(
        disk: &SimDisk,
        plan: &Plan,
        generation: u32,
        now: Now,
        create_shard: impl Fn(ShardSettings) -> Shard,
    ) -> Result<SimBroker, String> {
        let log = log_settings(plan);
        let settings = hulse_metadata_store::embedded::Settings {
            // As in the real server: if the log exists, a missing metadata file means data loss.
            must_exist: !matches!(Manifest::load(disk, &log), Ok(None)),
            cache_bytes: METADATA_CACHE_BYTES,
            ..hulse_metadata_store::embedded::Settings::default()
        };
        let mut metadata =
            EmbeddedStore::open(disk, &settings).map_err(|error| error.to_string())?;
        bootstrap::prepare(&mut metadata, plan.has_transfers, now.wall)
            .map_err(|error| error.to_string())?;
        let bookie =
            Bookie::open(Arc::new(disk.clone()), log).map_err(|error| error.to_string())?;
        let report = bookie.recovery_report();
        if report.damaged + report.damaged_headers > 0 {
            return Err(format!("the log lost synced data: {report:?}"));
        }
        let mut broker = SimBroker {
            shards: Vec::new(),
            reader: bookie.reader(),
            bookie,
            bookie_inbox: Vec::new(),
            reads: VecDeque::new(),
            metadata,
            metadata_inbox: Vec::new(),
            sessions: Sessions::new(session_settings(plan)),
            shutting_down: false,
            segments_scanned: report.scanned,
            disk_is_full: false,
            last_admin_request_id: 0,
            steps: 0,
            effects: Vec::new(),
            network_requests: Vec::new(),
        };
        for number in 0..plan.shards {
            broker.shards.push(SimShard {
                shard: create_shard(shard_settings(plan, number, generation)),
                ledgers: LocalLedgerStore::new(BOOKIE_ID),
                inbox: Vec::new(),
                outputs: ShardOutputs::default(),
                step_scheduled: false,
                wake_at: None,
                steps_since_check: 0,
            });
            if number == 0 {
                // Only one client scans for entries of deleted ledgers.
                broker.run_ledger_client(number, LocalLedgerStore::start);
            }
            broker.send_to_shard(number, ShardInput::Timeout);
        }
        Ok(broker)
    }
}

fn log_settings(plan: &Plan) -> LogSettings {
    LogSettings {
        segment_bytes: plan.segment_bytes,
        ..LogSettings::new(LOG_DIRECTORY, *b"simulator store.")
    }
}

pub(crate) fn session_settings(plan: &Plan) -> SessionSettings {
    SessionSettings {
        // A larger entry would not fit in a segment.
        max_message_size: plan.segment_bytes / 4,
        liveness_probe_timeout: Duration::from_millis(200),
        pending_publishes_max: 4,
        ..SessionSettings::with_service_urls("pulsar://localhost:6650".to_owned(), None)
    }
}

pub(crate) fn shard_settings(plan: &Plan, number: usize, generation: u32) -> ShardSettings {
    let limits = &plan.limits;
    let topic = TopicSettings {
        read_entries_max: 7,
        round_robin_entries_max: 3,
        failover_delay: FAILOVER_DELAY,
        ack_save_delay: Duration::from_millis(100),
        idle_timeout: Duration::from_millis(150),
        idle_timeout_after_write: Duration::from_millis(300),
        unacked_per_consumer_max: plan.unacked_per_consumer_max,
        unacked_per_subscription_max: plan.unacked_per_subscription_max,
        key_shared: KeySharedSettings {
            use_consistent_hashing: plan.consistent_hashing,
            look_ahead_per_consumer_max: limits.look_ahead_per_consumer_max,
            unpacked_max: limits.unpacked_max,
            ..KeySharedSettings::default()
        },
        delayed_bucket_entries: limits.delayed_bucket_entries,
        delayed_buckets_max: limits.delayed_buckets_max,
        delayed_max: limits.delayed_max,
        deferred_max: limits.backoff_entries_max,
        unwritten_bytes_max: limits.unwritten_bytes_max,
        subscription_dispatch_rate: limits.dispatch_rate,
        deduplication: DeduplicationSettings {
            is_enabled: plan.deduplicates,
            snapshot_entries: 50,
            ..DeduplicationSettings::default()
        },
        delayed_delivery: DelayedDelivery {
            is_active: true,
            tick: DELAY_TICK,
            delay_max: Duration::ZERO,
        },
        compaction: CompactionSettings {
            // Too little for all keys of the table client, so that some compactions take rounds.
            memory_bytes: 1000 * plan.shards,
            block_bytes: 300,
            ..CompactionSettings::default()
        },
        transactions: TransactionSettings {
            is_enabled: plan.has_transfers,
            snapshot_interval: Duration::from_millis(100),
            ..TransactionSettings::default()
        },
        message_ttl: plan.message_ttl,
        expiry_check_interval: Duration::from_millis(100),
        backlog_check_interval: Duration::from_millis(20),
        ..TopicSettings::default()
    };
    let managed_ledger = hulse_managed_ledger::Settings {
        ledger_entries_max: plan.ledger_entries_max,
        rollover_age_min: Duration::ZERO,
        cursor_ledger_entries_max: plan.cursor_ledger_entries_max,
        node_snapshot_bytes_max: plan.node_snapshot_bytes_max,
        retry_pause: Duration::from_millis(50),
        ..hulse_managed_ledger::Settings::default()
    };
    ShardSettings {
        shard_index: (ShardId(number as u32), plan.shards),
        topic: Arc::new(topic),
        names: Arc::new(ProducerNameGenerator::new(
            format!("simulator-{generation}"),
            number as u64,
            plan.shards as u64,
        )),
        log: hulse_topic_log::Settings {
            managed_ledger,
            cache_bytes: plan.cache_bytes,
        },
        requires_leases: false,
        cluster: "standalone".to_owned(),
        topic_policies_enabled: true,
    }
}
