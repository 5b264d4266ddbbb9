//! The snapshots of replicated subscriptions, summed over the broker's topics.

use hulse_topic::SnapshotStats;

pub(super) fn add(sum: &mut SnapshotStats, stats: &SnapshotStats) {
    sum.pending += stats.pending;
    sum.completed += stats.completed;
    sum.completed_millis += stats.completed_millis;
    sum.timed_out += stats.timed_out;
}

pub(super) fn write(stats: &SnapshotStats, labels: &str, into: &mut String) {
    let SnapshotStats {
        pending,
        completed,
        completed_millis,
        timed_out,
    } = stats;
    let prefix = "pulsar_replicated_subscriptions";
    into.push_str(&format!(
        "# TYPE {prefix}_pending_snapshots gauge\n\
         {prefix}_pending_snapshots{{{labels}}} {pending}\n\
         # TYPE {prefix}_timedout_snapshots counter\n\
         {prefix}_timedout_snapshots_total{{{labels}}} {timed_out}\n\
         # TYPE {prefix}_snapshot_ms summary\n\
         {prefix}_snapshot_ms_count{{{labels}}} {completed}\n\
         {prefix}_snapshot_ms_sum{{{labels}}} {completed_millis}\n"
    ));
}
