//! An overview as text.

use super::Source;
use crate::admin::lag::format_duration;
use crate::admin::report::Report;
use crate::units::rounded_size;
use hulse_admin::overview::{Figures, Overview, Resources, Row, Table};
use serde_json::Value;
use terminal_size::{Height, Width, terminal_size};
use unicode_width::{UnicodeWidthChar, UnicodeWidthStr};

/// A subscription whose oldest message is younger is just at work.
const BEHIND_MILLIS: u64 = 10_000;

/// The lines that fit the terminal.
pub fn screen(overview: &Overview, source: Source) -> Vec<String> {
    let (Width(width), Height(height)) = terminal_size().unwrap_or((Width(80), Height(24)));
    let (width, height) = (usize::from(width), usize::from(height));
    let topics = overview.topics.rows.len();
    let mut rows = [topics, subscriptions(overview).count()];
    let mut all = lines(overview, source, rows);
    while all.len() > height && rows != [0; 2] {
        let excess = (all.len() - height).div_ceil(2);
        let longer = &mut rows[usize::from(rows[1] > rows[0])];
        *longer = longer.saturating_sub(excess);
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

/// `rows` limits the topics and the subscriptions. Names come last, where a terminal cuts lines.
pub fn lines(overview: &Overview, source: Source, rows: [usize; 2]) -> Vec<String> {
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
    let topics = Vec::from_iter(overview.topics.rows.iter().take(rows[0]).map(topic));
    let name = heading("TOPIC", topics.len(), &overview.topics);
    report = report.table(
        ["IN/S", "OUT/S", "BYTES IN/S", "LAG", "STORAGE", &name],
        topics,
    );
    let all = Vec::from_iter(subscriptions(overview).take(rows[1]).map(subscription));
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
    let age = figures.oldest_age_millis;
    [
        state(figures).to_owned(),
        figures.lag.to_string(),
        age.map_or("-".to_owned(), |it| format_duration(it as f64 / 1000.0)),
        rate(figures.ack_rate),
        figures.consumers.to_string(),
        format!("{} on {}", key.name, short(&key.topic)),
    ]
}

fn state(figures: &Figures) -> &'static str {
    match figures {
        Figures { stalled: true, .. } => "STALLED",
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

fn rate(value: f64) -> String {
    format!("{value:.*}", usize::from(value > 0.0 && value < 10.0))
}
