//! The results of the analysis.

use super::Seen;
use crate::describe::command_name;
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_transcript::{Endpoint, print_command};
use std::collections::BTreeSet;
use std::fmt;

/// Of a larger command, a finding shows only the name.
const COMMAND_BYTES_MAX: usize = 256;

/// The rule that a finding is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FindingKind {
    /// A client did not return the permits of messages that it acknowledged or discarded.
    LeakedPermits,
    /// A client returned more permits than were used, or a broker used more than were granted.
    ExcessPermits,
    /// A request has no reply.
    UnansweredRequest,
    /// A reply has no request.
    UnexpectedReply,
    /// An entry does not match its checksum.
    BadChecksum,
    /// An acknowledgement names an unknown consumer, or an entry that was not delivered.
    UnknownAck,
    /// A frame or an entry cannot be decoded.
    InvalidFrame,
    /// Part of the recording was not checked. This is not a fault of either peer.
    Incomplete,
}

impl FindingKind {
    /// The name in reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            FindingKind::LeakedPermits => "leaked-permits",
            FindingKind::ExcessPermits => "excess-permits",
            FindingKind::UnansweredRequest => "unanswered-request",
            FindingKind::UnexpectedReply => "unexpected-reply",
            FindingKind::BadChecksum => "bad-checksum",
            FindingKind::UnknownAck => "unknown-ack",
            FindingKind::InvalidFrame => "invalid-frame",
            FindingKind::Incomplete => "incomplete",
        }
    }
}

/// A broken rule.
#[derive(Clone, Debug, PartialEq)]
pub struct Finding {
    /// The rule.
    pub kind: FindingKind,
    /// The connection, or 0 if the finding is about the whole recording.
    pub connection: u32,
    /// One sentence. It may contain names from the recording, unescaped.
    pub text: String,
    /// The frames that show it, in order.
    pub frames: Vec<FrameRef>,
}

/// A frame without its entry. It displays as `line 12: C FLOW consumer_id=1 messagePermits=10`.
#[derive(Clone, Debug, PartialEq)]
pub struct FrameRef {
    /// The line number.
    pub line: u64,
    pub(super) at_millis: u64,
    pub(super) connection: u32,
    pub(super) sender: Endpoint,
    pub(super) name: &'static str,
    /// Encoded, because a decoded command takes 440 bytes. Empty if it is too large.
    encoded: Box<[u8]>,
}

impl FrameRef {
    pub(super) fn new(seen: Seen<'_>) -> FrameRef {
        let encoded = match seen.command.encoded_len() <= COMMAND_BYTES_MAX {
            true => seen.command.encode_to_vec().into(),
            false => Box::default(),
        };
        FrameRef {
            line: seen.line,
            at_millis: seen.at_millis,
            connection: seen.connection,
            sender: seen.sender,
            name: command_name(seen.command),
            encoded,
        }
    }

    pub(super) fn command(&self) -> Option<BaseCommand> {
        let command = BaseCommand::decode(&*self.encoded).ok();
        command.filter(|command| command.cmd.is_some())
    }

    /// The sender and the command, as in the recording.
    #[must_use]
    pub fn text(&self) -> String {
        let sender = self.sender.abbreviation();
        match self.command() {
            Some(command) => format!("{sender} {}", print_command(&command)),
            None => format!("{sender} {} ...", self.name),
        }
    }
}

impl fmt::Display for FrameRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.text())
    }
}

/// The findings that have not been taken.
#[derive(Default)]
pub(super) struct Findings {
    new: Vec<Finding>,
    limits_reached: BTreeSet<&'static str>,
}

impl Findings {
    pub fn add(
        &mut self,
        kind: FindingKind,
        connection: u32,
        text: String,
        mut frames: Vec<FrameRef>,
    ) {
        frames.sort_by_key(|frame| frame.line);
        frames.dedup_by_key(|frame| frame.line);
        self.new.push(Finding {
            kind,
            connection,
            text,
            frames,
        });
    }

    /// Adds a finding about one frame.
    pub fn about(&mut self, kind: FindingKind, seen: Seen<'_>, text: String) {
        self.add(kind, seen.connection, text, vec![FrameRef::new(seen)]);
    }

    /// Reports a limit, once.
    pub fn limit(&mut self, limit: usize, what: &'static str) {
        if self.limits_reached.insert(what) {
            let text = format!("there are more than {limit} {what}; the others are not checked");
            self.add(FindingKind::Incomplete, 0, text, Vec::new());
        }
    }

    pub fn take(&mut self) -> Vec<Finding> {
        std::mem::take(&mut self.new)
    }
}
