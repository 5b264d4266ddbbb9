//! Pulsar's managed ledger metrics: the storage statistics of a namespace's persistent topics over
//! the last complete minute.

use hulse_topic::TopicStats;

const LATENCY_RANGES: [&str; 9] = [
    "0.0_0.5",
    "0.5_1.0",
    "1.0_5.0",
    "5.0_10.0",
    "10.0_20.0",
    "20.0_50.0",
    "50.0_100.0",
    "100.0_200.0",
    "200.0_1000.0",
];

const SIZE_RANGES: [&str; 8] = [
    "0.0_128.0",
    "128.0_512.0",
    "512.0_1024.0",
    "1024.0_2048.0",
    "2048.0_4096.0",
    "4096.0_16384.0",
    "16384.0_102400.0",
    "102400.0_1048576.0",
];

/// A metric name, the range of a bucket (Pulsar's `quantile` label) and the value.
pub(super) type Metric = (&'static str, Option<&'static str>, f64);

/// Sums over the topics of a namespace.
#[derive(Default)]
pub(super) struct ManagedLedgerTotals {
    entry_sizes: [u64; SIZE_RANGES.len() + 1],
    write_latencies: [u64; LATENCY_RANGES.len() + 1],
    bytes_written: u64,
    write_errors: u64,
    entries_read: u64,
    bytes_read: u64,
    read_errors: u64,
    bytes_stored: u64,
    backlog: u64,
}

impl ManagedLedgerTotals {
    pub(super) fn add(&mut self, stats: &TopicStats) {
        let storage = &stats.storage;
        let buckets = (self.entry_sizes.iter_mut().zip(storage.entry_sizes))
            .chain(self.write_latencies.iter_mut().zip(storage.write_latencies));
        for (sum, count) in buckets {
            *sum += u64::from(count);
        }
        self.bytes_written += storage.bytes_written;
        self.write_errors += u64::from(storage.write_errors);
        self.entries_read += u64::from(storage.entries_read);
        self.bytes_read += storage.bytes_read;
        self.read_errors += u64::from(storage.read_errors);
        self.bytes_stored += stats.bytes_stored;
        self.backlog += stats
            .subscriptions
            .iter()
            .map(|one| one.backlog_entries)
            .sum::<u64>();
    }

    pub(super) fn metrics(&self) -> Vec<Metric> {
        let per_second = |count: u64| count as f64 / 60.0;
        let written: u64 = self.entry_sizes.iter().sum();
        let plain = [
            (
                "pulsar_ml_AddEntryBytesRate",
                per_second(self.bytes_written),
            ),
            ("pulsar_ml_AddEntryErrors", self.write_errors as f64),
            ("pulsar_ml_AddEntryMessagesRate", per_second(written)),
            ("pulsar_ml_AddEntrySucceed", written as f64),
            ("pulsar_ml_NumberOfMessagesInBacklog", self.backlog as f64),
            (
                "pulsar_ml_ReadEntriesBytesRate",
                per_second(self.bytes_read),
            ),
            ("pulsar_ml_ReadEntriesErrors", self.read_errors as f64),
            ("pulsar_ml_ReadEntriesRate", per_second(self.entries_read)),
            ("pulsar_ml_ReadEntriesSucceeded", self.entries_read as f64),
            ("pulsar_ml_StoredMessagesSize", self.bytes_stored as f64),
        ];
        let mut all = Vec::from(plain.map(|(name, value)| (name, None, value)));
        let sizes = (&SIZE_RANGES[..], &self.entry_sizes[..]);
        let latencies = (&LATENCY_RANGES[..], &self.write_latencies[..]);
        for (name, overflow, (ranges, counts)) in [
            (
                "pulsar_ml_EntrySizeBuckets",
                "pulsar_ml_EntrySizeBuckets_OVERFLOW",
                sizes,
            ),
            (
                "pulsar_ml_AddEntryLatencyBuckets",
                "pulsar_ml_AddEntryLatencyBuckets_OVERFLOW",
                latencies,
            ),
            (
                "pulsar_ml_LedgerAddEntryLatencyBuckets",
                "pulsar_ml_LedgerAddEntryLatencyBuckets_OVERFLOW",
                latencies,
            ),
        ] {
            all.extend(counts.iter().enumerate().map(|(index, count)| {
                let range = ranges.get(index).copied();
                (range.map_or(overflow, |_| name), range, per_second(*count))
            }));
        }
        all
    }
}
