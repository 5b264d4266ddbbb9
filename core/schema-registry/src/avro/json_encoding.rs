//! Converts values from Avro's JSON encoding to its binary encoding. `apache-avro` cannot read the
//! former, and must not be given a client's definition.
//!
//! A value is parsed one level at a time, because a tree of it can take eighty times its size.

use super::types::{Graph, Kind, PRIMITIVES, Symbols, TypeId};
use hulse_model::number::{floating, whole};
use serde::Deserialize;
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// The enum symbols and union branches that one call may compare.
const COMPARISONS_MAX: usize = 20_000_000;

/// The nesting of a value.
const DEPTH_MAX: usize = 128;

type Object<'a> = BTreeMap<String, &'a RawValue>;

/// Converts each text by the schema in `definition`. The outer error concerns that.
pub fn avro_from_json<'a>(
    definition: &[u8],
    texts: impl Iterator<Item = &'a str>,
) -> Result<Vec<Result<Vec<u8>, String>>, String> {
    let definition = super::parse(definition)?;
    super::validate(&definition)?;
    let mut symbols = Symbols::default();
    let graph = Graph::parse(&definition, &mut symbols);
    let mut writer = Writer {
        graph: &graph,
        symbols: &symbols,
        comparisons: 0,
        bytes: Vec::new(),
    };
    let convert = |text| {
        let value = serde_json::from_str(text).map_err(|error| error.to_string())?;
        let written = writer.write(graph.root, value, 0);
        let bytes = std::mem::take(&mut writer.bytes);
        written.map(|()| bytes)
    };
    Ok(texts.map(convert).collect())
}

struct Writer<'a> {
    graph: &'a Graph<'a>,
    symbols: &'a Symbols<'a>,
    comparisons: usize,
    bytes: Vec<u8>,
}

impl Writer<'_> {
    fn write(&mut self, id: TypeId, value: &RawValue, depth: usize) -> Result<(), String> {
        let (expected, symbols) = (self.graph.get(id), self.symbols);
        self.comparisons += expected.symbols.len() + expected.parts.len();
        if self.comparisons > COMPARISONS_MAX {
            return Err("the request has too many values of large enums or unions".to_owned());
        }
        if depth > DEPTH_MAX {
            return Err(format!("it has more than {DEPTH_MAX} levels"));
        }
        let (element, depth) = (
            expected.parts.first().copied().unwrap_or_default(),
            depth + 1,
        );
        let invalid = |what: &str| {
            let start = String::from_iter(value.get().chars().take(40));
            format!("{start} is not {what}")
        };
        let object = || parse::<Object<'_>>(value).ok_or_else(|| invalid("an object"));
        match expected.kind {
            Kind::Primitive(index) => {
                let name = PRIMITIVES.get(index).copied().unwrap_or_default();
                (self.primitive(name, value)).ok_or_else(|| invalid(&format!("of type {name}")))?;
            }
            Kind::Record(_) => {
                let given = object()?;
                for field in &expected.fields {
                    let value = given.get(symbols.text(field.name));
                    (value.ok_or_else(|| "it is missing".to_owned()))
                        .and_then(|value| self.write(field.type_id, value, depth))
                        .map_err(|cause| format!("field {}: {cause}", symbols.show(field.name)))?;
                }
            }
            Kind::Enum(_) => {
                let symbol = parse::<String>(value).and_then(|it| symbols.find(&it));
                let index = expected.symbols.iter().position(|it| Some(*it) == symbol);
                self.long(index.ok_or_else(|| invalid("a symbol of the enum"))? as i64);
            }
            Kind::Fixed(_) => {
                let bytes = latin1(value).filter(|it| it.len() as u64 == expected.size);
                self.bytes
                    .extend(bytes.ok_or_else(|| invalid(&format!("{} bytes", expected.size)))?);
            }
            Kind::Array => {
                let all = parse::<Vec<&RawValue>>(value).ok_or_else(|| invalid("an array"))?;
                self.long(all.len() as i64);
                all.iter()
                    .try_for_each(|it| self.write(element, it, depth))?;
                self.bytes.extend((!all.is_empty()).then_some(0));
            }
            Kind::Map => {
                let all = object()?;
                self.long(all.len() as i64);
                for (key, value) in &all {
                    self.sized(key.as_bytes());
                    self.write(element, value, depth)?;
                }
                self.bytes.extend((!all.is_empty()).then_some(0));
            }
            Kind::Union => {
                let labelled = match parse::<Option<Object<'_>>>(value) {
                    Some(None) => Some(("null".to_owned(), value)),
                    Some(Some(mut one)) if one.len() == 1 => one.pop_first(),
                    _ => None,
                };
                let branch = labelled.and_then(|(label, value)| {
                    let name = label.rsplit_once('.').unwrap_or(("", &label));
                    let mut branches = (0..).zip(&expected.parts);
                    Some((
                        branches.find(|(_, it)| self.name(**it) == Some(name))?,
                        value,
                    ))
                });
                let unknown = || invalid(r#"a branch of the union, written as {"type": value}"#);
                let ((index, branch), value) = branch.ok_or_else(unknown)?;
                self.long(index);
                self.write(*branch, value, depth)?;
            }
        }
        Ok(())
    }

    /// The namespace and name that select a branch of a union.
    fn name(&self, id: TypeId) -> Option<(&str, &str)> {
        Some(match self.graph.get(id).kind {
            Kind::Primitive(index) => ("", PRIMITIVES.get(index)?),
            Kind::Array => ("", "array"),
            Kind::Map => ("", "map"),
            Kind::Union => return None,
            Kind::Record(it) | Kind::Enum(it) | Kind::Fixed(it) => {
                (self.symbols.text(it.namespace), self.symbols.text(it.local))
            }
        })
    }

    fn primitive(&mut self, name: &str, value: &RawValue) -> Option<()> {
        match name {
            "null" => parse::<()>(value)?,
            "boolean" => self.bytes.push(parse::<bool>(value)?.into()),
            "int" => self.long(whole::<i32>(value.get())?.into()),
            "long" => self.long(whole(value.get())?),
            "float" => self
                .bytes
                .extend(floating::<f32>(float_text(value))?.to_le_bytes()),
            "double" => self
                .bytes
                .extend(floating::<f64>(float_text(value))?.to_le_bytes()),
            "bytes" => self.sized(&latin1(value)?),
            _ => self.sized(parse::<String>(value)?.as_bytes()),
        }
        Some(())
    }

    fn long(&mut self, number: i64) {
        let zigzag = (number << 1 ^ number >> 63).cast_unsigned();
        prost::encoding::encode_varint(zigzag, &mut self.bytes);
    }

    fn sized(&mut self, bytes: &[u8]) {
        self.long(bytes.len() as i64);
        self.bytes.extend(bytes);
    }
}

fn parse<'a, T: Deserialize<'a>>(value: &'a RawValue) -> Option<T> {
    serde_json::from_str(value.get()).ok()
}

/// JSON has no numbers for these values, so Avro writes them as strings.
fn float_text(value: &RawValue) -> &str {
    match value.get() {
        name @ (r#""NaN""# | r#""Infinity""# | r#""-Infinity""#) => name.trim_matches('"'),
        number => number,
    }
}

fn latin1(value: &RawValue) -> Option<Vec<u8>> {
    (parse::<String>(value)?.chars().map(|it| it.try_into().ok())).collect()
}
