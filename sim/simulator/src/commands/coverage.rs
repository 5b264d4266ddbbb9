//! The events that a long run must cover: every fault, every dispatcher path and every wait reason
//! of `hulse why`.

use crate::counts::Counts;

/// Runs with at least this many seeds must cover every event.
pub(super) const SEEDS_FOR_FULL_COVERAGE: u64 = 1000;

const REQUIRED_EVENTS: [&str; 96] = [
    "transactions: committed",
    "transactions: aborted or timed out",
    "transactions: abandoned",
    "transactions: ended again",
    "transactions: conflicts",
    "transactions: late sends refused",
    "compactions interrupted by an outage",
    "tables read after a compaction",
    "tables read during a compaction",
    "tables read with an uncompacted tail",
    "admin: set backlog quota",
    "admin: lower unacked limits",
    "admin: clear policies",
    "exclusive access granted",
    "exclusive access rejected",
    "exclusive access revoked",
    "exclusive access waited for",
    "admin: delete topic",
    "admin: terminate topic",
    "admin: unload topic",
    "admin: delete subscription",
    "deletions resumed at startup",
    "dispatch: stale read",
    "dispatch: chunks parked for their consumer",
    "dispatch: late entries among packed entries",
    "dispatch: delayed in buckets",
    "dispatch: delayed in memory",
    "dispatch: delayed entries due ahead of the reader",
    "dispatch: dead letters in flight",
    "dispatch: packed after an entry in backoff",
    "dispatch: entries packed for a busy key",
    "dispatch: look-ahead limit reached",
    "dispatch: read ahead of a busy key",
    "dispatch: replayed",
    "dispatch: in backoff",
    "dispatch: draining hashes",
    "dispatch: stopped by the deferred entry limit",
    "dispatch: stopped for unacked messages",
    "fault: a connection breaks",
    "fault: a connection is half open",
    "fault: a connection is slow",
    "fault: all connections break",
    "fault: excess permits",
    "fault: the disk is full",
    "fault: the disk is nearly full",
    "fault: the disk stalls",
    "fault: the wall clock jumps",
    "kills",
    "kills at an operation",
    "power cuts",
    "cuts during startup",
    "stops",
    "acks with receipts confirmed",
    "acks with receipts rejected or interrupted",
    "active consumer changes",
    "consumers closed",
    "end-of-topic notifications",
    "subscriptions with many consumers",
    "dead letters delivered",
    "lags compared after a crash",
    "lags compared against bounds",
    "lags recounted",
    "messages expired undelivered",
    "chunked messages left incomplete",
    "chunked messages reassembled",
    "messages received during disk stalls",
    "producers blocked",
    "producers closed",
    "producers rejected by terminated topics",
    "redeliveries requested",
    "seeks",
    "determinism checks passed",
    "subscriptions deleted",
    "subscriptions not deleted",
    "topics deleted",
    "topics not deleted",
    "waits: behind",
    "waits: caught-up",
    "waits: consumer-blocked",
    "waits: dead-letter",
    "waits: dead-letter-refused",
    "waits: delayed",
    "waits: delivered",
    "waits: filtered",
    "waits: handover",
    "waits: key-draining",
    "waits: no-consumer",
    "waits: no-permits",
    "waits: nobodys-key",
    "waits: rate-limited",
    "waits: reading",
    "waits: resting",
    "waits: slow-connection",
    "waits: subscription-busy",
    "waits: too-many-wait",
    "waits: too-many-unacked",
];

/// The required events that never occurred.
pub(super) fn uncovered(counts: &Counts) -> Vec<&'static str> {
    let missing = REQUIRED_EVENTS
        .into_iter()
        .filter(|name| counts.get(name) == 0);
    missing.collect()
}

/// A run of this many cluster seeds must cover everything in `CLUSTER_COUNTERS`.
pub(super) const CLUSTER_SEEDS_FOR_FULL_COVERAGE: u64 = 100;

const CLUSTER_COUNTERS: [&str; 41] = [
    "transactions: committed",
    "transactions: aborted or timed out",
    "calls to a former owner",
    "fault: a call is lost",
    "tables read after a compaction",
    "fault: a broker is killed",
    "fault: a pause outlasts the session",
    "fault: a pause ends within the session",
    "fault: a metadata partition outlasts the session",
    "fault: a metadata partition ends within the session",
    "fault: a broker cannot reach bookies",
    "fault: clients cannot reach a broker",
    "fault: a bookie crashes",
    "fault: a connection breaks",
    "metadata changes applied after a timeout",
    "bundles unloaded",
    "bundles split",
    "brokers drained",
    "topics taken from a running owner",
    "adds refused by a fence",
    "writes refused by a lease",
    "ledgers recovered",
    "ensemble changes",
    "exclusive access granted",
    "stall checks on idle shards",
    "operator: servers start in any order",
    "operator: bookies swap addresses",
    "operator: host names are stale",
    "operator: a copy of files is restored",
    "operator: a disk snapshot is restored",
    "operator: a stored bit flips",
    "operator: the bookies are full",
    "operator: the metadata store is full",
    "operator: a stopped cluster is restored",
    "operator: a running cluster is restored",
    "operator: a restore is accepted",
    "restores noticed by a bookie",
    "rebuilds completed",
    "ledgers marked by a bookie",
    "full bookies emptied",
    "ledger copies collected",
];

/// The cluster counters that are still zero.
pub(super) fn uncovered_in_cluster(totals: &Counts) -> Vec<&'static str> {
    let missing = CLUSTER_COUNTERS
        .into_iter()
        .filter(|name| totals.get(name) == 0);
    missing.collect()
}

const REGION_COUNTERS: [&str; 11] = [
    "fault: a link breaks",
    "fault: a link is half open",
    "fault: a link is slow",
    "fault: a remote is unreachable",
    "fault: a broker is killed",
    "fault: a region loses power",
    "fault: the topic is unloaded",
    "fault: the consumer fails over",
    "messages replicated",
    "messages stored again without deduplication",
    "messages acknowledged by another region",
];

/// The counters of regions that are still zero.
pub(super) fn uncovered_in_regions(totals: &Counts) -> Vec<&'static str> {
    let all = REGION_COUNTERS.into_iter();
    all.filter(|name| totals.get(name) == 0).collect()
}
