//! `hulse subscriptions dead-letters`, `redrive` and `discard-dead-letters`.

use super::control::Control;
use super::redrive_progress;
use crate::admin::Result;
use crate::admin::api::Consent;
use crate::admin::lag::format_duration;
use crate::admin::report::{Report, cell, items};
use crate::output::counted;
use clap::{Args, value_parser};
use hulse_events::dead_letter::DEAD_LETTERS_LISTED_MAX;
use jiff::Timestamp;
use reqwest::Method;
use serde_json::{Value, json};

const NONE_WAITS: &str = "none that is new names this subscription, or all subscriptions of their topic have acknowledged them";

#[derive(Args)]
pub struct From {
    /// Only this dead-letter topic [default: that of the subscription's policy, TOPIC-SUBSCRIPTION-DLQ, and that of each partition]
    #[arg(long, value_name = "TOPIC")]
    from: Option<String>,
}

#[derive(Args)]
pub struct Listing {
    #[command(flatten)]
    from: From,
    /// How many to list, up to 1000
    #[arg(short = 'n', long, value_name = "N", default_value_t = 20, value_parser = value_parser!(u64).range(1..=DEAD_LETTERS_LISTED_MAX as u64))]
    limit: u64,
}

/// Which dead letters a change takes.
#[derive(Args)]
pub struct Selection {
    #[command(flatten)]
    from: From,
    /// At most so many: the first that `dead-letters` lists
    #[arg(short = 'n', long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// Only this one, by its id in the dead-letter topic
    #[arg(long, value_name = "ID", conflicts_with = "limit")]
    message_id: Option<String>,
    /// Only say how many it would take
    #[arg(long)]
    dry_run: bool,
}

impl Selection {
    fn describe(&self) -> String {
        let what = match (&self.message_id, self.limit) {
            (Some(id), _) => format!("dead letter {id}"),
            (None, Some(limit)) => format!("up to {}", counted(limit, "dead letter")),
            (None, None) => "all dead letters".to_owned(),
        };
        match &self.from.from {
            Some(from) => format!("{what} in {from}"),
            None => what,
        }
    }

    fn query(&self) -> Vec<(&'static str, Option<String>)> {
        vec![
            ("from", self.from.from.clone()),
            ("limit", self.limit.map(|limit| limit.to_string())),
            ("message", self.message_id.clone()),
            ("dryRun", self.dry_run.then(|| "true".to_owned())),
        ]
    }
}

pub fn list(control: &Control, listing: Listing) -> Result<Report> {
    let query = [
        ("from", listing.from.from),
        ("limit", Some(listing.limit.to_string())),
    ];
    let found = control.call(Method::GET, "dead-letters", &query)?;
    let report = Report::new(found.clone());
    if items(&found["topics"]).is_empty() {
        return Ok(report.text(&format!("{} has no dead-letter topic", control.subject())));
    }
    let waiting = found["waiting"].as_u64().unwrap_or(0);
    let mut summary = format!(
        "{} waiting in {}",
        counted(waiting, "dead letter"),
        topics(&found)
    );
    if found["isPartial"] == true {
        summary = format!("at least {summary}");
    }
    if let Some(millis) = found["oldestAgeMillis"].as_f64() {
        summary += &format!("; the oldest for {}", format_duration(millis / 1000.0));
    }
    let report = report.text(&summary);
    let messages = items(&found["messages"]).iter();
    let [id, moved, origin, attempts, consumer] =
        ["ID", "MOVED", "ORIGINAL ID", "ATTEMPTS", "LAST CONSUMER"];
    if items(&found["topics"]).len() == 1 {
        return Ok(report.table([id, moved, origin, attempts, consumer], messages.map(row)));
    }
    let rows = messages.map(|message| {
        let [id, moved, origin, attempts, consumer] = row(message);
        let topic = cell(&message["topic"]);
        [topic, id, moved, origin, attempts, consumer]
    });
    Ok(report.table(["TOPIC", id, moved, origin, attempts, consumer], rows))
}

fn row(message: &Value) -> [String; 5] {
    let moved = Timestamp::from_millisecond(message["movedAtMillis"].as_i64().unwrap_or(0));
    [
        cell(&message["messageId"]),
        moved.unwrap_or_default().to_string(),
        cell(&message["originMessageId"]),
        cell(&message["attempts"]),
        cell(&message["lastConsumer"]),
    ]
}

/// Starts the redrive, and waits while it advances.
pub fn redrive(
    control: &Control,
    selection: &Selection,
    rate: Option<u32>,
    consent: &Consent,
) -> Result<Report> {
    let subject = control.subject();
    if !selection.dry_run {
        let action = format!("return {} to {subject}", selection.describe());
        control.api.confirm(consent, &action)?;
    }
    let mut query = selection.query();
    query.push(("rate", rate.map(|rate| rate.to_string())));
    let outcome = control.call(Method::POST, "redrive", &query)?;
    let selected = outcome["messages"].as_u64();
    let (verb, count) = if selection.dry_run {
        ("would return", selected.unwrap_or(0))
    } else {
        (
            "returned",
            redrive_progress::wait(control.api, &outcome, rate.is_some())?,
        )
    };
    let mut text = format!(
        "{verb} {} from {} to {subject}",
        counted(count, "dead letter"),
        topics(&outcome)
    );
    match selected {
        Some(selected) if selected > count => {
            text += &format!(
                "; the other {} were skipped or discarded meanwhile, or returned before their topic was reloaded",
                selected - count
            );
        }
        _ if count == 0 => text += &format!(": {NONE_WAITS}"),
        _ => {}
    }
    let mut json = summary(&outcome, selection);
    json["returned"] = if selection.dry_run { 0 } else { count }.into();
    Ok(Report::new(json).text(&text))
}

pub fn discard(control: &Control, selection: &Selection, consent: &Consent) -> Result<Report> {
    let subject = control.subject();
    if !selection.dry_run {
        let action = format!("discard {} of {subject}", selection.describe());
        control.api.confirm(consent, &action)?;
    }
    let outcome = control.call(Method::POST, "discard", &selection.query())?;
    let count = outcome["messages"].as_u64().unwrap_or(0);
    let verb = if selection.dry_run {
        "would discard"
    } else {
        "discarded"
    };
    let mut text = format!(
        "{verb} {} of {subject} in {}",
        counted(count, "dead letter"),
        topics(&outcome)
    );
    if count == 0 {
        text += &format!(": {NONE_WAITS}");
    }
    let mut json = summary(&outcome, selection);
    json["discarded"] = if selection.dry_run { 0 } else { count }.into();
    Ok(Report::new(json).text(&text))
}

/// The JSON fields that both changes print.
fn summary(outcome: &Value, selection: &Selection) -> Value {
    json!({
        "from": outcome["topic"],
        "topics": outcome["topics"],
        "selected": outcome["messages"],
        "dryRun": selection.dry_run,
    })
}

/// The dead-letter topics in a response, for a sentence.
fn topics(response: &Value) -> String {
    match items(&response["topics"]) {
        // An older broker names only one.
        [] => cell(&response["topic"]),
        [only] => cell(only),
        [first, others @ ..] => {
            let others = counted(others.len() as u64, "other topic");
            format!("{} and {others}", cell(first))
        }
    }
}
