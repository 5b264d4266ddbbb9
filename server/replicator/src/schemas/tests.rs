use super::{SchemaDenials, SchemaVersions, version_bytes};
use hulse_model::{Now, TopicName};

#[test]
fn a_denial_counts_once_it_has_lasted_ten_seconds_on_that_topic() {
    let mut denials = SchemaDenials::default();
    let mut counts = |topic: &str, seconds: u64| {
        let now = Now::at_millis(seconds * 1000).instant;
        let topic = TopicName::parse(topic).unwrap();
        denials.confirm(&topic, now).is_ok()
    };
    assert!(!counts("a", 1));
    assert!(!counts("a", 10));
    assert!(counts("a", 11));
    assert!(!counts("b", 11));
    // Another restore may have happened since.
    assert!(!counts("a", 400));
    assert!(counts("non-persistent://public/default/a", 400));
}

#[test]
fn a_missing_version_is_asked_for_again_for_later_messages() {
    let mut versions = SchemaVersions::default();
    let [missing, known] = [0, 1].map(version_bytes);
    assert_eq!(versions.translate(Some(&missing)), Err(0));
    versions.resolve(None);
    assert_eq!(versions.translate(Some(&known)), Err(1));
    versions.resolve(Some(version_bytes(7)));
    assert_eq!(versions.translate(Some(&missing)), Ok(None));

    versions.forget_missing();
    assert_eq!(versions.translate(Some(&known)), Ok(Some(version_bytes(7))));
    assert_eq!(versions.translate(Some(&missing)), Err(0));
}
