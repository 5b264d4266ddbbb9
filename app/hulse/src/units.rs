//! Sizes, durations, positions and properties as people write them.

use hulse_model::MessageId;
use jiff::Timestamp;
use std::time::{Duration, SystemTime};

const SIZES: [(&str, u64); 5] = [
    ("TiB", 1 << 40),
    ("GiB", 1 << 30),
    ("MiB", 1 << 20),
    ("KiB", 1 << 10),
    ("B", 1),
];

/// In milliseconds.
const DURATIONS: [(&str, u64); 5] = [
    ("d", 86_400_000),
    ("h", 3_600_000),
    ("m", 60_000),
    ("s", 1000),
    ("ms", 1),
];

fn split_number(text: &str) -> (&str, &str) {
    let digits = text.find(|it: char| !it.is_ascii_digit());
    text.split_at(digits.unwrap_or(text.len()))
}

/// Parses bytes, or a number with a unit. A letter alone is a power of 1024, as in Pulsar's tools.
pub fn parse_size(text: &str) -> Result<u64, String> {
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let bytes = || {
        let unit = unit.to_ascii_lowercase();
        let power = (1..)
            .zip("kmgt".chars())
            .find_map(|(power, it)| Some((power, unit.strip_prefix(it)?)));
        let unit: u128 = match power {
            Some((power, "" | "i" | "ib")) => 1024_u128.pow(power),
            Some((power, "b")) => 1000_u128.pow(power),
            _ => ["", "b"].contains(&&*unit).then_some(1)?,
        };
        let (whole, fraction) = number
            .trim_end()
            .split_once('.')
            .unwrap_or((number.trim_end(), ""));
        let digits = format!("{whole}{fraction}")
            .parse::<u64>()
            .ok()
            .filter(|_| unit > 1 || fraction.is_empty())?;
        u64::try_from(
            (u128::from(digits) * unit).div_ceil(10_u128.checked_pow(fraction.len() as u32)?),
        )
        .ok()
    };
    let expected = || "expected a size above zero, such as 256MiB or 2GiB".to_owned();
    bytes().filter(|bytes| *bytes > 0).ok_or_else(expected)
}

/// Parses one or more numbers with a unit each, such as `1h30m`.
pub fn parse_duration(mut text: &str) -> Result<Duration, String> {
    let mut total = (!text.is_empty()).then_some(0_u64);
    while total.is_some() && !text.is_empty() {
        let (number, rest) = split_number(text);
        let unit;
        (unit, text) = rest.split_at(rest.find(char::is_numeric).unwrap_or(rest.len()));
        let mut units = DURATIONS
            .iter()
            .chain(&[("w", 604_800_000), ("min", 60_000)]);
        let part = units.find(|(name, _)| *name == unit.trim());
        let part = part.and_then(|(_, millis)| millis.checked_mul(number.parse().ok()?));
        total = total.and_then(|total| total.checked_add(part?));
    }
    let expected = || "expected a duration with a unit, such as 30s, 1h30m or 7d".to_owned();
    total.map(Duration::from_millis).ok_or_else(expected)
}

/// Where in a topic to start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Start {
    Earliest,
    Latest,
    Message(MessageId),
    Time(SystemTime),
}

/// Parses `earliest`, `latest`, a message id, an RFC 3339 time, or a duration before now.
pub fn parse_start(text: &str) -> Result<Start, String> {
    let is_stored = |it: &MessageId| it.position.ledger >= 0 && it.position.entry >= 0;
    let entry = || {
        MessageId::parse(text)
            .ok()
            .filter(is_stored)
            .map(Start::Message)
    };
    let ago = || SystemTime::now().checked_sub(parse_duration(text).ok()?);
    let time = || (text.parse::<Timestamp>().ok()).map_or_else(ago, |it| it.try_into().ok());
    match text.to_ascii_lowercase().as_str() {
        "earliest" => Ok(Start::Earliest),
        "latest" => Ok(Start::Latest),
        _ => (entry().or_else(|| time().map(Start::Time))).ok_or_else(|| {
            "expected earliest, latest, LEDGER:ENTRY, a time such as 2026-01-31T12:00:00Z, or a \
             time ago such as 10m"
                .to_owned()
        }),
    }
}

/// Parses `KEY=VALUE`.
pub fn parse_property(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_owned(), value.to_owned())),
        _ => Err("expected KEY=VALUE".to_owned()),
    }
}

/// In the largest unit that divides it, so that it parses to the same size.
pub fn exact_size(bytes: u64) -> String {
    exact(bytes, &SIZES)
}

/// The same for a duration.
pub fn exact_duration(millis: u64) -> String {
    exact(millis, &DURATIONS)
}

fn exact(value: u64, units: &[(&str, u64)]) -> String {
    let unit = units.iter().find(|(_, size)| value.is_multiple_of(*size));
    let unit = unit.filter(|_| value > 0);
    unit.map_or("0".to_owned(), |(name, size)| {
        format!("{}{name}", value / size)
    })
}

/// Such as `1.5 MiB`.
pub fn rounded_size(bytes: u64) -> String {
    match SIZES.iter().find(|(_, size)| bytes >= *size && *size > 1) {
        Some((name, size)) => format!("{:.1} {name}", bytes as f64 / *size as f64),
        None => format!("{bytes} B"),
    }
}

#[cfg(test)]
mod tests;
