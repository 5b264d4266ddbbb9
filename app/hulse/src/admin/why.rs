//! `hulse why`: asks a broker what keeps messages from being delivered.

use super::api::Api;
use super::report::Report;
use super::{Result, finish};
use crate::endpoint::BrokerOptions;
use clap::Args;
use hulse_model::TopicName;
use serde_json::{Value, json};
use std::process::ExitCode;

#[derive(Args)]
pub struct Arguments {
    /// The topic: a short name, or persistent://tenant/namespace/topic
    #[arg(value_parser = TopicName::parse)]
    topic: TopicName,
    /// One subscription [default: all, plus blocked producers]
    subscription: Option<String>,
    /// One message, as LEDGER:ENTRY or as clients print it [default: the first that is not acknowledged]
    message: Option<String>,
    /// Print JSON: an array of the reasons
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerOptions,
}

/// Prints a line for each reason.
pub fn run(arguments: &Arguments) -> ExitCode {
    finish(reasons(arguments), arguments.json)
}

fn reasons(arguments: &Arguments) -> Result<Report> {
    let (api, topic) = (
        Api::new(&arguments.broker, arguments.json)?,
        &arguments.topic,
    );
    let query = [
        ("subscription", &arguments.subscription),
        ("message", &arguments.message),
    ];
    let mut all = api.query_topic("why", topic, &query)?;
    super::warnings::log_for(&api, topic, arguments.subscription.as_deref());
    all.iter_mut().for_each(add_partition);
    let report = Report::new(json!(all));
    Ok(match all.is_empty() {
        true => report.text(&format!("{topic}: nothing is blocked")),
        false => all
            .iter()
            .fold(report, |report, it| report.text(&line(it, topic))),
    })
}

/// So that the other commands take the id with the partitioned topic's name.
fn add_partition(explanation: &mut Value) {
    let topic = explanation["topic"].as_str().map(TopicName::parse);
    if let Some(partition) = topic.and_then(|it| it.ok()?.partition())
        && let Some(Value::String(id)) = explanation.get_mut("message")
    {
        *id += &format!(":{partition}");
    }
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
