//! Schema types and the validation of their definitions.

use crate::avro;
use hulse_events::{BrokerError, ErrorCode, SchemaData};
use serde_json::Value;

/// The protocol's number for "no schema".
pub const NONE: i32 = 0;
/// The protocol's number for "use the topic's schema"; only consumers send it.
pub const AUTO_CONSUME: i32 = 21;

/// The protocol's number for string schemas.
pub const STRING: i32 = 1;
const JSON: i32 = 2;
const PROTOBUF: i32 = 3;
const AVRO: i32 = 4;

/// Pulsar's names, by the protocol's numbers.
const NAMES: [&str; 21] = [
    "NONE",
    "STRING",
    "JSON",
    "PROTOBUF",
    "AVRO",
    "BOOLEAN",
    "INT8",
    "INT16",
    "INT32",
    "INT64",
    "FLOAT",
    "DOUBLE",
    "DATE",
    "TIME",
    "TIMESTAMP",
    "KEY_VALUE",
    "INSTANT",
    "LOCAL_DATE",
    "LOCAL_TIME",
    "LOCAL_DATE_TIME",
    "PROTOBUF_NATIVE",
];

/// The name of a type as Pulsar writes it.
#[must_use]
pub fn kind_name(kind: i32) -> &'static str {
    let name = usize::try_from(kind).ok().and_then(|at| NAMES.get(at));
    match (name, kind) {
        (Some(name), _) => name,
        (None, AUTO_CONSUME) => "AUTO_CONSUME",
        (None, _) => "unknown",
    }
}

/// Looks up a type by name. `None` if the name is unknown or topics cannot have that type.
#[must_use]
pub fn kind_of(name: &str) -> Option<i32> {
    let at = NAMES.iter().position(|known| *known == name)?;
    i32::try_from(at).ok().filter(|kind| *kind != NONE)
}

/// Whether definitions of this type are Avro schemas in JSON.
pub(crate) fn is_avro(kind: i32) -> bool {
    matches!(kind, JSON | PROTOBUF | AVRO)
}

/// Rejects a schema with an unknown type or an invalid definition.
pub(crate) fn check(schema: &SchemaData) -> Result<(), BrokerError> {
    let invalid = |text: String| Err(BrokerError::new(ErrorCode::IncompatibleSchema, text));
    let name = kind_name(schema.kind);
    let bytes = schema.data.len();
    match name {
        "NONE" | "AUTO_CONSUME" | "unknown" => {
            invalid(format!("Unknown schema type : {name} ({})", schema.kind))
        }
        "JSON" | "PROTOBUF" | "AVRO" => match validate_definition(schema) {
            Ok(()) => Ok(()),
            Err(problem) => invalid(format!(
                "Invalid schema definition data for {name} schema: {problem}"
            )),
        },
        "STRING" | "KEY_VALUE" | "PROTOBUF_NATIVE" => Ok(()),
        _ if bytes > 0 => invalid(format!(
            "Invalid schema definition data for primitive schemas :length of schema data should be zero, \
             but {bytes} bytes is found"
        )),
        _ => Ok(()),
    }
}

/// Requires an Avro schema. The JSON type also accepts a JSON Schema, which early clients sent.
fn validate_definition(schema: &SchemaData) -> Result<(), String> {
    let definition: Value =
        serde_json::from_slice(&schema.data).map_err(|error| error.to_string())?;
    match avro::validate(&definition) {
        Ok(kind) if kind == "union" && schema.kind == AVRO => {
            Err("Avro schema typed [UNION] is not supported".to_owned())
        }
        Err(_) if schema.kind == JSON && is_json_schema(&definition) => Ok(()),
        result => result.map(|_| ()),
    }
}

fn is_json_schema(definition: &Value) -> bool {
    let known = [
        "any", "array", "boolean", "integer", "null", "number", "object", "string",
    ];
    let kind = definition.get("type").and_then(Value::as_str);
    definition.is_object() && kind.is_none_or(|kind| known.contains(&kind))
}
