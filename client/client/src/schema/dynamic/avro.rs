//! Avro's binary encoding from and to plain JSON, in which a union is its value.

use super::shortened;
use crate::schema::SchemaError;
use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{Name, ResolvedSchema, SchemaKind};
use apache_avro::types::Value as Avro;
use apache_avro::writer::datum::GenericDatumWriter;
use bytes::Bytes;
use serde_json::Value;
use std::cell::Cell;
use std::collections::HashMap;

/// These bound the work on nested unions, and on defaults that refer to their own record.
const STEPS_PER_BYTE: usize = 100;
const STEPS_MIN: usize = 100_000;
const DEPTH_MAX: usize = 512;

pub fn decode(schema: &Schema, mut payload: &[u8]) -> Result<Value, SchemaError> {
    let reader = GenericDatumReader::builder(schema).build();
    let value = reader.and_then(|it| it.read_value(&mut payload));
    let mut value = value.map_err(SchemaError::new)?;
    widen_floats(&mut value);
    Value::try_from(value).map_err(SchemaError::new)
}

fn widen_floats(value: &mut Avro) {
    match value {
        Avro::Float(number) => {
            *value = Avro::Double(super::widened(*number));
            widen_floats(value);
        }
        // JSON has no number for these. The names are Avro's.
        Avro::Double(number) if !number.is_finite() => {
            *value = Avro::String(number.to_string().replace("inf", "Infinity"));
        }
        Avro::Union(_, inner) => widen_floats(inner),
        Avro::Array(all) => all.iter_mut().for_each(widen_floats),
        Avro::Map(all) => all.values_mut().for_each(widen_floats),
        Avro::Record(all) => all.iter_mut().for_each(|(_, it)| widen_floats(it)),
        _ => {}
    }
}

pub fn encode(schema: &Schema, text: &[u8]) -> Result<Bytes, SchemaError> {
    let json: Value = serde_json::from_slice(text).map_err(SchemaError::new)?;
    let resolved = ResolvedSchema::new(schema).map_err(SchemaError::new)?;
    let converter = Converter {
        names: resolved.get_names(),
        steps: Cell::new(text.len() * STEPS_PER_BYTE + STEPS_MIN),
    };
    let value = converter.convert(schema, &json, false, 0);
    let writer = GenericDatumWriter::builder(schema).build();
    let writer = writer.map_err(SchemaError::new)?;
    let bytes = writer.write_value_to_vec(value.map_err(SchemaError::new)?);
    bytes.map(Bytes::from).map_err(SchemaError::new)
}

/// The library's own conversion drops unknown fields, which also makes it take the wrong record of a
/// union, and it takes the default of `bytes` as UTF-8.
struct Converter<'a> {
    names: &'a HashMap<Name, &'a Schema>,
    steps: Cell<usize>,
}

impl Converter<'_> {
    fn convert(
        &self,
        schema: &Schema,
        json: &Value,
        is_default: bool,
        depth: usize,
    ) -> Result<Avro, String> {
        let steps = self.steps.get().checked_sub(1);
        let steps = steps.filter(|_| depth < DEPTH_MAX);
        self.steps.set(steps.ok_or("the value is too complex")?);
        let convert = |schema, json| self.convert(schema, json, is_default, depth + 1);
        match (schema, json) {
            (Schema::Ref { name }, _) => {
                convert(self.names.get(name).ok_or("the schema lacks a type")?, json)
            }
            (Schema::Union(union), _) => {
                let mut cause = format!("{} fits no type of the union", shortened(json));
                let is_rounded = json
                    .as_f64()
                    .is_some_and(|it| super::widened(it as f32) != it);
                let needs_double = is_rounded && union.variants().contains(&Schema::Double);
                let variants = (0..).zip(union.variants());
                for (index, variant) in
                    variants.filter(|(_, it)| !needs_double || **it != Schema::Float)
                {
                    match convert(variant, json) {
                        Ok(value) => return Ok(Avro::Union(index, value.into())),
                        Err(error) if *variant != Schema::Null => cause = error,
                        Err(_) => {}
                    }
                }
                Err(cause)
            }
            (Schema::Record(record), Value::Object(given)) => {
                let is_known = |name: &&String| record.fields.iter().any(|it| it.name == **name);
                if let Some(name) = given.keys().find(|name| !is_known(name)) {
                    return Err(format!("the schema has no field '{name}'"));
                }
                let fields = record.fields.iter().map(|it| {
                    let value = match (given.get(&it.name), &it.default) {
                        (Some(json), _) => convert(&it.schema, json),
                        (None, Some(json)) => self.convert(&it.schema, json, true, depth + 1),
                        (None, None) => Err("it is missing".to_owned()),
                    };
                    let value = value.map_err(|cause| format!("field '{}': {cause}", it.name));
                    Ok((it.name.clone(), value?))
                });
                fields.collect::<Result<_, _>>().map(Avro::Record)
            }
            (Schema::Array(array), Value::Array(all)) => {
                let items = all.iter().map(|it| convert(&array.items, it));
                items.collect::<Result<_, _>>().map(Avro::Array)
            }
            (Schema::Map(map), Value::Object(all)) => {
                let entries = all
                    .iter()
                    .map(|(key, it)| Ok((key.clone(), convert(&map.types, it)?)));
                entries.collect::<Result<_, _>>().map(Avro::Map)
            }
            _ => simple(schema, json, is_default).ok_or_else(|| {
                let kind = format!("{:?}", SchemaKind::from(schema)).to_lowercase();
                format!("{} is not a valid {kind}", shortened(json))
            }),
        }
    }
}

/// A value without parts.
fn simple(schema: &Schema, json: &Value, is_default: bool) -> Option<Avro> {
    let is_binary = matches!(
        schema,
        Schema::Bytes | Schema::Fixed(_) | Schema::Decimal(_)
    );
    let value = match (schema, json) {
        (Schema::Record(_) | Schema::Array(_) | Schema::Map(_), _) => return None,
        // The library would replace an unknown symbol by the default.
        (Schema::Enum(known), _) if !known.symbols.iter().any(|it| json == it) => return None,
        (_, Value::String(text)) if is_binary && is_default => Avro::Bytes(
            text.chars()
                .map(|it| it.try_into().ok())
                .collect::<Option<_>>()?,
        ),
        (_, Value::Array(all)) if is_binary => {
            let bytes = all.iter().map(|it| it.as_u64()?.try_into().ok());
            Avro::Bytes(bytes.collect::<Option<_>>()?)
        }
        _ => Avro::try_from(json.clone()).ok()?,
    };
    let is_in_range = |it: &Avro| !matches!(it, Avro::Float(number) if number.is_infinite());
    let is_number = json.is_number();
    value
        .resolve(schema)
        .ok()
        .filter(|it| !is_number || is_in_range(it))
}
