//! `hulse why`: asks a broker what keeps messages from being delivered.

use crate::WhyArguments;
use crate::http_client::{self, HttpError};
use hulse_model::TopicName;
use serde_json::Value;
use std::process::ExitCode;

/// Prints a line for each reason.
pub fn run(arguments: &WhyArguments) -> ExitCode {
    http_client::print(reasons(arguments))
}

fn reasons(arguments: &WhyArguments) -> Result<Vec<String>, HttpError> {
    let topic = TopicName::parse(&arguments.topic)?;
    let query = [
        ("subscription", &arguments.subscription),
        ("message", &arguments.message),
    ];
    let all = http_client::query_topic(&arguments.broker, "why", &topic, &query)?;
    if all.is_empty() {
        return Ok(vec![format!("{topic}: nothing is blocked")]);
    }
    Ok(all
        .iter()
        .map(|explanation| line(explanation, &topic))
        .collect())
}

fn line(explanation: &Value, requested: &TopicName) -> String {
    let text = |field: &str| {
        explanation
            .get(field)
            .and_then(Value::as_str)
            .unwrap_or_default()
    };
    let mut line = String::new();
    if text("topic") != requested.to_string() {
        line += &format!("{}, ", text("topic"));
    }
    line += text("about");
    if !text("message").is_empty() {
        line += &format!(", message {}", text("message"));
    }
    format!("{line}: {}", text("text"))
}
