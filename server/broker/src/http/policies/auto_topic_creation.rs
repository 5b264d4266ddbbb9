//! What a namespace may say of the topics that are made on use.

use super::table::fit;
use crate::http::answer::Answer;
use serde_json::{Value, json};

/// The policy if Pulsar would take it too, otherwise what is wrong with it in Pulsar's words. `most`: partitions that a
/// topic may have; 0: any number.
pub fn fitting(mut value: Value, most: u32) -> Result<Value, Answer> {
    let wrong = |why: String| Answer::refused(400, &why);
    if !value.is_object() && !value.is_null() {
        return Err(wrong(format!("{value} says nothing of topics made on use")));
    }
    for (field, looks) in [
        ("allowAutoTopicCreation", json!(false)),
        ("topicType", json!("")),
        ("defaultNumPartitions", json!(0)),
    ] {
        if let Some(given) = value.get_mut(field).filter(|given| !given.is_null()) {
            *given = fit(&looks, given.take()).map_err(wrong)?;
        }
    }
    if let Some(fields) = value.as_object_mut() {
        // What is not allowed in words is not, as Java reads it.
        let allows = fields
            .entry("allowAutoTopicCreation")
            .or_insert(json!(false));
        if allows.is_null() {
            *allows = json!(false);
        }
    }
    let refused = |why: &str| {
        let text =
            format!("Invalid configuration for autoTopicCreationOverride. the detail is {why}");
        Err(Answer::refused(412, &text))
    };
    let kind = value.get("topicType").and_then(Value::as_str);
    let partitions = value.get("defaultNumPartitions").and_then(Value::as_i64);
    if value.get("allowAutoTopicCreation") == Some(&Value::Bool(true)) {
        match (kind, partitions) {
            (Some("partitioned"), None) => {
                return refused(
                    "[defaultNumPartitions] cannot be null when the type is partitioned.",
                );
            }
            (Some("partitioned"), Some(..=0)) => {
                return refused("[defaultNumPartitions] cannot be less than 1 for partition type.");
            }
            (Some("non-partitioned"), Some(_)) => {
                let why = "[defaultNumPartitions] is not allowed to be set when the type is non-partition.";
                return refused(why);
            }
            (Some("partitioned" | "non-partitioned"), _) => {}
            (other, _) => {
                let why = format!("Unknown topic type [{}]", other.unwrap_or("null"));
                return refused(&why);
            }
        }
    }
    let most = hulse_resources::partitions_max(most);
    if kind == Some("partitioned") && partitions > Some(i64::from(most)) {
        let text = format!("Number of partitions should be less than or equal to {most}");
        return Err(Answer::refused(406, &text));
    }
    Ok(value)
}

#[cfg(test)]
mod tests {
    use super::fitting;
    use serde_json::json;

    #[test]
    fn topics_made_on_use_have_no_more_partitions_than_others_may() {
        let wanted =
            |number: u32| json!({"topicType": "partitioned", "defaultNumPartitions": number});
        assert!(fitting(wanted(5), 5).is_ok());
        assert!(fitting(wanted(6), 0).is_ok());
        assert!(fitting(wanted(6), 5).is_err());
        assert!(fitting(wanted(200_000), 0).is_err());
    }

    #[test]
    fn what_cannot_be_read_forbids_nothing_and_allows_nothing() {
        let allowed = |text: &str| {
            let fitted = fitting(json!({ "allowAutoTopicCreation": text }), 0);
            fitted
                .map(|value| value["allowAutoTopicCreation"].clone())
                .ok()
        };
        assert_eq!(allowed("false"), Some(json!(false)));
        assert_eq!(allowed("no"), None);
        for silent in [json!({}), json!({"allowAutoTopicCreation": null})] {
            let fitted = fitting(silent, 0).ok();
            assert_eq!(fitted, Some(json!({"allowAutoTopicCreation": false})));
        }
        for body in [json!("x"), json!(0), json!([]), json!({"topicType": 5})] {
            assert!(fitting(body.clone(), 0).is_err(), "{body}");
        }
    }
}
