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
    lines.map(Policy::of_line).collect()
});

/// One of them.
#[derive(Debug)]
pub struct Policy {
    pub field: &'static str,
    pub is_by_cluster: bool,
    namespace: &'static str,
    topic: &'static str,
    looks: Value,
    pub empty: &'static str,
    pub unset: &'static str,
    below_zero: &'static str,
    pub broker: Value,
}

impl Policy {
    /// By the last part of its path below a namespace.
    pub fn of_namespace(path: &str) -> Option<&'static Policy> {
        let mut all = TABLE.iter().filter(|policy| !policy.namespace.is_empty());
        all.find(|policy| policy.namespace == path)
    }

    /// By where it is kept in the policies of a namespace.
    pub fn of_field(field: &str) -> Option<&'static Policy> {
        let mut all = TABLE.iter().filter(|policy| !policy.namespace.is_empty());
        all.find(|policy| policy.field == field)
    }

    /// By the last part of its path below a topic.
    pub fn of_topic(path: &str) -> Option<&'static Policy> {
        let mut all = TABLE.iter().filter(|policy| !policy.topic.is_empty());
        all.find(|policy| policy.topic == path)
    }

    fn of_line(line: &'static str) -> Policy {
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
            looks: json(next()),
            empty: next(),
            unset: next(),
            below_zero: next(),
            broker: json(next()),
        }
    }

    /// A value in the form in which it is kept and shown, or what is wrong with it.
    pub fn fit(&self, value: Value) -> Result<Value, String> {
        in_range(self.field, fit(&self.looks, value)?)
    }

    /// What is wrong with a number below 0.
    pub fn below_zero(&self, value: &Value, on_topic: bool) -> Option<String> {
        let is_count = self.looks.as_i64() == Some(0);
        if !is_count || value.as_i64().is_none_or(|number| number >= 0) {
            return None;
        }
        Some(match (on_topic, self.below_zero) {
            (false, _) => format!("{} must be 0 or more", self.namespace),
            (true, "") => format!("{} must be 0 or more", self.topic),
            (true, text) => text.to_owned(),
        })
    }
}

/// A value in the form of `looks`, or what is wrong with it.
pub fn fit(looks: &Value, value: Value) -> Result<Value, String> {
    let wrong = |value: &Value| Err(format!("{value} is not of the form {looks}"));
    match (looks, value) {
        (Value::Null, value) => Ok(value),
        (Value::Bool(_), Value::Bool(value)) => Ok(Value::Bool(value)),
        (Value::Number(looks), Value::Number(value)) => Ok(number(looks, value)),
        // Expectation: scripts write numbers and switches as texts, which Pulsar takes.
        (Value::Number(_) | Value::Bool(_), Value::String(text)) => {
            match serde_json::from_str(&text) {
                Ok(value @ (Value::Number(_) | Value::Bool(_))) => fit(looks, value),
                _ => wrong(&Value::String(text)),
            }
        }
        (Value::String(known), Value::String(text)) => {
            match known.is_empty() || known.split('|').any(|known| known == text) {
                true => Ok(Value::String(text)),
                false => wrong(&Value::String(text)),
            }
        }
        (Value::Array(looks), Value::Array(values)) => {
            let looks = looks.first().unwrap_or(&Value::Null);
            let values = values.into_iter().map(|value| fit(looks, value));
            values
                .collect::<Result<Vec<Value>, String>>()
                .map(Value::Array)
        }
        (Value::Object(looks), Value::Object(given)) => fields(looks, given).map(Value::Object),
        (_, value) => wrong(&value),
    }
}

/// Numbers of 64 bits in Pulsar; all others have 32, and its tools could not read a larger one back.
const LONG: [&str; 8] = [
    "compaction_threshold",
    "dispatchThrottlingRateInByte",
    "maxDeliveryDelayInMillis",
    "offload_deletion_lag_ms",
    "offload_threshold",
    "publishThrottlingRateInByte",
    "retentionSizeInMB",
    "tickTime",
];

fn in_range(name: &str, value: Value) -> Result<Value, String> {
    let is_small = value.as_number().is_none_or(|number| {
        number.is_f64() || number.as_i64().is_some_and(|n| i32::try_from(n).is_ok())
    });
    match is_small || (value.is_i64() && LONG.contains(&name)) {
        true => Ok(value),
        false => Err(format!(
            "{name} cannot be {value}: the largest is {}",
            i32::MAX
        )),
    }
}

/// All fields, with what was left out. A text that was left out stays so.
fn fields(
    looks: &Map<String, Value>,
    mut given: Map<String, Value>,
) -> Result<Map<String, Value>, String> {
    let mut all = Map::new();
    for (name, looks) in looks {
        let value = given.remove(name).filter(|value| !value.is_null());
        let value = match value {
            Some(value) => in_range(name, fit(looks, value)?)?,
            None if looks.is_string() => continue,
            None => looks.clone(),
        };
        all.insert(name.clone(), value);
    }
    Ok(all)
}

/// Fractions where there are some, whole numbers everywhere else, as Pulsar reads them.
fn number(looks: &Number, value: Number) -> Value {
    match value.as_f64() {
        Some(exact) if looks.is_f64() => Value::from(exact),
        Some(exact) if value.is_f64() => Value::from(exact as i64),
        _ => Value::Number(value),
    }
}

#[cfg(test)]
mod tests {
    use super::{Policy, TABLE, fit};
    use serde_json::{Value, json};

    #[test]
    fn numbers_that_pulsars_tools_could_not_read_are_refused() {
        let looks = json!({"retentionTimeInMinutes": 0, "retentionSizeInMB": 0});
        let fitted = |minutes: i64, megabytes: i64| {
            fit(
                &looks,
                json!({"retentionTimeInMinutes": minutes, "retentionSizeInMB": megabytes}),
            )
        };
        assert!(fitted(2_147_483_647, 9_999_999_999).is_ok());
        assert!(fitted(2_147_483_648, 1).is_err());
        assert!(fitted(-1, -1).is_ok());
    }

    #[test]
    fn every_line_can_be_read() {
        for line in include_str!("policies.tsv").lines().skip(1) {
            let cells: Vec<&str> = line.split('\t').collect();
            let [field, namespace, topic, looks, empty, unset, below, broker] = cells[..] else {
                panic!("{line}");
            };
            assert!(!field.is_empty(), "{line}");
            assert!([namespace, topic] != ["", ""], "{line}");
            for json in [looks, broker] {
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
            assert!(below.is_empty() || looks == "0", "{line}");
        }
        assert_eq!(TABLE.len(), 44);
    }

    #[test]
    fn values_take_the_form_in_which_they_are_kept() {
        let rate = Policy::of_topic("publishRate").unwrap();
        let half = json!({"publishThrottlingRateInMsg": "5", "unknown": 1});
        let whole = json!({"publishThrottlingRateInMsg": 5, "publishThrottlingRateInByte": -1});
        assert_eq!(rate.fit(half), Ok(whole));
        assert!(rate.fit(json!(5)).is_err());
        assert_eq!(fit(&json!(0), json!(2.5)), Ok(json!(2)));
        assert_eq!(fit(&json!(0.0), json!(2)), Ok(json!(2.0)));
        assert_eq!(fit(&json!("a|b"), json!("b")), Ok(json!("b")));
        assert!(fit(&json!(["a|b"]), json!(["a", "c"])).is_err());
        assert_eq!(fit(&json!({"x": "a|b"}), json!({})), Ok(json!({})));
    }

    #[test]
    fn numbers_below_zero_are_refused_in_the_words_of_each_path() {
        let consumers = Policy::of_topic("maxConsumers").unwrap();
        let text = consumers.below_zero(&json!(-1), true);
        assert_eq!(text.as_deref(), Some("maxConsumers must be 0 or more"));
        let text = consumers.below_zero(&json!(-1), false);
        assert_eq!(
            text.as_deref(),
            Some("maxConsumersPerTopic must be 0 or more")
        );
        assert_eq!(consumers.below_zero(&json!(0), true), None);
        let offload = Policy::of_namespace("offloadThreshold").unwrap();
        assert_eq!(offload.below_zero(&json!(-1), false), None);
    }
}
