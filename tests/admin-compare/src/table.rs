//! The table of recorded admin requests, one per line, in execution order.
//!
//! ```text
//! method TAB path TAB body TAB status TAB answer
//! ```
//!
//! A path is relative to `/admin/v2/` unless it starts with `/`. `$LEDGER` in a path or body is the
//! ledger id of the latest `lastMessageId` response. The method `SEND` publishes: its path is the
//! topic and its body the messages, separated by `|`. Responses are JSON after
//! [`crate::normalize`], or empty if there was no body.

use serde_json::Value;

/// A request and its recorded response.
#[derive(Clone, Debug, PartialEq)]
pub struct Row {
    /// `GET`, …, or `SEND`.
    pub method: String,
    /// The request path.
    pub path: String,
    /// The request body; may be empty.
    pub body: String,
    /// The status that Pulsar returned.
    pub status: u16,
    /// The body that Pulsar returned; null if empty.
    pub response: Value,
}

impl Row {
    /// The name used in reports and in the list of differences.
    #[must_use]
    pub fn name(&self) -> String {
        format!("{} {}", self.method, self.path)
    }

    /// Whether the row publishes messages.
    #[must_use]
    pub fn is_send(&self) -> bool {
        self.method == "SEND"
    }

    /// The arguments of `hulse` that publish its messages. Stored sizes include the producer's name,
    /// so that is as long as those that Pulsar generates.
    #[must_use]
    pub fn produce_arguments(&self) -> Vec<&str> {
        let mut all = vec!["produce", &self.path, "--producer-name", "admin-producer"];
        all.extend(self.body.split('|').flat_map(|it| ["-m", it]));
        all
    }
}

/// The parsed table.
#[derive(Clone, Debug, PartialEq)]
pub struct Table {
    header: String,
    /// The rows in execution order.
    pub rows: Vec<Row>,
}

impl Table {
    /// Parses the table. The first line is the header.
    ///
    /// # Errors
    /// Reports the first invalid line.
    pub fn parse(text: &str) -> Result<Table, String> {
        let mut lines = text.lines();
        let header = lines.next().unwrap_or_default().to_owned();
        let rows = lines.enumerate().map(|(at, line)| row(at + 2, line));
        let rows = rows.collect::<Result<_, _>>()?;
        Ok(Table { header, rows })
    }

    /// Serializes the table to the file format.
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
        (status, _) => status.parse().map_err(|_| parse_error("invalid status"))?,
    };
    let response = match response.as_str() {
        "" => Value::Null,
        response => {
            serde_json::from_str(response).map_err(|_| parse_error("the response is not JSON"))?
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
