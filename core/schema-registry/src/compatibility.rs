//! Decides whether data written with one schema can be read with another, for each schema type.

use crate::equality::are_equal;
use crate::schema_type::{AVRO, JSON, KEY_VALUE, PROTOBUF_NATIVE, kind_name};
use crate::validation::key_value_parts;
use crate::{avro, protobuf};
use hulse_events::SchemaData;
use serde_json::Value;

/// Checks two schemas of the same type, and adds the steps taken to `work`. The error names the
/// field and the rule.
pub(crate) fn can_read(
    writer: &SchemaData,
    reader: &SchemaData,
    work: &mut usize,
) -> Result<(), String> {
    // Counts as the steps that take as long as parsing the definitions.
    *work += (writer.data.len() + reader.data.len()) / 4;
    match writer.kind {
        _ if are_equal(writer, reader) => Ok(()),
        KEY_VALUE => {
            let parts = |schema| key_value_parts(schema).map_err(|error| error.to_string());
            let pairs = parts(writer)?.into_iter().zip(parts(reader)?);
            for (label, (writer, reader)) in ["key", "value"].into_iter().zip(pairs) {
                let (old, new) = (kind_name(writer.kind), kind_name(reader.kind));
                let result = match old == new {
                    true => can_read(&writer, &reader, work),
                    false => Err(format!("type {old} cannot be read as {new}")),
                };
                result.map_err(|problem| format!("in the {label} schema, {problem}"))?;
            }
            Ok(())
        }
        // As in Pulsar, the fields are not compared.
        PROTOBUF_NATIVE => {
            let old = protobuf::root_message(&writer.data)?;
            let new = protobuf::root_message(&reader.data)?;
            let problem = || format!("root message {old} cannot be read as {new}");
            (old == new).then_some(()).ok_or_else(problem)
        }
        // Not PROTOBUF, which Pulsar does not check either: its definition lacks the field numbers
        // and wire types that decide what can be read.
        AVRO | JSON => avro::can_read(&avro_definition(writer)?, &avro_definition(reader)?, work),
        _ => Ok(()),
    }
}

/// Fails for a JSON Schema, which the JSON type also accepts.
fn avro_definition(schema: &SchemaData) -> Result<Value, String> {
    let parsed = avro::parse(&schema.data).ok();
    let valid = parsed.filter(|definition| avro::validate(definition).is_ok());
    valid.ok_or_else(|| "only definitions in Avro's format can be compared".to_owned())
}

#[cfg(test)]
mod tests;
