//! Values in Avro's binary encoding.

use super::{Schema, SchemaError, SchemaInfo, SchemaType, because};
use apache_avro::reader::datum::GenericDatumReader;
use apache_avro::writer::datum::GenericDatumWriter;
use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::HashMap;
use std::fmt;
use std::marker::PhantomData;
use std::sync::{Arc, Mutex, PoisonError};

/// The parsed writer schemas that are kept.
const CACHED_WRITERS_MAX: usize = 256;

/// Values in Avro's binary encoding. A message written with another version of the schema is
/// converted by Avro's resolution rules. A struct must have its record's name, if necessary by
/// `#[serde(rename)]`.
///
/// ```
/// use hulse_client::schema::{Avro, Schema};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Order {
///     id: i64,
/// }
///
/// let schema = Avro::<Order>::new(
///     r#"{"type": "record", "name": "Order", "fields": [{"name": "id", "type": "long"}]}"#,
/// )?;
/// assert_eq!(schema.encode(&Order { id: 7 })?, [14].as_slice());
/// # Ok::<(), hulse_client::schema::SchemaError>(())
/// ```
pub struct Avro<T> {
    shared: Arc<Shared>,
    value: PhantomData<fn() -> T>,
}

struct Shared {
    info: SchemaInfo,
    schema: apache_avro::Schema,
    writers: Mutex<HashMap<Bytes, Arc<apache_avro::Schema>>>,
}

impl<T> Avro<T> {
    /// Parses a definition in Avro's JSON notation.
    pub fn new(definition: &str) -> Result<Avro<T>, SchemaError> {
        let shared = Shared {
            info: SchemaInfo::new(SchemaType::Avro, definition.to_owned()),
            schema: parse(definition.as_bytes())?,
            writers: Mutex::default(),
        };
        Ok(Avro {
            shared: Arc::new(shared),
            value: PhantomData,
        })
    }

    fn writer_schema(&self, writer: &SchemaInfo) -> Result<Arc<apache_avro::Schema>, SchemaError> {
        if writer.kind != SchemaType::Avro {
            return Err(SchemaError::new("the message's schema is not Avro"));
        }
        let writers = self.shared.writers.lock();
        let mut writers = writers.unwrap_or_else(PoisonError::into_inner);
        if let Some(known) = writers.get(&writer.definition) {
            return Ok(known.clone());
        }
        if writers.len() >= CACHED_WRITERS_MAX {
            writers.clear();
        }
        let schema = Arc::new(parse(&writer.definition)?);
        writers.insert(writer.definition.clone(), schema.clone());
        Ok(schema)
    }
}

/// A topic's definitions may have comments, which Java allows.
pub(super) fn parse(definition: &[u8]) -> Result<apache_avro::Schema, SchemaError> {
    let mut definition = json_comments::CommentSettings::c_style().strip_comments(definition);
    apache_avro::Schema::parse_reader(&mut definition).map_err(because("invalid Avro schema"))
}

impl<T> Clone for Avro<T> {
    fn clone(&self) -> Avro<T> {
        Avro {
            shared: self.shared.clone(),
            value: PhantomData,
        }
    }
}

impl<T> fmt::Debug for Avro<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let definition = &self.shared.info.definition;
        f.debug_tuple("Avro").field(definition).finish()
    }
}

impl<T: Serialize + DeserializeOwned + 'static> Schema for Avro<T> {
    type Value = T;

    fn info(&self) -> Option<SchemaInfo> {
        Some(self.shared.info.clone())
    }

    fn encode(&self, value: &T) -> Result<Bytes, SchemaError> {
        GenericDatumWriter::builder(&self.shared.schema)
            .build()
            .and_then(|writer| writer.write_ser_to_vec(value))
            .map(Bytes::from)
            .map_err(because("the value does not fit the Avro schema"))
    }

    fn decode(&self, payload: &Bytes, writer: Option<&SchemaInfo>) -> Result<T, SchemaError> {
        let own = &self.shared.schema;
        let read = |mut bytes: &[u8]| {
            let reader = GenericDatumReader::builder(own).build()?;
            reader.read_deser(&mut bytes)
        };
        // Converting to the own schema's bytes first gives both cases the same serde mapping.
        let convert = |writer: &apache_avro::Schema| {
            let reader = GenericDatumReader::builder(writer).reader_schema(own);
            let value = reader.build()?.read_value(&mut &payload[..])?;
            let writer = GenericDatumWriter::builder(own).build()?;
            writer.write_value_to_vec(value)
        };
        let info = &self.shared.info;
        let differs = |it: &&SchemaInfo| it.kind != info.kind || it.definition != info.definition;
        let value = match writer.filter(differs) {
            Some(writer) => convert(&*self.writer_schema(writer)?).and_then(|bytes| read(&bytes)),
            None => read(payload),
        };
        value.map_err(because("the payload does not fit the Avro schema"))
    }

    fn needs_writer_schema(&self) -> bool {
        true
    }
}

#[cfg(test)]
mod tests;
