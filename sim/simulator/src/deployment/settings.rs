//! The servers' settings. Intervals are seconds where the defaults are minutes, and segments are
//! kilobytes, so that a short run has many rollovers, snapshots and compactions.

use super::{BUCKET_HOST, Machine, Site};
use crate::plan::Plan;
use crate::switches::Switch;
use hulse_bookie_server::node::NodeSettings;
use hulse_bookkeeper_wire::registration::Address;
use hulse_broker::dynamic_configuration::{Accepted, Parser};
use hulse_broker::{BrokerSettings, EntryMetadata};
use hulse_model::TopicName;
use hulse_model::ledger::Quorum;
use hulse_reference_model::{DELAY_TICK, topic_name};
use std::sync::Arc;
use std::time::Duration;

pub const BINARY_PORT: u16 = 6650;
pub const WEB_PORT: u16 = 8080;
const BOOKIE_PORT: u16 = 3181;

/// `hulse.edge.name`.
pub const EDGE_NAME: &str = "edge";

/// Topics outside the model that the edge link copies under [`Switch::SlowLink`].
pub const FORWARDED_PROBE: &str = "public/default/forwarded-probe";
pub const PULLED_PROBE: &str = "public/default/pulled-probe";

pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(4);

const SECOND: Duration = Duration::from_secs(1);
const KIB: u32 = 1024;

pub fn quorum(plan: &Plan) -> Quorum {
    let (ensemble, write) = plan.choose("quorum", &[(2, 2), (3, 2), (3, 3)]);
    Quorum {
        ensemble,
        write,
        ack: 2,
    }
}

pub fn cache_bytes(plan: &Plan) -> u64 {
    plan.choose("cache", &[0, 2 * KIB, 64 * KIB, 1024 * KIB])
        .into()
}

pub fn unwritten_bytes_max(plan: &Plan) -> u64 {
    plan.limit("unwritten bytes", 2 * KIB, 1024 * KIB).into()
}

fn segment_bytes(plan: &Plan) -> u32 {
    plan.choose("segment", &[32, 64, 128]) * KIB
}

pub fn broker(plan: &Plan, sites: &[Site], machine: &Machine) -> BrokerSettings {
    let mut all = BrokerSettings {
        cluster: sites[machine.site].name(),
        advertised_address: machine.host().to_string(),
        binary_port: BINARY_PORT,
        web_port: WEB_PORT,
        shards: if plan.has(Switch::Shards) { 3 } else { 1 },
        segment_bytes: segment_bytes(plan).into(),
        message_size_max: 6 * KIB,
        tail_cache_bytes: cache_bytes(plan),
        keep_alive_interval: KEEP_ALIVE_INTERVAL,
        liveness_timeout: SECOND,
        shutdown_timeout: 10 * SECOND,
        pending_publishes_max: plan.limit("pending publishes", 4, 1000),
        allows_forced_namespace_deletion: true,
        dynamic: Parser {
            keys: "autoSkipNonRecoverableData",
            set: |settings, _, value| {
                settings.topics.skip_unreadable_entries = value == "true";
                Ok(Accepted {
                    shown: value.to_owned(),
                    has_effect: true,
                })
            },
        },
        ..BrokerSettings::default()
    };
    all.cluster_settings.orphan_scan_interval = 10 * SECOND;
    all.cluster_settings.ownership.load.reports_per_interval = plan.choose("load reports", &[1, 5]);
    all.backlog_quota.check_interval = SECOND;
    all.replication.window_bytes = plan.limit("replication window", 2 * KIB, 8192 * KIB).into();
    if plan.has(Switch::EntryMetadata) {
        all.exposes_entry_metadata = true;
        all.entry_metadata = EntryMetadata {
            has_timestamp: true,
            has_index: true,
        };
    }
    if plan.edge() == Some(machine.site) {
        let name = |topic| format!("persistent://{}", topic_name(topic));
        all.edge.service_url = sites[0].url("pulsar", BINARY_PORT);
        all.replication.edge.name = EDGE_NAME.to_owned();
        all.replication.edge.pull_topics = Vec::from_iter(TopicName::parse(&name(1)));
        all.topics.replicators.edge_topics = vec![name(0)];
        if plan.has(Switch::SlowLink) {
            // Without the wildcard, the link would create the topic at its start.
            let pulled = TopicName::parse(&format!("persistent://{PULLED_PROBE}*"));
            all.replication.edge.pull_topics.extend(pulled);
            let forwarded = format!("persistent://{FORWARDED_PROBE}");
            all.topics.replicators.edge_topics.push(forwarded);
        }
    }
    set_topics(plan, &mut all);
    set_ledgers(plan, &mut all);
    all
}

fn set_topics(plan: &Plan, all: &mut BrokerSettings) {
    let topics = &mut all.topics;
    topics.transactions.is_enabled = plan.has(Switch::Transactions);
    topics.transactions.snapshot_interval =
        plan.choose("transaction snapshots", &[SECOND, 5 * SECOND]);
    topics.transactions.deltas_bytes_min =
        plan.choose("transaction deltas", &[0, 0, 200, 16 * 1024]);
    topics.deduplication.snapshot_entries = plan.choose("deduplication snapshots", &[10, 1000]);
    topics.deduplication.snapshot_interval = 5 * SECOND;
    topics.compaction.check_interval = SECOND;
    topics.compaction.block_bytes = plan.limit("compacted block", 500, 4000);
    topics.delayed_delivery.tick = DELAY_TICK;
    topics.chunked_message_timeout = hulse_reference_model::CHUNK_TIMEOUT;
    topics.expiry_check_interval = SECOND;
    topics.failover_delay = plan.choose("failover delay", &[Duration::ZERO, SECOND / 5]);
    topics.idle_timeout = 2 * SECOND;
    topics.read_entries_max = plan.limit("read entries", 7, 100);
    topics.round_robin_entries_max = plan.limit("round robin", 3, 20);
    topics.unacked_per_consumer_max = plan.limit("unacked per consumer", 30, 50_000);
    topics.unacked_per_subscription_max = plan.limit("unacked per subscription", 100, 200_000);
    topics.unwritten_bytes_max = unwritten_bytes_max(plan);
    topics.key_shared.look_ahead_per_consumer_max = plan.limit("look-ahead", 5, 2000);
    topics.key_shared.unpacked_max = plan.limit("unpacked", 4, 500);
    topics.delayed_max = plan.limit("delayed", 30, 500_000);
    topics.delayed_bucket_entries = plan.limit("delayed bucket", 5, 50_000);
    topics.delayed_buckets_max = plan.limit("delayed buckets", 3, 50);
    topics.chunks_kept = plan.limit("chunks kept", 30, 10_000);
    topics.deferred_max = plan.limit("deferred", 20, 10_000);
}

fn set_ledgers(plan: &Plan, all: &mut BrokerSettings) {
    let ledgers = &mut all.ledgers;
    ledgers.ledger_entries_max = plan.choose("ledger entries", &[10, 40, 1000]);
    ledgers.rollover_age_min = Duration::ZERO;
    ledgers.rollover_age_max = plan.choose("ledger age", &[3, 8]) * SECOND;
    ledgers.inactive_timeout = plan
        .has(Switch::InactiveRollover)
        .then(|| plan.choose("inactivity", &[SECOND / 10, SECOND]));
    ledgers.cursor_ledger_entries_max = plan.choose("cursor entries", &[10, 100, 10_000]);
    ledgers.node_snapshot_bytes_max = plan.limit("node snapshot", 40, 16 * 1024);
    ledgers.retention_age = plan.retention();
    ledgers.retention_bytes = (plan.retention() == Some(Duration::ZERO)).then_some(0);
    if plan.has(Switch::Offload) {
        let offload = Arc::make_mut(&mut ledgers.offload);
        offload.driver = "aws-s3".to_owned();
        offload.s3.bucket = all.cluster.clone();
        offload.s3.region = "simulated".to_owned();
        offload.s3.endpoint = format!("http://{BUCKET_HOST}:80");
        offload.threshold_bytes = plan.choose("offload threshold", &[0, 2000]);
        offload.deletion_lag_ms = plan.choose("offload lag", &[0, 1000]);
        all.offloader.access_key.id = "simulated".to_owned();
        all.offloader.access_key.secret = "simulated".to_owned();
    }
}

pub fn bookie_client(plan: &Plan) -> hulse_quorum::Settings {
    hulse_quorum::Settings {
        default_quorum: quorum(plan),
        enforce_min_racks: super::enforces_racks(plan),
        request_timeout: 2 * SECOND,
        speculative_read_timeout: plan.choose("speculative reads", &[Duration::ZERO, SECOND / 10]),
        health_check_interval: 2 * SECOND,
        quarantine_time: 5 * SECOND,
        ..Default::default()
    }
}

pub fn recovery() -> hulse_auto_recovery::Settings {
    hulse_auto_recovery::Settings {
        settling_time: 2 * SECOND,
        count_interval: 10 * SECOND,
        bookie_check_interval: 20 * SECOND,
        open_ledger_grace_period: 2 * SECOND,
        batch_entries_max: 10,
        request_timeout: 2 * SECOND,
        ..Default::default()
    }
}

pub fn bookie(plan: &Plan, machine: &Machine) -> NodeSettings {
    // A conversion's change log and Pulsar's schemas of system topics are larger than any message.
    let segment_bytes = match plan.has(Switch::Takeover) {
        true => 256 * KIB,
        false => segment_bytes(plan),
    };
    NodeSettings {
        id: machine.name.clone(),
        address: Address {
            host: machine.host().to_string(),
            port: BOOKIE_PORT,
        },
        server: hulse_bookie_server::Settings {
            segment_bytes,
            frame_bytes_max: segment_bytes as usize / 4,
            reader_threads: 1,
            disk_check_interval: SECOND,
            stall_timeout: 2 * SECOND,
            ..Default::default()
        },
        gc_interval: plan.choose("garbage collection", &[4, 20]) * SECOND,
        over_replicated_wait: 10 * SECOND,
        scrub_interval: 5 * SECOND * u32::from(plan.has(Switch::BitFlips)),
        scrub_bytes_per_second: 1 << 30,
        runs_auto_recovery: true,
        recovery: hulse_auto_recovery::Settings {
            team_size: plan.choose("repair team", &[2, 4]),
            help_delay: 3 * SECOND,
            ..recovery()
        },
    }
}
