//! `hulse why`: asks a broker what keeps messages from being delivered.

use crate::WhyArguments;
use crate::pages::{self, PageError};
use hulse_model::TopicName;
use serde_json::Value;
use std::process::ExitCode;

/// Prints a line for each reason.
pub fn run(arguments: &WhyArguments) -> ExitCode {
    pages::print(reasons(arguments))
}

fn reasons(arguments: &WhyArguments) -> Result<Vec<String>, PageError> {
    let topic = TopicName::parse(&arguments.topic)?;
    let query = [
        ("subscription", &arguments.subscription),
        ("message", &arguments.message),
    ];
    let all = pages::ask(&arguments.url, "why", &topic, &query)?;
    if all.is_empty() {
        return Ok(vec![format!("{topic}: nobody waits for anything")]);
    }
    Ok(all.iter().map(|one| line(one, &topic)).collect())
}

fn line(one: &Value, asked: &TopicName) -> String {
    let text = |field: &str| one.get(field).and_then(Value::as_str).unwrap_or_default();
    let mut line = String::new();
    if text("topic") != asked.to_string() {
        line += &format!("{}, ", text("topic"));
    }
    line += text("about");
    if !text("message").is_empty() {
        line += &format!(", message {}", text("message"));
    }
    format!("{line}: {}", text("text"))
}
