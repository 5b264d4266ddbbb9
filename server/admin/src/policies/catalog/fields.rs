//! The short names and the units of the fields of policies.

/// Short names of Pulsar's fields. Each is unique within its policy.
const SHORT_NAMES: [(&str, &str); 25] = [
    ("allowAutoSubscriptionCreation", "allow"),
    ("allowAutoTopicCreation", "allow"),
    ("bookkeeperAckQuorum", "ack-quorum"),
    ("bookkeeperEnsemble", "ensemble"),
    ("bookkeeperWriteQuorum", "write-quorum"),
    ("defaultNumPartitions", "partitions"),
    ("deleteWhileInactive", "delete"),
    ("dispatchThrottlingRateInByte", "bytes"),
    ("dispatchThrottlingRateInMsg", "messages"),
    ("entryFilterNames", "names"),
    ("inactiveTopicDeleteMode", "mode"),
    ("limitSize", "size"),
    ("limitTime", "age"),
    ("managedLedgerMaxMarkDeleteRate", "mark-delete-rate"),
    ("maxDeliveryDelayInMillis", "max-delay"),
    ("maxInactiveDurationSeconds", "after"),
    ("publishThrottlingRateInByte", "bytes"),
    ("publishThrottlingRateInMsg", "messages"),
    ("ratePeriodInSecond", "period"),
    ("relativeToPublishRate", "relative"),
    ("retentionSizeInMB", "size"),
    ("retentionTimeInMinutes", "time"),
    ("subscribeThrottlingRatePerConsumer", "subscribes"),
    ("tickTime", "tick"),
    ("topicType", "type"),
];

/// What a number counts.
#[derive(Clone, Copy, Debug, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Unit {
    /// Steps of this many milliseconds.
    Millis(u64),
    /// Steps of this many bytes.
    Bytes(u64),
    /// Anything else.
    Count,
}

impl Unit {
    /// The unit of a field.
    pub fn of(field: &str) -> Unit {
        let field = field.to_lowercase();
        let is = |endings: &[&str]| endings.iter().any(|it| field.ends_with(it));
        match () {
            () if is(&["minutes"]) => Unit::Millis(60_000),
            () if is(&["second", "seconds", "limittime"]) => Unit::Millis(1000),
            () if is(&["millis", "_ms", "ticktime"]) => Unit::Millis(1),
            () if is(&["inmb"]) => Unit::Bytes(1 << 20),
            () if is(&["byte", "bytes", "size", "_threshold"]) => Unit::Bytes(1),
            () => Unit::Count,
        }
    }
}

/// The name of a field as people write it.
pub fn short_name(field: &str) -> &str {
    let found = SHORT_NAMES.iter().find(|(long, _)| *long == field);
    found.map_or(field, |(_, short)| short)
}
