//! Converts a stream to UTF-8.

use crate::text_file::invalid;
use std::io::{self, BufRead, ErrorKind, Read};

const READ_BYTES: usize = 256 * 1024;

/// The bytes of a code unit, and whether the most significant comes first.
#[derive(Clone, Copy)]
struct Encoding(usize, bool);

const UTF8: Encoding = Encoding(1, false);

/// A stream as UTF-8, without its byte order mark. It never waits for more than a line.
pub struct Reader<R> {
    source: R,
    /// Whether zeros among the first bytes mean UTF-16 or UTF-32.
    is_text: bool,
    encoding: Option<Encoding>,
    /// Read, but not yet converted.
    input: Vec<u8>,
    output: Vec<u8>,
    consumed: usize,
}

impl<R: Read> Reader<R> {
    /// For a stream that must be text.
    pub fn of_text(source: R) -> Reader<R> {
        Reader {
            is_text: true,
            ..Reader::of_bytes(source)
        }
    }

    /// For a stream that passes unchanged unless it begins with a byte order mark.
    pub fn of_bytes(source: R) -> Reader<R> {
        Reader {
            source,
            is_text: false,
            encoding: None,
            input: Vec::new(),
            output: Vec::new(),
            consumed: 0,
        }
    }

    /// Returns whether the stream has ended.
    fn read_more(&mut self) -> io::Result<bool> {
        let known = self.input.len();
        self.input.resize(known + READ_BYTES, 0);
        let read = loop {
            match self.source.read(&mut self.input[known..]) {
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                read => break read,
            }
        };
        self.input.truncate(known + read.as_ref().unwrap_or(&0));
        Ok(read? == 0)
    }

    fn detect(&mut self) -> Encoding {
        let (encoding, mark_bytes) = match self.input[..] {
            [0xef, 0xbb, 0xbf, ..] => (UTF8, 3),
            [0xff, 0xfe, 0, 0, ..] => (Encoding(4, false), 4),
            [0, 0, 0xfe, 0xff, ..] => (Encoding(4, true), 4),
            [0xff, 0xfe, ..] => (Encoding(2, false), 2),
            [0xfe, 0xff, ..] => (Encoding(2, true), 2),
            _ if !self.is_text => (UTF8, 0),
            [1..128, 0, 0, 0, ..] => (Encoding(4, false), 0),
            [0, 0, 0, 1..128, ..] => (Encoding(4, true), 0),
            [1..128, 0, ..] => (Encoding(2, false), 0),
            [0, 1..128, ..] => (Encoding(2, true), 0),
            _ => (UTF8, 0),
        };
        self.input.drain(..mark_bytes);
        *self.encoding.insert(encoding)
    }

    /// Converts the whole characters of the input. An invalid one is an error once it comes first.
    fn convert(&mut self, Encoding(width, is_big): Encoding, has_ended: bool) -> io::Result<()> {
        if width == 1 {
            std::mem::swap(&mut self.input, &mut self.output);
            return Ok(());
        }
        let unit_at = |at: usize| {
            let bytes = self.input.get(at..at + width)?.iter();
            let append = |unit: u32, byte: &u8| unit << 8 | u32::from(*byte);
            Some(match is_big {
                true => bytes.fold(0, append),
                false => bytes.rev().fold(0, append),
            })
        };
        let (mut at, mut is_invalid) = (0, false);
        while let Some(unit) = unit_at(at) {
            let (character, bytes) = match (width, unit, unit_at(at + width)) {
                (2, 0xd800..0xdc00, None) => break,
                (2, 0xd800..0xdc00, Some(low)) => {
                    let pair = char::decode_utf16([unit as u16, low as u16]).next();
                    (pair.and_then(Result::ok), 4)
                }
                _ => (char::from_u32(unit), width),
            };
            let Some(character) = character else {
                is_invalid = true;
                break;
            };
            (self.output).extend(character.encode_utf8(&mut [0; 4]).bytes());
            at += bytes;
        }
        self.input.drain(..at);
        if self.output.is_empty() && (is_invalid || has_ended && !self.input.is_empty()) {
            let bits = width * 8;
            return Err(invalid(&format!(
                "it begins as UTF-{bits}, but does not go on so"
            )));
        }
        Ok(())
    }
}

impl<R: Read> BufRead for Reader<R> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.consumed == self.output.len() {
            self.output.clear();
            self.consumed = 0;
            let has_ended = self.read_more()?;
            let is_known = has_ended || self.input.len() >= 4 || self.input.ends_with(b"\n");
            if let Some(encoding) = self.encoding.or_else(|| is_known.then(|| self.detect())) {
                self.convert(encoding, has_ended)?;
            }
            if has_ended {
                break;
            }
        }
        Ok(&self.output[self.consumed..])
    }

    fn consume(&mut self, bytes: usize) {
        self.consumed += bytes;
    }
}

impl<R: Read> Read for Reader<R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        let bytes = self.fill_buf()?.read(into)?;
        self.consume(bytes);
        Ok(bytes)
    }
}
