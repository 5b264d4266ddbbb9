//! `hulse lag`: shows subscription backlogs and the estimated time to drain them.

use crate::LagArguments;
use crate::http_client::{self, HttpError};
use hulse_model::TopicName;
use serde_json::Value;
use std::process::ExitCode;

/// Prints one line per subscription and partition.
pub fn run(arguments: &LagArguments) -> ExitCode {
    http_client::print(lags(arguments))
}

fn lags(arguments: &LagArguments) -> Result<Vec<String>, HttpError> {
    let topic = TopicName::parse(&arguments.topic)?;
    let query = [("subscription", &arguments.subscription)];
    let all =
        http_client::query_topic(&arguments.url, &arguments.connection, "lag", &topic, &query)?;
    if all.is_empty() {
        return Ok(vec![format!("{topic}: there are no subscriptions")]);
    }
    Ok(all
        .iter()
        .map(|lag| line(lag, &topic) + &held_back(lag).unwrap_or_default())
        .collect())
}

fn line(lag: &Value, requested: &TopicName) -> String {
    let text = |field: &str| lag.get(field).and_then(Value::as_str).unwrap_or_default();
    let count = |field: &str| lag.get(field).and_then(Value::as_u64).unwrap_or(0);
    let number = |field: &str| lag.get(field).and_then(Value::as_f64);
    let mut line = format!("subscription '{}': ", text("subscription"));
    if text("topic") != requested.to_string() {
        line = format!("{}, {line}", text("topic"));
    }
    if count("messages") == 0 {
        return line + "everything is acknowledged";
    }
    let about = if count("guessed") > 0 { "about " } else { "" };
    let in_backoff = match count("resting") {
        0 => String::new(),
        in_backoff => format!("{in_backoff} in redelivery backoff, "),
    };
    let messages = if count("messages") == 1 {
        "message"
    } else {
        "messages"
    };
    line += &format!(
        "{about}{} {messages} behind ({} deliverable, {} delayed, {in_backoff}{} in flight)",
        count("messages"),
        count("deliverable"),
        count("delayed"),
        count("inFlight")
    );
    if let Some(age) = number("oldestAgeMillis") {
        line += &format!(", the oldest for {}", format_duration(age / 1000.0));
    }
    let rate = number("drainRate").unwrap_or(0.0);
    match number("secondsToDrain") {
        Some(seconds) => {
            line + &format!(
                "; {rate:.0} acknowledged a second, done in {}",
                format_duration(seconds)
            )
        }
        None => line + &format!("; {rate:.0} acknowledged a second, not catching up"),
    }
}

/// Names the transaction that holds the topic back.
fn held_back(lag: &Value) -> Option<String> {
    let open = lag.get("oldestTransaction")?;
    let text = |field: &str| open.get(field).and_then(Value::as_str);
    let (id, first) = (text("id")?, text("firstMessage")?);
    let owner = text("owner").map_or(String::new(), |role| format!(" of role {role:?}"));
    let age = match open.get("ageMillis").and_then(Value::as_f64) {
        Some(age) => format!("open for {}", format_duration(age / 1000.0)),
        None => "whose coordinator has not answered".to_owned(),
    };
    Some(format!(
        "; held back from {first} by transaction {id}{owner}, {age}"
    ))
}

fn format_duration(seconds: f64) -> String {
    match seconds {
        ..120.0 => format!("{seconds:.0} s"),
        ..7200.0 => format!("{:.0} min", seconds / 60.0),
        _ => format!("{:.0} h", seconds / 3600.0),
    }
}

#[cfg(test)]
mod tests;
