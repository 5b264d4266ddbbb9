//! Pairs of a key and a value, each with its own schema.
//!
//! An inline payload, and the definition of the schema, consist of two parts. Each is a big-endian
//! 32-bit length, which is -1 for null, and that many bytes. The properties hold the parts' types.

use super::{Parts, Schema, SchemaError, SchemaInfo, SchemaType, because};
use bytes::{Buf, BufMut, Bytes};

/// Pairs of a key and a value, either of which may be null. A separated key is the message's key, in
/// base64, so the message cannot have another, and a table view is keyed by that text.
///
/// ```no_run
/// # async fn example(client: hulse_client::Client) -> hulse_client::Result<()> {
/// use hulse_client::schema::{Int64, KeyValue, Utf8};
///
/// let schema = KeyValue::separated(Utf8, Int64);
/// let producer = client.producer("stock").schema(schema).create().await?;
/// producer.send((Some("coffee".to_owned()), Some(12))).await?;
/// // Deletes the key from the compacted topic.
/// producer.send((Some("tea".to_owned()), None)).await?;
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct KeyValue<K, V> {
    key: K,
    value: V,
    is_separated: bool,
}

impl<K: Schema, V: Schema> KeyValue<K, V> {
    /// Both are in the payload: Java's `INLINE`.
    pub fn inline(key: K, value: V) -> KeyValue<K, V> {
        KeyValue {
            key,
            value,
            is_separated: false,
        }
    }

    /// The value is the payload, and the key is the message's key, in base64: Java's `SEPARATED`.
    /// It then selects the partition and identifies the message for compaction.
    pub fn separated(key: K, value: V) -> KeyValue<K, V> {
        KeyValue {
            is_separated: true,
            ..KeyValue::inline(key, value)
        }
    }

    fn require_inline(&self) -> Result<(), SchemaError> {
        let text = "a separated key-value schema needs the message's key, not only a payload";
        match self.is_separated {
            true => Err(SchemaError::new(text)),
            false => Ok(()),
        }
    }
}

impl<K: Schema, V: Schema> Schema for KeyValue<K, V> {
    type Value = (Option<K::Value>, Option<V::Value>);

    fn info(&self) -> Option<SchemaInfo> {
        let parts = [self.key.info(), self.value.info()];
        let definition = join(
            parts
                .each_ref()
                .map(|part| Some(part.as_ref().map_or(&[][..], SchemaInfo::definition))),
        );
        let encoding = if self.is_separated {
            "SEPARATED"
        } else {
            "INLINE"
        };
        let mut info = SchemaInfo::new(SchemaType::KeyValue, definition)
            .with_name("KeyValue")
            .with_property("kv.encoding.type", encoding);
        for (side, part) in ["key", "value"].into_iter().zip(&parts) {
            let (name, kind, properties) = match part {
                Some(it) => (
                    it.name(),
                    it.kind.name(),
                    serde_json::json!(it.properties()),
                ),
                None => ("Bytes", "BYTES", serde_json::json!({})),
            };
            info = info
                .with_property(format!("{side}.schema.name"), name)
                .with_property(format!("{side}.schema.type"), kind)
                .with_property(format!("{side}.schema.properties"), properties.to_string());
        }
        Some(info)
    }

    fn encode(&self, pair: &Self::Value) -> Result<Bytes, SchemaError> {
        self.require_inline()?;
        let Parts { key, payload } = self.encode_parts(pair)?;
        Ok(join([key.as_deref(), payload.as_deref()]))
    }

    fn decode(
        &self,
        payload: &Bytes,
        writer: Option<&SchemaInfo>,
    ) -> Result<Self::Value, SchemaError> {
        self.require_inline()?;
        let malformed = || SchemaError::new("the payload is not an inline key and value");
        let [key, payload] = split(payload.clone()).ok_or_else(malformed)?;
        self.decode_parts(&Parts { key, payload }, writer)
    }

    fn needs_writer_schema(&self) -> bool {
        self.key.needs_writer_schema() || self.value.needs_writer_schema()
    }

    fn uses_key(&self) -> bool {
        self.is_separated
    }

    fn encode_parts(&self, (key, value): &Self::Value) -> Result<Parts, SchemaError> {
        let key = key.as_ref().map(|key| self.key.encode(key));
        let value = value.as_ref().map(|value| self.value.encode(value));
        Ok(Parts {
            key: key.transpose().map_err(because("key"))?,
            payload: value.transpose().map_err(because("value"))?,
        })
    }

    fn decode_parts(
        &self,
        parts: &Parts,
        writer: Option<&SchemaInfo>,
    ) -> Result<Self::Value, SchemaError> {
        Ok((
            decode_part(&self.key, parts.key.as_ref(), writer, 0).map_err(because("key"))?,
            decode_part(&self.value, parts.payload.as_ref(), writer, 1)
                .map_err(because("value"))?,
        ))
    }
}

/// `index` is 0 for the key and 1 for the value.
fn decode_part<S: Schema>(
    schema: &S,
    bytes: Option<&Bytes>,
    writer: Option<&SchemaInfo>,
    index: usize,
) -> Result<Option<S::Value>, SchemaError> {
    let Some(bytes) = bytes else { return Ok(None) };
    let invalid = || SchemaError::new("the message's schema is not a valid key-value schema");
    let writer = writer.filter(|_| schema.needs_writer_schema());
    let writer = writer.map(|it| part_info(it, index).ok_or_else(invalid));
    schema.decode(bytes, writer.transpose()?.as_ref()).map(Some)
}

pub(crate) fn part_info(pair: &SchemaInfo, index: usize) -> Option<SchemaInfo> {
    let property = |name| {
        let key = format!("{}.schema.{name}", ["key", "value"][index]);
        let value = pair.properties().get(&key).map(String::as_str);
        value.filter(|it| !it.is_empty())
    };
    let definitions = split(pair.definition.clone());
    let definition = definitions.filter(|_| pair.kind == SchemaType::KeyValue)?[index].take();
    let kind = SchemaType::from_name(property("type").unwrap_or("BYTES"))?;
    let properties = serde_json::from_str(property("properties").unwrap_or("{}")).ok()?;
    let info = SchemaInfo::new(kind, definition.unwrap_or_default()).with_properties(properties);
    Some(info.with_name(property("name").unwrap_or_default()))
}

pub(crate) fn join(parts: [Option<&[u8]>; 2]) -> Bytes {
    let size = parts.iter().map(|part| 4 + part.map_or(0, <[u8]>::len));
    let mut joined = Vec::with_capacity(size.sum());
    for part in parts {
        // A producer refuses a payload long before a length overflows.
        joined.put_i32(part.map_or(-1, |bytes| bytes.len() as i32));
        joined.put_slice(part.unwrap_or_default());
    }
    joined.into()
}

fn split(mut joined: Bytes) -> Option<[Option<Bytes>; 2]> {
    let mut next = || match joined.try_get_i32().ok()? {
        -1 => Some(None),
        size => {
            let size = usize::try_from(size).ok().filter(|it| *it <= joined.len());
            Some(Some(joined.split_to(size?)))
        }
    };
    Some([next()?, next()?])
}

#[cfg(test)]
mod tests;
