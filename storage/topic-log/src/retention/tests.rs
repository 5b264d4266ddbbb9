use super::{RetentionPolicies, RetentionScope};
use hulse_events::{Policies, Retention};
use hulse_managed_ledger::Settings;
use hulse_model::TopicName;

#[test]
fn topic_overrides_namespace_overrides_broker() {
    let topic = |name: &str| TopicName::parse(name).unwrap();
    let keep = |bytes| Policies {
        retention: Some(Retention {
            age: None,
            bytes: Some(bytes),
        }),
        ..Policies::default()
    };
    let unset = Policies::default();
    let mut retentions = RetentionPolicies::new(Settings::default());
    let namespace = topic("a").namespace().clone();
    let own = topic("a");
    assert!(!retentions.set(RetentionScope::Topic(own.as_str()), &unset));
    assert!(retentions.set(RetentionScope::Topic(own.as_str()), &keep(1)));
    assert!(retentions.set(RetentionScope::Namespace(&namespace), &keep(2)));
    let bytes =
        |retentions: &RetentionPolicies, name| retentions.for_topic(&topic(name)).retention_bytes;
    assert_eq!(bytes(&retentions, "a-partition-7"), Some(1));
    assert_eq!(bytes(&retentions, "b"), Some(2));
    assert!(retentions.set(RetentionScope::Topic(own.as_str()), &unset));
    assert_eq!(bytes(&retentions, "a"), Some(2));
    assert!(retentions.set(RetentionScope::Namespace(&namespace), &unset));
    let broker = Settings::default().retention_bytes;
    assert_eq!(bytes(&retentions, "a"), broker);
}
