//! The short names and the units of the fields of policies.

use hulse_resources::policy_table::{POLICIES, Shape};

/// What a number counts.
#[derive(Clone, Copy, Debug, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Unit {
    /// Steps of this many milliseconds.
    Millis(u64),
    /// Steps of this many bytes.
    Bytes(u64),
    /// Anything else.
    Count,
}

impl Unit {
    /// The unit of a field.
    pub fn of(field: &str) -> Unit {
        let field = field.to_lowercase();
        let is = |endings: &[&str]| endings.iter().any(|it| field.ends_with(it));
        match () {
            () if is(&["minutes"]) => Unit::Millis(60_000),
            () if is(&["second", "seconds", "limittime"]) => Unit::Millis(1000),
            () if is(&["millis", "_ms", "ticktime"]) => Unit::Millis(1),
            () if is(&["inmb"]) => Unit::Bytes(1 << 20),
            () if is(&["byte", "bytes", "size", "_threshold"]) => Unit::Bytes(1),
            () => Unit::Count,
        }
    }
}

/// The name of a field as people write it.
pub fn short_name(field: &str) -> &str {
    let mut all = POLICIES.iter().flat_map(|policy| match policy.shape {
        Shape::Fields(fields) => fields,
        _ => &[],
    });
    match field {
        "limitSize" => "size",
        "limitTime" => "age",
        _ => all.find(|it| it.name == field).map_or(field, |it| it.label),
    }
}
