//! Validates the definition of a schema for each type, as Pulsar's `SchemaDataValidator` does.

use crate::equality::is_plain_string;
use crate::schema_type::{
    AUTO_CONSUME, AVRO, JSON, KEY_VALUE, PROTOBUF_NATIVE, is_avro, kind_name, kind_of,
};
use crate::{avro, protobuf};
use bytes::{Buf, Bytes};
use hulse_events::SchemaData;
use serde_json::Value;

/// Why a schema cannot be registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValidationError {
    /// The definition does not suit the type.
    #[error("{0}")]
    Invalid(String),
    /// The type is unknown, or a KEY_VALUE schema cannot be split into its parts.
    #[error("{0}")]
    Malformed(String),
}
use ValidationError::{Invalid, Malformed};

/// Checks that a topic can have this schema.
pub fn validate(schema: &SchemaData) -> Result<(), ValidationError> {
    let name = kind_name(schema.kind);
    let bytes = schema.data.len();
    let invalid = |problem: String| match is_proto_file(&schema.data) {
        true => invalid(schema, &proto_file_problem(schema)),
        false => invalid(schema, &problem),
    };
    match name {
        "unknown" => Err(Malformed(format!(
            "Unknown schema type : {name} ({})",
            schema.kind
        ))),
        "AUTO_CONSUME" => Err(Invalid(format!(
            "Schema {name} is a client-side schema type"
        ))),
        "JSON" | "PROTOBUF" | "AVRO" => validate_avro(schema, |_| Ok(())).map_err(invalid),
        "PROTOBUF_NATIVE" => protobuf::root_message(&schema.data)
            .map(drop)
            .map_err(invalid),
        "KEY_VALUE" => {
            let [key, value] = key_value_parts(schema)?;
            validate(&key).and_then(|()| validate(&value))
        }
        "STRING" if !is_plain_string(schema) => {
            Err(invalid(format!("it must be empty, but has {bytes} bytes")))
        }
        "NONE" | "STRING" | "EXTERNAL" => Ok(()),
        _ if bytes > 0 => Err(Invalid(format!(
            "Invalid schema definition data for primitive schemas :length of schema data should be zero, \
             but {bytes} bytes is found"
        ))),
        _ => Ok(()),
    }
}

fn invalid(schema: &SchemaData, problem: &str) -> ValidationError {
    let name = kind_name(schema.kind);
    Invalid(format!(
        "Invalid schema definition data for {name} schema: {problem}"
    ))
}

/// serde's "expected value" does not say that JSON was expected.
#[expect(clippy::needless_pass_by_value, reason = "it is given to map_err")]
pub(crate) fn not_json(error: serde_json::Error) -> String {
    format!("it is not valid JSON: {error}")
}

/// Whether a line begins as only those of Protobuf's source do.
fn is_proto_file(data: &[u8]) -> bool {
    let keywords = ["syntax ", "syntax=", "edition ", "edition=", "message "];
    let mut lines = data.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii);
    lines.any(|line| keywords.iter().any(|it| line.starts_with(it.as_bytes())))
}

fn proto_file_problem(schema: &SchemaData) -> String {
    let native = "JSON with rootMessageTypeName, rootFileDescriptorName and fileDescriptorSet, \
                  which is the output of `protoc --include_imports --descriptor_set_out` in Base64";
    match schema.kind {
        PROTOBUF_NATIVE => format!("it is a .proto file, but must be {native}"),
        _ => format!("it is a .proto file, which needs the type PROTOBUF_NATIVE and {native}"),
    }
}

/// Checks that Java can parse the Avro definitions in a schema. A stored version may fail this.
pub(crate) fn validate_strictly(schema: &SchemaData) -> Result<(), ValidationError> {
    match schema.kind {
        KEY_VALUE => key_value_parts(schema)?
            .iter()
            .try_for_each(validate_strictly),
        kind if is_avro(kind) => {
            validate_avro(schema, avro::strict::check).map_err(|problem| invalid(schema, &problem))
        }
        _ => Ok(()),
    }
}

/// The checks that only a new version must pass, so that stored versions stay usable.
pub(crate) fn validate_new_version(schema: &SchemaData) -> Result<(), ValidationError> {
    match schema.kind {
        PROTOBUF_NATIVE => {
            protobuf::resolve_types(&schema.data).map_err(|problem| invalid(schema, &problem))
        }
        KEY_VALUE => key_value_parts(schema)?
            .iter()
            .try_for_each(validate_new_version),
        _ => Ok(()),
    }
}

/// The key schema and the value schema of a KEY_VALUE schema.
pub(crate) fn key_value_parts(schema: &SchemaData) -> Result<[SchemaData; 2], ValidationError> {
    let mut rest = schema.data.clone();
    let key = take_part(schema, "key.schema.type", &mut rest)?;
    Ok([key, take_part(schema, "value.schema.type", &mut rest)?])
}

/// Reads the key or value schema of a KEY_VALUE schema: a 32-bit length (-1 if empty) and the
/// definition. Its type is in `property`. The part gets no properties, which ends the recursion.
fn take_part(
    whole: &SchemaData,
    property: &str,
    rest: &mut Bytes,
) -> Result<SchemaData, ValidationError> {
    let named = whole.properties.iter().rfind(|(key, _)| key == property);
    let kind = match named.map_or("BYTES", |(_, name)| name) {
        "AUTO" | "AUTO_CONSUME" | "AUTO_PUBLISH" => Some(AUTO_CONSUME),
        name => kind_of(name),
    };
    let kind = kind.ok_or_else(|| Malformed(format!("Unknown schema type in {property}")))?;
    let length = match rest.try_get_i32() {
        Ok(-1) => Some(0),
        length => length.ok().and_then(|length| usize::try_from(length).ok()),
    };
    let Some(length) = length.filter(|length| *length <= rest.len()) else {
        let text = "Invalid schema definition data for KEY_VALUE schema: it is truncated";
        return Err(Malformed(text.to_owned()));
    };
    Ok(SchemaData {
        kind,
        data: rest.split_to(length),
        properties: Vec::new(),
    })
}

/// Requires an Avro schema. The JSON type also accepts a JSON Schema, which early clients sent.
fn validate_avro(
    schema: &SchemaData,
    further_check: fn(&Value) -> Result<(), String>,
) -> Result<(), String> {
    let definition = avro::parse(&schema.data)?;
    match avro::validate(&definition).and_then(|_| further_check(&definition)) {
        Ok(()) if definition.is_array() && schema.kind == AVRO => {
            Err("Avro schema typed [UNION] is not supported".to_owned())
        }
        Err(_) if schema.kind == JSON && is_json_schema(&definition) => Ok(()),
        result => result,
    }
}

fn is_json_schema(definition: &Value) -> bool {
    let known = [
        "any", "array", "boolean", "integer", "null", "number", "object", "string",
    ];
    let kind = definition.get("type").and_then(Value::as_str);
    definition.is_object() && kind.is_none_or(|kind| known.contains(&kind))
}

#[cfg(test)]
mod tests;
