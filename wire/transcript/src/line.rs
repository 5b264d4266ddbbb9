//! The line format of a recorded transcript.
//!
//! ```text
//! # a comment
//! 0     1 opened
//! 3     1 C CONNECT client_version="Pulsar-Java-v4.0.13" protocol_version=21
//! 5     1 B CONNECTED server_version="Pulsar Server" protocol_version=21
//! 18    1 C SEND producer_id=0 sequence_id=0 num_messages=1 + 0e01...
//! 40    1 C! 0000000412345678
//! 95    1 closed by client
//! ```
//! Columns: milliseconds since the start, connection number, sender (C: client, B: broker) and command.
//! The entry of a SEND or MESSAGE follows a `+`, in hex. `C!` and `B!` mark bytes that are not a valid frame.

use crate::command::{from_hex, parse_command, print_command, push_hex};
use crate::node::{self, TextError};
use bytes::Bytes;
use hulse_pulsar_wire::frame::Frame;
use std::fmt;
use std::str::FromStr;

/// One end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Endpoint {
    /// The side that opened the connection.
    Client,
    /// The side that accepted the connection.
    Broker,
}

/// An event on a connection.
#[derive(Clone, Debug, PartialEq)]
pub enum LineEvent {
    /// The connection was opened.
    Opened,
    /// A frame.
    Frame(Endpoint, Box<Frame>),
    /// Bytes that are not a valid frame.
    Bytes(Endpoint, Bytes),
    /// The connection was closed by this side, or failed.
    Closed(Endpoint),
}

/// One line of a transcript.
#[derive(Clone, Debug, PartialEq)]
pub struct Line {
    /// Milliseconds since the start of the recording.
    pub at_millis: u64,
    /// The number of the connection, from 1.
    pub connection: u32,
    /// The recorded event.
    pub event: LineEvent,
}

impl Endpoint {
    /// `C` or `B`.
    #[must_use]
    pub fn abbreviation(self) -> char {
        match self {
            Endpoint::Client => 'C',
            Endpoint::Broker => 'B',
        }
    }

    /// `client` or `broker`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Endpoint::Client => "client",
            Endpoint::Broker => "broker",
        }
    }
}

impl fmt::Display for Line {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:<6} {} ", self.at_millis, self.connection)?;
        match &self.event {
            LineEvent::Opened => f.write_str("opened"),
            LineEvent::Closed(endpoint) => write!(f, "closed by {}", endpoint.name()),
            LineEvent::Bytes(endpoint, bytes) => {
                write!(f, "{}! {}", endpoint.abbreviation(), hex(bytes))
            }
            LineEvent::Frame(endpoint, frame) => {
                let command = print_command(&frame.command);
                write!(f, "{} {command}", endpoint.abbreviation())?;
                match &frame.payload {
                    Some(entry) => write!(f, " + {}", hex(entry)),
                    None => Ok(()),
                }
            }
        }
    }
}

fn hex(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(2 * bytes.len());
    push_hex(&mut text, bytes);
    text
}

impl FromStr for Line {
    type Err = TextError;

    fn from_str(line: &str) -> Result<Line, TextError> {
        let (at_millis, rest) = number(line, "milliseconds")?;
        let (connection, rest) = number(rest, "a connection's number")?;
        let connection =
            u32::try_from(connection).map_err(|_| expected("a connection's number", rest))?;
        Ok(Line {
            at_millis,
            connection,
            event: parse_event(rest)?,
        })
    }
}

fn parse_event(text: &str) -> Result<LineEvent, TextError> {
    match text {
        "opened" => return Ok(LineEvent::Opened),
        "closed by client" => return Ok(LineEvent::Closed(Endpoint::Client)),
        "closed by broker" => return Ok(LineEvent::Closed(Endpoint::Broker)),
        _ => {}
    }
    let (sender, rest) = text
        .split_once(' ')
        .ok_or_else(|| expected("a sender and a command", text))?;
    match sender {
        "C" => Ok(LineEvent::Frame(Endpoint::Client, Box::new(frame(rest)?))),
        "B" => Ok(LineEvent::Frame(Endpoint::Broker, Box::new(frame(rest)?))),
        "C!" => Ok(LineEvent::Bytes(Endpoint::Client, bytes(rest)?)),
        "B!" => Ok(LineEvent::Bytes(Endpoint::Broker, bytes(rest)?)),
        _ => Err(expected("C, B, C!, B!, opened or closed", text)),
    }
}

fn frame(text: &str) -> Result<Frame, TextError> {
    let parts = node::parse(text)?;
    let command = parse_command(&parts)?;
    let payload = parts.entry.map(bytes).transpose()?;
    Ok(Frame { command, payload })
}

fn bytes(text: &str) -> Result<Bytes, TextError> {
    from_hex(text).ok_or_else(|| expected("pairs of hex digits", text))
}

fn number<'a>(text: &'a str, what: &'static str) -> Result<(u64, &'a str), TextError> {
    let text = text.trim_start();
    let (word, rest) = text.split_once(' ').ok_or_else(|| expected(what, text))?;
    let number = word.parse().map_err(|_| expected(what, text))?;
    Ok((number, rest.trim_start()))
}

fn expected(expected: &'static str, rest: &str) -> TextError {
    let rest = rest.chars().take(40).collect();
    TextError::Expected { expected, rest }
}

#[cfg(test)]
mod tests;
