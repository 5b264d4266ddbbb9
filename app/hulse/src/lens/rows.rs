//! Prints the rows of a query as a table or as a JSON array, while the query runs.

use crate::escape::escape;
use crate::output::Output;
use hulse_lens_sql::Value;
use hulse_transcript::command::push_hex;
use std::ops::ControlFlow;

/// The number of rows that determine the widths of the columns.
const MEASURED_ROWS: usize = 1000;

/// A longer cell is printed whole, but does not widen its column.
const WIDTH_MAX: usize = 80;

pub struct RowPrinter<'a> {
    output: &'a mut Output,
    is_json: bool,
    /// The rows that are not printed yet. For JSON the last, which may need a comma.
    held: Vec<Vec<String>>,
    widths: Option<Vec<usize>>,
}

fn hex(bytes: &[u8]) -> String {
    let mut text = "0x".to_owned();
    push_hex(&mut text, bytes);
    text
}

fn as_json(value: Value) -> serde_json::Value {
    match value {
        Value::Null => serde_json::Value::Null,
        Value::Integer(number) => number.into(),
        Value::Real(number) => number.into(),
        Value::Text(text) => text.into(),
        Value::Blob(bytes) => hex(&bytes).into(),
    }
}

fn as_text(value: Value) -> String {
    match value {
        Value::Null => "NULL".to_owned(),
        Value::Integer(number) => number.to_string(),
        Value::Real(number) => format!("{number:?}"),
        Value::Text(text) => escape(&text),
        Value::Blob(bytes) => hex(&bytes),
    }
}

impl RowPrinter<'_> {
    pub fn new(output: &mut Output, is_json: bool) -> RowPrinter<'_> {
        RowPrinter {
            output,
            is_json,
            held: Vec::new(),
            widths: None,
        }
    }

    /// Takes a row, and says whether more are wanted.
    pub fn row(&mut self, names: &[String], row: Vec<Value>) -> ControlFlow<()> {
        if self.is_json {
            // Built as text, which keeps the order of the columns.
            let fields = names.iter().zip(row).map(|(name, value)| {
                format!(
                    "{}:{}",
                    serde_json::Value::from(name.as_str()),
                    as_json(value)
                )
            });
            match self.held.pop() {
                Some(previous) => self.output.json(&format!("{{{}}},", previous.join(","))),
                None => self.output.json("["),
            }
            self.held.push(fields.collect());
        } else {
            self.held.push(row.into_iter().map(as_text).collect());
            if self.widths.is_some() || self.held.len() == MEASURED_ROWS {
                self.print_held(names);
            }
        }
        match self.output.is_closed() {
            true => ControlFlow::Break(()),
            false => ControlFlow::Continue(()),
        }
    }

    /// Prints the rest.
    pub fn finish(mut self, names: &[String]) {
        match (self.is_json, self.held.last()) {
            (false, _) => self.print_held(names),
            (true, None) => self.output.json("[]"),
            (true, Some(last)) => {
                self.output.json(&format!("{{{}}}", last.join(",")));
                self.output.json("]");
            }
        }
    }

    fn print_held(&mut self, names: &[String]) {
        let widths = self.widths.get_or_insert_with(|| {
            self.held
                .insert(0, names.iter().map(|name| escape(name)).collect());
            let width = |column: usize| {
                let lengths = self.held.iter().map(|row| row[column].chars().count());
                lengths
                    .filter(|length| *length <= WIDTH_MAX)
                    .max()
                    .unwrap_or(0)
            };
            let widths: Vec<usize> = (0..names.len()).map(width).collect();
            self.held
                .insert(1, widths.iter().map(|width| "-".repeat(*width)).collect());
            widths
        });
        for mut row in self.held.drain(..) {
            let last = row.pop().unwrap_or_default();
            let cells = row.iter().zip(&*widths).map(|(cell, width)| {
                let padding = width.saturating_sub(cell.chars().count()) + 2;
                format!("{cell}{:padding$}", "")
            });
            self.output.line(&cells.chain([last]).collect::<String>());
        }
    }
}
