//! Derives the Avro definition of a JSON schema from the JSON Schema that schemars gives a type.

use super::{Json, SchemaError};
use schemars::JsonSchema;
use schemars::generate::SchemaSettings;
use serde_json::{Map, Value, json};
use std::collections::BTreeSet;

/// The deepest nesting of types. It also ends a recursion that passes through no struct.
const DEPTH_MAX: usize = 64;

/// The Avro types that are primitives in Java.
const PRIMITIVES: [&str; 5] = ["boolean", "int", "long", "float", "double"];

impl<T: JsonSchema> Json<T> {
    /// Derives the definition from the type, with its `serde` attributes (feature `schemars`).
    ///
    /// | Rust | Avro | Java |
    /// | --- | --- | --- |
    /// | `bool`, `f32`, `f64` | `boolean`, `float`, `double` | The same |
    /// | Integers up to `i32` and `u16` | `int` | `int` |
    /// | `u32` and 64-bit integers | `long` | `long`, which cannot hold a value above `i64::MAX` |
    /// | `Option` of these | A union with `null` | `Boolean`, `Integer` and so on |
    /// | Types written as a string | `string` | `String` |
    /// | Sequences, maps | `array`, `map` | `List`, `Map` |
    /// | Structs, enums without data | `record`, `enum` | A class, an `enum` |
    ///
    /// As in Java's `Schema.JSON`, every field that is not a number or boolean may be null. To read
    /// such a null, the field must be an `Option`. Give an enum the full name that it has in Java
    /// with `#[schemars(rename = "com.example.Status")]`; a name without a package takes that of the
    /// outermost type.
    ///
    /// Avro cannot describe enums with data, tuples, `serde_json::Value`, 128-bit integers or field
    /// names such as `order-id`. They are an error that names the field. schemars cannot see what a
    /// `serialize_with` function writes; state it with `#[schemars(with = "Type")]`.
    ///
    /// ```
    /// use hulse_client::schema::Json;
    ///
    /// #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
    /// struct Order {
    ///     id: i64,
    ///     note: Option<String>,
    /// }
    ///
    /// let schema = Json::<Order>::derive()?;
    /// # Ok::<(), hulse_client::schema::SchemaError>(())
    /// ```
    pub fn derive() -> Result<Json<T>, SchemaError> {
        let mut generator = SchemaSettings::draft2020_12()
            .for_serialize()
            .into_generator();
        let (root, name) = (generator.subschema_for::<T>(), T::schema_name());
        let mut translator = Translator {
            definitions: generator.definitions(),
            namespace: name.rsplit_once('.').map_or("", |(namespace, _)| namespace),
            defined: BTreeSet::new(),
        };
        let avro = translator.translate(root.as_value(), &name, 0);
        let avro = avro.map_err(|cause| SchemaError(format!("no schema for {name}: {cause}")))?;
        Json::new(&avro.to_string())
    }
}

struct Translator<'a> {
    definitions: &'a Map<String, Value>,
    namespace: &'a str,
    /// Avro defines a record or enum once, and then refers to its full name.
    defined: BTreeSet<String>,
}

impl Translator<'_> {
    /// `name` is for the schema if it is a record or enum.
    fn translate(&mut self, schema: &Value, name: &str, depth: usize) -> Result<Value, String> {
        if depth > DEPTH_MAX {
            return Err(format!("types are nested more than {DEPTH_MAX} deep"));
        }
        let depth = depth + 1;
        let unsupported = || Err("Avro has no type for its JSON form".to_owned());
        let (kinds, is_nullable) = without_null(&schema["type"], |it| it == "null");
        let choices = schema.get("anyOf").or(schema.get("oneOf"));
        let is_map = |it: &&Value| **it != false;
        let values = schema.get("additionalProperties").filter(is_map);
        // A map with integer keys.
        let values = values.or_else(|| schema["patternProperties"].as_object()?.values().next());
        let has_fields = schema.get("properties").is_some();
        let kind = match kinds[..] {
            [kind] => kind.as_str(),
            _ => None,
        };
        let avro = if let Some(symbols) = symbols(schema) {
            self.enumeration(name, &symbols)?
        } else if let Some(choices) = choices {
            let (others, has_null) = without_null(choices, |it| it["type"] == "null");
            match others[..] {
                [only] if has_null && !has_fields => nullable(self.translate(only, name, depth)?),
                _ => return unsupported(),
            }
        } else if let Some(reference) = schema["$ref"].as_str().filter(|_| !has_fields) {
            let name = reference.trim_start_matches("#/$defs/");
            let definition = self
                .definitions
                .get(name)
                .ok_or_else(|| invalid_name(name))?;
            self.translate(definition, name, depth)?
        } else {
            match (kind, schema["format"].as_str(), values) {
                (Some(kind @ ("boolean" | "string")), ..) => kind.into(),
                (Some("number"), Some("float"), _) => "float".into(),
                (Some("number"), ..) => "double".into(),
                (Some("integer"), Some("int8" | "uint8" | "int16" | "uint16" | "int32"), _) => {
                    "int".into()
                }
                (Some("integer"), Some("int128" | "uint128"), _) => return unsupported(),
                (Some("integer"), ..) => "long".into(),
                (Some("array"), ..) if schema.get("prefixItems").is_none() => {
                    json!({"type": "array", "items": self.translate(&schema["items"], name, depth)?})
                }
                (Some("object"), _, Some(values)) if !has_fields => {
                    json!({"type": "map", "values": self.translate(values, name, depth)?})
                }
                (Some("object"), _, None) if schema.get("$ref").is_none() => {
                    self.record(schema, name, depth)?
                }
                (None, ..) if is_nullable && kinds.is_empty() => return Ok("null".into()),
                _ => return unsupported(),
            }
        };
        Ok(if is_nullable { nullable(avro) } else { avro })
    }

    fn record(&mut self, schema: &Value, name: &str, depth: usize) -> Result<Value, String> {
        let mut record = self.define("record", name)?;
        if record.is_string() {
            return Ok(record);
        }
        let (required, _) = without_null(&schema["required"], Value::is_null);
        let mut fields = Vec::new();
        for (field, schema) in schema["properties"].as_object().into_iter().flatten() {
            if !is_name(field) {
                return Err(invalid_name(field));
            }
            let kind = self.translate(schema, &format!("{name}_{field}"), depth);
            let kind = kind.map_err(|cause| format!("{field}: {cause}"))?;
            let is_primitive = PRIMITIVES.iter().any(|it| kind == *it);
            fields.push(
                match is_primitive && required.iter().any(|it| *it == field) {
                    true => json!({"name": field, "type": kind}),
                    false => json!({"name": field, "type": nullable(kind), "default": null}),
                },
            );
        }
        record["fields"] = fields.into();
        Ok(record)
    }

    fn enumeration(&mut self, name: &str, symbols: &[&str]) -> Result<Value, String> {
        if !symbols.iter().all(|it| is_name(it)) {
            return Ok("string".into());
        }
        let mut enumeration = self.define("enum", name)?;
        if !enumeration.is_string() {
            enumeration["symbols"] = symbols.into();
        }
        Ok(enumeration)
    }

    /// The start of a definition, or the full name if it has one already.
    fn define(&mut self, kind: &str, name: &str) -> Result<Value, String> {
        if !name.split('.').all(is_name) {
            return Err(invalid_name(name));
        }
        let (namespace, name) = name.rsplit_once('.').unwrap_or((self.namespace, name));
        let full = format!("{namespace}.{name}");
        let full = full.trim_start_matches('.');
        Ok(match self.defined.insert(full.to_owned()) {
            true => json!({"type": kind, "name": name, "namespace": namespace}),
            false => full.into(),
        })
    }
}

/// The elements of an array or the single value, apart from null, and whether null was among them.
fn without_null(value: &Value, is_null: impl Fn(&Value) -> bool) -> (Vec<&Value>, bool) {
    let all = value
        .as_array()
        .map_or(std::slice::from_ref(value), Vec::as_slice);
    let others = Vec::from_iter(all.iter().filter(|it| !is_null(it)));
    let has_null = others.len() < all.len();
    (others, has_null)
}

/// The strings of an enum without data. A documented variant is a choice of its own.
fn symbols(schema: &Value) -> Option<Vec<&str>> {
    if let Some(choices) = schema["oneOf"].as_array() {
        let each: Option<Vec<_>> = choices.iter().map(symbols).collect();
        return Some(each?.concat());
    }
    let (values, _) = without_null(schema.get("enum").or(schema.get("const"))?, Value::is_null);
    let symbols: Option<Vec<_>> = values.into_iter().map(Value::as_str).collect();
    symbols.filter(|it| !it.is_empty())
}

fn nullable(avro: Value) -> Value {
    match avro.is_array() || avro == "null" {
        true => avro,
        false => json!(["null", avro]),
    }
}

fn is_name(text: &str) -> bool {
    text.starts_with(|it: char| !it.is_ascii_digit())
        && text
            .chars()
            .all(|it| it.is_ascii_alphanumeric() || it == '_')
}

fn invalid_name(name: &str) -> String {
    format!("{name:?} is not an Avro name, which has only ASCII letters, digits and underscores")
}

#[cfg(test)]
mod tests;
