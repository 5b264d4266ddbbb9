//! Schema equality.
//!
//! The types must match. Avro definitions (also used by JSON and PROTOBUF) are compared as Avro's
//! Java library compares parsed schemas: full names, fields in order with types and defaults, and
//! extra properties. White space, key order, `doc` and `aliases` are ignored. Other definitions are
//! compared byte by byte, as Pulsar compares their hashes.

use crate::avro::{self, is_primitive};
use crate::schema_type::{NONE, STRING, is_avro};
use hulse_events::SchemaData;
use serde_json::{Map, Value, json};

/// Whether two schemas are equal.
#[must_use]
pub fn are_equal(one: &SchemaData, other: &SchemaData) -> bool {
    if one.kind != other.kind {
        return false;
    }
    // Raw bytes are read the same way whatever the definition says.
    if one.kind == NONE || one.data == other.data || is_plain_string(one) && is_plain_string(other)
    {
        return true;
    }
    is_avro(one.kind)
        && match (normalized(&one.data), normalized(&other.data)) {
            (Some(one), Some(other)) => one == other,
            _ => false,
        }
}

/// Expectation: a STRING schema has no definition, which Python clients send as JSON `null`.
pub(crate) fn is_plain_string(schema: &SchemaData) -> bool {
    schema.kind == STRING && [&b""[..], b"null"].contains(&&schema.data[..])
}

fn normalized(data: &[u8]) -> Option<Value> {
    let parsed = avro::parse(data).ok()?;
    Some(schema(&parsed, ""))
}

/// Normalizes a schema by dropping what equality ignores. `namespace` is that of the enclosing
/// schema.
fn schema(value: &Value, namespace: &str) -> Value {
    match value {
        Value::String(name) => json!(relative_name(name, None, namespace)),
        Value::Array(union) => union.iter().map(|one| schema(one, namespace)).collect(),
        Value::Object(object) => normalize_object(object, namespace),
        other => other.clone(),
    }
}

fn normalize_object(object: &Map<String, Value>, enclosing: &str) -> Value {
    let kind = match object.get("type") {
        Some(Value::String(kind)) => kind.as_str(),
        Some(inner) if object.len() == 1 => return schema(inner, enclosing),
        _ => return Value::Object(object.clone()),
    };
    let is_named = matches!(kind, "record" | "error" | "enum" | "fixed");
    let mut normalized = Map::new();
    let mut namespace = enclosing;
    if is_named {
        let own = object.get("namespace").and_then(Value::as_str);
        let name = object.get("name").and_then(Value::as_str).unwrap_or("");
        normalized.insert(
            "name".to_owned(),
            json!(relative_name(name, own, enclosing)),
        );
        let own = name.rsplit_once('.').map(|(own, _)| own).or(own);
        namespace = own.unwrap_or(enclosing);
    }
    for (key, value) in object {
        let value = match (kind, key.as_str()) {
            (_, "name" | "namespace" | "doc" | "aliases") if is_named => continue,
            // Java compares the symbols of two enums, not which of them is the default.
            ("enum", "default") => continue,
            ("record" | "error", "fields") => fields(value, namespace),
            ("array", "items") | ("map", "values") => schema(value, namespace),
            _ => value.clone(),
        };
        normalized.insert(key.clone(), value);
    }
    match normalized.len() {
        1 => json!(relative_name(kind, None, enclosing)),
        _ => Value::Object(normalized),
    }
}

fn fields(value: &Value, namespace: &str) -> Value {
    let Value::Array(fields) = value else {
        return value.clone();
    };
    fields
        .iter()
        .map(|field| normalize_field(field, namespace))
        .collect()
}

fn normalize_field(field: &Value, namespace: &str) -> Value {
    let Value::Object(object) = field else {
        return field.clone();
    };
    let mut normalized = Map::new();
    for (key, value) in object {
        let value = match key.as_str() {
            "doc" | "aliases" => continue,
            "order" if value == "ascending" => continue,
            "type" => schema(value, namespace),
            _ => value.clone(),
        };
        normalized.insert(key.clone(), value);
    }
    Value::Object(normalized)
}

/// A name with its namespace only if that differs from the enclosing one. Full names could take
/// memory quadratic in the size of the definition.
fn relative_name(name: &str, namespace: Option<&str>, enclosing: &str) -> String {
    let qualified = name
        .rsplit_once('.')
        .or(namespace.map(|namespace| (namespace, name)));
    match qualified {
        None => name.to_owned(),
        Some((namespace, local)) if namespace == enclosing && !is_primitive(local) => {
            local.to_owned()
        }
        Some((namespace, local)) => format!("{namespace}.{local}"),
    }
}

#[cfg(test)]
mod tests;
