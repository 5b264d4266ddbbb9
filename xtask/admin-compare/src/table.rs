//! The table: a call a line, in the order in which they are asked.
//!
//! ```text
//! method TAB path TAB body TAB status TAB answer
//! ```
//! A path that begins with `/` is whole, others are below `/admin/v2/`. `$LEDGER` in a path or body is the ledger of the
//! last `lastMessageId` that was answered. The method `SEND` publishes: its path is the topic, its body the messages,
//! separated by `|`. Answers are JSON, as [`crate::normalize`] leaves it; empty: no body.

use serde_json::Value;

/// A call and its answer.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// `GET`, …, or `SEND`.
    pub method: String,
    /// Where.
    pub path: String,
    /// What is sent, if anything.
    pub body: String,
    /// What a real Pulsar said.
    pub status: u16,
    /// Its body; null where there was none.
    pub response: Value,
}

impl Row {
    /// How it is named in reports and in the list of differences.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{} {}", self.method, self.path)
    }

    /// Whether it publishes.
    #[must_use]
    pub fn is_send(&self) -> bool {
        self.method == "SEND"
    }

    /// The messages that it publishes.
    #[must_use]
    pub fn messages(&self) -> Vec<&str> {
        self.body.split('|').collect()
    }
}

/// All of it.
#[derive(Clone, Debug, PartialEq)]
pub struct Table {
    header: String,
    /// In order.
    pub rows: Vec<Row>,
}

impl Table {
    /// Reads it; the first line is its head.
    ///
    /// # Errors
    /// Names the line that cannot be read.
    pub fn parse(text: &str) -> Result<Table, String> {
        let mut lines = text.lines();
        let header = lines.next().unwrap_or_default().to_owned();
        let rows = lines.enumerate().map(|(at, line)| row(at + 2, line));
        let rows = rows.collect::<Result<_, _>>()?;
        Ok(Table { header, rows })
    }

    /// As it is kept.
    #[must_use]
    pub fn to_text(&self) -> String {
        let mut text = format!("{}\n", self.header);
        for row in &self.rows {
            let response = match &row.response {
                Value::Null => String::new(),
                response => response.to_string(),
            };
            let status = match row.is_send() {
                true => String::new(),
                false => row.status.to_string(),
            };
            let Row {
                method, path, body, ..
            } = row;
            text.push_str(&format!("{method}\t{path}\t{body}\t{status}\t{response}\n"));
        }
        text
    }
}

fn row(number: usize, line: &str) -> Result<Row, String> {
    let mut cells = line.split('\t');
    let mut next = || cells.next().unwrap_or_default().to_owned();
    let (method, path, body) = (next(), next(), next());
    let (status, response) = (next(), next());
    let parse_error = |what: &str| format!("line {number}: {what}: {line}");
    let status = match (status.as_str(), method.as_str()) {
        ("", _) => 0,
        (status, _) => status.parse().map_err(|_| parse_error("no status"))?,
    };
    let response = match response.as_str() {
        "" => Value::Null,
        response => {
            serde_json::from_str(response).map_err(|_| parse_error("the answer is no JSON"))?
        }
    };
    Ok(Row {
        method,
        path,
        body,
        status,
        response,
    })
}
