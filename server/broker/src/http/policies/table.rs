//! The policies of namespaces and topics, from `policies.tsv`: a line each, so that both are asked, checked and kept alike.
//!
//! | column | what it says |
//! | --- | --- |
//! | `field` | where it is kept in the policies of a namespace, and in those of a topic; `.*`: by cluster |
//! | `namespace`, `topic` | the last part of its path there; empty: it has none |
//! | `looks` | JSON of the same form; what a body leaves out is taken from here, a text lists what may stand there |
//! | `empty` | a POST without a body to a topic `removes` it, `keeps` it, or is `refused` |
//! | `unset` | what a topic shows that has none: a body; `204`; empty: nothing |
//! | `below 0` | what is said of a topic's number below 0, where Pulsar has words of its own |
//! | `broker` | what holds where nobody says anything: JSON with the names of keys; empty: `?applied=true` does nothing |

use serde_json::{Map, Number, Value};
use std::sync::LazyLock;

static TABLE: LazyLock<Vec<Policy>> = LazyLock::new(|| {
    let lines = include_str!("policies.tsv").lines().skip(1);
    lines.map(Policy::from_line).collect()
});

/// One of them.
#[derive(Debug)]
pub struct Policy {
    pub field: &'static str,
    pub is_by_cluster: bool,
    namespace: &'static str,
    topic: &'static str,
    template: Value,
    pub empty: &'static str,
    pub unset: &'static str,
    negative_error: &'static str,
    pub broker: Value,
}

impl Policy {
    /// By the last part of its path below a namespace.
    pub fn by_namespace_path(path: &str) -> Option<&'static Policy> {
        let mut all = TABLE.iter().filter(|policy| !policy.namespace.is_empty());
        all.find(|policy| policy.namespace == path)
    }

    /// By where it is kept in the policies of a namespace.
    pub fn by_field(field: &str) -> Option<&'static Policy> {
        let mut all = TABLE.iter().filter(|policy| !policy.namespace.is_empty());
        all.find(|policy| policy.field == field)
    }

    /// By the last part of its path below a topic.
    pub fn by_topic_path(path: &str) -> Option<&'static Policy> {
        let mut all = TABLE.iter().filter(|policy| !policy.topic.is_empty());
        all.find(|policy| policy.topic == path)
    }

    fn from_line(line: &'static str) -> Policy {
        let mut cells = line.split('\t');
        let mut next = || cells.next().unwrap_or_default();
        let field = next();
        // A test reads every cell.
        let json = |text: &str| serde_json::from_str(text).unwrap_or_default();
        Policy {
            field: field.trim_end_matches(".*"),
            is_by_cluster: field.ends_with(".*"),
            namespace: next(),
            topic: next(),
            template: json(next()),
            empty: next(),
            unset: next(),
            negative_error: next(),
            broker: json(next()),
        }
    }

    /// A value in the form in which it is kept and shown, or what is wrong with it.
    pub fn coerce(&self, value: Value) -> Result<Value, String> {
        check_range(self.field, coerce(&self.template, value)?)
    }

    /// What is wrong with a number below 0.
    pub fn negative_error(&self, value: &Value, on_topic: bool) -> Option<String> {
        let is_count = self.template.as_i64() == Some(0);
        if !is_count || value.as_i64().is_none_or(|number| number >= 0) {
            return None;
        }
        Some(match (on_topic, self.negative_error) {
            (false, _) => format!("{} must be 0 or more", self.namespace),
            (true, "") => format!("{} must be 0 or more", self.topic),
            (true, text) => text.to_owned(),
        })
    }
}

/// A value in the form of `looks`, or what is wrong with it.
pub fn coerce(template: &Value, value: Value) -> Result<Value, String> {
    let mismatch = |value: &Value| Err(format!("{value} is not of the form {template}"));
    match (template, value) {
        (Value::Null, value) => Ok(value),
        (Value::Bool(_), Value::Bool(value)) => Ok(Value::Bool(value)),
        (Value::Number(template), Value::Number(value)) => Ok(number(template, value)),
        // Expectation: scripts write numbers and switches as texts, which Pulsar takes.
        (Value::Number(_) | Value::Bool(_), Value::String(text)) => {
            match serde_json::from_str(&text) {
                Ok(value @ (Value::Number(_) | Value::Bool(_))) => coerce(template, value),
                _ => mismatch(&Value::String(text)),
            }
        }
        (Value::String(known), Value::String(text)) => {
            match known.is_empty() || known.split('|').any(|known| known == text) {
                true => Ok(Value::String(text)),
                false => mismatch(&Value::String(text)),
            }
        }
        (Value::Array(template), Value::Array(values)) => {
            let template = template.first().unwrap_or(&Value::Null);
            let values = values.into_iter().map(|value| coerce(template, value));
            values
                .collect::<Result<Vec<Value>, String>>()
                .map(Value::Array)
        }
        (Value::Object(template), Value::Object(given)) => {
            coerce_fields(template, given).map(Value::Object)
        }
        (_, value) => mismatch(&value),
    }
}

/// Numbers of 64 bits in Pulsar; all others have 32, and its tools could not read a larger one back.
const LONG_FIELDS: [&str; 8] = [
    "compaction_threshold",
    "dispatchThrottlingRateInByte",
    "maxDeliveryDelayInMillis",
    "offload_deletion_lag_ms",
    "offload_threshold",
    "publishThrottlingRateInByte",
    "retentionSizeInMB",
    "tickTime",
];

fn check_range(name: &str, value: Value) -> Result<Value, String> {
    let is_small = value.as_number().is_none_or(|number| {
        number.is_f64() || number.as_i64().is_some_and(|n| i32::try_from(n).is_ok())
    });
    match is_small || (value.is_i64() && LONG_FIELDS.contains(&name)) {
        true => Ok(value),
        false => Err(format!(
            "{name} cannot be {value}: the largest is {}",
            i32::MAX
        )),
    }
}

/// All fields, with what was left out. A text that was left out stays so.
fn coerce_fields(
    template: &Map<String, Value>,
    mut given: Map<String, Value>,
) -> Result<Map<String, Value>, String> {
    let mut all = Map::new();
    for (name, template) in template {
        let value = given.remove(name).filter(|value| !value.is_null());
        let value = match value {
            Some(value) => check_range(name, coerce(template, value)?)?,
            None if template.is_string() => continue,
            None => template.clone(),
        };
        all.insert(name.clone(), value);
    }
    Ok(all)
}

/// Fractions where there are some, whole numbers everywhere else, as Pulsar reads them.
fn number(template: &Number, value: Number) -> Value {
    match value.as_f64() {
        Some(exact) if template.is_f64() => Value::from(exact),
        Some(exact) if value.is_f64() => Value::from(exact as i64),
        _ => Value::Number(value),
    }
}

#[cfg(test)]
mod tests {
    use super::{Policy, TABLE, coerce};
    use serde_json::{Value, json};

    #[test]
    fn numbers_out_of_java_range_are_rejected() {
        let template = json!({"retentionTimeInMinutes": 0, "retentionSizeInMB": 0});
        let coerced = |minutes: i64, megabytes: i64| {
            coerce(
                &template,
                json!({"retentionTimeInMinutes": minutes, "retentionSizeInMB": megabytes}),
            )
        };
        assert!(coerced(2_147_483_647, 9_999_999_999).is_ok());
        assert!(coerced(2_147_483_648, 1).is_err());
        assert!(coerced(-1, -1).is_ok());
    }

    #[test]
    fn every_line_can_be_read() {
        for line in include_str!("policies.tsv").lines().skip(1) {
            let cells: Vec<&str> = line.split('\t').collect();
            let [
                field,
                namespace,
                topic,
                template,
                empty,
                unset,
                below,
                broker,
            ] = cells[..]
            else {
                panic!("{line}");
            };
            assert!(!field.is_empty(), "{line}");
            assert!([namespace, topic] != ["", ""], "{line}");
            for json in [template, broker] {
                assert!(json.is_empty() || serde_json::from_str::<Value>(json).is_ok());
            }
            assert!(
                ["", "removes", "keeps", "refused"].contains(&empty),
                "{line}"
            );
            assert!(
                ["", "204", "204 []", "{}", "false"].contains(&unset),
                "{line}"
            );
            assert!(below.is_empty() || template == "0", "{line}");
        }
        assert_eq!(TABLE.len(), 44);
    }

    #[test]
    fn values_are_coerced_to_the_stored_format() {
        let rate = Policy::by_topic_path("publishRate").unwrap();
        let half = json!({"publishThrottlingRateInMsg": "5", "unknown": 1});
        let whole = json!({"publishThrottlingRateInMsg": 5, "publishThrottlingRateInByte": -1});
        assert_eq!(rate.coerce(half), Ok(whole));
        assert!(rate.coerce(json!(5)).is_err());
        assert_eq!(coerce(&json!(0), json!(2.5)), Ok(json!(2)));
        assert_eq!(coerce(&json!(0.0), json!(2)), Ok(json!(2.0)));
        assert_eq!(coerce(&json!("a|b"), json!("b")), Ok(json!("b")));
        assert!(coerce(&json!(["a|b"]), json!(["a", "c"])).is_err());
        assert_eq!(coerce(&json!({"x": "a|b"}), json!({})), Ok(json!({})));
    }

    #[test]
    fn negative_values_get_the_endpoint_specific_error() {
        let consumers = Policy::by_topic_path("maxConsumers").unwrap();
        let text = consumers.negative_error(&json!(-1), true);
        assert_eq!(text.as_deref(), Some("maxConsumers must be 0 or more"));
        let text = consumers.negative_error(&json!(-1), false);
        assert_eq!(
            text.as_deref(),
            Some("maxConsumersPerTopic must be 0 or more")
        );
        assert_eq!(consumers.negative_error(&json!(0), true), None);
        let offload = Policy::by_namespace_path("offloadThreshold").unwrap();
        assert_eq!(offload.negative_error(&json!(-1), false), None);
    }
}
