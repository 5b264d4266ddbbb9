//! Checks a recording against the protocol's rules, one line at a time and in bounded memory.
//!
//! `requests` pairs requests with replies, `consumers` follows permits and acknowledgements, and
//! `permits` decides what counts as a leak. Past a limit the analysis stops checking what it cannot
//! hold, and reports [`FindingKind::Incomplete`].

mod consumers;
mod delivered;
mod finding;
mod permits;
pub(crate) mod requests;
#[cfg(test)]
mod tests;

pub use finding::{Finding, FindingKind, FrameRef};
pub use permits::{PermitBalance, PermitChange, delivery_permits};
pub use requests::{Answered, RequestTotals};

use crate::describe::{command_name, invalid_reason};
use consumers::Consumers;
use finding::Findings;
use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_transcript::{Endpoint, Line, LineEvent};
use requests::Requests;
use std::collections::BTreeMap;

/// Maximum number of open connections.
const CONNECTIONS_MAX: usize = 100_000;

/// What one line means in its context.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Observation {
    /// The request that the frame answers.
    pub request: Option<Answered>,
    /// The frame's effect on a consumer's permits.
    pub permits: Option<PermitChange>,
    /// Whether the entry is intact. `None` without an entry or a checksum.
    pub is_checksum_valid: Option<bool>,
}

/// A frame and its place in the recording.
#[derive(Clone, Copy)]
struct Seen<'a> {
    line: u64,
    at_millis: u64,
    connection: u32,
    sender: Endpoint,
    command: &'a BaseCommand,
    /// Whether the recording has the connection from its start.
    is_from_start: bool,
    /// Whether the client is known to resize its windows.
    resizes_window: bool,
}

/// The state of all connections of a recording.
#[derive(Default)]
pub struct Analyzer {
    /// Whether each connection's client resizes its windows.
    opened: BTreeMap<u32, bool>,
    requests: Requests,
    consumers: Consumers,
    findings: Findings,
    now_millis: u64,
}

impl Analyzer {
    /// Processes the next line. `number` identifies it in the results, and must increase.
    pub fn observe(&mut self, number: u64, line: &Line) -> Observation {
        let connection = line.connection;
        match &line.event {
            LineEvent::Opened => {
                // In concatenated recordings, connection numbers repeat.
                if self.opened.contains_key(&connection) {
                    self.end(connection, "the connection ended");
                }
                if self.opened.len() < CONNECTIONS_MAX {
                    self.opened.insert(connection, false);
                } else {
                    self.findings.limit(CONNECTIONS_MAX, "open connections");
                }
                self.now_millis = line.at_millis;
            }
            LineEvent::Closed(endpoint) => {
                self.now_millis = line.at_millis;
                let cause = format!("the {} closed the connection", endpoint.name());
                self.end(connection, &cause);
            }
            LineEvent::Bytes(sender, bytes) => {
                let (sender, length) = (sender.name(), bytes.len());
                let text = format!(
                    "the {sender} sent {length} bytes that are not a valid frame (line {number})"
                );
                self.findings
                    .add(FindingKind::InvalidFrame, connection, text, Vec::new());
            }
            LineEvent::Frame(sender, frame) => {
                self.now_millis = line.at_millis;
                if let (Some(Cmd::Connect(connect)), Some(resizes)) =
                    (&frame.command.cmd, self.opened.get_mut(&connection))
                {
                    *resizes = connect.client_version().starts_with("Hulse-client");
                }
                let seen = Seen {
                    line: number,
                    at_millis: line.at_millis,
                    connection,
                    sender: *sender,
                    command: &frame.command,
                    is_from_start: self.opened.contains_key(&connection),
                    resizes_window: self.opened.get(&connection) == Some(&true),
                };
                return self.frame(seen, frame);
            }
        }
        Observation::default()
    }

    fn frame(&mut self, seen: Seen<'_>, frame: &Frame) -> Observation {
        let findings = &mut self.findings;
        if let Some(reason) = invalid_reason(frame) {
            findings.about(FindingKind::InvalidFrame, seen, reason);
        }
        let entry = frame.payload.as_deref().unwrap_or_default();
        let is_checksum_valid = check_entry(seen, entry, findings);
        let answer = self.requests.observe(seen, findings);
        if let Some((request, answered)) = &answer {
            self.consumers.answered(request, answered, findings);
        }
        Observation {
            request: answer.map(|(_, answered)| answered),
            permits: self.consumers.observe(seen, entry, findings),
            is_checksum_valid,
        }
    }

    fn end(&mut self, connection: u32, cause: &str) {
        self.opened.remove(&connection);
        let connections = connection..=connection;
        self.requests.end(
            connections.clone(),
            self.now_millis,
            cause,
            &mut self.findings,
        );
        self.consumers.end(connections, &mut self.findings);
    }

    /// Marks the end of the recording, which ends all requests and consumers.
    pub fn finish(&mut self) {
        let cause = "the recording ended";
        self.requests
            .end(0..=u32::MAX, self.now_millis, cause, &mut self.findings);
        self.consumers.end(0..=u32::MAX, &mut self.findings);
    }

    /// Removes the findings so far. They accumulate until this is called.
    pub fn take_findings(&mut self) -> Vec<Finding> {
        self.findings.take()
    }

    /// The consumers that are open.
    pub fn balances(&self) -> impl Iterator<Item = &PermitBalance> {
        self.consumers.balances()
    }

    /// Removes the final balances of the consumers that have ended. They accumulate until this is
    /// called.
    pub fn take_final_balances(&mut self) -> Vec<PermitBalance> {
        self.consumers.take_final_balances()
    }

    /// The requests so far, by command name.
    #[must_use]
    pub fn request_totals(&self) -> &BTreeMap<&'static str, RequestTotals> {
        self.requests.totals()
    }
}

fn check_entry(seen: Seen<'_>, entry: &[u8], findings: &mut Findings) -> Option<bool> {
    if entry.is_empty() {
        return None;
    }
    let name = command_name(seen.command);
    let (kind, reason) = match EntryHeaders::parse(entry) {
        Ok(headers) => match headers.verify_checksum() {
            Ok(()) => return headers.checksum.map(|_| true),
            Err(error) => (FindingKind::BadChecksum, error.to_string()),
        },
        Err(error) => (FindingKind::InvalidFrame, error.to_string()),
    };
    findings.about(kind, seen, format!("{name}: {reason}"));
    Some(false)
}
