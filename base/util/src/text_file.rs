//! Reads the files that people write, however an editor or Windows has saved them.
//!
//! UTF-8, UTF-16 and UTF-32 are taken with or without a byte order mark, and lines may end in LF,
//! CRLF or CR. Anything else is an error that names the cause. [`read`] takes a whole file, and
//! [`Reader`] a stream.

mod reader;

pub use reader::Reader;

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::path::Path;

/// The size limit of a file that is read whole.
pub const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

const MARK: char = '\u{feff}';

/// Windows' `copy` ends a file with it.
const END_OF_FILE: char = '\x1a';

/// Reads a file or a pipe unchanged.
pub fn read_bytes(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    (File::open(path)?.take(FILE_BYTES_MAX + 1)).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        let text = "the file is larger than 16 MiB";
        return Err(io::Error::new(ErrorKind::FileTooLarge, text));
    }
    Ok(bytes)
}

/// Reads a text file; see [`decode`].
pub fn read(path: &Path) -> io::Result<String> {
    decode(&read_bytes(path)?)
}

/// The text without byte order marks, and with LF at the ends of its lines.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    let text = String::from_utf8(to_utf8(bytes)?).map_err(|error| {
        let valid = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        not_utf8(valid.split(|byte| *byte == b'\n').count() as u64)
    })?;
    Ok(clean(&text))
}

/// Like [`decode`], for formats whose comments may be in an old code page. Such characters become
/// U+FFFD, which the caller must refuse wherever it has a meaning.
pub fn decode_lossy(bytes: &[u8]) -> io::Result<String> {
    Ok(clean(&String::from_utf8_lossy(&to_utf8(bytes)?)))
}

/// The error for a line in a code page, such as the one that Windows calls ANSI.
#[must_use]
pub fn not_utf8(line: u64) -> io::Error {
    invalid(&format!(
        "line {line} is not UTF-8 text; save the file as UTF-8"
    ))
}

/// Removes the marks at the starts of lines, which `cat` leaves there, and unifies their ends.
#[must_use]
pub fn clean(text: &str) -> String {
    let text = text.trim_end_matches(END_OF_FILE).replace("\r\n", "\n");
    let lines = text.split(['\r', '\n']);
    Vec::from_iter(lines.map(|line| line.trim_start_matches(MARK))).join("\n")
}

fn to_utf8(bytes: &[u8]) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    Reader::of_text(bytes).read_to_end(&mut text)?;
    if text.starts_with(br"{\rtf") {
        return Err(invalid("it is rich text; save the file as plain text"));
    }
    match text.contains(&0) {
        true => Err(invalid("it is not a text file")),
        false => Ok(text),
    }
}

fn invalid(text: &str) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, text)
}

/// For the tests of readers: `text` in each way that [`decode`] takes, with a name for each. The text
/// must begin with an ASCII character and end with a line feed.
#[doc(hidden)]
#[must_use]
pub fn saved_forms(text: &str) -> Vec<(&'static str, Vec<u8>)> {
    let windows = text.replace('\n', "\r\n");
    let marked = format!("{MARK}{windows}");
    let utf16 =
        |text: &str, bytes: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(bytes).collect();
    let utf32 =
        |bytes: fn(u32) -> [u8; 4]| marked.chars().flat_map(|it| bytes(it.into())).collect();
    vec![
        ("clean", text.into()),
        ("no last line feed", text.trim_end().into()),
        ("empty last lines", format!("{windows}\r\n \r\n").into()),
        ("CR", text.replace('\n', "\r").into()),
        ("Ctrl-Z", format!("{windows}{END_OF_FILE}").into()),
        ("UTF-8 with a mark", marked.clone().into()),
        ("two marks", format!("{MARK}{marked}").into()),
        ("joined files", text.replacen('\n', "\n\u{feff}", 1).into()),
        ("UTF-16LE", utf16(&marked, u16::to_le_bytes)),
        ("UTF-16BE", utf16(&marked, u16::to_be_bytes)),
        ("UTF-16LE without a mark", utf16(&windows, u16::to_le_bytes)),
        ("UTF-16BE without a mark", utf16(&windows, u16::to_be_bytes)),
        ("UTF-32LE", utf32(u32::to_le_bytes)),
        ("UTF-32BE", utf32(u32::to_be_bytes)),
    ]
}

#[cfg(test)]
mod tests;
