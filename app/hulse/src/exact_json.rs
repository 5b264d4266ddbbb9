//! JSON that is passed on with the digits of its numbers. A `serde_json::Value` rounds them to doubles.

use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Deserializer, Value};
use std::collections::BTreeMap;

pub type Exact = Box<RawValue>;

/// An object whose fields may be exact.
pub type Object = BTreeMap<String, Exact>;

pub fn of(value: &impl serde::Serialize) -> Exact {
    to_raw_value(value).expect("Invariant: the keys of JSON values are strings")
}

/// The fields of an object.
pub fn fields(object: &Value) -> Object {
    let fields = object.as_object().into_iter().flatten();
    fields.map(|(name, it)| (name.clone(), of(it))).collect()
}

/// Puts JSON on one line, without spaces and needless escapes.
pub fn compact(json: &[u8]) -> serde_json::Result<Exact> {
    let mut rest = serde_json::from_slice::<&RawValue>(json)?.get();
    let mut line = String::with_capacity(rest.len());
    while let Some(quote) = rest.find('"') {
        line.extend(rest[..quote].split_ascii_whitespace());
        let mut strings = Deserializer::from_str(&rest[quote..]).into_iter::<Value>();
        line.extend(strings.next().transpose()?.map(|it| it.to_string()));
        rest = &rest[quote + strings.byte_offset()..];
    }
    line.extend(rest.split_ascii_whitespace());
    RawValue::from_string(line)
}
