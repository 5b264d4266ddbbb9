//! An overview as text.

use super::Source;
use crate::admin::lag::format_duration;
use crate::admin::report::Report;
use crate::units::rounded_size;
use hulse_admin::overview::{Figures, Overview, Resources, Row, Table};
use serde_json::Value;
use std::cmp::Reverse;
use terminal_size::{Height, Width, terminal_size};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// A subscription whose oldest message is younger is just at work.
const BEHIND_MILLIS: u64 = 10_000;

/// The lines that fit the terminal.
pub fn screen(overview: &Overview, source: Source) -> Vec<String> {
    let (Width(width), Height(height)) = terminal_size().unwrap_or((Width(80), Height(24)));
    let (width, height) = (usize::from(width), usize::from(height));
    let topics = overview.topics.rows.len();
    let dead_letters = overview.dead_letters.rows.len();
    let mut rows = [dead_letters, topics, subscriptions(overview).count()];
    let mut all = lines(overview, source, rows);
    while all.len() > height && rows != [0; 3] {
        let excess = (all.len() - height).div_ceil(rows.len());
        // Of equally long tables, the first is shortened.
        if let Some(longest) = rows.iter_mut().min_by_key(|count| Reverse(**count)) {
            *longest = longest.saturating_sub(excess);
        }
        all = lines(overview, source, rows);
    }
    all.truncate(height);
    // Erasing after a full line would erase its last character.
    all.iter().map(|line| clip(line, width - 1)).collect()
}

fn clip(line: &str, mut width: usize) -> String {
    if line.width() <= width {
        return line.to_owned();
    }
    let fits = |it: &char| {
        let rest = width.checked_sub(it.width().unwrap_or(0));
        rest.inspect(|rest| width = *rest).is_some_and(|it| it > 0)
    };
    line.chars().take_while(fits).chain(['…']).collect()
}

/// `rows` limits the dead letters, the topics and the subscriptions. Names come last, where a terminal cuts lines.
pub fn lines(overview: &Overview, source: Source, rows: [usize; 3]) -> Vec<String> {
    let [dead_letters_max, topics_max, subscriptions_max] = rows;
    let mut report = Report::new(Value::Null);
    for problem in &overview.problems {
        report = report.text(&format!("PROBLEM: {}", problem.message));
    }
    report = report.text(&summary(overview));
    if source == Source::BrokerStats {
        let text = "Only this broker; lag counts entries, and Pulsar updates all once a minute.";
        report = report.text(text);
    }
    let header = ["CPU", "MEMORY", "DISK FREE", "CONNECTIONS", "BROKER"];
    report = report.table(header, overview.brokers.iter().map(broker));
    let sources = overview.dead_letters.rows.iter().take(dead_letters_max);
    let name = heading("FROM", sources.len(), &overview.dead_letters);
    let header = ["DEAD LETTERS", "NEW/S", "OLDEST", &name];
    report = report.table(header, sources.map(dead_letters));
    let topics = Vec::from_iter(overview.topics.rows.iter().take(topics_max).map(topic));
    let name = heading("TOPIC", topics.len(), &overview.topics);
    report = report.table(
        ["IN/S", "OUT/S", "BYTES IN/S", "LAG", "STORAGE", &name],
        topics,
    );
    let all = Vec::from_iter(
        subscriptions(overview)
            .take(subscriptions_max)
            .map(subscription),
    );
    let name = heading("SUBSCRIPTION", all.len(), &overview.subscriptions);
    let header = ["STATE", "LAG", "OLDEST", "ACKS/S", "CONSUMERS", &name];
    report.table(header, all).into_lines()
}

/// The stalled ones first.
fn subscriptions(overview: &Overview) -> impl Iterator<Item = &Row> {
    let others = overview.subscriptions.rows.iter();
    (overview.stalled.rows.iter())
        .map(|stalled| {
            // That row has only the stalled partitions.
            let mut whole = overview.subscriptions.rows.iter();
            whole.find(|it| it.key == stalled.key).unwrap_or(stalled)
        })
        .chain(others.filter(|it| !overview.stalled.rows.iter().any(|one| one.key == it.key)))
}

fn summary(Overview { total, stalled, .. }: &Overview) -> String {
    format!(
        "In {}/s ({}/s), out {}/s ({}/s), lag {}, stored {}, {} stalled",
        rate(total.rate_in),
        rounded_size(total.throughput_in as u64),
        rate(total.rate_out),
        rounded_size(total.throughput_out as u64),
        total.lag,
        rounded_size(total.storage_bytes),
        stalled.count,
    )
}

fn heading(name: &str, shown: usize, table: &Table) -> String {
    match shown < table.count {
        true => format!("{name} ({shown} of {})", table.count),
        false => name.to_owned(),
    }
}

fn broker(it: &Resources) -> [String; 5] {
    let share = |part: Option<u64>, whole: Option<u64>| {
        let [part, whole] = [part?, whole?].map(rounded_size);
        Some(format!("{part} of {whole}"))
    };
    let cells = [
        it.cpu_percent.map(|it| format!("{it:.0}%")),
        share(it.memory_bytes, it.memory_limit_bytes),
        share(it.disk_free_bytes, it.disk_total_bytes),
        Some(it.connections.to_string()),
        Some(it.id.clone()),
    ];
    cells.map(|it| it.unwrap_or_else(|| "-".to_owned()))
}

fn topic(Row { key, figures }: &Row) -> [String; 6] {
    [
        rate(figures.rate_in),
        rate(figures.rate_out),
        rounded_size(figures.throughput_in as u64),
        figures.lag.to_string(),
        rounded_size(figures.storage_bytes),
        short(&key.topic).to_owned(),
    ]
}

fn subscription(Row { key, figures }: &Row) -> [String; 6] {
    [
        state(figures).to_owned(),
        figures.lag.to_string(),
        age(figures.oldest_age_millis),
        rate(figures.ack_rate),
        figures.consumers.to_string(),
        format!("{} on {}", key.name, short(&key.topic)),
    ]
}

fn dead_letters(Row { key, figures }: &Row) -> [String; 4] {
    let source = if key.name.is_empty() {
        short(&key.topic).to_owned()
    } else {
        format!("{} on {}", key.name, short(&key.topic))
    };
    [
        figures.dead_letters.to_string(),
        rate(figures.dead_letter_rate),
        age(figures.oldest_dead_letter_age_millis),
        source,
    ]
}

fn state(figures: &Figures) -> &'static str {
    match figures {
        Figures { stalled: true, .. } => "STALLED",
        _ if figures.dead_letters > 0 || figures.dead_letter_rate > 0.0 => "dead-letters",
        Figures { lag: 0, .. } => "ok",
        Figures {
            oldest_age_millis: Some(..BEHIND_MILLIS),
            ..
        } => "ok",
        _ => "behind",
    }
}

/// The shortest name that the other commands take.
fn short(topic: &str) -> &str {
    let name = topic.strip_prefix("persistent://").unwrap_or(topic);
    let local = name.strip_prefix("public/default/");
    local.filter(|it| !it.contains('/')).unwrap_or(name)
}

fn age(millis: Option<u64>) -> String {
    millis.map_or("-".to_owned(), |it| format_duration(it as f64 / 1000.0))
}

fn rate(value: f64) -> String {
    format!("{value:.*}", usize::from(value > 0.0 && value < 10.0))
}

#[cfg(test)]
mod tests;
