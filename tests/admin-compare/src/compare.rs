//! Field-by-field comparison of two responses, ignoring values that vary between runs.

use serde_json::Value;

/// Placeholder for a value that varies between runs.
pub const ANY: &str = "*";

/// Fields that vary between runs (times, generated names, addresses, ledger ids), plus the binary
/// protocol's human-readable error texts.
pub const VOLATILE: [&str; 46] = [
    "address",
    "brokerId",
    "brokerServiceUrl",
    "brokerUrl",
    "configurationMetadataStoreUrl",
    "configurationStoreServers",
    "connectedSince",
    "creationDate",
    "cursorLedger",
    "cursorLedgerLastEntry",
    "cursorsLedgerId",
    "earliestMsgPublishTimeInBacklog",
    "earliestMsgPublishTimeInBacklogs",
    "error_message",
    "highest_sequence_id",
    "httpUrl",
    "lastAckedTime",
    "lastAckedTimestamp",
    "lastConsumedFlowTimestamp",
    "lastConsumedTime",
    "lastConsumedTimestamp",
    "lastExpireTimestamp",
    "lastLedgerCreatedTimestamp",
    "lastLedgerSwitchTimestamp",
    "lastMarkDeleteAdvancedTimestamp",
    "ledgerId",
    "messageAckRate",
    "message",
    "metadataStoreUrl",
    "modificationDate",
    "msgRateExpired",
    "msgRateIn",
    "msgRateOut",
    "msgThroughputIn",
    "msgThroughputOut",
    "nativeUrl",
    "oldestBacklogMessageAgeSeconds",
    "ownerBroker",
    "producerName",
    "producer_name",
    "server_version",
    "serviceUrl",
    "timestamp",
    "x-pulsar-producer-name",
    "x-pulsar-publish-time",
    "zookeeperServers",
];

/// Volatile timestamps for which 0 means "never". That value is stable, so it is compared.
pub const NEVER_IS_ZERO: [&str; 4] = [
    "lastAckedTimestamp",
    "lastConsumedFlowTimestamp",
    "lastConsumedTimestamp",
    "lastMarkDeleteAdvancedTimestamp",
];

/// A field that differs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mismatch {
    /// `status`, `body`, or the path of a body field, such as `subscriptions.s.msgBacklog`.
    pub field: String,
    /// The expected value.
    pub expected: String,
    /// The actual value.
    pub found: String,
}

impl std::fmt::Display for Mismatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} is {}, not {}", self.field, self.found, self.expected)
    }
}

/// Replaces volatile fields, local addresses, the ledger ids of positions, stack traces and HTML
/// pages with `*`, and sorts arrays of strings.
#[must_use]
pub fn normalize(value: &Value) -> Value {
    match value {
        Value::Object(fields) => {
            let fields = fields.iter().map(|(name, value)| {
                let is_never = NEVER_IS_ZERO.contains(&name.as_str()) && *value == 0;
                let value = match VOLATILE.contains(&name.as_str()) && !is_never {
                    true => Value::from(ANY),
                    false => normalize(value),
                };
                (name.clone(), value)
            });
            Value::Object(fields.collect())
        }
        Value::Array(all) => {
            let mut all: Vec<Value> = all.iter().map(normalize).collect();
            if all.iter().all(Value::is_string) {
                all.sort_by(|one, other| one.as_str().cmp(&other.as_str()));
            }
            Value::Array(all)
        }
        Value::String(text) => Value::String(normalize_text(text)),
        other => other.clone(),
    }
}

fn normalize_text(text: &str) -> String {
    if text.contains("\nStacktrace:") || text.starts_with("<html>") {
        return ANY.to_owned();
    }
    let is_number = |text: &str| text.parse::<i64>().is_ok();
    match text.split_once(':') {
        Some(("127.0.0.1", port)) if is_number(port) => ANY.to_owned(),
        Some((ledger, entry)) if is_number(ledger) && is_number(entry) => format!("{ANY}:{entry}"),
        _ => text.to_owned(),
    }
}

/// Returns the fields that differ after applying [`normalize`] to both responses.
#[must_use]
pub fn mismatches(expected: (u16, &Value), found: (u16, &Value)) -> Vec<Mismatch> {
    let mut all = Vec::new();
    if expected.0 != found.0 {
        all.push(Mismatch {
            field: "status".to_owned(),
            expected: expected.0.to_string(),
            found: found.0.to_string(),
        });
    }
    compare(
        String::new(),
        &normalize(expected.1),
        &normalize(found.1),
        &mut all,
    );
    all
}

fn compare(field: String, expected: &Value, found: &Value, all: &mut Vec<Mismatch>) {
    match (expected, found) {
        (Value::Object(wanted), Value::Object(actual)) => {
            let names = wanted
                .keys()
                .chain(actual.keys().filter(|name| !wanted.contains_key(*name)));
            for name in names {
                let field = match field.is_empty() {
                    true => name.clone(),
                    false => format!("{field}.{name}"),
                };
                match (wanted.get(name), actual.get(name)) {
                    (Some(wanted), Some(actual)) => compare(field, wanted, actual, all),
                    (wanted, actual) => all.push(mismatch(field, wanted, actual)),
                }
            }
        }
        (Value::Array(wanted), Value::Array(actual)) if wanted.len() == actual.len() => {
            for (at, (wanted, actual)) in wanted.iter().zip(actual).enumerate() {
                compare(format!("{field}.{at}"), wanted, actual, all);
            }
        }
        (Value::Number(wanted), Value::Number(actual)) if wanted.as_f64() == actual.as_f64() => {}
        (wanted, actual) if wanted == actual => {}
        (wanted, actual) => all.push(mismatch(field, Some(wanted), Some(actual))),
    }
}

fn mismatch(field: String, expected: Option<&Value>, found: Option<&Value>) -> Mismatch {
    let text = |value: Option<&Value>| value.map_or("nothing".to_owned(), Value::to_string);
    Mismatch {
        field: match field.is_empty() {
            true => "body".to_owned(),
            false => field,
        },
        expected: text(expected),
        found: text(found),
    }
}
