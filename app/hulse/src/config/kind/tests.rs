use crate::config::check::check;
use crate::config::kind::{Kind, TypedValue};
use crate::config::layers::RawConfig;

/// Returns the error for a `--set` argument, or "fine".
fn validate(set: &str) -> String {
    let mut config = RawConfig::default();
    config.read_set(set).unwrap();
    match check(&config) {
        Ok(_) => "fine".to_owned(),
        Err(errors) => errors.to_string(),
    }
}

#[test]
fn each_kind_of_bad_value_says_what_is_allowed() {
    for (set, allowed) in [
        // Supported keys.
        (
            "maxProducersPerTopic=many",
            "whole numbers from -1 to 2147483647",
        ),
        (
            "maxProducersPerTopic=-2",
            "whole numbers from -1 to 2147483647",
        ),
        (
            "maxProducersPerTopic=2147483648",
            "whole numbers from -1 to 2147483647",
        ),
        (
            "maxProducersPerTopic=1.5",
            "whole numbers from -1 to 2147483647",
        ),
        (
            "keepAliveIntervalSeconds=0",
            "whole seconds from 1 to 86400",
        ),
        (
            "defaultRetentionSizeInMB=-2",
            "whole megabytes from -1 to 1000000000",
        ),
        ("allowAutoTopicCreation=yes", "true or false"),
        (
            "brokerServicePort=65536",
            "a port number from 0 (any free port) to 65535",
        ),
        ("clusterName=a/b", "letters, digits and - = : . _"),
        (
            "bindAddress=a b",
            "a host name or an IP address, without a scheme or port",
        ),
        ("hulse.shards=65", "whole numbers from 1 to 64"),
        // Other keys: a value that Pulsar would reject is rejected here too.
        ("backlogQuotaDefaultLimitGB=ten", "a number"),
        ("backlogQuotaDefaultLimitGB=NaN", "a number"),
        ("backlogQuotaDefaultLimitGB=-Infinity", "a number"),
        (
            "backlogQuotaCheckIntervalInSeconds=0",
            "whole numbers from 1 to 2147483647",
        ),
        (
            "brokerPublisherThrottlingMaxByteRate=9223372036854775808",
            "whole numbers from -9223372036854775808 to 9223372036854775807",
        ),
        (
            "backlogQuotaDefaultRetentionPolicy=drop",
            "one of producer_request_hold, producer_exception, consumer_backlog_eviction",
        ),
        ("webSocketServiceEnabled=on", "true or false"),
        ("journalSyncData=no", "true or false"),
        ("authenticationEnabled=on", "true or false"),
        (
            "webServicePortTls=https",
            "a port number from 0 (any free port) to 65535",
        ),
    ] {
        let expected = format!("{} (--set) is not allowed: expected {allowed}", set);
        assert_eq!(validate(set), expected);
    }
}

#[test]
fn accepts_values_that_pulsar_accepts() {
    for set in [
        "maxProducersPerTopic=+5",
        "  maxProducersPerTopic  =  5  ",
        "maxProducersPerTopic=",
        "maxProducersPerTopic=-1",
        "connectionLivenessCheckTimeoutMillis=0",
        "allowAutoTopicCreation=TRUE",
        "backlogQuotaDefaultLimitGB=-1",
        "backlogQuotaDefaultLimitGB=1e1",
        "backlogQuotaDefaultLimitGB=10.0d",
        "backlogQuotaDefaultRetentionPolicy=PRODUCER_EXCEPTION",
        "advertisedAddress=[::1]",
    ] {
        assert_eq!(validate(set), "fine", "{set}");
    }
}

#[test]
fn equivalent_values_compare_equal() {
    assert!(Kind::Decimal.is_equivalent("1", "1.00"));
    assert!(Kind::Int.is_equivalent("07", "+7"));
    assert!(Kind::Bool.is_equivalent("True", "true"));
    assert!(Kind::List.is_equivalent("a, b,,b", "b,a"));
    assert!(!Kind::List.is_equivalent("a", ""));
    assert!(!Kind::Text.is_equivalent("A", "a"));
    assert!(Kind::Int.matches("-3", "..0") && !Kind::Int.matches("1", "..0"));
    assert!(!Kind::Text.matches("../x", "..x"));
}

#[test]
fn bounds_may_be_open() {
    assert_eq!(Kind::Int.parse("0", "1.. bytes"), None);
    assert_eq!(
        Kind::Int.parse("1", "1.. bytes"),
        Some(TypedValue::Integer(1))
    );
    assert_eq!(Kind::Int.parse("4", "..3"), None);
    assert_eq!(
        Kind::Long.parse("3000000000", ""),
        Some(TypedValue::Integer(3_000_000_000))
    );
    assert_eq!(Kind::Int.parse("3000000000", ""), None);
}
