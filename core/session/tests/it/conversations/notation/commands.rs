//! Commands in the notation of `transcript`, with entries in the notation of `entries`.

use super::entries;
use hulse_pulsar_wire::frame::Frame;
use hulse_pulsar_wire::proto::BaseCommand;
use hulse_transcript::Node;
use hulse_transcript::node::Parts;

/// Splits a line into its parts.
pub fn parts(line: &str) -> Parts<'_> {
    hulse_transcript::node::parse(line).unwrap_or_else(|error| panic!("{error} in {line:?}"))
}

/// A frame from `COMMAND field=value ... [+ entry]`. Not checked: required fields may be missing.
pub fn parse_frame(line: &str) -> Frame {
    let parts = parts(line);
    let command = hulse_transcript::parse_command(&parts)
        .unwrap_or_else(|error| panic!("{error} in {line:?}"));
    let payload = parts
        .entry
        .map(|entry| entries::parse(entry, sequence_id(&parts.fields)));
    Frame { command, payload }
}

fn sequence_id(fields: &[(String, Node)]) -> u64 {
    let sequence_id = fields.iter().find(|(name, _)| name == "sequence_id");
    match sequence_id {
        Some((_, Node::Word(number))) => number.parse().expect("a sequence id"),
        _ => 0,
    }
}

/// Formats a command, with fields in field-number order.
pub fn print(command: &BaseCommand) -> String {
    command.validate().expect("the broker sends valid commands");
    hulse_transcript::print_command(command)
}
