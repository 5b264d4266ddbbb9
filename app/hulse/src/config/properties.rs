//! Parser for Java `.properties` files, such as Pulsar's conf files. Follows
//! `java.util.Properties.load`.
//!
//! Lines whose first non-blank character is `#` or `!` are comments. A line ending in an odd number
//! of backslashes continues on the next line. The key ends at the first unescaped `=`, `:` or white
//! space. Escapes are `\t \n \r \f \uXXXX`; any other escaped character stands for itself.

use super::secrets::printable;
use std::iter::Peekable;
use std::path::Path;
use std::str::Chars;
use thiserror::Error;

/// A key-value pair.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Property {
    /// The key, escapes resolved.
    pub key: String,
    /// The value, escapes resolved, white space around it removed.
    pub value: String,
    /// The 1-based line on which the property starts.
    pub line: usize,
}

/// An invalid Unicode escape.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error(
    "line {line}: '\\u{found}' is not a character: \\u must be followed by four hexadecimal digits"
)]
pub struct BadEscape {
    /// The 1-based line number.
    pub line: usize,
    /// What followed the `\u`.
    pub found: String,
}

/// Why a file cannot be used.
#[derive(Debug, Error)]
pub enum ReadError {
    #[error("{0}")]
    Io(#[from] std::io::Error),
    #[error("{0}")]
    Syntax(#[from] BadEscape),
    #[error("line {line}: {key} is not UTF-8 text; save the file as UTF-8")]
    NotUtf8 { key: String, line: usize },
}

/// Reads a file. Java reads ISO 8859-1, so its comments may not be UTF-8.
pub fn read(path: &Path) -> Result<Vec<Property>, ReadError> {
    let bytes = hulse_util::text_file::read_bytes(path)?;
    let all = parse(&hulse_util::text_file::decode_lossy(&bytes)?)?;
    let is_damaged = |it: &&Property| {
        [&it.key, &it.value]
            .iter()
            .any(|text| text.contains(char::REPLACEMENT_CHARACTER))
    };
    match all.iter().find(is_damaged) {
        Some(it) if hulse_util::text_file::decode(&bytes).is_err() => Err(ReadError::NotUtf8 {
            key: printable(&it.key),
            line: it.line,
        }),
        _ => Ok(all),
    }
}

/// Parses all properties in order. Keys may repeat.
pub fn parse(text: &str) -> Result<Vec<Property>, BadEscape> {
    logical_lines(text)
        .into_iter()
        .map(|(line, content)| parse_line(line, &content))
        .collect()
}

/// Drops comments and blank lines and joins continuation lines.
fn logical_lines(text: &str) -> Vec<(usize, String)> {
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let mut joined = Vec::new();
    let mut lines = text.split('\n').enumerate();
    while let Some((index, natural)) = lines.next() {
        let start = natural.trim_start_matches(is_space);
        if start.is_empty() || start.starts_with(['#', '!']) {
            continue;
        }
        let mut content = start.to_owned();
        while is_continued(&content) {
            content.pop();
            match lines.next() {
                Some((_, next)) => content.push_str(next.trim_start_matches(is_space)),
                None => break,
            }
        }
        joined.push((index + 1, content));
    }
    joined
}

fn is_continued(line: &str) -> bool {
    line.bytes().rev().take_while(|byte| *byte == b'\\').count() % 2 == 1
}

fn is_space(character: char) -> bool {
    matches!(character, ' ' | '\t' | '\x0c')
}

fn parse_line(line: usize, content: &str) -> Result<Property, BadEscape> {
    let mut rest = content.chars().peekable();
    let mut key = String::new();
    while let Some(character) = rest.next_if(|c| !is_space(*c) && !matches!(c, '=' | ':')) {
        unescape(character, &mut rest, &mut key, line)?;
    }
    while rest.next_if(|c| is_space(*c)).is_some() {}
    rest.next_if(|c| matches!(c, '=' | ':'));
    let mut value = String::new();
    while let Some(character) = rest.next() {
        unescape(character, &mut rest, &mut value, line)?;
    }
    let value = value.trim().to_owned();
    Ok(Property { key, value, line })
}

/// Appends `character`, or the escape sequence that it starts, decoded.
fn unescape(
    character: char,
    rest: &mut Peekable<Chars<'_>>,
    into: &mut String,
    line: usize,
) -> Result<(), BadEscape> {
    if character != '\\' {
        into.push(character);
        return Ok(());
    }
    match rest.next() {
        Some('t') => into.push('\t'),
        Some('n') => into.push('\n'),
        Some('r') => into.push('\r'),
        Some('f') => into.push('\x0c'),
        Some('u') => into.push(unicode_escape(rest, line)?),
        Some(other) => into.push(other),
        None => {}
    }
    Ok(())
}

/// Decodes a `\u` escape, including surrogate pairs.
fn unicode_escape(rest: &mut Peekable<Chars<'_>>, line: usize) -> Result<char, BadEscape> {
    let (first, digits) = utf16_unit(rest, line)?;
    if let Some(character) = char::from_u32(first) {
        return Ok(character);
    }
    let bad = |found: &str| BadEscape {
        line,
        found: found.to_owned(),
    };
    if rest.next() != Some('\\') || rest.next() != Some('u') {
        return Err(bad(&digits));
    }
    let (second, second_digits) = utf16_unit(rest, line)?;
    let units = [first as u16, second as u16];
    match char::decode_utf16(units).next() {
        Some(Ok(character)) => Ok(character),
        _ => Err(bad(&format!("{digits}\\u{second_digits}"))),
    }
}

fn utf16_unit(rest: &mut Peekable<Chars<'_>>, line: usize) -> Result<(u32, String), BadEscape> {
    let digits: String = rest.by_ref().take(4).collect();
    let is_hex = digits.len() == 4 && digits.bytes().all(|b| b.is_ascii_hexdigit());
    if is_hex && let Ok(unit) = u32::from_str_radix(&digits, 16) {
        return Ok((unit, digits));
    }
    Err(BadEscape {
        line,
        found: digits,
    })
}

#[cfg(test)]
mod tests;
