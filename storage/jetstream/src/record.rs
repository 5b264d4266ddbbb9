//! A record is a label of a few numbers and a body of any size. It is stored as one or more
//! messages with consecutive sequence numbers on one subject. Each has a part of the body and this
//! header:
//!
//! ```text
//! Hulse-Record: <format, 1> <part, from 0> <number of parts> <label>...
//! ```

use crate::Error;
use async_nats::{HeaderMap, HeaderName};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::fmt::Write;

pub(crate) const HEADER: HeaderName = HeaderName::from_static("Hulse-Record");

const FORMAT: i64 = 1;

/// The stream sequence numbers of a first and a last message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub first: u64,
    pub last: u64,
}

impl Span {
    pub fn len(self) -> u64 {
        self.last + 1 - self.first
    }
}

/// A record as read back.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub span: Span,
    pub label: Vec<i64>,
    pub body: Bytes,
}

/// The header value and the body of each message.
pub(crate) fn split(
    label: &[i64],
    mut body: Bytes,
    part_bytes: usize,
) -> impl Iterator<Item = (String, Bytes)> {
    let parts = body.len().div_ceil(part_bytes).max(1);
    (0..parts).map(move |part| {
        let mut header = format!("{FORMAT} {part} {parts}");
        for number in label {
            let _ = write!(header, " {number}");
        }
        (header, body.split_to(part_bytes.min(body.len())))
    })
}

/// The parsed header of a message.
pub(crate) struct Header {
    part: i64,
    parts: i64,
    pub label: Vec<i64>,
}

impl Header {
    /// `None` for a message that Hulse did not write.
    pub fn of(headers: Option<&HeaderMap>) -> Result<Option<Header>, Error> {
        let value = headers.and_then(|headers| headers.get(HEADER));
        value.map(|it| Header::parse(it.as_str())).transpose()
    }

    fn parse(value: &str) -> Result<Header, Error> {
        let numbers: Result<Vec<i64>, _> = value.split(' ').map(str::parse).collect();
        match numbers.as_deref() {
            Ok(&[FORMAT, part, parts, ref label @ ..]) => Ok(Header {
                part,
                parts,
                label: label.to_vec(),
            }),
            _ => Err(Error::Unsuitable(format!(
                "the stream has a record with the header {value:?}, but this version of Hulse \
                 reads only format {FORMAT}"
            ))),
        }
    }
}

/// Joins messages into records. It drops an incomplete record, which was never confirmed.
#[derive(Default)]
pub(crate) struct Assembler {
    first: u64,
    parts: Vec<Bytes>,
}

impl Assembler {
    pub fn push(&mut self, sequence: u64, header: Header, body: Bytes) -> Option<Record> {
        if header.part == 0 {
            self.parts.clear();
            self.first = sequence;
        }
        let held = self.parts.len();
        if usize::try_from(header.part) != Ok(held) || sequence != self.first + held as u64 {
            self.parts.clear();
            return None;
        }
        self.parts.push(body);
        if header.part + 1 < header.parts {
            return None;
        }
        let body = match std::mem::take(&mut self.parts).as_slice() {
            [only] => only.clone(),
            parts => parts.concat().into(),
        };
        let (first, last, label) = (self.first, sequence, header.label);
        let span = Span { first, last };
        Some(Record { span, label, body })
    }
}

#[cfg(test)]
mod tests;
