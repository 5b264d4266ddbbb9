//! The output of `hulse config`: each key with its value, origin, default and support status.

use super::authentication::table_name;
use super::layers::{Origin, RawConfig, Value};
use super::secrets::{printable, redact};
use super::table::{self, Class, Key};
use serde_json::json;

/// Which keys to list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeySelection {
    /// Supported keys and explicitly set keys.
    SupportedOrSet,
    /// Every known key too.
    All,
    /// Only values that are not the default.
    Changed,
}

/// One key.
#[derive(Debug, PartialEq, Eq)]
pub struct Row {
    key: String,
    value: String,
    default: String,
    origin: String,
    support: String,
}

/// The keys in the order of the table, unknown ones last.
pub fn rows(config: &RawConfig, selection: KeySelection) -> Vec<Row> {
    let known = (config.deployment().keys())
        .iter()
        .filter(|key| is_wanted(key, config.get(key.name), selection))
        .map(|key| known_row(key, config.get(key.name)));
    let unknown = config
        .iter()
        .filter(|(name, _)| table::find(name).is_none())
        .map(|(name, value)| unknown_row(config, name, value));
    known.chain(unknown).collect()
}

fn is_wanted(key: &Key, value: Option<&Value>, selection: KeySelection) -> bool {
    match selection {
        KeySelection::All => true,
        KeySelection::SupportedOrSet => key.is_supported() || value.is_some(),
        KeySelection::Changed => value.is_some_and(|value| !key.is_default(&value.text)),
    }
}

fn known_row(key: &Key, value: Option<&Value>) -> Row {
    let explicit = value.filter(|value| !key.is_unset(&value.text));
    let text = explicit.map_or(key.default, |value| value.text.as_str());
    let is_satisfied = key.is_satisfied(text);
    let support = match key.class {
        Class::Works => "yes".to_owned(),
        Class::Partly => "partly".to_owned(),
        Class::NotYet => "not yet".to_owned(),
        Class::Inert => format!("never ({})", key.note),
        Class::Guards if is_satisfied => "not yet".to_owned(),
        Class::Guards => "refused".to_owned(),
        Class::Durable if is_satisfied => "yes".to_owned(),
        Class::Durable => format!("not followed: {} it is", key.default),
    };
    Row {
        key: key.name.to_owned(),
        value: redact(key.name, text),
        default: key.default.to_owned(),
        origin: explicit.map_or("default".to_owned(), origin),
        support,
    }
}

fn unknown_row(config: &RawConfig, name: &str, value: &Value) -> Row {
    let support = match table::passthrough_reason(name) {
        Some(reason) => format!("never ({reason})"),
        None if table_name(config, name) != Some(name) => "yes".to_owned(),
        None => "unknown".to_owned(),
    };
    Row {
        key: printable(name),
        value: redact(name, &value.text),
        default: String::new(),
        origin: origin(value),
        support,
    }
}

/// Every key with its value, for the admin API's configuration endpoint.
pub fn values(config: &RawConfig) -> Vec<(String, String)> {
    let rows = rows(config, KeySelection::All).into_iter();
    rows.map(|row| (row.key, row.value)).collect()
}

/// The short form of a value's origin.
fn origin(value: &Value) -> String {
    match &value.origin {
        Origin::Environment(variable) => variable.clone(),
        other => other.to_string(),
    }
}

/// Formats a text table; `-` stands for an empty value.
pub fn as_text(rows: &[Row]) -> String {
    let head = ["KEY", "VALUE", "DEFAULT", "ORIGIN", "ACTS"].map(str::to_owned);
    let lines: Vec<[String; 5]> = std::iter::once(head)
        .chain(rows.iter().map(cells))
        .collect();
    // A column is no wider than this, so that one long list does not push everything off the screen.
    const WIDTHS_MAX: [usize; 4] = [52, 24, 24, 40];
    let widths: Vec<usize> = (0..4)
        .map(|column| {
            let lengths = lines.iter().map(|line| line[column].chars().count());
            lengths
                .filter(|length| *length <= WIDTHS_MAX[column])
                .max()
                .unwrap_or(0)
        })
        .collect();
    let mut text = String::new();
    for [key, value, default, origin, support] in lines {
        for (cell, width) in [key, value, default, origin].iter().zip(&widths) {
            text.push_str(&format!("{cell:width$}  "));
        }
        text.push_str(&support);
        text.push('\n');
    }
    text
}

fn cells(row: &Row) -> [String; 5] {
    [
        &row.key,
        &row.value,
        &row.default,
        &row.origin,
        &row.support,
    ]
    .map(|cell| {
        if cell.is_empty() {
            "-".to_owned()
        } else {
            cell.clone()
        }
    })
}

/// Formats a JSON array of objects.
pub fn as_json(rows: &[Row]) -> serde_json::Value {
    let objects: Vec<_> = rows
        .iter()
        .map(|row| {
            json!({
                "key": row.key,
                "value": row.value,
                "default": row.default,
                "origin": row.origin,
                "acts": row.support,
            })
        })
        .collect();
    json!(objects)
}

#[cfg(test)]
mod tests;
