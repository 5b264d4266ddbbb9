//! `hulse warnings`: the mistakes that a broker has seen.

use super::api::Api;
use super::report::{Report, items};
use super::target::{Target, encoded, topic_path};
use super::{Result, finish};
use crate::endpoint::BrokerOptions;
use crate::units::exact_duration;
use clap::Args;
use hulse_model::TopicName;
use serde_json::Value;
use std::process::ExitCode;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[derive(Args)]
pub struct Arguments {
    /// TENANT/NAMESPACE, or a topic [default: all, for a superuser]
    #[arg(value_name = "NAMESPACE|TOPIC", value_parser = Target::parse)]
    target: Option<Target>,
    /// Print JSON: an array of the warnings
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    broker: BrokerOptions,
}

/// Prints a paragraph for each warning.
pub fn run(arguments: &Arguments) -> ExitCode {
    finish(list(arguments), arguments.json)
}

fn list(arguments: &Arguments) -> Result<Report> {
    let api = Api::new(&arguments.broker, arguments.json)?;
    let all = fetch(&api, arguments.target.as_ref())?;
    let mut lines = Vec::new();
    for warning in items(&all) {
        if !lines.is_empty() {
            lines.push(String::new());
        }
        lines.extend(describe(warning));
    }
    if lines.is_empty() {
        lines.push("no warnings".to_owned());
    }
    let report = Report::new(all);
    Ok(lines.iter().fold(report, |report, line| report.text(line)))
}

fn fetch(api: &Api, target: Option<&Target>) -> Result<Value> {
    let rest = match target {
        None => String::new(),
        Some(Target::Namespace(name)) => encoded(name)?,
        Some(Target::Topic(name)) => topic_path(name)?,
    };
    api.get_extension("warnings", &rest)
}

/// Logs the warnings of a topic, or those that concern one of its subscriptions. They go to the standard
/// error, so that they do not disturb a script. A broker of an earlier release has none to give.
pub fn log_for(api: &Api, topic: &TopicName, subscription: Option<&str>) {
    let all = fetch(api, Some(&Target::Topic(topic.clone()))).unwrap_or_default();
    for warning in items(&all) {
        let own = warning["subscription"].as_str();
        if own.is_none() || subscription.is_none() || own == subscription {
            let lines = describe(warning).map(|line| line.trim_start().to_owned());
            tracing::warn!("{}", lines.join(" "));
        }
    }
}

fn describe(warning: &Value) -> [String; 3] {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let mut heading = format!("{} on {}", text(&warning["code"]), text(&warning["topic"]));
    if let Some(subscription) = warning["subscription"].as_str() {
        heading += &format!(", subscription '{subscription}'");
    }
    let client = &warning["client"];
    if !client.is_null() {
        heading += ", client";
        let (name, version) = (text(&client["name"]), text(&client["version"]));
        if !name.is_empty() {
            heading += &format!(" '{name}'");
        }
        if !version.is_empty() {
            heading += &format!(" ({version} at {})", text(&client["address"]));
        }
    }
    let last_seen = UNIX_EPOCH + Duration::from_millis(warning["lastSeen"].as_u64().unwrap_or(0));
    let age = SystemTime::now().duration_since(last_seen);
    let age = exact_duration(age.unwrap_or_default().as_secs().max(1) * 1000);
    [
        format!("{heading}: count {}, last {age} ago.", warning["count"]),
        format!("  {}", text(&warning["text"])),
        format!("  {}", text(&warning["advice"])),
    ]
}
