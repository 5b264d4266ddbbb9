//! The keys of topic compaction.

use super::setters::{Setter, boolean, number, seconds, set};

#[rustfmt::skip]
pub const SETTERS: &[(&str, Setter)] = &[
    ("brokerServiceCompactionMonitorIntervalInSeconds", |s, v| set(&mut s.topics.compaction.check_interval, seconds(v))),
    ("brokerServiceCompactionThresholdInBytes", |s, v| set(&mut s.topics.compaction.threshold_bytes, number::<i64>(v)?.max(0).try_into().ok())),
    ("brokerServiceCompactionPhaseOneLoopTimeInSeconds", |s, v| set(&mut s.topics.compaction.read_timeout, seconds(v))),
    ("topicCompactionRetainNullKey", |s, v| set(&mut s.topics.compaction.retain_null_keys, boolean(v))),
    ("hulse.compactionMemoryMb", |s, v| set(&mut s.topics.compaction.memory_bytes, number::<usize>(v)?.checked_mul(1 << 20))),
];
