//! The stored dynamic configuration: one JSON object of strings, as in Pulsar.

use crate::paths::DYNAMIC_CONFIGURATION as PATH;
use crate::policies::put_field;
use crate::view::{Halt, Outcome, View, Write, change};
use serde_json::{Value, json};

fn stored(view: &mut View) -> Result<(Value, Option<i64>), Halt> {
    Ok(match view.node(PATH)? {
        None => (json!({}), None),
        Some((value, version)) if value.is_empty() => (json!({}), Some(version)),
        Some((_, version)) => (view.json(PATH)?.unwrap_or_default().0, Some(version)),
    })
}

/// All keys, as an object of strings.
pub fn get(view: &mut View) -> Result<Value, Halt> {
    Ok(stored(view)?.0)
}

/// Sets a key; `None` removes it.
pub fn set(view: &mut View, key: &str, value: Option<&str>) -> Result<Outcome, Halt> {
    let (mut all, version) = stored(view)?;
    put_field(&mut all, key, json!(value));
    let (path, value) = (PATH.to_owned(), all.to_string().into());
    change(vec![match version {
        Some(version) => Write::update(path, version, value),
        None => Write::new(path, value),
    }])
}
