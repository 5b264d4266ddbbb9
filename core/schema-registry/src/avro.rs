//! Parses Avro schema definitions and validates their structure.
//!
//! Stored versions must keep passing this validation, so it is lenient: names are resolved across
//! the whole definition, ignoring namespaces. A new version must also pass [`strict`].

pub(crate) mod json_encoding;
mod resolution;
pub(crate) mod strict;
mod types;

pub(crate) use resolution::can_read;

use crate::validation::not_json;
use json_comments::CommentSettings;
use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// The objects of a definition. Each takes about 700 bytes once it is parsed.
const OBJECTS_MAX: usize = 50_000;

/// Parses JSON as Avro's Java library does: invalid UTF-8 is replaced, and comments may stand
/// anywhere but after the definition.
pub(crate) fn parse(data: &[u8]) -> Result<Value, String> {
    // The commands that carry a definition have no room for that many valid fields.
    if data.iter().filter(|byte| **byte == b'{').count() > OBJECTS_MAX {
        return Err(format!("it has more than {OBJECTS_MAX} objects"));
    }
    if let Ok(definition) = serde_json::from_slice(data) {
        return Ok(definition);
    }
    let text = String::from_utf8_lossy(data);
    // Each byte of a comment becomes a space.
    let blanked = CommentSettings::c_style().strip_comments(text.as_bytes());
    let blanked = std::io::read_to_string(blanked)
        .map_err(|_| "it has an unclosed string or comment, or a stray /")?;
    let definition = serde_json::from_str(&blanked).map_err(not_json)?;
    match blanked.trim_end().len() == text.trim_end().len() {
        true => Ok(definition),
        false => Err("a comment cannot follow the definition".to_owned()),
    }
}

/// Returns the schema's type (`record`, `int`, `union`, ...) or a description of the error.
pub(crate) fn validate(definition: &Value) -> Result<String, String> {
    let mut validator = Validator::default();
    let kind = validator.schema(definition)?;
    let unknown = validator.used.difference(&validator.defined).next();
    match unknown {
        Some(name) => Err(format!(
            "'{name}' is not an Avro type and is not defined in the schema"
        )),
        None => Ok(kind),
    }
}

/// A type that needs no definition.
pub(crate) fn is_primitive(name: &str) -> bool {
    matches!(
        name,
        "null" | "boolean" | "int" | "long" | "float" | "double" | "bytes" | "string"
    )
}

/// Collects the defined and used names, without their namespaces.
#[derive(Default)]
struct Validator {
    defined: BTreeSet<String>,
    used: BTreeSet<String>,
}

impl Validator {
    /// Validates a schema and returns the key that must be unique within a union.
    fn schema(&mut self, value: &Value) -> Result<String, String> {
        match value {
            Value::String(name) => Ok(self.named(name)),
            Value::Array(all) => self.union(all),
            Value::Object(object) => match text(object, "type") {
                Some("record" | "error") => self.record(object),
                Some("enum") => {
                    check_names(list(object, "symbols")?.iter().map(Value::as_str))?;
                    self.define(object)
                }
                Some("fixed") => match object.get("size").and_then(Value::as_i64) {
                    Some(0..=0x7fff_ffff) => self.define(object),
                    _ => Err(missing(object, "a size")),
                },
                Some(kind @ "array") => self.container(object, kind, "items"),
                Some(kind @ "map") => self.container(object, kind, "values"),
                Some(name) => Ok(self.named(name)),
                None => Err(missing(object, "a type")),
            },
            other => Err(format!("{other} is not a schema")),
        }
    }

    fn named(&mut self, name: &str) -> String {
        if !is_primitive(name) {
            self.used.insert(simple_name(name).to_owned());
        }
        name.to_owned()
    }

    fn define(&mut self, object: &Map<String, Value>) -> Result<String, String> {
        let name = text(object, "name").ok_or_else(|| missing(object, "a name"))?;
        check_names([Some(simple_name(name))].into_iter())?;
        self.defined.insert(simple_name(name).to_owned());
        // Two types with the same name can differ by namespace.
        let namespace = text(object, "namespace").unwrap_or_default();
        Ok(format!("{namespace}.{name}"))
    }

    fn container(
        &mut self,
        object: &Map<String, Value>,
        kind: &str,
        key: &str,
    ) -> Result<String, String> {
        let element = object.get(key).ok_or_else(|| missing(object, key))?;
        self.schema(element).map(|_| kind.to_owned())
    }

    fn union(&mut self, all: &[Value]) -> Result<String, String> {
        let mut kinds = BTreeSet::new();
        for one in all {
            let kind = self.schema(one)?;
            if one.is_array() || kinds.contains(&kind) {
                return Err(format!("a union cannot hold {kind} here"));
            }
            kinds.insert(kind);
        }
        Ok("union".to_owned())
    }

    fn record(&mut self, object: &Map<String, Value>) -> Result<String, String> {
        let fields = list(object, "fields")?;
        check_names(fields.iter().map(|field| field.get("name")?.as_str()))?;
        for field in fields {
            match field.get("type") {
                Some(kind) => self.schema(kind)?,
                None => return Err(format!("{field} lacks a type")),
            };
        }
        self.define(object)
    }
}

fn text<'a>(object: &'a Map<String, Value>, key: &str) -> Option<&'a str> {
    object.get(key).and_then(Value::as_str)
}

fn list<'a>(object: &'a Map<String, Value>, key: &str) -> Result<&'a [Value], String> {
    let found = object.get(key).and_then(Value::as_array);
    found.map(Vec::as_slice).ok_or_else(|| missing(object, key))
}

fn missing(object: &Map<String, Value>, what: &str) -> String {
    format!("{} lacks {what}", Value::Object(object.clone()))
}

/// A name without its namespace.
fn simple_name(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}

fn check_names<'a>(names: impl Iterator<Item = Option<&'a str>>) -> Result<(), String> {
    let mut known = BTreeSet::new();
    for name in names {
        let name = name.ok_or("a field or symbol lacks its name")?;
        let is_letter = |letter: char| letter == '_' || letter.is_alphabetic();
        let is_valid = name.starts_with(is_letter)
            && name.chars().all(|one| one == '_' || one.is_alphanumeric());
        if !is_valid {
            return Err(format!(
                "'{name}' is not a valid name: use letters, digits and _, and do not start with a digit"
            ));
        }
        if !known.insert(name) {
            return Err(format!("duplicate name '{name}'"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests;
