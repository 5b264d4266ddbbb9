//! Avro's binary encoding from and to plain JSON, in which a union is its value.

use super::{parse_json, shortened, whole_float};
use crate::schema::SchemaError;
use apache_avro::Schema;
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::schema::{Name, ResolvedSchema, SchemaKind, UnionSchema, UuidSchema};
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
    write(schema, text, true)
}

/// For text that is stored as it is. Its readers would not understand a union's label.
pub fn check(schema: &Schema, text: &[u8]) -> Result<(), SchemaError> {
    write(schema, text, false).map(drop)
}

fn write(schema: &Schema, text: &[u8], takes_labels: bool) -> Result<Bytes, SchemaError> {
    let json = parse_json(text)?;
    let resolved = ResolvedSchema::new(schema).map_err(SchemaError::new)?;
    let converter = Converter {
        names: resolved.get_names(),
        steps: Cell::new(text.len() * STEPS_PER_BYTE + STEPS_MIN),
        takes_labels,
    };
    let value = converter.convert(schema, &json, Reading::default(), 0);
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
    /// Whether a union may be written as in Avro's own JSON: `{"int": 7}`.
    takes_labels: bool,
}

/// How a part of a value is read.
#[derive(Clone, Copy, Default)]
struct Reading {
    /// A string stands for bytes as in Avro's own JSON, with one character for each.
    is_latin1: bool,
    /// Neither `5.0` for an integer, nor a label for a union.
    is_strict: bool,
}

impl Converter<'_> {
    fn convert(
        &self,
        schema: &Schema,
        json: &Value,
        reading: Reading,
        depth: usize,
    ) -> Result<Avro, String> {
        let steps = self.steps.get().checked_sub(1);
        let steps = steps.filter(|_| depth < DEPTH_MAX);
        self.steps.set(steps.ok_or("the value is too complex")?);
        let convert = |schema, json| self.convert(schema, json, reading, depth + 1);
        match (schema, json) {
            (Schema::Ref { name }, _) => {
                convert(self.names.get(name).ok_or("the schema lacks a type")?, json)
            }
            (Schema::Union(union), _) => self.branch(union, json, reading, depth + 1),
            (Schema::Record(record), Value::Object(given)) => {
                let is_known = |name: &&String| record.fields.iter().any(|it| it.name == **name);
                if let Some(name) = given.keys().find(|name| !is_known(name)) {
                    return Err(format!("the schema has no field '{name}'"));
                }
                let fields = record.fields.iter().map(|it| {
                    let value = match (given.get(&it.name), &it.default) {
                        (Some(json), _) => convert(&it.schema, json),
                        (None, Some(json)) => {
                            self.convert(&it.schema, json, reading.latin1(), depth + 1)
                        }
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
            _ => simple(schema, json, reading).ok_or_else(|| {
                let kind = format!("{:?}", SchemaKind::from(schema)).to_lowercase();
                format!("{} is not a valid {kind}", shortened(json))
            }),
        }
    }

    /// A branch that takes the value as it is written comes before any other: in `["long", "double"]`,
    /// `5.0` is a double.
    fn branch(
        &self,
        union: &UnionSchema,
        json: &Value,
        reading: Reading,
        depth: usize,
    ) -> Result<Avro, String> {
        let mut variants = Vec::from_iter((0..).zip(union.variants()));
        variants.sort_by_key(|(_, it)| would_round(it, json));
        let first_fit = |reading| {
            let mut cause = None;
            for (index, variant) in &variants {
                match self.convert(variant, json, reading, depth) {
                    Ok(value) => return Ok(Avro::Union(*index, value.into())),
                    Err(error) if **variant != Schema::Null => cause = Some(error),
                    Err(_) => {}
                }
            }
            Err(cause.unwrap_or_else(|| format!("{} fits no type of the union", shortened(json))))
        };
        let strict = first_fit(reading.strict());
        if strict.is_ok() || reading.is_strict {
            return strict;
        }
        first_fit(reading).or_else(|cause| {
            let object = json
                .as_object()
                .filter(|it| self.takes_labels && it.len() == 1);
            let labelled = object.into_iter().flatten().find_map(|(label, value)| {
                let (index, variant) = variants.iter().find(|(_, it)| has_label(it, label))?;
                Some((*index, *variant, value))
            });
            let (index, variant, value) = labelled.ok_or(cause)?;
            let value = self.convert(variant, value, reading.latin1(), depth)?;
            Ok(Avro::Union(index, value.into()))
        })
    }
}

impl Reading {
    fn latin1(mut self) -> Reading {
        self.is_latin1 = true;
        self
    }

    fn strict(mut self) -> Reading {
        self.is_strict = true;
        self
    }
}

/// 0 if the type keeps the number. Otherwise a double loses less than a float.
fn would_round(schema: &Schema, json: &Value) -> u8 {
    let Some(number) = json.as_f64() else {
        return 0;
    };
    let is_too_long = (json.as_i64()).is_some_and(|it| number as i128 != i128::from(it));
    match schema {
        Schema::Float if is_too_long || super::widened(number as f32) != number => 2,
        Schema::Double if is_too_long => 1,
        _ => 0,
    }
}

/// Whether Avro's own JSON names this branch of a union so. A logical type has its base type's name.
fn has_label(schema: &Schema, label: &str) -> bool {
    if let Some(name) = schema.name() {
        return label == name.fullname(None) || label == name.name();
    }
    let base = match schema {
        Schema::Null => "null",
        Schema::Boolean => "boolean",
        Schema::Int | Schema::Date | Schema::TimeMillis => "int",
        Schema::Float => "float",
        Schema::Double => "double",
        Schema::String | Schema::Uuid(UuidSchema::String) => "string",
        Schema::Bytes | Schema::Decimal(_) | Schema::BigDecimal | Schema::Uuid(_) => "bytes",
        Schema::Array(_) => "array",
        Schema::Map(_) => "map",
        // The other times are longs too.
        _ => "long",
    };
    label == base
}

/// A value without parts.
fn simple(schema: &Schema, json: &Value, reading: Reading) -> Option<Avro> {
    let is_binary = matches!(
        schema,
        Schema::Bytes | Schema::Fixed(_) | Schema::Decimal(_)
    );
    let value = match (schema, json) {
        (Schema::Record(_) | Schema::Array(_) | Schema::Map(_), _) => return None,
        // The library would replace an unknown symbol by the default.
        (Schema::Enum(known), _) if !known.symbols.iter().any(|it| json == it) => return None,
        (_, Value::String(text)) if is_binary && reading.is_latin1 => Avro::Bytes(
            text.chars()
                .map(|it| it.try_into().ok())
                .collect::<Option<_>>()?,
        ),
        (_, Value::Array(all)) if is_binary => {
            let bytes = all.iter().map(|it| it.as_u64()?.try_into().ok());
            Avro::Bytes(bytes.collect::<Option<_>>()?)
        }
        // The library refuses an integer beyond a long, whatever the type.
        (Schema::Float | Schema::Double, Value::Number(number)) => Avro::Double(number.as_f64()?),
        _ => match whole_float(json) {
            Some(integer) if !reading.is_strict => Avro::try_from(Value::from(integer)).ok()?,
            _ => Avro::try_from(json.clone()).ok()?,
        },
    };
    let is_in_range = |it: &Avro| !matches!(it, Avro::Float(number) if number.is_infinite());
    let is_number = json.is_number();
    value
        .resolve(schema)
        .ok()
        .filter(|it| !is_number || is_in_range(it))
}
