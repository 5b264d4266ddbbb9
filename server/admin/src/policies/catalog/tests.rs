use super::{Entry, GROUPS};
use serde_json::json;

#[test]
fn every_policy_has_a_group_and_a_description() {
    for entry in Entry::all() {
        assert!(!entry.group().is_empty(), "{}", entry.name());
        assert!(entry.description().ends_with('.'), "{}", entry.name());
    }
    let described = GROUPS.iter().flat_map(|it| it.1);
    assert_eq!(described.count(), Entry::all().count());
}

#[test]
fn every_special_value_belongs_to_a_field() {
    for entry in Entry::all() {
        let json = entry.to_json(None);
        let fields = json["fields"].as_array().unwrap().iter();
        let special = fields.filter(|it| it["zero"].is_string() || it["negative"].is_string());
        assert_eq!(special.count(), entry.meaning().2.special.len(), "{json}");
    }
}

#[test]
fn the_configured_value_has_settings_that_pulsar_does_not_apply() {
    let settings = json!({
        "maxPublishRatePerTopicInMessages": "7",
        "maxPublishRatePerTopicInBytes": "9",
        "backlogQuotaDefaultLimitBytes": "-1",
        "backlogQuotaDefaultLimitGB": "0.5",
    });
    let configured = |name| Entry::find(name).unwrap().configured(&settings);
    assert_eq!(
        configured("publish-rate"),
        json!({"publishThrottlingRateInMsg": 7, "publishThrottlingRateInByte": 9})
    );
    assert_eq!(configured("backlog-quota")["limitSize"], json!(1 << 29));
}
