//! `hulse lag`: shows subscription backlogs and the estimated time to drain them.

use super::api::Api;
use super::report::Report;
use super::{Result, finish};
use crate::endpoint::BrokerOptions;
use crate::output::counted;
use clap::Args;
use hulse_model::TopicName;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::process::ExitCode;

/// The fields that add up over partitions.
const SUMS: [&str; 6] = [
    "messages",
    "deliverable",
    "delayed",
    "resting",
    "inFlight",
    "guessed",
];

const DEAD_LETTER_FIELDS: [&str; 3] =
    ["deadLetters", "deadLetterRate", "oldestDeadLetterAgeMillis"];

#[derive(Args)]
pub struct Arguments {
    /// The topic: a short name, or persistent://tenant/namespace/topic
    #[arg(value_parser = TopicName::parse)]
    topic: TopicName,
    /// One subscription [default: all]
    subscription: Option<String>,
    /// Print JSON, with a total for each subscription
    #[arg(long)]
    json: bool,
    /// Print each subscription's total over all partitions, instead of a line for each
    #[arg(long, conflicts_with = "json")]
    total: bool,
    #[command(flatten)]
    broker: BrokerOptions,
}

/// Prints one line per subscription and partition, the totals, or both as JSON.
pub fn run(arguments: &Arguments) -> ExitCode {
    finish(lags(arguments), arguments.json)
}

fn lags(arguments: &Arguments) -> Result<Report> {
    let (api, topic) = (
        Api::new(&arguments.broker, arguments.json)?,
        &arguments.topic,
    );
    let all = api.query_topic("lag", topic, &[("subscription", &arguments.subscription)])?;
    let totals = totals(&all, topic);
    let mut report = Report::new(json!({"total": totals, "partitions": all}));
    if all.is_empty() {
        return Ok(report.text(&format!("{topic}: there are no subscriptions")));
    }
    let shown = if arguments.total { &totals } else { &all };
    for lag in shown {
        report = report.text(&(line(lag, topic) + &held_back(lag).unwrap_or_default()));
    }
    for total in &totals {
        if let Some(line) = dead_letter_line(total, topic) {
            report = report.text(&line);
        }
    }
    Ok(report)
}

/// One object per subscription. It has drained when its slowest partition has.
fn totals(all: &[Value], topic: &TopicName) -> Vec<Value> {
    let mut by_name: BTreeMap<_, Vec<&Value>> = BTreeMap::new();
    for lag in all {
        by_name
            .entry(lag["subscription"].as_str())
            .or_default()
            .push(lag);
    }
    let total = |(name, parts): (Option<&str>, Vec<&Value>)| {
        let values = |field| parts.iter().map(move |it| &it[field]);
        let mut total = json!({"topic": topic, "subscription": name});
        for field in SUMS {
            total[field] = json!(values(field).filter_map(Value::as_u64).sum::<u64>());
        }
        for field in ["publishRate", "drainRate"] {
            total[field] = json!(values(field).filter_map(Value::as_f64).sum::<f64>());
        }
        total["stalled"] = json!(values("stalled").any(|it| it == true));
        if values("paused").any(|it| it == true) {
            total["paused"] = json!(true);
        }
        total["oldestAgeMillis"] = json!(values("oldestAgeMillis").filter_map(Value::as_u64).max());
        // The first partition's object has those of all.
        for field in DEAD_LETTER_FIELDS {
            total[field] = parts[0][field].clone();
        }
        let mut behind = parts.iter().filter(|it| it["messages"] != 0);
        let slowest = behind.try_fold(0.0, |most, it| {
            Some(it["secondsToDrain"].as_f64()?.max(most))
        });
        total["secondsToDrain"] = json!(slowest);
        total
    };
    by_name.into_iter().map(total).collect()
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
    if lag["paused"] == true {
        return line + "; paused";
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

/// `None` unless the subscription's dead letters wait or arrive.
fn dead_letter_line(total: &Value, requested: &TopicName) -> Option<String> {
    let waiting = total["deadLetters"].as_u64()?;
    let rate = total["deadLetterRate"].as_f64();
    if waiting == 0 && rate.is_none_or(|it| it == 0.0) {
        return None;
    }
    let name = total["subscription"].as_str()?;
    let mut line = format!(
        "subscription '{name}': {} waiting",
        counted(waiting, "dead letter")
    );
    if requested.partition().is_some() {
        line += " from all partitions";
    }
    if let Some(age) = total["oldestDeadLetterAgeMillis"].as_f64() {
        line += &format!(", the oldest for {}", format_duration(age / 1000.0));
    }
    if let Some(rate) = rate {
        line += &format!("; {rate:.0} new a second");
    }
    Some(line)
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

pub fn format_duration(seconds: f64) -> String {
    match seconds {
        ..120.0 => format!("{seconds:.0} s"),
        ..7200.0 => format!("{:.0} min", seconds / 60.0),
        _ => format!("{:.0} h", seconds / 3600.0),
    }
}

#[cfg(test)]
mod tests;
