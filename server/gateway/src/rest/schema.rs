//! The schema of a request, and the encoding of its text by it.

use crate::json::{BASE64, NewMessage};
use base64::Engine;
use bytes::Bytes;
use hulse_client::Schema;
use hulse_client::gateway::{Draft, schema_parts, schema_type};
use hulse_client::schema::{KeyValue, Raw, SchemaInfo, SchemaType};
use hulse_model::number::{floating, whole};
use hulse_schema_registry::avro_from_json;
use jiff::civil::{Date, DateTime, Time};
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;
use std::error::Error;
use std::str::FromStr;

/// Java's `SchemaInfoImpl`.
#[derive(Deserialize)]
struct Description {
    r#type: String,
    name: Option<String>,
    /// In Base64.
    schema: Option<String>,
    properties: Option<BTreeMap<String, String>>,
}

/// Without a schema for the value, Pulsar takes STRING.
pub fn parse(key: Option<&str>, value: Option<&str>) -> Result<SchemaInfo, String> {
    let [key, value] = [key, value].map(|text| text.filter(|it| !it.is_empty()));
    let value = parse_one(value.unwrap_or(r#"{"type": "STRING", "name": "String"}"#));
    let value = value.map_err(|cause| format!("invalid valueSchema: {cause}"))?;
    let Some(key) = key else { return Ok(value) };
    let key = parse_one(key).map_err(|cause| format!("invalid keySchema: {cause}"))?;
    Ok((KeyValue::separated(key, value).info()).expect("Invariant: a pair has a schema"))
}

fn parse_one(json: &str) -> Result<SchemaInfo, Box<dyn Error>> {
    let it: Description = serde_json::from_str(json)?;
    let kind = schema_type(&it.r#type).ok_or("its type is unknown")?;
    let definition = BASE64.decode(it.schema.unwrap_or_default());
    let info = SchemaInfo::new(
        kind,
        definition.map_err(|_| "its schema must be in Base64")?,
    );
    let (info, properties) = (
        info.with_name(it.name.unwrap_or(it.r#type)),
        it.properties.into_iter().flatten(),
    );
    Ok(properties.fold(info, |info, (key, value)| info.with_property(key, value)))
}

/// Sets the payload of each message's draft, and its key if the schema covers that.
pub fn encode(
    schema: &SchemaInfo,
    messages: &[NewMessage<'_>],
    drafts: &mut [Draft],
) -> Result<(), String> {
    let pair = schema_parts(schema);
    let texts = Vec::from_iter(messages.iter().map(|it| it.payload.as_deref()));
    let values = encode_all(pair.as_ref().map_or(schema, |it| &it.1), "payload", &texts)?;
    for (index, (draft, value)) in drafts.iter_mut().zip(values).enumerate() {
        draft.payload = value.ok_or_else(|| format!("message {index} has no payload"))?;
    }
    let Some((key_schema, _)) = pair else {
        return Ok(());
    };
    let texts = Vec::from_iter(messages.iter().map(|it| it.key.as_deref()));
    let is_separated =
        (schema.properties().get("kv.encoding.type")).is_some_and(|it| it == "SEPARATED");
    for (draft, key) in drafts
        .iter_mut()
        .zip(encode_all(&key_schema, "key", &texts)?)
    {
        if is_separated {
            draft.metadata.null_partition_key = key.is_none().then_some(true);
            draft.metadata.partition_key_b64_encoded = key.is_some().then_some(true);
            draft.metadata.partition_key = key.map(|it| BASE64.encode(it));
        } else {
            let joined = KeyValue::inline(Raw, Raw).encode(&(key, Some(draft.payload.clone())));
            draft.payload = joined.map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}

fn encode_all(
    schema: &SchemaInfo,
    field: &str,
    texts: &[Option<&str>],
) -> Result<Vec<Option<Bytes>>, String> {
    let (kind, present) = (schema.schema_type(), texts.iter().copied().flatten());
    let mut encoded = match kind {
        SchemaType::Avro => avro_from_json(schema.definition(), present)
            .map_err(|cause| format!("invalid Avro schema: {cause}"))?,
        _ => present
            .map(|text| encode_one(schema, text).map_err(|it| it.to_string()))
            .collect(),
    }
    .into_iter();
    let all = texts.iter().enumerate().map(|(index, text)| {
        let bytes = text.and_then(|_| encoded.next()).transpose();
        let bytes = bytes.map_err(|cause| {
            format!("cannot encode the {field} of message {index} as {kind:?}: {cause}")
        })?;
        Ok(bytes.map(Bytes::from))
    });
    all.collect()
}

fn integer<T: TryFrom<i128>>(text: &str) -> Result<T, String> {
    let bits = 8 * size_of::<T>();
    whole(text).ok_or_else(|| format!("'{text:.40}' is not an integer of {bits} bits"))
}

fn float<T: FromStr + Copy + Into<f64>>(text: &str) -> Result<T, String> {
    let bits = 8 * size_of::<T>();
    floating(text)
        .ok_or_else(|| format!("'{text:.40}' is not a floating-point number of {bits} bits"))
}

/// The formats are those of the Java client's schemas.
fn encode_one(schema: &SchemaInfo, text: &str) -> Result<Vec<u8>, Box<dyn Error>> {
    let days = |date: Date| {
        (date.duration_since(Date::constant(1970, 1, 1)).as_hours() / 24).to_be_bytes()
    };
    let nanos = |time: Time| (time.duration_since(Time::MIN).as_nanos() as i64).to_be_bytes();
    let is_utf8 =
        (schema.properties().get("__charset")).is_none_or(|it| it.eq_ignore_ascii_case("UTF-8"));
    Ok(match schema.schema_type() {
        SchemaType::None | SchemaType::String if is_utf8 => text.into(),
        SchemaType::Json => serde_json::from_str(text).map(|IgnoredAny| text.into())?,
        SchemaType::Bool => vec![text.to_ascii_lowercase().parse::<bool>()?.into()],
        SchemaType::Int8 => integer::<i8>(text)?.to_be_bytes().into(),
        SchemaType::Int16 => integer::<i16>(text)?.to_be_bytes().into(),
        SchemaType::Int32 => integer::<i32>(text)?.to_be_bytes().into(),
        SchemaType::Int64 | SchemaType::Date | SchemaType::Time | SchemaType::Timestamp => {
            integer::<i64>(text)?.to_be_bytes().into()
        }
        SchemaType::Float => float::<f32>(text)?.to_be_bytes().into(),
        SchemaType::Double => float::<f64>(text)?.to_be_bytes().into(),
        SchemaType::LocalDate => days(text.parse()?).into(),
        SchemaType::LocalTime => nanos(text.parse()?).into(),
        SchemaType::LocalDateTime => text
            .parse()
            .map(|it: DateTime| [days(it.date()), nanos(it.time())].concat())?,
        SchemaType::Instant => {
            let (total, second) = (
                text.parse::<jiff::Timestamp>()?.as_nanosecond(),
                1_000_000_000,
            );
            let (seconds, rest) = (
                total.div_euclid(second) as i64,
                total.rem_euclid(second) as i32,
            );
            [&seconds.to_be_bytes()[..], &rest.to_be_bytes()].concat()
        }
        _ => return Err("REST produce does not support this schema".into()),
    })
}
