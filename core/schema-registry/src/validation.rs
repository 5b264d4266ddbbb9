//! Validates the definition of a schema for each type, as Pulsar's `SchemaDataValidator` does.

use crate::avro;
use crate::equality::is_plain_string;
use crate::schema_type::{AUTO_CONSUME, AVRO, JSON, kind_name, kind_of};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use bytes::{Buf, Bytes};
use hulse_events::SchemaData;
use prost::Message;
use prost_types::FileDescriptorSet;
use serde_json::Value;

/// Why a schema cannot be registered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValidationError {
    /// The definition does not suit the type. Pulsar treats a consumer with such a schema as one
    /// without a schema.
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
    let invalid = |problem: String| {
        Invalid(format!(
            "Invalid schema definition data for {name} schema: {problem}"
        ))
    };
    match name {
        "unknown" => Err(Malformed(format!(
            "Unknown schema type : {name} ({})",
            schema.kind
        ))),
        "AUTO_CONSUME" => Err(Invalid(format!(
            "Schema {name} is a client-side schema type"
        ))),
        "JSON" | "PROTOBUF" | "AVRO" => validate_avro(schema).map_err(invalid),
        "PROTOBUF_NATIVE" => validate_protobuf_native(&schema.data).map_err(invalid),
        "KEY_VALUE" => {
            let mut rest = schema.data.clone();
            let key = take_part(schema, "key.schema.type", &mut rest)?;
            let value = take_part(schema, "value.schema.type", &mut rest)?;
            validate(&key).and_then(|()| validate(&value))
        }
        "STRING" if !is_plain_string(schema) => {
            Err(invalid(format!("it must be empty, but has {bytes} bytes")))
        }
        "NONE" | "STRING" => Ok(()),
        _ if bytes > 0 => Err(Invalid(format!(
            "Invalid schema definition data for primitive schemas :length of schema data should be zero, \
             but {bytes} bytes is found"
        ))),
        _ => Ok(()),
    }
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

/// Requires a JSON object with a Base64 `FileDescriptorSet` that contains the root message.
fn validate_protobuf_native(data: &[u8]) -> Result<(), String> {
    let definition: Value = serde_json::from_slice(data).map_err(|error| error.to_string())?;
    let field = |name: &str| {
        let text = definition.get(name).and_then(Value::as_str);
        text.ok_or_else(|| format!("{name} is missing"))
    };
    let encoded = field("fileDescriptorSet")?.trim_end_matches('=');
    let set = STANDARD_NO_PAD
        .decode(encoded)
        .ok()
        .and_then(|bytes| FileDescriptorSet::decode(&*bytes).ok());
    let set = set.ok_or("fileDescriptorSet is not a FileDescriptorSet in Base64")?;
    let file_name = field("rootFileDescriptorName")?;
    let file = set.file.iter().find(|file| file.name() == file_name);
    let file = file.ok_or("rootFileDescriptorName is not in fileDescriptorSet")?;
    let root = field("rootMessageTypeName")?;
    let path = root.strip_prefix(file.package()).unwrap_or(root);
    let mut messages = &file.message_type;
    for name in path.trim_start_matches('.').split('.') {
        let message = messages.iter().find(|message| message.name() == name);
        messages = &message
            .ok_or("rootMessageTypeName is not in the root file")?
            .nested_type;
    }
    Ok(())
}

/// Requires an Avro schema. The JSON type also accepts a JSON Schema, which early clients sent.
fn validate_avro(schema: &SchemaData) -> Result<(), String> {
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
