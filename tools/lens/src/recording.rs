//! Reads a recording line by line. Memory use depends on the longest line, not on the file's size.

use hulse_pulsar_wire::entry::EntryHeaders;
use hulse_transcript::{Line, LineEvent, TextError};
use std::fs::File;
use std::io::{self, BufRead, Read};
use std::path::Path;
use thiserror::Error;

/// Maximum length of a line: the largest frame that the recorder decodes, in hex, and its command.
const LINE_BYTES_MAX: u64 = 257 * 1024 * 1024;

/// A line of a recording and its position in the file.
#[derive(Clone, Debug, PartialEq)]
pub struct NumberedLine {
    /// The line number, from 1. Comments and empty lines count.
    pub number: u64,
    /// The content.
    pub line: Line,
}

/// The reason a recording cannot be read any further.
#[derive(Debug, Error)]
pub enum ReadError {
    /// The file cannot be read.
    #[error("{0}")]
    Io(#[from] io::Error),
    /// The line is not in the format of a recording.
    #[error("line {0}: {1}")]
    Syntax(u64, TextError),
    /// The file has another encoding, or is not text.
    #[error("line {0} is not UTF-8 text; expected the output of `hulse record`, uncompressed")]
    Encoding(u64),
    /// The lines end with a carriage return alone.
    #[error("line {0} contains a carriage return; lines must end with LF or CRLF")]
    CarriageReturn(u64),
    /// The line exceeds the limit.
    #[error("line {0} is longer than {LINE_BYTES_MAX} bytes")]
    TooLong(u64),
    /// The file ends within this line, as it does while the recorder runs or after it was killed.
    /// All earlier lines are complete.
    #[error("the recording ends within line {0}")]
    Truncated(u64),
}

/// An iterator over the lines of a recording, without comments. It ends after an error.
pub struct Recording<R> {
    source: R,
    buffer: Vec<u8>,
    number: u64,
    has_lines: bool,
    has_failed: bool,
}

impl Recording<Box<dyn BufRead + Send>> {
    /// Opens a file, or stdin for `-`.
    ///
    /// # Errors
    /// The file cannot be opened.
    pub fn open(path: &Path) -> io::Result<Self> {
        let source: Box<dyn Read + Send> = match path == Path::new("-") {
            true => Box::new(io::stdin()),
            false => Box::new(File::open(path)?),
        };
        Ok(Recording::new(Box::new(
            hulse_util::text_file::Reader::of_text(source),
        )))
    }
}

impl<R: BufRead> Recording<R> {
    /// Reads from `source`.
    pub fn new(source: R) -> Recording<R> {
        Recording {
            source,
            buffer: Vec::new(),
            number: 0,
            has_lines: false,
            has_failed: false,
        }
    }

    fn read(&mut self) -> Result<Option<NumberedLine>, ReadError> {
        loop {
            self.buffer.clear();
            self.number += 1;
            let number = self.number;
            let mut source = (&mut self.source).take(LINE_BYTES_MAX);
            if source.read_until(b'\n', &mut self.buffer)? == 0 {
                return Ok(None);
            }
            let is_terminated = self.buffer.ends_with(b"\n");
            if !is_terminated && source.limit() == 0 {
                return Err(ReadError::TooLong(number));
            }
            let may_be_truncated = !is_terminated && self.has_lines;
            let text = match std::str::from_utf8(&self.buffer) {
                Ok(text) if !text.contains('\0') => text.trim_matches(['\u{feff}', '\x1a']).trim(),
                Err(error) if may_be_truncated && error.error_len().is_none() => {
                    return Err(ReadError::Truncated(number));
                }
                _ => return Err(ReadError::Encoding(number)),
            };
            if text.contains('\r') {
                return Err(ReadError::CarriageReturn(number));
            }
            if text.is_empty() || text.starts_with('#') {
                continue;
            }
            self.has_lines = true;
            return match text.parse() {
                Ok(line) if !may_be_truncated || is_complete(&line) => {
                    Ok(Some(NumberedLine { number, line }))
                }
                Err(error) if !may_be_truncated => Err(ReadError::Syntax(number, error)),
                _ => Err(ReadError::Truncated(number)),
            };
        }
    }
}

/// A prefix of a line can parse too, but it lacks a required field or the end of its entry.
fn is_complete(line: &Line) -> bool {
    let LineEvent::Frame(_, frame) = &line.event else {
        return true;
    };
    let is_intact = |entry: &[u8]| {
        EntryHeaders::parse(entry).is_ok_and(|entry| entry.verify_checksum().is_ok())
    };
    crate::describe::invalid_reason(frame).is_none()
        && frame.payload.as_deref().is_none_or(is_intact)
}

impl<R: BufRead> Iterator for Recording<R> {
    type Item = Result<NumberedLine, ReadError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.has_failed {
            return None;
        }
        let outcome = self.read();
        self.has_failed = outcome.is_err();
        outcome.transpose()
    }
}

#[cfg(test)]
mod tests;
