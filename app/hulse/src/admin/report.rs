//! A command's result, as text for people and as JSON for scripts.

use crate::escape::escape;
use crate::output::Output;
use serde_json::{Value, json};
use std::process::ExitCode;
use unicode_width::UnicodeWidthStr;

pub struct Report {
    json: String,
    lines: Vec<String>,
}

impl Report {
    pub fn new(json: Value) -> Report {
        Report::of_text(json.to_string())
    }

    /// For JSON that a `Value` would round.
    pub fn of_text(json: String) -> Report {
        let lines = Vec::new();
        Report { json, lines }
    }

    /// Says what was changed.
    pub fn done(text: String) -> Report {
        Report::new(json!({"result": text})).text(&text)
    }

    /// One name per line.
    pub fn names(names: Vec<String>) -> Report {
        Report {
            json: json!(names).to_string(),
            lines: names,
        }
    }

    /// An object's fields, one per line.
    pub fn object(json: Value) -> Report {
        let fields = json.as_object().into_iter().flatten();
        let fields = fields.filter(|(_, value)| !value.is_null());
        let rows: Vec<_> = fields.map(|(name, it)| [name.clone(), cell(it)]).collect();
        Report::new(json).rows(rows)
    }

    pub fn text(mut self, text: &str) -> Report {
        self.lines.push(text.to_owned());
        self
    }

    /// Adds a table, unless it has no rows.
    pub fn table<const N: usize>(
        self,
        header: [&str; N],
        rows: impl IntoIterator<Item = [String; N]>,
    ) -> Report {
        let mut rows = rows.into_iter().peekable();
        let header = rows.peek().map(|_| header.map(str::to_owned));
        self.rows(header.into_iter().chain(rows))
    }

    /// Adds aligned rows, after an empty line.
    pub fn rows<const N: usize>(mut self, rows: impl IntoIterator<Item = [String; N]>) -> Report {
        let rows = Vec::from_iter(rows.into_iter().map(|row| row.map(|it| escape(&it))));
        let width = |column: usize| rows.iter().map(|row| row[column].width()).max();
        let widths: [usize; N] = std::array::from_fn(|column| width(column).unwrap_or(0));
        if !self.lines.is_empty() && !rows.is_empty() {
            self.lines.push(String::new());
        }
        for row in &rows {
            let mut line = String::new();
            for (cell, width) in row.iter().zip(widths) {
                line = line + cell + &" ".repeat(width + 2 - cell.width());
            }
            self.lines.push(line.trim_end().to_owned());
        }
        self
    }

    pub fn into_lines(self) -> Vec<String> {
        self.lines
    }

    pub fn print(self, is_json: bool) -> ExitCode {
        let mut output = Output::new();
        match is_json {
            true => output.json(&self.json),
            false => self.lines.iter().for_each(|line| output.line(line)),
        }
        output.finish(ExitCode::SUCCESS)
    }
}

/// A JSON value in a table.
pub fn cell(value: &Value) -> String {
    match value {
        Value::String(text) if !text.is_empty() => text.clone(),
        Value::Array(all) if !all.is_empty() => Vec::from_iter(all.iter().map(cell)).join(","),
        Value::Null | Value::String(_) | Value::Array(_) => "-".to_owned(),
        other => other.to_string(),
    }
}

/// A rate in a table.
pub fn rate(value: &Value) -> String {
    format!("{:.1}", value.as_f64().unwrap_or(0.0))
}

/// The members of an object, or none.
pub fn members(value: &Value) -> impl Iterator<Item = (&String, &Value)> {
    value.as_object().into_iter().flatten()
}

/// The items of an array, or none.
pub fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
