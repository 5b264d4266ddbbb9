//! Protobuf's text format, as far as BookKeeper's marks, locks, votes and cookies use it: one
//! `name: value` for each line, without nested messages.

/// A line with a string field.
#[must_use]
pub fn string_field(name: &str, value: &str) -> String {
    let escaped = value.replace('\\', "\\\\").replace('"', "\\\"");
    let escaped = escaped.replace('\t', "\\t").replace('\n', "\\n");
    format!("{name}: \"{escaped}\"\n")
}

/// The values of a field, without quotes. Escapes are not resolved; bookie ids have none.
#[must_use]
pub fn values(message: &[u8], name: &str) -> Vec<String> {
    let value = |line: &str| {
        let (found, value) = line.split_once(':')?;
        (found.trim() == name).then(|| value.trim().trim_matches('"').to_owned())
    };
    let text = String::from_utf8_lossy(message);
    text.lines().filter_map(value).collect()
}

/// The last value of a field.
#[must_use]
pub fn value(message: &[u8], name: &str) -> Option<String> {
    values(message, name).pop()
}
