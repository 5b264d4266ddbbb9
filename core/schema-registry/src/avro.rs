//! Whether a definition is an Avro schema: what Avro's Java library cannot read would keep Java's clients from a topic.
//!
//! In doubt it is one. Names are looked for in the whole definition, whatever their namespaces, and defaults are not
//! held against their types (Pulsar's broker does not either).

use serde_json::{Map, Value};
use std::collections::BTreeSet;

/// Says what is wrong with it; else its type: `record`, `int`, `union`, ...
pub(crate) fn validate(definition: &Value) -> Result<String, String> {
    let mut validator = Validator::default();
    let kind = validator.schema(definition)?;
    let unknown = validator.used.difference(&validator.defined).next();
    match unknown {
        Some(name) => Err(format!(
            "'{name}' is no type of Avro's, and the schema defines none of that name"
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

/// Names without their namespaces.
#[derive(Default)]
struct Validator {
    defined: BTreeSet<String>,
    used: BTreeSet<String>,
}

impl Validator {
    /// What tells a schema from others in a union.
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
            other => Err(format!("{other} is no schema")),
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
        // Two of one name can differ in their namespaces.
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
            if kind == "union" || kinds.contains(&kind) {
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
                "'{name}' is no name: letters, digits and _ are allowed, and no digit at its beginning"
            ));
        }
        if !known.insert(name) {
            return Err(format!("'{name}' is there twice"));
        }
    }
    Ok(())
}
